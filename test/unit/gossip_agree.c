/* Two nodes come to agree, whatever is lost, late or repeated between them. */
#include "gossip/replication/grace.h"
#include "gossip/services/post_order.h"
#include "test/unit/gossip_pair.h"

/* True if the log still has writes that some member may lack. */
static bool remembers(struct side *s) {
    struct wire_writer w;
    uint64_t upto;
    wire_init(&w, s->replicas);
    shard_lock(s->shards[0]);
    enum status status = shard_write_delta(s->shards[0], &w, 0, &upto);
    shard_unlock(s->shards[0]);
    wire_fini(&w);
    return status == STATUS_OK;
}

static void resets_are_remembered_for_a_member_whose_disk_fails(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 2000);
    b.unsure = true;
    run(&a, &b, 2000);
    write_to(&a, 0, "k");
    assert_true(run_until_equal(&a, &b) < 1000);
    run(&a, &b, 20000);
    assert_true(remembers(&a));
    b.unsure = false;
    run(&a, &b, 20000);
    assert_false(remembers(&a));
    stop(&a);
    stop(&b);
}

/* Sends all frames again that were recorded. */
static void say_again(struct side *to) {
    for (size_t i = 0; i < overheard_count; i++)
        gossip_step(to->gossip, &(struct gossip_event){.kind = GOSSIP_FRAME, .frame = buf_bytes(&overheard[i])}, now(NULL));
}

static void forget_overheard(void) {
    overhears = false;
    while (overheard_count) buf_fini(&overheard[--overheard_count]);
}

/* Old digests may arrive late, or be repeated by an attacker. */
static void old_digests_do_not_make_a_member_durable(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 2000);
    overhears = true;
    run(&a, &b, 2000);
    overhears = false;
    b.unsure = true;
    run(&a, &b, 2000);
    write_to(&a, 0, "k");
    assert_true(run_until_equal(&a, &b) < 1000);
    run(&a, &b, 3000);
    say_again(&a);
    run(&a, &b, 3000);
    assert_true(remembers(&a));
    b.unsure = false;
    run(&a, &b, 3000);
    assert_false(remembers(&a));
    forget_overheard();
    stop(&a);
    stop(&b);
}

static void before_send_precedes_a_delta(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 2000);
    uint64_t sent = a.sent;
    write_to(&a, 0, "k");
    step(&a);
    assert_int_equal(a.tells, 1);
    assert_int_equal(a.sent_before, sent);
    assert_true(a.sent > sent);
    assert_true(run_until_equal(&a, &b) < 10);
    stop(&a);
    stop(&b);
}

/* gossip_may_sleep returns false if there are writes to send or acknowledgements to request. After the step that follows, the thread
 * sleeps, and is woken for new ones. */
static void a_sleeping_gossip_thread_is_woken(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    write_to(&a, 0, "k");
    assert_false(gossip_may_sleep(a.gossip));
    step(&a);
    assert_int_equal(a.wakes, 0);
    write_to(&a, 0, "l");
    assert_int_equal(a.wakes, 1);
    step(&a);
    gossip_request_acks(a.gossip);
    assert_false(gossip_may_sleep(a.gossip));
    step(&a);
    assert_true(gossip_may_sleep(a.gossip));
    gossip_request_acks(a.gossip);
    assert_int_equal(a.wakes, 2);
    stop(&a);
    stop(&b);
}

static void resets_are_remembered_while_writes_of_a_member_that_left_may_turn_up(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 2000);
    a.has_more = true;
    gossip_leave(b.gossip, now(NULL));
    run(&a, &b, 100);
    cut = true;
    write_to(&a, 0, "k");
    run(&a, &b, 30000);
    assert_true(remembers(&a));
    a.has_more = false;
    run(&a, &b, 10000);
    assert_false(remembers(&a));
    stop(&a);
    stop(&b);
}

static bool keeps_log(struct side *s) {
    shard_lock(s->shards[0]);
    bool keeps = shard_remembers(s->shards[0]);
    shard_unlock(s->shards[0]);
    return keeps;
}

/* This holds even if the first digests are lost that say that the store has a write. */
static void resets_are_remembered_until_they_are_stored(void **state) {
    struct side a, b;
    (void)state;
    for (int lost = 0; lost < 2; lost++) {
        start_both(&a, &b);
        run(&a, &b, 2000);
        b.unstored = true;
        write_to(&b, 0, "k");
        run(&a, &b, 5000);
        assert_true(keeps_log(&a));
        assert_true(keeps_log(&b));
        b.unstored = false;
        cut = lost;
        run(&a, &b, 500);
        cut = false;
        run(&a, &b, 3000);
        assert_false(keeps_log(&a));
        assert_false(keeps_log(&b));
        stop(&a);
        stop(&b);
    }
}

/* Applies writes of a process that no member knows, as if they were read from the object store. */
static void read_stranger(struct side *to, uint64_t node) {
    struct shard_config config = {.replicas = replicas_new(), .log_bytes_max = 1 << 20};
    struct wire_writer w;
    struct wire_reader r;
    struct buf message = {0};
    uint64_t upto;
    assert_int_equal(replicas_intern(config.replicas, (struct replica_id){node, ++dice}, &config.self), STATUS_OK);
    struct shard *shard = shard_new(0, &config);
    shard_set(shard, shard_ref(shard, bytes_str("other")), bytes_str("v"), false, now_ms);
    wire_init(&w, config.replicas);
    assert_int_equal(shard_write_delta(shard, &w, 0, &upto), STATUS_OK);
    wire_finish(&w, &message);
    wire_fini(&w);
    assert_int_equal(wire_open(&r, buf_bytes(&message), to->replicas), STATUS_OK);
    assert_int_equal(shard_read_delta(to->shards[0], &r, now_ms), STATUS_OK);
    wire_close(&r);
    gossip_shard_changed(to->gossip, 0);
    buf_fini(&message);
    shard_free(shard);
    replicas_free(config.replicas);
}

static void resets_are_remembered_for_unidentified_nodes(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 2000);
    a.has_more = true;
    read_stranger(&a, 9);
    run(&a, &b, 1000);
    write_to(&a, 0, "k");
    run(&a, &b, 30000);
    assert_true(remembers(&a));
    a.has_more = false;
    run(&a, &b, 10000);
    assert_false(remembers(&a));
    stop(&a);
    stop(&b);
}

static struct member_info other_of(struct side *s, uint64_t node) {
    struct member_info all[GOSSIP_LINKS], found = {0};
    size_t count = gossip_members(s->gossip, all, GOSSIP_LINKS);
    for (size_t i = 0; i < count; i++)
        if (all[i].id.node == node) found = all[i];
    return found;
}

/* The node may be alive, and only out of reach. */
static void the_stream_of_an_unidentified_node_stays_open(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 2000);
    a.has_more = true;
    read_stranger(&a, 9); /* of a node that nobody knows; */
    read_stranger(&a, 2); /* another process of one that is up */
    run(&a, &b, 60000);
    assert_int_equal(a.ends, 0);
    assert_int_equal(other_of(&a, 9).status, MEMBER_DOWN);
    assert_int_equal(other_of(&a, 2).status, MEMBER_UP);
    assert_int_equal(gossip_forget(a.gossip, 9), STATUS_OK);
    run(&a, &b, 1000);
    assert_int_equal(a.ends, 0);
    gossip_end_grace(a.gossip, 9, "");
    run(&a, &b, 1000);
    assert_true(a.ends > 0);
    stop(&a);
    stop(&b);
}

