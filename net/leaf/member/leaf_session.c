/* A step gives each runnable session a turn, commits their writes together, and then hands the replies to the owners.
 *
 * Replies gather in `out`, as for any client. memcached's replies cannot be told apart by their bytes, so each request notes where its
 * reply ends. If routing has forwarded the request, a deferred command (net/routing/forwarding/forward.h) does that. */
#include "net/leaf/member/leaf_session.h"

#include <stdio.h>

#include "core/minmax.h"
#include "net/commands/engine/permit.h"
#include "net/leaf/member/order.h"
#include "net/options.h"
#include "net/routing/forwarding/forward.h"
#include "net/server/deadlines.h"
#include "net/server/request.h"

#define TURN_BYTES (64U << 10) /* of replies */
#define STEP_BYTES (256U << 10)
#define KEPT_BYTES 256U
#define SESSION_BYTES ((int64_t)(sizeof(struct session) + sizeof(struct leaf_session) + KEPT_BYTES))
#define POLL_US 100
#define POLL_US_MAX 50000
#define FIRST_ID (UINT64_C(1) << 62) /* above those of connections */
#define IDS_A_RUNNER (UINT64_C(1) << 52)

/* One allocation, with the arguments. */
struct task {
    struct task *next;
    struct leaf_request request;
    uint64_t position;
    size_t bytes, reply_end;
    bool has_written, has_blocked;
    struct bytes argv[];
};

struct leaf_session {
    struct deadline due; /* must be first: it is cast to its session */
    struct leaf_sessions *all;
    struct leaf *leaf; /* NULL: the session is closed */
    const struct leaf_session_owner *owner;
    void *arg;
    struct session *client;
    struct task *first, *unanswered, *unbegun, *unseen, **end; /* one list; unseen: by start_misses */
    uint64_t tasks;                                            /* so far */
    struct task *parked;                                       /* NULL if the client only waits for forwarded requests */
    struct buf out;
    struct fifo_link runnable, stalled, served;
    int64_t charged, state_bytes, parked_us;
    bool is_paused, is_lost, has_run;
    enum unblock unblock;
    uint64_t unblocked_ticket;
};

struct leaf_sessions {
    struct host *host;
    struct leaf_runner *runner;
    struct fifo runnable, stalled, served; /* stalled: their leaf has no room */
    struct fifo closed;                    /* by the link `runnable` */
    struct deadlines deadlines;
    uint64_t next_id;
};

static struct worker *worker_of(const struct leaf_sessions *all) { return leaf_runner_worker(all->runner); }

static void charge(struct leaf_session *s, int64_t bytes) {
    s->charged += bytes;
    if (bytes && s->leaf) leaf_charge(s->leaf, bytes);
}

static void schedule(struct leaf_session *s) {
    if (s->leaf && !s->is_lost) fifo_add(&s->all->runnable, &s->runnable, s);
}

static void wake(struct leaf_session *s) {
    if (!s->all->runnable.first) leaf_runner_wake(s->all->runner);
    schedule(s);
}

/* A session that must wait is woken when it may go on. */
static bool must_wait(struct leaf_session *s) {
    if (s->is_paused || !s->leaf) return true;
    if (leaf_has_room(s->leaf)) return false;
    fifo_add(&s->all->stalled, &s->stalled, s);
    return true;
}

static bool awaits_reader(struct session *client) { return client->for_leaf && must_wait(client->for_leaf); }
static void step_aside(void *session) { leaf_runner_step_aside(((struct leaf_session *)session)->all->runner); }
static bool is_turn_over(const void *session) { return ((const struct leaf_session *)session)->out.len >= TURN_BYTES; }

/* ------------------------------------------------------------------ running */

static void end_reply(struct leaf_session *s) {
    s->unanswered->reply_end = s->out.len;
    s->unanswered = s->unanswered->next;
}

