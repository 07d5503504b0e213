/* Peer streams (gossip/services/streams.h): the bytes of each direction are split into segments of one frame (gossip/MESSAGES.md).
 *
 * Each end draws its own number for the stream. The opener sends the receiver's number 0 until it is answered, and no bytes before that. So
 * a frame that is repeated after its stream has closed finds no stream, and no message is delivered twice.
 *
 * Frames travel over TCP, and are lost only when a queue overflows. So recovery is simple: a receiver drops what comes too early and says
 * so, and the sender goes back to the last confirmed byte. Bytes that stay unconfirmed may only be late. So the sender repeats just the
 * last few, which the receiver confirms or finds too early.
 *
 * `streams.lock` guards the head of the list, and `out`, `staged`, `closing` and `shown` of each stream. The lock of gossip guards all
 * other fields. */
#include "gossip/services/streams_state.h"

#include "core/locks.h"
#include "core/minmax.h"
#include "core/pack.h"
#include "gossip/services/causal.h"
#include "gossip/services/services.h"

#define PROBE_BYTES 512U
#define OPENING_MS_MAX 60000
#define KEPT_BYTES (256U << 10) /* the capacity that an empty buffer may keep */
#define CONFIRM_MS 20           /* delayed ack: how long a confirmation waits for data to travel with */
#define RESEND_MS 60            /* plus two round trips; it doubles up to RESENDS_DOUBLED times */
#define RESENDS_DOUBLED 3U
#define KEEPALIVE_MS 1000
#define HELD_MS 10 /* the interval at which held batches are looked at, if nothing arrives */

enum { CLOSES = 1, LACKS = 2 };

/* The round trip of a stream, and how many of its bytes may be unconfirmed.
 *
 * All streams to a peer share one link, so a snapshot that filled the link's queue would delay Raft's heartbeats by seconds. A far stream
 * times one byte in each round trip. Those delays set its window (congestion.h). */

#define STREAM_WINDOW_BYTES_MAX (2U << 20)

struct stream_pace {
    bool is_bulk;         /* no client waits for the stream's bytes */
    bool crosses_regions; /* if false, only a long round trip makes the stream far */
    struct congestion congestion;
    int64_t least_us, last_us, trip_us, measured_us;
    struct {
        int64_t since_us; /* 0: no byte is timed */
        struct congestion_mark mark;
    } timed;
};

#define FAR_US 10000
#define QUEUE_US 60000      /* the target queueing delay, including the 20 ms that an ack may wait */
#define OUTDATED_US 5000000 /* an older measurement says nothing about the current queue */
#define WINDOW_BYTES_MIN (128U << 10)
#define BULK_WINDOW_BYTES_MIN (32U << 10)
#define SEGMENT_BYTES (128U << 10)
#define FAR_SEGMENT_BYTES (30U << 10) /* longer messages wait behind large values between regions */
#define SEGMENTS_A_WINDOW 16

static bool is_far(const struct stream_pace *p) { return p->crosses_regions || p->least_us >= FAR_US; }

static struct stream_pace stream_pace_new(bool is_bulk) {
    uint64_t least = is_bulk ? BULK_WINDOW_BYTES_MIN : WINDOW_BYTES_MIN;
    return (struct stream_pace){
        is_bulk,
        .congestion = {.target_us = QUEUE_US, .window = least, .window_least = least, .doubles_to = UINT64_MAX, .is_urgent = !is_bulk}};
}

static uint64_t stream_pace_window(const struct stream_pace *p) {
    return is_far(p) ? min_u64(congestion_window(&p->congestion), STREAM_WINDOW_BYTES_MAX) : STREAM_WINDOW_BYTES_MAX;
}

/* The most bytes in one frame. */
static uint64_t stream_pace_segment(const struct stream_pace *p) {
    uint64_t share = p->congestion.window / SEGMENTS_A_WINDOW;
    return !is_far(p) ? SEGMENT_BYTES : share < FAR_SEGMENT_BYTES ? share : FAR_SEGMENT_BYTES;
}

/* 0: not measured yet. */
static int64_t stream_pace_trip_us(const struct stream_pace *p, int64_t now_us) {
    return p->trip_us && now_us - p->measured_us > OUTDATED_US + p->trip_us ? p->least_us : p->trip_us;
}