/* But it is not, while an address of the option `join` is out of reach: the node may be there. */
static void an_unidentified_node_is_declared_gone_in_time(void **state) {
    (void)state;
    for (int reached = 0; reached < 2; reached++) {
        struct side a, b;
        start_both(&a, &b);
        cut = !reached;
        a.has_more = true;
        run(&a, &b, 2000);
        read_stranger(&a, 9);
        for (int64_t end = now_ms + 90000000; now_ms < end; now_ms += 5000)
            for (int i = 0; i < 3; i++) {
                step(&a);
                step(&b);
            }
        assert_int_equal(other_of(&a, 9).status, reached ? MEMBER_GONE : MEMBER_DOWN);
        gossip_end_grace(a.gossip, 9, "");
        run(&a, &b, 1000);
        assert_int_equal(a.ends > 0, reached);
        stop(&a);
        stop(&b);
    }
}

static void a_member_known_from_the_store_is_found(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    cut = true;
    a.has_more = true;
    read_stranger(&a, 2);
    run(&a, &b, 1000);
    assert_int_equal(other_of(&a, 2).status, MEMBER_DOWN);
    cut = false;
    run(&a, &b, 5000);
    struct member_info it = other_of(&a, 2);
    assert_int_equal(it.status, MEMBER_UP);
    assert_string_equal(it.address, "b");
    assert_true(it.connected);
    assert_int_equal(a.ends, 0);
    write_to(&b, 0, "k");
    assert_true(run_until_equal(&a, &b) < 1000);
    stop(&a);
    stop(&b);
}

static void parts_of_a_message_may_overtake_each_other(void **state) {
    struct side a, b;
    struct buf value = {0};
    struct gossip_stats stats;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    jitter_ms = 100;
    cut = true;
    buf_reserve(&value, 3 << 20); /* 12 frames */
    memset(value.data, 'v', value.len = 3 << 20);
    put(&a, 1, "k", buf_bytes(&value));
    run(&a, &b, 400);
    cut = false;
    assert_true(run_until_equal(&a, &b) < 5000);
    gossip_stats(b.gossip, &stats);
    assert_int_equal(stats.parts_dropped, 0);
    buf_fini(&value);
    stop(&a);
    stop(&b);
}

/* While B is cut off, A writes more to a shard than B accepts in one message. Then A goes on writing, and a piece of its answer is lost. */
static void a_shard_larger_than_a_message_comes_in_pieces(void **state) {
    struct side a, b;
    struct buf value = {0};
    struct gossip_stats stats;
    char key[] = "a";
    (void)state;
    message_bytes_max = 1 << 20;
    piece_bytes = 100000;
    start_both(&a, &b);
    message_bytes_max = piece_bytes = 0;
    run(&a, &b, 3000);
    cut = true;
    buf_reserve(&value, 300000);
    memset(value.data, 'v', value.len = 300000);
    for (; key[0] < 'k'; key[0]++) put(&a, 1, key, buf_bytes(&value));
    run(&a, &b, 500);
    cut = false;
    for (gossip_stats(b.gossip, &stats); stats.pieces_received < 3; gossip_stats(b.gossip, &stats)) {
        run(&a, &b, 1);
        assert_true(now_ms < 60000);
    }
    assert_true(a.frame_count + b.frame_count > 0);
    write_to(&a, 1, "a");
    write_to(&a, 1, "small");
    cut = true;
    run(&a, &b, 5);
    cut = false;
    assert_true(run_until_equal(&a, &b) < 20000);
    buf_fini(&value);
    stop(&a);
    stop(&b);
}

/* B and C each begin to send A a message of 12 frames. A has memory for only one of them. */
static void start_large(struct side *a, struct side *b, struct side *c) {
    struct buf value = {0};
    message_bytes_max = 4 << 20;
    start_both(a, b);
    run(a, b, 3000);
    start(c, a, 3, "c", "a");
    a->other = c;
    run(a, c, 3000);
    message_bytes_max = 0;
    step(b);
    step(a);
    buf_reserve(&value, 3 << 20);
    memset(value.data, 'v', value.len = 3 << 20);
    put(b, 1, "b", buf_bytes(&value));
    put(c, 2, "c", buf_bytes(&value));
    step(b);
    assert_true(a->frame_count >= 12);
    buf_fini(&value);
}

/* Each message takes most of the memory, and frees it. */
static void large_messages_come_one_after_the_other(void **state) {
    struct side a, b;
    struct buf value = {0};
    (void)state;
    message_bytes_max = 4 << 20;
    start_both(&a, &b);
    message_bytes_max = 0;
    run(&a, &b, 3000);
    buf_reserve(&value, 3 << 20);
    memset(value.data, 'v', value.len = 3 << 20);
    for (uint32_t i = 0; i < SHARDS; i++) {
        put(&a, i, "k", buf_bytes(&value));
        assert_true(run_until_equal(&a, &b) < 5000);
    }
    buf_fini(&value);
    stop(&a);
    stop(&b);
}

static void an_incomplete_message_does_not_block_others(void **state) {
    struct side a, b, c;
    (void)state;
    start_large(&a, &b, &c);
    a.frame_count -= 4;
    for (int i = 0; i < 4; i++) buf_fini(&a.frames[a.frame_count + (size_t)i].bytes);
    run(&a, &c, 30000);
    assert_true(has(&a, 2, "c"));
    stop(&a);
    stop(&b);
    stop(&c);
}

static void one_of_two_messages_arrives_without_room_for_both(void **state) {
    struct side a, b, c;
    (void)state;
    start_large(&a, &b, &c);
    size_t first = a.frame_count, at = 0;
    step(&c);
    struct frame mixed[FRAMES];
    for (size_t i = 0, k = first; i < first || k < a.frame_count; i++, k++) {
        if (i < first) mixed[at++] = a.frames[i];
        if (k < a.frame_count) mixed[at++] = a.frames[k];
    }
    memcpy(a.frames, mixed, a.frame_count * sizeof *mixed);
    step(&a);
    assert_true(has(&a, 1, "b") || has(&a, 2, "c"));
    stop(&a);
    stop(&b);
    stop(&c);
}

static void peers_that_are_far_away_agree(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    latency_ms = 1700;
    cut = true;
    for (uint32_t i = 0; i < SHARDS; i++) write_to(&a, i, "k");
    write_to(&b, 1, "l");
    run(&a, &b, 400);
    cut = false;
    assert_true(run_until_equal(&a, &b) < 20000); /* 1 + 2 s of patience are too little, 4 are enough */
    stop(&a);
    stop(&b);
}

static void writes_lost_in_a_short_cut_are_found_within_two_heartbeats(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    for (int round = 0; round < 20; round++) {
        run(&a, &b, 3000 + 170 * round);
        assert_true(are_equal(&a, &b));
        cut = true; /* the delta, and the digest that would have told of it */
        write_to(&a, 1, "k");
        if (round % 2) write_to(&b, 2, "l");
        run(&a, &b, 400);
        cut = false;
        assert_true(run_until_equal(&a, &b) < 2200); /* two heartbeats, and the grace */
    }
    stop(&a);
    stop(&b);
}

