/* How recently and how often keys were used, for eviction. Two bytes for each key, and only in shards that may evict.
 *
 * They are the notes of the table of keys (core/table.h). So keys that are neighbours there have neighbouring notes, and many can be compared
 * without reading the keys themselves.
 *
 *   note := when it was last used (11 bits) | how often lately (5 bits)
 *
 * Time is counted in uses: HEAT_TICKS ticks pass while the shard is used as often as it has keys. Counts are halved now and then, so a key that
 * was popular long ago is forgotten.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_HEAT_H
#define ANNEAL_LATTICE_HEAT_H

#include "core/table.h"

struct heat {
    uint32_t tick;
    uint32_t uses_left; /* until the next tick */
    uint8_t *gone;      /* keys that were evicted lately: a part of the hash of each, at a place that another part says */
    unsigned gone_bits; /* there are 1 << gone_bits */
};

#define HEAT_COUNT_BITS 5u
#define HEAT_COUNT_MAX ((1u << HEAT_COUNT_BITS) - 1)
#define HEAT_TICK_MAX ((1u << (16 - HEAT_COUNT_BITS)) - 1)

#define HEAT_TICKS 64u /* while each key is used once, on average */

struct shard;
/* Ages the keys of all databases. */
void heat_tick(struct heat *h, struct shard *shard);
/* Time passes for so many uses that have changed no note. */
void heat_pass(struct heat *h, struct shard *shard, uint64_t uses);

/* Makes room to remember about as many evicted keys as there are keys. */
void heat_fit(struct heat *h, uint64_t keys, struct mem_account *account);
void heat_fini(struct heat *h, struct mem_account *account);

/* A key that comes back soon after it was evicted is worth more than one that is new. */
#define USES_OF_BACK 2 /* it counts as used so often */
static inline uint8_t *gone_place(const struct heat *h, uint64_t hash) { return &h->gone[hash >> 8 & ((UINT64_C(1) << h->gone_bits) - 1)]; }
static inline uint8_t gone_mark(uint64_t hash) { return (uint8_t)(hash | ((uint8_t)hash > 1 ? 1 : 3)); } /* odd, and above 1 */
static inline void heat_evicted(struct heat *h, uint64_t hash) {
    if (h->gone) *gone_place(h, hash) = gone_mark(hash);
}
static inline bool heat_comes_back(const struct heat *h, uint64_t hash) { return h->gone && (*gone_place(h, hash) | 1) == gone_mark(hash); }

/* A key that is not in memory here, and that a peer uses often, has its mark without the lowest bit. */
static inline void heat_expect(struct heat *h, uint64_t hash) {
    if (h->gone) *gone_place(h, hash) = gone_mark(hash) ^ 1;
}
static inline bool heat_is_expected(const struct heat *h, uint64_t hash) { return h->gone && *gone_place(h, hash) == (gone_mark(hash) ^ 1); }

static inline unsigned heat_count(uint16_t note) { return note & HEAT_COUNT_MAX; }
/* Ticks since it was last used. */
static inline unsigned heat_age(const struct heat *h, uint16_t note) { return (h->tick - (note >> HEAT_COUNT_BITS)) & HEAT_TICK_MAX; }
static inline uint16_t heat_note(const struct heat *h, unsigned age, unsigned count) {
    return (uint16_t)(((h->tick - age) & HEAT_TICK_MAX) << HEAT_COUNT_BITS | count);
}

/* The key that has this note was used. */
static inline void heat_use(struct heat *h, struct shard *shard, uint16_t *note) {
    unsigned count = heat_count(*note);
    *note = heat_note(h, 0, count + (count < HEAT_COUNT_MAX));
    if (h->uses_left-- == 0) heat_tick(h, shard);
}

#endif
