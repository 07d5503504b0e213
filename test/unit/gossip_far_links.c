/* Real nodes in two regions, on a link with delay, a rate and an endless queue. Nodes with even numbers are in the west, and write. */
#define SIDES 6
#define STEP_MS 2
#include "test/unit/gossip_sides.h"

#include "gossip/fetch/far_values.h"
#include "test/unit/texts.h"

#define SHARDS 16U
#define DELAY_MS 75
#define PAGE 20000
#define SESSION 300
#define BUSY_PERIOD_MS 400
#define WEST (&sides[0])
#define EAST (&sides[1])

struct flying {
    struct flying *next;
    int64_t at_us;
    struct side *to;
    struct buf frame;
};

static struct way_there {
    struct flying *first, *last;
    int64_t free_us, delay_ms, bytes, longest_queue_us;
    bool loses;
} ways[2]; /* from the west, and from the east */
static int64_t bytes_a_second, heartbeat_ms, delay_ms = DELAY_MS;
static int64_t busy_ms; /* of every BUSY_PERIOD_MS, the east reads no frames for so long */
static struct shard *shards[SIDES][SHARDS];
static struct mem_total totals[SIDES];
static struct buf posts;
static struct rng rng;

static enum status send_far(void *self, int link, struct bytes frame) {
    struct side *s = self, *to = &sides[s->target[link]];
    struct way_there *way = &ways[(s - sides) % 2];
    if ((s - to) % 2 == 0) return send_frame(self, link, frame);
    if (way->loses || !reaches(s, to)) return STATUS_OK;
    if (way->free_us < now_ms * MS) way->free_us = now_ms * MS;
    if (way->free_us - now_ms * MS > way->longest_queue_us) way->longest_queue_us = way->free_us - now_ms * MS;
    way->free_us += (int64_t)frame.len * 1000000 / bytes_a_second;
    way->bytes += (int64_t)frame.len;
    struct flying *f = mem_alloc(sizeof *f);
    *f = (struct flying){.at_us = way->free_us + way->delay_ms * MS, .to = to};
    buf_put_bytes(&f->frame, frame);
    *(way->first ? &way->last->next : &way->first) = f;
    way->last = f;
    return STATUS_OK;
}

static void land(int64_t until_us) {
    for (struct way_there *way = ways; way < ways + 2; way++)
        for (struct flying *f; (f = way->first) && f->at_us <= until_us;) {
            if (way == ways && now_ms % BUSY_PERIOD_MS < busy_ms) break;
            struct gossip_event event = {
                .kind = GOSSIP_FRAME, .frame = buf_bytes(&f->frame), .waited_us = busy_ms ? until_us - f->at_us : 0};
            way->first = f->next;
            if (f->to->gossip) tell(f->to, event);
            buf_fini(&f->frame);
            mem_free(f);
        }
}

static void pass(int64_t ms) {
    for (int64_t end = now_ms + ms; now_ms < end; run(STEP_MS)) land(now_ms * MS);
}

#define assert_within(ms, condition)                                                                                                       \
    do {                                                                                                                                   \
        int64_t began_ms = now_ms;                                                                                                         \
        while (!(condition) && now_ms < began_ms + 60000) pass(STEP_MS);                                                                   \
        assert_in_range(now_ms - began_ms, 0, ms);                                                                                         \
    } while (0)

static void on_posted(void *self, const struct post *post) {
    if (self == EAST) buf_put_bytes(&posts, post->channel);
}

static void equip(struct gossip_config *config) {
    ptrdiff_t at = (struct side *)config->arg - sides;
    struct shard_config shard = {.replicas = config->replicas, .self = config->self_index, .log_bytes_max = 1 << 20, .total = &totals[at]};
    for (uint32_t s = 0; s < SHARDS; s++) shards[at][s] = shard_new(s, &shard);
    config->shards = shards[at];
    config->shard_count = SHARDS;
    config->memory = &totals[at];
    config->transport.send = send_far;
    config->posted = on_posted;
    if (heartbeat_ms) config->heartbeat_ms = heartbeat_ms;
}

static void begin(int nodes, int64_t mbit) {
    now_ms = 1000;
    bytes_a_second = mbit * 125000;
    ways[0] = ways[1] = (struct way_there){.delay_ms = delay_ms};
    adjust = equip;
    rng_seed(&rng, 1);
    for (int i = 0; i < nodes; i++) start_in(i, (uint64_t)i + 1, i % 2 ? "east" : "west");
    pass(12000);
    ways[0].bytes = ways[0].longest_queue_us = 0;
}

