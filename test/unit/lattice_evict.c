/* What happens to evicted values, step by step, between replicas A, B and C: a case for each rule of lattice/storage/ghosts.h. Random runs with eviction are in
 * lattice_shard.c. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "sim/recount/shard.h"
#include "lattice/shard.h"
#include "test/unit/exchange.h"

enum { A, B, C, ALL, NOW = 1000 };

struct cast {
    struct replicas *replicas[ALL];
    struct shard *shard[ALL];
    struct rng rng;
};

static void cast_init(struct cast *c) {
    rng_seed(&c->rng, 1);
    for (int i = 0; i < ALL; i++) {
        struct shard_config config = {.log_bytes_max = 1 << 20, .replicas = c->replicas[i] = replicas_new()};
        assert_int_equal(replicas_intern(config.replicas, (struct replica_id){(uint64_t)i + 1, 7}, &config.self), STATUS_OK);
        c->shard[i] = shard_new(0, &config);
    }
}

static void cast_fini(struct cast *c) {
    for (int i = 0; i < ALL; i++) {
        struct shard_facts facts = {0};
        assert_null(shard_recount(c->shard[i], &facts));
        shard_free(c->shard[i]);
        replicas_free(c->replicas[i]);
    }
}

static struct key_ref ref(const struct cast *c, int at, const char *name) { return shard_ref(c->shard[at], bytes_str(name)); }

static void set(struct cast *c, int at, const char *name, const char *value) { shard_set(c->shard[at], ref(c, at, name), bytes_str(value), false, NOW); }

static bool shows(struct cast *c, int at, const char *name, const char *value) {
    struct scratch scratch;
    struct key *key = shard_find(c->shard[at], ref(c, at, name), NOW);
    return key && bytes_equal(key_string(c->shard[at], key, &scratch), bytes_str(value));
}

static bool is_evicted(struct cast *c, int at, const char *name, int64_t now_ms) {
    int64_t expiry;
    return shard_is_evicted(c->shard[at], ref(c, at, name), now_ms, &expiry);
}

/* `to` pulls all that it lacks from `from`. */
static void pull(struct cast *c, int from, int to) {
    struct shard_summary asked, seen;
    struct wire_writer w;
    struct wire_reader r;
    struct buf message = {0};
    shard_summarise(c->shard[to], true, &asked);
    exchange_summary(c->replicas[to], &asked, c->replicas[from], &seen);
    wire_init(&w, c->replicas[from]);
    assert_int_equal(shard_write_answer(c->shard[from], &w, &seen), STATUS_OK);
    wire_finish(&w, &message);
    wire_fini(&w);
    assert_int_equal(wire_open(&r, buf_bytes(&message), c->replicas[to]), STATUS_OK);
    assert_int_equal(shard_read_answer(c->shard[to], &r, &asked, NOW), STATUS_OK);
    wire_close(&r);
    buf_fini(&message);
    shard_summary_fini(&asked);
    shard_summary_fini(&seen);
}

/* `to` gets all writes of `from` as a delta. */
static void push(struct cast *c, int from, int to) {
    struct wire_writer w;
    struct wire_reader r;
    struct buf message = {0};
    uint64_t upto;
    wire_init(&w, c->replicas[from]);
    assert_int_equal(shard_write_delta(c->shard[from], &w, 0, &upto), STATUS_OK);
    wire_finish(&w, &message);
    wire_fini(&w);
    assert_int_equal(wire_open(&r, buf_bytes(&message), c->replicas[to]), STATUS_OK);
    assert_int_equal(shard_read_delta(c->shard[to], &r, NOW), STATUS_OK);
    wire_close(&r);
    buf_fini(&message);
}

static void fetch(struct cast *c, int from, int to, const char *name) {
    struct wire_writer w;
    struct wire_reader r;
    struct buf message = {0};
    wire_init(&w, c->replicas[from]);
    shard_write_key(c->shard[from], &w, ref(c, from, name).hash);
    wire_finish(&w, &message);
    wire_fini(&w);
    assert_int_equal(wire_open(&r, buf_bytes(&message), c->replicas[to]), STATUS_OK);
    assert_int_equal(shard_read_key(c->shard[to], &r), STATUS_OK);
    wire_close(&r);
    buf_fini(&message);
}

/* `at` drops what `other` has. Returns how many keys went. */
static size_t evict(struct cast *c, int at, int other, enum evict_how how) {
    struct vclock held = {0};
    const struct vclock *there = shard_applied(c->shard[other]);
    VCLOCK_EACH(e, there) {
        uint32_t index;
        assert_int_equal(replicas_intern(c->replicas[at], replicas_id(c->replicas[other], e->replica), &index), STATUS_OK);
        vclock_raise(&held, index, e->counter);
    }
    shard_set_elsewhere(c->shard[at], &held);
    vclock_fini(&held);
    size_t gone = 0, more;
    while ((more = shard_evict(c->shard[at], &(struct eviction){.by = EVICT_RANDOM, .how = how, .all_sizes = true}, &c->rng, 1 << 20, NOW))) gone += more;
    return gone;
}

