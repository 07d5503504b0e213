/* The copy of an expired collection (revival.h).
 *
 *   copy    := key type end begun dot context element* 0
 *   element := field-hash count (dot first)* flags [name value clock adds-from end]
 *
 * `first` is the counter of the first of some increments, and 0 for a value. An element that is evicted, or comes after many bytes, has only
 * its dots. A node that revives it takes the rest from its own memory.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_CACHE_REVIVAL_COPY_H
#define ANNEAL_LATTICE_CACHE_REVIVAL_COPY_H

#include "lattice/storage/keys.h"
#include "lattice/values/wire.h"

#define MARK_REVIVED (MARK_FIRST | MARK_TIMED) /* no other value of a collection has both */

struct copy_head {
    struct bytes key;
    enum key_type type;
    int64_t end_ms, begun_ms; /* when the key had expired, and when it was begun anew */
    bool only_older;          /* not stored: the key has new writes, so only values from before the end are copied */
};

/* An element as clients read it. */
struct copied {
    uint64_t field_hash, clock;
    struct bytes name, value;
    int64_t end_ms;
    uint64_t adds_from; /* the value is a sum of increments from this clock on; 0: it is none */
};

/* False if the key has another type, or is too large. */
bool copy_make(struct shard *shard, struct key *key, uint64_t key_hash, const struct copy_head *head, struct buf *out);
/* Compares a copy with the key, before the removal that comes with it. If the key is to be revived, `plan` gets what to write. `removed`
 * gets the big-endian hashes of the elements that are gone already. `begun_ms` is the time of the last copy that is here. */
void copy_compare(struct shard *shard, uint64_t key_hash, struct bytes copy, int64_t begun_ms, struct buf *plan, struct buf *removed);
bool plan_open(const struct shard *shard, struct bytes plan, struct wire_reader *r, struct copy_head *head);
bool plan_next(struct wire_reader *r, struct copied *out);

#endif
