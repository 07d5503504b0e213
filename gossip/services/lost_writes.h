/* Tells whether writes that this node lacks can still arrive, and whether its own data could still be lost with it. */
#ifndef ANNEAL_GOSSIP_SERVICES_LOST_WRITES_H
#define ANNEAL_GOSSIP_SERVICES_LOST_WRITES_H

#include "lattice/values/dot.h"

struct gossip;

/* True if the process has ended or was given up, and no member has more of its writes. The result is cached from the last check, so the
 * first call returns false. Any thread, with any locks held. */
bool gossip_has_all_of(struct gossip *g, struct replica_id process);
/* How long the process had been silent at that check. Call it after gossip_has_all_of. */
int64_t gossip_silence_us(struct gossip *g, struct replica_id process);

/* Hold no lock for the functions below. */
void gossip_check_ended(struct gossip *g); /* runs the check now, instead of at the next tick */

struct gossip_reach {
    unsigned reached, members; /* both count this node */
};
struct gossip_reach gossip_reach(struct gossip *g);

/* `applied` has a vector for each shard. A node in a majority does not wait for members that are down. */
void gossip_copy_applied(struct gossip *g, struct vclock *applied);
bool gossip_members_have(struct gossip *g, const struct vclock *applied);

/* For gossip.c. */
void lost_writes_init(struct gossip *g);
void lost_writes_free(struct gossip *g);
void lost_writes_tick(struct gossip *g);

#endif
