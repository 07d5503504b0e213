/* A transaction becomes MULTI, its commands and EXEC, which pass the gate one by one. Only the last reply goes back.
 *
 * A long reply waits in its client's **backlog**, and leaves in pieces while the connection has room, so that short replies pass it. */
#include "net/leaf/member/commands.h"

#include "core/minmax.h"
#include "net/engine/on_leaf.h"
#include "net/engine/renames.h"
#include "net/frontend/memcached/commands/memcached_check.h"
#include "net/leaf/member/leaf_session.h"
#include "net/leaf/member/leaves_private.h"
#include "net/leaf/member/values.h"
#include "net/leaf/wire/commands.h"
#include "net/options/options.h"
#include "net/routing/forwarding/forward_call.h"
#include "net/routing/serving/restrictions.h"

#define PIECE_BYTES (64U << 10)
#define BACKLOGS_BYTES (32U << 20) /* beyond this in several backlogs of a leaf, none of its commands begins */
#define FLIGHT_BYTES (8U << 20)
#define FLIGHT_SHARE 4U /* of maxmemory-clients, for all leaves */
#define BYTES_PER_RULES_BYTE 8

#define X(...) METRIC_ROW(struct served_counts, __VA_ARGS__)
const struct metric_table served_metrics = METRIC_TABLE("", SERVED_COUNTS(X));
#undef X

/* A cookie is the request's number, and below it these flags. */
enum cookie_flag {
    COOKIE_MULTI = 1,
    COOKIE_QUEUED = 2,
    COOKIE_EXEC = 4,
    COOKIE_WATCHES = 8,
    COOKIE_UNWATCHES = 16,  /* the client has no watches any more */
    COOKIE_LOST_WATCH = 32, /* it has some that this session lacks */
    COOKIE_TRACKS = 64,
    COOKIE_READS = 128,
    COOKIE_FLAGS = 256,
};

struct totals {
    _Atomic uint64_t commands;
    _Atomic int64_t threads, clients;
};

/* Of one runner. */
struct service {
    struct totals *totals;
    struct leaf_runner *runner;
    struct fifo sending; /* leaves with backlogs and room */
    struct buf item;
    bool has_served;
};

struct served_leaf {
    struct service *service;
    struct leaf *leaf;
    struct table clients;
    struct mem_account account;
    struct fifo backlogs; /* clients */
    size_t backlog_bytes;
    bool is_congested;
    struct fifo_link sending;
    struct commands_budget budget; /* as last told; only the connection's thread uses it */
};

struct client {
    struct served_leaf *of;
    uint64_t number;
    struct leaf_session *session;
    uint64_t open, watches; /* requests without a reply; WATCH commands in force */
    uint64_t last_number;   /* of a request */
    uint64_t window;        /* of unread replies */
    uint32_t writer;
    bool is_relative;     /* its last command; see commands_is_relative */
    bool has_lost_writes; /* an earlier session has taken them, so WAIT cannot count them */
    struct buf failure;   /* the reply for EXEC, if the transaction has failed before */
    struct buf backlog;   /* items, each as a text */
    size_t backlog_sent;
    struct fifo_link turn;
    int64_t charged;
};

static bool has_number(void *client, const void *number) { return ((struct client *)client)->number == *(const uint64_t *)number; }

/* ------------------------------------------------------------------ sending */

static void follow_flow(struct client *c) { remote_session_pause(&c->session->base, PAUSE_UNSENT, c->backlog.len || c->of->is_congested); }

static uint64_t clients_limit(const struct host *h) {
    uint64_t bytes = (uint64_t)config_integer(h->config, OPTION_MAXMEMORY_CLIENTS);
    return bytes ? bytes : UINT64_MAX;
}

static void count_backlog(struct served_leaf *l, size_t added, size_t freed) {
    size_t at = 0;
    l->backlog_bytes += added - freed;
    size_t total = atomic_fetch_add(&leaf_host(l->leaf)->quota.bytes, added - freed) + added - freed;
    bool is_much = l->backlog_bytes > BACKLOGS_BYTES || total > clients_limit(leaf_host(l->leaf)) / FLIGHT_SHARE;
    bool is_congested = is_much && l->backlogs.first != l->backlogs.last;
    if (is_congested == l->is_congested) return;
    l->is_congested = is_congested;
    for (struct client *c; (c = table_next(&l->clients, &at));) follow_flow(c);
}

static void drop_backlog(struct client *c) {
    fifo_remove(&c->of->backlogs, &c->turn);
    count_backlog(c->of, 0, c->backlog.len);
    buf_fini(&c->backlog);
    c->backlog_sent = 0;
}

