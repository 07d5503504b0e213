/* A node that loads deletes keys only as a last resort, since a larger node may have room for them. Before that, values
 * become ghosts, if their writes are **droppable**:
 *
 *   from the store   all, since the store keeps them
 *   from the disk    the writes of other nodes first, then the node's own, oldest first. Only the newest may be on no other node */
#include "net/node/load_limit.h"

#include <inttypes.h>

#include "core/heap.h"
#include "core/locks.h"
#include "core/log.h"
#include "lattice/eviction/dots.h"
#include "lattice/invalidation/revoked.h"
#include "lattice/eviction/shed.h"
#include "lattice/ssd/spill.h"
#include "lattice/values/past.h"
#include "net/node/node.h"
#include "persist/archive/archive.h"

#define SPARE_PART 32U /* a full node's own files may have a little more than its limit */
#define AGE_PART 8U    /* this fraction of the remaining writes becomes droppable first */
#define LARGE_PART 16U /* a key of this fraction of the limit goes last, since it frees far more than is needed */
#define VAIN_SAMPLES 8U
#define AT_ONCE_BYTES 8192U
#define BUFFER_BYTES (9U << 20) /* load buffers may exceed the limit by this plus a fraction of it, since no peer is served yet */
#define PURGE_BYTES (512U << 10)
#define BUFFER_PART 8U
#define SMALL_OBJECTS 8U

struct loading {
    struct node *node;
    struct keeper_values kept;
    struct replay_values stored;
    struct vclock *droppable; /* by shard, guarded by its lock */
    struct vclock *earlier;   /* the writes of each shard when own writes last became droppable */
    atomic_bool is_over;
    _Atomic uint64_t reserved; /* bytes of the limit set aside for objects that a larger node has written */
    unsigned small_objects;    /* small objects in a row since the reservation */
    pthread_mutex_t lock;      /* guards the fields below */
    uint32_t next_shard;
    uint64_t vain_bytes;            /* the memory use at which nothing could be dropped */
    uint64_t kept_log, kept_resets; /* bytes that had to stay */
    bool has_dropped;
};

static uint64_t limit_of(const struct node *node) { return atomic_load(&node->room.most); }

static uint64_t used_bytes(const struct loading *l) { return node_mem_about(l->node) + atomic_load(&l->reserved); }

static uint64_t aim_of(const struct loading *l) { return limit_of(l->node) + l->node->room.loading_spare; }
static bool is_beyond(const struct loading *l) { return used_bytes(l) > aim_of(l) + limit_of(l->node) / SPARE_PART; }

static uint64_t node_of(const struct node *node, uint32_t replica) { return replicas_id(node->replicas, replica).node; }

/* ------------------------------------------------------------------- resets */

/* False if the shard has writes of several nodes. */
static bool find_only_writer(const struct node *node, const struct shard *shard, struct vclock *replicas) {
    VCLOCK_EACH(e, shard_applied(shard)) {
        if (replica_is_past(node->replicas, e->replica) || e->replica == shard_self(shard)) continue;
        if (replicas->count && node_of(node, replicas->at->replica) != node_of(node, e->replica)) return false;
        vclock_raise(replicas, e->replica, 1);
    }
    return true;
}

/* A reset may be forgotten once the node that incremented has seen it (lattice/replication/forget.c). Without peers, that is known only if
 * the same node made the reset. */
static void forget_resets(struct loading *l) {
    struct node *node = l->node;
    if (atomic_load(&node->memory.reset_bytes) < l->kept_resets + limit_of(node) / SPARE_PART) return;
    for (uint32_t s = 0; s < node->shard_count; s++) {
        struct vclock among = {0};
        shard_lock(node->shards[s]);
        bool may_forget = find_only_writer(node, node->shards[s], &among);
        for (int pass = 0; may_forget && pass < 2; pass++) shard_forget_among(node->shards[s], &among); /* pass 0 only lists resets */
        shard_unlock(node->shards[s]);
        vclock_fini(&among);
    }
    l->kept_resets = atomic_load(&node->memory.reset_bytes);
}

/* ------------------------------------------------------------------- values */

struct size_limit {
    struct shard *shard;
    uint64_t bytes;
};

static bool is_larger(void *arg, uint64_t key_hash) {
    const struct size_limit *limit = arg;
    return shard_key_bytes(limit->shard, key_hash) > limit->bytes;
}

