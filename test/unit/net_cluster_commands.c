/* Commands that wait for another node or for the disk, and those that describe the other node. The clients a, b and c use p, and d uses q. */
#include "gossip/services/trips.h"
#include "net/clients/waiters.h"
#include "test/unit/net_null_disk.h"
#include "test/unit/net_talk.h"

static struct place_to_be *q;
static struct client d;

static struct end {
    int link; /* that was dialled and is not up yet, or -1 */
    struct buf sent[256];
    size_t count;
} ends[2];
static bool cut;

static enum status dial(void *end, int link, const char *address, bool broadcasts) {
    (void)address, (void)broadcasts;
    ((struct end *)end)->link = link;
    return STATUS_OK;
}
static void hangup(void *end, int link) { (void)end, (void)link; }
static void broadcast(void *self, struct bytes frame) {
    struct end *end = self;
    assert_true(end->count < 256);
    if (!cut) buf_put_bytes(&end->sent[end->count++], frame);
}
static enum status send_frame(void *end, int link, struct bytes frame) { return (void)link, broadcast(end, frame), STATUS_OK; }

static void wire_up(struct node_config *node, struct config *options) {
    bool first = node->node_id == 1;
    read_config_file(node, options);
    ends[!first].link = -1;
    node->gossip.transport = (struct transport_port){dial, hangup, send_frame, broadcast, &ends[!first]};
    node->gossip.address = first ? "p:1" : "q:1";
    node->gossip.join = first ? "q:1" : "p:1";
}

static void step(struct node *node, struct end *own, struct end *other) {
    int link = own->link;
    own->link = -1;
    if (link >= 0) gossip_step(node->gossip, &(struct gossip_event){.kind = GOSSIP_UP, .link = link}, now(NULL));
    for (size_t i = 0; i < other->count; i++) {
        gossip_step(node->gossip, &(struct gossip_event){.kind = GOSSIP_FRAME, .frame = buf_bytes(&other->sent[i])}, now(NULL));
        buf_fini(&other->sent[i]);
    }
    other->count = 0;
    node_flush(node);
    gossip_step(node->gossip, &(struct gossip_event){.kind = GOSSIP_TICK}, now(NULL));
}

/* Frames take no time. */
static void pass_ms(int64_t ms) {
    for (int i = 0; i < 40; i++) {
        if (i % 4 == 0) mono_us += ms * 100;
        step(p->node, &ends[0], &ends[1]);
        step(q->node, &ends[1], &ends[0]);
    }
}

static int begin(void **state) {
    before_place_opens = wire_up;
    cut = false;
    place_number = 1;
    begin_talk(state);
    place_number = 0x9af;
    q = open_place("");
    come(&d, &q->worker, 4);
    pass_ms(3000);
    return 0;
}

static int end(void **state) {
    cut = true;
    pass_ms(0);
    go(&d);
    close_place(q);
    before_place_opens = NULL;
    return end_talk(state);
}

#define PAIR(test, config) cmocka_unit_test_prestate_setup_teardown(test, begin, end, (char[]){config})

/* The other node writes, and this one does not hear of it. */
static void write_unheard(const char *commands) {
    cut = true;
    answer(&d, commands);
    pass_ms(10);
    cut = false;
}

static void members_are_described_and_forgotten(void **state) {
    (void)state;
    talk(&a, "SET k 1; ANNEAL LAG", "+OK [[node 00000000000009af address q:1 ack-us :... unacked :... missing :0 digest-age-ms :... outbox-bytes :0]]");
    pass_ms(3000);
    talk(&a, "ANNEAL NODES", text_of("[[node 0000000000000001 ...] [node 00000000000009af incarnation %016llx address q:1 region '' state up link up "
                                     "silent-ms :... clock-offset-ms :0 round-trip-us :... unacked :0 missing :0 memory ok options-differ '' format-level-highest :3 "
                                     "version '' cluster-keys '' sequencer no]]",
                                     (unsigned long long)gossip_self(q->node->gossip).incarnation));
    for (int shard = 0; shard < 16; shard++)
        talk(&a, text_of("ANNEAL DIGEST %d", shard), text_of("%016llx", (unsigned long long)gossip_digest(q->node->gossip, shard)));
    talk(&a, "ANNEAL DIGEST 16; ANNEAL DIGEST -1; ANNEAL DIGEST 1 2", "-ERR no such shard -ERR no such shard " ARITY("anneal|digest"));
    talk(&a, "ANNEAL FORGET 9af; ANNEAL FORGET 9afx; ANNEAL FORGET 000000000000009af", "-ERR that node is not down -ERR no such node -ERR no such node");
    cut = true;
    for (int i = 0; i < 3; i++) pass_ms(5000);
    talk(&a, "ANNEAL FORGET 00000000000009af; ANNEAL LEAVE", "+OK +OK");
    assert_true(gossip_has_left(p->node->gossip));
}

