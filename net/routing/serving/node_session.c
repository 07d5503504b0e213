#include "net/routing/serving/node_session.h"

#include <stdio.h>

#include "core/pack.h"
#include "net/clients/scripts.h"
#include "net/engine/dependencies.h"
#include "net/engine/renames.h"
#include "net/routing/cross_group/cross_rename.h"
#include "net/routing/cross_group/split_exec.h"
#include "net/routing/invalidation/copy_streams.h"
#include "net/routing/locating/locate.h"
#include "net/routing/serving/restrictions.h"

#define KEPT_BYTES (256U << 10)
#define IDLE_BYTES 256U /* of a session's `out` between its turns */

/* ------------------------------------------------------- the client's state */

static void forget_user(struct node_session *v) {
    if (v->users) users_fini(v->users);
    mem_free(v->users);
    buf_fini(&v->user);
    buf_fini(&v->rules);
}

static void set_user(struct node_session *v, const struct node_head *h) {
    if (v->users && bytes_equal(buf_bytes(&v->user), h->user) && bytes_equal(buf_bytes(&v->rules), h->rules)) return;
    forget_user(v);
    users_init(v->users = mem_alloc(sizeof *v->users));
    buf_put_bytes(&v->user, h->user);
    buf_put_bytes(&v->rules, h->rules);
    struct bytes rules = h->rules, second = restrictions_take_rules(&rules);
    struct user *user = h->user.len ? user_of_rules(rules) : users_first_default();
    struct account *account = users_set(v->users, h->user.len ? h->user : bytes_str(USER_DEFAULT), user);
    login_borrow(v->base.client, account);
    account_drop(account);
    restrictions_set(v->base.client, second, (struct bytes){0});
}

static void take_head(struct node_session *v, const struct node_head *h) {
    struct session *s = v->base.client;
    atomic_store_explicit(&s->resp3, h->flags & FORWARDED_RESP3, memory_order_relaxed);
    atomic_store_explicit(&s->no_touch, h->flags & FORWARDED_NO_TOUCH, memory_order_relaxed);
    s->import_mode = (uint8_t)(h->flags / FORWARDED_IMPORT);
    s->request_tag = h->request_tag;
    s->noloop = h->noloop;
    s->report = &v->request->report;
    v->request->listener = v->served->listener;
    v->request->tracks = h->flags & FORWARDED_TRACKS && (s->host->front || v->served->listener);
    v->request->is_part = h->flags & FORWARDED_PART;
    v->request->hops = h->flags % FORWARDED_REPORTS / FORWARDED_HOP;
    v->request->report.slower_us = h->slower_us;
    v->request->report.is_monitored = h->address.len;
    v->request->report.is_untimed = h->flags & FORWARDED_UNTIMED;
    if (h->address.len) snprintf(s->peer, sizeof s->peer, "%.*s", (int)h->address.len, (const char *)h->address.data);
    command_choose_timing(s);
    set_user(v, h);
}

static void prepare(struct node_session *v, struct node_request *r) {
    struct session *s = v->base.client;
    if (!r->has_same_head) take_head(v, r->head);
    atomic_store_explicit(&s->database, r->head->database, memory_order_relaxed);
    if (v->request->tracks) atomic_store(&v->served->is_tracking, true);
    s->position = v->request->number = r->number;
    if (r->head->renames.len) buf_set(&v->request->renames, r->head->renames);
    v->request->lasts_ms = 0;
    v->request->waiting_bytes = served_waiting_bytes(v->served);
    v->relayed = s->routing->numbers;
    v->request->attached = r->attached;
    r->attached = (struct attached){0};
    if (r->head->watches) return;
    if (s->transaction) transaction_discard(s);
    v->watches = 0;
}

static void add_dependencies(struct session *s, struct bytes items) {
    const struct host *h = s->host;
    if (!s->dependencies) {
        s->dependencies = dependencies_new(&(struct dependencies_config){.seed = h->run_id[0],
                                                                         .group = host_dependency_group(h, GROUP_OWN),
                                                                         .source = dependency_source(gossip_self(node_wide(h->node))),
                                                                         .options = h->config});
        dependencies_begin_wait(s->dependencies, node_now(h->node).mono_us);
    }
    dependencies_unpack(s->dependencies, items, dependencies_add);
}

