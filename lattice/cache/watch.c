/* Tells clients whether a key has changed since they began to watch it (WATCH), a tracker which keys change (CLIENT TRACKING), and an
 * observer what changes at them (notify-keyspace-events).
 *
 * Each watched key has an entry with a number, its state. A watcher remembers the state, and compares it later:
 *
 *   - Every change of an element adds the difference of the element's hashes, whether it came from a client or from a peer. Merges often
 *     remove something and put it back. The state is then the same again.
 *   - Every write of this node that adds something also adds 1. So SET k and DEL k are noticed, although k is gone again.
 *
 * An expiry changes no element when its time comes, so watchers also compare whether the key is visible. While nobody watches a key of the
 * shard, and there is no tracker, observer or follower (copied.h), `watched` is NULL. */
#include <assert.h>

#include "lattice/eviction/awaited.h"
#include "lattice/invalidation/copied.h"
#include "lattice/eviction/lacked.h"
#include "lattice/cache/state.h"

struct watched_key {
    uint64_t key_hash;
    uint64_t state;
    uint64_t watchers;
};

/* The keys of a shard that are watched. */
struct watched {
    struct table keys;
    struct mem_account account; /* memory that is no data, and so is not counted as the shard's */
    struct awaited_keys awaited;
    bool paused, hushed;
    const struct shard_tracker *tracker;   /* NULL: there is none */
    const struct shard_observer *observer; /* NULL: there is none */
    const struct shard_follower *follower; /* NULL: there is none */
    uint64_t outdated;                     /* the follower has heard of this key, and no copy was made since */
    uint64_t ended;                        /* this key, whose name is unknown, has lost ghosts since the shard was locked */
    bool flushes;  /* the tracker will be told that all keys change */
};

static bool has_hash(void *item, const void *hash) { return ((struct watched_key *)item)->key_hash == *(const uint64_t *)hash; }

static struct watched_key *find(const struct shard *shard, uint64_t key_hash) {
    return cache_of(shard)->watched ? table_find(&cache_of(shard)->watched->keys, key_hash, has_hash, &key_hash) : NULL;
}

static void begin_watching(struct shard *shard) {
    if (!cache_of(shard)->watched) cache_of(shard)->watched = mem_zero(1, sizeof *cache_of(shard)->watched);
    shard->tells_all = true;
}

static struct watched_key *find_or_add(struct shard *shard, uint64_t key_hash) {
    struct watched_key *key = find(shard, key_hash);
    if (key) return key;
    begin_watching(shard);
    key = mem_alloc(sizeof *key);
    *key = (struct watched_key){.key_hash = key_hash};
    table_insert(&cache_of(shard)->watched->keys, key_hash, key, &cache_of(shard)->watched->account);
    return key;
}

void shard_watch(struct shard *shard, struct key_ref ref, int64_t now_ms, struct watch *out) {
    shard_assert_held(shard);
    const struct key *key = shard_key_by_ref(shard, ref);
    fields_hold(shard, key, ref.hash, now_ms); /* fields that have expired before are no change */
    struct watched_key *watched = find_or_add(shard, ref.hash);
    watched->watchers++;
    *out = (struct watch){.state = watched->state, .existed = key && key_visible(key, now_ms) && !key_is_partial(shard, ref.hash)};
    out->had_expired = key && key_live(key) && !out->existed;
}

uint64_t watched_state(const struct shard *shard, uint64_t key_hash) {
    const struct watched_key *watched = find(shard, key_hash);
    assert(watched);
    return watched->state;
}

static bool wants_elements(const struct watched *w) { return w->keys.count || w->tracker || w->observer; }

static void free_if_unused(struct shard *shard) {
    const struct watched *w = cache_of(shard)->watched;
    if (!wants_elements(w) && !w->follower) watched_free(shard);
}

