/* Stores terms (terms.h) **inline**: in a trailer (trailer.h) of their field, which is then their **host**.
 *
 * In a loose hash, a host is a live packed field. Terms with siblings, and terms without such a field, are **separate**: items of the
 * table of KIND_TERM. The counts and the tally of that part include the inline terms, but part_next does not return them.
 * Peers name a term by its own hash, so the key has an index from that hash to the host.
 *
 * A small hash has only inline terms. A removed field keeps its bytes there while it is a host, since peers remove a value before they add
 * the next one.
 *
 * A handle shows an inline term as a packed field in its own memory. Removals leave a host where it is; other changes may move it.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_INLINE_TERMS_H
#define ANNEAL_LATTICE_STORAGE_INLINE_TERMS_H

#include "lattice/storage/state.h"
#include "lattice/storage/trailer.h"

/* ------------------------------------------------------------------ reading */

/* The hash field with this name, even if it was removed; NULL if it has no bytes. */
struct field *inline_host(const struct key *key, struct bytes name, uint64_t field_hash);
void inline_read(const struct shard *shard, const struct key *key, const struct field *host, struct trailer *out); /* `host` may be NULL */
uint64_t key_term_count(const struct key *key);                                                                    /* inline and separate */

struct inline_place {
    struct field *host;
    enum term_sort sort;
    uint64_t hash; /* of the term */
};
typedef void inline_visit(struct inline_place place, void *arg);
/* Visits all inline terms. `visit` may remove them. */
void inline_each(struct shard *shard, struct key *key, uint64_t key_hash, void (*visit)(struct shard *, struct handle *, void *),
                 void *arg);
/* Visits the inline terms with the first tag from `tag` on, or all those of a small hash. */
void inline_scan(const struct shard *shard, const struct key *key, uint32_t tag, inline_visit *visit, void *arg);

/* --------------------------------------------------------- handles of terms */

static inline bool handle_is_inline(const struct handle *handle) { return handle->field == (const void *)handle->term.bytes; }
/* These two set `field` of a handle from handle_init. `name` is empty if it is not known. */
void inline_show(const struct shard *shard, struct handle *handle, struct field *host, enum term_sort sort);
void inline_find(const struct shard *shard, struct handle *handle, struct bytes name);
void inline_drop(struct shard *shard, struct handle *handle);
bool inline_put(struct shard *shard, struct handle *handle, const struct element *e); /* false if it does not fit */
void inline_take_out(struct shard *shard, struct handle *handle);                     /* makes the key loose, and the term separate */
void inline_settle(struct shard *shard, struct handle *handle);                       /* field_settle for an inline term */

/* --------------------------------------------------- fields of loose hashes */

/* Gives a rewritten field the terms that inline_read found before. They become separate if it cannot host them. Returns its new address. */
struct field *inline_restore(struct shard *shard, struct key *key, struct field *field, uint64_t field_hash, const struct trailer *trailer);
/* Frees the bytes of a host's removed terms, and separates all terms from a host that is not live. Returns its new address. */
struct field *inline_trim(struct shard *shard, struct key *key, struct field *host, uint64_t field_hash);
bool inline_has_slack(const struct field *field); /* inline_trim would change it */
/* Moves a separate term, or the separate terms of a field, inline if they fit. The item may move or be freed. */
void inline_adopt(struct shard *shard, struct key *key, struct field *item, uint64_t hash);

/* ------------------------------------------------------------- small hashes */

/* Frees the bytes of removed terms, and the agenda with the last one. Returns the key's new address. */
struct key *inline_trim_small(struct shard *shard, struct key *small, uint64_t key_hash);
/* Move the terms and the agenda to the other form of a hash, which has the fields already. */
void inline_loosen(struct shard *shard, const struct key *small, struct key *loose);
void inline_pack(struct shard *shard, const struct key *loose, void **small);

#endif
