/* Makes room in a shard that is full: the coldest keys (candidates.h) become ghosts (ghosts.h), or are deleted.
 *
 * A key gets no ghosts if no other node has one of its values yet, or if they would take more memory than the key. Increments get none
 * either: their key stays as a partial one. */

#include "core/minmax.h"
#include "lattice/eviction/awaited.h"
#include "lattice/eviction/candidates.h"
#include "lattice/eviction/evicted_keys.h"
#include "lattice/eviction/oldest.h"
#include "lattice/storage/ghosts.h"
#include "lattice/cache/writes.h"

#define TOGETHER 8U /* keys that go from one sample, at most */
#define SAMPLES_EACH 24U /* more for each further key. With 16, make bench-hits has fewer hits than with a sample for each key */
#define PART_MOST 32u /* of a shard, such a part goes at a time. Else a small shard would also lose keys that are used */
#define MANY_ELEMENTS 256u
#define ELEMENTS_A_MS 1000u /* after a look at many elements in vain, a shard looks at no such key for some twenty times as long */

uint64_t shard_mem_bytes(const struct shard *shard) {
    uint64_t hints = shard->expiring || evicted_expiries(shard) ? cache_of(shard)->due.cap * sizeof(struct due) : 0;
    return shard->account.held + shard->aside.held + shard_log_bytes(shard) + dead_listed_bytes(shard) + hints + held_queue_bytes(&cache_of(shard)->held) + purges_bytes(shard) +
           watched_names_bytes(shard);
}

void shard_set_elsewhere(struct shard *shard, const struct vclock *held) {
    shard_assert_held(shard);
    vclock_replace(&cache_of(shard)->elsewhere, held);
}

void shard_add_elsewhere(struct shard *shard, const struct vclock *held) {
    shard_assert_held(shard);
    vclock_join(&cache_of(shard)->elsewhere, held);
}

/* --------------------------------------------------------------- one key */

/* A summary of the elements of one key, which decides whether it can be evicted. */
struct look {
    bool sent_is_enough; /* see `heard` in struct eviction */
    enum evict_trust trust; /* likewise */
    bool own_only;       /* likewise */
    const struct vclock *stored; /* likewise */
    bool unshared;       /* no other node is known to have some write that a client made */
    bool unconfirmed;    /* or some value that would become a ghost */
    bool unfit;          /* a ghost has no room for some dot or time */
    uint64_t frees, takes; /* the values' bytes, and those of their ghosts */
    struct ghost *ghosts;
    size_t count, elements;
    size_t beside; /* of `count`: expiries and notes */
    bool counts; /* some element has increments */
    bool counts_some; /* the same of a large key, whose other elements go in slices */
    bool spills, drops_name, has_patchable;
    uint64_t sum, sum_beside; /* if it spills: of the hashes of all ghosts, and of those in `beside` */
};

static bool is_of_other_node(const struct shard *shard, struct dot dot) {
    return replicas_id(shard->config.replicas, dot_replica(dot)).node != replicas_id(shard->config.replicas, self_of(shard)).node;
}

/* An own write must also have reached the disk log and the object store's queue, unless that is full. */
static bool is_elsewhere(const struct shard *shard, const struct look *l, struct dot dot) {
    uint64_t counter = dot_counter(dot);
    bool own = dot_replica(dot) == self_of(shard);
    if (l->trust == TRUST_LOADED ? !own : l->trust == TRUST_WRITERS && is_of_other_node(shard, dot)) return true;
    bool unsent = own && (counter > feed_read_by_all(shard) || (l->sent_is_enough && counter > feed_sent(shard)));
    return !unsent && (l->sent_is_enough || (l->stored ? counter <= vclock_get(l->stored, dot_replica(dot)) : dot_is_elsewhere(shard, dot)));
}

static bool counts_for(const struct shard *shard, const struct look *l, uint32_t writer) { return !l->own_only || writer == self_of(shard); }

static bool is_beside(const struct handle *handle) { return handle->field_hash == KIND_EXPIRY || kind_is_remark(kind_of(handle->field_hash)); }

/* A key with increments keeps its expiry and its notes as well. */
static size_t ghosts_in(const struct look *l) { return l->count - (l->counts ? l->beside : 0); }