void shard_unwatch(struct shard *shard, struct key_ref ref) {
    shard_assert_held(shard);
    struct watched_key *watched = find(shard, ref.hash);
    assert(watched && watched->watchers > 0);
    if (--watched->watchers) return;
    table_remove(&cache_of(shard)->watched->keys, ref.hash, watched, &cache_of(shard)->watched->account);
    mem_free(watched);
    free_if_unused(shard);
}

void shard_track(struct shard *shard, const struct shard_tracker *tracker) {
    shard_assert_held(shard);
    begin_watching(shard);
    cache_of(shard)->watched->tracker = tracker;
    free_if_unused(shard);
}

void shard_follow(struct shard *shard, const struct shard_follower *follower) {
    shard_assert_held(shard);
    begin_watching(shard);
    cache_of(shard)->watched->follower = follower;
    cache_of(shard)->watched->outdated = 0;
    free_if_unused(shard);
}

void watched_outdates_copies(const struct shard *shard, uint64_t key_hash) {
    struct watched *w = cache_of(shard)->watched;
    if (!w->follower || w->hushed || w->outdated == key_hash) return;
    w->outdated = key_hash;
    w->follower->changed(w->follower->arg, shard->index, key_hash, w->flushes);
}

bool shard_announce_write(const struct shard *shard, uint64_t key_hash) {
    if (!cache_of(shard)->watched) return false;
    watched_outdates_copies(shard, key_hash);
    return !wants_elements(cache_of(shard)->watched);
}

#define TOLD_OF_NO_KEY 1 /* no key has this hash, but shard_unlock sees it */

static void tell_tracker(struct shard *shard, struct key_ref key) {
    struct watched *w = cache_of(shard)->watched;
    if (!w->tracker || w->flushes || (key.hash && key.hash == cache_of(shard)->last_tracked)) return;
    cache_of(shard)->last_tracked = key.hash ? key.hash : TOLD_OF_NO_KEY;
    w->tracker->changed(w->tracker->arg, shard->index, key);
}

static void tell(struct shard *shard, struct key_ref key) {
    if (key.hash) watched_outdates_copies(shard, key.hash);
    tell_tracker(shard, key);
}

/* A tracker of prefixes would miss the removal of these keys, so it is told that all have changed. */
static void forget_names(struct shard *shard) {
    awaited_fini(&cache_of(shard)->watched->awaited);
    tell(shard, (struct key_ref){0});
    shard->told_quick = UINT64_MAX / 2; /* the quick estimate of the memory leaves names out */
}

void shard_observe_changes(struct shard *shard, const struct shard_observer *observer) {
    shard_assert_held(shard);
    begin_watching(shard);
    cache_of(shard)->watched->observer = observer;
    if (!observer && watched_names_bytes(shard)) forget_names(shard);
    free_if_unused(shard);
}

/* True if the end of the key was told, and the key is still stored. */
static bool has_ended(const struct shard *shard, uint64_t key_hash) { return held_is_hidden(shard, key_hash) || reclaim_evicts(shard, key_hash); }

static void show(struct shard *shard, struct shard_change change) {
    const struct watched *w = cache_of(shard)->watched;
    if (!w->observer || w->flushes || w->hushed) return;
    if (!cache_of(shard)->last_tracked) cache_of(shard)->last_tracked = TOLD_OF_NO_KEY;
    change.shard = shard->index;
    const struct awaited_key *awaited = awaited_find(&w->awaited, change.key.hash);
    change.hidden = has_ended(shard, change.key.hash) || (awaited && awaited->has_expired);
    w->observer->changed(w->observer->arg, &change);
}