/* A round trip that was measured elsewhere; 0: none. */
static void stream_pace_hint(struct stream_pace *p, int64_t trip_us) {
    if (trip_us && (!p->least_us || trip_us < p->least_us)) p->least_us = trip_us;
}

/* `sent` and `confirmed` are byte offsets. */
static void stream_pace_sent(struct stream_pace *p, uint64_t sent, uint64_t confirmed, int64_t now_us) {
    p->congestion.sent = max_u64(p->congestion.sent, sent);
    if (p->timed.since_us && p->timed.since_us != now_us) return; /* in a burst, the last byte is timed: it meets the longest queue */
    p->timed.since_us = now_us;
    p->timed.mark = (struct congestion_mark){sent, sent - confirmed};
}

static void stream_pace_lost(struct stream_pace *p) { p->timed.since_us = 0; }

static void stream_pace_confirmed(struct stream_pace *p, uint64_t confirmed, struct now now) {
    if (is_far(p)) congestion_follow_drain(&p->congestion, now.wall_ms);
    if (!p->timed.since_us || confirmed < p->timed.mark.sent) return;
    int64_t took_us = max_i64(now.mono_us - p->timed.since_us, 1);
    stream_pace_hint(p, took_us);
    int64_t before_us = p->last_us ? p->last_us : p->least_us;
    p->trip_us = took_us < before_us ? took_us : before_us; /* one slow answer may be a pause of the peer */
    p->last_us = took_us;
    p->measured_us = now.mono_us;
    p->timed.since_us = 0;
    if (!p->congestion.forth_us) p->congestion.base = (struct delays){p->least_us, p->least_us};
    if (is_far(p)) congestion_confirm(&p->congestion, p->timed.mark, (struct delays){took_us, took_us}, now);
}

struct peer_stream {
    struct peer_stream *next;
    uint64_t number, peer_number; /* peer_number is 0 until the other end has answered */
    struct replica_id peer;       /* the incarnation is 0 until the first frame is sent */
    enum stream_port port;
    const struct stream_user *user; /* NULL: the user has left */
    bool closing, lost;             /* closing: by its user. lost: closed by the other end or the network */
    struct buf out;                 /* the outgoing bytes from `out_offset` on */
    uint64_t out_offset, sent, confirmed, rewound;
    struct buf in; /* an incomplete incoming message */
    uint64_t received, received_confirmed;
    bool lacks;
    unsigned resends;
    int64_t heard_us, sent_us, resend_us, confirm_us; /* resend_us and confirm_us are 0 if nothing is due */
    struct stream_pace pace;
    struct {
        uint64_t window;
        int64_t trip_us;
    } shown; /* a copy of the pace, for other threads */
    _Atomic int64_t arriving_us;
    bool is_causal, is_opener;
    struct buf staged; /* messages of a causal stream that have no marks yet */
    struct causal causal;
};

struct segment {
    uint64_t to, from, flags, port, confirmed, offset;
    struct bytes bytes;
};

static struct peer_streams *streams_of(const struct gossip *g) { return &g->services->streams; }
static bool is_loop(const struct gossip *g, const struct peer_stream *l) { return l->peer.node == streams_of(g)->own_node; }

static struct peer_stream *first_stream(struct peer_streams *all) {
    pthread_mutex_lock(&all->lock);
    struct peer_stream *first = all->first;
    pthread_mutex_unlock(&all->lock);
    return first;
}

static struct peer_stream *find(struct peer_stream *l, uint64_t number) {
    while (l && l->number != number) l = l->next;
    return l;
}

static uint64_t queued_end(const struct peer_stream *l) { return l->out_offset + l->out.len + l->staged.len; }

/* -------------------------------------------------------------- any thread */

/* Returns the state of the gossip instance that carries this stream (bridge.c). */
static struct peer_streams *streams_with(const struct gossip *g, uint64_t stream) {
    struct peer_streams *own = streams_of(g);
    return own->bridge.group && stream % 2 ? streams_of(own->bridge.group) : own;
}

/* Raft needs a newer stream to have a greater number. So a mesh and its group count together, and the group's numbers are odd. */
static uint64_t next_number(struct peer_streams *all) {
    if (all->bridge.mesh) return 2 * ++streams_of(all->bridge.mesh)->numbers + 1;
    return all->bridge.group ? 2 * ++all->numbers : ++all->numbers;
}

