#include "net/tools/import/files/read_posix.h"

#include <assert.h>
#include <errno.h>

#include "core/file_posix.h"
#include "core/log.h"
#include "core/minmax.h"
#include "net/tools/import/files/aof.h"
#include "net/tools/import/files/rewrite.h"
#include "net/options/options.h"

#define READ_BYTES (256u << 10)
#define REPAIR "Restore it, or let redis-check-aof --fix cut a copy there"

struct reading {
    struct importer *importer;
    struct redis_files *files;
    struct redis_file *file; /* the file being read */
    uint64_t end;            /* the offset at which reading stops */
    uint64_t earlier_bytes;  /* total size of the earlier files */
    int64_t shown_bytes;     /* the progress, which does not fall when a pass begins again */
    uint64_t crc;
    struct rdb_reader snapshot;
    struct aof_command command;
    struct rewrite *rewrite; /* NULL: the first file is a snapshot, and no command follows */
    bool in_transaction, is_full;
};

struct reading *reading_new(struct importer *importer, struct redis_files *files) {
    struct reading *r = mem_alloc(sizeof *r);
    *r = (struct reading){.importer = importer, .files = files};
    return r;
}

void reading_free(struct reading *r) {
    if (r->rewrite) rewrite_free(r->rewrite);
    aof_command_fini(&r->command);
    mem_free(r);
}

static enum applied fail(struct reading *r, const char *why) {
    if (strcmp(r->file->path, r->files->path) == 0)
        apply_error(&r->importer->applier, "%s", why);
    else
        apply_error(&r->importer->applier, "%s: %s", strrchr(r->file->path, '/') + 1, why);
    return APPLIED_REFUSED;
}

static enum applied fail_at(struct reading *r, const char *what, uint64_t at, const char *advice) {
    struct buf why = {0};
    buf_printf(&why, "it is %s at byte %llu. %s", what, (unsigned long long)at, advice);
    fail(r, buf_c_string(&why));
    buf_fini(&why);
    return APPLIED_REFUSED;
}

static enum applied read_more(struct reading *r, uint64_t len, struct buf *in) {
    size_t before = in->len;
    if (atomic_load(&r->importer->stops)) return fail(r, "the node was stopped");
    if (!file_read(r->file->fd, r->end, (size_t)len, in)) return fail(r, strerror(errno));
    r->end += len;
    return in->len - before == len ? APPLIED_PART : fail(r, "it has shrunk while it was read");
}

/* Passes a range of the file to `take`, while that returns APPLIED_PART. Unconsumed bytes are passed again with as many new ones, so a
 * large key takes linear time. */
static enum applied read_range(struct reading *r, uint64_t from, uint64_t to,
                               enum applied (*take)(struct reading *r, struct bytes *bytes)) {
    struct buf in = {0};
    enum applied applied = APPLIED_PART;
    for (r->end = from; applied == APPLIED_PART && r->end < to;) {
        applied = read_more(r, min_u64(in.len + READ_BYTES, to - r->end), &in);
        struct bytes rest = buf_bytes(&in);
        if (applied == APPLIED_PART) applied = take(r, &rest);
        buf_drop_front(&in, in.len - rest.len);
    }
    buf_fini(&in);
    return applied;
}

static bool read_snapshot(struct reading *r, enum applied (*take)(struct reading *r, struct bytes *bytes)) {
    enum applied applied = read_range(r, 0, r->file->size, take);
    if (applied == APPLIED_PART) fail(r, "it is cut off: it ends in the middle of its data");
    return applied == APPLIED_ALL;
}

static void show_progress(struct reading *r, double share) {
    struct import_status *status = &r->importer->applier.status;
    status->import_total_bytes = (int64_t)r->files->size;
    status->import_loaded_bytes = r->shown_bytes = max_i64(r->shown_bytes, (int64_t)(share * (double)r->files->size));
    importer_show(r->importer, "loading", 0);
    struct host *h = r->importer->host;
    load_progress_set(&h->load_progress, "the files of Redis", (uint64_t)r->shown_bytes, r->files->size, node_now(h->node).mono_us);
}

