/* The part of shard.h that storage provides: reading keys and fields, whatever their form. shard.h has the rules for all calls. */
#ifndef ANNEAL_LATTICE_STORAGE_KEYS_H
#define ANNEAL_LATTICE_STORAGE_KEYS_H

#include "core/bytes.h"
#include "core/ranked.h"
#include "core/rng.h"
#include "core/status.h"
#include "core/table.h"
#include "lattice/values/database.h"
#include "lattice/values/dot.h"
#include "lattice/values/element.h"
#include "lattice/values/hash.h"
#include "lattice/values/type.h"

struct conflicts;
struct recent;
struct purges;
struct shard;
struct key;
struct field; /* a member of a set, a field of a hash, ... */

#define EXPIRY_NEVER INT64_MAX
#define FIELD_EXPIRY_MAX ((INT64_C(1) << 46) - 1) /* as in Redis */
#define SHARD_CELLS 256u                          /* hash ranges by which anti-entropy compares two copies of a shard */
#define SHARD_CELLS_BYTES (SHARD_CELLS / 8)       /* one bit for each cell */
#define SHARD_LARGE 2048u                         /* elements of a large collection; removing them one by one takes about 2 ms */
#define SHARD_FINE_BITS_MOST 12u                  /* a cell can be divided further, into up to 1 << 12 = 4,096 parts */

struct shard_config {
    struct replicas *replicas;         /* shared by all shards of the node; free it after them */
    struct hash_seed seed;             /* the same on every node of the cluster */
    uint32_t self;                     /* this process's replica index */
    uint64_t log_bytes_max;            /* limit of the replication log; its oldest records are dropped */
    bool shared;                       /* several threads use the shard; builds that check locks check this one */
    struct conflicts *conflicts;       /* recent concurrent writes (conflicts.h), or NULL; free it after the shards */
    struct mem_total *total;           /* counts the memory of all shards of a node; may be NULL */
    struct purges *purges;             /* the purged tags of the node (purges.h); free it after the shards. NULL: no tag is ever purged */
    uint32_t large;                    /* elements from which a collection has a tally (tally.h); 0: SHARD_LARGE */
    struct recent *new_keys;           /* gets the keys that writes of peers have created, with the times of these writes; or NULL */
    struct key_sample *sample;         /* shared by a node's shards (key_sample.h), or NULL */
    struct heat_policy *heat;          /* shared by a node's shards (heat.h); free it after them. NULL: the shard has its own */
    struct ties *ties;                 /* shared by a node's shards (ties.h), or NULL */
    struct cache_keys *cache_keys;     /* shared by a node's shards (cache_keys.h), or NULL */
    bool has_raft_format;              /* see shard_has_raft_format */
    struct lazy_flushes *lazy_flushes; /* see lazy_flush.h; may be NULL */
};

/* True for the shard of decided keys, and for trial runs. The Raft leader is the only writer of decided keys, so nothing is merged. The
 * Raft log's deltas and images therefore leave out bases, resets, marks of deletes, and the order of fields. A key that is deleted or
 * transferred in slices is not hidden. */
bool shard_has_raft_format(const struct shard *shard);

/* ------------------------------------------------------------------- reading */

/* A key's name, as it is stored (database.h), and its hash, which is computed only once. */
struct key_ref {
    struct bytes name;
    uint64_t hash;
};
struct key_ref shard_ref(const struct shard *shard, struct bytes name);

/* Prefetches a key that will be looked up soon. Commands further down a pipeline use this, so that their cache misses
 * overlap. Call it for all keys with the first step, then for all with the next one: the slot in the table, then the key. */
enum shard_hint { SHARD_HINT_PLACE, SHARD_HINT_KEY, SHARD_HINTS };
void shard_hint(const struct shard *shard, uint64_t key_hash, enum shard_hint step);

enum key_type key_type(const struct shard *shard, const struct key *key);
const char *key_encoding(const struct key *key, enum key_type type); /* for OBJECT ENCODING; NULL for a string, whose value decides */
struct bytes key_name(const struct key *key);
int64_t key_expiry(const struct key *key); /* EXPIRY_NEVER if the key has none */

/* The string as clients see it: the value that was written last, plus the increments if it is a number. */
struct bytes key_string(const struct shard *shard, const struct key *key, struct scratch *scratch);
bool key_integer(const struct shard *shard, const struct key *key, int64_t *out); /* parses key_string as bytes_to_i64 does */
bool key_is_counter(const struct key *key);                                       /* the string has increments */

