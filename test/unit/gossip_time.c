/* One time for the cluster. Each node has its own clock, and each direction of a connection can be cut. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/mem.h"
#include "gossip/gossip.h"

#define NODES 8
#define FRAMES 2048
#define START_MS INT64_C(1700000000000)
#define HOUR_MS INT64_C(3600000)
#define LATENCY_MS 1
#define NEAR_MS 20

static struct node {
    struct gossip *gossip; /* NULL: it does not run */
    struct replicas *replicas;
    struct shard *shard;
    int64_t ahead_ms; /* its clock */
    char address[16];
    int to[GOSSIP_LINKS]; /* the node that a link leads to, from 1; 0: it is not dialled */
    bool up[GOSSIP_LINKS];
    struct buf table; /* of members, as it kept it last */
    char last_note[400];
} nodes[NODES];

static struct frame {
    struct buf bytes;
    int to;
    int64_t at_ms;
} frames[FRAMES]; /* in order */
static size_t frame_count;

static int64_t now_ms; /* that have passed */
static uint64_t dice;
static bool cut[NODES][NODES]; /* [from][to] */
static int64_t delay_ms[NODES][NODES]; /* besides LATENCY_MS */
static struct frame overheard[FRAMES];
static size_t overheard_count;
static bool overhears;

static struct now now(void *self) {
    const struct node *n = self;
    return (struct now){START_MS + now_ms + n->ahead_ms, 5000000 + now_ms * 1000};
}
static uint64_t entropy(void *self) { return (void)self, ++dice; }

static enum status dial(void *self, int link, const char *address, bool broadcasts) {
    (void)broadcasts;
    ((struct node *)self)->to[link] = atoi(address) + 1;
    return STATUS_OK;
}
static void hangup(void *self, int link) {
    struct node *n = self;
    n->to[link] = n->up[link] = 0;
}
static enum status send_frame(void *self, int link, struct bytes bytes) {
    struct node *n = self;
    int to = n->to[link] - 1;
    if (overhears) {
        overheard[overheard_count].to = to;
        buf_put_bytes(&overheard[overheard_count++].bytes, bytes);
    }
    if (cut[n - nodes][to]) return STATUS_OK;
    assert_true(frame_count < FRAMES);
    int64_t at_ms = now_ms + LATENCY_MS + delay_ms[n - nodes][to];
    struct frame *f = &frames[frame_count++];
    for (; f > frames && f[-1].at_ms > at_ms; f--) *f = f[-1];
    *f = (struct frame){.to = to, .at_ms = at_ms};
    buf_put_bytes(&f->bytes, bytes);
    return STATUS_OK;
}
static void broadcast(void *self, struct bytes frame) {
    for (int link = 0; link < GOSSIP_LINKS; link++)
        if (((struct node *)self)->up[link]) assert_int_equal(send_frame(self, link, frame), STATUS_OK);
}

static void keep_table(void *self, struct bytes table) {
    struct buf *kept = &((struct node *)self)->table;
    kept->len = 0;
    buf_put_bytes(kept, table);
}

static void note(void *arg, const char *text) {
    struct node *n = arg;
    if (!strstr(text, "member ")) snprintf(n->last_note, sizeof n->last_note, "%s", text);
}

/* Starts a node with this id, which joins node 0. */
static void start_as(int index, uint64_t id, int64_t ahead_ms) {
    struct node *n = &nodes[index];
    snprintf(n->address, sizeof n->address, "%d", index);
    n->ahead_ms = ahead_ms;
    n->replicas = replicas_new();
    struct gossip_config config = {.clock = {now, entropy, n}, .transport = {dial, hangup, send_frame, broadcast, n}, .replicas = n->replicas, .shards = &n->shard,
                                   .shard_count = 1, .self = {id, ++dice}, GOSSIP_CONFIG_DEFAULT};
    config.address = n->address;
    config.join = index ? "0" : "1";
    config.cluster_name = "c";
    config.home = (uint64_t)index + 1;
    config.note = note;
    config.arg = n;
    config.applied.members = keep_table;
    config.applied.self = n;
    assert_int_equal(replicas_intern(n->replicas, config.self, &config.self_index), STATUS_OK);
    struct shard_config shard = {.replicas = n->replicas, .self = config.self_index, .log_bytes_max = 1 << 20};
    n->shard = shard_new(0, &shard);
    keyring_well_known(&config.keys, KEYRING_GOSSIP);
    keyring_cluster(&config.keys, bytes_str("c"), 1);
    n->gossip = gossip_new(&config);
}

