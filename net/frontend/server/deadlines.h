/* An intrusive min-heap of deadlines. Not thread-safe. */
#ifndef ANNEAL_NET_FRONTEND_SERVER_DEADLINES_H
#define ANNEAL_NET_FRONTEND_SERVER_DEADLINES_H

#include <stddef.h>
#include <stdint.h>

/* Starts as {0}, and must not move while it is set. */
struct deadline {
    int64_t at_us;
    size_t place; /* 1-based index in the heap; 0: not set */
};

/* Starts as {0}. It has no memory while no deadline is set. */
struct deadlines {
    struct deadline **heap;
    size_t count, cap;
};

void deadlines_set(struct deadlines *all, struct deadline *one, int64_t at_us); /* `one` may be set already */
void deadlines_clear(struct deadlines *all, struct deadline *one);              /* `one` need not be set */
static inline struct deadline *deadlines_first(const struct deadlines *all) { return all->count ? all->heap[1] : NULL; }

#endif
