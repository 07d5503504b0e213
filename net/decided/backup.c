#include "net/decided/backup.h"

#include "core/bytes.h"
#include "core/locks.h"
#include "core/log.h"
#include "core/minmax.h"
#include "net/decided/destination.h"
#include "net/decided/raft/voter.h"
#include "net/options/options.h"
#include "persist/decided/batch.h"

#define LOOK_MS 100
#define PROGRESS_MS 10000
#define OBJECT_BYTES (8U << 20)     /* an object is closed at this size, except the first of a generation */
#define OBJECT_BYTES_MIN (3U << 20) /* the object size for a small maxmemory */
#define OBJECT_WEIGHT (128U << 10)  /* each object counts as at least this size, since a restore reads them one by one */

struct backup {
    struct backup_config config;
    struct raft_backup raft_backup;
    enum { IDLE, RESTORING, STORING, LISTING, DELETING } job;
    _Atomic uint64_t begun;             /* see backup_begin */
    _Atomic uint64_t has_all;           /* this node has nothing left to upload up to this index */
    _Atomic uint64_t stored_leadership; /* the leadership of the last uploaded object */
    atomic_bool stops;

    pthread_mutex_t lock; /* guards the next group of fields */
    uint64_t asking_leadership, answered_leadership;
    struct restored answer;

    struct raft_backup_reading reading;
    struct restored restored;
    struct batch_stream stream;
    uint64_t reading_leadership;
    int64_t progress_us;

    uint64_t leadership, epoch, index; /* the current generation and its last entry; leadership 0: no generation */
    struct raft_backup_generation generation;
    uint32_t number; /* the next object's number */
    uint64_t first_bytes, later_bytes;
    struct buf batches, batch;
    int64_t time_ms; /* the last batch's time */
    int64_t next_us, packed_us;
    uint64_t awaiting_leadership, awaited; /* the next generation waits for a snapshot with this entry; 0: no wait */

    /* A generation whose start takes several objects: first those of `snapshot`, then one with `log`, and finally object 0. */
    struct {
        struct spool *snapshot; /* NULL: no such upload is in progress */
        size_t chunk;
        struct buf log;
        uint32_t count;
    } parts;
};

static int64_t option(const struct backup *b, enum option which) { return config_integer(b->config.host->config, (int)which); }

/* ---------------------------------------------------------------- restoring */

bool backup_restore(struct backup *b, uint64_t leadership, struct restored *out) {
    pthread_mutex_lock(&b->lock);
    bool is_answered = b->answered_leadership == leadership;
    if (is_answered) {
        *out = b->answer;
        b->answer = (struct restored){0};
        b->answered_leadership = 0;
    }
    b->asking_leadership = is_answered ? 0 : leadership;
    pthread_mutex_unlock(&b->lock);
    return is_answered;
}

static bool begin_restoring(struct backup *b) {
    pthread_mutex_lock(&b->lock);
    b->reading_leadership = b->asking_leadership == b->answered_leadership ? 0 : b->asking_leadership;
    pthread_mutex_unlock(&b->lock);
    b->reading = (struct raft_backup_reading){.until_ms = INT64_MAX};
    b->progress_us = node_now(b->config.host->node).mono_us + PROGRESS_MS * MS;
    return b->reading_leadership;
}

static void apply_object(struct backup *b) {
    struct restored *r = &b->restored;
    int64_t now_us = node_now(b->config.host->node).mono_us;
    r->replica.front = b->config.host->node;
    if (!r->bytes) replica_reset(&r->replica);
    r->bytes += b->reading.batches.len;
    struct batch_reader reader = replica_reader(&r->replica);
    r->is_invalid = r->is_invalid || !raft_backup_apply(&b->stream, &reader, buf_bytes(&b->reading.batches));
    buf_fini(&b->reading.batches);
    if (!b->stream.has_time && !r->is_invalid) replica_tidy(&r->replica);
    if (now_us < b->progress_us) return;
    b->progress_us = now_us + PROGRESS_MS * MS;
    log_line(LOG_NOTICE, "voter: restoring the decided keys from the object store, %zu MB so far", r->bytes >> 20);
}

/* A generation can be many times as large as its keys, so each object is applied when it arrives. */
static bool restore_more(struct backup *b) {
    b->reading.allows_loss = config_bool(b->config.host->config, OPTION_RESTORE_ALLOW_LOSS);
    for (;;) {
        bool is_done = raft_backup_read(&b->raft_backup, &b->reading), has_object = b->reading.batches.len;
        if (has_object) apply_object(b);
        if (is_done || !has_object) return is_done;
    }
}

