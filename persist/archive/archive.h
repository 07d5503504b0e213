/* The archive writes this node's data to an object store that all nodes share, and reads everything back when a node
 * starts. If every machine is lost, a new cluster recovers from the store alone.
 *
 *   segments      this node's own writes since the last segment, about every segment_us. One segment is uploaded at a time. If more than
 *                 waiting_bytes wait, or the shard's log no longer has the writes, the segment gets an image of the whole shard instead
 *   checkpoints   images of all shards, as objects of some MiB. Any node makes one when the segments have grown enough
 *   manifests     numbered; each names the objects that form a checkpoint, and which writes they contain. A manifest keeps naming
 *                 objects of older checkpoints until newer ones contain all their writes. So a node that was cut off removes nothing
 *   garbage       segments and objects that the oldest kept manifest makes unnecessary, and objects that no manifest names for hours
 *   claims        make sure that only one process acts as a node: claim.c
 *   closed        streams that have ended: other nodes put an empty last segment at the end of a dead process's stream
 *
 * Why streams are closed: when the cluster gives up a node as gone, it forgets which increments were reset before
 * that node heard of it. Later writes of that node would bring them back. So its next segment must not be stored: it
 * finds the place taken by the closing segment, drops its data and starts over as a new replica.
 *
 * All data that is read back is merged, so order and repetition do not matter. If an object of a checkpoint is damaged
 * or missing, the checkpoint before is read as well. If writes are still lacking, reading is repeated until the store
 * has them, or `allows_loss` is set.
 *
 * The archive is a state machine that never blocks. archive_step polls the store and does what is due. Call it again
 * after the time that it returns, or when the store has an answer.
 *
 * Failures: the store may be away for any time; every request is repeated until it succeeds. The archive stops for
 * good, with the reason in archive_status.why, if
 *   - before the node serves, the store has no conditional writes (unless `unconditional` is set)
 *   - at the start, an object belongs to another cluster or needs a key that this node does not have
 *   - an object has a format level that this release does not know
 *   - another process acts as this node
 *
 * Threads: archive_step and archive_free from one thread, all other functions from any. archive_dirty may be called
 * with any locks held, all others without a shard's lock unless their comment says otherwise. */
#ifndef ANNEAL_PERSIST_ARCHIVE_ARCHIVE_H
#define ANNEAL_PERSIST_ARCHIVE_ARCHIVE_H

#include "core/keyring.h"
#include "core/metric.h"
#include "core/port.h"
#include "lattice/shard.h"
#include "persist/replay.h"
#include "persist/store/store.h"

/* Settings that may change at run time. */
struct archive_settings {
    int64_t segment_us;
    /* Like those of the disk log, for the segments of all nodes together; percent 0: make no checkpoints. */
    uint64_t rewrite_percent, rewrite_bytes_min;
    uint32_t checkpoints; /* how many to keep, at least 1. With 2, any single object may be damaged without loss */
    int64_t keep_ms;      /* keeps manifests that are younger than this, and the one before them */
    uint64_t memory_bytes; /* for all buffers together (memory.c); 0: only the sizes of archive_config apply */
    bool allows_loss;      /* reading goes on without missing or damaged objects */
};

