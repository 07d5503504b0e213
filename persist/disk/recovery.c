/* Reads checkpoints and write-ahead logs into the shards when a node starts, and sets damaged bytes aside. */
#include <inttypes.h>
#include <stdlib.h>

#include "core/mem.h"
#include "core/order.h"
#include "lattice/eviction/shed.h"
#include "lattice/values/format.h"
#include "lattice/values/past.h"
#include "persist/disk/keeper_state.h"

struct recovering {
    struct keeper *k;
    struct keeper_recovery *report;
    struct buf *error;
    struct replay_sink sink;
    struct replay_counts counts;
    struct replay_gaps gaps;
    struct replay_batch batch;
    struct buf waiting;                     /* the images of the batch; copied, because a payload is valid only while it is visited */
    struct replay_pieces pieces;            /* the pieces of the current image */
    uint64_t *logs, *checkpoints, *damages; /* numbers of the files; a damage file becomes 0 when this start has written it again */
    size_t log_count, checkpoint_count, damage_count;
    char name[KEEPER_NAME_BYTES];       /* the current file's name */
    uint64_t number;                    /* the current file's number */
    struct journal_report read;         /* the result of reading the current file */
    uint64_t covering;                  /* number of the last checkpoint that has any data */
    bool covered;                       /* the current file is older than that checkpoint */
    struct buf empty;                   /* names of files without data, each followed by a zero byte; deleted once there is a new log */
    bool useful;                        /* the current file has data, not only a header and members */
    bool ended;                         /* the current file has the record that ends a complete checkpoint */
    bool had_failed;                    /* an earlier process left the mark that its logs may not be on the disk */
    uint64_t loaded_bytes, total_bytes; /* of the records that were applied; of all checkpoints and logs */
    enum status status;
};

static void apply_reset(struct keeper *k) {
    past_on_resync(k->config.replicas, shard_self(k->config.shards[0]));
    for (uint32_t s = 0; s < k->config.shard_count; s++) {
        shard_lock(k->config.shards[s]);
        shard_reset(k->config.shards[s], shard_self(k->config.shards[s]));
        shard_unlock(k->config.shards[s]);
    }
}

static bool accept_header(struct recovering *r, struct bytes payload) {
    struct buf own = {0};
    unsigned level = keeper_header_level(payload);
    keeper_put_header(r->k, level ? level : FORMAT_LEVEL, &own);
    if (level > FORMAT_LEVEL) {
        buf_printf(r->error, "%s has format level %u, and this release reads levels %d to %d: start a newer release", r->name, level,
                   FORMAT_LEVEL_OLDEST, FORMAT_LEVEL);
        r->status = STATUS_ERR_VERSION;
    } else if (!bytes_equal(payload, buf_bytes(&own))) {
        buf_printf(r->error, "the files here are of \"%.*s\", this is \"%.*s\"", (int)(payload.len ? payload.len - 1 : 0),
                   (const char *)payload.data, (int)own.len - 1, (const char *)own.data);
        r->status = STATUS_ERR_CLUSTER;
    }
    buf_fini(&own);
    return r->status == STATUS_OK;
}

static void read_waiting(struct recovering *r) {
    if (r->batch.count) replay_batch_read(&r->batch, &r->sink, r->k->config.threads);
    r->waiting.len = 0;
}

/* Collects images, which several threads then read together. Any other record is applied after all images before it. */
static void apply_image(struct recovering *r, struct bytes payload) {
    if (r->waiting.len + payload.len > r->k->config.batch_bytes) read_waiting(r);
    if (r->k->config.threads < 2 || payload.len > r->k->config.batch_bytes) {
        replay_read_image(&r->sink, payload);
        return;
    }
    if (!r->waiting.cap) buf_reserve(&r->waiting, r->k->config.batch_bytes); /* reserved at once, because the batch points into it */
    size_t at = r->waiting.len;
    buf_put_bytes(&r->waiting, payload);
    replay_batch_add(&r->batch, bytes_of(r->waiting.data + at, payload.len));
}