static void end_restoring(struct backup *b) {
    b->restored.is_invalid |= b->stream.has_time;
    batch_stream_end(&b->stream);
    if (!b->reading.number) {
        replica_fini(&b->restored.replica);
        b->restored = (struct restored){0};
    }
    if (b->restored.bytes) log_line(LOG_NOTICE, "voter: %zu bytes of decided keys were read from the object store", b->restored.bytes);
    b->raft_backup.listed_count = 0;
    pthread_mutex_lock(&b->lock);
    replica_fini(&b->answer.replica);
    b->answer = b->restored;
    b->answered_leadership = b->reading_leadership;
    pthread_mutex_unlock(&b->lock);
    b->restored = (struct restored){0};
    buf_fini(&b->reading.batches);
    waker_ring(&b->config.reader);
}

/* ------------------------------------------------------------------ storing */

/* The replies in a batch are of no use after a restore. They are cut out in place, since a batch may have all keys. */
static void pack_batch(struct backup *b, struct buf *batch) {
    struct unpacker u;
    struct bytes text;
    enum batch_part kind;
    int64_t time_ms = batch_open(&u, buf_bytes(batch));
    size_t empty = batch->len -= u.rest.len;
    for (struct bytes part = u.rest; batch_next(&u, &kind, &text); part = u.rest) {
        if (kind == PART_OUTCOME) continue;
        memmove(batch->data + batch->len, part.data, part.len - u.rest.len);
        batch->len += part.len - u.rest.len;
    }
    if (batch->len == empty) return;
    b->time_ms = time_ms;
    pack_number(&b->batches, batch->len);
    buf_put_taken(&b->batches, batch);
}

static bool read_time(struct backup *b, struct spool *snapshot) {
    struct unpacker u;
    bool is_read = spool_read(snapshot, 0, &b->batch);
    b->time_ms = batch_open(&u, buf_bytes(&b->batch));
    buf_fini(&b->batch);
    return is_read;
}

/* Also reserves room for the Raft log that follows, since growing the buffer would copy it. */
static bool pack_snapshot(struct backup *b, struct spool *snapshot) {
    if (spool_bytes(snapshot) > OBJECT_BYTES) mem_purge();
    snapshot_reserve(&b->batches, spool_bytes(snapshot) + 2 * b->config.part_bytes);
    pack_number(&b->batches, spool_bytes(snapshot));
    for (size_t i = 0; i < spool_chunks(snapshot); i++)
        if (!spool_read(snapshot, i, &b->batches)) return false;
    return true;
}

static void end_parts(struct backup *b) {
    spool_drop(b->parts.snapshot);
    buf_fini(&b->parts.log);
    memset(&b->parts, 0, sizeof b->parts);
}

/* Packs the next object of a generation that begins in parts. Gives the generation up if its snapshot cannot be read. */
static void pack_part(struct backup *b) {
    if (b->parts.chunk == spool_chunks(b->parts.snapshot)) {
        buf_pour(&b->parts.log, &b->batches);
    } else if (!raft_backup_pack_part(&b->batches, b->parts.snapshot, &b->parts.chunk, b->config.part_bytes)) {
        b->leadership = 0;
        buf_fini(&b->batches);
        end_parts(b);
        return;
    }
    b->first_bytes += b->batches.len;
    b->number = b->batches.len ? ++b->parts.count : 0;
    if (!b->number) raft_backup_pack_begin(&b->batches, b->parts.count);
}

/* Returns false if the Raft log has dropped some of the entries meanwhile, or if no object can hold them. */
static bool pack_log(struct backup *b, uint64_t upto, size_t most) {
    while (b->index < upto && b->batches.len < most && voter_read(b->config.voter, b->epoch, &b->index, &b->batch))
        pack_batch(b, &b->batch);
    buf_fini(&b->batch);
    struct voter_view view = voter_look(b->config.voter);
    return view.epoch == b->epoch && b->index >= view.before && b->batches.len <= OBJECT_PLAIN_BYTES_MAX;
}

/* A generation must start with everything that earlier ones hold. Packing a long Raft log would double its memory, so this waits for a new
 * snapshot instead. The leader's previous generation continues meanwhile. */
