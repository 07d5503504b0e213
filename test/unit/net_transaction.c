/* MULTI, EXEC and WATCH of sessions without a socket: what is refused, what EXEC runs, and which changes it notices. */
#include "persist/disk/keeper.h"
#include "test/unit/net_place.h"
#include "test/unit/net_tell.h"

#define OK "+OK\r\n"
#define QUEUED "+QUEUED\r\n"
#define BROKEN "*-1\r\n" /* a watched key has changed */
#define NOT_RUN "-EXECABORT Transaction discarded because of previous errors.\r\n"

static void commands_wait_for_exec(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p), other = connect_from(p, 2, "127.0.0.1:4001", true);
    says(&c, "MULTI\r\nSET a 1\r\nINCR a\r\nNOSUCH\r\n", OK QUEUED QUEUED "-ERR unknown command 'NOSUCH', with args beginning with: \r\n");
    says(&other, "GET a\r\n", "$-1\r\n");
    says(&c, "EXEC\r\nGET a\r\n", NOT_RUN "$-1\r\n");
    says(&c, "MULTI\r\nSET a 1\r\nINCR a\r\nSADD a x\r\nGET a\r\n", OK QUEUED QUEUED QUEUED QUEUED);
    memset(c.query.data, '#', c.query.cap); /* the queue has copies */
    says(&other, "GET a\r\n", "$-1\r\n");
    says(&c, "EXEC\r\n", "*4\r\n" OK ":2\r\n-WRONGTYPE Operation against a key holding the wrong kind of value\r\n$1\r\n2\r\n");
    says(&c, "GET a\r\nEXEC\r\n", "$1\r\n2\r\n-ERR EXEC without MULTI\r\n");
    says(&c, "MULTI\r\nEXEC\r\n", OK "*0\r\n");
    hang_up(&c);
    hang_up(&other);
    close_place(p);
}

/* Short queues, few calls and few shards each have memory of their own. */
static void transactions_of_any_size_keep_their_arguments(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    for (int count = 1; count < 20; count++) {
        struct buf replies = {0};
        char request[500];
        says(&c, "MULTI\r\n", OK);
        buf_printf(&replies, "*%d\r\n", count);
        for (int i = 0; i < count; i++) {
            snprintf(request, sizeof request, "INCRBY %d:%0*d %d\r\n", count, (i + 1) * count * 37 % 400, i, i);
            says(&c, request, QUEUED);
            buf_printf(&replies, ":%d\r\n", i);
        }
        says(&c, "EXEC\r\n", (const char *)replies.data);
        buf_fini(&replies);
    }
    says(&c, "DBSIZE\r\n", ":190\r\n");
    hang_up(&c);
    close_place(p);
}

/* Each line ends with EXEC or DISCARD, and the session is as new afterwards. */
static void errors_are_those_of_redis(void **state) {
    (void)state;
    static const char *const cases[][2] = {
        {"MULTI\r\nMULTI\r\nWATCH a\r\nPING\r\nEXEC\r\n",
         OK "-ERR MULTI calls can not be nested\r\n-ERR WATCH inside MULTI is not allowed\r\n" QUEUED "*1\r\n+PONG\r\n"},
        {"MULTI\r\nSET a\r\nPING\r\nEXEC\r\n", OK "-ERR wrong number of arguments for 'set' command\r\n" QUEUED NOT_RUN},
        {"MULTI\r\nEXEC now\r\nEXEC\r\n",
         OK "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command\r\n-ERR EXEC without MULTI\r\n"},
        {"MULTI\r\nSAVE\r\nEXEC\r\n", OK "-ERR Command not allowed inside a transaction\r\n" NOT_RUN},
        {"MULTI\r\nDISCARD now\r\nDISCARD\r\n", OK "-ERR wrong number of arguments for 'discard' command\r\n" OK},
        {"DISCARD\r\n", "-ERR DISCARD without MULTI\r\n"},
        {"MULTI\r\nRESET\r\nEXEC\r\n", OK "+RESET\r\n-ERR EXEC without MULTI\r\n"},
        {"MULTI\r\nUNWATCH\r\nPING a b\r\nEXEC\r\n", OK QUEUED QUEUED "*2\r\n" OK "-ERR wrong number of arguments for 'ping' command\r\n"},
    };
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) says(&c, cases[i][0], cases[i][1]);
    assert_false(send(&c, "MULTI\r\nQUIT\r\n"));
    hears(&c, OK OK);
    hang_up(&c);
    close_place(p);
}

/* -------------------------------------------------------------------- WATCH */

