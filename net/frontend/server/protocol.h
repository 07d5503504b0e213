/* A protocol that clients speak. Each protocol has a folder, as net/frontend/resp, with one table of these functions. A listener names
 * it (listener.h). The functions are called in the thread of the client. */
#ifndef ANNEAL_NET_SERVER_PROTOCOL_H
#define ANNEAL_NET_SERVER_PROTOCOL_H

#include "core/bytes.h"

struct session;
struct protocol {
    void *(*open)(struct session *s); /* returns what the protocol keeps of a client; s outlives it */
    void (*close)(void *client);
    /* Runs the requests at the front of *query for one turn (request.h), moves *query past them, and appends the replies to out. Returns
     * false if the connection is to be closed once the replies are written. */
    bool (*data)(void *client, struct bytes *query, struct buf *out);
    /* For prefetching: the key of the request at the front of `query`, and whether it may write. Empty: unknown. May be NULL. */
    struct bytes (*first_key)(struct bytes query, bool *may_write);
    /* Appends a message that another thread sent (outbox.h). It comes between two replies. */
    void (*message)(void *client, struct bytes message, struct buf *out);
    const char *too_many; /* the reply to a client that is refused because of maxclients; may be NULL */
    size_t (*bytes)(const void *client); /* memory of a request that has arrived in part; may be NULL */
    /* For a protocol that converts replies: returns the buffer for those of a parked session, or NULL for the connection's. May be NULL. */
    struct buf *(*replies)(void *client);
    /* Returns when `data` must be called even without input. 0: once the session has yielded or waited, also if it is closing. INT64_MAX:
     * never. May be NULL. */
    int64_t (*due_us)(const void *client);
};

#endif