static bool awaits_snapshot(struct backup *b, const struct voter_view *view) {
    if (!b->awaited) b->awaited = view->commit;
    if (view->snapshot >= b->awaited || view->log_bytes <= RAFT_BACKUP_PART_BYTES) return false;
    voter_want_snapshot_with(b->config.voter, b->awaited);
    return true;
}

static void begin_generation(struct backup *b, const struct voter_view *view, uint64_t leadership) {
    uint64_t upto = b->leadership && b->index > b->awaited ? b->index : b->awaited;
    b->leadership = 0;
    struct spool *snapshot = voter_snapshot(b->config.voter, &b->epoch, &b->index);
    bool has_parts = spool_bytes(snapshot) > b->config.part_bytes;
    bool is_read = !spool_bytes(snapshot) || (read_time(b, snapshot) && (has_parts || pack_snapshot(b, snapshot)));
    if (is_read && b->epoch == view->epoch && pack_log(b, upto, SIZE_MAX)) b->leadership = leadership;
    b->generation = (struct raft_backup_generation){view->lineage, b->index, b->time_ms};
    b->first_bytes = has_parts ? 0 : b->batches.len;
    b->awaited = b->later_bytes = b->number = 0;
    if (has_parts && b->leadership) {
        b->parts.snapshot = spool_keep(snapshot);
        buf_pour(&b->batches, &b->parts.log);
        pack_part(b);
    }
    spool_drop(snapshot);
}

static bool is_generation_long(const struct backup *b) {
    uint64_t percent = (uint64_t)option(b, OPTION_REWRITE_PERCENTAGE);
    return percent && b->later_bytes > (uint64_t)option(b, OPTION_REWRITE_MIN_SIZE) && b->later_bytes > b->first_bytes / 100 * percent;
}

static bool is_held_up(const struct backup *b) { return !b->leadership && b->awaited; }

/* No memory limit covers an object's buffer, which takes up to three times its size while it grows. */
static size_t object_bytes(const struct backup *b) {
    uint64_t maxmemory = (uint64_t)option(b, OPTION_MAXMEMORY);
    return maxmemory ? min_u64(max_u64(maxmemory / 64, OBJECT_BYTES_MIN), OBJECT_BYTES) : OBJECT_BYTES;
}

/* A stopping leader continues its generation after the handover, since its successor may be stopping too. */
static bool pack_object(struct backup *b, int64_t now_us) {
    uint64_t begun = atomic_load(&b->begun);
    struct voter_view view = voter_look(b->config.voter);
    bool leads = begun && begun == view.leadership, stops = atomic_load(&b->stops);
    if (leads ? b->leadership != begun : !stops) b->leadership = 0;
    if (!leads || b->awaiting_leadership != begun) b->awaited = 0;
    b->awaiting_leadership = begun;
    if (now_us < b->next_us && !stops && (!leads || b->leadership == begun)) return false;
    if (!is_held_up(b)) b->packed_us = now_us;
    b->next_us = now_us + option(b, OPTION_SEGMENT_INTERVAL_MS) * MS;
    bool is_due = leads && (!b->leadership || (!stops && is_generation_long(b)));
    if (!is_due) b->awaited = 0;
    if (is_due && !awaits_snapshot(b, &view))
        begin_generation(b, &view, begun);
    else if (b->leadership && !pack_log(b, view.commit, object_bytes(b)))
        b->leadership = 0;
    if (!b->leadership) buf_fini(&b->batches);
    if (b->batches.len >= object_bytes(b)) b->next_us = now_us;
    if (!b->batches.len && (b->leadership || !leads)) atomic_store(&b->has_all, view.commit);
    if (b->number && b->batches.len && !b->parts.snapshot)
        b->later_bytes += b->batches.len > OBJECT_WEIGHT ? b->batches.len : OBJECT_WEIGHT;
    voter_keep_log(b->config.voter, b->leadership ? b->index : b->awaited);
    return b->batches.len;
}

static void end_storing(struct backup *b) {
    if (b->parts.snapshot && b->number) {
        pack_part(b);
        b->job = b->batches.len ? STORING : IDLE;
        return;
    }
    b->job = b->number ? IDLE : LISTING;
    b->number += 1 + b->parts.count;
    end_parts(b);
    atomic_store(&b->has_all, b->index);
    atomic_store(&b->stored_leadership, b->leadership);
}

