/* Checks and dumps a node's directory. It reads logs and checkpoints like recovery.c, but reports damage for each file.
 *
 * The contents of damaged bytes are unknown, unless later records tell. A delta says which writes come before it.
 * This node's own writes are logged without gaps, so a gap between them shows a loss. Deltas of peers may have gaps
 * even in an undamaged log: the missing writes came as an image, or were still expected when the node stopped. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/file_posix.h"
#include "core/mem.h"
#include "core/os_posix.h"
#include "lattice/values/format.h"
#include "persist/archive/layout.h"
#include "persist/decided/raft_log_file.h"
#include "persist/disk/journal.h"
#include "persist/disk/keeper_files.h"
#include "persist/inspect/inspect.h"

#define NODE_ID_FILE "node-id" /* os_posix.c */
#define NAME_COLUMN 38
#define SHARDS_SAID 8 /* how many missing shards to name */

enum file_kind { FILE_CHECKPOINT, FILE_LOG, FILE_DAMAGE, FILE_UNFINISHED, FILE_DOUBT };

struct file {
    char name[KEEPER_NAME_BYTES];
    enum file_kind kind;
    uint64_t number, size;
    int64_t changed_ms;
    uint64_t records[RECORD_KINDS]; /* by kind; 0: unknown kinds */
    enum status status;
    struct journal_report report;
    struct tally tally;
    struct buf places; /* the damaged places, as "at OFFSET (N bytes)" */
    char *header;      /* the text of its header, without the newline; NULL: none */
    bool foreign;      /* it belongs to another cluster, or has another number of shards */
};

struct directory {
    unsigned level; /* the highest format level of all headers that were read */
    struct inspect *inspect;
    int fd;
    struct disk_port port;
    struct file *files; /* checkpoints, then logs, each sorted by number */
    size_t count;
    const struct file *newest; /* the newest checkpoint; NULL: none */
    uint64_t covering; /* number of the last checkpoint that has data: resets before it are ignored, as in recovery.c */
    struct state state;
    char *header;     /* the header that all files should have */
    bool *has_image;  /* by shard: there is an image in the newest checkpoint or in a later log */
    uint64_t node_id; /* 0: not known */
    struct loss own_loss;
    /* For the file that is being read. */
    struct file *file;
    uint64_t at;
    bool list_only; /* do not apply its records */
    bool print; /* print its records */
};

/* ---------------------------------------------------- a disk that is only read */