/* ------------------------------------------------------------------ replies */

static unsigned reply_flags(const struct session *s) {
    const struct slot_map *map = host_slot_map(s->host);
    return (s->closing ? REPLY_CLOSES : 0U) | (map && slot_map_is_unsettled(map, s->active_us) ? REPLY_UNSETTLED : 0U);
}

/* If a request is forwarded again, no node tracks its keys for the downstream. So all its copies are invalidated. */
static void drop_copies(struct node_session *v) {
    pack_number(&v->served->stale, ITEM_STALE);
    pack_number(&v->served->stale, SLOTS);
    if (v->served->wants & WANT_CHANGED) pack_number(&v->served->out, ITEM_FLUSHED);
}

static void put_dependencies(struct node_session *v, bool is_relayed) {
    struct buf items = {0};
    dependencies_end_request(v->base.client->dependencies, &items);
    if (is_relayed && host_slot_map(v->base.client->host)) downstream_copies_note_relayed(&v->served->stale, buf_bytes(&items));
    report_dependencies(&v->request->report, buf_bytes(&items));
    buf_fini(&items);
}

/* A reply that is in the Raft log must not be overtaken by INDEX, and one that a client caches not by its invalidation. */
static bool goes_in_pieces(const struct node_session *v, const struct node_request *r) {
    if (v->base.out.len < LONG_REPLY_BYTES || v->base.out.len > UINT32_MAX) return false;
    return !(r->is_logged && v->base.client->host->front) && !(v->request->tracks && v->served->wants & WANT_CHANGED);
}

/* Packs the origin and the reply, and returns the latter. */
static struct bytes pack_reply(const struct node_session *v, struct bytes reply, struct buf *packed) {
    const struct remote_request *r = v->request;
    const struct session *s = v->base.client;
    uint8_t *at = pack_at_begin(packed, 9, reply.len + r->posts.len + r->reads.len);
    if (s->host->front) at = pack_number_at(at, v->served->whole->origin); /* for the Raft log */
    size_t start = (size_t)(at - packed->data);
    at = pack_number_at(at, v->number);
    at = pack_number_at(at, r->number);
    at = pack_number_at(at, s->database);
    at = pack_number_at(at, reply_flags(s) | (v->long_reply.bytes.len ? REPLY_IN_PIECES : 0U));
    at = pack_text_at(at, reply);
    at = pack_text_at(at, buf_bytes(&r->posts));
    at = pack_text_at(at, buf_bytes(&r->reads));
    pack_at_end(packed, pack_number_at(at, r->lasts_ms));
    report_pack(s->report, packed);
    return bytes_of(packed->data + start, packed->len - start);
}

static void put_reply(struct node_session *v, const struct node_request *r) {
    struct session *s = v->base.client;
    struct buf *packed = &v->served->runner->packed, *out = &v->served->out;
    bool is_relayed = s->routing->numbers != v->relayed;
    s->closing |= out->len > s->host->out_bytes_max;
    if (v->request->tracks && is_relayed) buf_put(&v->request->reads, "\0", 2); /* a key, so that FLUSHED finds a client */
    if (s->dependencies) put_dependencies(v, is_relayed);
    v->base.unread_bytes += v->base.out.len + v->request->report.records.len;
    if (goes_in_pieces(v, r)) served_send_in_pieces(v);
    struct bytes item = pack_reply(v, buf_bytes(&v->base.out), packed);
    pack_at_end(out, pack_text_at(pack_number_at(pack_at_begin(out, 2, item.len), ITEM_REPLY), item));
    report_clear(&v->request->report);
    bool has_unlisted_reads = v->request->listener && v->request->reads.len >= TRACKED_READS_BYTES_MAX;
    if (v->served->wants && (is_relayed || has_unlisted_reads)) drop_copies(v);
    v->served->runner->note_reply(v->served, s, r->is_logged ? buf_bytes(packed) : (struct bytes){0});
    buf_empty(packed, KEPT_BYTES);
    buf_empty(&v->base.out, KEPT_BYTES);
    remote_request_fini(v->request);
}

/* ----------------------------------------------------------------- commands */

