#define _GNU_SOURCE /* pthread_mutex_clocklock */
#include "net/node/node.h"

#include <assert.h>

#include "core/hot.h"
#include "core/locks.h"
#include "core/patient.h"
#include "gossip/services/streams.h"
#include "gossip/services/touched.h"
#include "lattice/cache/features.h"
#include "lattice/merging/merging.h"
#include "lattice/replication/ties.h"
#include "lattice/access/readers.h"
#include "lattice/replication/conflicts.h"
#include "net/node/invalidations.h"
#include "net/node/mesh.h"
#include "net/node/load_limit.h"
#include "net/node/dropped_data.h"
#include "net/node/tier/tier.h"
#include "persist/archive/archive.h"
#include "persist/disk/keeper.h"

/* The transport of a node without peers. */
static enum status dial_nobody(void *self, int link, const char *address, bool broadcasts) {
    (void)self, (void)link, (void)address, (void)broadcasts;
    return STATUS_OK;
}
static void hangup_nobody(void *self, int link) { (void)self, (void)link; }
static enum status send_nobody(void *self, int link, struct bytes frame) {
    (void)self, (void)link, (void)frame;
    return STATUS_ERR_NOT_FOUND;
}
static void broadcast_nobody(void *self, struct bytes frame) { (void)self, (void)frame; }

static void told(void *self, uint32_t shard) {
    struct archive *archive = ((struct node *)self)->archive;
    if (archive) archive_capture(archive, shard);
}
static void on_refused(void *self, bool refused) { atomic_store(&((struct node *)self)->refused, refused); }
static const struct post_listener *listener_of(void *self) { return atomic_load(&((struct node *)self)->post_listener); }
static void on_posted(void *self, const struct post *post) {
    const struct post_listener *l = listener_of(self);
    if (l) l->posted(l->arg, post);
}
static uint64_t subscribers_of(void *self, bool sharded, struct bytes channel) {
    const struct post_listener *l = listener_of(self);
    return l ? l->subscribers(l->arg, sharded, channel) : 0;
}
static int64_t subscribed_us(void *self) {
    const struct post_listener *l = listener_of(self);
    return l ? l->subscribed_us(l->arg) : INT64_MAX;
}
static uint64_t on_posts_lost(void *self, const struct post *where, int64_t at_us) {
    const struct post_listener *l = listener_of(self);
    return l ? l->lost(l->arg, where, at_us) : 0;
}
static size_t on_report(void *self, uint64_t numbers[GOSSIP_REPORT_MAX]) {
    struct node *node = self;
    return node->report.write ? node->report.write(node->report.arg, numbers) : 0;
}
static void on_inquiry(void *self, struct bytes question, struct buf *out) {
    struct node *node = self;
    void (*answer)(void *, struct bytes, struct buf *) = atomic_load(&node->inquiries.answer);
    if (answer) answer(node->inquiries.arg, question, out);
}
static void end_lost(void *self, uint32_t shard, uint64_t key_hash, uint64_t sum) {
    struct node *node = self;
    if (!node_enter(node, shard)) return;
    room_end_lost(node, shard, key_hash, sum);
    node_unlock(node, shard);
}
static void seek_missed(void *self, uint32_t shard, uint64_t key_hash) {
    struct node *node = self;
    if (!node_enter(node, shard)) return;
    if (shard_lacks_key(node->shards[shard], key_hash)) room_seeks(node, shard, key_hash);
    node_unlock(node, shard);
}
static void pin(void *self, uint64_t key_hash, bool pins) { (pins ? room_pin : room_unpin)(&((struct node *)self)->room, key_hash); }
static bool seeks(void *self, uint32_t shard) {
    struct tier *tier = ((struct node *)self)->tier;
    return tier && tier_seeks(tier, shard);
}
static bool is_sure(void *self) {
    struct node *node = self;
    if (node->archive && archive_owes(node->archive)) return false;
    return !node->keeper || keeper_failure(node->keeper) == STATUS_OK;
}
static uint64_t stored(void *self, uint32_t shard) {
    struct archive *archive = ((struct node *)self)->archive;
    return archive ? archive_stored(archive, shard) : UINT64_MAX;
}
static bool may_forget(void *self, uint32_t shard, const struct vclock *unstored, bool insists) {
    struct archive *archive = ((struct node *)self)->archive;
    return archive ? archive_may_forget(archive, shard, unstored, insists) : insists;
}
static bool is_closed(void *self, struct replica_id id, bool close, bool for_good) {
    struct archive *archive = ((struct node *)self)->archive;
    return !archive || archive_is_closed(archive, id, close, for_good);
}
static void note_code(struct node *node, uint32_t shard) {
    if (shard == node->code.shard) atomic_fetch_add(&node->code.changes, 1);
}
static void find_databases(struct node *node) {
    uint32_t list = node->databases.shard;
    shard_lock(node->shards[list]);
    databases_look(node, list);
    shard_unlock(node->shards[list]);
}
static void keep_arriving(void *self, uint32_t shard) {
    note_code(self, shard);
    struct keeper *keeper = ((struct node *)self)->keeper;
    databases_look(self, shard);
    last_invalidation_adopt(self);
    if (keeper) keeper_arriving(keeper, shard);
}
static void keep_deltas(void *self, struct bytes message) {
    struct keeper *keeper = ((struct node *)self)->keeper;
    if (keeper) keeper_deltas(keeper, message);
}
static void keep_changed(void *self, uint32_t shard, const struct vclock *before) {
    note_code(self, shard);
    struct keeper *keeper = ((struct node *)self)->keeper;
    databases_look(self, shard);
    if (keeper) keeper_changed_since(keeper, shard, before);
}
static void finish_merge(struct node *node, uint32_t shard);
static void remove_void_for_peer(void *self, uint32_t shard);
/* Not for the store, whose streams come one by one, and so show parts of keys. */
static void keep_pulled(void *self, uint32_t shard, const struct vclock *before) {
    finish_merge(self, shard);
    keep_changed(self, shard, before);
}
static bool log_lags(void *self, uint32_t shard) {
    struct keeper *keeper = ((struct node *)self)->keeper;
    return keeper && keeper_lags(keeper, shard);
}
static void flush_log(void *self) {
    struct keeper *keeper = ((struct node *)self)->keeper;
    if (keeper) keeper_flush_peers(keeper);
}
static void keep_resetting(void *self) {
    struct keeper *keeper = ((struct node *)self)->keeper;
    for (uint32_t i = 0; i < ((struct node *)self)->shard_count; i++) {
        shard_lock_merged(((struct node *)self)->shards[i]);
        shard_unlock(((struct node *)self)->shards[i]);
    }
    last_invalidation_forget(self);
    dropped_data_before_reset(((struct node *)self)->dropped_data);
    if (keeper) keeper_reset_begin(keeper);
}
static void keep_reset(void *self) {
    struct node *node = self;
    atomic_fetch_add(&node->resyncs, 1);
    note_code(node, node->code.shard);
    find_databases(node);
    if (node->keeper) keeper_reset(node->keeper);
    if (node->archive) archive_reset(node->archive, replicas_id(node->replicas, shard_self(node->shards[0])));
    dropped_data_after_reset(node->dropped_data);
}

