/* Large collections: they are freed lazily, or deleted and evicted in slices, with the result of removing them element by element. */
#include "test/unit/lattice_nodes.h"

enum { LARGE = 8, MANY = 100 };

static int start(void **state) {
    nodes_start(state);
    for (int at = A; at < ALL; at++) node[at]->config.large = LARGE;
    return 0;
}
#undef CASE
#define CASE(name) cmocka_unit_test_setup_teardown(name, start, nodes_stop)

static void fill(int at, const char *key, int from, int to) {
    for (int i = from; i < to; i++) hset(at, key, nth(i), zeros(100));
}

static void count_up(int at, const char *key) {
    for (int i = 0; i < MANY; i++) hincr(at, key, nth(i));
}

static uint64_t size(int at, const char *key) { return exists(at, key) ? key_field_count(stored(at, key), KEY_HASH) : 0; }

static void reclaim_all(int at) {
    while (shard_reclaim(node[at], true, now)) continue;
    assert_int_equal(totals[at].reclaims, 0);
}

static enum status exchange(struct cast *c, int from, int to, bool by_delta) {
    struct shard_summary asked;
    struct buf message = {0};
    struct wire_writer w;
    struct wire_reader r;
    uint64_t upto;
    shard_summarise(c->shard[to], false, &asked);
    struct shard_summary told = {0}; /* the same vector, by the indexes of the other node */
    for (int of = A; of < ALL; of++) {
        uint32_t index;
        assert_int_equal(replicas_intern(c->replicas[from], (struct replica_id){(uint64_t)of + 1, 7}, &index), STATUS_OK);
        if (applied(c, to, of)) context_apply(&told.context, index, applied(c, to, of));
    }
    wire_init(&w, c->replicas[from]);
    enum status status =
        by_delta ? shard_write_delta(c->shard[from], &w, applied(c, to, from), &upto) : shard_write_answer(c->shard[from], &w, &told);
    if (status == STATUS_OK) wire_finish(&w, &message);
    wire_fini(&w);
    if (status == STATUS_OK) {
        assert_int_equal(wire_open(&r, buf_bytes(&message), c->replicas[to]), STATUS_OK);
        status = by_delta ? shard_offer_delta(c->shard[to], &r, now) : shard_read_answer(c->shard[to], &r, &asked, now);
        wire_close(&r);
    }
    shard_summary_fini(&asked);
    shard_summary_fini(&told);
    buf_fini(&message);
    return status;
}

static void a_deleted_collection_is_gone_at_once_and_freed_later(void **state) {
    (void)state;
    fill(A, "h", 0, MANY);
    push(A, B);
    uint64_t before = node[A]->account.bytes;
    assert_true(del(A, "h"));
    push(A, B);
    for (int at = A; at <= B; at++) {
        assert_false(exists(at, "h"));
        assert_int_equal(shard_digest(node[at]), shard_digest(node[C]));
        assert_int_equal(totals[at].reclaims, 1);
    }
    assert_true(node[A]->account.bytes > before / 2);
    assert_true(shard_sweep(node[A], MANY / 2));
    assert_null(shard_recount(node[A], &(struct shard_facts){0}));
    reclaim_all(A);
    assert_int_equal(node[A]->account.bytes, 0);
}

static void concurrent_writes_survive_a_lazy_free(void **state) {
    (void)state;
    fill(A, "h", 0, MANY);
    push(A, B);
    hset(B, "h", nth(3), "changed");
    hset(B, "h", "new", "added");
    del(A, "h");
    push(A, B);
    push(B, A);
    assert_int_equal(shard_paths(node[B])->survivors, 1);
    assert_int_equal(size(B, "h"), 2);
    assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
}

static void a_collection_of_others_is_deleted_without_a_delta(void **state) {
    (void)state;
    fill(B, "h", 0, MANY);
    push(B, A);
    del(A, "h");
    hset(B, "h", "new", "added");
    assert_int_equal(exchange(&cast, A, B, true), STATUS_ERR_GAP);
    assert_int_equal(exchange(&cast, A, C, false), STATUS_OK); /* C hears of the delete before it hears of the writes */
    assert_int_equal(exchange(&cast, A, B, false), STATUS_OK);
    assert_int_equal(shard_paths(node[B])->lazy_frees, 1);
    push(B, C);
    assert_int_equal(size(B, "h"), 1);
    assert_int_equal(size(C, "h"), 1);
    set(A, "later", "v");
    assert_int_equal(exchange(&cast, A, B, true), STATUS_OK);
}

static void counters_go_in_slices_and_keep_concurrent_increments(void **state) {
    (void)state;
    count_up(A, "h");
    push(A, B);
    assert_true(key_needs_slices(node[A], stored(A, "h")));
    hincr(B, "h", nth(7));
    int slices = 1;
    while (shard_delete_slice(node[A], named("h").hash, REMOVAL_DELETED, now)) slices++;
    assert_true(slices >= 4);
    assert_false(exists(A, "h"));
    push(A, B);
    push(B, A);
    assert_int_equal(size(A, "h"), 1);
    assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
}

