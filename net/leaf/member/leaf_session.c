/* A step gives each runnable session a turn, commits their writes together, and then hands the replies to the owners.
 *
 * Replies gather in `out`, as for any client. memcached's replies cannot be told apart by their bytes, so each request notes where its
 * reply ends. If routing has forwarded the request, a deferred command (net/routing/forwarding/forward.h) does that. */
#include "net/leaf/member/leaf_session.h"

#include "net/engine/permit.h"
#include "net/leaf/member/leaves_private.h"
#include "net/options/options.h"

#define KEPT_BYTES 256U
#define SESSION_BYTES ((int64_t)(sizeof(struct session) + sizeof(struct leaf_session) + KEPT_BYTES))
#define FIRST_ID (UINT64_C(1) << 62) /* above those of connections */
#define IDS_A_RUNNER (UINT64_C(1) << 52)

/* One allocation, with the arguments. */
struct leaf_task {
    struct remote_task base; /* must be first */
    struct leaf_task *next;  /* among those that have begun */
    struct leaf_request request;
    uint64_t position;
    size_t bytes, reply_end;
    bool has_written, has_blocked;
    struct bytes argv[];
};

static struct leaf_runner *runner_of(const struct leaf_session *s) { return (struct leaf_runner *)s->base.runner; }

static void charge(struct leaf_session *s, int64_t bytes) {
    s->charged += bytes;
    if (bytes && s->leaf) leaf_charge(s->leaf, bytes);
}

static bool has_room(struct remote_session *base) {
    struct leaf *leaf = ((struct leaf_session *)base)->leaf;
    if (leaf_has_room(leaf)) return true;
    remote_session_stall(base, &leaf->stalled);
    return false;
}

bool leaf_session_awaits_reader(struct session *client) {
    struct remote_session *base = client->owner;
    return base->pauses || base->is_stopped || !has_room(base);
}

/* ------------------------------------------------------------------ running */

