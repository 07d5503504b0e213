/* Tests of feed.h: readers at the same position share one encoding, and a reader that is behind gets a delta of its own. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "core/mem.h"
#include "core/rng.h"
#include "lattice/replication/feed.h"
#include "lattice/shard.h"

/* Replica A writes, and receives writes of B and C. Each reader of A's feed has a copy of the shard, made only from what it
 * read. */
enum { SHARDS = 3, A = 0, B, C, COPIES, SIDES = COPIES + FEED_READERS };

struct side {
    struct replicas *replicas;
    struct shard *shards[SHARDS];
    uint64_t positions[SHARDS]; /* in A's feed */
};

struct world {
    struct rng rng;
    struct side sides[SIDES];
};

static void open_world(struct world *w, uint64_t seed) {
    *w = (struct world){0};
    rng_seed(&w->rng, seed);
    for (int i = 0; i < SIDES; i++) {
        struct side *s = &w->sides[i];
        struct shard_config config = {.log_bytes_max = 1 << 20, .replicas = s->replicas = replicas_new()};
        assert_int_equal(replicas_intern(s->replicas, (struct replica_id){(uint64_t)i + 1, 7}, &config.self), STATUS_OK);
        for (uint32_t at = 0; at < SHARDS; at++) s->shards[at] = shard_new(at, &config);
    }
}

static void close_world(struct world *w) {
    for (int i = 0; i < SIDES; i++) {
        for (int at = 0; at < SHARDS; at++) shard_free(w->sides[i].shards[at]);
        replicas_free(w->sides[i].replicas);
    }
}

static void set(struct world *w, int side, int shard, const char *key, const char *value) {
    struct shard *s = w->sides[side].shards[shard];
    shard_set(s, shard_ref(s, bytes_str(key)), bytes_str(value), false, 1000);
}

static void write_something(struct world *w, int side) {
    char key[16], value[16];
    int at = (int)rng_below(&w->rng, SHARDS);
    struct shard *s = w->sides[side].shards[at];
    snprintf(key, sizeof key, "k%d", (int)rng_below(&w->rng, 6));
    snprintf(value, sizeof value, "%d", (int)rng_below(&w->rng, 1000));
    struct key_ref ref = shard_ref(s, bytes_str(key));
    switch (rng_below(&w->rng, 6)) {
    case 0: (void)shard_delete(s, ref, 1000); break;
    case 1: shard_increase(s, ref, FIXED_ONE, 1000); break;
    case 2: shard_add_member(s, ref, bytes_str(value), 1000); break;
    case 3: if (rng_percent(&w->rng, 5)) shard_flush(s, 1000); break;
    default: set(w, side, at, key, value);
    }
}

static void apply(struct side *to, struct wire_writer *w) {
    struct buf message = {0};
    struct wire_reader r;
    uint64_t number;
    wire_u64(w, 0);
    wire_finish(w, &message);
    wire_fini(w);
    assert_int_equal(wire_open(&r, buf_bytes(&message), to->replicas), STATUS_OK);
    while ((number = wire_read_u64(&r)) != 0) assert_int_equal(shard_read_delta(to->shards[number - 1], &r, 1000), STATUS_OK);
    assert_true(!r.bad && r.at == r.end);
    wire_close(&r);
    buf_fini(&message);
}

/* A new encoding of everything that `from` wrote. */
static void tell(struct world *w, int from, int to) {
    struct wire_writer writer;
    uint64_t upto;
    wire_init(&writer, w->sides[from].replicas);
    for (uint32_t at = 0; at < SHARDS; at++) {
        if (!shard_own(w->sides[from].shards[at])) continue;
        wire_u64(&writer, at + 1);
        assert_int_equal(shard_write_delta(w->sides[from].shards[at], &writer, 0, &upto), STATUS_OK);
    }
    apply(&w->sides[to], &writer);
}

/* Some shards, in any order, in one message. Returns its bytes. */
static size_t read_on(struct world *w, enum feed_reader reader, uint32_t shards) {
    struct side *copy = &w->sides[COPIES + (int)reader];
    struct wire_writer writer;
    uint32_t first = (uint32_t)rng_below(&w->rng, SHARDS);
    wire_init(&writer, w->sides[A].replicas);
    for (uint32_t i = 0; i < SHARDS; i++) {
        uint32_t at = (first + i) % SHARDS;
        struct shard *shard = w->sides[A].shards[at];
        bool news = shard_own(shard) > copy->positions[at];
        if (!(shards >> at & 1)) continue;
        assert_int_equal(feed_read(shard, reader, &copy->positions[at], &writer), news ? STATUS_OK : STATUS_ERR_NOT_FOUND);
        assert_int_equal(copy->positions[at], shard_own(shard));
    }
    size_t len = writer.body.len;
    apply(copy, &writer);
    return len;
}

static struct shard_paths paths(const struct world *w) { return *shard_paths(w->sides[A].shards[0]); }