struct archive_config {
    struct store store;     /* must outlive the archive, and have no other users */
    struct clock_port clock; /* used for random numbers */
    struct shard *const *shards;
    uint32_t shard_count;
    struct replicas *replicas;
    const struct replay_values *values; /* NULL: no shard spills */
    struct replica_id self;
    struct replica_id before; /* the process of this node that wrote the data on the disk; {0}: there is none, or it is unknown */
    struct keyring keys;    /* the tag of the cluster, and keys if objects are to be encrypted */
    const char *cluster;    /* its name, which claims have for anneal-inspect; NULL: they have none */
    /* Identifies the directory and the boot of this machine. A process that claimed the node from here before is
     * dead. */
    const char *place;
    /* The operator guarantees that two nodes never create the same object, so the store needs no conditional writes. */
    bool unconditional;
    bool awaits_listing; /* writes count as stored only once a list shows their stream, since a restore finds it by that */
    struct archive_settings settings; /* initial values; see archive_set */
    uint64_t segment_bytes; /* a segment ends when it is larger than this */
    uint64_t waiting_bytes; /* most bytes of own writes that wait for the store; beyond that, images of whole shards are sent */
    uint64_t part_bytes;    /* an object of a checkpoint ends when it is larger than this */
    uint64_t long_bytes;      /* see replay.long_bytes; less with settings.memory_bytes */
    uint64_t image_bytes_max; /* a shard with a larger image is not stored, and the log says so */
    uint32_t threads;       /* threads that read images back; 0 means 1 */
    int64_t series_us;      /* a series of segments ends after this time (series.h) */
    int64_t poll_us;        /* how often to check whether segments have grown */
    uint32_t page_names;    /* that one LIST asks for */
    int64_t idle_us;        /* how often while nothing happens (idle.c); 0: requests are not saved then */
    /* Restores the past: reads from this store, up to a manifest or a time, and writes nothing to it. The store that
     * is written to must be empty. */
    struct archive_source {
        struct store store; /* the store to restore from; {0}: restore nothing, read the own store */
        /* Restore exactly this manifest, without later segments; 0: the newest one until until_ms, and the segments
         * after it. */
        uint64_t manifest;
        int64_t until_ms;   /* Unix time; INT64_MAX: everything */
    } source;
    /* Data from the store changed a shard. `changing` is called while the shard is locked, `changed` afterwards.
     * These callbacks, and all below, may be NULL. */
    void (*changing)(void *arg, uint32_t shard);
    void (*changed)(void *arg, uint32_t shard);
    /* The data on the disk is safe to continue from: either the cluster never gave up the process that wrote it, or
     * the data has been dropped. Only now may the node record this process as the writer of that data. */
    void (*disk_data_checked)(void *arg);
    const char *(*all_read)(void *arg); /* nothing has been stored yet. Returns why the archive must stop, or NULL. May be NULL */
    /* Other nodes closed the stream of this process, or of the one before it, because the cluster gave up the node.
     * Drop all data and call archive_reset. */
    void (*stream_closed)(void *arg, struct replica_id self);
    void (*stream_taken)(void *arg); /* the store has other writes with this process's dots, and the archive has stopped. May be NULL */
    /* A table of cluster members was read from the store; gossip understands it. */
    void (*members_read)(void *arg, struct bytes table);
    void (*note)(void *arg, const char *text); /* a line for the log */
    void *arg;
    void (*wake)(void *wake_arg); /* makes its thread call archive_step soon, for archive_hurry; may be NULL */
    void *wake_arg;
    void (*pause)(void); /* sleeps for REPLAY_PAUSE_US between slices of a shard; may be NULL */
};
#define ARCHIVE_CONFIG_DEFAULT                                                                                              \
    .settings = {.segment_us = 500000, .rewrite_percent = 100, .rewrite_bytes_min = 64u << 20, .checkpoints = 2}, .segment_bytes = 8u << 20, \
    .waiting_bytes = 64u << 20, .part_bytes = 8u << 20, .image_bytes_max = UINT32_MAX, .series_us = 600000000, .poll_us = 10000000, \
    .long_bytes = REPLAY_LONG_BYTES, .page_names = STORE_PAGE_MAX, .source.until_ms = INT64_MAX

struct archive;
struct archive *archive_new(const struct archive_config *config);
void archive_free(struct archive *a); /* a request that was sent may still be carried out */

/* Does what is due. Returns the microseconds after which it must be called again at the latest. */
int64_t archive_step(struct archive *a, struct now now);

#define ARCHIVE_PHASES(X)                                                                    \
    X(PROBING, "probing the store")                                                          \
    X(CLAIMING, "making sure that no other process is this node")                                 \
    X(READING, "reading")                                                                    \
    X(STREAMING, "streaming")                                                                \
    X(STOPPED, "stopped")
