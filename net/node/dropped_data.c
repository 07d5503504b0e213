#include "net/node/dropped_data.h"

#include <stdio.h>

#include "core/locks.h"
#include "core/log.h"
#include "gossip/replication/resync.h"
#include "lattice/cache/deleted.h"
#include "lattice/invalidation/revoked.h"
#include "lattice/replication/resets.h"
#include "lattice/storage/ghosts.h"
#include "lattice/values/past.h"
#include "net/node/node.h"
#include "net/node/tier/tier.h"
#include "persist/archive/archive.h"
#include "persist/disk/keeper.h"
#include "persist/rdb/export.h"

#define COUNTS_BYTES_MAX (2U << 20) /* further increments are only counted, until the file is written */
#define READ_TOGETHER 8U
#define GATHER_US 1000000
#define BYTES_A_TICK (32U << 20) /* shard bytes searched for deleted keys per tick */

struct dropped_data {
    struct node *node;
    pthread_mutex_t dir_lock;
    struct disk_port dir;
    int64_t named_ms;
    pthread_mutex_t counts_lock;
    struct counts {
        struct shard *shard; /* NULL: no increments wait to be saved */
        uint64_t entries, left_out;
        int64_t due_us;
    } counts;
    _Atomic uint64_t dropped;
    struct carried {
        struct buf at_once, later; /* a struct kept and its name, for each revocation and purge */
        struct deleted deleted;
    } * carried;       /* for each shard; NULL: the node has never resynced */
    uint32_t finished; /* shards that have got all their carried data back */
};

/* --------------------------------------------------------------------- files */

struct file {
    struct rdb_export export;
    struct node *node;
    struct disk_port *dir;
    char name[64];
    int handle;
    enum status status;
    uint64_t left_out;
    struct vclock spared; /* for the current shard; see list_spared */
};

static void write_out(struct file *f, struct buf *out) {
    if (f->status == STATUS_OK && out->len) f->status = f->dir->append(f->dir->self, f->handle, buf_bytes(out));
    out->len = 0;
}

/* An SSD may hold far more than fits into `dir`. So a key is only read for a write of this node that the cluster may lack. */
static void list_spared(const struct node *node, const struct shard *shard, uint32_t index, struct vclock *out) {
    uint32_t self = shard_self(shard);
    bool was_alone = resync_went_on_alone(node->gossip);
    for (uint32_t i = 1; i < replicas_count(node->replicas); i++) {
        bool is_own = replicas_id(node->replicas, i).node == replicas_id(node->replicas, self).node;
        if (!is_own || (!was_alone && vclock_get(shard_applied(shard), i) == DOT_COUNTER_MAX)) vclock_raise(out, i, DOT_COUNTER_MAX);
    }
    if (!was_alone) vclock_raise(out, self, resync_shared(node->gossip, index));
}

static void note_found(struct key *key, void *found) { *(bool *)found = key; }

/* Skipping an evicted key skips all keys with the same tag. */
static bool has_tag_in_memory(const struct file *f, struct shard *shard) {
    bool found = false;
    for (unsigned d = 0; d < DATABASES_MAX && !found; d++)
        shard_key_scan(shard, d, f->export.cursor, 0, f->export.now_ms, note_found, &found);
    return found;
}

/* Keys on the SSD come back for one call, so memory does not grow. All keys of one tag must be there together. */
static enum rdb_progress export_some(struct file *f, struct shard *shard, uint32_t index, struct buf *out) {
    uint64_t hashes[READ_TOGETHER];
    enum rdb_progress progress = rdb_export_keys(&f->export, shard, out);
    if (progress != RDB_EVICTED || !f->node->tier) return progress;
    uint32_t tag = f->export.cursor;
    size_t found = rdb_export_evicted(&f->export, shard, hashes, READ_TOGETHER), count = 0;
    bool is_wanted = false;
    while (count < found && table_tag(hashes[count]) == tag) is_wanted |= evicted_dots_exceed(shard, hashes[count++], &f->spared);
    if (!is_wanted && !has_tag_in_memory(f, shard)) return RDB_EVICTED;
    for (size_t i = 0; i < count; i++) tier_read_now(f->node->tier, index, hashes[i]);
    progress = rdb_export_keys(&f->export, shard, out);
    struct eviction how = {.how = EVICT_SPILL, .all_sizes = true, .news = &(struct spill_news){0}};
    while (count) shard_evict_key(shard, &how, hashes[--count], f->export.now_ms);
    return progress == RDB_EVICTED && f->export.cursor != tag ? RDB_GOES_ON : progress;
}

