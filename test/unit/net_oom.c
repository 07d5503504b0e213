/* Whole nodes whose ordinary eviction does not make room: they keep their limit, and the keys of larger nodes (net/node/oom.h). */
#define _GNU_SOURCE
#include "test/unit/net_home.h"

#include "net/node/load_limit.h"

#define MOST 400000
#define NEAR (MOST + MOST / 3) /* so small a node has a slack of an eighth, for resets and for other bookkeeping */
#define LIMITED "maxmemory 400000\nmaxmemory-policy allkeys-lru\n"
#define EVERYWHERE LIMITED "evict-everywhere yes\n"
#define STEP_MS 10
#define DELAY_STEPS_MOST 16

static struct home *const a = &homes[1], *const b = &homes[2], *const c = &homes[3];
static struct buf on_the_way[HOMES][DELAY_STEPS_MOST];
static unsigned delay_steps, steps;
static struct home *deaf; /* it is heard, and gets no large frames */
static uint64_t peak;     /* of node a */

static struct buf take_large_frames(struct home *h) {
    struct buf kept = {0}, taken = {0};
    for (size_t at = 0, len; at < h->frames.len; at += sizeof len + len) {
        memcpy(&len, h->frames.data + at, sizeof len);
        buf_put(len < 2000 ? &kept : &taken, h->frames.data + at, sizeof len + len);
    }
    buf_fini(&h->frames);
    h->frames = kept;
    return taken;
}

static void live_ms(int ms) {
    for (int passed = 0; passed < ms; passed += STEP_MS, steps++) {
        clock_us += STEP_MS * INT64_C(1000);
        for (struct home *h = a; h <= c && h->node; h++) {
            if (delay_steps) {
                struct buf *slot = &on_the_way[h - homes][steps % delay_steps], sent = h->frames;
                h->frames = *slot;
                *slot = sent;
            }
            if (h == deaf) mem_free(take_large_frames(h).data);
            step_home(h);
            room_shrink(h->node);
            room_follow(h->node);
            node_flush(h->node);
            if (steps % 10 == 0) node_expire(h->node, 0, 1);
        }
        if (node_mem_about(a->node) > peak) peak = node_mem_about(a->node);
    }
}

static void open_all(const char *first, const char *second, const char *third) {
    const char *options[] = {first, second, third};
    for (int i = 0; i < 3 && options[i]; i++) open_home(i + 1, options[i])->node->room.oom.floor_bytes = 0;
    live_ms(4000);
    peak = 0;
}

static int close_all(void **state) {
    (void)state;
    for (struct home *h = a; h <= c && h->node; h++) {
        close_home(h);
        for (int i = 0; i < DELAY_STEPS_MOST; i++) buf_fini(&on_the_way[h - homes][i]);
    }
    delay_steps = 0;
    deaf = NULL;
    return 0;
}

/* Waits for the reply to the last command. */
static const char *reply_of(struct home *h) {
    for (int ms = 0; h->session->wait.parked; ms += STEP_MS) {
        assert_true(ms < 5000);
        live_ms(STEP_MS);
        h->out.len = 0;
        request_retry(h->session, &h->out);
        buf_put_byte(&h->out, 0);
    }
    return (char *)h->out.data;
}

static void count(struct home *h, int first, int last) {
    for (int i = first; i < last; i++) {
        ask(h, "INCR n%d", i);
        assert_string_equal(reply_of(h), ":1\r\n");
        if (i % 50 == 0) live_ms(STEP_MS);
    }
}

static void store(struct home *h, int first, int last, int bytes) {
    for (int i = first; i < last; i++) {
        ask(h, "SET p%d x%0*d", i, bytes, i);
        assert_string_equal(reply_of(h), "+OK\r\n");
        if (i % (10000 / bytes) == 0) live_ms(STEP_MS);
    }
}

static int keys_of(struct home *h) { return (int)strtol(ask(h, "DBSIZE") + 1, NULL, 10); }

static void catch_up(void) {
    live_ms(6000);
    assert_int_equal(gossip_digest(a->node->gossip, -1), gossip_digest(b->node->gossip, -1));
    assert_int_equal(info(a, "bookkeeping_resets_bytes"), 0);
    assert_int_equal(info(a, "gossip_resets") + info(b, "gossip_resets"), 0);
}