static int end(void **state) {
    for (int i = 0; i < SIDES && sides[i].gossip; i++) {
        struct replicas *replicas = sides[i].replicas;
        sides[i].replicas = replicas_new(); /* the shards outlive gossip, and the replicas outlive them */
        kill_side(&sides[i]);
        for (uint32_t s = 0; s < SHARDS; s++) shard_free(shards[i][s]);
        replicas_free(replicas);
    }
    busy_ms = 0;
    delay_ms = DELAY_MS;
    land(INT64_MAX);
    buf_fini(&posts);
    heartbeat_ms = 0;
    return (void)state, 0;
}

/* ---------------------------------------------------- keys, which have numbers */

static struct bytes noise(size_t len) {
    static uint64_t words[(6 << 20) / 8];
    for (size_t i = 0; i <= len / 8; i++) words[i] = rng_next(&rng);
    return bytes_of(words, len);
}

static struct shard *shard_of(struct side *s, uint32_t key) { return shards[s - sides][key % SHARDS]; }
static struct key_ref ref_of(uint32_t key) { return shard_ref(shards[0][0], bytes_str(text_of("key:%u", key))); }

#define write(s, function, key, ...)                                                                                                       \
    do {                                                                                                                                   \
        shard_lock(shard_of(s, key));                                                                                                      \
        function(shard_of(s, key), ref_of(key), __VA_ARGS__, now(NULL).wall_ms);                                                           \
        shard_unlock(shard_of(s, key));                                                                                                    \
        gossip_dirty((s)->gossip, (key) % SHARDS);                                                                                         \
        (s)->due_us = 0;                                                                                                                   \
    } while (0)

static void set(uint32_t key, size_t len) { write(WEST, shard_set, key, noise(len), false); }

static void set_pages(uint32_t first, uint32_t count) {
    for (uint32_t key = first; key < first + count; key++) set(key, PAGE);
}

static bool holds(struct side *s, uint32_t key) {
    struct shard *shard = shard_of(s, key);
    shard_lock(shard);
    bool found = !shard_has_ghosts(shard, ref_of(key).hash) && shard_find(shard, ref_of(key), now(NULL).wall_ms);
    shard_unlock(shard);
    return found;
}

static bool client_gets(struct side *s, uint32_t key) {
    if (holds(s, key)) return true;
    gossip_fetch(s->gossip, key % SHARDS, ref_of(key).hash, now_ms * MS);
    s->due_us = 0;
    return false;
}

static bool all_have_all(void) {
    for (int i = 0; i < SIDES; i++)
        if (sides[i].gossip && (totals[i].ghosts || gossip_digest(sides[i].gossip, -1) != gossip_digest(WEST->gossip, -1))) return false;
    return true;
}

static int64_t link_ms(int64_t bytes) { return bytes * 1000 / bytes_a_second; }
#define assert_crossed_once(count) assert_in_range(ways[0].bytes, (count), (count) + (count) / 12)

/* ------------------------------------------------------------------- cases */

static void a_page_takes_one_trip_on_an_idle_link(void **state) {
    (void)state, begin(2, 5);
    set(1, PAGE);
    assert_within(DELAY_MS + link_ms(PAGE) + 20, holds(EAST, 1));
    assert_int_equal(EAST->gossip->stats.fetches_sent, 0);
}

/* For one second, with 20 sessions in each step. */
static uint64_t bundles_of_a_busy_writer(void **state, int64_t mbit) {
    begin(2, mbit);
    for (uint32_t key = 0; key < 20 * 1000 / STEP_MS; key++) {
        set(key, SESSION);
        if (key % 20 == 19) pass(STEP_MS);
    }
    uint64_t bundles = WEST->gossip->stats.bundles_sent;
    assert_within(20000, all_have_all());
    end(state);
    return bundles;
}

static void bundles_are_short_unless_the_link_needs_compression(void **state) {
    assert_in_range(bundles_of_a_busy_writer(state, 1000), 200, 501); /* the timer alone sends 100 */
    assert_in_range(bundles_of_a_busy_writer(state, 10), 1, 150);     /* it takes a round trip to see that the link is full */
}

