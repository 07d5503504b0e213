/* The maintenance thread syncs and removes files, and chooses its next task: eviction, compaction or recovery (tasks.c). */
#include "core/log.h"
#include "lattice/cache/state.h"
#include "net/node/tier/state.h"

#define IDLE_MS 100
#define WAITS_MS 5
#define SYNC_MS 1000
#define SYNC_BYTES (64U << 20) /* roughly the most that returns to memory if a sync fails */
#define PROBE_MS 1000
#define PROBE_MS_MOST 30000
#define LIMIT_MS 60000
#define EVICT_PAUSE_MS 1000
#define LATENCIES_MS 10000
#define TIGHT_FILES 8U /* space is freed when at most this many more files would fit */
#define FILL_FILES 16U /* unrequested values are fetched only while more files than this would fit */

/* A file is compacted when this percentage of it is dead. With 40, a byte is written at most 2.5 times. */
#define DEAD_ALWAYS 75U
#define DEAD_IF_TIGHT 40U
#define DEAD_IF_FULL 10U /* applies if the policy cannot evict: more disk writes are better than refusing clients */

static const struct ssd_file *files_of(const struct tier *t) { return (const struct ssd_file *)(const void *)t->files.data; }
static size_t count_files(const struct tier *t) { return t->files.len / sizeof(struct ssd_file); }

/* ----------------------------------------------------------------- failures */

void maintenance_recover(struct tier *t) {
    struct ssd_status status = ssd_status(t->ssd);
    ssd_recover(t->ssd);
    log_line(LOG_WARNING,
             "ssd: the files cannot be written (%s). Values stay in memory until they can, and maxmemory-policy decides meanwhile",
             status_text(status.failure));
    bool repeats = tier_now_us(t) < t->probe_us + PROBE_MS_MOST * MS;
    t->probe_pause_us = !repeats || !t->probe_pause_us ? PROBE_MS * MS : 2 * t->probe_pause_us;
    if (t->probe_pause_us > PROBE_MS_MOST * MS) t->probe_pause_us = PROBE_MS_MOST * MS;
    t->probe_us = tier_now_us(t) + t->probe_pause_us;
    if (status.failure != STATUS_ERR_FULL) return;
    ssd_limit(t->ssd, (uint64_t)ssd_status(t->ssd).used_bytes);
    t->limit_us = tier_now_us(t) + LIMIT_MS * MS;
}

static void sync_files(struct tier *t, int64_t now_us) {
    struct ssd_status s = ssd_status(t->ssd);
    bool is_due = now_us >= t->sync_us || atomic_load(&t->sync_to) > s.synced_bytes || s.put_bytes - s.synced_bytes >= SYNC_BYTES;
    if (s.failure == STATUS_OK && s.put_bytes > s.synced_bytes && is_due) {
        s.failure = ssd_sync(t->ssd);
        t->sync_us = now_us + SYNC_MS * MS;
    }
    if (s.failure != STATUS_OK && t->task.kind != TASK_RESCUE) task_begin(t, TASK_RESCUE, NULL);
    if (s.is_closed && now_us >= t->probe_us) {
        if (ssd_probe(t->ssd)) log_line(LOG_NOTICE, "ssd: the files can be written again");
        t->probe_us = now_us + t->probe_pause_us;
    }
    if (t->limit_us && now_us >= t->limit_us) {
        ssd_limit(t->ssd, UINT64_MAX);
        t->limit_us = 0;
    }
}

/* --------------------------------------------------------------------- room */

/* Files of another node stay while there is room, in case this one was started with the wrong `dir`. */
static bool may_go(const struct ssd_file *f, bool is_tight) { return f->state == SSD_FILE_CLOSED && (!f->is_foreign || is_tight); }

static bool is_tight(const struct ssd_status *s, uint64_t going_bytes) {
    return (s->is_full && !going_bytes) || (uint64_t)s->used_bytes - going_bytes + TIGHT_FILES * s->file_bytes > (uint64_t)s->limit_bytes;
}

/* True if the ghosts and the index leave too little memory for values. */
static bool is_crowded(const struct tier *t, unsigned sixteenths) {
    uint64_t most = atomic_load(&t->node->room.most);
    return most && spill_index_bytes(&t->node->memory) > most / 16 * sixteenths;
}