static struct buf *begin_item(const struct client *c, enum reply_item kind) {
    struct buf *item = &c->of->service->item;
    item->len = 0;
    commands_pack_item(item, kind, c->number);
    return item;
}

static void add_to_backlog(struct client *c, const struct buf *item) {
    size_t before = c->backlog.len;
    pack_text(&c->backlog, buf_bytes(item));
    fifo_add(&c->of->backlogs, &c->turn, c);
    fifo_add(&c->of->service->sending, &c->of->sending, c->of);
    count_backlog(c->of, c->backlog.len - before, 0);
}

static void send_item(struct client *c, const struct buf *item) {
    if (c->backlog.len)
        add_to_backlog(c, item);
    else
        leaf_send(c->of->leaf, LEAF_COMMANDS, LANE_BULK, buf_bytes(item));
}

static void send_text(struct client *c, enum reply_item kind, struct bytes text) {
    struct buf *item = begin_item(c, kind);
    pack_text(item, text);
    send_item(c, item);
}

static void send_reply(struct client *c, struct bytes reply) {
    bool compresses = compression_suits(reply.len);
    struct reply_values values = {.rest = reply};
    size_t at = 0;
    do {
        size_t len = min_u64(reply.len - at, PIECE_BYTES);
        struct buf *item = begin_item(c, COMMANDS_REPLY);
        pack_number(item, reply.len - at - len);
        pack_text(item, bytes_of(reply.data + at, len));
        if (compresses) values_compress_piece(&values, bytes_of(reply.data + at, len), item);
        (len < reply.len ? add_to_backlog : send_item)(c, item);
        at += len;
    } while (at < reply.len);
    struct remote_session *s = &c->session->base;
    s->unread_bytes += reply.len;
    bool is_full = --c->open && s->unread_bytes >= c->window;
    if (is_full && !(s->pauses & PAUSE_UNREAD)) send_item(c, begin_item(c, COMMANDS_PAUSED));
    remote_session_pause(s, PAUSE_UNREAD, is_full);
    follow_flow(c);
}

static void send_backlogs(struct served_leaf *l) {
    while (l->backlogs.first && leaf_has_room(l->leaf)) {
        struct client *c = fifo_remove(&l->backlogs, l->backlogs.first);
        struct unpacker u = {bytes_of(c->backlog.data + c->backlog_sent, c->backlog.len - c->backlog_sent), false};
        leaf_send(l->leaf, LEAF_COMMANDS, LANE_BULK, unpack_text(&u));
        c->backlog_sent = c->backlog.len - u.rest.len;
        if (u.rest.len)
            fifo_add(&l->backlogs, &c->turn, c);
        else
            drop_backlog(c);
        follow_flow(c);
    }
}

/* ----------------------------------------------------- a session's requests */

static void note_failure(struct client *c, uint64_t cookie, struct bytes reply) {
    if (c->failure.len) return;
    if (reply_is_error(reply))
        remote_put_exec_abort(&c->failure, reply);
    else if (cookie & COOKIE_LOST_WATCH)
        buf_put_bytes(&c->failure, reply);
}

static void on_closes(void *client) { send_item(client, begin_item(client, COMMANDS_CLOSES)); }

/* At maxmemory-clients, the server would disconnect the whole leaf. The reply of a write does not yield to other connections. */
static struct bytes fitting_reply(struct client *c, uint64_t cookie, struct bytes reply) {
    struct host *h = leaf_host(c->of->leaf);
    if (reply.len <= PIECE_BYTES) return reply;
    size_t others = cookie & COOKIE_READS ? atomic_load(&h->quota.bytes) : c->of->backlog_bytes;
    if (others + reply.len <= clients_limit(h) / 4 * 3) return reply;
    atomic_fetch_add(&h->replies_refused, 1);
    if (cookie & COOKIE_READS) return bytes_str("-" QUOTA_REFUSAL "\r\n");
    on_closes(c);
    return bytes_str("-ERR the command was done, but its reply exceeds maxmemory-clients\r\n");
}

static void count_command(struct service *v) {
    if (!v->has_served) atomic_fetch_add(&v->totals->threads, 1);
    v->has_served = true;
    atomic_fetch_add_explicit(&v->totals->commands, 1, memory_order_relaxed);
}