static uint64_t bytes_of_frames(struct side *s) {
    struct gossip_stats stats;
    gossip_stats(s->gossip, &stats);
    return stats.bytes_sent;
}

/* Other shards do not wait meanwhile. */
static void a_large_value_that_changes_often_is_not_sent_each_time(void **state) {
    enum { SIZE = 1 << 20 };
    static uint8_t value[SIZE];
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    uint64_t before = bytes_of_frames(&a);
    for (int i = 0; i < 1000; i++) {
        value[i]++;
        put(&a, 1, "large", bytes_of(value, SIZE));
        if (i % 100 == 50) write_to(&a, 2, (char[]){(char)('a' + i / 100), 0});
        run(&a, &b, 1);
        if (i % 100 == 55) assert_true(has(&b, 2, (char[]){(char)('a' + i / 100), 0}));
    }
    assert_true(bytes_of_frames(&a) - before < 12 * SIZE);
    assert_true(run_until_equal(&a, &b) < 300);
    stop(&a);
    stop(&b);
}

static void a_leaving_node_does_not_hold_large_values_back(void **state) {
    static uint8_t value[1 << 20];
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    put(&a, 1, "large", bytes_of(value, sizeof value));
    run(&a, &b, 10);
    write_to(&a, 1, "last");
    gossip_leave(a.gossip, now(&a));
    stop(&a);
    step(&b);
    assert_true(has(&b, 1, "last"));
    stop(&b);
}

/* This holds for gossip_urgent and for gossip_step. */
static void late_writes_of_a_member_that_left_are_dropped(void **state) {
    struct side a, b;
    struct gossip_stats before, after;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3500); /* between two heartbeats */
    latency_ms = 60000;
    write_to(&b, 1, "k");
    step(&b);
    latency_ms = 0;
    gossip_leave(b.gossip, now(NULL));
    for (int ms = 0; ms < 30000; ms++, now_ms++) step(&a);
    uint64_t digest = gossip_digest(a.gossip, -1);
    size_t late = a.frame_count; /* the delta, and a digest */
    assert_true(late > 0);
    for (size_t i = 0; i < late; i++) assert_false(gossip_urgent(a.gossip, buf_bytes(&a.frames[i].bytes), now(NULL)));
    gossip_stats(a.gossip, &before);
    now_ms += 60000;
    step(&a);
    gossip_stats(a.gossip, &after);
    assert_int_equal(a.frame_count, 0);
    assert_int_equal(after.frames_stranger, before.frames_stranger + late);
    assert_int_equal(gossip_digest(a.gossip, -1), digest);
    stop(&a);
    stop(&b);
}

static bool is_connected(struct side *s, uint64_t node) {
    struct member_info info[4];
    size_t count = gossip_members(s->gossip, info, 4);
    for (size_t i = 0; i < count; i++)
        if (info[i].id.node == node) return info[i].connected;
    fail();
    return false;
}

static int count_links(const struct side *s) {
    int count = 0;
    for (int i = 0; i < GOSSIP_LINKS; i++) count += s->dialled[i];
    return count;
}

/* A node is lost, and another one starts at its address. No pull goes to the old node any more, and the new node does not dial itself. */
static void a_new_node_at_an_address_replaces_the_old_one(void **state) {
    struct side a, b, c;
    (void)state;
    start_both(&a, &b);
    write_to(&b, 0, "k");
    run(&a, &b, 3000);
    assert_true(is_connected(&a, 2));
    start(&c, &a, 3, "b", "a");
    a.other = &c;
    run(&a, &c, 3000);
    assert_false(is_connected(&a, 2));
    assert_true(is_connected(&a, 3));
    assert_false(is_connected(&c, 2));
    assert_int_equal(count_links(&a), 1);
    assert_int_equal(count_links(&c), 1);
    assert_true(are_equal(&a, &c));
    run(&a, &c, 20000); /* nor later */
    assert_int_equal(count_links(&a), 1);
    assert_int_equal(count_links(&c), 1);
    stop(&a);
    stop(&b);
    stop(&c);
}

/* A stranger repeats what was answered to an earlier process, which asked for less: it had what came by then. However many
 * messages the next one has sent before it asks. */
static void an_answer_to_an_earlier_process_is_no_answer(void **state) {
    struct side a, b, next;
    (void)state;
    for (int delay = 20; delay < 60; delay++) {
        start_both(&a, &b);
        run(&a, &b, 3000);
        write_to(&b, 1, "k");
        run(&a, &b, 400);
        cut = true;
        write_to(&b, 1, "l");
        run(&a, &b, 400);
        cut = false;
        overhears = true;
        assert_true(run_until_equal(&a, &b) < 5000);
        overhears = false;
        start(&next, &b, 1, "a", "b");
        b.other = &next;
        cut = true;
        run(&next, &b, 340 * delay);
        cut = false;
        int64_t began = now_ms;
        struct gossip_stats stats = {0};
        for (uint64_t asked = 0; now_ms - began < 10000; now_ms++) {
            step(&next);
            gossip_stats(next.gossip, &stats);
            if (stats.pulls_sent > asked) say_again(&next);
            asked = stats.pulls_sent;
            step(&b);
        }
        assert_true(stats.pulls_sent > 0);
        assert_true(has(&next, 1, "k"));
        assert_true(has(&b, 1, "k"));
        forget_overheard();
        stop(&next);
        stop(&a);
        stop(&b);
    }
}

/* gossip_urgent runs in a thread that must not hang up. So a member that would replace another at its address waits for gossip_step. */
static void a_delta_alone_does_not_claim_an_address(void **state) {
    struct side a, b, c;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    write_to(&b, 0, "k");
    step(&b);
    step(&a);
    start(&c, &a, 3, "b", "a");
    a.other = &c;
    run(&a, &c, 500);
    assert_true(is_connected(&a, 2));
    now_ms += 1000;
    write_to(&c, 1, "l");
    gossip_flush(c.gossip);
    assert_true(a.frame_count > 0);
    in_short_cut = true;
    for (size_t i = 0; i < a.frame_count; i++) assert_false(gossip_urgent(a.gossip, buf_bytes(&a.frames[i].bytes), now(NULL)));
    in_short_cut = false;
    step(&a);
    assert_false(is_connected(&a, 2));
    assert_true(has(&a, 1, "l"));
    write_to(&c, 1, "m");
    gossip_flush(c.gossip);
    in_short_cut = true;
    assert_true(gossip_urgent(a.gossip, buf_bytes(&a.frames[0].bytes), now(NULL)));
    in_short_cut = false;
    assert_true(has(&a, 1, "m"));
    stop(&a);
    stop(&b);
    stop(&c);
}

static void repeated_frames_do_not_keep_a_member_up(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    overhears = true;
    run(&a, &b, 2000);
    overhears = false;
    cut = true;
    for (int ms = 0; ms < 20000; ms++, now_ms++) {
        if (ms % 1000 == 0) say_again(&a);
        step(&a);
    }
    assert_int_equal(other_of(&a, 2).status, MEMBER_DOWN);
    forget_overheard();
    stop(&a);
    stop(&b);
}

