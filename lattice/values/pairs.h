/* A sorted multiset of pairs of numbers, such as (time, hash). Unlike a heap, it can remove any pair, and count those up to a key.
 *
 * Neighbours share a block, which stores their keys as offsets, and no leading zero bytes. Example: a time within a minute of its
 * neighbours and a hash of 24 bits take 5 bytes.
 *
 * All calls take O(log n). Starts as {0}, and owns no memory while it is empty. Not thread-safe. */
#ifndef ANNEAL_LATTICE_PAIRS_H
#define ANNEAL_LATTICE_PAIRS_H

#include "core/ranked.h"

struct pair {
    int64_t key;
    uint64_t value;
};

struct pairs {
    struct ranked blocks; /* runs, whose weight is their number of pairs */
    uint64_t block_bytes;
};

static inline uint64_t pairs_count(const struct pairs *p) { return p->blocks.count; }
struct pair pairs_at(const struct pairs *p, uint64_t rank);
uint64_t pairs_until(const struct pairs *p, int64_t key); /* how many pairs have this key or a smaller one */
/* Reads the pair at *rank, and advances *rank past all copies of it. False at the end. */
bool pairs_next(const struct pairs *p, uint64_t *rank, struct pair *out);
void pairs_add(struct pairs *p, struct pair pair, struct mem_account *account);
void pairs_remove(struct pairs *p, struct pair pair, struct mem_account *account); /* removes one copy, if there is any */
void pairs_fini(struct pairs *p, struct mem_account *account);
uint64_t pairs_bytes(const struct pairs *p);

#endif
