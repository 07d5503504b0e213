/* The one way up: storage and merges tell of their changes here, and know nothing of the features that listen (cache/hooks.c).
 *
 * A hook runs in the middle of a change, with the shard locked. It may read keys and take notes, but must not write. */
#ifndef ANNEAL_LATTICE_STORAGE_HOOKS_H
#define ANNEAL_LATTICE_STORAGE_HOOKS_H

#include "lattice/storage/keys.h"

struct agenda;
struct field_life;
struct handle;
struct removal;
struct tally;

struct payload {
    struct dot dot;
    uint64_t clock;
    struct bytes value;
};

/* One element, as received from another node, a disk or a store. */
struct arrival {
    struct key_ref key;
    uint64_t field_hash;
    struct bytes field;
    const struct payload *values;
    uint32_t count;
};

/* A write that has come without its value. */
struct bare_write {
    struct key_ref key; /* the name's `data` is NULL unless it is a value of a lean message */
    enum kind kind;
    struct dot dot;
    int64_t at_ms; /* of an expiry */
};

struct hooks {
    /* Any change. So that plain writes pay nothing, the first one is left out for strings and for removals that leave no dead increments,
     * and the second one for live keys whose verdict stays. `tells_all` and `tells_keys` of the shard ask for these, too. */
    void (*element_changed)(struct shard *shard, const struct handle *handle, uint64_t hash_by);
    void (*key_changed)(struct shard *shard, const struct key *key, uint64_t key_hash, bool was_live, bool has_new_verdict);
    /* A field or one of its terms has changed, at a key with terms. */
    void (*life_changed)(struct shard *shard, uint64_t key_hash, struct agenda *agenda, const struct field_life *life);

    /* Merges. The first three come before the key is settled. `key` may be NULL in the first one. */
    void (*expiry_lost)(struct shard *shard, const struct key *key, uint64_t key_hash, const struct sibling *expiry);
    void (*removed)(struct shard *shard, const struct key *key, uint64_t key_hash, bool by_delete);
    void (*joined)(struct shard *shard, const struct handle *handle, const int64_t *until_ms);        /* the sender's expiry, or NULL */
    void (*own_removed)(struct shard *shard, const struct handle *handle, const struct sibling *own); /* before it goes */
    void (*buries)(struct shard *shard, struct key *key, const struct tally *tally, const struct removal *removal);
    void (*copy_comes)(struct shard *shard, const struct arrival *arrival); /* of DATABASE_EXPIRED, before the removals behind it */
    void (*arrived)(struct shard *shard, const struct arrival *arrival);
    /* Not `is_new`: the same message has the value, too. */
    void (*arrived_evicted)(struct shard *shard, const struct bare_write *write, bool is_new);
    void (*flushes)(struct shard *shard, bool begins);
    /* Evicted values are about to come back, or have come back, at this key. No client has changed it. */
    void (*refills)(struct shard *shard, uint64_t key_hash, bool begins);
    void (*needs_base)(struct shard *shard, uint64_t key_hash); /* a patch from the log changes this string, which may have spilled */
    void (*misses_patch)(struct shard *shard, uint64_t key_hash, bool is_due); /* it lacks its base, or the deltas before it */
    bool (*is_shed)(const struct shard *shard, uint64_t key_hash); /* the load deletes this key, so no delta is refused for its sake */
    /* A write has removed ghosts. `kind` is that of one of their values; KIND_KEY: they were all expiries and notes. */
    void (*ghosts_removed)(struct shard *shard, uint64_t key_hash, enum kind kind);
    void (*folds)(struct shard *shard, bool begins); /* the next change of an element leaves its value as it is (replication/fold.c) */
    void (*merge_ends)(struct shard *shard);
};

#endif
