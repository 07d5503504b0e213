/* Makes room in a shard that is full: values that other nodes have become ghosts (ghosts.h), the coldest first.
 *
 * To find a cold key, it looks at SAMPLES neighbours in the table, beginning anywhere. The table has the order of the hashes, so neighbours
 * have nothing in common. How cold they are is in neighbouring cells, too (heat.h). So it reads few cache lines, and not the keys.
 *
 * A key stays if no other node has one of its values yet, if it has increments, or if its ghosts would take more memory than the key. */
#include <assert.h>

#include "lattice/storage/ghosts.h"
#include "lattice/cache/writes.h"
#include "lattice/replication/units.h"

#define SAMPLES 32u
#define PART_MOST 32u /* of a shard, such a part goes at a time. Else a small shard would also lose keys that are used */
#define GHOST_BYTES 27u /* of a string, with the free places around it */
#define OTHER_BYTES 36u /* of a field or an expiry */

uint64_t shard_mem_bytes(const struct shard *shard) {
    uint64_t hints = shard->expiring || evicted_expiries(shard) ? cache_of(shard)->due.cap * sizeof(struct due) : 0;
    return shard->account.held + shard->aside.held + shard_log_bytes(shard) + hints + held_queue_bytes(&cache_of(shard)->held) + purges_bytes(shard);
}

void shard_set_elsewhere(struct shard *shard, const struct vclock *held) {
    shard_assert_held(shard);
    vclock_fini(&cache_of(shard)->elsewhere);
    vclock_copy(&cache_of(shard)->elsewhere, held);
}

void shard_add_elsewhere(struct shard *shard, const struct vclock *held) {
    shard_assert_held(shard);
    vclock_join(&cache_of(shard)->elsewhere, held);
}

/* --------------------------------------------------------------- one key */

struct evicted_key {
    bool stays;
    uint64_t bytes; /* that its ghosts will take */
    struct ghost *ghosts;
    size_t count, cap;
};

static bool is_elsewhere(const struct shard *shard, const struct sibling *s) {
    uint64_t counter = dot_counter(s->dot);
    bool written = dot_replica(s->dot) != self_of(shard) || counter <= feed_read_by_all(shard); /* to the disk log and the object store */
    return written && counter <= vclock_get(&cache_of(shard)->elsewhere, dot_replica(s->dot));
}

static void look_at_element(struct shard *shard, struct handle *handle, void *arg) {
    struct evicted_key *e = arg;
    const struct element *element = handle->element;
    if (element->increment_count) e->stays = true;
    for (uint32_t i = 0; i < element->sibling_count && !e->stays; i++) {
        const struct sibling *s = &element->siblings[i];
        e->stays = !is_elsewhere(shard, s) || !ghost_takes_dot(s->dot) || (handle->field_hash == KIND_EXPIRY && !ghost_takes_time(expiry_time(s->data)));
        e->bytes += handle->field_hash == KIND_STRING ? GHOST_BYTES : OTHER_BYTES;
        e->count++;
    }
}

/* Removes the siblings of an element, and notes their ghosts. */
static void take_element(struct shard *shard, struct handle *handle, void *arg) {
    struct evicted_key *e = arg;
    const struct element *element = handle->element;
    for (uint32_t i = 0; i < element->sibling_count; i++) {
        struct sibling one = element->siblings[i];
        struct ghost *g = &e->ghosts[e->count++];
        *g = (struct ghost){.key_hash = handle->key_hash, .field_hash = handle->field_hash, .dot = one.dot};
        g->hash = element_hash(&(struct element){.siblings = &one, .sibling_count = 1}, shard->config.replicas, g->key_hash, g->field_hash);
        if (g->field_hash == KIND_EXPIRY) g->at_ms = expiry_time(one.data);
        else g->timed = one.clock & MARK_TIMED;
    }
    handle_begin_change(shard, handle);
    handle_drop_if(shard, handle, dot_is_any, NULL);
    handle_end_change(shard, handle);
}

