/* Whether members keep their data on a disk (places.c). */
#ifndef ANNEAL_GOSSIP_MEMBERS_DISKS_H
#define ANNEAL_GOSSIP_MEMBERS_DISKS_H

#include <stdbool.h>

struct gossip;
/* False if all present peers have said that they have no disk. Takes the lock of gossip. */
bool gossip_peer_may_have_disk(struct gossip *g);

#endif
