#include "lattice/invalidation/quotas.h"

#include "core/minmax.h"
#include "lattice/values/hash.h"

/* With 256 shards, the quotas allow 4 million known keys, and 500,000 unknown ones. */
#define QUOTA_COUNT 16384U
#define QUOTA_UNKNOWN 2048U
#define QUOTAS_OF_ALL 4U

/* Ordinary clocks have small numbers in their low bits, and filling.c uses the largest. */
#define OWNER_FIRST 0x4000U
#define OWNERS 0x8000U

/* A slot of mem_total.revoked_by is owner:16 bytes:48, and is free while it has no bytes. */
#define OWNER_AT 48U
#define BYTES_MASK ((UINT64_C(1) << OWNER_AT) - 1)

_Static_assert(OWNER_IMPORT == OWNER_FIRST + OWNERS - 1, "it is the last owner");
static unsigned not_import(unsigned owner) { return owner - (owner == OWNER_IMPORT); }

unsigned owner_of_user(struct bytes name) { return OWNER_FIRST + (unsigned)(hash_content(name, 0) % (OWNERS / 2)); }
unsigned owner_of_rule(struct bytes text) { return not_import(owner_of_user(text) + OWNERS / 2); }
bool owner_is_rule(unsigned owner) { return owner >= OWNER_FIRST + OWNERS / 2; }

unsigned owner_second(unsigned owner, struct bytes name) {
    return not_import(OWNER_FIRST + (owner_is_rule(owner) ? OWNERS / 2 : 0) + (unsigned)(hash_content(name, 1) % (OWNERS / 2)));
}

unsigned owner_of_clock(uint64_t clock) {
    unsigned low = clock & UINT16_MAX;
    return low - OWNER_FIRST < OWNERS ? low : OWNER_UNKNOWN;
}

/* ---------------------------------------------------------------- counting */

static bool add_to_slot(_Atomic uint64_t *slot, uint64_t owner, uint64_t bytes, bool takes_free) {
    uint64_t was = atomic_load(slot);
    while (was >> OWNER_AT == owner || (takes_free && !(was & BYTES_MASK)))
        if (atomic_compare_exchange_weak(slot, &was, owner << OWNER_AT | ((was & BYTES_MASK) + bytes))) return true;
    return false;
}

/* If all slots are taken, the owner shares the quota of another. */
static unsigned take_slot(struct mem_total *total, unsigned owner, uint64_t bytes) {
    for (unsigned i = 0; i < 2 * MEM_OWNERS; i++)
        if (add_to_slot(&total->revoked_by[(owner + i) % MEM_OWNERS], owner, bytes, i >= MEM_OWNERS)) return (owner + i) % MEM_OWNERS;
    atomic_fetch_add(&total->revoked_by[owner % MEM_OWNERS], bytes);
    return owner % MEM_OWNERS;
}

void quotas_add(struct quotas *q, struct mem_total *total, unsigned owner, struct quota_use more) {
    size_t at = 0;
    while (at < q->count && q->owners[at].owner != owner) at++;
    if (at == q->count) {
        q->owners = mem_realloc(q->owners, ++q->count * sizeof *q->owners);
        q->owners[at] = (struct owner_use){owner, total ? take_slot(total, owner, (uint64_t)more.bytes) : 0, more};
        return;
    }
    struct quota_use *use = &q->owners[at].use;
    *use = (struct quota_use){use->count + more.count, use->unknown + more.unknown, use->bytes + more.bytes};
    if (total) atomic_fetch_add(&total->revoked_by[q->owners[at].slot], (uint64_t)more.bytes);
    if (!use->count) q->owners[at] = q->owners[--q->count];
    if (q->count) return;
    mem_free(q->owners);
    q->owners = NULL;
}

/* ---------------------------------------------------------------- admitting */

/* `all` includes `own`. */
static bool has_room(uint64_t own, uint64_t all, uint64_t quota) { return own < quota && own + all < QUOTAS_OF_ALL * quota; }

static bool shard_has_room(const struct quotas *q, unsigned owner, bool of_unknown) {
    uint64_t own = 0, all = 0, quota = of_unknown ? QUOTA_UNKNOWN : QUOTA_COUNT;
    for (size_t i = 0; i < q->count; i++) {
        uint64_t used = (uint64_t)(of_unknown ? q->owners[i].use.unknown : q->owners[i].use.count);
        all += min_u64(used, quota);
        if (q->owners[i].owner == owner) own = used;
    }
    return has_room(own, all, quota);
}

bool quotas_allow_count(const struct quotas *q, unsigned owner) { return shard_has_room(q, owner, false); }
bool quotas_allow_unknown(const struct quotas *q, unsigned owner) { return shard_has_room(q, owner, true); }

uint64_t quotas_bytes_of(const _Atomic uint64_t revoked_by[MEM_OWNERS], unsigned owner) {
    uint64_t bytes = 0;
    bool has_free = false;
    for (unsigned i = 0; i < MEM_OWNERS; i++) {
        uint64_t slot = atomic_load_explicit(&revoked_by[i], memory_order_relaxed);
        bytes += slot >> OWNER_AT == owner ? slot & BYTES_MASK : 0;
        has_free |= !(slot & BYTES_MASK);
    }
    return bytes || has_free ? bytes : atomic_load(&revoked_by[owner % MEM_OWNERS]) & BYTES_MASK;
}

bool quotas_allow_bytes(const struct mem_total *total, unsigned owner, uint64_t pending_bytes) {
    uint64_t here = atomic_load(&total->revoked_bytes_max), there = atomic_load(&total->revoked_bytes_max_of_peers);
    uint64_t quota = here && there ? min_u64(here, there) : here + there, all = pending_bytes;
    if (!quota || atomic_load(&total->revoked_bytes) + pending_bytes < quota) return true;
    for (unsigned i = 0; i < MEM_OWNERS; i++) all += min_u64(atomic_load(&total->revoked_by[i]) & BYTES_MASK, quota);
    return has_room(quotas_bytes_of(total->revoked_by, owner) + pending_bytes, all, quota);
}