static void look_at_element(struct shard *shard, struct handle *handle, void *arg) {
    struct look *l = arg;
    const struct element *e = handle->element;
    bool is_expiry = handle->field_hash == KIND_EXPIRY;
    l->elements++;
    l->counts = l->counts || e->increment_count;
    for (const struct increment *i = e->increments; i && i < e->increments + e->increment_count; i++)
        if (increment_live(i) && counts_for(shard, l, i->replica) && !is_elsewhere(shard, l, dot_make(i->replica, i->n))) l->unshared = true;
    for (const struct sibling *s = e->siblings; s && s < e->siblings + e->sibling_count; s++) {
        bool there = is_elsewhere(shard, l, s->dot);
        size_t bytes = s->len + (handle->field ? field_name(handle->field).len : 0);
        l->unshared = l->unshared || (!there && counts_for(shard, l, dot_replica(s->dot)) && !(is_expiry && marks_of(s->clock) == MARK_WEAK));
        if (e->increment_count) continue;
        l->unconfirmed = l->unconfirmed || !there;
        l->unfit = l->unfit || !ghost_takes_dot(s->dot) || (is_expiry && !ghost_takes_time(expiry_time(s->data)));
        l->beside += is_beside(handle);
        l->frees += is_beside(handle) ? GHOST_OTHER_BYTES : bytes;
        l->takes += handle->field_hash == KIND_STRING ? GHOST_STRING_BYTES : GHOST_OTHER_BYTES;
        l->count++;
        l->has_patchable = l->has_patchable || s->clock & MARK_PATCHABLE;
        if (!l->spills) continue;
        uint64_t hash = ghost_of_sibling(shard, handle, s).hash;
        l->sum += hash;
        l->sum_beside += is_beside(handle) ? hash : 0;
    }
}

static struct ghost ghost_left_by(const struct shard *shard, const struct handle *handle, const struct sibling *sibling, bool spills) {
    struct ghost ghost = ghost_in_change(shard, handle, sibling);
    ghost.learned = shard->spill && !spills;
    if (!spills) note_dropped(shard);
    return ghost;
}

/* Removes the siblings of an element, and notes their ghosts. */
static void take_element(struct shard *shard, struct handle *handle, void *arg) {
    struct look *l = arg;
    const struct element *e = handle->element;
    if (e->increment_count || !e->sibling_count || (l->counts && is_beside(handle))) return;
    handle_begin_change(shard, handle);
    for (uint32_t i = 0; i < e->sibling_count; i++) l->ghosts[l->count++] = ghost_left_by(shard, handle, &e->siblings[i], l->spills);
    handle_drop_if(shard, handle, dot_is_any, NULL);
    handle_end_change(shard, handle);
}

/* Of ghosts, the latest expiry counts. That is right for a key that only seems an orphan, since its expiry is evicted. And concurrent
 * strings are fetched before their expiry is used. */
static bool ghosts_keep_lifetime(const struct shard *shard, const struct key *key) {
    struct view view;
    if (key_verdict(key) == VERDICT_ORPHAN) return key_full_expiry(shard, key) != EXPIRY_OF_ORPHAN;
    return !key_verdict(key) || (key_verdict(key) >= VERDICT_SIBLING && key_string_element(key, &view)->sibling_count > 1);
}

/* A DEL would not spare the ghosts of an unfinished copy. */
static bool may_have_ghosts(const struct shard *shard, const struct key *key) {
    return ghosts_keep_lifetime(shard, key) && !key_is_unfinished(shard, key) && ghost_takes_database(database_of(key_name(key)));
}

static bool gains(const struct key *key, const struct look *l) { return l->takes < (l->counts ? l->frees : key_mem_bytes(key, 2)); }

static void make_ghosts(struct shard *shard, struct key *key, uint64_t hash, struct look *l) {
    struct ghost few[2];
    bool was_live = key_live(key), was_held = held_find(shard, hash);
    l->ghosts = l->count > 2 ? mem_alloc(l->count * sizeof *l->ghosts) : few;
    l->count = 0;
    evicted_begin_change(shard, l->drops_name ? NULL : key, hash);
    key_each(shard, key, take_element, l);
    for (size_t i = 0; l->counts && i < l->count; i++) ghosts_add(shard, &l->ghosts[i]); /* first, since the rest must not look whole */
    if (l->counts) key_note_partial(shard, hash);
    key_settle(shard, key, hash, was_live);
    for (size_t i = 0; !l->counts && i < l->count; i++) ghosts_add(shard, &l->ghosts[i]);
    if (l->counts && key_lacks_verdict(shard, key = shard_key_by_hash(shard, hash))) key_renew_verdict(shard, key, hash);
    evicted_end_change(shard, hash);
    if (l->ghosts != few) mem_free(l->ghosts);
    l->ghosts = NULL;
    if (was_held) expiry_hint(shard, cache_of(shard)->expired_ms, hash);
}

