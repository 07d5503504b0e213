/* Keyspace notifications: what subscribers hear of changes by clients of this node, by other nodes, and of expiries. */
#include "net/clients/events.h"

#include <stdlib.h>

#include "lattice/cache/state.h"
#include "net/routing/transfer/key_transfer.h"
#include "test/unit/net_place.h"
#include "test/unit/net_tell.h"

static struct place_to_be *p;
static struct client c, listener;
static struct node *other; /* another node of the cluster */

static int start(void **state) {
    (void)state;
    struct node_config config = {.clock = {.now = now, .entropy = entropy}, .shards = 16, .cluster_name = "c", .node_id = 2,
                                 .log_bytes_max = 1 << 20, .gossip = {GOSSIP_CONFIG_DEFAULT}};
    p = open_place("");
    other = node_new(&config);
    c = connect(p);
    listener = connect_from(p, 2, "127.0.0.1:4001", true);
    says(&c, "CONFIG SET notify-keyspace-events EAmn\r\n", "+OK\r\n");
    assert_true(send(&listener, "PSUBSCRIBE __key*\r\n"));
    listener.out.len = 0;
    return 0;
}

static int stop(void **state) {
    (void)state;
    hang_up(&listener);
    hang_up(&c);
    node_free(other);
    close_place(p);
    return 0;
}

/* The messages of a client, as "event key, event key". */
static struct buf heard;
static void on_message(void *session, struct bytes message) {
    if (session != listener.session) return;
    struct bytes part[4] = {{0}};
    const uint8_t *at = message.data + 4; /* past "*4\r\n" */
    for (int i = 0; i < 4; i++) {
        size_t len = strtoul((const char *)at + 1, NULL, 10);
        at = (const uint8_t *)strchr((const char *)at, '\n') + 1;
        part[i] = bytes_of(at, len);
        at += len + 2;
    }
    const char *name = memchr(part[2].data, ':', part[2].len);
    buf_printf(&heard, "%s%.*s %.*s", heard.len ? ", " : "", (int)(part[2].data + part[2].len - (const uint8_t *)name - 1), name + 1, (int)part[3].len,
               (const char *)part[3].data);
}
static void on_full(void *session) { (void)session; }

static void hear(const char *want) {
    static const struct outbox_receiver receiver = {on_message, on_full};
    outboxes_deliver(&p->worker.outboxes, &receiver);
    buf_put_byte(&heard, 0);
    assert_string_equal((char *)heard.data, want);
    buf_fini(&heard);
}

static void does(const char *line, const char *want) {
    char text[200];
    snprintf(text, sizeof text, "%s\r\n", line);
    assert_true(send(&c, text));
    c.out.len = 0;
    hear(want);
}

static void commands_have_the_events_of_redis(void **state) {
    (void)state;
    does("SET a 1 EX 100", "new a, set a, expire a");
    does("SET a 1", "set a");
    does("INCR a", "incrby a");
    does("GET none", "keymiss none");
    does("LPUSH l 1 2", "new l, lpush l");
    does("LMOVE l m RIGHT LEFT", "new m, lpush m, rpop l");
    does("LPOP l", "lpop l, del l");
    does("RENAME m n", "new n, rename_from m, rename_to n");
    does("SADD s x", "new s, sadd s");
    does("SADD s x", "");
    does("SMOVE s t x", "srem s, del s, new t, sadd t");
    does("ZADD z INCR 1 x", "new z, zincr z");
    does("ZMPOP 1 z MAX", "zpopmax z, del z");
    does("PERSIST a", "");
    does("DEL a n t", "del a, del n, del t");
}

static void a_key_that_expired_is_told_when_it_is_removed(void **state) {
    (void)state;
    does("PSETEX a 1000 1", "new a, set a, expire a");
    mono_us += 2000000;
    does("SET a 2 PX 1000", "expired a, new a, set a, expire a");
    mono_us += 2000000;
    worker_expire(&p->worker);
    hear("expired a");
}

static void a_moved_key_that_expired_on_its_way_is_told(void **state) {
    (void)state;
    struct node *node = p->worker.host->node;
    struct call call = {.node = node, .now_ms = node_now(node).wall_ms};
    struct key_transfer t = {.kind = TRANSFER_STRING, .value = bytes_str("1"), .until_ms = call.now_ms - 5, .is_hidden = true};
    struct place to = {0};
    does("CONFIG SET notify-keyspace-events Ex", "");
    to.shard = node->shards[node_locate(node, bytes_str("a"), &to.ref)];
    shard_lock(to.shard);
    assert_true(key_transfer_write(&call, &to, &t));
    shard_unlock(to.shard);
    says(&c, "EXISTS a\r\n", ":0\r\n");
    worker_expire(&p->worker);
    hear("expired a");
}

static void run(const char *line) {
    struct bytes words[8];
    char copy[200];
    size_t count = 0;
    struct buf out = {0};
    snprintf(copy, sizeof copy, "%s", line);
    for (char *word = strtok(copy, " "); word; word = strtok(NULL, " ")) words[count++] = bytes_str(word);
    command_run(other, words, count, &out);
    buf_fini(&out);
}

/* What another node did arrives, and is heard by its plainest name. */
static void told(const char *line, const char *want) {
    run(line);
    tell_at(other, p->node, mono_us / 1000);
    hear(want);
}

