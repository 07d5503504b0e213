/* The replicas of lattice_cast.h as a fixture: each has a table of purges and a count of its memory, as in a server, and is locked.
 * After each case the shards are recounted, and all memory must have been freed. */
#ifndef ANNEAL_TEST_LATTICE_NODES_H
#define ANNEAL_TEST_LATTICE_NODES_H

#include <stdio.h>
#include <stdlib.h>

#include "lattice/invalidation/note.h"
#include "lattice/values/score.h"
#include "lattice/cache/writes.h"
#include "lattice/replication/units.h"
#include "lattice/shard.h"
#include "lattice/storage/ghosts.h"
#include "test/unit/counted_memory.h"
#include "test/unit/lattice_cast.h"
#include "test/unit/texts.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))
#define CLOCK(ms) ((uint64_t)(ms) << 16)
#define CASE(name) cmocka_unit_test_setup_teardown(name, nodes_start, nodes_stop)

static struct cast cast;
static struct shard **const node = cast.shard;
static struct mem_total totals[ALL];
static struct purges purges[ALL];
static struct rng rng;
static int64_t now;

static inline int nodes_start(void **state) {
    (void)state;
    count_memory();
    now = 1000;
    rng_seed(&rng, 1);
    cast_init(&cast, 1 << 20);
    for (int at = A; at < ALL; at++) {
        totals[at] = (struct mem_total){0};
        purges_init(&purges[at], 0);
        node[at]->config.total = &totals[at];
        node[at]->config.purges = &purges[at];
        node[at]->config.shared = true;
        assert_true(shard_try_lock(node[at]));
    }
    return 0;
}

static inline int nodes_stop(void **state) {
    (void)state;
    for (int at = A; at < ALL; at++) {
        shard_unlock(node[at]);
        node[at]->config.shared = false;
    }
    cast_fini(&cast);
    for (int at = A; at < ALL; at++) {
        purges_fini(&purges[at]);
        assert_int_equal(totals[at].bytes | totals[at].ghosts | totals[at].revoked, 0);
        assert_int_equal(totals[at].log_bytes | totals[at].reset_bytes | totals[at].stuck_bytes | totals[at].revoked_bytes | totals[at].ended_bytes, 0);
    }
    assert_no_leak();
    return 0;
}

static inline void start_again(void) {
    nodes_stop(NULL);
    nodes_start(NULL);
}

static inline void end_command(int at) {
    shard_unlock(node[at]);
    assert_true(shard_try_lock(node[at]));
}

static inline const char *nth(int number) { return text_of("k%d", number); }
static inline const char *in_database(int database, const char *key) { return database ? text_of(DATABASE_HEAD "%c%s", database, key) : key; }
static inline struct key_ref named(const char *key) { return ref(&cast, A, key); }
static inline struct key *stored(int at, const char *key) { return shard_key_by_ref(node[at], named(key)); }
static inline bool exists(int at, const char *key) { return shard_peek(node[at], named(key), now); }
static inline bool has_ghosts(int at, const char *key) { return shard_has_ghosts(node[at], named(key).hash); }

static inline void set(int at, const char *key, const char *value) { shard_set(node[at], named(key), bytes_str(value), false, now); }
static inline bool del(int at, const char *key) { return shard_delete(node[at], named(key), now); }
static inline void incr(int at, const char *key) { shard_increase(node[at], named(key), FIXED_ONE, now); }
static inline void expire(int at, const char *key, int64_t at_ms) { shard_expire(node[at], named(key), at_ms, now); }
static inline void sadd(int at, const char *key, const char *member) { shard_add_member(node[at], named(key), bytes_str(member), now); }
static inline void hincr(int at, const char *key, const char *field) { shard_increase_field(node[at], named(key), bytes_str(field), FIXED_ONE, now); }
static inline void hdel(int at, const char *key, const char *field) { shard_remove_field(node[at], named(key), KEY_HASH, bytes_str(field), now); }

static inline void insert(int at, const char *key, int rank, const char *item) {
    shard_insert_item(node[at], named(key), (uint64_t)rank, bytes_str(item), now);
}

static inline void put(int at, const char *key, enum key_type type, const char *field, const char *value) {
    shard_write_field(node[at], named(key), type, bytes_str(field), bytes_str(value), now);
}

static inline void hset(int at, const char *key, const char *field, const char *value) { put(at, key, KEY_HASH, field, value); }

static inline void set_until(int at, const char *key, int64_t at_ms) {
    set(at, key, zeros(100));
    expire(at, key, at_ms);
}

static inline void tag(int at, const char *key, const char *name) {
    shard_write_note(node[at], named(key), &(struct note){.tag_count = 1, .tags = {shard_tag(node[at], bytes_str(name), now)}}, now);
}

static inline void lease(int at, const char *key, int64_t until_ms) {
    shard_write_lease(node[at], named(key), &(struct lease){.until_ms = until_ms, .of_value = exists(at, key)}, now);
}

static inline void push(int from, int to) { tell(&cast, from, to, now); }

/* Takes all writes of the node for ones that another node has, too. */
static inline void share_all(int at) { shard_add_elsewhere(node[at], shard_applied(node[at])); }

static inline size_t evict_all_by(int at, struct eviction how) {
    size_t count = 0;
    for (size_t some; (some = shard_evict(node[at], &how, &rng, UINT64_MAX, now));) count += some;
    return count;
}

static inline size_t evict_all(int at) {
    share_all(at);
    return evict_all_by(at, (struct eviction){.all_sizes = true});
}

static inline struct buf finished(struct wire_writer *w) {
    struct buf message = {0};
    wire_finish(w, &message);
    wire_fini(w);
    return message;
}

static inline struct wire_reader opened(int at, const struct buf *message) {
    struct wire_reader r;
    assert_int_equal(wire_open(&r, buf_bytes(message), cast.replicas[at]), STATUS_OK);
    return r;
}

/* Gives an evicted value back. */
static inline void give_back(int from, int to, const char *key) {
    struct wire_writer w;
    wire_init(&w, cast.replicas[from]);
    shard_write_key(node[from], &w, named(key).hash);
    struct buf message = finished(&w);
    struct wire_reader r = opened(to, &message);
    assert_int_equal(shard_read_key(node[to], &r), STATUS_OK);
    wire_close(&r);
    buf_fini(&message);
}

static inline enum status offer(int from, int to) {
    struct buf message = {0};
    delta(&cast, from, to, &message);
    struct wire_reader r = opened(to, &message);
    enum status status = shard_offer_delta(node[to], &r, now);
    wire_close(&r);
    buf_fini(&message);
    return status;
}

#endif
