/* Every member must keep all revocations. So the smallest one that evicts limits how many the clients of this node may make. */
#ifndef ANNEAL_GOSSIP_SMALLEST_H
#define ANNEAL_GOSSIP_SMALLEST_H

struct gossip;
void smallest_limits_revocations(struct gossip *g); /* sets mem_total.revoked_bytes_max_of_peers */

#endif
