/* The parts of pub/sub (pubsub.h) that carry subscriptions and messages between a leaf and its member. */
#ifndef ANNEAL_NET_CLIENTS_PUBSUB_LEAVES_H
#define ANNEAL_NET_CLIENTS_PUBSUB_LEAVES_H

#include "net/clients/pubsub.h"

/* ---------------------------------------------------------------- on a leaf */

struct pubsub_observer {
    /* Called under the pub/sub lock when a name's subscriber count changes. Returning false disconnects the client that has just
     * subscribed. */
    bool (*counted)(void *arg, enum subject subject, struct bytes name, uint64_t count);
    void *arg;
};
void pubsub_observe(struct channels *c, struct pubsub_observer observer);
/* Sends a message to the subscribers of one name only. The member has matched the patterns. */
void pubsub_tell_topic(struct channels *c, enum subject subject, struct bytes name, const struct post *post);
/* These disconnect clients that may have missed a message, and return their number. The clients get no later message. */
uint64_t pubsub_disconnect(struct channels *c, enum subject subject, struct bytes name);
uint64_t pubsub_disconnect_all(struct channels *c, bool (*is_spared)(enum subject subject, struct bytes name));

/* -------------------------------------------------------------- on a member */

/* Subscribes in place of `count` clients, which PUBLISH and PUBSUB then count. 0 unsubscribes. */
void pubsub_subscribe_for(struct session *s, enum subject subject, struct bytes name, uint64_t count);

struct keyspace_event {
    int64_t classes; /* the event's class, and EVENT_TO_KEY or EVENT_TO_NAME */
    bool is_chosen;  /* this node's notify-keyspace-events selects the event */
    unsigned database;
    struct bytes key;
};
/* Any thread calls these functions, with the lock of pub/sub held. */
struct message_filter {
    bool (*wants)(void *arg, const struct keyspace_event *event);
    /* Decides whether to queue a message of `len` bytes, whose subscription has `waiting_bytes` in the outbox. After a refusal, or
     * a loss between nodes, the subscription gets one last message, truncated after the subscription's name. */
    bool (*admits)(void *arg, size_t len, size_t waiting_bytes);
    void *arg;
};
void pubsub_filter(struct session *s, struct message_filter filter);                       /* call it before the session subscribes */
void pubsub_taken(struct session *s, enum subject subject, struct bytes name, size_t len); /* an admitted message has left the outbox */
/* Like pubsub_tell, for a keyspace event. Subscribers without a filter get the event only if is_chosen. */
void pubsub_tell_event(struct channels *c, const struct post *post, const struct keyspace_event *event);

#endif