/* Returns false if the key has to stay. */
static bool evict_key(struct shard *shard, struct key *key, bool all_sizes) {
    struct evicted_key e = {.stays = key_verdict(key)}; /* ghosts have no marks, so their latest expiry would count */
    uint64_t hash = key_hash(shard, key);
    bool was_live = key_live(key), was_held = held_find(shard, hash);
    key_each(shard, key, look_at_element, &e);
    if (e.stays || !e.count || (!all_sizes && e.bytes >= key_mem_bytes(key, 1))) return false;
    e.ghosts = mem_alloc(e.count * sizeof *e.ghosts);
    e.count = 0;
    key_each(shard, key, take_element, &e);
    key_settle(shard, key, hash, was_live);
    for (size_t i = 0; i < e.count; i++) ghosts_add(shard, &e.ghosts[i]);
    mem_free(e.ghosts);
    if (was_held) expiry_hint(shard, cache_of(shard)->expired_ms, hash);
    return true;
}

/* ------------------------------------------------------------- choosing keys */

int shard_key_uses(struct shard *shard, const struct key *key) {
    struct table *table = shard_table(shard, key_name(key));
    shard_assert_held(shard);
    return table->notes ? (int)heat_count(*table_note(table, key_hash(shard, key), key)) : -1;
}

struct candidate {
    struct key *key;
    uint64_t worth; /* of keeping it; the least goes first */
};

#define FRESH_TICKS 2u

/* How often it was used lately. A key that was used a moment ago stays in any case: a client may wait for its value, which has just come from
 * another node. Of equal ones, the youngest goes: if the oldest went, nothing would be left of a loop that is a little too long. */
static unsigned worth_of_use(const struct heat *heat, uint16_t note) {
    unsigned age = heat_age(heat, note);
    return age < FRESH_TICKS ? UINT32_MAX - age : heat_count(note) * (HEAT_TICK_MAX + 1) + age;
}

static uint64_t worth_of(const struct shard *shard, const struct table *t, const struct eviction *how, size_t at, const struct key *key, struct rng *rng) {
    if (how->by == EVICT_TTL) return (uint64_t)key_expiry(key);
    if (how->by == EVICT_RANDOM || !t->notes) return rng_next(rng);
    return worth_of_use(&cache_of(shard)->heat, t->notes[at]);
}

/* Takes the one that is worth least out of the list. */
static struct key *take_worst(struct candidate *found, size_t *count) {
    size_t worst = 0;
    uint64_t least = found->worth;
    for (size_t i = 1; i < *count; i++) {
        worst = found[i].worth < least ? i : worst;
        least = found[i].worth < least ? found[i].worth : least;
    }
    struct key *key = found[worst].key;
    found[worst] = found[--*count];
    return key;
}

/* One of the tables of the shard, where a larger one is more likely. Only keys of database 0 become ghosts. The node's own settings always stay. */
static const struct table *any_table(const struct shard *shard, const struct eviction *how, struct rng *rng) {
    uint64_t left = shard->bases && how->how != EVICT_VALUES ? rng_below(rng, shard_key_total(shard) + 1) : 0;
    const struct table *t = &shard->keys;
    for (const struct base *base = shard->bases; base && left > t->count; base = base->next) {
        if (database_is_hidden(base->database)) continue;
        left -= t->count;
        t = &base->keys;
    }
    return t;
}

static size_t choose(const struct shard *shard, const struct eviction *how, struct rng *rng, struct candidate found[SAMPLES]) {
    const struct table *t = any_table(shard, how, rng);
    size_t end = t->count ? table_end(t) : 0, from = end ? (size_t)rng_below(rng, end) : 0, count = 0;
    bool reads_keys = how->expiring || how->by == EVICT_TTL;
    for (size_t i = 0; i < end && count < SAMPLES; i++) {
        size_t at = from + i < end ? from + i : from + i - end;
        uint64_t slot = t->slots[at];
        struct key *key = table_slot_item(slot);
        if (reads_keys && (!slot || (how->expiring && key_expiry(key) == EXPIRY_NEVER))) continue;
        found[count] = (struct candidate){key, worth_of(shard, t, how, at, key, rng)};
        count += slot != 0; /* without a branch, which the processor could not predict */
    }
    return count;
}