#define VALUE "a value that takes more memory than its ghost"

static void an_evicted_value_comes_back_and_digests_stay_equal(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c);
    set(&c, A, "k", VALUE);
    pull(&c, A, B);
    uint64_t digest = shard_digest(c.shard[A]), bytes = shard_mem_bytes(c.shard[B]);
    assert_int_equal(evict(&c, B, A, EVICT_VALUES), 1);
    assert_true(!shard_find(c.shard[B], ref(&c, B, "k"), NOW) && is_evicted(&c, B, "k", NOW) && shard_key_count(c.shard[B]) == 0);
    assert_int_equal(shard_digest(c.shard[B]), digest);
    fetch(&c, A, B, "k");
    assert_true(shows(&c, B, "k", VALUE) && !is_evicted(&c, B, "k", NOW));
    assert_int_equal(shard_digest(c.shard[B]), digest);
    assert_int_equal(shard_mem_bytes(c.shard[B]), bytes);
    cast_fini(&c);
}

static void a_value_that_no_other_node_has_stays_or_is_deleted(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c);
    set(&c, A, "shared", VALUE);
    pull(&c, A, B);
    set(&c, A, "own", VALUE);
    assert_int_equal(evict(&c, A, B, EVICT_VALUES), 1);
    assert_true(is_evicted(&c, A, "shared", NOW) && shows(&c, A, "own", VALUE));
    assert_int_equal(evict(&c, A, B, EVICT_UNSHARED), 1); /* nothing else is left */
    assert_true(!shard_find(c.shard[A], ref(&c, A, "own"), NOW) && !is_evicted(&c, A, "own", NOW));
    pull(&c, A, B);
    assert_true(shows(&c, B, "shared", VALUE) && shard_key_count(c.shard[B]) == 1);
    cast_fini(&c);
}

static void an_answer_brings_ghosts_and_deletes_nothing(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c);
    set(&c, A, "k", VALUE);
    pull(&c, A, B);
    assert_int_equal(evict(&c, B, A, EVICT_VALUES), 1);
    pull(&c, B, C); /* C has nothing yet */
    assert_true(is_evicted(&c, C, "k", NOW) && shard_lacks_values(c.shard[C]));
    set(&c, B, "other", VALUE);
    pull(&c, B, A); /* A has the value */
    assert_true(shows(&c, A, "k", VALUE));
    fetch(&c, A, C, "k");
    assert_true(shows(&c, C, "k", VALUE) && !shard_lacks_values(c.shard[C]));
    cast_fini(&c);
}

static void a_delta_never_leaves_out_an_evicted_value(void **state) {
    (void)state;
    struct cast c;
    struct wire_writer w;
    uint64_t upto;
    cast_init(&c);
    set(&c, A, "k", VALUE);
    pull(&c, A, B);
    assert_int_equal(evict(&c, A, B, EVICT_VALUES), 1);
    wire_init(&w, c.replicas[A]);
    assert_int_equal(shard_write_delta(c.shard[A], &w, 0, &upto), STATUS_ERR_GAP);
    wire_fini(&w);
    cast_fini(&c);
}

static void later_writes_remove_the_ghost_everywhere(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c);
    set(&c, A, "here", VALUE);
    set(&c, A, "there", VALUE);
    set(&c, A, "gone", VALUE);
    pull(&c, A, B);
    assert_int_equal(evict(&c, B, A, EVICT_VALUES), 3);
    set(&c, B, "here", "new");
    assert_true(shard_delete(c.shard[B], ref(&c, B, "gone"), NOW));
    set(&c, A, "there", "new");
    pull(&c, B, A);
    pull(&c, A, B);
    for (int i = A; i <= B; i++) assert_true(shows(&c, i, "here", "new") && shows(&c, i, "there", "new") && shard_key_count(c.shard[i]) == 2);
    assert_int_equal(shard_evicted_count(c.shard[B]), 0);
    assert_int_equal(shard_digest(c.shard[A]), shard_digest(c.shard[B]));
    cast_fini(&c);
}

static void a_counter_keeps_its_total(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c);
    shard_increase(c.shard[A], ref(&c, A, "n"), fixed_from_i64(5), NOW);
    pull(&c, A, B);
    assert_int_equal(evict(&c, A, B, EVICT_VALUES), 0);
    set(&c, A, "text", "10");
    pull(&c, A, B);
    assert_int_equal(evict(&c, A, B, EVICT_VALUES), 1);
    shard_increase(c.shard[B], ref(&c, B, "text"), fixed_from_i64(7), NOW);
    push(&c, B, A); /* the increment is here, and the number that it adds to is not */
    assert_true(!shard_find(c.shard[A], ref(&c, A, "text"), NOW) && is_evicted(&c, A, "text", NOW));
    fetch(&c, B, A, "text");
    assert_true(shows(&c, A, "text", "17") && shows(&c, A, "n", "5"));
    cast_fini(&c);
}

