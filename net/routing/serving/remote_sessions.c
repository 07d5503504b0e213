#include "net/routing/serving/remote_sessions.h"

#include <stdio.h>

#include "core/locks.h"
#include "core/minmax.h"
#include "core/pack_at.h"
#include "net/clients/scripts.h"
#include "net/commands/engine/dependencies.h"
#include "net/commands/engine/renames.h"
#include "net/routing/serving/codes.h"
#include "net/routing/invalidation/copy_lines.h"
#include "net/routing/cross_group/cross_rename.h"
#include "net/routing/locating/locate.h"
#include "net/routing/serving/restrictions.h"
#include "net/routing/cross_group/split_exec.h"
#include "persist/disk/keeper.h"

#define KEPT_BYTES (256U << 10)
#define LOOK_US 100
#define LOOK_US_MOST 50000
#define ROOM_LOOK_US 1000 /* polling interval: a line does not signal free room */
#define NOTICE_BYTES_MAX (256U << 20)
#define NOTICE_BYTES_LEAST (4U << 20)
#define WINDOW_BYTES_LEAST (64U << 10)
#define DOWNSTREAM_SHARE 16U /* replies in flight to one node may take 1/16 of maxmemory-clients */
#define REMOTE_SHARE 64U     /* replies to one client, 1/64 */

/* The client's state that a request carries. Most requests of a pipeline have the same. */
struct head {
    struct bytes packed; /* from `database` to `rules` */
    uint64_t request_tag, watches, noloop;
    unsigned database, flags;
    int64_t slower_us;
    struct bytes address, renames, user, rules;
};

/* An unfinished request. Its head and strings are in its own allocation, or in the message. */
struct task {
    struct task *next;
    size_t bytes; /* size of the allocation */
    uint64_t remote, number;
    const struct head *head;
    bool is_logged, was_killed;
    bool follows;          /* it has the head of the session's last request */
    struct bytes commands; /* only those not yet started */
    struct attached attached;
};

/* The state of the running request. A request that steps aside takes it along. */
struct remote_scratch {
    struct buf reply, packed;
    struct turn turn;
    int64_t yield_us; /* when the session must let the thread's clients run; 0: it has not begun */
    struct pipeline pipeline;
    struct bytes *argv;
    size_t argv_cap;
    struct codes *codes; /* these two: of its share, while it is aside */
    uint64_t message;
};

struct remote {
    struct deadline due; /* must be first: it is cast to `struct remote` */
    struct downstream *downstream;
    uint64_t number;
    struct session *session;
    struct remote_request *request; /* in its session */
    struct users *users;            /* holds only the client's user */
    struct buf user, rules;         /* an empty name means full rights */
    uint64_t watches;               /* WATCH commands in force */
    uint64_t relayed;               /* session_routing.numbers when the current request began */
    int64_t parked_us;
    struct task *first, **end;                                /* waiting requests, in order */
    struct task *unseen;                                      /* by start_misses */
    enum { FLOWING, QUEUED, PAUSED, SENDING, YIELDING } flow; /* unless FLOWING, `first` has not started */
    struct fifo_link queued;                                  /* in its downstream's queue */
    uint64_t message;                                         /* number of the message that brought the current batch */
    size_t unread_bytes;                                      /* reply bytes since that message, or since RESUME */
    struct long_reply long_reply;                             /* the next request begins when it has left */
    struct buf long_request;                                  /* the pieces that have come */
    enum unblock unblock;                                     /* for the batch's next command that blocks */
    struct remote_scratch *aside;                             /* NULL unless it has stepped aside */
    bool has_left;                                            /* its client has; it ends after `first` */
};

static bool has_number(void *remote, const void *number) { return ((struct remote *)remote)->number == *(const uint64_t *)number; }

static bool is_share(const struct downstream *peer) { return peer->whole != peer; }
static struct node *front_node(const struct downstreams *peers) { return host_front(peers->worker->host)->node; }

/* ------------------------------------------------------------- flow control */

static void count_tasks(struct downstreams *peers, uint64_t bytes) {
    peers->task_bytes = bytes;
    queues_count(&front_node(peers)->queues, QUEUE_STREAMS, &peers->counted, bytes);
}

static struct line_progress line_of(const struct downstreams *peers, const struct downstream *peer) {
    return gossip_line_progress(node_wide(front_node(peers)), peer->line);
}

/* One long reply of the whole line does not count, nor do its pieces in flight. So the result may be negative. */
static int64_t long_bytes(const struct downstreams *peers, struct downstream *peer) {
    struct downstream *other = NULL;
    if (!peer->long_replies.turns.first) {
        if (atomic_load(&peer->whole->sends_longest) == peer) atomic_store(&peer->whole->sends_longest, NULL);
        return 0;
    }
    struct line_progress line = line_of(peers, peer);
    if (!atomic_compare_exchange_strong(&peer->whole->sends_longest, &other, peer) && other != peer) line.window = UINT64_MAX;
    return (int64_t)long_replies_backlog(&peer->long_replies, line) - (int64_t)(line.queued - line.confirmed);
}

void downstream_count_unsent(const struct downstreams *peers, struct downstream *peer) {
    int64_t bytes = (int64_t)(peer->out.len + peer->held_bytes) + long_bytes(peers, peer);
    if (bytes != peer->counted) atomic_fetch_add(&peer->whole->unsent, bytes - peer->counted);
    peer->counted = bytes;
    peer->counted_out = peer->out.len;
}

static void look_at_line(const struct downstreams *peers, struct downstream *peer) {
    downstream_count_unsent(peers, peer);
    int64_t elsewhere = atomic_load(&peer->whole->unsent) - (int64_t)(peer->out.len + peer->held_bytes);
    struct line_progress line = line_of(peers, peer);
    peer->backlog = (size_t)max_i64(0, (int64_t)(line.queued - line.confirmed) + elsewhere);
}

static size_t waiting_bytes(const struct downstream *peer) { return peer->out.len + peer->held_bytes + peer->backlog; }

static bool fills_window(const struct downstreams *peers, size_t bytes, unsigned share) {
    return bytes >= WINDOW_BYTES_LEAST && bytes >= reply_window(peers->worker->host, share);
}

/* Waiting notices count in used_memory beyond the budget of queues. */
size_t downstreams_notice_limit(const struct downstreams *peers) {
    uint64_t most = atomic_load(&front_node(peers)->room.most);
    return most ? min_u64(NOTICE_BYTES_LEAST + most / 8, NOTICE_BYTES_MAX) : NOTICE_BYTES_MAX;
}

