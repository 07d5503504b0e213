/* The clients of each node. Each sends a pipeline, waits for the replies, and pauses.
 *
 * The promise: each command is answered in time. Only a fault lets it get TRYAGAIN, which says that it has not run, or closes its
 * connection, which says nothing. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/minmax.h"
#include "net/frontend/server/request.h"
#include "net/ordered/ordering.h"
#include "sim/connection/padding.h"
#include "sim/ordered/episode.h"

#define POLL_US 2000
#define LOOK_US 50000
#define WORDS_MAX 10U
#define OWN_KEYS_PERCENT 12

#define IF_EXPECTED "if (redis.call('get', KEYS[1]) or '0') ~= ARGV[1] then return 0 end "
static const struct {
    const char *name, *text;
} SCRIPTS[] = {
    {"$get", "return redis.call('get', KEYS[1])"},
    {"$add", "return redis.call('incrby', KEYS[1], ARGV[1])"},
    {"$compare", IF_EXPECTED "redis.call('set', KEYS[1], ARGV[2]) return 1"},
    {"$release", IF_EXPECTED "redis.call('del', KEYS[1]) return 1"},
    {"$swap_second", "redis.call('set', KEYS[1], ARGV[1]) return redis.call('getset', KEYS[2], ARGV[1])"},
    {"$swap_undeclared", "return redis.call('getset', ARGV[1], ARGV[2])"},
    {"$pop_undeclared", "return redis.call('lpop', ARGV[1])"},
};

/* ------------------------------------------------------------------ sending */

static const char *fill_in(const struct question *q, struct bytes word, char text[NAME_BYTES]) {
    for (size_t i = 0; word.data[0] == '$' && i < sizeof SCRIPTS / sizeof *SCRIPTS; i++)
        if (bytes_equal(word, bytes_str(SCRIPTS[i].name))) return SCRIPTS[i].text;
    int letter = word.len == 1 ? word.data[0] : 0;
    if (letter == 'K' || letter == 'X' || letter == 'D')
        snprintf(text, NAME_BYTES, "%c{%u}", letter, q->key_number);
    else if (letter == 'V' || letter == 'L' || letter == 'E')
        snprintf(text, NAME_BYTES, "%llu", (unsigned long long)(letter == 'E' ? q->expected : q->value));
    else
        snprintf(text, NAME_BYTES, "%.*s", (int)word.len, word.data);
    return text;
}

static const char *pad(struct episode *e, const char *value, struct buf *room) {
    if (episode_draw(e, 100) >= e->swarm->pads) return value;
    padding_put(room, bytes_str(value), (size_t)e->swarm->pad_bytes);
    buf_put_byte(room, 0);
    return (const char *)room->data;
}

void episode_ask(struct episode *e, struct episode_client *c, struct question q) {
    char texts[WORDS_MAX][NAME_BYTES];
    const char *argv[WORDS_MAX];
    size_t argc = 0;
    struct buf padded = {0};
    assert(c->count < QUESTIONS_MAX);
    for (const char *word = q.words; *word; word += strspn(word, "; ")) {
        size_t len = strcspn(word, "; ");
        argv[argc] = fill_in(&q, bytes_of(word, len), texts[argc]);
        if (len == 1 && *word == 'L') argv[argc] = pad(e, argv[argc], &padded);
        argc++;
        word += len;
        if (*word == ' ') continue;
        connection_put(&c->connection, argv, argc);
        q.replies_left++;
        argc = 0;
    }
    buf_fini(&padded);
    q.sent_us = episode_now(e);
    c->questions[c->count++] = q;
    episode_say(e, "n%u client %llu sends %s with K{%u}, V %llu, E %llu", c->node, (unsigned long long)c->connection.session->id, q.words,
                q.key_number, (unsigned long long)q.value, (unsigned long long)q.expected);
}

static void send_pipeline(struct episode *e, struct episode_client *c) {
    void (*go_on)(struct episode *, struct episode_client *) = c->go_on;
    if (!c->connection.session) {
        connection_open(&c->connection, &e->trial->servers[c->node].worker, 0);
        c->connection.session->id = ++e->sessions;
    }
    c->count = c->answered = 0;
    c->go_on = NULL;
    if (!go_on) go_on = episode_draw(e, 100) < OWN_KEYS_PERCENT ? own_keys_use : shared_keys_use;
    go_on(e, c);
    c->next_us = episode_now(e) + 1 + episode_draw(e, episode_draw(e, 4) ? e->swarm->pause_us * e->trial->nodes : 2000);
}