static void a_hash_of_which_a_part_is_here_is_hidden(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c);
    shard_set_field(c.shard[A], ref(&c, A, "h"), bytes_str("f"), bytes_str("1"), NOW);
    shard_set_field(c.shard[A], ref(&c, A, "h"), bytes_str("g"), bytes_str("2"), NOW);
    pull(&c, A, B);
    assert_int_equal(evict(&c, B, A, EVICT_VALUES), 1);
    assert_int_equal(shard_evicted_count(c.shard[B]), 2);
    shard_set_field(c.shard[A], ref(&c, A, "h"), bytes_str("new"), bytes_str("3"), NOW);
    pull(&c, A, B);
    assert_true(!shard_find(c.shard[B], ref(&c, B, "h"), NOW) && is_evicted(&c, B, "h", NOW));
    fetch(&c, A, B, "h");
    struct key *key = shard_find(c.shard[B], ref(&c, B, "h"), NOW);
    assert_true(key && key_field_count(key, KEY_HASH) == 3);
    cast_fini(&c);
}

static void an_evicted_key_expires(void **state) {
    (void)state;
    struct cast c;
    int64_t next, expiry;
    cast_init(&c);
    set(&c, A, "k", VALUE);
    shard_expire(c.shard[A], ref(&c, A, "k"), 5000, NOW);
    pull(&c, A, B);
    assert_int_equal(evict(&c, B, A, EVICT_VALUES), 1);
    assert_true(shard_is_evicted(c.shard[B], ref(&c, B, "k"), 4999, &expiry) && expiry == 5000 && !is_evicted(&c, B, "k", 5000));
    assert_int_equal(shard_expire_due(c.shard[B], 5001, 300, 10, &next), 0); /* A comes first */
    assert_int_equal(shard_expire_due(c.shard[B], 5301, 300, 10, &next), 1);
    assert_int_equal(shard_evicted_count(c.shard[B]), 0);
    pull(&c, B, A);
    assert_int_equal(shard_key_count(c.shard[A]), 0);
    cast_fini(&c);
}

static void keys_that_go_together_are_the_coldest(void **state) {
    (void)state;
    enum { KEYS = 4000 };
    static char names[KEYS][8];
    struct cast c;
    cast_init(&c);
    shard_watch_use(c.shard[A], true);
    for (int i = 0; i < KEYS; i++) {
        snprintf(names[i], sizeof *names, "%d", i);
        set(&c, A, names[i], "value");
    }
    for (int i = 0; i < 8 * KEYS; i += 2) assert_true(shows(&c, A, names[i % KEYS], "value"));
    while (shard_key_count(c.shard[A]) > KEYS - KEYS / 10)
        assert_in_range(shard_evict(c.shard[A], &(struct eviction){.by = EVICT_UNUSED, .how = EVICT_KEYS}, &c.rng, 1024, NOW), 16, 64);
    for (int i = 0; i < KEYS; i += 2) assert_true(shows(&c, A, names[i], "value"));
    cast_fini(&c);
}

/* The hash of such an element is not that of one value, or is not yet computed. */
static void concurrent_and_long_values_come_back(void **state) {
    (void)state;
    static char text[2000];
    struct cast c;
    cast_init(&c);
    memset(text, 'x', sizeof text - 1);
    set(&c, A, "both", text + 1500);
    set(&c, B, "both", text + 1500);
    set(&c, A, "long", text);
    push(&c, A, B);
    push(&c, B, A);
    assert_int_equal(evict(&c, A, B, EVICT_VALUES), 2);
    fetch(&c, B, A, "both");
    fetch(&c, B, A, "long");
    assert_true(shows(&c, A, "both", text + 1500));
    assert_true(shows(&c, A, "long", text));
    cast_fini(&c);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_evicted_value_comes_back_and_digests_stay_equal),
        cmocka_unit_test(a_value_that_no_other_node_has_stays_or_is_deleted),
        cmocka_unit_test(an_answer_brings_ghosts_and_deletes_nothing),
        cmocka_unit_test(a_delta_never_leaves_out_an_evicted_value),
        cmocka_unit_test(later_writes_remove_the_ghost_everywhere),
        cmocka_unit_test(a_counter_keeps_its_total),
        cmocka_unit_test(a_hash_of_which_a_part_is_here_is_hidden),
        cmocka_unit_test(an_evicted_key_expires),
        cmocka_unit_test(keys_that_go_together_are_the_coldest),
        cmocka_unit_test(concurrent_and_long_values_come_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
