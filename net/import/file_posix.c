/* Loads the dump.rdb that a node finds when it starts. Its keys become new writes of this node. So a second load would double lists,
 * replace newer values, and bring deleted keys back. Three rules prevent that:
 *
 * 1. The file is loaded only if no member is known to have written anything, and all members are heard.
 * 2. Members that start together take turns by their ids. The first one's writes make the others pass their files over.
 * 3. A note beside the file, dump.rdb.seen, says that it was loaded or passed over. A node that starts again without data, and before it
 *    hears its peers, knows by that.
 *
 * The whole file is checked before the first write, since writes reach the peers and cannot be taken back. */
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/file_posix.h"
#include "core/log.h"
#include "net/import/importer_posix.h"
#include "net/options.h"

#define READ_BYTES (256u << 10)
#define CHECKSUM_BYTES 8u
#define TURN_TO_LOAD_US INT64_C(2000000)
#define HEARING_US INT64_C(10000000) /* so long a node waits until it hears all members */
#define PROGRESS_US INT64_C(5000000)
#define MEMBERS_MAX 256u

struct load {
    struct importer *importer;
    struct buf path, note_path; /* each ends with a 0 */
    int fd;
    uint64_t size, checksum;
    bool (*meanwhile)(void *arg);
    void *arg;
    bool is_stopped;
};

static const char *path_of(const struct load *l) { return (const char *)l->path.data; }

/* ------------------------------------------------------- in the import's thread */

static bool fail(struct load *l, const char *why) {
    apply_error(&l->importer->applier, "%s", why);
    return false;
}

static bool read_more(struct load *l, uint64_t *at, uint64_t len, struct buf *out) {
    if (atomic_load(&l->importer->stops)) return fail(l, "the node was stopped");
    if (*at == l->size) return fail(l, "it is cut off: it ends in the middle of its data");
    if (len > l->size - *at) len = l->size - *at;
    *at += len;
    return file_read(l->fd, *at - len, (size_t)len, out) || fail(l, "it cannot be read");
}

/* Passes the file to `take`. What that leaves is passed again with as many bytes more, so a large key takes linear time. */
static bool read_all(struct load *l, enum applied (*take)(struct load *l, struct bytes *bytes)) {
    struct buf in = {0};
    enum applied applied = APPLIED_PART;
    for (uint64_t at = 0; applied == APPLIED_PART && read_more(l, &at, in.len + READ_BYTES, &in);) {
        struct bytes rest = buf_bytes(&in);
        applied = take(l, &rest);
        buf_drop_front(&in, in.len - rest.len);
    }
    buf_fini(&in);
    return applied == APPLIED_ALL;
}

static enum applied only_read(struct load *l, struct bytes *bytes) {
    struct rdb_reader *r = &l->importer->applier.reader;
    for (;;) {
        enum rdb_found found = rdb_reader_next(r, bytes);
        if (found == RDB_FOUND_DAMAGE) fail(l, r->error);
        if (found == RDB_FOUND_DAMAGE) return APPLIED_REFUSED;
        if (found == RDB_FOUND_END) return APPLIED_ALL;
        if (found == RDB_FOUND_PART) return APPLIED_PART;
    }
}

static bool has_right_checksum(struct load *l) {
    struct buf in = {0};
    uint64_t crc = 0, at = 0, end = l->size - CHECKSUM_BYTES;
    for (; at < end && read_more(l, &at, end - at < READ_BYTES ? end - at : READ_BYTES, &in); in.len = 0)
        crc = rdb_crc64(crc, buf_bytes(&in));
    buf_fini(&in);
    return crc == l->checksum;
}

/* The checksum is quicker. Reading says what is wrong, and also checks a file that has none. */
static bool check(struct importer *i, void *load) {
    struct load *l = load;
    importer_show(i, "loading", false);
    return (l->checksum && has_right_checksum(l)) || read_all(l, only_read);
}

static enum applied apply(struct load *l, struct bytes *bytes) {
    enum applied applied = apply_snapshot(&l->importer->applier, bytes);
    importer_show(l->importer, "loading", false);
    return applied;
}