static void on_reply(void *client, uint64_t cookie, struct bytes reply) {
    struct client *c = client;
    if (cookie & (COOKIE_UNWATCHES | COOKIE_EXEC)) c->watches = 0;
    c->watches += cookie & COOKIE_WATCHES && !reply_is_error(reply);
    if (cookie & (COOKIE_MULTI | COOKIE_QUEUED)) {
        note_failure(c, cookie, reply);
        return;
    }
    count_command(c->of->service);
    if (c->session->slow_commands.len) send_text(c, COMMANDS_SLOW, buf_bytes(&c->session->slow_commands));
    buf_fini(&c->session->slow_commands);
    send_reply(c, c->failure.len ? buf_bytes(&c->failure) : fitting_reply(c, cookie, reply));
    buf_fini(&c->failure);
}

static void on_invalidation(void *client, struct bytes message) { send_text(client, COMMANDS_PUSH, message); }

static void on_lost(void *client) { send_item(client, begin_item(client, COMMANDS_LOST)); }

static void on_blocks(void *client, const struct call *call) {
    if (!((struct client *)client)->is_relative || !(call->command->flags & COMMAND_WAITS)) return;
    struct buf command = {0};
    commands_pack_command(&command, bytes_str(""), call->argv, call->argc);
    send_text(client, COMMANDS_RESOLVED, buf_bytes(&command));
    buf_fini(&command);
}

/* Returns NULL if the gate may have the call. */
static const char *refusal(const struct client *client, const struct call *call, uint64_t cookie) {
    const struct command *c = call->command;
    if (!c) return "ERR the upstream does not know this command; upgrade it";
    bool is_memcached = command_number(c) >= command_count();
    bool is_allowed = cookie & COOKIE_QUEUED ? command_is_queued_upstream(c) && !(c->flags & COMMAND_AT_ONCE) && !is_memcached
                                             : command_may_go_upstream(c) || command_subscribes(c) || cookie & (COOKIE_MULTI | COOKIE_EXEC);
    if (!is_allowed) return "ERR a leaf cannot forward this command; send it to a member";
    if (is_memcached && !memcached_is_well_formed(call)) return "ERR the leaf has sent a malformed memcached command";
    if (client->has_lost_writes && cookie & COOKIE_QUEUED && c->fan_out == FAN_OUT_WRITES)
        return "ERR the leaf has lost the upstream that took earlier writes of this connection; send WAIT outside a transaction";
    if (renames_disable(call->session, c)) return "ERR the upstream has renamed or disabled this command; give the leaf its rename-command";
    for (size_t i = 0; i < call->argc; i++)
        if (call->argv[i].len > call->session->host->limits.bulk_bytes_max)
            return "ERR an argument exceeds the upstream's proto-max-bulk-len";
    return NULL;
}

/* Copies of any group's keys may have answered the client, and its token must cover them. */
static void use_all_groups(struct session *s) {
    struct holders holders = host_slot_map(s->host) ? slot_map_holders(host_slot_map(s->host)) : (struct holders){0};
    for (size_t i = 0; i < holders.count; i++) forward_sender(s, holders.groups[i]);
}

/* If MULTI was refused, the commands behind it must not run on their own. */
static bool admit(void *client, uint64_t cookie, struct call *call) {
    struct session *s = call->session;
    messages_prepare_tracking(s, cookie & COOKIE_TRACKS, ((struct client *)client)->writer);
    if (cookie & (COOKIE_QUEUED | COOKIE_EXEC) && !transaction_is_open(s->transaction)) return false;
    const char *error = refusal(client, call, cookie);
    if (cookie & (COOKIE_UNWATCHES | COOKIE_LOST_WATCH) || (error && transaction_is_open(s->transaction))) transaction_discard(s);
    if (error) return call_fail(call, error);
    if (call->command->fan_out == FAN_OUT_TOKEN) use_all_groups(s);
    if (cookie & COOKIE_LOST_WATCH) resp_null_array(call->out);
    return !(cookie & COOKIE_LOST_WATCH);
}

static const struct leaf_session_owner OWNER = {
    .reply = on_reply, .message = on_invalidation, .lost = on_lost, .admit = admit, .closes = on_closes, .blocks = on_blocks};

/* ------------------------------------------------------------------ clients */

static void restrict_client(struct client *c, struct bytes rules, struct bytes leaf_renames) {
    struct session *s = leaf_session_client(c->session);
    struct buf renames = {0};
    renames_combine(s->host, leaf_renames, &renames);
    restrictions_set(s, rules, buf_bytes(&renames));
    const struct user *user = routing_second_user(s);
    size_t bytes = sizeof *c + renames.len + BYTES_PER_RULES_BYTE * rules.len + (user ? (user->selector_count + 1) * sizeof *user : 0);
    leaf_charge(c->of->leaf, (int64_t)bytes - c->charged);
    c->charged = (int64_t)bytes;
    buf_fini(&renames);
}

