/* Repairs the expiries of keys after a merge, by local writes. So, as with revocations, merges need no special rule.
 *
 *   what a merge has left                                       what this node writes
 *   timed writes whose expiry was removed, as by a DEL          that expiry again, as a weak one
 *   older writes, which that DEL had not seen                   that expiry again, as a weak one that covers them
 *   a key that was recreated, beside writes that had expired    it removes those writes, and their expiry
 *   a key that was recreated, beside an EXPIRE of the old one   it removes that expiry
 *
 * An evicted key waits until it is whole here. In the last two cases, lacked_may_be_new keeps it from being removed meanwhile.
 *
 * A merge only notes the keys, since it also runs where nothing may be written, as in the inspector. repair_lifetimes writes.
 * It also evicts remainders (remainders.h), removes stray consumers and revives keys (revival.h).
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EXPIRY_REPAIR_H
#define ANNEAL_LATTICE_EXPIRY_REPAIR_H

#include "core/sorted.h"
#include "lattice/storage/keys.h"
#include "lattice/values/element.h"

struct shard;
struct key;
struct handle;

/* Part of a shard: the keys whose TTL may need repair. Starts as {0}. */
struct doubts {
    struct doubt {
        uint64_t key_hash;
        int64_t lost_ms;     /* the time of an expiry that a merge has removed; INT64_MIN: none was */
        struct dot lost_dot; /* that expiry's dot; {0} if it can only apply to timed writes */
        uint64_t lost_clock; /* that expiry's clock; also 0 if it was evicted */
        uint64_t untimed;    /* for an evicted expiry: evicted_untimed_sum of the writes that it covered */
        uint64_t covered;    /* the lost expiry applied to the writes up to this clock */
        uint64_t survivor;   /* the clock of the latest write that survived the merge */
        bool lives_meet;     /* the key may have writes or expiries from before it was recreated */
    } * items;
    size_t count, cap;
    size_t sifted;         /* the items before this one are from merges that have ended */
    struct sorted waiting; /* one entry for each evicted key that awaits repair */
};

/* Hooks for merges: an expiry was removed; an element was changed, or a part of a key removed (before key_settle); the merge ends. */
void repair_expiry_lost(struct shard *shard, const struct key *key, uint64_t key_hash, const struct sibling *expiry);
/* A peer sent the key with this expiry, which is missing here. */
void repair_expiry_missed(struct shard *shard, uint64_t key_hash, int64_t at_ms);
void repair_joined(struct shard *shard, const struct handle *handle);
void repair_removed(struct shard *shard, const struct key *key, uint64_t key_hash);
void repair_lacks_less(struct shard *shard, uint64_t key_hash);   /* some of the key's ghosts were refilled or removed */
void repair_may_be_whole(struct shard *shard, uint64_t key_hash); /* repair_lacks_less for ghosts of any kind */
void repair_merge_ends(struct shard *shard);

int64_t key_begun_ms(const struct key *key); /* when the key was last created. INT64_MIN: that write is gone */
void key_clear_expiry(struct shard *shard, struct key *key, int64_t now_ms); /* removes the expiry by a write. The key may be freed */
void repair_lifetimes(struct shard *shard, int64_t now_ms);
void repair_list_waiting(struct shard *shard, struct buf *key_hashes); /* appends the keys whose repair needs their evicted values */
void repair_fini(struct shard *shard);

/* Removes the consumers that a merge has left without their stream.
 *
 * A worker that polls writes its consumer, and nothing else. If that is concurrent with DEL or SET, the consumer would show as an empty
 * stream. A consumer that overtakes the creation of its stream goes as well: it has nothing pending, and its next poll writes it again.
 *
 * Threads: hold the shard's lock. */
void strays_note(struct shard *shard, const struct key *key, uint64_t key_hash); /* a merge has changed the key */

#endif
