/*   piece := head:1 text       head: the service, and the bits of `enum head`
 *
 * Services take turns with their bulk pieces. About every 4 kB a piece is a probe, which the other end confirms at once. The delays of
 * probes set the window (congestion.h). It starts large enough for a value of 100 kB, and doubles until the link has a queue. */
#include "net/leaf/wire/channel.h"

#include "core/mem.h"
#include "core/minmax.h"
#include "core/text.h"
#include "net/leaf/wire/link.h"

enum head { HEAD_SERVICE = 15, HEAD_LARGE = 16, HEAD_BULK = 32, HEAD_MORE = 64, HEAD_PROBE = 128 };

#define QUEUE_US 10000
#define WINDOW_FIRST (128U << 10)
#define WINDOW_LEAST (UINT64_C(2) * CHANNEL_PIECE_BYTES)
#define KEPT_BYTES 1024U
_Static_assert(CHANNEL_PIECE_BYTES <= CONGESTION_PIECE_BYTES, "a full window contains a probe");

struct waiting {
    struct fifo_link link;
    size_t len, sent;
    unsigned head;
    uint8_t data[];
};

struct probe {
    struct congestion_mark mark;
    int64_t sent_us;
};

void channel_init(struct channel *c) {
    *c = (struct channel){
        .congestion = {.target_us = QUEUE_US, .window = WINDOW_FIRST, .window_least = WINDOW_LEAST, .doubles_to = UINT64_MAX}};
}

static void drop_first(struct channel *c, struct fifo *queue) {
    struct waiting *w = fifo_pop(queue);
    c->bulk_bytes -= sizeof *w + w->len;
    if (w->head & HEAD_LARGE) c->large_bytes -= sizeof *w + w->len;
    mem_free(w);
}

void channel_clear(struct channel *c) {
    for (size_t i = 0; i < CHANNEL_QUEUES; i++)
        while (c->bulk[i].first) drop_first(c, &c->bulk[i]);
    buf_fini(&c->urgent);
    buf_fini(&c->probes);
    channel_init(c);
}

/* ----------------------------------------------------------------- sending */

/* Returns how many bytes of `rest` the piece has. */
static size_t put_piece(struct buf *out, unsigned head, struct bytes rest) {
    size_t len = min_u64(rest.len, CHANNEL_PIECE_BYTES);
    buf_put_byte(out, (uint8_t)(head | (len < rest.len ? HEAD_MORE : 0)));
    pack_text(out, bytes_of(rest.data, len));
    return len;
}

void channel_send(struct channel *c, enum leaf_service service, enum leaf_lane lane, struct bytes frame) {
    if (lane == LANE_URGENT) {
        for (size_t len; (len = put_piece(&c->urgent, service, frame)) < frame.len;) frame = text_from(frame, len);
        return;
    }
    struct waiting *w = mem_alloc(sizeof *w + frame.len);
    bool is_large = lane == LANE_LARGE;
    *w = (struct waiting){.len = frame.len, .head = (unsigned)service | HEAD_BULK | (is_large ? HEAD_LARGE : 0U)};
    if (frame.len) memcpy(w->data, frame.data, frame.len);
    fifo_add(&c->bulk[is_large ? LEAF_SERVICES : service], &w->link, w);
    if (is_large) c->large_bytes += sizeof *w + frame.len;
    c->bulk_bytes += sizeof *w + frame.len;
}

static void write_bulk_piece(struct channel *c, int64_t now_us, struct buf *out) {
    for (; c->turn_bytes >= CHANNEL_PIECE_BYTES || !c->bulk[c->turn].first; c->turn_bytes = 0) c->turn = (c->turn + 1) % CHANNEL_QUEUES;
    struct waiting *w = c->bulk[c->turn].first->item;
    size_t head_at = out->len;
    w->sent += put_piece(out, w->head, bytes_of(w->data + w->sent, w->len - w->sent));
    c->turn_bytes += out->len - head_at;
    if (w->sent == w->len) drop_first(c, &c->bulk[c->turn]);
    c->congestion.sent += out->len - head_at;
    if (c->congestion.sent - c->probed < CHANNEL_PIECE_BYTES) return;
    c->probed = c->congestion.sent;
    out->data[head_at] |= HEAD_PROBE;
    buf_put(&c->probes, &(struct probe){congestion_mark(&c->congestion), now_us}, sizeof(struct probe));
}