static void look_for_unshared(struct shard *shard, struct handle *handle, void *found) {
    uint64_t there = vclock_get(&cache_of(shard)->elsewhere, self_of(shard));
    const struct element *e = handle->element;
    const struct increment *mine = element_increment(e, self_of(shard));
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        if (handle->field_hash == KIND_EXPIRY && marks_of(e->siblings[i].clock) == MARK_WEAK) continue; /* no client wrote it */
        if (dot_replica(e->siblings[i].dot) == self_of(shard) && dot_counter(e->siblings[i].dot) > there) *(bool *)found = true;
    }
    if (mine && mine->n > there) *(bool *)found = true;
}

/* A lease on a missing value ends early when its node needs the room, since a ghost could not tell when it is over. */
static bool end_lease(struct shard *shard, const struct eviction *how, struct key *key, int64_t now_ms) {
    uint16_t origin;
    if (!key_is_only_note(key) || !key_is_whole(shard, key_hash(shard, key)) || !notes_may_go(shard, key, &origin)) return false;
    if (origin != self_of(shard) && how->how != EVICT_KEYS) return false;
    key_clear(shard, key, now_ms);
    return true;
}

static bool make_go(struct shard *shard, const struct eviction *how, struct key *key, int64_t now_ms) {
    uint64_t hash = key_hash(shard, key);
    bool unshared = false;
    if (end_lease(shard, how, key, now_ms)) return true;
    if (how->how == EVICT_VALUES && !evict_key(shard, key, how->all_sizes)) return false;
    heat_evicted(&cache_of(shard)->heat, hash);
    if (how->how == EVICT_VALUES) return true;
    if (how->how == EVICT_UNSHARED) key_each(shard, key, look_for_unshared, &unshared);
    if (!key_live(key) || (how->how == EVICT_UNSHARED && !unshared)) return false;
    key_clear(shard, key, now_ms);
    return true;
}

/* Deletes any evicted key, or by EVICT_TTL the one of some that expires first. They are all cold. */
static bool delete_ghosts(struct shard *shard, const struct eviction *how, struct rng *rng, int64_t now_ms) {
    uint64_t hashes[SAMPLES], best = 0, least = UINT64_MAX;
    size_t count = shard_evicted_keys(shard, rng_next(rng), hashes, SAMPLES);
    if (!count) count = shard_evicted_keys(shard, 0, hashes, SAMPLES);
    for (size_t i = 0; i < count; i++) {
        uint16_t origin;
        int64_t expiry = how->expiring ? ghosts_expiry(shard, hashes[i], &origin) : 0;
        if (how->expiring && (expiry == INT64_MIN || expiry == EXPIRY_NEVER)) continue;
        uint64_t worth = how->by == EVICT_TTL ? (uint64_t)expiry : rng_next(rng) >> 1;
        if (worth >= least) continue;
        least = worth;
        best = hashes[i];
    }
    if (least == UINT64_MAX) return false;
    key_clear_all(shard, shard_key_by_hash(shard, best), best, now_ms);
    return true;
}

#define TOGETHER 8u

/* Chooses several keys first, so that their cache misses overlap, and evicts them while the shard takes more than `aim`. Returns how many went. */
static size_t evict_together(struct shard *shard, const struct eviction *how, struct rng *rng, uint64_t aim, int64_t now_ms) {
    struct candidate found[SAMPLES];
    struct key *keys[TOGETHER];
    uint64_t hashes[TOGETHER], wanted = 1 + (shard_mem_bytes(shard) - aim) * shard_key_total(shard) / (shard->account.held + 1);
    size_t chosen = 0, evicted = 0, count;
    for (size_t i = 0; i < TOGETHER && i < wanted && (count = choose(shard, how, rng, found)); i++) {
        size_t same = 0;
        table_fetch(keys[chosen] = take_worst(found, &count));
        while (keys[same] != keys[chosen]) same++;
        chosen += same == chosen;
    }
    for (size_t i = 0; i < chosen; i++) shard_hint(shard, hashes[i] = key_hash(shard, keys[i]), SHARD_HINT_PLACE);
    for (size_t i = 0; i < chosen; i++) shard_hint(shard, hashes[i], SHARD_HINT_KEY);
    for (size_t i = 0; i < chosen && shard_mem_bytes(shard) > aim; i++) evicted += make_go(shard, how, keys[i], now_ms);
    return evicted;
}