static void export_shard(struct file *f, struct shard *shard, uint32_t index, struct buf *out) {
    for (enum rdb_progress progress = RDB_GOES_ON; progress != RDB_SHARD_DONE && f->status == STATUS_OK;) {
        shard_lock(shard);
        if (!f->export.cursor && f->node->tier && shard == f->node->shards[index]) list_spared(f->node, shard, index, &f->spared);
        progress = export_some(f, shard, index, out);
        shard_unlock(shard);
        if (out) write_out(f, out);
        if (progress != RDB_EVICTED && progress != RDB_UNKNOWN_TYPE) continue;
        f->left_out += out != NULL;
        if (++f->export.cursor == TABLE_TAGS) break;
    }
    f->export.cursor = 0;
    vclock_fini(&f->spared);
}

/* Needs dir_lock. Leaves no file if it fails, or if there is no key. */
static struct file save(struct dropped_data *s, const char *what, struct shard *const *shards, uint32_t count) {
    int64_t now_ms = node_now(s->node).wall_ms;
    struct file f = {.export = {s->node->replicas, databases_order(&s->node->databases), .for_anneal = true, .now_ms = now_ms},
                     .node = s->node,
                     .dir = &s->dir};
    struct buf out = {0};
    s->named_ms = now_ms > s->named_ms ? now_ms : s->named_ms + 1;
    snprintf(f.name, sizeof f.name, "anneal-dropped-%s.%lld.rdb", what, (long long)s->named_ms);
    f.status = s->dir.open(s->dir.self, f.name, &f.handle);
    if (f.status != STATUS_OK) return f;
    for (uint32_t i = 0; i < count; i++) export_shard(&f, shards[i], i, NULL);
    rdb_export_begin(&f.export, &out);
    for (uint32_t i = 0; i < count; i++) export_shard(&f, shards[i], i, &out);
    rdb_export_end(&f.export, &out);
    write_out(&f, &out);
    buf_fini(&out);
    if (f.status == STATUS_OK) f.status = s->dir.sync(s->dir.self, f.handle);
    s->dir.close(s->dir.self, f.handle);
    if ((f.status != STATUS_OK || !f.export.keys) && s->dir.remove(s->dir.self, f.name) != STATUS_OK)
        log_line(LOG_WARNING, "%s is unusable, and could not be deleted", f.name);
    return f;
}

/* ---------------------------------------------------------------- increments */

static void add_count(struct shard *to, const struct arrived_increment *one, int64_t now_ms) {
    shard_lock(to);
    if (one->kind == KIND_STRING)
        shard_increase(to, shard_ref(to, one->key), increment_value(one->entry), now_ms);
    else
        shard_add_to_field(to, shard_ref(to, one->key), type_of_kind(one->kind), one->field, increment_value(one->entry), now_ms);
    shard_unlock(to);
}

static void take_increment(void *dropped_data, uint32_t shard, const struct arrived_increment *one) {
    struct dropped_data *s = dropped_data;
    struct node *node = s->node;
    struct counts *c = &s->counts;
    gossip_dirty(node->gossip, shard); /* the merge ends with a write */
    if (node->keeper) keeper_dirty(node->keeper, shard);
    if (node->archive) archive_dirty(node->archive, shard);
    atomic_fetch_add(&s->dropped, 1);
    pthread_mutex_lock(&s->counts_lock);
    if (!c->shard) {
        c->shard =
            shard_new(0, &(struct shard_config){.replicas = node->replicas, .seed = node->seed, .self = shard_self(node->shards[shard])});
        c->due_us = node_now(node).mono_us + GATHER_US;
    }
    uint64_t bytes = shard_mem_bytes(c->shard);
    c->entries++;
    if (bytes >= COUNTS_BYTES_MAX / 4) c->due_us = 0;
    if (bytes < COUNTS_BYTES_MAX && type_of_kind(one->kind) != KEY_UNKNOWN)
        add_count(c->shard, one, node_now(node).wall_ms);
    else
        c->left_out++;
    pthread_mutex_unlock(&s->counts_lock);
}