void channel_write(struct channel *c, int64_t now_us, struct buf *out) {
    buf_put_bytes(out, buf_bytes(&c->urgent));
    buf_empty(&c->urgent, KEPT_BYTES);
    uint64_t window = min_u64(congestion_window(&c->congestion), CHANNEL_WINDOW_MAX);
    while (c->bulk_bytes && !c->is_held && congestion_in_flight(&c->congestion) < window) write_bulk_piece(c, now_us, out);
}

/* -------------------------------------------------------------- the window */

void channel_confirm(struct channel *c, uint64_t probes, int64_t now_us) {
    if (probes) link_send(c, LINK_CONFIRM, (uint64_t[]){probes, (uint64_t)now_us & LINK_NUMBER_MAX}, 2);
}

void channel_confirmed(struct channel *c, struct unpacker *frame, struct now now) {
    struct probe last;
    size_t count = unpack_at_most(frame, c->probes.len / sizeof last);
    int64_t arrived_us = link_number(frame);
    if (frame->bad || !count) return;
    memcpy(&last, c->probes.data + (count - 1) * sizeof last, sizeof last);
    buf_drop_front(&c->probes, count * sizeof last);
    if (!c->probes.len) buf_empty(&c->probes, KEPT_BYTES);
    struct delays delays = {max_i64(now.mono_us - last.sent_us, 1), arrived_us - last.sent_us};
    congestion_confirm(&c->congestion, last.mark, delays, now);
}

/* ----------------------------------------------------------------- reading */

static bool take_piece(struct channel_reader *r, struct bytes *input, unsigned *head, struct bytes *piece) {
    if (r->is_bad || input->len < 2) return false;
    struct unpacker u = {.rest = text_from(*input, 1)};
    uint64_t len = unpack_number(&u);
    *head = input->data[0];
    r->is_bad = (*head & HEAD_SERVICE) >= LEAF_SERVICES || len > CHANNEL_PIECE_BYTES || (u.bad && input->len > 2);
    r->is_bad |= *head & HEAD_LARGE && !(*head & HEAD_BULK);
    if (r->is_bad || u.bad || len > u.rest.len) return false;
    *piece = bytes_of(u.rest.data, len);
    *input = text_from(u.rest, len);
    return true;
}

bool channel_read(struct channel_reader *r, struct bytes *input, struct frame *out) {
    struct bytes piece;
    buf_fini(&r->whole);
    for (unsigned head; take_piece(r, input, &head, &piece);) {
        struct buf *part = &r->parts[head & HEAD_LARGE ? LANE_LARGE : head & HEAD_BULK ? LANE_BULK : LANE_URGENT][head & HEAD_SERVICE];
        if (head & HEAD_PROBE) r->probes++;
        if (part->len || head & HEAD_MORE) {
            buf_put_bytes(part, piece);
            r->bytes += piece.len;
            if (head & HEAD_MORE) continue;
            r->bytes -= part->len;
            r->whole = *part;
            *part = (struct buf){0};
            piece = buf_bytes(&r->whole);
        }
        *out = (struct frame){head & HEAD_SERVICE, {.rest = piece}};
        return true;
    }
    return false;
}

void channel_reader_fini(struct channel_reader *r) {
    for (size_t lane = 0; lane < LEAF_LANES; lane++)
        for (size_t i = 0; i < LEAF_SERVICES; i++) buf_fini(&r->parts[lane][i]);
    buf_fini(&r->whole);
    *r = (struct channel_reader){0};
}
