/* A hash with field TTLs (field_ttl.h) has an **agenda**, an index of its fields' expiry times. So HLEN and EXISTS need not look at all
 * fields.
 *
 * A loose hash keeps the times sorted. A small hash keeps only a lower bound, and reads its few fields once that time has come.
 *
 * All functions need a key with an agenda (key_agenda). Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_AGENDA_H
#define ANNEAL_LATTICE_STORAGE_AGENDA_H

#include "lattice/storage/keys.h"
#include "lattice/values/pairs.h"

struct agenda {
    const struct shard *shard;
    int64_t now_ms;   /* the time of the key's last lookup. Reads skip fields that had expired by then */
    int64_t told_ms;  /* fields that expire up to this time are held (cache/fields.h) */
    int64_t next_ms;  /* the key's place in the schedule of cache/fields.h; 0: it has none */
    int64_t bound_ms; /* no field expires earlier */
    uint32_t timed;   /* live fields with a TTL */
    bool has_slack;   /* small hashes only: a removed TTL still takes its bytes */
};
static inline struct agenda agenda_empty(const struct shard *shard) { return (struct agenda){.shard = shard, .bound_ms = EXPIRY_NEVER}; }

/* Fields are named by their tags (core/table.h), which are shorter than pointers and stay valid when a field moves. */
struct loose_agenda {
    struct agenda agenda;
    struct pairs ends;  /* (expiry time, tag of the field) */
    struct pairs index; /* the index of inline_ttls.c */
};

/* Sets the time for reads of the key's fields. True if the key is a hash whose fields have all expired. */
bool agenda_look(const struct key *key, struct agenda *agenda, int64_t now_ms);
uint64_t agenda_ended(const struct key *key); /* the number of expired fields, which reads skip */
bool agenda_hides(const struct agenda *agenda, const struct key *key, const struct field *field);

/* Visits the fields that expire after a time, earliest first, until `visit` returns false. `visit` must not change the key. */
typedef bool end_visit(const struct field *field, int64_t end_ms, void *arg);
void agenda_each_after(const struct key *key, int64_t after_ms, end_visit *visit, void *arg);
int64_t agenda_first_after(const struct key *key, int64_t after_ms); /* EXPIRY_NEVER: no field expires later */
/* A time after `after_ms`, and at most agenda_first_after. It is exact after agenda_each_after. */
int64_t agenda_bound_after(const struct key *key, int64_t after_ms);

/* A field's expiry time has changed. EXPIRY_NEVER stands for none. */
void agenda_move(struct shard *shard, const struct key *key, uint64_t field_hash, int64_t was_ms, int64_t is_ms);

#endif