/* ------------------------------------------------------------ large keys */

static bool goes_in_slices(const struct shard *shard, const struct key *key) {
    return shard->tallies && tally_next(key, NULL) && key_live_elements(key) > shard_large(shard);
}

/* look_at_element for all elements, by their tallies. The expiry and the notes stay until the key is no longer large. */
static void look_at_large(const struct shard *shard, const struct key *key, struct look *l) {
    uint64_t elements = key_live_elements(key), counting = 0;
    for (const struct tally *tally = tally_next(key, NULL); tally; tally = tally_next(key, tally)) {
        counting += tally->counting;
        for (const struct writer *w = tally->writers; w < tally->writers + tally->writer_count; w++) {
            bool here_only = w->writes && !is_elsewhere(shard, l, dot_make(w->replica, w->newest));
            l->unconfirmed = l->unconfirmed || here_only;
            l->unshared = l->unshared || (here_only && counts_for(shard, l, w->replica));
            l->unfit = l->unfit || (w->writes && !ghost_takes_dot(dot_make(w->replica, w->newest)));
        }
    }
    l->count = elements > counting ? elements - counting : 0;
    l->counts_some = counting;
    l->takes = elements * GHOST_OTHER_BYTES;
}

struct slice {
    enum evict_trust trust;
    size_t taken;
};

static void take_one(struct shard *shard, struct handle *handle, void *arg) {
    struct slice *slice = arg;
    const struct element *e = handle->element;
    struct look l = {.sent_is_enough = slice->trust == TRUST_SENT, .trust = slice->trust};
    if (is_beside(handle) && kind_of(handle->field_hash) != KIND_FIELD_TTL) return; /* a field TTL comes after its field has gone */
    look_at_element(shard, handle, &l);
    if (!l.count || l.unconfirmed || l.unfit) return;
    handle_begin_change(shard, handle);
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        struct ghost ghost = ghost_left_by(shard, handle, &e->siblings[i], false);
        ghosts_add(shard, &ghost);
    }
    key_note_partial(shard, handle->key_hash);
    handle_drop_if(shard, handle, dot_is_any, NULL);
    handle_end_change(shard, handle);
    slice->taken++;
}

static bool take_slice(struct shard *shard, struct key *key, uint64_t hash, enum evict_trust trust) {
    struct slice slice = {trust, 0};
    evicted_begin_change(shard, key, hash);
    key_each_some(shard, key, hash, shard_slice(shard), take_one, &slice);
    evicted_end_change(shard, hash);
    shard->paths.slices++;
    return slice.taken;
}

bool evict_slice(struct shard *shard, uint64_t hash) {
    struct key *key = shard_key_by_hash(shard, hash);
    if (!key || !key_is_partial(shard, hash) || !goes_in_slices(shard, key) || !ghosts_keep_lifetime(shard, key) || watched_has(shard, hash)) return false;
    return take_slice(shard, key, hash, TRUST_NONE);
}

/* False if nothing has gone. A key that goes in slices is hidden by an expiry first, so that no node shows a part of it. */
static bool begin_slices(struct shard *shard, const struct eviction *how, struct key *key, uint64_t hash, bool to_ghosts, int64_t now_ms) {
    if (to_ghosts && !take_slice(shard, key, hash, how->trust)) return false;
    if (!to_ghosts && key_full_expiry(shard, key) > now_ms) {
        struct buf name = {0};
        buf_put_bytes(&name, key_name(key));
        give_expiry(shard, (struct key_ref){buf_bytes(&name), hash}, key, now_ms, now_ms);
        watched_evicts(shard, hash);
        if (cache_of(shard)->watched) watched_ends(shard, (struct key_ref){buf_bytes(&name), hash});
        buf_fini(&name);
    } else if (!to_ghosts && cache_of(shard)->watched) {
        watched_hidden(shard, key, hash);
    }
    reclaim_later(shard, hash, to_ghosts ? LEAVES_GHOSTS : LEAVES_EVICTED);
    return true;
}

/* ------------------------------------------------------------------- fates */

/* A lease on a missing value ends early when its node needs the room, since a ghost could not tell when it is over. */
static bool end_lease(struct shard *shard, const struct eviction *how, struct key *key, uint64_t hash, int64_t now_ms) {
    uint32_t origin;
    if (!key_is_only_note(key) || !key_is_whole(shard, hash) || !notes_may_go(shard, key, &origin)) return false;
    if (origin != self_of(shard) && how->how != EVICT_KEYS && how->how != EVICT_SHARED) return false;
    key_clear(shard, key, REMOVAL_NONE, now_ms);
    return true;
}

