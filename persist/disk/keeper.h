/* The disk log: keeps a node's data in its own directory, as a log that checkpoints replace from time to time.
 *
 *   anneal-log.N          all writes from clients and from peers; those of a shard are in order
 *   anneal-checkpoint.N   an image of every shard and, without a log, the writes made meanwhile; replaces all logs below N
 *
 * A record is a message of deltas, an image of a shard, the writes that a pull has brought, a reset (the node has dropped all data and started over), or
 * the table of cluster members. When a node starts, it merges all records into its shards. So it does no harm to read
 * a record twice. A delta whose predecessor is missing is left out and counted, and peers send
 * the data.
 *
 * What survives after a write was acknowledged:
 *
 *                  the process is killed    the machine stops
 *   SYNC_ALWAYS    everything               everything
 *   SYNC_EVERYSEC  everything               all but the last second or two
 *   SYNC_NO        everything               what the kernel had written
 *
 * If the disk fails, keeper_commit returns an error. The batch's writes must not be acknowledged then, and no writes
 * may be accepted until keeper_failure is OK again. About once a second, keeper_step tries to bring the log back (failures.c).
 *
 * Threads: keeper_step from one thread; keeper_dirty, keeper_commit, keeper_arriving, keeper_deltas, keeper_changed,
 * keeper_members, keeper_status and keeper_save from any. No shard may be locked, unless a comment says otherwise. */
#ifndef ANNEAL_PERSIST_DISK_KEEPER_H
#define ANNEAL_PERSIST_DISK_KEEPER_H

#include <stdatomic.h>

#include "core/metric.h"
#include "core/port.h"
#include "core/queues.h"
#include "lattice/shard.h"
#include "persist/disk/disk.h"
#include "persist/replay.h"

enum keeper_sync { SYNC_NO, SYNC_EVERYSEC, SYNC_ALWAYS };

/* For shards that spill. Their images have ghosts, so a checkpoint is complete only when the records of these are safe. */
struct keeper_values {
    struct replay_values replay;
    void (*begin)(void *self);        /* a checkpoint begins. NULL: no shard spills, and `secure` is not used either */
    enum status (*secure)(void *self); /* its images are written. ERR_BUSY: ask again. ERR_STALE: write them again */
    void (*members_read)(void *self, struct bytes table); /* during the load; may be NULL */
};

struct keeper_config {
    struct disk_port disk;
    struct shard *const *shards;
    uint32_t shard_count;
    struct replicas *replicas;
    const char *cluster; /* name of the cluster; files of another cluster are refused */
    bool logs;           /* false: write only the checkpoints and temporary logs (temporary_log.h) that are asked for */
    enum keeper_sync sync;
    uint32_t threads;    /* threads that read images at the start; 0 means 1 */
    uint64_t batch_bytes; /* of the images that they read together; 0: 32 MiB, which is also the most. One of half this size is read in parts */
    uint64_t image_bytes_max; /* a larger image is written in several records; 0: 1 GiB */
    size_t slice_elements;    /* a checkpoint reads so many while a shard is locked once; 0: REPLAY_SLICE_ELEMENTS */
    uint64_t rewrite_percent;  /* makes a checkpoint when the log is this much larger than the last one; 0: never */
    uint64_t rewrite_bytes_min;
    const struct keeper_values *values; /* NULL: no shard spills */
    struct queues *queues;              /* may be NULL */
    /* Called with a line for the server's log; may be NULL. */
    void (*note)(void *arg, const char *text);
    void (*loading)(void *arg, uint64_t loaded_bytes, uint64_t total_bytes); /* the progress of keeper_recover; may be NULL */
    void *arg;
};

struct keeper;
struct keeper *keeper_new(const struct keeper_config *config);
void keeper_free(struct keeper *k);
const struct keeper_config *keeper_config_of(const struct keeper *k);

#define KEEPER_RECOVERY(X)                                                                                     \
    X(checkpoints, COUNTER, COUNT, "checkpoint files read when the node started")                              \
    X(logs, COUNTER, COUNT, "write-ahead log files read when the node started")                                \
    X(images, COUNTER, COUNT, "shard images applied when the node started")                                       \
    X(messages, COUNTER, COUNT, "batches of writes applied when the node started")                                \
    X(gaps, COUNTER, COUNT, "deltas not applied because earlier ones were missing; peers are asked for these") \
    X(malformed, COUNTER, COUNT, "records left out because they could not be read, though undamaged")          \
    X(damaged, COUNTER, COUNT, "places where a file was damaged")                                              \
    X(damaged_bytes, COUNTER, BYTES, "damaged bytes that were skipped; they are kept in files anneal-damage.N")           \
    X(torn_bytes, COUNTER, BYTES, "bytes of records that were only half written when the node stopped")
struct keeper_recovery {
    KEEPER_RECOVERY(METRIC_FIELD)
    uint64_t gaps_left; /* those of `gaps` whose writes no later record has brought */
};
extern const struct metric_table keeper_recovery_metrics;

/* Reads all files into the shards, syncs them, and opens a new log. Call before anything else uses the shards.
 *
 * ERR_VERSION: the files have a format level that this release does not know.
 * ERR_CLUSTER: the files belong to another cluster, or to another number of shards. If a file cannot be read to its
 * end, that is an error too, not damage, since it may be readable later. In these cases no file was changed.
 *
 * Damaged bytes are no error. They are copied to a file anneal-damage.N. */
enum status keeper_recover(struct keeper *k, int64_t now_ms, struct keeper_recovery *out, struct buf *error) MUST_CHECK;