static uint64_t add(struct peer_streams *all, const struct peer_stream *fresh) {
    assert(fresh->port < STREAM_PORTS);
    struct peer_stream *l = mem_alloc(sizeof *l);
    *l = *fresh;
    l->pace = stream_pace_new(l->port == STREAM_SNAPSHOT || l->port == STREAM_MOVE);
    l->shown.window = STREAM_WINDOW_BYTES_MAX;
    l->is_causal = stream_port_is_causal(l->port) && l->peer.node != all->own_node;
    l->causal.is_strict = l->port == STREAM_SEQUENCER;
    pthread_mutex_lock(&all->lock);
    uint64_t number = l->number = next_number(all);
    l->next = all->first;
    all->first = l;
    pthread_mutex_unlock(&all->lock);
    atomic_store(&all->waiting, true);
    return number;
}

uint64_t gossip_stream_open(struct gossip *g, enum stream_port port, uint64_t node, const struct stream_user *user) {
    struct peer_stream fresh = {.peer.node = node, .port = port, .user = user, .is_opener = true};
    return add(streams_of(bridge_choose(g, port, node)), &fresh);
}

void gossip_stream_send(struct gossip *g, uint64_t stream, struct bytes message) {
    struct peer_streams *all = streams_with(g, stream);
    pthread_mutex_lock(&all->lock);
    struct peer_stream *l = find(all->first, stream);
    if (l && !l->closing) pack_text(l->is_causal ? &l->staged : &l->out, message);
    pthread_mutex_unlock(&all->lock);
    atomic_store(&all->waiting, true);
}

size_t gossip_stream_backlog(struct gossip *g, uint64_t stream) {
    struct peer_streams *all = streams_with(g, stream);
    pthread_mutex_lock(&all->lock);
    const struct peer_stream *l = find(all->first, stream);
    size_t bytes = l ? queued_end(l) - l->confirmed : 0;
    pthread_mutex_unlock(&all->lock);
    return bytes;
}

bool gossip_stream_has_room(struct gossip *g, uint64_t stream) {
    struct peer_streams *all = streams_with(g, stream);
    pthread_mutex_lock(&all->lock);
    const struct peer_stream *l = find(all->first, stream);
    bool has_room = l && queued_end(l) - l->confirmed < 2 * l->shown.window;
    pthread_mutex_unlock(&all->lock);
    return has_room;
}

int64_t gossip_stream_trip_us(struct gossip *g, uint64_t stream) {
    struct peer_streams *all = streams_with(g, stream);
    pthread_mutex_lock(&all->lock);
    const struct peer_stream *l = find(all->first, stream);
    int64_t trip_us = l ? l->shown.trip_us : 0;
    pthread_mutex_unlock(&all->lock);
    return trip_us;
}

struct stream_progress gossip_stream_progress(struct gossip *g, uint64_t stream) {
    struct peer_streams *all = streams_with(g, stream);
    struct stream_progress p = {0};
    pthread_mutex_lock(&all->lock);
    const struct peer_stream *l = find(all->first, stream);
    if (l) p = (struct stream_progress){queued_end(l), l->confirmed, l->shown.window, l->arriving_us};
    pthread_mutex_unlock(&all->lock);
    return p;
}

void gossip_stream_close(struct gossip *g, uint64_t stream) {
    struct peer_streams *all = streams_with(g, stream);
    pthread_mutex_lock(&all->lock);
    struct peer_stream *l = find(all->first, stream);
    if (l) l->closing = true;
    pthread_mutex_unlock(&all->lock);
    atomic_store(&all->waiting, true);
}

void gossip_listen(struct gossip *g, enum stream_port port, const struct stream_user *user) {
    for (; g; g = bridge_for_port(g, port)) {
        pthread_mutex_lock(&g->lock);
        streams_of(g)->listeners[port] = user;
        pthread_mutex_unlock(&g->lock);
    }
}

static void leave(struct gossip *g, const struct stream_user *user) {
    struct peer_streams *all = streams_of(g);
    pthread_mutex_lock(&g->lock);
    for (enum stream_port port = 0; port < STREAM_PORTS; port++)
        if (all->listeners[port] == user) all->listeners[port] = NULL;
    for (struct peer_stream *l = first_stream(all); l; l = l->next) {
        if (l->user != user) continue;
        l->user = NULL;
        gossip_stream_close(g, l->number);
    }
    pthread_mutex_unlock(&g->lock);
}