/* The rest of the line's backlog is replies, which have their own flow control. */
void downstream_limit_notices(const struct downstreams *peers, struct downstream *peer) {
    if (!peer->notice_bytes) return;
    size_t unsent = peer->held_bytes + peer->out.len + peer->stale.len;
    peer->notice_bytes = min_u64(peer->notice_bytes, unsent + gossip_line_backlog(node_wide(front_node(peers)), peer->line));
    peer->has_failed |= peer->notice_bytes > downstreams_notice_limit(peers);
}

static void enqueue(struct remote *v) {
    fifo_add(&v->downstream->queue, &v->queued, v);
    v->downstream->is_full = true;
    v->flow = QUEUED;
}

/* Returns false if the remote session must wait instead. */
static bool may_begin(struct downstreams *peers, struct remote *v) {
    if (v->downstream->out.len > v->downstream->counted_out + WINDOW_BYTES_LEAST) look_at_line(peers, v->downstream);
    if (v->long_reply.bytes.len) {
        v->flow = SENDING;
    } else if (fills_window(peers, v->unread_bytes, REMOTE_SHARE) && gossip_level(node_wide(front_node(peers))) >= LEVEL_FAR_LINKS) {
        pack_number(&v->downstream->out, ITEM_PAUSED);
        pack_number(&v->downstream->out, v->number);
        v->flow = PAUSED;
    } else if (v->downstream->is_full || fills_window(peers, waiting_bytes(v->downstream), DOWNSTREAM_SHARE)) {
        enqueue(v);
    } else if (peers->scratch->yield_us && peers->scratch->turn.now.mono_us >= peers->scratch->yield_us) {
        deadlines_set(&peers->deadlines, &v->due, peers->scratch->turn.now.mono_us);
        v->flow = YIELDING;
    }
    return v->flow == FLOWING;
}

/* ------------------------------------------------------------- long replies */

static void drop_bytes(struct downstreams *peers, struct buf *counted) {
    count_tasks(peers, peers->task_bytes - counted->len);
    buf_fini(counted);
}

/* A reply that is in the Raft log must not be overtaken by INDEX, and one that a client caches not by its invalidation. */
static bool goes_in_pieces(const struct downstreams *peers, const struct remote *v, const struct task *t) {
    if (peers->scratch->reply.len < LONG_REPLY_BYTES || peers->scratch->reply.len > UINT32_MAX) return false;
    if ((t->is_logged && v->session->host->front) || (v->request->tracks && v->downstream->wants & WANT_CHANGED)) return false;
    return gossip_level(node_wide(front_node(peers))) >= LEVEL_FAR_LINKS;
}

/* Takes the reply. */
static void begin_pieces(struct downstreams *peers, struct remote *v, const struct task *t) {
    v->long_reply = (struct long_reply){.session = v->number, .number = t->number, .bytes = peers->scratch->reply};
    v->unread_bytes += peers->scratch->reply.len;
    count_tasks(peers, peers->task_bytes + peers->scratch->reply.len);
    peers->scratch->reply = (struct buf){0};
    fifo_add(&v->downstream->long_replies.turns, &v->long_reply.turn, v);
    look_at_line(peers, v->downstream);
}

/* Returns true if a session can go on. */
static bool send_pieces(struct downstreams *peers, struct downstream *peer) {
    struct gossip *g = node_wide(front_node(peers));
    bool any = false;
    if (!peer->long_replies.turns.first) return false;
    for (struct remote *v; (v = long_replies_send(&peer->long_replies, g, peer->line, peer->stage != DOWNSTREAM_WELCOME));) {
        drop_bytes(peers, &v->long_reply.bytes);
        any |= v->flow == SENDING;
        if (v->flow == SENDING) enqueue(v);
    }
    gossip_lines_flush(g);
    return any;
}

/* ----------------------------------------------------------- stepping aside */

static void scratch_free(struct remote_scratch *scratch) {
    if (!scratch) return;
    buf_fini(&scratch->reply);
    buf_fini(&scratch->packed);
    mem_free(scratch->argv);
    mem_free(scratch);
}

static void rejoin(struct downstreams *peers, struct remote *v) {
    worker_rejoin(peers->worker, v->session);
    scratch_free(peers->scratch);
    peers->scratch = v->aside;
    v->downstream->codes = v->aside->codes;
    v->downstream->messages = v->aside->message;
    v->downstream->aside--;
    v->aside = NULL;
}

/* A slow command keeps this thread. Another one goes on with the clients and the other remote sessions, and sends the replies so far. */
static void step_aside(void *remote) {
    struct remote *v = remote;
    struct downstreams *peers = v->request->server;
    if (v->aside) return;
    v->aside = peers->scratch;
    v->aside->codes = v->downstream->codes;
    v->aside->message = v->downstream->messages;
    v->downstream->aside++;
    peers->scratch = mem_zero(1, sizeof *peers->scratch);
    peers->owes_commit |= v->session->unsettled.listed;
    deadlines_clear(&peers->deadlines, &v->due);
    worker_drop_ready(peers->worker, v->session);
    worker_split(v->session);
    peers->worker->outboxes.wake(peers->worker->outboxes.arg);
    if (!peers->thread.step_aside(peers->thread.arg)) rejoin(peers, v);
}

static void come_back(struct downstreams *peers, struct remote *v) {
    peers->thread.come_back(peers->thread.arg);
    rejoin(peers, v);
    peers->worker->outboxes.wake(peers->worker->outboxes.arg); /* for its items that have waited */
}

bool downstream_is_aside(const struct downstream *peer, uint64_t session) {
    const struct remote *v = peer->aside ? table_find(&peer->remotes, remote_hash(session), has_number, &session) : NULL;
    return v && v->aside;
}

/* ---------------------------------------------------------- remote sessions */

struct session *session_new_remote(struct worker *worker, const char *peer) {
    struct session *s = mem_alloc(sizeof *s);
    *s = (struct session){.worker = worker, .host = worker->host, .counts = worker->counts, .authenticated = true};
    snprintf(s->peer, sizeof s->peer, "%s", peer);
    s->vouched_us = node_now(s->host->node).mono_us;
    session_routing(s)->is_remote = true;
    login_init(s);
    return s;
}

struct downstream *remote_downstream(const struct session *s) {
    return ((const struct remote *)s->owner)->downstream->whole;
}

/* The messages of a slow script let those of other clients pass. */
void remote_draw_ticket(const struct session *s) {
    const struct remote *v = s->routing->remote.server ? s->owner : NULL;
    if (!v || v->aside || !is_share(v->downstream)) return;
    struct downstream *share = v->downstream;
    uint64_t ticket = atomic_fetch_add(&share->whole->last_ticket, 1) + 1;
    if (!share->tickets.len) atomic_store(&share->first_ticket, ticket);
    pack_number(&share->tickets, share->out.len);
    pack_number(&share->tickets, ticket);
}