static void save_counts(struct dropped_data *s, int64_t now_us) {
    pthread_mutex_lock(&s->counts_lock);
    struct counts c = s->counts;
    bool is_due = c.shard && now_us >= c.due_us;
    if (is_due) s->counts = (struct counts){0};
    pthread_mutex_unlock(&s->counts_lock);
    if (!is_due) return;
    pthread_mutex_lock(&s->dir_lock);
    struct file f = s->dir.open ? save(s, "counts", &c.shard, 1) : (struct file){.status = STATUS_ERR_NOT_FOUND};
    pthread_mutex_unlock(&s->dir_lock);
    shard_free(c.shard);
    log_line(LOG_WARNING, "%llu counters were deleted or had expired while a partitioned node added to them, and its totals are dropped",
             (unsigned long long)c.entries);
    if (f.status == STATUS_OK)
        log_line(LOG_WARNING, "%llu of these totals are saved in %s", (unsigned long long)(c.entries - c.left_out), f.name);
    else
        log_line(LOG_WARNING, "these totals could not be saved: %s", status_text(f.status));
}

void dropped_data_step(struct dropped_data *s) { save_counts(s, node_now(s->node).mono_us); }

uint64_t dropped_data_count(const struct dropped_data *s) { return atomic_load(&s->dropped); }

/* -------------------------------------------------------------------- resync */

struct kept {
    bool is_purge;
    uint64_t clock;
    int64_t until_ms; /* when a revocation ends */
    struct dot dot;   /* the dot of a revocation that the cluster may have had */
    uint64_t writes;  /* the write count of that dot's replica in all shards; 0: the dot was stable */
    size_t len;
};

struct keeping {
    struct carried *to;
    struct shard *shard;
    const struct vclock *writes; /* NULL: all revocations are kept */
    uint64_t shared;             /* the result of resync_shared */
};

static void keep(const struct keeping *k, struct kept one, struct bytes name) {
    struct buf *list = one.dot.v ? &k->to->later : &k->to->at_once;
    one.len = name.len;
    buf_put(list, &one, sizeof one);
    buf_put_bytes(list, name);
}

static void keep_revocation(void *keeping, const struct revoked_key *key) {
    const struct keeping *k = keeping;
    const struct revocation *one = revoked_find(k->shard, shard_ref(k->shard, key->name).hash);
    struct kept kept = {.clock = one ? one->stamp : 0, .until_ms = key->until_ms};
    bool is_own = dot_replica(key->dot) == shard_self(k->shard);
    if (!kept.clock) return;
    if (k->writes && (!is_own || dot_counter(key->dot) <= k->shared)) {
        kept.dot = key->dot;
        kept.writes = is_own ? 0 : vclock_get(k->writes, dot_replica(key->dot));
    }
    keep(k, kept, key->name);
}

static void keep_purges(const struct keeping *k, int64_t now_ms) {
    const struct key *key = shard_peek(k->shard, shard_ref(k->shard, bytes_str(PURGES_KEY)), now_ms);
    struct scratch scratch;
    size_t at = 0;
    for (const struct field *field; key && (field = key_field_next(key, KEY_HASH, &at));) {
        uint64_t clock = purge_clock_in(field_value(k->shard, KEY_HASH, field, &scratch));
        keep(k, (struct kept){.is_purge = true, .clock = clock}, field_name(field));
    }
}

static void save_keys(struct dropped_data *s) {
    pthread_mutex_lock(&s->dir_lock);
    struct file f = s->dir.open ? save(s, "keys", s->node->shards, s->node->shard_count) : (struct file){0};
    pthread_mutex_unlock(&s->dir_lock);
    if (f.status != STATUS_OK)
        log_line(LOG_WARNING, "the keys that this node drops could not be saved: %s", status_text(f.status));
    else if (f.export.keys)
        log_line(LOG_WARNING, "%llu keys that this node drops are saved in %s. The cluster may lack some of their writes",
                 (unsigned long long)f.export.keys, f.name);
    if (f.left_out)
        log_line(LOG_WARNING,
                 "%llu keys are not saved: their values are evicted, or on the SSD without a write of this node that the cluster may lack",
                 (unsigned long long)f.left_out);
}

static void count_writes(const struct node *node, struct vclock *out) {
    for (uint32_t i = 0; i < node->shard_count; i++) {
        shard_lock(node->shards[i]);
        VCLOCK_EACH(e, shard_applied(node->shards[i])) vclock_raise(out, e->replica, vclock_get(out, e->replica) + e->counter);
        shard_unlock(node->shards[i]);
    }
}

