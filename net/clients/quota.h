/* The total memory of a node's clients, which maxmemory-clients limits. Connections count their buffers here (net/frontend/server/server.h),
 * commands a long reply while they make it (net/engine/reply_limit.h), and publishers their messages. Starts as {0}. Any thread. */
#ifndef ANNEAL_NET_CLIENTS_QUOTA_H
#define ANNEAL_NET_CLIENTS_QUOTA_H

#include "core/lanes.h"

/* Clients may exceed the limit by this much until the largest are disconnected. Otherwise one large client would shut out all others. */
#define QUOTA_OVERDRAFT_BYTES (2U << 20)
#define QUOTA_REFUSAL "ERR the reply would exceed maxmemory-clients"

struct quota {
    LINE_GAP(before);
    atomic_size_t bytes;
    atomic_uint shortages; /* counts replies that were refused only because of other clients */
    LINE_GAP(behind);
};

#endif