bool maintenance_needs_room(struct tier *t) {
    struct ssd_status s = ssd_status(t->ssd);
    return room_evicts(t->node) && (is_tight(&s, 0) || is_crowded(t, 13));
}

/* A revival waits for a record that its merge then releases. So call this after listing the files. */
static bool awaits_dead_record(const struct tier *t) {
    for (uint32_t i = 0; i < t->node->shard_count; i++)
        if (__atomic_load_n(&cache_of(t->node->shards[i])->revivals.read_bytes, __ATOMIC_RELAXED)) return true;
    return false;
}

/* Returns the bytes of the dead files that have to stay for now. */
static uint64_t remove_dead(struct tier *t, int64_t now_us) {
    struct ssd_status s = ssd_status(t->ssd);
    uint64_t staying = 0;
    bool is_tried = now_us < t->remove_us, is_allowed = false;
    for (const struct ssd_file *f = files_of(t); f < files_of(t) + count_files(t); f++) {
        if (f->live_bytes || !may_go(f, is_tight(&s, 0)) || (t->task.kind && t->task.scan.file.number == f->number)) continue;
        if (persistence_checkpoint_needs(t, f->slot) && !is_tight(&s, 0)) continue;
        if (!is_tried) is_allowed = ssd_sync(t->ssd) == STATUS_OK && persistence_allows_removal(t) && !awaits_dead_record(t);
        is_tried = true;
        if (!is_allowed || !ssd_remove(t->ssd, f->slot))
            staying += f->bytes + 1;
        else
            t->freeing_saves[f->slot] = 0;
    }
    if (staying && now_us >= t->remove_us) t->remove_us = now_us + IDLE_MS * MS / 2;
    ssd_list(t->ssd, &t->files);
    return staying;
}

/* The header does not count as dead, since the compacted file needs one too. */
static unsigned dead_percent(const struct ssd_file *f) {
    return f && f->bytes > f->live_bytes + SSD_HEADER_BYTES_MAX
               ? (unsigned)((f->bytes - f->live_bytes - SSD_HEADER_BYTES_MAX) * 100 / f->bytes)
               : 0;
}

struct candidates {
    const struct ssd_file *deadest, *next_to_evict, *oldest_found;
};

static struct candidates find_candidates(const struct tier *t, bool tight) {
    struct candidates c = {0};
    for (const struct ssd_file *f = files_of(t); f < files_of(t) + count_files(t); f++) {
        if (f->state == SSD_FILE_FOUND && !c.oldest_found) c.oldest_found = f;
        if (!f->live_bytes) continue;
        if (may_go(f, tight) && dead_percent(f) >= dead_percent(c.deadest)) c.deadest = f;
        if (!c.next_to_evict || f->turn < c.next_to_evict->turn) c.next_to_evict = f;
    }
    return c;
}

/* A key that was read gets a second chance. So only two fruitless rounds show that the policy finds nothing. */
static bool begin_eviction(struct tier *t, const struct ssd_file *file, int64_t now_us) {
    if (!file || now_us < t->evict_us || !room_evicts(t->node)) return false;
    if (!t->vain_evictions) t->vain_since_us = now_us;
    if (++t->vain_evictions > 2 * count_files(t) + 1) {
        t->evict_us = now_us + EVICT_PAUSE_MS * MS + 9 * (now_us - t->vain_since_us);
        t->vain_evictions = 0;
        return false;
    }
    ssd_end_turn(t->ssd, file->slot);
    task_begin(t, TASK_EVICT, file);
    return true;
}

