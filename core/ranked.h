/* An ordered collection of pointers that can find an item by its rank, and the rank of an item. A sorted set keeps its members in one.
 *
 * The first item has rank 0, the last one count - 1. Items are inserted and removed by rank, so the caller decides on their order. To
 * search, the caller passes a function `below`, which says whether an item comes before the place that is searched. A sorted set of
 * members {score, name} adds and removes one like this, where `member_key` returns the score, and `member_below` compares score and name:
 *
 *     ranked_insert(&r, ranked_find(&r, m->score, member_below, m), m, &member_key, account);
 *     ranked_remove(&r, ranked_find(&r, m->score, member_below, m), account);
 *
 * ZRANGEBYSCORE k (5 +inf begins at the rank that ranked_find returns for the key 5 and a `below` that is true for scores up to 5.
 *
 * A **key** is a number that never decreases from one item to the next, such as the score. The collection copies the key of one item in
 * 64. So a search reads few items, which are seldom in the processor's cache. `below` decides between items with equal keys.
 *
 * An item can be a **run**: it stands for several that follow one another, and takes so many ranks. This is its weight. All other items
 * have weight 1. A list keeps many short items in one allocation, which is a run here.
 *
 * All calls take O(log n), unless they say otherwise. An item takes about 9.3 bytes after random inserts, and 8.4 if items came in order.
 * A collection of 10 items takes 96 bytes in all.
 *
 * Starts as {0}. The collection does not own the items. The caller must insert each item once, and at its place in the order. Ranks that
 * do not exist fail an assertion. Not thread-safe. */
#ifndef ANNEAL_CORE_RANKED_H
#define ANNEAL_CORE_RANKED_H

#include <assert.h>
#include <stdbool.h>
#include <stdint.h>

#include "core/mem.h"

struct ranked {
    void *slots; /* pointers to items, or struct ranked_child */
    uint64_t count : 48; /* items; the rest is for ranked.c */
    uint64_t width : 8;
    uint64_t height : 8;
};
/* Only for ranked.c, relocate.c and their tests. */
struct ranked_child {
    struct ranked node;
    double key;
};

/* Returns the rank of the first item for which `below(item, probe)` is false, or r->count if there is none. `below` must be true for
 * some items at the front and false for all others. It must be true for items with a smaller key than `key`, and false for those with a
 * greater one. If `key` is NAN, `below` alone decides, as for ZRANGEBYLEX and for collections without keys. `below` may be called with
 * any item. */
uint64_t ranked_find(const struct ranked *r, double key, bool (*below)(const void *item, const void *probe), const void *probe);
/* ranked_find for an item that is in the collection, which has no runs. It is quicker, since it compares pointers in the last step. */
struct ranked_place {
    uint64_t rank;
    void **slot; /* its neighbours are slot[-1] and slot[1]; NULL if they are not. Any item that belongs between them may be stored here */
};
struct ranked_place ranked_place_of(const struct ranked *r, const void *item, double key, bool (*below)(const void *item, const void *probe), const void *probe);
void *ranked_at(const struct ranked *r, uint64_t rank);

/* A function that returns the key of an item, and its second argument. It may be called with any item. */
struct ranked_key {
    double (*of)(const void *item, const void *arg);
    const void *arg;
};

/* Inserts an item at a rank, which is at most r->count. The items from there on move up by one. All insertions into one collection take the
 * same key, or all take NULL, for a collection without keys. To change the score of a member, remove it first and insert it again. */
void ranked_insert(struct ranked *r, uint64_t rank, void *item, const struct ranked_key *key, struct mem_account *account);
/* Returns the item that had this rank. */
void *ranked_remove(struct ranked *r, uint64_t rank, struct mem_account *account);
/* Replaces the pointer at a rank, because the item moved in memory. Find the rank before the item moves, since a search may read it. */
void ranked_replace(struct ranked *r, uint64_t rank, void *item);
#define RANKED_WEIGHT_MAX 65536u
/* The same for a run. `rank` must not be inside of another one. */
void ranked_insert_run(struct ranked *r, uint64_t rank, void *run, uint64_t weight, const struct ranked_key *key, struct mem_account *account);
/* Replaces the item that has this rank, and its weight. */
void ranked_put_run(struct ranked *r, uint64_t rank, void *run, uint64_t weight);
struct ranked_run {
    void *item;
    uint64_t start, weight; /* it has the ranks [start, start + weight) */
};
struct ranked_run ranked_run_at(const struct ranked *r, uint64_t rank);
struct ranked_run ranked_end(const struct ranked *r, bool last); /* the first item, or the last one */
/* Fills an empty collection with items in their order, in O(n). */
void ranked_build(struct ranked *r, void *const *items, uint64_t count, const struct ranked_key *key, struct mem_account *account);
/* Frees everything except the items, in O(n), and leaves {0}. */
void ranked_fini(struct ranked *r, struct mem_account *account);

/* Returns how much memory the collection uses, and adds the number of its allocations to *pieces. Checks of the accounts use this. */
uint64_t ranked_bytes(const struct ranked *r, uint64_t *pieces);

/* Walks over the items, forwards or backwards. A step takes O(1). The collection must not change meanwhile, and have no runs. */
struct ranked_walk {
    const struct ranked *ranked;
    uint64_t rank; /* of the item that ranked_next returns */
    void *const *leaf; /* the items with ranks from leaf_rank on */
    uint64_t leaf_rank, leaf_count;
};
/* Starts in front of the item with this rank, or behind the last item if the rank is r->count. */
static inline struct ranked_walk ranked_walk(const struct ranked *r, uint64_t rank) {
    assert(rank <= r->count);
    return (struct ranked_walk){.ranked = r, .rank = rank};
}
/* Return the item behind or in front of the walk's place, and move past it. NULL is the end. */
void *ranked_next(struct ranked_walk *walk);
void *ranked_prev(struct ranked_walk *walk);

#endif
