/* A **tally** summarises a large collection: what its elements add to the shard's checksums, and who wrote them. So it can be removed
 * without reading its elements (lazy_free.h).
 *
 * A part gets a tally when it has shard_tallied(shard) elements, and loses it below half of that.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_TALLY_H
#define ANNEAL_LATTICE_STORAGE_TALLY_H

#include "lattice/storage/keys.h"

struct handle;
struct part;

struct tally {
    struct tally *next, **from; /* all tallies of the shard */
    uint64_t key_hash;
    enum kind kind;
    uint32_t counting; /* elements that have increments, live or dead */
    uint32_t cursor;   /* the cursor of key_each_some */
    uint32_t writer_count;
    struct writer {
        uint32_t replica;
        uint64_t writes;         /* siblings and live increments */
        uint64_t oldest, newest; /* bounds of these writes' counters */
    } * writers;
    uint64_t cells[SHARD_CELLS];
};

/* Call these before and after an element of a tallied part changes. `hash` is what the element adds to its cell. */
void tally_leave(struct tally *tally, const struct handle *handle, uint64_t hash);
void tally_join(struct shard *shard, struct part *part, const struct handle *handle, uint64_t hash);
void tally_end(struct shard *shard, struct part *part); /* the part need not have a tally */
/* For checks. True if the tally matches a recount; its counter bounds may be wider. */
bool tally_is_right(struct shard *shard, struct key *key, const struct part *part);

/* Iterates over the tallies of a key. Start with NULL. */
const struct tally *tally_next(const struct key *key, const struct tally *after);
/* For prefetching only. NULL unless the key is large enough to have a tally. */
const struct table *tallied_fields(const struct shard *shard, uint64_t key_hash, enum kind kind);
const struct writer *tally_writer(const struct tally *tally, uint32_t replica); /* NULL: the replica has no write in the collection */

/* Visits about `most` live elements of a key with a large collection, and settles them. The next call takes others. `visit` must leave
 * nothing live of an element without increments. The key may be freed. False: nothing of a large collection is live. */
bool key_each_some(struct shard *shard, struct key *key, uint64_t key_hash, size_t most,
                   void (*visit)(struct shard *, struct handle *, void *), void *arg);

#endif
