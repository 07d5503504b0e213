/* The state of streams and announcements (gossip/services/streams.h), for the files of gossip. */
#ifndef ANNEAL_GOSSIP_SERVICES_STREAMS_STATE_H
#define ANNEAL_GOSSIP_SERVICES_STREAMS_STATE_H

#include "gossip/services/streams.h"
#include "gossip/members/state.h"

/* See bridge.c. The mesh sets `group`, and the group's gossip the other fields. */
struct bridge {
    struct gossip *group, *mesh;
    uint64_t nodes[GOSSIP_LINKS]; /* the members without a group */
    size_t count;
};

struct peer_streams {
    atomic_bool waiting; /* something may have to be sent */
    pthread_mutex_t lock;
    struct peer_stream *first;
    _Atomic uint64_t numbers; /* counts the streams, from a random start */
    struct bridge bridge;
    struct buf announcements[TOPICS]; /* not sent yet */
    /* The lock of gossip guards the fields below. */
    uint64_t own_node, announcements_sent;
    int64_t next_us;
    bool holds_batches; /* a causal stream may wait for writes */
    struct buf segment;
    const struct stream_user *listeners[STREAM_PORTS];
    struct announcement_user {
        announcement_listener *listener;
        void *arg;
    } announcement_users[TOPICS];
};

void streams_init(struct gossip *g);
int64_t streams_tick(struct gossip *g);   /* sends what waits or is due; returns when to call again */
uint64_t streams_bytes(struct gossip *g); /* the bytes buffered by all streams */
message_reader streams_read;
void streams_free(struct gossip *g);

void announcements_send(struct gossip *g);
message_reader announcement_read;

void bridge_tick(struct gossip *g);
bool bridge_serves(const struct member *m);
/* These return the group's gossip if `g` is a mesh, and voters use the topic or port or the port is causal. Else NULL. */
struct gossip *bridge_for_topic(struct gossip *g, enum announcement_topic topic);
struct gossip *bridge_for_port(struct gossip *g, enum stream_port port);
struct gossip *bridge_choose(struct gossip *g, enum stream_port port, uint64_t node); /* the gossip that carries a new stream */

#endif