/* ------------------------------------------------------------------ replies */

unsigned episode_numbers(struct bytes reply, uint64_t out[ITEMS_MAX]) {
    unsigned count = 0;
    for (const uint8_t *line = reply.data; reply.len && line < reply.data + reply.len && count < ITEMS_MAX; line++) {
        if (*line == '+' || (*line == '$' && line[1] == '-'))
            out[count++] = *line == '+';
        else if (*line == ':' || (*line >= '0' && *line <= '9'))
            out[count++] = strtoull((const char *)line + (*line == ':'), NULL, 10);
        while (*line != '\n') line++;
    }
    return count;
}

uint64_t episode_number(struct bytes reply) {
    uint64_t numbers[ITEMS_MAX];
    return episode_numbers(reply, numbers) ? numbers[0] : 0;
}

static void check_patience(struct episode *e, const struct episode_client *c, const struct question *q) {
    int64_t waited_us = episode_now(e) - q->sent_us, late_us = waited_us - episode_resume_us(e) - q->blocks_us;
    if (late_us <= 0 || episode_is_down(e, c->node, q->sent_us, episode_now(e))) return;
    int64_t rounds = e->fault == FAULT_ROLLING_RESTART ? 2 * e->trial->nodes : e->begin_us != NEVER_US ? 2 : 0;
    if (excuse(EXCUSE_ORDERED_TIMEOUT_RESTARTS, late_us <= rounds * q->blocks_us)) return;
    if (excuse(EXCUSE_GROUP_REFUSAL, episode_has_groups(e) && e->side)) return;
    trial_fail(e->trial, "with %s, a client of n%u has waited %lld us for %s with K{%u}", episode_fault_name(e), c->node,
               (long long)waited_us, q->words, q->key_number);
}

static void end_question(struct episode *e, struct episode_client *c, enum outcome outcome, struct bytes reply) {
    const struct question *q = &c->questions[c->answered++];
    static const char *const ends[] = {[OUTCOME_UNKNOWN] = "no reply", [OUTCOME_DONE] = "a reply", [OUTCOME_NOT_RUN] = "a refusal"};
    episode_say(e, "n%u client %llu gets %s to %s with K{%u}: %llu", c->node, (unsigned long long)c->connection.session->id, ends[outcome],
                q->words, q->key_number, (unsigned long long)episode_number(reply));
    check_patience(e, c, q);
    if (outcome != OUTCOME_DONE && !episode_may_fail(e, c->node, q->sent_us, outcome))
        trial_fail(e->trial, "with %s, a client of n%u gets %s to %s with K{%u}, which it sent at %lld us", episode_fault_name(e), c->node,
                   ends[outcome], q->words, q->key_number, (long long)q->sent_us);
    e->counts.unknown += outcome == OUTCOME_UNKNOWN;
    e->counts.resumed += q->op && e->fault >= FAULT_CRASH && e->fault <= FAULT_PARTITION && e->end_us == NEVER_US &&
                         q->sent_us > e->begin_us + episode_resume_us(e);
    q->on_end(e, c, q, outcome, reply);
}

static void take_reply(struct episode *e, struct episode_client *c, struct bytes reply) {
    struct question *q = &c->questions[c->answered];
    bool is_error = reply_begins(reply, "-");
    bool is_refusal = reply_begins(reply, "-TRYAGAIN") || (episode_has_groups(e) && reply_begins(reply, "-CLUSTERDOWN")) ||
                      (q->is_refused && reply_begins(reply, "-EXECABORT"));
    world_trace_add(e->trial->world, reply);
    if (is_error) episode_say(e, "n%u answers %.*s", c->node, (int)reply.len - 2, reply.data);
    if (is_error && !is_refusal) trial_fail(e->trial, "n%u answers %s with %.*s", c->node, q->words, (int)reply.len - 2, reply.data);
    q->is_refused |= is_error;
    if (--q->replies_left) return;
    end_question(e, c, q->is_refused ? OUTCOME_NOT_RUN : OUTCOME_DONE, q->is_refused ? bytes_str("") : reply);
}

