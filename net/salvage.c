#include "net/salvage.h"

#include <stdio.h>

#include "core/log.h"
#include "lattice/cache/revoked.h"
#include "lattice/replication/drops.h"
#include "net/node.h"
#include "persist/archive/archive.h"
#include "persist/disk/keeper.h"
#include "persist/rdb/export.h"

#define COUNTS_BYTES_MAX (2U << 20) /* further increments are only counted, until the file is written */
#define GATHER_US 1000000

struct salvage {
    struct node *node;
    pthread_mutex_t dir_lock; /* taken before the locks of shards */
    struct disk_port dir;
    int64_t named_ms;
    pthread_mutex_t counts_lock; /* taken after them */
    struct counts {
        struct shard *shard; /* NULL: none wait */
        uint64_t entries, left_out;
        int64_t due_us;
    } counts;
    _Atomic uint64_t dropped;
    struct buf kept; /* a struct kept and its name, for each revocation and purge */
};

/* --------------------------------------------------------------------- files */

struct file {
    struct rdb_export export;
    struct disk_port *dir;
    char name[64];
    int handle;
    enum status status;
    uint64_t left_out;
};

static void write_out(struct file *f, struct buf *out) {
    if (f->status == STATUS_OK && out->len) f->status = f->dir->append(f->dir->self, f->handle, buf_bytes(out));
    out->len = 0;
}

static void export_shard(struct file *f, struct shard *shard, struct buf *out) {
    for (enum rdb_progress progress = RDB_GOES_ON; progress != RDB_SHARD_DONE && f->status == STATUS_OK;) {
        shard_lock(shard);
        progress = rdb_export_keys(&f->export, shard, out);
        shard_unlock(shard);
        if (out) write_out(f, out);
        if (progress != RDB_EVICTED && progress != RDB_UNKNOWN_TYPE) continue;
        f->left_out += out != NULL;
        if (++f->export.cursor == TABLE_TAGS) break;
    }
    f->export.cursor = 0;
}