static void changes_of_other_nodes_are_told(void **state) {
    (void)state;
    told("APPEND a 1", "new a, set a");
    told("INCR a", "set a");
    told("EXPIRE a 100", "expire a");
    told("PERSIST a", "persist a");
    told("HSET h f 1 g 2", "new h, hset h");
    told("HDEL h f", "hdel h");
    told("DEL h", "del h");
    told("SET b 1 PX 1000", "new b, set b, expire b");
    mono_us += 2000000;
    node_expire(other, 0, 1); /* the node that wrote it removes it */
    tell_at(other, p->node, mono_us / 1000);
    hear("expired b");
}

static struct shard *lock_shard_of(struct node *node, const char *key) {
    struct shard *shard = node->shards[node_shard_of(node, bytes_str(key))];
    shard_lock(shard);
    return shard;
}

static void evict(const char *key) {
    struct shard *shard = lock_shard_of(p->node, key);
    shard_set_elsewhere(shard, shard_applied(shard));
    assert_int_equal(shard_evict_all(shard), 0);
    assert_true(shard_has_ghosts(shard, shard_ref(shard, bytes_str(key)).hash));
    shard_unlock(shard);
}

/* A delta that comes again gives the values back. */
static void neither_an_eviction_nor_a_value_that_comes_back_is_told(void **state) {
    (void)state;
    told("SET a 1 EX 100", "new a, set a, expire a");
    told("HSET h f 1 g 2", "new h, hset h");
    evict("a"), evict("h");
    hear("");
    told("GET a", "");
    says(&c, "GET a\r\nHLEN h\r\n", "$1\r\n1\r\n:2\r\n");
    hear("");
}

static void the_deletion_of_an_evicted_key_is_told(void **state) {
    (void)state;
    told("SET a 1", "new a, set a");
    evict("a");
    does("CONFIG SET evicted-reads-ms 0", "");
    does("DEL a", "del a");
    does("DEL a", "");
}

static void a_key_that_a_peer_has_evicted_for_good_is_told(void **state) {
    (void)state;
    told("HSET h f 1", "new h, hset h");
    struct shard *shard = lock_shard_of(other, "h");
    shard_evict_key(shard, &(struct eviction){.how = EVICT_KEYS}, shard_ref(shard, bytes_str("h")).hash, node_now(other).wall_ms);
    shard_unlock(shard);
    told("EXISTS h", "evicted h");
}

static void an_empty_read_tells_of_its_new_consumer(void **state) {
    (void)state;
    does("XGROUP CREATE s g 0 MKSTREAM", "new s, xgroup-create s");
    does("XREADGROUP GROUP g a STREAMS s >", "xgroup-createconsumer s");
    mono_us += 2000000;
    does("XREADGROUP GROUP g a STREAMS s >", "");
}

static void a_pause_removes_no_expired_key(void **state) {
    (void)state;
    does("SET a 1 PX 1", "new a, set a, expire a");
    does("CLIENT PAUSE 60000 WRITE", "");
    mono_us += 2000000;
    uint64_t writes = node_write_count(p->node);
    worker_expire(&p->worker);
    assert_int_equal(node_write_count(p->node), writes);
    says(&c, "CLIENT UNPAUSE\r\n", "+OK\r\n");
    mono_us += 2000000;
    worker_expire(&p->worker);
    assert_true(node_write_count(p->node) > writes);
    hear("expired a");
}

static void nothing_is_told_while_the_option_is_empty(void **state) {
    (void)state;
    does("CONFIG SET notify-keyspace-events \"\"", "");
    does("SET a 1", "");
    told("SET b 1", "");
    does("CONFIG SET notify-keyspace-events E", "");
    does("SET a 1", "");
    does("CONFIG SET notify-keyspace-events Es", "");
    does("SET a 1", "");
    does("SADD s 1", "sadd s");
    says(&c, "CONFIG SET notify-keyspace-events KEA\r\nCONFIG GET notify-keyspace-events\r\n",
         "+OK\r\n*2\r\n$22\r\nnotify-keyspace-events\r\n$3\r\nAKE\r\n");
}

static void a_write_to_an_evicted_key_makes_no_new_key(void **state) {
    (void)state;
    told("SET a 1", "new a, set a");
    evict("a");
    does("SET a 2", "set a");
}

/* A merge that meets a ghost tells tracking clients that any key may have changed. */
static void a_change_is_told_although_all_tracked_keys_are_invalidated_with_it(void **state) {
    (void)state;
    says(&c, "CLIENT TRACKING ON BCAST\r\n", "+OK\r\n");
    told("SET a 1", "new a, set a");
    struct shard *shard = lock_shard_of(p->node, "a");
    shard_delete(shard, shard_ref(shard, bytes_str("a")), node_now(p->node).wall_ms);
    watched_unnamed(shard, 2);
    shard_unlock(shard);
    hear("del a");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, start, stop)

int main(void) {
    const struct CMUnitTest tests[] = {
        TEST(commands_have_the_events_of_redis),
        TEST(a_key_that_expired_is_told_when_it_is_removed),
        TEST(a_moved_key_that_expired_on_its_way_is_told),
        TEST(changes_of_other_nodes_are_told),
        TEST(neither_an_eviction_nor_a_value_that_comes_back_is_told),
        TEST(a_key_that_a_peer_has_evicted_for_good_is_told),
        TEST(an_empty_read_tells_of_its_new_consumer),
        TEST(a_pause_removes_no_expired_key),
        TEST(the_deletion_of_an_evicted_key_is_told),
        TEST(a_change_is_told_although_all_tracked_keys_are_invalidated_with_it),
        TEST(nothing_is_told_while_the_option_is_empty),
        TEST(a_write_to_an_evicted_key_makes_no_new_key),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
