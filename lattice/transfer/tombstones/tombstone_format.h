/* The formats of migration tombstones (tombstones.h). A tombstone and a seal are messages of wire.h. A field's name is a ballot and a
 * number, both big-endian.
 *
 *   tombstone := participants applied key*                  a large key goes on in the next tombstone
 *   key       := key-hash slot end count dot* element* 0    the dots are those of its expiry
 *   element   := field-hash [name] check age [end] count write*     name: in lists and streams; end: in hashes
 *   write     := dot 0 | dot gen total floor-n [floor]
 *   seal      := slots applied
 *
 *   removals := key-hash flags old-end new-end removal*   packed as core/pack.h says
 *   removal  := field-hash name check old-end new-end kept
 *
 * An end is an expiry time, or 0 for none. A removal with two different ends changes only a field's TTL. `kept` is the part of a counter
 * that stays. */
#ifndef ANNEAL_LATTICE_TRANSFER_TOMBSTONES_TOMBSTONE_FORMAT_H
#define ANNEAL_LATTICE_TRANSFER_TOMBSTONES_TOMBSTONE_FORMAT_H

#include "core/pack.h"
#include "lattice/transfer/tombstones/tombstones.h"

enum tombstone_hash { HASH_TOMBSTONES = 'r', HASH_SEALS = 's', HASH_DELETES = 'd', HASH_REMOVALS = 'x', HASH_APPLIED = 'a' };
enum { REMOVALS_END_KEY = 1, REMOVALS_KEEP_HEAD = 2 /* lists only */ };

struct tombstone_hash_name {
    uint8_t text[DATABASE_HEAD_BYTES + 8];
};
struct key_ref tombstone_hash_ref(const struct shard *shard, enum tombstone_hash which, struct tombstone_hash_name *name);
struct tombstone_name tombstone_name_of(uint64_t ballot, uint64_t number);
void tombstone_hash_put(struct shard *shard, enum tombstone_hash which, struct tombstone_name name, struct bytes value, int64_t now_ms);
/* Empty if the field is absent. */
struct bytes tombstone_hash_get(struct shard *shard, enum tombstone_hash which, struct tombstone_name name);
/* A cursor over the fields. Starts as {0}. */
struct tombstone_field {
    size_t at;
    struct tombstone_name name;
    uint64_t ballot;
    struct bytes value;
};
bool tombstone_hash_next(struct shard *shard, enum tombstone_hash which, struct tombstone_field *f);
bool tombstones_are_overtaken(struct shard *shard, uint64_t ballot); /* see tombstones_note_deletes */

struct tombstone {
    struct wire_reader wire;
    uint64_t ballot;
    struct bytes participants;
    struct vclock applied;
};
struct listed_key {
    uint64_t hash, slot, expiry_count;
    int64_t end_ms;
    struct wire_reader expiries;
};
struct listed_element {
    uint64_t field_hash, check, write_count;
    struct bytes name;
    int64_t written_ms, end_ms;
    const uint8_t *writes;
    const struct tombstone *tombstone;
};
bool tombstone_open(struct tombstone *r, const struct shard *shard, uint64_t ballot, struct bytes text);
/* A seal begins as a tombstone does, with its slots in place of the participants. */
bool tombstone_open_seal(struct tombstone *seal, struct shard *shard, uint64_t ballot);
void tombstone_close(struct tombstone *r);
/* `at` is a copy of the tombstone's reader. */
bool tombstone_next_key(struct wire_reader *at, struct listed_key *out);
bool tombstone_next_element(const struct tombstone *r, struct wire_reader *at, struct listed_element *out);
bool tombstone_next_write(struct listed_element *e, struct increment *out); /* `gen` is 0 for a value */

static inline uint64_t tombstone_check(struct bytes value) { return value.len ? (uint32_t)hash_content(value, 0) : 0; }
static inline uint64_t end_to_number(int64_t end_ms) { return end_ms == EXPIRY_NEVER ? 0 : end_ms > 0 ? (uint64_t)end_ms : 1; }
static inline int64_t end_of_number(uint64_t number) { return number && number < INT64_MAX ? (int64_t)number : EXPIRY_NEVER; }

static inline void pack_fixed(struct buf *out, __int128 number) {
    pack_number(out, (uint64_t)((unsigned __int128)number >> 64));
    pack_number(out, (uint64_t)number);
}

static inline __int128 unpack_fixed(struct unpacker *u) {
    unsigned __int128 number = (unsigned __int128)unpack_number(u) << 64;
    number |= unpack_number(u);
    return number == (unsigned __int128)1 << 127 ? (__int128)unpack_fail(u) : (__int128)number;
}

/* The sum of the increments between two totals. */
static inline __int128 total_since(__int128 total, __int128 before) { return fixed_add(total, -before); }

#endif