void backup_begin(struct backup *b, uint64_t leadership) {
    if (atomic_exchange(&b->begun, leadership) != leadership) waker_ring(&b->config.waker);
}

bool backup_has(struct backup *b, uint64_t leadership, uint64_t index) {
    return atomic_load(&b->stored_leadership) == leadership && atomic_load(&b->has_all) >= index;
}

bool backup_flush(struct backup *b, uint64_t index) {
    atomic_store(&b->stops, true);
    waker_ring(&b->config.waker);
    return atomic_load(&b->has_all) >= index;
}

/* ----------------------------------------------------------------- stepping */

/* Garbage is at the old end of the history, so the listing ends soon after that. */
static bool list_garbage(struct backup *b, struct now now) {
    uint32_t generations = (uint32_t)option(b, OPTION_OBJECT_STORE_CHECKPOINTS);
    int64_t since_ms = now.wall_ms - option(b, OPTION_OBJECT_STORE_KEEP) * MS;
    if (!raft_backup_list_some(&b->raft_backup, NULL, generations, since_ms, &(bool){false})) return false;
    raft_backup_keep(&b->raft_backup, &b->generation, generations, since_ms);
    return true;
}

/* Old objects are deleted one at a time, so that uploads can pass. Returns false if the job waits for the store, or there is none. */
static bool run_job(struct backup *b, struct now now) {
    struct raft_backup *v = &b->raft_backup;
    switch (b->job) {
    case IDLE:
        b->job = begin_restoring(b) ? RESTORING : pack_object(b, now.mono_us) ? STORING : v->listed_count ? DELETING : IDLE;
        return b->job != IDLE;
    case RESTORING:
        if (!restore_more(b)) return false;
        end_restoring(b);
        break;
    case STORING:
        if (!raft_backup_put(v, &b->generation, b->number, &b->batches)) return false;
        end_storing(b);
        return true;
    case LISTING:
        if (!list_garbage(b, now)) return false;
        break;
    case DELETING:
        if (!raft_backup_delete(v)) return false;
        break;
    }
    b->job = IDLE;
    return true;
}

static void publish_failure(const struct backup *b, struct consensus *c) {
    _Static_assert(sizeof b->raft_backup.why <= sizeof c->backup_error, "the text must fit");
    pthread_mutex_lock(&c->lock);
    memcpy(c->backup_error, b->raft_backup.why, sizeof b->raft_backup.why);
    pthread_mutex_unlock(&c->lock);
    atomic_store(&c->backup_failures, b->raft_backup.failures);
}

int64_t backup_step(struct backup *b) {
    struct host *h = b->config.host;
    struct now now = node_now(h->node);
    if (atomic_load(&h->node->room.most)) mem_share_arena();
    if (atomic_load(&b->stops)) store_hurry(&b->config.store);
    while (run_job(b, now)) continue;
    bool is_current = (b->job == IDLE && !is_held_up(b)) || b->job == RESTORING;
    if (b->raft_backup.failures != atomic_load(&host_consensus(h)->backup_failures)) publish_failure(b, host_consensus(h));
    atomic_store(&host_consensus(h)->restore_lacks_object, b->job == RESTORING && b->reading.lacks_object);
    atomic_store(&host_consensus(h)->backup_behind_ms, is_current ? 0 : 1 + (now.mono_us - b->packed_us) / MS);
    return b->job == IDLE && b->next_us < now.mono_us + LOOK_MS * MS ? b->next_us : now.mono_us + LOOK_MS * MS;
}

void backup_set_keys(struct backup *b, const struct keyring *keys) { keyring_take(&b->raft_backup.keys, keys); }

struct backup *backup_new(const struct backup_config *config) {
    struct backup *b = mem_zero(1, sizeof *b);
    b->config = *config;
    b->raft_backup = (struct raft_backup){.store = config->store, .clock = config->host->node->clock, .keys = config->keys};
    lock_init(&b->lock, LOCK_RAFT_BACKUP);
    return b;
}

void backup_free(struct backup *b) {
    raft_backup_fini(&b->raft_backup);
    end_parts(b);
    batch_stream_end(&b->stream);
    buf_fini(&b->reading.batches);
    replica_fini(&b->restored.replica);
    replica_fini(&b->answer.replica);
    buf_fini(&b->batches);
    pthread_mutex_destroy(&b->lock);
    mem_free(b);
}
