/* The replication layer of a shard: the replication log and its write path. Hold the shard's lock for every call. */
#ifndef ANNEAL_LATTICE_REPLICATION_STATE_H
#define ANNEAL_LATTICE_REPLICATION_STATE_H

#include "lattice/replication/missed_patches.h"
#include "lattice/replication/feed.h"
#include "lattice/replication/floors.h"
#include "lattice/replication/last_deletes.h"
#include "lattice/replication/overtaken.h"
#include "lattice/replication/records.h"
#include "lattice/replication/remainders.h"
#include "lattice/replication/resets.h"
#include "lattice/storage/remove.h"

/* The dots of other replicas that the current write removes. They go into its log record. */
struct dots {
    uint32_t count;
    struct dot dot[];
};

/* A list of elements, by their names' hashes. Elements may repeat. */
struct element_names {
    struct element_name *names;
    size_t count, cap;
    uint64_t bytes; /* the approximate memory that forgetting their dead increments will free */
};

/* Keys at which evicted values have come back, for answers in pieces (refill.c). */
struct refills {
    uint64_t count; /* refills so far */
    bool noted;     /* `hashes` lists the latest refills */
    bool unlogged;  /* the write-ahead log may lack one of these values */
    struct buf hashes;
};

/* Which bases the patches of a delta may use, and what the delta contains. */
struct delta_series {
    bool is_closed; /* the reader has only patchable values that it was given after the write `after` */
    uint64_t after;
    bool has_patchables;  /* the delta has patchable values, whole or as patches */
    uint64_t whole_bytes; /* the size of patchable values that were sent whole */
};

/* The readers of this node's own writes: see feed.h. */
struct feed {
    struct feed_place {
        uint64_t position;
        bool holds;   /* the replication log keeps own records after `position` */
        bool is_owed; /* the reader will get an image in place of these writes */
        bool reads;   /* the reader has read before, and will read again from `position` on */
    } readers[FEED_READERS];
    struct wire_part delta; /* the writes (after, upto], encoded, for the next reader at `after`; may be empty */
    uint64_t after, upto;
    bool is_tied[FEED_READERS];        /* ties.h */
    bool has_patchables;               /* `delta` has long strings, which are encoded differently for the object store */
    uint64_t series_after, base_bytes; /* the object store's current series */
};

/* A reset that was made while its shard lacked the planned step (fold.c). */
struct planned_reset {
    struct element_name name;
    struct dot step;
};

/* The keys into which an answer is still to be merged (lattice/merging/merging.h). */
struct unmerged {
    uint64_t first;      /* keys from this hash on are unmerged */
    bool is_swept;       /* the sweep has ended, so `first` no longer applies */
    struct sorted early; /* keys that were merged before their turn */
    bool has_large;      /* the collection `large` is half merged */
    uint64_t large;
};
static inline bool unmerged_has(const struct unmerged *u, uint64_t key_hash) {
    if (u->has_large && u->large == key_hash) return true;
    return !u->is_swept && key_hash >= u->first && !(u->early.count && sorted_has(&u->early, key_hash));
}

