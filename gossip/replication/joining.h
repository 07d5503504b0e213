/* The progress of a starting node's initial sync (joining.c). */
#ifndef ANNEAL_GOSSIP_REPLICATION_JOINING_H
#define ANNEAL_GOSSIP_REPLICATION_JOINING_H

#include <stdbool.h>
#include <stdint.h>

#define FIRST_COPY_TEXT_MAX 320

struct first_copy {
    const char *word;               /* what the node waits for: peers, writes, values; or done */
    uint64_t values_left;           /* values still to fetch, also after the sync; 0 on a node that evicts */
    int64_t stalled_ms;             /* time since the last progress */
    char text[FIRST_COPY_TEXT_MAX]; /* "12 of 64 shards copied, 3.5 MB received"; empty after the sync */
};

struct gossip;
struct first_copy gossip_first_copy(struct gossip *g); /* any thread; takes the lock of gossip */

/* The node has its disk's data, or has caught up with a peer once. An empty node that has run out of patience serves before that. */
bool gossip_has_synced(struct gossip *g);

#endif
