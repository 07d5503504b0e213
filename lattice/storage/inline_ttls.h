/* Stores field TTLs (field_ttl.h) **inline**: in a trailer (trailer.h) of their field, which is then their **host**.
 *
 * In a loose hash, a host is a live packed field. TTLs with siblings, and TTLs without such a field, are **separate**: items of the
 * table of KIND_FIELD_TTL. The counts and the tally of that part include the inline TTLs, but part_next does not return them.
 * Peers name a TTL by its own hash, so the key has an index from that hash to the host.
 *
 * A small hash has only inline TTLs. A removed field keeps its bytes there while it is a host, since peers remove a value before they add
 * the next one.
 *
 * A handle shows an inline TTL as a packed field in its own memory. Removals leave a host where it is; other changes may move it.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_INLINE_TTLS_H
#define ANNEAL_LATTICE_STORAGE_INLINE_TTLS_H

#include "lattice/storage/state.h"
#include "lattice/storage/trailer.h"

/* ------------------------------------------------------------------ reading */

/* The hash field with this name, even if it was removed; NULL if it has no bytes. */
struct field *inline_host(const struct key *key, struct bytes name, uint64_t field_hash);
void inline_read(const struct shard *shard, const struct key *key, const struct field *host, struct trailer *out); /* `host` may be NULL */
uint64_t key_field_ttl_count(const struct key *key);                                                               /* inline and separate */

struct inline_place {
    struct field *host;
    enum field_ttl_sort sort;
    uint64_t hash; /* the hash of the TTL */
};
typedef void inline_visit(struct inline_place place, void *arg);
/* Visits all inline TTLs. `visit` may remove them. */
void inline_each(struct shard *shard, struct key *key, uint64_t key_hash, void (*visit)(struct shard *, struct handle *, void *),
                 void *arg);
/* Visits the inline TTLs with the first tag from `tag` on, or all those of a small hash. */
void inline_scan(const struct shard *shard, const struct key *key, uint32_t tag, inline_visit *visit, void *arg);

/* --------------------------------------------------------- handles of TTLs */

static inline bool handle_is_inline(const struct handle *handle) { return handle->field == (const void *)handle->ttl.bytes; }
/* inline_show and inline_find set `field` of a handle from handle_init. `name` is empty if it is not known. */
void inline_show(const struct shard *shard, struct handle *handle, struct field *host, enum field_ttl_sort sort);
void inline_find(const struct shard *shard, struct handle *handle, struct bytes name);
void inline_drop(struct shard *shard, struct handle *handle);
bool inline_put(struct shard *shard, struct handle *handle, const struct element *e); /* false if the TTL does not fit */
void inline_take_out(struct shard *shard, struct handle *handle);                     /* makes the key loose, and the TTL separate */
void inline_settle(struct shard *shard, struct handle *handle);                       /* field_settle for an inline TTL */

/* --------------------------------------------------- fields of loose hashes */

/* Gives a rewritten field the TTLs that inline_read found before. They become separate if it cannot host them. Returns its new address. */
struct field *inline_restore(struct shard *shard, struct key *key, struct field *field, uint64_t field_hash, const struct trailer *trailer);
/* Frees the bytes of a host's removed TTLs, and separates all TTLs from a host that is not live. Returns its new address. */
struct field *inline_trim(struct shard *shard, struct key *key, struct field *host, uint64_t field_hash);
bool inline_has_slack(const struct field *field); /* inline_trim would change the field */
/* Moves a separate TTL, or the separate TTLs of a field, inline if they fit. The item may move or be freed. */
void inline_adopt(struct shard *shard, struct key *key, struct field *item, uint64_t hash);

/* ------------------------------------------------------------- small hashes */

/* Frees the bytes of removed TTLs, and the TTL index with the last one. Returns the key's new address. */
struct key *inline_trim_small(struct shard *shard, struct key *small, uint64_t key_hash);
/* These move the TTLs and the TTL index to the other form of a hash, which has the fields already. */
void inline_loosen(struct shard *shard, const struct key *small, struct key *loose);
void inline_pack(struct shard *shard, const struct key *loose, void **small);

#endif
