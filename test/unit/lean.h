/* Lean messages between shards of a test. Hold the locks that the shards need. */
#ifndef ANNEAL_TEST_LEAN_H
#define ANNEAL_TEST_LEAN_H

#include <assert.h>

#include "lattice/replication/lean.h"
#include "lattice/shard.h"
#include "lattice/storage/state.h"

#define LARGE 100

/* A message with one delta: the own writes after `after`. It is empty if there are none. */
static inline struct buf lean_delta(struct shard *from, uint64_t after, size_t large_bytes) {
    struct wire_writer w;
    struct wire_reader r;
    struct buf whole = {0}, lean = {0};
    uint64_t upto;
    wire_init(&w, from->config.replicas);
    if (shard_write_delta(from, &w, after, &upto) == STATUS_OK) wire_finish(&w, &whole);
    wire_fini(&w);
    if (!whole.data || wire_open(&r, buf_bytes(&whole), from->config.replicas) != STATUS_OK) return lean;
    buf_put(&lean, whole.data, (size_t)(r.at - whole.data));
    bool is_copied = delta_copy_lean(from, &r, large_bytes, &lean);
    assert(is_copied && r.at == r.end);
    wire_close(&r);
    buf_fini(&whole);
    return lean;
}

static inline enum status lean_read(struct shard *to, const struct buf *delta, int64_t now_ms) {
    struct wire_reader r;
    if (wire_open(&r, buf_bytes(delta), to->config.replicas) != STATUS_OK) return STATUS_ERR_NOT_FOUND;
    enum status status = shard_read_delta(to, &r, now_ms);
    wire_close(&r);
    return status;
}

/* Returns the length of the message. */
static inline size_t lean_push(struct shard *from, struct shard *to, int64_t now_ms) {
    uint32_t writer;
    enum status status = replicas_intern(to->config.replicas, replicas_id(from->config.replicas, shard_self(from)), &writer);
    assert(status == STATUS_OK);
    struct buf delta = lean_delta(from, vclock_get(shard_applied(to), writer), LARGE);
    size_t len = delta.len;
    status = lean_read(to, &delta, now_ms);
    assert(status == STATUS_OK || !len);
    buf_fini(&delta);
    return len;
}

/* Fetches what `to` lacks of a key. Returns the length of the answer. */
static inline size_t lean_fetch(struct shard *from, struct shard *to, uint64_t key_hash) {
    struct wire_writer w;
    struct wire_reader r;
    struct buf dots = {0}, held = {0};
    uint64_t lacked;
    wire_init(&w, from->config.replicas);
    if (shard_lacked_dots(to, key_hash, 1, &dots) && dots.len) {
        struct dot dot = *(struct dot *)(void *)dots.data;
        uint32_t writer = 0;
        if (replicas_intern(from->config.replicas, replicas_id(to->config.replicas, dot_replica(dot)), &writer) == STATUS_OK)
            dot = dot_make(writer, dot_counter(dot));
        shard_write_held_of(from, &w, key_hash, &dot, 1);
    } else {
        shard_write_held(from, &w, key_hash);
    }
    wire_finish(&w, &held);
    size_t len = held.len;
    bool is_read =
        wire_open(&r, buf_bytes(&held), to->config.replicas) == STATUS_OK && shard_read_held(to, &r, key_hash, &lacked) == STATUS_OK;
    assert(is_read);
    wire_close(&r);
    wire_fini(&w);
    buf_fini(&dots);
    buf_fini(&held);
    return len;
}

#endif
