/* Readiness, for /readyz and SENTINEL: whether clients should be sent to this node. Any thread, with no shard or gossip lock held. */
#ifndef ANNEAL_NET_CLIENTS_READY_H
#define ANNEAL_NET_CLIENTS_READY_H

#include "net/clients/host.h"

#define READY_SILENT_MS 10000 /* a thread that finishes no command for this long is stuck */

/* Returns the longest time since any thread called worker_tick, which each does about every 100 ms. */
int64_t ready_silent_ms(struct host *h);

struct readiness {
    const char *why_not; /* NULL: the node is ready */
    bool is_syncing;     /* the reason is the initial sync */
};
struct readiness ready_check(struct host *h);
static inline const char *ready_why_not(struct host *h) { return ready_check(h).why_not; }

/* Reads a limit on the lag, and keeps *max_ms if `text` is NULL. False: the text is not a number of milliseconds. */
bool ready_read_max_lag(const char *text, int64_t *max_ms);
struct lag_text {
    char text[96];
};
/* Returns NULL if the node lags by at most max_ms, and else the reason, which is in *room. */
const char *ready_why_lagging(struct host *h, int64_t max_ms, struct lag_text *room);

#endif