struct shard_replication {
    struct shard shard;
    struct feed feed;
    unsigned images;     /* atomic: images in progress (image.h) */
    unsigned fetched;    /* atomic: see shard_fetched */
    bool hashes_patches; /* atomic: see shard_hash_patches */
    struct prefix_sink prefixes;
    struct drops { /* resets.h */
        struct drop_listener listener;
        bool sifts, has_dropped;
    } drops;
    struct unmerged *unmerged; /* NULL: no merge is under way */
    struct buf reserved;       /* reserved.h */
    struct records log;        /* shard_reset clears this and all that follows */
    bool clock_held;           /* all writes get the shard's clock until the lock is released: see shard_write_at */
    bool has_condition;        /* a write of the command has a clock at the end of the current block (marks.h) */
    uint32_t removed_cap;
    struct dots *removed;      /* used by the current write */
    struct buf planned_resets; /* resets of the thread that has the lock */
    struct overtaken overtaken;
    struct vclock forgotten; /* for each replica, up to which counter records may be missing in `log` */
    /* Elements with dead increments, which are forgotten once all members have applied their resets. `dead_waiting`: they
     * were dead when this shard had applied `dead_waiting_at`. `dead_recent`: they may have died later. The others died earlier, and were
     * left over by forgetting early (forget.c). `late_waiting` and `dead_stuck` were dead at `late_waiting_at`, and `late_recent` perhaps
     * not. `dead_stuck` waits for a replica that was not among `stuck_among`. */
    struct element_names dead_recent, dead_waiting, late_recent, late_waiting, dead_stuck;
    struct vclock dead_waiting_at, late_waiting_at, stuck_among;
    uint64_t stuck_unnamed; /* if not 0, `dead_stuck` has no names, and grew by about this since its last count */
    uint64_t unlisted;      /* the last own write whose record lacks the dots that it removed. No delta can have it */
    struct {
        uint64_t after, upto;
    } expiring; /* the last run of own writes that no client has asked for */
    struct resets resets;
    struct floors *floors;
    uint64_t late_floor_bytes;
    struct refills refills;
    struct remainders remainders;
    struct last_deletes deletes;
    int64_t merged_ms;   /* when the last merge began */
    uint64_t last_patch; /* counter of the last own write that was logged as a patch */
};
static inline struct shard_replication *replication_of(const struct shard *shard) { return (struct shard_replication *)shard; }

static inline bool image_is_under_way(const struct shard *shard) {
    return __atomic_load_n(&replication_of(shard)->images, __ATOMIC_RELAXED);
}

/* ------------------------------------------------ own.c: writes of this node */

uint64_t next_dot(struct shard *shard, int64_t now_ms); /* begins a write */
/* Returns the clock for a conditional write. The command's clock must be held, and stays as it is until the command ends. */
static inline uint64_t conditional_clock(struct shard *shard, uint64_t clock, enum write_condition condition) {
    replication_of(shard)->has_condition = true;
    return clock_with(clock, condition);
}
static inline void end_conditions(struct shard *shard) {
    if (__builtin_expect(!replication_of(shard)->has_condition, 1)) return;
    replication_of(shard)->has_condition = false;
    shard->clock |= CLOCK_BLOCK_MASK;
}
/* Notes the dot for the log record, and returns true. `arg` points to a pointer to the shard. */
bool see_and_remove(struct dot dot, const void *arg);
bool dot_is_own(struct dot dot, const void *shard);
bool may_free_own_lazily(struct shard *shard, const struct tally *tally); /* for key_free_large_lazily, after next_dot */
void clear_element(struct shard *shard, struct handle *handle, void *arg);
void begin_clearing(struct shard *shard, struct handle *handle); /* clear_element for a live element, without handle_end_change */
/* A complete write; settle the key afterwards. */
void remove_element(struct shard *shard, struct handle *handle, struct bytes name, int64_t now_ms);
/* remove_element for some of the siblings. A write removes the earlier value of its replica, so a node whose own value is to stay writes
 * nothing, and leaves the element to the other nodes. */
typedef bool sibling_test(const struct shard *shard, const struct handle *handle, const struct sibling *s, const void *arg);
void remove_siblings(struct shard *shard, struct handle *handle, sibling_test *goes, const void *arg, int64_t now_ms);
void shard_log_add(struct shard *shard, const struct record *record);
void shard_log_drop(struct shard *shard); /* drops the oldest record */
/* Drops the oldest records, up to one that must stay. If a dot may go, so may all earlier ones of its replica. */
void shard_log_drop_while(struct shard *shard, bool (*may_go)(struct dot dot, const void *arg), const void *arg);