static void an_expired_large_key_goes_in_slices_unless_it_is_begun_anew(void **state) {
    (void)state;
    int64_t next_ms;
    for (int anew = 0; anew < 2; anew++) {
        count_up(A, "h");
        expire(A, "h", now + 10);
        now += 20;
        shard_expire_due(node[A], now, 0, MANY, &next_ms);
        assert_true(shard_reclaim(node[A], true, now));
        assert_true(key_live_elements(stored(A, "h")) > MANY / 2);
        assert_false(exists(A, "h"));
        if (anew) fill(A, "h", 0, MANY);
        reclaim_all(A);
        assert_int_equal(size(A, "h"), anew ? MANY : 0);
        assert_int_equal(shard_expiring_count(node[A]), 0);
    }
}

static void a_large_collection_is_deleted_for_writes_that_no_peer_has(void **state) {
    (void)state;
    fill(A, "h", 0, MANY);
    assert_int_equal(shard_evict(node[A], &(struct eviction){.how = EVICT_VALUES}, &rng, UINT64_MAX, now), 0);
    assert_int_equal(shard_evict(node[A], &(struct eviction){.how = EVICT_UNSHARED}, &rng, UINT64_MAX, now), 1);
    reclaim_all(A);
}

static void a_large_collection_becomes_ghosts_in_slices(void **state) {
    (void)state;
    fill(A, "h", 0, MANY);
    push(A, B);
    share_all(B);
    assert_int_equal(shard_evict(node[B], &(struct eviction){.how = EVICT_VALUES}, &rng, UINT64_MAX, now), 1);
    assert_in_range(shard_evicted_count(node[B]), 1, MANY / 4);
    assert_false(exists(B, "h"));
    reclaim_all(B);
    assert_true(shard_evicted_count(node[B]) >= MANY - LARGE);
    assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
    take_all(&cast, A, B);
    assert_int_equal(size(B, "h"), MANY);
}

static void an_evicted_large_key_is_hidden_before_it_shrinks(void **state) {
    (void)state;
    count_up(A, "h");
    assert_int_equal(shard_evict(node[A], &(struct eviction){.how = EVICT_KEYS}, &rng, UINT64_MAX, now), 1);
    assert_true(shard_reclaim(node[A], true, now));
    push(A, B);
    assert_false(exists(A, "h") || exists(B, "h"));
    reclaim_all(A);
    push(A, B);
    assert_int_equal(shard_digest(node[B]), shard_digest(node[C]));
}

static void writes_of_peers_to_a_reserved_key_wait(void **state) {
    (void)state;
    shard_reserve(node[A], named("h").hash, &cast);
    set(B, "other", "v");
    assert_int_equal(exchange(&cast, B, A, true), STATUS_OK);
    hset(B, "h", "f", "v");
    assert_int_equal(exchange(&cast, B, A, true), STATUS_ERR_GAP);
    assert_false(exists(A, "h"));
    shard_release(node[A], named("h").hash);
    assert_int_equal(exchange(&cast, B, A, true), STATUS_OK);
    assert_true(exists(A, "h"));
}

static void a_copy_waits_for_the_delete_that_made_room_for_it(void **state) {
    (void)state;
    fill(A, "h", 0, 4);
    push(A, B), push(A, C);
    assert_true(del(B, "h"));
    push(B, A);
    shard_begin_filling(node[A]);
    fill(A, "h", 4, 8);
    assert_int_equal(exchange(&cast, A, C, true), STATUS_ERR_GAP);
    push(B, C);
    assert_int_equal(exchange(&cast, A, C, true), STATUS_OK);
    assert_int_equal(size(C, "h"), 4);
}

static void a_key_that_is_being_filled_is_so_on_all_nodes_and_ends_without_its_writer(void **state) {
    (void)state;
    shard_tick(node[A], now + 500); /* as after a write of a node whose clock is ahead */
    fill(A, "h", 0, 4);
    shard_keep_filling(node[A], named("h"), now);
    fill(A, "plain", 0, 4);
    expire(A, "plain", now + FILLING_MS);
    push(A, B);
    take_all(&cast, B, C);
    for (int at = A; at <= C; at++) {
        shard_remove_void(node[at], now, true);
        assert_true(shard_is_filling(node[at], named("h").hash, now));
        assert_false(shard_is_filling(node[at], named("plain").hash, now));
    }
    expire(A, "h", EXPIRY_NEVER);
    push(A, B);
    assert_false(shard_is_filling_any(node[B], now));
    now += FILLING_MS;
    assert_true(exists(B, "h"));
    assert_false(exists(C, "h") || shard_is_filling_any(node[C], now));
}

