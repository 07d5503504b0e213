/* A binary heap of (time, key hash) that says which key expires next.
 *
 * Entries are hints. When an expiry changes, an entry is added, and the old one stays. So look at the key before you remove
 * it. When there are many more entries than keys that expire, the owner builds the heap anew. So changing an expiry needs
 * no search, and memory stays bounded.
 *
 * A heap may be **cut**: it then has entries only for the keys that expire first. When their time has passed, the owner builds it anew from all
 * keys. So most keys that expire need no entry.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_DUE_H
#define ANNEAL_LATTICE_DUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct due {
    int64_t at_ms;
    uint64_t key_hash;
};

struct due_heap {
    struct due *items;
    size_t count, cap;
    bool is_cut;
    int64_t cut_ms; /* if it is cut, keys that expire after this time may have no entry */
    size_t kept;    /* entries that due_cut has left */
};

static inline bool due_covers(const struct due_heap *heap, int64_t at_ms) { return !heap->is_cut || at_ms <= heap->cut_ms; }

void due_push(struct due_heap *heap, struct due due);
/* Removes and returns the earliest entry if its time has come; else false. */
bool due_pop(struct due_heap *heap, int64_t now_ms, struct due *out);
/* Keeps the entries that are due at now_ms and about `more` later ones, without repeats. If others are left out, the heap is cut. */
void due_cut(struct due_heap *heap, int64_t now_ms, size_t more);
void due_fini(struct due_heap *heap);

#endif
