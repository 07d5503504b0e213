#include "sim/recount/shard.h"

#include "lattice/eviction/awaited.h"
#include "lattice/cache/state.h"
#include "lattice/storage/ghosts.h"

static const char *check_hidden(const struct shard *shard) {
    uint64_t count = 0;
    const struct key *key;
    for (struct keys_at at = {0}; (key = keys_next(shard, &at));) {
        if (!held_is_hidden(shard, key_hash(shard, key))) continue;
        if (!key_live(key) || key_expiry(key) > cache_of(shard)->held.latest_ms) return "a key is hidden that has not expired";
        count++;
    }
    return count == shard->hidden.keys ? NULL : "the count of hidden keys";
}

static const char *check_evicted(const struct shard *shard) {
    struct hidden counts = {0};
    bool has_names = false;
    for (uint64_t hash = 0; ghosts_next_key(shard, hash, &hash);) {
        const struct key *key = shard_key_by_hash(shard, hash);
        const struct awaited_key *named = watched_awaited(shard, hash);
        bool lives = key && key_live(key), exists = (lives || ghosts_have_value(shard, hash)) && !held_find(shard, hash);
        int64_t at_ms = ghosts_expiry(shard, hash, &(uint32_t){0});
        counts.keys += exists && !lives;
        counts.timed += exists && at_ms != INT64_MIN && at_ms != EXPIRY_NEVER && !(key && key_has_expiry(key));
        has_names |= named && (named->has_expired || ghosts_have_value(shard, hash));
        if (!++hash) break;
    }
    if (!has_names && watched_names_bytes(shard)) return "a name is kept of a key that is not evicted";
    if (counts.timed != shard->evicted.timed) return "the count of evicted keys that expire";
    return counts.keys == shard->evicted.keys ? NULL : "the count of evicted keys";
}

static const char *check_log(const struct shard *shard) {
    struct record record;
    size_t count = 0;
    for (struct records_at at = records_first(&replication_of(shard)->log); records_next(&at, &record); count++)
        if (!context_has(&shard->context, record.dot)) return "the log names what the context lacks";
    return count == replication_of(shard)->log.count ? NULL : "the count of records";
}

const char *shard_recount(struct shard *shard, struct shard_facts *facts) {
    const char *wrong = keys_recount(shard, facts);
    if (!wrong) wrong = check_hidden(shard);
    if (!wrong) wrong = check_evicted(shard);
    if (!wrong && repair_is_due(shard) && !shard->may_repair) wrong = "repairs are due, and may_mend is not set";
    return wrong ? wrong : check_log(shard);
}