static enum status port_open(void *self, const char *name, int *file) {
    const struct directory *d = self;
    *file = openat(d->fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (*file >= 0) return STATUS_OK;
    return errno == ENOENT ? STATUS_ERR_NOT_FOUND : STATUS_ERR_IO;
}
static void port_close(void *self, int file) {
    (void)self;
    close(file);
}
static enum status port_read(void *self, int file, uint64_t at, size_t len, struct buf *out) {
    (void)self;
    return file_read(file, at, len, out) ? STATUS_OK : STATUS_ERR_IO;
}

/* Only the voter's file is looked for this way. */
static enum status port_list(void *self, void (*found)(void *arg, const char *name, uint64_t size), void *arg) {
    const struct directory *d = self;
    struct stat st;
    if (fstatat(d->fd, RAFT_LOG_FILE, &st, AT_SYMLINK_NOFOLLOW) == 0) found(arg, RAFT_LOG_FILE, (uint64_t)st.st_size);
    return STATUS_OK;
}

/* ----------------------------------------------------------------- listing */

static bool is_ours(const char *name, enum file_kind *kind, uint64_t *number) {
    static const char *const names[] = {[FILE_CHECKPOINT] = KEEPER_CHECKPOINT, [FILE_LOG] = KEEPER_LOG, [FILE_DAMAGE] = KEEPER_DAMAGE};
    for (int k = 0; k < FILE_UNFINISHED; k++) {
        *kind = (enum file_kind)k;
        *number = keeper_file_number(name, names[k]);
        if (*number) return true;
    }
    *kind = strcmp(name, KEEPER_DOUBT) == 0 ? FILE_DOUBT : FILE_UNFINISHED;
    return *kind == FILE_DOUBT || strcmp(name, KEEPER_CHECKPOINT_TMP) == 0 || strcmp(name, KEEPER_LOG_TMP) == 0;
}

static int by_kind_and_number(const void *a, const void *b) {
    const struct file *x = a, *y = b;
    if (x->kind != y->kind) return x->kind > y->kind ? 1 : -1;
    return (x->number > y->number) - (x->number < y->number);
}

static void add_file(struct directory *d, const char *name) {
    struct file f = {0};
    struct stat st;
    if (!is_ours(name, &f.kind, &f.number) || fstatat(d->fd, name, &st, AT_SYMLINK_NOFOLLOW) != 0 || !S_ISREG(st.st_mode)) return;
    memcpy(f.name, name, strlen(name)); /* our names always fit */
    f.size = (uint64_t)st.st_size;
    f.changed_ms = (int64_t)st.st_mtim.tv_sec * 1000 + st.st_mtim.tv_nsec / 1000000;
    d->files = mem_realloc(d->files, (d->count + 1) * sizeof *d->files);
    d->files[d->count++] = f;
}

static bool list_files(struct directory *d) {
    int copy = openat(d->fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *entries = copy >= 0 ? fdopendir(copy) : NULL;
    struct dirent *entry;
    while (entries && (errno = 0, entry = readdir(entries))) add_file(d, entry->d_name);
    bool whole = entries && errno == 0;
    if (!whole) buf_printf(&d->inspect->error, "cannot list %s: %s", d->inspect->where, strerror(errno));
    if (entries) closedir(entries);
    if (!whole) return false;
    if (d->count) qsort(d->files, d->count, sizeof *d->files, by_kind_and_number);
    for (size_t n = 0; n < d->count; n++)
        if (d->files[n].kind == FILE_CHECKPOINT) d->newest = &d->files[n];
    return true;
}

static void read_node_id(struct directory *d) {
    struct buf text = {0};
    int file;
    if (port_open(d, NODE_ID_FILE, &file) != STATUS_OK) return;
    if (port_read(d, file, 0, 64, &text) == STATUS_OK) {
        d->node_id = strtoull(buf_c_string(&text), NULL, 16);
    }
    close(file);
    buf_fini(&text);
}

/* True if the directory is an object store, not that of a node. */
static bool is_store(const struct directory *d) {
    struct stat st;
    return fstatat(d->fd, "segment", &st, 0) == 0 || fstatat(d->fd, "manifest", &st, 0) == 0 || fstatat(d->fd, "claim", &st, 0) == 0;
}

static void explain_nothing_found(struct directory *d) {
    char path[PATH_MAX];
    const char *where = d->inspect->where;
    if (is_store(d) && realpath(where, path))
        buf_printf(&d->inspect->error, "%s is an object store: file://%s", where, path);
    else
        buf_printf(&d->inspect->error, "%s: there is no %s.N and no %s.N in it", where, KEEPER_LOG, KEEPER_CHECKPOINT);
}

/* ----------------------------------------------------------------- headers */

static bool look_at_header(void *arg, uint16_t kind, struct bytes payload) {
    struct file *f = arg;
    struct buf text = {0};
    if (kind != RECORD_HEADER || !payload.len) return true;
    buf_put(&text, payload.data, payload.len - 1);
    f->header = buf_c_string(&text);
    return false;
}

/* "anneal 1, cluster NAME, N shards" */
static uint32_t shards_of(const char *header) {
    const char *comma = strrchr(header, ',');
    return comma ? (uint32_t)strtoul(comma + 1, NULL, 10) : 0;
}

static struct bytes cluster_of(const char *header) {
    const char *name = strstr(header, ", cluster "), *end = strrchr(header, ',');
    if (!name || name == end) return bytes_str("");
    name += strlen(", cluster ");
    return bytes_of(name, (size_t)(end - name));
}

/* The files of one node may have different format levels. */
static const char *after_level(const char *header) { return header + strcspn(header, ","); }

static bool is_journal(const struct file *f) { return f->kind == FILE_CHECKPOINT || f->kind == FILE_LOG; }

static void read_headers(struct directory *d) {
    for (size_t n = 0; n < d->count; n++) {
        struct file *f = &d->files[n];
        struct journal_report report = {0};
        if (is_journal(f)) f->status = journal_read(&d->port, f->name, look_at_header, NULL, f, &report);
        if (f->header && !d->header) d->header = f->header;
        f->foreign = f->header && strcmp(after_level(f->header), after_level(d->header)) != 0;
    }
}

/* Finds out the name of the cluster and its number of shards. False: the files belong to another cluster than --cluster-name. */
static bool choose_shards(struct directory *d) {
    struct inspect *i = d->inspect;
    struct bytes given = i->cluster.len ? buf_bytes(&i->cluster) : bytes_str(CLUSTER_NAME_DEFAULT), name = d->header ? cluster_of(d->header) : given;
    uint32_t shards = d->header ? shards_of(d->header) : i->shards;
    if (shards > LAYOUT_SHARDS_MAX) shards = 0;
    bool other = i->cluster.len && !bytes_equal(name, given);
    if (other) buf_printf(&i->error, "%s: the files are of \"%s\"", i->where, d->header);
    d->state.now_ms = os_clock().now(NULL).wall_ms;
    if (!other && shards) {
        state_init(&d->state, name, shards, replicas_new());
        d->has_image = mem_zero(shards, sizeof *d->has_image);
        if (i->action != INSPECT_LIST && !i->object) state_decided_file(&d->state, i, name, d->port);
    }
    return !other;
}

/* ----------------------------------------------------------------- reading */

static bool is_covered(const struct directory *d, const struct file *f) { return d->newest && f->number < d->newest->number; }

static const char *record_name(uint16_t kind) {
    static const char *const names[] = {"?", "header", "deltas", "image", "reset", "end", "members", "piece", "last piece", "answer"};
    return names[kind < RECORD_KINDS ? kind : 0];
}

static bool is_marker(uint16_t kind, struct bytes payload) { return kind == JOURNAL_MARKER_KIND && payload.len; }

static struct json line_of_place(uint64_t offset, const char *kind, uint64_t bytes) {
    struct json line = json_new();
    json_add_number(line, "offset", offset);
    json_add_text(line, "kind", kind);
    json_add_number(line, "bytes", bytes);
    return line;
}

static void print_record(const struct directory *d, uint16_t kind, struct bytes payload) {
    uint32_t shard;
    const char *name = is_marker(kind, payload) ? "group" : record_name(kind);
    struct json line = line_of_place(d->at, name, payload.len);
    if (kind == RECORD_HEADER) json_add_bytes(line, "text", payload);
    bool image = kind == RECORD_IMAGE || kind == RECORD_PIECE || kind == RECORD_LAST_PIECE;
    if (image && d->state.shards && state_image_shard(&d->state, payload, &shard))
        json_add_number(line, "shard", shard);
    json_print(line);
}

static void take_image(struct directory *d, uint16_t kind, struct bytes payload) {
    uint64_t before = d->file->tally.images;
    uint32_t shard;
    if (kind == RECORD_IMAGE) state_image(&d->state, payload, &d->file->tally);
    else state_piece(&d->state, payload, kind == RECORD_LAST_PIECE, &d->file->tally);
    if (d->file->tally.images > before && !is_covered(d, d->file) && state_image_shard(&d->state, payload, &shard))
        d->has_image[shard] = true;
}

static bool take_record(void *arg, uint16_t kind, struct bytes payload) {
    struct directory *d = arg;
    struct file *f = d->file;
    if (!is_marker(kind, payload)) f->records[kind < RECORD_KINDS ? kind : 0]++;
    if (d->print) print_record(d, kind, payload);
    if (kind == RECORD_HEADER && keeper_header_level(payload) > d->level) d->level = keeper_header_level(payload);
    if (f->kind == FILE_CHECKPOINT && kind != RECORD_HEADER && kind != RECORD_MEMBERS) d->covering = f->number;
    if (!d->state.shards || f->foreign || d->list_only) {
    } else if (kind == RECORD_IMAGE || kind == RECORD_PIECE || kind == RECORD_LAST_PIECE)
        take_image(d, kind, payload);
    else if (kind == RECORD_DELTAS)
        state_deltas(&d->state, payload, &f->tally);
    else if (kind == RECORD_ANSWER)
        state_answer(&d->state, payload, &f->tally);
    else if (kind == RECORD_MEMBERS)
        past_read_appended(d->state.replicas, payload);
    else if (kind == RECORD_RESET && f->number >= d->covering)
        state_reset(&d->state);
    d->at += JOURNAL_HEADER_BYTES + payload.len;
    return true;
}

static void note_damage(void *arg, uint64_t at, uint64_t len) {
    struct directory *d = arg;
    if (d->file->report.damaged <= 5)
        buf_printf(&d->file->places, "%sat %" PRIu64 " (%" PRIu64 " bytes)", d->file->places.len ? ", " : "", at, len);
    if (d->print) json_print(line_of_place(at, "damage", len));
    d->at = at + len;
}

static void read_file(struct directory *d, struct file *f) {
    d->file = f;
    d->at = 0;
    f->status = journal_read(&d->port, f->name, take_record, note_damage, d, &f->report);
    if (f->report.torn_bytes) buf_printf(&f->places, "%s%" PRIu64 " bytes at its end", f->places.len ? ", " : "", f->report.torn_bytes);
    if (f->report.torn_bytes && d->print) json_print(line_of_place(d->at, "torn", f->report.torn_bytes));
}

static void read_files(struct directory *d) {
    for (size_t n = 0; n < d->count; n++)
        if (is_journal(&d->files[n])) read_file(d, &d->files[n]);
}

static bool is_damaged(const struct file *f) {
    if (f->kind == FILE_DOUBT) return true;
    bool unended = f->kind == FILE_CHECKPOINT && !f->records[RECORD_END];
    bool headless = is_journal(f) && f->size && !f->header;
    return is_journal(f) &&
           (f->status != STATUS_OK || f->places.len || f->tally.malformed || f->records[0] || f->foreign || unended || headless);
}

/* -------------------------------------------------------------------- list */

static void describe(const struct file *f, struct json line, struct buf *text) {
    struct json records = json_add_object(line, "records");
    for (uint16_t k = 1; k < RECORD_KINDS; k++) {
        json_add_number(records, record_name(k), f->records[k]);
        bool one = k == RECORD_IMAGE || k == RECORD_RESET || k == RECORD_PIECE || k == RECORD_LAST_PIECE || k == RECORD_ANSWER;
        if (k != RECORD_HEADER && k != RECORD_END && f->records[k])
            buf_printf(text, ", %" PRIu64 " %s%s", f->records[k], record_name(k), one ? "s" : "");
    }
    if (f->header) json_add_text(line, "header", f->header);
    if (f->places.len) json_add_bytes(line, "damaged", buf_bytes(&f->places));
    if (f->places.len) buf_printf(text, ", damaged %.*s", (int)f->places.len, (const char *)f->places.data);
    if (f->status != STATUS_OK) buf_printf(text, ", %s", status_text(f->status));
}

static void list_file(const struct directory *d, const struct file *f) {
    static const char *const names[] = {"checkpoint", "log", "copy of damaged bytes", "unfinished checkpoint", "mark that the disk has failed"};
    struct buf text = {0};
    char time[INSPECT_TIME_BYTES];
    inspect_time(time, f->changed_ms);
    struct json line = json_new_about(names[f->kind]);
    json_add_text(line, "file", f->name);
    json_add_number(line, "bytes", f->size);
    json_add_text(line, "changed", time);
    if (is_journal(f)) describe(f, line, &text);
    inspect_print(d->inspect, "%-*s %10" PRIu64 "  %s, %s%.*s%s\n", NAME_COLUMN, f->name, f->size, time, names[f->kind], (int)text.len,
                text.data ? (char *)text.data : "", is_journal(f) && is_covered(d, f) ? ", covered by a checkpoint" : "");
    if (d->inspect->json) json_print(line);
    else json_free(line);
    buf_fini(&text);
}

static enum inspect_exit list_all(struct directory *d) {
    uint64_t bytes = 0;
    bool damaged = false;
    for (size_t n = 0; n < d->count; n++) {
        list_file(d, &d->files[n]);
        bytes += d->files[n].size;
        damaged = damaged || is_damaged(&d->files[n]);
    }
    inspect_print(d->inspect, "%zu files, %" PRIu64 " bytes, of \"%s\"\n", d->count, bytes, d->header ? d->header : "?");
    if (d->inspect->json) {
        struct json line = json_new_about("total");
        json_add_number(line, "files", d->count);
        json_add_number(line, "bytes", bytes);
        json_add_text(line, "header", d->header);
        json_print(line);
    }
    return damaged ? INSPECT_DAMAGED : INSPECT_WELL;
}

/* ------------------------------------------------------------------ verify */

static void describe_missing_images(const struct directory *d, struct buf *out) {
    uint32_t missing = 0;
    struct buf which = {0};
    for (uint32_t s = 0; s < d->state.shard_count; s++) {
        if (d->has_image[s]) continue;
        if (missing++ < SHARDS_SAID) buf_printf(&which, "%s%u", which.len ? ", " : "", s);
    }
    if (!missing)
        buf_put_str(out, "nothing is lost: later images have all shards");
    else
        buf_printf(out, "the images of %u shards (%.*s%s) are lost, and with them the data of these shards at that time, unless peers have it",
                   missing, (int)which.len, (char *)which.data, missing > SHARDS_SAID ? ", ..." : "");
    buf_fini(&which);
}

static void describe_gaps(const struct directory *d, const struct file *from, struct buf *out) {
    uint64_t gaps = 0;
    for (const struct file *f = from; f < d->files + d->count && f->kind == FILE_LOG; f++) gaps += f->tally.gaps;
    if (!gaps) return;
    buf_printf(out, "; %" PRIu64 " later deltas follow what is missing and are left out", gaps);
    if (d->own_loss.mutations) {
        buf_put_str(out, ": of this node's own ");
        state_cost(&d->own_loss, out);
    }
}

static void describe_cost(const struct directory *d, const struct file *f, struct buf *out) {
    if (f->kind == FILE_DOUBT)
        buf_put_str(out, "the data of the logs may never reach the disk; after the next start, the node refuses writes until it has made a checkpoint");
    else if (f->foreign)
        buf_printf(out, "the node does not start: other files are of \"%s\"", d->header);
    else if (f->kind == FILE_LOG && is_covered(d, f))
        buf_printf(out, "nothing is lost if %s is whole: it covers this one", d->newest->name);
    else if (f->kind == FILE_CHECKPOINT && f != d->newest)
        buf_printf(out, "nothing is lost if %s is whole: it is newer", d->newest->name);
    else if (!d->state.shards)
        buf_put_str(out, "the loss is unknown, because no file has the number of shards; set --shards");
    else if (f->kind == FILE_CHECKPOINT)
        describe_missing_images(d, out);
    else if (f->report.torn_bytes && !f->report.damaged && !f->tally.malformed)
        buf_put_str(
            out, "an unfinished write, which was not acknowledged under appendfsync always; or damage to the last records, which are lost");
    else
        buf_put_str(out, "these records are lost, unless a later image or peers have their data");
    if (f->kind == FILE_LOG && !f->foreign && !is_covered(d, f)) describe_gaps(d, f, out);
}

static void judge(struct directory *d, const struct file *f) {
    struct buf what = {0}, cost = {0};
    if (f->kind == FILE_DOUBT)
        buf_put_str(&what, "a write or sync had failed when the process ended");
    else if (f->foreign)
        buf_printf(&what, "of \"%s\"", f->header);
    else if (f->status != STATUS_OK)
        buf_printf(&what, "cannot be read whole: %s", status_text(f->status));
    else if (f->places.len)
        buf_printf(&what, "damaged: %.*s", (int)f->places.len, (char *)f->places.data);
    else if (f->tally.malformed || f->records[0])
        buf_printf(&what, "%" PRIu64 " records are invalid", f->tally.malformed + f->records[0]);
    else if (!f->header)
        buf_put_str(&what, "its header is missing");
    else
        buf_put_str(&what, "it ends early");
    buf_put_byte(&what, 0);
    describe_cost(d, f, &cost);
    inspect_problem(d->inspect, f->name, (char *)what.data, buf_c_string(&cost));
    buf_fini(&what);
    buf_fini(&cost);
}

static void take_own_loss(void *arg, struct replica_id writer, struct loss loss) {
    struct directory *d = arg;
    if (writer.node != d->node_id) return;
    d->own_loss.mutations += loss.mutations;
    d->own_loss.shards += loss.shards;
}

static void print_summary(struct directory *d, const struct loss *loss) {
    struct inspect *i = d->inspect;
    uint64_t bytes = 0, records = 0, keys = d->state.shards ? state_keys(&d->state, d->state.now_ms) : 0;
    for (size_t n = 0; n < d->count; n++) {
        bytes += d->files[n].report.bytes;
        records += d->files[n].report.records;
    }
    inspect_print(i, "%" PRIu64 " records read, %" PRIu64 " bytes: %" PRIu64 " files damaged\n", records, bytes, i->found);
    if (loss->mutations)
        inspect_print(i,
                    "%" PRIu64 " mutations in %u shards cannot be recovered from here: %" PRIu64
                    " of this node's own; peers can send the others again\n",
                    loss->mutations, loss->shards, d->own_loss.mutations);
    if (d->state.shards) inspect_print(i, "the state is %" PRIu64 " keys in %u shards\n", keys, d->state.shard_count);
    if (!i->json) return;
    struct json line = json_new_about("summary");
    json_add_number(line, "records", records);
    json_add_number(line, "bytes", bytes);
    json_add_number(line, "found", i->found);
    json_add_number_if(line, "keys", d->state.shards, keys);
    json_add_number(line, "lost_mutations", loss->mutations);
    json_add_number(line, "lost_own_mutations", d->own_loss.mutations);
    json_print(line);
}

static enum inspect_exit verify(struct directory *d) {
    struct inspect *i = d->inspect;
    struct loss loss = {0};
    if (i->action != INSPECT_VERIFY && !d->state.shards) {
        buf_printf(&i->error, "%s: no header can be read; set --shards", i->where);
        return INSPECT_UNREADABLE;
    }
    if (d->state.shards) loss = state_losses(&d->state, take_own_loss, d);
    for (size_t n = 0; n < d->count; n++)
        if (is_damaged(&d->files[n])) judge(d, &d->files[n]);
    if (!i->found && d->own_loss.mutations)
        inspect_problem(i, i->where, "mutations of this node's own are missing: a log file has been removed", "");
    state_report_ghosts(&d->state, i);
    if (i->action != INSPECT_VERIFY) return state_print(&d->state, i, d->state.now_ms);
    print_summary(d, &loss);
    return i->found ? INSPECT_DAMAGED : INSPECT_WELL;
}

static enum inspect_exit dump_file(struct directory *d) {
    for (size_t n = 0; n < d->count; n++) {
        struct file *f = &d->files[n];
        if (strcmp(f->name, d->inspect->object) != 0 || !(is_journal(f) || f->kind == FILE_UNFINISHED)) continue;
        d->list_only = d->print = true;
        read_file(d, f);
        return is_damaged(f) ? INSPECT_DAMAGED : INSPECT_WELL;
    }
    buf_printf(&d->inspect->error, "%s: there is no log or checkpoint %s", d->inspect->where, d->inspect->object);
    return INSPECT_UNREADABLE;
}

/* ------------------------------------------------------------------- whole */

static void directory_fini(struct directory *d) {
    struct replicas *replicas = d->state.replicas;
    for (size_t n = 0; n < d->count; n++) {
        buf_fini(&d->files[n].places);
        mem_free(d->files[n].header);
    }
    mem_free(d->files);
    mem_free(d->has_image);
    if (d->state.shards) state_fini(&d->state);
    if (replicas) replicas_free(replicas);
    if (d->fd >= 0) close(d->fd);
}

static enum inspect_exit look(struct directory *d) {
    struct inspect *i = d->inspect;
    if (i->manifest || i->until_ms != INT64_MAX) {
        buf_put_str(&i->error, "--manifest and --until only work with object stores");
        return INSPECT_UNREADABLE;
    }
    if (!list_files(d)) return INSPECT_UNREADABLE;
    if (!d->count) {
        explain_nothing_found(d);
        return INSPECT_UNREADABLE;
    }
    read_node_id(d);
    read_headers(d);
    if (!choose_shards(d)) return INSPECT_UNREADABLE;
    if (i->object) return dump_file(d);
    d->list_only = i->action == INSPECT_LIST;
    read_files(d);
    if (d->level > FORMAT_LEVEL && !d->list_only) {
        buf_printf(&i->error, "%s: the files have format level %u, and this release reads levels %d to %d", i->where, d->level, FORMAT_LEVEL_OLDEST, FORMAT_LEVEL);
        return INSPECT_UNREADABLE;
    }
    return d->list_only ? list_all(d) : verify(d);
}

enum inspect_exit inspect_dir(struct inspect *i) {
    struct directory d = {.inspect = i, .fd = open(i->where, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
    d.port = (struct disk_port){.open = port_open, .close = port_close, .read = port_read, .list = port_list, .self = &d};
    if (d.fd < 0) {
        buf_printf(&i->error, "cannot open %s: %s", i->where, strerror(errno));
        return INSPECT_UNREADABLE;
    }
    enum inspect_exit code = look(&d);
    directory_fini(&d);
    return code;
}