/* Returns false if there is nothing to do. */
static bool make_room(struct tier *t, uint64_t going_bytes, int64_t now_us) {
    struct ssd_status s = ssd_status(t->ssd);
    bool tight = is_tight(&s, going_bytes < (uint64_t)s.used_bytes ? going_bytes : (uint64_t)s.used_bytes);
    struct candidates c = find_candidates(t, tight);
    unsigned claims = atomic_load(&t->claims), dead = s.is_closed ? 0 : dead_percent(c.deadest);
    if (tight && c.oldest_found && claims == CLAIMS_AWAIT_PEERS) {
        ssd_remove_index(t->ssd);
        ssd_close_file(t->ssd, c.oldest_found->slot);
        return true;
    }
    bool copies = dead >= (tight ? DEAD_IF_TIGHT : DEAD_ALWAYS);
    if (!copies && (tight || is_crowded(t, 14)) && claims == CLAIMS_OVER && begin_eviction(t, c.next_to_evict, now_us)) return true;
    if (!copies && !(tight && dead >= DEAD_IF_FULL)) return false;
    if (going_bytes && (uint64_t)s.used_bytes + c.deadest->bytes > (uint64_t)s.limit_bytes) return false; /* dead files must go first */
    task_begin(t, TASK_COPY, c.deadest);
    return true;
}

/* ----------------------------------------------------------------- stepping */

static void publish_state(struct tier *t, bool may_make_room) {
    struct ssd_status s = ssd_status(t->ssd);
    bool has_failed = s.is_closed || s.failure != STATUS_OK, is_stuck = has_failed || (s.is_full && !may_make_room);
    bool is_filled =
        room_evicts(t->node) && (is_crowded(t, 12) || (uint64_t)s.live_bytes + s.file_bytes * FILL_FILES > (uint64_t)s.limit_bytes);
    if (atomic_exchange(&t->is_stuck, is_stuck) != is_stuck && is_stuck && !has_failed && tier_now_us(t) >= t->warn_us) {
        log_line(LOG_WARNING, "ssd: the files have reached ssd-max-size, and no room can be made in them: delete keys, or raise it");
        t->warn_us = tier_now_us(t) + LIMIT_MS * MS;
    }
    atomic_store(&t->takes_more, atomic_load(&t->claims) == CLAIMS_OVER && !is_filled);
    gossip_is_full(t->node->gossip, is_filled || is_stuck);
}

static void help_readers(struct tier *t, int64_t now_us) {
    if (now_us >= t->retry_us) {
        tier_retry_reads(t);
        t->retry_us = now_us + WAITS_MS * MS;
    }
    if (now_us < t->turn_us) return;
    pthread_mutex_lock(&t->lock);
    memcpy(t->latencies[1], t->latencies[0], sizeof *t->latencies);
    memset(t->latencies[0], 0, sizeof *t->latencies);
    pthread_mutex_unlock(&t->lock);
    t->turn_us = now_us + LATENCIES_MS * MS;
}

/* A task takes a step for each shard, and listing the files would cost more than these steps. Returns what remove_dead does. */
static uint64_t review_files(struct tier *t, int64_t now_us) {
    if (t->task.kind && now_us < t->list_us) return 0;
    t->list_us = now_us + WAITS_MS * MS;
    ssd_list(t->ssd, &t->files);
    return t->task.kind == TASK_RESCUE ? 0 : remove_dead(t, now_us);
}

static int64_t maintain(struct tier *t) {
    int64_t now_us = tier_now_us(t);
    sync_files(t, now_us);
    help_readers(t, now_us);
    persistence_follow_store(t);
    uint64_t going_bytes = review_files(t, now_us);
    if (atomic_load(&t->claims) == CLAIMS_AWAIT_PEERS && gossip_has_writes(t->node->gossip)) atomic_store(&t->claims, CLAIMS_RUN);
    if (!t->task.kind && atomic_load(&t->claims) == CLAIMS_RUN) claims_next(t, files_of(t), count_files(t));
    bool has_work = t->task.kind || make_room(t, going_bytes, now_us);
    bool goes_on = !t->task.kind || task_step(t);
    publish_state(t, has_work || going_bytes);
    if (has_work || (ssd_index(t->ssd)->is_open && atomic_load(&t->claims) == CLAIMS_RUN)) return goes_on ? 0 : WAITS_MS * MS;
    return (going_bytes || node_has_slow(t->node) || atomic_load(&t->claims) != CLAIMS_OVER ? 2 * WAITS_MS : IDLE_MS) * MS;
}

int64_t tier_maintain(struct tier *t) {
    pthread_rwlock_rdlock(&t->persistence_lock);
    int64_t again_us = maintain(t);
    pthread_rwlock_unlock(&t->persistence_lock);
    return again_us;
}