enum archive_phase {
#define X(symbol, text) ARCHIVE_##symbol,
    ARCHIVE_PHASES(X)
#undef X
};
const char *archive_phase_text(enum archive_phase phase);
enum archive_phase archive_phase(struct archive *a);

/* The node begins to serve, although the store has not been read yet. */
void archive_serves(struct archive *a);

/* True while it skips its checks of the store, because nothing happens. From the thread of archive_step. */
bool archive_is_quiet(const struct archive *a);

/* This node wrote to the shard. Cheap. */
void archive_dirty(struct archive *a, uint32_t shard);
/* Call before peers hear of this node's writes to the shard. The archive then copies the writes as they are now.
 * Example: this node writes x, and a peer that hears of it overwrites it with y. If x were copied after that, the
 * store would get neither x nor, if the peer dies, y. Call with the shard's lock. */
void archive_capture(struct archive *a, uint32_t shard);
/* True if the shard may forget resets, although the store may lack the writes `unstored`. A later SET says nothing of forgotten increments, so
 * the store must not get it without the reset. If the caller `insists`, the next writes are therefore stored as an image, which needs no
 * resets. Else the next segment is sent at once. `unstored` NULL: any write. Call with the shard's lock. */
bool archive_may_forget(struct archive *a, uint32_t shard, const struct vclock *unstored, bool insists);
/* True if the store has ghosts whose values it will only get with a checkpoint (wanted.c). */
bool archive_lacks_values(struct archive *a);
/* These living processes say that they are not durable, so the store may lack their values. */
void archive_doubt(struct archive *a, const struct replica_id *ids, size_t count);
/* Looks for the values of the ghosts that these shards lack. Call it only while archive_refills is false, which it is again when that is over. */
void archive_refill(struct archive *a, const bool *shards);
bool archive_refills(struct archive *a);
/* No member has the missing values of this key, but their writer may have stored them. True until the store was searched for them, which it
 * begins. Call with the shard's lock, and not beside archive_refill. */
bool archive_seeks(struct archive *a, uint32_t shard, uint64_t key_hash);
void archive_members(struct archive *a, struct bytes table);
/* The node has dropped its data, and writes as a new replica from now on. */
void archive_reset(struct archive *a, struct replica_id self);
/* The processes that are alive, without this one. When a process dies, this node stores the writes that it has from
 * it and the store lacks, and reads those that the store has and this node lacks. */
void archive_alive(struct archive *a, const struct replica_id *ids, size_t count);
/* True if the stream of a process is closed and this node has read all of it. If that is not known yet, the archive
 * starts to read the stream; ask again later.
 *
 *   close      also close the stream, so that the process cannot continue even if it is alive
 *   for_good   the stream must be closed by another node than its own. The node's next process then finds that the cluster gave it
 *              up, and drops the data on its disk. If its own next process closed the stream, that one continues with this data */
bool archive_is_closed(struct archive *a, struct replica_id id, bool close, bool for_good);
/* This node's writes to the shard up to this counter are in the store. */
uint64_t archive_stored(struct archive *a, uint32_t shard);
/* True if this node has writes of other nodes that the store may lack, and is about to store them; or if its own wait for an image or a checkpoint;
 * or if it has started over, and still lacks the writes of retired replicas. */
bool archive_owes(struct archive *a);
/* Makes a checkpoint soon, no matter how little has changed. */
void archive_save(struct archive *a);
void archive_set(struct archive *a, const struct archive_settings *settings);
/* Replaces the keys that encrypt objects. From the thread of archive_step. */
enum keyring_change archive_set_keys(struct archive *a, const struct keyring *keys);
/* Sends the writes so far at once. Any thread. */
void archive_hurry(struct archive *a);
/* Sends all writes at once from now on, without waiting for segment_us, and retries failed requests soon. For the shutdown. */
void archive_flush(struct archive *a);
/* True if everything written before archive_flush is in the store. */
bool archive_is_flushed(struct archive *a);
/* After archive_flush: true if the store may lack writes that this node answers for. *own counts those of this process. Peers that stop later
 * answer for their own. From the thread of archive_step. */
