/* A reader writes its slot and then reads `readers`. latch_close writes `readers` and then reads the slots. So at least one of the two
 * notices the other. */
#include "core/latch.h"

#include <sched.h>

#define SPINS 256U /* a read is shorter than a system call, unless its thread is preempted */

static _Atomic uint64_t *slot_of(const struct latch *l, unsigned reader) { return l->slots + (size_t)reader * l->stride; }
static uint64_t bit_of(unsigned reader) { return UINT64_C(1) << (reader % 64); }

bool latch_enter(struct latch *l, unsigned reader) {
    if (!latch_is_open(l)) return false;
    uint64_t before = atomic_fetch_add(slot_of(l, reader), 1), readers = atomic_load(&l->readers);
    while (readers && !(readers & bit_of(reader)) && !atomic_compare_exchange_weak(&l->readers, &readers, readers | bit_of(reader))) {
    }
    if (!readers) atomic_store_explicit(slot_of(l, reader), before, memory_order_release);
    return readers;
}

void latch_leave(struct latch *l, unsigned reader) {
    _Atomic uint64_t *slot = slot_of(l, reader);
    atomic_store_explicit(slot, atomic_load_explicit(slot, memory_order_relaxed) + 1, memory_order_release);
}

void latch_open(struct latch *l, unsigned reader) { atomic_fetch_or(&l->readers, bit_of(reader)); }

/* Waits until the slot's reader has left, and takes its count of reads. */
static uint64_t vacate(_Atomic uint64_t *slot) {
    for (unsigned spins = 0;; spins++) {
        uint64_t twice = atomic_load(slot);
        if (!twice || (twice % 2 == 0 && atomic_compare_exchange_strong(slot, &twice, 0))) return twice / 2;
        if (spins >= SPINS) sched_yield();
    }
}

uint64_t latch_close(struct latch *l) {
    uint64_t visits = 0;
    for (uint64_t readers = atomic_exchange(&l->readers, 0); readers; readers &= readers - 1)
        for (unsigned reader = (unsigned)__builtin_ctzll(readers); reader < l->count; reader += 64) visits += vacate(slot_of(l, reader));
    return visits;
}
