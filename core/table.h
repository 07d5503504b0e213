/* A hash table of pointers, which are kept in the order of their hashes.
 *
 *   slot  := pointer (44 bits: 8-byte aligned, below 2^47) | tag (the top 20 bits of the hash)
 *   home  := tag * cap >> 20, the slot where an item is if no other took it
 *
 * Example with 8 homes, and tags of 3 digits instead of 20 bits. 130 and 160 have the same home, so 160 stands one to the right, and
 * pushes 250 away from its own home:
 *
 *     home      0     1     2     3     4     5     6     7
 *     slots  [     | 130 | 160 | 250 |     |     | 770 |     | spare ...
 *
 * A search begins at the home of its tag and ends at the first greater tag or empty slot. An insertion moves the items behind it to the
 * right, and a removal moves them back, so there are no tombstones.
 *
 * Because the order is that of the hashes, the table grows in one pass, from left to right, that reads no item and computes no hash.
 * It grows by 1.3, not by 2. And a scan's cursor is a tag, which stays valid when the table grows or shrinks.
 *
 * If items are inserted in the order of their hashes, they pile up at the front while the table is small. Searches then halve the
 * distance instead of walking it. To remove many items, begin with the last one.
 *
 * A client that knows the hash function can choose names whose hashes are close or equal. A secret cannot scatter them, since nodes, files
 * and cursors rely on the order. So a table that has moved too many items, or has too many with one tag, becomes **crowded**:
 *
 * - Its homes follow its items. Each stretch of TABLE_STRETCH homes gets an equal share of them, and a list has each stretch's first tag.
 * - Each slot has a **mark**, the next 16 bits of the hash, which orders equal tags. Items from before have the mark 0.
 *
 * It is an ordinary table again when it is rebuilt and its items are spread evenly.
 *
 * The caller's `match` decides between items with equal tags. Starts as {0}. The table does not own the items. Not thread-safe. */
#ifndef ANNEAL_CORE_TABLE_H
#define ANNEAL_CORE_TABLE_H

#include <assert.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/mem.h"
#include "core/rng.h"

#define TABLE_TAG_BITS 20
#define TABLE_TAGS (UINT32_C(1) << TABLE_TAG_BITS)
#define TABLE_STRETCH 32u

struct table {
    uint64_t *slots; /* 0 is empty */
    uint32_t cap;    /* homes */
    uint32_t spare;  /* slots behind the last home, for items that are pushed there */
    uint64_t count;
    uint16_t *notes; /* one for each slot, which moves with its item; NULL: there are none */
    uint16_t fresh;  /* the note of new items */
    bool is_crowded; /* the first tags of the stretches, and then the marks, follow the slots */
    uint32_t strain; /* items that long shifts have moved since the last rebuild */
};

static inline uint32_t table_tag(uint64_t hash) { return (uint32_t)(hash >> (64 - TABLE_TAG_BITS)); }
static inline uint32_t table_slot_tag(uint64_t slot) { return (uint32_t)(slot & (TABLE_TAGS - 1)); }
static inline void *table_slot_item(uint64_t slot) { return (void *)(uintptr_t)(slot >> TABLE_TAG_BITS << 3); }
/* The home in an ordinary table. It also does for prefetching. */
static inline size_t table_even_home(const struct table *t, uint32_t tag) { return (size_t)((uint64_t)tag * t->cap >> TABLE_TAG_BITS); }
size_t table_crowded_home(const struct table *t, uint32_t tag);
static inline size_t table_home(const struct table *t, uint32_t tag) {
    return t->is_crowded ? table_crowded_home(t, tag) : table_even_home(t, tag);
}
static inline size_t table_end(const struct table *t) { return (size_t)t->cap + t->spare; }

/* True if the slot holds an item with a smaller tag. From the home of a tag on, this is true for some slots and then for no more. */
static inline bool table_below(const struct table *t, size_t at, uint32_t tag) {
    return t->slots[at] && table_slot_tag(t->slots[at]) < tag;
}
#define TABLE_NEAR 8u /* slots that are looked at one by one before the search halves its way */
size_t table_far(const struct table *t, size_t at, uint32_t tag); /* goes on from `at`, which holds a smaller tag */
/* Returns the first slot from `at` on that does not hold a smaller tag. `at` is the home of this tag, or of the tag before it. */
static inline size_t table_first(const struct table *t, size_t at, uint32_t tag) {
    for (size_t end = table_end(t), far = at + TABLE_NEAR; at < end && table_below(t, at, tag); at++)
        if (at == far) return table_far(t, at, tag);
    return at;
}