static void wait_and_numsub_ask_the_other_node(void **state) {
    (void)state;
    talk(&a, "WAIT x 0; WAIT 1 0 x; WAIT 1 0 REGION x; WAIT 1 0", NOT_INTEGER " " ARITY("wait") " " SYNTAX " :1");
    for (int i = 0; i < 2; i++) {
        talk(&a, "MSET k 1 l 2 m 3; WAIT 1 0 REGION LOCAL", "+OK");
        pass_ms(10);
        talk(&a, "", ":1");
    }
    talk(&d, "SUBSCRIBE s", "[subscribe s :1]");
    talk(&a, "PUBSUB NUMSUB x s", "");
    pass_ms(10);
    talk(&a, "PUBSUB SHARDNUMSUB s", "[x :0 s :1]");
    pass_ms(10);
    talk(&a, "MULTI; PUBSUB NUMSUB s; EXEC; SET k 2", "[s :0] +OK +QUEUED [[s :0]] +OK");
    takes(&a, "WAIT 1 7", 7000, ":0");
    takes(&a, "PUBSUB NUMSUB s", 500000, "[s :0]");
    for (int i = 0; i < 4; i++) {
        talk(&a, i % 2 ? "WAIT 1 0" : "PUBSUB NUMSUB s", "");
        talk(&b, "CLIENT UNBLOCK 1 ERROR", ":1");
        talk(&a, "", "-UNBLOCKED...");
    }
}

static void a_token_is_awaited(void **state) {
    (void)state;
    static const char *const wrong[] = {"''", "1", "1-1", "1-1-", "1--1", "1+1-1", "1-1-1-", "1-1-g", "1-1-:", "1-1-00000000000000001"};
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) talk(&a, text_of("ANNEAL AWAIT %s 1", wrong[i]), "-ERR invalid token...");
    write_unheard("SET k 1");
    const char *token = text_of("%s", answer(&d, "ANNEAL TOKEN"));
    takes(&a, text_of("ANNEAL AWAIT %s 5", token), 5000, ":0");
    talk(&a, text_of("ANNEAL AWAIT %s -1; ANNEAL AWAIT %s 0; GET k", token, token), "-ERR timeout is negative");
    pass_ms(3000);
    talk(&a, "", ":1 1");
    gossip_declared_gone(p->node->gossip, gossip_self(p->node->gossip));
    mono_us++;
    talk(&a, "ANNEAL TOKEN; ANNEAL TOKEN", "-ERR this node has started over...again 0000000000000001-...");
}

static void reads_of_one_key_ask_the_other_node(void **state) {
    (void)state;
    struct gossip_token seen[2];
    write_unheard("SET k3 v");
    talk(&a, "GET k3; ANNEAL TOKEN", "");
    pass_ms(0);
    talk(&a, "", "v");
    pass_ms(3000);
    talk(&a, "", "0000000000000001-...");
    for (int i = 0; i < 2; i++) {
        pass_ms(3000);
        write_unheard(text_of("SET k%d v", i));
        talk(&a, text_of("GET other; MGET x8 x9; %s k%d", i ? "MGET" : "STRLEN", i), "nil [nil nil]");
        pass_ms(0);
        talk(&a, "", i ? "[v]" : ":1");
        assert_int_equal(a.session->seen.len, sizeof *seen);
        memcpy(&seen[i], a.session->seen.data, sizeof *seen);
    }
    assert_true(seen[1].point > seen[0].point);
    takes(&a, "ANNEAL TOKEN", 1000000 + gossip_distance_us(p->node->gossip), "-ERR this connection has read something of another node that does not arrive here...");
    talk(&a, "ANNEAL TOKEN; SET k5 v; GET k5; REVOKE k6 EX 9; GET k6", "0000000000000001-... +OK v :0 nil");
    takes(&a, "GETRANGE k7 0 1", 5000000, "''");
}