static void values_fill_a_link_of_any_rate_and_leave_its_queue_short(void **state) {
    for (int64_t mbit = 2; mbit <= 50; mbit *= 5) {
        begin(2, mbit);
        uint32_t pages = (uint32_t)(6 * bytes_a_second / PAGE);
        set_pages(0, pages);
        assert_within(8000, all_have_all());
        assert_crossed_once((int64_t)pages * PAGE);
        assert_in_range(ways[0].longest_queue_us, 0, 180 * MS);
        end(state);
    }
}

/* Writes 6 MB/s of text with so many different letters, and returns its bytes. */
static int64_t load_sessions(int64_t ms, unsigned letters) {
    static uint32_t key;
    int64_t bytes = 0;
    for (int64_t end_ms = now_ms + ms; now_ms < end_ms; pass(STEP_MS))
        for (int i = 0; i < 20 * STEP_MS; i++, key++, bytes += SESSION) {
            uint8_t text[SESSION];
            memcpy(text, noise(SESSION).data, SESSION);
            for (size_t at = 0; at < SESSION; at++) text[at] &= (uint8_t)(letters - 1);
            write(WEST, shard_set, key, bytes_of(text, SESSION), false);
        }
    return bytes;
}

static void a_busy_region_behind_a_fast_link_gets_sessions_with_their_values(void **state) {
    delay_ms = 0;
    (void)state, begin(2, 1000);
    load_sessions(100, 256);
    busy_ms = BUSY_PERIOD_MS * 3 / 4;
    load_sessions(1500, 256);
    assert_within(BUSY_PERIOD_MS, all_have_all());
    assert_int_equal(EAST->gossip->stats.fetches_sent, 0);
    assert_int_equal(EAST->gossip->stats.pulls_sent, 0);
}

static void a_burst_is_compressed_if_the_link_is_the_limit_or_that_saves_much(void **state) {
    const struct {
        unsigned mbit, letters, percent_least, percent_most;
    } cases[] = {{1000, 16, 90, 115}, {1000, 2, 0, 35}, {40, 16, 0, 70}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        delay_ms = 20;
        begin(2, cases[i].mbit);
        load_sessions(1500, cases[i].letters);
        assert_within(1000, all_have_all());
        ways[0].bytes = 0;
        int64_t bytes = load_sessions(500, cases[i].letters);
        assert_within(100, all_have_all());
        assert_in_range(100 * ways[0].bytes, bytes * cases[i].percent_least, bytes * cases[i].percent_most);
        end(state);
    }
}

static void two_senders_share_a_link_without_lengthening_its_queue(void **state) {
    (void)state, begin(3, 2);
    for (uint32_t key = 0; key < 900; key++) write(&sides[key % 2 ? 2 : 0], shard_set, key, noise(PAGE), false);
    pass(5000);
    ways[0].longest_queue_us = 0;
    assert_within(link_ms(900L * PAGE) * 11 / 10, all_have_all());
    assert_in_range(ways[0].longest_queue_us, 0, 150 * MS);
}

static void regions_that_both_send_keep_both_queues_short(void **state) {
    (void)state, begin(6, 1);
    ways[1].longest_queue_us = 0;
    for (uint32_t key = 0; key < 120; key++) {
        write(&sides[key % SIDES], shard_set, key, noise(PAGE), false);
        pass(40);
    }
    assert_within(link_ms(60L * PAGE), all_have_all());
    for (int i = 0; i < 2; i++) assert_in_range(ways[i].longest_queue_us, 0, 200 * MS);
}

static void a_longer_route_does_not_stop_the_values(void **state) {
    (void)state, begin(2, 5);
    set_pages(0, 300);
    pass(2000);
    ways[0].delay_ms += 200;
    assert_within(link_ms(300L * PAGE) + 6000, all_have_all());
}

static void small_writes_and_wanted_values_overtake_the_other_values(void **state) {
    (void)state, begin(2, 5);
    set(1000, 10);
    set_pages(0, 300);
    pass(1500);
    assert_true(holds(EAST, 1000));
    set(1000, PAGE);
    set(1001, 10);
    assert_within(DELAY_MS + 100, holds(EAST, 1001) && !holds(EAST, 1000));
    assert_false(holds(EAST, SHARDS - 1));
    assert_within(2 * DELAY_MS + 150, client_gets(EAST, SHARDS - 1));
    assert_within(2 * DELAY_MS + 150, client_gets(EAST, 1000));
    assert_within(10000, all_have_all());
    assert_crossed_once(301 * PAGE);
}

