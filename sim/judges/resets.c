#include "sim/judges/resets.h"

#include "lattice/replication/state.h"

#define SHARDS_MOST 256U

static bool skipped[SHARDS_MOST], untold;

void resets_watch(void) {
    memset(skipped, 0, sizeof skipped);
    untold = false;
}

bool resets_were_skipped(uint32_t shard) { return skipped[shard % SHARDS_MOST]; }
bool resets_were_missed(void) { return untold; }

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__typeof__(resets_join) __real_resets_join, __wrap_resets_join;
__typeof__(resets_to_tell) __real_resets_to_tell, __wrap_resets_to_tell;

void __wrap_resets_join(struct shard *shard, const struct vclock *theirs) {
    skipped[shard->index % SHARDS_MOST] |= !vclock_covers(shard_applied(shard), theirs);
    __real_resets_join(shard, theirs);
}

const struct vclock *__wrap_resets_to_tell(const struct shard *shard, uint64_t after) {
    untold |= shard_level(shard) < LEVEL_COUNTER_RESETS && replication_of(shard)->resets.last.count;
    return __real_resets_to_tell(shard, after);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
