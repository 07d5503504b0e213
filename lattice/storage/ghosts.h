/* Evicted values. A node that is full drops the bytes of a value and keeps a ghost: the hashes of its names, its dot, and its part of the
 * sum of its cell.
 *
 *   value   k "some text"  a:7           the element as it was
 *   ghost   8f3c..  string  a:7  52e1..  the same element without names and bytes
 *
 * The bytes of a value belong to its dot for ever. So merges treat a ghost like the value: a later write removes its dot, and a dot that the
 * context has never comes again. Sums stay equal to those of the other nodes. A node that has the bytes can give them back at any time
 * (shard_read_key), however late.
 *
 * A ghost also has the number of its database, since FLUSHDB must know which ones to delete.
 *
 * A ghost takes 24 bytes, one of a field or an expiry 32. Increments are never evicted: each replica's own total must survive, or its next
 * increment would start from nothing.
 *
 * Ghosts are sorted by key. Beyond the first 256, those of a collection are in its **overflow**, sorted by field, and take 24 bytes.
 *
 * A key with ghosts, of which something is here all the same, is **partial**. For example, a peer has added a field since the others were
 * evicted. Clients do not see it until the rest is here again.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_GHOSTS_H
#define ANNEAL_LATTICE_GHOSTS_H

#include "lattice/storage/state.h"

struct ghost {
    uint64_t key_hash, field_hash;
    struct dot dot;
    uint64_t hash; /* of the element with this sibling alone: element_hash */
    int64_t at_ms; /* KIND_EXPIRY: its value */
    bool timed;    /* a value with MARK_TIMED */
    bool learned;  /* a peer sent it: the value was never here. In a shard that spills: the value is in no record */
    uint8_t database;
    struct bytes key; /* only in a lean message (replication/lean.h): the key's name. Else its `data` is NULL */
    uint64_t clock;   /* only in a lean delta; else 0 */
};

static inline bool ghost_is_value(const struct ghost *g) { return g->field_hash != KIND_EXPIRY && !kind_is_remark(kind_of(g->field_hash)); }

/* An expiry fits into a ghost unless its time is absurd, and a dot unless its counter is. */
bool ghost_takes_time(int64_t at_ms);
#define GHOST_COUNTER_BITS 38U
static inline bool ghost_takes_dot(struct dot dot) { return !(dot_counter(dot) >> GHOST_COUNTER_BITS); }
static inline bool ghost_takes_database(unsigned database) { return database < DATABASES_MAX; }
#define GHOST_STRING_BYTES 27U /* with the free places around it */
#define GHOST_OTHER_BYTES 36U
/* The ghost that a sibling of the element would leave. */
struct ghost ghost_of_sibling(const struct shard *shard, const struct handle *handle, const struct sibling *sibling);
/* ghost_of_sibling just after handle_begin_change, whose hash it reuses. */
struct ghost ghost_in_change(const struct shard *shard, const struct handle *handle, const struct sibling *sibling);
/* Adds a ghost for a value that was here. Its element has just been removed. */
void ghosts_add(struct shard *shard, const struct ghost *ghost);
/* Adds a ghost that a peer sent, and of which neither the ghost nor the value is here yet. */
void ghosts_learn(struct shard *shard, const struct ghost *ghost);
void ghost_arrived(struct shard *shard, const struct ghost *ghost, bool is_new); /* tells the hooks */
/* Removes the ghosts of an element, or of a whole key (KIND_KEY), for which gone() is true; it is called once for each. Returns how many. */
size_t ghosts_drop_if(struct shard *shard, uint64_t key_hash, uint64_t field_hash, bool (*gone)(struct dot dot, const void *arg), const void *arg);
/* The same for all ghosts for which in_scope() is true. NULL: all are. `only` is the hash of a key, or NULL for all keys. */
void ghosts_drop_all_if(struct shard *shard, const uint64_t *only, bool (*in_scope)(const struct ghost *ghost, const void *scope), const void *scope,
                        bool (*gone)(struct dot dot, const void *arg), const void *arg);