enum fate { FATE_STAYS, FATE_GHOSTS, FATE_DELETED };

static enum fate fate_of(struct shard *shard, const struct eviction *how, struct key *key, struct look *l, int64_t now_ms) {
    bool deletes = how->how == EVICT_KEYS || how->how == EVICT_SHARED;
    bool worth = how->how != EVICT_KEYS && may_have_ghosts(shard, key) &&
                 (how->all_sizes || (deletes ? key_is_large(key) : key_ghost_bytes(key) + evicted_name_bytes(shard, key) < key_mem_bytes(key, 2)));
    if (!worth && how->how != EVICT_UNSHARED && !(deletes && how->keeps_counters)) return deletes && key_live(key) ? FATE_DELETED : FATE_STAYS;
    if (!how->stored && goes_in_slices(shard, key)) look_at_large(shard, key, l);
    else if (now_ms < cache_of(shard)->large_ms && key_has_fields(key) && key_live_elements(key) > MANY_ELEMENTS) return FATE_STAYS;
    else key_each(shard, key, look_at_element, l);
    if (how->replays && (l->has_patchable || shed_is_patched(shard, key_hash(shard, key)))) return FATE_STAYS;
    l->takes += evicted_name_bytes(shard, key);
    bool fits = worth && ghosts_in(l) && !l->unfit && (how->all_sizes || gains(key, l));
    if (fits && !l->unconfirmed) return FATE_GHOSTS;
    if (fits && how->finds_unconfirmed) *how->finds_unconfirmed = true;
    bool is_kept = how->keeps_counters && (l->counts || l->counts_some);
    if (key_live(key) && !is_kept && (deletes || (how->how == EVICT_UNSHARED && l->unshared))) return FATE_DELETED;
    if (l->elements > MANY_ELEMENTS) cache_of(shard)->large_ms = now_ms + 1 + (int64_t)(l->elements / ELEMENTS_A_MS);
    return FATE_STAYS;
}

bool eviction_spares(const struct shard *shard, const struct eviction *how, uint64_t hash) {
    return (!how->takes_watched && watched_has(shard, hash)) || shard_reserver(shard, hash) || (how->is_pinned && how->is_pinned(how->arg, hash));
}

static void note_eviction(struct shard *shard, const struct key *key, uint64_t hash) {
    if (cache_of(shard)->watches_use) heat_evicted(&cache_of(shard)->heat, hash, *uses_note(shard, key, hash));
}

/* ---------------------------------------------------------------- spilling */

/* A third of the memory at least, since each read of the key costs a read of the disk. */
static bool is_worth_spilling(uint64_t frees, uint64_t takes) { return 3 * (takes + SPILL_ENTRY_BYTES) <= 2 * frees; }

/* Ghosts cannot tell when fields expire. A key that has expired stays until its end was told.
 * With an observer it stays for good: it would be read back at once, and expire again. */
static bool may_spill(const struct shard *shard, const struct eviction *how, const struct key *key, uint64_t hash, int64_t now_ms) {
    if ((how->news->is_full && !spill_has_copy(shard, hash)) || !may_have_ghosts(shard, key) || key_ttl_index(key)) return false;
    if (key_mem_bytes(key, 2) > shard->spill->port->key_bytes_max) return false;
    if (key_full_expiry(shard, key) <= now_ms && cache_of(shard)->expired_ms && (!held_find(shard, hash) || watched_is_observed(shard))) return false;
    if (how->all_sizes || !key_is_whole(shard, hash)) return true;
    return is_worth_spilling(key_mem_bytes(key, 2), key_ghost_bytes(key)) &&
           !(now_ms < cache_of(shard)->large_ms && key_has_fields(key) && key_live_elements(key) > MANY_ELEMENTS);
}

/* A key has one record. So one that has got more since it was spilled is read back first. */
static bool spill(struct shard *shard, const struct eviction *how, struct key *key, uint64_t hash, int64_t now_ms) {
    struct look l = {.sent_is_enough = true, .spills = true, .drops_name = !how->keeps_names};
    if (!may_spill(shard, how, key, hash, now_ms)) return false;
    key_each(shard, key, look_at_element, &l);
    bool fits = ghosts_in(&l) && !l.unfit && (how->all_sizes || gains(key, &l));
    bool waits = fits && (l.unconfirmed || shard_want(shard, hash, false));
    how->news->waits = how->news->waits || waits;
    if ((!fits || waits) && l.elements > MANY_ELEMENTS) cache_of(shard)->large_ms = now_ms + 1 + (int64_t)(l.elements / ELEMENTS_A_MS);
    if (!fits || waits) return false;
    if (!spill_begin(shard, key, hash, l.sum - (l.counts ? l.sum_beside : 0), !how->news->is_full)) {
        how->news->is_full = true;
        return false;
    }
    note_eviction(shard, key, hash);
    bool is_warm = shard_key_uses(shard, key) > 1;
    make_ghosts(shard, key, hash, &l);
    spill_end(shard, is_warm);
    return true;
}

