/* Reads the `request` of forwarding/protocol.h. */
#ifndef ANNEAL_NET_ROUTING_SERVING_NODE_REQUEST_H
#define ANNEAL_NET_ROUTING_SERVING_NODE_REQUEST_H

#include "net/routing/serving/downstream.h"
#include "net/routing/serving/runner.h"
#include "net/frontend/server/pipeline.h"

/* The client's state that a request carries. Most requests of a pipeline have the same. */
struct node_head {
    struct bytes packed; /* from `database` to `rules` */
    uint64_t request_tag, watches, noloop;
    unsigned database, flags;
    int64_t slower_us;
    struct bytes address, renames, user, rules;
};

struct node_request {
    struct remote_task task;
    size_t bytes; /* of its allocation; 0: it has none, and points into the message */
    uint64_t number;
    const struct node_head *head;
    bool is_logged, was_killed, is_late;
    bool has_same_head;    /* as the session's last request */
    struct bytes commands; /* those that have not begun */
    struct attached attached;
    struct pipeline *pipeline; /* has prefetched its key; may be NULL */
};

/* Consecutive requests of one session, whose keys are prefetched together. */
struct node_requests {
    size_t count;
    struct node_request at[PIPELINE_AHEAD];
    struct node_head heads[PIPELINE_AHEAD];
    struct pipeline pipeline;
};

/* Adds a request to `all`, also if it returns false for a malformed one. */
bool node_requests_add(struct node_requests *all, const struct session_items *from, bool is_logged, struct bytes request);
void node_requests_prefetch(struct node_requests *all, struct session *s);
struct node_request *node_request_copy(const struct node_request *r); /* one allocation, which takes over `attached` */

struct node_command {
    struct call call;
    bool has_dependencies; /* it comes from a leaf */
    struct bytes dependencies;
    struct bytes few[16], *many; /* the arguments */
};
/* Takes the first of a request's commands. False: it is malformed. The caller frees out->many in both cases. */
bool node_command_take(struct bytes *commands, struct node_command *out);

/* The scripts that a stream has brought since its last FORGET (protocol.h). Requests that wait for another thread keep a reference, so that
 * a later FORGET does not take their scripts. NULL is an empty set.
 *
 * Threads: any. */

struct forwarded_scripts;
void forwarded_scripts_add(struct forwarded_scripts **all, struct bytes text);
struct forwarded_scripts *forwarded_scripts_keep(struct forwarded_scripts *all);
void forwarded_scripts_drop(struct forwarded_scripts **all);

#endif
