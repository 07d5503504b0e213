#include "net/routing/forwarding/pieces.h"

#include "core/minmax.h"
#include "net/routing/forwarding/protocol.h"

#define PIECE_BYTES (64U << 10)
_Static_assert(offsetof(struct long_reply, turn) == 0, "links are cast to their replies");

void piece_pack(struct buf *out, uint64_t session, uint64_t number, struct bytes whole, size_t *offset) {
    size_t len = min_u64(whole.len - *offset, PIECE_BYTES);
    pack_number(out, session);
    pack_number(out, number);
    pack_number(out, whole.len);
    pack_number(out, *offset);
    pack_text(out, bytes_of(whole.data + *offset, len));
    *offset += len;
}

struct piece piece_unpack(struct unpacker *u) {
    struct piece p = {.session = unpack_number(u)};
    p.number = unpack_number(u);
    p.total = unpack_at_most(u, UINT32_MAX);
    p.offset = unpack_at_most(u, p.total);
    p.bytes = unpack_text(u);
    if (!p.bytes.len || p.bytes.len > p.total - p.offset) unpack_fail(u);
    return p;
}

/* If other messages keep the window full, a piece still leaves whenever the last one has arrived. */
bool pieces_may_send(struct stream_progress stream, uint64_t end) {
    return stream.window && (stream.queued - stream.confirmed < stream.window + PIECE_BYTES || stream.confirmed >= end);
}

size_t pieces_in_flight(struct stream_progress stream, uint64_t end) {
    return min_u64(sub_or_zero(min_u64(end, stream.queued), stream.confirmed), stream.window + 2 * (size_t)PIECE_BYTES);
}

void *long_replies_send(struct long_replies *all, struct gossip *g, uint64_t stream, bool hurries) {
    struct buf item = {0};
    void *complete = NULL;
    while (!complete && all->turns.first && (hurries || pieces_may_send(gossip_stream_progress(g, stream), all->end))) {
        struct long_reply *r = (struct long_reply *)all->turns.first;
        void *owner = fifo_remove(&all->turns, &r->turn);
        item.len = 0;
        pack_number(&item, ITEM_REPLY_PIECE);
        piece_pack(&item, r->session, r->number, buf_bytes(&r->bytes), &r->sent);
        gossip_stream_send(g, stream, buf_bytes(&item));
        all->end = gossip_stream_progress(g, stream).queued;
        if (r->sent < r->bytes.len)
            fifo_add(&all->turns, &r->turn, owner);
        else
            complete = owner;
    }
    buf_fini(&item);
    return complete;
}

size_t long_replies_backlog(const struct long_replies *all, struct stream_progress stream) {
    size_t sum = stream.queued - stream.confirmed, longest = 0;
    for (const struct fifo_link *link = all->turns.first; link; link = link->behind) {
        size_t len = ((const struct long_reply *)link)->bytes.len;
        sum += len;
        longest = max_u64(longest, len);
    }
    return longest > stream.window ? sum - longest - pieces_in_flight(stream, all->end) : sum;
}