static void keep_members(void *self, struct bytes members) {
    struct node *node = self;
    struct buf table = {0};
    buf_put_bytes(&table, members);
    past_append(node->replicas, &table);
    if (node->keeper) keeper_members(node->keeper, buf_bytes(&table));
    if (node->archive) archive_members(node->archive, buf_bytes(&table));
    buf_fini(&table);
}

static bool secure(void *self, bool anew) {
    struct node *node = self;
    bool on_disk = !node->keeper || keeper_secure(node->keeper, anew, atomic_load(&node->saves));
    return on_disk && (!node->archive || archive_is_secure(node->archive));
}
static bool logs(void *self) {
    struct node *node = self;
    struct keeper_status status = {0};
    if (node->keeper) keeper_status(node->keeper, &status);
    return status.logs;
}
bool node_has_disk(void *self) {
    struct node *node = self;
    struct keeper_status status = {0};
    if (node->keeper) keeper_status(node->keeper, &status);
    return status.logs || status.log_bytes || status.checkpoint_bytes || atomic_load(&node->saves);
}
/* No segment has a step, so the store needs the whole shard. */
static void store_step(void *self, uint32_t shard) {
    struct archive *archive = ((struct node *)self)->archive;
    if (archive) archive_owe(archive, shard);
}
/* A checkpoint keeps the store within the history, and lets the segments of retired replicas go. */
static void store_retired(void *self) {
    struct archive *archive = ((struct node *)self)->archive;
    if (archive) archive_save(archive);
}

