/* Two regions with a slow link. A ghost in the far one counts neither for WAIT, nor for a stop, nor for eviction
 * (gossip/eviction/holdings.c). */
#define _GNU_SOURCE
#include "gossip/replication/replication.h"
#include "gossip/services/before_stop.h"
#include "lattice/replication/feed.h"
#include "lattice/replication/lean.h"
#include "test/unit/net_home.h"

#define DELAY_MS 75
#define TRIP_MS (2 * DELAY_MS + 30)
#define STEP_MS 5
#define BYTES_A_MS 100
#define PAGE_BYTES 10000
#define EVICTS "maxmemory-policy allkeys-lru\nenable-debug-command yes\n"
#define SMALL "maxmemory 600000\n" EVICTS
#define LARGE "maxmemory 1gb\n" EVICTS

static struct home *const a = &homes[1], *const b = &homes[2];

/* The frames on their way to a node, each behind its time of arrival and its length. */
static struct transit {
    struct buf frames;
    int64_t free_us;
} ways[HOMES];
static struct home *flooder; /* it writes pages at twice the link's rate */
static int pages;

static void carry(struct home *h) {
    struct transit *w = &ways[h - homes];
    size_t len, at;
    int64_t due_us;
    for (at = 0; at < h->frames.len; at += sizeof len + len) {
        memcpy(&len, h->frames.data + at, sizeof len);
        w->free_us = (w->free_us > clock_us ? w->free_us : clock_us) + (int64_t)len * 1000 / BYTES_A_MS;
        buf_put(&w->frames, &(int64_t){w->free_us + (int64_t)(DELAY_MS - STEP_MS) * 1000}, sizeof due_us);
        buf_put(&w->frames, h->frames.data + at, sizeof len + len);
    }
    h->frames.len = 0;
    for (at = 0; at < w->frames.len; at += sizeof due_us + sizeof len + len) {
        memcpy(&due_us, w->frames.data + at, sizeof due_us);
        memcpy(&len, w->frames.data + at + sizeof due_us, sizeof len);
        if (due_us > clock_us) break;
        buf_put(&h->frames, w->frames.data + at + sizeof due_us, sizeof len + len);
    }
    if (at) buf_drop_front(&w->frames, at);
}

/* Another client than that of `ask` writes the page, unless it is `own`. Pages cannot be compressed. False: it would have to wait. */
static bool offer_page(struct home *h, const char *key, bool own) {
    static uint64_t seed;
    struct buf request = {0}, out = {0};
    struct session *s = own ? h->session : session_new(&h->worker, 1001, "127.0.0.1:4001", "127.0.0.1:6379", true, &out);
    struct resp_client *client = own ? h->client : resp_client_new(s);
    bool expires = strcmp(key, "expiring") == 0;
    buf_printf(&request, "*%d\r\n$3\r\nSET\r\n$%zu\r\n%s\r\n$%d\r\n", expires ? 5 : 3, strlen(key), key, PAGE_BYTES);
    for (int i = 0; i < PAGE_BYTES / 8; i++) buf_put(&request, &(uint64_t){rng_mix(&seed)}, 8);
    buf_put_str(&request, expires ? "\r\n$2\r\nEX\r\n$4\r\n9000\r\n" : "\r\n");
    assert_true(resp_client_data(client, &(struct bytes){request.data, request.len}, &out));
    (void)!worker_commit(&h->worker);
    bool is_taken = !s->wait.parked;
    assert_true(!is_taken || (out.len && *out.data == '+'));
    if (!own) resp_client_free(client), session_free(s);
    buf_fini(&request);
    buf_fini(&out);
    return is_taken;
}

static void set_page(struct home *h, const char *key, bool own) { assert_true(offer_page(h, key, own)); }

static const char *page_name(int number) {
    static char name[32];
    snprintf(name, sizeof name, "page%d", number);
    return name;
}

static void live_ms(int ms) {
    for (int passed = 0; passed < ms; passed += STEP_MS) {
        clock_us += (int64_t)STEP_MS * 1000;
        if (flooder && clock_us / 1000 % (PAGE_BYTES / BYTES_A_MS / 2) < STEP_MS) pages += offer_page(flooder, page_name(pages), false);
        for (struct home *h = a; h <= b; h++)
            if (h->node) carry(h), step_home(h), room_follow(h->node);
    }
}