static double share_read(const struct reading *r) { return (double)(r->earlier_bytes + r->end) / (double)r->files->size; }

/* -------------------------------------------------------------------- checking */

static enum applied add_to_checksum(struct reading *r, struct bytes *bytes) {
    r->crc = rdb_crc64(r->crc, *bytes);
    bytes->len = 0;
    return APPLIED_PART;
}

static enum applied check_records(struct reading *r, struct bytes *bytes) {
    for (;;) {
        enum rdb_found found = rdb_reader_next(&r->snapshot, bytes);
        if (found == RDB_FOUND_DAMAGE) return fail(r, r->snapshot.error);
        if (found == RDB_FOUND_END) return APPLIED_ALL;
        if (found == RDB_FOUND_PART) return APPLIED_PART;
    }
}

/* Verifying the checksum is faster than parsing. Parsing explains an error, checks a file without a checksum, and finds the end of a
 * preamble. */
static bool check_snapshot(struct reading *r) {
    struct redis_file *f = r->file;
    r->crc = 0;
    f->commands_at = f->size;
    if (f->checksum && read_range(r, 0, f->size - REDIS_CHECKSUM_BYTES, add_to_checksum) == APPLIED_PART && r->crc == f->checksum)
        return true;
    r->snapshot = (struct rdb_reader){0};
    bool good = read_snapshot(r, check_records);
    f->commands_at = r->snapshot.offset;
    rdb_reader_fini(&r->snapshot);
    return good;
}

static void need_rewrite(struct reading *r) {
    if (!r->rewrite) r->rewrite = rewrite_new(r->importer->host);
}

static enum applied check_commands(struct reading *r, struct bytes *bytes) {
    for (enum aof_found found; (found = aof_read_command(bytes, &r->command)) != AOF_FOUND_PART;) {
        if (found == AOF_FOUND_DAMAGE) return fail_at(r, "damaged", r->end - bytes->len, REPAIR);
        if (found == AOF_FOUND_COMMAND) {
            need_rewrite(r);
            r->in_transaction = rewrite_survey(r->rewrite, r->command.argv, r->command.argc);
        }
        if (!r->in_transaction) r->file->commands_end = r->end - bytes->len;
    }
    return APPLIED_PART;
}

static enum applied check_tail(struct reading *r) {
    const struct redis_file *f = r->file;
    if (f->commands_end == f->size) return APPLIED_ALL;
    if (f != &r->files->at[r->files->count - 1])
        return fail_at(r, "cut off", f->commands_end, "Only the last file may be; restore this one");
    if (!config_bool(r->importer->host->config, OPTION_AOF_LOAD_TRUNCATED))
        return fail_at(r, "cut off", f->commands_end, "aof-load-truncated yes loads it up to there");
    log_line(LOG_WARNING, "%s ends in the middle of a %s: its last %llu bytes are left out (aof-load-truncated)", f->path,
             r->in_transaction ? "transaction" : "command", (unsigned long long)(f->size - f->commands_end));
    return APPLIED_ALL;
}

static enum applied find_signature(struct reading *r, struct bytes *bytes) {
    return (void)r, aof_begins_with_snapshot(*bytes) ? APPLIED_ALL : APPLIED_PART;
}

static bool check_aof_file(struct reading *r) {
    struct redis_file *f = r->file;
    bool has_snapshot = read_range(r, 0, min_u64(f->size, AOF_SIGNATURE_BYTES), find_signature) == APPLIED_ALL;
    if (has_snapshot && !check_snapshot(r)) return false;
    if (has_snapshot != (f == r->files->at)) need_rewrite(r);
    f->commands_end = f->commands_at;
    return read_range(r, f->commands_at, f->size, check_commands) == APPLIED_PART && check_tail(r) == APPLIED_ALL;
}

