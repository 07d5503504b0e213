/* Key transfer: reads a whole key, and writes it anew on any node, under any name, in any database.
 *
 *   source:  key_transfer_read, key_transfer_pack        target:  key_transfer_unpack, key_transfer_write
 *
 * A key travels as clients see it, so a counter becomes a plain number. Its dots stay behind: a foreign causal context would name replicas
 * that are no members, and tombstones would never be collected. The key must be in memory: the gate fetches the keys of a command, and
 * key_walk.h those of a shard. Hold the shard's lock to read or write.
 *
 *   record := kind stored-name time rest         packed as core/pack.h says
 *   rest   := nothing                            REVOKED until `time`
 *           | owner                              REVOKED_BY that owner (lattice/invalidation/quotas.h)
 *           | note text                          a STRING, or the DUMP of another type; `time` is its expiry, or 0
 *           | note slice                         a SLICE of a large key (key_slices.h)
 *   note   := 2*uses | 2*uses+1 flags stale count (tag clock)*
 *
 * A dump includes the expiries of fields and the consumer groups. Backups frame the same parts by persist/backup/entry.h. */
#ifndef ANNEAL_NET_ROUTING_TRANSFER_KEY_TRANSFER_H
#define ANNEAL_NET_ROUTING_TRANSFER_KEY_TRANSFER_H

#include "core/fifo.h"
#include "core/pack.h"
#include "lattice/invalidation/note.h"
#include "lattice/invalidation/revoked.h"
#include "net/engine/rdb_values.h"
#include "net/routing/transfer/key_slices.h"
#include "persist/rdb/value.h"

enum transfer_kind { TRANSFER_REVOKED, TRANSFER_STRING, TRANSFER_DUMP, TRANSFER_REVOKED_BY, TRANSFER_SLICE };

/* Texts point into the key that was read, into the packed bytes, or into this struct. */
struct key_transfer {
    enum transfer_kind kind;
    struct bytes name; /* as the source stores it */
    struct bytes value;
    int64_t until_ms; /* may be EXPIRY_NEVER */
    unsigned owner;   /* of a revocation */
    unsigned uses;    /* the count for eviction; 0: unknown */
    bool has_note;
    struct note note;  /* tags, memcached flags, and the stale mark */
    struct buf groups; /* consumer groups that are not part of `value` */
    struct buf dump;
    struct scratch scratch;
    struct slice_head slice;
    bool is_hidden; /* set by the target: no client of any node can see the key before its last slice */
};
static inline bool key_transfer_revokes(const struct key_transfer *t) {
    return t->kind == TRANSFER_REVOKED || t->kind == TRANSFER_REVOKED_BY;
}
/* True if more slices of the key follow. */
static inline bool key_transfer_goes_on(const struct key_transfer *t) { return t->kind == TRANSFER_SLICE && !t->slice.is_last; }
/* True for the record that makes a key whole. */
static inline bool key_transfer_completes(const struct key_transfer *t) {
    return t->kind == TRANSFER_SLICE ? t->slice.is_last && t->slice.type : !key_transfer_revokes(t);
}

void key_transfer_read_head(const struct rdb_key *k, struct key_transfer *t); /* name, expiry and note; needs no fini */
/* False: this release does not know the key's type. Else call key_transfer_fini. */
bool key_transfer_read(const struct rdb_key *key, enum dump_reader reader, struct key_transfer *out) MUST_CHECK;
void key_transfer_fini(struct key_transfer *t);
void key_transfer_pack(const struct key_transfer *t, struct buf *out);
void key_transfer_pack_revocation(const struct revoked_key *key, bool with_owner, struct buf *out);
/* False: the records have ended, or are malformed, as u->bad tells. *out needs no fini. */
bool key_transfer_unpack(struct unpacker *u, struct key_transfer *out) MUST_CHECK;
/* Replaces or revokes the key `to`, whatever t->name is. A value that has expired is skipped. The caller checks place_is_revoked.
 * False: the call has an error or is parked. The key is unchanged, but for earlier slices, which are deleted. */
bool key_transfer_write(struct call *call, struct place *to, const struct key_transfer *t) MUST_CHECK;

/* Read and write a key's expiry, note and consumer groups, for a copy within one node. Call key_transfer_fini afterwards. */
void key_transfer_read_attributes(const struct rdb_key *key, struct key_transfer *out);
void key_transfer_write_attributes(const struct call *call, const struct place *to, const struct key_transfer *t, bool with_expiry);

/* Holds the records of one transferred key until all have come, so that a failed transfer has not touched its target.
 * They count in used_memory with about the size that the key will have. So eviction or OOM comes before the first record is written. */

/* Starts as {0}. */
struct key_stage {
    struct fifo records;
    bool is_whole;
    uint64_t key_bytes;      /* an estimate; 0 for a key in one record */
    uint64_t bytes, counted; /* the size of the records, and the amount added to used_memory */
};

bool key_stage_add(struct key_stage *s, struct node *node, struct bytes records) MUST_CHECK; /* false: they are malformed */
void key_stage_peek(const struct key_stage *s, struct key_transfer *out);                    /* the first record, which must exist */
void key_stage_pop(struct key_stage *s, struct node *node);
void key_stage_fini(struct key_stage *s, struct node *node);

#endif