/* A forwarded reply selects its own database, and the parked command runs next. */
static void end_deferred_reply(struct session *client, const struct command *command, struct bytes state, size_t parts, struct buf *out) {
    struct leaf_session *s = client->owner;
    (void)command, (void)state, (void)parts, (void)out;
    if (!s || client->closing) return;
    end_reply(s);
    if (s->parked) client->database = s->parked->request.database;
}

/* worker_commit must not rewrite `out`, since the ends of the replies would shift. */
static void note_write(struct leaf_session *s, struct task *t) {
    if (!s->client->unsettled.places.len) return;
    s->client->unsettled.places.len = 0;
    t->has_written = true;
    worker_add_unsettled(s->client->worker, s->client);
}

/* A request names its database, which must not bypass the rights to SELECT. */
static bool select_database(struct session *client, unsigned database, struct buf *out) {
    char digits[24];
    const char *error = NULL;
    if (database >= config_integer(client->host->config, OPTION_DATABASES)) {
        error = "ERR DB index is out of range";
    } else if (database && database != client->database && !login_is_free(&client->login)) {
        const struct bytes argv[] = {bytes_str("select"), bytes_of(digits, bytes_from_i64(database, digits))};
        struct call select = {client->host->node, command_find(argv, 2), argv, 2, .session = client};
        if (permit_check(login_user(client), &select).denied) error = "NOPERM the leaf's upstream-user may not select this database";
    }
    if (error)
        resp_error(out, error);
    else
        client->database = database;
    return !error;
}

static void begin_task(struct leaf_session *s, struct turn *turn) {
    struct task *t = s->unbegun;
    struct session *client = s->client;
    struct call call = {client->host->node, t->request.command, t->argv, t->request.argc, &s->out, .session = client};
    size_t before = s->out.len;
    s->unbegun = t->next;
    if (s->unseen == t) s->unseen = t->next;
    client->position = t->position;
    client->request_tag = t->request.request_tag;
    if (select_database(client, t->request.database, &s->out) && (!s->owner->admit || s->owner->admit(s->arg, t->request.ticket, &call)))
        request_run(turn, &call);
    else
        turn_replied(turn, before);
    note_write(s, t);
    if (client->wait.parked)
        s->parked = t;
    else if (routing_has_pending(client))
        forward_defer(client, NULL, end_deferred_reply, bytes_str(""), 0);
    else if (!client->closing)
        end_reply(s);
}

static void run_turn(struct leaf_session *s) {
    struct turn turn;
    turn_begin(&turn, s->client, &s->out);
    while (s->leaf && s->unbegun && turn_goes_on(&turn)) begin_task(s, &turn);
    turn_end(&turn);
    if (s->unbegun && !s->client->wait.parked) schedule(s);
}

static void retry(struct leaf_session *s) {
    bool has_replied = request_retry(s->client, &s->out);
    if (s->parked) note_write(s, s->parked);
    if (!has_replied) return;
    if (s->parked && !s->client->closing) end_reply(s);
    s->parked = NULL;
    s->parked_us = 0;
}

static void start_misses(struct leaf_session *s) {
    for (const struct task *t; (t = s->unseen) && lookahead_is_wanted(s->client); s->unseen = t->next) {
        if (t->request.database >= DATABASES_MAX) continue;
        lookahead_of(s->client)->database = t->request.database;
        gate_look_ahead(s->client, t->request.command, t->argv, t->request.argc, t->position);
    }
}

/* A wait without `is_told` does not wake this session, so it polls, with backoff. */
static void keep_parked(struct leaf_session *s, int64_t now_us) {
    const struct wait *w = &s->client->wait;
    if (!s->parked_us) s->parked_us = now_us;
    int64_t poll_us = w->reason->is_told ? INT64_MAX : now_us + min_i64(POLL_US + (now_us - s->parked_us) / 8, POLL_US_MAX);
    deadlines_set(&s->all->deadlines, &s->due, min_i64(w->due_us, poll_us));
    if (!s->unblock || !s->unanswered || s->unanswered->request.ticket != s->unblocked_ticket) return;
    if (wait_unblock(s->client, s->unblock == UNBLOCK_ERROR)) s->unblock = UNBLOCK_NONE;
}