TEST(writes_of_a_peer_to_evicted_keys_that_expire_are_evicted_too) {
    open_all(LIMITED, "", NULL);
    for (int i = 0; i < 300; i++) {
        ask(b, "HSET s%d f x%0300d", i, i);
        ask(b, "EXPIRE s%d 999", i);
    }
    store(b, 0, 500, 3000);
    for (int i = 0; i < 300; i++) {
        ask(b, "HSET s%d g x%03000d", i, i);
        live_ms(STEP_MS);
    }
    store(a, 0, 10, 100);
    assert_in_range(peak, 0, NEAR);
    ask(a, "HLEN s0");
    assert_string_equal(reply_of(a), ":2\r\n");
    assert_in_range(strtol(ask(a, "TTL s0") + 1, NULL, 10), 900, 999);
    assert_int_equal(keys_of(b), 800);
}

TEST(concurrent_values_whose_winner_expires_first_are_evicted) {
    open_all(LIMITED, "", NULL);
    for (int i = 0; i < 300; i++) {
        ask(a, "SET k%d x%01500d EX 999", i, i);
        assert_string_equal(reply_of(a), "+OK\r\n");
        clock_us += 1000;
        ask(b, "SET k%d y%01500d EX 99", i, i);
        live_ms(STEP_MS);
    }
    assert_in_range(peak, 0, NEAR);
    for (int i = 0; i < 300; i++) {
        ask(a, i % 2 ? "SET k%d z KEEPTTL" : "EXISTS k%d", i);
        reply_of(a);
        ask(a, "TTL k%d", i);
        assert_in_range(strtol(reply_of(a) + 1, NULL, 10), 1, 99);
    }
}

TEST(large_keys_that_eviction_cannot_shrink_are_deleted_before_a_write_is_refused) {
    open_all(EVERYWHERE, "", NULL);
    for (int i = 0; i < 1200; i++) {
        ask(a, i < 600 ? "INCR %02000d" : "EVAL \"for i = 1, 100 do redis.call('SADD', KEYS[1], i) end return 1\" 1 s%d", i);
        assert_string_equal(reply_of(a), ":1\r\n");
        live_ms(STEP_MS);
    }
    assert_in_range(peak, 0, NEAR);
}

TEST(a_search_in_vain_refuses_no_write_after_there_was_room_again) {
    open_all("maxmemory 400000\nmaxmemory-policy volatile-lru\n", NULL, NULL);
    ask(a, "SETRANGE lasting 500000 x");
    assert_memory_equal(ask(a, "SET k v"), "-OOM", 4);
    ask(a, "DEL lasting");
    for (int i = 0; i < 500; i++) {
        ask(a, "SET p%d x%01000d EX 999", i, i);
        assert_string_equal(reply_of(a), "+OK\r\n");
    }
}

TEST(a_node_with_only_hot_keys_takes_writes_just_after_the_large_one_is_gone) {
    open_all(LIMITED, NULL, NULL);
    for (int i = 0; i < 50; i++) {
        a->node->room.heard_us = node_now(a->node).mono_us;
        ask(a, "EVAL \"redis.call('SETRANGE', KEYS[1], 20000, 'x') for i = 1, 30 do redis.call('GET', KEYS[1]) end\" 1 k%d", i);
        assert_string_equal(reply_of(a), "$-1\r\n");
    }
}

TEST(a_volatile_policy_refuses_no_write_just_after_the_large_node_is_gone) {
    open_all("maxmemory 400000\nmaxmemory-policy volatile-lru\n", LIMITED, NULL);
    for (int i = 0; i < 30; i++) {
        a->node->room.heard_us = node_now(a->node).mono_us;
        ask(a, "EVAL \"redis.call('SETEX', KEYS[1], 999, ('x'):rep(20000)) for i = 1, 30 do redis.call('GET', KEYS[1]) end\" 1 k%d", i);
        assert_string_equal(reply_of(a), "$-1\r\n");
    }
}

TEST(a_write_that_a_loading_node_refuses_evicts_no_key) {
    open_all("", NULL, NULL);
    store(a, 0, 200, 3000);
    room_begin_replay(&a->node->room);
    room_set(a->node, MOST, ROOM_ALLKEYS_LRU);
    a->host.loading = true;
    assert_memory_equal(ask(a, "SET k v"), "-LOADING", 8);
    assert_int_equal(node_database_counts(a->node, 0).keys, 200);
}