static void evict_all(void) {
    struct rng rng;
    rng_seed(&rng, 1);
    pass_ms(3000);
    for (uint32_t i = 0; i < p->node->shard_count; i++) {
        shard_lock(p->node->shards[i]);
        shard_evict(p->node->shards[i], &(struct eviction){.how = EVICT_VALUES, .all_sizes = true}, &rng, 1 << 20, mono_us / 1000);
        shard_unlock(p->node->shards[i]);
    }
}

/* Without a node that has no limit, an evicted key may be lost. Then commands that only ask whether it exists wait as well. */
static void wait_for_evicted_values(bool may_be_lost) {
    static const char *const rows[][3] = {{"STRLEN k", "", ":100"}, {"SET k v GET", "", "0...0"}, {"SET k v NX", NULL, "nil"}, {"EXISTS k", NULL, ":1"},
                                          {"MULTI; APPEND k x; ECHO x; EXEC", "+OK +QUEUED +QUEUED", "[:101 x]"},
                                          {"EVAL \"return redis.call('STRLEN', 'k')\" 1 k", "", ":100"},
                                          {"MGET 1 2 3 4 5 6 7 8 9 1 2 3 4 5 6 7 8 9 k", "", "[nil ... 0...0]"},
                                          {"PURGE t; SET k v NX", "+OK", "+OK"}, {"PURGE t; SET k v EX 9", "+OK +OK", ""}, {"PURGE t; EXISTS k", "+OK", ":0"}};
    talk(&a, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru", "+OK");
    if (may_be_lost) talk(&d, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru", "+OK");
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        pass_ms(1000);
        talk(&d, text_of("SET k %s TAG t", zeros(100)), "+OK");
        evict_all();
        bool at_once = !rows[i][1] && !may_be_lost;
        talk(&a, rows[i][0], at_once ? rows[i][2] : rows[i][1] ? rows[i][1] : "");
        pass_ms(5);
        talk(&a, "", at_once ? "" : rows[i][2]);
    }
    talk(&d, text_of("SET l %s", zeros(100)), "+OK");
    evict_all();
    takes(&a, "GET l", 20000, "nil");
    takes(&a, "APPEND l x", 3000000, "-TRYAGAIN the old value was evicted here...");
}

static void commands_wait_for_evicted_values(void **state) { (void)state, wait_for_evicted_values(false); }
static void commands_wait_for_proof_that_a_key_exists_where_all_nodes_evict(void **state) { (void)state, wait_for_evicted_values(true); }

static void an_item_is_left_to_clients_of_its_own_node_for_a_moment(void **state) {
    (void)state;
    static const char *const rows[][3] = {{"BLPOP l 0", "RPUSH l x", "[l x]"},
                                          {"XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >", "XADD s * f v", "[[s ...]]"}};
    struct client writer;
    come(&writer, &q->worker, 5);
    talk(&d, "XGROUP CREATE s g 0 MKSTREAM", "+OK");
    pass_ms(10);
    for (int i = 0; i < 2; i++) {
        talk(&a, rows[i][0], "");
        talk(&d, rows[i][0], "");
        pass_ms(100);
        answer(&writer, rows[i][1]);
        pass_ms(0);
        assert_ptr_equal(worker_next_ready(&p->worker), a.session);
        talk(&a, "", "");
        assert_in_range(a.session->wait.due_us, mono_us + 1, mono_us + 1000000);
        answer(&b, rows[i][1]); /* an item of this node ends the moment */
        talk(&a, "", rows[i][2]);
        talk(&d, "", rows[i][2]);
    }
    talk(&a, "DEL l; BLPOP l 0", ":...");
    for (int i = 0; i < 5; i++) pass_ms(3000); /* the other node has no client that waits any more */
    answer(&writer, "RPUSH l y");
    pass_ms(0);
    talk(&a, "", "[l y]");
    go(&writer);
}

/* The other node has the later clock in the shard of one key, and this one in that of the other. */
static void one_of_two_concurrent_commands_wins_all_keys(void **state) {
    (void)state;
    static const char *const writes[] = {"MSET k1 p k2 p", "EVAL \"redis.call('MSET', 'k1', 'p', 'k2', 'p')\" 0",
                                         "EVAL \"redis.call('SET', ARGV[1], 'p') redis.call('MSET', 'k1', 'p', 'k2', 'p')\" 0 k1",
                                         "EVAL \"redis.call('DEL', 'x') redis.call('GET', 'k1') redis.call('MSET', 'k1', 'p', 'k2', 'p')\" 0"};
    for (int i = 0; i < 8; i++) {
        for (int n = 0; n < 9; n++) talk(&a, i % 2 ? "SET k1 0" : "SET k2 0", "+OK");
        for (int n = 0; n < 5; n++) talk(&d, "MSET k1 q k2 q", "+OK");
        answer(&a, writes[i / 2]);
        pass_ms(10);
        talk(&d, "MGET k1 k2", "[p p]");
    }
}

static void count_wake(void *arg) { ++*(int *)arg; }

static void ready_clients_are_served_in_order(void **state) {
    (void)state;
    struct session *all[] = {a.session, b.session, c.session};
    p->worker.outboxes.wake = count_wake;
    p->worker.outboxes.arg = &p->wakes;
    for (int dropped = 0; dropped < 3; dropped++) {
        for (int i = 0; i < 6; i++) worker_add_ready(&p->worker, all[i % 3]);
        worker_drop_ready(&p->worker, all[dropped]);
        worker_add_ready(&p->worker, all[dropped]);
        for (int i = 0; i < 3; i++)
            if (i != dropped) assert_ptr_equal(worker_next_ready(&p->worker), all[i]);
        assert_ptr_equal(worker_next_ready(&p->worker), all[dropped]);
        assert_null(worker_next_ready(&p->worker));
    }
    assert_int_equal(p->wakes, 3 * 4);
}

static void let_save(struct keeper *keeper) {
    for (int i = 0; i < 40; i++) keeper_step(keeper, now(NULL));
}

#define NO_DIRECTORY "-ERR this node keeps nothing: it has no directory"
#define IN_PROGRESS "-ERR Background save already in progress"

static void one_checkpoint_is_written_at_a_time(void **state) {
    (void)state;
    int syncs;
    talk(&a, "SAVE; BGSAVE; BGREWRITEAOF; BGSAVE x; BGSAVE x y", NO_DIRECTORY " " NO_DIRECTORY " " NO_DIRECTORY " " SYNTAX " " SYNTAX);
    talk(&a, "WAITAOF 0 0 0; WAITAOF 1 0 0; WAITAOF 0 0 -1", "[:0 :0] -ERR WAITAOF cannot be used when ... disabled. -ERR timeout is negative");
    talk(&a, "WAITAOF 2 0 0; WAITAOF -1 0 0; WAITAOF 0 -1 0",
         "-ERR ... between 0 and 1 -ERR ... between 0 and 1 -ERR value is out of range, must be positive");
    struct keeper *keeper = keep_nothing(p->node, &syncs);
    takes(&a, "WAITAOF 0 1 4000", 4000000, "[:1 :0]");
    talk(&a, "LASTSAVE; BGSAVE; BGSAVE; SAVE", ":1 +Background saving started " IN_PROGRESS " " IN_PROGRESS);
    talk(&a, "BGSAVE SCHEDULE; BGREWRITEAOF", "+Background saving scheduled +Background append only file rewriting scheduled");
    let_save(keeper);
    talk(&a, "LASTSAVE; SAVE", ":5");
    talk(&a, "", "");
    let_save(keeper);
    look_us = 2000;
    talk(&a, "CONFIG SET latency-monitor-threshold 1; SET k v", "+OK +OK +OK");
    talk(&a, "LATENCY HISTORY aof-write; SHUTDOWN SAVE", "[[:5 :2]]");
    disk_fails = true;
    let_save(keeper);
    disk_fails = false;
    talk(&a, "", "-ERR the checkpoint failed: input/output error");
    assert_int_equal(p->shutdowns, 0);
    node_keep(p->node, NULL, false);
    keeper_free(keeper);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        PAIR(members_are_described_and_forgotten, ""),
        PAIR(wait_and_numsub_ask_the_other_node, ""),
        PAIR(a_token_is_awaited, ""),
        PAIR(reads_of_one_key_ask_the_other_node, "ask-peers k 5000"),
        PAIR(commands_wait_for_evicted_values, ""),
        PAIR(commands_wait_for_proof_that_a_key_exists_where_all_nodes_evict, ""),
        PAIR(an_item_is_left_to_clients_of_its_own_node_for_a_moment, ""),
        PAIR(one_of_two_concurrent_commands_wins_all_keys, ""),
        TALK(ready_clients_are_served_in_order),
        TALK(one_checkpoint_is_written_at_a_time),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
