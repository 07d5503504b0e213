/* Callbacks through which storage and merges report changes to the features in the layer above (cache/hooks.c).
 *
 * A hook runs in the middle of a change, with the shard locked. It may read keys and record state, but must not write. */
#ifndef ANNEAL_LATTICE_STORAGE_HOOKS_H
#define ANNEAL_LATTICE_STORAGE_HOOKS_H

#include "lattice/storage/keys.h"

struct field_life;
struct handle;
struct removal;
struct tally;

struct payload {
    struct dot dot;
    uint64_t clock;
    struct bytes value;
};
static inline struct sibling payload_sibling(const struct payload *p) {
    return (struct sibling){p->dot, p->clock, (uint8_t *)(uintptr_t)p->value.data, (uint32_t)p->value.len};
}

/* One element, as received from another node, a disk or a store. */
struct arrival {
    struct key_ref key;
    uint64_t field_hash;
    struct bytes field;
    const struct payload *values;
    uint32_t count;
};

/* The writes of one SET with an expiry, or of one EXPIRE. This shard has not seen them. */
struct timed_write {
    struct key_ref key;
    const struct payload *value, *expiry; /* `value` is NULL for EXPIRE */
    const struct removal *removal;        /* the removal that precedes the write: of the key for SET, else of the expiry. May be NULL */
};

/* A write that has come without its value. */
struct bare_write {
    struct key_ref key; /* the name's `data` is NULL except for values of lean messages */
    enum kind kind;
    struct dot dot;
    int64_t at_ms;  /* set if the write is an expiry */
    uint64_t clock; /* 0 unless it comes in a delta */
};

struct hooks {
    /* To keep plain writes fast, element_changed is skipped for strings and for removals that leave no dead increments, unless `tells_all`
     * is set. key_changed is skipped for live, whole keys with an unchanged verdict, unless `tells_keys` is set. */
    void (*element_changed)(struct shard *shard, const struct handle *handle, uint64_t hash_by);
    void (*key_changed)(struct shard *shard, const struct key *key, uint64_t key_hash, bool was_live, bool has_new_verdict);
    /* A field or one of its TTLs has changed, at a key with field TTLs. */
    void (*life_changed)(struct shard *shard, const struct key *key, uint64_t key_hash, const struct field_life *life);

    /* Merges. The first three hooks run before key_settle. expiry_lost may get a NULL key. */
    void (*expiry_lost)(struct shard *shard, const struct key *key, uint64_t key_hash, const struct sibling *expiry);
    void (*removed)(struct shard *shard, const struct key *key, uint64_t key_hash, bool by_delete);
    /* `until_ms`: the sender's expiry, or NULL. */
    void (*joined)(struct shard *shard, const struct handle *handle, const int64_t *until_ms);
    /* Called before the sibling is removed. */
    void (*own_removed)(struct shard *shard, const struct handle *handle, const struct sibling *own);
    void (*buries)(struct shard *shard, struct key *key, const struct tally *tally, const struct removal *removal);
    /* An element of a hidden hash arrives, before the removals that follow it. */
    void (*copy_comes)(struct shard *shard, const struct arrival *arrival);
    void (*arrived)(struct shard *shard, const struct arrival *arrival);
    /* `is_new` is false if the same message also has the value. */
    void (*arrived_evicted)(struct shard *shard, const struct bare_write *write, bool is_new);
    void (*eviction_comes)(struct shard *shard, uint64_t key_hash); /* called before a peer's eviction removes the key */
    void (*flushes)(struct shard *shard, bool begins);
    /* Called before and after a key's evicted values are restored, which is not a client's write. */
    void (*refills)(struct shard *shard, uint64_t key_hash, bool begins);
    void (*needs_base)(struct shard *shard, uint64_t key_hash); /* a replayed patch needs this string, which may be spilled */
    void (*needs_clocks)(struct shard *shard,
                         uint64_t key_hash); /* a delete may have made the key's ghosts void, so they must be fetched */
    void (*misses_patch)(struct shard *shard, uint64_t key_hash, bool is_due); /* a patch's base or earlier deltas are missing */
    bool (*is_shed)(const struct shard *shard, uint64_t key_hash);             /* loading drops this key, so it blocks no delta */
    /* A write has removed ghosts. `kind` is that of one of their values; KIND_KEY: they were all expiries and notes. `was_due` is
     * the latest of the expiries, or INT64_MIN. */
    void (*ghosts_removed)(struct shard *shard, uint64_t key_hash, enum kind kind, int64_t was_due);
    void (*folds)(struct shard *shard, bool begins); /* the next change of an element leaves its value as it is (replication/fold.c) */
    /* The one hook that writes: a fast path in place of the removal, the joins, and their hooks up to `joined`. False: it did nothing. */
    bool (*merges_timed)(struct shard *shard, const struct timed_write *write);
    void (*merge_ends)(struct shard *shard);
};

#endif
