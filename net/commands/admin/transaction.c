/* Transactions: MULTI, EXEC, DISCARD, WATCH and UNWATCH.
 *
 * After MULTI, request.c puts the client's commands into a queue. EXEC locks the shards of all their keys, and of the watched keys, runs
 * the commands, and unlocks the shards. So other clients of this node never see a part of a transaction. Peers get its writes to a shard in
 * one piece, and all its writes have one clock.
 *
 * Commands that cannot run while shards are locked, such as INFO, run after that. Their replies stand where they belong. */
#include "core/hot.h"
#include "net/engine/permit.h"
#include "net/engine/report.h"
#include "net/engine/timed.h"
#include "net/engine/touching.h"
#include "net/routing/locating/locate.h"

static void cmd_multi(struct call *call) {
    if (call_fail_if(call, transaction_is_open(call->session->transaction), "ERR MULTI calls can not be nested")) return;
    transaction_open(call->session);
    resp_status(call->out, "OK");
}

static void cmd_discard(struct call *call) {
    if (call_fail_if(call, !transaction_is_open(call->session->transaction), "ERR DISCARD without MULTI")) return;
    transaction_discard(call->session);
    resp_status(call->out, "OK");
}

static void cmd_watch(struct call *call) {
    struct session *s = call->session;
    if (call_fail_if(call, transaction_is_open(s->transaction), "ERR WATCH inside MULTI is not allowed")) return;
    for (size_t i = 1; i < call->argc; i++) {
        struct place place = call_locate(call, call->argv[i]);
        if (transaction_watch(s, place.shard, place.ref, call->now_ms)) continue;
        resp_error(call->out, "ERR the watched keys would exceed client-query-buffer-limit");
        return;
    }
    resp_status(call->out, "OK");
}

/* In a transaction there is nothing to do: EXEC has ended all watches. */
static void cmd_unwatch(struct call *call) {
    transaction_discard(call->session);
    resp_status(call->out, "OK");
}

/* -------------------------------------------------------------------- EXEC */

/* The databases that the commands use: SELECT and SWAPDB hold for those behind them. */
struct course {
    struct database_order order;
    unsigned selected;
};

static void follow(struct course *c, const struct call *call) {
    unsigned a, b;
    if (call->command->flags & COMMAND_SELECTS && call_is_database(call, call->argv[1], &a)) c->selected = a;
    if (!(call->command->flags & COMMAND_SWAPS) || !call_is_database(call, call->argv[1], &a) || !call_is_database(call, call->argv[2], &b)) return;
    uint8_t stored = c->order.stored[a];
    c->order.stored[a] = c->order.stored[b];
    c->order.stored[b] = stored;
}

#define FEW_CALLS 8u /* fit on the stack */

struct execution {
    struct call *calls; /* the first one is a WATCH of all watched keys, which is not run, but whose shards are locked */
    size_t count;       /* without it */
    struct bytes *watched; /* its arguments, as stored names; NULL: no key is watched, and the first call is a bare EXEC */
    struct buf *out;
    size_t start;  /* where the replies begin in `out` */
    bool too_long; /* the replies exceed client-output-buffer-limit, */
    bool lacks_room; /* or maxmemory-clients (reply_limit.h) */
};

static struct call call_for(const struct call *exec, const struct command *command, const struct bytes *argv, size_t argc) {
    return (struct call){.node = exec->node, .command = command, .argv = argv, .argc = argc, .out = exec->out, .now_ms = exec->now_ms,
                         .mono_us = exec->mono_us, .session = exec->session, .in_transaction = true, .no_touch = exec->no_touch};
}

/* After SWAPDB, the client means another key than the one that it watches. Returns that one's stored name, or the same name. */
static struct bytes watched_now(const struct call *exec, const struct course *c, const struct watching *w) {
    struct call now = *exec;
    now.database = c->order.stored[w->selected];
    return now.database == database_of(w->ref.name) ? w->ref.name : call_stored(&now, database_shown(w->ref.name));
}

static unsigned flags_of(const struct transaction *t) {
    unsigned flags = 0;
    for (const struct queued *q = t->first; q; q = q->next) flags |= q->command->flags;
    return flags;
}

static OUTLINED void add_watches(struct execution *e, const struct call *exec, const struct transaction *t, const struct course *course) {
    size_t at = 0;
    e->watched = mem_alloc((2 * t->watch_count + 1) * sizeof *e->watched);
    e->watched[at++] = bytes_str("watch");
    for (const struct watching *w = t->watches; w; w = w->next) {
        e->watched[at++] = w->ref.name;
        e->watched[at++] = watched_now(exec, course, w);
    }
    e->calls[0] = call_for(exec, command_named(e->watched[0]), e->watched, at);
    e->calls[0].has_stored_names = true;
}

