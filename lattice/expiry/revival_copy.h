/* The copy of an expired key or field (revival.h).
 *
 *   copy     := key type+change end begun dot context element* 0
 *   element  := field-hash count (dot first)* flags [name value clock adds-from end]
 *   question := copy dot+
 *
 * `first` is the counter of the first of some increments, and 0 for a value. An element that is evicted, or comes after many bytes, has
 * only its dots. A node that revives it takes the rest from its own memory or SSD. The dots of a question are those of field TTLs.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EXPIRY_REVIVAL_COPY_H
#define ANNEAL_LATTICE_EXPIRY_REVIVAL_COPY_H

#include "lattice/storage/keys.h"
#include "lattice/values/revived.h"
#include "lattice/values/wire.h"

/* A key, or one expiring field of it. */
struct copy_source {
    uint64_t key_hash, field_hash; /* field_hash is 0 for a key */
};

struct copy_head {
    struct bytes key;
    enum key_type type;
    int64_t end_ms, begun_ms; /* when the key had expired, and when it was recreated */
    enum string_change change;
    bool only_older; /* not stored: the key has new writes, so only values from before the expiry are copied */
};

/* An element as clients read it. */
struct copied {
    uint64_t field_hash, clock;
    struct bytes name, value;
    int64_t end_ms;
    uint64_t adds_from; /* the value sums increments from this clock on; 0: not a sum */
};

/* The hash of the key that holds the copies of a field, or of a whole key if `field` is {0}. */
uint64_t revival_hidden_hash(const struct shard *shard, uint64_t key_hash, struct bytes field);

/* True if a revived string would lose its tags, since its note names the writer of the value. */
bool copy_loses_tags(const struct shard *shard, const struct key *key, uint64_t key_hash, enum key_type type);
/* False if the key has another type, or is too large. */
bool copy_make(struct shard *shard, struct key *key, struct copy_source of, const struct copy_head *head, struct buf *out);

struct earlier_copies {
    int64_t begun_ms; /* the time of the latest copy on this node; 0: none */
    bool is_planned;  /* a copy is being revived, but its values are unwritten or evicted */
};

/* Starts as {0}. The caller frees the buffers. */
struct comparison {
    struct buf plan;     /* what to write, if the key is to be revived */
    struct buf removed;  /* the big-endian hashes of the elements that are gone already */
    struct buf question; /* for other nodes, if an evicted field TTL may have refreshed the field */
    bool needs_record;   /* the plan has only the dots of spilled values */
};

/* Compares a copy with the key, before the removal that comes with it. */
void copy_compare(struct shard *shard, struct copy_source of, struct bytes copy, struct earlier_copies earlier, struct comparison *out);
/* Gives a copy and its plan, if a field TTL that the question names is here and has refreshed the field. */
void question_answer(struct shard *shard, struct copy_source of, struct bytes question, struct buf *copy, struct buf *plan);
/* Takes the missing values from the message of a spill_record. False: a value is not in the record. */
bool plan_fill(const struct shard *shard, struct buf *plan, struct bytes record);
bool plan_open(const struct shard *shard, struct bytes plan, struct wire_reader *r, struct copy_head *head);
bool plan_next(struct wire_reader *r, struct copied *out);

bool copy_may_have(struct bytes copy, uint64_t field_hash); /* always true for a long copy, which is not searched */

/* The parts that copies and plans share. */
void copy_write_head(struct wire_writer *w, const struct copy_head *head);
void copy_write_value(struct wire_writer *w, const struct copied *c);
bool copy_read_value(struct wire_reader *r, struct copied *c); /* false: the element has only its dots */
bool copy_takes_kind(enum kind kind, enum key_type type);
struct handle;
/* `e` is the handle's element, or a part of it. */
struct copied copied_from(const struct shard *shard, const struct handle *handle, const struct element *e, struct scratch *scratch);

#endif
