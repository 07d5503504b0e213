/* Images of shards have ghosts in place of spilled values. So they are durable only when the SSD's files are. Any thread. */
#ifndef ANNEAL_NET_NODE_TIER_SYNC_H
#define ANNEAL_NET_NODE_TIER_SYNC_H

#include <stdint.h>

#include "core/status.h"

struct tier;
struct tier_sync {
    uint64_t rescues, bytes;
};
struct tier_sync tier_sync_begin(struct tier *t); /* before the images are written */
/* After they are written. ERR_BUSY: ask again. ERR_STALE: write them again. */
enum status tier_sync_poll(struct tier *t, struct tier_sync *sync) MUST_CHECK;

#endif