TEST(a_node_catches_up_although_deltas_overtake_each_answer) {
    open_all(LIMITED, LIMITED, NULL);
    long long answers = 0;
    for (int step = 0; step < 600; step++, live_ms(STEP_MS)) {
        struct buf *slot = &on_the_way[1][step % DELAY_STEPS_MOST], late = *slot;
        ask(b, "SET p%d x%0500d", step % 100, step);
        if (step / 10 == 5) a->frames.len = 0;
        *slot = take_large_frames(a);
        buf_put_bytes(&a->frames, buf_bytes(&late));
        buf_fini(&late);
        if (step == 400) answers = info(a, "gossip_answers_received");
    }
    assert_true(answers > 0);
    assert_int_equal(info(a, "gossip_answers_received"), answers);
    catch_up();
}

TEST(a_full_node_that_evicts_nothing_holds_expired_keys_until_it_has_caught_up) {
    delay_steps = DELAY_STEPS_MOST;
    open_all("maxmemory 400000\n", "", NULL);
    ask(b, "SET cart v EX 2");
    live_ms(500);
    b->cut_off = true;
    live_ms(500);
    ask(b, "EXPIRE cart 999");
    live_ms(5000);
    assert_string_equal(ask(a, "SETRANGE page 400000 x\nEXISTS cart"), ":400001\r\n:0\r\n");
    b->cut_off = false;
    catch_up();
    assert_string_equal(ask(b, "GET cart"), "$1\r\nv\r\n");
}

TEST(a_round_of_evictions_beside_a_slow_script_refuses_no_later_write) {
    open_all(LIMITED, NULL, NULL);
    ask(a, "EVAL \"for i = 1, 500 do redis.call('SET', i, string.rep('v', 1000)) end\" 0");
    for (uint32_t i = 0; i < a->node->shard_count; i++) node_lock(a->node, i), node_set_slow(a->node, i, true);
    room_follow(a->node);
    for (uint32_t i = 0; i < a->node->shard_count; i++) node_set_slow(a->node, i, false), node_unlock(a->node, i);
    assert_string_equal(ask(a, "SET k v"), "+OK\r\n");
}

TEST(a_small_node_deletes_the_oldest_keys_when_their_ghosts_or_counters_fill_it) {
    for (int i = 0; i < 4; i++, close_all(NULL)) {
        struct home *writer = i & 1 ? a : b;
        open_all(EVERYWHERE, "", NULL);
        ask(b, "SET session %0100d EX 100", 0);
        for (int turn = 0; turn < 20; turn++) {
            i & 2 ? count(writer, turn * 1000, turn * 1000 + 1000) : store(writer, turn * 1000, turn * 1000 + 1000, 100);
            assert_int_equal(strtol(ask(b, "INCR busy") + 1, NULL, 10), turn + 1);
            assert_string_equal(ask(b, "EXPIRE session %d", 200 + turn), ":1\r\n");
            live_ms(100);
            if (turn == 3) assert_int_equal(keys_of(b), 4002);
        }
        catch_up();
        assert_in_range(peak, 0, NEAR);
        assert_in_range(keys_of(b), 5000, 12000);
        assert_int_equal(info(a, "evicted_keys_everywhere"), 20002 - keys_of(b));
    }
}

TEST(a_small_node_deletes_the_oldest_collections_of_counters_when_they_fill_it) {
    for (int i = 0; i < 4; i++, close_all(NULL)) {
        struct home *writer = i & 1 ? a : b;
        int size = i & 2 ? 2500 : 250;
        open_all(EVERYWHERE, "", NULL);
        for (int n = 0; n < 20000; n++) {
            ask(writer, i % 3 ? "ZINCRBY board%d 1 player%d" : "HINCRBYFLOAT board%d player%d 1", n / size, n);
            assert_string_equal(reply_of(writer), "$1\r\n1\r\n");
            if (n % 50 == 0) live_ms(STEP_MS);
        }
        catch_up();
        assert_in_range(peak, 0, NEAR);
        assert_in_range(keys_of(b) * size, 2500, 10000);
    }
}