void *table_find_crowded(const struct table *t, uint64_t hash, bool (*match)(void *item, const void *arg), const void *arg);
/* Returns the item with this hash for which `match` is true, or NULL. A hash that has only a tag finds any item with that tag. */
static inline void *table_find(const struct table *t, uint64_t hash, bool (*match)(void *item, const void *arg),
                               const void *arg) {
    if (!t->count) return NULL;
    uint32_t tag = table_tag(hash);
    /* A crowded table is searched wrongly at first, so that a hit in the others needs no test. */
    for (size_t at = table_first(t, table_even_home(t, tag), tag), end = table_end(t); at < end; at++) {
        uint64_t slot = t->slots[at];
        if (!slot || table_slot_tag(slot) != tag) break;
        if (match(table_slot_item(slot), arg)) return table_slot_item(slot);
        if (t->is_crowded) break;
    }
    return t->is_crowded ? table_find_crowded(t, hash, match, arg) : NULL;
}

/* Prefetching. A lookup misses the processor's cache twice: at the slot, and at the item. Before many lookups, call table_expect for all
 * hashes and then table_expect_item for all, so that the cache misses overlap. */
static inline void table_fetch(const void *at) {
    __builtin_prefetch(at);
    __asm__ volatile(""); /* without it gcc 12 removes loops and functions that only prefetch */
}
static inline void table_fetch_item(uint64_t slot) {
    uintptr_t item = (uintptr_t)table_slot_item(slot); /* NULL if the slot is empty, which is harmless to prefetch */
    table_fetch((const void *)item);
    table_fetch((const void *)(item + 64));
}
static inline void table_expect(const struct table *t, uint64_t hash) {
    if (t->count) table_fetch(&t->slots[table_even_home(t, table_tag(hash))]);
}
static inline void table_expect_item(const struct table *t, uint64_t hash) {
    if (!t->count) return;
    uint32_t tag = table_tag(hash);
    size_t at = table_first(t, table_even_home(t, tag), tag);
    if (at < table_end(t) && table_slot_tag(t->slots[at]) == tag) table_fetch_item(t->slots[at]);
}

/* table_expect_item for a table with more items than tags. */
static inline void table_expect_items(const struct table *t, uint64_t hash) {
    uint32_t tag = table_tag(hash);
    if (!t->count || t->is_crowded) return;
    for (size_t at = table_first(t, table_even_home(t, tag), tag); at < table_end(t) && t->slots[at] && table_slot_tag(t->slots[at]) == tag; at++)
        table_fetch(table_slot_item(t->slots[at]));
}

/* Gives each item a note of 16 bits, which begins as `fresh`, or takes the notes away. */
void table_set_notes(struct table *t, bool on, struct mem_account *account);
/* The note of an item, which must be there. */
uint16_t *table_note(const struct table *t, uint64_t hash, const void *item);

/* Grows the table at once to hold `count` items. */
void table_reserve(struct table *t, size_t count, struct mem_account *account);
/* The item must not be there yet. */
void table_insert(struct table *t, uint64_t hash, void *item, struct mem_account *account);
/* Points the slot of `old` to `fresh`, because the item moved in memory. */
void table_replace(struct table *t, uint64_t hash, const void *old, void *fresh);
void table_replace_at(struct table *t, size_t at, void *fresh);
/* The item must be there. */
void table_remove(struct table *t, uint64_t hash, const void *item, struct mem_account *account);
/* Returns one of the items, all with the same probability, or NULL if there are none. */
void *table_random(const struct table *t, struct rng *rng);
/* Walks through all items: start with *at = 0; NULL is the end. The table must not change meanwhile. */
void *table_next(const struct table *t, size_t *at);
/* Visits about `want` items from the cursor on, and returns the cursor for the next call, or TABLE_TAGS at the end. Items with equal tags
 * are visited in one call. The table may change between the calls: items that are there from the first call to the last are visited. */
uint32_t table_scan(const struct table *t, uint32_t cursor, size_t want, void (*visit)(void *item, void *arg), void *arg);
/* Frees the slots, not the items; leaves it {0}. */
void table_fini(struct table *t, struct mem_account *account);

#endif
