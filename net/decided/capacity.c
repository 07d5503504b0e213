#include "net/decided/capacity.h"

#include "core/minmax.h"

#define RESERVE_PART 16U /* 1/16 of maxmemory, since an almost full voter would soon hand the leadership back */

static bool has_room(struct node *front, uint64_t most) {
    if (room_make(front) || room_admits(front) != ROOM_REFUSES) return true;
    return room_bytes_over(front, most) <= atomic_load(&front->queues.excess); /* the next snapshot frees the excess */
}

struct voter_capacity voter_capacity_of(const struct host *h, uint64_t own) {
    struct node *front = h->node;
    uint64_t most = atomic_load(&front->room.most);
    if (!most) return (struct voter_capacity){UINT64_MAX, UINT64_MAX, UINT64_MAX};
    if (!has_room(front, most)) return (struct voter_capacity){.maxmemory = most};
    uint32_t policy = atomic_load(&front->room.policy);
    uint64_t merged = sub_or_zero(node_mem_about(front), own + atomic_load(&front->queues.excess)), left = sub_or_zero(most, merged);
    /* A volatile policy may find nothing to evict. */
    uint64_t certain = policy > ROOM_VOLATILE_TTL && policy != ROOM_NOEVICTION ? most : left;
    return (struct voter_capacity){most, policy == ROOM_NOEVICTION ? left : most, sub_or_zero(certain, most / RESERVE_PART)};
}
