/* A pull in slices must leave what one whole answer would have left, whatever is written between the slices. */
#include "lattice/merging/merging.h"
#include "lattice/replication/exchange.h"
#include "test/unit/exchange.h"
#include "test/unit/lattice_nodes.h"

enum { KEYS = 40, LARGE_KEYS = 4, LARGE = 4, COMMANDS = 30, SEEDS = 150 };

static int below(int end) { return (int)rng_below(&rng, (uint64_t)end); }
static int any_key(void) { return below(rng_percent(&rng, 60) ? LARGE_KEYS : KEYS); }
static const char *name_of(int key) { return in_database(key % 3 == 2, nth(key)); }

static void write_list(int at, const char *name, bool removes) {
    int count = exists(at, name) ? (int)key_field_count(stored(at, name), KEY_LIST) : 0;
    if (removes && count)
        shard_remove_item(node[at], named(name), (uint64_t)below(count), now);
    else
        insert(at, name, rng_percent(&rng, 80) ? count : below(count + 1), zeros(100));
}

static void write_key(int at, int key) {
    const char *name = name_of(key), *field = text_of("f%d", below(60));
    int dice = below(100);
    now++;
    if (dice < (key < LARGE_KEYS ? 2 : 25) || has_ghosts(at, name))
        del(at, name);
    else if (dice % 10 == 0 && exists(at, name))
        expire(at, name, now + 1000000);
    else if (key == 0)
        write_list(at, name, dice < 20);
    else if (key >= LARGE_KEYS && key % 2)
        dice < 40 ? incr(at, name) : set(at, name, "5");
    else if (dice < 40)
        dice < 30 ? hdel(at, name, field) : hincr(at, name, field);
    else if (dice > 80 && key % 4)
        shard_set_field_until(node[at], named(name), bytes_str(field), bytes_str("8"), now + 1000000, now);
    else
        hset(at, name, field, key < LARGE_KEYS && dice % 8 == 1 ? zeros(230) : "7"); /* only a loose hash is merged in slices */
    end_command(at);
}

static void write_some(int at, int count) {
    while (count--) write_key(at, any_key());
}

/* A pulls from B. Both get writes of clients, and of C. */
static void between_slices(void) {
    int at = below(ALL);
    write_some(at, below(3));
    if (at == C) {
        int to = rng_percent(&rng, 50) ? A : B;
        if (applied(&cast, to, C) < shard_own(node[C])) push(C, to);
    }
}

static struct fine_sums *sum_up(int at, const struct shard_refinement *refinement) {
    struct fine_sums *sums = fine_sums_begin(node[at], refinement);
    while (!fine_sums_slice(sums)) between_slices();
    return sums;
}

static void ask(struct shard_summary *asked, struct shard_summary *seen) {
    struct shard_refinement refinement = {.bits = 1};
    for (unsigned i = 0; i < SHARD_CELLS_BYTES; i++) refinement.cells[i] = (uint8_t)(rng_next(&rng) | 0x77);
    shard_summarise(node[A], true, asked);
    struct fine_sums *sums = sum_up(A, &refinement);
    fine_sums_ask(sums, asked);
    fine_sums_free(sums);
    exchange_summary(cast.replicas[A], asked, cast.replicas[B], seen);
}

static struct buf next_piece(const struct shard_summary *seen, struct buf *rest) {
    struct wire_writer w;
    wire_init(&w, cast.replicas[B]);
    for (bool may_grow;; piece_reopen(&w)) {
        between_slices();
        assert_int_equal(shard_write_slice(node[B], &w, seen, rest, 2000, &may_grow), STATUS_OK);
        if (!may_grow || rng_percent(&rng, 30)) return finished(&w);
    }
}