void gossip_streams_leave(struct gossip *g, const struct stream_user *user) {
    for (; g; g = streams_of(g)->bridge.group) leave(g, user);
}

/* ---------------------------------------------------------------- receiving */

static int64_t patience_us(struct gossip *g, const struct peer_stream *l) {
    const struct member *m = member_find(g, l->peer);
    int64_t trip_us = stream_pace_trip_us(&l->pace, g->now.mono_us);
    return (RESEND_MS * MS + 2 * (trip_us || !m ? trip_us : round_trip_us(m))) << l->resends;
}

static void take_confirmation(struct gossip *g, struct peer_stream *l, const struct segment *s) {
    struct peer_streams *all = streams_of(g);
    pthread_mutex_lock(&all->lock);
    bool is_new = s->confirmed > l->confirmed && s->confirmed <= l->out_offset + l->out.len;
    if (is_new) l->confirmed = s->confirmed;
    stream_pace_confirmed(&l->pace, l->confirmed, g->now);
    l->shown.window = stream_pace_window(&l->pace);
    l->shown.trip_us = stream_pace_trip_us(&l->pace, g->now.mono_us);
    size_t done = l->confirmed - l->out_offset;
    if (done && done >= l->out.len / 2) {
        buf_drop_front(&l->out, done);
        l->out_offset = l->confirmed;
        if (!l->out.len) buf_empty(&l->out, KEPT_BYTES);
    }
    pthread_mutex_unlock(&all->lock);
    if (l->sent < l->confirmed) l->sent = l->confirmed;
    if (is_new) l->resends = 0;
    if (is_new) l->resend_us = l->sent > l->confirmed ? g->now.mono_us + patience_us(g, l) : 0;
    if (s->flags & LACKS && s->confirmed == l->confirmed && l->rewound != l->confirmed + 1) { /* once for each gap */
        l->rewound = l->confirmed + 1;
        l->sent = l->confirmed;
        l->resend_us = l->resends = 0;
        stream_pace_lost(&l->pace);
    }
}

/* Delivers the whole messages at the front, and returns how many bytes they had. */
static size_t deliver(struct gossip *g, struct peer_stream *l, struct bytes data) {
    struct unpacker u = {data, false};
    size_t left = data.len;
    while (l->user && unpack_more(&u)) {
        struct bytes message = unpack_text(&u);
        if (u.bad) break;
        left = u.rest.len;
        if (l->is_causal)
            causal_hold(g, &l->causal, message);
        else
            l->user->message(l->user->arg, l->number, l->peer.node, message);
    }
    streams_of(g)->holds_batches |= l->is_causal;
    return data.len - left;
}

static void deliver_batch(const struct peer_stream *l, struct bytes messages, bool is_late) {
    for (struct unpacker u = {messages, false}; l->user && unpack_more(&u);) {
        struct bytes message = unpack_text(&u);
        if (!u.bad)
            (is_late && l->user->late_message ? l->user->late_message : l->user->message)(l->user->arg, l->number, l->peer.node, message);
    }
}

/* Delivers the batches whose writes are here. Returns true if others are left. */
static bool release(struct gossip *g, struct peer_stream *l) {
    struct member *from = l->causal.held.first ? member_find(g, l->peer) : NULL;
    int64_t patience_us = (l->is_opener ? STREAM_OPENER_WAIT_MS : STREAM_LISTENER_WAIT_MS) * MS;
    for (struct bytes messages; from && l->causal.held.first; causal_drop_first(&l->causal)) {
        enum causal_state state = causal_look(g, &l->causal, from, patience_us, &messages);
        if (state == CAUSAL_WAITS) return true;
        if (state == CAUSAL_MALFORMED || (state == CAUSAL_LATE && l->is_opener)) {
            l->lost = true;
            atomic_store(&streams_of(g)->waiting, true);
            break;
        }
        deliver_batch(l, messages, state == CAUSAL_LATE);
    }
    return false;
}

static void release_all(struct gossip *g) {
    struct peer_streams *all = streams_of(g);
    all->holds_batches = false;
    for (enum stream_port port = STREAM_SEQUENCER; port <= STREAM_ORDERED; port++)
        for (struct peer_stream *l = first_stream(all); l; l = l->next)
            if (l->port == port && release(g, l)) all->holds_batches = true;
}

