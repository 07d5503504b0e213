#include "net/server/request.h"

#include <stdio.h>

#include "net/clients/tracking.h"
#include "net/commands/engine/timed.h"
#include "persist/disk/keeper.h"

#define NOW_COMMANDS 16  /* the clock is read once for so many commands of a pipeline */
#define SLOW_COMMANDS 64 /* if fewer commands took a whole turn, the next turn reads the clock before each */

/* The flags that decide whether a command may run now. EXEC needs all that its commands need. */
static unsigned flags_of(const struct session *s, const struct command *c) {
    const struct transaction *t = s->transaction;
    if (!transaction_is_open(t) || c->handler != command_exec) return c->flags;
    return (t->loaded ? c->flags & ~(unsigned)COMMAND_LOADING : c->flags) | (t->writes ? COMMAND_WRITE : 0) | (t->grows ? COMMAND_ADDS : 0);
}

/* True if CLIENT PAUSE delays this command. */
static bool is_held(const struct session *s, const struct command *c, int64_t now_us) {
    const struct host *h = s->host;
    if (atomic_load_explicit(&h->paused_until_us, memory_order_relaxed) <= now_us) return false;
    if (s->wait.begun || c->flags & COMMAND_ALWAYS) return false;
    return atomic_load(&h->paused_all) || flags_of(s, c) & COMMAND_WRITE;
}

static const struct wait_reason PAUSE = {.name = "client pause"};

/* CLIENT REPLY does not hold back messages, and the replies to SUBSCRIBE and its kin count as such. */
static bool is_message(const struct session *s, const struct buf *out, size_t at) {
    const struct command *c = atomic_load_explicit(&s->last, memory_order_relaxed);
    return c && c->flags & COMMAND_SUBSCRIBED && c->flags & COMMAND_PUBSUB && out->len > at && (out->data[at] == '*' || out->data[at] == '>');
}

static void count_reply(struct session *s, struct buf *out, size_t before) {
    if (out->len > before && out->data[before] == '-') {
        const struct command *c = atomic_load_explicit(&s->last, memory_order_relaxed);
        command_erred(s, c, bytes_of(out->data + before, out->len - before), !s->refused);
        s->refused = false;
        s->erred = true;
        if (s->reword_error) s->reword_error(out, before);
    }
    if ((s->reply_mode == REPLY_OFF || s->reply_mode == REPLY_SKIPPING) && !is_message(s, out, before)) out->len = before;
    if (s->reply_mode == REPLY_SKIPPING) s->reply_mode = REPLY_ON;
    if (s->reply_mode == REPLY_SKIP_NEXT) s->reply_mode = REPLY_SKIPPING;
}

/* A stranded node says that instead of the usual reason. */
static void reply_loading(struct host *h, struct buf *out, const char *usual) {
    if (atomic_load(&h->node->refused) && gossip_is_stranded(h->node->gossip, NULL))
        resp_error(out, "LOADING this node cannot speak with nodes that were there before it; its log names the versions");
    else
        resp_error(out, usual);
}

/* Writes are refused after the disk log has failed. Returns that failure, or STATUS_OK. */
static enum status write_failure(const struct host *h) { return h->node->keeper ? keeper_failure(h->node->keeper) : STATUS_OK; }

/* A client that has not given a password is authenticated as soon as the password is removed (CONFIG SET requirepass ""). */
static bool is_authenticated(struct session *s) {
    return s->authenticated = s->authenticated || !host_has_password(s->host);
}

/* A client that speaks RESP2 cannot tell replies from messages, so while it is subscribed it may run a few commands only. */
static bool is_only_listening(const struct session *s, unsigned flags) {
    return s->subscriber && !(flags & COMMAND_SUBSCRIBED) && !s->resp3 && pubsub_is_subscribed(s);
}

static void reply_only_listening(struct call *call) {
    char text[192];
    snprintf(text, sizeof text, "ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
             call->command->name);
    resp_error(call->out, text);
}

/* True if the command may need more memory, and the data take more than maxmemory. Commands that wait for EXEC need memory, too. */
static bool lacks_memory(const struct session *s, unsigned flags) {
    if (s->wait.begun) return false; /* the command has begun */
    if (!(flags & COMMAND_ADDS) && (!transaction_is_open(s->transaction) || flags & COMMAND_AT_ONCE)) return false;
    return atomic_load_explicit(&s->host->node->room.most, memory_order_relaxed) && !room_make(s->host->node);
}

