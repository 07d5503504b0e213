#include "net/routing/forwarding/route.h"

#include "core/locks.h"
#include "core/minmax.h"
#include "core/pack.h"
#include "core/queues.h"
#include "core/sorted.h"
#include "net/clients/events.h"
#include "net/clients/scripts.h"
#include "net/clients/session.h"
#include "net/clients/tracking.h"
#include "net/options/options.h"
#include "net/reply/reply.h"
#include "net/routing/invalidation/copy_streams.h"
#include "net/routing/invalidation/event_backlog.h"
#include "net/routing/invalidation/expiry_events.h"
#include "net/routing/forwarding/forward.h"
#include "net/routing/forwarding/message_queue.h"
#include "net/routing/forwarding/pieces.h"
#include "net/routing/forwarding/reply_posts.h"
#include "persist/decided/raft_log.h"

#define REOPEN_MS 50
#define BEHIND_MS 15000 /* requests wait this long for a node that lacks earlier writes, and then time out */
#define KEPT_BYTES (256U << 10)
#define UNCOUNTED_BYTES 1024U /* replies up to this size bypass the quota */

struct route {
    const struct destination_kind *kind;
    struct stream_user user;
    pthread_mutex_t lock;
    struct route_link link;
    int64_t looked_us;
    int64_t behind_us; /* when the first BEHIND since the last WELCOME came; 0: none has */
    struct lineage lineage;
    uint64_t seen;
    struct table senders;
    struct sender *last_sender; /* the last one that got a reply; may be NULL */
    struct mem_account account;
    uint64_t sender_numbers;
    struct sorted scripts; /* hashes of the scripts sent on this stream */
    int64_t wanted_events;
    unsigned wants; /* enum want */
    struct buf out;
    size_t backlog;      /* upper bound of the stream's backlog */
    struct fifo queue;   /* senders waiting for room */
    uint64_t pieces_end; /* see pieces_may_send */
    struct route_counts counts;
    uint64_t messages; /* sent on this stream */
    enum busy busy;
    bool holds_blocking, refuses_mixed;
    int64_t expiries_ms; /* since when this node wants the event `expired`; 0: it does not */
    struct event_cursor cursor;
};

static struct gossip *gossip_of(const struct route *r) { return node_wide(r->link.host->node); }
static int64_t now_us(const struct route *r) { return node_now(r->link.host->node).mono_us; }

static bool has_number(void *sender, const void *number) { return ((struct sender *)sender)->number == *(const uint64_t *)number; }

static void send_out(struct route *r) {
    if (r->out.len) gossip_stream_send(gossip_of(r), r->link.stream, buf_bytes(&r->out));
    r->messages += r->out.len > 0;
    r->backlog += r->out.len;
    buf_empty(&r->out, KEPT_BYTES);
}

/* ----------------------------------------------------------------- requests */

static void end_forwarded(struct route *r, struct sender *c, enum forwarded_state state) {
    struct forwarded *ended = c->open;
    c->open = ended->later;
    atomic_store_explicit(&ended->state, state, memory_order_release);
    r->link.open_count -= !c->open;
    r->counts.commands_refused += state == FORWARDED_REFUSED;
    r->counts.commands_unknown += state == FORWARDED_UNKNOWN;
}

static bool may_have_run(const struct forwarded *e) {
    return e && atomic_load_explicit(&e->state, memory_order_relaxed) == FORWARDED_SENT && e->is_logged;
}

static void give_up(struct route *r, struct sender *c) {
    if (!c->open) return;
    if (may_have_run(c->open)) end_forwarded(r, c, FORWARDED_UNKNOWN);
    while (c->open) end_forwarded(r, c, FORWARDED_REFUSED);
    worker_add_ready(c->worker, c->session);
}

static void refuse_busy(struct route *r, struct sender *c) {
    fifo_remove(&r->queue, &c->queued);
    while (c->open) {
        c->open->bytes.len = 0;
        resp_error(&c->open->bytes, r->busy == BUSY_FUNCTION ? SCRIPTS_BUSY_FUNCTION : SCRIPTS_BUSY_SCRIPT);
        c->open->database = atomic_load(&c->session->database);
        end_forwarded(r, c, FORWARDED_REPLIED);
    }
    worker_add_ready(c->worker, c->session);
}