/* If it does not `begin`, the answer is only read. */
static struct merge *pull(bool begins) {
    struct shard_summary asked, seen;
    struct buf rest = {0};
    struct merge *m = merge_new(node[A], (struct merge_listener){0});
    ask(&asked, &seen);
    if (shard_needs_fine_sums(node[B], &seen)) {
        struct fine_sums *sums = sum_up(B, &seen.refinement);
        fine_sums_answer(sums, &seen, &rest);
        fine_sums_free(sums);
    }
    do {
        struct buf piece = next_piece(&seen, &rest);
        struct wire_reader r = opened(A, &piece);
        struct glance glance = shard_glance(node[A]);
        assert_true(rest.len ? merge_read_piece(m, glance, &r) : merge_read_last_piece(m, glance, &r, &asked));
        if (!rest.len && begins) assert_int_equal(merge_begin(m, &r, now), STATUS_OK);
        wire_close(&r);
        buf_fini(&piece);
    } while (rest.len);
    buf_fini(&rest);
    shard_summary_fini(&asked);
    shard_summary_fini(&seen);
    return m;
}

static void diverge(uint64_t seed) {
    start_again();
    rng_seed(&rng, seed);
    for (int at = A; at < ALL; at++) node[at]->config.large = LARGE;
    write_some(B, 200);
    if (seed % 5) take_all(&cast, B, A);
    if (seed % 5) write_some(A, below(100));
    if (seed % 7 == 0) shard_flush(node[B], now);
    write_some(B, 20 + below(200));
    for (int at = A; at <= B; at++) {
        share_all(at);
        for (int count = below(8); count--;) shard_evict(node[at], &(struct eviction){.all_sizes = true}, &rng, 1, now);
    }
    while (seed % 3 && replication_of(node[B])->log.count) shard_log_drop(node[B]);
}

static void add_hash(struct shard *shard, struct handle *handle, void *sum) { *(uint64_t *)sum += handle_hash(shard, handle); }

/* Evicted values count like others. */
static uint64_t content_of(const char *name) {
    uint64_t sum = 0;
    struct ghost ghost;
    if (stored(A, name)) key_each(node[A], stored(A, name), add_hash, &sum);
    for (struct ghost_walk w = ghosts_of(node[A], named(name).hash); ghosts_next(node[A], &w, &ghost);) sum += ghost.hash;
    return sum;
}

/* Notes what each command finds, and at last the shard's digest. A whole answer refills more ghosts, so keys with some are only read. */
static void run(uint64_t seed, bool in_slices, bool was_evicted[KEYS], uint64_t found[COMMANDS + 1]) {
    diverge(seed);
    struct merge *m = pull(in_slices);
    for (int key = 0; !in_slices && key < KEYS; key++) was_evicted[key] = has_ghosts(A, name_of(key));
    if (!in_slices) take_all(&cast, B, A);
    for (int i = 0; i < COMMANDS; i++) {
        int key = below(KEYS);
        for (int slices = below(3); slices--;) shard_merge_slice(node[A]);
        if (rng_percent(&rng, 30)) shard_merge_key(node[A], named(name_of(key)).hash);
        while (!shard_try_merge_key(node[A], named(name_of(key)).hash)) assert_true(shard_merge_slice(node[A]));
        found[i] = content_of(name_of(key));
        if (!was_evicted[key]) write_key(A, key);
    }
    shard_finish_merge(node[A]);
    merge_free(m);
    assert_int_equal(totals[A].reserved, 0);
    found[COMMANDS] = shard_digest(node[A]);
}

static void commands_between_slices_find_the_whole_answer_merged(void **state) {
    struct shard_paths all = {0};
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        uint64_t expected[COMMANDS + 1], found[COMMANDS + 1];
        bool was_evicted[KEYS];
        run(seed, false, was_evicted, expected);
        run(seed, true, was_evicted, found);
        for (int i = 0; i <= COMMANDS; i++)
            if (found[i] != expected[i]) fail_msg("seed %d, command %d", (int)seed, i);
#define X(name, help) all.name += shard_paths(node[A])->name;
        SHARD_PATHS(X)
#undef X
    }
    assert_true(all.answers_named && all.answers_finer && all.answers_whole && all.learned_late);
    assert_true(all.keys_merged_early > SEEDS && all.keys_merged_in_slices > SEEDS);
}

static struct merge *begin_merge(void) {
    diverge(1);
    struct merge *m = pull(true);
    assert_true(shard_is_merging(node[A]));
    return m;
}