/* Node b fetches nothing by itself if it has a limit. */
static void open_both(const char *first, const char *second) {
    open_home_in(1, "eu", first), open_home_in(2, "us", second);
    a->node->room.oom.floor_bytes = b->node->room.oom.floor_bytes = 0;
    b->node->room.stays_empty = true;
    ask(a, "PING"), ask(b, "PING");
    live_ms(4000);
}

static void close_both(void) {
    for (struct home *h = a; h <= b; h++) close_home(h), buf_fini(&ways[h - homes].frames);
    flooder = NULL;
    pages = 0;
}

static int took_ms;

static const char *finish(struct home *h, const char *command) {
    ask(h, "%s", command);
    for (took_ms = 0; h->session->wait.parked; took_ms += STEP_MS) {
        assert_true(took_ms < 60000);
        live_ms(STEP_MS);
        h->out.len = 0;
        request_retry(h->session, &h->out);
        worker_flush(&h->worker);
        buf_put_byte(&h->out, 0);
    }
    return (char *)h->out.data;
}

static void copy_lean(uint32_t index) {
    struct shard *from = a->node->shards[index], *to = b->node->shards[index];
    struct wire_writer w;
    struct wire_reader r;
    struct buf whole = {0}, lean = {0};
    shard_lock(from), shard_lock(to);
    wire_init(&w, a->node->replicas);
    assert_int_equal(feed_read(from, FEED_PEERS, &a->node->gossip->replication->shards[index].published, &w), STATUS_OK);
    wire_finish(&w, &whole);
    assert_int_equal(wire_open(&r, buf_bytes(&whole), a->node->replicas), STATUS_OK);
    (void)wire_read_u64(&r); /* the shard */
    buf_put(&lean, whole.data, (size_t)(r.at - whole.data));
    assert_true(delta_copy_lean(from, &r, PAGE_BYTES, &lean));
    wire_close(&r);
    assert_int_equal(wire_open(&r, buf_bytes(&lean), b->node->replicas), STATUS_OK);
    (void)wire_read_u64(&r);
    assert_int_equal(shard_read_delta(to, &r, node_now(b->node).wall_ms), STATUS_OK);
    shard_unlock(from), shard_unlock(to);
    gossip_shard_changed(a->node->gossip, index);
    gossip_shard_changed(b->node->gossip, index);
    wire_close(&r), wire_fini(&w), buf_fini(&whole), buf_fini(&lean);
}

/* Node a writes a page, of which b gets only the ghost, however free the link is. */
static void send_ghost(const char *key, bool own) {
    live_ms(TRIP_MS);
    set_page(a, key, own);
    copy_lean(node_shard_of(a->node, bytes_str(key)));
}

static uint64_t ghosts(const struct home *h) { return h->node->memory.ghosts; }

/* --------------------------------------------------------------------- WAIT */

TEST(wait_makes_a_full_peer_fetch_the_values_of_this_client_only) {
    open_both("", LARGE);
    send_ghost("own", true);
    for (int i = 0; i < 8; i++) send_ghost(page_name(i), false);
    live_ms(2000);
    assert_string_equal(finish(a, "WAIT 0 0"), ":0\r\n");
    assert_string_equal(finish(a, "WAIT 1 5000"), ":1\r\n");
    assert_string_equal(ask(b, "STRLEN own"), ":10000\r\n");
    assert_int_equal(ghosts(b), 8);
    close_both();
}

TEST(wait_makes_a_small_peer_fetch_no_more_than_it_can_keep) {
    open_both("", SMALL);
    for (int i = 0; i < 200; i++) send_ghost(page_name(i), true);
    assert_string_equal(finish(a, "WAIT 1 50000"), ":1\r\n");
    assert_int_equal(b->node->gossip->stats.fetches_answered, 600000 / PAGE_BYTES);
    close_both();
}

TEST(wait_for_small_writes_between_the_ghosts_of_others_takes_one_round_trip) {
    for (int evicts = 0; evicts < 2; evicts++) {
        open_both(evicts ? LARGE : "", LARGE);
        for (int i = 0; i < 40; i++) {
            for (int k = 0; k < 20; k++) ask(a, "SET small%d v", k);
            send_ghost(page_name(i), false);
        }
        for (int i = 0; i < 3; i++) {
            assert_string_equal(finish(a, "SET small v\nWAIT 1 5000"), ":1\r\n");
            assert_in_range(took_ms, 1, TRIP_MS);
        }
        live_ms(1000);
        assert_int_equal(ghosts(b), 40);
        close_both();
    }
}