static size_t drop_in(struct loading *l, uint32_t s, bool spares_large, struct rng *rng) {
    struct node *node = l->node;
    struct size_limit large = {node->shards[s], limit_of(node) / LARGE_PART};
    struct eviction how = {.by = EVICT_RANDOM,
                           .notes_cold = ROOM_WARM_USES,
                           .how = EVICT_VALUES,
                           .expiring = atomic_load(&node->room.policy) <= ROOM_VOLATILE_TTL,
                           .all_sizes = node->room.all_sizes,
                           .replays = true,
                           .is_pinned = spares_large ? is_larger : NULL,
                           .arg = &large,
                           .stored = &l->droppable[s]};
    shard_lock(node->shards[s]);
    size_t keys = how.stored->count ? shard_evict(node->shards[s], &how, rng, AT_ONCE_BYTES, node_now(node).wall_ms) : 0;
    shard_unlock(node->shards[s]);
    atomic_fetch_add(&node->room.evicted, keys);
    l->has_dropped |= keys > 0;
    return keys;
}

/* False: the node is still too large. A search may visit all keys, so it frees more than the next record needs. */
static bool drop_values(struct loading *l) {
    struct rng rng;
    rng_seed(&rng, atomic_fetch_add(&l->node->room.rounds, 1));
    for (uint32_t vain = 0; used_bytes(l) > aim_of(l); l->next_shard = (l->next_shard + 1) % l->node->shard_count) {
        if (vain == 2 * l->node->shard_count) return false;
        vain = drop_in(l, l->next_shard, vain < l->node->shard_count, &rng) ? 0 : vain + 1;
    }
    return true;
}

enum writes { OF_OTHERS, OWN_EARLIER, OWN };

/* Makes a further share of the writes `which` droppable. Returns false if all were droppable already. */
static bool allow_more(struct loading *l, enum writes which, unsigned part) {
    const struct node *node = l->node;
    bool any = false, own = which != OF_OTHERS;
    for (uint32_t s = 0; s < node->shard_count; s++) {
        shard_lock(node->shards[s]);
        l->droppable[s].heirs = shard_applied(node->shards[s])->heirs;
        const struct vclock *all = which == OWN_EARLIER ? &l->earlier[s] : shard_applied(node->shards[s]);
        VCLOCK_EACH(e, all) {
            uint64_t upto = vclock_get(&l->droppable[s], e->replica);
            if (upto >= e->counter || own != (node_of(node, e->replica) == node_of(node, shard_self(node->shards[s])))) continue;
            vclock_raise(&l->droppable[s], e->replica, upto + (e->counter - upto + part - 1) / part);
            any = true;
        }
        shard_unlock(node->shards[s]);
    }
    return any;
}

/* Each attempt visits all keys, so the share grows up to a half. */
static bool drop_oldest(struct loading *l, enum writes which) {
    for (unsigned part = AGE_PART; allow_more(l, which, part); part = part > 2 ? part / 2 : 2)
        if (drop_values(l)) return true;
    return false;
}

/* Dot counters show age only within a shard: the oldest value of a shard with few keys may be the newest of the node. */
static bool drop_own(struct loading *l) {
    bool fits = drop_oldest(l, OWN_EARLIER) || drop_oldest(l, OWN);
    for (uint32_t s = 0; s < l->node->shard_count; s++) {
        shard_lock(l->node->shards[s]);
        vclock_replace(&l->earlier[s], shard_applied(l->node->shards[s]));
        shard_unlock(l->node->shards[s]);
    }
    return fits;
}

/* For when names and counters alone exceed the limit. Order is of no use then, and the last few values among many counters take long to find. */
static void drop_most(struct loading *l, bool reads_disk) {
    struct rng rng;
    rng_seed(&rng, atomic_fetch_add(&l->node->room.rounds, 1));
    if (reads_disk) allow_more(l, OF_OTHERS, 1), allow_more(l, OWN, 1);
    for (uint32_t s = 0; s < l->node->shard_count; s++)
        for (unsigned vain = 0; vain < VAIN_SAMPLES;) vain = drop_in(l, s, false, &rng) ? 0 : vain + 1;
}

/* False: the node is still too large. */
static bool drop_enough(struct loading *l, bool reads_disk) {
    if (!l->vain_bytes || oom_residue_bytes(l->node) <= aim_of(l))
        return drop_values(l) || (reads_disk && (drop_oldest(l, OF_OTHERS) || drop_own(l)));
    drop_most(l, reads_disk);
    return used_bytes(l) <= aim_of(l);
}

static void trim_logs(struct loading *l) {
    const struct node *node = l->node;
    if (atomic_load(&node->memory.log_bytes) <= l->kept_log + limit_of(node) / SPARE_PART) return;
    for (uint32_t s = 0; s < node->shard_count; s++) {
        shard_lock(node->shards[s]);
        shard_trim_log(node->shards[s], 0);
        shard_unlock(node->shards[s]);
    }
    l->kept_log = atomic_load(&node->memory.log_bytes);
}