static void values_that_are_replaced_while_they_wait_never_travel(void **state) {
    (void)state, begin(2, 5);
    set_pages(0, 300);
    pass(1000);
    for (uint32_t key = 0; key < 300; key++) set(key, 10);
    assert_within(1000, all_have_all());
    pass(2000);
    assert_in_range(ways[0].bytes, 0, 40 * PAGE);
}

static void a_region_catches_up_with_one_copy_for_all_its_nodes(void **state) {
    (void)state, begin(6, 5);
    for (int i = 1; i < SIDES; i += 2) sides[i].cut_off_abroad = true;
    pass(100);
    set_pages(0, 100);
    for (uint32_t key = 100; key < 1100; key++) set(key, 2000);
    pass(4000);
    for (int i = 1; i < SIDES; i += 2) sides[i].cut_off_abroad = false;
    assert_within(link_ms(200L * PAGE) + 2500, all_have_all());
    assert_crossed_once(200 * PAGE);
}

static void a_value_that_all_nodes_of_a_region_want_crosses_once(void **state) {
    (void)state, begin(6, 5);
    set(1, 1000000);
    pass(DELAY_MS + 20);
    assert_within(link_ms(1000000) + 700, client_gets(&sides[1], 1) + client_gets(&sides[3], 1) + client_gets(&sides[5], 1) == 3);
    pass(2000);
    assert_crossed_once(1000000);
}

static void a_value_is_not_sent_again_to_a_neighbour_that_asks_while_its_end_travels(void **state) {
    (void)state, begin(4, 5);
    set(1, 500000);
    assert_within(2000, ways[0].bytes > 500000);
    assert_false(holds(&sides[3], 1));
    assert_within(1000, client_gets(&sides[3], 1));
    pass(2000);
    assert_crossed_once(500000);
}

static void a_delayed_answer_is_not_asked_for_again(void **state) {
    (void)state, begin(2, 5);
    set_pages(0, 150);
    pass(1000);
    for (int i = 0; i < 4; i++) ways[0].free_us += 2500 * MS, pass(1000); /* the traffic of others */
    assert_within(25000, all_have_all());
    assert_crossed_once(150 * PAGE);
    assert_int_equal(EAST->gossip->stats.fetches_sent, 150);
    assert_false(has_logged(EAST, "suspect"));
}

/* Requests are repeated once without need, as after a silence. The first answers must not count as answers to those. */
static void repeated_requests_cause_no_further_ones(void **state) {
    (void)state, begin(2, 5);
    for (uint32_t key = 0; key < 200; key++) {
        set(key, 50000);
        if (key == 45) flow_answered(EAST->gossip->members[0], TRAFFIC_FILL, now_ms * MS);
        if (key >= 40) pass(link_ms(2L * 50000));
    }
    assert_within(1000, all_have_all());
    assert_crossed_once(200 * 50000);
}

static void a_lost_request_or_answer_is_made_up_for(void **state) {
    for (int way = 0; way < 2; way++) {
        begin(2, 5);
        set_pages(0, 50);
        pass(way ? 20 : 500);
        ways[way].loses = true;
        set(100, 10);
        pass(300);
        ways[way].loses = false;
        assert_within(5000, all_have_all());
        end(state);
    }
}

static void only_the_missing_field_of_a_hash_is_fetched(void **state) {
    (void)state, begin(2, 5);
    for (int i = 0; i < 8; i++) {
        write(WEST, shard_set_field, 1U, bytes_str(text_of("%d", i)), noise(200000));
        assert_within(1000, all_have_all());
    }
    assert_crossed_once(8 * 200000);
}

static void a_hash_of_many_small_fields_holds_up_no_other_shard(void **state) {
    (void)state, begin(2, 5);
    for (int i = 0; i < 6000; i++) write(WEST, shard_set_field, 1U, bytes_str(text_of("%d", i)), noise(250));
    pass(500);
    set(1 + SHARDS, 10);
    set(2, 10);
    assert_within(DELAY_MS + 100, holds(EAST, 2));
    assert_within(link_ms(1500000), all_have_all());
    pass(2000);
    assert_crossed_once(1500000);
}

