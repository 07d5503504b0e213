/* The bytes of an element with increments in a small collection (small.h). They stand where other elements have their value.
 *
 *   counted := state | [how many] | count* | [replica | counter | clock | value]      `state` says how many counts there are, and what is still valid
 *   count   := replica | gen | n - gen | clock | total | floor_n | [floor]
 *   clock   := milliseconds since the collection's base | clock_rest
 *
 * All numbers are varints, except for totals and floors with decimals, which take 17 bytes. A count takes about 10 bytes.
 * Removals only change bits and zero a replica, so the bytes stay where they are until the element is written again. */
#ifndef ANNEAL_LATTICE_STORAGE_COUNTED_H
#define ANNEAL_LATTICE_STORAGE_COUNTED_H

#include "lattice/storage/packed.h"

#define COUNTED_BYTES_MAX (2 + PACKED_COUNTS_MAX * 80 + 24) /* without the value */

enum counted_state {
    COUNTED_WRITTEN = 1, /* there are bytes for a write, */
    COUNTED_WRITE = 2,   /* and it is valid */
    COUNTED_SOME = 4,    /* not all counts were removed, */
    COUNTED_LIVE = 8,    /* and some are live. If this is clear, all are reset */
    COUNTED_ONE = 16,    /* times the number of counts; 0: that number needs a byte of its own */
};

static inline bool counted_live(const uint8_t *counted) { return *counted & (COUNTED_WRITE | COUNTED_LIVE); }
static inline bool counted_has_counts(const uint8_t *counted) { return *counted & COUNTED_SOME; }

/* The element has increments, and packed_takes it. Returns the end. */
uint8_t *counted_put(uint8_t *to, const struct element *e, uint64_t base_clock);
/* `one` shows the write even if it was removed, and is zero if there was none. */
void counted_view(struct bytes counted, uint64_t base_clock, struct view *view);

static inline void counted_drop_write(uint8_t *counted) { *counted &= (uint8_t)~COUNTED_WRITE; }
static inline void counted_reset(uint8_t *counted) { *counted &= (uint8_t)~COUNTED_LIVE; }
void counted_drop_if(uint8_t *counted, uint64_t base_clock, bool (*gone)(const struct increment *i, const void *arg), const void *arg);

#endif