/* A load frees objects and values much faster than the allocator gives their pages back. */
static void purge_now_and_then(const struct node *node) {
    static _Thread_local const volatile uint64_t *allocated;
    static _Thread_local uint64_t purged_at;
    if (!node->defrag) return; /* the allocator is not jemalloc */
    if (!allocated) allocated = heap_thread_bytes();
    if (*allocated - purged_at < PURGE_BYTES + limit_of(node) / SPARE_PART) return;
    purged_at = *allocated;
    mem_purge();
}

void loading_tidy(struct loading *l) {
    struct node *node = l->node;
    if (atomic_load(&l->is_over) || !limit_of(node)) return;
    purge_now_and_then(node);
    if (!is_beyond(l)) return;
    pthread_mutex_lock(&l->lock);
    trim_logs(l);
    forget_resets(l);
    pthread_mutex_unlock(&l->lock);
}

static void make_room(struct loading *l, bool reads_disk) {
    struct node *node = l->node;
    if (limit_of(node)) mem_share_arena();
    loading_tidy(l);
    if (!limit_of(node) || !is_beyond(l) || (atomic_load(&l->is_over) && room_make(node)) || shedding_make_room(node)) return;
    pthread_mutex_lock(&l->lock);
    trim_logs(l);
    if (room_evicts(node) && node_mem_about(node) > l->vain_bytes + l->vain_bytes / SPARE_PART)
        l->vain_bytes = drop_enough(l, reads_disk) ? 0 : node_mem_about(node);
    pthread_mutex_unlock(&l->lock);
}

static void make_room_for_disk(void *self) { make_room(self, true); }
static void make_room_for_store(void *self) { make_room(self, false); }

static void read_members(void *self, struct bytes table) { shedding_read_members(((struct loading *)self)->node, table); }

/* Large objects are read first, so the reserved memory is released when small ones follow. After another large object, it stays
 * reserved. */
static void reserve(void *self, uint64_t bytes) {
    struct loading *l = self;
    uint64_t most = limit_of(l->node), beside = BUFFER_BYTES + most / BUFFER_PART;
    if (atomic_load(&l->reserved) && l->small_objects < SMALL_OBJECTS) {
        l->small_objects = bytes <= beside ? l->small_objects + 1 : 0;
        if (l->small_objects == SMALL_OBJECTS) atomic_store(&l->reserved, 0);
    }
    if (atomic_load(&l->is_over) || bytes <= beside + atomic_load(&l->reserved)) return;
    atomic_store(&l->reserved, bytes - beside < most / 2 ? bytes - beside : most / 2);
}

static void note_stored(void *self, uint32_t shard, const struct vclock *before, const struct vclock *upto) {
    struct loading *l = self;
    l->droppable[shard].heirs = shard_applied(l->node->shards[shard])->heirs;
    VCLOCK_EACH(e, upto) {
        if (e->counter > vclock_get(before, e->replica)) vclock_raise(&l->droppable[shard], e->replica, e->counter);
    }
}

/* Streams are read one after the other, so one node's values may come long before another node's deletes. */
static bool wants_dropped(void *self) {
    struct loading *l = self;
    pthread_mutex_lock(&l->lock);
    bool wants = l->has_dropped && used_bytes(l) <= limit_of(l->node);
    pthread_mutex_unlock(&l->lock);
    return wants;
}

/* --------------------------------------------------------------- life cycle */

struct loading *loading_new(struct node *node) {
    struct loading *l = mem_zero(1, sizeof *l);
    l->node = node;
    l->kept.replay = (struct replay_values){.make_room = make_room_for_disk, .self = l};
    l->kept.members_read = read_members;
    l->stored = (struct replay_values){
        .make_room = make_room_for_store, .has_read = note_stored, .reserve = reserve, .wants_dropped = wants_dropped, .self = l};
    l->droppable = mem_zero(node->shard_count, sizeof *l->droppable);
    l->earlier = mem_zero(node->shard_count, sizeof *l->earlier);
    lock_init(&l->lock, LOCK_LOAD_LIMIT);
    return l;
}

void loading_free(struct loading *l) {
    for (uint32_t s = 0; s < l->node->shard_count; s++) vclock_fini(&l->droppable[s]), vclock_fini(&l->earlier[s]);
    mem_free(l->earlier);
    mem_free(l->droppable);
    pthread_mutex_destroy(&l->lock);
    mem_free(l);
}

const struct keeper_values *loading_kept_values(struct loading *l) { return &l->kept; }
const struct replay_values *loading_stored_values(struct loading *l) { return &l->stored; }
void loading_end(struct loading *l) {
    atomic_store(&l->is_over, true);
    atomic_store(&l->reserved, 0);
}

