/* The keys of all objects in the store, and the contents of segment heads and manifests.
 *
 *   claim/NODE/NUMBER, verdict/NODE/NUMBER            which process acts as a node (claim.c)
 *   segment/NODE-INCARNATION/NUMBER                   the writes of one process, in order
 *   checkpoint/NODE-INCARNATION/TIME/FIRST            images of some shards, from shard FIRST on
 *   manifest/NUMBER                                   which checkpoint objects belong together, and which writes they contain
 *   decided/...                                       the decided keys (persist/decided/raft_backup.h)
 *
 * NODE and INCARNATION have 16 hex digits. NUMBER and TIME (Unix milliseconds) have 20 decimal digits, FIRST has 5.
 * So the order of keys is the order of numbers. The bodies of segments and checkpoint objects are records (object.h).
 *
 * A "part" is one object of a checkpoint. A "row" is a numbered series of objects: the segments of a process, the
 * claims of a node, or all manifests. */
#ifndef ANNEAL_PERSIST_ARCHIVE_LAYOUT_H
#define ANNEAL_PERSIST_ARCHIVE_LAYOUT_H

#include "lattice/values/wire.h"

#define LAYOUT_KEY_BYTES 96
#define LAYOUT_SHARDS_MAX 65536u
#define LAYOUT_PARTS_MAX 65536u /* in one manifest */
#define LAYOUT_MARKS_MAX 65536u /* in one manifest: one for each replica */
void layout_claim_key(char out[LAYOUT_KEY_BYTES], const char *what, uint64_t node, uint64_t number);
void layout_segment_key(char out[LAYOUT_KEY_BYTES], struct replica_id writer, uint64_t number);
void layout_part_key(char out[LAYOUT_KEY_BYTES], struct replica_id writer, int64_t began_ms, uint32_t first);
void layout_manifest_key(char out[LAYOUT_KEY_BYTES], uint64_t number);
/* False: the key is of another kind. */
bool layout_read_claim_key(struct bytes key, const char *what, uint64_t *node, uint64_t *number);
bool layout_read_segment_key(struct bytes key, struct replica_id *writer, uint64_t *number);
bool layout_read_part_key(struct bytes key, struct replica_id *writer, int64_t *began_ms, uint32_t *first);
bool layout_read_manifest_key(struct bytes key, uint64_t *number);
/* Reads the number of any key that belongs to a row. False: it belongs to none. */
bool layout_read_row_key(const char *key, uint64_t *number);
void layout_row_key(char out[LAYOUT_KEY_BYTES], const char *key, uint64_t number); /* the key with this number in the same row */
bool layout_same_row(const char *x, const char *y);

/* The head of a segment. Readers need only the head to see which writes the segment contains. */
struct segment_head {
    struct replica_id writer;
    uint64_t number;
    int64_t made_ms;       /* Unix time */
    bool closed;           /* this segment closes the stream: it is empty, and nothing follows */
    bool by_next;          /* closed by the node's own next process, which continues with the data on the disk; false: by another node */
    uint32_t shard_count;
    uint64_t *upto;        /* owned. For each shard: the writer's writes up to this counter are in this segment or an earlier one */
    uint64_t images_before; /* number + 1 of the last earlier segment that has images; 0: none has */
    uint32_t image_count;
    struct segment_image { /* a shard whose whole image is in this segment */
        uint32_t shard;
        struct vclock applied;
    } *images;             /* owned */
    struct bytes members;  /* the table of cluster members, or empty; points into the text that was read */
    uint64_t series;       /* number + 1 of the first segment of its series (series.h); 0: it is in none */
};
void segment_head_write(const struct segment_head *head, const struct replicas *replicas, struct buf *out);
/* ERR_MALFORMED if the bytes make no sense. Call segment_head_fini only after OK. */
enum status segment_head_read(struct bytes bytes, struct replicas *replicas, struct segment_head *out) MUST_CHECK;
/* True if the bases of the segments before it are of no more use. */
static inline bool segment_needs_no_bases(const struct segment_head *head) { return !head->series || head->series == head->number + 1; }
/* The value of images_before for the next segment. */
static inline uint64_t segment_images_before(const struct segment_head *head) {
    return head->image_count ? head->number + 1 : head->images_before;
}
void segment_head_fini(struct segment_head *head);

/* One object of a checkpoint, as its manifest describes it. */
struct manifest_part {
    struct bytes key; /* points into the text of the manifest */
    uint64_t bytes;
    uint32_t first, count;  /* the shards that are in it */
    struct vclock *applied; /* owned. For each of these shards: the writes that the object contains */
};
struct manifest_mark { /* where a stream was when the checkpoint began; segments beyond it count as growth */
    struct replica_id writer;
    uint64_t number;
};
struct manifest {
    uint64_t number;
    int64_t made_ms;
    struct replica_id writer;
    uint32_t shard_count;
    uint32_t part_count;
    struct manifest_part *parts; /* owned */
    uint32_t mark_count;
    struct manifest_mark *marks; /* owned */
    struct bytes members; /* the table of cluster members, or empty */
    uint32_t floor_count;
    struct manifest_mark *floors; /* owned. For each stream, the first segment that a restore from this manifest needs */
};
/* The floors are the head of the manifest's object, which is empty in stores from before 0.5.0. An invalid head gives none. */
void manifest_write_floors(const struct manifest *m, const struct replicas *replicas, struct buf *out);
void manifest_read_floors(struct bytes head, struct replicas *replicas, struct manifest *m);
void manifest_write(const struct manifest *m, const struct replicas *replicas, struct buf *out);
enum status manifest_read(struct bytes bytes, struct replicas *replicas, struct manifest *out) MUST_CHECK;
/* Learns which replicas were retired (lattice/values/past.h). Call it before the objects of the manifest are read. */
void manifest_learn(const struct manifest *m, struct bytes text, struct replicas *replicas);
void manifest_fini(struct manifest *m);

#endif