static void start(int index, int64_t ahead_ms) { start_as(index, (uint64_t)index + 1, ahead_ms); }

static void stop(int index) {
    struct node *n = &nodes[index];
    if (!n->gossip) return;
    gossip_free(n->gossip);
    shard_free(n->shard);
    replicas_free(n->replicas);
    n->gossip = NULL;
    memset(n->to, 0, sizeof n->to);
    memset(n->up, 0, sizeof n->up);
    for (int i = 0; i < NODES; i++)
        for (int k = 0; k < GOSSIP_LINKS && nodes[i].gossip; k++) {
            if (nodes[i].to[k] != index + 1 || !nodes[i].up[k]) continue;
            nodes[i].up[k] = false;
            gossip_step(nodes[i].gossip, &(struct gossip_event){.kind = GOSSIP_DOWN, .link = k}, now(&nodes[i]));
        }
}

static void take(struct node *n, struct bytes frame) {
    if (n->gossip) gossip_step(n->gossip, &(struct gossip_event){.kind = GOSSIP_FRAME, .frame = frame}, now(n));
}

static void connect_links(struct node *n) {
    for (int i = 0; i < GOSSIP_LINKS; i++) {
        if (!n->to[i] || n->up[i] || !nodes[n->to[i] - 1].gossip) continue;
        n->up[i] = true;
        gossip_step(n->gossip, &(struct gossip_event){.kind = GOSSIP_UP, .link = i}, now(n));
    }
}

static void deliver(void) {
    size_t came = 0;
    for (; came < frame_count && frames[came].at_ms <= now_ms; came++) {
        take(&nodes[frames[came].to], buf_bytes(&frames[came].bytes));
        buf_fini(&frames[came].bytes);
    }
    frame_count -= came;
    memmove(frames, frames + came, frame_count * sizeof *frames);
}

static void run(int64_t ms) {
    for (int64_t end = now_ms + ms; now_ms < end; now_ms++) {
        deliver();
        for (struct node *n = nodes; n < nodes + NODES; n++) {
            if (!n->gossip) continue;
            connect_links(n);
            if (now_ms % 10 == 0) gossip_step(n->gossip, &(struct gossip_event){.kind = GOSSIP_TICK}, now(n));
        }
    }
}

static int clear(void **state) {
    (void)state;
    for (int i = 0; i < NODES; i++) {
        stop(i);
        buf_fini(&nodes[i].table);
        nodes[i].last_note[0] = 0;
    }
    while (frame_count) buf_fini(&frames[--frame_count].bytes);
    while (overheard_count) buf_fini(&overheard[--overheard_count].bytes);
    memset(cut, 0, sizeof cut);
    memset(delay_ms, 0, sizeof delay_ms);
    now_ms = 0;
    return 0;
}

/* By how much the node's time is ahead of the true time: `ahead` for gossip_now, the next one for gossip_later_ms. */
static int64_t ahead(int index) { return gossip_now(nodes[index].gossip, now(&nodes[index])).wall_ms - START_MS - now_ms; }
static int64_t later_ahead(int index) { return gossip_later_ms(nodes[index].gossip, now(&nodes[index]).mono_us) - START_MS - now_ms; }

