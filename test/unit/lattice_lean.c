/* Lean messages: ghosts in place of large values. */
#include "lattice/eviction/lacked.h"
#include "lattice/replication/missed_patches.h"
#include "test/unit/lattice_pull.h"
#include "test/unit/lean.h"

enum { KEYS = 6, STEPS = 80, SEEDS = 150 };

static size_t push_lean(int from, int to) { return lean_push(node[from], node[to], now); }
static size_t fetch(int from, int to, const char *key) { return lean_fetch(node[from], node[to], named(key).hash); }
static int below(int bound) { return (int)rng_below(&rng, (uint64_t)bound); }
static const char *key_at(int i) { return in_database(i % 3 ? 0 : 5, nth(i)); }

static void write_any(int at) {
    const char *key = key_at(below(KEYS)), *value = zeros(below(2) ? LARGE + below(9) : 1 + below(70)), *field = nth(below(3));
    const struct key *old = shard_peek(node[at], named(key), ++now);
    switch (below(13)) {
    case 0:
        del(at, key);
        break;
    case 1:
        incr(at, key);
        break;
    case 2:
        hincr(at, key, field);
        break;
    case 3:
        hdel(at, key, field);
        break;
    case 4:
        expire(at, key, now + 100000);
        break;
    case 5:
        tag(at, key, "t");
        break;
    case 6:
        sadd(at, key, value);
        break;
    case 7:
        shard_set_until(node[at], named(key), bytes_str(value), now + 100000, now);
        break;
    case 8:
    case 9:
        hset(at, key, field, value);
        break;
    case 10:
        if (!old || key_type(node[at], old) == KEY_LIST) insert(at, key, 0, value);
        break;
    default:
        set(at, key, value);
    }
    end_command(at);
}

static void assert_same_after_fetches(int whole, int lean) {
    assert_int_equal(shard_digest(node[whole]), shard_digest(node[lean]));
    for (int i = 0; i < KEYS; i++) fetch(whole, lean, key_at(i));
    assert_true(shard_is_whole(node[lean]));
    assert_int_equal(shard_digest(node[whole]), shard_digest(node[lean]));
    for (int i = 0; i < KEYS; i++) {
        assert_int_equal(exists(whole, key_at(i)), exists(lean, key_at(i)));
        if (exists(whole, key_at(i))) assert_int_equal(key_expiry(stored(whole, key_at(i))), key_expiry(stored(lean, key_at(i))));
    }
}

static void push_whole(int from, int to) {
    if (applied(&cast, to, from) < applied(&cast, from, from)) push(from, to);
}

/* A and B write. C reads their deltas in any order, and D the same ones, but mostly lean. */
static void lean_deltas_and_fetches_equal_whole_deltas(void **state) {
    (void)state;
    uint64_t ghosts = 0;
    for (uint64_t seed = 0; seed < SEEDS; seed++, start_again()) {
        struct buf whole[STEPS], lean[STEPS];
        rng_seed(&rng, seed);
        for (int step = 0; step < STEPS; step++) {
            int at = below(2), read = below(2) ? step : below(step + 1);
            write_any(at);
            if (!below(60)) shard_flush_database(node[at], below(2) ? 0 : 5, now);
            if (!below(4)) push_whole(at, !at);
            whole[step] = lean_delta(node[at], applied(&cast, C, at), 0);
            lean[step] = lean_delta(node[at], applied(&cast, C, at), LARGE);
            assert_int_equal(lean_read(node[C], &whole[read], now), lean_read(node[D], below(5) ? &lean[read] : &whole[read], now));
            if (!below(4)) fetch(below(3), D, key_at(below(KEYS)));
            assert_int_equal(shard_digest(node[C]), shard_digest(node[D]));
            for (int i = 0; i < KEYS; i++) assert_false(has_ghosts(D, key_at(i)) && exists(D, key_at(i)));
        }
        ghosts += shard_evicted_count(node[D]);
        assert_same_after_fetches(C, D);
        for (int step = 0; step < STEPS; step++) buf_fini(&whole[step]), buf_fini(&lean[step]);
    }
    assert_true(ghosts > SEEDS);
}

static void assert_small(struct shard *shard, struct handle *handle, void *arg) {
    (void)shard, (void)arg;
    for (uint32_t i = 0; i < handle->element->sibling_count; i++) assert_true(handle->element->siblings[i].len < LARGE);
}

/* C gets the writes of A and B, and some of their values later, while D pulls from it. */
static void change_sender(void) {
    int at = below(2);
    write_any(at);
    if (!below(4)) push_whole(at, !at);
    struct buf delta = lean_delta(node[at], applied(&cast, C, at), (size_t)below(3) * 50);
    lean_read(node[C], &delta, now);
    buf_fini(&delta);
    fetch(below(2), C, key_at(below(KEYS)));
}

static void no_piece_of_a_lean_answer_has_a_large_value(void **state) {
    (void)state;
    for (uint64_t seed = 0; seed < SEEDS; seed++, start_again()) {
        rng_seed(&rng, seed);
        for (int round = 0; round < 4; round++) {
            for (int i = 0; i < 15; i++) change_sender();
            if (below(2)) shard_trim_log(node[C], 0);
            struct pull p = pull_begin(C, D, below(3) ? 0 : 1);
            p.seen.large_bytes = LARGE;
            while (pull_next(&p, 30)) change_sender();
            assert_int_equal(shard_digest(node[C]), shard_digest(node[D]));
            for (int i = 0; i < KEYS; i++)
                if (stored(D, key_at(i))) key_each(node[D], stored(D, key_at(i)), assert_small, NULL);
        }
        push_whole(B, A);
        assert_same_after_fetches(A, D);
    }
}