static void end_reply(struct leaf_session *s) {
    s->unanswered->reply_end = s->base.out.len;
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

static void begin(struct remote_session *base, struct remote_task *task) {
    struct leaf_session *s = (struct leaf_session *)base;
    struct leaf_task *t = (struct leaf_task *)task;
    struct session *client = base->client;
    struct call call = {client->host->node, t->request.command, t->argv, t->request.argc, &base->out, .session = client};
    size_t before = base->out.len;
    *s->end = t;
    s->end = &t->next;
    if (!s->unanswered) s->unanswered = t;
    client->position = t->position;
    client->request_tag = t->request.request_tag;
    if (select_database(client, t->request.database, call.out) && (!s->owner->admit || s->owner->admit(s->arg, t->request.cookie, &call))) {
        remote_session_run(base, &call);
        t->has_written = base->has_written;
    } else {
        turn_replied(&base->turn, before);
    }
    if (client->wait.parked)
        s->parked = t;
    else if (routing_has_pending(client))
        forward_defer(client, NULL, end_deferred_reply, bytes_str(""), 0);
    else if (!client->closing)
        end_reply(s);
}

static void retry(struct remote_session *base) {
    struct leaf_session *s = (struct leaf_session *)base;
    bool has_replied = remote_session_retry(base);
    if (!s->parked) return;
    s->parked->has_written |= base->has_written;
    if (has_replied && !base->client->closing) end_reply(s);
    if (has_replied) s->parked = NULL;
}

static void look_ahead(struct remote_session *base, const struct remote_task *task) {
    const struct leaf_task *t = (const struct leaf_task *)task;
    if (t->request.database >= DATABASES_MAX) return;
    lookahead_of(base->client)->database = t->request.database;
    gate_look_ahead(base->client, t->request.command, t->argv, t->request.argc, t->position);
}

static void end_turn(struct remote_session *base) {
    struct leaf_session *s = (struct leaf_session *)base;
    int64_t bytes = (int64_t)(base->client->transaction ? base->client->transaction->bytes : 0);
    charge(s, bytes - s->transaction_bytes);
    s->transaction_bytes = bytes;
    fifo_add(&runner_of(s)->sessions.served, &s->served, s);
}

/* --------------------------------------------------------------- delivering */

static void drop_first(struct leaf_session *s) {
    struct leaf_task *t = s->first;
    s->first = t->next;
    if (!s->first) s->end = &s->first;
    charge(s, -(int64_t)t->bytes);
    mem_free(t);
}

static void lose(struct leaf_session *s) {
    if (s->base.is_stopped) return;
    remote_session_stop(&s->base);
    s->owner->lost(s->arg);
}

/* The command that closes its client may have said why. */
static void end_last_reply(struct leaf_session *s) {
    size_t at = 0;
    for (const struct leaf_task *t = s->first; t != s->unanswered; t = t->next) at = t->reply_end;
    if (s->unanswered && !s->base.client->has_lost_reply && s->base.out.len > at && s->base.out.data[at] == '-') end_reply(s);
}

static void tell_blocked(struct leaf_session *s) {
    const struct wait *w = &s->base.client->wait;
    struct leaf_task *t = s->parked;
    if (!s->leaf || !s->owner->blocks || !t || t != s->first || t->has_blocked || !w->begun) return;
    t->has_blocked = true;
    s->owner->blocks(s->arg, &(struct call){.command = t->request.command, .argv = w->argv, .argc = w->argc});
}

static void deliver(struct leaf_session *s, enum status commit) {
    struct buf error = {0};
    size_t at = 0;
    if (commit != STATUS_OK) session_reply_misconf(&error, commit);
    if (s->base.client->closing) end_last_reply(s);
    while (s->leaf && s->first != s->unanswered) {
        const struct leaf_task *t = s->first;
        struct bytes reply = t->reply_end > at ? bytes_of(s->base.out.data + at, t->reply_end - at) : bytes_str("");
        if (s->base.client->closing && t->next == s->unanswered && s->owner->closes) s->owner->closes(s->arg);
        s->owner->reply(s->arg, t->request.cookie, t->has_written && error.len ? buf_bytes(&error) : reply);
        at = t->reply_end;
        drop_first(s);
    }
    buf_fini(&error);
    if (at) buf_drop_front(&s->base.out, at);
    if (!s->base.out.len) buf_empty(&s->base.out, KEPT_BYTES);
    (s->base.client->closing ? lose : tell_blocked)(s);
}

static void on_message(void *client, struct bytes message) {
    const struct leaf_session *s = ((struct session *)client)->for_leaf;
    if (!s->base.is_stopped && s->owner->message) s->owner->message(s->arg, message);
}

static void on_full(void *client) { lose(((struct session *)client)->for_leaf); }

int64_t leaf_sessions_step(struct leaf_runner *r, int64_t now_us) {
    static const struct outbox_receiver receiver = {on_message, on_full};
    struct leaf_sessions *all = &r->sessions;
    bool has_work = all->closed.first;
    leaf_sessions_free_closed(all); /* first, so that the items that they have waited for go to other clients */
    runner_step(&r->base, now_us);
    has_work |= all->served.first != NULL;
    enum status commit = runner_commit(&r->base);
    while (all->served.first) {
        struct leaf_session *s = fifo_remove(&all->served, all->served.first);
        if (!remote_session_is_aside(&s->base)) deliver(s, commit);
    }
    outboxes_deliver(&r->base.worker.outboxes, &receiver);
    if (has_work) worker_flush(&r->base.worker);
    return runner_due_us(&r->base, now_us);
}

/* ----------------------------------------------------------------- lifetime */

struct leaf_session *leaf_session_open(struct leaf *leaf, const struct leaf_session_owner *owner, void *arg) {
    static const struct decoder decoder = {has_room, begin, retry, look_ahead, end_turn};
    struct leaf_runner *r = leaf->runner;
    struct leaf_session *s = mem_alloc(sizeof *s);
    *s = (struct leaf_session){.leaf = leaf, .owner = owner, .arg = arg, .end = &s->first};
    remote_session_init(&s->base, &r->base, &decoder, leaf_address(leaf));
    struct session *client = s->base.client;
    client->id = FIRST_ID + (uint64_t)(r - r->all->runners) * IDS_A_RUNNER + r->sessions.opened++;
    client->for_leaf = s;
    client->outbox = outbox_new(&r->base.worker.outboxes, client, client->host->out_bytes_max);
    client->dependencies = dependencies_keep(leaf_dependencies(leaf));
    login_borrow(client, leaf_account(leaf));
    charge(s, SESSION_BYTES);
    return s;
}

void leaf_session_add(struct leaf_session *s, const struct leaf_request *request) {
    size_t bytes = sizeof(struct leaf_task) + request->argc * sizeof(struct bytes);
    for (size_t i = 0; i < request->argc; i++) bytes += request->argv[i].len;
    struct leaf_task *t = mem_alloc(bytes);
    *t = (struct leaf_task){.request = *request, .position = ++s->tasks, .bytes = bytes};
    uint8_t *at = (uint8_t *)&t->argv[request->argc];
    for (size_t i = 0; i < request->argc; at += request->argv[i++].len) {
        t->argv[i] = bytes_of(at, request->argv[i].len);
        if (t->argv[i].len) memcpy(at, request->argv[i].data, t->argv[i].len);
    }
    remote_session_add(&s->base, &t->base);
    charge(s, (int64_t)bytes);
    if (!leaf_session_waits(s) || (!remote_session_is_aside(&s->base) && lookahead_is_wanted(s->base.client)))
        remote_session_wake(&s->base);
}

void leaf_session_close(struct leaf_session *s) {
    charge(s, -s->charged);
    s->leaf = NULL;
    remote_session_stop(&s->base);
    fifo_add(&runner_of(s)->sessions.closed, &s->closed, s);
    runner_wake(s->base.runner);
}

static void free_session(struct leaf_sessions *all, struct leaf_session *s) {
    fifo_remove(&all->closed, &s->closed);
    fifo_remove(&all->served, &s->served);
    if (s->base.client->routing) s->base.client->routing->slow_commands = NULL; /* a detached client outlives the session */
    remote_session_fini(&s->base);
    while (s->base.first) mem_free(remote_session_take(&s->base));
    while (s->first) drop_first(s);
    buf_fini(&s->slow_commands);
    mem_free(s);
}

void leaf_sessions_free_closed(struct leaf_sessions *all) {
    for (const struct fifo_link *link = all->closed.first; link;) {
        struct leaf_session *s = link->item;
        link = link->behind;
        if (!remote_session_is_aside(&s->base)) free_session(all, s);
    }
}