static void goes_by(int index, int64_t early_ms, int64_t late_ms) {
    if (llabs(ahead(index) - early_ms) > NEAR_MS || llabs(later_ahead(index) - late_ms) > NEAR_MS)
        fail_msg("node %d goes by %lld and %lld ms, not %lld and %lld", index, (long long)ahead(index), (long long)later_ahead(index), (long long)early_ms,
                 (long long)late_ms);
}

static enum time_from from(int index) { return gossip_time_from(nodes[index].gossip); }

static void one_wrong_clock_among_three_changes_nothing(void **state) {
    static const int64_t wrong[] = {60000, -60000, HOUR_MS, -HOUR_MS, 100 * 24 * HOUR_MS, 2000};
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        for (int n = 0; n < 3; n++) start(n, n == 1 ? wrong[i] : 0);
        run(1500);
        for (int n = 0; n < 3; n++) {
            goes_by(n, 0, 0);
            assert_int_equal(from(n), TIME_MAJORITY);
        }
        clear(state);
    }
}

static void a_node_says_how_wrong_its_clock_is(void **state) {
    (void)state;
    struct member_info m[4];
    for (int n = 0; n < 3; n++) start(n, n == 1 ? HOUR_MS : 0);
    run(2500);
    assert_non_null(strstr(nodes[1].last_note, "3600.0 s ahead of"));
    assert_string_equal(nodes[0].last_note, "");
    assert_int_equal(gossip_members(nodes[0].gossip, m, 4), 3);
    for (int i = 0; i < 3; i++) {
        assert_true(m[i].clock_known);
        assert_in_range(m[i].clock_offset_ms + NEAR_MS, m[i].id.node == 2 ? HOUR_MS : 0, (m[i].id.node == 2 ? HOUR_MS : 0) + 2 * NEAR_MS);
    }
    nodes[1].ahead_ms = 0;
    run(2500);
    assert_non_null(strstr(nodes[1].last_note, "agrees"));
}

static void with_two_clocks_the_later_sets_expiries_and_the_earlier_ends_them(void **state) {
    (void)state;
    start(0, 0);
    start(1, 60000);
    run(1500);
    for (int n = 0; n < 2; n++) {
        goes_by(n, 0, 60000);
        assert_int_equal(from(n), TIME_UNDECIDED);
        assert_non_null(strstr(nodes[n].last_note, "differ by 60.0 s"));
    }
}

static void a_node_alone_follows_its_own_clock(void **state) {
    (void)state;
    start(0, 0);
    run(1500);
    nodes[0].ahead_ms = -HOUR_MS;
    run(1500);
    goes_by(0, -HOUR_MS, -HOUR_MS);
    assert_int_equal(from(0), TIME_OWN);
    assert_true(gossip_removes_expired(nodes[0].gossip));
}

static void agreed_time_outlives_the_majority(void **state) {
    (void)state;
    for (int n = 0; n < 3; n++) start(n, n == 1 ? HOUR_MS : 0);
    run(1500);
    stop(2);
    run(20000);
    for (int n = 0; n < 2; n++) goes_by(n, 0, 0);
    stop(0);
    run(20000);
    goes_by(1, 0, 0);
    assert_int_equal(from(1), TIME_MAJORITY);
}

static void a_clock_that_is_set_takes_nobody_along(void **state) {
    (void)state;
    for (int n = 0; n < 3; n++) start(n, 0);
    run(1500);
    for (int i = 0; i < 20; i++) {
        nodes[i % 3].ahead_ms = i % 2 ? HOUR_MS : -HOUR_MS;
        for (int k = 0; k < 10; k++) {
            run(100);
            for (int n = 0; n < 3; n++) goes_by(n, 0, 0);
        }
        nodes[i % 3].ahead_ms = 0;
        run(9000);
    }
}

static void a_majority_that_is_set_takes_all_along(void **state) {
    (void)state;
    for (int n = 0; n < 3; n++) start(n, 0);
    run(1500);
    for (int n = 0; n < 2; n++) nodes[n].ahead_ms = -HOUR_MS;
    run(10000);
    for (int n = 0; n < 3; n++) goes_by(n, -HOUR_MS, -HOUR_MS);
}

