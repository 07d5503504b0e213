#include "lattice/cache/reclaim.h"

#include "lattice/cache/writes.h"

/* ------------------------------------------------------- deleting in slices */

bool shard_has_large(const struct shard *shard) { return shard->tallies; }

bool key_needs_slices(const struct shard *shard, const struct key *key) {
    if (!key || !shard->tallies) return false;
    for (const struct tally *tally = tally_next(key, NULL); tally; tally = tally_next(key, tally))
        if (!key_may_free_lazily(key, tally)) return key_live_elements(key) > shard_step_most(shard);
    return false;
}

const struct key *shard_any_needing_slices(const struct shard *shard, bool (*is_meant)(const struct key *key, const void *arg),
                                           const void *arg) {
    for (const struct tally *tally = shard->tallies; tally; tally = tally->next) {
        const struct key *key = shard_key_by_hash(shard, tally->key_hash);
        if (key_needs_slices(shard, key) && is_meant(key, arg)) return key;
    }
    return NULL;
}

static void remove_one(struct shard *shard, struct handle *handle, void *now_ms) {
    if (!element_live(handle->element)) return;
    remove_element(shard, handle, handle->field ? field_name(handle->field) : (struct bytes){0}, *(const int64_t *)now_ms);
}

/* Hides the key, since peers get the slices one by one, and perhaps not all. An expired key is hidden already. */
static void hide(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    const struct key *key = shard_peek_hash(shard, key_hash, now_ms);
    struct buf name = {0};
    if (!key || shard_has_raft_format(shard)) return;
    buf_put_bytes(&name, key_name(key));
    if (cache_of(shard)->watched) watched_pause(shard, true);
    shard_keep_filling(shard, (struct key_ref){buf_bytes(&name), key_hash}, now_ms);
    if (cache_of(shard)->watched) watched_pause(shard, false);
    buf_fini(&name);
}

/* Avoids a final whole-key delete while large collections have dead counters: its delta would repeat their floors. */
static void remove_rest(struct shard *shard, struct key *key, uint64_t key_hash, int64_t now_ms) {
    if (key && tally_next(key, NULL) && key_is_whole(shard, key_hash)) {
        bool was_live = key_live(key);
        key_each_live(shard, key, remove_one, &now_ms);
        key_settle_small(shard, key, key_hash, was_live);
    } else if ((key && (key_live(key) || key_has_leftovers(key))) || !key_is_whole(shard, key_hash)) {
        key_clear_all(shard, key, key_hash, REMOVAL_NONE, now_ms);
    }
}

bool shard_delete_slice(struct shard *shard, uint64_t key_hash, enum removal_reason reason, int64_t now_ms) {
    hide(shard, key_hash, now_ms);
    struct key *key = shard_key_by_hash(shard, key_hash);
    shard_assert_held(shard);
    /* The last slice removes the expiry, by which observers know that the key's removal was already reported. */
    if (cache_of(shard)->watched && reclaim_evicts(shard, key_hash)) watched_expired(shard, key, key_hash);
    size_t most = (shard_slice(shard) + 1) / 2; /* floors make a delta twice as long */
    shard->paths.slices++;
    bool had_value = key_has_value(shard, key, key_hash);
    bool goes_on = key && key_each_some(shard, key, key_hash, most, remove_one, &now_ms);
    if (!goes_on) remove_rest(shard, key, key_hash, now_ms);
    if (had_value) key_may_be_gone(shard, key_hash, reason, now_ms);
    return goes_on;
}

#define SLICES_AHEAD 6U

bool shard_peers_keep_up(const struct shard *shard) {
    uint64_t own = shard_own(shard), taken = ~__atomic_load_n(&cache_of(shard)->not_taken, __ATOMIC_RELAXED);
    return own <= feed_sent(shard) + shard_slice(shard) / 4 && (own <= taken || own - taken <= SLICES_AHEAD * shard_slice(shard));
}

void shard_set_taken(struct shard *shard, uint64_t counter) {
    if (__atomic_load_n(&cache_of(shard)->not_taken, __ATOMIC_RELAXED) != ~counter)
        __atomic_store_n(&cache_of(shard)->not_taken, ~counter, __ATOMIC_RELAXED);
}

