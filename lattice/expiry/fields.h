/* Writes field TTLs (storage/field_ttl.h), and removes fields that have expired.
 *
 * An expired field is hidden at once, and **held** as an expired key is (held.h): it gets a sequence number, and is removed when gossip has
 * confirmed that no member can have extended its TTL. Field TTLs that apply to no value are held and removed in the same way, since their
 * value may be in flight. The **schedule** has one entry for each hash, no later than its next field's expiry. So no keys are scanned.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EXPIRY_FIELDS_H
#define ANNEAL_LATTICE_EXPIRY_FIELDS_H

#include "core/sorted.h"
#include "lattice/storage/field_ttl.h"
#include "lattice/values/pairs.h"

struct held_field {
    uint64_t id; /* derived from the key hash and the field hash */
    uint64_t key_hash, field_ttl_hash;
    int64_t seq;
    int64_t from_ms; /* when this node may remove the field; 0: its sequence number is not confirmed yet */
    uint64_t bytes;
};

/* Part of a shard. Starts as FIELDS_EMPTY. */
struct expiring_fields {
    struct pairs schedule; /* (time, key hash) */
    struct sorted held;    /* struct held_field */
    struct {
        bool runs;
        uint64_t id;       /* the cursor */
        int64_t confirmed; /* sequence numbers up to this one were confirmed when the round began */
        int64_t again_ms;  /* when a skipped field may be removed; 0: none */
    } round;               /* a pass over the held fields */
    struct buf lost;       /* expiry times that values may have lost: see fields_restore_ends */
};
#define FIELDS_EMPTY ((struct expiring_fields){.held.width = sizeof(struct held_field)})

void fields_life_changed(struct shard *shard, const struct key *key, uint64_t key_hash, const struct field_life *life); /* a hook */
/* Holds the key's expired fields, and notifies watchers. `key` may be NULL. */
void fields_hold(struct shard *shard, const struct key *key, uint64_t key_hash, int64_t now_ms);
/* For shard_expire_due. Returns when to call it again. */
int64_t fields_expire_due(struct shard *shard, int64_t now_ms, int64_t grace_ms, size_t max);
/* Removes about `bytes` of held fields, and returns how many. Adds the unconfirmed ones to *unconfirmed. */
size_t fields_expire_early(struct shard *shard, uint64_t bytes, int64_t now_ms, size_t *unconfirmed);
/* A DEL or a flush may have seen an HEXPIRE but not the value. Restores that value's expiry as a carried TTL. */
void fields_restore_ends(struct shard *shard, int64_t now_ms);
void fields_merge_ends(struct shard *shard);
void fields_fini(struct shard *shard);

/* Both field_drop functions may move or free the key, which need not exist. */
void field_drop_ttls(struct shard *shard, struct key_ref ref, struct bytes name, int64_t now_ms);
/* Removes the field and its TTLs, even if it has expired. */
void field_drop(struct shard *shard, struct key_ref ref, struct bytes name, int64_t now_ms);
/* Writes a TTL of a live field. The key may move. `alone`: it also replaces other replicas' TTLs of this sort. */
void field_write_ttl(struct shard *shard, struct key_ref ref, struct bytes name, enum field_ttl_sort sort, struct bytes text, bool alone,
                     int64_t now_ms);

#endif