bool archive_lacks_writes(struct archive *a, uint64_t *own);

#define ARCHIVE_COUNTS(X)                                                                                          \
    X(segments, COUNTER, COUNT, "segments (batches of this node's writes) stored")                                 \
    X(segment_bytes, COUNTER, BYTES, "bytes of the segments stored")                                               \
    X(segment_images, COUNTER, COUNT, "whole shards stored in segments, where single writes were no longer known") \
    X(closed, COUNTER, COUNT, "streams of other processes that this node closed")                                  \
    X(tails, COUNTER, COUNT, "processes that died before all their writes were stored; this node stored the rest") \
    X(checkpoints, COUNTER, COUNT, "checkpoints stored")                                                           \
    X(checkpoint_bytes, COUNTER, BYTES, "bytes of the checkpoints stored")                                         \
    X(checkpoints_lost, COUNTER, COUNT, "checkpoints aborted because another node had stored a better one")       \
    X(manifests_taken, COUNTER, COUNT, "manifests stored again because another node had taken their number")       \
    X(deleted, COUNTER, COUNT, "objects deleted because they were no longer needed")                               \
    X(failures, COUNTER, COUNT, "requests that failed; they are retried")                                         \
    X(compared, COUNTER, COUNT, "objects read to see who had stored them, because their name was taken")           \
    X(read_objects, COUNTER, COUNT, "objects read back")                                                           \
    X(read_bytes, COUNTER, BYTES, "bytes of the objects read back")                                                \
    X(read_images, COUNTER, COUNT, "whole shards read back and applied")                                           \
    X(read_messages, COUNTER, COUNT, "batches of writes read back and applied")                                    \
    X(read_gaps, COUNTER, COUNT, "deltas read back and not applied because earlier ones were missing")             \
    X(read_damaged, COUNTER, COUNT, "objects left out because they were damaged")                                  \
    X(read_missing, COUNTER, COUNT, "objects that were deleted while this node wanted to read them")               \
    X(read_again, COUNTER, COUNT, "times that reading started again")

struct archive_status {
    enum archive_phase phase;
    char why[STORE_WHY_BYTES + 128]; /* why it has STOPPED, or else the last failure */
    uint64_t to_read;       /* objects that are still to be read, as far as known */
    uint64_t bytes_to_read;
    bool is_asking;         /* a request is waiting for the store's answer */
    uint64_t manifest;      /* number of the newest known manifest; 0: none */
    int64_t behind_us;      /* the age of the oldest own write that is not stored, at least 1; 0 while STREAMING: all are stored */
    bool unreadable;        /* lists or reads keep failing. behind_us is then at least the time since they began to */
    bool lacks_object;      /* reading waits for a missing or damaged object, which `why` names */
    uint32_t failing_uploads; /* that keep failing */
    uint64_t invalid_lists; /* times that a page which had failed before was invalid, or made no progress */
    uint64_t gaps_left;     /* of the last reading: those of read_gaps whose writes no other object has brought */
    uint64_t buffer_bytes;
    uint32_t shards_behind; /* whose writes wait for an image or a checkpoint */
    bool checkpointing;
    ARCHIVE_COUNTS(METRIC_FIELD)
};
extern const struct metric_table archive_metrics;
void archive_status(struct archive *a, int64_t now_us, struct archive_status *out);

/* The shard has changed in a way that no stream has, so its image is stored. May be called with the shard's lock. */
void archive_owe(struct archive *a, uint32_t shard);
/* True if the store has the table of members, all images that are owed, and the checkpoint that was asked for. */
bool archive_is_secure(struct archive *a);

#endif
