/* Removes the consumers that a merge has left without their stream.
 *
 * A worker that polls writes its consumer, and nothing else. If that is concurrent with DEL or SET, the consumer would show as an empty
 * stream. A consumer that overtakes the creation of its stream goes as well: it has nothing pending, and its next poll writes it again.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_CACHE_STRAYS_H
#define ANNEAL_LATTICE_CACHE_STRAYS_H

#include "lattice/storage/keys.h"

void strays_note(struct shard *shard, const struct key *key, uint64_t key_hash); /* a merge has changed the key */
void strays_remove(struct shard *shard, int64_t now_ms);                         /* repairs by local writes, as in repair.h */

#endif