static void take_bytes(struct gossip *g, struct peer_stream *l, const struct segment *s) {
    if (!s->bytes.len || (l->user && l->user->is_full && l->user->is_full(l->user->arg))) return;
    bool fits = s->offset <= l->received && s->offset + s->bytes.len > l->received;
    l->lacks = s->offset > l->received;
    if (!l->confirm_us) l->confirm_us = g->now.mono_us + CONFIRM_MS * MS;
    if (!fits || l->received + s->bytes.len - l->received_confirmed >= stream_pace_window(&l->pace) / 4) l->confirm_us = g->now.mono_us;
    if (!fits) return;
    size_t known = l->received - s->offset;
    struct bytes fresh = bytes_of(s->bytes.data + known, s->bytes.len - known);
    l->received += fresh.len;
    size_t done = l->in.len ? 0 : deliver(g, l, fresh);
    buf_put(&l->in, fresh.data + done, fresh.len - done);
    if (l->in.len && (done = deliver(g, l, buf_bytes(&l->in)))) buf_drop_front(&l->in, done);
    if (!l->in.len) buf_empty(&l->in, KEPT_BYTES);
    if (l->in.len) l->arriving_us = g->now.mono_us;
    if (l->in.len > 2 * g->config.message_bytes_max) l->lost = true;
}

/* Returns the stream that a frame without the receiver's number opens, or has opened before. NULL: the port has no listener. */
static struct peer_stream *accept_stream(struct gossip *g, struct replica_id peer, const struct segment *s) {
    struct peer_streams *all = streams_of(g);
    struct peer_stream *l = first_stream(all);
    while (l && !(l->peer_number == s->from && replica_id_compare(l->peer, peer) == 0)) l = l->next;
    if (!l && !(s->flags & CLOSES) && s->port < STREAM_PORTS && all->listeners[s->port]) {
        struct peer_stream fresh = {
            .peer_number = s->from, .peer = peer, .port = (enum stream_port)s->port, .user = all->listeners[s->port]};
        uint64_t number = add(all, &fresh);
        l = find(first_stream(all), number);
    }
    if (l) l->confirm_us = g->now.mono_us;
    return l;
}

/* Returns false if there is no such stream. */
static bool take_segment(struct gossip *g, struct replica_id peer, const struct segment *s) {
    struct peer_stream *l = s->to ? find(first_stream(streams_of(g)), s->to) : accept_stream(g, peer, s);
    if (!l || replica_id_compare(l->peer, peer) != 0 || (l->peer_number && l->peer_number != s->from)) return false;
    if (!l->peer_number) l->resend_us = l->resends = 0;
    l->peer_number = s->from;
    l->heard_us = g->now.mono_us;
    take_confirmation(g, l, s);
    if (!l->lost) take_bytes(g, l, s);
    l->lost = l->lost || s->flags & CLOSES;
    atomic_store(&streams_of(g)->waiting, true);
    return true;
}

static void write_segment(struct gossip *g, struct member *to, const struct segment *s) {
    const uint64_t numbers[] = {s->to, s->from, s->flags, s->port, s->confirmed, s->offset};
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_STREAM);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) wire_u64(&w, numbers[i]);
    wire_bytes(&w, s->bytes);
    transfer_send(g, to, &w);
}

void streams_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct segment s;
    uint64_t *const numbers[] = {&s.to, &s.from, &s.flags, &s.port, &s.confirmed, &s.offset};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) *numbers[i] = wire_read_u64(r);
    s.bytes = wire_read_bytes(r);
    if (!s.from || s.offset > INT64_MAX) r->bad = true;
    if (r->bad || take_segment(g, from->id, &s) || s.flags & CLOSES) return;
    write_segment(g, from, &(struct segment){.to = s.from, .from = s.to ? s.to : 1, .flags = CLOSES});
}

/* ------------------------------------------------------------------ sending */

static void send_segment(struct gossip *g, struct peer_stream *l, struct member *to, struct bytes bytes, uint64_t flags) {
    assert(l->peer_number || !bytes.len);
    struct segment s = {l->peer_number, l->number, flags | (l->lacks ? LACKS : 0), l->port, l->received, l->sent, bytes};
    l->sent += bytes.len;
    l->sent_us = g->now.mono_us;
    l->received_confirmed = l->received;
    l->confirm_us = 0;
    l->lacks = false;
    if ((bytes.len || !l->peer_number) && !l->resend_us) l->resend_us = g->now.mono_us + patience_us(g, l);
    if (bytes.len || !l->peer_number) stream_pace_sent(&l->pace, l->sent, l->confirmed, g->now.mono_us);
    if (!to)
        l->lost = !take_segment(g, l->peer, &s) || l->lost;
    else if (!atomic_load(&g->paused))
        write_segment(g, to, &s);
}

