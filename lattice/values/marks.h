/* Marks say how a write relates to the lifetime of its key (lifetime.h). They are the two highest bits of the write's clock, which no
 * time reaches. So they are stored, sent and hashed with the clock, and take no room. Stored writes of format level 1 have none.
 *
 * Take the marks off with clock_of before you compare clocks. */
#ifndef ANNEAL_LATTICE_MARKS_H
#define ANNEAL_LATTICE_MARKS_H

#include <stdbool.h>
#include <stdint.h>

#include "lattice/values/varint.h"

#define MARKS_SHIFT 62U
#define MARKS_BITS 2U
#define MARKS_MASK (UINT64_C(3) << MARKS_SHIFT)

/* Marks of values. A counter's entry has MARK_TIMED of its newest increment, and MARK_FIRST of its first one. */
#define MARK_TIMED (UINT64_C(1) << MARKS_SHIFT) /* the write was made under an expiry */
#define MARK_FIRST (UINT64_C(2) << MARKS_SHIFT) /* the write began the key, or replaced it as SET does */

/* An expiry has one of these marks, or none. */
#define MARK_WEAK (UINT64_C(1) << MARKS_SHIFT) /* restored by a node for writes that survived the expiry's removal */
#define MARK_OWN (UINT64_C(2) << MARKS_SHIFT)  /* the expiry came with a write of the string, and has the clock of that value */
/* The expiry was given to the value of a SET later; the clock's 16 low bits identify that value. */
#define MARK_TIED (UINT64_C(3) << MARKS_SHIFT)

/* A third bit, for strings: the value is hashed block by block (patchable.h). It does not concern lifetimes, so marks_of omits it. */
#define MARK_PATCHABLE (UINT64_C(1) << (MARKS_SHIFT - 1))

#define CLOCK_AHEAD_MS_MAX (5 * 60 * 1000) /* a node adopts a write's clock only if it is at most this far ahead */

static inline uint64_t marks_of(uint64_t marked) { return marked & MARKS_MASK; }
static inline uint64_t clock_of(uint64_t marked) { return marked & ~(MARKS_MASK | MARK_PATCHABLE); }
static inline int64_t clock_ms(uint64_t marked) { return (int64_t)(clock_of(marked) >> 16); }

/* The copy of a migrating key is known by the low bits of its clock's counter (transfer/late_changes.h). */
#define CLOCK_OF_COPY UINT64_C(0xe07)
#define CLOCK_OF_COPY_MASK UINT64_C(0xfff)
static inline bool is_copy_clock(uint64_t clock) { return (clock & CLOCK_OF_COPY_MASK) == CLOCK_OF_COPY; }

/* So is a write that depends on the value that it has found. The counter runs in blocks of 32, and other writes skip the end of each. */
enum write_condition {
    WRITE_IF_LESS = 0x1b,    /* ZADD LT */
    WRITE_IF_ENDED = 0x1b,   /* a string that was changed in part after it had expired, and may continue the old one (expiry/revival.h) */
    WRITE_IF_GREATER = 0x1c, /* ZADD GT */
    WRITE_IF_PRESENT = 0x1c, /* an **update**: a string or field has replaced a value of a key with a TTL (replication/last_deletes.h) */
    WRITE_IF_ABSENT = 0x1d,  /* NX */
};
#define CLOCK_BLOCK_MASK UINT64_C(0x1f)
static inline uint64_t clock_with(uint64_t clock, enum write_condition condition) { return (clock & ~CLOCK_BLOCK_MASK) | condition; }
static inline bool clock_has(uint64_t clock, enum write_condition condition) { return (clock & CLOCK_BLOCK_MASK) == condition; }
static inline bool clock_is_conditional(uint64_t clock) { return (clock & CLOCK_BLOCK_MASK) >= WRITE_IF_LESS; }
static inline bool is_add_clock(uint64_t clock) { return clock_has(clock, WRITE_IF_ABSENT); }
static inline bool is_update_clock(uint64_t clock) { return clock_has(clock, WRITE_IF_PRESENT); }
/* The first clock of a block, from `clock` on. A transaction begins there, so that conditions do not change its order among others. */
static inline uint64_t clock_aligned(uint64_t clock) { return (clock + CLOCK_BLOCK_MASK) & ~CLOCK_BLOCK_MASK; }

/* A clock in two parts, for storing it. The rest has the low 16 bits and the two marks, and is small for most writes. */
static inline int64_t clock_high(uint64_t marked) { return (int64_t)((marked & ~MARKS_MASK) >> 16); }
static inline uint64_t clock_rest(uint64_t marked) { return (marked & UINT16_MAX) << MARKS_BITS | marked >> MARKS_SHIFT; }
static inline uint64_t clock_from(uint64_t ms, uint64_t rest) {
    return (ms << 16 & ~MARKS_MASK) | rest >> MARKS_BITS | rest << MARKS_SHIFT;
}
/* Stores a clock as two varints: the milliseconds since `base`, and the rest. */
static inline uint8_t *clock_put(uint8_t *at, uint64_t marked, uint64_t base) {
    return varint_put(varint_put(at, zigzag((uint64_t)(clock_high(marked) - clock_high(base)))), clock_rest(marked));
}
static inline uint64_t clock_take(const uint8_t **at, uint64_t base) {
    uint64_t ms = (uint64_t)clock_high(base) + unzigzag(varint_take(at));
    return clock_from(ms, varint_take(at));
}

#endif