/* Otherwise two halves of a cluster could declare each other gone, and both would start over. */
static void half_of_the_members_give_nobody_up(void **state) {
    struct side a, b, c;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    start(&c, &a, 3, "c", "a");
    now_ms += 2 * 86400000;
    cut = true;
    for (int ms = 0; ms < 5000; ms++, now_ms++) step(&a);
    cut = false;
    assert_int_equal(other_of(&a, 2).status, MEMBER_DOWN);
    a.other = &c;
    run(&a, &c, 5000);
    assert_int_equal(other_of(&a, 2).status, MEMBER_GONE);
    stop(&a);
    stop(&b);
    stop(&c);
}

static void a_member_is_down_before_it_is_gone(void **state) {
    struct side a, b;
    (void)state;
    gone_ms = 1000;
    start_both(&a, &b);
    gone_ms = 0;
    run(&a, &b, 3000);
    cut = true;
    for (int ms = 0; ms < 5000; ms++, now_ms++) step(&a);
    assert_int_equal(other_of(&a, 2).status, MEMBER_SUSPECT);
    for (int ms = 0; ms < 15000; ms++, now_ms++) step(&a);
    assert_int_equal(other_of(&a, 2).status, MEMBER_DOWN);
    stop(&a);
    stop(&b);
}

/* A host name may have several IP addresses, and one may be this node's. The name may lead to another node later. */
static void a_name_that_led_to_ourselves_is_tried_again(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    stop(&a);
    stop(&b);
    start(&a, &a, 1, "a", "name");
    start(&b, &a, 2, "b", "");
    run(&a, &b, 3000);
    assert_int_equal(count_links(&a), 0);
    a.other = &b;
    run(&a, &b, 30000);
    assert_true(is_connected(&a, 2));
    stop(&a);
    stop(&b);
}

/* The others may have forgotten resets that it has missed. */
static void a_gone_node_that_returns_with_old_data_starts_over(void **state) {
    (void)state;
    for (int brings = 0; brings < 2; brings++) {
        struct side a, b, next;
        start_both(&a, &b);
        run(&a, &b, 3000);
        cut = true;
        for (int ms = 0; ms < 20000; ms++, now_ms++) step(&a);
        cut = false;
        assert_int_equal(gossip_forget(a.gossip, 2), STATUS_OK);
        assert_int_equal(other_of(&a, 2).status, MEMBER_GONE);
        gossip_end_grace(a.gossip, 2, "");
        start(&next, &a, 2, "b", "a");
        a.other = &next;
        if (brings) gossip_recovered(next.gossip, (struct bytes){0});
        struct replica_id self = gossip_self(next.gossip);
        run(&a, &next, 10000);
        assert_int_equal(replica_id_compare(gossip_self(next.gossip), self) != 0, brings);
        assert_int_equal(other_of(&a, 2).status, MEMBER_UP);
        stop(&a);
        stop(&b);
        stop(&next);
    }
}

static void count(struct side *s, int64_t by) {
    shard_lock(s->shards[0]);
    shard_increase(s->shards[0], shard_ref(s->shards[0], bytes_str("n")), fixed_from_i64(by), now(NULL).wall_ms);
    shard_unlock(s->shards[0]);
    gossip_dirty(s->gossip, 0);
}

/* Node b counts on while it is cut off. Node a resets the counter, gives b up, and forgets the reset. A node that starts beside b has
 * its counter, and was never given up, since a has not heard of it. */
static void a_node_that_met_only_those_who_are_gone_undoes_no_reset(void **state) {
    (void)state;
    struct side a, b, late;
    struct gossip_stats stats;
    start_both(&a, &b);
    count(&b, 5);
    run(&a, &b, 3000);
    assert_true(has(&a, 0, "n"));
    start(&late, &b, 3, "late", "b");
    b.other = &late;
    count(&b, 3);
    run(&b, &late, 3000);
    assert_true(has(&late, 0, "n"));
    cut = true;
    delete_from(&a, 0, "n");
    for (int ms = 0; ms < 20000; ms++, now_ms++) step(&a);
    assert_int_equal(gossip_forget(a.gossip, 2), STATUS_OK);
    gossip_end_grace(a.gossip, 2, "");
    for (int ms = 0; ms < 3000; ms++, now_ms++) step(&a);
    assert_false(remembers(&a));
    cut = false;
    struct replica_id self = gossip_self(late.gossip);
    a.other = &late;
    late.other = &a;
    run(&a, &late, 10000);
    gossip_stats(a.gossip, &stats);
    assert_int_equal(stats.voids, 0);
    assert_int_equal(replica_id_compare(gossip_self(late.gossip), self), 0);
    assert_false(has(&a, 0, "n"));
    assert_false(has(&late, 0, "n"));
    assert_true(are_equal(&a, &late));
    stop(&a);
    stop(&b);
    stop(&late);
}

/* This also holds for a node that has met no member. A node that starts over writes as a new replica. */
static void the_next_process_knows_who_was_before_it(void **state) {
    (void)state;
    struct side a, b, next;
    start_both(&a, &b);
    cut = true;
    gossip_write_members(a.gossip, &a.table);
    for (int round = 0; round < 2; round++) {
        if (round) gossip_declared_gone(a.gossip, gossip_self(a.gossip));
        start(&next, &b, 1, "a", "b");
        struct replica_id before = gossip_previous_process(next.gossip);
        assert_int_equal(before.incarnation, 0);
        gossip_recovered(next.gossip, buf_bytes(&a.table));
        before = gossip_previous_process(next.gossip);
        assert_int_equal(replica_id_compare(before, gossip_self(a.gossip)), 0);
        stop(&next);
    }
    stop(&a);
    stop(&b);
}

static uint64_t pulls_of(struct side *s) {
    struct gossip_stats stats;
    gossip_stats(s->gossip, &stats);
    return stats.pulls_sent;
}

/* The number of pulls that may run is limited. Pulls from before the new start must not count. */
static void a_node_that_starts_over_can_pull_again(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    for (uint32_t i = 0; i < SHARDS; i++) write_to(&b, i, "k");
    run(&a, &b, 3000);
    latency_ms = 20;
    for (int round = 0; round < 40; round++) {
        gossip_declared_gone(a.gossip, gossip_self(a.gossip));
        uint64_t asked = pulls_of(&a);
        for (int64_t end = now_ms + 60000; pulls_of(&a) == asked && now_ms < end;) run(&a, &b, 1);
        assert_true(pulls_of(&a) > asked);
    }
    assert_true(run_until_equal(&a, &b) < 60000);
    assert_true(has(&a, 0, "k"));
    stop(&a);
    stop(&b);
}

/* Pulls that were answered must not count either. */
static void answered_pulls_make_room_for_others(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    for (int round = 0; round < 60; round++) {
        cut = true;
        write_to(&b, 1, "k");
        run(&a, &b, 10);
        cut = false;
        assert_true(run_until_equal(&a, &b) < 5000);
    }
    assert_true(pulls_of(&a) >= 60);
    stop(&a);
    stop(&b);
}