void watched_changed(struct shard *shard, const struct handle *handle, uint64_t by) {
    if (kind_of(handle->field_hash) != KIND_GROUP) watched_outdates_copies(shard, handle->key_hash);
    if (!wants_elements(cache_of(shard)->watched)) return;
    if (cache_of(shard)->watched->paused || handle->is_unseen || kind_of(handle->field_hash) == KIND_NOTE) return;
    bool is_group = kind_of(handle->field_hash) == KIND_GROUP; /* as in Redis, groups are no part of the value */
    struct watched_key *key = is_group ? NULL : find(shard, handle->key_hash);
    struct key_ref ref = {handle->key ? key_name(handle->key) : handle->key_name, handle->key_hash};
    if (key) key->state += by;
    if (!is_group && !held_is_hidden(shard, ref.hash)) tell_tracker(shard, ref);
    if (handle->field_hash == KIND_EXPIRY)
        show(shard, (struct shard_change){.key = ref, .kind = CHANGE_EXPIRY, .was_due = handle->was_due, .by = by,
                                          .lives = expiry_latest(handle->element) != EXPIRY_NEVER});
    else if (kind_of(handle->field_hash) == KIND_FIELD_TTL)
        show(shard, (struct shard_change){.key = ref, .kind = CHANGE_FIELD_EXPIRY, .by = by, .lives = handle->field_ends});
    else
        show(shard, (struct shard_change){.key = ref, .kind = CHANGE_ELEMENT, .type = type_of_kind(kind_of(handle->field_hash)), .by = by,
                                          .lives = element_live(handle->element)});
}

void watched_expired(struct shard *shard, const struct key *key, uint64_t key_hash) {
    struct key_ref ref = {key_name(key), key_hash};
    if (reclaim_evicts(shard, key_hash)) watched_ends(shard, ref); /* now, since nothing shows later that its end was told */
    if (has_ended(shard, key_hash)) return;
    tell(shard, ref);
    show(shard, (struct shard_change){.key = ref, .kind = CHANGE_EXPIRED, .was_due = key_expiry(key)});
}

void watched_fields_expired(struct shard *shard, const struct key *key, uint64_t key_hash) {
    struct key_ref ref = {key_name(key), key_hash};
    struct watched_key *watched = find(shard, key_hash);
    if (watched) watched->state++;
    tell(shard, ref);
    show(shard, (struct shard_change){.key = ref, .kind = CHANGE_FIELDS_EXPIRED});
}

/* An orphan has not expired: usually its expiry is on its way. */
void watched_hidden(struct shard *shard, const struct key *key, uint64_t key_hash) {
    if (key_verdict(key) == VERDICT_ORPHAN) {
        watched_shown(shard, key, key_hash);
        return;
    }
    watched_expired(shard, key, key_hash);
    watched_lives(shard, key, key_hash, false);
}

void watched_shown(struct shard *shard, const struct key *key, uint64_t key_hash) { tell(shard, (struct key_ref){key_name(key), key_hash}); }

void watched_lives(struct shard *shard, const struct key *key, uint64_t key_hash, bool lives) {
    if (lives && cache_of(shard)->watched->ended == key_hash) /* an overwritten key is not new */
        show(shard, (struct shard_change){.key = {key_name(key), key_hash}, .kind = CHANGE_ENDS});
    show(shard, (struct shard_change){.key = {key_name(key), key_hash}, .kind = lives ? CHANGE_BEGINS : CHANGE_ENDS, .lives = lives});
}

void watched_unlocks(struct shard *shard) {
    cache_of(shard)->last_tracked = 0;
    if (cache_of(shard)->watched) cache_of(shard)->watched->ended = 0;
    if (cache_of(shard)->watched && cache_of(shard)->watched->observer) cache_of(shard)->watched->observer->unlocks(cache_of(shard)->watched->observer->arg);
}

/* The tracker is told last, or its clients could read a leaf's old copies again. */
void watched_flush(struct shard *shard, bool begins) {
    cache_of(shard)->watched->flushes = begins;
    if (!begins) tell(shard, (struct key_ref){0});
}

void watched_pause(struct shard *shard, bool pause) { cache_of(shard)->watched->paused = pause; }

void watched_hush(struct shard *shard, bool hush) { cache_of(shard)->watched->hushed = hush; }