static void end_withdrawn(struct route *r, struct sender *c) {
    struct forwarded *e = c->open;
    if (!e || !e->is_withdrawn || atomic_load(&e->state) != FORWARDED_WAITS) return;
    fifo_remove(&r->queue, &c->queued);
    e->bytes.len = 0;
    resp_error(&e->bytes, "UNBLOCKED the request was withdrawn");
    e->keeps_database = true;
    end_forwarded(r, c, FORWARDED_REPLIED);
    worker_add_ready(c->worker, c->session);
}

static void put_script(struct route *r, const struct script *script) {
    if (!script || sorted_has(&r->scripts, script->hash)) return;
    sorted_add(&r->scripts, &script->hash, &r->account);
    pack_number(&r->out, ITEM_SCRIPT);
    pack_text(&r->out, script->body);
}

static void forget_scripts(struct route *r) {
    sorted_fini(&r->scripts, &r->account);
    r->scripts.width = sizeof(uint64_t);
}

static void put_wants(struct route *r) {
    int64_t events;
    unsigned changes = r->kind->wants(&r->link, &events);
    if (!(events & CURSOR_CLASSES)) event_cursor_clear(&r->cursor);
    if (!(events & EVENT_EXPIRED)) r->expiries_ms = 0;
    if (events & EVENT_EXPIRED && !r->expiries_ms) r->expiries_ms = node_now(r->link.host->node).wall_ms;
    if (events == r->wanted_events && changes == r->wants) return;
    pack_number(&r->out, ITEM_WANT);
    pack_number(&r->out, (uint64_t)(r->wanted_events = events));
    pack_number(&r->out, r->wants = changes);
}

static void put_unblock(struct route *r, const struct forwarded *e) {
    pack_number(&r->out, ITEM_UNBLOCK);
    pack_number(&r->out, e->sender->number);
    pack_number(&r->out, e->unblock == UNBLOCK_ERROR);
}

static void put_was_killed(struct route *r, const struct forwarded *e) {
    pack_number(&r->out, ITEM_WAS_KILLED);
    pack_number(&r->out, e->sender->number);
    pack_number(&r->out, e->number);
}

static void put_requests(struct route *r, struct forwarded *first) {
    if (r->kind->put_preamble) r->kind->put_preamble(&r->link, first && session_remote(first->sender->session), &r->out);
    for (struct forwarded *e = first; e; e = e->later) {
        if (r->scripts.count >= FORWARDED_SCRIPTS_MAX) {
            forget_scripts(r);
            pack_number(&r->out, ITEM_FORGET);
        }
        put_script(r, e->attached.libraries);
        for (size_t i = 0; i < e->attached.count; i++) put_script(r, e->attached.scripts[i]);
        if (e->was_killed) put_was_killed(r, e);
        e->sender->message = r->messages + 1;
        bool is_long = !e->later && e->sender->uploaded;
        uint8_t *at = pack_number_at(pack_at_begin(&r->out, 3, is_long ? 0 : e->bytes.len), is_long ? ITEM_LONG_REQUEST : ITEM_REQUEST);
        if (is_long) at = pack_number_at(at, e->sender->number);
        at = pack_number_at(at, e->is_logged);
        pack_at_end(&r->out, is_long ? at : pack_text_at(at, buf_bytes(&e->bytes)));
        if (e->unblock) put_unblock(r, e);
        atomic_store_explicit(&e->state, FORWARDED_SENT, memory_order_relaxed);
    }
}

static bool has_room(struct route *r) {
    uint64_t most = queues_limit(&r->link.host->node->queues, QUEUE_STREAMS, FORWARDED_BACKLOG_BYTES);
    if (r->backlog < most) return true;
    struct stream_progress stream = gossip_stream_progress(gossip_of(r), r->link.stream);
    r->backlog = stream.queued - stream.confirmed;
    return r->backlog < most + pieces_in_flight(stream, r->pieces_end);
}

/* A long request fills its batch, so it is the last one. Returns false while pieces of it are left. */
static bool upload(struct route *r, struct sender *c) {
    const struct forwarded *e = c->last_unsent;
    if (e->bytes.len < LONG_REQUEST_BYTES) return true;
    while (c->uploaded < e->bytes.len && pieces_may_send(gossip_stream_progress(gossip_of(r), r->link.stream), r->pieces_end)) {
        pack_number(&r->out, ITEM_REQUEST_PIECE);
        piece_pack(&r->out, c->number, e->number, buf_bytes(&e->bytes), &c->uploaded);
        send_out(r);
        r->pieces_end = gossip_stream_progress(gossip_of(r), r->link.stream).queued;
    }
    return c->uploaded == e->bytes.len;
}