void node_hear_posts(struct node *node, const struct post_listener *listener) {
    atomic_store(&node->post_listener, listener);
    if (node->mesh) atomic_store(&node->mesh->post_listener, listener);
}

void node_keep(struct node *node, struct keeper *keeper, bool recovered) {
    node->keeper = keeper;
    node->logs = keeper && keeper_config_of(keeper)->logs;
    if (!keeper && node->tier) tier_release_persistence(node->tier);
    find_databases(node);
    if (recovered) last_invalidation_recover(node);
    if (keeper) (recovered ? gossip_recovered : gossip_recovered_empty)(node->gossip, keeper_members_found(keeper));
    if (keeper && node->mesh) mesh_file_read(node);
}

/* Saves this process's id with the data on the disk, so that the next process of this node knows who wrote it. It goes to the disk
 * only: if the disk is lost, no node shall wait for this process. */
static void save_own_id(struct node *node) {
    struct buf table = {0};
    gossip_write_members(node->gossip, &table);
    past_append(node->replicas, &table);
    keeper_members(node->keeper, buf_bytes(&table));
    buf_fini(&table);
}

void node_stream(struct node *node, struct archive *archive) {
    node->archive = archive;
    if (!archive && node->tier) tier_release_persistence(node->tier);
}

void node_judged(void *self) {
    struct node *node = self;
    if (node->keeper) save_own_id(node);
}

void node_tell_alive(struct node *node) {
    struct member_info members[GOSSIP_LINKS];
    struct replica_id up[GOSSIP_LINKS], doubted[GOSSIP_LINKS];
    size_t count = gossip_members(node->gossip, members, GOSSIP_LINKS), ups = 0, doubts = 0;
    for (size_t i = 0; i < count && i < GOSSIP_LINKS; i++)
        if (members[i].status == MEMBER_UP || members[i].status == MEMBER_SUSPECT) up[ups++] = members[i].id;
    for (size_t i = 1; i < count && i < GOSSIP_LINKS; i++)
        if (members[i].status == MEMBER_UP && members[i].not_durable) doubted[doubts++] = members[i].id;
    if (node->archive) archive_alive(node->archive, up, ups);
    if (node->archive) archive_doubt(node->archive, doubted, doubts);
}

void node_reads_shard(void *self, uint32_t shard) {
    gossip_dirty(((struct node *)self)->gossip, shard); /* before clients can read it, for tokens */
    keep_changed(self, shard, NULL);
}
void node_read_shard(void *self, uint32_t shard) { gossip_shard_changed(((struct node *)self)->gossip, shard); }

void node_was_closed(void *self, struct replica_id id) { gossip_declared_gone(((struct node *)self)->gossip, id); }
void node_was_reverted(void *self) { gossip_reverted(((struct node *)self)->gossip); }
void node_heard_members(void *self, struct bytes table) {
    if (atomic_load(&((struct node *)self)->room.replays)) shedding_read_members(self, table);
    gossip_add_members(((struct node *)self)->gossip, table);
}

#define FAR_TRIP_US 10000

/* Each command reads the field, so it is written only when it changes. */
static void on_trip(void *self, bool has_members, int64_t slowest_us) {
    struct node *node = self;
    uint8_t distance = !has_members ? PEER_NONE : slowest_us < FAR_TRIP_US ? PEER_NEAR : PEER_FAR;
    if (atomic_load_explicit(&node->farthest_peer, memory_order_relaxed) != distance) atomic_store(&node->farthest_peer, distance);
}

