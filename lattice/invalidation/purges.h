/* Purged tags. PURGE article:7 makes all values absent that were written with the tag article:7, on all nodes, and touches none of them.
 *
 * Each tag of a value has the clock at which it was given (note.h). Each purged tag has the clock of its last purge, and of two such clocks the
 * greater one counts. A value is **purged** if the clock of one of its tags is not later than the purge of that tag. A soft purge has a clock of its own,
 * and only makes values stale.
 *
 *   SET page x TAG t    clock 10
 *   PURGE t             clock 1011     later than all tags that its node has seen, and than the time on any node
 *   SET page y TAG t    clock 1012     later than the purges of t that its node knows, so y stays
 *   SET news z TAG t    clock 12       on a node that has not heard of the purge: z goes when it has
 *
 * The purges are the fields of one hidden hash, so they reach all nodes, disks and stores as any write does:
 *
 *   field := how (1) | tag (8)     value := clock (8)      the field without a name is the floor
 *
 * When there are too many, the oldest ones are replaced by the **floor**: a purge of all tags. FLUSHALL replaces all that lie in the past by the
 * floor, unless other groups share them: their values have not gone.
 *
 * All shards of a node look purges up in one table, `struct purges`, which follows that hash. A node that finds a purged value removes it by a write of
 * its own, like DEL. So merges know nothing of purges.
 *
 * Threads: functions that take a shard need its lock. The table has a lock of its own. */
#ifndef ANNEAL_LATTICE_PURGES_H
#define ANNEAL_LATTICE_PURGES_H

#include <pthread.h>

#include "core/sorted.h"
#include "lattice/storage/keys.h"

#define PURGES_KEY DATABASE_HEAD "\xff" "purges"
#define PURGES_MOST (1u << 18)
#define PURGES_BUCKETS 4096u

enum purge_how { PURGE_HARD, PURGE_SOFT, PURGE_HOWS };

/* The purges of one tag that this node knows. */
struct purge {
    uint64_t tag;
    uint64_t clock[PURGE_HOWS]; /* 0: there was none */
    uint64_t heard;             /* purges_heard, when the last one became known here */
};

typedef void purge_visit(void *arg, uint64_t tag, enum purge_how how, uint64_t clock);

struct purges {
    uint32_t shard; /* that has PURGES_KEY */
    _Atomic size_t most; /* fields of PURGES_KEY */
    _Atomic uint64_t heard;
    LINE_GAP(before_newest);
    _Atomic uint64_t newest; /* the latest clock of all tags and purges that this node has seen */
    LINE_GAP(behind_newest);
    struct lanes lock; /* of the rest */
    struct table table;      /* of struct purge */
    struct mem_account account;
    struct purge floor;
    uint64_t *sums; /* of PURGES_BUCKETS; NULL: they are not shared */
    purge_visit *listener;
    void *listener_arg;
};

void purges_init(struct purges *p, uint32_t shard);
void purges_fini(struct purges *p);
/* The listener hears each new purge, with the table's lock held. The floor has the tag 0. NULL ends that. */
void purges_listen(struct purges *p, purge_visit *listener, void *arg);
void purges_limit(struct purges *p, uint64_t bytes); /* of memory for them; 0: only PURGES_MOST counts */
/* How many purges this process has heard of. While it is 0, no value is purged. */
static inline uint64_t purges_heard(const struct purges *p) { return atomic_load_explicit(&p->heard, memory_order_relaxed); }
struct purge purges_of(struct purges *p, uint64_t tag); /* with the floor */

/* Another thread may hear of a purge while a transaction or script runs. Its view keeps each tag as it was at the first lookup, so that such
 * a purge comes after it. Starts as {0}. */
struct purges_view {
    struct sorted tags; /* of struct purge */
    struct mem_account account;
};
void shard_view_purges(struct shard *shard, struct purges_view *view); /* pass NULL before the shard is unlocked */
static inline void purges_view_fini(struct purges_view *view) {
    if (view->tags.pages) sorted_fini(&view->tags, &view->account);
}
struct purge shard_purges_of(const struct shard *shard, uint64_t tag); /* purges_of, through the shard's view */

/* For nodes whose purges other groups share. Each bucket of tags has a sum of its purges that are later than the floor. */
void purges_share(struct purges *p);
void purges_sums(struct purges *p, uint64_t sums[PURGES_BUCKETS]);
void purges_each(struct purges *p, size_t bucket, purge_visit *visit, void *arg); /* with the table's lock held */
uint64_t purges_floor(struct purges *p);
/* Writes a field of PURGES_KEY that another group has, if its clock is later than the one that is known. Returns true then. */
bool shard_join_purge(struct shard *shard, struct bytes field, uint64_t clock, int64_t now_ms);

/* Purges a tag. `shard` is the one with PURGES_KEY. No node's time is later than latest_ms now. */
void shard_purge(struct shard *shard, struct bytes tag, enum purge_how how, int64_t latest_ms, int64_t now_ms);
bool key_is_purged(const struct shard *shard, const struct key *key);
/* Removes the key if it is purged. Call it before a command looks the key up: lookups do not hide purged keys, since another thread may hear of a
 * purge between two of them. */
void shard_remove_purged(struct shard *shard, struct key_ref ref, int64_t now_ms);
/* True if the key's note is evicted, so that this node cannot tell whether the key is purged. */
bool shard_may_be_purged(const struct shard *shard, uint64_t key_hash);
/* True if this node has removed a collection with tags since the last call. Peers must not apply that before the removals that this node had seen:
 * members that only an earlier removal takes would be left without their tags. */
bool shard_has_untagged(struct shard *shard);
/* Frees the memory of purged values that no client asks for. Each call looks at a few keys, until all were looked at since the last purge. It also
 * replaces the oldest purges by the floor, if other nodes have sent too many. */
void shard_sweep_purged(struct shard *shard, int64_t now_ms);

/* ---------------------------------------------------- for the sources in this folder */

/* How far shard_sweep_purged is. Starts as {0}. */
struct sweep {
    bool has_tags;  /* a key of the shard has had tags */
    bool untagged;  /* see shard_has_untagged */
    bool runs;
    uint64_t heard; /* purges_heard, when the last pass began */
    unsigned database;
    uint32_t cursor;
    struct purges_view *view; /* of the thread that has the lock, or NULL */
};

#define PURGE_NAME_BYTES 9u
#define PURGE_CLOCK_BYTES 8u
static inline uint64_t later_clock(uint64_t a, uint64_t b) { return a > b ? a : b; }
struct purges *purges_fed_by(const struct shard *shard); /* NULL unless this shard has PURGES_KEY */
uint64_t purge_clock_in(struct bytes value); /* of a field of PURGES_KEY */
void purges_saw_tag(struct shard *shard, uint64_t tag, uint64_t clock); /* a value has got this tag, here or elsewhere */
void purges_field_arrives(struct shard *shard, struct bytes name, struct bytes value); /* of PURGES_KEY */
void purges_flushed(struct shard *shard, int64_t now_ms); /* after FLUSHALL */
uint64_t purges_bytes(const struct shard *shard);         /* memory of the table, if this shard has PURGES_KEY */
void purges_reset(struct shard *shard);                   /* the shard starts over */

#endif