static bool may_block(const struct forwarded *e) {
    while (e && !e->blocks) e = e->later;
    return e;
}

static void send_queued(struct route *r) {
    for (struct fifo_link *link = r->queue.first, *next; link && has_room(r); link = next) {
        struct sender *c = link->item;
        next = link->behind;
        if (c->open && ((r->holds_blocking && may_block(c->open)) || !upload(r, c))) continue;
        fifo_remove(&r->queue, link);
        put_requests(r, c->open);
        send_out(r);
    }
    send_out(r);
}

/* After a partition, a destination is reachable before it accepts a stream, so requests must wait again. The route is unlocked around
 * is_reachable, which may take the lock of gossip. */
static void reset_timeout(struct route *r) {
    if (now_us(r) < r->looked_us + MS) return;
    r->looked_us = now_us(r);
    pthread_mutex_unlock(&r->lock);
    bool is_reachable = r->kind->is_reachable(r->link.host, r->link.number);
    pthread_mutex_lock(&r->lock);
    if (is_reachable) r->link.heard_us = now_us(r);
    r->link.has_no_target &= !is_reachable;
}

static bool is_mixed(const struct sender *c) {
    size_t own = 0;
    for (const struct forwarded *e = c->open; e; e = e->next, own++)
        if (e->sender != c) return true;
    return own != c->session->routing->count;
}

static void send_batch(struct sender *c) {
    struct route *r = c->route;
    struct forwarded *first = c->unsent;
    c->unsent = NULL;
    pthread_mutex_lock(&r->lock);
    if (!r->link.is_welcome && r->kind->is_reachable && !r->link.open_count) reset_timeout(r);
    c->open = first;
    c->uploaded = 0;
    r->link.open_count++;
    for (const struct forwarded *e = first; e; e = e->later) {
        r->counts.commands++;
        r->link.has_tracked |= e->tracks;
    }
    if (r->busy) {
        refuse_busy(r, c);
    } else if (r->link.is_welcome) {
        put_wants(r);
        fifo_add(&r->queue, &c->queued, c);
        send_queued(r);
    } else if ((r->link.heard_us && r->kind->is_down(&r->link)) || (r->refuses_mixed && is_mixed(c))) {
        give_up(r, c);
    }
    pthread_mutex_unlock(&r->lock);
}

enum writes_there route_writes_of(struct route *r, struct sender *c, bool forgets) {
    pthread_mutex_lock(&r->lock);
    enum writes_there writes = !c->wrote_on ? WROTE_NOTHING : c->wrote_on == r->link.stream ? WROTE_THERE : WROTE_ON_LOST_NODE;
    if (forgets && writes == WROTE_ON_LOST_NODE) c->wrote_on = 0;
    pthread_mutex_unlock(&r->lock);
    return writes;
}

static void unblock(struct forwarded *e, bool error) {
    struct route *r = e->sender->route;
    pthread_mutex_lock(&r->lock);
    e->unblock = error ? UNBLOCK_ERROR : UNBLOCK_TIMEOUT;
    if (r->link.is_welcome && !forwarded_has_ended(e) && !e->sender->queued.item) {
        put_unblock(r, e);
        send_out(r);
    }
    pthread_mutex_unlock(&r->lock);
    gossip_streams_flush(gossip_of(r));
}

void route_withdraw(struct forwarded *e) {
    struct route *r = e->sender->route;
    pthread_mutex_lock(&r->lock);
    bool is_new = !e->is_withdrawn;
    e->is_withdrawn = true;
    end_withdrawn(r, e->sender);
    pthread_mutex_unlock(&r->lock);
    if (is_new && e->blocks) unblock(e, true);
}

static void resume(struct forwarded *paused) {
    struct route *r = paused->sender->route;
    pthread_mutex_lock(&r->lock);
    atomic_store(&paused->is_paused, false);
    if (r->link.is_welcome) {
        pack_number(&r->out, ITEM_RESUME);
        pack_number(&r->out, paused->sender->number);
        send_out(r);
    }
    pthread_mutex_unlock(&r->lock);
    gossip_streams_flush(gossip_of(r));
}

