/* ANNEAL UPGRADE on a node in a group (levels.c). */
#ifndef ANNEAL_GOSSIP_MEMBERS_UPGRADE_H
#define ANNEAL_GOSSIP_MEMBERS_UPGRADE_H

#include "gossip/gossip.h"

/* As gossip_upgrade, but the group goes beyond level 2 only if all members of the mesh can. The other groups then follow. Hold no lock. */
enum status gossip_upgrade_groups(struct gossip *group, struct gossip *mesh, struct buf *why) MUST_CHECK;

#endif