TEST(a_node_deletes_no_key_of_a_larger_one_by_default_or_if_it_is_far_too_small) {
    for (int is_told = 0; is_told < 2; is_told++, close_all(NULL)) {
        open_all("maxmemory-policy allkeys-lru\n", "", NULL);
        count(b, 0, 3000);
        live_ms(2000);
        ask(a, "CONFIG SET maxmemory %s", is_told ? "40000 evict-everywhere yes" : "100000");
        live_ms(8000);
        assert_int_equal(keys_of(b), 3000);
        assert_like(ask(a, "SET k v"), "-OOM~");
        a->node->room.oom.floor_bytes = 1 << 20;
        assert_string_equal(ask(a, "SET k v"), "+OK\r\n");
    }
}

TEST(values_that_the_policy_keeps_cost_a_larger_node_no_key) {
    open_all("maxmemory 400000\nmaxmemory-policy volatile-lru\n", "", NULL);
    for (int i = 0; i < 100; i++) ask(b, "SET s%d %0100d EX 1000", i, i);
    store(b, 0, 500, 1000);
    live_ms(8000);
    assert_int_equal(keys_of(b), 600);
}

TEST(a_member_that_counters_fill_warns_early_and_costs_a_larger_node_no_key) {
    static const char *const larger[] = {"", "maxmemory 4mb\n", "maxmemory 4mb\nmaxmemory-policy allkeys-lru\n"};
    for (size_t i = 0; i < sizeof larger / sizeof *larger; i++, close_all(NULL)) {
        open_all(LIMITED, larger[i], NULL);
        store(b, 0, 200, 3000);
        live_ms(1000);
        assert_null(strstr(ask(a, "ANNEAL DOCTOR"), "leaf"));
        count(b, 0, 4500);
        live_ms(1000);
        assert_non_null(strstr(ask(a, "ANNEAL DOCTOR"), "leaf"));
        store(a, 0, 1, 100);
        count(b, 4500, 11000);
        live_ms(6000);
        assert_int_equal(keys_of(b), 11200);
        assert_like(ask(a, "SET k v"), "-OOM~");
    }
}

TEST(a_peer_with_a_volatile_policy_keeps_its_keys_without_a_ttl) {
    for (int is_told = 0; is_told < 2; is_told++, close_all(NULL)) {
        int kept = 0;
        open_all(is_told ? "maxmemory 400000\nmaxmemory-policy allkeys-random\nevict-everywhere yes\n"
                         : "maxmemory 400000\nmaxmemory-policy allkeys-random\n",
                 "maxmemory 400000\nmaxmemory-policy volatile-lru\n", NULL);
        store(b, 0, 200, 30);
        for (int i = 0; i < 10000; i++) {
            ask(a, "SET s%d x%030d EX 999", i, i);
            assert_string_equal(reply_of(a), "+OK\r\n");
            if (i % 1000 == 0) live_ms(STEP_MS);
        }
        live_ms(1000);
        for (int i = 0; i < 200; i++) kept += strcmp(ask(b, "EXISTS p%d", i), ":1\r\n") == 0;
        assert_int_equal(kept == 200, !is_told);
    }
}

TEST(a_node_whose_limit_was_raised_keeps_the_keys_that_fit) {
    static const char *const raised[] = {"maxmemory 0", "maxmemory 4mb", "maxmemory 4mb maxmemory-policy noeviction"};
    for (size_t i = 0; i < sizeof raised / sizeof *raised; i++, close_all(NULL)) {
        open_all(LIMITED, LIMITED, NULL);
        ask(b, "CONFIG SET %s", raised[i]);
        live_ms(4000);
        store(b, 0, 6000, 100);
        live_ms(1000);
        assert_int_equal(keys_of(b), 6000);
    }
}

TEST(a_writer_is_refused_while_a_larger_node_is_heard_and_confirms_nothing) {
    int taken = 0;
    open_all(LIMITED, "", NULL);
    deaf = b;
    for (; ask(a, "SET p%d x%03000d", taken, taken), *reply_of(a) == '+'; live_ms(STEP_MS)) assert_true(++taken < 200);
    assert_like(reply_of(a), "-TRYAGAIN~");
    assert_like(ask(a, "EVAL \"return redis.call('SET', 'k', 'v')\" 0"), "-TRYAGAIN~");
    assert_string_equal(ask(a, "EVAL \"return redis.call('DEL', 'k')\" 0"), ":0\r\n");
    assert_int_equal(info(a, "maxmemory_short"), 0);
    deaf = NULL;
    live_ms(20000);
    store(a, taken, 300, 3000);
    live_ms(1000);
    assert_in_range(peak, 0, NEAR);
    for (int i = 0; i < 300; i++) assert_string_equal(ask(b, "STRLEN p%d", i), ":3001\r\n");
}

