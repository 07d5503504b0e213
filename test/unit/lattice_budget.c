/* A shard's bookkeeping: forgetting resets early, trimming the log, and counting the bytes of both. */
#include "test/unit/lattice_pull.h"

/* `letters` names the replicas that have confirmed all that the node has, as in "AB". */
static void forget_among(int at, const char *letters) {
    struct vclock among = {0};
    for (uint32_t index; *letters; letters++) {
        assert_int_equal(replicas_intern(cast.replicas[at], (struct replica_id){(uint64_t)*letters - 'A' + 1, 7}, &index), STATUS_OK);
        vclock_raise(&among, index, 1);
    }
    for (int round = 0; round < 2; round++) shard_forget_among(node[at], &among);
    vclock_fini(&among);
    end_command(at);
}

static void resets_wait_for_the_writes_that_were_applied_when_they_were_listed(void **state) {
    (void)state;
    incr(A, "n");
    assert_null(shard_resets_await(node[A]));
    del(A, "n");
    assert_true(shard_stable(node[A], &(struct vclock){0}));
    set(A, "later", "v");
    assert_int_equal(vclock_get(shard_resets_await(node[A]), node[A]->config.self), 2);
    assert_false(shard_stable(node[A], &(struct vclock){.at = (struct vclock_entry[]){{1, 1}}, .count = 1}));
    assert_non_null(stored(A, "n"));
    assert_true(shard_stable(node[A], &(struct vclock){.at = (struct vclock_entry[]){{1, 2}}, .count = 1}));
    assert_null(stored(A, "n"));
    assert_null(shard_resets_await(node[A]));
}

static void a_member_that_was_not_waited_for_drops_the_increment_when_it_pulls(void **state) {
    (void)state;
    for (unsigned i = 0; i < 8; i++, start_again()) {
        bool by_cells = i & 1, in_pieces = i & 2, counts_on = i & 4;
        for (int k = 0; k < 5; k++) incr(A, "n");
        push(A, B);
        push(A, C);
        del(B, "n");
        push(B, A);
        for (int at = A; at <= B; at++) forget_among(at, "AB");
        assert_false(stored(A, "n") || stored(B, "n"));
        if (counts_on) incr(A, "n"), push(A, B);
        incr(C, "n");
        pull_all(C, B); /* C still has the 5 of A */
        set(B, "k", "v");
        if (by_cells) shard_trim_log(node[B], 0), forget_dead(&cast, B);
        struct pull p = pull_begin(B, C, 0);
        while (pull_next(&p, in_pieces ? 1 : SIZE_MAX)) {
        }
        assert_int_equal(shard_paths(node[C])->answers_cells, by_cells);
        for (int at = B; at <= C; at++) has_text(&cast, at, "n", counts_on ? "2" : "1");
        assert_int_equal(shard_digest(node[C]), shard_digest(node[B]));
    }
}

static void a_reset_is_stuck_until_the_owner_of_the_increment_has_confirmed_it(void **state) {
    (void)state;
    for (int by_all = 0; by_all < 2; by_all++, start_again()) {
        incr(A, "both");
        incr(A, "own");
        incr(C, "both");
        push(C, A);
        del(A, "both");
        del(A, "own");
        end_command(A);
        uint64_t bytes = totals[A].reset_bytes;
        assert_true(bytes && !totals[A].stuck_bytes);
        for (int again = 0; again < 2; again++) forget_among(A, "AB");
        assert_true(stored(A, "both") && !stored(A, "own") && shard_remembers(node[A]));
        assert_in_range(totals[A].stuck_bytes, 1, bytes - 1);
        assert_int_equal(totals[A].reset_bytes, totals[A].stuck_bytes);
        by_all ? forget_dead(&cast, A) : forget_among(A, "AC");
        end_command(A);
        assert_null(stored(A, "both"));
        assert_int_equal(totals[A].reset_bytes | totals[A].stuck_bytes, 0);
    }
}

static void a_stuck_reset_takes_away_only_what_it_has_seen(void **state) {
    (void)state;
    for (int k = 0; k < 5; k++) incr(C, "n");
    push(C, A);
    del(A, "n");
    forget_among(A, "AB");
    incr(C, "n");
    push(C, A);
    has_text(&cast, A, "n", "1");
    forget_among(A, "ABC");
    has_text(&cast, A, "n", "1");
    assert_int_equal(totals[A].reset_bytes | totals[A].stuck_bytes, 0);
}