void shard_spill_unused(struct shard *shard, const struct eviction *how, uint64_t key_hash, int64_t now_ms) {
    shard_assert_held(shard);
    struct key *key = shard_key_by_hash(shard, key_hash);
    if (key && shard_key_uses(shard, key) <= 0 && !eviction_spares(shard, how, key_hash)) spill(shard, how, key, key_hash, now_ms);
}

size_t shard_spill_all(struct shard *shard, const struct eviction *spares, int64_t now_ms) {
    shard_assert_held(shard);
    size_t count, waiting = 0;
    struct key **keys = keys_list(shard, &count);
    while (count--) {
        struct spill_news news = {0};
        struct eviction how = {.all_sizes = true, .news = &news, .keeps_names = spares->keeps_names};
        uint64_t hash = key_hash(shard, keys[count]);
        if (!eviction_spares(shard, spares, hash)) spill(shard, &how, keys[count], hash, now_ms);
        waiting += news.is_full || news.waits;
    }
    mem_free(keys);
    return waiting;
}

/* ------------------------------------------------------------------- going */

/* If cold ghosts passed for used, a hand in a hurry would go round twice, and delete hot keys like any others. Uses on peers count for small keys. */
static bool is_known_cold(struct shard *shard, const struct eviction *how, const struct key *key) {
    bool is_heard = cache_of(shard)->uses.sharing.hears && !shard->spill && !key_is_large(key);
    unsigned warm = how->notes_cold ? how->notes_cold : is_heard ? how->spares : 0;
    return warm && !(cache_of(shard)->watches_use && heat_is_warm(&cache_of(shard)->heat, *uses_note(shard, key, key_hash(shard, key)), warm));
}

/* A peer's key that came just before a partition has no uses here, and would go early. That suits a ghost, but not a delete. */
static bool gets_first_use(struct shard *shard, const struct eviction *how, const struct key *key, uint64_t hash) {
    if (how->how != EVICT_UNSHARED || how->by != EVICT_UNUSED || !cache_of(shard)->watches_use) return false;
    const struct heat *heat = &cache_of(shard)->heat;
    uint16_t *note = uses_note(shard, key, hash);
    if (heat_count(*note)) return false;
    *note = heat_note(heat, heat_age(heat, *note), 1);
    return true;
}

static bool make_go_hashed(struct shard *shard, const struct eviction *how, struct key *key, uint64_t hash, int64_t now_ms) {
    struct look look = {.sent_is_enough = (how->how == EVICT_SHARED && how->heard) || how->trust == TRUST_SENT,
                        .trust = how->trust, .own_only = how->own_only, .stored = how->stored};
    if (eviction_spares(shard, how, hash) || shard_is_filling(shard, hash, now_ms)) return false;
    if (how->how == EVICT_SPILL) return spill(shard, how, key, hash, now_ms);
    if (end_lease(shard, how, key, hash, now_ms)) return true;
    enum fate fate = fate_of(shard, how, key, &look, now_ms);
    if (fate == FATE_STAYS || (fate == FATE_DELETED && gets_first_use(shard, how, key, hash))) return false;
    note_eviction(shard, key, hash);
    if (how->gives_up && (fate == FATE_DELETED || how->trust == TRUST_SENT)) how->gives_up(how->owner, shard, hash);
    if (fate == FATE_GHOSTS ? !how->stored && goes_in_slices(shard, key) : key_needs_slices(shard, key)) return begin_slices(shard, how, key, hash, fate == FATE_GHOSTS, now_ms);
    bool is_cold = fate == FATE_GHOSTS && is_known_cold(shard, how, key);
    if (fate == FATE_GHOSTS) make_ghosts(shard, key, hash, &look);
    else key_evict(shard, key, hash, how->is_crowded ? REMOVAL_CROWDED_OUT : REMOVAL_EVICTED, now_ms);
    if (is_cold) ghosts_set_wanted(shard, hash, false);
    return true;
}

