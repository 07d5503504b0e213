#include "net/routing/serving/served_sessions.h"

#include "core/minmax.h"
#include "net/routing/serving/node_session.h"

#define ROOM_POLL_US 1000 /* a stream does not signal free room */
#define WINDOW_BYTES_MIN (64U << 10)
#define STREAM_DIVISOR 16U  /* replies in flight to one node may take 1/16 of maxmemory-clients */
#define SESSION_DIVISOR 64U /* replies to one client, 1/64 */

void node_runner_charge(struct node_runner *r, int64_t bytes) {
    r->held_bytes += (uint64_t)bytes;
    queues_count(&host_front(r->base.worker.host)->node->queues, QUEUE_STREAMS, &r->counted, r->held_bytes);
}

static void drop_charged(struct served_sessions *served, struct buf *bytes) {
    node_runner_charge(served->runner, -(int64_t)bytes->len);
    buf_fini(bytes);
}

/* ------------------------------------------------------------- flow control */

static struct stream_progress stream_of(const struct served_sessions *served) {
    return gossip_stream_progress(downstream_gossip(served->whole), served->whole->stream);
}

/* One long reply of the whole stream does not count, nor do its pieces in flight. So the result may be negative. */
static int64_t long_bytes(struct served_sessions *served) {
    struct served_sessions *_Atomic *sends_longest = &served->whole->unsent.sends_longest, *other = NULL;
    if (!served->flow.long_replies.turns.first) {
        if (atomic_load(sends_longest) == served) atomic_store(sends_longest, NULL);
        return 0;
    }
    struct stream_progress stream = stream_of(served);
    if (!atomic_compare_exchange_strong(sends_longest, &other, served) && other != served) stream.window = UINT64_MAX;
    return (int64_t)long_replies_backlog(&served->flow.long_replies, stream) - (int64_t)(stream.queued - stream.confirmed);
}

void served_count_unsent(struct served_sessions *served) {
    int64_t bytes = (int64_t)served->out.len + long_bytes(served);
    if (bytes != served->flow.counted) atomic_fetch_add(&served->whole->unsent.bytes, bytes - served->flow.counted);
    served->flow.counted = bytes;
    served->flow.counted_out = served->out.len;
}

static void measure_backlog(struct served_sessions *served) {
    served_count_unsent(served);
    int64_t elsewhere = atomic_load(&served->whole->unsent.bytes) - (int64_t)served->out.len;
    struct stream_progress stream = stream_of(served);
    served->flow.backlog = (size_t)max_i64(0, (int64_t)(stream.queued - stream.confirmed) + elsewhere);
}

static bool fills_window(const struct served_sessions *served, size_t bytes, unsigned divisor) {
    return bytes >= WINDOW_BYTES_MIN && bytes >= reply_window(served->runner->base.worker.host, divisor);
}

static bool is_full(struct served_sessions *served, bool must_measure) {
    if (must_measure || served->out.len > served->flow.counted_out + WINDOW_BYTES_MIN) measure_backlog(served);
    return fills_window(served, served_waiting_bytes(served), STREAM_DIVISOR);
}

bool served_has_room(struct remote_session *s) {
    const struct node_session *v = (struct node_session *)s;
    struct served_sessions *served = v->served;
    if (v->has_left || served->stage != DOWNSTREAM_WELCOME) return false;
    if (fills_window(served, s->unread_bytes, SESSION_DIVISOR)) {
        pack_number(&served->out, ITEM_PAUSED);
        pack_number(&served->out, v->number);
        remote_session_pause(s, PAUSE_UNREAD, true);
        return false;
    }
    bool has_waited = s->first && !s->turn.session;
    if (!served->flow.stalled.first && !is_full(served, has_waited)) return true;
    remote_session_stall(s, &served->flow.stalled);
    return false;
}

void served_send_in_pieces(struct node_session *v) {
    v->long_reply = (struct long_reply){.session = v->number, .number = v->request->number, .bytes = v->base.out};
    v->base.out = (struct buf){0};
    node_runner_charge(v->served->runner, (int64_t)v->long_reply.bytes.len);
    fifo_add(&v->served->flow.long_replies.turns, &v->long_reply.turn, v);
    remote_session_pause(&v->base, PAUSE_UNSENT, true);
    measure_backlog(v->served);
}