static struct sender *add_sender(struct session *s, unsigned destination) {
    struct route *r = destination_kind(destination)->route(s->host, destination);
    struct sender *c = mem_alloc(sizeof *c);
    *c = (struct sender){s, s->worker, r, .destination = destination};
    pthread_mutex_lock(&r->lock);
    c->number = ++r->sender_numbers;
    table_insert(&r->senders, remote_hash(c->number), c, &r->account);
    pthread_mutex_unlock(&r->lock);
    return c;
}

static void drop_sender(struct sender *c) {
    struct route *r = c->route;
    pthread_mutex_lock(&r->lock);
    table_remove(&r->senders, remote_hash(c->number), c, &r->account);
    r->last_sender = NULL;
    r->link.open_count -= c->open != NULL;
    fifo_remove(&r->queue, &c->queued);
    if (r->link.is_welcome) {
        pack_number(&r->out, ITEM_END);
        pack_number(&r->out, c->number);
        send_out(r);
    }
    pthread_mutex_unlock(&r->lock);
    mem_free(c);
}

const struct carrier route_carrier = {add_sender, drop_sender, send_batch, unblock, resume};

/* ----------------------------------------------------------------- the stream */

/* A new stream brings the events that this node has missed without one. */
static void put_first_wants(struct route *r) {
    put_wants(r);
    if (r->cursor.is_whole) {
        pack_number(&r->out, ITEM_EVENTS_SINCE);
        event_cursor_pack(&r->cursor, &r->out);
    }
    if (!r->expiries_ms || !r->kind->wake) return;
    pack_number(&r->out, ITEM_EXPIRED_SINCE);
    pack_number(&r->out, (uint64_t)max_i64(r->expiries_ms, expiry_events_known_ms(r->link.host)));
}

static void open_stream(struct route *r) {
    r->link.stream = gossip_stream_open(gossip_of(r), r->kind->port, r->link.node, &r->user);
    r->link.aimed_us = now_us(r);
    pack_number(&r->out, ITEM_HELLO);
    pack_number(&r->out, r->link.host->run_id[0]);
    lineage_pack(&r->out, r->lineage);
    pack_number(&r->out, r->link.open_count || events_chosen(r->link.host) ? r->seen : 0);
    token_pack(&r->out, &r->link.last_token);
    put_first_wants(r);
    if (r->kind->put_awaits) r->kind->put_awaits(&r->link, &r->out);
    r->link.has_left = false;
    send_out(r);
}

void forwarded_forget_pieces(struct host *h, struct forwarded *e) {
    atomic_fetch_sub(&h->quota.bytes, e->counted);
    buf_fini(&e->pieces.bytes);
    e->pieces = (struct arriving){0};
    e->counted = 0;
}

static void forget_pieces(struct route *r) {
    size_t at = 0;
    r->pieces_end = 0;
    for (struct sender *c; r->link.open_count && (c = table_next(&r->senders, &at));) {
        c->uploaded = 0;
        for (struct forwarded *e = c->open; e; e = e->later) forwarded_forget_pieces(r->link.host, e);
    }
}

/* Invalidations stop with the stream, so cached replies are dropped. */
static void close_stream(struct route *r) {
    if (r->link.stream) gossip_stream_close(gossip_of(r), r->link.stream);
    if (r->link.is_welcome && r->kind->disconnected) r->kind->disconnected(&r->link);
    if (r->link.is_welcome && r->wants & WANT_CHANGED) tracking_elsewhere_flushed(r->link.host->trackers);
    r->link.stream = r->link.preamble_at = r->link.relayed_at = r->wants = 0;
    r->link.is_welcome = r->link.has_tracked = false;
    r->wanted_events = 0;
    r->messages = 0;
    r->busy = BUSY_NOT;
    while (r->queue.first) fifo_remove(&r->queue, r->queue.first);
    forget_pieces(r);
    forget_scripts(r);
}

static void lose_stream(struct route *r) {
    close_stream(r);
    if (r->kind->wake) r->kind->wake(r->link.host);
}

static void give_all_up(struct route *r) {
    size_t at = 0;
    for (struct sender *c; r->link.open_count && (c = table_next(&r->senders, &at));) give_up(r, c);
}

