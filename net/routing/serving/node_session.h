/* The decoder (runner.h) for the clients of other nodes. Nodes trust each other, so a request brings its own user and rights. A session
 * runs one request at a time, and puts the reply into the `out` of its served_sessions at once. */
#ifndef ANNEAL_NET_ROUTING_SERVING_NODE_SESSION_H
#define ANNEAL_NET_ROUTING_SERVING_NODE_SESSION_H

#include "net/routing/serving/node_request.h"
#include "net/routing/serving/served_sessions.h"

/* In a group, a request that lists so many bytes of read keys invalidates all of its node's copies instead of listing more. */
#define TRACKED_READS_BYTES_MAX (8U << 20)

struct node_session {
    struct remote_session base; /* must be first */
    struct served_sessions *served;
    uint64_t number;
    struct remote_request *request; /* in base.client */
    struct node_request *parked;    /* may be NULL */
    struct users *users;            /* holds only the client's user */
    struct buf user, rules;         /* an empty name means full rights */
    uint64_t watches;               /* WATCH commands in force */
    uint64_t relayed;               /* session_routing.numbers when the current request began */
    /* served_sessions.c sets the rest. */
    uint64_t message; /* the one that brought the current batch */
    struct long_reply long_reply;
    struct buf long_request; /* the pieces that have come */
    bool has_left;           /* END has come */
};

struct node_session *node_session_new(struct served_sessions *served, uint64_t number);
void node_session_free(struct node_session *v);
void node_session_take(struct node_session *v, struct node_request *r); /* runs or copies it. The caller ends the turn */

/* For commands, whose shards may be locked. The last three ignore sessions of other kinds. */
struct downstream *remote_downstream(const struct session *s);
void remote_note_message(const struct session *s); /* its request publishes one */
void remote_script_is_busy(const struct session *s, bool is_function);
void remote_script_ends(const struct session *s, bool was_killed);

#endif