static struct client *client_new(struct served_leaf *l, uint64_t number) {
    struct client *c = mem_alloc(sizeof *c);
    *c = (struct client){l, number, .session = leaf_session_open(l->leaf, &OWNER, c)};
    table_insert(&l->clients, remote_hash(number), c, &l->account);
    atomic_fetch_add(&l->service->totals->clients, 1);
    session_routing(leaf_session_client(c->session))->slow_commands = &c->session->slow_commands;
    restrict_client(c, bytes_str(""), bytes_str(""));
    follow_flow(c);
    return c;
}

static void client_free(struct client *c) {
    atomic_fetch_sub(&c->of->service->totals->clients, 1);
    leaf_session_close(c->session);
    leaf_charge(c->of->leaf, -c->charged);
    buf_fini(&c->failure);
    mem_free(c);
}

/* -------------------------------------------------------------------- items */

/* A few bytes of a frame can become a whole request, so the rest is dropped once the leaf holds too much. */
static bool is_within_limits(const struct served_leaf *l, struct unpacker *u) {
    if (leaf_has_failed(l->leaf)) unpack_fail(u);
    return !u->bad;
}

static void add_command(struct client *c, const struct request_head *head, unsigned flags, const struct packed_command *p) {
    const struct command *command = p->name.len ? memcached_named(p->name) : command_find(p->argv, p->argc);
    uint64_t cookie = head->number * COOKIE_FLAGS + flags + (command && command->watches ? COOKIE_WATCHES : 0U);
    cookie |= head->flags & REQUEST_TRACKS ? COOKIE_TRACKS : 0U;
    cookie |= command && command->flags & COMMAND_READ && !command_has_effects(command) ? COOKIE_READS : 0U;
    c->last_number = head->number;
    c->is_relative = command && command->flags & COMMAND_WAITS && commands_is_relative(p->argv, p->argc);
    leaf_session_add(c->session, &(struct leaf_request){cookie, (unsigned)head->database, command, p->argv, p->argc, head->request_tag});
}

static void add_word(struct client *c, const struct request_head *head, unsigned flags, struct bytes word) {
    add_command(c, head, flags, &(struct packed_command){.argv = &word, .argc = 1});
}

/* An EXEC with watches is in no batch with a WATCH, so their count is final. */
static void take_request(struct client *c, struct unpacker *u, struct packed_command *p) {
    struct request_head head = commands_unpack_head(u);
    bool is_transaction = head.flags & REQUEST_TRANSACTION;
    unsigned flags = !head.watches ? COOKIE_UNWATCHES : is_transaction && head.watches != c->watches ? COOKIE_LOST_WATCH : 0U;
    c->open++;
    if (is_transaction) add_word(c, &head, flags | COOKIE_MULTI, bytes_str("multi"));
    for (size_t i = 0; i < head.count && is_within_limits(c->of, u) && commands_unpack_command(u, REQUEST_ARGS_MAX, p); i++)
        add_command(c, &head, is_transaction ? COOKIE_QUEUED : flags, p);
    if (is_transaction && !u->bad) add_word(c, &head, COOKIE_EXEC, bytes_str("exec"));
}

static void take_batch(struct client *c, struct unpacker *u) {
    struct session *s = leaf_session_client(c->session);
    struct packed_command command = {0};
    uint64_t flags = unpack_number(u);
    s->resp3 = flags & BATCH_RESP3;
    s->no_touch = flags & BATCH_NO_TOUCH;
    c->has_lost_writes = flags & BATCH_LOST_WRITES;
    c->writer = flags & BATCH_NOLOOP ? (uint32_t)unpack_number(u) : 0;
    c->window = max_u64(unpack_number(u), PIECE_BYTES);
    remote_session_begin_batch(&c->session->base);
    for (size_t left = unpack_count(u); left && is_within_limits(c->of, u); left--) take_request(c, u, &command);
    mem_free(command.argv);
}

static void take_limits(struct client *c, struct unpacker *u) {
    struct bytes rules = unpack_text(u), renames = unpack_text(u);
    if (rules.len > LEAF_RULES_BYTES_MAX || renames.len > LEAF_RENAMES_BYTES_MAX) unpack_fail(u);
    if (!u->bad) restrict_client(c, rules, renames);
}

/* A command that blocks is the last one of its batch. `c` is NULL if END has overtaken the item. */
static void take_unblock(struct client *c, struct unpacker *u) {
    uint64_t number = unpack_number(u);
    bool with_error = unpack_number(u);
    if (c && c->open && number == c->last_number) remote_session_unblock(&c->session->base, with_error);
}

