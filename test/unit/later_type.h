/* A key of a type that this build does not know, as a node of a later version would tell of it. */
#ifndef ANNEAL_TEST_LATER_TYPE_H
#define ANNEAL_TEST_LATER_TYPE_H

#include "core/mem.h"
#include "lattice/cache/writes.h"
#include "lattice/replication/units.h"
#include "lattice/shard.h"

#define LATER_TYPE KIND_LATER(40)

/* The first writes of a replica of its own, as a delta: the key has an element with a value, and one that counts 5. */
static inline void later_type_delta(struct wire_writer *w, struct replicas *replicas, const char *key, int64_t now_ms) {
    uint32_t writer;
    uint64_t clock = (uint64_t)now_ms << 16;
    if (replicas_intern(replicas, (struct replica_id){40, 1}, &writer) != STATUS_OK) return;
    wire_dot(w, dot_make(writer, 2));
    wire_u64(w, 0);
    wire_u64(w, clock);
    wire_u64(w, 1);
    wire_u64(w, LATER_TYPE);
    wire_u64(w, FLAG_NAMED | FLAG_LIVE);
    wire_bytes(w, bytes_str(key));
    wire_bytes(w, bytes_str("has a value"));
    wire_u64(w, clock);
    wire_bytes(w, bytes_str("value"));
    wire_u64(w, 2);
    wire_u64(w, kind_adding(LATER_TYPE));
    wire_u64(w, FLAG_NAMED | FLAG_INCREMENTS);
    wire_bytes(w, bytes_str(key));
    wire_bytes(w, bytes_str("counts"));
    wire_u64(w, 1);
    wire_increment(w, &(struct increment){.replica = writer, .n = 2, .gen = 2, .clock = clock, .total = fixed_from_i64(5)});
    wire_u64(w, 0);
}

/* A shard hears it. */
static inline enum status later_type_arrives(struct shard *shard, struct replicas *replicas, const char *key, int64_t now_ms) {
    struct buf delta = {0};
    struct wire_writer w;
    struct wire_reader r;
    wire_init(&w, replicas);
    later_type_delta(&w, replicas, key, now_ms);
    wire_finish(&w, &delta);
    wire_fini(&w);
    enum status status = wire_open(&r, buf_bytes(&delta), replicas);
    if (status == STATUS_OK) {
        shard_lock(shard);
        status = shard_read_delta(shard, &r, now_ms);
        shard_unlock(shard);
        wire_close(&r);
    }
    buf_fini(&delta);
    return status;
}

#endif
