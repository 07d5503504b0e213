/* Peer streams and announcements: messages between nodes that are not about the shards. Both cost nothing while
 * unused.
 *
 * A **stream** (unrelated to the Redis type) connects two processes, or a process with itself, as TCP would. Its messages have any length,
 * and arrive once and in order, until the stream closes. It closes when an end closes it, when the connection to the peer is lost, or after
 * STREAM_SILENCE_MS without a frame. The sender does not know then which of the last messages have arrived.
 *
 * A **causal** stream connects two members of a group. It delivers a message only when the receiver has the writes that the sender had
 * applied before (causal.h). The end that has opened it waits STREAM_OPENER_WAIT_MS for these, and then closes it.
 *
 * An **announcement** goes to all members and to this node. It may be lost, and never arrives after a later one of its process and topic.
 *
 * Threads: any, with any locks held, unless a comment says otherwise. Callbacks run with the lock of gossip held. They may call the
 * functions here, except gossip_listen and gossip_on_announcement. */
#ifndef ANNEAL_GOSSIP_SERVICES_STREAMS_H
#define ANNEAL_GOSSIP_SERVICES_STREAMS_H

#include "gossip/gossip.h"

#define STREAM_SILENCE_MS 5000
#define STREAM_LISTENER_WAIT_MS 5000
#define STREAM_OPENER_WAIT_MS 30000

/* Selects the listener at the other end. The numbers are part of the wire format. */
enum stream_port {
    STREAM_RAFT,
    STREAM_SNAPSHOT,
    STREAM_DECIDER,
    STREAM_FORWARDED,
    STREAM_MAP,
    STREAM_MOVE,
    STREAM_GLOBAL_STATE,
    STREAM_RULE,
    STREAM_SCRIPT_KILL,
    STREAM_SEQUENCER, /* causal and strict. Its messages come before those that were sent later on STREAM_ORDERED, unless they must wait */
    STREAM_ORDERED,   /* causal */
    STREAM_PORTS
};
static inline bool stream_port_is_causal(enum stream_port port) { return port == STREAM_SEQUENCER || port == STREAM_ORDERED; }

/* The callbacks may still run for a stream that their user has just closed. */
struct stream_user {
    void (*message)(void *arg, uint64_t stream, uint64_t node, struct bytes message);
    void (*closed)(void *arg, uint64_t stream);
    void *arg;
    bool (*is_full)(void *arg); /* backpressure: while true, incoming bytes are refused and resent later. May be NULL */
    /* Replaces `message` if a listener has waited STREAM_LISTENER_WAIT_MS for the writes of a causal stream. May be NULL. */
    void (*late_message)(void *arg, uint64_t stream, uint64_t node, struct bytes message);
};

/* Accepts the streams that peers open to a port. NULL refuses them. No shard may be locked. */
void gossip_listen(struct gossip *g, enum stream_port port, const struct stream_user *user);
/* Closes all streams of a user, whose functions are not called any more. No shard may be locked. */
void gossip_streams_leave(struct gossip *g, const struct stream_user *user);
/* Returns the stream's number, which is never 0. `user` must stay until gossip_streams_leave. */
uint64_t gossip_stream_open(struct gossip *g, enum stream_port port, uint64_t node, const struct stream_user *user);
/* Copies the message. Nothing happens if the stream is closed. The caller bounds what it sends, by gossip_stream_backlog or by replies. */
void gossip_stream_send(struct gossip *g, uint64_t stream, struct bytes message);
size_t gossip_stream_backlog(struct gossip *g, uint64_t stream);  /* bytes that the other end has not confirmed */
bool gossip_stream_has_room(struct gossip *g, uint64_t stream);   /* a new message would leave within about a round trip */
int64_t gossip_stream_trip_us(struct gossip *g, uint64_t stream); /* the round trip, including queueing; 0: unknown */
struct stream_progress {
    uint64_t queued, confirmed, window; /* offsets in the outgoing stream, and the bytes that may be in flight */
    int64_t arriving_us;                /* when a part of an incomplete message last arrived; 0: never */
};
struct stream_progress gossip_stream_progress(struct gossip *g, uint64_t stream); /* {0}: the stream is closed */
/* Closes the stream. Queued messages are sent at most once more. */
void gossip_stream_close(struct gossip *g, uint64_t stream);

/* The numbers are part of the wire format. */
enum announcement_topic { TOPIC_VOTERS, TOPIC_GROUPS, TOPIC_MISSED_ENTRIES, TOPIC_SEQUENCER, TOPICS };
typedef void announcement_listener(void *arg, uint64_t node, struct bytes announcement);
/* Sets the receiver of a topic; NULL removes it. No shard may be locked. */
void gossip_on_announcement(struct gossip *g, enum announcement_topic topic, announcement_listener *listener, void *arg);
void gossip_announce(struct gossip *g, enum announcement_topic topic, struct bytes announcement); /* replaces an unsent one of the topic */

/* A receiver's copy of the last announcement of each node, decoded, in the order of node ids. Starts as {0}. Not thread-safe. */
struct announcements {
    struct announced {
        uint64_t node;
        int64_t at_us;
        void *content;
    } * at;
    size_t count;
};
struct announced *announcements_find(const struct announcements *all, uint64_t node); /* NULL: there is none */
void announcements_put(struct announcements *all, uint64_t node, int64_t at_us, const void *content, size_t bytes);
/* Drops the announcements from before `oldest_us`, unless `keeps` is given and wants their node. An empty table holds no memory. */
void announcements_expire(struct announcements *all, int64_t oldest_us, bool (*keeps)(const void *arg, uint64_t node), const void *arg);

/* Sends queued messages and announcements, or wakes the gossip thread for it. Cheap if there are none. Callbacks need not call it,
 * and other callers must hold no lock that a callback takes. */
void gossip_streams_flush(struct gossip *g);

/* Lets the voters' streams and announcements in a mesh also reach the members of its group that have no mesh yet. Their callbacks then run
 * with the lock of either gossip, and must not flush. Call it before any other function here. */
void gossip_bridge(struct gossip *mesh, struct gossip *group);
size_t gossip_bridged_nodes(struct gossip *g, uint64_t nodes[GOSSIP_LINKS]); /* counts the members without a mesh; `nodes` may be NULL */

#endif