/* A counter can only be deleted. A node that is full of them should find that out without hashing their names. */
static bool make_go(struct shard *shard, const struct eviction *how, struct key *key, int64_t now_ms) {
    bool keeps_counters = how->how == EVICT_VALUES || how->how == EVICT_SPILL;
    if (keeps_counters && !key_has_fields(key) && key_has_increments(key) && key_live(key)) return false;
    return make_go_hashed(shard, how, key, key_hash(shard, key), now_ms);
}

void shard_evict_key(struct shard *shard, const struct eviction *how, uint64_t key_hash, int64_t now_ms) {
    struct key *key = shard_key_by_hash(shard, key_hash);
    if (key && key_live(key)) make_go(shard, how, key, now_ms);
}

size_t shard_evict_held(struct shard *shard, struct rng *rng, int64_t now_ms) {
    shard_assert_held(shard);
    uint64_t hashes[SAMPLES];
    size_t count = 0, evicted = 0;
    const struct sorted *held = &cache_of(shard)->held.keys;
    struct sorted_at at = sorted_find(held, held->count > SAMPLES ? rng_next(rng) : 0);
    for (const struct held_key *one; count < SAMPLES && (one = sorted_next(held, &at)); at.at++) hashes[count++] = one->key_hash;
    while (count--) {
        struct key *key = shard_key_by_hash(shard, hashes[count]);
        evicted += key && key_live(key) && make_go(shard, &(struct eviction){.how = EVICT_VALUES}, key, now_ms);
    }
    return evicted;
}

size_t shard_evict_all(struct shard *shard) {
    shard_assert_held(shard);
    size_t count, unshared = 0;
    struct key **keys = keys_list(shard, &count);
    while (count--) {
        struct look look = {0};
        uint64_t hash = key_hash(shard, keys[count]);
        if (!key_live(keys[count]) || !may_have_ghosts(shard, keys[count]) || watched_has(shard, hash) || shard_reserver(shard, hash)) continue;
        key_each(shard, keys[count], look_at_element, &look);
        unshared += look.unconfirmed && ghosts_in(&look);
        if (ghosts_in(&look) && !look.unconfirmed && !look.unfit) make_ghosts(shard, keys[count], hash, &look);
    }
    mem_free(keys);
    return unshared;
}

bool shard_holds_whole(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    return key && key_visible(key, now_ms) && key_is_whole(shard, key_hash);
}

bool shard_end_lost(struct shard *shard, uint64_t key_hash, uint64_t sum, int64_t now_ms) {
    shard_assert_held(shard);
    if (key_is_whole(shard, key_hash) || (sum && shard_evicted_sum(shard, key_hash) != sum)) return false;
    key_evict(shard, shard_key_by_hash(shard, key_hash), key_hash, REMOVAL_LOST, now_ms);
    return true;
}

/* ------------------------------------------------------------- choosing keys */

int shard_key_uses(struct shard *shard, const struct key *key) {
    struct table *table = shard_table(shard, key_name(key));
    shard_assert_held(shard);
    return table->notes ? (int)heat_count(*table_note(table, key_hash(shard, key), key)) : -1;
}

static bool may_delete_ghosts(const struct shard *shard, const struct eviction *how, uint64_t hash, int64_t *expiry) {
    uint32_t origin;
    *expiry = how->expiring ? ghosts_expiry(shard, hash, &origin) : 0;
    return *expiry != INT64_MIN && *expiry != EXPIRY_NEVER && !shard_is_spilled(shard, hash) && !eviction_spares(shard, how, hash);
}

/* Deletes the evicted keys on the hand's way that no peer uses; in a hurry, the next one. Returns how many. */
static size_t delete_unused(struct shard *shard, const struct eviction *how, bool hurries, int64_t now_ms) {
    size_t deleted = 0, looked = 0;
    int64_t expiry;
    for (uint64_t hash; !(hurries && (deleted || looked++ == SAMPLES)) && uses_next_cold(shard, hurries, &hash);) {
        if (!may_delete_ghosts(shard, how, hash, &expiry)) continue;
        key_evict(shard, shard_key_by_hash(shard, hash), hash, REMOVAL_EVICTED, now_ms);
        deleted++;
    }
    return deleted;
}

static bool is_fetched_instead(struct shard *shard, const struct eviction *how, uint64_t hash) {
    if (!how->fetches || !ghosts_set_wanted(shard, hash, false) || !how->fetches(how->arg, hash)) return false;
    ghosts_set_wanted(shard, hash, true);
    return true;
}

