/* Eleven bits must order the keys of a cache that turns over in a second, and of one that takes a week. So time counts the events that
 * push keys towards eviction: new keys, uses of old keys, and evictions. It stands still while clients only use their hot keys.
 *
 * The constants were chosen with make bench-hits. */
#include "lattice/eviction/heat.h"

#include <string.h>

#include "core/minmax.h"
#include "lattice/storage/state.h"

#define SWEEP_TICKS 512u /* each note is visited once in this time */
#define AGE_MOST 1024u   /* older notes are set back to this age, so that they never seem new again */
_Static_assert(AGE_MOST + 2 * SWEEP_TICKS - 1 <= HEAT_TICK_MAX, "ages do not wrap between two visits");
#define HALVING_SWEEPS 4u
#define AGE_FRESH 2u                  /* a younger key was used a moment ago */
#define FRESH_USES 12u                /* and is as warm as one with so many more uses */
#define UNUSED_WEIGHT (HEAT_UNIT / 8) /* of keys that peers wrote: what clients of this node use stays longer */
#define WARM_IDLENESS (HEAT_TICKS / 2 * HEAT_UNIT)
#define SYNC_PART 64u /* of a tick, a shard keeps so much to itself, since threads share the policy */
#define GONE_BITS_MIN 4u
#define GONE_MASK 3u

#define ONE (INT64_C(1) << 32)
#define GAIN 48        /* a miss changes the slope by up to GAIN / keys of its size */
#define DECAY_PART 256 /* an eviction lowers the slope by this part of a miss. Without misses, the policy so returns to LRU */
#define SHARE_PART 4   /* once_share is a mean over as many evictions as this part of the keys */
#define BIMODAL_PART 16u
#define BIMODAL_PART_OF_LOOP 2u

struct rules {
    unsigned count_max; /* further uses add no weight */
    unsigned steady;    /* the least weight of the greatest count, since leaves and peers report uses late */
    int64_t slope_min, slope_max;
    int64_t bias; /* towards keys that were used often */
};
static const struct rules LRU = {6, 4, 0, 3 * ONE, 0}, LFU = {24, 16, ONE / 4, 16 * ONE, ONE * 3 / 32};
static const struct rules *rules_of(const struct heat *h) { return heat_is_lru(h) ? &LRU : &LFU; }

#define LOAD(member) atomic_load_explicit(&(member), memory_order_relaxed)

/* ------------------------------------------------------------------- weights */

static int64_t bounded_slope(const struct heat *h, int64_t slope) { return max_i64(rules_of(h)->slope_min, min_i64(slope, rules_of(h)->slope_max)); }

/* Compares the misses per eviction of both kinds of keys. An update that another thread overwrites only slows the adaptation. */
static void adapt(struct heat *h, int64_t keys) {
    int64_t evicted = h->evicted[GONE_ONCE] + h->evicted[GONE_OFTEN], share = (int64_t)LOAD(h->policy->once_share);
    if (!evicted && !h->missed[GONE_ONCE] && !h->missed[GONE_OFTEN]) return;
    int64_t vote = h->missed[GONE_OFTEN] * (share + rules_of(h)->bias) - h->missed[GONE_ONCE] * (ONE - share) - evicted * (ONE / DECAY_PART);
    int64_t step = max_i64(-ONE / 2, min_i64(vote / (keys / GAIN + 1), ONE / 2)), slope = (int64_t)LOAD(h->policy->slope);
    slope += (slope + ONE / 2) / (ONE / HEAT_UNIT) * step / HEAT_UNIT;
    share += (h->evicted[GONE_ONCE] * ONE - evicted * share) / (keys / SHARE_PART + evicted);
    atomic_store_explicit(&h->policy->slope, (uint64_t)bounded_slope(h, slope), memory_order_relaxed);
    atomic_store_explicit(&h->policy->once_share, (uint64_t)share, memory_order_relaxed);
    memset(h->evicted, 0, sizeof h->evicted);
    memset(h->missed, 0, sizeof h->missed);
}

void heat_weigh(const struct heat *h, struct heat_weights *out) {
    uint32_t slope = (uint32_t)(bounded_slope(h, (int64_t)LOAD(h->policy->slope)) / (ONE / HEAT_UNIT)), most = rules_of(h)->count_max;
    for (uint32_t count = 0; count <= HEAT_COUNT_MAX; count++) out->of_count[count] = HEAT_UNIT + slope * ((count < most ? count : most) - 1);
    out->of_count[0] = UNUSED_WEIGHT;
    out->of_count[HEAT_COUNT_MAX] = (uint32_t)max_u64(out->of_count[HEAT_COUNT_MAX], rules_of(h)->steady * HEAT_UNIT);
}

/* A key that was used a moment ago has had no time to be used often. */
bool heat_is_warm(const struct heat *h, uint16_t note, unsigned uses) {
    struct heat_weights weights;
    heat_weigh(h, &weights);
    uint32_t idleness = heat_idleness(h, &weights, note);
    if (heat_count(note) >= uses) return idleness < WARM_IDLENESS;
    if (heat_count(note) + FRESH_USES < uses) return false;
    return heat_is_lru(h) ? idleness < WARM_IDLENESS / uses : heat_age(h, note) < AGE_FRESH;
}

/* ---------------------------------------------------------------------- time */

