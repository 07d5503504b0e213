/* An ordered set of 64-bit numbers whose high bits are evenly spread, in under 8 bytes each.
 *
 * The highest byte chooses one of 256 parts, so it is not stored. A part has sorted pages, which the next bits choose. Their number doubles
 * and halves for one part at a time, so no call takes long.
 *
 * Starts as {0}. An empty set holds no memory. Not thread-safe. */
#ifndef ANNEAL_CORE_HASH_SET_H
#define ANNEAL_CORE_HASH_SET_H

#include "core/mem.h"

struct hash_set {
    struct hash_set_part *parts;
    uint64_t count;
    struct mem_account account;
};

bool hash_set_add(struct hash_set *s, uint64_t number); /* false: the number was already in the set */
/* Finds the least number from `first` to `last`. False: there is none. */
bool hash_set_find(const struct hash_set *s, uint64_t first, uint64_t last, uint64_t *out);
/* Removes the numbers from `first` to `last` for which goes() is true. It is called once for each, in order, and must not use the set. */
void hash_set_remove_if(struct hash_set *s, uint64_t first, uint64_t last, bool (*goes)(uint64_t number, void *arg), void *arg);
void hash_set_fini(struct hash_set *s);

#endif