/* The checks come in the same order as in Redis, so that a client gets the same error from both. */
static bool may_run(struct session *s, struct call *call) {
    struct host *h = s->host;
    struct buf *out = call->out;
    const struct command *c = call->command;
    enum status failure;
    if (!command_check(call)) return false;
    unsigned flags = flags_of(s, c);
    if (!(flags & COMMAND_NO_AUTH) && !is_authenticated(s))
        resp_error(out, "NOAUTH Authentication required.");
    else if (flags & COMMAND_NO_MULTI && transaction_is_open(s->transaction))
        resp_error(out, "ERR Command not allowed inside a transaction");
    else if (lacks_memory(s, flags))
        resp_error(out, "OOM command not allowed when used memory > 'maxmemory'.");
    else if (is_only_listening(s, flags))
        reply_only_listening(call);
    else if (atomic_load_explicit(&h->loading, memory_order_relaxed) && !(flags & (COMMAND_ALWAYS | COMMAND_LOADING)))
        reply_loading(h, out, atomic_load(&h->joining) ? "LOADING this node has just started, and is still getting data from the others"
                                                       : "LOADING anneal is loading the dataset in memory");
    else if (atomic_load_explicit(&h->node->refused, memory_order_relaxed) && !(flags & (COMMAND_ALWAYS | COMMAND_LOADING)))
        reply_loading(h, out, "LOADING this node was refused by the cluster, which already has its maximum number of members; see INFO replication");
    else if (flags & COMMAND_WRITE && (failure = write_failure(h)) != STATUS_OK)
        session_reply_misconf(out, failure);
    else
        return true;
    return false;
}

/* A command was refused after MULTI, so the transaction will not run. If it was EXEC itself, its error, which begins at `from`, becomes an
 * EXECABORT. */
static void refuse_transaction(struct session *s, const struct call *call, size_t from) {
    struct buf text = {0};
    s->refused = true;
    if (transaction_is_open(s->transaction)) s->transaction->refused = true;
    if (!call->command || call->command->handler != command_exec) return;
    struct bytes why = bytes_of(call->out->data + from + 1, call->out->len - from - 3);
    size_t code = why.len > 4 && memcmp(why.data, "ERR ", 4) == 0 ? 4 : 0;
    buf_printf(&text, "EXECABORT Transaction discarded because of: %.*s", (int)(why.len - code), (const char *)why.data + code);
    buf_put_byte(&text, 0);
    call->out->len = from;
    resp_error(call->out, (const char *)text.data);
    buf_fini(&text);
    transaction_discard(s);
}

/* Puts a command after MULTI into the queue for EXEC. */
static void queue(struct session *s, struct call *call) {
    struct transaction *t = s->transaction;
    unsigned flags = call->command->flags;
    struct queued *q = transaction_add(s, call->command, call->argv, call->argc);
    if (!q) {
        t->refused = true;
        resp_error(call->out, "ERR the commands of the transaction would exceed client-query-buffer-limit");
        return;
    }
    q->located = call->argc > 1 && call->first_ref.name.data && call->first_ref.name.data == call->argv[1].data;
    q->shard = call->first_shard;
    q->hash = call->first_ref.hash;
    t->writes = t->writes || flags & COMMAND_WRITE;
    t->grows = t->grows || flags & COMMAND_ADDS;
    t->loaded = t->loaded || !(flags & (COMMAND_ALWAYS | COMMAND_LOADING));
    t->alone = t->alone || flags & COMMAND_ALONE;
    resp_status(call->out, "QUEUED");
}

/* CLIENT CACHING holds for the next command or transaction. */
static void end_caching(struct session *s, const struct command *c) {
    bool is_client = c && strncmp(c->name, "client|", 7) == 0;
    if (!is_client && !transaction_is_open(s->transaction)) tracking_except(s, false);
}

/* Counts the keys of this command for ANNEAL HOTKEYS, unless the reply, which began at `before`, is an error or still to come. */
static __attribute__((noinline)) void sample_keys(struct session *s, const struct call *call, size_t before) {
    const struct command *c = call->command;
    struct hotkeys *hot = &s->worker->hotkeys;
    size_t few[8] = {0}, *at = few, keys = 0;
    if (call->out->len > before && call->out->data[before] != '-') {
        if (call->argc >= sizeof few / sizeof *few) at = mem_alloc((call->argc + 1) * sizeof *at);
        keys = command_keys(c, call->argv, call->argc, at);
    }
    hotkeys_sample(hot, atomic_load_explicit(&s->database, memory_order_relaxed), call->argv, at, keys, c && c->flags & COMMAND_WRITE);
    if (at != few) mem_free(at);
}