/* Needs dir_lock. Leaves no file if it fails, or if there is no key. */
static struct file save(struct salvage *s, const char *what, struct shard *const *shards, uint32_t count) {
    int64_t now_ms = node_now(s->node).wall_ms;
    struct file f = {.export = {.replicas = s->node->replicas, .order = databases_order(&s->node->databases), .now_ms = now_ms},
                     .dir = &s->dir};
    struct buf out = {0};
    s->named_ms = now_ms > s->named_ms ? now_ms : s->named_ms + 1;
    snprintf(f.name, sizeof f.name, "anneal-dropped-%s.%lld.rdb", what, (long long)s->named_ms);
    f.status = s->dir.open(s->dir.self, f.name, &f.handle);
    if (f.status != STATUS_OK) return f;
    for (uint32_t i = 0; i < count; i++) export_shard(&f, shards[i], NULL);
    rdb_export_begin(&f.export, &out);
    for (uint32_t i = 0; i < count; i++) export_shard(&f, shards[i], &out);
    rdb_export_end(&f.export, &out);
    write_out(&f, &out);
    buf_fini(&out);
    if (f.status == STATUS_OK) f.status = s->dir.sync(s->dir.self, f.handle);
    s->dir.close(s->dir.self, f.handle);
    if ((f.status != STATUS_OK || !f.export.keys) && s->dir.remove(s->dir.self, f.name) != STATUS_OK)
        log_line(LOG_WARNING, "%s is of no use, and could not be deleted", f.name);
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

static void take_increment(void *salvage, uint32_t shard, const struct arrived_increment *one) {
    struct salvage *s = salvage;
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

static void save_counts(struct salvage *s, int64_t now_us) {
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
    log_line(LOG_WARNING,
             "%llu counters were deleted or had expired while a node that was cut off added to them, and its totals are dropped",
             (unsigned long long)c.entries);
    if (f.status == STATUS_OK)
        log_line(LOG_WARNING, "%llu of these totals are saved in %s", (unsigned long long)(c.entries - c.left_out), f.name);
    else
        log_line(LOG_WARNING, "these totals could not be saved: %s", status_text(f.status));
}

void salvage_step(struct salvage *s) { save_counts(s, node_now(s->node).mono_us); }

uint64_t salvage_dropped_count(const struct salvage *s) { return atomic_load(&s->dropped); }

/* ------------------------------------------------------------- starting over */

struct kept {
    uint32_t shard;
    bool is_purge;
    uint64_t clock;
    int64_t until_ms; /* of a revocation */
    size_t len;
};

struct keeping {
    struct buf *list;
    struct shard *shard;
    uint32_t index;
};

static void keep(const struct keeping *k, struct kept one, struct bytes name) {
    one.shard = k->index;
    one.len = name.len;
    buf_put(k->list, &one, sizeof one);
    buf_put_bytes(k->list, name);
}

static void keep_revocation(void *keeping, const struct revoked_key *key) {
    const struct keeping *k = keeping;
    const struct revocation *one = revoked_find(k->shard, shard_ref(k->shard, key->name).hash);
    if (one && one->stamp) keep(k, (struct kept){.clock = one->stamp, .until_ms = key->until_ms}, key->name);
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

static void save_keys(struct salvage *s) {
    pthread_mutex_lock(&s->dir_lock);
    struct file f = s->dir.open ? save(s, "keys", s->node->shards, s->node->shard_count) : (struct file){0};
    pthread_mutex_unlock(&s->dir_lock);
    if (f.status != STATUS_OK)
        log_line(LOG_WARNING, "the keys that this node drops could not be saved: %s", status_text(f.status));
    else if (f.export.keys)
        log_line(LOG_WARNING, "%llu keys that this node drops are saved in %s. The cluster may lack some of their writes",
                 (unsigned long long)f.export.keys, f.name);
    if (f.left_out) log_line(LOG_WARNING, "%llu keys are not saved, since their values are not in memory", (unsigned long long)f.left_out);
}

void salvage_before_reset(struct salvage *s) {
    struct node *node = s->node;
    save_keys(s);
    for (uint32_t i = 0; i < node->shard_count; i++) {
        struct keeping k = {&s->kept, node->shards[i], i};
        shard_lock(k.shard);
        shard_scan_revocations(k.shard, 0, SIZE_MAX, keep_revocation, &k);
        if (i == node->purges.shard) keep_purges(&k, node_now(node).wall_ms);
        shard_unlock(k.shard);
    }
}

void salvage_after_reset(struct salvage *s) {
    struct node *node = s->node;
    struct kept one;
    for (size_t at = 0; at < s->kept.len; at += sizeof one + one.len) {
        memcpy(&one, s->kept.data + at, sizeof one);
        struct bytes name = bytes_of(s->kept.data + at + sizeof one, one.len);
        node_lock(node, one.shard);
        if (one.is_purge)
            shard_join_purge(node->shards[one.shard], name, one.clock, node_now(node).wall_ms);
        else
            shard_join_revocation(node->shards[one.shard], name, one.until_ms, one.clock, node_now(node).wall_ms);
        node_unlock(node, one.shard);
    }
    buf_fini(&s->kept);
}

/* ---------------------------------------------------------------- life cycle */

struct salvage *salvage_new(struct node *node) {
    struct salvage *s = mem_zero(1, sizeof *s);
    s->node = node;
    pthread_mutex_init(&s->dir_lock, NULL);
    pthread_mutex_init(&s->counts_lock, NULL);
    for (uint32_t i = 0; i < node->shard_count; i++) shard_report_drops(node->shards[i], (struct drop_listener){take_increment, s});
    return s;
}

void salvage_save_to(struct salvage *s, const struct disk_port *dir) {
    if (!dir) save_counts(s, INT64_MAX);
    pthread_mutex_lock(&s->dir_lock);
    s->dir = dir ? *dir : (struct disk_port){0};
    pthread_mutex_unlock(&s->dir_lock);
}

void salvage_free(struct salvage *s) {
    if (s->counts.shard) shard_free(s->counts.shard);
    pthread_mutex_destroy(&s->dir_lock);
    pthread_mutex_destroy(&s->counts_lock);
    mem_free(s);
}
