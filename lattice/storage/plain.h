/* Fast paths without a handle, for the most common forms: a packed key, a new small collection, and an end of a long list or stream.
 * They update the same sums and counts as handle_begin_change and handle_end_change, but do not call the hook `element_changed`. So the
 * caller tells the features (cache/shortcuts.h).
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_PLAIN_H
#define ANNEAL_LATTICE_STORAGE_PLAIN_H

#include "lattice/storage/state.h"

/* A key that is absent, or packed and live. It must not be copied: see struct view. */
struct plain {
    struct key_ref ref;
    struct key *key; /* NULL: the key is absent */
    struct view string, expiry;
};

enum plain_views { PLAIN_STRING = 1, PLAIN_EXPIRY = 2, PLAIN_BOTH = 3 };
/* `key` is what a lookup of `ref` returned. False: the key has another form. Views that are not asked for stay empty. */
static inline bool plain_open(const struct shard *shard, struct key_ref ref, struct key *key, enum plain_views views, struct plain *out) {
    out->ref = ref;
    out->key = key;
    out->string.element = out->expiry.element = (struct element){0};
    if (!key) return true;
    if (!key_is_plain(key) || !packed_live(key) || packed_has_slack(key) || shard->put_off.key_hash == ref.hash) return false;
    if (views & PLAIN_STRING) packed_view(key, &out->string);
    if (views & PLAIN_EXPIRY && key_has_expiry(key)) packed_view_expiry(key, &out->expiry);
    return true;
}
/* Each of the next three functions needs the views of what it changes, and settles the key. */
/* The key must not be a counter; `expiry` may be NULL. */
void plain_set(struct shard *shard, struct plain *plain, struct sibling *write, struct sibling *expiry);
void plain_expire(struct shard *shard, struct plain *plain, struct sibling *expiry); /* the key must exist */
/* The key must have room for one more count. */
void plain_increase(struct shard *shard, struct plain *plain, uint64_t n, uint64_t clock, __int128 by);
/* key_integer for a string's element. */
bool string_integer(const struct shard *shard, const struct element *e, int64_t *out);

/* A new element of a collection. */
struct plain_write {
    struct bytes name, value;
    uint64_t hash;
    struct dot dot;
    uint64_t clock;
};
#define PLAIN_FIELDS_MAX SMALL_SET_COUNT_MAX

/* True if the elements have different hashes, and make a small collection at a key that is absent. Their kind has no order. */
bool plain_can_begin(const struct shard *shard, uint64_t key_hash, const struct plain_write *writes, size_t count);
/* The writes have one clock, and consecutive dots. */
void plain_begin(struct shard *shard, struct key_ref ref, const struct plain_write *writes, size_t count);

/* The order of a key that holds only a long list or stream of this kind; else NULL. */
const struct ranked *plain_order(const struct shard *shard, const struct key *key, enum kind kind);
bool plain_can_push(struct bytes name, struct bytes value);
/* Adds an element that sorts first or last. Call plain_pushed after the last push. */
void plain_push(struct shard *shard, struct key *key, bool behind, const struct plain_write *write);
void plain_pushed(struct shard *shard, struct key *key);

#endif