bool routing_is_remote_session(const struct session *s, size_t *waiting_bytes) {
    if (session_remote(s) && waiting_bytes) *waiting_bytes = s->routing->remote.waiting_bytes;
    return session_remote(s);
}

/* Below format level 3 no renames come along, so those of this node apply. */
struct bytes routing_renames(const struct session *s) {
    const struct restrictions *r = s->routing->restrictions;
    if (r && r->renames.len) return buf_bytes(&r->renames);
    return s->report ? buf_bytes(&s->routing->remote.renames) : renames_of_host(host_front(s->host));
}

static void forget_user(struct remote *v) {
    if (v->users) users_fini(v->users);
    mem_free(v->users);
    buf_fini(&v->user);
    buf_fini(&v->rules);
}

static void set_user(struct remote *v, const struct head *h) {
    if (v->users && bytes_equal(buf_bytes(&v->user), h->user) && bytes_equal(buf_bytes(&v->rules), h->rules)) return;
    forget_user(v);
    users_init(v->users = mem_alloc(sizeof *v->users));
    buf_put_bytes(&v->user, h->user);
    buf_put_bytes(&v->rules, h->rules);
    struct bytes rules = h->rules, second = restrictions_take_rules(&rules);
    struct user *user = h->user.len ? user_of_rules(rules) : users_first_default();
    struct account *account = users_set(v->users, h->user.len ? h->user : bytes_str(USER_DEFAULT), user);
    login_borrow(v->session, account);
    account_drop(account);
    restrictions_set(v->session, second, (struct bytes){0});
}

static struct remote *remote_of(struct downstreams *peers, struct downstream *peer, uint64_t number) {
    struct remote *v = table_find(&peer->remotes, remote_hash(number), has_number, &number);
    char address[32];
    if (v) return v;
    v = mem_alloc(sizeof *v);
    *v = (struct remote){.downstream = peer, .number = number, .end = &v->first};
    snprintf(address, sizeof address, "node-%016llx:0", (unsigned long long)peer->node);
    v->session = session_new_remote(peers->worker, address);
    v->request = session_remote(v->session);
    v->request->server = peers;
    v->session->owner = v;
    if (peers->thread.step_aside) v->session->takes_long = step_aside;
    table_insert(&peer->remotes, remote_hash(number), v, &peer->account);
    return v;
}

static void drop_first(struct downstreams *peers, struct remote *v) {
    struct task *t = v->first;
    count_tasks(peers, peers->task_bytes - t->bytes);
    if (v->unseen == t) v->unseen = t->next;
    if (!(v->first = t->next)) v->end = &v->first;
    attached_fini(&t->attached);
    mem_free(t);
}

static void remote_free(struct downstreams *peers, struct remote *v) {
    deadlines_clear(&peers->deadlines, &v->due);
    fifo_remove(&v->downstream->queue, &v->queued);
    fifo_remove(&v->downstream->long_replies.turns, &v->long_reply.turn);
    drop_bytes(peers, &v->long_reply.bytes);
    drop_bytes(peers, &v->long_request);
    request_finish(v->session);
    if (v->session->unsettled.listed) downstreams_commit(peers);
    spool_drop(v->session->routing->export);
    session_free(v->session);
    while (v->first) drop_first(peers, v);
    forget_user(v);
    mem_free(v);
}

/* After a slot has moved, this node may run a command across groups for the client. It must not stop halfway (detached.h). */
static void remote_end(struct downstreams *peers, struct remote *v) {
    const struct session *s = v->session;
    v->has_left = true;
    if (routing_has_pending(s) && (cross_rename_has_begun(s) || split_exec_has_begun(s))) return;
    table_remove(&v->downstream->remotes, remote_hash(v->number), v, &v->downstream->account);
    remote_free(peers, v);
}

/* ------------------------------------------------------------- slow scripts */

/* The item overtakes `out`, which the owner cannot send now. The next tick of this node's routes flushes it. */
static void send_at_once(struct downstreams *peers, const struct downstream *peer, enum serving_item kind, uint64_t a, uint64_t b) {
    struct buf item = {0};
    pack_number(&item, kind);
    pack_number(&item, a);
    pack_number(&item, b);
    gossip_line_send(node_wide(front_node(peers)), peer->line, buf_bytes(&item));
    buf_fini(&item);
}

static struct downstreams *server_of(const struct session *s) { return s->report ? s->routing->remote.server : NULL; }

static void tell_busy(struct downstreams *peers, enum busy busy) {
    if (peers->busy == busy || peers->thread.step_aside) return;
    peers->busy = busy;
    for (struct downstream *peer = peers->first; peer; peer = peer->next) {
        if (peer->stage != DOWNSTREAM_WELCOME) continue;
        if (busy && !peer->unseen_busy++) peer->busy_at = peer->messages;
        send_at_once(peers, peer, ITEM_BUSY, busy, peer->messages);
    }
}

static bool is_refused_as_busy(const struct downstream *peer) { return peer->unseen_busy && peer->messages > peer->busy_at; }

/* The downstream has refused the long requests that it was still sending. */
static void take_busy_seen(struct downstreams *peers, struct downstream *peer) {
    size_t slot = 0;
    peer->unseen_busy -= peer->unseen_busy > 0;
    for (struct remote *v; (v = table_next(&peer->remotes, &slot));) drop_bytes(peers, &v->long_request);
}

void remote_script_is_busy(const struct session *s, bool is_function) {
    if (server_of(s)) tell_busy(server_of(s), is_function ? BUSY_FUNCTION : BUSY_SCRIPT);
}

void remote_script_ends(const struct session *s, bool was_killed) {
    if (!server_of(s)) return;
    const struct remote *v = s->owner;
    if (was_killed) send_at_once(server_of(s), v->downstream, ITEM_KILLED, v->number, v->request->number);
    tell_busy(server_of(s), BUSY_NOT);
}

/* ------------------------------------------------------------------ running */

static unsigned reply_flags(const struct session *s) {
    const struct slot_map *map = host_slot_map(s->host);
    return (s->closing ? REPLY_CLOSES : 0U) | (map && slot_map_is_unsettled(map, s->active_us) ? REPLY_UNSETTLED : 0U);
}

/* If a request is forwarded again, no node tracks its keys for the downstream. So all its copies are invalidated. */
static void drop_copies(struct remote *v) {
    pack_number(&v->downstream->stale, ITEM_STALE);
    pack_number(&v->downstream->stale, SLOTS);
    if (v->downstream->wants & WANT_CHANGED) pack_number(&v->downstream->out, ITEM_FLUSHED);
}

