/* Chooses the IP address for a link to a peer, and again while the link has no connection. nng gets only that address: it would try just
 * the first one of a name, and drop a slow lookup each time that gossip redials. The caller locks. */
#ifndef ANNEAL_NET_DIAL_TARGET_POSIX_H
#define ANNEAL_NET_DIAL_TARGET_POSIX_H

#include "net/dial/dialler_posix.h"

#define TARGET_HOST_BYTES_MAX 255

/* Starts as {0}. */
struct target {
    char host[TARGET_HOST_BYTES_MAX + 1];
    uint16_t port;
    char ip[INET6_ADDRSTRLEN]; /* "": no address yet */
    bool is_name;
    bool is_stale;            /* `ip` is from an earlier lookup, and another node may have it by now */
    bool was_connected;       /* at the last step */
    struct dialler *dialler;  /* NULL: no search runs */
    int64_t due_us, pause_us; /* when the next search starts; the pause before it */
};

/* A running search for the same host and port goes on, so that frequent redials still get to the last address. */
void target_set(struct target *t, const char *host, uint16_t port);
void target_end_search(struct target *t);
/* Returns true if `ip` has changed. Lowers *sleep_us to the time until the next step. Step it also when the connection is lost. */
bool target_step(struct target *t, bool is_connected, int64_t *sleep_us);

#endif
