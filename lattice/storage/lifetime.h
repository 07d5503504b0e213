/* Decides when a key expires, from its expiries and the marks of its writes (marks.h). The result depends on the content alone, so nodes
 * with equal writes agree.
 *
 * A write is **timed** if made under a TTL. Most keys expire at their latest expiry, if any. Concurrent writes make three exceptions:
 *
 *   SET k x EX 9  and a later  SET k y      An expiry belongs to its value. The loser's expiry does not count.
 *   INCR k        and          DEL k        If the key had an expiry, DEL has removed that, too. A key with only timed writes and no
 *                                           expiry is an **orphan**, and absent. repair.c then writes the old expiry again, as a weak one.
 *   a weak expiry and          SADD k a     A weak expiry counts only while all writes are timed; in a string, only the winner must be.
 *
 * A **verdict** says which expiry counts in these cases. Only loose keys store one, so reads of other keys never look at marks.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_LIFETIME_H
#define ANNEAL_LATTICE_LIFETIME_H

#include "lattice/values/element.h"
#include "lattice/values/marks.h"

struct shard;
struct key;

enum expiry_verdict {
    VERDICT_LATEST, /* the latest expiry applies, if there is one */
    VERDICT_NEVER,  /* no expiry applies */
    VERDICT_ORPHAN,
    VERDICT_SIBLING, /* VERDICT_SIBLING + n: the expiry's sibling n applies */
};
#define EXPIRY_OF_ORPHAN 0
/* Cluster time often steps back a little. A step up to this size does not bring back what clients saw expire. */
#define STEP_BACK_MS 1000

int64_t expiry_latest(const struct element *expiry); /* the latest of concurrent expiries; EXPIRY_NEVER if there is none */
uint32_t expiry_origin(const struct key *key);       /* the replica that wrote the expiry that applies */
uint16_t lifetime_verdict(const struct shard *shard, const struct key *key);
int64_t lifetime_end(const struct key *key, uint16_t verdict);
/* When one of the concurrent values of a string would expire if it won. */
int64_t lifetime_end_of_string(const struct shard *shard, const struct key *key, const struct sibling *value);
int64_t lifetime_first_end(const struct key *key); /* the earliest of its concurrent expiries, whichever applies */
/* True if the key is live and its value is timed, but only weak expiries, or none, apply to that value. */
bool lifetime_lacks_expiry(const struct shard *shard, const struct key *key);
/* True if `expiry`, stored or not, applies to the key's current value. */
bool lifetime_would_count(const struct shard *shard, const struct key *key, const struct sibling *expiry);
/* True if `expiry` would not apply to the concurrent `value`, should that win. `has_lost`: a later write hides the value, so an EXPIRE
 * after that write may have seen both. */
bool lifetime_spares(const struct shard *shard, const struct element *string, const struct sibling *expiry, const struct sibling *value,
                     bool has_lost);
/* True if the live key has several expiries, and one of them was meant for another value. */
bool lifetime_has_losers(const struct shard *shard, const struct key *key);
/* The clock, with its mark, for an expiry that a client gives to this visible key now. */
uint64_t lifetime_expiry_clock(const struct shard *shard, const struct key *key);
/* The clock for a weak expiry. `covers`: it also applies to writes that are not timed. */
uint64_t lifetime_weak_clock(const struct shard *shard, const struct key *key, int64_t written_ms, bool covers);

/* True if the element is live, and all its live writes were made under an expiry. */
static inline bool element_is_timed(const struct element *e) {
    bool any = e->sibling_count > 0;
    for (uint32_t i = 0; i < e->sibling_count; i++)
        if (!(e->siblings[i].clock & MARK_TIMED)) return false;
    for (uint32_t i = 0; i < e->increment_count; i++) {
        if (!increment_live(&e->increments[i])) continue;
        if (!(e->increments[i].clock & MARK_TIMED)) return false;
        any = true;
    }
    return any;
}

#endif
