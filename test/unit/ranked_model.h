/* core/ranked.h beside an array that is kept in order, for its unit test and its fuzz target. Both choose the steps, and
 * check the rules of the tree and the answers of the collection after each one, or after some where there are many items.
 *
 * Items have keys, many of them equal, and numbers that decide between those: the item with rank n has the number 2n. So there is
 * an odd number between any two items for searches that find none. */
#ifndef ANNEAL_TEST_RANKED_MODEL_H
#define ANNEAL_TEST_RANKED_MODEL_H

#include <math.h>
#include <string.h>

#include "core/ranked.h"

/* Returns the rank of an item, which must be there. `below` compares two items. */
static inline uint64_t ranked_rank(const struct ranked *r, double key, bool (*below)(const void *item, const void *other),
                                   const void *item) {
    uint64_t rank = ranked_find(r, key, below, item);
    assert(ranked_at(r, rank) == item);
    return rank;
}

enum ranked_step { RANKED_INSERT, RANKED_APPEND, RANKED_PREPEND, RANKED_REMOVE, RANKED_REMOVE_RUN, RANKED_MOVE, RANKED_BUILD, RANKED_STEPS };

struct ranked_item {
    double key;
    uint64_t number;
};

struct ranked_model {
    struct ranked ranked;
    struct mem_account account;
    struct ranked_item **items; /* `most` of them fit */
    uint64_t count, most;
};

static inline double ranked_item_key_of(const void *item, const void *arg) { return (void)arg, ((const struct ranked_item *)item)->key; }
static const struct ranked_key ranked_item_key = {.of = ranked_item_key_of};
static inline bool ranked_item_below(const void *item, const void *probe) {
    return ((const struct ranked_item *)item)->number < ((const struct ranked_item *)probe)->number;
}
static inline bool ranked_item_upto(const void *item, const void *probe) { return !ranked_item_below(probe, item); }

static inline const struct ranked_item *ranked_item_at_end(const struct ranked *node, bool last) {
    for (; node->height; node = &((const struct ranked_child *)node->slots)[last ? node->width - 1 : 0].node) {}
    return ((void *const *)node->slots)[last ? node->width - 1 : 0];
}

/* The rules for one node and all below it; returns how many nodes there are. */
static inline uint64_t ranked_check_node(const struct ranked *node) {
    uint64_t count = 0, nodes = node->width > 0;
    const struct ranked_child *child = node->slots;
    assert(node->width <= 64);
    assert((node->slots != NULL) == (node->width > 0));
    for (size_t i = 0; node->height && i < node->width; i++, child++) {
        assert(child->node.height == node->height - 1);
        assert(child->node.count > 0);
        nodes += ranked_check_node(&child->node);
        count += child->node.count;
        if (i == 0) continue;
        assert(child[-1].node.width + child->node.width > 32);
        assert(child->key >= ranked_item_at_end(&child[-1].node, true)->key);
        assert(child->key <= ranked_item_at_end(&child->node, false)->key);
    }
    assert(node->count == (node->height ? count : node->width));
    return nodes;
}

/* Checks the results of searches for one item, and for a place behind it. */
static inline void ranked_model_check_rank(const struct ranked_model *m, uint64_t rank) {
    const struct ranked *r = &m->ranked;
    const struct ranked_item *item = m->items[rank], behind = {.number = item->number + 1};
    assert(ranked_rank(r, item->key, ranked_item_below, item) == rank);
    struct ranked_place place = ranked_place_of(r, item, item->key, ranked_item_below, item);
    assert(place.rank == rank);
    assert(!place.slot || (*place.slot == item && place.slot[-1] == m->items[rank - 1] && place.slot[1] == m->items[rank + 1]));
    assert(ranked_find(r, item->key, ranked_item_upto, item) == rank + 1);
    assert(ranked_find(r, item->key, ranked_item_below, &behind) == rank + 1);
    assert(ranked_find(r, NAN, ranked_item_below, &behind) == rank + 1);
    if (rank + 1 < m->count) assert(ranked_find(r, m->items[rank + 1]->key, ranked_item_below, &behind) == rank + 1);
}

