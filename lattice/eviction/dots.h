/* Sets of dots, and the queries on ghosts (storage/ghosts.h) that need them. A vector cannot say which values a node has: it may have
 * applied a:1 to a:9, and have got only a ghost of a:4. The set {a:1-3, a:5-9} says so.
 *
 * Threads: hold the lock of a shard that is passed. */
#ifndef ANNEAL_LATTICE_EVICTION_DOTS_H
#define ANNEAL_LATTICE_EVICTION_DOTS_H

#include "core/bytes.h"
#include "lattice/values/dot.h"

/* An inclusive range of one replica's dots. Empty if `first` is above `last`. */
struct dot_range {
    struct dot first, last;
};
/* The dots whose counter is above `after`, up to `last`. */
static inline struct dot_range dots_after(uint32_t replica, uint64_t after, uint64_t last) {
    if (after >= last) return (struct dot_range){dot_make(replica, 1), dot_make(replica, 0)};
    return (struct dot_range){dot_make(replica, after + 1), dot_make(replica, last)};
}

/* Initialise it with {0}. */
struct dot_set {
    struct dot_range *at; /* sorted, disjoint and not adjacent */
    uint32_t count, cap;
};
#define DOT_SET_EACH(range, set) for (const struct dot_range *(range) = (set)->at; (range) && (range) < (set)->at + (set)->count; (range)++)
void dot_set_add(struct dot_set *set, struct dot_range range);
void dot_set_add_except(struct dot_set *set, struct dot_range range, const struct dot_set *except);
void dot_set_join(struct dot_set *into, const struct dot_set *from);
bool dot_set_covers(const struct dot_set *set, struct dot_range range);
bool dot_set_overlaps(const struct dot_set *set, struct dot_range range);
uint64_t dot_set_size(const struct dot_set *set); /* in dots */
void dot_set_fini(struct dot_set *set);

struct shard;
/* Adds those dots of `asked` that are applied, unless only their ghost has come. A step (values/past.h) stands for all retired replicas.
 * `keys`, if not NULL, gets the key hashes of such ghosts, until it has `keys_max`. */
void shard_find_had(const struct shard *shard, const struct dot_set *asked, struct dot_set *had, struct buf *keys, size_t keys_max);
/* Removes the dots whose values this node cannot send to a peer. */
void shard_drop_lacked(const struct shard *shard, struct dot_set *set);
/* This node's writes since shard_mark_own. */
struct dot_range shard_dots_since_mark(const struct shard *shard);
uint64_t shard_bytes_since_mark(const struct shard *shard); /* the size of those writes' values; short ones may be left out */

/* Values that other members have, besides those of shard_set_elsewhere. The caller may change the set. */
struct dot_set *shard_dots_elsewhere(struct shard *shard);
bool dot_is_elsewhere(const struct shard *shard, struct dot dot); /* another member has the value */
/* True if the dots are this process's, and no other member has some of them. */
bool shard_has_unconfirmed(const struct shard *shard, struct dot_range dots);
/* Adds this process's writes to the key that no other member has. For a large key, it also adds the shard's earlier ones. */
void shard_find_unconfirmed(struct shard *shard, uint64_t key_hash, struct dot_set *out);

/* True if test() holds for the writer of each ghost of the key, or of each value that is here. */
typedef bool writer_test(const void *arg, uint32_t replica, bool is_learned);
bool shard_ghosts_are_by(const struct shard *shard, uint64_t key_hash, writer_test *test, const void *arg);
bool shard_values_are_by(struct shard *shard, uint64_t key_hash, writer_test *test, const void *arg);
/* The key's approximate memory; 0: it is not in memory. */
uint64_t shard_key_bytes(const struct shard *shard, uint64_t key_hash);

#endif