bool node_finish_load(struct node *node, struct buf *error) {
    const char *why = shedding_finish(node);
    if (why) return BUF_FAIL(error, "%s", why);
    int64_t now_ms = node_now(node).wall_ms;
    uint64_t lacked = 0;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        struct shard *shard = node->shards[i];
        shard_lock(shard);
        shard_end_load(shard);
        shard_end_removed_revocations(shard, now_ms);
        for (uint64_t hash = 0; shard_lacked_keys(shard, hash, &hash, 1) && ++hash;) lacked++;
        shard_unlock(shard);
    }
    /* The files do not say why a value is missing. A node with little data has not had it yet. */
    if (lacked && room_evicts(node) && node_mem_about(node) > atomic_load(&node->room.most) / 2)
        atomic_store(&node->memory.has_dropped, true);
    if (lacked)
        log_line(LOG_WARNING,
                 "the values of %" PRIu64 " keys are missing from what this node has loaded: they were evicted, or in an ssd-dir that it "
                 "lacks. These keys are lost unless a peer or the object store has them (evicted_keys_lost)",
                 lacked);
    return true;
}

/* ----------------------------------------------------------- room shedding */

#define STEP_PART 8U /* each pass visits all keys, so it frees this fraction of the limit */
#define AGAIN_PART 32U

void shedding_init(struct shedding *t) {
    lock_init(&t->lock, LOCK_LOAD_SHEDDING);
    t->kept = SHED_ALL;
}

void shedding_fini(struct shedding *t) { pthread_mutex_destroy(&t->lock); }

void shedding_read_members(struct node *node, struct bytes table) {
    if (gossip_names_others(node->gossip, table)) atomic_store(&node->room.shedding.has_members, true);
}

static void shed(struct node *node) {
    for (uint32_t s = 0; s < node->shard_count; s++) {
        shard_lock(node->shards[s]);
        size_t keys = shard_shed(node->shards[s], node->room.shedding.kept, node->room.shedding.is_finished, node_now(node).wall_ms);
        if (keys) node_reads_shard(node, s);
        shard_unlock(node->shards[s]);
        atomic_fetch_add(&node->room.evicted, keys);
    }
}

static bool must_begin(struct node *node, uint64_t most) {
    if (atomic_load(&node->room.shedding.has_members) || gossip_names_others(node->gossip, (struct bytes){0})) return false;
    return room_evicts(node) && !oom_is_below_floor(node) && atomic_load(&node->room.policy) > ROOM_VOLATILE_TTL &&
           atomic_load(&node->room.oom.sheds) && oom_residue_bytes(node) > most + most / STEP_PART + node->room.loading_spare;
}

/* Stops when the rest of the memory is not that of keys. */
static void shed_enough(struct node *node) {
    uint64_t aim = atomic_load(&node->room.most) / STEP_PART * (STEP_PART - 1);
    struct shedding *t = &node->room.shedding;
    shed(node);
    for (uint64_t used, before = UINT64_MAX; (used = node_mem_about(node)) > aim && used < before - before / AGAIN_PART; before = used) {
        t->kept -= t->kept / STEP_PART;
        shed(node);
    }
}

bool shedding_make_room(struct node *node) {
    struct shedding *t = &node->room.shedding;
    uint64_t most = atomic_load(&node->room.most), allowed = most + node->room.loading_spare;
    pthread_mutex_lock(&t->lock);
    if (!t->is_finished && node_mem_about(node) > allowed && node_mem_about(node) > t->vain_bytes + most / AGAIN_PART) {
        if (t->kept < SHED_ALL || must_begin(node, most)) shed_enough(node);
        t->vain_bytes = node_mem_about(node);
    }
    bool has_made = t->kept < SHED_ALL && node_mem_about(node) <= allowed;
    pthread_mutex_unlock(&t->lock);
    return has_made;
}

const char *shedding_finish(struct node *node) {
    struct shedding *t = &node->room.shedding;
    pthread_mutex_lock(&t->lock);
    bool has_shed = t->kept < SHED_ALL && !t->is_finished;
    t->is_finished = true;
    pthread_mutex_unlock(&t->lock);
    if (!has_shed) return NULL;
    if (atomic_load(&t->has_members))
        return "maxmemory is too small for the names and counters of the cluster's keys: raise it, or set evict-everywhere to no";
    shed_enough(node);
    for (uint32_t s = 0; s < node->shard_count; s++) node_read_shard(node, s);
    /* The next load would otherwise read all again, and evict newer keys for them. */
    if (node->keeper && node_has_disk(node)) keeper_save(node->keeper, true);
    if (node->archive) archive_save(node->archive);
    log_line(LOG_WARNING, "maxmemory is too small for the stored keys: the load has evicted at least %.0f %% of them",
             100.0 * (SHED_ALL - t->kept) / SHED_ALL);
    return NULL;
}
