/* Counts the allocations of core/mem.h, so that a test finds leaks. New and freed memory is filled with 0xa5: a field that was never set does
 * not pass for 0, and a freed one loses its value. */
#ifndef ANNEAL_TEST_COUNTED_MEMORY_H
#define ANNEAL_TEST_COUNTED_MEMORY_H

#include <malloc.h>
#include <stdlib.h>
#include <string.h>

#include "core/mem.h"

static struct counted_memory {
    _Atomic int64_t blocks, bytes; /* in use */
    _Atomic uint64_t allocations;  /* how often a block was made or resized */
    void (*before_free)(const void *block, size_t size);
} heap;

static inline void fill_with_junk(void *at, size_t size) {
    static void *(*volatile fill)(void *, int, size_t) = memset; /* the compiler would leave out a plain call before `free` */
    fill(at, 0xa5, size);
}

static inline void *counted_resize(void *old, size_t size) {
    size_t had = malloc_usable_size(old);
    heap.allocations++;
    heap.blocks += !old;
    char *block = realloc(old, size);
    size_t has = malloc_usable_size(block);
    heap.bytes += (int64_t)has - (int64_t)had;
    if (has > had) fill_with_junk(block + had, has - had);
    return block;
}

static inline void counted_free(void *old) {
    if (!old) return;
    size_t had = malloc_usable_size(old);
    heap.blocks--;
    heap.bytes -= (int64_t)had;
    if (heap.before_free) heap.before_free(old, had);
    fill_with_junk(old, had);
    free(old);
}

/* Counts from 0. Call it while there is one thread. */
static inline void count_memory(void) {
    static const struct mem_port port = {counted_resize, counted_free};
    heap = (struct counted_memory){0};
    mem_use(&port);
}

/* Ends the counting. */
#define assert_no_leak() (mem_use(NULL), assert_int_equal(heap.blocks, 0))

#endif