/* A node that has handed over has answered each pop that took a job. */
static void hang_up(struct episode *e, struct episode_client *c) {
    while (c->answered < c->count) {
        const struct operation *op = c->questions[c->answered].op;
        bool is_taken_back = e->nodes[c->node].takes_no_clients && op && op->effect == EFFECT_POP;
        end_question(e, c, is_taken_back ? OUTCOME_NOT_RUN : OUTCOME_UNKNOWN, bytes_str(""));
    }
    if (c->connection.session) request_finish(c->connection.session);
    connection_close(&c->connection);
    *c = (struct episode_client){.node = c->node, .next_us = c->next_us};
}

static void take_replies(struct episode *e, struct episode_client *c) {
    connection_serve(&c->connection);
    worker_commit(&e->trial->servers[c->node].worker);
    for (struct bytes reply; connection_reply(&c->connection, &reply);) {
        if (c->answered < c->count)
            take_reply(e, c, reply);
        else
            trial_fail(e->trial, "n%u sends a reply to no command: %.*s", c->node, (int)reply.len, reply.data);
    }
    if (connection_is_lost(&c->connection) || (c->reconnects && c->answered == c->count)) hang_up(e, c);
}

/* ----------------------------------------------------------- a node's clients */

static int64_t due_us(const struct episode *e, const struct episode_client *c) {
    if (c->answered < c->count) return max_i64(c->connection.session->wait.due_us, episode_now(e) + POLL_US);
    if (c->go_on) return 0;
    return e->has_clients ? c->next_us : INT64_MAX;
}

static int64_t serve(void *episode, uint32_t node) {
    struct episode *e = episode;
    struct episode_node *n = &e->nodes[node];
    int64_t next_us = INT64_MAX;
    for (struct episode_client *c = n->clients; c < n->clients + CLIENTS_PER_NODE && !n->takes_no_clients; c++) {
        if (c->answered == c->count && due_us(e, c) <= episode_now(e)) send_pipeline(e, c);
        take_replies(e, c);
        next_us = min_i64(next_us, due_us(e, c));
    }
    return next_us;
}

static void end(void *episode, uint32_t node, bool has_died) {
    struct episode *e = episode;
    struct episode_node *n = &e->nodes[node];
    assert(!has_died);
    if (server_runs(e->trial, node)) e->counts.recalls += ordering_status(&e->trial->servers[node].host).recalls;
    for (struct episode_client *c = n->clients; c < n->clients + CLIENTS_PER_NODE; c++) hang_up(e, c);
    n->takes_no_clients = false;
}

struct disconnection {
    struct episode *episode;
    struct episode_node *node;
};

static void disconnect(void *arg) {
    const struct disconnection *d = arg;
    d->node->takes_no_clients = true;
    for (struct episode_client *c = d->node->clients; c < d->node->clients + CLIENTS_PER_NODE; c++) {
        take_replies(d->episode, c);
        hang_up(d->episode, c);
    }
}

void episode_disconnect_clients(struct episode *e, uint32_t node) {
    world_enter(e->trial->world, node, disconnect, &(struct disconnection){e, &e->nodes[node]});
}

static const struct episode_client *any_waiting_client(const struct episode *e) {
    for (const struct episode_node *n = e->nodes; n < e->nodes + e->trial->nodes; n++)
        for (const struct episode_client *c = n->clients; c < n->clients + CLIENTS_PER_NODE; c++)
            if (c->answered < c->count || c->go_on) return c;
    return NULL;
}

void episode_await_clients(struct episode *e) {
    int64_t end_us = episode_now(e) + 10 * episode_resume_us(e);
    for (const struct episode_client *c; !e->trial->has_failed && (c = any_waiting_client(e)); episode_pass(e, LOOK_US)) {
        const struct question *q = &c->questions[c->answered < c->count ? c->answered : 0];
        if (episode_now(e) > end_us)
            trial_fail(e->trial, "after %s, n%u does not answer %s with K{%u}", episode_fault_name(e), c->node, q->words, q->key_number);
    }
}

/* The judges know their own reasons for lost writes. */
static void ignore_doubt(void *episode, int64_t since_us, enum excuse why) {
    (void)episode;
    (void)since_us;
    (void)why;
}

struct trial_clients episode_clients(struct episode *e) {
    for (uint32_t node = 0; node < e->trial->nodes; node++)
        for (unsigned i = 0; i < CLIENTS_PER_NODE; i++) e->nodes[node].clients[i].node = node;
    return (struct trial_clients){.serve = serve, .end = end, .doubt = ignore_doubt, .arg = e};
}
