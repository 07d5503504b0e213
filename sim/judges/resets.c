#include "sim/judges/resets.h"

#include "lattice/replication/state.h"

#define SHARDS_MOST 256U

static bool skipped[SHARDS_MOST];

void resets_watch(void) { memset(skipped, 0, sizeof skipped); }

bool resets_were_skipped(uint32_t shard) { return skipped[shard % SHARDS_MOST]; }

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__typeof__(resets_join) __real_resets_join, __wrap_resets_join;

void __wrap_resets_join(struct shard *shard, const struct vclock *theirs) {
    skipped[shard->index % SHARDS_MOST] |= !vclock_covers(shard_applied(shard), theirs);
    __real_resets_join(shard, theirs);
}

/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