static bool apply_record(void *arg, uint16_t kind, struct bytes payload) {
    struct recovering *r = arg;
    if (r->k->config.loading) r->k->config.loading(r->k->config.arg, r->loaded_bytes, r->total_bytes);
    r->loaded_bytes += JOURNAL_HEADER_BYTES + payload.len;
    if (kind != RECORD_IMAGE) read_waiting(r);
    r->useful = r->useful || (kind != RECORD_HEADER && kind != RECORD_MEMBERS);
    switch (kind) {
    case RECORD_HEADER:
        return accept_header(r, payload);
    case RECORD_IMAGE:
        apply_image(r, payload);
        break;
    case RECORD_PIECE:
    case RECORD_LAST_PIECE:
        replay_read_piece(&r->sink, &r->pieces, payload, kind == RECORD_LAST_PIECE);
        break;
    case RECORD_ANSWER:
        replay_read_answer(&r->sink, payload);
        break;
    case RECORD_DELTAS:
        r->sink.is_causal = r->read.has_hole; /* these records were never synced, so they may be left out */
        replay_read_deltas(&r->sink, payload);
        break;
    case RECORD_RESET: /* a later checkpoint already contains the effect */
        if (!r->covered) apply_reset(r->k);
        if (!r->covered) replay_gaps_fini(&r->gaps);
        break;
    case RECORD_MEMBERS:
        keeper_set_members(r->k, payload);
        if (r->k->config.values && r->k->config.values->members_read)
            r->k->config.values->members_read(r->k->config.values->replay.self, payload);
        past_read_appended(r->k->config.replicas, payload);
        break;
    case RECORD_END: /* with a payload, this record marks a group instead */
        r->ended |= !payload.len;
        break;
    default:
        r->counts.malformed++;
    }
    return true;
}

/* Reads a file up to its first header. */
static bool check_header(void *arg, uint16_t kind, struct bytes payload) {
    struct recovering *r = arg;
    if (kind == RECORD_HEADER) accept_header(r, payload);
    return kind != RECORD_HEADER;
}

/* Copies a part of a file in small steps, so that any length fits into memory. */
static enum status copy_part(struct disk_port *disk, int from, uint64_t at, uint64_t len, int to) {
    struct buf part = {0};
    enum status status = STATUS_OK;
    while (len && status == STATUS_OK) {
        part.len = 0;
        status = disk->read(disk->self, from, at, len < COPY_BYTES ? (size_t)len : COPY_BYTES, &part);
        if (status == STATUS_OK && !part.len) status = STATUS_ERR_IO; /* the file has become shorter */
        if (status == STATUS_OK) status = disk->append(disk->self, to, buf_bytes(&part));
        at += part.len;
        len -= part.len;
    }
    buf_fini(&part);
    return status;
}

/* Copies damaged bytes of the current file to a file of their own. If an earlier start has already done so, its file
 * is overwritten, since the same bytes are still damaged. */
static enum status copy_damage(struct recovering *r, uint64_t at, uint64_t len, const char *name) {
    struct disk_port *disk = &r->k->config.disk;
    int from, to;
    enum status status = disk->open(disk->self, r->name, &from);
    if (status != STATUS_OK) return status;
    status = disk->open(disk->self, name, &to);
    if (status == STATUS_OK) {
        for (size_t i = 0; i < r->damage_count && status == STATUS_OK; i++) {
            if (r->damages[i] != r->number) continue;
            r->damages[i] = 0;
            status = disk->cut(disk->self, to, 0);
        }
        if (status == STATUS_OK) status = copy_part(disk, from, at, len, to);
        if (status == STATUS_OK) status = disk->sync(disk->self, to);
        disk->close(disk->self, to);
    }
    disk->close(disk->self, from);
    return status;
}

static void save_damage(void *arg, uint64_t at, uint64_t len) {
    struct recovering *r = arg;
    char name[KEEPER_NAME_BYTES];
    keeper_file_name(name, KEEPER_DAMAGE, r->number);
    enum status status = copy_damage(r, at, len, name);
    if (status == STATUS_OK)
        keeper_note(r->k, "%" PRIu64 " damaged bytes of %s were left out; they are in %s", len, r->name, name);
    else
        keeper_note(r->k, "%" PRIu64 " damaged bytes of %s were left out, and could not be copied to another file: %s", len, r->name,
                    status_text(status));
}

static void add_number(uint64_t **numbers, size_t *count, uint64_t number) {
    *numbers = mem_realloc(*numbers, (*count + 1) * sizeof **numbers);
    (*numbers)[(*count)++] = number;
}

