/* Registers in decided keys, for lin-kv and strict serializable transactions. The first nodes are the voters, and their disks are in memory,
 * since Maelstrom ends no process. Each request is a client with a connection of its own:
 *
 *   read: GET     write: SET     cas: a script     txn: MULTI, GETs and SETs, EXEC
 *
 * TRYAGAIN becomes Maelstrom's "temporarily unavailable", and a closed connection its "crash", which says that the outcome is unknown. */
#include <assert.h>
#include <stdio.h>

#include "net/decided/voting.h"
#include "net/options/options.h"
#include "sim/connection/connection.h"
#include "sim/devices/disk.h"
#include "sim/maelstrom/maelstrom_state.h"

#define VOTERS_MAX 9U
#define ASKED_MAX 10000U
#define TICK_US 100000
#define SETTINGS "decided-databases 0\ndecided-timeout-ms 1000\nvoter %s\nvoters %u\n"
#define COMPARE                                                                                                                            \
    "local value = redis.call('get', KEYS[1]) if not value then return 0 elseif value ~= ARGV[1] then return 1 end "                       \
    "redis.call('set', KEYS[1], ARGV[2]) return 2"

struct asked {
    struct asked *next;
    struct buf src;
    yyjson_doc *body;
    struct request request; /* points into src and body */
    enum register_use use;
    struct connection connection;
    size_t replies; /* that are still to come */
};

struct decided {
    struct config *config;
    struct host host;
    struct worker worker;
    struct disk_sim *disk;
    struct voting *voting; /* NULL: this node is no voter */
    bool is_woken;
    int64_t tick_us;
    struct asked *first;
    size_t count;
};

static void wake(void *arg) { ((struct decided *)arg)->is_woken = true; }

void decided_open(struct maelstrom *m) {
    struct decided *d = m->decided = mem_zero(1, sizeof *d);
    struct buf error = {0};
    char options[sizeof SETTINGS + 16];
    unsigned voters = m->peer_count < VOTERS_MAX ? m->peer_count : VOTERS_MAX;
    snprintf(options, sizeof options, SETTINGS, m->self < voters ? "yes" : "no", voters);
    d->config = config_new(option_table, OPTION_COUNT);
    enum status status = config_load_text(d->config, "maelstrom", bytes_str(options), &error);
    assert(status == STATUS_OK);
    host_init(&d->host, m->node, d->config, NULL);
    worker_init(&d->worker, &d->host);
    if (m->self >= voters) return;
    d->disk = disk_sim_new(0);
    bootstrap_voter(m, voters, d->config, disk_sim_port(d->disk));
    struct voting_config config = {.host = &d->host, .disk = disk_sim_port(d->disk)};
    for (enum voting_part part = 0; part < VOTING_PARTS; part++) config.wakers[part] = (struct waker){wake, d};
    d->voting = voting_open(&config, &error);
    assert(d->voting);
}

static void drop(struct decided *d, struct asked **at) {
    struct asked *a = *at;
    *at = a->next;
    d->count--;
    connection_close(&a->connection);
    yyjson_doc_free(a->body);
    buf_fini(&a->src);
    mem_free(a);
}

void decided_close(struct maelstrom *m) {
    struct decided *d = m->decided;
    while (d->first) drop(d, &d->first);
    if (d->voting) voting_close(d->voting);
    if (d->disk) disk_sim_free(d->disk);
    worker_fini(&d->worker);
    host_fini(&d->host);
    config_free(d->config);
    mem_free(d);
}

/* ----------------------------------------------------------------- requests */

/* The words of a command are followed by JSON values. Equal values get equal texts, which have no 0 in them. */
static void put(struct asked *a, const char *const words[3], yyjson_val *const values[3]) {
    struct buf texts[3] = {{0}};
    const char *argv[6];
    size_t argc = 0;
    for (size_t i = 0; i < 3 && words[i]; i++) argv[argc++] = words[i];
    for (size_t i = 0; i < 3 && values[i]; i++) {
        text_put_canonical(&texts[i], values[i]);
        buf_put_byte(&texts[i], 0);
        argv[argc++] = (const char *)texts[i].data;
    }
    connection_put(&a->connection, argv, argc);
    a->replies++;
    for (size_t i = 0; i < 3; i++) buf_fini(&texts[i]);
}
#define WORDS(...) ((const char *const[3]){__VA_ARGS__})
#define VALUES(...) ((yyjson_val *const[3]){__VA_ARGS__})

static bool is_write(yyjson_val *op) { return yyjson_get_str(yyjson_arr_get(op, 0))[0] == 'w'; }

static void put_transaction(struct asked *a, yyjson_val *ops) {
    put(a, WORDS("MULTI"), VALUES(NULL));
    for (size_t i = 0; i < yyjson_arr_size(ops); i++) {
        yyjson_val *op = yyjson_arr_get(ops, i);
        put(a, WORDS(is_write(op) ? "SET" : "GET"), VALUES(yyjson_arr_get(op, 1), is_write(op) ? yyjson_arr_get(op, 2) : NULL));
    }
    put(a, WORDS("EXEC"), VALUES(NULL));
}

