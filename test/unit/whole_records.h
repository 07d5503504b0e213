/* Writes whole images, deltas and records in one call, as only tests do. */
#ifndef ANNEAL_TEST_UNIT_WHOLE_RECORDS_H
#define ANNEAL_TEST_UNIT_WHOLE_RECORDS_H

#include "lattice/merging/merging.h"
#include "persist/archive/object.h"
#include "persist/replay.h"

static inline void replay_write_image(const struct replay *r, uint32_t index, struct buf *out, struct vclock *applied) {
    shard_lock_merged(r->shards[index]);
    replay_write_locked_image(r, index, out, applied);
    shard_unlock(r->shards[index]);
}

static inline bool replay_deltas_add(struct replay_deltas *d, const struct replay *r, uint32_t index, enum feed_reader reader,
                                     uint64_t *position) {
    shard_lock(r->shards[index]);
    bool reached = replay_deltas_add_locked(d, r, index, reader, position);
    shard_unlock(r->shards[index]);
    return reached;
}

static inline void object_record_write(struct buf *body, enum object_record kind, struct bytes payload) {
    size_t begun = object_record_begin(body, kind);
    buf_put_bytes(body, payload);
    object_record_end(body, begun);
}

#endif