static void a_reset_is_not_forgotten_early_before_the_disk_has_it(void **state) {
    (void)state;
    feed_hold(node[A], FEED_DISK, 0);
    incr(A, "n");
    del(A, "n");
    forget_among(A, "A");
    assert_non_null(stored(A, "n"));
    feed_hold(node[A], FEED_DISK, 2);
    forget_among(A, "A");
    assert_null(stored(A, "n"));
}

static void the_shares_of_a_shard_return_to_nothing(void **state) {
    (void)state;
    enum { CONFIRMED, RESET, FREED };
    for (int how = CONFIRMED; how <= FREED; how++, start_again()) {
        for (int i = 0; i < 100; i++) hincr(B, nth(i), "f");
        push(B, A);
        for (int i = 0; i < 100; i++) del(A, nth(i));
        forget_among(A, "A");
        assert_int_equal(totals[A].log_bytes, shard_log_bytes(node[A]));
        assert_in_range(totals[A].stuck_bytes, node[A]->account.held / 2, node[A]->account.held * 2);
        if (how == CONFIRMED) forget_dead(&cast, A);
        if (how == RESET) shard_reset(node[A], node[A]->config.self);
        if (how == FREED) continue; /* the fixture checks it */
        end_command(A);
        assert_int_equal(totals[A].log_bytes | totals[A].reset_bytes | totals[A].stuck_bytes | totals[A].bytes, 0);
    }
}

static void the_log_is_trimmed_up_to_own_writes_that_a_reader_lacks(void **state) {
    (void)state;
    const struct records *log = &replication_of(node[A])->log;
    set(B, "k", "v");
    push(B, A);
    for (int i = 0; i < 10; i++) set(A, "k", "v");
    shard_trim_log(node[A], shard_log_bytes(node[A]));
    assert_int_equal(log->count, 11);
    shard_trim_log(node[A], 0);
    assert_int_equal(log->count, 10); /* peers were sent nothing */
    feed_skip(node[A], FEED_PEERS);
    feed_hold(node[A], FEED_DISK, 4);
    shard_trim_log(node[A], 0);
    assert_int_equal(log->count, 6);
    feed_hold(node[A], FEED_DISK, 10);
    shard_trim_log(node[A], 3 * 9);
    assert_in_range(log->bytes, 1, 3 * 9);
    pull_all(A, B);
    assert_int_equal(shard_paths(node[B])->answers_cells, 1);
    assert_int_equal(shard_digest(node[B]), shard_digest(node[A]));
}

static void clients_cannot_add_revocations_beyond_the_budget_but_peers_can(void **state) {
    (void)state;
    totals[A].revoked_bytes_max = 1000;
    int count = 0;
    for (; shard_may_revoke(node[A], named(nth(count)), 0, &(uint64_t){0}, now) == REVOCABLE; count++)
        shard_revoke(node[A], named(nth(count)), 5000, 0, now);
    assert_int_equal(shard_may_revoke(node[A], named(nth(count)), 0, &(uint64_t){0}, now), REVOKED_TOO_LARGE);
    assert_in_range(totals[A].revoked_bytes, 1000, 1200);
    assert_in_range(count, 5, 15);
    assert_int_equal(shard_may_revoke(node[A], named("k0"), 0, &(uint64_t){0}, now), REVOCABLE); /* it is only prolonged */
    shard_revoke(node[B], named("of b"), 5000, 0, now);
    push(B, A);
    assert_int_equal(shard_revoked_until(node[A], named("of b").hash), 5000);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(resets_wait_for_the_writes_that_were_applied_when_they_were_listed),
        CASE(a_member_that_was_not_waited_for_drops_the_increment_when_it_pulls),
        CASE(a_reset_is_stuck_until_the_owner_of_the_increment_has_confirmed_it),
        CASE(a_stuck_reset_takes_away_only_what_it_has_seen),
        CASE(a_reset_is_not_forgotten_early_before_the_disk_has_it),
        CASE(the_shares_of_a_shard_return_to_nothing),
        CASE(the_log_is_trimmed_up_to_own_writes_that_a_reader_lacks),
        CASE(clients_cannot_add_revocations_beyond_the_budget_but_peers_can),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
