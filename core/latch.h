/* A latch lets threads read data that a mutex guards, at the same time, and without a write to any cache line that they share.
 *
 *   closed   only the thread that has the mutex uses the data. A latch that is never opened costs that thread one load
 *   open     threads enter and leave. Each records that in its own reader slot
 *
 * A thread that has the mutex may open the latch. Each thread that takes the mutex to use the data closes it, and waits until the
 * readers have left. It looks only at the slots of the readers that have entered since the latch was opened, so closing costs no more than
 * their reads have saved. The idea is that of BRAVO (Dice and Kogan, 2019).
 *
 * A thread that has entered holds LOCK_LATCH (core/lock_order.h). Starts as {0}. */
#ifndef ANNEAL_CORE_LATCH_H
#define ANNEAL_CORE_LATCH_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct latch {
    _Atomic uint64_t readers; /* bit `reader % 64` for each reader that has entered; 0: the latch is closed */
    /* Entering and leaving each add 1 to a slot, so the slot is odd during a read. Reader n has seats[n * stride]. */
    _Atomic uint64_t *slots;
    uint32_t stride, count;
};

static inline bool latch_is_open(const struct latch *l) { return atomic_load_explicit(&l->readers, memory_order_relaxed); }
/* False: the latch is closed. `reader` is below `count`, and no other thread uses that number. */
bool latch_enter(struct latch *l, unsigned reader);
void latch_leave(struct latch *l, unsigned reader);

/* Hold the mutex to open or close the latch. */
void latch_open(struct latch *l, unsigned reader);
uint64_t latch_close(struct latch *l); /* returns the number of reads while it was open */

#endif
