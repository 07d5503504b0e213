/* Retired replicas: steps, folded counters, and histories. OLD and OLDER are replicas that have ended. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "lattice/values/past.h"
#include "test/unit/lattice_pull.h"

enum { OLD = 100, OLDER = 101, KEEP = 1000 };

static struct replica_id id_of(uint64_t number) { return (struct replica_id){number, 7}; }

static uint32_t index_at(int at, struct replica_id id) {
    uint32_t index;
    assert_int_equal(replicas_intern(cast.replicas[at], id, &index), STATUS_OK);
    return index;
}

static struct dot step_at(int at, uint64_t past, uint64_t number) {
    return dot_make(index_at(at, (struct replica_id){PAST_NODE, past}), number);
}

/* The node writes as that replica from now on. */
static void act_as(int at, uint64_t number) {
    node[at]->config.self = index_at(at, id_of(number));
    feed_reset(node[at]);
    shard_trim_log(node[at], 0);
}

static void retire_with(int at, struct dot step, uint64_t first, uint64_t count, uint32_t keep) {
    struct retired retired = {0};
    for (uint64_t i = 0; i < count; i++) vclock_raise(&retired.points, index_at(at, id_of(first + i)), 1);
    past_take_step(cast.replicas[at], step, &retired, keep);
    shard_take_step(node[at], step);
    retired_fini(&retired);
}

static void retire(int at, uint64_t number, uint64_t first, uint64_t count) { retire_with(at, step_at(at, 1, number), first, count, KEEP); }

static enum past_relation tell_history(int from, int to) {
    struct buf history = {0};
    past_write(cast.replicas[from], &history);
    enum past_relation relation = past_read(cast.replicas[to], buf_bytes(&history));
    buf_fini(&history);
    return relation;
}

static void catch_up(int from, int to) {
    assert_int_equal(tell_history(from, to), PAST_MERGED);
    pull_all(from, to);
}

/* All of `from`, read by `to` from a peer or from a disk. */
static enum status read_image(int from, int to, bool is_stored) {
    static const struct shard_summary nothing;
    struct wire_writer w;
    struct wire_reader r;
    wire_init(&w, cast.replicas[from]);
    assert_int_equal(shard_write_answer(node[from], &w, &nothing), STATUS_OK);
    struct buf image = finished(&w);
    assert_int_equal((is_stored ? wire_open_stored : wire_open)(&r, buf_bytes(&image), cast.replicas[to]), STATUS_OK);
    enum status status = shard_read_answer(node[to], &r, &nothing, now);
    wire_close(&r);
    buf_fini(&image);
    return status;
}

/* OLD and OLDER have each counted twice, and set a key. All three nodes have that. */
static void two_have_ended(void) {
    for (uint64_t number = OLD; number <= OLDER; number++) {
        act_as(A, number);
        incr(A, "n");
        incr(A, "n");
        hincr(A, "h", "f");
        set(A, nth((int)number), "v");
    }
    act_as(A, A + 1);
    pull_all(A, B);
    pull_all(A, C);
}

static void assert_all_equal(void) {
    assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
    assert_int_equal(shard_digest(node[A]), shard_digest(node[C]));
}

static void a_step_keeps_all_values_and_leaves_one_entry(void **state) {
    (void)state;
    two_have_ended();
    uint64_t writes = shard_write_count(node[A]);
    retire(A, 2000, OLD, 2);
    catch_up(A, B);
    catch_up(B, C);
    for (int at = A; at <= C; at++) {
        struct view view;
        forget_dead(&cast, at);
        has_text(&cast, at, "n", "4");
        has_text(&cast, at, nth(OLD), "v");
        assert_int_equal(key_string_element(stored(at, "n"), &view)->increment_count, 1);
        assert_int_equal(shard_applied(node[at])->count, 1);
        assert_int_equal(shard_write_count(node[at]), writes);
    }
    assert_all_equal();
}

static void a_reset_that_is_concurrent_with_a_step_resets_all(void **state) {
    (void)state;
    for (int pulls_first = 0; pulls_first < 2; pulls_first++) {
        start_again();
        two_have_ended();
        past_set_plan(cast.replicas[B], step_at(B, 1, 2000));
        set(B, "n", "10");
        del(B, "h");
        end_command(B);
        retire(A, 2000, OLD, 2);
        if (pulls_first) catch_up(A, B);
        push(B, A);
        catch_up(A, B);
        catch_up(A, C);
        for (int at = A; at <= C; at++) has_text(&cast, at, "n", "10"), assert_false(exists(at, "h"));
        assert_all_equal();
    }
}

