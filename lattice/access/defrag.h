/* Defragments a shard: passes its per-key allocations to a function that may move them (core/relocate.h).
 * Clients, peers and logs see no change. So no pointer into a key may be kept while its shard is unlocked, unless the key is reserved.
 *
 * Threads: hold the shard's lock, which also keeps out the readers of readers.h. */
#ifndef ANNEAL_LATTICE_ACCESS_DEFRAG_H
#define ANNEAL_LATTICE_ACCESS_DEFRAG_H

#include "lattice/storage/relocate.h"

/* Starts as {0}. It owns nothing, and stays valid whatever happens to the shard. */
struct defrag_cursor {
    unsigned stage, index;
    size_t at;
    struct key_cursor key;
};

/* Does one slice. Returns true at the end of the shard, and the cursor is {0} then. */
bool shard_defrag(struct shard *shard, struct relocator *r, struct defrag_cursor *cursor);

#endif