static yyjson_doc *copy_of(yyjson_val *value) {
    struct buf text = {0};
    text_put_json(&text, value);
    yyjson_doc *copy = text_parse(buf_bytes(&text));
    assert(copy);
    buf_fini(&text);
    return copy;
}

void decided_ask(struct request *r, enum register_use use) {
    struct decided *d = r->m->decided;
    yyjson_val *key = yyjson_obj_get(r->body, "key");
    if (d->count == ASKED_MAX) {
        reply_error(r, ERROR_UNAVAILABLE, "too many requests wait");
        return;
    }
    struct asked *a = mem_alloc(sizeof *a);
    *a = (struct asked){.next = d->first, .request = *r, .use = use};
    d->first = a;
    d->count++;
    a->body = copy_of(r->body);
    a->request.body = yyjson_doc_get_root(a->body);
    buf_put_bytes(&a->src, r->src);
    a->request.src = buf_bytes(&a->src);
    connection_open(&a->connection, &d->worker, 0);
    if (use == REGISTER_READ) put(a, WORDS("GET"), VALUES(key));
    if (use == REGISTER_WRITE) put(a, WORDS("SET"), VALUES(key, yyjson_obj_get(r->body, "value")));
    if (use == REGISTER_CAS)
        put(a, WORDS("EVAL", COMPARE, "1"), VALUES(key, yyjson_obj_get(r->body, "from"), yyjson_obj_get(r->body, "to")));
    if (use == REGISTER_TXN) put_transaction(a, yyjson_obj_get(r->body, "txn"));
}

/* ------------------------------------------------------------------ replies */

static void reply_transaction(struct request *r, struct bytes reply) {
    yyjson_val *ops = yyjson_obj_get(r->body, "txn");
    struct buf *out = &r->m->out;
    struct bytes value;
    reply_begin(r, "txn_ok");
    reply_field(r, "txn");
    buf_put_byte(out, '[');
    for (size_t i = 0; text_next_of_reply(&reply, &value); i++) {
        yyjson_val *op = yyjson_arr_get(ops, i);
        buf_printf(out, "%s[\"%c\",", i ? "," : "", is_write(op) ? 'w' : 'r');
        text_put_json(out, yyjson_arr_get(op, 1));
        buf_put_byte(out, ',');
        if (is_write(op))
            text_put_json(out, yyjson_arr_get(op, 2));
        else
            buf_put_bytes(out, value.data ? value : bytes_str("null"));
        buf_put_byte(out, ']');
    }
    buf_put_byte(out, ']');
    reply_end(r);
}

static void answer(struct asked *a, struct bytes reply) {
    struct request *r = &a->request;
    struct bytes value;
    if (reply_begins(reply, "-TRYAGAIN")) {
        reply_error(r, ERROR_UNAVAILABLE, "no Raft leader is reachable");
    } else if (reply_begins(reply, "-")) {
        COUNT(r->m, requests_refused, "a command on decided keys has failed");
        reply_error(r, ERROR_CRASH, "the command has failed");
    } else if (a->use == REGISTER_TXN) {
        reply_transaction(r, reply);
    } else if (reply_begins(reply, "$-1") || reply_begins(reply, ":0")) {
        reply_error(r, ERROR_NO_KEY, "no such key");
    } else if (reply_begins(reply, ":1")) {
        reply_error(r, ERROR_PRECONDITION, "the key has another value");
    } else if (a->use != REGISTER_READ) {
        reply_empty(r, a->use == REGISTER_WRITE ? "write_ok" : "cas_ok");
    } else if (text_next_of_reply(&reply, &value)) {
        reply_begin(r, "read_ok");
        reply_field(r, "value");
        buf_put_bytes(&r->m->out, value);
        reply_end(r);
    }
}

/* Returns true if the request has ended. */
static bool serve(struct asked *a) {
    struct bytes reply = {0};
    connection_serve(&a->connection);
    while (a->replies && connection_reply(&a->connection, &reply)) a->replies--;
    if (a->replies && !connection_is_lost(&a->connection)) return false;
    if (a->replies) reply_error(&a->request, ERROR_CRASH, "the leader is gone, and may have run it");
    if (!a->replies && a->request.wants_reply) answer(a, reply);
    return true;
}

int64_t decided_tick(struct maelstrom *m, struct now now) {
    struct decided *d = m->decided;
    d->is_woken = false;
    if (now.mono_us >= d->tick_us) {
        d->tick_us = now.mono_us + TICK_US;
        worker_tick(&d->worker);
    }
    int64_t next_us = d->tick_us;
    for (enum voting_part part = 0; d->voting && part < VOTING_PARTS; part++) {
        int64_t due_us = voting_step(d->voting, part);
        if (due_us < next_us) next_us = due_us;
    }
    while (worker_next_ready(&d->worker)) continue; /* all are tried anyway */
    for (struct asked **at = &d->first; *at;) {
        if (serve(*at))
            drop(d, at);
        else
            at = &(*at)->next;
    }
    gossip_streams_flush(m->node->gossip);
    return next_us;
}

bool decided_is_woken(const struct maelstrom *m) { return m->decided->is_woken || m->decided->worker.ready; }
