/* Copies of revocations and purges, which reach other nodes ahead of all deltas (services/express.c). */
#ifndef ANNEAL_GOSSIP_SERVICES_EXPRESS_H
#define ANNEAL_GOSSIP_SERVICES_EXPRESS_H

#include "core/bytes.h"

struct gossip;

enum express_kind { EXPRESS_REVOKE = 1, EXPRESS_PURGE, EXPRESS_SOFT_PURGE };

struct express_copy {
    enum express_kind kind;
    uint32_t shard;
    struct bytes name; /* the stored name of a key, or a tag */
    uint64_t time;     /* the end of a revocation in milliseconds, or the clock of a purge */
    uint64_t stamp;    /* the revocation's stamp (lattice/invalidation/revoked.h) */
};

/* Call it right after the write, with the shard still locked. Receivers get gossip_config.write_copy. */
void gossip_express(struct gossip *g, const struct express_copy *copy);

#endif
