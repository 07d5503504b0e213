/* The state that the sources of this folder share. */
#ifndef ANNEAL_NET_NODE_TIER_STATE_H
#define ANNEAL_NET_NODE_TIER_STATE_H

#include "core/latency.h"
#include "net/node/tier/tier.h"

struct read_request {
    struct spilled_key key;
    uint32_t shard;
    int64_t since_us;
};

/* The search for the values that a shard lacks. POSSIBLE: the object store may have them. WANTED: a search of the store is due. */
enum search { SEARCH_NONE, SEARCH_POSSIBLE, SEARCH_WANTED, SEARCH_RUNS };
enum claims { CLAIMS_AWAIT_LOAD, CLAIMS_AWAIT_PEERS, CLAIMS_RUN, CLAIMS_OVER };

/* EVICT: the policy removes keys of a file. COPY, MOVE, EMPTY: the steps of compaction, which takes a file's live records to another one.
 * RESCUE: records that could not be synced go back to memory. CLAIM: after a restart, a file's records are matched with ghosts. */
enum task_kind { TASK_NONE, TASK_EVICT, TASK_COPY, TASK_MOVE, TASK_EMPTY, TASK_RESCUE, TASK_CLAIM };
struct task {
    enum task_kind kind;
    struct ssd_scan scan; /* holds the task's file */
    uint32_t shard, shards_left;
    struct buf moves;
    size_t moved;
};

struct tier {
    struct node *node;
    struct tier_config config;
    struct ssd *ssd;
    struct spill_port port;
    struct keeper_values kept_values;
    struct replay_values stored_values;
    _Atomic uint8_t *searches; /* enum search, by shard */
    _Atomic unsigned claims;
    _Atomic uint64_t claimed_bytes, unclaimed_bytes;
    bool has_own_data; /* set before `claims` leaves CLAIMS_AWAIT_LOAD */
    atomic_bool is_stuck, takes_more;
    _Atomic uint64_t hits, memory_hits, damaged, evicted, found;
    _Atomic uint64_t refused_at; /* put_bytes when a loading thread last found no room */
    _Atomic uint64_t rescues;    /* how often unsafe records went back to memory */
    _Atomic uint64_t sync_to;    /* a checkpoint waits until so many bytes are synced */
    uint64_t checkpoint_rescues; /* `rescues` when the checkpoint began */
    unsigned checkpoint_repeats;
    int64_t checkpoint_ends_us; /* when the checkpoint gives up; 0: it has not set sync_to */
    int64_t written_us;         /* writer thread only: when its queue was last empty */
    pthread_rwlock_t
        persistence_lock; /* read-locked by the maintenance thread and the readers while they may use the keeper or the archive */
    struct ssd_progress {
        uint64_t bytes;
        int64_t at_us;
    } progress; /* when tier_lags first saw this count of written bytes */

    pthread_mutex_t lock; /* guards the next group of fields */
    struct buf requests, deferred;
    size_t requests_at;
    uint64_t reads, read_us;
    uint64_t latencies[2][LATENCY_BUCKETS]; /* histograms of the current and the previous period */

    /* Only the maintenance thread uses the fields below. */
    struct task task;
    struct buf files; /* struct ssd_file, as last listed */
    struct ssd_buffers buffers;
    int64_t sync_us, probe_us, probe_pause_us, limit_us, evict_us, turn_us, remove_us, warn_us, save_us, retry_us, list_us;
    size_t vain_evictions; /* fruitless evictions in a row */
    int64_t vain_since_us;
    bool owes_checkpoint; /* the last checkpoint may need records that count as dead */
    uint64_t awaited_save;
    uint64_t freeing_saves[PLACE_SLOTS]; /* for a dead file, the first checkpoint that does not need it; else 0 */
    uint64_t lacked_at_stop;             /* by the index. The files are searched only for more values than these */
    bool store_runs;
};

int64_t tier_now_us(const struct tier *t);
/* Returns `out`, or NULL if the record cannot be read. */
const struct spill_record *tier_read_record(struct tier *t, struct spilled_key key, struct ssd_buffers *b, struct spill_record *out);
void tier_give_back(struct tier *t, uint32_t shard, struct spilled_key key, const struct spill_record *record); /* needs the shard's lock */
void tier_retry_reads(struct tier *t);

/* maintenance.c */
void maintenance_recover(struct tier *t); /* call it once the unsynced records are back in memory */
bool maintenance_needs_room(struct tier *t);

/* claims.c */
void claims_next(struct tier *t, const struct ssd_file *files, size_t count);
bool claims_offer(struct tier *t, const struct spill_record *record, uint64_t place); /* needs the shard's lock. Returns false */

/* tasks.c. A step takes some milliseconds, and returns false if it has to wait. */
void task_begin(struct tier *t, enum task_kind kind, const struct ssd_file *file);
bool task_step(struct tier *t);
void task_end(struct tier *t);

/* persistence.c */
void tier_note_missing(struct tier *t, uint32_t shard); /* the shard has lost values */
void tier_make_room(void *tier);                        /* waits for the disk if it must */
bool persistence_allows_removal(struct tier *t);        /* a restart would need no record that is dead now */
bool persistence_checkpoint_needs(struct tier *t, uint32_t dead_slot);
void persistence_follow_store(struct tier *t);
void persistence_init(struct tier *t);

#endif