static void a_reset_after_a_step_also_works_on_a_node_that_lacks_the_step(void **state) {
    (void)state;
    two_have_ended();
    retire(A, 2000, OLD, 2);
    del(A, "n");
    push(A, B);
    assert_false(exists(B, "n"));
}

static void a_plan_that_was_dropped_takes_nothing_from_later_steps(void **state) {
    (void)state;
    two_have_ended();
    past_set_plan(cast.replicas[A], step_at(A, 1, 2000));
    del(A, "n");
    end_command(A);
    for (uint64_t number = OLDER + 1; number <= OLDER + 2; number++) act_as(A, number), incr(A, "n");
    act_as(A, A + 1);
    retire(A, 2001, OLD, 4);
    has_text(&cast, A, "n", "2");
    assert_int_equal(shard_paths(node[A])->counters_folded, 2);
}

static void data_from_before_a_step_brings_nothing_back(void **state) {
    (void)state;
    two_have_ended();
    del(A, nth(OLD));
    retire(A, 2000, OLD, 2);
    forget_dead(&cast, A);
    set(C, "new", "v");
    pull_all(C, A);
    catch_up(A, C);
    for (int at = A; at <= C; at += C - A) {
        has_text(&cast, at, "n", "4");
        assert_false(exists(at, nth(OLD)));
        assert_true(exists(at, "new") && exists(at, nth(OLDER)));
    }
}

static void an_answer_waits_for_the_history_and_a_stored_image_does_not(void **state) {
    (void)state;
    two_have_ended();
    retire(A, 2000, OLD, 2);
    uint64_t before = shard_digest(node[B]);
    assert_int_equal(read_image(A, B, false), STATUS_ERR_GAP);
    assert_int_equal(shard_digest(node[B]), before);
    assert_int_equal(read_image(A, B, true), STATUS_OK);
    assert_int_equal(shard_digest(node[B]), shard_digest(node[A]));
    assert_int_equal(read_image(B, C, false), STATUS_ERR_GAP);
    assert_int_equal(tell_history(B, C), PAST_MERGED);
    assert_int_equal(read_image(B, C, false), STATUS_OK);
}

static void data_from_before_the_history_is_refused(void **state) {
    (void)state;
    two_have_ended();
    retire(A, 2000, OLD, 1);
    catch_up(A, B);
    retire_with(A, step_at(A, 1, 2001), OLDER, 1, 2);
    assert_int_equal(read_image(B, A, false), STATUS_OK);
    retire_with(A, step_at(A, 1, 2002), OLDER + 1, 1, 2);
    assert_int_equal(read_image(B, A, false), STATUS_ERR_STALE);
    assert_int_equal(tell_history(A, B), PAST_REPLACED);
    assert_int_equal(past_judge(cast.replicas[B], shard_applied(node[B])), PAST_TOO_OLD);
    shard_reset(node[B], shard_self(node[B])); /* it resyncs */
}

/* B has retired OLD apart from A, which has taken so many steps since that its history cannot show the fork. */
static void heirs_of_a_forgotten_fork_do_not_spread(void **state) {
    (void)state;
    struct wire_writer w;
    struct wire_reader r;
    two_have_ended();
    retire(B, 2000, OLD, 1);
    for (uint64_t i = 1; i <= 3; i++) retire_with(A, step_at(A, 1, 2000 + i), OLDER + i, 1, 2);
    wire_init(&w, cast.replicas[B]);
    wire_dot(&w, dot_make(index_at(B, id_of(OLD)), 1));
    struct buf message = finished(&w);
    assert_int_equal(wire_open_from(&r, buf_bytes(&message), cast.replicas[A], WIRE_FOREIGN), STATUS_OK);
    wire_close(&r);
    buf_fini(&message);
    assert_false(replica_is_retired(cast.replicas[A], index_at(A, id_of(OLD))));
    assert_int_equal(tell_history(A, B), PAST_REPLACED);
    assert_false(replica_is_retired(cast.replicas[B], index_at(B, id_of(OLD))));
    shard_reset(node[B], shard_self(node[B]));
}

