/* Moves the allocations of keys, in all their forms (core/relocate.h).
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_RELOCATE_H
#define ANNEAL_LATTICE_STORAGE_RELOCATE_H

#include "core/relocate.h"

struct key;
struct shard;

/* A cursor in a collection that takes several slices. Starts as {0}. */
struct key_cursor {
    bool is_open;
    uint64_t key_hash;
    unsigned kind, stage;
    size_t at;
};

/* Returns the key's address, which the caller puts into its table. If elements are left, *rest is open. */
struct key *key_relocate(struct shard *shard, struct key *key, struct relocator *r, struct key_cursor *rest);
void key_relocate_rest(struct shard *shard, struct relocator *r, struct key_cursor *rest); /* the key may be gone by now */

/* Iterates over the lists of ghosts.h, for relocate_sorted; NULL at the end. */
struct sorted *evicted_list(struct shard *shard, unsigned index);

#endif