static void a_hash_of_many_middle_fields_does_not_hold_up_its_own_shard(void **state) {
    (void)state, begin(2, 5);
    for (int i = 0; i < 300; i++) write(WEST, shard_set_field, 1U, bytes_str(text_of("%d", i)), noise(3000));
    pass(20);
    set(1 + SHARDS, 10);
    assert_within(DELAY_MS + 100, holds(EAST, 1 + SHARDS));
    assert_within(link_ms(900000) + 500, all_have_all());
    assert_crossed_once(900000);
}

static void a_value_of_megabytes_does_not_hold_up_its_own_shard(void **state) {
    (void)state, begin(2, 50);
    set(1, 3000000);
    set(2, 10);
    pass(20);
    set(1 + SHARDS, 10);
    assert_within(DELAY_MS + 20, holds(EAST, 1 + SHARDS));
    set(2, 5000000); /* too long for a delta */
    assert_within(3 * DELAY_MS + 100, !holds(EAST, 2));
    assert_within(4000, all_have_all());
    assert_crossed_once(8000000);
}

/* The writer is not the relay. Its patches overtake the value. */
static void a_string_that_is_appended_to_all_the_time_crosses_once_and_holds_up_nothing(void **state) {
    for (int64_t mbit = 5; mbit <= 500; mbit *= 100) {
        begin(4, mbit);
        write(&sides[2], shard_set, 1U, noise(600000), false);
        for (size_t i = 0; i < 1000; i++) {
            pass(STEP_MS);
            write(&sides[2], shard_patch, 1U, 600000 + 10 * i, noise(10));
            if (i == 200) write(&sides[2], shard_set, 1 + SHARDS, noise(10), false);
            if (i == 300) assert_true(holds(EAST, 1 + SHARDS));
            if (i > 900) assert_true(holds(EAST, 1) && holds(&sides[3], 1));
        }
        assert_within(DELAY_MS + 20, all_have_all());
        assert_in_range(ways[0].bytes, 600000, 800000);
        end(state);
    }
}

static void only_the_new_end_of_a_string_is_fetched(void **state) {
    (void)state, begin(4, 5);
    for (size_t i = 0; i < 20; i++) {
        write(WEST, shard_patch, 1U, 100000 * i, noise(100000));
        pass(i < 10 ? 600 : 100);
    }
    assert_within(2000, all_have_all());
    assert_crossed_once(2000000);
}

static void only_the_new_end_is_fetched_after_a_pull(void **state) {
    (void)state, begin(2, 5);
    set(1, 500000);
    assert_within(3000, all_have_all());
    ways[0].loses = true;
    write(WEST, shard_patch, 1U, 500000, noise(PAGE));
    pass(100);
    ways[0].loses = false;
    ways[0].bytes = 0;
    assert_within(5000, all_have_all());
    assert_in_range(ways[0].bytes, PAGE, 2 * PAGE);
}

/* A node that is short of memory asks all the time. */
static void another_region_gets_few_digests_unless_a_client_waits(void **state) {
    (void)state, begin(2, 5);
    uint64_t before = WEST->gossip->stats.digests_sent;
    for (int i = 0; i < 300; i++, pass(10)) {
        gossip_request_acks(EAST->gossip);
        EAST->due_us = 0;
    }
    assert_in_range(WEST->gossip->stats.digests_sent - before, 30, 50);
    before = WEST->gossip->stats.digests_sent;
    for (int i = 0; i < 100; i++, pass(30)) {
        gossip_request_marks(EAST->gossip, NULL, 0);
        EAST->due_us = 0;
    }
    assert_in_range(WEST->gossip->stats.digests_sent - before, 95, 115);
}

static void published_messages_keep_their_order(void **state) {
    (void)state, begin(2, 5);
    for (const char *channel = "abcd"; *channel; channel++) {
        assert_int_equal(gossip_post(WEST->gossip, &(struct post){false, bytes_of(channel, 1), noise(*channel % 2 ? 300000 : 1)}),
                         STATUS_OK);
        WEST->due_us = 0;
        pass(20);
    }
    set(1, 10);
    assert_within(DELAY_MS + 100, holds(EAST, 1));
    assert_within(2000, bytes_equal(buf_bytes(&posts), bytes_str("abcd")));
}