static void take_end(struct client *c, uint64_t unanswered) {
    struct buf *item = begin_item(c, COMMANDS_ENDED);
    pack_number(item, unanswered);
    drop_backlog(c);
    if (unanswered) send_item(c, item);
    table_remove(&c->of->clients, remote_hash(c->number), c, &c->of->account);
    client_free(c);
}

static void take_item(struct served_leaf *l, struct unpacker *u) {
    enum command_item item = (enum command_item)unpack_at_most(u, COMMAND_ITEMS - 1);
    uint64_t number = unpack_number(u);
    struct client *c = table_find(&l->clients, remote_hash(number), has_number, &number);
    bool begins = item == COMMANDS_LIMITS || item == COMMANDS_BATCH;
    if (!c && begins && l->clients.count < LEAF_CLIENTS_MAX) c = client_new(l, number);
    if (item == COMMANDS_UNBLOCK) {
        take_unblock(c, u);
    } else if (!c || u->bad || (begins && c->open)) {
        unpack_fail(u);
    } else if (begins) {
        (item == COMMANDS_BATCH ? take_batch : take_limits)(c, u);
    } else if (item == COMMANDS_RESUME) {
        remote_session_resume(&c->session->base);
    } else {
        take_end(c, unpack_number(u));
    }
}

/* -------------------------------------------------------------- the service */

static void take(void *leaf, struct unpacker *frame) {
    while (unpack_more(frame) && is_within_limits(leaf, frame)) take_item(leaf, frame);
}

static void *attach(void *service, struct leaf *leaf) {
    struct served_leaf *l = mem_alloc(sizeof *l);
    *l = (struct served_leaf){.service = service, .leaf = leaf};
    return l;
}

static void detach(void *leaf) {
    struct served_leaf *l = leaf;
    size_t at = 0;
    while (l->backlogs.first) drop_backlog(l->backlogs.first->item);
    for (struct client *c; (c = table_next(&l->clients, &at));) client_free(c);
    fifo_remove(&l->service->sending, &l->sending);
    table_fini(&l->clients, &l->account);
    mem_free(l);
}

static void has_room(void *leaf) {
    struct served_leaf *l = leaf;
    fifo_add(&l->service->sending, &l->sending, l);
}

static struct commands_budget budget_of(const struct host *h) {
    uint64_t together = clients_limit(h);
    struct commands_budget b = {min_u64(h->limits.query_bytes_max, together / 2 + 1), FLIGHT_BYTES};
    while (b.flight_bytes * leaves_count(h->leaves) > together / FLIGHT_SHARE) b.flight_bytes /= 2;
    return b;
}

static void tell_budget(void *leaf) {
    struct served_leaf *l = leaf;
    struct commands_budget b = budget_of(leaf_host(l->leaf));
    if (b.request_bytes == l->budget.request_bytes && b.flight_bytes == l->budget.flight_bytes) return;
    struct buf item = {0};
    commands_pack_item(&item, COMMANDS_BUDGET, 0);
    pack_number(&item, b.request_bytes);
    pack_number(&item, b.flight_bytes);
    leaf_send(l->leaf, LEAF_COMMANDS, LANE_URGENT, buf_bytes(&item));
    buf_fini(&item);
    l->budget = b;
}

/* Sessions come first, or the pieces would always take the room. */
static int64_t step(void *service, int64_t now_us) {
    struct service *v = service;
    int64_t due_us = leaf_sessions_step(v->runner, now_us);
    while (v->sending.first) send_backlogs(fifo_remove(&v->sending, v->sending.first));
    return due_us;
}

static void *open_totals(struct host *h) {
    (void)h;
    return mem_zero(1, sizeof(struct totals));
}

static void *open_service(struct host *h, struct leaf_runner *r) {
    struct service *v = mem_zero(1, sizeof *v);
    v->runner = r;
    v->totals = leaves_common(h->leaves, LEAF_COMMANDS);
    return v;
}

static void close_service(void *service) {
    struct service *v = service;
    buf_fini(&v->item);
    mem_free(v);
}

const struct member_service commands_member_service = {.open_common = open_totals,
                                                       .close_common = mem_free,
                                                       .open = open_service,
                                                       .close = close_service,
                                                       .attach = attach,
                                                       .detach = detach,
                                                       .take = take,
                                                       .has_room = has_room,
                                                       .heartbeat = tell_budget,
                                                       .step = step};

struct served_counts served_counts(const struct host *h) {
    const struct totals *v = h->leaves ? leaves_common(h->leaves, LEAF_COMMANDS) : NULL;
    return v ? (struct served_counts){v->commands, v->threads, v->clients} : (struct served_counts){0};
}