/* Returns false if the command that has just replied ends its request. An error ends a transaction. */
static bool goes_on(struct node_session *v, const struct node_request *r) {
    struct session *s = v->base.client;
    bool has_failed = reply_is_error(buf_bytes(&v->base.out));
    v->watches += s->last && s->last->watches && !has_failed;
    if (!has_failed || !r->commands.len) return r->commands.len;
    struct buf error = v->base.out;
    v->base.out = (struct buf){0};
    remote_put_exec_abort(&v->base.out, buf_bytes(&error));
    buf_fini(&error);
    transaction_discard(s);
    return false;
}

/* WATCH has run on another node, or its key has left. That is checked at MULTI too, since the leader would refuse the commands. */
static bool has_lost_watch(const struct node_session *v, const struct node_request *r, const struct command *next) {
    const struct session *s = v->base.client;
    bool is_exec = next && next->flags & COMMAND_EXECUTES, is_multi = r->commands.len && !transaction_is_open(s->transaction);
    return (is_exec || is_multi) && (v->watches != r->head->watches || locate_watch_has_moved(s->host, s->transaction));
}

/* Returns true if the request's next command can follow. */
static bool run_command(struct node_session *v, struct node_request *r, struct node_command *c) {
    struct session *s = v->base.client;
    v->base.out.len = 0;
    report_clear(&v->request->report); /* the client's node has shown MULTI itself */
    if (!node_command_take(&r->commands, c) || (c->has_dependencies && s->host->front)) {
        resp_error(&v->base.out, "ERR the node that has the keys cannot read this command");
        return false;
    }
    if (c->has_dependencies) add_dependencies(s, c->dependencies);
    if (has_lost_watch(v, r, c->call.command)) {
        transaction_discard(s);
        resp_null_array(&v->base.out);
        return false;
    }
    if (r->pipeline) pipeline_take(r->pipeline, &c->call);
    remote_session_run(&v->base, &c->call);
    routing_send(s); /* parks the session if the command is forwarded again */
    return !s->wait.parked && goes_on(v, r);
}

static void run_commands(struct node_session *v, struct node_request *r) {
    resp_speak(v->base.client->resp3);
    for (bool has_more = true; has_more;) {
        struct node_command c;
        has_more = run_command(v, r, &c);
        if (c.many) mem_free(c.many);
    }
}

/* ----------------------------------------------------------------- requests */

/* A request that must wait is copied, since its message does not last. */
static struct node_request *keep(struct node_session *v, struct node_request *r) {
    if (r->bytes) return r;
    struct node_request *copy = node_request_copy(r);
    node_runner_charge(v->served->runner, (int64_t)copy->bytes);
    return copy;
}

static void drop(struct node_session *v, struct node_request *r) {
    if (!r || !r->bytes) return;
    node_runner_charge(v->served->runner, -(int64_t)r->bytes);
    attached_fini(&r->attached);
    mem_free(r);
}

/* GOODBYE then tells its node that it has not run. */
static bool was_withdrawn(const struct node_session *v) {
    struct bytes reply = buf_bytes(&v->base.out);
    return v->served->stage == DOWNSTREAM_LEAVING && reply_is_error(reply) &&
           error_has_code(bytes_of(reply.data + 1, reply.len - 1), "UNBLOCKED");
}

static void reply_or_park(struct node_session *v, struct node_request *r) {
    if (v->request->must_be_undone) {
        v->served->runner->stopped = (struct forwarded_id){v->served->whole->origin, v->number, r->number};
        v->base.runner->is_halted = true;
    }
    v->parked = v->base.client->wait.parked ? keep(v, r) : NULL;
    if (v->parked) return;
    if (!was_withdrawn(v)) put_reply(v, r);
    drop(v, r);
}

static void begin(struct remote_session *s, struct remote_task *task) {
    struct node_session *v = (struct node_session *)s;
    struct node_request *r = (struct node_request *)task;
    const struct forwarded_id *stopped = &v->served->runner->stopped;
    prepare(v, r);
    if (stopped->number == r->number && stopped->session == v->number && stopped->origin == v->served->whole->origin)
        resp_error(&s->out, "ERR " SCRIPTS_TOO_LONG);
    else if (r->was_killed)
        resp_error(&s->out, "ERR " SCRIPTS_KILLED);
    else if (r->is_late)
        resp_error(&s->out, "TRYAGAIN the home of the key has not got the earlier writes of this node yet; see ANNEAL NODES");
    else
        run_commands(v, r);
    reply_or_park(v, r);
}