/* 500 keys are rewritten at three times the rate of the link. */
static void small_writes_that_overfill_the_link_are_pulled_and_nobody_looks_dead(void **state) {
    (void)state, begin(2, 5);
    for (uint32_t i = 0; i < 1500; i++) {
        for (uint32_t k = 0; k < 100; k++) set((i * 100 + k) % 500, 180);
        if (i % 100 == 0) set(1000 + i, 10);
        if (i % 100 == 0 && i >= 500) assert_true(holds(EAST, 1000 + i - 500));
        pass(10);
    }
    assert_within(5000, all_have_all());
    assert_true(WEST->gossip->stats.bundles_dropped);
    assert_false(has_logged(EAST, "suspect"));
    assert_in_range(ways[0].longest_queue_us, 0, 500 * MS);
}

static void the_first_echo_is_awaited_while_the_member_hears_this_node(void **state) {
    for (int loses = 0; loses < 2; loses++) {
        begin(2, 5);
        for (int i = 0; i < 90; i++, pass(200)) ways[0].delay_ms = ways[1].delay_ms += 100;
        struct member *m = EAST->gossip->members[0];
        int64_t asked_us = now_ms * MS;
        flow_free(m);
        m->ack_us = 0;
        ways[1].loses = loses;
        pass(17000);
        assert_false(flow_is_overdue(EAST->gossip, m, TRAFFIC_ANSWERS, asked_us, 1000 * MS));
        assert_within(loses ? 30000 : 5000, flow_is_overdue(EAST->gossip, m, TRAFFIC_ANSWERS, asked_us, 1000 * MS));
        end(state);
    }
}

static void a_new_connection_does_not_take_a_queue_for_the_distance(void **state) {
    (void)state, begin(2, 1);
    flow_free(WEST->gossip->members[0]);
    set_pages(0, 100);
    for (int i = 0; i < 100; i++, pass(20)) /* the traffic of others */
        if (ways[0].free_us < (now_ms + 300) * MS) ways[0].free_us = (now_ms + 300) * MS;
    pass(2000);
    ways[0].longest_queue_us = 0;
    pass(2000);
    assert_in_range(ways[0].longest_queue_us, 0, 200 * MS);
}

static void the_node_that_was_heard_first_stops_sending_when_the_usual_one_is_back(void **state) {
    (void)state, begin(3, 2);
    WEST->cut_off_abroad = true;
    pass(5000);
    set_pages(0, 200);
    const struct want_queue *wants = member_of_node(sides[2].gossip, 2)->services->wants;
    assert_within(2000, wants->count > 100);
    WEST->cut_off_abroad = false;
    assert_within(5000, !wants->count);
    assert_within(link_ms(200L * PAGE), all_have_all());
    assert_crossed_once(200 * PAGE);
}

static void no_answer_is_awaited_from_a_member_that_is_absent_and_still_connected(void **state) {
    (void)state, begin(2, 5);
    struct member *m = EAST->gossip->members[0];
    struct far_wait wait = far_wait_begin(EAST->gossip, m, &(struct lacked){0}, false);
    assert_ptr_equal(far_wait_member(EAST->gossip, &wait), m);
    member_make_absent(EAST->gossip, m);
    m->up = true;
    assert_null(far_wait_member(EAST->gossip, &wait));
    m->up = false;
}

static void values_come_from_the_region_of_their_writer_unless_a_client_waits(void **state) {
    (void)state, begin(3, 5);
    start_in(3, 4, "next door");
    set(1, 10);
    pass(15000);
    const struct member *writer = member_of_node(EAST->gossip, 1), *nearer = member_of_node(EAST->gossip, 4);
    struct dot dot = dot_make(writer->replica, 1);
    struct lacked lacked = {.dots = {.data = (uint8_t *)&dot, .len = sizeof dot}};
    assert_true(far_is_better(EAST->gossip, writer, nearer, 1, &lacked, true));
    assert_true(far_is_better(EAST->gossip, nearer, writer, 1, &lacked, false));
}

static void values_come_through_a_third_region_while_the_link_from_their_writer_is_flooded(void **state) {
    (void)state, begin(3, 5);
    start_in(3, 4, "next door");
    pass(15000);
    const struct member *writer = member_of_node(EAST->gossip, 1), *third = member_of_node(EAST->gossip, 4);
    struct dot dot = dot_make(writer->replica, 1);
    struct lacked lacked = {.dots = {.data = (uint8_t *)&dot, .len = sizeof dot}};
    for (int i = 0; i < 60; i++, pass(100)) ways[0].free_us = (now_ms + 50L * i) * MS; /* the traffic of others */
    assert_true(far_is_better(EAST->gossip, third, writer, 1, &lacked, true));
    assert_true(far_is_better(EAST->gossip, third, member_of_node(EAST->gossip, 3), 1, &lacked, true));
    assert_within(6000, far_is_better(EAST->gossip, writer, third, 1, &lacked, true));
}