static void send_pieces(struct served_sessions *served) {
    struct gossip *g = downstream_gossip(served->whole);
    bool hurries = served->stage != DOWNSTREAM_WELCOME;
    for (struct node_session *v; (v = long_replies_send(&served->flow.long_replies, g, served->whole->stream, hurries));) {
        drop_charged(served, &v->long_reply.bytes);
        remote_session_pause(&v->base, PAUSE_UNSENT, false);
    }
    gossip_streams_flush(g);
}

int64_t node_runner_step(struct node_runner *r, int64_t now_us) {
    int64_t poll_us = INT64_MAX;
    for (const struct fifo_link *link = r->served_list.first; link; link = link->behind) {
        struct served_sessions *served = link->item;
        if (served->flow.stalled.first && !is_full(served, true)) runner_unstall(&r->base, &served->flow.stalled);
    }
    runner_step(&r->base, now_us);
    for (const struct fifo_link *link = r->served_list.first; link; link = link->behind) {
        struct served_sessions *served = link->item;
        if (served->flow.long_replies.turns.first) send_pieces(served);
        if (served->flow.long_replies.turns.first || served->flow.stalled.first) poll_us = now_us + ROOM_POLL_US;
    }
    return min_i64(poll_us, runner_due_us(&r->base, now_us));
}

/* -------------------------------------------------------------------- items */

/* The reading of one session_items. */
struct reader {
    struct served_sessions *served;
    const struct session_items *items;
    struct unpacker u;
    struct node_session *session; /* NULL until it has a request */
};

static bool has_number(void *v, const void *number) { return ((struct node_session *)v)->number == *(const uint64_t *)number; }

/* NULL: the item is ignored. */
static struct node_session *open_session(struct reader *r) {
    if (r->u.bad || r->served->stage != DOWNSTREAM_WELCOME) return NULL;
    if (r->session) return r->session;
    r->session = node_session_new(r->served, r->items->session);
    table_insert(&r->served->sessions, remote_hash(r->items->session), r->session, &r->served->account);
    return r->session;
}

/* Reads one request at least. `long_request` has its bytes if they came in pieces, and is NULL otherwise. */
static void read_requests(struct reader *r, const struct buf *long_request, struct node_requests *all) {
    struct unpacker u = r->u;
    all->count = 0;
    do {
        bool is_logged = unpack_number(&u);
        struct bytes request = long_request ? buf_bytes(long_request) : unpack_text(&u);
        if (!node_requests_add(all, r->items, is_logged, request) || r->served->stage < DOWNSTREAM_WELCOME) unpack_fail(&u);
        r->u = u;
    } while (!long_request && all->count < PIPELINE_AHEAD && unpack_more(&u) && unpack_number(&u) == ITEM_REQUEST);
}

static void take_requests(struct reader *r, const struct buf *long_request) {
    struct node_requests all;
    const struct forwarded_id killed = r->served->killed;
    read_requests(r, long_request, &all);
    struct node_session *v = r->served->drops_requests ? NULL : open_session(r);
    if (!v) {
        for (size_t i = 0; i < all.count; i++) attached_fini(&all.at[i].attached);
        return;
    }
    if (v->message != r->items->message) remote_session_begin_batch(&v->base); /* a batch comes in one message */
    v->message = r->items->message;
    if (all.count > 1 && !v->parked && !v->base.first) node_requests_prefetch(&all, v->base.client);
    for (size_t i = 0; i < all.count; i++) {
        all.at[i].was_killed = v->number == killed.session && all.at[i].number == killed.number;
        node_session_take(v, &all.at[i]);
    }
}

static void take_piece(struct reader *r) {
    const struct downstream *peer = r->served->whole;
    struct piece p = piece_unpack(&r->u);
    if (!open_session(r)) return;
    struct buf *request = &r->session->long_request;
    if (!p.offset) drop_charged(r->served, request);
    if (p.offset != request->len) {
        unpack_fail(&r->u);
        return;
    }
    buf_put_bytes(request, p.bytes);
    node_runner_charge(r->served->runner, (int64_t)p.bytes.len);
    gossip_stream_send(downstream_gossip(peer), peer->stream, bytes_str(""));
    gossip_streams_flush(downstream_gossip(peer));
}