/* The session is not in the host's list, so it must notice a change of its user itself. */
static void serve(struct leaf_session *s, int64_t now_us) {
    struct session *client = s->client;
    deadlines_clear(&s->all->deadlines, &s->due);
    fifo_add(&s->all->served, &s->served, s);
    s->has_run = true;
    if (!login_is_current(&client->login)) login_look(client);
    if (client->wait.parked) retry(s);
    if (!client->wait.parked && s->unbegun && !must_wait(s)) run_turn(s);
    if (client->wait.parked) keep_parked(s, now_us);
    start_misses(s);
    int64_t state_bytes = (int64_t)(client->transaction ? client->transaction->bytes : 0);
    charge(s, state_bytes - s->state_bytes);
    s->state_bytes = state_bytes;
}

/* --------------------------------------------------------------- delivering */

static void drop_first(struct leaf_session *s) {
    struct task *t = s->first;
    s->first = t->next;
    if (!s->first) s->end = &s->first;
    charge(s, -(int64_t)t->bytes);
    mem_free(t);
}

static void lose(struct leaf_session *s) {
    if (!s->leaf || s->is_lost) return;
    s->is_lost = true;
    fifo_remove(&s->all->runnable, &s->runnable);
    s->owner->lost(s->arg);
}

/* The command that closes its client may have said why. */
static void end_last_reply(struct leaf_session *s) {
    size_t at = 0;
    for (const struct task *t = s->first; t != s->unanswered; t = t->next) at = t->reply_end;
    if (s->unanswered != s->unbegun && !s->client->has_lost_reply && s->out.len > at && s->out.data[at] == '-') end_reply(s);
}

static void tell_blocked(struct leaf_session *s) {
    const struct wait *w = &s->client->wait;
    struct task *t = s->parked;
    if (!s->leaf || !s->owner->blocks || !t || t != s->first || t->has_blocked || !w->begun) return;
    t->has_blocked = true;
    s->owner->blocks(s->arg, &(struct call){.command = t->request.command, .argv = w->argv, .argc = w->argc});
}

static void deliver(struct leaf_session *s, enum status commit) {
    struct buf error = {0};
    size_t at = 0;
    if (commit != STATUS_OK) session_reply_misconf(&error, commit);
    if (s->client->closing) end_last_reply(s);
    while (s->leaf && s->first != s->unanswered) {
        const struct task *t = s->first;
        struct bytes reply = t->reply_end > at ? bytes_of(s->out.data + at, t->reply_end - at) : bytes_str("");
        if (s->client->closing && t->next == s->unanswered && s->owner->closes) s->owner->closes(s->arg);
        s->owner->reply(s->arg, t->request.ticket, t->has_written && error.len ? buf_bytes(&error) : reply);
        at = t->reply_end;
        drop_first(s);
    }
    buf_fini(&error);
    if (at) buf_drop_front(&s->out, at);
    if (!s->out.len) buf_empty(&s->out, KEPT_BYTES);
    (s->client->closing ? lose : tell_blocked)(s);
}

static void on_message(void *client, struct bytes message) {
    const struct leaf_session *s = ((struct session *)client)->for_leaf;
    if (s->leaf && !s->is_lost && s->owner->message) s->owner->message(s->arg, message);
}

static void on_full(void *client) { lose(((struct session *)client)->for_leaf); }

/* ----------------------------------------------------------------- stepping */

static void free_session(struct leaf_session *s) {
    struct leaf_sessions *all = s->all;
    fifo_remove(&all->closed, &s->runnable);
    deadlines_clear(&all->deadlines, &s->due);
    request_finish(s->client);
    session_free(s->client);
    while (s->first) drop_first(s);
    buf_fini(&s->out);
    mem_free(s);
}

static void free_closed(struct leaf_sessions *all) {
    while (all->closed.first) free_session(all->closed.first->item);
}

