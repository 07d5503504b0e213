/* A slot migration deletes the keys that it has copied. A member that was away may have deleted or changed them too, and a merge would
 * leave no trace of that. So the migration first writes **migration tombstones**: the dots that it has copied, without names and values.
 *
 *   a tombstone arrives       before the deletes behind it. A node that took no part compares it with its keys, and stores the
 *                             difference as **removals**: elements that it has removed, and TTLs that it has changed
 *   a write has no tombstone  it is **late**: no migration has copied it
 *
 * lattice/transfer/late_changes.h brings both to the key's new group. Each attempt to migrate a shard has a ballot, which is a timestamp.
 * Its **seal** says that its tombstones are complete, and for which slots. All of this is stored in hidden hashes of the shard, so it is
 * replicated and persisted with the keys.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_TRANSFER_TOMBSTONES_TOMBSTONES_H
#define ANNEAL_LATTICE_TRANSFER_TOMBSTONES_TOMBSTONES_H

#include "lattice/storage/keys.h"
#include "lattice/values/wire.h"

/* The caller sets `ballot` and `participants`, and zeroes the other fields. */
struct tombstone_writer {
    uint64_t ballot;
    struct buf participants; /* node ids, packed as core/pack.h says */
    struct vclock began;
    struct wire_writer wire;
    uint64_t count, bytes; /* tombstones stored so far; `bytes` covers only the current shard */
    struct tombstone_cursor {
        enum key_type type;   /* the type of the key being copied in slices; KEY_NONE: none */
        struct vclock newest; /* the key's newest dots at the first slice */
        uint64_t length;
        struct element_name next;
        struct buf next_name;
        bool is_listed;
    } cursor;
};
void tombstones_begin(struct tombstone_writer *w, const struct shard *shard);
/* Call it with each slice of the key's copy. `key` is NULL if it has ended in between. False: it has changed, so the copy and the
 * tombstones may differ, and the attempt must fail. */
bool tombstones_add(struct tombstone_writer *w, struct shard *shard, struct key *key, unsigned slot, bool is_last,
                    int64_t now_ms) MUST_CHECK;
void tombstones_flush(struct tombstone_writer *w, struct shard *shard, int64_t now_ms); /* call it before the shard is unlocked */
/* `slots` has packed pairs: the first and last slot of each range. */
void tombstones_seal(struct tombstone_writer *w, struct shard *shard, struct bytes slots, int64_t now_ms);
void tombstone_writer_fini(struct tombstone_writer *w);

uint64_t tombstones_ballot(struct shard *shard, unsigned slot); /* the ballot of the slot's newest seal; 0: none */
/* True if the key, which may be evicted, has a write that arrived after this attempt began. */
bool tombstones_may_miss(struct shard *shard, uint64_t ballot, uint64_t key_hash);
/* Call it before deleting migrated keys. A node that gets these deletes first then ignores the tombstones up to this ballot. */
void tombstones_note_deletes(struct shard *shard, uint64_t ballot, int64_t now_ms);
uint64_t tombstones_bytes(struct shard *shard); /* an estimate */
/* Removes the attempts that have one of these slots, and those without a seal. */
void tombstones_drop_slots(struct shard *shard, struct bytes slots, int64_t now_ms);
void tombstones_drop_all(struct shard *shard, int64_t now_ms); /* keeps the removals */

/* Removals are stored in chunks.
 *
 *   chunk := (slot text)*      packed; each text is for late_changes_remove */
struct tombstone_name {
    uint8_t text[16];
};
bool tombstones_have_removals(struct shard *shard);
bool tombstones_next_removals(struct shard *shard, struct tombstone_name *name, struct buf *chunk); /* false: there are none */
void tombstones_drop_removals(struct shard *shard, const struct tombstone_name *name, int64_t now_ms);

/* Internal to lattice/. */
struct arrival;
void tombstones_come(struct shard *shard, const struct arrival *a);
void tombstones_write_removals(struct shard *shard, int64_t now_ms);

#endif