static void clocks_that_all_differ_change_nothing(void **state) {
    (void)state;
    for (int n = 0; n < 3; n++) start(n, 0);
    run(1500);
    nodes[1].ahead_ms = HOUR_MS;
    nodes[2].ahead_ms = 2 * HOUR_MS;
    run(10000);
    for (int n = 0; n < 3; n++) goes_by(n, 0, 0);
}

/* The node has no disk, so each start has a new id. The earlier ones are still members, and down. */
static void a_wrong_clock_that_starts_again_and_again_has_one_vote(void **state) {
    (void)state;
    start(0, 0);
    start(1, 0);
    for (int i = 2; i < NODES; i++) {
        start(i, HOUR_MS);
        run(1500);
        stop(i);
        run(11000);
    }
    start_as(2, 100, HOUR_MS);
    run(1500);
    for (int n = 0; n < 3; n++) goes_by(n, 0, 0);
}

static void a_node_that_hears_one_member_knows_the_clocks_of_all(void **state) {
    (void)state;
    start(0, 0);
    start(1, 0);
    run(1500);
    cut[2][1] = cut[1][2] = true;
    start(2, HOUR_MS);
    run(3000);
    goes_by(2, 0, 0);
    assert_int_equal(from(2), TIME_MAJORITY);
    nodes[0].ahead_ms = nodes[1].ahead_ms = -HOUR_MS; /* a majority: the third hears it of one, too */
    run(20000);
    goes_by(2, -HOUR_MS, -HOUR_MS);
}

static void a_member_that_was_heard_once_is_heard_through_others(void **state) {
    (void)state;
    for (int n = 0; n < 3; n++) start(n, 0);
    run(1500);
    cut[2][1] = cut[1][2] = true;
    run(5000);
    nodes[0].ahead_ms = nodes[1].ahead_ms = -HOUR_MS;
    run(40000);
    goes_by(2, -HOUR_MS, -HOUR_MS);
}

static void restart(int index, int64_t ahead_ms) {
    struct buf table = nodes[index].table;
    nodes[index].table = (struct buf){0};
    stop(index);
    start(index, ahead_ms);
    gossip_recovered(nodes[index].gossip, buf_bytes(&table));
    buf_fini(&table);
}

static void a_restarted_node_removes_nothing_before_it_has_heard_a_majority(void **state) {
    (void)state;
    for (int n = 0; n < 3; n++) start(n, 0);
    run(1500);
    for (int n = 0; n < 3; n++) stop(n);
    restart(1, HOUR_MS);
    assert_false(gossip_removes_expired(nodes[1].gossip));
    run(30000);
    assert_false(gossip_removes_expired(nodes[1].gossip));
    assert_non_null(strstr(nodes[1].last_note, "hidden and not removed"));
    restart(0, 0);
    restart(2, 0);
    run(2500);
    goes_by(1, 0, 0);
    assert_true(gossip_removes_expired(nodes[1].gossip));
}

/* An attacker repeats old frames while the members are cut off from each other. */
static void repeated_frames_do_not_change_a_clock(void **state) {
    (void)state;
    struct member_info m[3];
    for (int n = 0; n < 2; n++) start(n, 0);
    run(1500);
    overhears = true;
    run(1000);
    overhears = false;
    assert_true(overheard_count > 0);
    cut[0][1] = cut[1][0] = true;
    for (int round = 0; round < 3; round++) {
        run(5000);
        for (size_t i = 0; i < overheard_count; i++) take(&nodes[overheard[i].to], buf_bytes(&overheard[i].bytes));
    }
    for (int n = 0; n < 2; n++) {
        assert_int_equal(gossip_members(nodes[n].gossip, m, 3), 2);
        assert_in_range(m[1].clock_offset_ms + NEAR_MS, 0, 2 * NEAR_MS);
    }
}