static void more_than_65535_starts_keep_their_values(void **state) {
    enum { STARTS = 70000, AT_ONCE = 250 };
    (void)state;
    for (uint64_t i = 0; i < STARTS; i++) {
        act_as(A, OLD + i);
        set(A, nth((int)i), zeros(i + 1 < STARTS ? 1 : 100));
        incr(A, "n");
        if ((i + 1) % AT_ONCE) continue;
        act_as(A, A + 1);
        struct retired retired = {0};
        for (uint64_t k = i + 1 - AT_ONCE; k <= i; k++) vclock_raise(&retired.points, index_at(A, id_of(OLD + k)), 1);
        past_take_step(cast.replicas[A], step_at(A, 1, 2000 + i), &retired, KEEP);
        retired_fini(&retired);
        if ((i + 1) % (20 * AT_ONCE)) continue;
        shard_take_step(node[A], step_at(A, 1, 2000 + i));
        forget_dead(&cast, A);
    }
    catch_up(A, B);
    has_text(&cast, B, "n", "70000");
    assert_int_equal(shard_applied(node[B])->count, 1);
    assert_true(del(B, nth(0)) && del(B, nth(STARTS - 2)));
    pull_all(B, A);
    assert_false(exists(A, nth(0)) || exists(A, nth(STARTS - 2)));
    assert_true(evict_all(A) > 0 && has_ghosts(A, nth(STARTS - 1)));
    give_back(B, A, nth(STARTS - 1));
    has_text(&cast, A, nth(STARTS - 1), zeros(100));
    assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
}

static void a_value_with_a_long_counter_can_be_evicted(void **state) {
    (void)state;
    vclock_raise(&node[A]->context.applied, shard_self(node[A]), UINT64_C(1) << (GHOST_COUNTER_BITS - 1));
    set(A, "k", zeros(100));
    take_all(&cast, A, B);
    assert_int_equal(evict_all(B), 1);
    give_back(A, B, "k");
    has_text(&cast, B, "k", zeros(100));
}

static void of_two_parts_that_took_steps_apart_one_gives_way(void **state) {
    (void)state;
    for (uint64_t past = 1; past <= 2; past++) {
        start_again();
        two_have_ended();
        retire(A, 2000, OLD, 2);
        retire_with(B, step_at(B, past, 2001), OLD, 2, KEEP);
        assert_int_equal(tell_history(A, B), PAST_FORKED_AHEAD);
        assert_int_equal(tell_history(B, A), PAST_FORKED_BEHIND);
        assert_int_equal(read_image(A, B, false), STATUS_ERR_GAP);
    }
}

static void clusters_with_pasts_of_their_own_merge(void **state) {
    (void)state;
    for (int at = A; at <= B; at++) {
        for (uint64_t i = 0; i < 2; i++) act_as(at, OLD + 2 * (uint64_t)at + i), incr(at, "n");
        act_as(at, (uint64_t)at + 1);
        retire_with(at, step_at(at, (uint64_t)at + 1, 2000), OLD + 2 * (uint64_t)at, 2, KEEP);
    }
    catch_up(A, B);
    catch_up(B, A);
    has_text(&cast, A, "n", "4");
    assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
}

static void a_node_that_hears_it_was_retired_can_still_write(void **state) {
    (void)state;
    past_set_self(cast.replicas[B], shard_self(node[B]));
    retire(A, 2000, B + 1, 1);
    catch_up(A, B);
    assert_true(past_has_retired_self(cast.replicas[B]));
    set(B, "k", "v");
    assert_int_equal(shard_own(node[B]), 1);
}

static void a_history_that_is_cut_short_changes_nothing(void **state) {
    struct buf table = {0}, history = {0};
    (void)state;
    past_append(cast.replicas[A], &table);
    assert_int_equal(table.len, 0);
    retire(A, 2000, OLD, 2);
    past_write(cast.replicas[A], &history);
    for (size_t len = 0; len < history.len; len++)
        assert_int_equal(past_read(cast.replicas[B], bytes_of(history.data, len)), PAST_MALFORMED);
    assert_int_equal(past_sum(cast.replicas[B]), 0);
    buf_put_str(&table, "members");
    past_append(cast.replicas[A], &table);
    past_read_appended(cast.replicas[B], buf_bytes(&table));
    assert_int_equal(past_sum(cast.replicas[B]), past_sum(cast.replicas[A]));
    buf_fini(&table);
    buf_fini(&history);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(a_step_keeps_all_values_and_leaves_one_entry),
        CASE(a_reset_that_is_concurrent_with_a_step_resets_all),
        CASE(a_reset_after_a_step_also_works_on_a_node_that_lacks_the_step),
        CASE(a_plan_that_was_dropped_takes_nothing_from_later_steps),
        CASE(data_from_before_a_step_brings_nothing_back),
        CASE(an_answer_waits_for_the_history_and_a_stored_image_does_not),
        CASE(data_from_before_the_history_is_refused),
        CASE(heirs_of_a_forgotten_fork_do_not_spread),
        CASE(more_than_65535_starts_keep_their_values),
        CASE(a_value_with_a_long_counter_can_be_evicted),
        CASE(of_two_parts_that_took_steps_apart_one_gives_way),
        CASE(clusters_with_pasts_of_their_own_merge),
        CASE(a_node_that_hears_it_was_retired_can_still_write),
        CASE(a_history_that_is_cut_short_changes_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
