/* The **flow** to a member of another region. Its messages are compressed, and wait here in a queue for each class
 * of traffic, where a short one can overtake a long one. A congestion window keeps the link's queue short (congestion.h).
 *
 * Messages of one class keep their order. */
#ifndef ANNEAL_GOSSIP_MEMBERS_FLOW_H
#define ANNEAL_GOSSIP_MEMBERS_FLOW_H

#include "gossip/members/state.h"

enum traffic {
    /* Sent at once, except that long STREAMS and REQUESTS are paced like bulk. */
    TRAFFIC_CONTROL,  /* short messages, such as heartbeats and receipts */
    TRAFFIC_STREAMS,  /* Raft, and forwarded commands */
    TRAFFIC_REQUESTS, /* pulls, requests for TRAFFIC_FILL, and messages that are too long for TRAFFIC_CONTROL */
    TRAFFIC_NEWS,     /* bundles */
    /* Bulk, which shares the rest of the link by weights. */
    TRAFFIC_WANTED,    /* values for which a client waits */
    TRAFFIC_ANSWERS,   /* answers to pulls */
    TRAFFIC_LONG_NEWS, /* bundles of deltas that are long even without their large values */
    TRAFFIC_FILL,      /* all other values */
    TRAFFIC_CLASSES
};

static inline bool member_has_flow(const struct member *m) { return !m->near && m->present; }

/* ------------------------------------------------------------------ flow_send.c */

/* Queues a message in the class of its kind. False: the caller must send it directly. */
bool flow_takes(struct gossip *g, struct member *m, struct parcel *parcel) MUST_CHECK;
void flow_send(struct gossip *g, struct member *m, enum traffic traffic, struct wire_writer *message);
uint64_t flow_queued(const struct member *m, enum traffic traffic); /* in bytes */
uint64_t flow_queued_in_all(const struct member *m);
/* Sequence numbers of a class's last queued and last sent message. */
uint64_t flow_last_queued(const struct member *m, enum traffic traffic);
uint64_t flow_last_sent(const struct member *m, enum traffic traffic);
/* When the message was sent; 0: not yet, or long ago. */
int64_t flow_sent_us(const struct member *m, enum traffic traffic, uint64_t message);
/* Sets whether the member's requests wait for this class to drain. MEMBER_HAS_ROOM fires while they do. */
void flow_owe(struct gossip *g, struct member *m, enum traffic traffic, bool owes);
/* True if the link has had no queue lately, and would take all that is queued and `bytes` more in a moment. Messages may still wait for a
 * busy node. */
bool flow_is_fast(const struct gossip *g, const struct member *m, size_t bytes);
/* True if the link may be the limit, so that even a small gain is worth compressing. */
bool flow_needs_compression(const struct gossip *g, const struct member *m);
/* True if `bytes` of bulk could go now without delaying bundles. flow_charge counts bulk that is sent as TRAFFIC_NEWS. */
bool flow_has_room(struct gossip *g, struct member *m, size_t bytes);
void flow_charge(struct gossip *g, struct member *m, size_t bytes);
int64_t flows_tick(struct gossip *g); /* returns when to call again */
void flow_free(struct member *m);

/* ---------------------------------------------------------------- flow_probes.c */

/* True if the answer to a request is not merely delayed: the member had nothing left to send `patience_us` after it was asked, or has
 * answered a request from after that time, or has fallen silent. */
bool flow_is_overdue(struct gossip *g, struct member *m, enum traffic answer, int64_t asked_us, int64_t patience_us);
/* True if no probe has come back within a round trip plus `patience_us`. A full link delays echoes, but they keep coming. */
bool flow_lacks_echo(const struct gossip *g, const struct member *m, int64_t patience_us);
bool flow_has_had_echo(const struct member *m); /* an echo has arrived on the current connection */
/* The least time between two messages that only repeat a state, such as digests. It is 0 unless the link's queue is long. Otherwise
 * requests that are repeated because answers are late would keep the link full. */
int64_t flow_backoff_us(const struct member *m);
/* True if this heartbeat sends the member no ping or table: one in a round trip is enough. Unlike the backoff, this also holds for a flow
 * that has never seen the link without a queue. */
bool flow_skips_beat(const struct gossip *g, const struct member *m);
/* True if the member is due a table for the change at `changed_us`. Every node sends one, so repeats back off exponentially. */
bool flow_repeats_table(const struct gossip *g, struct member *m, int64_t changed_us);
void flow_answered(struct member *m, enum traffic answer, int64_t asked_us);
int64_t flows_news_delay_us(const struct gossip *g); /* the longest time that bundles for this node wait at their relays */
message_reader probe_read, echo_read;

/* --------------------------------------------------------------- flow_receive.c */

message_reader chunk_read;
void flow_give_up(struct gossip *g, struct member *m); /* drops partly received messages */

#endif
