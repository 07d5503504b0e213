/* Voters on links with a delay, a rate and an endless queue, by a simulated clock. The log has random bytes, and no decider reads it. */
#define _GNU_SOURCE
#include "core/rng.h"
#include "net/routing/forwarding/route.h"
#include "net/decided/voting.h"
#include "net/decided/raft/state.h"
#include "sim/devices/disk.h"
#include "test/unit/net_home.h"
#include "net/decided/destination.h"

#define TRIP_MS 200
#define BYTES_A_MS 625 /* 5 Mbit/s */
#define LOG_BYTES (256U << 10)
#define EACH(n) for (int n = 1; (n) < HOMES; (n)++) /* NOLINT(bugprone-macro-parentheses): it declares n */

static struct link {
    int64_t delay_us, free_us, longest_queue_us; /* a link without delay has no limit */
    uint64_t bytes;
    struct buf frames; /* (arrival length bytes)* */
} links[HOMES][HOMES];
static struct voting *votings[HOMES];
static struct disk_sim *disks[HOMES];
static size_t snapshot_bytes;
static int leader, near, far;
static struct rng dice;

static struct voter *voter(int n) { return votings[n]->voter; }
static uint64_t last_of(int n) { return raft_log_last(&voter(n)->raft_log); }

static void depart(struct link *l, struct buf *frames) {
    for (size_t at = 0, len; at < frames->len; at += sizeof len + len) {
        memcpy(&len, frames->data + at, sizeof len);
        l->free_us = (l->free_us > clock_us ? l->free_us : clock_us) + (l->delay_us ? (int64_t)len * MS / BYTES_A_MS : 0);
        if (l->free_us - clock_us > l->longest_queue_us) l->longest_queue_us = l->free_us - clock_us;
        l->bytes += len;
        pack_number(&l->frames, (uint64_t)(l->free_us + l->delay_us));
        pack_text(&l->frames, bytes_of(frames->data + at, sizeof len + len));
    }
    frames->len = 0;
}

static void arrive(struct link *l, struct buf *frames) {
    struct unpacker u = {buf_bytes(&l->frames), false};
    size_t left = u.rest.len;
    for (; unpack_more(&u) && (int64_t)unpack_number(&u) <= clock_us; left = u.rest.len) buf_put_bytes(frames, unpack_text(&u));
    if (left < l->frames.len) buf_drop_front(&l->frames, l->frames.len - left);
}

static struct buf noise(size_t len) {
    struct buf b = {0};
    while (b.len < len) buf_put(&b, &(uint64_t){rng_next(&dice)}, sizeof(uint64_t));
    return b;
}

static void step_node(int n) {
    EACH(from) arrive(&links[from][n], &homes[n].frames);
    step_home(&homes[n]);
    voter_step(voter(n), true);
    do voter_write(voter(n));
    while (voter(n)->disk.write.kind);
    struct voter_view view = voter_look(voter(n));
    if (view.wants_snapshot && view.leadership && snapshot_bytes) {
        struct buf image = noise(snapshot_bytes);
        struct spool_config config = voter_spool_config(voter(n));
        struct spool *snapshot = spool_new(&config);
        spool_append(snapshot, buf_bytes(&image));
        buf_fini(&image);
        voter_offer_snapshot(voter(n), view.epoch, 0, view.commit, snapshot);
    }
    EACH(to) depart(&links[n][to], &homes[to].frames);
}

/* In each step, the leader submits so many entries. */
static void submit_for(int ms, int step_ms, int entries, size_t bytes) {
    for (; ms > 0; ms -= step_ms) {
        clock_us += step_ms * MS;
        for (int i = 0; i < entries; i++) {
            struct buf text = noise(bytes);
            assert_true(voter_submit(voter(leader), voter(leader)->leadership, buf_bytes(&text)));
            buf_fini(&text);
        }
        EACH(to) depart(&links[leader][to], &homes[to].frames);
        EACH(n) step_node(n);
    }
}

static void idle(int ms) { submit_for(ms, 10, 0, 0); }

static void move_away(int n, int trip_ms) { EACH(other) links[n][other].delay_us = links[other][n].delay_us = trip_ms * MS / 2; }

static int elected(void) {
    for (int waited_ms = 0; waited_ms < 40000; waited_ms += 100) {
        EACH(n) if (voter(n)->leadership && !homes[n].cut_off) return n;
        idle(100);
    }
    return 0;
}

static void ignore(void *arg) { (void)arg; }

static void start(bool has_regions, const char *options) {
    static const char *const regions[HOMES] = {"", "a", "b", "c"};
    struct buf error = {0};
    EACH(n) {
        struct voting_config config = {&open_home_in(n, regions[n * has_regions], options)->host, disk_sim_port(disks[n] = disk_sim_new(1)),
                                       .log_bytes = LOG_BYTES};
        for (int part = 0; part < VOTING_PARTS; part++) config.wakers[part].ring = ignore;
        assert_non_null(votings[n] = voting_open(&config, &error));
    }
    rng_seed(&dice, 1);
    leader = elected();
    near = leader % 3 + 1;
    far = near % 3 + 1;
}

/* The links were never short, so no node remembers a short round trip. */
static void start_with_far_follower(bool has_regions) {
    EACH(n) move_away(n, TRIP_MS);
    start(has_regions, "voter yes");
    links[leader][near].delay_us = links[near][leader].delay_us = 0;
    idle(2000);
}