/* Deletes any evicted key, or by EVICT_TTL the one of some that expires first. */
static bool delete_ghosts(struct shard *shard, const struct eviction *how, struct rng *rng, int64_t now_ms) {
    if (shard_evicted_count(shard) <= how->ghosts_allowed) return false;
    if (how->by == EVICT_UNUSED && !shard->spill && !how->fetches) return delete_unused(shard, how, true, now_ms);
    uint64_t hashes[SAMPLES], best = 0, least = UINT64_MAX;
    size_t count = shard_lacked_keys(shard, rng_next(rng), hashes, SAMPLES);
    if (!count) count = shard_lacked_keys(shard, 0, hashes, SAMPLES);
    for (size_t i = 0; i < count; i++) {
        int64_t expiry;
        if (!may_delete_ghosts(shard, how, hashes[i], &expiry) || is_fetched_instead(shard, how, hashes[i])) continue;
        uint64_t worth = how->by == EVICT_TTL ? (uint64_t)expiry : rng_next(rng) >> 1;
        if (worth >= least) continue;
        least = worth;
        best = hashes[i];
    }
    if (least == UINT64_MAX) return false;
    key_evict(shard, shard_key_by_hash(shard, best), best, REMOVAL_EVICTED, now_ms);
    return true;
}

/* Takes evicted keys and those in memory in proportion. Keys that clients use here stay, as `spares` says. */
static bool delete_oldest(struct shard *shard, const struct eviction *how, struct rng *rng, int64_t now_ms) {
    struct candidate found[SAMPLES_MOST];
    struct oldest oldest = {0};
    uint64_t hashes[SAMPLES], ghosts = ghosts_count(&shard->ghosts), wanted = 1 + SAMPLES * ghosts / (ghosts + shard_key_total(shard) + 1);
    size_t count = shard_lacked_keys(shard, rng_next(rng), hashes, wanted);
    if (count < wanted) count += shard_lacked_keys(shard, 0, hashes + count, wanted - count);
    for (size_t i = 0; i < count; i++)
        if (!shard_key_by_hash(shard, hashes[i]) && may_delete_ghosts(shard, how, hashes[i], &(int64_t){0})) oldest_offer(&oldest, shard, NULL, hashes[i]);
    for (size_t left = candidates_sample(shard, how, rng, SAMPLES, found); left-- && count <= SAMPLES;) {
        struct key *key = found[left].key;
        if (candidate_is_spared(shard, how, &found[left]) || !key_live(key) || eviction_spares(shard, how, key_hash(shard, key))) continue;
        oldest_offer(&oldest, shard, key, key_hash(shard, key));
        count++;
    }
    if (oldest.key && how->gives_up) how->gives_up(how->owner, shard, oldest.hash);
    if (oldest.key) return make_go(shard, &(struct eviction){.how = EVICT_KEYS, .takes_watched = how->takes_watched, .is_crowded = true}, oldest.key, now_ms);
    if (oldest.is_found) key_evict(shard, NULL, oldest.hash, REMOVAL_CROWDED_OUT, now_ms);
    return oldest.is_found;
}

#define FETCHED_MOST 1024U /* bytes of a key; the processor fetches the rest by itself */

/* The memory that eviction can lessen. A deleted counter leaves a reset, which goes by itself. */
static uint64_t data_bytes(const struct shard *shard) {
    uint64_t all = shard->account.held + shard->aside.held + dead_listed_bytes(shard);
    uint64_t going = dead_bytes(shard) - replication_of(shard)->dead_stuck.bytes;
    return all > going ? all - going : 0;
}

/* Chooses several keys first, so that their cache misses overlap, and evicts them while the data take more than `aim`. Returns how many went. */
static size_t evict_together(struct shard *shard, const struct eviction *how, struct rng *rng, uint64_t aim, int64_t now_ms) {
    struct candidate found[SAMPLES_MOST + (TOGETHER - 1) * SAMPLES_EACH];
    uint64_t hashes[TOGETHER], more = min_u64(TOGETHER - 1, (data_bytes(shard) - aim) * shard_key_total(shard) / (shard->account.held + 1));
    size_t count = candidates_sample(shard, how, rng, SAMPLES + more * SAMPLES_EACH, found), evicted = 0;
    size_t chosen = count ? 1 + min_u64(more, sub_or_zero(count, SAMPLES) / SAMPLES_EACH) : 0;
    candidates_sort(found, count, chosen);
    while (chosen && candidate_is_spared(shard, how, &found[chosen - 1])) chosen--;
    for (size_t i = 0; i < chosen; i++) table_fetch(found[i].key);
    for (size_t i = 0; i < chosen; i++) {
        hashes[i] = key_hash(shard, found[i].key);
        shard_hint(shard, hashes[i], SHARD_HINT_PLACE);
        if (cache_of(shard)->heat.gone) table_fetch(gone_place(&cache_of(shard)->heat, hashes[i]));
        for (size_t at = 64, bytes = key_mem_bytes(found[i].key, 2); at < bytes && at < FETCHED_MOST; at += 64)
            table_fetch((const char *)found[i].key + at); /* the value is hashed */
    }
    for (size_t i = 0; i < chosen; i++) shard_hint(shard, hashes[i], SHARD_HINT_KEY);
    for (size_t i = 0; i < chosen && data_bytes(shard) > aim && !shard->reclaims; i++) evicted += make_go_hashed(shard, how, found[i].key, hashes[i], now_ms);
    return evicted;
}

