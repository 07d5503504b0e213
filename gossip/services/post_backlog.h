/* Sends lost batches of PUBLISH messages again, or tells their receiver that they are lost. gossip/MESSAGES.md has the formats.
 *
 *     publisher's node (post_backlog.c)             subscriber's node (post_gaps.c)
 *     POSTS 7 --x
 *     POSTS 8 -------------------------------------> keeps it, and waits a moment for 7
 *             <------------------------------------- HEARD: I have 6, and lack 7
 *     REPOSTS 7 -----------------------------------> delivers 7 and 8
 *     POSTS 9 --x
 *     POSTS without a batch: my last one is 9 -----> asks for 9. This probe repeats at each heartbeat until the member confirms
 *
 * The **backlog** has the batches that some member has not confirmed. When it must drop one, it notes the batch's channels. A receiver
 * that asks too late gets these names, and disconnects their subscribers.
 *
 * A receiver asks only for batches that are younger than its oldest subscription. So a restarted node gets no old messages, and
 * disconnects nobody. Each POSTS has the sender's monotonic clock for this. Its delay makes a receiver ask for too much, never too little.
 *
 * All functions need the lock of gossip, except those of `struct lost_channels`. */
#ifndef ANNEAL_GOSSIP_SERVICES_POST_BACKLOG_H
#define ANNEAL_GOSSIP_SERVICES_POST_BACKLOG_H

#include "core/fifo.h"
#include "gossip/members/state.h"

#define POSTS_BYTES_MAX (UINT64_C(16) << 20)
#define LOST_CHANNELS_MAX 32U
#define LOST_NAME_BYTES_MAX 128U

struct post_batch {
    uint64_t number;
    int64_t sent_us;
    struct bytes items;  /* (kind channel text)* 0 */
    struct bytes losses; /* the channels of messages that did not fit into the sender's queue */
};

/* Copies of batches, in the order of their numbers. Several queues may share one `struct batch_memory`. */
struct kept_batch {
    struct fifo_link link;
    struct post_batch batch;
    uint8_t data[];
};
struct batch_memory {
    uint64_t bytes, counted;
};
void batches_add(struct gossip *g, struct fifo *queue, struct batch_memory *memory, const struct post_batch *batch);
void batches_pop(struct gossip *g, struct fifo *queue, struct batch_memory *memory);

/* The channels of lost messages, each with its last such batch. Too many or too long names become one LOSS_ANY. Starts as {0}. */
enum loss_kind { LOSS_CHANNEL = 1, LOSS_SHARD_CHANNEL, LOSS_ANY };
struct lost_channels {
    struct lost_channel {
        enum loss_kind kind;
        uint64_t batch;
        int64_t sent_us;
        size_t len;
        uint8_t name[LOST_NAME_BYTES_MAX];
    } at[LOST_CHANNELS_MAX];
    uint32_t count;
};
void lost_channels_note(struct lost_channels *all, enum loss_kind kind, struct bytes name, const struct post_batch *batch);
/* Packs the channels of the batches after `after` that were sent from `since_us` on: (kind name age-us)*. */
void lost_channels_pack(const struct lost_channels *all, uint64_t after, int64_t since_us, int64_t now_us, struct buf *out);

/* A step's `now` may be older than a message that the step handles. */
static inline int64_t posts_clock_us(const struct gossip *g) { return g->config.clock.now(g->config.clock.self).mono_us; }

/* ----------------------------------------------------------- post_backlog.c */

struct post_backlog {
    uint64_t origin; /* names the process that numbers the batches. Unlike the incarnation, it outlasts a resync */
    struct fifo batches;
    struct batch_memory memory;
    struct lost_channels lost;
    uint64_t heartbeat; /* of the last probes */
};
struct confirmed_posts { /* of a member */
    uint64_t incarnation, number;
    int64_t probed_us;
};

/* Keeps the batch, whose items begin at `items_at` in `w`, and appends the fields behind them. */
void post_backlog_add(struct gossip *g, struct wire_writer *w, size_t items_at, struct bytes losses);
void post_backlog_skip(struct gossip *g); /* messages were published without a batch, since this node knew no other */
void post_backlog_tick(struct gossip *g);
bool post_backlog_awaits(struct gossip *g, struct member *m); /* for a node that stops: the member may lack messages, and is asked */
message_reader heard_read;
node_listener post_backlog_clear; /* gives all batches up. After a resync, their marks would name writes that are gone */

/* -------------------------------------------------------------- post_gaps.c */

struct heard_batches { /* of a member */
    uint64_t origin;
    uint64_t number;    /* the batches up to it are delivered or given up */
    uint64_t delivered; /* the last one that was delivered */
    uint64_t last;      /* the last one that is known to exist */
    struct fifo early;  /* batches behind a gap */
    uint64_t early_run; /* the first of the early batches that have no gap behind them */
    uint64_t unconfirmed_bytes;
    int64_t offset_us; /* this node's clock less the member's, plus a message's delay */
    int64_t stalled_us, ask_us;
};

message_reader posts_read, reposts_read;
int64_t post_gaps_tick(struct gossip *g); /* returns when to call again */
member_listener post_gaps_give_up;        /* the batches that this node is known to lack are lost */

#endif