static void a_lean_answer_ends_however_many_values_come_back(void **state) {
    (void)state;
    for (int i = 0; i < 20; i++) set(A, nth(i), zeros(70));
    push(A, C);
    evict_all(C);
    for (int i = 0; i < 10; i++) fetch(A, C, nth(i));
    struct pull p = pull_begin(C, D, 0);
    p.seen.large_bytes = LARGE;
    for (int i = 0; i < 5; i++) assert_true(pull_next(&p, 1));
    for (int round = 0; round < 250; round++) {
        evict_all(C);
        for (int i = 0; i < 20; i++) fetch(A, C, nth(i));
    }
    while (pull_next(&p, 1)) continue;
    assert_int_equal(shard_digest(node[C]), shard_digest(node[D]));
}

static void internal_keys_stay_whole(void **state) {
    (void)state;
    hset(A, in_database(DATABASE_SETTINGS, "scripts"), "f", zeros(200));
    push_lean(A, B);
    struct pull p = pull_begin(A, C, 0);
    p.seen.large_bytes = LARGE;
    while (pull_next(&p, 1)) continue;
    assert_true(shard_is_whole(node[B]) && shard_is_whole(node[C]));
}

static void a_patch_changes_a_ghost_and_then_the_fetched_value(void **state) {
    (void)state;
    shard_hash_patches(node[A], true);
    for (size_t i = 0; i < 3; i++) {
        shard_patch(node[A], named("k"), 2000 + i, bytes_str("x"), now);
        assert_true(push_lean(A, B) < LARGE);
        assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
        assert_int_equal(shard_evicted_count(node[B]), i < 2);
        if (i == 1) fetch(A, B, "k");
    }
}

static void only_the_missing_part_of_a_key_travels(void **state) {
    (void)state;
    for (int i = 0; i < 20; i++) sadd(A, "k", zeros(200 + i));
    push(A, B);
    sadd(A, "k", zeros(300));
    assert_true(push_lean(A, B) < LARGE);
    assert_true(fetch(A, B, "k") < 400);
    assert_true(exists(B, "k"));
}

static void a_purge_spares_the_ghost_of_a_concurrent_value(void **state) {
    (void)state;
    set(B, "k", "old");
    tag(B, "k", "t");
    now++;
    set(A, "k", zeros(LARGE));
    push_lean(A, B);
    shard_purge(node[B], bytes_str("t"), PURGE_HARD, now, now);
    shard_remove_purged(node[B], named("k"), now);
    fetch(A, B, "k");
    assert_true(exists(B, "k"));
}

static void an_expiry_of_a_loser_does_not_remove_the_ghost_of_the_winner(void **state) {
    (void)state;
    int64_t next;
    shard_set_peers(node[B], true, 0);
    shard_set_until(node[B], named("k"), bytes_str(zeros(LARGE)), now + 10, now);
    now++;
    set(A, "k", zeros(LARGE));
    push_lean(A, B);
    for (int i = 0; i < 5; i++) {
        shard_expire_due(node[B], now += 10000, 0, 10, &next);
        shard_ask_about_expiries(node[B]);
        shard_confirm_expiries(node[B]);
    }
    fetch(A, B, "k");
    assert_true(exists(B, "k"));
}

static void a_lost_item_does_not_take_its_list_along(void **state) {
    (void)state;
    for (int i = 0; i < 200; i++) insert(A, "list", i, i == 7 || i == 9 ? zeros(LARGE) : "small");
    hset(A, "hash", "f", zeros(LARGE)), hset(A, "hash", "g", "small");
    hset(A, "session", "f", zeros(LARGE)), hset(A, "session", "g", "small"), expire(A, "session", now + 60000);
    push_lean(A, B), push_lean(A, C);
    assert_false(shard_end_lost_items(node[B], named("session").hash, 0, now));
    assert_true(shard_end_lost_items(node[B], named("hash").hash, 0, now));
    assert_false(shard_end_lost_items(node[B], named("list").hash, 2, now));
    assert_true(shard_end_lost_items(node[B], named("list").hash, 0, now));
    push(B, A), push(B, C);
    for (int at = A; at <= C; at++) {
        assert_true(exists(at, "list"));
        assert_int_equal(key_field_count(stored(at, "list"), KEY_LIST), 198);
        assert_int_equal(key_field_count(stored(at, "hash"), KEY_HASH), 1);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(lean_deltas_and_fetches_equal_whole_deltas),         CASE(no_piece_of_a_lean_answer_has_a_large_value),
        CASE(a_lean_answer_ends_however_many_values_come_back),   CASE(internal_keys_stay_whole),
        CASE(a_patch_changes_a_ghost_and_then_the_fetched_value), CASE(only_the_missing_part_of_a_key_travels),
        CASE(a_purge_spares_the_ghost_of_a_concurrent_value),     CASE(an_expiry_of_a_loser_does_not_remove_the_ghost_of_the_winner),
        CASE(a_lost_item_does_not_take_its_list_along),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