/* Each tick has its part of the table. So a table that nobody uses cools down like the others. */
static void sweep(const struct heat *h, struct shard *shard, struct table *keys, uint32_t ticks) {
    keys->fresh = heat_note(h, AGE_FRESH, 0);
    if (!keys->notes) table_set_notes(keys, true, &shard->account); /* the first key makes the table */
    if (!keys->notes || !ticks) return;
    uint64_t end = table_end(keys), from = (h->tick - ticks) % (SWEEP_TICKS * HALVING_SWEEPS);
    for (uint64_t at = end * from / SWEEP_TICKS; at < end * (from + ticks) / SWEEP_TICKS; at++) {
        uint16_t *note = &keys->notes[at % end];
        unsigned age = heat_age(h, *note), count = heat_count(*note);
        *note = heat_note(h, age < AGE_MOST ? age : AGE_MOST, at / end == HALVING_SWEEPS - 1 || age >= AGE_MOST ? (count + 1) / 2 : count);
    }
}

void heat_advance(struct heat *h, struct shard *shard, uint32_t ticks) {
    if (ticks > SWEEP_TICKS) ticks = SWEEP_TICKS;
    h->tick += ticks;
    sweep(h, shard, &shard->keys, ticks);
    for (struct base *base = shard->bases; base; base = base->next) sweep(h, shard, &base->keys, ticks);
}

/* Returns the keys of the node. */
static uint64_t tell_keys(struct heat *h, uint64_t keys) {
    if (keys != h->keys) atomic_fetch_add_explicit(&h->policy->keys, keys - h->keys, memory_order_relaxed);
    h->keys = keys;
    return LOAD(h->policy->keys);
}

static void pass_time(struct heat_policy *policy, uint64_t time) {
    uint64_t ticks = (atomic_fetch_add_explicit(&policy->time, time, memory_order_relaxed) % ONE + time) / ONE;
    if (ticks) atomic_fetch_add_explicit(&policy->tick, (uint32_t)ticks, memory_order_relaxed);
}

void heat_sync(struct heat *h, struct shard *shard) {
    uint64_t own = shard_key_total(shard);
    h->credit = max_i64(h->credit + (int64_t)(own - h->keys) * HEAT_TICKS, -(int64_t)(own / SYNC_PART + 2) * HEAT_TICKS);
    int64_t keys = (int64_t)tell_keys(h, own) + HEAT_TICKS;
    if (h->credit > 0) pass_time(h->policy, (uint64_t)(min_i64(h->credit, keys * HEAT_TICKS) * (ONE / keys)));
    h->credit = min_i64(h->credit, 0);
    h->credit_max = keys / SYNC_PART;
    adapt(h, keys);
    uint32_t lag = heat_lag(h);
    h->policy_tick += lag;
    heat_advance(h, shard, lag);
}

void heat_follow(struct heat *h, struct shard *shard) {
    if (heat_lag(h) || h->credit + (int64_t)(shard_key_total(shard) - h->keys) * HEAT_TICKS > h->credit_max) heat_sync(h, shard);
}

/* heat_sync takes back the credit of each key that has gone. That is meant for short-lived ones, such as locks, which displace nothing. */
void heat_key_ends(struct heat *h, uint16_t note) {
    if (heat_age(h, note) + heat_lag(h) >= AGE_FRESH) h->credit += HEAT_TICKS;
}

/* -------------------------------------------------------------- evicted keys */

static unsigned fingerprint(uint64_t hash) { return (uint8_t)hash > GONE_MASK ? (uint8_t)hash & ~GONE_MASK : GONE_MASK + 1; }

enum gone heat_gone(const struct heat *h, uint64_t hash) {
    unsigned mark = h->gone ? *gone_place(h, hash) : 0;
    return (mark & ~GONE_MASK) == fingerprint(hash) ? (enum gone)(mark & GONE_MASK) : GONE_UNKNOWN;
}

void heat_set_gone(struct heat *h, uint64_t hash, enum gone gone) {
    if (h->gone) *gone_place(h, hash) = (uint8_t)(fingerprint(hash) | gone);
}

void heat_evicted(struct heat *h, uint64_t hash, uint16_t note) {
    if (!heat_count(note)) return;
    enum gone gone = heat_count(note) > 1 ? GONE_OFTEN : GONE_ONCE;
    h->evicted[gone]++;
    heat_set_gone(h, hash, gone);
}

/* LFU gives some keys the full weight at once, so that most of a loop stays which is too long for the cache (bimodal insertion). */
unsigned heat_missed(struct heat *h, uint64_t hash) {
    enum gone gone = heat_gone(h, hash);
    if (gone == GONE_UNKNOWN) return 1;
    if (gone <= GONE_OFTEN) {
        h->missed[gone]++;
        heat_set_gone(h, hash, GONE_SETTLED);
    }
    bool is_loop = LOAD(h->policy->once_share) < ONE / 3; /* nearly all evicted keys had come back before */
    return heat_is_lru(h) || (hash + h->tick) % (is_loop ? BIMODAL_PART_OF_LOOP : BIMODAL_PART) ? 2 : rules_of(h)->count_max;
}

/* -------------------------------------------------------------------- memory */

static void free_gone(struct heat *h, struct mem_account *account) {
    if (h->gone) mem_give(account, h->gone, (size_t)1 << h->gone_bits);
    h->gone = NULL;
}

void heat_fit(struct heat *h, struct shard *shard) {
    if (!h->policy) {
        h->policy = shard->config.heat ? shard->config.heat : &h->own;
        h->policy_tick = LOAD(h->policy->tick);
        tell_keys(h, shard_key_total(shard));
    }
    heat_sync(h, shard);
    unsigned bits = GONE_BITS_MIN;
    while (UINT64_C(1) << bits < h->keys) bits++;
    if (h->gone && bits <= h->gone_bits && bits + 2 >= h->gone_bits) return;
    free_gone(h, &shard->aside);
    h->gone_bits = bits;
    h->gone = memset(mem_take(&shard->aside, (size_t)1 << bits), 0, (size_t)1 << bits);
}

void heat_fini(struct heat *h, struct mem_account *account) {
    if (h->policy) tell_keys(h, 0);
    h->policy = NULL;
    free_gone(h, account);
}