static bool fill(struct importer *i, void *load) {
    struct load *l = load;
    i->applier.status.import_total_bytes = (int64_t)l->size;
    return read_all(l, apply);
}

/* ----------------------------------------------------------------------- notes */

enum seen { SEEN_NOT, SEEN_BEGUN, SEEN_DONE };

static struct bytes note_text(const struct load *l, enum seen seen, char text[96]) {
    snprintf(text, 96, "%s: %llu bytes, checksum %016llx\n", seen == SEEN_BEGUN ? "loading" : "seen", (unsigned long long)l->size,
             (unsigned long long)l->checksum);
    return bytes_str(text);
}

/* A note about another file does not count. */
static enum seen read_note(const struct load *l) {
    char found[96], text[96];
    int fd = open((const char *)l->note_path.data, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return SEEN_NOT;
    ssize_t len = read(fd, found, sizeof found);
    close(fd);
    for (enum seen seen = SEEN_BEGUN; len > 0 && seen <= SEEN_DONE; seen++)
        if (bytes_equal(bytes_of(found, (size_t)len), note_text(l, seen, text))) return seen;
    return SEEN_NOT;
}

static void write_note(const struct load *l, enum seen seen) {
    char text[96];
    int fd = open((const char *)l->note_path.data, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0 || !file_write(fd, note_text(l, seen, text)) || fsync(fd))
        log_line(LOG_WARNING, "%s.seen cannot be written (%s): remove %s, or a later start may load it", path_of(l), strerror(errno),
                 path_of(l));
    if (fd >= 0) close(fd);
}

/* ---------------------------------------------------------- in the main thread */

static bool goes_on(struct load *l) {
    if (!l->is_stopped && !l->meanwhile(l->arg)) l->is_stopped = true;
    return !l->is_stopped;
}

/* Returns true if the work is done. *status is what it has left. */
static bool await_work(struct load *l, bool (*work)(struct importer *i, void *arg), struct import_status *status) {
    const char *error = importer_start(l->importer, path_of(l), work, l);
    if (error) snprintf(status->import_last_error, METRIC_TEXT_BYTES, "%s", error);
    if (error) return false;
    for (int64_t due_us = os_mono_us() + PROGRESS_US; importer_status(l->importer, status), status->import_running;) {
        if (!goes_on(l)) importer_stop(l->importer);
        if (os_mono_us() < due_us) continue;
        due_us += PROGRESS_US;
        log_line(LOG_NOTICE, "loading %s: %lld %%, %lld keys", path_of(l),
                 (long long)(100 * (uint64_t)status->import_loaded_bytes / (l->size + 1)), (long long)status->import_keys);
    }
    return strcmp(status->import_state, "ended") == 0;
}

struct others {
    int64_t count, before; /* before: their turn comes before this node's */
    bool some_unheard, have_written;
};

static struct others look_at_others(const struct load *l) {
    struct member_info *members = mem_alloc(MEMBERS_MAX * sizeof *members);
    size_t count = gossip_members(l->importer->host->node->gossip, members, MEMBERS_MAX);
    struct others others = {0};
    for (size_t i = 1; i < count && i < MEMBERS_MAX; i++) {
        const struct member_info *m = &members[i];
        if (m->status == MEMBER_LEFT || m->status == MEMBER_GONE || m->id.node == members->id.node) continue;
        others.count++;
        others.before += m->id.node < members->id.node;
        others.some_unheard |= m->status != MEMBER_UP || m->digest_age_ms < 0;
        others.have_written |= m->missing > 0;
    }
    mem_free(members);
    return others;
}

static bool has_data(const struct load *l) { return node_write_count(l->importer->host->node) || look_at_others(l).have_written; }

static void await_turn(struct load *l) {
    for (int64_t began_us = os_mono_us(); !has_data(l) && goes_on(l);) {
        struct others others = look_at_others(l);
        if (os_mono_us() - began_us >= others.before * TURN_TO_LOAD_US + (others.some_unheard ? HEARING_US : 0)) return;
    }
}

static bool pass_over(const struct load *l, const char *why) {
    log_line(LOG_WARNING, "%s is not loaded: %s", path_of(l), why);
    return true;
}

/* After a load that was cut off, a node alone has served no client, so it can load the file again. */
static bool passes_over(struct load *l, enum seen seen) {
    if (options_voter_only(l->importer->host->config))
        return pass_over(l, "a node with voter only cannot tell whether the cluster has data. Give the file to another node");
    if (seen == SEEN_BEGUN && !look_at_others(l).count) return false;
    if (seen == SEEN_BEGUN && has_data(l))
        return pass_over(
            l, "an earlier load of it was cut off, so the cluster has ONLY A PART of its keys. Start all nodes with empty directories");
    if (has_data(l)) {
        if (seen != SEEN_DONE) write_note(l, SEEN_DONE);
        return pass_over(l, "this node or its cluster has data already. ANNEAL IMPORT adds the keys of a running Redis");
    }
    return seen == SEEN_DONE &&
           pass_over(l, "an earlier start has seen it, and other nodes may have newer data. To load it again, remove the "
                        "file beside it whose name ends with .seen");
}

static bool load(struct load *l, struct import_status *status) {
    enum seen seen = read_note(l);
    if (passes_over(l, seen)) return true;
    log_line(LOG_NOTICE, "checking %s, which has %llu bytes", path_of(l), (unsigned long long)l->size);
    if (!await_work(l, check, status)) return false;
    await_turn(l);
    if (l->is_stopped || passes_over(l, seen)) return true;
    if (look_at_others(l).some_unheard) return pass_over(l, "a member of the cluster is not heard, and may have data");
    int64_t began_us = os_mono_us();
    write_note(l, SEEN_BEGUN);
    if (!await_work(l, fill, status)) return false;
    write_note(l, SEEN_DONE);
    log_line(status->import_skipped ? LOG_WARNING : LOG_NOTICE, "%s is loaded: %lld keys in %lld ms%s%s", path_of(l),
             (long long)status->import_keys, (long long)(os_mono_us() - began_us) / 1000, status->import_skipped ? "; left out: " : "",
             status->import_skipped_names);
    return true;
}

static bool measure(struct load *l) {
    struct stat file;
    if (l->fd < 0 || fstat(l->fd, &file)) return false;
    l->size = (uint64_t)file.st_size;
    if (l->size >= CHECKSUM_BYTES && pread(l->fd, &l->checksum, CHECKSUM_BYTES, file.st_size - CHECKSUM_BYTES) < 0) return false;
    l->checksum = le64toh(l->checksum);
    return true;
}

bool importer_load_file(struct importer *i, bool (*meanwhile)(void *arg), void *arg, struct buf *error) {
    struct load l = {.importer = i, .meanwhile = meanwhile, .arg = arg};
    struct import_status status = {0};
    config_string(i->host->config, OPTION_DIR, &l.path);
    buf_put_byte(&l.path, '/');
    size_t name_at = l.path.len;
    config_string(i->host->config, OPTION_DBFILENAME, &l.path);
    bool is_named = l.path.len > name_at, good = true;
    buf_put_byte(&l.path, 0);
    buf_printf(&l.note_path, "%s.seen", path_of(&l));
    buf_put_byte(&l.note_path, 0);
    l.fd = is_named ? open(path_of(&l), O_RDONLY | O_CLOEXEC | O_NONBLOCK) : -1;
    if (measure(&l)) {
        good = load(&l, &status) || l.is_stopped;
    } else if (is_named && errno != ENOENT) {
        snprintf(status.import_last_error, METRIC_TEXT_BYTES, "%s", strerror(errno));
        good = has_data(&l) && pass_over(&l, status.import_last_error);
    }
    if (!good) buf_printf(error, "cannot load %s: %s", path_of(&l), status.import_last_error);
    if (l.fd >= 0) close(l.fd);
    buf_fini(&l.path);
    buf_fini(&l.note_path);
    return good;
}