static struct gossip *start_gossip(struct node *node, const struct node_config *config, struct replica_id self,
                                   uint32_t index) {
    struct gossip_config gossip = config->gossip;
    gossip.clock = node->clock;
    if (!gossip.transport.send) gossip.transport = (struct transport_port){dial_nobody, hangup_nobody, send_nobody, broadcast_nobody, NULL};
    gossip.cluster_name = config->cluster_name;
    gossip.replicas = node->replicas;
    gossip.shards = node->shards;
    gossip.shard_count = node->shard_count;
    gossip.memory = &node->memory;
    gossip.cache_keys = &node->cache_keys;
    if (!gossip.queues) gossip.queues = &node->queues;
    gossip.lost = end_lost;
    gossip.missed = seek_missed;
    gossip.write_copy = node_apply_invalidation;
    gossip.pin = pin;
    gossip.seeks = seeks;
    gossip.before_send = told;
    gossip.remove_void = remove_void_for_peer;
    gossip.stream_closed = is_closed;
    gossip.refused = on_refused;
    gossip.trip = on_trip;
    gossip.posted = on_posted;
    gossip.subscribers = subscribers_of;
    gossip.subscribed_us = subscribed_us;
    gossip.posts_lost = on_posts_lost;
    gossip.report = on_report;
    gossip.answer = on_inquiry;
    gossip.is_durable = is_sure;
    gossip.has_disk = node_has_disk;
    gossip.stored = stored;
    gossip.may_forget = may_forget;
    gossip.applied.arriving = keep_arriving;
    gossip.applied.deltas = keep_deltas;
    gossip.applied.changed = keep_pulled;
    gossip.applied.lags = log_lags;
    gossip.applied.flush = flush_log;
    gossip.applied.resetting = keep_resetting;
    gossip.applied.reset = keep_reset;
    gossip.applied.members = keep_members;
    gossip.retire = (struct retire_config){config->gossip.retire.after_ms, secure, logs, store_step, store_retired};
    gossip.applied.self = node;
    gossip.self = self;
    gossip.self_index = index;
    if (!gossip.keys.count) keyring_well_known(&gossip.keys, KEYRING_GOSSIP);
    gossip.keys.tag = config->gossip.keys.tag;
    if (!gossip.is_mesh) keyring_cluster(&gossip.keys, bytes_str(config->cluster_name), node->shard_count);
    return gossip_new(&gossip);
}

static struct ties_locks locks_for_ties(struct node *node);

static struct node *make(const struct node_config *config) {
    assert(config->shards >= 1);
    assert(config->shards <= NODE_SHARDS_MAX);
    struct node *node = mem_zero(1, sizeof *node);
    node->clock = config->clock;
    node->cluster_name = config->cluster_name;
    node->large = config->large;
    node->seed = cluster_seed(bytes_str(config->cluster_name));
    node->shard_count = config->shards;
    node->memory.step = MEM_STEP;
    node->memory.log_bytes_max = config->log_bytes_max;
    node->queues.memory = &node->memory;
    node->budget.least_bytes = config->log_bytes_max > BUDGET_LEAST_BYTES ? config->log_bytes_max : BUDGET_LEAST_BYTES;
    room_init(&node->room);
    unconfirmed_init(node);
    node->room.loading = loading_new(node);
    node->id = config->node_id;
    node->replicas = replicas_new();
    /* Fresh at every start: a dot that repeats would read as seen and removed. */
    struct replica_id self = {config->node_id, node->clock.entropy(node->clock.self)};
    uint32_t index;
    if (replicas_intern(node->replicas, self, &index) != STATUS_OK) assert(false);
    node->conflicts = conflicts_new();
    purges_init(&node->purges, node_shard_of(node, bytes_str(PURGES_KEY)));
    node->shards = mem_zero(config->shards, sizeof *node->shards);
    node->ties = ties_new(node->shards, config->shards, locks_for_ties(node));
    struct shard_config shard = {node->replicas, node->seed, index, config->log_bytes_max / config->shards, true, node->conflicts, &node->memory,
                                 &node->purges, config->large, &node->new_keys, &node->sample, &node->room.heat, node->ties, &node->cache_keys,
                                 config->has_raft_format, config->front && config->has_raft_format ? &config->front->lazy_flushes : NULL};
    node->writes_seen = mem_zero(config->shards, sizeof *node->writes_seen);
    for (uint32_t i = 0; i < config->shards; i++) node->shards[i] = shard_new(i, &shard);
    lanes_init(&node->removals.lanes, REMOVAL_END);
    node->removal_bytes = config->removal_bytes;
    for (uint32_t i = 0; config->removal_bytes && i < config->shards; i++)
        shard_log_removals(node->shards[i], &(config->front ? config->front : node)->removals, config->removal_bytes / config->shards);
    lock_init(&node->decided.lock, LOCK_DECIDED_NODE);
    node->threads = config->threads ? config->threads : 1;
    if (node->threads > 1) lanes_init(&node->seats, config->shards);
    for (uint32_t i = 0; node->seats.count && i < config->shards; i++) shard_set_reader_slots(node->shards[i], &node->seats);
    databases_init(node);
    last_invalidation_init(node);
    node->dropped_data = dropped_data_new(node);
    lock_init(&node->growing, LOCK_GROWING);
    node->code.shard = node_locate(node, bytes_str(NODE_CODE), &node->code.key);
    node->gossip = start_gossip(node, config, self, index);
    touched_set_flag(node->gossip, &node->backs_up);
    return node;
}