static struct execution prepare(const struct call *exec, const struct transaction *t, struct call few[FEW_CALLS]) {
    struct execution e = {.count = t->count, .out = exec->out};
    struct course course = {.selected = atomic_load(&exec->session->database)};
    unsigned flags = flags_of(t);
    size_t at = 1;
    if (unlikely(t->watches || flags & (COMMAND_SELECTS | COMMAND_SWAPS))) course.order = databases_order(&exec->node->databases);
    else course.order.stored[course.selected] = (uint8_t)session_database(exec->session);
    e.calls = t->count < FEW_CALLS ? few : mem_alloc((t->count + 1) * sizeof *e.calls);
    if (t->watches) add_watches(&e, exec, t, &course);
    else e.calls[0] = call_for(exec, exec->command, exec->argv, 1);
    for (const struct queued *q = t->first; q; q = q->next) {
        struct call *call = &e.calls[at++];
        *call = call_for(exec, q->command, q->argv, q->argc);
        call->database = course.order.stored[course.selected];
        call->reads_only = !(flags & (COMMAND_WRITE | COMMAND_SCRIPT));
        follow(&course, call);
        if (!q->located || call->database) continue;
        call->first_ref = (struct key_ref){q->argv[1], q->hash};
        call->first_shard = q->shard;
    }
    return e;
}

static void execution_fini(struct execution *e) {
    if (e->watched) mem_free(e->watched);
    if (e->count >= FEW_CALLS) mem_free(e->calls);
}

/* SWAPDB has changed a watched key if it existed, or exists now. */
static OUTLINED bool is_swapped(const struct execution *e) {
    const struct call *watch = &e->calls[0];
    for (size_t i = 1; i < watch->argc; i += 2) {
        if (bytes_equal(watch->argv[i], watch->argv[i + 1])) continue;
        struct place was = call_place(watch, watch->argv[i]), is = call_place(watch, watch->argv[i + 1]);
        if (place_exists(watch, &was, NULL) || place_exists(watch, &is, NULL)) return true;
    }
    return false;
}

/* The next command must not take the refusal for its own. */
static void take_refusal(struct execution *e) {
    e->lacks_room |= resp_guard.is_refused;
    e->too_long |= e->lacks_room;
    resp_guard.is_refused = false;
}

/* Once the replies are too long, the commands still run, but their replies are dropped. */
static void run_one(struct execution *e, struct call *call) {
    size_t before = e->out->len;
    bool runs = login_is_free(&call->session->login) || permit_queued(call) == GATE_RUN;
    if (runs) command_timed(call->session, call, before, gate_run_locked);
    take_refusal(e);
    if (unlikely(e->out->len > before && e->out->data[before] == '-')) {
        struct bytes error = bytes_of(e->out->data + before, e->out->len - before);
        if (call->session->report) report_failed(call->session->report, call->command, error, runs);
        command_erred(call->session, call->command, error, runs);
    }
    e->too_long = e->too_long || e->out->len - e->start > call->session->host->out_bytes_max;
    if (e->too_long) e->out->len = e->start;
}

static bool is_alone(const struct call *call) { return call->command->flags & COMMAND_ALONE; }

/* Runs the commands that could not run before, and puts their replies between the others. ends[i] is where the reply of call i ends. */
static OUTLINED void run_others(struct execution *e, const size_t *ends) {
    struct buf replies = {0};
    if (!resp_reserve(e->out, e->out->len - e->start)) take_refusal(e); /* the copy must fit, too */
    if (!e->too_long) buf_put(&replies, e->out->data + e->start, e->out->len - e->start);
    e->out->len = e->start;
    for (size_t i = 1; i <= e->count; i++) {
        if (is_alone(&e->calls[i])) run_one(e, &e->calls[i]);
        else if (!e->too_long) buf_put(e->out, replies.data + ends[i - 1] - e->start, ends[i] - ends[i - 1]);
    }
    buf_fini(&replies);
}

/* Redis disconnects such a client, too. An error alone would suggest that nothing was done. */
static void refuse_replies(const struct execution *e, struct session *s, size_t start) {
    e->out->len = start;
    resp_error(e->out, "ERR the transaction was done, but its replies exceed client-output-buffer-limit");
    atomic_fetch_add(&s->host->client_output_buffer_limit_disconnections, 1);
    s->closing = true;
}

/* Discards the transaction because of the error that begins at `from`. */
static OUTLINED void abort_by_error(struct call *exec, size_t from) {
    struct buf why = {0};
    buf_put_str(&why, "EXECABORT Transaction discarded because of: ");
    buf_put(&why, exec->out->data + from + 1, exec->out->len - from - 3);
    exec->out->len = from;
    resp_error_taken(exec->out, &why);
    transaction_discard(exec->session);
}

/* A script in the transaction may have called SWAPDB, which nobody could know before. All shards are locked then, so the commands behind it can
 * use any key. */
static void look_at_database(struct call *call) {
    unsigned database = session_database(call->session);
    if (!call->holds_every_shard || call->database == database) return;
    call->database = (uint8_t)database;
    call->first_ref = (struct key_ref){0};
}

static void view_purges(const struct node *node, const struct command_locks *locks, struct purges_view *view) {
    for (size_t i = 0; i < locks->count; i++) shard_view_purges(node->shards[locks->index[i]], view);
}

static OUTLINED void tell_backups(const struct execution *e) {
    struct touching t = {0};
    for (size_t i = 1; i <= e->count; i++) touching_add(&t, &e->calls[i]);
    touching_end(&t, e->calls);
}

