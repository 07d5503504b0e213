/* Tracks the copies that leaves (net/leaf) keep, so that the cost of a write grows only with the copies of its key.
 *
 * A **holder** is a leaf of this node, or a node of another group that has leaves (copy_streams.h). An entry pairs the id of a key with a
 * holder. The key's next change removes the entry, and tells the holder. So add the entry before the key is read.
 *
 * Threads: any. */
#ifndef ANNEAL_NET_ROUTING_INVALIDATION_COPY_INDEX_H
#define ANNEAL_NET_ROUTING_INVALIDATION_COPY_INDEX_H

#include "core/fifo.h"
#include "net/routing/destination.h"

#define COPY_ID_MAX (UINT64_MAX >> 16)
static inline uint64_t copy_id(uint64_t key_hash) { return key_hash >> 16; }

/* The index is locked during these calls, so they must not wait. */
struct copy_holder;
struct copy_holder_kind {
    bool is_leaf;
    void (*invalid)(struct copy_holder *h, uint64_t id);
    void (*flushed)(struct copy_holder *h);                                                  /* all the holder's copies are invalid */
    void (*suspect)(struct copy_holder *h, const struct slot_set *slots);                    /* changes of these keys may be missed */
    void (*purged)(struct copy_holder *h, uint64_t tag, enum purge_how how, uint64_t clock); /* only for leaves. Tag 0: all */
    void (*has_changes)(struct copy_holder *h); /* only for leaves: copy_index_take_changes is due */
};

/* Shared by the leaves of one thread. */
struct copy_changes {
    struct buf list; /* array of struct copy_change; guarded by the index's lock */
    atomic_bool has_any;
};

/* The caller sets `kind`, `changes` if the kind has has_changes, and zeroes the other fields. */
struct copy_holder {
    const struct copy_holder_kind *kind;
    struct copy_changes *changes;
    struct fifo_link link;
    uint32_t number;  /* identifies the holder in its entries; 0: it has none */
    uint32_t flushed; /* entries that flushes have removed lately */
};

struct copy_index *copy_index_new(struct host *host);
void copy_index_free(struct copy_index *x); /* all holders must have left */
void copy_index_tick(struct copy_index *x); /* about every 100 ms, by one thread, with no lock held */
void copy_index_follow_options(struct copy_index *x);
static inline struct copy_index *host_copy_index(const struct host *h) { return h->router->copy_index; }

void copy_index_join(struct copy_index *x, struct copy_holder *h);
void copy_index_leave(struct copy_index *x, struct copy_holder *h); /* later ticks free its entries */
bool copy_index_has_leaves(const struct copy_index *x);

/* Invalidates other entries if the holder has `most`, or if the index is full. False: there are too many holders. */
bool copy_index_add(struct copy_index *x, struct copy_holder *h, uint64_t id, uint64_t most) MUST_CHECK;
bool copy_index_has(struct copy_index *x, const struct copy_holder *h, uint64_t id);
bool copy_index_forget(struct copy_index *x, struct copy_holder *h, uint64_t id); /* true: it was the id's last entry */
void copy_index_follow(struct copy_index *x, struct shard *shard);                /* call it when a key of this locked shard is copied */

/* A write to a shard of this node has invalidated a leaf's copy. Flushes are left out. */
struct copy_change {
    struct copy_holder *holder;
    uint64_t key_hash;
    uint32_t shard;
};
/* Returns an array of the changes since the last call, at most 16,384. Call it in the thread that calls copy_index_leave for these
 * leaves. */
struct buf copy_index_take_changes(struct copy_index *x, struct copy_changes *from);

void copy_index_invalidate(struct copy_index *x, uint64_t id);
enum copy_audience { COPIES_OF_LEAVES, COPIES_OF_NODES };
void copy_index_suspect(struct copy_index *x, enum copy_audience audience, const struct slot_set *slots);
void copy_index_suspect_all(struct copy_index *x);

#define COPY_INDEX_COUNTS(X)                                                                                                               \
    X(leaves_tracked_copies, GAUGE, COUNT, "copies that this node tracks, for its own leaves and for those of other groups")               \
    X(leaves_tracked_bytes, GAUGE, BYTES, "memory for tracking copies; a part of used_memory")                                             \
    X(leaves_invalidations, COUNTER, COUNT, "copies that this node has invalidated one by one")                                            \
    X(leaves_displaced_copies, COUNTER, COUNT, "copies invalidated to make room for others, because of leaf-max-copies or maxmemory")
struct copy_index_counts {
    COPY_INDEX_COUNTS(METRIC_FIELD)
};
extern const struct metric_table copy_index_metrics;
struct copy_index_counts copy_index_counts(struct copy_index *x);

#endif
