/* The format level in a cluster of groups: what a node's group gossip and mesh gossip exchange (mesh.c). */
#ifndef ANNEAL_GOSSIP_MEMBERS_LEVELS_H
#define ANNEAL_GOSSIP_MEMBERS_LEVELS_H

#include "gossip/members/state.h"

struct level_outlook {
    unsigned level;
    bool founded;       /* set by a group: see struct levels */
    bool may_upgrade;   /* set by the mesh: all its members are up, and know the highest level */
    enum origin origin; /* UNKNOWN: this group, or any in the mesh, may have to go back to an older release. WAITING: not known yet */
};

/* Hold the gossip's lock. */
struct level_outlook levels_look(const struct gossip *g);
void levels_teach_group(struct gossip *g, const struct level_outlook *mesh);
void levels_teach_mesh(struct gossip *g, const struct level_outlook *group);

/* As gossip_upgrade, but the group goes beyond level 2 only if all members of the mesh can. The other groups then follow. Hold no lock. */
enum status gossip_upgrade_groups(struct gossip *group, struct gossip *mesh, struct buf *why) MUST_CHECK;

#endif