/* The mesh has no data, so it retires no replicas, and leaves it to each group to declare members gone. */
static struct node *make_mesh(const struct node_config *of_group, struct queues *queues) {
    struct node_config config = *of_group;
    config.shards = config.threads = 1;
    config.removal_bytes = 0;
    config.gossip.is_mesh = true;
    config.gossip.queues = queues;
    config.gossip.transport = of_group->mesh_transport;
    config.gossip.keys.tag = gossip_mesh_tag(config.cluster_name, of_group->shards);
    config.gossip.gone_ms = INT64_MAX;
    config.gossip.replaced_ms = config.gossip.retire.after_ms = 0;
    return make(&config);
}

struct node *node_new(const struct node_config *config) {
    struct node *node = make(config);
    if (config->gossip.group && *config->gossip.group) node->mesh = make_mesh(config, &node->queues);
    if (node->mesh) gossip_bridge(node->mesh->gossip, node->gossip);
    if (node->mesh) missed_entries_listen(node);
    node->cache_keys.drops_all_late = node->mesh != NULL;
    return node;
}

static void unmake(struct node *node) {
    gossip_free(node->gossip);
    for (uint32_t i = 0; i < node->shard_count; i++) shard_free(node->shards[i]);
    mem_free(node->shards);
    ties_free(node->ties);
    if (node->tier) tier_free(node->tier);
    lanes_fini(&node->seats);
    lanes_fini(&node->removals.lanes);
    pthread_mutex_destroy(&node->decided.lock);
    mem_free((void *)node->writes_seen);
    dropped_data_free(node->dropped_data);
    conflicts_free(node->conflicts);
    purges_fini(&node->purges);
    buf_fini(&node->missed_entries.list);
    loading_free(node->room.loading);
    room_fini(&node->room);
    unconfirmed_fini(node);
    replicas_free(node->replicas);
    pthread_mutex_destroy(&node->growing);
    mem_free(node);
}

void node_free(struct node *node) {
    lazy_flushes_sweep(&node->lazy_flushes, SIZE_MAX);
    if (node->mesh) unmake(node->mesh);
    unmake(node);
}

void node_show_decided(struct node *node, struct node *decided) {
    pthread_mutex_lock(&node->decided.lock);
    node->decided.node = decided;
    pthread_mutex_unlock(&node->decided.lock);
}

void node_flush(struct node *node) {
    if (node->mesh) gossip_streams_flush(node->mesh->gossip);
    if (node->mesh) gossip_flush(node->mesh->gossip);
    gossip_streams_flush(node->gossip);
    gossip_flush(node->gossip);
    if (node->keeper) keeper_flush(node->keeper);
}

struct now node_now(const struct node *node) { return gossip_now(node->gossip, node->clock.now(node->clock.self)); }

/* Uses the lower half of the hash, since the hash table of a shard uses the upper bits. */
static uint32_t shard_of_hash(const struct node *node, uint64_t hash) {
    return (uint32_t)((hash & UINT32_MAX) * node->shard_count >> 32);
}

uint32_t node_shard_of(const struct node *node, struct bytes key) {
    return shard_of_hash(node, hash_key(&node->seed, hash_tag(key)));
}

uint32_t node_locate(const struct node *node, struct bytes key, struct key_ref *ref) {
    struct bytes tag = hash_tag(key);
    *ref = (struct key_ref){key, hash_key(&node->seed, key)};
    return likely(tag.len == key.len) ? shard_of_hash(node, ref->hash) : shard_of_hash(node, hash_key(&node->seed, tag));
}

struct database_counts node_database_counts(const struct node *node, unsigned database) {
    struct database_counts sum = {0};
    for (uint32_t i = 0; i < node->shard_count; i++) {
        struct database_counts counts = shard_database_counts(node->shards[i], database);
        sum.keys += counts.keys;
        sum.expiring += counts.expiring;
    }
    return sum;
}

#define PATIENCE_US 2000 /* after so long, a thread looks again whether it waits for a slow script */

static int64_t patience(const struct node *node) { return node->clock.now(node->clock.self).mono_us + PATIENCE_US; }

/* False: a slow script has the shard. */
static bool lock_unless_slow(const struct node *node, uint32_t shard) {
    bool free = shard_try_lock_first(node->shards[shard]);
    while (!free && !shard_is_slow(node->shards[shard])) free = shard_lock_until(node->shards[shard], patience(node));
    return free;
}