static void delay_node_2(int64_t in_ms, int64_t out_ms) {
    for (int n = 0; n < 2; n++) delay_ms[n][2] = in_ms, delay_ms[2][n] = out_ms;
}

static void all_stay_right(int64_t ms, int64_t within_ms) {
    for (; ms > 0; ms -= 50) {
        run(50);
        for (int n = 0; n < 3; n++) assert_in_range(llabs(ahead(n)) + llabs(later_ahead(n)), 0, 2 * within_ms);
    }
}

static void equal_clocks_stay_exact_when_a_node_starts_on_a_slow_link(void **state) {
    static const int64_t rows[][2] = {{75, 75}, {800, 0}, {15000, 0}, {0, 15000}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        delay_node_2(rows[i][0], rows[i][1]);
        for (int n = 0; n < 3; n++) start(n, 0);
        all_stay_right(3000 + 3 * (rows[i][0] + rows[i][1]), 0);
        assert_true(gossip_removes_expired(nodes[2].gossip));
        clear(state);
    }
}

static void a_queue_that_grows_moves_no_time_whatever_the_clock_behind_it_shows(void **state) {
    static const int64_t wrong[] = {0, 5000, -5000};
    for (size_t i = 0; i < 2 * sizeof wrong / sizeof *wrong; i++) {
        for (int n = 0; n < 3; n++) start(n, n == 2 ? wrong[i / 2] : 0);
        run(1500);
        for (int64_t ms = 1500; ms <= 15000; ms += 1500) {
            delay_node_2(i & 1 ? ms : 0, i & 1 ? 0 : ms);
            all_stay_right(2000, NEAR_MS);
        }
        clear(state);
    }
}

static void a_far_node_with_a_wrong_clock_is_outvoted_before_it_has_joined(void **state) {
    (void)state;
    for (int n = 0; n < 2; n++) start(n, 0);
    run(1500);
    delay_node_2(75, 75);
    start(2, HOUR_MS);
    while (!gossip_has_joined(nodes[2].gossip)) run(1);
    assert_in_range(now_ms, 1500, 2000);
    assert_in_range(llabs(ahead(2)), 0, 80);
    run(1500);
    assert_int_equal(from(2), TIME_MAJORITY);
    nodes[2].ahead_ms = 0;
    run(70000);
    goes_by(2, 0, 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(one_wrong_clock_among_three_changes_nothing, clear),
        cmocka_unit_test_teardown(a_node_says_how_wrong_its_clock_is, clear),
        cmocka_unit_test_teardown(with_two_clocks_the_later_sets_expiries_and_the_earlier_ends_them, clear),
        cmocka_unit_test_teardown(a_node_alone_follows_its_own_clock, clear),
        cmocka_unit_test_teardown(agreed_time_outlives_the_majority, clear),
        cmocka_unit_test_teardown(a_clock_that_is_set_takes_nobody_along, clear),
        cmocka_unit_test_teardown(a_majority_that_is_set_takes_all_along, clear),
        cmocka_unit_test_teardown(clocks_that_all_differ_change_nothing, clear),
        cmocka_unit_test_teardown(a_wrong_clock_that_starts_again_and_again_has_one_vote, clear),
        cmocka_unit_test_teardown(a_node_that_hears_one_member_knows_the_clocks_of_all, clear),
        cmocka_unit_test_teardown(a_member_that_was_heard_once_is_heard_through_others, clear),
        cmocka_unit_test_teardown(a_restarted_node_removes_nothing_before_it_has_heard_a_majority, clear),
        cmocka_unit_test_teardown(repeated_frames_do_not_change_a_clock, clear),
        cmocka_unit_test_teardown(equal_clocks_stay_exact_when_a_node_starts_on_a_slow_link, clear),
        cmocka_unit_test_teardown(a_queue_that_grows_moves_no_time_whatever_the_clock_behind_it_shows, clear),
        cmocka_unit_test_teardown(a_far_node_with_a_wrong_clock_is_outvoted_before_it_has_joined, clear),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