/* Returns false if the transaction cannot run now. The session has it back then. */
static bool execute(struct call *exec, struct transaction *t) {
    struct call few[FEW_CALLS];
    struct execution e = prepare(exec, t, few);
    struct command_locks locks;
    size_t before = e.out->len, *ends = t->alone ? mem_alloc((e.count + 1) * sizeof *ends) : NULL;
    bool locked = command_lock(e.calls, e.count + 1, &locks);
    for (size_t i = 1; i <= e.count; i++) e.calls[i].locks = &locks;
    if (locked) locate_keep_rule(exec->session->host);
    enum verdict verdict = locked ? gate_gather(exec, e.calls + 1, e.count) : GATE_WAIT;
    if (unlikely(verdict != GATE_RUN)) {
        locate_release_rule();
        if (locked) command_unlock(e.calls, &locks);
        transaction_return(exec->session, t);
        if (verdict == GATE_REFUSE || (!locked && !command_set_aside(exec))) abort_by_error(exec, before); /* a slow script has some keys */
        mem_free(ends);
        execution_fini(&e);
        return false;
    }
    struct purges_view view = {0};
    view_purges(exec->node, &locks, &view);
    bool broken = unlikely(t->watches) && (transaction_is_broken(t, exec->now_ms) || is_swapped(&e));
    transaction_unwatch(t, true);
    if (broken) resp_null_array(e.out);
    else resp_array(e.out, e.count);
    e.start = e.out->len;
    resp_guard.writes = t->writes;
    if (ends) ends[0] = e.start;
    for (size_t i = 1; i <= e.count && !broken; i++) {
        look_at_database(&e.calls[i]);
        if (!is_alone(&e.calls[i])) run_one(&e, &e.calls[i]);
        if (ends) ends[i] = e.out->len;
    }
    if (unlikely(touching_matters(exec) && !broken)) tell_backups(&e);
    view_purges(exec->node, &locks, NULL);
    locate_release_rule();
    purges_view_fini(&view);
    command_unlock(e.calls, &locks);
    if (unlikely(ends && !broken)) run_others(&e, ends);
    resp_guard.is_refused = e.lacks_room;
    if (e.too_long && !e.lacks_room) refuse_replies(&e, exec->session, before);
    mem_free(ends);
    execution_fini(&e);
    return true;
}

static OUTLINED void prefetch_names(const struct call *exec, const struct transaction *t) {
    if (t->refused || !(flags_of(t) & COMMAND_EVERY_SHARD)) return;
    struct course course = {databases_order(&exec->node->databases), atomic_load(&exec->session->database)};
    for (const struct queued *q = t->first; q; q = q->next) {
        struct call call = call_for(exec, q->command, q->argv, q->argc);
        call.database = course.order.stored[course.selected];
        follow(&course, &call);
        if (call_needs_names(&call)) call_prefetch_names(&call);
    }
}

static void cmd_exec(struct call *call) {
    if (call_fail_if(call, !transaction_is_open(call->session->transaction), "ERR EXEC without MULTI")) return;
    if (unlikely(call->node->memory.ghosts)) prefetch_names(call, call->session->transaction);
    struct transaction *t = transaction_take(call->session); /* so the commands see a client without a transaction */
    if (t->refused) resp_error(call->out, "EXECABORT Transaction discarded because of previous errors.");
    else if (!execute(call, t)) return;
    transaction_free(t);
}

#define TRANSACTION (COMMAND_CLIENT | COMMAND_LOADING | COMMAND_AT_ONCE | COMMAND_NO_SCRIPT)

static const struct command rows[] = {
    {"multi", cmd_multi, 1, TRANSACTION | COMMAND_QUICK, NO_KEYS, "stale fast allow_busy", "", "1.2.0", "O(1)",
     "Begin a transaction: the next commands wait for EXEC", .import = IMPORT_MULTI, .is_independent = true},
    {"exec", cmd_exec, 1, TRANSACTION | COMMAND_EXECUTES, NO_KEYS, "stale skip_slowlog", "", "1.2.0", "Depends on commands in the transaction",
     "Run the commands since MULTI, with no other client in between", .order = ORDER_BY_QUEUE},
    {"discard", cmd_discard, 1, TRANSACTION, NO_KEYS, "stale fast allow_busy", "", "2.0.0", "O(N) for N commands since MULTI",
     "Forget the commands since MULTI"},
    {"watch", cmd_watch, -2, TRANSACTION, USES("RO exact 1:-1,1,0"), "stale fast allow_busy", "key [key ...]", "2.2.0", "O(1) for every key",
     "Let the next EXEC do nothing if one of these keys has changed by then", .watches = true, .only_looks = true, ORDERED},
    {"unwatch", cmd_unwatch, 1, COMMAND_CLIENT | COMMAND_LOADING | COMMAND_NO_SCRIPT, NO_KEYS, "stale fast allow_busy", "", "2.2.0", "O(1)",
     "Forget the keys of WATCH", .is_idle_in_multi = true},
};
COMMAND_TABLE(transaction_commands, "transactions", rows);