/* What happens between WATCH k and EXEC, and whether the transaction runs then. */
static const struct {
    const char *before, *meanwhile;
    bool runs;
} CHANGES[] = {
    {"", "GET k\r\n", true},
    {"", "SET l 1\r\n", true},
    {"", "SET k 1\r\n", false},
    {"", "DEL k\r\n", true},
    {"INCR k\r\nDEL k\r\n", "DEL k\r\nFLUSHALL\r\n", true}, /* although the reset increment is remembered for peers */
    {"", "SET k 1\r\nDEL k\r\n", false},
    {"SET k 1\r\n", "SET k 1\r\n", false},
    {"SET k 1\r\n", "DEL k\r\nSET k 1\r\n", false},
    {"SET k 1\r\n", "FLUSHALL\r\n", false},
    {"SET k 1\r\n", "EXPIRE k 100\r\n", false},
    {"SET k 1\r\n", "INCRBY k 0\r\n", false},
    {"SET k 1\r\n", "SET k 2 NX\r\nSADD k 1\r\n", true},
    {"SADD k a b\r\n", "SADD k b\r\n", true},
    {"SADD k a b\r\n", "SADD k b c\r\n", false},
    {"SADD k a b\r\n", "SREM k a\r\n", false},
    {"ZADD k 1 a 2 b\r\n", "ZADD k 2 b\r\n", true},
    {"ZADD k 1 a 2 b\r\n", "ZADD k 3 b\r\n", false},
    {"HSET k a 1\r\n", "HSET k a 1\r\n", false},
    {"SET k 1\r\n", "RENAME k l\r\n", false},
    {"SET l 1\r\n", "RENAME l k\r\n", false},
};

static void exec_notices_changes_of_watched_keys(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p), other = connect_from(p, 2, "127.0.0.1:4001", true);
    for (size_t i = 0; i < sizeof CHANGES / sizeof *CHANGES; i++) {
        for (int own = 0; own < 2; own++) {
            assert_true(send(&other, "FLUSHALL\r\n") && send(&other, CHANGES[i].before));
            says(&c, "WATCH x k\r\n", OK);
            assert_true(send(own ? &c : &other, CHANGES[i].meanwhile));
            c.out.len = other.out.len = 0;
            says(&c, "MULTI\r\nECHO a\r\nEXEC\r\n", CHANGES[i].runs ? OK QUEUED "*1\r\n$1\r\na\r\n" : OK QUEUED BROKEN);
        }
    }
    hang_up(&c);
    hang_up(&other);
    close_place(p);
}

static void a_watch_ends_with_exec_discard_and_unwatch(void **state) {
    (void)state;
    static const char *const ends[] = {"UNWATCH\r\n", "MULTI\r\nDISCARD\r\n", "MULTI\r\nEXEC\r\n", "RESET\r\n", "MULTI\r\nFOO\r\nEXEC\r\n"};
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    for (size_t i = 0; i < sizeof ends / sizeof *ends; i++) {
        says(&c, "WATCH k\r\nWATCH k l\r\n", OK OK);
        assert_true(send(&c, ends[i]));
        c.out.len = 0;
        says(&c, "SET k 1\r\nMULTI\r\nPING\r\nEXEC\r\n", OK OK QUEUED "*1\r\n+PONG\r\n");
    }
    says(&c, "WATCH k l m\r\n", OK);
    hang_up(&c); /* nothing leaks */
    close_place(p);
}

static void exec_notices_that_a_watched_key_has_expired(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    says(&c, "SET k 1 PX 10\r\nWATCH k\r\n", OK OK);
    mono_us += 9000;
    says(&c, "MULTI\r\nGET k\r\nEXEC\r\n", OK QUEUED "*1\r\n$1\r\n1\r\n");
    says(&c, "WATCH k\r\nMULTI\r\nGET k\r\n", OK OK QUEUED);
    mono_us += 2000;
    says(&c, "EXEC\r\n", BROKEN);
    says(&c, "WATCH k\r\n", OK); /* it has expired already, so its removal changes nothing */
    assert_int_equal(worker_expire(&p->worker), 1);
    says(&c, "MULTI\r\nGET k\r\nEXEC\r\n", OK QUEUED "*1\r\n$-1\r\n");
    says(&c, "SET k 1 PX 10\r\nWATCH k\r\n", OK OK);
    mono_us += 20000;
    says(&c, "SET k 1\r\nMULTI\r\nGET k\r\nEXEC\r\n", OK OK QUEUED BROKEN);
    hang_up(&c);
    close_place(p);
}