static inline void ranked_model_check_tree(const struct ranked_model *m) {
    assert(m->ranked.count == m->count);
    assert(m->ranked.height == 0 || m->ranked.width > 1);
    assert(ranked_check_node(&m->ranked) == m->account.pieces);
}

static inline void ranked_model_check(const struct ranked_model *m) {
    ranked_model_check_tree(m);
    struct ranked_walk up = ranked_walk(&m->ranked, 0), down = ranked_walk(&m->ranked, m->count);
    for (uint64_t i = 0; i < m->count; i++) {
        assert(ranked_next(&up) == m->items[i]);
        assert(ranked_prev(&down) == m->items[m->count - 1 - i]);
        ranked_model_check_rank(m, i);
    }
    assert(!ranked_next(&up));
    assert(!ranked_prev(&down));
}

static inline void ranked_model_number(struct ranked_model *m, uint64_t from) {
    for (; from < m->count; from++) m->items[from]->number = 2 * from;
}

/* Like the key of the item before it or behind it, or between these. */
static inline double ranked_model_key(const struct ranked_model *m, uint64_t rank, uint64_t place) {
    double before = rank > 0 ? m->items[rank - 1]->key : -1e9, behind = rank < m->count ? m->items[rank]->key : 1e9;
    if (place % 3 == 0) return before;
    return place % 3 == 1 ? behind : before + (behind - before) / 2;
}

static inline void ranked_model_insert(struct ranked_model *m, uint64_t rank, uint64_t place) {
    if (m->count == m->most) return;
    struct ranked_item *item = mem_alloc(sizeof *item);
    item->key = ranked_model_key(m, rank, place);
    memmove(m->items + rank + 1, m->items + rank, (m->count++ - rank) * sizeof *m->items);
    m->items[rank] = item;
    ranked_insert(&m->ranked, rank, item, &ranked_item_key, &m->account);
    ranked_model_number(m, rank);
}

static inline void ranked_model_remove(struct ranked_model *m, uint64_t rank) {
    struct ranked_item *item = m->items[rank];
    assert(ranked_remove(&m->ranked, rank, &m->account) == item);
    memmove(m->items + rank, m->items + rank + 1, (--m->count - rank) * sizeof *m->items);
    mem_free(item);
    ranked_model_number(m, rank);
}

static inline void ranked_model_move(struct ranked_model *m, uint64_t rank) {
    struct ranked_item *old = m->items[rank], *fresh = mem_alloc(sizeof *fresh);
    *fresh = *old;
    ranked_replace(&m->ranked, rank, fresh);
    m->items[rank] = fresh;
    mem_free(old);
}

static inline void ranked_model_build(struct ranked_model *m) {
    ranked_fini(&m->ranked, &m->account);
    assert(m->account.bytes == 0);
    ranked_build(&m->ranked, (void *const *)m->items, m->count, &ranked_item_key, &m->account);
}

/* `place` chooses the rank. */
static inline void ranked_model_step(struct ranked_model *m, enum ranked_step step, uint64_t place) {
    if (step == RANKED_APPEND) ranked_model_insert(m, m->count, place);
    if (step == RANKED_PREPEND) ranked_model_insert(m, 0, place);
    if (step == RANKED_INSERT) ranked_model_insert(m, place % (m->count + 1), place >> 3);
    if (step == RANKED_BUILD) ranked_model_build(m);
    if (!m->count) return;
    uint64_t rank = place % m->count;
    if (step == RANKED_REMOVE) ranked_model_remove(m, rank);
    if (step == RANKED_MOVE) ranked_model_move(m, rank);
    for (uint64_t n = place % 100; step == RANKED_REMOVE_RUN && n && rank < m->count; n--) ranked_model_remove(m, rank);
}

static inline void ranked_model_init(struct ranked_model *m, uint64_t most) {
    *m = (struct ranked_model){.most = most, .items = mem_alloc(most * sizeof *m->items)};
}

static inline void ranked_model_fini(struct ranked_model *m) {
    for (uint64_t i = 0; i < m->count; i++) mem_free(m->items[i]);
    mem_free(m->items);
    ranked_fini(&m->ranked, &m->account);
    assert(m->account.bytes == 0);
    assert(m->account.pieces == 0);
}

#endif