static void only_the_process_that_was_declared_gone_starts_over(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    write_to(&a, 0, "k");
    run(&a, &b, 3000);
    struct replica_id before = gossip_self(a.gossip);
    gossip_declared_gone(a.gossip, before);
    assert_true(run_until_equal(&a, &b) < 60000);
    struct replica_id self = gossip_self(a.gossip);
    gossip_declared_gone(a.gossip, before);
    assert_int_equal(replica_id_compare(gossip_self(a.gossip), self), 0);
    assert_true(has(&a, 0, "k"));
    stop(&a);
    stop(&b);
}

/* Its epoch follows from its clock, so the others take its record for an older one, until it has heard of the process before it. */
static void a_node_that_returns_with_a_slow_clock_replaces_its_record(void **state) {
    struct side a, b, next;
    (void)state;
    uint64_t rolled = dice;
    dice += 1000;
    clock_ahead_ms = 50000;
    start_both(&a, &b);
    clock_ahead_ms = 0;
    run(&a, &b, 3000);
    dice = rolled;
    start(&next, &b, 1, "a", "b");
    b.other = &next;
    dice += 2000;
    write_to(&next, 0, "k");
    run(&next, &b, 10000);
    assert_true(has(&b, 0, "k"));
    assert_int_equal(other_of(&b, 1).status, MEMBER_UP);
    assert_int_equal(other_of(&b, 1).id.incarnation, gossip_self(next.gossip).incarnation);
    stop(&a);
    stop(&b);
    stop(&next);
}

/* gossip_leave sends the last writes itself, since the process may end right after it. */
static void a_leaving_node_sends_its_writes_first(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    write_to(&a, 0, "k");
    gossip_leave(a.gossip, now(NULL));
    step(&b);
    assert_true(has(&b, 0, "k"));
    stop(&a);
    stop(&b);
}

/* This also holds for gossip_flush and gossip_urgent, which other threads call. */
static void a_paused_node_neither_sends_nor_receives(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    gossip_pause(a.gossip, true);
    uint64_t sent = a.sent;
    write_to(&a, 0, "k");
    gossip_flush(a.gossip);
    step(&a);
    assert_int_equal(a.sent, sent);
    write_to(&b, 1, "l");
    gossip_flush(b.gossip);
    assert_true(a.frame_count > 0);
    for (size_t i = 0; i < a.frame_count; i++) assert_false(gossip_urgent(a.gossip, buf_bytes(&a.frames[i].bytes), now(NULL)));
    step(&a);
    assert_false(has(&a, 1, "l"));
    gossip_pause(a.gossip, false);
    assert_true(run_until_equal(&a, &b) < 5000);
    assert_true(has(&a, 1, "l"));
    assert_true(has(&b, 0, "k"));
    stop(&a);
    stop(&b);
}

static void set_silently(struct side *s, uint32_t shard, const char *key) {
    shard_lock(s->shards[shard]);
    shard_set(s->shards[shard], shard_ref(s->shards[shard], bytes_str(key)), bytes_str("v"), false, now(NULL).wall_ms);
    shard_unlock(s->shards[shard]);
}

/* This holds even if gossip looked at the shard while the data was being loaded. */
static void data_from_the_disk_is_in_digests(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    set_silently(&a, 2, "k");
    gossip_recovered(a.gossip, (struct bytes){0});
    assert_true(run_until_equal(&a, &b) < 5000);
    assert_true(has(&b, 2, "k"));
    stop(&a);
    stop(&b);
}

/* An answer to a pull can contain writes that were not sent as deltas yet. */
static void before_send_precedes_an_answer(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    set_silently(&a, 2, "k");
    gossip_shard_changed(a.gossip, 2);
    assert_int_equal(a.tells, 0);
    for (int64_t end = now_ms + 5000; !has(&b, 2, "k") && now_ms < end;) run(&a, &b, 1);
    assert_true(has(&b, 2, "k"));
    assert_true(a.tells > 0);
    stop(&a);
    stop(&b);
}

static void lose_frames_to(struct side *s) {
    while (s->frame_count) buf_fini(&s->frames[--s->frame_count].bytes);
}

/* Node b makes a write that a cannot get, and then applies one of a. Its digests tell a so, but do not count yet. */
static void a_digest_counts_when_the_writes_before_it_are_here(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    set_silently(&b, 0, "missing");
    write_to(&a, 0, "k");
    while (!has(&b, 0, "k")) run(&a, &b, 1);
    gossip_shard_changed(b.gossip, 0);
    for (int ms = 0; ms < 5000; ms++, now_ms++) {
        lose_frames_to(&b);
        step(&b);
        step(&a);
    }
    assert_false(has(&a, 0, "missing"));
    assert_true(remembers(&a));
    run(&a, &b, 5000);
    assert_true(has(&a, 0, "missing"));
    assert_false(remembers(&a));
    stop(&a);
    stop(&b);
}

static struct gossip_mark mark_of(struct side *s, uint32_t shard) {
    shard_lock(s->shards[shard]);
    struct gossip_mark mark = {shard, shard_own(s->shards[shard]), gossip_self(s->gossip).incarnation};
    shard_unlock(s->shards[shard]);
    return mark;
}

/* Restarts `s`, which is node 1, from a saved table that names `other`. */
static void recover_beside(struct side *s, struct side *other) {
    struct side before;
    struct buf of_other = {0}, saved = {0};
    start(&before, other, 1, "a", "");
    gossip_write_members(other->gossip, &of_other);
    gossip_add_members(before.gossip, buf_bytes(&of_other));
    gossip_write_members(before.gossip, &saved);
    stop(&before);
    gossip_recovered(s->gossip, buf_bytes(&saved));
    buf_fini(&of_other);
    buf_fini(&saved);
}

/* The answer takes one round trip, and does not wait for the next heartbeat. Members that have left, or never sent anything, are not
 * counted. */
static void peers_acknowledge_writes_when_asked(void **state) {
    struct side a, b, next;
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    for (uint32_t i = SHARDS; i > 0; i--) { /* told of the first unasked, it waits before it tells again */
        write_to(&a, i - 1, "k");
        assert_true(run_until_equal(&a, &b) < 10);
        run(&a, &b, 5);
    }
    struct gossip_mark mark = mark_of(&a, 0);
    gossip_request_acks(a.gossip);
    run(&a, &b, 5);
    assert_int_equal(gossip_count_acked(a.gossip, &mark, 1, false), 1);
    struct gossip_mark lost = mark; /* a write that this node made, and lost when it started over */
    lost.incarnation--;
    assert_int_equal(gossip_count_acked(a.gossip, &lost, 1, false), 0);
    gossip_leave(b.gossip, now(NULL));
    step(&a);
    assert_int_equal(gossip_count_acked(a.gossip, &mark, 1, false), 0);
    assert_int_equal(gossip_count_acked(a.gossip, NULL, 0, false), 0);
    start(&next, &a, 1, "a", "");
    cut = true;
    gossip_write_members(a.gossip, &a.table);
    stop(&b);
    start(&b, &a, 4, "d", "");
    recover_beside(&next, &b);
    step(&next);
    assert_int_equal(other_of(&next, 4).status, MEMBER_UP);
    assert_int_equal(gossip_count_acked(next.gossip, NULL, 0, false), 0);
    stop(&a);
    stop(&b);
    stop(&next);
}

