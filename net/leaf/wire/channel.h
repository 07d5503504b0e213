/* One end of the connection between a leaf and its member: it turns frames (frames.h) into bytes and back. Bulk frames wait here, and not
 * in sockets or routers, where urgent ones could not overtake them. Sans-I/O.
 *
 * Threads: the owner guards a channel. A reader belongs to the thread that reads the connection. */
#ifndef ANNEAL_NET_LEAF_WIRE_CHANNEL_H
#define ANNEAL_NET_LEAF_WIRE_CHANNEL_H

#include "core/fifo.h"
#include "gossip/members/congestion.h"
#include "net/leaf/wire/frames.h"

#define CHANNEL_PIECE_BYTES 4096U
#define CHANNEL_WINDOW_MAX (8U << 20)
#define CHANNEL_QUEUES (LEAF_SERVICES + 1) /* the last one is LANE_LARGE */

struct channel {
    struct buf urgent;                /* urgent frames in wire format */
    struct fifo bulk[CHANNEL_QUEUES]; /* queued bulk frames */
    size_t bulk_bytes;                /* memory of the bulk frames */
    size_t large_bytes;               /* the part of bulk_bytes in LANE_LARGE */
    size_t turn_bytes;                /* sent in this turn */
    unsigned turn;                    /* the queue that has sent the last piece */
    bool is_held;                     /* the other end wants no bulk pieces now */
    struct congestion congestion;
    struct buf probes; /* unconfirmed probes */
    uint64_t probed;   /* congestion.sent at the last probe */
};

void channel_init(struct channel *c);
void channel_clear(struct channel *c); /* drops and frees all queued frames */
void channel_send(struct channel *c, enum leaf_service service, enum leaf_lane lane, struct bytes frame);
void channel_write(struct channel *c, int64_t now_us, struct buf *out); /* appends the bytes that the window allows */
static inline size_t channel_bytes(const struct channel *c) { return c->urgent.len + c->bulk_bytes; }
/* These send a LINK_CONFIRM, and parse one whose kind is already read. */
void channel_confirm(struct channel *c, uint64_t probes, int64_t now_us);
void channel_confirmed(struct channel *c, struct unpacker *frame, struct now now);

/* Starts as {0}. */
struct channel_reader {
    struct buf parts[LEAF_LANES][LEAF_SERVICES]; /* incomplete frames, by lane */
    struct buf whole;
    size_t bytes;    /* total size of `parts`, which the owner limits */
    uint64_t probes; /* for channel_confirm */
    bool is_bad;
};

struct frame {
    enum leaf_service service;
    struct unpacker body;
};

/* Moves *input past whole pieces until a frame is complete. The frame is valid until the next call. */
bool channel_read(struct channel_reader *r, struct bytes *input, struct frame *out);
void channel_reader_fini(struct channel_reader *r);

#endif
