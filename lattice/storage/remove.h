/* Removes writes, whether their values are here or evicted. Hold the shard's lock for every call. */
#ifndef ANNEAL_LATTICE_STORAGE_REMOVE_H
#define ANNEAL_LATTICE_STORAGE_REMOVE_H

#include "lattice/storage/state.h"

struct survivors {
    struct survivor *items;
    size_t item_count, item_cap;
};

struct removal {
    bool (*gone)(struct dot dot, const void *arg);
    const void *arg;
    /* `place` is a struct removal_place. NULL: no increments are removed. */
    bool (*increment_gone)(const struct increment *i, const void *place);
    /* Lists at least the elements of a large collection that survive `gone`. False, or NULL: a full scan is needed. */
    bool (*survivors)(const struct shard *shard, const struct tally *tally, const void *arg, struct survivors *out);
};

struct removal_place {
    const struct handle *handle;
    const void *arg;
};

/* remove_from_key removes dots and increments from an element or a whole key (KIND_KEY). It returns true if a part of the key survived the
 * removal of the whole. remove_from_keys covers all elements for which in_scope() is true; `only` is a key's hash, or NULL for all. */
bool remove_from_key(struct shard *shard, uint64_t key_hash, uint64_t field_hash, struct bytes field, struct removal *removal);
void remove_from_keys(struct shard *shard, const uint64_t *only, struct removal *removal,
                      bool (*in_scope)(const struct handle *, const void *), const void *scope);
/* remove_from_key and handle_begin_change for an element with writes, whose new value the caller adds next. The element keeps its place,
 * and the key its memory. Ask may_remove_in_write first; `key` may be NULL there. */
bool may_remove_in_write(const struct shard *shard, struct key_ref ref, const struct key *key, enum kind kind);
void remove_in_write(struct shard *shard, struct handle *handle, const struct removal *removal, bool *key_was_live);
/* Removing a note also removes its writer's earlier writes to the key (note.h). A merge calls note_may_be_removed for each dropped or
 * omitted write, note or not. It calls remove_with_notes last: only then is it known whether a newer note has replaced one. */
void note_may_be_removed(struct shard *shard, uint64_t key_hash, uint64_t field_hash, struct dot dot);
void remove_with_notes(struct shard *shard);
bool dot_is_seen(struct dot dot, const void *context);
bool dot_is_any(struct dot dot, const void *arg); /* always true */

/* For writes of this node. `clear` is called for each live element, and `gone` for each evicted write. `key` may be NULL; settle it
 * afterwards. */
void key_drop_all(struct shard *shard, struct key *key, uint64_t key_hash, void (*clear)(struct shard *, struct handle *, void *),
                  bool (*gone)(struct dot dot, const void *arg), const void *arg);
/* Call it before key_drop_all. It lazily frees the large collections for which `may` is true, or all if that is NULL. */
void key_free_large_lazily(struct shard *shard, struct key *key, bool (*may)(struct shard *shard, const struct tally *tally));
void shard_drop_evicted(struct shard *shard); /* drops all evicted writes */

#endif