static void schedule_due(struct leaf_sessions *all, int64_t now_us) {
    for (struct session *client; (client = worker_next_ready(worker_of(all)));) schedule(client->for_leaf);
    for (struct deadline *first; (first = deadlines_first(&all->deadlines)) && first->at_us <= now_us;) {
        deadlines_clear(&all->deadlines, first);
        schedule((struct leaf_session *)first);
    }
}

/* Replies count against their leaf's room only when they are delivered, so a step makes few. */
static void serve_runnable(struct leaf_sessions *all, int64_t now_us) {
    for (size_t bytes = 0; all->runnable.first && bytes < STEP_BYTES;) {
        struct leaf_session *s = all->runnable.first->item;
        if (s->served.item) return;
        fifo_remove(&all->runnable, &s->runnable);
        serve(s, now_us);
        bytes += s->out.len;
    }
}

int64_t leaf_sessions_step(struct leaf_sessions *all, int64_t now_us) {
    static const struct outbox_receiver receiver = {on_message, on_full};
    struct worker *worker = worker_of(all);
    bool has_work = all->closed.first;
    free_closed(all); /* first, since a client that has left must not pop an item */
    schedule_due(all, now_us);
    has_work |= all->runnable.first != NULL;
    serve_runnable(all, now_us);
    leaf_runner_come_back(all->runner);
    enum status commit = worker_commit(worker);
    while (all->served.first) deliver(fifo_remove(&all->served, all->served.first), commit);
    outboxes_deliver(&worker->outboxes, &receiver);
    if (has_work) worker_flush(worker);
    const struct deadline *first = deadlines_first(&all->deadlines);
    if (all->runnable.first) return now_us;
    return min_i64(first ? first->at_us : INT64_MAX, all->closed.first ? now_us + POLL_US_MAX : INT64_MAX);
}

static bool may_refuse(const struct leaf_session *s) {
    bool has_begun = s->served.item || s->first != s->unbegun || transaction_is_open(s->client->transaction);
    return s->owner->while_busy && !has_begun && !s->is_paused;
}

/* All are refused, so that no part of a transaction is left. */
static void refuse_tasks(struct leaf_session *s, const char *busy) {
    struct buf reply = {0};
    for (struct task *t; s->leaf && (t = s->first); drop_first(s)) {
        struct call call = {s->all->host->node, t->request.command, t->argv, t->request.argc, &reply, .session = s->client};
        s->unanswered = s->unbegun = s->unseen = t->next;
        reply.len = 0;
        if (!s->owner->while_busy(s->arg, t->request.ticket, &call)) resp_error(&reply, busy);
        s->owner->reply(s->arg, t->request.ticket, buf_bytes(&reply));
    }
    buf_fini(&reply);
}

/* A session that has run may have watches, and freeing it would lock their shards. */
void leaf_sessions_refuse(struct leaf_sessions *all, const char *busy) {
    size_t left = 0;
    for (const struct fifo_link *link = all->runnable.first; link; link = link->behind) left++;
    for (; left && all->runnable.first; left--) {
        struct leaf_session *s = fifo_remove(&all->runnable, all->runnable.first);
        if (may_refuse(s))
            refuse_tasks(s, busy);
        else
            schedule(s);
    }
    for (struct fifo_link *link = all->closed.first, *next; link; link = next) {
        next = link->behind;
        if (!((struct leaf_session *)link->item)->has_run) free_session(link->item);
    }
}

void leaf_sessions_have_room(struct leaf_sessions *all, const struct leaf *leaf) {
    for (struct fifo_link *link = all->stalled.first, *next; link; link = next) {
        next = link->behind;
        if (((struct leaf_session *)link->item)->leaf == leaf) wake(fifo_remove(&all->stalled, link));
    }
}