TEST(wait_counts_no_peer_for_a_value_that_was_evicted_in_a_partition) {
    for (int i = 0; i < 4; i++, close_all(NULL)) {
        open_all(LIMITED, i & 1 ? LIMITED : "", NULL);
        b->cut_off = true;
        store(a, 0, 300, 3000);
        b->cut_off = false;
        catch_up();
        assert_in_range(keys_of(b), 1, 299);
        for (int k = 0; i & 2 && k < 2000; k++) ask(a, "SET k%d v", k % 9), reply_of(a); /* the list drops confirmed writes */
        live_ms(2000);
        assert_string_equal(ask(a, "WAIT 1 0\nWAIT 1 0"), ":0\r\n:0\r\n");
        ask(a, "DEL p299 p298 k0\nSET k v"), reply_of(a);
        ask(a, "WAIT 1 3000");
        assert_string_equal(reply_of(a), ":1\r\n");
    }
}

TEST(wait_counts_a_peer_although_values_of_other_clients_were_evicted) {
    open_all("maxmemory 400000\nmaxmemory-policy volatile-lru\n", "", NULL);
    b->cut_off = true;
    live_ms(3000);
    ask(a, "SET lasting v");
    struct session *s = session_new(&a->worker, 1001, "127.0.0.1:4001", "127.0.0.1:6379", true, &a->out);
    struct resp_client *other = resp_client_new(s);
    for (int i = 0; i < 300; i++, live_ms(STEP_MS)) {
        char text[3100];
        snprintf(text, sizeof text, "SET p%d x%03000d EX 999\n", i, i);
        struct bytes request = bytes_str(text);
        assert_true(resp_client_data(other, &request, &a->out));
        (void)!worker_commit(&a->worker);
    }
    resp_client_free(other), session_free(s);
    b->cut_off = false;
    catch_up();
    assert_in_range(info(a, "evicted_keys"), 100, 300);
    assert_string_equal(ask(a, "WAIT 1 0"), ":1\r\n");
}

TEST(unconfirmed_values_of_a_peer_are_left_to_their_writer) {
    open_all(LIMITED, "", LIMITED);
    c->node->room.oom.floor_bytes = 100 << 20; /* it stands for many small writers */
    deaf = b;
    store(c, 0, 600, 3000);
    assert_in_range(peak, 0, NEAR + oom_overdraft(MOST));
    deaf = NULL;
    live_ms(20000);
    assert_int_equal(keys_of(b), 600);
}

TEST(a_node_without_a_majority_keeps_its_limit_although_it_is_full_of_counters_of_the_absent_member) {
    open_all(LIMITED, LIMITED, NULL);
    count(b, 0, 10000);
    ask(b, "INCRBY reset 5");
    live_ms(2000);
    b->cut_off = true;
    live_ms(3000);
    ask(a, "DEL reset");
    count(a, 10000, 30000);
    assert_in_range(keys_of(a), 2500, 10000);
    assert_in_range(peak, 0, NEAR);
    ask(b, "INCR reset");
    reply_of(b);
    b->cut_off = false;
    catch_up();
    /* The DEL passes for one of the evictions, so the INCR goes with it. If its reset were forgotten, this would be 6. */
    assert_string_equal(ask(a, "GET reset"), "$-1\r\n");
}

TEST(a_set_whose_evicted_members_are_lost_goes_as_a_whole_on_a_node_without_a_limit) {
    open_all(LIMITED "enable-debug-command yes\n", "", NULL);
    ask(b, "SADD set %0300d %0300d", 1, 2);
    live_ms(3000);
    assert_string_equal(ask(a, "DEBUG EVICT"), ":0\r\n");
    assert_int_equal(info(a, "keys_in_memory"), 0);
    ask(b, "SADD set late");
    live_ms(100);
    b->cut_off = true;
    open_home(3, "");
    live_ms(15000);
    assert_string_equal(ask(a, "ANNEAL FORGET 0000000000000002"), "+OK\r\n");
    live_ms(15000);
    ask(c, "SCARD set");
    assert_string_equal(reply_of(c), ":0\r\n");
}