/* The turn may end too late to see these writes. Their replies leave after downstreams_commit, which handles disk errors. */
static void owe_commit(struct session *s) {
    if (s->unsettled.places.len) worker_add_unsettled(s->worker, s);
    s->unsettled.places.len = 0;
}

static void put_dependencies(struct remote *v, bool is_relayed) {
    struct buf items = {0};
    dependencies_end_request(v->session->dependencies, &items);
    if (is_relayed) downstream_copies_note_relayed(v->downstream, buf_bytes(&items));
    report_dependencies(&v->request->report, buf_bytes(&items));
    buf_fini(&items);
}

/* Packs the origin and the reply, and returns the latter. */
static struct bytes pack_reply(const struct remote *v, struct bytes reply, struct buf *packed) {
    const struct remote_request *r = v->request;
    const struct session *s = v->session;
    uint8_t *at = pack_at_begin(packed, 9, reply.len + r->posts.len + r->reads.len);
    if (!is_share(v->downstream)) at = pack_number_at(at, v->downstream->origin); /* for the Raft log */
    size_t start = (size_t)(at - packed->data);
    at = pack_number_at(at, v->number);
    at = pack_number_at(at, r->number);
    at = pack_number_at(at, s->database);
    at = pack_number_at(at, reply_flags(s) | (v->long_reply.bytes.len ? REPLY_IN_PIECES : 0U));
    at = pack_text_at(at, reply);
    at = pack_text_at(at, buf_bytes(&r->posts));
    at = pack_text_at(at, buf_bytes(&r->reads));
    pack_at_end(packed, pack_number_at(at, r->lasts_ms));
    if (s->report) report_pack(s->report, packed);
    return bytes_of(packed->data + start, packed->len - start);
}

static void put_reply(struct downstreams *peers, struct remote *v, const struct task *t) {
    struct session *s = v->session;
    struct buf *packed = &peers->scratch->packed, *out = &v->downstream->out;
    bool is_relayed = s->routing->numbers != v->relayed;
    s->closing |= out->len > s->host->out_bytes_max;
    if (goes_in_pieces(peers, v, t)) begin_pieces(peers, v, t);
    if (v->request->tracks && is_relayed) buf_put(&v->request->reads, "\0", 2); /* a key, so that FLUSHED finds a client */
    if (is_share(v->downstream)) buf_put_bytes(&v->downstream->reads, buf_bytes(&v->request->reads));
    if (s->dependencies) put_dependencies(v, is_relayed);
    struct bytes item = pack_reply(v, buf_bytes(&peers->scratch->reply), packed);
    pack_at_end(out, pack_text_at(pack_number_at(pack_at_begin(out, 2, item.len), ITEM_REPLY), item));
    v->unread_bytes += peers->scratch->reply.len + v->request->report.records.len;
    report_clear(&v->request->report);
    bool has_unlisted_reads = v->request->listener && v->request->reads.len >= TRACKED_READS_BYTES_MAX;
    if (v->downstream->wants && (is_relayed || has_unlisted_reads)) drop_copies(v);
    owe_commit(s);
    peers->served++;
    if (t->is_logged) peers->note_write(peers, v->downstream, s, buf_bytes(packed));
    buf_empty(packed, KEPT_BYTES);
    buf_empty(&peers->scratch->reply, KEPT_BYTES);
    remote_request_fini(v->request);
}

static void take_head(struct remote *v, const struct head *h) {
    struct session *s = v->session;
    atomic_store_explicit(&s->resp3, h->flags & FORWARDED_RESP3, memory_order_relaxed);
    atomic_store_explicit(&s->no_touch, h->flags & FORWARDED_NO_TOUCH, memory_order_relaxed);
    s->import_mode = (uint8_t)(h->flags / FORWARDED_IMPORT);
    s->request_tag = h->request_tag;
    s->noloop = h->noloop;
    s->report = h->flags & FORWARDED_REPORTS ? &v->request->report : NULL;
    v->request->listener = v->downstream->listener;
    v->request->tracks = h->flags & FORWARDED_TRACKS && (s->host->front || v->downstream->listener);
    v->request->is_part = h->flags & FORWARDED_PART;
    v->request->hops = h->flags % FORWARDED_REPORTS / FORWARDED_HOP;
    v->request->report.slower_us = h->slower_us;
    v->request->report.is_monitored = h->address.len;
    v->request->report.is_untimed = h->flags & FORWARDED_UNTIMED;
    if (h->address.len) snprintf(s->peer, sizeof s->peer, "%.*s", (int)h->address.len, (const char *)h->address.data);
    command_choose_timing(s);
    set_user(v, h);
}

static void prepare(struct remote *v, struct task *t) {
    struct session *s = v->session;
    if (!t->follows) take_head(v, t->head);
    atomic_store_explicit(&s->database, t->head->database, memory_order_relaxed);
    if (v->request->tracks) atomic_store(&v->downstream->is_tracking, true);
    s->position = v->request->number = t->number;
    if (t->head->renames.len) buf_set(&v->request->renames, t->head->renames);
    v->request->lasts_ms = 0;
    v->request->waiting_bytes = waiting_bytes(v->downstream);
    v->relayed = s->routing->numbers;
    v->parked_us = 0;
    v->request->attached = t->attached;
    t->attached = (struct attached){0};
    if (t->head->watches) return;
    if (s->transaction) transaction_discard(s);
    v->watches = 0;
}

/* False: the next command has none. */
static bool take_dependencies(struct unpacker *u, struct bytes *items) {
    struct unpacker rest = *u;
    if (unpack_number(&rest) != 0 || unpack_count(&rest) != 0) return false;
    *items = unpack_text(&rest);
    *u = rest;
    return true;
}

static void read_dependencies(struct session *s, struct unpacker *u) {
    const struct host *h = s->host;
    struct bytes items;
    if (!host_slot_map(h) || !take_dependencies(u, &items)) return;
    if (!s->dependencies) {
        s->dependencies = dependencies_new(&(struct dependencies_config){.seed = h->run_id[0],
                                                                         .group = dependency_group(host_slot_map(h)->names[GROUP_OWN].text),
                                                                         .source = dependency_source(gossip_self(node_wide(h->node))),
                                                                         .options = h->config});
        dependencies_begin_wait(s->dependencies, node_now(h->node).mono_us);
    }
    dependencies_unpack(s->dependencies, items, dependencies_add);
}