/* Returns the bytes that may be sent next. They are copied, since other threads append meanwhile. */
static struct bytes next_bytes(struct peer_streams *all, const struct peer_stream *l, bool *closing) {
    all->segment.len = 0;
    pthread_mutex_lock(&all->lock);
    assert(l->sent >= l->out_offset);
    assert(l->sent <= l->out_offset + l->out.len);
    size_t at = l->sent - l->out_offset, most = stream_pace_segment(&l->pace), len = l->out.len - at < most ? l->out.len - at : most;
    uint64_t window =
        l->closing && !l->pace.is_bulk ? STREAM_WINDOW_BYTES_MAX : stream_pace_window(&l->pace); /* the last replies cannot wait */
    if (len && l->peer_number && l->sent - l->confirmed < window) buf_put(&all->segment, l->out.data + at, len);
    *closing = l->closing;
    pthread_mutex_unlock(&all->lock);
    return buf_bytes(&all->segment);
}

/* Retransmits the last bytes. They are not timed, since the confirmation may be that of their first copy. */
static void probe(struct gossip *g, struct peer_stream *l, struct member *to) {
    struct peer_streams *all = streams_of(g);
    assert(l->confirmed <= l->sent);
    size_t len = l->sent - l->confirmed < PROBE_BYTES ? l->sent - l->confirmed : PROBE_BYTES;
    l->sent -= len;
    l->resend_us = 0;
    l->resends += l->resends < RESENDS_DOUBLED;
    l->rewound = 0; /* the bytes that were sent again may be lost, too */
    all->segment.len = 0;
    pthread_mutex_lock(&all->lock);
    if (len) buf_put(&all->segment, l->out.data + (l->sent - l->out_offset), len);
    pthread_mutex_unlock(&all->lock);
    bool was_timing = l->pace.timed.since_us;
    send_segment(g, l, to, buf_bytes(&all->segment), 0);
    if (!was_timing) stream_pace_lost(&l->pace);
}

/* The silence after which a stream closes. An open stream gets a frame each second, however late, but the first frame takes a round
 * trip. */
static int64_t silence_us(const struct gossip *g, const struct peer_stream *l, const struct member *m) {
    int64_t us = STREAM_SILENCE_MS * MS + (!l->peer_number && member_is_heard(g, m) ? 2 * m->ack_us : 0);
    return us < OPENING_MS_MAX * MS ? us : OPENING_MS_MAX * MS;
}

/* Finds the other end. *to stays NULL for a stream to this process. False: it cannot be reached. */
static bool reach(struct gossip *g, struct peer_stream *l, struct member **to) {
    if (!l->heard_us) l->heard_us = g->now.mono_us;
    if (is_loop(g, l)) return true;
    struct member *m = *to = member_of_node(g, l->peer.node);
    if (!m || !m->present || !m->up || !member_may_write(m)) return false;
    if (!l->peer.incarnation) l->peer = m->id;
    if (!l->pace.least_us) stream_pace_hint(&l->pace, m->ack_us);
    l->pace.crosses_regions = !m->near;
    return l->peer.incarnation == m->id.incarnation && g->now.mono_us - l->heard_us < silence_us(g, l, m);
}

static bool is_due(const struct gossip *g, int64_t at_us) { return at_us && at_us <= g->now.mono_us; }

/* The marks are taken after the messages, so they cover all that the messages depend on. */
static void put_batch(struct gossip *g, struct peer_stream *l, const struct member *to) {
    struct peer_streams *all = streams_of(g);
    pthread_mutex_lock(&all->lock);
    size_t len = l->staged.len;
    pthread_mutex_unlock(&all->lock);
    if (!len || !l->peer_number || atomic_load(&g->paused)) return;
    struct buf head = {0};
    all->segment.len = 0;
    causal_put_marks(g, &l->causal, to, &all->segment);
    pack_text(&head, buf_bytes(&all->segment));
    pthread_mutex_lock(&all->lock);
    pack_number(&l->out, head.len + len);
    buf_put_bytes(&l->out, buf_bytes(&head));
    buf_put(&l->out, l->staged.data, len);
    buf_drop_front(&l->staged, len);
    if (!l->staged.len) buf_empty(&l->staged, KEPT_BYTES);
    pthread_mutex_unlock(&all->lock);
    buf_fini(&head);
}

