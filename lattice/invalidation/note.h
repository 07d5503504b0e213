/* Notes: what clients say of a value, besides the value. These are the flags and the cas value of a memcached client, its tags, and that it is stale.
 *
 * A note is an element of its own at the key (KIND_NOTE). Keys without notes do not change. A note is no part of the value: it gives the key no type,
 * and a key that has nothing else does not exist.
 *
 *   name  := clock (8) | bits of the writer's id (4) | tags (8)      of the write to which it belongs; a hash of its tags, if it has some
 *   value := field*        field := number (1) | length (2) | bytes        a node skips fields that it does not know
 *
 * A note belongs to one write of a string, whenever it was written itself. If clients see another write later, the note does not count any more. So a
 * SET by somebody who knows no notes drops it:
 *
 *   SET k x, flags 5   and   SET k y      the later value. The flags count only if it is x
 *   stale k            and   SET k y      y, which is fresh
 *
 * Counters that were never set, and all types but strings, have no such write. Their notes name none, and count until the key is deleted. Each
 * write to such a key repeats its tags. So a write that arrives after the key was purged and removed brings the tags along, and is purged, too.
 *
 * A note that is removed takes all earlier writes of its writer to that key along. Only a removal of the whole key removes a note, and its node had
 * seen these writes. Example:
 *
 *   a: SADD s x, with tags     b: DEL s                  removes x and the note
 *   a: SADD s y, tags again    c: DEL s, after both      removes y and the new note. A node that hears only of this removal drops x, too
 *
 * A note only replaces one with the same tags. Else a node could get the new tags of a hash before it hears that the old fields were removed, and would
 * take these for fresh.
 *
 * Merging. Of notes that were written concurrently about the same value, all tags count, each with its earliest clock; the greatest flags, the newest mark,
 * and the greatest cas value of the newest version. */
#ifndef ANNEAL_LATTICE_NOTE_H
#define ANNEAL_LATTICE_NOTE_H

#include "lattice/invalidation/purges.h"

#define NOTE_TAGS_MAX 64u /* more are refused by note_add_tag */

struct tag {
    uint64_t hash;
    uint64_t clock; /* when the value got it; see purges.h */
};

struct note {
    uint32_t flags;
    uint32_t tag_count;
    uint64_t stale; /* the version (shard_version) of the mark that the value is stale; 0: it is fresh */
    uint64_t cas, cas_of; /* memcached clients see `cas` in place of the version, while the version is `cas_of`; 0: no version is */
    struct tag tags[NOTE_TAGS_MAX]; /* sorted by hash */
};
/* Quicker than clearing the whole note, since it does not touch the room for tags. */
static inline void note_clear(struct note *note) { note->cas = note->cas_of = note->stale = note->flags = note->tag_count = 0; }

/* Returns false, and an empty note without touching its tags, if the key has none. */
bool shard_read_note(const struct shard *shard, const struct key *key, struct note *out);
/* Adds to the note of a key. The note belongs to the value that the key has now, so call it after the value was written, before the shard is
 * unlocked: then other nodes get both together. Does nothing if the key does not exist. */
void shard_write_note(struct shard *shard, struct key_ref ref, const struct note *note, int64_t now_ms);
/* False if the note has NOTE_TAGS_MAX others already. */
bool note_add_tag(struct note *note, struct tag tag) MUST_CHECK;
/* The tag with this name, for a value that is written now. */
struct tag shard_tag(const struct shard *shard, struct bytes name, int64_t now_ms);
struct tag shard_tag_of_hash(const struct shard *shard, uint64_t hash, int64_t now_ms);
/* Joins the purges of all tags of the note. Clocks of purges that came before their tag was given are left out. */
struct purge note_purges(const struct shard *shard, const struct note *note);

/* A number that changes with each write of a string, grows with time, and is the same on all nodes that have the same writes. It also changes
 * when the value becomes stale. Two concurrent writes have the same version with a chance of 1 in 256, and only if they have the same clock.
 * A SET that arrives after a later, concurrent increment does not change it. */
uint64_t shard_version(const struct shard *shard, const struct key *key, const struct note *note);
uint64_t shard_new_version(struct shard *shard, int64_t now_ms); /* one that no value has had; for `stale` and for leases */

/* A lease says that a client of this node computes a new value for the key. It is a note with the name of the node. So a SET or DEL on any node that has
 * seen the lease ends it, also if the key has no value. */
struct lease {
    uint64_t token;   /* tells this lease from an earlier one on the same value */
    uint64_t version; /* of the value that is to be replaced */
    int64_t until_ms;
    uint64_t heard;   /* purges_heard, when it began */
    bool of_value;    /* the key had a value then. The lease ends with that value, also if the node that deletes it has not seen the lease */
};
bool note_is_lease(struct bytes name);
/* False if this node has no lease on the key, or it has ended. */
bool shard_read_lease(struct shard *shard, struct key_ref ref, int64_t now_ms, struct lease *out);
void shard_write_lease(struct shard *shard, struct key_ref ref, const struct lease *lease, int64_t now_ms);

#endif