static int stop(void **state) {
    (void)state;
    EACH(n) voting_close(votings[n]);
    EACH(n) close_home(&homes[n]);
    EACH(n) disk_sim_free(disks[n]);
    for (int i = 0; i < HOMES * HOMES; i++) buf_fini(&links[i / HOMES][i % HOMES].frames);
    memset(links, 0, sizeof links);
    snapshot_bytes = 0;
    return 0;
}

static void a_far_voter_takes_5000_entries_a_second_and_stands_in_for_the_near_one(void **state) {
    for (int has_regions = 0; has_regions < 2; has_regions++) {
        start_with_far_follower(has_regions);
        submit_for(1000, 1, 5, 64);
        assert_in_range(last_of(leader) - last_of(far), 0, 5 * (TRIP_MS / 2 + 20));
        homes[near].cut_off = true;
        for (int i = 0; i < 20; i++) {
            submit_for(100, 1, 5, 64);
            assert_in_range(last_of(leader) - voter(leader)->commit, 0, 5 * (TRIP_MS + 20));
        }
        stop(state);
    }
}

/* The far voter misses 3 MB of entries. It then gets these or a snapshot as large, while new entries take 40 % of its link.
 * The snapshot is on its way for 7 to 9.5 s, and the leader keeps the entries of 9 s for it. So the leader compacts once in that time, at
 * COMPACTS_MS, and again 6 s later. With regions, the voter has caught up after 14.5 to 17.1 s. */
static void a_far_voter_catches_up_with_short_queues_and_gets_nothing_twice(void **state) {
    enum { MISSED = 3000000, COMPACTS_MS = 4500, CATCH_UP_MS = 18000, NEW_A_MS = 250 };
    for (int i = 0; i < 4; i++) {
        start_with_far_follower(i & 1);
        struct link *l = &links[leader][far];
        uint64_t term = voter(leader)->raft_log.term, epoch = voter(far)->epoch;
        homes[far].cut_off = true;
        submit_for(1000, 10, 1, MISSED / 100);
        snapshot_bytes = i & 2 ? MISSED : 0;
        submit_for(200, 10, 1, 8);
        homes[far].cut_off = false;
        l->bytes = 0;
        submit_for(COMPACTS_MS, 10, 1, 10 * (size_t)NEW_A_MS);
        voter_want_snapshot(voter(leader));
        submit_for(CATCH_UP_MS - COMPACTS_MS, 10, 1, 10 * (size_t)NEW_A_MS);
        assert_in_range(last_of(leader) - last_of(far), 0, TRIP_MS / 10);
        assert_in_range(l->bytes, MISSED, (MISSED + CATCH_UP_MS * NEW_A_MS) * 115 / 100);
        assert_in_range(l->longest_queue_us, 0, 300 * MS);
        assert_int_equal(voter(far)->epoch - epoch, snapshot_bytes > 0);
        assert_int_equal(voter(far)->raft_log.term, term);
        stop(state);
    }
}

static void change(uint64_t added, uint64_t removed, int entries) {
    struct quorum_check call = {0};
    struct buf why = {0};
    for (int waited_ms = 0; voter_change(voter(leader), added, removed, &call, &why) != CHANGE_DONE; waited_ms += 100) {
        assert_in_range(waited_ms, 0, 10000);
        submit_for(100, 10, entries, 8);
    }
}

static void a_far_node_gets_its_vote_under_load(void **state) {
    start_with_far_follower(true);
    change(0, (uint64_t)far, 1);
    idle(5000);
    change((uint64_t)far, 0, 10);
    stop(state);
}

static void elections_follow_the_round_trip_unless_their_time_is_set(void **state) {
    EACH(n) move_away(n, 1200);
    start(false, "voter yes");
    assert_true(leader);
    submit_for(15000, 10, 1, 8);
    homes[leader].cut_off = true;
    assert_true(leader = elected());
    submit_for(10000, 10, 1, 8);
    stop(state);

    start(false, "voter yes");
    idle(2000);
    EACH(n) assert_int_equal(election_us(voter(n)), 500 * MS);
    stop(state);

    EACH(n) move_away(n, TRIP_MS);
    start(false, "voter yes\ndecided-election-ms 500");
    idle(2000);
    EACH(n) assert_int_equal(election_us(voter(n)), 500 * MS);
    stop(state);
}

/* No decider answers here. */
static int ms_until_a_command_fails(const char *options) {
    struct route_counts counts = {0};
    int ms = 0;
    EACH(n) move_away(n, 400);
    start(false, options);
    idle(3000);
    ask(&homes[leader], "GET lock");
    for (; !counts.commands_refused && ms < 20000; ms += 100) {
        consensus_destination.tick(&homes[leader].host);
        route_counts(host_consensus(&homes[leader].host)->route, &counts);
        idle(100);
    }
    stop(NULL);
    return ms;
}

static void commands_wait_longer_for_far_voters_unless_their_time_is_set(void **state) {
    (void)state;
    assert_in_range(ms_until_a_command_fails("voter yes\ndecided-keys lock"), 8000, 9500);
    assert_in_range(ms_until_a_command_fails("voter yes\ndecided-keys lock\ndecided-timeout-ms 3000"), 3000, 3300);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_far_voter_takes_5000_entries_a_second_and_stands_in_for_the_near_one),
        cmocka_unit_test(a_far_voter_catches_up_with_short_queues_and_gets_nothing_twice),
        cmocka_unit_test(a_far_node_gets_its_vote_under_load),
        cmocka_unit_test(elections_follow_the_round_trip_unless_their_time_is_set),
        cmocka_unit_test(commands_wait_longer_for_far_voters_unless_their_time_is_set),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