bool watched_has(const struct shard *shard, uint64_t key_hash) { return find(shard, key_hash); }

bool watched_is_observed(const struct shard *shard) { return cache_of(shard)->watched && cache_of(shard)->watched->observer; }

bool watched_wants_evictions(const struct shard *shard) {
    const struct shard_observer *o = watched_is_observed(shard) ? cache_of(shard)->watched->observer : NULL;
    return o && o->wants_evictions && o->wants_evictions(o->arg);
}

void watched_evicts(struct shard *shard, uint64_t key_hash) {
    if (!watched_is_observed(shard)) return;
    const struct key *key = shard_key_by_hash(shard, key_hash);
    const struct awaited_key *awaited = watched_awaited(shard, key_hash);
    if (key || awaited) show(shard, (struct shard_change){.key = key ? (struct key_ref){key_name(key), key_hash} : awaited_ref(awaited), .kind = CHANGE_EVICTED});
}

void watched_ends(struct shard *shard, struct key_ref ref) {
    tell(shard, ref);
    show(shard, (struct shard_change){.key = ref, .kind = CHANGE_ENDS});
}

void watched_unnamed(struct shard *shard, uint64_t key_hash) {
    struct watched_key *key = find(shard, key_hash);
    if (key) key->state++;
    tell(shard, (struct key_ref){0});
}

const struct awaited_key *watched_awaited(const struct shard *shard, uint64_t key_hash) {
    return cache_of(shard)->watched ? awaited_find(&cache_of(shard)->watched->awaited, key_hash) : NULL;
}

uint64_t watched_names_bytes(const struct shard *shard) { return cache_of(shard)->watched ? cache_of(shard)->watched->awaited.account.held : 0; }

void watched_keep_name(struct shard *shard, struct key_ref ref) {
    struct awaited_keys *all = &cache_of(shard)->watched->awaited;
    if (!awaited_find(all, ref.hash)) awaited_add(all, ref)->has_expired = held_is_hidden(shard, ref.hash);
}

bool watched_keeps_held(const struct shard *shard, uint64_t key_hash) {
    const struct awaited_key *one = watched_awaited(shard, key_hash);
    return one && one->has_expired && cache_of(shard)->watched->hushed;
}

void watched_ghost_comes(struct shard *shard, const struct bare_write *write) {
    struct watched *w = cache_of(shard)->watched;
    struct key_ref ref = write->key;
    const struct key *here = shard_key_by_hash(shard, ref.hash);
    struct watched_key *key = find(shard, ref.hash);
    if (key) key->state++;
    if (!w->tracker && !w->observer) return;
    watched_keep_name(shard, ref);
    tell(shard, ref);
    if (!(here && key_live(here)) && !lacked_any(shard, ref.hash, write->dot))
        show(shard, (struct shard_change){.key = ref, .kind = CHANGE_BEGINS, .lives = true});
    show(shard, (struct shard_change){.key = ref, .kind = CHANGE_ELEMENT, .type = type_of_kind(write->kind), .by = 1, .lives = true});
}

static void note_unnamed_end(struct shard *shard, uint64_t key_hash) {
    struct watched *w = cache_of(shard)->watched;
    if (!w->observer || w->flushes || held_find(shard, key_hash)) return;
    w->ended = key_hash;
    if (!cache_of(shard)->last_tracked) cache_of(shard)->last_tracked = TOLD_OF_NO_KEY;
}

