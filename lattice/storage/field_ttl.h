/* Decides when a hash field expires. The result depends on the content alone, so nodes with equal writes agree.
 *
 * A **field TTL** is an element of its own (KIND_FIELD_TTL). Its name is the field's, plus one byte for the sort:
 *
 *   FIELD_TTL_GIVEN     HEXPIRE and HPERSIST write it. They leave the value alone, so they cannot bring a removed value back.
 *   FIELD_TTL_CARRIED   comes with each write under an expiry: HSETEX, HINCRBY. A removal that misses the write misses this TTL, too.
 *                       HEXPIRE adds one for the increments of its node that have none.
 *
 *   ttl := (time (6) | root (4) | tie (4))*        big-endian; one entry for each concurrent value
 *
 * A **tie** identifies a value. The **root** of a value is the tie of the first value in a chain of writes that kept the expiry (KEEPTTL).
 * The field expires at the latest given time with the winner's root, else at the latest carried time with the winner's tie, else never.
 * A field with only increments takes any given time. It takes a carried one only if each incrementing replica has carried one.
 * So does a field whose value has no TTL, if the value's writer has carried a later one: that replica has seen the value's removal.
 *
 * inline_ttls.h says how TTLs are stored, and ttl_index.h how a hash finds the fields that have expired.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_TERMS_H
#define ANNEAL_LATTICE_TERMS_H

#include "lattice/storage/keys.h"

enum field_ttl_sort { FIELD_TTL_GIVEN, FIELD_TTL_CARRIED, FIELD_TTL_SORTS };

#define FIELD_TTL_TIME_BYTES 6U
#define FIELD_TTL_TIE_BYTES 4U
#define FIELD_TTL_ENTRY_BYTES (FIELD_TTL_TIME_BYTES + 2 * FIELD_TTL_TIE_BYTES)

/* The lifetime of one field, by its TTLs. */
struct field_life {
    uint64_t field_hash;
    uint64_t field_ttl_hash; /* the hash of one of the field's TTLs; 0: it has none */
    uint32_t origin;         /* a replica that has written that TTL */
    uint32_t root;
    bool is_live;
    bool has_end;   /* a TTL applies, perhaps one from HPERSIST */
    int64_t end_ms; /* EXPIRY_NEVER unless a TTL applies */
};

struct field_life field_life(const struct shard *shard, const struct key *key, struct bytes name);
int64_t field_end(const struct shard *shard, const struct key *key, const struct field *field); /* computes only end_ms, which is quicker */
uint32_t field_tie(const struct shard *shard, const struct key *key, struct bytes name);        /* the tie of the winning value; 0: none */
/* When one of the concurrent values of a field would expire if it won. */
int64_t field_end_of_value(const struct shard *shard, const struct key *key, struct bytes name, const struct sibling *value);
static inline bool life_is_timed(const struct field_life *life) { return life->end_ms != EXPIRY_NEVER; }

void field_ttl_name(struct buf *out, struct bytes field, enum field_ttl_sort sort);          /* replaces what `out` holds */
struct bytes field_ttl_name_in(uint8_t *room, struct bytes field, enum field_ttl_sort sort); /* `room` has one byte more than `field` */
uint64_t field_ttl_hash(const struct shard *shard, struct bytes field, enum field_ttl_sort sort);
/* NULL if the TTL is inline, or absent. */
struct field *field_ttl_separate(const struct shard *shard, const struct key *key, struct bytes field, enum field_ttl_sort sort);
uint32_t field_ttl_tie(const struct replicas *replicas, const struct sibling *value);
static inline struct bytes field_ttl_field(struct bytes name) { return bytes_of(name.data, name.len - 1); }
int64_t field_ttl_time(struct sibling ttl); /* the expiry time of the value that won on the TTL's writer */
/* Appends the text of a TTL that makes a live field expire at `at_ms`. A write replaces the older TTL of its replica, so the text also
 * has the expiry times of concurrent values: one of them shows again if only the winner is removed. */
void field_ttl_text(const struct shard *shard, const struct key *key, struct bytes name, enum field_ttl_sort sort, int64_t at_ms,
                    struct buf *out);
/* The text of a carried TTL for the value that was just written. `root` is NULL unless the write has kept the expiry. */
void field_ttl_text_of_new(const struct shard *shard, const struct key *key, struct bytes name, const uint32_t *root, int64_t at_ms,
                           struct buf *out);

/* For handle_begin_change and handle_end_change, if the key has field TTLs or is about to get one. */
struct handle;
void field_ttl_begin_change(struct shard *shard, struct handle *handle);
void field_ttl_loosened(struct shard *shard, const struct handle *handle); /* the key has become loose during the change */
void field_ttl_end_change(struct shard *shard, struct handle *handle);

#endif