void route_set_target(void *route, uint64_t node) {
    struct route *r = route;
    pthread_mutex_lock(&r->lock);
    close_stream(r);
    if (r->link.has_no_target && node) r->link.heard_us = now_us(r);
    r->link.node = node;
    r->link.has_no_target = !node;
    r->counts.leader_changes += node != 0;
    if (node)
        open_stream(r);
    else
        give_all_up(r);
    pthread_mutex_unlock(&r->lock);
}

struct route_link route_look(struct route *r) {
    pthread_mutex_lock(&r->lock);
    struct route_link view = r->link;
    pthread_mutex_unlock(&r->lock);
    return view;
}

uint64_t route_tell(struct route *r, struct bytes item) {
    pthread_mutex_lock(&r->lock);
    uint64_t stream = r->link.is_welcome ? r->link.stream : 0;
    if (stream) buf_put_bytes(&r->out, item);
    send_out(r);
    pthread_mutex_unlock(&r->lock);
    return stream;
}

void route_leave(struct route *r) {
    pthread_mutex_lock(&r->lock);
    if (r->link.is_welcome) pack_number(&r->out, ITEM_LEAVE);
    r->link.has_left |= r->link.is_welcome;
    send_out(r);
    pthread_mutex_unlock(&r->lock);
}

bool route_close(struct route *r, bool is_forced) {
    size_t at = 0;
    pthread_mutex_lock(&r->lock);
    bool closes = is_forced || !r->link.is_welcome;
    if (closes) close_stream(r);
    if (is_forced) r->link.node = 0;
    for (struct sender *c; closes && r->link.open_count && (c = table_next(&r->senders, &at));)
        if (may_have_run(c->open)) give_up(r, c);
    if (!closes && !r->link.has_left) pack_number(&r->out, ITEM_LEAVE);
    r->link.has_left |= !closes;
    send_out(r);
    pthread_mutex_unlock(&r->lock);
    return closes;
}

void route_refuse_mixed(struct route *r) {
    size_t at = 0;
    pthread_mutex_lock(&r->lock);
    r->refuses_mixed = !r->link.stream;
    for (struct sender *c; r->refuses_mixed && r->link.open_count && (c = table_next(&r->senders, &at));)
        if (c->open && is_mixed(c)) give_up(r, c);
    pthread_mutex_unlock(&r->lock);
}

void route_hold_blocking(struct route *r) {
    pthread_mutex_lock(&r->lock);
    r->holds_blocking = true;
    pthread_mutex_unlock(&r->lock);
}

static void on_closed(void *route, uint64_t stream) {
    struct route *r = route;
    pthread_mutex_lock(&r->lock);
    if (stream == r->link.stream) lose_stream(r);
    pthread_mutex_unlock(&r->lock);
}

void route_tick(struct route *r) {
    pthread_mutex_lock(&r->lock);
    int64_t trip_us = gossip_stream_trip_us(gossip_of(r), r->link.stream);
    if (trip_us) r->link.trip_ms = trip_us / MS;
    if (!r->link.is_welcome && r->kind->is_starting && r->kind->is_starting(&r->link)) r->link.heard_us = now_us(r) + 1;
    int64_t arriving_us = gossip_stream_progress(gossip_of(r), r->link.stream).arriving_us;
    if (arriving_us > r->link.heard_us) r->link.heard_us = arriving_us; /* heartbeats wait behind a long message */
    bool has_lost = r->kind->is_down(&r->link);
    if (has_lost && r->link.is_welcome) close_stream(r);
    if (has_lost) give_all_up(r);
    if (!r->kind->wake && r->link.node && !r->link.stream && now_us(r) >= r->link.aimed_us + REOPEN_MS * MS) open_stream(r);
    if (r->link.is_welcome) put_wants(r);
    send_queued(r);
    pthread_mutex_unlock(&r->lock);
    gossip_streams_flush(gossip_of(r));
}

/* ----------------------------------------------------------- incoming items */

static void track(struct sender *c, struct unpacker reads) {
    while (unpack_more(&reads)) {
        unsigned database = (unsigned)unpack_number(&reads);
        tracking_read_elsewhere(c->session, database, unpack_text(&reads));
    }
}