static void exec_notices_what_other_nodes_have_written(void **state) {
    (void)state;
    static const char *const writes[][4] = {
        {"SET", "k", "2"}, {"DEL", "k"}, {"SET", "k", "1"}, {"INCRBY", "k", "5"}, {"EXPIRE", "k", "100"}, {"FLUSHALL"}};
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    struct node_config config = {.clock = p->node->clock, .shards = 16, .cluster_name = "c", .node_id = 2, .log_bytes_max = 1 << 20,
                                 .gossip = {GOSSIP_CONFIG_DEFAULT}};
    struct node *other = node_new(&config);
    struct buf out = {0};
    says(&c, "SET k 1\r\nSET l 1\r\n", OK OK);
    tell_at(p->node, other, 1000);
    for (size_t i = 0; i < sizeof writes / sizeof *writes; i++) {
        struct bytes argv[4];
        size_t argc = 0;
        while (argc < 4 && writes[i][argc]) argv[argc] = bytes_str(writes[i][argc]), argc++;
        says(&c, "WATCH k\r\nMULTI\r\nPING\r\n", OK OK QUEUED);
        command_run(other, argv, argc, &out);
        tell_at(other, p->node, 1000);
        says(&c, "EXEC\r\n", BROKEN);
    }
    says(&c, "WATCH l\r\n", OK);
    command_run(other, (struct bytes[]){bytes_str("SET"), bytes_str("k"), bytes_str("3")}, 3, &out);
    tell_at(other, p->node, 1000);
    says(&c, "MULTI\r\nGET k\r\nEXEC\r\n", OK QUEUED "*1\r\n$1\r\n3\r\n");
    buf_fini(&out);
    node_free(other);
    hang_up(&c);
    close_place(p);
}

/* The others have declared this node gone, so it starts over without data. */
static void exec_notices_that_the_node_has_started_over(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    says(&c, "WATCH k\r\nMULTI\r\nPING\r\n", OK OK QUEUED);
    for (uint32_t i = 0; i < p->node->shard_count; i++) {
        shard_lock(p->node->shards[i]);
        shard_reset(p->node->shards[i], shard_self(p->node->shards[i]));
        shard_unlock(p->node->shards[i]);
    }
    says(&c, "EXEC\r\n", BROKEN);
    hang_up(&c);
    close_place(p);
}

/* ------------------------------------------------------- what EXEC must not do */

/* WAIT would wait 10 s for a peer. INFO takes the lock of gossip, which must not be taken while shards are locked, so it runs last. */
static void nothing_waits_in_exec(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    says(&c, "MULTI\r\nINFO keyspace\r\nSET a 1\r\nWAIT 1 10000\r\nFLUSHALL\r\nSET b 1\r\nINFO keyspace\r\nGET b\r\nEXEC\r\n",
         OK QUEUED QUEUED QUEUED QUEUED QUEUED QUEUED QUEUED "*7\r\n$56\r\n# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0,subexpiry=0\r\n\r\n" OK ":0\r\n" OK OK
         "$56\r\n# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0,subexpiry=0\r\n\r\n$1\r\n1\r\n");
    says(&c, "RPUSH q a\r\nMULTI\r\nBLPOP q 0\r\nBLPOP q 0\r\nBZPOPMIN z 0\r\nEXEC\r\n",
         ":1\r\n" OK QUEUED QUEUED QUEUED "*3\r\n*2\r\n$1\r\nq\r\n$1\r\na\r\n*-1\r\n*-1\r\n");
    assert_false(c.session->wait.parked);
    hang_up(&c);
    close_place(p);
}

static void a_pause_holds_exec_if_its_commands_write(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client boss = connect(p), writes = connect_from(p, 2, "127.0.0.1:4001", true), reads = connect_from(p, 3, "127.0.0.1:4002", true);
    says(&writes, "MULTI\r\nSET a 1\r\n", OK QUEUED);
    says(&reads, "MULTI\r\nGET a\r\n", OK QUEUED);
    says(&boss, "CLIENT PAUSE 100 WRITE\r\n", OK);
    says(&reads, "EXEC\r\n", "*1\r\n$-1\r\n");
    says(&writes, "EXEC\r\n", "");
    assert_false(request_retry(writes.session, &writes.out));
    mono_us += 100000;
    assert_true(request_retry(writes.session, &writes.out));
    hears(&writes, "*1\r\n" OK);
    hang_up(&boss);
    hang_up(&writes);
    hang_up(&reads);
    close_place(p);
}