/* For when the coldest keys have to stay: tries one sample, up to its first spared key. By LRU, a key that is hot on a peer may look idler
 * than cold ones, since peers seldom report uses. So the last tries before hot keys go look behind it. */
static bool evict_any(struct shard *shard, const struct eviction *how, struct rng *rng, int64_t now_ms) {
    struct candidate found[SAMPLES_MOST];
    size_t count = candidates_sample(shard, how, rng, SAMPLES, found);
    bool looks_behind = how->spares >= HEAT_COUNT_HOT && heat_is_lru(&cache_of(shard)->heat);
    candidates_sort(found, count, count);
    for (size_t i = 0; i < count; i++) {
        bool is_spared = candidate_is_spared(shard, how, &found[i]);
        if (is_spared && !looks_behind) break;
        if (!is_spared && make_go(shard, how, found[i].key, now_ms)) return true;
    }
    return false;
}

/* The index of spilled keys takes memory, too. */
static size_t evict_colder(struct shard *shard, const struct eviction *how, struct rng *rng, uint64_t aim, int64_t now_ms) {
    if (how->culls && how->culls_first && spill_cull_any(shard, how, now_ms)) return 1;
    if (!how->culls || (how->spares && how->spares < how->culls)) return evict_together(shard, how, rng, aim, now_ms);
    struct eviction sparing = *how;
    sparing.spares = how->culls;
    size_t evicted = evict_together(shard, &sparing, rng, aim, now_ms);
    return evicted ? evicted : spill_cull_any(shard, how, now_ms) ? 1 : evict_together(shard, how, rng, aim, now_ms);
}

#define KEYS_MOST 512u /* in one call */

size_t shard_evict(struct shard *shard, const struct eviction *how, struct rng *rng, uint64_t bytes, int64_t now_ms) {
    shard_assert_held(shard);
    /* Memory that is on its way goes before more keys do. But that deletes, and the rest of a log may yet bring the key back. */
    if (!how->replays) shard_reclaim(shard, true, now_ms);
    uint64_t before = data_bytes(shard), part = before / PART_MOST + (before > 0), aim = before - (bytes < part ? bytes : part);
    size_t evicted = 0;
    for (struct key *key; how->how == EVICT_SPILL && data_bytes(shard) > aim && (key = spill_next_on_probation(shard));)
        evicted += make_go(shard, how, key, now_ms);
    for (size_t some = 1; some && evicted < KEYS_MOST && data_bytes(shard) > aim && !shard->reclaims; evicted += some) {
        if (how->how == EVICT_GHOSTS) some = delete_ghosts(shard, how, rng, now_ms);
        else if (how->how == EVICT_OLDEST) some = evicted * GHOST_STRING_BYTES < before - aim && delete_oldest(shard, how, rng, now_ms);
        else if (!(some = evict_colder(shard, how, rng, aim, now_ms))) some = evict_any(shard, how, rng, now_ms);
    }
    if (how->how == EVICT_GHOSTS || data_bytes(shard) >= before || !cache_of(shard)->watches_use) return evicted;
    uses_pass(shard, before - data_bytes(shard), how->expiring);
    if (how->how == EVICT_SHARED && how->by == EVICT_UNUSED) delete_unused(shard, how, false, now_ms);
    return evicted;
}

void shard_watch_use(struct shard *shard, bool on) {
    shard_assert_held(shard);
    cache_of(shard)->watches_use = on;
    if (on) heat_fit(&cache_of(shard)->heat, shard);
    else heat_fini(&cache_of(shard)->heat, &shard->aside), shard_share_uses(shard, (struct sharing){0});
    table_set_notes(&shard->keys, on, &shard->account);
    for (struct base *base = shard->bases; base; base = base->next) table_set_notes(&base->keys, on, &shard->account);
}
