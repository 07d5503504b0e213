/* Remembers when hashes were last noted, in fixed memory. A hash is forgotten when another one takes its place. Any thread. */
#ifndef ANNEAL_CORE_RECENT_H
#define ANNEAL_CORE_RECENT_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#define RECENT_PLACES 4096U

struct recent {
    _Atomic uint64_t sums[RECENT_PLACES]; /* hash + time. Subtracting a different hash gives a time far out of range */
};

static inline void recent_note(struct recent *r, uint64_t hash, int64_t at_ms) {
    atomic_store_explicit(&r->sums[hash % RECENT_PLACES], hash + (uint64_t)at_ms, memory_order_relaxed);
}

/* True if the hash was noted within `within_ms` of now. The noted time may be ahead, since it may come from another clock. */
static inline bool recent_has(const struct recent *r, uint64_t hash, int64_t now_ms, int64_t within_ms) {
    uint64_t at_ms = atomic_load_explicit(&r->sums[hash % RECENT_PLACES], memory_order_relaxed) - hash;
    return (uint64_t)(now_ms + within_ms) - at_ms < 2 * (uint64_t)within_ms;
}

static inline void recent_forget(struct recent *r, uint64_t hash) {
    atomic_store_explicit(&r->sums[hash % RECENT_PLACES], 0, memory_order_relaxed);
}

#endif