static void readers_that_are_up_to_date_share_one_encoding(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1);
    set(&w, A, 0, "k", "first");
    for (int i = 0; i < FEED_READERS; i++) read_on(&w, (enum feed_reader)i, 1);
    struct shard_paths before = paths(&w);
    for (int i = 0; i < 100; i++) {
        set(&w, A, 0, "k", "next");
        size_t len = read_on(&w, FEED_DISK, 1);
        assert_int_equal(read_on(&w, FEED_STORE, 1), len);
        assert_int_equal(read_on(&w, FEED_PEERS, 1), len);
    }
    assert_int_equal(paths(&w).deltas_encoded - before.deltas_encoded, 100);
    assert_int_equal(paths(&w).deltas_shared - before.deltas_shared, 200);
    close_world(&w);
}

static void a_reader_that_is_behind_gets_what_is_left_of_it(void **state) {
    (void)state;
    struct world w;
    size_t parts = 0;
    open_world(&w, 2);
    for (int i = 0; i < 100; i++) {
        set(&w, A, 0, "k", "value");
        parts += read_on(&w, FEED_DISK, 1);
    }
    assert_true(read_on(&w, FEED_STORE, 1) < parts / 50);
    assert_int_equal(shard_digest(w.sides[COPIES + FEED_STORE].shards[0]), shard_digest(w.sides[A].shards[0]));
    close_world(&w);
}

static void a_reader_that_is_behind_leaves_the_bytes_for_others(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 5);
    for (int i = 0; i < 3; i++) {
        set(&w, A, 0, "k", "value");
        if (i == 0) read_on(&w, FEED_STORE, 1);
        read_on(&w, FEED_DISK, 1);
        if (i == 2) read_on(&w, FEED_STORE, 1);
        uint64_t encoded = paths(&w).deltas_encoded;
        read_on(&w, FEED_PEERS, 1);
        assert_int_equal(paths(&w).deltas_encoded - encoded, i == 0); /* nobody expected them the first time */
    }
    close_world(&w);
}

/* The feed keeps no bytes if no other reader will ask for them. */
static void a_lone_reader_costs_no_memory(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 3);
    for (int i = 0; i < 3; i++) {
        uint64_t bytes;
        set(&w, A, 0, "k", "value");
        bytes = shard_mem_bytes(w.sides[A].shards[0]);
        read_on(&w, FEED_DISK, 1);
        assert_int_equal(shard_mem_bytes(w.sides[A].shards[0]), bytes);
    }
    close_world(&w);
}

static void a_delta_that_does_not_fit_is_not_appended(void **state) {
    (void)state;
    struct world w;
    struct wire_writer writer;
    open_world(&w, 4);
    set(&w, A, 0, "k", "first");
    read_on(&w, FEED_DISK, 1);
    read_on(&w, FEED_PEERS, 1);
    set(&w, A, 0, "k", "a value that is longer than the message may be");
    read_on(&w, FEED_DISK, 1);
    wire_init(&writer, w.sides[A].replicas);
    writer.body_bytes_max = 40;
    assert_int_equal(feed_read(w.sides[A].shards[0], FEED_PEERS, &w.sides[COPIES + FEED_PEERS].positions[0], &writer), STATUS_ERR_TOO_LARGE);
    assert_int_equal(writer.body.len, 0);
    assert_int_equal(w.sides[COPIES + FEED_PEERS].positions[0], shard_own(w.sides[A].shards[0]));
    wire_fini(&writer);
    close_world(&w);
}

/* Readers read at random times, from random shards. Messages have different dictionaries, so the same replica has another
 * position in each. */
static void all_readers_end_with_the_same(void **state) {
    (void)state;
    uint64_t shared = 0;
    for (uint64_t seed = 10; seed < 60; seed++) {
        struct world w;
        open_world(&w, seed);
        for (int i = 0; i < 400; i++) {
            uint64_t dice = rng_below(&w.rng, 10);
            if (dice < 5) write_something(&w, dice < 3 ? A : (int)dice - 2);
            else if (dice == 5) tell(&w, rng_percent(&w.rng, 50) ? B : C, A);
            else read_on(&w, (enum feed_reader)rng_below(&w.rng, FEED_READERS), 1 + (uint32_t)rng_below(&w.rng, (1 << SHARDS) - 1));
        }
        for (int i = A; i < SIDES; i++) {
            if (i >= COPIES) read_on(&w, (enum feed_reader)(i - COPIES), (1 << SHARDS) - 1);
            if (i != B) tell(&w, B, i);
            if (i != C) tell(&w, C, i);
        }
        for (int at = 0; at < SHARDS; at++) {
            for (int i = COPIES; i < SIDES; i++) assert_int_equal(shard_digest(w.sides[i].shards[at]), shard_digest(w.sides[A].shards[at]));
            shared += shard_paths(w.sides[A].shards[at])->deltas_shared;
        }
        close_world(&w);
    }
    assert_true(shared > 1000);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(readers_that_are_up_to_date_share_one_encoding), cmocka_unit_test(a_reader_that_is_behind_gets_what_is_left_of_it),
        cmocka_unit_test(a_reader_that_is_behind_leaves_the_bytes_for_others), cmocka_unit_test(a_lone_reader_costs_no_memory), cmocka_unit_test(a_delta_that_does_not_fit_is_not_appended),
        cmocka_unit_test(all_readers_end_with_the_same),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
