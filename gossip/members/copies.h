/* Keeps copies from acting as their originals (copies.c). Hold the lock of gossip. */
#ifndef ANNEAL_GOSSIP_MEMBERS_COPIES_H
#define ANNEAL_GOSSIP_MEMBERS_COPIES_H

#include "gossip/members/sender_info.h"

struct copies {
    int64_t original_us; /* when this node, which is restored and has not served yet, last met the original cluster; 0: not lately */
    int64_t noted_us;
    bool is_reverted; /* this process was reverted, and has not caught up since */
};

bool copies_admit(struct gossip *g, struct replica_id sender, const struct sender_info *info);
bool copies_may_dial(struct gossip *g, struct bytes table); /* false: the members of this table from the disk are those of the original */
void copies_reverted(struct gossip *g);                     /* call it when a peer has seen more of this process than it has done */
void copies_caught_up(struct gossip *g);
void copies_tick(struct gossip *g);
enum unfit copies_unfit(const struct gossip *g);

#endif