static void collect_file(void *arg, const char *name, uint64_t size) {
    struct recovering *r = arg;
    uint64_t log = keeper_file_number(name, KEEPER_LOG), checkpoint = keeper_file_number(name, KEEPER_CHECKPOINT),
             damage = keeper_file_number(name, KEEPER_DAMAGE);
    uint64_t greatest = log > checkpoint ? log : checkpoint;
    if (strcmp(name, KEEPER_DOUBT) == 0) r->had_failed = true;
    if (log) add_number(&r->logs, &r->log_count, log);
    if (log) r->k->found_bytes += size;
    if (log) r->k->found_logs++;
    if (log || checkpoint) r->total_bytes += size;
    if (checkpoint) add_number(&r->checkpoints, &r->checkpoint_count, checkpoint);
    if (damage) add_number(&r->damages, &r->damage_count, damage);
    if (checkpoint) r->k->status.checkpoint_bytes = size;
    if (damage > greatest) greatest = damage;
    if (greatest >= r->k->next_number) r->k->next_number = greatest + 1;
}

/* Refuses to start if a file cannot be read. If it counted as damage instead, the next checkpoint would delete it. */
static void refuse_unreadable(struct recovering *r, enum status status) {
    buf_printf(r->error,
               "cannot read %s: %s; make it readable (a copy by dd conv=noerror,sync has what the disk still gives), or move it away to "
               "start without what it holds",
               r->name, status_text(status));
    r->status = status;
}

static void read_file(struct recovering *r, const char *what, uint64_t number, bool (*visit)(void *, uint16_t, struct bytes)) {
    bool all = visit == apply_record, is_checkpoint = strcmp(what, KEEPER_CHECKPOINT) == 0;
    keeper_file_name(r->name, what, number);
    r->number = number;
    r->read = (struct journal_report){0};
    r->useful = r->ended = false;
    r->covered = number < r->covering;
    enum status status = journal_read(&r->k->config.disk, r->name, visit, all ? save_damage : NULL, r, &r->read);
    struct journal_report report = r->read;
    read_waiting(r);
    replay_pieces_fini(&r->pieces); /* drops the pieces of an image whose last piece is missing */
    if (status != STATUS_OK && r->status == STATUS_OK) refuse_unreadable(r, status);
    /* A whole checkpoint may end with deltas that follow a pull whose image came too late. They are merely newer than it is. */
    if (is_checkpoint && r->ended && !report.damaged) replay_gaps_fini(&r->gaps);
    if (!all || r->status != STATUS_OK) return;
    bool cut = is_checkpoint && !r->ended;
    if (cut) keeper_note(r->k, "%s ends too early: the missing part is lost unless peers have it", r->name);
    if (r->useful && is_checkpoint) r->covering = number;
    ++*(is_checkpoint ? &r->report->checkpoints : &r->report->logs);
    r->report->damaged += report.damaged + cut;
    r->report->damaged_bytes += report.damaged_bytes;
    *(cut ? &r->report->damaged_bytes : &r->report->torn_bytes) += report.torn_bytes;
    /* Files without data are deleted, so that many starts do not leave many files. */
    if (!r->useful && !report.damaged && !report.torn_bytes) buf_put(&r->empty, r->name, strlen(r->name) + 1);
}

static void read_files(struct recovering *r, const char *what, const uint64_t *numbers, size_t count,
                       bool (*visit)(void *, uint16_t, struct bytes)) {
    for (size_t i = 0; i < count && r->status == STATUS_OK; i++) read_file(r, what, numbers[i], visit);
}

static bool apply_again(void *arg, uint16_t kind, struct bytes payload) { return apply_record(arg, kind, payload); }

/* Replays again if a small node dropped a string that a later patch changes, since the rest of that shard was then skipped. */
static void read_again_for_bases(struct recovering *r) {
    bool lacks = false;
    for (uint32_t s = 0; s < r->k->config.shard_count; s++) {
        shard_lock(r->k->config.shards[s]);
        lacks |= shard_lacks_base(r->k->config.shards[s]);
        shard_unlock(r->k->config.shards[s]);
    }
    if (!lacks) return;
    r->counts = (struct replay_counts){0};
    r->loaded_bytes = 0;
    replay_gaps_fini(&r->gaps);
    read_files(r, KEEPER_CHECKPOINT, r->checkpoints, r->checkpoint_count, apply_again);
    read_files(r, KEEPER_LOG, r->logs, r->log_count, apply_again);
}

