#include "lattice/eviction/evicted_keys.h"

#include "lattice/eviction/awaited.h"
#include "lattice/cache/state.h"
#include "lattice/storage/ghosts.h"

/* The shard's `live` and `timed` already count a key, or an expiry, of which a part is in memory. */
void evicted_recount(struct shard *shard, uint64_t key_hash) {
    if (key_is_whole(shard, key_hash)) return;
    const struct key *key = shard_key_by_hash(shard, key_hash);
    bool lives = key && key_live(key), exists = !held_find(shard, key_hash) && (lives || ghosts_have_value(shard, key_hash));
    bool may_count_expiry = exists && evicted_expiries(shard) && !(key && key_has_expiry(key));
    int64_t at_ms = may_count_expiry ? ghosts_expiry(shard, key_hash, &(uint32_t){0}) : INT64_MIN;
    ghosts_set_counted(shard, key_hash, exists && !lives, at_ms != INT64_MIN && at_ms != EXPIRY_NEVER);
}

uint64_t evicted_key_count(const struct shard *shard, unsigned database) {
    uint64_t count = shard->evicted.keys;
    for (const struct base *base = shard->bases; base; base = base->next) {
        if (base->database == database) return base->evicted.keys;
        count -= base->evicted.keys;
    }
    return database ? 0 : count;
}

bool evicted_is_of(const struct shard *shard, uint64_t key_hash, unsigned database) {
    struct ghost_walk walk = ghosts_of(shard, key_hash);
    struct ghost ghost;
    return ghosts_next(shard, &walk, &ghost) && ghost.database == database;
}

void evicted_begin_change(struct shard *shard, const struct key *keep_name_of, uint64_t key_hash) {
    if (!cache_of(shard)->watched) return;
    if (keep_name_of && watched_is_observed(shard)) watched_keep_name(shard, (struct key_ref){key_name(keep_name_of), key_hash});
    watched_hush(shard, true);
}

void evicted_end_change(struct shard *shard, uint64_t key_hash) {
    evicted_recount(shard, key_hash);
    if (!cache_of(shard)->watched) return;
    bool was_kept = watched_keeps_held(shard, key_hash);
    watched_hush(shard, false);
    if (was_kept) held_part_changed(shard, shard_key_by_hash(shard, key_hash), key_hash);
    watched_refilled(shard, key_hash);
}

uint64_t evicted_name_bytes(const struct shard *shard, const struct key *key) {
    return watched_is_observed(shard) ? awaited_bytes(key_name(key).len) : 0;
}

bool evicted_needs_name(const struct shard *shard, uint64_t key_hash) {
    return watched_is_observed(shard) && !watched_awaited(shard, key_hash) && !held_find(shard, key_hash) &&
           ghosts_have_value(shard, key_hash);
}

void evicted_give_name(struct shard *shard, struct key_ref ref) {
    if (!evicted_needs_name(shard, ref.hash)) return;
    watched_keep_name(shard, ref);
    shard->told_quick = UINT64_MAX / 2; /* the quick estimate of the memory leaves names out */
}