static void take_item(struct reader *r) {
    uint64_t item = unpack_number(&r->u);
    if (item != ITEM_REQUEST && item != ITEM_REQUEST_PIECE) unpack_number(&r->u); /* the session */
    if (item == ITEM_REQUEST) {
        take_requests(r, NULL);
    } else if (item == ITEM_REQUEST_PIECE) {
        take_piece(r);
    } else if (item == ITEM_LONG_REQUEST && open_session(r)) {
        take_requests(r, &r->session->long_request);
        drop_charged(r->served, &r->session->long_request);
    } else if (item == ITEM_LONG_REQUEST) {
        unpack_number(&r->u);
    } else if (item == ITEM_WAS_KILLED) {
        r->served->killed = (struct forwarded_id){.session = r->items->session, .number = unpack_number(&r->u)};
    } else if (item == ITEM_UNBLOCK) {
        bool with_error = unpack_number(&r->u);
        if (r->session) remote_session_unblock(&r->session->base, with_error);
    } else if (item == ITEM_RESUME && r->session && r->session->base.pauses & PAUSE_UNREAD) {
        remote_session_resume(&r->session->base);
    } else if (item == ITEM_END && r->session) {
        r->session->has_left = true;
    }
}

/* Items that have waited for a session that was aside may be older than the last ones. */
static void follow_downstream(struct served_sessions *served, const struct session_items *items) {
    if (items->stage > served->stage) served->stage = items->stage;
    if (items->listener) served->listener = items->listener;
    if (items->message >= served->message) served->wants = items->wants;
    if (items->message != served->message || !served->out.len) measure_backlog(served);
    served->message = max_u64(served->message, items->message);
}

bool served_take(struct served_sessions *served, const struct session_items *items) {
    struct reader r = {served, items, .u.rest = items->bytes};
    follow_downstream(served, items);
    if (items->bytes.len) r.session = table_find(&served->sessions, remote_hash(items->session), has_number, &items->session);
    while (unpack_more(&r.u) && !served->runner->base.is_halted) take_item(&r);
    if (r.session) remote_session_end_turn(&r.session->base);
    return !r.u.bad;
}

/* ----------------------------------------------------------------- sessions */

bool served_has_aside(const struct served_sessions *served, const uint64_t *session) {
    for (const struct fifo_link *link = served->runner->base.aside.first; link; link = link->behind) {
        const struct node_session *v = link->item;
        if (v->served == served && (!session || v->number == *session)) return true;
    }
    return false;
}

bool served_is_idle(const struct served_sessions *served) {
    size_t slot = 0;
    for (const struct node_session *v; (v = table_next(&served->sessions, &slot));) {
        const struct session *s = v->base.client;
        bool has_acted = routing_has_pending(s) || s->unsettled.writes || (s->wait.begun && !(s->last->flags & COMMAND_WAITS));
        if (v->parked && has_acted) return false;
    }
    return !served->flow.long_replies.turns.first;
}

void served_withdraw(struct served_sessions *served) {
    size_t slot = 0;
    for (const struct node_session *v; (v = table_next(&served->sessions, &slot));) routing_withdraw(v->base.client);
}

void served_drop_long_requests(struct served_sessions *served) {
    size_t slot = 0;
    for (struct node_session *v; (v = table_next(&served->sessions, &slot));) drop_charged(served, &v->long_request);
}

static void free_session(struct node_session *v) {
    fifo_remove(&v->served->flow.long_replies.turns, &v->long_reply.turn);
    drop_charged(v->served, &v->long_reply.bytes);
    drop_charged(v->served, &v->long_request);
    node_session_free(v);
}

void served_end_session(struct node_session *v) {
    table_remove(&v->served->sessions, remote_hash(v->number), v, &v->served->account);
    free_session(v);
}

void served_end_sessions(struct served_sessions *served) {
    size_t slot = 0;
    struct table aside = {0};
    for (struct node_session *v; (v = table_next(&served->sessions, &slot));)
        if (remote_session_is_aside(&v->base))
            table_insert(&aside, remote_hash(v->number), v, &served->account);
        else
            free_session(v);
    table_fini(&served->sessions, &served->account);
    served->sessions = aside;
}

void served_fini(struct served_sessions *served) {
    served_end_sessions(served);
    fifo_remove(&served->runner->served_list, &served->link);
    buf_fini(&served->out);
    buf_fini(&served->stale);
}

void node_runner_fini(struct node_runner *r) {
    buf_fini(&r->packed);
    worker_fini(&r->base.worker);
}
