/* Asks jemalloc how much memory it wastes, and moves allocations so that it wastes less.
 *
 * jemalloc cuts a slab of a few pages into pieces of one size, and one piece in use keeps the whole slab. If 19 of 20 values of 500 bytes
 * are replaced by values of 5,000, the free pieces stay unused. Moving the rest into few slabs frees the others for any size.
 *
 * Threads: any, after heap_init. */
#ifndef ANNEAL_CORE_HEAP_H
#define ANNEAL_CORE_HEAP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Call it before other threads start. False: the allocator is not jemalloc, so call nothing below. */
bool heap_init(void);

struct heap_usage {
    uint64_t allocated, active, resident; /* bytes, as jemalloc names them */
    uint64_t holes;                       /* free pieces in slabs */
    uint64_t dirty;                       /* free pages not yet returned to the OS: see mem_purge */
};
struct heap_usage heap_usage(void); /* takes some tens of microseconds for each arena */
/* Points to the sum of all allocations of the calling thread, which jemalloc keeps up to date. */
const volatile uint64_t *heap_thread_bytes(void);
/* Moves an allocation if that helps to empty a slab. Returns its address, and its size in *bytes. */
void *heap_move(void *piece, size_t *bytes);

#endif
