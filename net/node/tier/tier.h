/* A node's values on the SSD. README.md has the design.
 *
 * It is sans-I/O. Three kinds of threads call it, none of which serves clients: readers, one writer, and one maintenance thread. */
#ifndef ANNEAL_NET_NODE_TIER_TIER_H
#define ANNEAL_NET_NODE_TIER_TIER_H

#include "net/node/node.h"
#include "persist/disk/keeper.h"
#include "persist/replay.h"
#include "persist/ssd/ssd.h"

enum tier_thread { TIER_READER, TIER_WRITER, TIER_MAINTENANCE };

struct tier_config {
    struct disk_port disk;
    struct keyring keys; /* without keys, records are not encrypted */
    uint64_t bytes_max;
    /* Any thread calls these, with any locks held. */
    void (*ring)(void *arg, enum tier_thread thread); /* wakes one thread of this kind */
    void (*has_read)(void *arg);                      /* clients that wait for values may go on */
    void *arg;
    void (*pause)(void); /* a loading thread lets the others work for a moment. NULL: there are no others */
};

/* Becomes node->tier, which node_free frees. Call it before the node has keys, and before room_set. */
enum status tier_open(struct node *node, const struct tier_config *config, struct buf *error) MUST_CHECK;
void tier_free(struct tier *t);

/* ------------------------------------------------------------------ threads */

/* Reads one record back. False: none was wanted. */
bool tier_read(struct tier *t, struct ssd_buffers *buffers);
/* These return the microseconds until their next call. */
int64_t tier_write(struct tier *t);
int64_t tier_maintain(struct tier *t);

/* ----------------------------------------------------------------- starting */

/* Call it when the node has read its `dir`. If that had data, the maintenance thread now matches the records of earlier processes with
 * their ghosts. Otherwise it waits for ghosts from peers, and may drop the old files for new values meanwhile. */
void tier_loaded(struct tier *t, bool has_data);
/* True when the old records are matched. Otherwise tells the progress. */
bool tier_has_claimed(struct tier *t, uint64_t *read_bytes, uint64_t *total_bytes);
/* Call it at a stop, after the threads have ended. The next start then need not read the files. */
void tier_write_index(struct tier *t);

/* ------------------------------------------------------- for the rest of a node */

/* These three need the shard's lock. Fetching asks the SSD, the peers and the object store, as needed. It returns false if the key cannot be had now. */
bool node_fetch(struct node *node, uint32_t shard, uint64_t key_hash, int64_t now_us);
bool node_fetch_optional(struct node *node, uint32_t shard, uint64_t key_hash, int64_t now_us); /* see gossip_fetch_optional */
void tier_read_now(struct tier *t, uint32_t shard, uint64_t key_hash);                          /* waits for the disk */
void tier_count_hit(struct tier *t);
uint64_t tier_memory_hits(struct tier *t, uint64_t all_hits); /* hits that needed no SSD; never falls until tier_reset_hits */
void tier_reset_hits(struct tier *t);

/* True if the node may still find the shard's missing values in old files or in the object store. Starts that search. */
bool tier_seeks(struct tier *t, uint32_t shard);
bool tier_expects_room(const struct tier *t); /* true if a refused record may fit soon */
bool tier_takes_more(const struct tier *t);   /* true if there is room for values that no client has asked for */
bool tier_has_backlog(const struct tier *t);  /* the node may evict nothing, and is beyond its limit */
/* True if there is a backlog because the SSD is slow. False for an SSD that hangs. One thread calls it. */
bool tier_lags(struct tier *t);
uint64_t tier_bytes_max(const struct tier *t);
void tier_release_persistence(struct tier *t); /* waits until the tier has stopped using a keeper or archive that was removed */

/* Both may be called for a node without a tier. */
const struct keeper_values *node_kept_values(const struct node *node);
const struct replay_values *node_stored_values(struct node *node);

#define TIER_COUNTS(X)                                                                                                                     \
    X(state, TEXT, NONE, "ok; starting; full, if nothing can make room in the files; or failed, while they cannot be written")             \
    X(failed, GAUGE, YES, "whether the files cannot be written")                                                                           \
    X(full, GAUGE, YES, "whether nothing can make room in the files")                                                                      \
    X(keys, GAUGE, COUNT, "keys that have a record; some are in memory as well")                                                           \
    X(index_bytes, GAUGE, BYTES, "the approximate part of used_memory that ssd_keys take")                                                 \
    X(hits, COUNTER, COUNT, "keys that reading commands have found on the SSD")                                                            \
    X(reads, COUNTER, COUNT, "records that were read back into memory")                                                                    \
    X(read_seconds, COUNTER, MICROSECONDS, "total latency of ssd_reads")                                                                   \
    X(read_p99_seconds, GAUGE, MICROSECONDS, "p99 latency of ssd_reads over the last 10 to 20 s, to within a quarter")                     \
    X(reads_waiting, GAUGE, COUNT, "records that wait for a thread to read them")                                                          \
    X(damaged, COUNTER, COUNT, "records that could not be read; their values are fetched from a peer or the object store")                 \
    X(evicted_keys, COUNTER, COUNT, "keys that the policy has removed from the files")                                                     \
    X(found_keys, COUNTER, COUNT, "keys whose values were found in the files when the node started")
struct tier_status {
    TIER_COUNTS(METRIC_FIELD)
    struct ssd_status files;
};
extern const struct metric_table tier_metrics, tier_file_metrics;
void tier_status(struct tier *t, struct tier_status *out);

/* Two empty files in a node's `dir`, which say how its checkpoints depend on the SSD.
 *
 *   anneal-spills   checkpoints may have ghosts whose values are on the SSD
 *   anneal-warm     the node has neither a write-ahead log nor `save`, and wrote its checkpoint only for a warm start. That start
 *                   removes the checkpoint, or a later crash would bring back stale data */

/* Call it after keeper_recover. False: the data need an SSD, and the node has none, or the directory cannot be written. */
bool marker_files_check(const struct disk_port *dir, const struct node *node, struct buf *error);
bool marker_files_set_warm(const struct disk_port *dir);
/* Call it when the load is complete. `persists`: the node has a write-ahead log or `save`. */
void marker_files_end_warm(const struct disk_port *dir, struct keeper *keeper, bool persists);

#endif
