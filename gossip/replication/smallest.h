/* Every member must keep all revocations. So the smallest one that evicts limits how many the clients of this node may make. */
#ifndef ANNEAL_GOSSIP_SMALLEST_H
#define ANNEAL_GOSSIP_SMALLEST_H

#include <stdint.h>

struct gossip;
struct member;
void smallest_limits_revocations(struct gossip *g); /* sets mem_total.revoked_bytes_max_of_peers */
uint64_t member_memory(const struct member *m);     /* the member's maxmemory, without its SSD; UINT64_MAX: no limit */

#endif
