/* A copy in slices removes the old value of its target first. So it writes an **intent** before that, by which it can be redone if its node
 * fails (net/routing/cross_group/redo.h).
 *
 * An intent is a field of a hidden hash, so logs, checkpoints, peers and the store have it. The
 * hash is in the source's shard, where the intent cannot overtake its writer's writes to the source.
 *
 *   field := node incarnation moves source target        value := clock        packed as core/pack.h says
 *
 * Hold the lock of the source's shard. */
#ifndef ANNEAL_LATTICE_TRANSFER_INTENTS_H
#define ANNEAL_LATTICE_TRANSFER_INTENTS_H

#include "core/pack.h"
#include "lattice/shard.h"

struct intent {
    struct replica_id writer;
    bool moves;
    struct bytes source, target; /* stored names */
    uint64_t clock;              /* when the intent was written; only intent_unpack sets it */
};

void intent_write(struct shard *shard, const struct intent *intent, int64_t now_ms);
bool intent_remove(struct shard *shard, const struct intent *intent, int64_t now_ms); /* false: the intent was not there */
void intents_list(struct shard *shard, int64_t now_ms, struct buf *out);              /* appends the shard's intents, for intent_unpack */
bool intent_unpack(struct unpacker *u, struct intent *out) MUST_CHECK;

/* Tells whether the source has changed since its intent was written. `source` may be NULL. It takes O(N). */
enum source_fate { SOURCE_UNWRITTEN, SOURCE_WRITTEN, SOURCE_GONE /* deleted or replaced */ };
enum source_fate intent_source_fate(const struct intent *intent, const struct key *source);

#endif
