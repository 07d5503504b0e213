/* Retiring replicas (gossip/replication/retire.c, history.c), with real nodes that are cut off at bad times. */
#define SIDES 8
#define STEP_MS 100
#include "gossip/replication/grace.h"
#include "lattice/values/past.h"
#include "test/unit/gossip_sides.h"

#define GONE_MS 20000
#define RETIRED_MS 16000 /* retire.after_ms, and the heartbeats that a step takes */

static bool is_secure[SIDES];
static const char *contacts;

static bool secure(void *self, bool anew) { return (void)anew, is_secure[(struct side *)self - sides]; }

static void set_up(struct gossip_config *config) {
    config->gone_ms = GONE_MS;
    config->retire.secure = secure;
    config->join = contacts;
}

static void start_cluster(int count) {
    now_ms = 1000;
    adjust = set_up;
    contacts = "0,1";
    for (int i = 0; i < SIDES; i++) is_secure[i] = true;
    for (int i = 0; i < count; i++) start(i);
    run(2000);
}

static int end(void **state) { return (void)state, kill_all(), 0; }

static void count_on(struct side *s) {
    shard_lock(s->shard);
    shard_increase(s->shard, shard_ref(s->shard, bytes_str("n")), FIXED_ONE, now(NULL).wall_ms);
    shard_unlock(s->shard);
    gossip_dirty(s->gossip, 0);
    s->due_us = 0;
    run(1000);
}

static void restart(int at) {
    kill_side(&sides[at]);
    start(at);
    run(1000);
}

static void count_in_starts(int at, int times) {
    while (times--) count_on(&sides[at]), restart(at);
}

static void assert_count(int at, const char *expected) {
    struct scratch scratch;
    struct shard *shard = sides[at].shard;
    shard_lock(shard);
    const struct key *key = shard_find(shard, shard_ref(shard, bytes_str("n")), now(NULL).wall_ms);
    assert_true(key && bytes_equal(key_string(shard, key, &scratch), bytes_str(expected)));
    shard_unlock(shard);
}

static struct gossip_stats stats_of(int at) {
    struct gossip_stats stats;
    gossip_stats(sides[at].gossip, &stats);
    return stats;
}

static void assert_agree(int count) {
    for (int i = 0; i < count; i++) {
        assert_int_equal(gossip_digest(sides[i].gossip, -1), gossip_digest(sides[0].gossip, -1));
        assert_int_equal(stats_of(i).audit_mismatches, 0);
    }
}

static void replicas_are_retired_only_when_each_member_has_made_sure_of_the_plan(void **state) {
    (void)state;
    start_cluster(3);
    is_secure[1] = false;
    count_in_starts(2, 3);
    run(2 * RETIRED_MS);
    assert_int_equal(stats_of(0).replicas_retired, 0);
    is_secure[1] = true;
    run(RETIRED_MS);
    assert_int_equal(stats_of(0).replicas_retired, 3);
    for (int i = 0; i < 3; i++) assert_count(i, "3"), assert_int_equal(shard_applied(sides[i].shard)->count, 1);
}

static void a_write_that_only_a_member_that_is_partitioned_has_is_not_retired_away(void **state) {
    (void)state;
    start_cluster(3);
    sides[0].region = "eu";
    sides[0].cut_off_abroad = true;
    count_on(&sides[2]);
    sides[0].cut_off_abroad = false;
    sides[1].cut = true;
    restart(2);
    run(RETIRED_MS);
    sides[1].cut = false;
    run(2 * RETIRED_MS);
    assert_int_equal(stats_of(0).replicas_retired, 1);
    for (int i = 0; i < 3; i++) assert_count(i, "1");
}

static void a_token_of_a_retired_process_is_reached_unless_its_write_was_lost(void **state) {
    struct gossip_token sent, lost;
    (void)state;
    start_cluster(2);
    write_to(&sides[1], "sent");
    assert_int_equal(gossip_token(sides[1].gossip, now(NULL).mono_us, &sent), STATUS_OK);
    run(2000);
    sides[1].cut = true;
    write_to(&sides[1], "lost");
    assert_int_equal(gossip_token(sides[1].gossip, now(NULL).mono_us, &lost), STATUS_OK);
    restart(1);
    run(RETIRED_MS);
    start(2);
    run(2000);
    for (int i = 0; i < 3; i++) assert_true(gossip_reaches(sides[i].gossip, &sent, 0) && !gossip_reaches(sides[i].gossip, &lost, 0));
    assert_int_equal(stats_of(0).replicas_retired, 1);
}

