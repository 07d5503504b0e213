/* Long requests and replies travel in **pieces**, so that those of other clients pass between them.
 *
 * Only the bytes leave the order of the stream. The item that makes them count keeps its place: REPLY with REPLY_IN_PIECES, or LONG_REQUEST
 * (protocol.h). Pieces fill no more than the stream's window, which is all that a short message waits for. */
#ifndef ANNEAL_NET_ROUTING_FORWARDING_PIECES_H
#define ANNEAL_NET_ROUTING_FORWARDING_PIECES_H

#include "core/fifo.h"
#include "core/pack.h"
#include "gossip/services/streams.h"

#define LONG_REPLY_BYTES (256U << 10)
#define LONG_REQUEST_BYTES (1U << 20)

struct piece {
    uint64_t session, number; /* of the request */
    size_t total, offset;
    struct bytes bytes;
};
/* Packs the piece of `whole` that begins at *offset, and advances that. */
void piece_pack(struct buf *out, uint64_t session, uint64_t number, struct bytes whole, size_t *offset);
struct piece piece_unpack(struct unpacker *u);

/* `end`: stream_progress.queued after the last piece. */
bool pieces_may_send(struct stream_progress stream, uint64_t end);
size_t pieces_in_flight(struct stream_progress stream, uint64_t end); /* an upper bound */

/* A remote session's reply that is being sent. Starts as {0}. */
struct long_reply {
    struct fifo_link turn; /* its item is the owner of this struct */
    uint64_t session, number;
    struct buf bytes;
    size_t sent;
};
/* The long replies of one stream, which take turns. Starts as {0}. */
struct long_replies {
    struct fifo turns;
    uint64_t end;
};
/* Sends pieces while the stream has room. Returns the owner of a reply that is complete, or NULL. */
void *long_replies_send(struct long_replies *all, struct gossip *g, uint64_t stream, bool hurries);
/* The bytes that count in the stream's flow control. The longest reply does not, or it would hold up all other clients. */
size_t long_replies_backlog(const struct long_replies *all, struct stream_progress stream);

#endif