bool forwarded_admit_reply(struct host *h, struct forwarded *e, size_t len) {
    _Static_assert(UNCOUNTED_BYTES <= RESP_SHORT_BYTES, "such a reply is never refused");
    if (len <= UNCOUNTED_BYTES) return true;
    size_t most = (size_t)config_integer(h->config, OPTION_MAXMEMORY_CLIENTS);
    if (len > RESP_SHORT_BYTES && most && !e->writes && h->quota.bytes + len > most + QUOTA_OVERDRAFT_BYTES &&
        !e->sender->session->no_evict) {
        atomic_fetch_add(&h->replies_refused, 1);
        atomic_fetch_add(&h->quota.shortages, len <= most);
        return false;
    }
    atomic_fetch_add(&h->quota.bytes, len);
    e->counted += len;
    return true;
}

static void keep_reply(struct host *h, struct forwarded *e, struct bytes reply) {
    e->bytes.len = 0;
    if (forwarded_admit_reply(h, e, reply.len))
        buf_put_bytes(&e->bytes, reply);
    else
        resp_error(&e->bytes, QUOTA_REFUSAL);
}

/* Ends the first open request if its REPLY and all pieces have come. Until then it keeps its own bytes, since it may be resent. */
static void join_pieces(struct route *r, struct sender *c) {
    struct arriving *a = &c->open->pieces;
    if (!a->has_reply || !a->total || a->received < a->total) return;
    if (a->is_refused) resp_error(&a->bytes, QUOTA_REFUSAL);
    buf_fini(&c->open->bytes);
    c->open->bytes = a->bytes;
    *a = (struct arriving){0};
    end_forwarded(r, c, FORWARDED_REPLIED);
    worker_add_ready(c->worker, c->session);
}

static void take_piece(struct route *r, struct unpacker *u) {
    struct piece p = piece_unpack(u);
    struct sender *c = table_find(&r->senders, remote_hash(p.session), has_number, &p.session);
    struct forwarded *e = c ? c->open : NULL;
    r->link.heard_us = now_us(r);
    while (e && e->number != p.number) e = e->later;
    if (e && (p.offset != e->pieces.received || (p.offset && p.total != e->pieces.total))) unpack_fail(u);
    if (!e || u->bad) return;
    if (!p.offset) e->pieces.is_refused = !forwarded_admit_reply(r->link.host, e, e->pieces.total = p.total);
    if (!e->pieces.is_refused) buf_put_bytes(&e->pieces.bytes, p.bytes);
    e->pieces.received += p.bytes.len;
    join_pieces(r, c);
}

static void keep_report(struct forwarded *e, struct bytes report) {
    e->short_report_len = report.len <= sizeof e->short_report ? (uint8_t)report.len : 0;
    for (size_t i = 0; i < e->short_report_len; i++) e->short_report[i] = report.data[i];
    if (!e->short_report_len) buf_set(&e->report, report);
}

static void take_posts(struct route *r, struct sender *awaiting, struct bytes posts) {
    if (awaiting) message_queue_mark_writes(awaiting->session); /* it is parked until this reply */
    if (awaiting && awaiting->open->holds_posts)
        buf_set(&awaiting->open->posts, posts);
    else
        reply_posts_take(r->link.host, posts);
}

static struct sender *sender_of(struct route *r, uint64_t number) {
    if (r->last_sender && r->last_sender->number == number) return r->last_sender;
    return r->last_sender = table_find(&r->senders, remote_hash(number), has_number, &number);
}

