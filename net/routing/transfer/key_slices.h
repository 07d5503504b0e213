/* Transfers a large key in slices, so that neither end locks its shard for long or holds a second copy.
 *
 *   source:  struct key_cursor cursor = {0};
 *            while (key_slices_pack(&cursor, &key, &out) == PACKED_PART) send `out`, unlock, lock, and look the key up again
 *   target:  key_transfer_unpack and key_transfer_write, for each record in order
 *
 * The source must keep clients from writing the key meanwhile, and pins it (room_pin). key_walk_pack_slice does the latter.
 *
 * The target keeps no state: each slice says how much of the key must be there already. If that is not so, the write fails and the part is
 * deleted. Until its last slice the key is being filled (lattice/cache/filling.h): clients of all nodes wait for it, it is not evicted, and
 * it expires if no slice comes for a few seconds. A target that hides the key by other means sets `is_hidden` in the record instead.
 *
 *   slice   := flags type bytes least most lasts group element*       the text of a TRANSFER_SLICE record
 *   element := name value number                                      number: a field's expiry or 0, or the bits of a score
 *
 * `bytes` estimates the key's memory. Earlier slices have left `least` to `most` elements, or bytes of a string: fields may have expired,
 * the last one at `lasts`. `group` names the consumer group whose elements follow. Hold the shard's lock for every call. */
#ifndef ANNEAL_NET_ROUTING_TRANSFER_KEY_SLICES_H
#define ANNEAL_NET_ROUTING_TRANSFER_KEY_SLICES_H

#include "lattice/shard.h"

struct call;
struct key_transfer;
struct place;
struct rdb_key;
struct unpacker;

struct slice_head {
    bool is_first, is_last;
    enum key_type type; /* KEY_GROUP for the consumer groups of a stream. KEY_NONE: the transfer is aborted */
    uint64_t key_bytes, least, most;
    int64_t lasts_ms;
    struct bytes group;
};

/* Starts as {0}, and is {0} again after the last slice. It owns no memory. */
struct key_cursor {
    enum key_type type; /* of the key; KEY_NONE: no slice was packed yet */
    uint64_t size, at;
    unsigned uses; /* the caller may set it before each call: see struct key_transfer */
    bool has_field_expiries;
    struct slice_head next;
    bool target_reads_slices; /* the caller may set it before a call: the target reads slices, also those of a decided key */
};

enum packed { PACKED_ALL, PACKED_PART, PACKED_NOTHING /* this release does not know the key's type */ };
/* Appends one record. It has the whole key if that is small, or if it is a decided key. A key whose type or size has changed
 * since the last call begins again. */
enum packed key_slices_pack(struct key_cursor *cursor, const struct rdb_key *key, struct buf *out) MUST_CHECK;
/* For a key that has ended between two slices: appends a record that deletes the part at the target. */
void key_slices_pack_abort(struct key_cursor *cursor, struct bytes stored_name, struct buf *out);
/* Visits the elements of a collection from *cursor on, which starts at 0, until the slice is full. Returns false at the end. */
bool key_slices_walk(const struct shard *shard, const struct key *key, enum key_type type, uint64_t *cursor,
                     void (*visit)(struct field *field, void *arg), bool (*is_full)(const void *arg), void *arg);

/* Only key_transfer.c calls these. key_slices_unpack leaves the elements in t->value. */
void key_slices_unpack(struct unpacker *u, struct key_transfer *t);
bool key_slices_write(struct call *call, struct place *to, const struct key_transfer *t) MUST_CHECK;

#endif