/* Reads all checkpoints, then all logs, each in the order of their numbers. Before anything is applied, all headers
 * are checked, to refuse files of another cluster. */
static void read_directory(struct recovering *r) {
    if (r->checkpoint_count) qsort(r->checkpoints, r->checkpoint_count, sizeof *r->checkpoints, order_u64);
    if (r->log_count) qsort(r->logs, r->log_count, sizeof *r->logs, order_u64);
    read_files(r, KEEPER_CHECKPOINT, r->checkpoints, r->checkpoint_count, check_header);
    read_files(r, KEEPER_LOG, r->logs, r->log_count, check_header);
    read_files(r, KEEPER_CHECKPOINT, r->checkpoints, r->checkpoint_count, apply_record);
    read_files(r, KEEPER_LOG, r->logs, r->log_count, apply_record);
    read_again_for_bases(r);
}

/* Syncs the logs of earlier processes. From here on the node relies on them, but a killed process may have written
 * parts of them without a sync. */
static enum status sync_logs(struct recovering *r) {
    struct disk_port *disk = &r->k->config.disk;
    enum status status = STATUS_OK;
    for (size_t i = 0; i < r->log_count && status == STATUS_OK; i++) {
        char name[KEEPER_NAME_BYTES];
        int file;
        keeper_file_name(name, KEEPER_LOG, r->logs[i]);
        status = disk->open(disk->self, name, &file);
        if (status != STATUS_OK) break;
        status = disk->sync(disk->self, file);
        disk->close(disk->self, file);
    }
    if (status != STATUS_OK) {
        wal_mark_unsafe(r->k);
        buf_printf(r->error, "cannot sync a log: %s", status_text(status));
    }
    return status;
}

/* A full disk does not stop the start, so that the node can serve reads. */
static void begin_log(struct recovering *r) {
    struct keeper *k = r->k;
    wal_hold_feeds(k);
    enum status status = wal_start(k, false);
    if (status == STATUS_OK) {
        keeper_remove_files(k, &r->empty);
    } else if (status == STATUS_ERR_FULL) {
        wal_set_failure(k, status);
        if (k->config.disk.remove(k->config.disk.self, KEEPER_CHECKPOINT_TMP) != STATUS_OK) {
        } /* an unfinished checkpoint may be what fills the disk */
    } else {
        buf_printf(r->error, "cannot begin a log: %s", status_text(status));
        r->status = status;
    }
    if (!r->had_failed) return;
    keeper_note(k, "the last process could not write its write-ahead log: writes are refused until a new checkpoint is written");
    k->healing_log = k->log_number;
    k->is_lost = true;
    k->failure = STATUS_ERR_IO;
}

enum status keeper_recover(struct keeper *k, int64_t now_ms, struct keeper_recovery *out, struct buf *error) {
    struct disk_port *disk = &k->config.disk;
    struct recovering r = {.k = k, .report = out, .error = error};
    r.sink = (struct replay_sink){.to = k->shards, .now_ms = now_ms, .counts = &r.counts, .gaps = &r.gaps};
    *out = (struct keeper_recovery){0};
    r.status = disk->list(disk->self, collect_file, &r);
    if (r.status != STATUS_OK) buf_put_str(error, "cannot list the directory");
    read_directory(&r);
    if (r.status == STATUS_OK) r.status = sync_logs(&r);
    buf_fini(&r.waiting);
    mem_free(r.logs);
    mem_free(r.checkpoints);
    mem_free(r.damages);
    out->images = r.counts.images;
    out->messages = r.counts.messages;
    out->gaps = r.counts.gaps;
    out->gaps_left = replay_gaps_left(&r.gaps, &k->shards);
    replay_gaps_fini(&r.gaps);
    out->malformed = r.counts.malformed;
    k->status.recovery = *out;
    if (r.status == STATUS_OK && k->config.logs) begin_log(&r);
    buf_fini(&r.empty);
    return r.status;
}