static void take_reply(struct route *r, struct unpacker u) {
    uint64_t remote = unpack_number(&u), number = unpack_number(&u);
    unsigned database = (unsigned)unpack_at_most(&u, (uint64_t)config_integer(r->link.host->config, OPTION_DATABASES) - 1);
    unsigned flags = (unsigned)unpack_number(&u);
    struct bytes reply = unpack_text(&u), posts = unpack_text(&u), reads = unpack_text(&u);
    struct sender *c = sender_of(r, remote);
    bool is_awaited = c && c->open && c->open->number == number;
    if (posts.len) take_posts(r, is_awaited ? c : NULL, posts);
    if (!is_awaited) return;
    if (c->open->later) forwarded_prefetch(c->open->later, c->open->later->later);
    track(c, (struct unpacker){reads, false});
    if (!(flags & REPLY_IN_PIECES)) keep_reply(r->link.host, c->open, reply);
    c->open->database = database;
    c->open->flags = flags;
    uint64_t lasts_ms = unpack_number(&u);
    if (reads.len) c->open->lasts_ms = lasts_ms;
    if (unpack_more(&u)) keep_report(c->open, unpack_text(&u));
    if (c->open->writes) c->wrote_on = r->link.stream;
    if (flags & REPLY_IN_PIECES && !u.bad) {
        c->open->pieces.has_reply = true;
        join_pieces(r, c);
        return;
    }
    end_forwarded(r, c, u.bad ? FORWARDED_UNKNOWN : FORWARDED_REPLIED);
    if (!c->open || c->open->blocks || reply.len > RESP_SHORT_BYTES || flags & REPLY_CLOSES) worker_add_ready(c->worker, c->session);
}

static void take_pause(struct route *r, uint64_t remote) {
    struct sender *c = sender_of(r, remote);
    if (!c || !c->open) return;
    atomic_store(&c->open->is_paused, true);
    worker_add_ready(c->worker, c->session);
}

static bool has_tracked_forwarded(const struct route *r) {
    size_t at = 0;
    for (const struct sender *c; r->link.open_count && (c = table_next(&r->senders, &at));)
        for (const struct forwarded *e = c->open; e; e = e->later)
            if (e->tracks) return true;
    return false;
}

static void take_welcome(struct route *r, struct unpacker *u) {
    size_t at = 0;
    r->lineage = lineage_unpack(u);
    bool is_whole = unpack_number(u);
    r->link.is_welcome = true;
    r->link.has_tracked = has_tracked_forwarded(r);
    r->link.last_token = (struct gossip_token){0};
    r->link.has_returned = r->behind_us && r->link.served_by == r->link.node;
    r->link.served_by = r->link.node;
    r->behind_us = 0;
    put_wants(r);
    if (r->wants & WANT_CHANGED) tracking_elsewhere_flushed(r->link.host->trackers);
    for (struct sender *c; r->link.open_count && (c = table_next(&r->senders, &at));) {
        if (!is_whole && may_have_run(c->open)) give_up(r, c);
        if (c->open) fifo_add(&r->queue, &c->queued, c);
    }
    send_queued(r);
}

static void take_event(struct route *r, struct unpacker *u) {
    enum event_class class = (enum event_class)unpack_at_most(u, EVENT_MISS);
    struct bytes name = unpack_text(u);
    unsigned database = (unsigned)unpack_at_most(u, DATABASES_MAX - 1);
    struct bytes key = unpack_text(u);
    if (!u->bad && !r->link.is_for_expiries) events_publish(r->link.host, class, name, database, key);
}

static void take_change(struct route *r, uint64_t writer, struct unpacker *u) {
    unsigned database = (unsigned)unpack_number(u);
    tracking_changed_elsewhere(r->link.host->trackers, database, unpack_text(u), writer);
}

static void take_busy(struct route *r, struct unpacker *u) {
    size_t at = 0;
    r->busy = (enum busy)unpack_at_most(u, BUSY_FUNCTION);
    uint64_t taken = unpack_number(u);
    if (!r->busy || u->bad) return;
    for (struct sender *c; r->link.open_count && (c = table_next(&r->senders, &at));)
        if (c->open && (c->queued.item || c->message > taken)) refuse_busy(r, c);
    pack_number(&r->out, ITEM_BUSY_SEEN);
    send_out(r);
}

static void take_killed(struct route *r, struct unpacker *u) {
    uint64_t remote = unpack_number(u), number = unpack_number(u);
    const struct sender *c = sender_of(r, remote);
    for (struct forwarded *e = c ? c->open : NULL; e; e = e->later) e->was_killed |= e->number == number;
}

static void take_goodbye(struct route *r, struct unpacker *u) {
    size_t at = 0;
    r->link.last_token = token_unpack(u);
    for (struct sender *c; r->link.open_count && (c = table_next(&r->senders, &at));) {
        for (struct forwarded *e = c->open; e; e = e->later) atomic_store_explicit(&e->state, FORWARDED_WAITS, memory_order_relaxed);
        end_withdrawn(r, c);
    }
    lose_stream(r);
}

