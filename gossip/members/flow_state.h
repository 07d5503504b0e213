/* The state of a flow (flow.h). gossip/MESSAGES.md has the fields of its messages.
 *
 *   message ── cut ── block ── compressed ── cut ── chunk ... chunk */
#ifndef ANNEAL_GOSSIP_MEMBERS_FLOW_STATE_H
#define ANNEAL_GOSSIP_MEMBERS_FLOW_STATE_H

#include "core/fifo.h"
#include "gossip/members/congestion.h"
#include "gossip/members/flow.h"

#define BLOCK_BYTES (256U << 10)
#define SENT_TIMES 16U
#define FULL_KEPT_MS 60000

enum { CHUNK_COMPRESSED = 1, CHUNK_ENDS_BLOCK = 2, CHUNK_ENDS_MESSAGE = 4, CHUNK_FLAGS = 7 };

struct flow_message {
    struct fifo_link link;
    struct parcel *parcel;
    int64_t queued_us;
};

struct flow_queue {
    struct fifo messages;
    uint64_t bytes;
    uint64_t last_queued, last_sent;
    int64_t sent_us[SENT_TIMES]; /* send times of the last messages, by sequence number */
    uint64_t served;             /* bytes, divided by the weight of the class. The class with the least goes next */
    size_t at;                   /* the first message is split into blocks up to here */
    uint64_t chunks;             /* chunks sent of the first message */
    struct buf block;            /* the block being sent; empty: not built yet */
    size_t block_len;            /* the block's uncompressed length */
    size_t block_sent;
    bool owes;
};
static inline const struct flow_message *flow_first(const struct flow_queue *q) { return fifo_first(&q->messages); }

struct flow_inbox {
    uint64_t number, chunks;
    struct buf block, message;
};

struct flow {
    uint64_t id; /* tells echoes of earlier connections apart */
    struct flow_queue queues[TRAFFIC_CLASSES];
    struct congestion bulk, news;
    uint64_t served;     /* flow_queue.served of the class that sent last */
    bool waits_for_turn; /* bulk is ready, and waits only for the region's window */
    uint64_t turn;       /* flow_queue.served of the waiting bulk */
    int64_t paced_us;    /* pacing: when the bulk sent so far will have left */
    int64_t round_trip_us;
    int64_t cpu_us;               /* the part of round_trip_us that probe and echo waited in busy nodes */
    int64_t queue_since_us;       /* since when all echoes show a queue on the link; 0: the last one did not */
    int64_t full_us;              /* when the link last had a lasting queue; 0: never */
    int64_t least_trip_us;        /* creeps up, in case the route has become longer */
    int64_t probed_us, echoed_us; /* send times of the last probe, and of the last echoed probe */
    int64_t awaits_echo_us;       /* since when a probe is unanswered; 0: none is */
    uint64_t probed_news;         /* news.sent at the last probe */
    int64_t hears_us;             /* when the member last said that this node reaches it */
    bool wants_probe;
    int64_t answered_us[TRAFFIC_CLASSES]; /* requests up to this time will get no further answer */
    int64_t news_delay_us, news_delay_until_us;
    int64_t table_us; /* when flow_repeats_table was last true */
    struct compress_budget compression;
    struct flow_inbox inboxes[TRAFFIC_CLASSES];
};

static inline bool flow_was_full(const struct gossip *g, const struct flow *f, int64_t within_ms) {
    return f->full_us && g->now.mono_us - f->full_us < within_ms * MS;
}

struct flow *flow_of(struct gossip *g, struct member *m);
int64_t flow_time_us(const struct flow *f, const struct congestion *c, uint64_t bytes); /* the time to send `bytes` on the link */
void probe_write(struct gossip *g, struct member *m, struct wire_writer *w);
void probe_send(struct gossip *g, struct member *m);
int64_t probes_tick(struct gossip *g, struct member *m); /* returns when to call again */

#endif
