/* Brings back a key or field that one node has recreated, while another had extended its TTL.
 *
 * Example: a refreshes a session in a partition. It expires on b, where a client then writes a field. That write must remove the old
 * fields, since b cannot know of the TTL refresh. So b first writes a **copy** of them, with its context. A node that gets the copy, and
 * has a later expiry that b had not seen, writes the fields again with their old clocks. These **revived** writes lose against newer ones.
 *
 * The copy is in a hidden hash that has expired from the start. So it is held, within the budget, until all members have it (held.h).
 *
 *   field     value               it says
 *   c id      a copy              revival_copy.h
 *   r id      the copy again      a node has revived it, so no other one needs to. This may arrive first
 *   x id      hashes of fields    a client has removed these, on a node that had not got them back
 *   q id      a question          a node still had the field, but cannot read its evicted field TTLs. A node that can revives it
 *   d         a time              the key was deleted or evicted. That applies to all copies up to then
 *   f         a time              a field of the key was copied, so a DEL must write d
 *
 * x and d also remove what other nodes have revived meanwhile, so no logout is undone.
 * A node that must first read the values from its SSD extends the hidden hash's TTL by a few seconds, and revives only within these.
 *
 * A counter comes back as a value, to which the new increments add. Two nodes that revive it write equal values, so nothing counts twice.
 * The old bytes of a string come back joined with those of APPEND, SETBIT or SETRANGE.
 * An expiring field has a hidden hash of its own. A write that replaces a whole string or field makes no copy, since it wins anyway.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EXPIRY_REVIVAL_H
#define ANNEAL_LATTICE_EXPIRY_REVIVAL_H

#include "lattice/storage/hooks.h"
#include "lattice/values/revived.h"

/* Part of a shard: the work that merges have queued for revival_write. Starts as {0}. */
struct revivals {
    struct revival *items;
    struct waiting_revival *reads; /* revivals that wait for the SSD */
    size_t item_count, item_cap;
    size_t read_bytes;
    bool any; /* work is queued; may be read without the lock */
};

/* A client's write of this type is about to remove the key. `key` is NULL if it is evicted. */
void revival_key_begins(struct shard *shard, struct key_ref ref, struct key *key, enum key_type type, int64_t now_ms);
/* A client is about to change a part of a string. `visible` is NULL if it is absent or expired. True: the write continues an expired
 * string that may be revived, and needs WRITE_IF_ENDED. */
bool revival_string_changes(struct shard *shard, struct key_ref ref, const struct key *visible, enum string_change change, int64_t now_ms);
struct field_life;
/* An increment is about to remove this expired field. */
void revival_field_begins(struct shard *shard, struct key_ref ref, struct key *key, const struct field_life *life, int64_t now_ms);
bool revival_needs_values(struct shard *shard, uint64_t key_hash, int64_t now_ms); /* true: fetch the values before a write */
/* This node is about to remove expired values that the maker of a copy had not seen. False: the key has no copy. */
bool revival_part_ends(struct shard *shard, struct key *key, uint64_t key_hash, int64_t end_ms, int64_t now_ms);
void revival_key_deleted(struct shard *shard, uint64_t key_hash, int64_t now_ms);
void revival_field_deleted(struct shard *shard, uint64_t key_hash, enum key_type type, struct bytes name, int64_t now_ms);
void revival_comes(struct shard *shard, const struct arrival *arrival); /* a hook */
/* Call it before the next merge from a peer, which may remove the copy as one that all members have. */
void revival_write(struct shard *shard, int64_t now_ms);
void revival_record_read(struct shard *shard, uint64_t key_hash, const struct bytes *record); /* NULL: the record is unreadable */
void revival_make_due(struct shard *shard);     /* makes the node lock the shard soon, to write the queued revivals */
bool revival_is_due(const struct shard *shard); /* any thread */

enum revival_state { REVIVAL_NONE, REVIVAL_POSSIBLE, REVIVAL_DONE };
enum revival_state revival_state_of(struct shard *shard, uint64_t key_hash);
uint64_t revival_key_hash(const struct shard *shard, size_t item); /* the key that revival_write may change for this item */
void revival_fini(struct shard *shard);

#endif
