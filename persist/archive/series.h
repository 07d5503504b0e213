/* A **series** is a run of segments that contains the bases of all its patches (lattice/replication/patches.h). A checkpoint
 * cannot provide the bases: its maker may have deleted the string, while the writer kept patching it.
 *
 *   segment   7           8       9       10          11
 *             k, whole    patch   patch   k, whole    patch
 *             `------- series --------'   `---- series ...
 *
 * A series is read from its first segment on, and is deleted as a whole. It begins with the first patchable string that is stored, and ends
 * after a time or a size, so that old segments can be deleted. Each string is stored whole once in each series in which it changes. */
#ifndef ANNEAL_PERSIST_ARCHIVE_SERIES_H
#define ANNEAL_PERSIST_ARCHIVE_SERIES_H

#include <stdbool.h>
#include <stdint.h>

struct series {
    uint64_t first; /* the first segment's number + 1; 0: none yet */
    int64_t began_us;
    uint64_t bytes, base_bytes; /* the size of all deltas; base_bytes: only the whole strings */
    uint64_t *after;            /* by shard: own writes up to here cannot be bases */
};

/* Counts the deltas of the next segment. Returns `first`, for its head. */
uint64_t series_add(struct series *s, uint64_t number, uint64_t bytes, int64_t now_us);
bool series_is_over(const struct series *s, int64_t most_us, int64_t now_us);
/* `upto`: by shard, the writes that the segments have so far. */
void series_end(struct series *s, const uint64_t *upto, uint32_t shard_count);

#endif