TEST(a_ghost_is_not_forgotten_among_many_later_writes) {
    open_both("", LARGE);
    send_ghost("own", true);
    for (int i = 0; i < 300; i++) ask(a, "SET small%d v", i), live_ms(10);
    struct session *s = session_new(&a->worker, 1001, "127.0.0.1:4001", "127.0.0.1:6379", true, &a->out);
    struct resp_client *other = resp_client_new(s);
    for (int i = 0; i < 10000; i++) { /* more than its list takes */
        struct bytes request = bytes_str("SET {own}x w\n");
        ask(a, "SET {own}x v");
        assert_true(resp_client_data(other, &request, &a->out));
        (void)!worker_commit(&a->worker);
    }
    resp_client_free(other), session_free(s);
    assert_string_equal(finish(a, "WAIT 1 5000"), ":1\r\n");
    assert_int_equal(ghosts(b), 0);
    close_both();
}

/* -------------------------------------------------------------------- stops */

TEST(a_node_that_stops_counts_ghosts_as_unconfirmed_until_they_are_fetched) {
    for (int has_room = 0; has_room < 2; has_room++) {
        open_both("", LARGE);
        for (int i = 0; i < 5; i++) send_ghost(page_name(i), false);
        live_ms(2000);
        b->node->room.stays_empty = !has_room;
        struct before_stop *p = before_stop_new(a->node->gossip);
        assert_int_equal(before_stop_look(p).unconfirmed, 5);
        for (int ms = 0; before_stop_look(p).unconfirmed || before_stop_hand_over(p); ms += 10, live_ms(10)) assert_true(ms < 5000);
        assert_int_equal(ghosts(b), has_room ? 0 : 5);
        assert_int_equal(before_stop_values(p)->keys, ghosts(b));
        before_stop_free(p);
        close_both();
    }
}

TEST(handing_over_waits_for_an_answer_that_is_slow) {
    open_both("", LARGE);
    send_ghost("page", false);
    live_ms(2000);
    struct gossip_handover found;
    ways[2].free_us = clock_us + 2500000;
    while (!gossip_hand_over(a->node->gossip, &found)) live_ms(10);
    assert_true(found.sure && found.keys == 1);
    close_both();
}

/* ------------------------------------------------------- keys without a TTL */

#define VOLATILE "maxmemory 600000\nmaxmemory-policy volatile-lru\n"

static void fill_with_expiring_keys(const char *options_of_a) {
    open_both(options_of_a, VOLATILE);
    b->node->room.stays_empty = false;
    for (int i = 0; i < 800; i++, live_ms(STEP_MS)) ask(b, "SET filler%d %0900d EX 9000", i, 0);
    live_ms(2000);
    assert_true(info(b, "evicted_keys") > 0);
}

static bool has_page(struct home *h, const char *key) {
    struct shard *shard = h->node->shards[node_shard_of(h->node, bytes_str(key))];
    shard_lock(shard);
    bool is_whole = shard_holds_whole(shard, shard_ref(shard, bytes_str(key)).hash, node_now(h->node).wall_ms);
    shard_unlock(shard);
    return is_whole;
}

TEST(a_full_node_with_a_volatile_policy_fetches_only_the_values_without_a_ttl) {
    for (int is_smaller = 0; is_smaller < 2; is_smaller++) {
        fill_with_expiring_keys(is_smaller ? VOLATILE "maxmemory 1gb\n" : VOLATILE);
        send_ghost("expiring", false);
        send_ghost("persistent", false);
        live_ms(2000);
        assert_true(has_page(b, "persistent"));
        assert_false(has_page(b, "expiring"));
        close_both();
    }
}

TEST(a_node_that_stops_waits_until_a_full_peer_has_the_values_without_a_ttl) {
    fill_with_expiring_keys(VOLATILE);
    for (int i = 0; i < 20; i++) set_page(a, page_name(i), false), copy_lean(node_shard_of(a->node, bytes_str(page_name(i))));
    struct before_stop *p = before_stop_new(a->node->gossip);
    for (int ms = 0; before_stop_look(p).unconfirmed || before_stop_hand_over(p); ms += 10, live_ms(10)) assert_true(ms < 10000);
    for (int i = 0; i < 20; i++) assert_true(has_page(b, page_name(i)));
    before_stop_free(p);
    close_both();
}