/* False: the request is malformed. */
static bool read_call(struct downstreams *peers, struct unpacker *u, struct call *out) {
    size_t unnamed = unpack_at_most(u, command_count_all() - command_count()), argc = unpack_count(u);
    if (argc > peers->scratch->argv_cap)
        peers->scratch->argv = mem_realloc(peers->scratch->argv, (peers->scratch->argv_cap = argc) * sizeof *peers->scratch->argv);
    for (size_t i = 0; i < argc; i++) peers->scratch->argv[i] = unpack_text(u);
    if (u->bad || !argc) return false;
    *out = (struct call){.argv = peers->scratch->argv, .argc = argc};
    out->command = unnamed ? command_at(command_count() + unnamed - 1) : command_find(peers->scratch->argv, argc);
    return true;
}

/* A command was refused after MULTI. The client's node has already replied QUEUED, so only EXEC can report why. */
static void abort_transaction(struct session *s, struct buf *reply) {
    struct buf text = {0};
    buf_put_str(&text, "-EXECABORT Transaction discarded because of: ");
    buf_put(&text, reply->data + 1, reply->len - 1);
    buf_fini(reply);
    *reply = text;
    transaction_discard(s);
}

/* A turn covers the requests of one session that arrived together. */
static void end_turn(struct downstreams *peers) {
    if (peers->scratch->turn.session) turn_end(&peers->scratch->turn);
    peers->scratch->turn.session = NULL;
    pipeline_init(&peers->scratch->pipeline);
}

/* Returns false if the command that has just replied is the request's last one. */
static bool goes_on(struct downstreams *peers, struct remote *v, const struct task *t) {
    bool has_failed = peers->scratch->reply.len && peers->scratch->reply.data[0] == '-';
    v->watches += v->session->last && v->session->last->watches && !has_failed;
    if (has_failed && t->commands.len) abort_transaction(v->session, &peers->scratch->reply);
    return !has_failed && t->commands.len;
}

/* WATCH has run on another node, or its key has left. That is checked at MULTI too, since the leader would refuse the commands. */
static bool has_lost_watch(const struct remote *v, const struct task *t, const struct command *next) {
    const struct session *s = v->session;
    bool is_exec = next && next->flags & COMMAND_EXECUTES, is_multi = t->commands.len && !transaction_is_open(s->transaction);
    return (is_exec || is_multi) && (v->watches != t->head->watches || locate_watch_has_moved(s->host, s->transaction));
}

static void run_commands(struct downstreams *peers, struct remote *v, struct task *t) {
    struct session *s = v->session;
    struct buf *reply = &peers->scratch->reply;
    struct call call;
    if (!peers->scratch->turn.session) turn_begin(&peers->scratch->turn, s, reply);
    resp_speak(s->resp3);
    do {
        struct unpacker u = {t->commands, false};
        reply->len = 0;
        report_clear(&v->request->report); /* the client's node has shown MULTI itself */
        read_dependencies(s, &u);
        if (!read_call(peers, &u, &call)) {
            resp_error(reply, "ERR the node that has the keys cannot read this command");
            return;
        }
        t->commands = u.rest;
        if (has_lost_watch(v, t, call.command)) {
            transaction_discard(s);
            resp_null_array(reply);
            return;
        }
        pipeline_take(&peers->scratch->pipeline, &call);
        request_run(&peers->scratch->turn, &call);
        if (v->aside) come_back(peers, v);
        if (!peers->scratch->yield_us && is_share(v->downstream)) peers->scratch->yield_us = peers->scratch->turn.end_us;
        if (s->wait.parked || routing_has_pending(s)) end_turn(peers);
    } while (!s->wait.parked && goes_on(peers, v, t));
}

static void try_unblock(struct remote *v) {
    struct session *s = v->session;
    if (!v->unblock || !wait_is_blocked(s) || !(s->last->flags & COMMAND_WAITS)) return;
    wait_unblock(s, v->unblock == UNBLOCK_ERROR);
    v->unblock = UNBLOCK_NONE;
}

static void start_misses(struct downstreams *peers, struct remote *v) {
    for (const struct task *t; (t = v->unseen) && lookahead_is_wanted(v->session); v->unseen = t->next) {
        if (t == v->first) continue;
        lookahead_of(v->session)->database = t->head->database;
        for (struct unpacker u = {t->commands, false}; unpack_more(&u);) {
            struct call call;
            take_dependencies(&u, &(struct bytes){0});
            if (read_call(peers, &u, &call)) gate_look_ahead(v->session, call.command, call.argv, call.argc, t->number);
        }
    }
}

/* A wait without `is_told` never wakes this thread, so the session polls, with backoff. */
static void keep_parked(struct downstreams *peers, struct remote *v) {
    const struct wait *w = &v->session->wait;
    int64_t due_us = w->due_us;
    if (!w->reason->is_told) {
        int64_t now_us = node_now(v->session->host->node).mono_us;
        if (!v->parked_us) v->parked_us = now_us;
        int64_t look_us = LOOK_US + (now_us - v->parked_us) / 8, at_us = now_us + (look_us < LOOK_US_MOST ? look_us : LOOK_US_MOST);
        if (at_us < due_us) due_us = at_us;
    }
    owe_commit(v->session);
    deadlines_set(&peers->deadlines, &v->due, due_us);
    start_misses(peers, v);
    try_unblock(v);
}

/* Returns false if the request waits. */
static bool run(struct downstreams *peers, struct remote *v, struct task *t) {
    struct forwarded_id id = {v->downstream->origin, v->number, t->number};
    if (v->session->closing) return true;
    if (!may_begin(peers, v)) return false;
    prepare(v, t);
    if (memcmp(&id, &peers->stopped, sizeof id) == 0)
        resp_error(&peers->scratch->reply, "ERR " SCRIPTS_TOO_LONG);
    else if (t->was_killed)
        resp_error(&peers->scratch->reply, "ERR " SCRIPTS_KILLED);
    else
        run_commands(peers, v, t);
    if (v->request->must_be_undone) peers->stopped = id;
    peers->must_undo |= v->request->must_be_undone;
    if (v->session->wait.parked) {
        keep_parked(peers, v);
        return false;
    }
    put_reply(peers, v, t);
    return true;
}

static void run_kept(struct downstreams *peers, struct remote *v) {
    peers->scratch->yield_us = 0;
    v->flow = FLOWING;
    while (v->first && (v->has_left || v->downstream->stage != DOWNSTREAM_WELCOME)) drop_first(peers, v);
    while (v->first && !peers->must_undo && run(peers, v, v->first)) drop_first(peers, v);
    end_turn(peers);
}