static void the_time_of_a_load_is_no_silence_of_the_members(void **state) {
    (void)state;
    struct side a, b;
    start(&a, &b, 1, "a", "");
    start(&b, &a, 2, "b", "");
    cut = true;
    recover_beside(&a, &b);
    now_ms += 30000;
    step(&a);
    assert_int_equal(other_of(&a, 2).status, MEMBER_UP);
    assert_false(gossip_has_joined(a.gossip));
    stop(&a);
    stop(&b);
}

/* Applies one write of each of many processes that have ended. */
static void hear_of_starts(struct side *s, uint64_t starts) {
    for (uint64_t i = 0; i < starts * SHARDS; i++) {
        uint32_t index;
        struct wire_writer w;
        struct wire_reader r;
        struct buf message = {0};
        assert_int_equal(replicas_intern(s->replicas, (struct replica_id){100, i / SHARDS + 1}, &index), STATUS_OK);
        wire_init(&w, s->replicas);
        wire_dot(&w, dot_make(index, 1));
        for (int k = 0; k < 3; k++) wire_u64(&w, 0); /* from the first on; no clock; nothing that is still there */
        wire_finish(&w, &message);
        wire_fini(&w);
        assert_int_equal(wire_open(&r, buf_bytes(&message), s->replicas), STATUS_OK);
        shard_lock(s->shards[i % SHARDS]);
        assert_int_equal(shard_read_delta(s->shards[i % SHARDS], &r, now(NULL).wall_ms), STATUS_OK);
        shard_unlock(s->shards[i % SHARDS]);
        wire_close(&r);
        buf_fini(&message);
    }
    for (uint32_t i = 0; i < SHARDS; i++) gossip_shard_changed(s->gossip, i);
}

static uint64_t bytes_of_both(struct side *a, struct side *b) {
    struct gossip_stats ours, theirs;
    gossip_stats(a->gossip, &ours);
    gossip_stats(b->gossip, &theirs);
    return ours.bytes_sent + theirs.bytes_sent;
}

/* Counters that have not changed are not repeated, however many processes there were. If a digest is lost, its counters are sent again
 * when checksums differ for long. */
static void digests_say_what_is_new(void **state) {
    (void)state;
    static struct side a, b;
    start_both(&a, &b);
    run(&a, &b, 500);
    hear_of_starts(&a, 10000);
    put(&a, 0, "first", bytes_str("v"));
    assert_true(run_until_equal(&a, &b) < 10000);
    run(&a, &b, 30000);
    assert_false(remembers(&a));
    assert_false(remembers(&b));
    uint64_t before = bytes_of_both(&a, &b);
    for (uint32_t i = 0; i < 100; i++) {
        put(&a, i % SHARDS, "k", bytes_str("v"));
        run(&a, &b, 20);
    }
    assert_true(bytes_of_both(&a, &b) - before < 100000);
    cut = true;
    put(&a, 1, "k", bytes_str("lost"));
    run(&a, &b, 300);
    cut = false;
    assert_true(run_until_equal(&a, &b) < 5000);
    run(&a, &b, 3000);
    assert_false(remembers(&a));
    stop(&a);
    stop(&b);
}

static int64_t turn(struct side *s, uint64_t self, uint64_t key, uint64_t writer) { return gossip_turn_us(s->gossip, key, self, writer, now(NULL).mono_us); }
static void await_key(struct side *s, uint64_t key, bool waits) { gossip_await(s->gossip, key, waits, now(NULL).mono_us); }

/* Nodes 1 and 2. Node 3 does not wait for anything. */
static void an_item_wakes_the_clients_of_one_node_first(void **state) {
    (void)state;
    struct side a, b;
    start_both(&a, &b);
    run(&a, &b, 2000);
    uint64_t first[2] = {0};
    for (uint64_t key = 10; key < 60; key++) await_key(&a, key, true), await_key(&b, key, true);
    await_key(&a, 5, true);
    run(&a, &b, 200);
    for (uint64_t key = 10; key < 60; key++) {
        int64_t turns[2] = {turn(&a, 1, key, 3), turn(&b, 2, key, 3)};
        assert_true(!turns[0] != !turns[1]);
        first[!turns[0]]++;
        assert_int_equal(turn(&a, 1, key, 1), 0);
        assert_true(turn(&b, 2, key, 1) > 0);
        assert_true(turn(&a, 1, key, 2) > 0);
    }
    assert_in_range(first[0], 10, 40);
    assert_int_equal(turn(&a, 1, 5, 2), 0);
    assert_true(turn(&b, 2, 5, 1) > 0);
    await_key(&a, 5, false); /* it is served, and may soon wait again */
    run(&a, &b, 500);
    assert_true(turn(&b, 2, 5, 1) > 0);
    run(&a, &b, 2500);
    assert_int_equal(turn(&b, 2, 5, 1), 0);
    assert_true(turn(&b, 2, 10, 1) > 0);
    cut = true; /* a node that says nothing for long does not wait any more */
    run(&a, &b, 20000);
    assert_int_equal(turn(&b, 2, 10, 1), 0);
    stop(&a);
    stop(&b);
}

/* What nodes tell of awaited keys is bounded: one message in 100 ms, and some keys. */
static void clients_that_wait_for_many_keys_cost_little(void **state) {
    (void)state;
    struct side a, b;
    start_both(&a, &b);
    run(&a, &b, 5000);
    uint64_t before = a.sent;
    for (uint64_t i = 0; i < 10000; i++) {
        await_key(&a, 1000 + i * 7919 % 10007, true);
        if (i >= 100) await_key(&a, 1000 + (i - 100) * 7919 % 10007, false);
        if (i % 10 == 0) run(&a, &b, 1);
    }
    assert_in_range(a.sent - before, 5, 40);
    stop(&a);
    stop(&b);
}

static enum status post(struct side *s, bool sharded, struct bytes text) {
    return gossip_post(s->gossip, &(struct post){sharded, bytes_str("c"), text});
}

static void has_posts(struct side *s, const char *want) {
    buf_put_byte(&s->posts, 0);
    assert_string_equal((char *)s->posts.data, want);
    s->posts.len = 0;
}

static void messages_of_clients_arrive_once(void **state) {
    (void)state;
    static struct side a, b;
    start_both(&a, &b);
    run(&a, &b, 3000);
    overhears = true;
    assert_int_equal(post(&a, false, bytes_str("1")), STATUS_OK);
    assert_int_equal(post(&a, true, bytes_str("")), STATUS_OK);
    run(&a, &b, 10);
    assert_int_equal(post(&a, false, bytes_str("3")), STATUS_OK);
    run(&a, &b, 10);
    overhears = false;
    has_posts(&b, "c:1 sc: c:3 ");
    say_again(&b);
    has_posts(&b, "");
    has_posts(&a, "");
    forget_overheard();
    stop(&a);
    stop(&b);
}

static void mark_and_post(struct side *s, const char *text) {
    assert_true(gossip_post_marks(s->gossip, bytes_of("\1", 1)));
    assert_int_equal(post(s, false, bytes_str(text)), STATUS_OK);
}

