/* Allocation.
 *
 * No function returns NULL. If there is no memory, the process prints that and aborts. Sizes that come from clients or peers have limits,
 * which are checked before anything is allocated.
 *
 * A shard counts the memory of its data in a `struct mem_account`, with mem_take, mem_retake and mem_give. */
#ifndef ANNEAL_CORE_MEM_H
#define ANNEAL_CORE_MEM_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/lanes.h"

void *mem_alloc(size_t size);            /* uninitialised */
void *mem_zero(size_t count, size_t size); /* zeroed */
void *mem_realloc(void *old, size_t size);
void mem_free(void *old);
void mem_describe(void (*put)(void *arg, const char *text), void *arg); /* as the allocator does, in pieces */
void mem_purge(void); /* gives free memory back to the operating system */
/* From now on the calling thread allocates in the same arena as all others that have called this. Memory that one thread frees can then be used
 * by another. A full cache needs that, and other nodes are faster without. Cheap after the first call. */
void mem_share_arena(void);
/* Gives a busy thread the arena of its number, unless any thread has called mem_share_arena. Other threads use the shared one. */
void mem_own_arena(unsigned number);
/* For a thread that mostly waits for a disk: it does without a cache of free pieces, which would take some 200 kB. */
void mem_drop_thread_cache(void);
/* While this is on, what the calling thread frees is not the first to be used again. The oldest pages of the allocator fill up, and others become
 * empty. That matters where many pieces of one size give way to those of another. */
void mem_compact(bool on);
void mem_tick(void);  /* gives back what has been free for a second. Without this call, an idle process keeps it */

/* Replaces malloc and free in the simulator, which lets processes run out of memory. `resize` works as realloc does. Its size is at
 * least 1, and it never returns NULL: when memory is out it leaves `old` as it is and does not return. Both functions must accept
 * memory that malloc returned, and `free` accepts NULL. */
struct mem_port {
    void *(*resize)(void *old, size_t size);
    void (*free)(void *old);
};
/* NULL goes back to malloc and free. Call it only while there is one thread. */
void mem_use(const struct mem_port *port);

/* How much memory a shard uses for its data. Guarded by the shard's lock. */
struct mem_account {
    uint64_t bytes;  /* as they were asked for, without malloc's overhead */
    uint64_t pieces; /* allocations */
    uint64_t held;   /* bytes with that overhead: by so much the process grows */
};

/* How many bytes an allocation of `size` bytes may use. jemalloc has no headers, and four sizes between two powers of two. */
static inline size_t mem_usable(size_t size) {
    size_t step = size > 128 ? (size_t)1 << (61 - __builtin_clzll(size - 1)) : 16;
    return size <= 8 ? 8 : (size + step - 1) & ~(step - 1);
}
#define MEM_SMALL_MAX 14336u
#define MEM_PAGE 4096u
/* How many bytes malloc takes for it. Large ones take one more page, so that they can begin anywhere in their first one. */
static inline size_t mem_held(size_t size) { return mem_usable(size) + (size > MEM_SMALL_MAX ? MEM_PAGE : 0); }

#define MEM_OWNERS 256u
/* The sum of several accounts. They add what they hold more or less than last time, when it is at least `step` bytes. Any thread. */
struct mem_total {
    _Atomic uint64_t step;
    atomic_bool is_rough; /* and at least one of MEM_ROUGH_PARTS of their size: no limit depends on the sum */
    atomic_bool evicts; /* something was evicted to save memory, and may be missing */
    atomic_bool has_dropped; /* a value that was here has been left to other nodes, or is lost */
    atomic_bool revives; /* a merge has left writes to be made: see lattice/expiry/revival.h */
    _Atomic uint64_t revoked, revoked_bytes; /* keys that may not be written for a time */
    _Atomic uint64_t reserved;              /* keys on which a command works in slices */
    _Atomic int64_t filled_until_ms;        /* no key is being filled after this time */
    _Atomic uint64_t missed_ballot;         /* of a slot migration without this node (lattice/transfer/tombstones/tombstones.h), until its map is here */
    uint64_t log_bytes_max;                 /* up to this `log_bytes`, a shard's replication log may exceed its share; never changes */
    LINE_GAP(before_sums); /* each command reads the members above */
    _Atomic uint64_t bytes, most; /* now; the most that it ever was */
    _Atomic uint64_t ghosts, learned; /* evicted values now; how many ever came from a peer without their bytes */
    _Atomic uint64_t spilled, records; /* values that are in files, and not counted in `ghosts`; keys that have a record there */
    _Atomic uint64_t revoked_bytes_max, revoked_bytes_max_of_peers; /* one application cannot add more; 0: there is no such limit */
    _Atomic uint64_t revoked_by[MEM_OWNERS];                        /* see lattice/invalidation/quotas.c */
    _Atomic uint64_t deletes_bytes, deletes_forgotten; /* a part of `bytes`; DELs that found no room there */
    _Atomic uint64_t deletes_bytes_max;      /* of one shard, for lattice/replication/last_deletes.h; 0: its default */
    _Atomic uint64_t unread_log_bytes_max;   /* up to this `log_bytes`, no shard drops a record that the node has yet to send or store */
    _Atomic uint64_t log_bytes, reset_bytes; /* parts of `bytes` that are kept for other members, */
    _Atomic uint64_t stuck_bytes, ended_bytes; /* the resets that wait for a member which is not heard, and the revocations that have ended */
    _Atomic uint64_t reclaims;              /* large keys whose memory is being freed in slices */
    _Atomic uint64_t held_keys, held_bytes; /* expired keys that wait for their removal */
    LINE_GAP(behind_sums);
};
#define MEM_STEP 1024u
#define MEM_ROUGH_PARTS 64u
void mem_tell(struct mem_total *total, uint64_t was, uint64_t now);

/* mem_alloc, mem_realloc and mem_free, counted in the account. */
void *mem_take(struct mem_account *account, size_t size);
/* `was` is the size that `old` had. */
void *mem_retake(struct mem_account *account, void *old, size_t was, size_t size);
/* mem_retake if the allocation has room for `size` bytes where it is, and would not waste any. False: nothing was done. */
bool mem_resize(struct mem_account *account, size_t was, size_t size);
void mem_give(struct mem_account *account, void *old, size_t size);

#endif