/* Removes the ghosts of a key for which gone() is true, in one pass, and returns how many. */
size_t ghosts_take_if(struct shard *shard, uint64_t key_hash, bool (*gone)(const struct ghost *ghost, void *arg), void *arg);
/* Notes whether clients of other nodes use an evicted key, and returns what was noted before. A key that was just evicted counts as used. */
bool ghosts_set_wanted(struct shard *shard, uint64_t key_hash, bool wanted);
void ghosts_set_all_unwanted(struct shard *shard);
/* Says whether the shard's count `evicted` includes the key, and its evicted expiry. Call it again after ghosts of the key were removed. */
void ghosts_set_counted(struct shard *shard, uint64_t key_hash, bool counts_key, bool counts_expiry);
/* Finds the evicted key with the least hash from `from` on. False: there is none. */
bool ghosts_next_key(const struct shard *shard, uint64_t from, uint64_t *key_hash);

/* For shards that spill (ssd/spill.h). */
struct ghosts_summary {
    uint64_t spilled, lacked, sum; /* the sum of their hashes */
    int64_t expiry;                /* as ghosts_expiry */
    bool has_spilled_value;
    uint8_t database;
};
struct ghosts_summary ghosts_summarise(const struct shard *shard, uint64_t key_hash);
void ghosts_set_learned(struct shard *shard, uint64_t key_hash, bool learned);
bool ghosts_next_learned(const struct shard *shard, uint64_t from, uint64_t *key_hash); /* as ghosts_next_key */
uint64_t ghost_hash(const struct shard *shard, uint64_t key_hash, uint64_t field_hash, const struct payload *value); /* needs no lock */
bool ghost_is_of(const struct shard *shard, const struct ghost *ghost, const struct payload *value);

/* Goes through the ghosts of a key, or through all. The ghosts must not change meanwhile. */
struct ghost_walk {
    uint64_t key_hash;
    bool of_key, others;
    struct sorted_at at;
    const struct ghost_overflow *overflow; /* the one that `at` is in, or NULL */
};
struct ghost_walk ghosts_of(const struct shard *shard, uint64_t key_hash);
struct ghost_walk ghosts_all(void);
bool ghosts_next(const struct shard *shard, struct ghost_walk *walk, struct ghost *out);

bool ghosts_have(const struct shard *shard, uint64_t key_hash);       /* true if the key has any */
bool ghosts_have_value(const struct shard *shard, uint64_t key_hash); /* true if not all of them are expiries and notes */
/* The latest expiry among the key's ghosts, and who wrote it. INT64_MIN: there is none. */
int64_t ghosts_expiry(const struct shard *shard, uint64_t key_hash, uint32_t *origin);

void ghosts_fini(struct shard *shard);

/* Finds the ghosts of one element, and does not decode the others of a large collection. */

/* An expiry's record stores its time instead of a hash, above the three bits of the kind. */
static inline bool ghosts_can_seek(uint64_t field_hash) { return kind_of(field_hash) != KIND_KEY && kind_of(field_hash) != KIND_EXPIRY; }

/* ghosts_next for a walk from ghosts_of. It may skip ghosts of other elements, so the caller still compares `field_hash`. */
bool ghosts_seek(const struct shard *shard, struct ghost_walk *w, uint64_t field_hash, struct ghost *out);

/* A partial ghosts_summarise: sets `expiry`, `has_spilled_value`, and whether `spilled` is 0. */
static inline struct ghosts_summary ghosts_find_spilled(const struct shard *shard, uint64_t key_hash) {
    struct ghosts_summary s = {.expiry = ghosts_expiry(shard, key_hash, &(uint32_t){0})};
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); !s.has_spilled_value && ghosts_next(shard, &w, &ghost);) {
        s.spilled += !ghost.learned;
        s.has_spilled_value = !ghost.learned && ghost_is_value(&ghost);
    }
    return s;
}

/* Queries on a key's evicted or spilled writes. Hold the shard's lock. */

/* True if an evicted write of the key is beyond the vector. For a hidden key, any evicted write counts. */
bool evicted_dots_exceed(const struct shard *shard, uint64_t key_hash, const struct vclock *vector);
/* Sums the dots of locally evicted values that were written without a TTL. */
uint64_t evicted_untimed_sum(const struct shard *shard, uint64_t key_hash);

#endif