static void a_flush_also_removes_keys_that_are_not_merged_yet(void **state) {
    (void)state;
    struct merge *m = begin_merge();
    shard_flush(node[A], now);
    shard_finish_merge(node[A]);
    assert_int_equal(elements_and_ghosts(node[A]), 0);
    merge_free(m);
}

static void eviction_spares_keys_until_they_are_merged(void **state) {
    (void)state;
    struct merge *m = begin_merge();
    assert_int_equal(evict_all(A), 0);
    shard_finish_merge(node[A]);
    assert_true(evict_all(A) > 0);
    merge_free(m);
}

static void a_watch_breaks_before_its_key_has_its_turn(void **state) {
    struct watch watch;
    (void)state;
    diverge(1);
    shard_watch(node[A], named("watched"), now, &watch);
    set(B, "watched", "v");
    struct merge *m = pull(true);
    assert_null(stored(A, "watched"));
    assert_true(shard_watch_broken(node[A], named("watched"), &watch, now));
    shard_unwatch(node[A], named("watched"));
    shard_finish_merge(node[A]);
    merge_free(m);
}

/* A has yet to repair the key that C has made anew, when the answer with its TTL refresh comes. */
static void a_repair_that_is_due_finds_its_key_merged(void **state) {
    (void)state;
    diverge(1);
    sadd(A, "session", "old");
    expire(A, "session", now + 10);
    take_all(&cast, A, B);
    expire(B, "session", now + 1000000);
    now += 20;
    sadd(C, "session", "new");
    push(C, A);
    struct merge *m = pull(true);
    shard_remove_void(node[A], now, true);
    shard_finish_merge(node[A]);
    assert_int_equal(key_field_count(stored(A, "session"), KEY_SET), 2);
    merge_free(m);
}

static void a_large_key_that_is_replaced_stays_listed(void **state) {
    (void)state;
    diverge(1);
    for (int round = 0; round < 2; round++) {
        take_all(&cast, B, A);
        del(B, "large");
        for (int i = 0; i < 100; i++) hset(B, "large", nth(100 * round + i), "v");
        expire(B, "large", now + 1000000);
    }
    struct merge *m = pull(true);
    while (shard_merge_slice(node[A])) assert_non_null(shard_listed_key(node[A], named("large").hash, now));
    assert_int_equal(key_field_count(stored(A, "large"), KEY_HASH), 100);
    assert_non_null(key_field(node[A], stored(A, "large"), KEY_HASH, bytes_str(nth(199))));
    merge_free(m);
}

static void only_an_empty_shard_without_clients_takes_a_large_answer_at_once(void **state) {
    static const struct shard_summary nothing;
    (void)state;
    for (int round = 0; round < 3; round++) {
        struct wire_writer w;
        start_again();
        node[A]->config.large = LARGE;
        for (int i = 0; i < 10 * (int)LARGE; i++) set(B, nth(i), "value");
        if (round == 2) set(A, "own", "value");
        wire_init(&w, cast.replicas[B]);
        assert_int_equal(shard_write_answer(node[B], &w, &nothing), STATUS_OK);
        struct buf answer = finished(&w);
        struct wire_reader r = opened(A, &answer);
        struct merge *m = merge_new(node[A], (struct merge_listener){0});
        struct glance glance = shard_glance(node[A]);
        glance.is_unused = round != 1;
        assert_true(merge_read_last_piece(m, glance, &r, &nothing));
        assert_int_equal(merge_is_sliced(m), round != 0);
        merge_free(m);
        wire_close(&r);
        buf_fini(&answer);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(commands_between_slices_find_the_whole_answer_merged),
        CASE(a_flush_also_removes_keys_that_are_not_merged_yet),
        CASE(eviction_spares_keys_until_they_are_merged),
        CASE(a_watch_breaks_before_its_key_has_its_turn),
        CASE(a_repair_that_is_due_finds_its_key_merged),
        CASE(a_large_key_that_is_replaced_stays_listed),
        CASE(only_an_empty_shard_without_clients_takes_a_large_answer_at_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