static void retry(struct remote_session *s) {
    struct node_session *v = (struct node_session *)s;
    if (v->request->tracks) atomic_store(&v->served->is_tracking, true);
    if (remote_session_retry(s) && !s->client->closing && goes_on(v, v->parked)) run_commands(v, v->parked);
    reply_or_park(v, v->parked);
}

static void look_ahead(struct remote_session *s, const struct remote_task *task) {
    const struct node_request *r = (const struct node_request *)task;
    struct node_command c;
    lookahead_of(s->client)->database = r->head->database;
    for (struct bytes rest = r->commands; rest.len; mem_free(c.many))
        if (node_command_take(&rest, &c)) gate_look_ahead(s->client, c.call.command, c.call.argv, c.call.argc, r->number);
}

/* After a slot has moved, this node may run a command across groups. That must not stop halfway when its client leaves. */
static void end_turn(struct remote_session *s) {
    struct node_session *v = (struct node_session *)s;
    const struct session *c = s->client;
    if (!s->out.len) buf_empty(&s->out, IDLE_BYTES);
    if (v->has_left && !(routing_has_pending(c) && (cross_rename_has_begun(c) || split_exec_has_begun(c)))) served_end_session(v);
}

void node_session_take(struct node_session *v, struct node_request *r) {
    if (!v->base.first && remote_session_may_begin(&v->base))
        begin(&v->base, &r->task);
    else
        remote_session_add(&v->base, &keep(v, r)->task);
}

struct node_session *node_session_new(struct served_sessions *served, uint64_t number) {
    static const struct decoder decoder = {served_has_room, begin, retry, look_ahead, end_turn};
    struct node_session *v = mem_alloc(sizeof *v);
    char address[32];
    *v = (struct node_session){.served = served, .number = number};
    snprintf(address, sizeof address, "node-%016llx:0", (unsigned long long)served->whole->node);
    remote_session_init(&v->base, &served->runner->base, &decoder, address);
    session_routing(v->base.client)->is_remote = true;
    v->request = session_remote(v->base.client);
    return v;
}

void node_session_free(struct node_session *v) {
    spool_drop(v->base.client->routing->export);
    remote_session_fini(&v->base);
    drop(v, v->parked);
    while (v->base.first) drop(v, (struct node_request *)remote_session_take(&v->base));
    forget_user(v);
    mem_free(v);
}

/* ------------------------------------------------------------- for commands */

/* Also NULL for a script in a thread of its own, whose session has no owner. */
static const struct node_session *node_session_of(const struct session *s) { return session_remote(s) ? s->owner : NULL; }

struct downstream *remote_downstream(const struct session *s) {
    return ((const struct node_session *)s->owner)->served->whole;
}

/* The messages of a slow script let those of other clients pass. */
void remote_note_message(const struct session *s) {
    const struct node_session *v = node_session_of(s);
    if (v && !remote_session_is_aside(&v->base) && v->served->runner->note_message) v->served->runner->note_message(v->served);
}

static void note_busy(const struct session *s, enum busy busy) {
    const struct node_session *v = node_session_of(s);
    if (v && v->served->runner->note_busy) v->served->runner->note_busy(v->served->runner, busy);
}

void remote_script_is_busy(const struct session *s, bool is_function) { note_busy(s, is_function ? BUSY_FUNCTION : BUSY_SCRIPT); }

void remote_script_ends(const struct session *s, bool was_killed) {
    const struct node_session *v = node_session_of(s);
    if (v && was_killed) downstream_send_at_once(v->served->whole, ITEM_KILLED, v->number, v->request->number);
    note_busy(s, BUSY_NOT);
}

bool routing_is_remote_session(const struct session *s, size_t *waiting_bytes) {
    if (session_remote(s) && waiting_bytes) *waiting_bytes = s->routing->remote.waiting_bytes;
    return session_remote(s);
}

struct bytes routing_renames(const struct session *s) {
    const struct restrictions *r = s->routing->restrictions;
    if (r && r->renames.len) return buf_bytes(&r->renames);
    return s->report ? buf_bytes(&s->routing->remote.renames) : renames_of_host(host_front(s->host));
}