static void go_on(struct downstreams *peers, struct remote *v) {
    struct session *s = v->session;
    if (!s->wait.parked) {
        deadlines_clear(&peers->deadlines, &v->due);
        if (v->flow == YIELDING) run_kept(peers, v);
        return;
    }
    if (v->request->tracks) atomic_store(&v->downstream->is_tracking, true);
    bool has_replied = request_retry(s, &peers->scratch->reply);
    if (v->aside) come_back(peers, v);
    if (has_replied && !s->closing && goes_on(peers, v, v->first)) run_commands(peers, v, v->first);
    if (s->wait.parked) {
        keep_parked(peers, v);
        return;
    }
    deadlines_clear(&peers->deadlines, &v->due);
    put_reply(peers, v, v->first);
    drop_first(peers, v);
    if (v->first) look_at_line(peers, v->downstream);
    run_kept(peers, v);
    if (v->has_left) remote_end(peers, v);
}

static void run_queued(struct downstreams *peers, struct downstream *peer) {
    look_at_line(peers, peer);
    peer->is_full = false;
    while (peer->queue.first && !peers->must_undo && !fills_window(peers, waiting_bytes(peer), DOWNSTREAM_SHARE) && !peer->is_full) {
        run_kept(peers, fifo_remove(&peer->queue, peer->queue.first));
    }
    peer->is_full = peer->queue.first;
}

/* The write that has woken a session may have overtaken its END, on another thread. A client that has left must not pop the item. */
static void wake_share(struct downstreams *peers, struct remote *v) {
    if (v->aside) return;
    deadlines_set(&peers->deadlines, &v->due, 0);
    peers->catch_up(peers);
}

static int64_t retry_parked(struct downstreams *peers, int64_t now_us) {
    for (size_t due = peers->deadlines.count; !peers->must_undo;) {
        struct session *s = worker_next_ready(peers->worker);
        struct deadline *first = deadlines_first(&peers->deadlines);
        if (!s && (!first || first->at_us > now_us || !due--)) return first ? first->at_us : INT64_MAX;
        if (s && peers->catch_up) {
            wake_share(peers, s->owner);
            due++;
        } else {
            go_on(peers, s ? s->owner : (struct remote *)first);
        }
    }
    return now_us;
}

int64_t downstreams_go_on(struct downstreams *peers, int64_t now_us) {
    for (struct downstream *peer = peers->first; peer; peer = peer->next)
        if (peer->is_full) run_queued(peers, peer);
    int64_t next_us = retry_parked(peers, now_us);
    for (struct downstream *peer = peers->first; peer; peer = peer->next)
        if (send_pieces(peers, peer)) next_us = now_us;
    for (const struct downstream *peer = peers->first; peer && next_us > now_us + ROOM_LOOK_US; peer = peer->next)
        if (peer->is_full || peer->long_replies.turns.first) next_us = now_us + ROOM_LOOK_US;
    return next_us;
}

/* -------------------------------------------------------------------- items */

static struct bytes copy_to(uint8_t **at, struct bytes text) {
    if (text.len) memcpy(*at, text.data, text.len);
    *at += text.len;
    return bytes_of(*at - text.len, text.len);
}

static void read_head(struct unpacker *u, struct head *h) {
    *h = (struct head){.packed = u->rest};
    h->database = (unsigned)unpack_at_most(u, DATABASES_MAX - 1);
    h->flags = (unsigned)unpack_at_most(u, (IMPORT_FINAL + 1) * FORWARDED_IMPORT - 1);
    if (h->flags & FORWARDED_REPORTS) {
        h->slower_us = (int64_t)(unpack_number(u) - 1);
        h->address = unpack_text(u);
        h->noloop = unpack_number(u);
    }
    if (h->flags & FORWARDED_RENAMES) h->renames = unpack_text(u);
    h->request_tag = unpack_number(u);
    h->watches = unpack_number(u);
    h->user = unpack_text(u);
    h->rules = unpack_text(u);
    h->packed.len -= u->rest.len;
}

/* Copies a request that must wait, since its message does not last. */
static void keep_task(struct downstreams *peers, struct remote *v, const struct task *t) {
    size_t bytes = sizeof *t + sizeof *t->head + t->head->packed.len + t->commands.len;
    struct task *kept = mem_alloc(bytes);
    struct head *head = (struct head *)(kept + 1);
    uint8_t *at = (uint8_t *)(head + 1);
    read_head(&(struct unpacker){copy_to(&at, t->head->packed), false}, head);
    *kept = *t;
    kept->bytes = bytes;
    kept->head = head;
    kept->commands = copy_to(&at, t->commands);
    count_tasks(peers, peers->task_bytes + bytes);
    if (!v->unseen) v->unseen = kept;
    *v->end = kept;
    v->end = &kept->next;
}

/* Consecutive requests of one session. */
struct tasks {
    size_t count;
    struct task at[PIPELINE_AHEAD];
    struct head heads[PIPELINE_AHEAD];
};

static bool begins_with(struct bytes text, struct bytes front) {
    return text.len >= front.len && memcmp(text.data, front.data, front.len) == 0;
}

/* Adds the request that follows its session's number. False: it is malformed. */
static bool read_task(const struct downstream *peer, uint64_t remote, bool is_logged, struct bytes request, struct tasks *all) {
    struct task *t = &all->at[all->count];
    struct unpacker u = {request, false};
    *t = (struct task){.remote = remote, .number = unpack_number(&u), .is_logged = is_logged};
    t->was_killed = remote == peer->killed_remote && t->number == peer->killed_number;
    t->follows = all->count && begins_with(u.rest, t[-1].head->packed);
    t->head = t->follows ? t[-1].head : &all->heads[all->count];
    if (!t->follows) read_head(&(struct unpacker){u.rest, false}, &all->heads[all->count]);
    all->count++;
    if (u.rest.len <= t->head->packed.len) return false; /* a malformed head takes all */
    u.rest = bytes_of(u.rest.data + t->head->packed.len, u.rest.len - t->head->packed.len);
    uint64_t libraries = unpack_number(&u);
    if (libraries) t->attached.libraries = codes_find(peer->codes, libraries);
    for (size_t left = unpack_count(&u); left; left--) attached_add(&t->attached, codes_find(peer->codes, unpack_number(&u)));
    t->commands = u.rest;
    return !u.bad;
}

/* Reads one request at least. `long_request` has its bytes if they came in pieces, and is NULL otherwise. */
static void read_tasks(const struct downstream *peer, struct unpacker *items, const struct buf *long_request, struct tasks *all) {
    struct unpacker u = *items;
    all->count = 0;
    do {
        bool is_logged = unpack_number(&u);
        struct unpacker request = {long_request ? buf_bytes(long_request) : unpack_text(&u), false};
        uint64_t remote = unpack_number(&request);
        if (all->count && remote != all->at->remote) return;
        if (!read_task(peer, remote, is_logged, request.rest, all) || peer->stage < DOWNSTREAM_WELCOME) unpack_fail(&u);
        *items = u;
    } while (!long_request && all->count < PIPELINE_AHEAD && unpack_more(&u) && unpack_number(&u) == ITEM_REQUEST);
}