TEST(a_new_node_with_a_volatile_policy_is_ready_once_it_has_the_values_without_a_ttl) {
    fill_with_expiring_keys(VOLATILE);
    close_home(b);
    for (int i = 0; i < 20; i++) set_page(a, page_name(i), false);
    live_ms(2000);
    open_home_in(2, "us", VOLATILE);
    for (int ms = 0; !gossip_has_values(b->node->gossip); ms += 10, live_ms(10)) assert_true(ms < 60000);
    for (int i = 0; i < 20; i++) assert_true(has_page(b, page_name(i)));
    close_both();
}

/* ----------------------------------------------------------------- eviction */

TEST(a_node_evicts_the_values_that_the_far_node_has_and_no_others) {
    for (int is_equal = 0; is_equal < 2; is_equal++) {
        open_both(is_equal ? LARGE : SMALL, LARGE);
        for (int i = 0; i < 12; i++) send_ghost(page_name(i), false);
        finish(b, "MGET page2 page5 page8 page11");
        live_ms(3000);
        assert_string_equal(ask(a, "DEBUG EVICT"), ":8\r\n");
        assert_int_equal(ghosts(a), 4);
        close_both();
    }
}

static bool is_lagging;
static bool log_lags(void *node, uint32_t shard) { return (void)node, (void)shard, is_lagging; }
static bool has_log(void *node) { return (void)node, true; }

TEST(a_node_keeps_the_values_that_the_far_node_has_yet_to_log) {
    open_both(SMALL, LARGE);
    b->node->gossip->config.applied.lags = log_lags;
    b->node->gossip->config.retire.logs = has_log;
    is_lagging = true;
    for (int i = 0; i < 12; i++) send_ghost(page_name(i), false);
    finish(b, "MGET page2 page5 page8 page11");
    live_ms(3000);
    assert_string_equal(ask(a, "DEBUG EVICT"), ":12\r\n");
    is_lagging = false;
    live_ms(3000);
    assert_string_equal(ask(a, "DEBUG EVICT"), ":8\r\n");
    close_both();
}

TEST(values_of_retired_replicas_are_told_apart_too) {
    open_both(SMALL, LARGE);
    for (int i = 0; i < 8; i++) set_page(b, page_name(i), false), live_ms(500);
    close_home(b);
    live_ms(1000);
    open_home_in(2, "us", LARGE)->node->room.stays_empty = true;
    b->node->gossip->config.retire.logs = has_log;
    for (int s = 0; !info(a, "gossip_replicas_retired"); s++, live_ms(1000)) assert_true(s < 100);
    live_ms(3000);
    finish(b, "MGET page1 page2 page3 page4 page5 page6");
    live_ms(3000);
    assert_string_equal(ask(a, "DEBUG EVICT"), ":2\r\n");
    close_both();
}

TEST(a_full_writer_with_an_equal_peer_deletes_pages_and_takes_small_writes) {
    open_both(SMALL, SMALL);
    ask(a, "SET session %0200d", 0);
    for (int i = 0; i < 100; i++) {
        send_ghost(page_name(i), true);
        assert_like(ask(a, "SET small v\nSTRLEN session"), "+OK\r\n:200\r\n");
    }
    assert_int_equal(ghosts(a), 0);
    assert_in_range(info(a, "evicted_keys"), 40, 70);
    assert_string_equal(finish(a, "WAIT 1 50000"), ":0\r\n");
    close_both();
}