/* Puts a new node on the other side of a cut, where it joins by `contact`. */
static void start_abroad(int at, const char *contact) {
    contacts = contact;
    start(at)->region = "far";
    sides[at].cut_off_abroad = true;
}

static void cut_off(int at) { sides[at].region = "far", sides[at].cut_off_abroad = true; }

static void give_up_for_good(int at) {
    gossip_end_grace(sides[at].gossip, 0, "");
    run(RETIRED_MS);
}

static void heal(void) {
    for (int i = 0; i < SIDES; i++) sides[i].cut_off_abroad = false;
    run(3 * RETIRED_MS);
}

static void a_node_with_late_writes_of_a_retired_replica_resyncs(void **state) {
    (void)state;
    start_cluster(4);
    write_to(&sides[0], "k");
    run(1000);
    cut_off(3);
    start_abroad(4, "3");
    write_to(&sides[3], "k");
    run(GONE_MS + RETIRED_MS);
    give_up_for_good(0);
    heal();
    assert_true(has_logged(&sides[4], "the cluster has continued without them"));
    assert_agree(5);
    assert_true(has(&sides[0], "k"));
}

/* The first node hears of a step that retires the second, but has not taken it in its shard yet. Then it reads what has come. */
static void retire_sender_and_read(void) {
    struct replicas *replicas = sides[0].replicas;
    struct retired retired = {0};
    uint32_t past, sender;
    assert_int_equal(replicas_intern(replicas, (struct replica_id){PAST_NODE, 1}, &past), STATUS_OK);
    assert_int_equal(replicas_intern(replicas, gossip_self(sides[1].gossip), &sender), STATUS_OK);
    vclock_raise(&retired.points, sender, 1);
    past_take_step(replicas, dot_make(past, (uint64_t)now(NULL).wall_ms), &retired, 64);
    retired_fini(&retired);
    step(&sides[0]);
}

static void a_late_delta_of_a_retired_replica_is_not_applied(void **state) {
    (void)state;
    start_cluster(2);
    write_to(&sides[1], "late");
    for (; !stats_of(1).deltas_sent; now_ms += STEP_MS) step(&sides[1]);
    retire_sender_and_read();
    assert_int_equal(stats_of(0).deltas_received, 1);
    assert_false(has(&sides[0], "late"));
}

static void a_late_answer_of_a_retired_replica_is_not_applied(void **state) {
    (void)state;
    start_cluster(2);
    sides[0].deaf = true;
    write_to(&sides[1], "late");
    run(500);
    sides[0].deaf = false;
    for (uint64_t before = stats_of(1).pulls_answered; stats_of(1).pulls_answered == before; now_ms += STEP_MS)
        step(&sides[0]), step(&sides[1]);
    retire_sender_and_read();
    assert_false(has(&sides[0], "late"));
    assert_int_equal(stats_of(0).answers_late, 1);
}

static void of_two_parts_that_have_each_retired_the_other_one_resyncs(void **state) {
    (void)state;
    start_cluster(3);
    is_secure[0] = false;
    count_in_starts(2, 2);
    is_secure[0] = true;
    cut_off(2);
    start_abroad(3, "2");
    start_abroad(4, "2");
    run(GONE_MS + RETIRED_MS);
    give_up_for_good(2);
    give_up_for_good(0);
    assert_true(stats_of(0).replicas_retired && stats_of(2).replicas_retired);
    contacts = "0,2,3";
    restart(1);
    heal();
    assert_true(has_logged(&sides[1], "this side resyncs") || has_logged(&sides[3], "this side resyncs"));
    assert_agree(5);
    for (int i = 0; i < 5; i++) assert_count(i, "2");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(replicas_are_retired_only_when_each_member_has_made_sure_of_the_plan, end),
        cmocka_unit_test_teardown(a_write_that_only_a_member_that_is_partitioned_has_is_not_retired_away, end),
        cmocka_unit_test_teardown(a_token_of_a_retired_process_is_reached_unless_its_write_was_lost, end),
        cmocka_unit_test_teardown(a_node_with_late_writes_of_a_retired_replica_resyncs, end),
        cmocka_unit_test_teardown(a_late_delta_of_a_retired_replica_is_not_applied, end),
        cmocka_unit_test_teardown(a_late_answer_of_a_retired_replica_is_not_applied, end),
        cmocka_unit_test_teardown(of_two_parts_that_have_each_retired_the_other_one_resyncs, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