uint64_t key_field_count(const struct key *key, enum key_type type); /* live fields only */
struct field *key_field(const struct shard *shard, const struct key *key, enum key_type type, struct bytes name);
/* The dot of the newest write to a live field; {0} if it only has increments. */
struct dot key_field_dot(const struct shard *shard, const struct key *key, const struct field *field);
/* The live fields, sorted, for a type that has an order, such as sorted sets. key_field_rank is a field's position there. */
const struct ranked *key_order(const struct key *key, enum key_type type);
uint64_t key_field_rank(const struct shard *shard, const struct key *key, enum key_type type, const struct field *field);
/* Use these functions instead of ranked_at for list items and stream entries, which are stored in runs. A returned element and its name
 * stay valid for ORDER_SHOWN more calls. */
#define ORDER_SHOWN 8u
struct field *order_at(const struct ranked *order, uint64_t rank);
uint64_t order_below(const struct ranked *order, struct bytes name); /* how many elements have lower names */
/* Walks over the elements, forwards or backwards, like ranked_walk. */
struct order_walk {
    const struct ranked *order;
    uint64_t rank;
    struct ranked_run at; /* the run that has the last element */
};
static inline struct order_walk order_walk(const struct ranked *order, uint64_t rank) {
    return (struct order_walk){.order = order, .rank = rank};
}
struct field *order_next(struct order_walk *walk);
struct field *order_prev(struct order_walk *walk);
/* If the next element of a list begins a run without this value, skips that run. Returns how many elements it has skipped. */
uint64_t order_skip_others(struct order_walk *walk, bool back, struct bytes value);

/* Returns how many fields have names below this one, for a type whose order is that of names. */
uint64_t key_fields_below(const struct key *key, enum key_type type, struct bytes name);
/* Iterates over the live fields. Start with *at = 0; NULL is the end. */
struct field *key_field_next(const struct key *key, enum key_type type, size_t *at);
struct bytes field_name(const struct field *field);
/* The field's value; empty for members of sets. */
struct bytes field_value(const struct shard *shard, enum key_type type, const struct field *field, struct scratch *scratch);
/* The field's value as clients see it. */
struct bytes field_text(const struct shard *shard, enum key_type type, const struct field *field, struct scratch *scratch);
/* All field functions skip hash fields that had expired when the key was looked up. EXPIRY_NEVER: the field has no expiry. */
int64_t field_expiry(const struct shard *shard, const struct key *key, const struct field *field);
bool key_has_field_expiries(const struct key *key);                       /* ignores expired fields */
double field_score(const struct shard *shard, const struct field *field); /* for a member of a sorted set */

uint64_t shard_key_count(const struct shard *shard);      /* in memory or on the SSD, of all databases; needs no lock */
uint64_t shard_resident_count(const struct shard *shard); /* without keys on the SSD; needs no lock */
uint64_t shard_expiring_count(const struct shard *shard); /* keys with a time to live; needs no lock */
struct database_counts {
    uint64_t keys, expiring;
};
struct database_ttls { /* estimates: cache/features.h */
    uint64_t mean_ms, timed_hashes;
};
struct database_counts shard_database_counts(const struct shard *shard, unsigned database);   /* with evicted keys; needs no lock */
void shard_add_counts(const struct shard *shard, struct database_counts sums[UINT8_MAX + 1]); /* of each stored database; needs no lock */
struct keys_at {                                                                              /* a cursor over the keys of all databases */
    const struct base *base;                                                                  /* NULL: database 0 */
    size_t slot;
};
/* As shard_key_random and shard_key_scan, for live fields. */
struct field *key_field_random(const struct key *key, enum key_type type, struct rng *rng);
uint32_t key_field_scan(const struct shard *shard, const struct key *key, enum key_type type, uint32_t cursor, size_t want,
                        void (*visit)(struct field *field, void *arg), void *arg);

/* -------------------------------------------------------------- evicted keys */

/* True if a peer has sent ghosts whose values have not arrived yet. Needs no lock. */
bool shard_lacks_values(const struct shard *shard);
uint64_t shard_evicted_count(const struct shard *shard); /* ghosts; a hash has one for each field */
/* True if the key exists, and something of it is evicted. *expiry is when it expires. */
bool shard_is_evicted(struct shard *shard, struct key_ref ref, int64_t now_ms, int64_t *expiry);
/* True if a key of this database has ghosts, unless these show that it has expired. */
bool shard_may_be_evicted(struct shard *shard, unsigned database, uint64_t key_hash, int64_t now_ms);
/* True if the key's expiry depends on evicted data: values are concurrent, or the expiry is missing or may be another value's. */
bool shard_expiry_is_unsure(struct shard *shard, struct key_ref ref);
bool shard_has_ghosts(const struct shard *shard, uint64_t key_hash); /* something of the key is evicted */
/* Stores the hashes of some evicted keys, in order from `from` on, and returns how many. */
size_t shard_evicted_keys(const struct shard *shard, uint64_t from, uint64_t *out, size_t most);

/* ----------------------------------------------------------- the whole shard */