static void while_a_node_loads_exec_runs_only_what_may_run(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    says(&c, "MULTI\r\nGET a\r\n", OK QUEUED);
    atomic_store(&p->host.loading, true);
    says(&c, "EXEC\r\n", "-EXECABORT Transaction discarded because of: LOADING anneal is loading the dataset in memory\r\n");
    says(&c, "MULTI\r\nSELECT 0\r\nEXEC\r\n", OK QUEUED "*1\r\n" OK);
    says(&c, "MULTI\r\nGET a\r\nEXEC\r\n", OK "-LOADING anneal is loading the dataset in memory\r\n" NOT_RUN);
    hang_up(&c);
    close_place(p);
}

/* ------------------------------------------------------------------- memory */

static void the_queue_has_a_limit(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    p->host.limits.query_bytes_max = 10000;
    says(&c, "MULTI\r\n", OK);
    int queued = 0;
    while (send(&c, "SET a 1\r\n") && c.out.data[0] == '+') queued++, c.out.len = 0;
    hears(&c, "-ERR the commands of the transaction would exceed client-query-buffer-limit\r\n");
    assert_in_range(queued, 20, 100);
    assert_in_range(c.session->transaction->bytes, 9000, 10000);
    says(&c, "EXEC\r\nGET a\r\n", NOT_RUN "$-1\r\n");
    queued = 0;
    while (send(&c, "WATCH a\r\n") && c.out.data[0] == '+') queued++, c.out.len = 0;
    hears(&c, "-ERR the watched keys would exceed client-query-buffer-limit\r\n");
    assert_in_range(queued, 50, 200);
    hang_up(&c);
    close_place(p);
}

/* A short transaction can ask for the same large value many times. Its other commands are done, as in Redis. */
static void a_client_is_disconnected_if_the_replies_are_too_long(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    p->host.out_bytes_max = 1000;
    says(&c, "SETRANGE a 599 x\r\nMULTI\r\nGET a\r\nGET a\r\nSET b 1\r\nINFO keyspace\r\nGET a\r\n", ":600\r\n" OK QUEUED QUEUED QUEUED QUEUED QUEUED);
    assert_false(send(&c, "EXEC\r\n"));
    hears(&c, "-ERR the transaction was done, but its replies exceed client-output-buffer-limit\r\n");
    assert_int_equal(atomic_load(&p->host.client_output_buffer_limit_disconnections), 1);
    hang_up(&c);
    c = connect(p);
    says(&c, "GET b\r\n", "$1\r\n1\r\n");
    hang_up(&c);
    close_place(p);
}

static void finds(struct client *c, const char *command, const char *want) {
    assert_true(send(c, command));
    buf_put_byte(&c->out, 0);
    assert_non_null(strstr((char *)c->out.data, want));
    c->out.len = 0;
}

static void transactions_are_shown(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p), other = connect_from(p, 2, "127.0.0.1:4001", true);
    finds(&other, "CLIENT LIST ID 1\r\n", " flags=N db=0 sub=0 psub=0 ssub=0 multi=-1 watch=0 ");
    says(&c, "WATCH a b\r\nMULTI\r\nPING\r\n", OK OK QUEUED);
    finds(&other, "CLIENT LIST ID 1\r\n", " flags=x db=0 sub=0 psub=0 ssub=0 multi=1 watch=2 ");
    finds(&other, "INFO clients\r\n", "\r\nwatching_clients:1\r\ntotal_watched_keys:2\r\n");
    says(&c, "FOO\r\nEXEC\r\n", "-ERR unknown command 'FOO', with args beginning with: \r\n" NOT_RUN);
    finds(&other, "CLIENT LIST ID 1\r\n", " multi=-1 watch=0 ");
    hang_up(&c);
    hang_up(&other);
    close_place(p);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(commands_wait_for_exec),
        cmocka_unit_test(transactions_of_any_size_keep_their_arguments),
        cmocka_unit_test(errors_are_those_of_redis),
        cmocka_unit_test(exec_notices_changes_of_watched_keys),
        cmocka_unit_test(a_watch_ends_with_exec_discard_and_unwatch),
        cmocka_unit_test(exec_notices_that_a_watched_key_has_expired),
        cmocka_unit_test(exec_notices_what_other_nodes_have_written),
        cmocka_unit_test(exec_notices_that_the_node_has_started_over),
        cmocka_unit_test(nothing_waits_in_exec),
        cmocka_unit_test(a_pause_holds_exec_if_its_commands_write),
        cmocka_unit_test(while_a_node_loads_exec_runs_only_what_may_run),
        cmocka_unit_test(the_queue_has_a_limit),
        cmocka_unit_test(a_client_is_disconnected_if_the_replies_are_too_long),
        cmocka_unit_test(transactions_are_shown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