static void a_region_catches_up_from_a_large_node_although_a_small_one_is_heard_first(void **state) {
    (void)state, begin(3, 5);
    gossip_evicts(sides[2].gossip, 1 << 20);
    pass(3000);
    WEST->cut_off_abroad = sides[2].cut_off_abroad = true;
    set(1, 10);
    pass(5000);
    sides[2].cut_off_abroad = false;
    assert_within(3000, EAST->gossip->replication->shards[1].behind_since_us);
    pass(700);
    WEST->cut_off_abroad = false;
    assert_within(3000, all_have_all());
    assert_int_equal(sides[2].gossip->stats.pulls_answered, 0);
}

static void a_node_that_has_become_full_fetches_no_more_also_after_a_partition(void **state) {
    (void)state, begin(2, 5);
    gossip_evicts(EAST->gossip, 1 << 20);
    gossip_fills(EAST->gossip, true);
    pass(3000);
    set_pages(0, 300);
    pass(1500);
    gossip_fills(EAST->gossip, false);
    pass(2000);
    ways[0].bytes = 0;
    gossip_fills(EAST->gossip, true); /* deletes have made some room */
    for (int i = 0; i < 3; i++, pass(6000)) EAST->cut_off_abroad = i == 1;
    assert_in_range(ways[0].bytes, 0, 2 * PAGE);
}

static void short_heartbeats_do_not_keep_a_queue_full(void **state) {
    heartbeat_ms = 100;
    (void)state, begin(6, 1);
    int64_t idle_bytes = (pass(5000), ways[0].bytes);
    ways[0].delay_ms = ways[1].delay_ms = 1500;
    pass(10000);
    ways[0].bytes = 0;
    pass(5000);
    assert_in_range(ways[0].bytes, 0, idle_bytes / 2);
}

static void a_join_is_not_repeated_to_another_region_at_each_heartbeat(void **state) {
    (void)state, begin(5, 5);
    start_in(5, 6, "east");
    pass(4000);
    ways[0].bytes = 0;
    int64_t bytes = (pass(6000), ways[0].bytes);
    pass(14000);
    ways[0].bytes = 0;
    pass(6000);
    assert_in_range(bytes, 0, ways[0].bytes + 10000);
}

static void a_long_table_of_members_is_not_sent_for_each_request(void **state) {
    struct wire_writer w;
    struct buf table = {0};
    (void)state, begin(2, 5);
    wire_init(&w, WEST->replicas);
    wire_u64(&w, 300);
    for (uint32_t i = 0, replica; i < 300; i++) {
        assert_int_equal(replicas_intern(WEST->replicas, (struct replica_id){100 + i, 1}, &replica), STATUS_OK);
        wire_dot(&w, dot_make(replica, 0));
        wire_bytes(&w, bytes_str("5"));
        for (int field = 0; field < 3; field++) wire_u64(&w, 0);
    }
    wire_finish(&w, &table);
    members_restore(WEST->gossip, buf_bytes(&table), false);
    pass(40000);
    ways[0].bytes = 0;
    for (int i = 0; i < 20; i++, pass(100)) members_send(EAST->gossip, member_of_node(EAST->gossip, 1), true);
    assert_in_range(ways[0].bytes, table.len, 5 * table.len);
    wire_fini(&w);
    buf_fini(&table);
}