/* Returns false if the stream has ended. */
static bool serve(struct gossip *g, struct peer_stream *l) {
    struct member *to = NULL;
    if (l->lost || !reach(g, l, &to)) return false;
    if (l->is_causal) put_batch(g, l, to);
    if (is_due(g, l->resend_us)) probe(g, l, to);
    bool closing = false, asks = !l->sent_us || g->now.mono_us - l->sent_us >= KEEPALIVE_MS * MS;
    for (struct bytes bytes; (bytes = next_bytes(streams_of(g), l, &closing)).len; asks = false) send_segment(g, l, to, bytes, 0);
    if (closing || asks || is_due(g, l->confirm_us)) send_segment(g, l, to, (struct bytes){0}, closing ? CLOSES : 0);
    return !closing && !l->lost;
}

static void stream_free(struct peer_stream *l) {
    buf_fini(&l->out);
    buf_fini(&l->in);
    buf_fini(&l->staged);
    causal_fini(&l->causal);
    mem_free(l);
}

static void end(struct peer_streams *all, struct peer_stream *l) {
    pthread_mutex_lock(&all->lock);
    struct peer_stream **at = &all->first;
    while (*at != l) at = &(*at)->next;
    *at = l->next;
    pthread_mutex_unlock(&all->lock);
    if (l->user && !l->closing) l->user->closed(l->user->arg, l->number);
    stream_free(l);
}

static int64_t sooner(int64_t next_us, int64_t at_us) { return at_us && at_us < next_us ? at_us : next_us; }

#define ROUNDS_MOST 16 /* bounds the loop: a stream to this process is answered at once, and other threads may keep sending */

static void serve_all(struct gossip *g, bool of_sequencer) {
    struct peer_streams *all = streams_of(g);
    for (struct peer_stream *l = first_stream(all), *next; l; l = next) {
        next = l->next;
        if ((l->port == STREAM_SEQUENCER) != of_sequencer) continue;
        if (serve(g, l))
            all->next_us = sooner(sooner(sooner(all->next_us, l->resend_us), l->confirm_us), l->sent_us + KEEPALIVE_MS * MS);
        else
            end(all, l);
    }
}

int64_t streams_tick(struct gossip *g) {
    struct peer_streams *all = streams_of(g);
    bridge_tick(g);
    if (all->holds_batches) release_all(g);
    if (g->now.mono_us >= all->next_us) atomic_store(&all->waiting, true);
    for (int round = 0; atomic_load(&all->waiting); round++) {
        if (round == ROUNDS_MOST) return g->now.mono_us;
        atomic_store(&all->waiting, false);
        announcements_send(g);
        all->next_us = INT64_MAX;
        serve_all(g, true);
        serve_all(g, false);
    }
    return all->holds_batches ? min_i64(all->next_us, g->now.mono_us + HELD_MS * MS) : all->next_us;
}

uint64_t streams_bytes(struct gossip *g) {
    struct peer_streams *all = streams_of(g);
    uint64_t bytes = 0;
    pthread_mutex_lock(&all->lock);
    for (const struct peer_stream *l = all->first; l; l = l->next)
        bytes += (l->out.len ? l->out.cap : 0) + l->in.len + l->staged.len + l->causal.held_bytes;
    pthread_mutex_unlock(&all->lock);
    return bytes;
}

void streams_init(struct gossip *g) {
    struct peer_streams *all = streams_of(g);
    lock_init(&all->lock, LOCK_STREAMS);
    all->own_node = g->config.self.node;
    all->numbers = (g->config.self.incarnation >> 2) + 1; /* no other process of this node uses these numbers */
    all->next_us = INT64_MAX;
}

void streams_free(struct gossip *g) {
    struct peer_streams *all = streams_of(g);
    for (struct peer_stream *l; (l = all->first); stream_free(l)) all->first = l->next;
    buf_fini(&all->segment);
    for (enum announcement_topic topic = 0; topic < TOPICS; topic++) buf_fini(&all->announcements[topic]);
    pthread_mutex_destroy(&all->lock);
}