static void run(struct session *s, struct call *call, struct now now) {
    struct host *h = s->host;
    struct buf *out = call->out;
    const struct command *c = call->command ? call->command : command_find(call->argv, call->argc);
    size_t before = out->len;
    call->node = h->node;
    call->command = c;
    call->now_ms = now.wall_ms;
    call->mono_us = now.mono_us;
    call->session = s;
    call->database = (uint8_t)session_database(s);
    if (call->database && call->database != database_of(call->first_ref.name)) call->first_ref = (struct key_ref){0}; /* SELECT came in between */
    atomic_store_explicit(&s->last, c, memory_order_relaxed);
    if (!may_run(s, call))
        refuse_transaction(s, call, before);
    else if (is_held(s, c, now.mono_us))
        call_park(call, &PAUSE, atomic_load(&h->paused_until_us));
    else if (transaction_is_open(s->transaction) && !(c->flags & COMMAND_AT_ONCE))
        queue(s, call);
    else
        command_timed(s, call, before, command_call);
    if (s->tracking) end_caching(s, c);
    if (hotkeys_due(&s->worker->hotkeys)) sample_keys(s, call, before);
    if (!s->wait.parked) count_reply(s, out, before);
    session_unsettled(s, out, before, out->len);
}

/* The thread runs commands of this client from now on, or (NULL) of none. */
static void serve(const struct session *s) {
    if (s) resp_speak(s->resp3);
    tracking_runs(s);
}

void turn_begin(struct turn *turn, struct session *s, struct buf *out) {
    serve(s);
    counts_renew(s->host, s->counts);
    *turn = (struct turn){.session = s, .out = out};
    s->yields = false;
}

static void look_at_clock(struct turn *turn) {
    struct session *s = turn->session;
    if (turn->commands % (s->slow ? 1 : NOW_COMMANDS)) return;
    turn->now = node_now(s->host->node);
    if (!turn->commands) turn->end_us = turn->now.mono_us + TURN_US;
    s->yields = turn->now.mono_us >= turn->end_us;
    s->timing.times_all = command_times_all(s->host);
    s->timing.is_seen = monitors_watch(&s->host->monitors);
    s->timing.follows_all = s->timing.times_all || s->timing.is_seen;
}

void request_run(struct turn *turn, struct call *call) {
    look_at_clock(turn);
    atomic_store_explicit(&turn->session->active_us, turn->now.mono_us, memory_order_relaxed);
    call->out = turn->out;
    run(turn->session, call, turn->now);
    turn->commands++;
}

void request_refuse(struct turn *turn, const char *why) {
    char text[128];
    snprintf(text, sizeof text, "ERR %s", why);
    resp_error(turn->out, text);
    atomic_fetch_add(&turn->session->host->protocol_errors, 1);
    turn->session->closing = true;
}

void turn_end(struct turn *turn) {
    struct session *s = turn->session;
    serve(NULL);
    if (s->names.newest) names_forget(&s->names, NULL);
    if (turn->commands) atomic_fetch_add_explicit(&s->host->total_commands_processed, turn->commands, memory_order_relaxed);
    s->slow = s->yields && turn->commands < SLOW_COMMANDS;
    if (s->unsettled.places.len) worker_add_unsettled(s->worker, s);
}

bool request_retry(struct session *s, struct buf *out) {
    if (!wait_wake(s)) {
        size_t before = out->len;
        resp_error(out, "UNBLOCKED client unblocked via CLIENT UNBLOCK");
        count_reply(s, out, before);
        wait_end(s);
        return true;
    }
    serve(s);
    run(s, &(struct call){.command = s->last, .argv = s->wait.argv, .argc = s->wait.argc, .out = out}, node_now(s->host->node));
    serve(NULL);
    names_forget(&s->names, NULL);
    if (s->unsettled.places.len) worker_add_unsettled(s->worker, s);
    if (s->wait.parked) return false;
    wait_end(s);
    return true;
}