/* ------------------------------------- beside shards that free at once, by random writes */

static void write_randomly(struct cast *c, int at, struct rng r) {
    static const enum key_type types[] = {KEY_HASH, KEY_SET, KEY_LIST, KEY_HASH};
    static const char *const names[] = {"h", "s", "l", "counters", "h"}; /* now and then a key gets another type */
    struct shard *shard = c->shard[at];
    int which = (int)rng_below(&r, COUNT(types)), what = (int)rng_below(&r, 100);
    struct key_ref key = ref(c, at, names[which + (what == 99)]);
    const struct key *found = shard_peek(shard, key, now);
    const struct key *dead = found ? NULL : shard_key_by_ref(shard, key);
    if (dead && key_has_increments(dead)) return; /* a write would clear it first only where it is not large, and so take another dot */
    if (what < 12)
        shard_delete(shard, key, now);
    else if (what < 14)
        shard_flush(shard, now);
    else if (what < 16)
        shard_set(shard, key, bytes_str("v"), false, now);
    else if (what < 20)
        shard_expire(shard, key, now + 100000, now);
    if (what < 20 || (found && key_type(shard, found) != types[which])) return;
    for (int count = rng_percent(&r, 50) ? 1 : 40; count--;) {
        struct bytes name = bytes_str(nth((int)rng_below(&r, 80)));
        if (types[which] == KEY_LIST)
            shard_insert_item(shard, key, 0, name, now);
        else if (what < 30)
            shard_remove_field(shard, key, types[which], name, now);
        else if (what < 32 && which == 3)
            shard_increase_field(shard, key, name, FIXED_ONE, now);
        else
            shard_write_field(shard, key, types[which], name, types[which] == KEY_SET ? (struct bytes){0} : name, now);
    }
}

static void step_both(struct cast both[2], struct rng *r) {
    int at = (int)rng_below(r, ALL), to = (at + 1 + (int)rng_below(r, ALL - 1)) % ALL;
    bool by_delta = rng_percent(r, 70);
    now++;
    if (rng_percent(r, 40)) {
        for (int i = 0; i < 2; i++) write_randomly(&both[i], at, *r);
        rng_next(r);
    } else if (exchange(&both[0], at, to, by_delta) == STATUS_OK) {
        assert_int_equal(exchange(&both[1], at, to, by_delta), STATUS_OK);
    }
    shard_sweep(both[0].shard[at], rng_below(r, 30));
    for (int i = A; i < ALL; i++) assert_int_equal(shard_digest(both[0].shard[i]), shard_digest(both[1].shard[i]));
}

static void lazy_frees_leave_what_removals_one_by_one_leave(void **state) {
    (void)state;
    uint64_t lazy_frees = 0, survivors = 0;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct cast both[2];
        struct rng r;
        rng_seed(&r, seed);
        for (int i = 0; i < 2; i++) cast_init(&both[i], 1 << 20);
        for (int at = A; at < ALL; at++) both[0].shard[at]->config.large = seed % 2 ? 4 : LARGE;
        for (int step = 0; step < 200; step++) step_both(both, &r);
        for (int at = A; at < ALL; at++) {
            lazy_frees += shard_paths(both[0].shard[at])->lazy_frees;
            survivors += shard_paths(both[0].shard[at])->survivors;
            assert_int_equal(shard_paths(both[1].shard[at])->lazy_frees, 0);
        }
        for (int at = A; at < ALL; at++) {
            const char *wrong = shard_recount(both[0].shard[at], &(struct shard_facts){0});
            if (wrong) fail_msg("seed %d: %s", (int)seed, wrong);
        }
        for (int i = 0; i < 2; i++) cast_fini(&both[i]);
    }
    assert_true(lazy_frees > 100 && survivors > 10);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(a_deleted_collection_is_gone_at_once_and_freed_later),
        CASE(concurrent_writes_survive_a_lazy_free),
        CASE(a_collection_of_others_is_deleted_without_a_delta),
        CASE(counters_go_in_slices_and_keep_concurrent_increments),
        CASE(an_expired_large_key_goes_in_slices_unless_it_is_begun_anew),
        CASE(a_large_collection_becomes_ghosts_in_slices),
        CASE(a_large_collection_is_deleted_for_writes_that_no_peer_has),
        CASE(an_evicted_large_key_is_hidden_before_it_shrinks),
        CASE(writes_of_peers_to_a_reserved_key_wait),
        CASE(a_copy_waits_for_the_delete_that_made_room_for_it),
        CASE(a_key_that_is_being_filled_is_so_on_all_nodes_and_ends_without_its_writer),
        cmocka_unit_test(lazy_frees_leave_what_removals_one_by_one_leave),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