static void prefetch(struct pipeline *pipeline, struct session *s, const struct tasks *all) {
    unsigned database = all->at->head->database;
    atomic_store_explicit(&s->database, database, memory_order_relaxed);
    pipeline->writes = all->at->is_logged;
    for (const struct task *t = all->at; t < all->at + all->count && t->head->database == database; t++) {
        struct unpacker u = {t->commands, false};
        unpack_number(&u);
        if (unpack_number(&u) < 2) continue;
        unpack_text(&u);
        pipeline_add(pipeline, s, unpack_text(&u));
    }
    pipeline_fetch(pipeline, s->host->node);
}

static void take_requests(struct downstreams *peers, struct downstream *peer, struct unpacker *items, const struct buf *long_request) {
    struct tasks tasks;
    read_tasks(peer, items, long_request, &tasks);
    struct remote *v =
        items->bad || peer->stage != DOWNSTREAM_WELCOME || is_refused_as_busy(peer) ? NULL : remote_of(peers, peer, tasks.at->remote);
    if (v && v->message != peer->messages) { /* a new batch: it comes in one message, after the client took all earlier replies */
        v->message = peer->messages;
        v->unblock = UNBLOCK_NONE;
        v->unread_bytes = 0;
    }
    if (v && !v->first && tasks.count > 1) prefetch(&peers->scratch->pipeline, v->session, &tasks);
    for (struct task *t = tasks.at; t < tasks.at + tasks.count; t++) {
        if (v && !peers->must_undo && (v->first || !run(peers, v, t)))
            keep_task(peers, v, t);
        else
            attached_fini(&t->attached);
    }
    end_turn(peers);
    if (v) start_misses(peers, v);
}

static void take_piece(struct downstreams *peers, struct downstream *peer, struct unpacker *u) {
    struct piece p = piece_unpack(u);
    if (u->bad || peer->stage != DOWNSTREAM_WELCOME) return;
    struct buf *request = &remote_of(peers, peer, p.session)->long_request;
    if (!p.offset) drop_bytes(peers, request);
    if (p.offset != request->len) {
        unpack_fail(u);
        return;
    }
    buf_put_bytes(request, p.bytes);
    count_tasks(peers, peers->task_bytes + p.bytes.len);
    gossip_line_send(node_wide(front_node(peers)), peer->line, bytes_str(""));
    gossip_lines_flush(node_wide(front_node(peers)));
}

static void take_long_request(struct downstreams *peers, struct downstream *peer, struct unpacker *u) {
    uint64_t number = unpack_number(u);
    if (peer->stage != DOWNSTREAM_WELCOME) {
        unpack_number(u);
        return;
    }
    struct buf *request = &remote_of(peers, peer, number)->long_request;
    take_requests(peers, peer, u, request);
    drop_bytes(peers, request);
}

static void take_hello(struct downstreams *peers, struct downstream *peer, struct unpacker *u) {
    peer->origin = unpack_number(u);
    peer->lineage = lineage_unpack(u);
    peer->seen = unpack_number(u);
    peer->token = token_unpack(u);
    peer->stage = DOWNSTREAM_GREETED;
    peer->since_us = node_now(peers->worker->host->node).mono_us;
    for (struct downstream *other = peers->first, *next; other; other = next) {
        next = other->next;
        if (other != peer && other->node == peer->node) downstream_close(peers, other);
    }
}

static void take_news_of_remote(struct downstreams *peers, struct downstream *peer, enum asking_item item, struct unpacker *u) {
    uint64_t number = unpack_number(u);
    bool error = item == ITEM_UNBLOCK && unpack_number(u);
    struct remote *v = table_find(&peer->remotes, remote_hash(number), has_number, &number);
    if (v && item == ITEM_UNBLOCK) {
        v->unblock = error ? UNBLOCK_ERROR : UNBLOCK_TIMEOUT;
        try_unblock(v);
    } else if (v && item == ITEM_RESUME && v->flow == PAUSED) {
        v->unread_bytes = 0;
        enqueue(v);
    } else if (v && item == ITEM_END) {
        remote_end(peers, v);
    }
}

/* Skips the next item, and returns true, if it concerns one session. */
static bool skip_session_item(struct unpacker *u, uint64_t *session) {
    uint64_t item = unpack_number(u);
    if (item == ITEM_REQUEST) {
        unpack_number(u);
        *session = unpack_number(&(struct unpacker){unpack_text(u), false});
    } else if (item == ITEM_REQUEST_PIECE) {
        *session = piece_unpack(u).session;
    } else if (item == ITEM_END || item == ITEM_RESUME) {
        *session = unpack_number(u);
    } else if (item == ITEM_UNBLOCK || item == ITEM_LONG_REQUEST || item == ITEM_WAS_KILLED) {
        *session = unpack_number(u);
        unpack_number(u);
    } else {
        return false;
    }
    return true;
}

/* Takes the items at the front that concern one session. A malformed one takes the rest, and fails when it is read. */
static struct bytes take_session_items(struct unpacker *items, uint64_t *session) {
    struct bytes all = items->rest;
    struct unpacker u = *items;
    for (uint64_t next; unpack_more(&u) && skip_session_item(&u, &next) && (items->rest.len == all.len || next == *session);) {
        items->rest = u.rest;
        *session = next;
    }
    return bytes_of(all.data, all.len - items->rest.len);
}

static bool pass_on(struct downstreams *peers, struct downstream *peer, struct unpacker *u) {
    uint64_t session = 0;
    struct bytes items = take_session_items(u, &session);
    if (items.len && peer->stage < DOWNSTREAM_WELCOME)
        unpack_fail(u);
    else if (items.len)
        peers->pass_on(peers, peer, session, items);
    return items.len;
}

