/* Counts revocations by their **owner**, the application that made them, so that one cannot use up the room of another.
 *
 * Each owner has a quota of revocations in a shard, and of bytes in a node. All owners together have four quotas, and an owner may
 * add to its part only while that is less than what is free. So the fourth owner gets half a quota, the fifth a quarter, and some room
 * is always left. An owner can exceed its quota by way of other nodes. The excess is not held against other owners.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_INVALIDATION_QUOTAS_H
#define ANNEAL_LATTICE_INVALIDATION_QUOTAS_H

#include "core/bytes.h"
#include "core/mem.h"

#define OWNER_UNKNOWN 0U     /* an earlier release has made the revocation */
#define OWNER_IMPORT 0xbfffU /* the revocation was imported. This owner counts as a rule, and no rule has its hash */

/* An owner is a short hash, which the low bits of a revocation's clock carry. */
unsigned owner_of_user(struct bytes name);
unsigned owner_of_rule(struct bytes text);                /* the owner for a rule of final-deletes, if the default user revokes */
unsigned owner_second(unsigned owner, struct bytes name); /* another hash, for two names with the same owner */
bool owner_is_rule(unsigned owner);
unsigned owner_of_clock(uint64_t clock);

struct quota_use {
    int64_t count, unknown, bytes; /* unknown: the part of `count` for keys that this node did not know */
};

/* Part of a shard. It is {0} while it counts nothing. */
struct quotas {
    struct owner_use {
        unsigned owner, slot; /* slot: the index in mem_total.revoked_by */
        struct quota_use use;
    } * owners;
    size_t count;
};

/* Negative numbers subtract. `total` may be NULL. */
void quotas_add(struct quotas *q, struct mem_total *total, unsigned owner, struct quota_use more);
bool quotas_allow_count(const struct quotas *q, unsigned owner);
bool quotas_allow_unknown(const struct quotas *q, unsigned owner);
/* Any thread may call the next two functions. */
bool quotas_allow_bytes(const struct mem_total *total, unsigned owner, uint64_t pending_bytes);
uint64_t quotas_bytes_of(const _Atomic uint64_t revoked_by[MEM_OWNERS], unsigned owner);

#endif
