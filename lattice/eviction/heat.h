/* How recently and how often keys were used, for eviction. Two bytes for each key, and only in shards that may evict.
 *
 * They are the notes of the table of keys (core/table.h). So keys that are neighbours there have neighbouring notes, and many can be compared
 * without reading the keys themselves.
 *
 *   note := when it was last used (11 bits) | how often lately (5 bits)
 *
 * Eviction takes the key with the greatest **idleness**: its age, divided by a weight that grows with its count. The weight adapts, as the
 * lists of ARC do (Megiddo and Modha 2003). A shard remembers the keys that it has evicted. If clients mostly miss those that were used once,
 * as with sessions, the weight falls to 1, which is plain LRU. If they mostly miss those that were used often, it rises.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_HEAT_H
#define ANNEAL_LATTICE_HEAT_H

#include <stdatomic.h>

#include "core/lanes.h"
#include "core/table.h"

/* Shared by the shards of a node, so that their keys can be compared. Starts as {0}. */
struct heat_policy {
    _Atomic uint32_t tick;
    atomic_bool is_lru; /* uses within one tick count little, and weights stay small */
    LINE_GAP(before_sums); /* each use reads the members above */
    _Atomic uint64_t keys;
    _Atomic uint64_t time;        /* in ticks. This and the next two have 32 bits of fraction */
    _Atomic uint64_t slope;       /* the weight that each further use adds */
    _Atomic uint64_t once_share;  /* of the keys that were evicted lately */
};

/* The eviction history of a key that is not in memory. */
enum gone {
    GONE_ONCE,     /* evicted after one use */
    GONE_OFTEN,    /* evicted after more */
    GONE_SETTLED,  /* a miss says nothing about the weight: one was counted already, or a peer has removed the key */
    GONE_EXPECTED, /* a peer uses it often */
    GONE_UNKNOWN,
};

struct heat {
    struct heat_policy *policy; /* NULL: uses are not counted */
    uint32_t tick, policy_tick; /* of this shard; and of the policy when the shard last followed it */
    int64_t credit, credit_max; /* towards the next tick, which takes one for each key of the node */
    uint64_t keys;              /* as the policy knows them */
    uint32_t evicted[2], missed[2]; /* by enum gone; the policy does not know of these yet */
    uint8_t *gone;      /* a part of each key's hash and its enum gone, at a place that another part says */
    unsigned gone_bits; /* there are 1 << gone_bits */
    struct heat_policy own; /* for a shard without a node */
};

#define HEAT_COUNT_BITS 5u
#define HEAT_COUNT_MAX ((1u << HEAT_COUNT_BITS) - 1)
#define HEAT_COUNT_HOT (HEAT_COUNT_MAX / 2) /* the hottest keys have so many uses just after the counts were halved */
#define HEAT_TICK_MAX ((1u << (16 - HEAT_COUNT_BITS)) - 1)

#define HEAT_TICKS 64u /* while as many keys are added as the node has */
#define HEAT_UNIT 256u /* a weight of 1, and an idleness of one tick */

static inline unsigned heat_count(uint16_t note) { return note & HEAT_COUNT_MAX; }
/* Ticks since it was last used. */
static inline unsigned heat_age(const struct heat *h, uint16_t note) { return (h->tick - (note >> HEAT_COUNT_BITS)) & HEAT_TICK_MAX; }
static inline uint16_t heat_note(const struct heat *h, unsigned age, unsigned count) {
    return (uint16_t)(((h->tick - age) & HEAT_TICK_MAX) << HEAT_COUNT_BITS | count);
}
static inline bool heat_is_lru(const struct heat *h) { return h->policy && atomic_load_explicit(&h->policy->is_lru, memory_order_relaxed); }

struct shard;
/* Begins to count uses, and makes room to remember about as many evicted keys as there are keys. */
void heat_fit(struct heat *h, struct shard *shard);
void heat_fini(struct heat *h, struct mem_account *account);

/* ---------------------------------------------------------------------- time */

/* Ticks of the node that the shard has yet to follow. */
static inline uint32_t heat_lag(const struct heat *h) { return atomic_load_explicit(&h->policy->tick, memory_order_relaxed) - h->policy_tick; }
/* Adds the shard's new keys, evictions and misses to the policy, and follows its time. Each table of keys has notes afterwards. */
void heat_sync(struct heat *h, struct shard *shard);
void heat_follow(struct heat *h, struct shard *shard); /* heat_sync, if enough has happened */
/* Ages the keys of this shard alone. */
void heat_advance(struct heat *h, struct shard *shard, uint32_t ticks);
/* The key with this note is being removed. */
void heat_key_ends(struct heat *h, uint16_t note);

/* ------------------------------------------------------------------- weights */

struct heat_weights {
    uint32_t of_count[HEAT_COUNT_MAX + 1];
};
void heat_weigh(const struct heat *h, struct heat_weights *out);
static inline uint32_t heat_idleness(const struct heat *h, const struct heat_weights *w, uint16_t note) {
    return (2 * heat_age(h, note) + 1) * (HEAT_UNIT * HEAT_UNIT / 2) / w->of_count[heat_count(note)];
}
/* True if the key is worth as much as one that was used `uses` times lately. */
bool heat_is_warm(const struct heat *h, uint16_t note, unsigned uses);

/* -------------------------------------------------------------- evicted keys */

static inline uint8_t *gone_place(const struct heat *h, uint64_t hash) { return &h->gone[hash >> 8 & ((UINT64_C(1) << h->gone_bits) - 1)]; }
enum gone heat_gone(const struct heat *h, uint64_t hash);
void heat_set_gone(struct heat *h, uint64_t hash, enum gone gone);
void heat_evicted(struct heat *h, uint64_t hash, uint16_t note);
/* A client has asked for a key that was not in memory. Returns the count that the key starts with: one that comes back soon after its
 * eviction is worth more than a new one. */
unsigned heat_missed(struct heat *h, uint64_t hash);

#endif