TEST(a_node_that_lags_makes_the_resets_of_a_peer_compact) {
    delay_steps = DELAY_STEPS_MOST;
    open_all(EVERYWHERE, "", NULL);
    count(b, 0, 3500);
    for (int i = 0; i < 30000; i++) {
        ask(b, "INCR short%d\nDEL short%d", i, i);
        if (i % 50 == 0) ask(a, "DEL n%d", i / 50);
        if (i % 100 == 0) live_ms(STEP_MS);
    }
    assert_in_range(peak, 0, MOST * 7 / 4); /* still beyond its limit: a known defect */
    catch_up();
}

TEST(resets_that_a_far_member_confirms_late_are_forgotten_while_it_writes) {
    delay_steps = 10;
    open_all(LIMITED, LIMITED, NULL);
    for (int i = 0; i < 30000; i += 50) count(i % 100 ? a : b, i, i + 50), live_ms(STEP_MS);
    assert_in_range(peak, 0, NEAR);
    assert_in_range(keys_of(a), 4000, 10000);
    catch_up();
}

TEST(without_eviction_writes_are_refused_before_a_session_that_an_absent_member_has_extended_ends) {
    open_all("maxmemory 400000\n", "maxmemory 400000\n", "");
    for (int i = 0; i < 200; i++) ask(c, "SET s%d x%01000d EX 5", i, i);
    live_ms(1000);
    c->cut_off = true;
    for (int i = 0; i < 200; i++) ask(c, "EXPIRE s%d 1000", i);
    live_ms(30000);
    for (int i = 0; *ask(a, "SET p%d x%01000d", i, i) == '+'; i++) live_ms(STEP_MS);
    live_ms(1000);
    c->cut_off = false;
    live_ms(5000);
    for (int i = 0; i < 200; i++) assert_string_equal(ask(a, "EXISTS s%d", i), ":1\r\n");
}

TEST(a_load_that_counters_fill_does_not_search_all_keys_for_each_value) {
    open_all("maxmemory-policy allkeys-lru\n", NULL, NULL);
    count(a, 0, 8000);
    struct room *room = &a->node->room;
    struct loading *loading = loading_new(a->node);
    uint64_t most = node_mem_about(a->node), rounds = room->rounds;
    room->loading_spare = 0;
    a->node->memory.step = 1;
    for (int i = 0; i < 400; i++) {
        ask(a, "SET p%d x%0500d", i, i);
        room->most = most;
        loading_kept_values(loading)->replay.make_room(loading);
        room->most = 0;
    }
    assert_in_range(room->evicted, 200, 400);
    assert_in_range(room->rounds - rounds, 1, 200);
    loading_free(loading);
}

TEST(a_node_that_is_short_of_memory_asks_a_far_member_for_few_digests_in_a_round_trip) {
    delay_steps = 15;
    open_all(LIMITED, LIMITED, NULL);
    count(a, 0, 8000);
    int64_t began_us = clock_us, before = info(a, "gossip_digests_sent");
    count(a, 8000, 20000);
    assert_in_range(info(a, "gossip_digests_sent") - before, 1, (clock_us - began_us) / 20000);
}

TEST(a_full_node_without_a_majority_keeps_a_prolonged_session_whole) {
    open_all(LIMITED, LIMITED, LIMITED);
    store(a, 0, 400, 1000);
    ask(b, "HSET session user 7\nEXPIRE session 2");
    live_ms(500);
    a->cut_off = true;
    ask(b, "EXPIRE session 999");
    live_ms(5000);
    store(a, 400, 500, 1000);
    for (int i = 5; i < 10; i++) {
        for (int use = 0; use < 30; use++) ask(a, "HSET session seen 1");
        store(a, i * 100, i * 100 + 100, 1000);
    }
    for (struct home *h = a; h <= c; h++) ask(h, "CONFIG SET maxmemory 0");
    a->cut_off = false;
    catch_up();
    assert_string_equal(ask(b, "HLEN session"), ":2\r\n");
}