void node_set_beside(struct node *node, uint64_t bytes) {
    uint64_t was = atomic_exchange(&node->beside_bytes, bytes);
    if (was != bytes) mem_tell(&node->memory, was, bytes);
}

uint64_t node_mem_bytes(const struct node *node, uint64_t *logs) {
    uint64_t bytes = atomic_load(&node->beside_bytes) + atomic_load(&node->idle_bytes) + atomic_load(&node->queues.excess);
    bytes += atomic_load(&node->staged_bytes) + atomic_load(&node->copy_index_bytes);
    if (logs) *logs = 0;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        if (!lock_unless_slow(node, i)) {
            bytes += shard_mem_about(node->shards[i]);
            continue;
        }
        bytes += shard_mem_bytes(node->shards[i]);
        if (logs) *logs += shard_log_bytes(node->shards[i]);
        shard_unlock(node->shards[i]);
    }
    return bytes;
}

uint64_t node_write_count(const struct node *node) {
    uint64_t writes = 0;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        if (lock_unless_slow(node, i)) {
            atomic_store(&node->writes_seen[i], shard_write_count(node->shards[i]));
            shard_unlock(node->shards[i]);
        }
        writes += atomic_load(&node->writes_seen[i]);
    }
    return writes;
}

#define TTL_SAMPLES 256u /* of a database; each shard gives its share */

struct database_ttls node_database_ttls(const struct node *node, unsigned database) {
    struct database_counts all = node_database_counts(node, database);
    struct database_ttls ttls = {0};
    double sum_ms = 0, keys = 0;
    int64_t now_ms = node_now(node).wall_ms;
    for (uint32_t i = 0; all.keys && i < node->shard_count; i++) {
        struct database_counts here = shard_database_counts(node->shards[i], database);
        if (!here.keys || !lock_unless_slow(node, i)) continue;
        size_t samples = here.expiring < all.expiring ? (here.expiring * TTL_SAMPLES + all.expiring - 1) / all.expiring : TTL_SAMPLES;
        double mean_ms = here.expiring ? shard_mean_ttl(node->shards[i], database, samples, now_ms) : 0;
        ttls.timed_hashes += shard_timed_hashes(node->shards[i], database);
        shard_unlock(node->shards[i]);
        sum_ms += mean_ms * (double)here.expiring;
        keys += mean_ms > 0 ? (double)here.expiring : 0;
    }
    ttls.mean_ms = keys > 0 ? (uint64_t)(sum_ms / keys) : 0;
    return ttls;
}

static OUTLINED void remove_void(struct node *node, uint32_t shard) {
    if (atomic_load(&node->room.replays)) return; /* the rest of the log or the store may change what is void */
    shard_remove_void(node->shards[shard], node_now(node).wall_ms, gossip_removes_expired(node->gossip));
}

/* A client has locked the shard. */
static inline void locked(struct node *node, uint32_t shard) {
    shard_mark_own(node->shards[shard]);
    if (unlikely(shard_has_void(node->shards[shard]))) remove_void(node, shard);
}

void node_lock(struct node *node, uint32_t shard) {
    shard_lock(node->shards[shard]);
    locked(node, shard);
}

bool node_try_lock(struct node *node, uint32_t shard) {
    if (unlikely(!shard_try_lock(node->shards[shard]))) return false;
    locked(node, shard);
    return true;
}

bool node_try_lock_first(struct node *node, uint32_t shard) {
    if (unlikely(!shard_try_lock_first(node->shards[shard]))) return false;
    locked(node, shard);
    return true;
}

bool node_wait(struct node *node, uint32_t shard) {
    bool free = lock_unless_slow(node, shard);
    if (free) locked(node, shard);
    return free;
}

bool node_enter(struct node *node, uint32_t shard) {
    if (!node_enter_merging(node, shard)) return false;
    if (!shard_is_merging(node->shards[shard])) return true;
    node_unlock(node, shard);
    return false;
}

bool node_open(struct node *node, uint32_t shard, unsigned reader) {
    bool opened = false;
    while (!opened && !shard_is_slow(node->shards[shard])) opened = shard_open(node->shards[shard], reader, patience(node));
    return opened && shard_try_begin_read(node->shards[shard], reader);
}