/* The version vector of the writes that this shard has applied. */
const struct vclock *shard_applied(const struct shard *shard);
uint64_t shard_write_count(const struct shard *shard); /* applied writes of all replicas, including retired ones */
uint32_t shard_self(const struct shard *shard);
/* The counter of this node's last write. */
uint64_t shard_own(const struct shard *shard);
/* The bytes of all values that this node has written to new elements of collections, such as the items of a queue. */
uint64_t shard_added_bytes(const struct shard *shard);
/* Marks the current position, to find out later whether this node has written to the shard since. */
void shard_mark_own(struct shard *shard);
bool shard_wrote_since_mark(const struct shard *shard);
/* Remembers that the write-ahead log has all own writes up to the mark, so that reads need not ask it. */
void shard_note_logged(struct shard *shard);
bool shard_is_logged(const struct shard *shard);
/* A hash of the live content: equal on nodes whose copies are equal. */
uint64_t shard_digest(const struct shard *shard);
/* Estimates the key's memory from `samples` of its fields; 0: from all. */
uint64_t key_mem_bytes(const struct key *key, uint64_t samples);

/* The element count from which a collection is large. A slice of a long job handles half as many, and a single step at most four times as
 * many. */
uint32_t shard_large(const struct shard *shard);
static inline uint32_t shard_tallied(const struct shard *shard) { return shard_large(shard) / 4 + 1; } /* see tally.h */
static inline size_t shard_slice(const struct shard *shard) { return shard_large(shard) / 2; }
static inline uint64_t shard_step_most(const struct shard *shard) { return UINT64_C(4) * shard_large(shard); }
/* Frees about `most` elements of large collections that were removed (lazy_free.h). True if some are left. */
bool shard_sweep(struct shard *shard, size_t most);

/* Counts of rare code paths. The simulator checks that its runs cover them. */
#define SHARD_PATHS(X)                                                                                                                     \
    X(answers_named, "answers read: elements from the log")                                                                                \
    X(answers_cells, "answers read: cells that differ")                                                                                    \
    X(answers_finer, "answers read: parts of cells that differ")                                                                           \
    X(answers_whole, "answers read: the whole shard")                                                                                      \
    X(answers_in_pieces, "answers that came in pieces")                                                                                    \
    X(merge_slices, "slices of answers that were merged key by key")                                                                       \
    X(keys_merged_early, "keys of such answers that a command needed before their turn")                                                   \
    X(keys_merged_in_slices, "large collections of such answers")                                                                          \
    X(answer_slices, "slices in which large shards were read for pieces")                                                                  \
    X(pieces, "pieces of answers, without the last ones")                                                                                  \
    X(learned_late, "writes that came after a pull, and that its answer removed")                                                          \
    X(flushes_heard, "FLUSHALLs of other nodes")                                                                                           \
    X(flush_resets, "keys with increments that a FLUSHALL here reset")                                                                     \
    X(databases_deleted, "flushes that deleted each key of their databases")                                                               \
    X(lazy_frees, "large collections that were removed in one step")                                                                       \
    X(survivors, "of these, the ones that had concurrent writes")                                                                          \
    X(slices, "slices of large collections that were removed or evicted")                                                                  \
    X(resets_forgotten, "elements whose dead increments were forgotten")                                                                   \
    X(counters_folded, "counters whose increments of retired replicas were added up")                                                      \
    X(resets_early, "elements whose dead increments were looked at before all members had the reset")                                      \
    X(records_cut, "records cut from the log before they were stable")                                                                     \
    X(patches_read, "patches of long strings that were read")                                                                              \
    X(patches_refused, "deltas with a patch whose base was not here")                                                                      \
    X(losers_removed, "keys from which a value was removed because it had lost against a concurrent DEL, eviction or write")               \
    X(deletes_forgotten_early, "deletes that were forgotten for lack of room, before all members had them")                                \
    X(deltas_encoded, "deltas of own writes that were encoded")                                                                            \
    X(deltas_shared, "deltas of own writes that were encoded for another reader already")
struct shard_paths {
#define X(name, help) uint64_t name;
    SHARD_PATHS(X)
#undef X
};
const struct shard_paths *shard_paths(const struct shard *shard);

/* How often the shard was locked. Code that must not release the lock in between compares two of these counts. Only builds
 * with LOCKS_CHECKED count (sanitizers and planted faults); others return 0. Such a build also aborts if a thread uses a
 * shared shard without its lock. */
#ifdef LOCKS_CHECKED
uint64_t shard_lock_count(const struct shard *shard);
#else
static inline uint64_t shard_lock_count(const struct shard *shard) { return (void)shard, 0; }
#endif

/* Reads all concurrent values of a string or a field, for hidden keys that choose among them by a rule of their own.
 *
 * Threads: hold the shard's lock. The bytes are valid until the shard changes. */

/* `index` counts from 0. False: there are fewer siblings. */
bool key_string_sibling(const struct key *key, uint32_t index, struct bytes *out);
bool field_sibling(const struct field *field, uint32_t index, struct bytes *out);

#endif