/* ------------------------------------------------------------ pending jobs */

struct leaver {
    uint64_t key_hash;
    enum leaving how;
    int64_t since_ms;
};

static struct leaver *leavers(const struct shard *shard) { return (struct leaver *)(void *)cache_of(shard)->leaving.data; }
static size_t leaver_count(const struct shard *shard) { return cache_of(shard)->leaving.len / sizeof(struct leaver); }

void reclaim_later(struct shard *shard, uint64_t key_hash, enum leaving how) {
    for (size_t i = 0; i < leaver_count(shard); i++)
        if (leavers(shard)[i].key_hash == key_hash && leavers(shard)[i].how == how) return;
    buf_put(&cache_of(shard)->leaving, &(struct leaver){key_hash, how, clock_ms(shard->clock)}, sizeof(struct leaver));
    shard_count_reclaims(shard, 1);
}

bool reclaim_evicts(const struct shard *shard, uint64_t key_hash) {
    for (size_t i = 0; i < leaver_count(shard); i++) {
        const struct leaver *one = &leavers(shard)[i];
        const struct key *key = one->key_hash == key_hash && one->how == LEAVES_EVICTED ? shard_key_by_hash(shard, key_hash) : NULL;
        if (key) return key_expiry(key) <= one->since_ms;
    }
    return false;
}

static void drop_last(struct shard *shard) {
    cache_of(shard)->leaving.len -= sizeof(struct leaver);
    if (!leaver_count(shard)) buf_fini(&cache_of(shard)->leaving);
    shard_count_reclaims(shard, -1);
}

void reclaim_fini(struct shard *shard) {
    while (leaver_count(shard)) drop_last(shard);
}

/* A write may have recreated the key meanwhile. Its expiry is removed last, so a key that still has one in the past is the old one. */
static bool delete_expired_slice(struct shard *shard, uint64_t key_hash, enum removal_reason reason, int64_t now_ms) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    if (key && key_expiry(key) <= now_ms) return shard_delete_slice(shard, key_hash, reason, now_ms);
    if (key) expiry_note_due(shard, key, key_hash);
    return false;
}

/* Another node may refresh the key while it shrinks. Then the rest is removed at once, unless it was recreated. */
static bool delete_evicted_slice(struct shard *shard, const struct leaver *one, int64_t now_ms) {
    struct key *key = shard_key_by_hash(shard, one->key_hash);
    if (key && key_expiry(key) <= now_ms && key_live_elements(key) > shard_slice(shard))
        return shard_delete_slice(shard, one->key_hash, REMOVAL_EVICTED, now_ms);
    if (!key || !key_live(key) || key_begun_ms(key) > one->since_ms)
        return delete_expired_slice(shard, one->key_hash, REMOVAL_EVICTED, now_ms);
    key_evict(shard, key, one->key_hash, REMOVAL_EVICTED, now_ms);
    return false;
}

static bool leave(struct shard *shard, const struct leaver *one, int64_t now_ms) {
    if (one->how == LEAVES_GHOSTS) return evict_slice(shard, one->key_hash);
    return one->how == LEAVES_EVICTED ? delete_evicted_slice(shard, one, now_ms)
                                      : delete_expired_slice(shard, one->key_hash, REMOVAL_EXPIRED, now_ms);
}

bool shard_reclaim(struct shard *shard, bool hurries, int64_t now_ms) {
    shard_assert_held(shard);
    if (shard->lazy_free.first) return shard_sweep(shard, shard_large(shard)), true;
    if (!leaver_count(shard)) return false;
    struct leaver last = leavers(shard)[leaver_count(shard) - 1];
    if (last.how != LEAVES_GHOSTS && !hurries && !shard_peers_keep_up(shard)) return false;
    if (leave(shard, &last, now_ms)) return true;
    if (last.how == LEAVES_GHOSTS) oversized_end_slices(shard, last.key_hash);
    drop_last(shard);
    return true;
}

bool shard_has_reclaims(const struct shard *shard) { return __atomic_load_n(&shard->reclaims, __ATOMIC_RELAXED); }