bool node_grow(struct node *node) {
    bool locked = lock_try_first(&node->growing);
    while (!locked && !atomic_load(&node->slow_growing)) locked = lock_until(&node->growing, patience(node));
    return locked;
}

static bool begin_growing(void *node) { return node_grow(node); }
static void end_growing(void *node) { pthread_mutex_unlock(&((struct node *)node)->growing); }

/* While a slow script has `growing`, only a timeout prevents a deadlock. */
static bool lock_tied(void *self, uint32_t index, bool may_wait) {
    struct node *node = self;
    struct shard *shard = node->shards[index];
    if (may_wait) return lock_unless_slow(node, index);
    return shard_try_lock(shard) || (!shard_is_slow(shard) && shard_lock_until(shard, patience(node)));
}

static struct ties_locks locks_for_ties(struct node *node) { return (struct ties_locks){begin_growing, lock_tied, end_growing, node}; }

void node_tie(struct node *node, const uint32_t *shards, size_t count) {
    if (count > 1) ties_add(node->ties, shards, count);
    if (node->keeper) keeper_dirty_together(node->keeper, shards, count);
}

static void leave(struct node *node, const uint32_t *shards, size_t count) {
    while (count) shard_unlock(node->shards[shards[--count]]);
}

bool node_enter_several(struct node *node, const uint32_t *shards, size_t count) {
    size_t held = 0;
    if (!count) return true;
    for (;; held = 0) {
        if (!node_enter_merging(node, shards[held++])) return false;
        while (held < count && node_try_lock(node, shards[held])) held++;
        if (held == count) return true;
        leave(node, shards, held);
        if (node_grow(node)) break;
        if (!node_wait(node, shards[held])) return false; /* a slow script has `growing`, but perhaps none of these shards */
        node_unlock(node, shards[held]);
    }
    for (held = 0; held < count && node_enter_merging(node, shards[held]);) held++;
    if (held < count) leave(node, shards, held);
    pthread_mutex_unlock(&node->growing);
    return held == count;
}

void node_set_slow(struct node *node, uint32_t shard, bool slow) {
    shard_set_slow(node->shards[shard], slow);
    if (slow) atomic_fetch_add(&node->slow_count, 1);
    else atomic_fetch_sub(&node->slow_count, 1);
}

void node_set_slow_growing(struct node *node, bool slow) { atomic_store(&node->slow_growing, slow); }

static void keep_own_writes(struct node *node, uint32_t shard) {
    if (node->keeper) keeper_dirty(node->keeper, shard);
    if (node->archive) archive_dirty(node->archive, shard);
}

/* The log gets an image, from which a restart could not tell which writes the merge has called for (lattice/expiry/revival.h). */
static void finish_merge(struct node *node, uint32_t shard) {
    if (node->keeper) locked(node, shard);
    bool repairs = node->keeper && shard_wrote_since_mark(node->shards[shard]);
    if (!repairs && !dropped_data_count(node->dropped_data)) return; /* a merge that drops increments writes in its last slice */
    gossip_dirty(node->gossip, shard);
    keep_own_writes(node, shard);
}

static void remove_void_for_peer(void *self, uint32_t shard) {
    struct node *node = self;
    locked(node, shard);
    if (!shard_wrote_since_mark(node->shards[shard])) return;
    gossip_dirty(node->gossip, shard);
    keep_own_writes(node, shard);
}

OUTLINED bool node_note_read(const struct node *node, uint32_t shard) {
    struct keeper *keeper = node->keeper;
    return keeper && node->threads > 1 && keeper_read(keeper, shard);
}

bool node_unlock(struct node *node, uint32_t shard) {
    bool wrote = shard_wrote_since_mark(node->shards[shard]);
    if (wrote) gossip_dirty(node->gossip, shard); /* before others can read it, for tokens */
    if (wrote && atomic_load_explicit(&node->room.most, memory_order_relaxed)) unconfirmed_note(node, shard);
    if (!wrote && unlikely(node->logs) && !shard_is_logged(node->shards[shard]) && !node_note_read(node, shard))
        shard_note_logged(node->shards[shard]);
    shard_unlock(node->shards[shard]);
    if (wrote) keep_own_writes(node, shard);
    return wrote;
}

size_t node_list_members(const struct node *node, struct member_info **out) {
    size_t room = gossip_members(node->gossip, NULL, 0);
    *out = mem_alloc(room * sizeof **out);
    size_t count = gossip_members(node->gossip, *out, room);
    return count < room ? count : room;
}
