/* A hash with field TTLs (field_ttl.h) has a **TTL index**, an index of its fields' expiry times. So HLEN and EXISTS need not look at all
 * fields.
 *
 * A loose hash keeps the times sorted. A small hash keeps only a lower bound, and reads its few fields once that time has come.
 *
 * All functions need a key with a TTL index (key_ttl_index). Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_TTL_INDEX_H
#define ANNEAL_LATTICE_STORAGE_TTL_INDEX_H

#include "lattice/storage/keys.h"
#include "lattice/values/pairs.h"

struct ttl_index {
    const struct shard *shard;
    int64_t now_ms;        /* the time of the key's last lookup. Reads skip fields that had expired by then */
    int64_t held_until_ms; /* fields that expire up to this time are held (expiry/fields.h) */
    int64_t next_ms;       /* the key's place in the schedule of expiry/fields.h; 0: it has none */
    int64_t bound_ms;      /* no field expires earlier */
    uint32_t timed;        /* live fields with a TTL */
    bool has_slack;        /* small hashes only: a removed TTL still takes its bytes */
};
static inline struct ttl_index ttl_index_empty(const struct shard *shard) {
    return (struct ttl_index){.shard = shard, .bound_ms = EXPIRY_NEVER};
}

/* Fields are named by their tags (core/table.h), which are shorter than pointers and stay valid when a field moves. */
struct loose_ttl_index {
    struct ttl_index ttl_index;
    struct pairs ends;  /* (expiry time, tag of the field) */
    struct pairs index; /* the index of inline_ttls.c */
};

/* Sets the time for reads of the key's fields. True if the key is a hash whose fields have all expired. */
bool ttl_index_look(const struct key *key, struct ttl_index *ttl_index, int64_t now_ms);
uint64_t ttl_index_ended(const struct key *key); /* the number of expired fields, which reads skip */
bool ttl_index_hides(const struct ttl_index *ttl_index, const struct key *key, const struct field *field);

/* Visits the fields that expire after a time, earliest first, until `visit` returns false. `visit` must not change the key. */
typedef bool end_visit(const struct field *field, int64_t end_ms, void *arg);
void ttl_index_each_after(const struct key *key, int64_t after_ms, end_visit *visit, void *arg);
int64_t ttl_index_first_after(const struct key *key, int64_t after_ms); /* EXPIRY_NEVER: no field expires later */
/* A time after `after_ms`, and at most ttl_index_first_after. It is exact after ttl_index_each_after. */
int64_t ttl_index_bound_after(const struct key *key, int64_t after_ms);

/* A field's expiry time has changed. EXPIRY_NEVER stands for none. */
void ttl_index_move(struct shard *shard, const struct key *key, uint64_t field_hash, int64_t was_ms, int64_t is_ms);

#endif
