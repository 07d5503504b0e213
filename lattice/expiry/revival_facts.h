/* Reads and writes the hidden hash of a copied key or field. revival.h lists its fields.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EXPIRY_REVIVAL_FACTS_H
#define ANNEAL_LATTICE_EXPIRY_REVIVAL_FACTS_H

#include "core/big_endian.h"
#include "lattice/expiry/revival_copy.h"

enum { FACT_COPY = 'c', FACT_REVIVED = 'r', FACT_REMOVED = 'x', FACT_DELETED = 'd', FACT_FIELDS = 'f', FACT_QUESTION = 'q' };

/* The revival records of one key, read from its hidden hash. */
struct facts {
    uint64_t id; /* the copy that is asked for */
    bool has_it, is_revived;
    uint64_t oldest, second, newest, newest_revived; /* ids of copies */
    int64_t deleted_ms, fields_ms;
    struct buf *removed; /* gets a struct removed_field for each removal; may be NULL */
};

struct removed_field {
    uint64_t field_hash, id;
};

static inline struct copy_source copy_of_key(uint64_t key_hash) { return (struct copy_source){key_hash, 0}; }

struct facts facts_of(struct shard *shard, struct copy_source of, uint64_t id, struct buf *removed);
struct key *facts_key(const struct shard *shard, struct copy_source of); /* NULL: there is no hidden hash */
int64_t facts_end_ms(const struct shard *shard, struct copy_source of);

static inline uint64_t facts_word_at(const uint8_t *at) { return take_big_endian(at, 8); }
uint64_t facts_id_of(struct bytes field); /* 0: the field belongs to no copy */
bool facts_has_copy(struct bytes field);

void facts_write(struct shard *shard, struct copy_source of, uint8_t what, uint64_t id, struct bytes value, int64_t now_ms);
void facts_write_time(struct shard *shard, struct copy_source of, uint8_t what, int64_t at_ms, int64_t now_ms);
void facts_keep_until(struct shard *shard, struct copy_source of, int64_t end_ms, int64_t now_ms); /* only the first call counts */
/* Adds a value beside those of other nodes, and leaves the increments alone. */
void copied_write(struct shard *shard, struct key_ref ref, const struct copied *c, int64_t now_ms);

/* revival_undo.c: removes the revived values that the facts say a client has removed. */
void revival_undo(struct shard *shard, struct copy_source of, int64_t now_ms);

#endif