static void malformed_chunks_are_counted_and_hold_no_memory(void **state) {
    static const uint64_t heads[][5] = {
        /* class, number, index, flags, length */
        {TRAFFIC_CLASSES, 1, 0, 6, 4}, {0, 1, 0, 8, 4}, {0, 1, 0, 7, 1 << 30}, {0, 1, 0, 6, 3}, {0, 1, 0, 4, 4}, {0, 1 << 30, 0, 3, 100}};
    struct wire_writer w;
    (void)state, begin(2, 5);
    for (size_t i = 0; i < sizeof heads / sizeof *heads; i++) {
        message_begin(WEST->gossip, &w, MESSAGE_CHUNK);
        for (int k = 0; k < 5; k++) wire_u64(&w, heads[i][k]);
        wire_bytes(&w, bytes_str("junk"));
        transfer_send(WEST->gossip, WEST->gossip->members[0], &w);
        pass(100);
        assert_int_equal(EAST->gossip->stats.messages_malformed, i + 1);
        assert_int_equal(EAST->gossip->transfer.inbox_bytes, 0);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_busy_region_behind_a_fast_link_gets_sessions_with_their_values, end),
        cmocka_unit_test_teardown(a_burst_is_compressed_if_the_link_is_the_limit_or_that_saves_much, end),
        cmocka_unit_test_teardown(a_page_takes_one_trip_on_an_idle_link, end),
        cmocka_unit_test_teardown(values_fill_a_link_of_any_rate_and_leave_its_queue_short, end),
        cmocka_unit_test_teardown(two_senders_share_a_link_without_lengthening_its_queue, end),
        cmocka_unit_test_teardown(regions_that_both_send_keep_both_queues_short, end),
        cmocka_unit_test_teardown(a_longer_route_does_not_stop_the_values, end),
        cmocka_unit_test_teardown(small_writes_and_wanted_values_overtake_the_other_values, end),
        cmocka_unit_test_teardown(values_that_are_replaced_while_they_wait_never_travel, end),
        cmocka_unit_test_teardown(a_region_catches_up_with_one_copy_for_all_its_nodes, end),
        cmocka_unit_test_teardown(a_value_that_all_nodes_of_a_region_want_crosses_once, end),
        cmocka_unit_test_teardown(a_value_is_not_sent_again_to_a_neighbour_that_asks_while_its_end_travels, end),
        cmocka_unit_test_teardown(a_delayed_answer_is_not_asked_for_again, end),
        cmocka_unit_test_teardown(repeated_requests_cause_no_further_ones, end),
        cmocka_unit_test_teardown(a_lost_request_or_answer_is_made_up_for, end),
        cmocka_unit_test(bundles_are_short_unless_the_link_needs_compression),
        cmocka_unit_test_teardown(only_the_missing_field_of_a_hash_is_fetched, end),
        cmocka_unit_test_teardown(a_hash_of_many_small_fields_holds_up_no_other_shard, end),
        cmocka_unit_test_teardown(a_hash_of_many_middle_fields_does_not_hold_up_its_own_shard, end),
        cmocka_unit_test_teardown(a_value_of_megabytes_does_not_hold_up_its_own_shard, end),
        cmocka_unit_test_teardown(a_string_that_is_appended_to_all_the_time_crosses_once_and_holds_up_nothing, end),
        cmocka_unit_test_teardown(only_the_new_end_of_a_string_is_fetched, end),
        cmocka_unit_test_teardown(only_the_new_end_is_fetched_after_a_pull, end),
        cmocka_unit_test_teardown(another_region_gets_few_digests_unless_a_client_waits, end),
        cmocka_unit_test_teardown(published_messages_keep_their_order, end),
        cmocka_unit_test_teardown(small_writes_that_overfill_the_link_are_pulled_and_nobody_looks_dead, end),
        cmocka_unit_test_teardown(malformed_chunks_are_counted_and_hold_no_memory, end),
        cmocka_unit_test_teardown(the_first_echo_is_awaited_while_the_member_hears_this_node, end),
        cmocka_unit_test_teardown(a_new_connection_does_not_take_a_queue_for_the_distance, end),
        cmocka_unit_test_teardown(the_node_that_was_heard_first_stops_sending_when_the_usual_one_is_back, end),
        cmocka_unit_test_teardown(values_come_through_a_third_region_while_the_link_from_their_writer_is_flooded, end),
        cmocka_unit_test_teardown(a_region_catches_up_from_a_large_node_although_a_small_one_is_heard_first, end),
        cmocka_unit_test_teardown(a_node_that_has_become_full_fetches_no_more_also_after_a_partition, end),
        cmocka_unit_test_teardown(short_heartbeats_do_not_keep_a_queue_full, end),
        cmocka_unit_test_teardown(a_join_is_not_repeated_to_another_region_at_each_heartbeat, end),
        cmocka_unit_test_teardown(a_long_table_of_members_is_not_sent_for_each_request, end),
        cmocka_unit_test_teardown(no_answer_is_awaited_from_a_member_that_is_absent_and_still_connected, end),
        cmocka_unit_test_teardown(values_come_from_the_region_of_their_writer_unless_a_client_waits, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
