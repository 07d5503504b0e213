/* The numbers that a node tells of itself to those who look at the page of another node (gossip_look). The beacon of
 * net/clients/sentinel.h follows them, and a later version may add more behind that. */
#ifndef ANNEAL_NET_HTTP_REPORT_H
#define ANNEAL_NET_HTTP_REPORT_H

#include <stddef.h>
#include <stdint.h>

#include "gossip/gossip.h"

#define REPORT(X)                                                                  \
    X(http_port) /* of its own page; 0: it has none that others could reach */     \
    X(port)      /* for clients */                                                 \
    X(keys)                                                                        \
    X(memory)                                                                      \
    X(clients)                                                                     \
    X(commands) /* a second */                                                     \
    X(conflicts)
struct report {
#define X(name) uint64_t name;
    REPORT(X)
#undef X
    uint64_t leaves; /* travels behind the beacon */
};
_Static_assert(sizeof(struct report) <= GOSSIP_REPORT_MAX * sizeof(uint64_t), "a message has room for all");

struct host;
struct report report_of(struct host *h);
/* For node->report. The argument is the struct host. */
size_t report_write(void *host, uint64_t numbers[GOSSIP_REPORT_MAX]);
struct report report_read(const uint64_t *numbers, size_t count); /* what is missing is 0 */

#endif
