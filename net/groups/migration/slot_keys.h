/* Packs, writes and deletes the keys that some slots have in some shards. A batch is a run of records (net/routing/transfer/key_transfer.h) for one
 * shard.
 *
 * The functions lock one shard at a time, and need node_flush, as writes do. */
#ifndef ANNEAL_NET_GROUPS_MIGRATION_SLOT_KEYS_H
#define ANNEAL_NET_GROUPS_MIGRATION_SLOT_KEYS_H

#include "lattice/transfer/tombstones/tombstones.h"
#include "net/routing/transfer/key_walk.h"
#include "net/routing/transfer/key_writer.h"
#include "net/routing/locating/slots.h"

/* Starts as {0}. */
struct slot_keys {
    struct key_walk walk;
    struct slot_set slots;
    struct buf ranges;   /* of the slots, for tombstones.h */
    uint32_t first, end; /* shards */
    uint64_t steps;      /* counts progress */
    struct buf packed;   /* the shard and hash of each key */
    bool is_rewound;
    bool is_target;                     /* the slots come to this group, so deletes spare nothing */
    struct tombstone_writer tombstones; /* its ballot is 0 if packing writes none */
    uint64_t tombstone_room;            /* bytes that are left of their budget */
    bool is_over_budget;                /* from this shard on, packing writes none */
    bool has_changed_key;               /* a large key has changed between two slices */
    int64_t end_before_hiding_ms;       /* the expiry that the key had before its first slice hid it */
    struct slice_pace pace;
};
enum slice_result { SLICE_DONE, SLICE_MORE, SLICE_WAITS /* for values, peers, or a slow script */, SLICE_FAILED };

/* Both functions end the previous walk. */
void slot_keys_begin_range(struct slot_keys *s, struct node *node, uint32_t first, uint32_t end, const struct slot_set *slots);
void slot_keys_fini(struct slot_keys *s);
/* Each call does a slice of the work, in the shard that walk.shard named before. FAILED: has_changed_key is set, or this release
 * does not know a value's type. */
enum slice_result slot_keys_pack(struct slot_keys *s, struct buf *batch, uint64_t *keys);
enum slice_result slot_keys_delete(struct slot_keys *s);
/* Lets slot_keys_delete remove the keys that were packed. It then fetches no values. */
void slot_keys_rewind(struct slot_keys *s);

/* DONE, WAITS or FAILED. The slot map must hide the keys from clients. */
enum slice_result slot_writer_write(struct key_writer *w, struct node *node, uint32_t shard, struct bytes batch, uint64_t *keys);
/* slot_writer_write for a batch that stands alone. */
enum slice_result slot_keys_write(struct node *node, uint32_t shard, struct bytes batch, uint64_t *keys);

#endif