/* For when the coldest keys have to stay: tries all of one sample. */
static bool evict_any(struct shard *shard, const struct eviction *how, struct rng *rng, int64_t now_ms) {
    struct candidate found[SAMPLES];
    for (size_t count = choose(shard, how, rng, found); count;)
        if (make_go(shard, how, take_worst(found, &count), now_ms)) return true;
    return false;
}

size_t shard_evict(struct shard *shard, const struct eviction *how, struct rng *rng, uint64_t bytes, int64_t now_ms) {
    shard_assert_held(shard);
    uint64_t before = shard_mem_bytes(shard), aim = before - (bytes < before / PART_MOST ? bytes : before / PART_MOST);
    size_t evicted = 0;
    for (size_t some = 1; some && shard_mem_bytes(shard) > aim; evicted += some) {
        if (how->how == EVICT_GHOSTS) some = delete_ghosts(shard, how, rng, now_ms);
        else if (!(some = evict_together(shard, how, rng, aim, now_ms))) some = evict_any(shard, how, rng, now_ms);
    }
    return evicted;
}

void shard_watch_use(struct shard *shard, bool on) {
    shard_assert_held(shard);
    cache_of(shard)->watches_use = on;
    if (on) heat_fit(&cache_of(shard)->heat, shard_key_total(shard), &shard->aside);
    else heat_fini(&cache_of(shard)->heat, &shard->aside);
    table_set_notes(&shard->keys, on, &shard->account);
    for (struct base *base = shard->bases; base; base = base->next) table_set_notes(&base->keys, on, &shard->account);
}

/* ----------------------------------------------------- values that come back */

/* The value of a sibling has arrived again. */
static void fill(struct shard *shard, const struct unit *u, const struct payload *payload) {
    struct sibling one = {payload->dot, payload->clock, (uint8_t *)(uintptr_t)payload->value.data, (uint32_t)payload->value.len};
    uint64_t hash = element_hash(&(struct element){.siblings = &one, .sibling_count = 1}, shard->config.replicas, u->key_hash, u->field_hash);
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, u->key_hash); ghosts_next(shard, &w, &ghost);) {
        if (ghost.dot.v != payload->dot.v || ghost.field_hash != u->field_hash || ghost.hash != hash) continue;
        struct handle handle;
        struct key_ref ref = {u->key, u->key_hash};
        ghosts_drop_one(shard, &ghost);
        handle_make(shard, ref, shard_key_by_ref(shard, ref), u->field_hash, u->field, &handle);
        bool was_live = handle.key && key_live(handle.key);
        handle_begin_change(shard, &handle);
        handle_add(shard, &handle, payload->dot, payload->clock, payload->value);
        handle_end_change(shard, &handle);
        mend_joined(shard, &handle);
        handle_settle(shard, &handle, was_live);
        struct key *key = shard_key_by_ref(shard, ref);
        if (key) key_used(shard, key, u->key_hash); /* so that it stays until a client has read it */
        shard->ghosts.filled++;
        if (shard->config.total) atomic_fetch_add_explicit(&shard->config.total->filled, 1, memory_order_relaxed);
        return;
    }
}

static void ghosts_fill(struct shard *shard, const struct parsed *p) {
    for (size_t i = 0; i < p->unit_count; i++) {
        const struct unit *u = &p->units[i];
        for (uint32_t k = 0; k < u->dots_count; k++) fill(shard, u, &p->payloads[u->dots_at + k]);
        if (u->dots_count && shard_key_by_hash(shard, u->key_hash)) key_note_partial(shard, u->key_hash);
        unit_arrived(shard, p, u);
    }
    mend_merge_ends(shard);
}

enum status shard_read_key(struct shard *shard, struct wire_reader *reader) {
    shard_assert_held(shard);
    struct parsed p = {0};
    bool good = read_wholes(shard, reader, &p, false);
    if (good) ghosts_fill(shard, &p);
    parsed_fini(&p);
    return good ? STATUS_OK : STATUS_ERR_MALFORMED;
}