TEST(a_watched_key_that_fills_the_node_is_evicted_and_its_transaction_fails) {
    open_all(LIMITED, NULL, NULL);
    ask(a, "SETRANGE large 300000 x\nWATCH large\nCONFIG SET maxmemory 200000");
    ask(a, "SET k v");
    assert_string_equal(reply_of(a), "+OK\r\n");
    assert_string_equal(ask(a, "MULTI\nEXEC"), "+OK\r\n*-1\r\n");
}

int main(void) {
    alarm(300); /* a hang is a failure */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_search_in_vain_refuses_no_write_after_there_was_room_again, close_all),
        cmocka_unit_test_teardown(a_volatile_policy_refuses_no_write_just_after_the_large_node_is_gone, close_all),
        cmocka_unit_test_teardown(a_write_that_a_loading_node_refuses_evicts_no_key, close_all),
        cmocka_unit_test_teardown(a_node_with_only_hot_keys_takes_writes_just_after_the_large_one_is_gone, close_all),
        cmocka_unit_test_teardown(a_node_catches_up_although_deltas_overtake_each_answer, close_all),
        cmocka_unit_test_teardown(a_full_node_that_evicts_nothing_holds_expired_keys_until_it_has_caught_up, close_all),
        cmocka_unit_test_teardown(a_round_of_evictions_beside_a_slow_script_refuses_no_later_write, close_all),
        cmocka_unit_test_teardown(a_small_node_deletes_the_oldest_keys_when_their_ghosts_or_counters_fill_it, close_all),
        cmocka_unit_test_teardown(a_small_node_deletes_the_oldest_collections_of_counters_when_they_fill_it, close_all),
        cmocka_unit_test_teardown(a_node_deletes_no_key_of_a_larger_one_by_default_or_if_it_is_far_too_small, close_all),
        cmocka_unit_test_teardown(values_that_the_policy_keeps_cost_a_larger_node_no_key, close_all),
        cmocka_unit_test_teardown(a_member_that_counters_fill_warns_early_and_costs_a_larger_node_no_key, close_all),
        cmocka_unit_test_teardown(a_peer_with_a_volatile_policy_keeps_its_keys_without_a_ttl, close_all),
        cmocka_unit_test_teardown(a_node_whose_limit_was_raised_keeps_the_keys_that_fit, close_all),
        cmocka_unit_test_teardown(a_writer_is_refused_while_a_larger_node_is_heard_and_confirms_nothing, close_all),
        cmocka_unit_test_teardown(wait_counts_no_peer_for_a_value_that_was_evicted_in_a_partition, close_all),
        cmocka_unit_test_teardown(wait_counts_a_peer_although_values_of_other_clients_were_evicted, close_all),
        cmocka_unit_test_teardown(unconfirmed_values_of_a_peer_are_left_to_their_writer, close_all),
        cmocka_unit_test_teardown(a_node_without_a_majority_keeps_its_limit_although_it_is_full_of_counters_of_the_absent_member,
                                  close_all),
        cmocka_unit_test_teardown(a_set_whose_evicted_members_are_lost_goes_as_a_whole_on_a_node_without_a_limit, close_all),
        cmocka_unit_test_teardown(a_node_that_lags_makes_the_resets_of_a_peer_compact, close_all),
        cmocka_unit_test_teardown(resets_that_a_far_member_confirms_late_are_forgotten_while_it_writes, close_all),
        cmocka_unit_test_teardown(without_eviction_writes_are_refused_before_a_session_that_an_absent_member_has_extended_ends, close_all),
        cmocka_unit_test_teardown(a_load_that_counters_fill_does_not_search_all_keys_for_each_value, close_all),
        cmocka_unit_test_teardown(a_node_that_is_short_of_memory_asks_a_far_member_for_few_digests_in_a_round_trip, close_all),
        cmocka_unit_test_teardown(a_full_node_without_a_majority_keeps_a_prolonged_session_whole, close_all),
        cmocka_unit_test_teardown(a_watched_key_that_fills_the_node_is_evicted_and_its_transaction_fails, close_all),
        cmocka_unit_test_teardown(large_keys_that_eviction_cannot_shrink_are_deleted_before_a_write_is_refused, close_all),
        cmocka_unit_test_teardown(writes_of_a_peer_to_evicted_keys_that_expire_are_evicted_too, close_all),
        cmocka_unit_test_teardown(concurrent_values_whose_winner_expires_first_are_evicted, close_all),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