TEST(large_writes_wait_for_confirmations_and_are_then_refused) {
    static const char *const writes[] = {"SET k", "HSET k f", "EVAL \"redis.call('SET', KEYS[1], ARGV[1])\" 1 k", "MULTI\nSET k",
                                         "MULTI\nEVAL \"redis.call('SET', KEYS[1], ARGV[1])\" 1 k"};
    char command[4300];
    open_both(SMALL, "");
    b->node->gossip->config.applied.lags = log_lags;
    b->node->gossip->config.retire.logs = has_log;
    is_lagging = true;
    for (; offer_page(a, page_name(pages), false); live_ms(200)) assert_true(++pages < 40);
    for (size_t i = 0; i < sizeof writes / sizeof *writes; i++) {
        snprintf(command, sizeof command, "%s x%04100d%s", writes[i], 0, *writes[i] == 'M' ? "\nEXEC" : "");
        assert_non_null(strstr(finish(a, command), "TRYAGAIN"));
        assert_true(took_ms >= 3000);
        assert_string_equal(ask(a, "EXISTS k\nSET small v"), ":0\r\n+OK\r\n");
    }
    is_lagging = false;
    assert_null(strstr(finish(a, command), "TRYAGAIN"));
    for (int i = 0; i < pages; i++) assert_string_equal(ask(b, "STRLEN %s", page_name(i)), ":10000\r\n");
    close_both();
}

TEST(a_writer_that_is_full_of_hot_small_values_deletes_no_page_that_is_on_its_way) {
    open_both(SMALL "evicted-reads-ms 0\n", LARGE);
    int count = 0;
    send_ghost(page_name(0), false);
    for (; info(a, "used_memory") < 590000; live_ms(20)) ask(a, "SET small%d %0900d", count++, 0);
    for (int round = 0; round < 60; round++, live_ms(100))
        for (int i = 0; i < count; i++) ask(a, "STRLEN small%d", i);
    for (int i = 1; i < 12; i++) send_ghost(page_name(i), false);
    live_ms(1000);
    for (int i = 0; i < 12; i++) assert_string_equal(ask(a, "STRLEN %s", page_name(i)), ":10000\r\n");
    assert_true(ghosts(a) > 50);
    close_both();
}

TEST(a_command_that_needs_no_value_fetches_none_while_its_writer_is_heard) {
    open_both("", "");
    send_ghost("page", false);
    assert_string_equal(ask(b, "EXISTS page\nTTL page\nSET page v NX"), ":1\r\n:-1\r\n$-1\r\n");
    close_both();
}

TEST(a_token_never_shows_the_value_that_a_ghost_has_replaced) {
    char command[128];
    open_both("", LARGE);
    ask(a, "SET page old");
    send_ghost("page", true);
    const char *token = strchr(ask(a, "ANNEAL TOKEN"), '\n') + 1;
    snprintf(command, sizeof command, "ANNEAL AWAIT %.*s 2000", (int)strcspn(token, "\r"), token);
    assert_string_equal(finish(b, command), ":1\r\n");
    assert_string_equal(finish(b, "CONFIG SET evicted-reads-ms 0\nGET page"), "+OK\r\n$-1\r\n");
    assert_string_equal(finish(b, "CONFIG SET evicted-reads-ms 2000\nSTRLEN page"), ":10000\r\n");
    close_both();
}

/* ------------------------------------------------------- a link that is full */

TEST(wait_ends_on_a_full_link) {
    open_both("", "");
    flooder = a;
    for (int i = 0; i < 5000; i++) ask(a, "SET small%d v", i % 50), live_ms(i % 4 ? 0 : STEP_MS);
    for (int i = 0; i < 10; i++) {
        assert_string_equal(finish(a, "SET small v\nWAIT 1 5000"), ":1\r\n");
        assert_in_range(took_ms, 1, 4 * DELAY_MS - 1);
    }
    set_page(a, "own", true);
    assert_string_equal(finish(a, "WAIT 1 2000"), ":1\r\n");
    assert_string_equal(ask(b, "STRLEN own"), ":10000\r\n");
    assert_true(ghosts(b) > 40);
    close_both();
}

TEST(a_node_leaves_with_its_values_handed_over_while_the_other_one_writes_pages) {
    open_both("", "");
    flooder = b;
    live_ms(2000);
    for (int i = 0; i < 40; i++) set_page(a, page_name(-1 - i), false), live_ms(STEP_MS);
    assert_string_equal(finish(a, "ANNEAL LEAVE"), "+OK\r\n");
    assert_in_range(took_ms, 1, 9000);
    assert_int_equal(atoi(ask(b, "DBSIZE") + 1), pages + 40);
    assert_int_equal(ghosts(b), 0);
    close_both();
}