void watched_ghosts_go(struct shard *shard, uint64_t key_hash, enum kind kind, int64_t was_due) {
    struct watched *w = cache_of(shard)->watched;
    struct watched_key *watched = find(shard, key_hash);
    struct awaited_key *one = awaited_find(&w->awaited, key_hash);
    const struct key *key = shard_key_by_hash(shard, key_hash);
    if (watched && !held_find(shard, key_hash)) watched->state++;
    if (!one && w->tracker && !w->flushes && key_hash != cache_of(shard)->last_tracked)
        w->tracker->changed(w->tracker->arg, shard->index, (struct key_ref){.hash = key_hash});
    if (!one) note_unnamed_end(shard, key_hash);
    if (!one) return;
    if (!one->has_expired) tell(shard, awaited_ref(one));
    show(shard, (struct shard_change){.key = awaited_ref(one), .kind = CHANGE_ELEMENT, .type = type_of_kind(kind), .by = 1});
    if (lacked_any(shard, key_hash, (struct dot){0})) return;
    if (was_due != INT64_MIN && !key) show(shard, (struct shard_change){.key = awaited_ref(one), .kind = CHANGE_EXPIRY, .was_due = was_due});
    if (!key || !key_live(key)) show(shard, (struct shard_change){.key = awaited_ref(one), .kind = CHANGE_ENDS});
    awaited_remove(&w->awaited, one);
}

void watched_ghosts_expire(struct shard *shard, uint64_t key_hash) {
    struct awaited_key *one = awaited_find(&cache_of(shard)->watched->awaited, key_hash);
    if (!one || one->has_expired) return;
    tell(shard, awaited_ref(one));
    show(shard, (struct shard_change){.key = awaited_ref(one), .kind = CHANGE_EXPIRED,
                                      .was_due = expiry_due(shard, shard_key_by_hash(shard, key_hash), key_hash, NULL)});
    show(shard, (struct shard_change){.key = awaited_ref(one), .kind = CHANGE_ENDS});
    one->has_expired = true;
}

void watched_ghosts_extended(struct shard *shard, uint64_t key_hash) {
    struct awaited_key *one = awaited_find(&cache_of(shard)->watched->awaited, key_hash);
    if (!one || !one->has_expired) return;
    tell(shard, awaited_ref(one));
    show(shard, (struct shard_change){.key = awaited_ref(one), .kind = CHANGE_BEGINS, .lives = true});
    one->has_expired = false;
    if (!cache_of(shard)->watched->hushed) watched_refilled(shard, key_hash);
}

/* An expired key keeps its entry until its expiry is back too, or it would expire again then. */
void watched_refilled(struct shard *shard, uint64_t key_hash) {
    struct awaited_key *one = awaited_find(&cache_of(shard)->watched->awaited, key_hash);
    if (one && (one->has_expired ? key_is_whole(shard, key_hash) : !lacked_any(shard, key_hash, (struct dot){0})))
        awaited_remove(&cache_of(shard)->watched->awaited, one);
}

void watched_reset(struct shard *shard) {
    size_t at = 0;
    struct watched_key *key;
    if (!cache_of(shard)->watched) return;
    while ((key = table_next(&cache_of(shard)->watched->keys, &at))) key->state++;
    awaited_fini(&cache_of(shard)->watched->awaited);
    const struct shard_follower *follower = cache_of(shard)->watched->follower;
    if (follower) follower->reset(follower->arg);
    tell(shard, (struct key_ref){0});
}

void watched_free(struct shard *shard) {
    size_t at = 0;
    if (!cache_of(shard)->watched) return;
    for (struct watched_key *key; (key = table_next(&cache_of(shard)->watched->keys, &at));) mem_free(key);
    table_fini(&cache_of(shard)->watched->keys, &cache_of(shard)->watched->account);
    awaited_fini(&cache_of(shard)->watched->awaited);
    mem_free(cache_of(shard)->watched);
    cache_of(shard)->watched = NULL;
    shard->tells_all = false;
}

void shard_listen(struct shard *shard, const struct shard_listener *listener) {
    shard_assert_held(shard);
    cache_of(shard)->listener = listener;
}

void shard_tell_gone(const struct shard *shard, uint64_t key_hash) {
    if (cache_of(shard)->watched) cache_of(shard)->watched->ended = 0; /* after a DEL, the key is new */
    if (cache_of(shard)->listener) cache_of(shard)->listener->gone(cache_of(shard)->listener->arg, key_hash);
}