static void a_message_after_a_write_takes_one_trip(void **state) {
    (void)state;
    static struct side a, b;
    start_both(&a, &b);
    run(&a, &b, 3000);
    latency_ms = 50;
    write_to(&a, 1, "k");
    mark_and_post(&a, "1");
    run(&a, &b, 60);
    has_posts(&b, "c:1 ");
    stop(&a);
    stop(&b);
}

static void a_message_waits_for_a_lost_write_unless_its_node_is_unreachable(void **state) {
    (void)state;
    enum { DELTA, MARKS, NODE };
    static struct side a, b;
    for (int lost = DELTA; lost <= NODE; lost++) {
        struct gossip_stats stats;
        start_both(&a, &b);
        run(&a, &b, 3000);
        latency_ms = 20;
        cut = true;
        write_to(&a, 1, "k");
        if (lost == MARKS) mark_and_post(&a, "lost");
        run(&a, &b, 30);
        cut = false;
        if (lost == MARKS) assert_int_equal(post(&a, false, bytes_str("1")), STATUS_OK);
        else mark_and_post(&a, "1");
        for (int ms = 0; ms < 5000 && !b.posts.len; ms++) {
            cut = lost == NODE && ms > 30;
            run(&a, &b, 1);
        }
        has_posts(&b, lost == MARKS ? "c:lost c:1 " : "c:1 ");
        gossip_stats(b.gossip, &stats);
        assert_int_equal(has(&b, 1, "k"), lost != NODE);
        assert_int_equal(stats.posts_timeouts, lost == NODE);
        stop(&a);
        stop(&b);
    }
}

static void messages_of_clients_keep_their_order(void **state) {
    (void)state;
    static struct side a, b;
    start_both(&a, &b);
    run(&a, &b, 3000);
    jitter_ms = 10;
    for (int i = 1; i <= 200; i++) {
        char text[8];
        snprintf(text, sizeof text, "%d", i);
        assert_int_equal(post(&a, false, bytes_str(text)), STATUS_OK);
        run(&a, &b, 3);
    }
    run(&a, &b, 2000);
    int last = 0, count = 0;
    buf_put_byte(&b.posts, 0);
    for (char *at = (char *)b.posts.data; (at = strstr(at, "c:")); count++) {
        int number = atoi(at += 2);
        assert_true(number > last);
        last = number;
    }
    assert_int_equal(count, 200);
    stop(&a);
    stop(&b);
}

static void messages_of_clients_take_little_memory(void **state) {
    (void)state;
    static struct side a, b;
    start_both(&a, &b);
    run(&a, &b, 3000);
    struct buf text = {0};
    buf_reserve(&text, GOSSIP_POST_BYTES_MAX);
    memset(text.data, 'x', text.len = GOSSIP_POST_BYTES_MAX);
    assert_int_equal(post(&a, false, buf_bytes(&text)), STATUS_ERR_TOO_LARGE);
    text.len--; /* the channel has a byte, too */
    for (int i = 0; i < 3; i++) assert_int_equal(post(&a, false, buf_bytes(&text)), STATUS_OK);
    assert_int_equal(post(&a, false, buf_bytes(&text)), STATUS_ERR_BUSY);
    run(&a, &b, 3000);
    has_posts(&b, "c: c: c: ");
    assert_int_equal(post(&a, false, buf_bytes(&text)), STATUS_OK);
    buf_fini(&text);
    stop(&a);
    stop(&b);
}

static struct census *ask(struct side *s, bool sharded) {
    struct census *census;
    assert_int_equal(gossip_census(s->gossip, sharded, (struct bytes[]){bytes_str("c"), bytes_str("")}, 2, &census), STATUS_OK);
    return census;
}

static void hears_count(struct side *s, struct census *census, uint64_t want, bool ended) {
    uint64_t counts[2];
    assert_int_equal(gossip_census_ended(s->gossip, census, counts), ended);
    assert_int_equal(counts[0], want);
    assert_int_equal(counts[1], 0);
    gossip_census_free(s->gossip, census);
}

static void subscribers_of_all_nodes_are_counted(void **state) {
    (void)state;
    static struct side a, b;
    start_both(&a, &b);
    hears_count(&a, ask(&a, false), 0, true); /* nobody is there yet */
    run(&a, &b, 3000);
    b.subscribers = 3;
    overhears = true;
    struct census *channels = ask(&a, false), *shard_channels = ask(&a, true);
    int before = a.acks;
    run(&a, &b, 10);
    overhears = false;
    assert_true(a.acks >= before + 2);
    hears_count(&a, channels, 3, true);
    hears_count(&a, shard_channels, 4, true);

    cut = true;
    struct census *again = ask(&a, false);
    run(&a, &b, 10);
    say_again(&a); /* answers to earlier questions */
    run(&a, &b, 10);
    hears_count(&a, again, 0, false);
    forget_overheard();
    stop(&a);
    stop(&b);
}

static struct gossip_token token_of(struct side *s) {
    struct gossip_token token;
    assert_int_equal(gossip_token(s->gossip, now(NULL).mono_us, &token), STATUS_OK);
    return token;
}

/* Returns after how many ms the other side has what the token stands for. */
static int64_t run_until_reached(struct side *s, struct side *by, const struct gossip_token *token) {
    int64_t began = now_ms;
    while (!gossip_reaches(by->gossip, token, (now_ms + 1000) * 1000) && now_ms < began + 10000) run(s, by, 1);
    return now_ms - began;
}

static void a_token_is_reached_when_its_writes_are_here(void **state) {
    (void)state;
    struct side a, b;
    start_both(&a, &b);
    latency_ms = 5;
    jitter_ms = 20;
    run(&a, &b, 3000);
    for (int i = 0; i < 50; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%d", i);
        write_to(&a, (uint32_t)i % SHARDS, key);
        struct gossip_token token = token_of(&a);
        assert_true(gossip_reaches(a.gossip, &token, 0));
        assert_false(gossip_reaches(b.gossip, &token, 0));
        assert_true(run_until_reached(&a, &b, &token) < 200);
        assert_true(has(&b, (uint32_t)i % SHARDS, key));
        assert_true(gossip_reaches(b.gossip, &token, 0));
    }
    stop(&a);
    stop(&b);
}

/* A node does not send a large value at once that has just changed, so its digests say nothing of it either, unless a member asks. */
static void a_token_covers_writes_that_are_held_back(void **state) {
    (void)state;
    struct side a, b;
    struct buf large = {0};
    start_both(&a, &b);
    run(&a, &b, 3000);
    buf_reserve(&large, 3 << 20);
    memset(large.data, 'x', large.len = 3 << 20);
    put(&a, 0, "k", buf_bytes(&large));
    run(&a, &b, 100);
    put(&a, 0, "new", bytes_str("v"));
    struct gossip_token token = token_of(&a);
    run(&a, &b, 20);
    assert_false(has(&b, 0, "new"));
    assert_false(gossip_reaches(b.gossip, &token, 0));
    assert_true(run_until_reached(&a, &b, &token) < 1000);
    assert_true(has(&b, 0, "new"));
    buf_fini(&large);
    stop(&a);
    stop(&b);
}