static bool each_file(struct reading *r, bool (*visit)(struct reading *r)) {
    r->earlier_bytes = 0;
    for (size_t i = 0; i < r->files->count; i++) {
        r->file = &r->files->at[i];
        if (!visit(r)) return false;
        r->earlier_bytes += r->file->size;
    }
    return true;
}

/* ------------------------------------------------------------------- replaying */

static enum applied end_chunk(struct reading *r, enum applied applied) {
    bool is_full = rewrite_is_full(r->rewrite);
    if (applied == APPLIED_REFUSED) return fail(r, rewrite_applier(r->rewrite)->status.import_last_error);
    show_progress(r, rewrite_progress(r->rewrite, share_read(r)));
    r->is_full = is_full;
    return is_full ? APPLIED_REFUSED : applied;
}

static enum applied replay_records(struct reading *r, struct bytes *bytes) { return end_chunk(r, rewrite_snapshot(r->rewrite, bytes)); }

static enum applied replay_commands(struct reading *r, struct bytes *bytes) {
    for (enum aof_found found; (found = aof_read_command(bytes, &r->command)) != AOF_FOUND_PART;) {
        if (found == AOF_FOUND_DAMAGE) return end_chunk(r, APPLIED_PART), fail(r, "it has changed while it was read");
        if (found == AOF_FOUND_COMMAND && rewrite_command(r->rewrite, r->command.argv, r->command.argc) == APPLIED_REFUSED)
            return end_chunk(r, APPLIED_REFUSED);
    }
    return end_chunk(r, APPLIED_PART);
}

static bool replay_file(struct reading *r) {
    rewrite_begin_file(r->rewrite);
    if (r->file->commands_at && !read_snapshot(r, replay_records)) return false;
    return read_range(r, r->file->commands_at, r->file->commands_end, replay_commands) == APPLIED_PART;
}

static bool replay_pass(struct reading *r) {
    while (rewrite_begin_pass(r->rewrite)) {
        r->is_full = false;
        if (each_file(r, replay_file)) return true;
        if (!r->is_full) return false;
    }
    apply_error(&r->importer->applier, "its commands need more than maxmemory at once. Raise that, or let Redis run BGREWRITEAOF first");
    return false;
}

bool reading_prepare(struct reading *r) {
    show_progress(r, 0);
    return each_file(r, r->files->is_aof ? check_aof_file : check_snapshot) && (!r->rewrite || replay_pass(r));
}

/* --------------------------------------------------------------------- filling */

static enum applied fill_records(struct reading *r, struct bytes *bytes) {
    enum applied applied = apply_snapshot(&r->importer->applier, bytes);
    show_progress(r, r->rewrite ? rewrite_progress(r->rewrite, 1) : share_read(r));
    return applied;
}

static bool fill_from_pass(struct reading *r) {
    struct applier *a = &r->importer->applier;
    const struct applier *replayed = rewrite_applier(r->rewrite);
    struct buf records = {0};
    bool good = true;
    tally_merge(&a->skipped, &replayed->skipped);
    tally_merge(&a->failed, &replayed->failed);
    a->status.import_commands += replayed->status.import_commands;
    for (bool more = true; more && good;) {
        more = rewrite_take(r->rewrite, &records);
        struct bytes rest = buf_bytes(&records);
        good = !atomic_load(&r->importer->stops) && (!rest.len || fill_records(r, &rest) != APPLIED_REFUSED);
        assert(!good || !rest.len);
        records.len = 0;
    }
    buf_fini(&records);
    return good;
}

bool reading_fill(struct reading *r) {
    r->file = r->files->at;
    r->earlier_bytes = 0;
    if (!r->rewrite) return read_snapshot(r, fill_records);
    while (fill_from_pass(r)) {
        if (rewrite_is_done(r->rewrite)) return true;
        if (!replay_pass(r)) break;
    }
    return false;
}