TEST(a_small_writer_on_a_full_link_loses_no_page_and_takes_small_writes_at_once) {
    for (int is_full = 0; is_full < 2; is_full++) {
        char command[64];
        open_both(SMALL, is_full ? LARGE : "");
        flooder = a;
        for (int i = 0; i < 300; i++, live_ms(50)) assert_string_equal(ask(a, "SET small%d v", i), "+OK\r\n");
        flooder = NULL;
        assert_true(ghosts(a) > 50);
        live_ms(12000);
        ask(b, "CONFIG SET evicted-reads-ms 5000");
        for (int i = 0; i < pages; i++) {
            snprintf(command, sizeof command, "STRLEN %s", page_name(i));
            assert_string_equal(finish(b, command), ":10000\r\n");
        }
        assert_int_equal((long long)ghosts(b) + info(b, "evicted_keys_lost"), 0);
        close_both();
    }
}

TEST(a_full_writer_deletes_no_counter_with_a_page) {
    open_both(SMALL "maxmemory-policy allkeys-random\n", LARGE);
    ask(a, "EVAL \"local t = {} for i = 1, 5000 do t[i] = math.random() end redis.call('HSET', 'cart', 'photo', table.concat(t))\" 0");
    ask(a, "HINCRBY cart items 3");
    flooder = a;
    live_ms(20000);
    assert_string_equal(finish(a, "HINCRBY cart items 1"), ":4\r\n");
    close_both();
}

TEST(a_full_writer_deletes_no_page_of_which_only_the_expiry_has_not_crossed) {
    open_both(SMALL "maxmemory-policy allkeys-random\nask-peers \"\"\n", LARGE);
    set_page(b, "session", false);
    for (int i = 0; i < 10; i++) send_ghost(page_name(i), false);
    assert_string_equal(ask(a, "STRLEN session\nEXPIRE session 900"), ":10000\r\n:1\r\n");
    for (int i = 10; i < 900; i++) offer_page(a, page_name(i), false);
    assert_string_equal(ask(a, "TTL session"), ":900\r\n");
    close_both();
}

int main(void) {
    alarm(300); /* a hang is a failure */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(wait_makes_a_full_peer_fetch_the_values_of_this_client_only),
        cmocka_unit_test(wait_makes_a_small_peer_fetch_no_more_than_it_can_keep),
        cmocka_unit_test(wait_for_small_writes_between_the_ghosts_of_others_takes_one_round_trip),
        cmocka_unit_test(a_ghost_is_not_forgotten_among_many_later_writes),
        cmocka_unit_test(a_node_that_stops_counts_ghosts_as_unconfirmed_until_they_are_fetched),
        cmocka_unit_test(handing_over_waits_for_an_answer_that_is_slow),
        cmocka_unit_test(a_full_node_with_a_volatile_policy_fetches_only_the_values_without_a_ttl),
        cmocka_unit_test(a_node_that_stops_waits_until_a_full_peer_has_the_values_without_a_ttl),
        cmocka_unit_test(a_new_node_with_a_volatile_policy_is_ready_once_it_has_the_values_without_a_ttl),
        cmocka_unit_test(a_node_evicts_the_values_that_the_far_node_has_and_no_others),
        cmocka_unit_test(a_node_keeps_the_values_that_the_far_node_has_yet_to_log),
        cmocka_unit_test(values_of_retired_replicas_are_told_apart_too),
        cmocka_unit_test(a_full_writer_with_an_equal_peer_deletes_pages_and_takes_small_writes),
        cmocka_unit_test(large_writes_wait_for_confirmations_and_are_then_refused),
        cmocka_unit_test(a_writer_that_is_full_of_hot_small_values_deletes_no_page_that_is_on_its_way),
        cmocka_unit_test(a_command_that_needs_no_value_fetches_none_while_its_writer_is_heard),
        cmocka_unit_test(a_token_never_shows_the_value_that_a_ghost_has_replaced),
        cmocka_unit_test(wait_ends_on_a_full_link),
        cmocka_unit_test(a_node_leaves_with_its_values_handed_over_while_the_other_one_writes_pages),
        cmocka_unit_test(a_small_writer_on_a_full_link_loses_no_page_and_takes_small_writes_at_once),
        cmocka_unit_test(a_full_writer_deletes_no_counter_with_a_page),
        cmocka_unit_test(a_full_writer_deletes_no_page_of_which_only_the_expiry_has_not_crossed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
