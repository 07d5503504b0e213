/* The part of spill.h that only the cache layer uses. Hold the shard's lock for every call. */
#ifndef ANNEAL_LATTICE_SSD_SPILL_STATE_H
#define ANNEAL_LATTICE_SSD_SPILL_STATE_H

#include "core/sorted.h"
#include "lattice/ssd/spill.h"

struct spill {
    const struct spill_port *port;
    struct sorted entries;
    struct sorted sums; /* for each resident key: its hash, and spill_record.sum */
    /* Hashes of keys that were read back once, the oldest first. They spill before others, so that a scan pushes no hot key out. */
    struct buf probation;
    size_t probation_at;
    uint64_t changing; /* hash of the key being spilled or read back; 0: none */
    struct {
        uint64_t heard, from; /* purges_heard when the pass began; the next hash */
        bool runs;
    } sweep;
};

/* COUNTED: shard_key_count counts the key by this entry. TIMED: it counts as expiring. READ: it was read since the last
 * shard_cull_record. */
struct spill_entry {
    uint64_t key_hash;
    uint64_t place : SPILL_PLACE_BITS, database : 7, is_counted : 1, is_timed : 1, is_resident : 1, is_wanted : 1, was_read : 1;
};
_Static_assert(sizeof(struct spill_entry) == 16, "each key has one");

/* The result is valid until another entry is added or removed. */
struct spill_entry *spill_find(const struct shard *shard, uint64_t key_hash);
void spill_enter(struct shard *shard, struct spilled_key key, unsigned database); /* replaces the key's entry */
void spill_drop(struct shard *shard, uint64_t key_hash);
void spill_note_sum(struct shard *shard, uint64_t key_hash, uint64_t sum);
/* Call it when ghosts of a key have gone, and when it begins or ceases to live or to be held. */
void spill_review(struct shard *shard, uint64_t key_hash);
void spill_read_now(struct shard *shard, uint64_t key_hash);             /* the hook needs_base */
void spill_refills(struct shard *shard, uint64_t key_hash, bool begins); /* see struct hooks */
void spill_clear(struct shard *shard);
void spill_free(struct shard *shard);

/* For evict.c. spill_begin finds or makes the key's record, and returns false if the port has no room. Make the ghosts before spill_end. */
bool spill_begin(struct shard *shard, const struct key *key, uint64_t key_hash, uint64_t sum, bool may_put);
bool spill_has_copy(const struct shard *shard, uint64_t key_hash); /* the key was read back, and may not have changed */
void spill_end(struct shard *shard, bool is_warm);                 /* a warm key counts as read */
uint64_t spill_take_from_probation(struct spill *s);
bool spill_cull_any(struct shard *shard, const struct eviction *how, int64_t now_ms); /* false: none of the next keys could be dropped */
struct key *spill_next_on_probation(struct shard *shard);                             /* NULL: too few keys are on probation */

/* True if an expired key must be read back first: notifications need its name, or its expiry depends on its values. */
bool spill_delays_expiry(struct shard *shard, const struct key *key, uint64_t key_hash);
void spill_sweep_purged(struct shard *shard); /* after a purge, it slowly reads back the keys that have tags */

#endif