static void take_stale(const struct route *r, unsigned slot) {
    if (!destination_is_home(r->link.number)) hot_invalidate(&host_slot_map(r->link.host)->staleness, slot);
}

static void take_item(struct route *r, struct unpacker *u) {
    enum serving_item item = (enum serving_item)unpack_at_most(u, SERVING_ITEMS - 1);
    if ((item == ITEM_STALE || item == ITEM_GOODBYE) && !r->kind->wake) unpack_fail(u);
    if (u->bad) return;
    switch (item) {
    case ITEM_REPLY:
        take_reply(r, (struct unpacker){unpack_text(u), false});
        break;
    case ITEM_WELCOME:
        take_welcome(r, u);
        break;
    case ITEM_INDEX:
        r->seen = unpack_number(u);
        r->link.heard_us = now_us(r);
        break;
    case ITEM_EVENT:
        take_event(r, u);
        break;
    case ITEM_EXPIRED:
        expiry_events_take(r->link.host, u, r->link.is_for_expiries);
        break;
    case ITEM_CURSOR:
        event_cursor_join(&r->cursor, u);
        break;
    case ITEM_CHANGED:
    case ITEM_CHANGED_BY:
        take_change(r, item == ITEM_CHANGED_BY ? unpack_number(u) : 0, u);
        break;
    case ITEM_BUSY:
        take_busy(r, u);
        break;
    case ITEM_KILLED:
        take_killed(r, u);
        break;
    case ITEM_FLUSHED:
        tracking_elsewhere_flushed(r->link.host->trackers);
        break;
    case ITEM_STALE:
        take_stale(r, (unsigned)unpack_at_most(u, SLOTS));
        break;
    case ITEM_COPY_INVALID:
    case ITEM_COPIES_SUSPECT:
    case ITEM_COPIES_PONG:
        copy_streams_take(&r->link, item, u);
        break;
    case ITEM_GOODBYE:
        take_goodbye(r, u);
        break;
    case ITEM_REPLY_PIECE:
        take_piece(r, u);
        break;
    case ITEM_WROTE:
    case ITEM_REACHED:
    case ITEM_UNREACHABLE:
        if (r->kind->take_item)
            r->kind->take_item(&r->link, item, u);
        else
            unpack_fail(u);
        break;
    case ITEM_BEHIND:
        if (!r->behind_us) r->behind_us = now_us(r);
        if (now_us(r) < r->behind_us + BEHIND_MS * MS) r->link.heard_us = now_us(r);
        break;
    case ITEM_PAUSED:
        take_pause(r, unpack_number(u));
        break;
    case SERVING_ITEMS:
        break;
    }
}

static void on_message(void *route, uint64_t stream, uint64_t node, struct bytes message) {
    struct route *r = route;
    struct unpacker u = {message, false};
    (void)node;
    pthread_mutex_lock(&r->lock);
    while (stream == r->link.stream && unpack_more(&u)) take_item(r, &u);
    if (u.bad) lose_stream(r);
    send_queued(r);
    pthread_mutex_unlock(&r->lock);
}

/* ----------------------------------------------------------------- lifetime */

struct route *route_new(struct host *host, unsigned destination) {
    struct route *r = mem_zero(1, sizeof *r);
    r->link.host = host;
    r->link.number = destination;
    r->kind = destination_kind(destination);
    if (!r->kind->is_starting) r->link.heard_us = now_us(r) + 1;
    r->user = (struct stream_user){.message = on_message, .closed = on_closed, .arg = r};
    lock_init(&r->lock, LOCK_ROUTE);
    forget_scripts(r);
    return r;
}

struct route *route_new_for_expiries(struct host *host) {
    struct route *r = route_new(host, GROUP_OWN);
    r->link.is_for_expiries = true;
    return r;
}

void route_free(struct route *r) {
    gossip_streams_leave(gossip_of(r), &r->user);
    forget_scripts(r);
    event_cursor_clear(&r->cursor);
    table_fini(&r->senders, &r->account);
    buf_fini(&r->out);
    pthread_mutex_destroy(&r->lock);
    mem_free(r);
}

void route_counts(struct route *r, struct route_counts *out) {
    pthread_mutex_lock(&r->lock);
    *out = r->counts;
    out->available = r->link.is_welcome && !r->kind->is_down(&r->link);
    pthread_mutex_unlock(&r->lock);
}