static void lost_questions_about_tokens_are_asked_again(void **state) {
    (void)state;
    struct side a, b;
    start_both(&a, &b);
    run(&a, &b, 3000);
    cut = true;
    write_to(&a, 0, "k");
    struct gossip_token token = token_of(&a);
    assert_false(gossip_reaches(b.gossip, &token, (now_ms + 1000) * 1000));
    run(&a, &b, 10);
    cut = false;
    run(&a, &b, 300); /* it has not been called again */
    assert_true(gossip_reaches(b.gossip, &token, 0));
    assert_true(has(&b, 0, "k"));
    stop(&a);
    stop(&b);
}

static void a_node_that_starts_over_has_reached_nothing(void **state) {
    (void)state;
    struct side a, b;
    start_both(&a, &b);
    write_to(&a, 0, "k");
    int64_t since_us = now(NULL).mono_us;
    struct gossip_token token = token_of(&a), own;
    run(&a, &b, 3000);
    assert_true(gossip_reaches(b.gossip, &token, 0));
    cut = true;
    gossip_declared_gone(b.gossip, gossip_self(b.gossip));
    assert_false(has(&b, 0, "k"));
    assert_false(gossip_reaches(b.gossip, &token, 0));
    assert_int_equal(gossip_token(b.gossip, since_us, &own), STATUS_ERR_STALE);
    now_ms++;
    assert_int_equal(gossip_token(b.gossip, now(NULL).mono_us, &own), STATUS_OK);
    cut = false;
    assert_true(run_until_reached(&a, &b, &token) < 10000);
    assert_true(has(&b, 0, "k"));
    stop(&a);
    stop(&b);
}

static void nobody_is_asked_for_endless_names(void **state) {
    (void)state;
    static struct side a, b;
    struct census *census;
    struct buf name = {0};
    start_both(&a, &b);
    buf_reserve(&name, 1 << 20);
    memset(name.data, 'x', name.len = 1 << 20);
    assert_int_equal(gossip_census(a.gossip, false, (struct bytes[]){buf_bytes(&name)}, 1, &census), STATUS_ERR_TOO_LARGE);
    buf_fini(&name);
    stop(&a);
    stop(&b);
}

/* A node that evicts tells the others its maxmemory, and they answer. Here answers are on their way when it evicts no more. */
static void nodes_whose_limits_were_lifted_fall_silent(void **state) {
    struct side a, b;
    (void)state;
    start_both(&a, &b);
    latency_ms = 1000;
    run(&a, &b, 9000);
    uint64_t sent = a.sent + b.sent;
    run(&a, &b, 9000);
    uint64_t without = a.sent + b.sent - sent;
    gossip_evicts(a.gossip, 1000);
    gossip_evicts(b.gossip, 1000);
    gossip_evicts(b.gossip, 0);
    run(&a, &b, 9000);
    gossip_evicts(a.gossip, 0);
    run(&a, &b, 3000);
    sent = a.sent + b.sent;
    run(&a, &b, 9000);
    assert_true(a.sent + b.sent - sent <= without + 2);
    stop(&a);
    stop(&b);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(resets_are_remembered_for_a_member_whose_disk_fails), cmocka_unit_test(old_digests_do_not_make_a_member_durable),
        cmocka_unit_test(resets_are_remembered_while_writes_of_a_member_that_left_may_turn_up),
        cmocka_unit_test(resets_are_remembered_for_unidentified_nodes), cmocka_unit_test(the_stream_of_an_unidentified_node_stays_open),
        cmocka_unit_test(before_send_precedes_a_delta),
        cmocka_unit_test(a_member_known_from_the_store_is_found), cmocka_unit_test(an_unidentified_node_is_declared_gone_in_time),
        cmocka_unit_test(writes_lost_in_a_short_cut_are_found_within_two_heartbeats),
        cmocka_unit_test(peers_that_are_far_away_agree),
        cmocka_unit_test(a_large_value_that_changes_often_is_not_sent_each_time),
        cmocka_unit_test(a_leaving_node_does_not_hold_large_values_back),
        cmocka_unit_test(parts_of_a_message_may_overtake_each_other),
        cmocka_unit_test(large_messages_come_one_after_the_other),
        cmocka_unit_test(a_shard_larger_than_a_message_comes_in_pieces),
        cmocka_unit_test(an_incomplete_message_does_not_block_others),
        cmocka_unit_test(one_of_two_messages_arrives_without_room_for_both),
        cmocka_unit_test(late_writes_of_a_member_that_left_are_dropped),
        cmocka_unit_test(a_new_node_at_an_address_replaces_the_old_one),
        cmocka_unit_test(a_delta_alone_does_not_claim_an_address),
        cmocka_unit_test(a_sleeping_gossip_thread_is_woken),
        cmocka_unit_test(half_of_the_members_give_nobody_up),
        cmocka_unit_test(a_member_is_down_before_it_is_gone),
        cmocka_unit_test(repeated_frames_do_not_keep_a_member_up),
        cmocka_unit_test(a_name_that_led_to_ourselves_is_tried_again),
        cmocka_unit_test(an_answer_to_an_earlier_process_is_no_answer),
        cmocka_unit_test(the_next_process_knows_who_was_before_it),
        cmocka_unit_test(a_gone_node_that_returns_with_old_data_starts_over),
        cmocka_unit_test(resets_are_remembered_until_they_are_stored),
        cmocka_unit_test(a_node_that_met_only_those_who_are_gone_undoes_no_reset),
        cmocka_unit_test(a_node_that_starts_over_can_pull_again),
        cmocka_unit_test(answered_pulls_make_room_for_others),
        cmocka_unit_test(only_the_process_that_was_declared_gone_starts_over),
        cmocka_unit_test(a_node_that_returns_with_a_slow_clock_replaces_its_record),
        cmocka_unit_test(a_leaving_node_sends_its_writes_first),
        cmocka_unit_test(a_paused_node_neither_sends_nor_receives),
        cmocka_unit_test(data_from_the_disk_is_in_digests),
        cmocka_unit_test(before_send_precedes_an_answer),
        cmocka_unit_test(a_digest_counts_when_the_writes_before_it_are_here),
        cmocka_unit_test(peers_acknowledge_writes_when_asked),

        cmocka_unit_test(digests_say_what_is_new),
        cmocka_unit_test(an_item_wakes_the_clients_of_one_node_first),
        cmocka_unit_test(clients_that_wait_for_many_keys_cost_little),
        cmocka_unit_test(messages_of_clients_arrive_once),
        cmocka_unit_test(a_message_after_a_write_takes_one_trip),
        cmocka_unit_test(a_message_waits_for_a_lost_write_unless_its_node_is_unreachable),
        cmocka_unit_test(messages_of_clients_keep_their_order),
        cmocka_unit_test(messages_of_clients_take_little_memory),
        cmocka_unit_test(subscribers_of_all_nodes_are_counted),
        cmocka_unit_test(nobody_is_asked_for_endless_names),
        cmocka_unit_test(nodes_whose_limits_were_lifted_fall_silent),
        cmocka_unit_test(a_token_is_reached_when_its_writes_are_here),
        cmocka_unit_test(a_token_covers_writes_that_are_held_back),
        cmocka_unit_test(lost_questions_about_tokens_are_asked_again),
        cmocka_unit_test(a_node_that_starts_over_has_reached_nothing),
        cmocka_unit_test(the_time_of_a_load_is_no_silence_of_the_members),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
