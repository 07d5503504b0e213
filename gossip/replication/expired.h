/* Finds out when expired keys may be removed: once no member can have prolonged them (lattice/cache/held.h).
 *
 * It works in rounds. A round begins when a shard holds expired keys, and notes the time and what these shards have applied. It ends
 * when every member has sent a digest of which three things are true:
 *
 *   1. The member had applied all that was noted. So it knew the expiries that count here.
 *   2. The member's own time had reached the noted time. So it saw these keys as expired, unless it knew of a later expiry.
 *   3. This node has all that the member had (tokens.c). So a later expiry is here, too, and has released its key.
 *
 * Digests come at every heartbeat, so a round takes about a second, and costs no message. */
#ifndef ANNEAL_GOSSIP_EXPIRED_H
#define ANNEAL_GOSSIP_EXPIRED_H

#include <stdatomic.h>

#include "gossip/gossip.h"

/* Part of struct gossip. Starts as {0}. */
struct expired {
    struct noted_shard {
        uint32_t shard;
        struct vclock applied;
    } * shards;
    uint32_t shard_count; /* 0: no round runs */
    int64_t began_ms;     /* the cluster's time, */
    int64_t began_us;     /* and the monotonic clock */
    int64_t asked_us;     /* when slow members were last asked for a digest */
    struct vclock points; /* for each member: the point of its digest with 1 and 2 */
    int64_t behind_us;    /* when this node last heard no majority, or was pulling */
    int64_t next_us;
    _Atomic enum expired_wait wait;
};

void expired_tick(struct gossip *g);
void expired_look_at_members(struct gossip *g); /* call it when members were restored, before expired keys are removed */
void expired_forget(struct gossip *g);          /* ends the round without a result, and frees it */

#endif