static inline void log_own(struct shard *shard, struct record *record) {
    if (replication_of(shard)->removed) {
        record->removed = replication_of(shard)->removed->dot;
        record->removed_count = replication_of(shard)->removed->count;
    }
    shard_log_add(shard, record);
}
/* Ends a write. `patch` is NULL unless it has changed a part of a string. */
static inline void log_write(struct shard *shard, uint64_t n, uint64_t key_hash, uint64_t field_hash, struct bytes field,
                             const struct record_patch *patch) {
    struct record record = {
        .dot = dot_make(self_of(shard), n), .key_hash = key_hash, .field_hash = field_hash, .name = field, .patch = patch};
    if (patch) replication_of(shard)->last_patch = n;
    log_own(shard, &record);
}
static inline void log_mutation(struct shard *shard, uint64_t n, uint64_t key_hash, uint64_t field_hash, struct bytes field) {
    log_write(shard, n, key_hash, field_hash, field, NULL);
}
void log_key_write(struct shard *shard, uint64_t n, uint64_t key_hash, enum kind kind); /* log_mutation for a kind without fields */

/* delta.c: shard_write_delta, for a reader that may lack bases. */
enum status delta_write(struct shard *shard, struct wire_writer *writer, uint64_t after, uint64_t *upto,
                        struct delta_series *series) MUST_CHECK;

/* --------------------------------------------- conflicts.c, feed.c, fold.c, forget.c */

/* A merge has left several values in the element. Needs a handle from handle_make. */
void conflict_met(const struct shard *shard, const struct handle *handle);
/* A merge has brought a peer's DEL of the key, and no later value of that peer. Some clients save a hash by DEL and HSET. */
void conflict_delete_met(struct shard *shard, uint64_t key_hash);
static inline bool kind_ends_delete(enum kind kind) { return kind >= KIND_STRING && kind != KIND_EXPIRY && !kind_is_remark(kind); }
uint64_t feed_read_by_all(const struct shard *shard); /* all readers have this node's writes up to this counter */
static inline uint64_t feed_sent(const struct shard *shard) { return replication_of(shard)->feed.readers[FEED_PEERS].position; }
void feed_reset(struct shard *shard);                                   /* rewinds all readers; their holds on the replication log stay */
void fold_note_reset(struct shard *shard, const struct handle *handle); /* call it before the element's increments are reset */
void fold_add_floors(struct shard *shard);                              /* call it before unlocking; keys may move in memory */
bool fold_is_among(const struct shard *shard, const struct increment *entries, uint32_t count); /* the shard lacks an entry's step */
void shard_join_context(struct shard *shard, const struct context *other);                      /* all writes of `other` are applied now */
/* STATUS_ERR_GAP: the context has a step that the history lacks. STATUS_ERR_STALE: it is from before a forgotten step. */
enum status shard_judge_steps(const struct shard *shard, const struct wire_reader *reader, const struct context *theirs) MUST_CHECK;
/* Does nothing unless the element exists. */
void fold_join_entry(struct shard *shard, struct element_name name, const struct increment *entry);
void forget_later(struct shard *shard, const struct handle *handle); /* the element has dead increments */
void forget_fini(struct shard *shard);
static inline uint64_t dead_bytes(const struct shard *shard) {
    const struct shard_replication *r = replication_of(shard);
    return r->dead_recent.bytes + r->dead_waiting.bytes + r->late_recent.bytes + r->late_waiting.bytes + r->dead_stuck.bytes +
           r->late_floor_bytes;
}
static inline uint64_t dead_listed_bytes(const struct shard *shard) {
    const struct shard_replication *r = replication_of(shard);
    size_t names = r->dead_recent.cap + r->dead_waiting.cap + r->late_recent.cap + r->late_waiting.cap + r->dead_stuck.cap;
    return names * sizeof(struct element_name);
}
bool forget_stable(struct shard *shard, const struct vclock *stable, const struct vclock *among); /* see shard_stable_among */

#endif