static void take_item(struct downstreams *peers, struct downstream *peer, struct unpacker *u) {
    if (peers->pass_on && pass_on(peers, peer, u)) return;
    enum asking_item item = (enum asking_item)unpack_at_most(u, ASKING_ITEMS - 1);
    if (!peers->take_facts && (item == ITEM_LEAVE || item == ITEM_FACTS || item == ITEM_AWAIT)) unpack_fail(u);
    if ((item == ITEM_HELLO) != (peer->stage == DOWNSTREAM_OPEN) || u->bad) {
        unpack_fail(u);
    } else if (item == ITEM_REQUEST) {
        take_requests(peers, peer, u, NULL);
    } else if (item == ITEM_REQUEST_PIECE) {
        take_piece(peers, peer, u);
    } else if (item == ITEM_LONG_REQUEST) {
        take_long_request(peers, peer, u);
    } else if (item == ITEM_AWAIT) {
        peers->take_await(peers, peer, u);
    } else if (item == ITEM_HELLO) {
        take_hello(peers, peer, u);
    } else if (item == ITEM_WANT) {
        peer->wanted_events = (int64_t)unpack_at_most(u, INT32_MAX);
        peer->events.has_cursor &= (peer->wanted_events & CURSOR_CLASSES) != 0;
        peer->wants = (unsigned)unpack_at_most(u, 2 * WANT_ALL - 1);
        peers->follow_wants(peers);
    } else if (item == ITEM_CODE) {
        codes_add(&peer->codes, unpack_text(u));
    } else if (item == ITEM_BUSY_SEEN) {
        take_busy_seen(peers, peer);
    } else if (item == ITEM_WAS_KILLED) {
        peer->killed_remote = unpack_number(u);
        peer->killed_number = unpack_number(u);
    } else if (item == ITEM_EXPIRED_SINCE) {
        peer->events.expired_since_ms = (int64_t)unpack_at_most(u, INT64_MAX);
    } else if (item == ITEM_EVENTS_SINCE) {
        event_cursor_join(&peer->events.cursor, u);
    } else if (item == ITEM_COPIES_PING || item == ITEM_COPY_FORGET) {
        downstream_copies_take(peers, peer, item, u);
    } else if (item == ITEM_FORGET) {
        codes_drop(&peer->codes);
    } else if (item == ITEM_LEAVE) {
        downstream_leave(peer, node_now(peers->worker->host->node).mono_us);
    } else if (item == ITEM_FACTS && peers->take_facts) {
        peers->take_facts(peers, unpack_text(u));
    } else {
        take_news_of_remote(peers, peer, item, u);
    }
}

/* -------------------------------------------------------------- downstreams */

struct downstream *downstreams_find(const struct downstreams *peers, uint64_t line) {
    struct downstream *peer = peers->first;
    while (peer && peer->line != line) peer = peer->next;
    return peer;
}

bool downstream_take_items(struct downstreams *peers, struct downstream *peer, struct bytes items) {
    struct unpacker u = {items, false};
    if (!peers->scratch) peers->scratch = mem_zero(1, sizeof *peers->scratch);
    peers->scratch->yield_us = 0;
    look_at_line(peers, peer);
    while (unpack_more(&u) && !peers->must_undo) take_item(peers, peer, &u);
    return !u.bad;
}

bool downstreams_try_pass_on(struct downstreams *peers, uint64_t line, struct bytes message) {
    struct downstream *peer = downstreams_find(peers, line);
    uint64_t session = 0;
    if (!peer || peer->stage != DOWNSTREAM_WELCOME) return false;
    if (take_session_items(&(struct unpacker){message, false}, &session).len < message.len) return false;
    peer->messages++;
    peers->pass_on(peers, peer, session, message);
    return true;
}

static void take_message(struct downstreams *peers, uint64_t line, uint64_t node, struct bytes message) {
    struct downstream *peer = downstreams_find(peers, line);
    if (!peer) {
        peer = mem_alloc(sizeof *peer);
        *peer = (struct downstream){.next = peers->first, .whole = peer, .line = line, .node = node, .worker = peers->worker};
        lock_init(&peer->copies_lock, LOCK_REMOTE_COPIES);
        peers->first = peer;
    }
    peer->messages++;
    if (!downstream_take_items(peers, peer, message)) downstream_close(peers, peer);
}

void downstreams_take_mail(struct downstreams *peers, struct mailbox *mail) {
    struct letter letter;
    for (struct unpacker letters = mailbox_take(mail); letter_next(&letters, &letter);) {
        struct downstream *ended = letter.is_end ? downstreams_find(peers, letter.line) : NULL;
        if (ended) downstream_close(peers, ended);
        if (!letter.is_end) take_message(peers, letter.line, letter.node, letter.bytes);
    }
}

void downstreams_commit(struct downstreams *peers) {
    bool has_failed = peers->owes_commit && keeper_commit(front_node(peers)->keeper) != STATUS_OK;
    peers->owes_commit = false;
    if (worker_commit(peers->worker) == STATUS_OK && !has_failed) return;
    for (struct downstream *peer = peers->first; peer; peer = peer->next) peer->has_failed |= peer->out.len > 0;
}

void downstream_leave(struct downstream *peer, int64_t now_us) {
    if (peer->stage != DOWNSTREAM_WELCOME) return;
    peer->stage = DOWNSTREAM_LEAVING;
    peer->since_us = now_us;
}

bool downstream_is_idle(const struct downstream *peer) {
    size_t slot = 0;
    for (const struct remote *v; (v = table_next(&peer->remotes, &slot));) {
        const struct session *s = v->session;
        bool has_acted = routing_has_pending(s) || s->unsettled.writes || (s->wait.begun && !(s->last->flags & COMMAND_WAITS));
        if (v->first && v->flow == FLOWING && has_acted) return false;
    }
    return !peer->long_replies.turns.first;
}

void downstream_end_sessions(struct downstreams *peers, struct downstream *peer) {
    size_t slot = 0;
    struct table aside = {0};
    for (struct remote *v; (v = table_next(&peer->remotes, &slot));)
        if (v->aside)
            table_insert(&aside, remote_hash(v->number), v, &peer->account);
        else
            remote_free(peers, v);
    table_fini(&peer->remotes, &peer->account);
    peer->remotes = aside;
}

void downstream_close(struct downstreams *peers, struct downstream *peer) {
    struct downstream **at = &peers->first;
    while (*at != peer) at = &(*at)->next;
    *at = peer->next;
    gossip_line_close(node_wide(front_node(peers)), peer->line);
    peer->stage = DOWNSTREAM_LEFT;
    (peers->retire ? peers->retire : downstream_free)(peers, peer);
    peers->follow_wants(peers);
}

void downstream_free(struct downstreams *peers, struct downstream *peer) {
    downstream_end_sessions(peers, peer);
    downstream_copies_end(peer);
    pthread_mutex_destroy(&peer->copies_lock);
    if (peer->listener) session_free(peer->listener);
    event_cursor_clear(&peer->events.cursor);
    buf_fini(&peer->stale);
    buf_fini(&peer->awaits);
    if (peer->owner_state) peers->free_state(peer->owner_state);
    codes_drop(&peer->codes);
    buf_fini(&peer->out);
    mem_free(peer->shares);
    mem_free(peer);
}

void downstreams_fini(struct downstreams *peers) {
    while (peers->first) downstream_close(peers, peers->first);
    scratch_free(peers->scratch);
}