/* A process that was never a member deletes nothing: an operator may have flushed its directory in order to join anew. */
void dropped_data_before_reset(struct dropped_data *s) {
    struct node *node = s->node;
    struct vclock writes = {0};
    bool sifts = !resync_went_on_alone(node->gossip);
    if (!s->carried) s->carried = mem_zero(node->shard_count, sizeof *s->carried);
    save_keys(s);
    count_writes(node, &writes);
    for (uint32_t i = 0; i < node->shard_count; i++) {
        struct keeping k = {&s->carried[i], node->shards[i], sifts ? &writes : NULL, resync_shared(node->gossip, i)};
        shard_lock(k.shard);
        shard_scan_revocations(k.shard, 0, SIZE_MAX, keep_revocation, &k);
        if (i == node->purges.shard) keep_purges(&k, node_now(node).wall_ms);
        if (resync_was_member(node->gossip)) deleted_note(&k.to->deleted, k.shard);
        if (resync_was_reverted(node->gossip)) deleted_spare_own(&k.to->deleted, k.shard, k.shared);
        shard_unlock(k.shard);
    }
    vclock_fini(&writes);
}

/* A vector covers all writes of a retired replica, even those that never arrived. Only the write count shows the difference. */
static bool cluster_has_had(const struct node *node, const struct shard *shard, const struct kept *one) {
    uint32_t replica = dot_replica(one->dot);
    uint64_t point, writes;
    if (!one->dot.v || dot_counter(one->dot) > vclock_get(shard_applied(shard), replica)) return false;
    if (!replica_is_retired(node->replicas, replica) || !one->writes) return true;
    return past_recalls(node->replicas, replica, &point, &writes) && writes >= one->writes;
}

/* Empties the list. The shard is locked. */
static void write_kept(struct node *node, struct shard *shard, struct buf *list) {
    int64_t now_ms = node_now(node).wall_ms;
    struct kept one;
    for (size_t at = 0; at < list->len; at += sizeof one + one.len) {
        memcpy(&one, list->data + at, sizeof one);
        struct bytes name = bytes_of(list->data + at + sizeof one, one.len);
        if (one.is_purge)
            shard_join_purge(shard, name, one.clock, now_ms);
        else if (!cluster_has_had(node, shard, &one))
            shard_join_revocation(shard, name, one.until_ms, one.clock, now_ms);
    }
    if (list->len) shard_remove_void(shard, now_ms, gossip_removes_expired(node->gossip));
    buf_fini(list);
}

static bool finish_resync(void *dropped_data) {
    struct dropped_data *s = dropped_data;
    struct node *node = s->node;
    for (uint64_t bytes = 0; s->finished < node->shard_count; s->finished++) {
        struct shard *shard = node->shards[s->finished];
        struct carried *c = &s->carried[s->finished];
        if (bytes >= BYTES_A_TICK || !node_enter(node, s->finished)) return false;
        bytes += shard_mem_about(shard);
        write_kept(node, shard, &c->later);
        deleted_repeat(&c->deleted, shard, node_now(node).wall_ms);
        deleted_fini(&c->deleted);
        node_unlock(node, s->finished);
    }
    return true;
}

void dropped_data_after_reset(struct dropped_data *s) {
    struct node *node = s->node;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        node_lock(node, i);
        write_kept(node, node->shards[i], &s->carried[i].at_once);
        node_unlock(node, i);
    }
    s->finished = 0;
    resync_begin(node->gossip, finish_resync, s);
}

/* ---------------------------------------------------------------- life cycle */

struct dropped_data *dropped_data_new(struct node *node) {
    struct dropped_data *s = mem_zero(1, sizeof *s);
    s->node = node;
    lock_init(&s->dir_lock, LOCK_DROPPED_DATA_DIR);
    lock_init(&s->counts_lock, LOCK_DROPPED_DATA_COUNTS);
    for (uint32_t i = 0; i < node->shard_count; i++) shard_report_drops(node->shards[i], (struct drop_listener){take_increment, s});
    return s;
}

void dropped_data_save_to(struct dropped_data *s, const struct disk_port *dir) {
    if (!dir) save_counts(s, INT64_MAX);
    pthread_mutex_lock(&s->dir_lock);
    s->dir = dir ? *dir : (struct disk_port){0};
    pthread_mutex_unlock(&s->dir_lock);
}

void dropped_data_free(struct dropped_data *s) {
    for (uint32_t i = 0; s->carried && i < s->node->shard_count; i++) {
        buf_fini(&s->carried[i].later);
        deleted_fini(&s->carried[i].deleted);
    }
    mem_free(s->carried);
    if (s->counts.shard) shard_free(s->counts.shard);
    pthread_mutex_destroy(&s->dir_lock);
    pthread_mutex_destroy(&s->counts_lock);
    mem_free(s);
}