/* A client wrote to the shard. Cheap; may be called with any locks held. */
void keeper_dirty(struct keeper *k, uint32_t shard);
/* A command, transaction or script is about to unlock these shards. Its writes to them will be in one record. */
void keeper_dirty_together(struct keeper *k, const uint32_t *shards, size_t count);
/* A script holds these shards, and is about to write. Their earlier writes are read now, so that no commit waits for its end. */
void keeper_script_writes(struct keeper *k, const uint32_t *shards, size_t count);
/* A client has read the shard, which is still locked or entered. The thread's next keeper_commit logs the writes that it may have seen.
 * False: the log has them all. */
bool keeper_read(struct keeper *k, uint32_t shard);
/* Call before the replies to clients are sent. Logs the writes of this thread and of threads that serve no clients,
 * and makes them as durable as the policy demands. */
enum status keeper_commit(struct keeper *k) MUST_CHECK;
/* Writes the log file without a sync, for writes of peers and of this thread that no client waits for. Cheap if there are none.
 * keeper_failure reports an error. */
void keeper_flush(struct keeper *k);
/* Like keeper_commit, but for the writes of all threads, and always syncs. ERR_NOT_FOUND if there is no log. */
enum status keeper_sync(struct keeper *k) MUST_CHECK;
/* Call when a delta from a peer was applied to the shard, with the shard's lock. keeper_deltas must follow with the
 * message that had it. If a client writes to the shard between the two and each commit is synced, its commit logs an
 * image of the shard. Otherwise the log would have the client's write without the data that it replaced. */
void keeper_arriving(struct keeper *k, uint32_t shard);
/* Logs a message of deltas from a peer (wire.h): a number, then (shard + 1, delta)* 0. One call at a time. Waits for the disk
 * if too much is unwritten. */
void keeper_deltas(struct keeper *k, struct bytes message);
/* The shard has changed in a way that no message of deltas describes, for example by an answer to a pull. Its image
 * is logged within a second, or, if each commit is synced, with the next write of a client. If it has a reset of
 * a counter, it precedes any further write. Cheap; call with the shard's lock, so that the image is logged before later writes. */
void keeper_changed(struct keeper *k, uint32_t shard);
/* Like keeper_changed, if the change has only added writes beyond `before`. The log then gets these in place of the image, as long as the
 * replication log names them. NULL: it is any change. */
void keeper_changed_since(struct keeper *k, uint32_t shard, const struct vclock *before);
/* True if keeper_flush_peers would leave out changes of the shard. The next keeper_step then logs them. */
bool keeper_lags(struct keeper *k, uint32_t shard);
/* Makes the records of peers' writes as durable as the policy demands. It locks no shard. keeper_failure reports an error. */
void keeper_flush_peers(struct keeper *k);
/* Stores the table of cluster members, which only gossip understands. It is synced. The last table comes back after a
 * restart. */
void keeper_members(struct keeper *k, struct bytes table);
/* The table that was read at the start. Valid until the next keeper_members. */
struct bytes keeper_members_found(const struct keeper *k);
/* Call before the shards drop their data to start over as a new replica. Until keeper_reset, which the same thread
 * must call, nothing is logged and commits wait. Otherwise a new write could be mistaken for one that is already
 * logged, or be logged before the record that drops all data. */
void keeper_reset_begin(struct keeper *k);
/* The shards have dropped their data. Logs and syncs that, so that it is on the disk before peers hear of the new
 * replica. */
void keeper_reset(struct keeper *k);

/* Does what is due: the sync of each second, images, checkpoints. Returns the microseconds after which it must be
 * called again at the latest. */
int64_t keeper_step(struct keeper *k, struct now now);
/* Lists the directory. False: files of the log were removed, and no checkpoint has replaced them yet. From the thread of keeper_step. */
bool keeper_check_files(struct keeper *k);
/* Logs and syncs everything, before the process ends. */
enum status keeper_close(struct keeper *k) MUST_CHECK;

/* Asks for a checkpoint. Returns the value that keeper_status.saves will have when that checkpoint has ended, well or
 * not. If one that was asked for has not ended, returns 0, or, with `after`, asks for another one after it. An automatic rewrite of the
 * log only delays it, since Redis takes a SAVE then, too. */
uint64_t keeper_save(struct keeper *k, bool after);
/* Makes sure that a restart finds all that is applied now, and the table of members, if it finds anything. Without a log that takes a checkpoint,
 * which is asked for if `may_save`, and else waited for. Call it until it returns true, with `anew` the first time. One call at a time. */
bool keeper_secure(struct keeper *k, bool anew, bool may_save);
/* For a node without a log, right after keeper_recover: removes the files that were read. */
void keeper_discard(struct keeper *k);
void keeper_set_sync(struct keeper *k, enum keeper_sync sync);
void keeper_set_rewrite(struct keeper *k, uint64_t percent, uint64_t bytes_min);
/* OK, or the error because of which writes must be refused. */
enum status keeper_failure(struct keeper *k);

#define KEEPER_LOG_COUNTS(X) \
    X(commits_failed, COUNTER, COUNT, "times that the write-ahead log could not be written or synced")
struct keeper_status {
    bool logs;
    bool saving;              /* a checkpoint is being made, or was asked for */
    enum status failure;      /* the value of keeper_failure */
    bool is_lost;             /* only a checkpoint ends that failure */
    enum status last_save;    /* how the last checkpoint ended */
    uint64_t saves;           /* checkpoints that ended */
    int64_t saved_at_ms;      /* when the last good checkpoint ended; 0: none since the start */
    uint64_t log_bytes, checkpoint_bytes; /* size of the files that a start would read, also if logs are switched off now */
    KEEPER_LOG_COUNTS(METRIC_FIELD)
    struct keeper_recovery recovery;
};
extern const struct metric_table keeper_log_metrics;
void keeper_status(struct keeper *k, struct keeper_status *out);

#endif