struct leaf_sessions *leaf_sessions_new(struct host *h, struct leaf_runner *r) {
    struct leaf_sessions *all = mem_zero(1, sizeof *all);
    all->host = h;
    all->runner = r;
    all->next_id = FIRST_ID + leaf_runner_number(r) * IDS_A_RUNNER;
    worker_of(all)->awaits_reader = awaits_reader;
    return all;
}

void leaf_sessions_free(struct leaf_sessions *all) {
    free_closed(all);
    mem_free(all);
}

/* -------------------------------------------------------------- one session */

static struct session *client_new(struct leaf_session *s) {
    struct worker *w = worker_of(s->all);
    struct session *client = mem_alloc(sizeof *client);
    *client = (struct session){w->host,
                               w,
                               .owner = s,
                               .id = s->all->next_id++,
                               .takes_long = step_aside,
                               .authenticated = true,
                               .turn_over = is_turn_over,
                               .turn_over_arg = s,
                               .counts = w->counts,
                               .for_leaf = s,
                               .shown = {.queued = -1, .redirect = -1}};
    client->outbox = outbox_new(&w->outboxes, client, w->host->out_bytes_max);
    client->active_us = client->since_us = client->vouched_us = node_now(w->host->node).mono_us;
    snprintf(client->peer, sizeof client->peer, "%s", leaf_address(s->leaf));
    client->dependencies = dependencies_keep(leaf_dependencies(s->leaf));
    login_borrow(client, leaf_account(s->leaf));
    return client;
}

struct leaf_session *leaf_session_open(struct leaf *leaf, const struct leaf_session_owner *owner, void *arg) {
    struct leaf_session *s = mem_alloc(sizeof *s);
    *s = (struct leaf_session){.all = leaf_sessions_of(leaf_runner(leaf)), .leaf = leaf, .owner = owner, .arg = arg, .end = &s->first};
    s->client = client_new(s);
    charge(s, SESSION_BYTES);
    return s;
}

void leaf_session_close(struct leaf_session *s) {
    charge(s, -s->charged);
    s->leaf = NULL;
    fifo_remove(&s->all->stalled, &s->stalled);
    fifo_remove(&s->all->runnable, &s->runnable);
    fifo_add(&s->all->closed, &s->runnable, s);
    leaf_runner_wake(s->all->runner);
}

struct session *leaf_session_client(struct leaf_session *s) {
    return s->client;
}

/* A detached session (net/routing/cross_group/detached.h) has no owner. */
struct leaf *leaf_of_session(const struct session *s) {
    return s->for_leaf && s->owner ? s->for_leaf->leaf : NULL;
}

void leaf_session_add(struct leaf_session *s, const struct leaf_request *request) {
    size_t bytes = sizeof(struct task) + request->argc * sizeof(struct bytes);
    for (size_t i = 0; i < request->argc; i++) bytes += request->argv[i].len;
    struct task *t = mem_alloc(bytes);
    *t = (struct task){.request = *request, .position = ++s->tasks, .bytes = bytes};
    uint8_t *at = (uint8_t *)&t->argv[request->argc];
    for (size_t i = 0; i < request->argc; at += request->argv[i++].len) {
        t->argv[i] = bytes_of(at, request->argv[i].len);
        if (t->argv[i].len) memcpy(at, request->argv[i].data, t->argv[i].len);
    }
    *s->end = t;
    s->end = &t->next;
    if (!s->unanswered) s->unanswered = t;
    if (!s->unbegun) s->unbegun = t;
    if (!s->unseen) s->unseen = t;
    charge(s, (int64_t)bytes);
    if (!s->client->wait.parked || lookahead_is_wanted(s->client)) wake(s);
}

void leaf_session_pause(struct leaf_session *s, bool is_paused) {
    if (s->is_paused && !is_paused) wake(s);
    s->is_paused = is_paused;
}

void leaf_session_unblock(struct leaf_session *s, uint64_t ticket, bool with_error) {
    s->unblock = with_error ? UNBLOCK_ERROR : UNBLOCK_TIMEOUT;
    s->unblocked_ticket = ticket;
    wake(s);
}
