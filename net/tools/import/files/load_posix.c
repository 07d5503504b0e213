/* Loads the dump or the AOF that a node finds when it starts. Its keys become new writes of this node. So a second load would double lists,
 * replace newer values, and bring deleted keys back. Three rules prevent that:
 *
 * 1. The files are loaded only if no member is known to have written anything, and all members are reachable.
 * 2. Members that start together take turns by their ids. The first one's writes make the others pass their files over.
 * 3. A marker, such as dump.rdb.seen, says that the files were loaded or passed over. A node that starts again without data, and before it
 *    reaches its peers, relies on it. The marker of the dump also holds for the AOF, and the other way round.
 *
 * The peers wait meanwhile (peers_posix.h).
 * The marker is written when the keys are durable, and before a client is served. Until then a start resumes the load. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/file_posix.h"
#include "core/log.h"
#include "core/order.h"
#include "core/os_posix.h"
#include "core/text.h"
#include "net/tools/import/files/peers_posix.h"
#include "net/tools/import/files/read_posix.h"
#include "net/options/options.h"
#include "net/routing/destination.h"
#include "persist/archive/archive.h"

#define PROGRESS_US INT64_C(5000000)
#define MARKER_BYTES 96u

/* Lets the next start finish an interrupted load. The file anneal-loading exists from before the first key until all keys are durable.
 *
 * Meanwhile the peers may have served clients, after ANNEAL FORGET. So a resumed load replaces no key.
 * An absent key was either never loaded, or lost in the crash, or deleted by a client. The file tells these apart, since it has the dot of
 * each loaded key: if the node has applied that dot, the key was deleted, and must not come back.
 *
 *   file := size and checksum of Redis's files | (replica, hash of a key, shard, counter)* */

struct resume {
    enum { RESUME_NOTHING, RESUME_THESE_FILES, RESUME_OTHER_FILES } found;
    bool is_unfinished; /* the file exists */
    char *path;
    /* The fields below are private. */
    uint64_t header[2];
    int fd;
    struct node *node;
    struct buf loaded; /* sorted hashes of the keys that earlier starts have loaded, and whose writes have survived */
    struct buf unwritten;
};

#define RECORDS_A_WRITE 64u

/* In this machine's byte order. A record that a crash has lost only makes its key count as not loaded. */
struct record {
    struct replica_id replica;
    uint64_t key_hash;
    uint64_t place; /* the shard in the high bits, the counter in the low bits */
};

static void resume_open(struct resume *r, const struct host *host, const struct redis_files *files) {
    struct buf path = {0};
    uint64_t header[2];
    config_string(host->config, OPTION_DIR, &path);
    buf_put(&path, "/anneal-loading", sizeof "/anneal-loading");
    *r = (struct resume){.path = (char *)path.data, .header = {files->size, files->checksum}, .node = host->node};
    r->fd = open(r->path, O_RDWR | O_CLOEXEC);
    if (r->fd < 0 && errno == ENOENT) return;
    r->is_unfinished = true;
    bool is_same = r->fd >= 0 && read(r->fd, header, sizeof header) == sizeof header && memcmp(header, r->header, sizeof header) == 0;
    r->found = is_same && files->path ? RESUME_THESE_FILES : RESUME_OTHER_FILES;
}

static void close_file(struct resume *r) {
    if (r->fd >= 0) close(r->fd);
    r->fd = -1;
}

static void resume_close(struct resume *r) {
    close_file(r);
    mem_free(r->path);
    buf_fini(&r->loaded);
    buf_fini(&r->unwritten);
}

/* The load is complete. */
static void resume_remove(struct resume *r) {
    unlink(r->path);
    r->found = RESUME_NOTHING;
    r->is_unfinished = false;
}

/* Returns the key's shard, locked. The caller frees *stored, to which `ref` may point. */
static uint32_t lock_key(struct node *node, const struct rdb_reader *reader, uint8_t **stored, struct key_ref *ref) {
    unsigned database = databases_stored(&node->databases, (unsigned)reader->database);
    *stored = database || database_has_head(reader->key) ? mem_alloc(DATABASE_HEAD_BYTES + reader->key.len) : NULL;
    uint32_t index = node_locate(node, *stored ? database_store(database, reader->key, *stored) : reader->key, ref);
    node_lock(node, index);
    return index;
}

/* --------------------------------------------------------------------- writing */

/* After a failed write, further records would be misaligned. */
static void resume_flush(struct resume *r) {
    if (r->fd >= 0 && !file_write(r->fd, buf_bytes(&r->unwritten))) close_file(r);
    r->unwritten.len = 0;
}

/* Records the key as loaded. */
static void resume_note_key(struct resume *r, const struct rdb_reader *reader) {
    struct node *node = r->node;
    uint8_t *stored;
    struct key_ref ref;
    uint32_t index = lock_key(node, reader, &stored, &ref);
    const struct shard *shard = node->shards[index];
    struct record record = {replicas_id(node->replicas, shard_self(shard)), ref.hash,
                            (uint64_t)index << DOT_COUNTER_BITS | shard_own(shard)};
    node_unlock(node, index);
    mem_free(stored);
    buf_put(&r->unwritten, &record, sizeof record);
    if (r->unwritten.len >= RECORDS_A_WRITE * sizeof record) resume_flush(r);
}

static bool create(struct resume *r) {
    struct buf error = {0};
    close_file(r);
    if (os_write_file(r->path, bytes_of(r->header, sizeof r->header), &error) == STATUS_OK)
        r->fd = open(r->path, O_WRONLY | O_APPEND | O_CLOEXEC);
    buf_fini(&error);
    return r->fd >= 0;
}

/* -------------------------------------------------------------------- resuming */

static bool has_survived(struct node *node, const struct record *record) {
    uint32_t index = (uint32_t)(record->place >> DOT_COUNTER_BITS), replica = replicas_find(node->replicas, record->replica);
    if (!replica || index >= node->shard_count) return false;
    node_lock(node, index);
    uint64_t applied = vclock_get(shard_applied(node->shards[index]), replica);
    node_unlock(node, index);
    return applied >= (record->place & DOT_COUNTER_MAX);
}

/* Call it as soon as the node has its peers' writes, since the dots of an earlier start are retired some time later.
 * Leaves the file's position after its last whole record. */
static void resume_read(struct resume *r) {
    struct record records[RECORDS_A_WRITE];
    off_t end = sizeof r->header;
    ssize_t len;
    while ((len = pread(r->fd, records, sizeof records, end)) >= (ssize_t)sizeof *records)
        for (size_t i = 0; i < (size_t)len / sizeof *records; i++, end += (off_t)sizeof *records)
            if (has_survived(r->node, &records[i])) buf_put(&r->loaded, &records[i].key_hash, sizeof(uint64_t));
    if (r->loaded.len) qsort(r->loaded.data, r->loaded.len / sizeof(uint64_t), sizeof(uint64_t), order_u64);
    if (len < 0 || lseek(r->fd, end, SEEK_SET) != end) close_file(r);
}

static bool resume_lacks_key(const struct resume *r, const struct rdb_reader *reader, bool is_forwarded) {
    struct node *node = r->node;
    uint8_t *stored;
    struct key_ref ref;
    if (r->found != RESUME_THESE_FILES) return true;
    struct call call = {.now_ms = node_now(node).wall_ms};
    uint32_t index = lock_key(node, reader, &stored, &ref);
    bool exists = !is_forwarded && place_peek(&call, &(struct place){.shard = node->shards[index], .ref = ref});
    node_unlock(node, index);
    mem_free(stored);
    return !exists && !(r->loaded.len && bsearch(&ref.hash, r->loaded.data, r->loaded.len / sizeof ref.hash, sizeof ref.hash, order_u64));
}

/* For the import's thread. If resume_begin fails, it sets the applier's error. */
static MUST_CHECK bool resume_begin(struct resume *r, struct applier *a) {
    r->is_unfinished = r->is_unfinished || create(r);
    if (r->is_unfinished) return true;
    apply_error(a, "%s cannot be written: %s", r->path, strerror(errno));
    return false;
}

struct load {
    struct importer *importer;
    struct redis_files *files, *unused; /* the AOF and the dump, or the other way round */
    struct reading *reading;
    struct resume resume;
    struct load_peers *peers;
    struct buf to_adopt; /* a database byte, then the first key that is left for the first leader to adopt */
    bool has_loaded;
};

static const char *path_of(const struct load *l) { return l->files->path; }

/* ----------------------------------------------------------------- durable */

/* Waits until a crash cannot lose the loaded keys. They are then on the peers, and on the disk, or without one in the object
 * store. Sans-I/O. */

#define PEERS_PATIENCE_S 60

static bool rest(struct applier *a) { return a->writer.rest(a->writer.arg); }

static bool is_written(struct applier *a, enum status status) {
    if (status != STATUS_OK) apply_error(a, "its keys cannot be written to dir: %s", status_text(status));
    return status == STATUS_OK;
}

static bool await_log(struct applier *a, struct keeper *keeper) {
    while (!keeper_secure(keeper, true, false))
        if (!is_written(a, keeper_failure(keeper)) || !rest(a)) return false;
    return true;
}

static bool await_checkpoint(struct applier *a, struct keeper *keeper) {
    struct keeper_status status;
    log_line(LOG_NOTICE, "writing a checkpoint with the loaded keys");
    for (uint64_t number = keeper_save(keeper, true); keeper_status(keeper, &status), status.saves < number;)
        if (!rest(a)) return false;
    return is_written(a, status.last_save);
}

static bool await_store(struct applier *a, struct node *node) {
    uint64_t *written = mem_alloc(node->shard_count * sizeof *written);
    uint32_t stored = 0;
    log_line(LOG_NOTICE, "waiting until the object store has the loaded keys");
    for (uint32_t i = 0; i < node->shard_count; i++) {
        node_lock(node, i);
        written[i] = shard_own(node->shards[i]);
        node_unlock(node, i);
    }
    do {
        archive_hurry(node->archive);
        while (stored < node->shard_count && archive_stored(node->archive, stored) >= written[stored] && !archive_owes(node->archive))
            stored++;
    } while (stored < node->shard_count && rest(a));
    mem_free(written);
    bool is_stopped = archive_phase(node->archive) == ARCHIVE_STOPPED;
    if (is_stopped) apply_error(a, "its keys cannot be written to the object store");
    return stored == node->shard_count && !is_stopped;
}

static int64_t count_peers(const struct node *node) {
    struct member_info *members;
    int64_t up = 0;
    for (size_t count = node_list_members(node, &members), i = 1; i < count; i++) up += members[i].status == MEMBER_UP;
    mem_free(members);
    return up;
}

static bool await_peers(struct applier *a, const struct node *node, int64_t seconds) {
    for (int64_t peers; seconds > 0 && (peers = count_peers(node)); seconds--) {
        char text[24];
        struct bytes reply = WRITER_RUN(&a->writer, bytes_str("wait"), bytes_of(text, bytes_from_i64(peers, text)), bytes_str("1000"));
        if (*reply.data == ':' && reply_take_line(&reply) >= peers) return true;
        if (!rest(a)) return false;
    }
    return true;
}

/* Returns false if the disk has failed (see import_last_error), or the node stops. */
static MUST_CHECK bool import_await_durable(struct applier *a) {
    struct host *h = a->writer.session.host;
    struct node *node = h->node;
    bool logs = keeper_config_of(node->keeper)->logs, saves = config_integer(h->config, OPTION_SAVE);
    writer_flush(&a->writer);
    if (!await_peers(a, node, logs || saves || node->archive ? PEERS_PATIENCE_S : INT64_MAX)) return false;
    if (logs) return await_log(a, node->keeper);
    if (saves) return await_checkpoint(a, node->keeper);
    if (node->archive) return await_store(a, node);
    if (!count_peers(node))
        log_line(LOG_WARNING, "the loaded keys are only in memory, and a restart does not load them again: set save or appendonly");
    return true;
}

/* ------------------------------------------------------- in the import's thread */

static bool prepare(struct importer *i, void *load) { return (void)i, reading_prepare(((struct load *)load)->reading); }

static bool voters_have_rule(const struct rule *rule) { return rule && !rule_is_assumed(rule); }

static bool is_at_voters(const struct rule *rule, unsigned database, struct bytes key) {
    return voters_have_rule(rule) && rule_stored_kind(rule, database, key) == KEYS_DECIDED;
}

/* Until the voters have their rule, decided keys are written as merged keys, which the first leader adopts. Afterwards they are forwarded,
 * and the voters may have newer values. */
static bool wants_record(void *load, enum rdb_found found, const struct rdb_reader *reader) {
    struct load *l = load;
    const struct rule *rule = host_rule(l->importer->host);
    if (found != RDB_FOUND_KEY || reader->database >= DATABASES_MAX) return true;
    uint8_t database = (uint8_t)reader->database;
    bool is_forwarded = l->importer->applier.filter.replaces_nothing = is_at_voters(rule, database, reader->key);
    if (rule && !is_forwarded && !l->to_adopt.len && rule_kind(rule, database, reader->key) == KEYS_DECIDED) {
        buf_put_byte(&l->to_adopt, database);
        buf_put_bytes(&l->to_adopt, reader->key);
    }
    return resume_lacks_key(&l->resume, reader, is_forwarded);
}

/* Voters take no rule during the load, unless they have given up this node. The next start resumes the load, and forwards the keys. */
static bool may_be_adopted(struct load *l) {
    struct bytes first = buf_bytes(&l->to_adopt);
    if (!first.len || !is_at_voters(host_rule(l->importer->host), *first.data, text_from(first, 1))) return true;
    apply_error(&l->importer->applier, "the voters began to serve during the load, and lack some decided keys. Start this node again");
    return false;
}

/* A key that waits for the first leader is not noted, so that a resumed load can forward it. No client can delete it before. */
static void note_key(void *load, const struct rdb_reader *reader) {
    struct load *l = load;
    const struct rule *rule = host_rule(l->importer->host);
    if (!rule || l->importer->applier.filter.replaces_nothing || rule_kind(rule, (unsigned)reader->database, reader->key) == KEYS_MERGED)
        resume_note_key(&l->resume, reader);
}

static bool fill(struct importer *i, void *load) {
    struct load *l = load;
    i->applier.filter = (struct snapshot_filter){.wants = wants_record, .loaded = note_key, .arg = l};
    if (!resume_begin(&l->resume, &i->applier)) return false;
    if (voters_have_rule(host_rule(i->host))) /* rule 1 needs a write that gossip sees, also if all keys are decided */
        WRITER_RUN(&i->applier.writer, bytes_str("script"), bytes_str("load"), bytes_str("-- Redis's files are loaded"));
    bool good = reading_fill(l->reading);
    resume_flush(&l->resume);
    return good && import_await_durable(&i->applier) && may_be_adopted(l);
}

/* --------------------------------------------------------------------- markers */

static const char SEEN[] = "seen", BEGUN[] = "loading"; /* only releases up to 0.2.0 write BEGUN */

static struct bytes marker_text(const struct redis_files *files, const char *state, char text[MARKER_BYTES]) {
    snprintf(text, MARKER_BYTES, "%s: %llu bytes, checksum %016llx\n", state, (unsigned long long)files->size,
             (unsigned long long)files->checksum);
    return bytes_str(text);
}

/* A marker of other files does not count. */
static bool is_marked(const struct redis_files *files, const char *state) {
    char text[MARKER_BYTES];
    struct buf found = {0}, error = {0};
    bool is_same = files->path && os_read_file(files->marker_path, MARKER_BYTES, &found, &error) == STATUS_OK &&
                   bytes_equal(buf_bytes(&found), marker_text(files, state, text));
    buf_fini(&found);
    buf_fini(&error);
    return is_same;
}

static void mark_seen(const struct redis_files *files) {
    char text[MARKER_BYTES];
    struct buf error = {0};
    if (files->error.len && access(files->marker_path, F_OK) == 0) return; /* unreadable files may be the marked ones */
    if (files->path && !is_marked(files, SEEN) && os_write_file(files->marker_path, marker_text(files, SEEN, text), &error) != STATUS_OK)
        log_line(LOG_WARNING, "%.*s: remove %s, or a later start may load it", (int)error.len, (char *)error.data, files->path);
    buf_fini(&error);
}

static bool is_seen(const struct load *l) { return is_marked(l->files, SEEN) || is_marked(l->unused, SEEN); }

static void mark_both_seen(const struct load *l) {
    mark_seen(l->files);
    mark_seen(l->unused);
}

/* ---------------------------------------------------------- in the main thread */

/* Returns true if the work has succeeded. *status is its final status. */
static bool await_work(struct load *l, bool (*work)(struct importer *i, void *arg), struct import_status *status) {
    const char *error = importer_start(l->importer, path_of(l), work, l);
    if (error) snprintf(status->import_last_error, METRIC_TEXT_BYTES, "%s", error);
    if (error) return false;
    for (int64_t due_us = os_mono_us() + PROGRESS_US; importer_status(l->importer, status), status->import_running;) {
        if (!load_peers_gossip(l->peers)) importer_stop(l->importer);
        if (os_mono_us() < due_us) continue;
        due_us += PROGRESS_US;
        log_line(LOG_NOTICE, "loading %s: %lld %%, %lld keys", path_of(l),
                 (long long)(100 * (uint64_t)status->import_loaded_bytes / (l->files->size + 1)), (long long)status->import_keys);
    }
    return strcmp(status->import_state, "ended") == 0;
}

static bool has_data(const struct load *l) { return load_peers_have_data(l->peers); }

/* Skips the files. ANNEAL DOCTOR reports that. */
static bool pass_over(const struct load *l, const struct redis_files *files, const char *why) {
    struct importer *i = l->importer;
    log_line(LOG_WARNING, "%s is not loaded: %s", files->path, why);
    pthread_mutex_lock(&i->lock);
    buf_set(&i->unloaded_path, bytes_of(files->path, strlen(files->path) + 1));
    i->why_unloaded = why;
    pthread_mutex_unlock(&i->lock);
    return true;
}

static bool resumes(const struct load *l) { return l->resume.found == RESUME_THESE_FILES; }

/* If a load by 0.2.0 was interrupted, a lone node has served no client, so it can load the file again. */
static bool passes_over(struct load *l) {
    if (options_voter_only(l->importer->host->config))
        return pass_over(l, l->files, "a node with voter only cannot tell whether the cluster has data. Give the file to another node");
    if (resumes(l) || (is_marked(l->files, BEGUN) && !load_peers_look(l->peers).count)) return false;
    if ((is_marked(l->files, BEGUN) || is_marked(l->unused, BEGUN)) && has_data(l))
        return pass_over(l, l->files,
                         "an earlier load was cut off, so the cluster has ONLY A PART of its keys. Start all nodes with empty directories");
    if (has_data(l)) {
        bool is_new = !is_marked(l->files, SEEN);
        mark_both_seen(l);
        return !is_new || pass_over(l, l->files,
                                    "this node or its cluster has data already, or its groups have slots. Start a Redis "
                                    "with the files, and use ANNEAL IMPORT; or start a new cluster, this node first");
    }
    return is_seen(l) && pass_over(l, l->files,
                                   "an earlier start has seen it, and other nodes may have newer data. To load it, remove the "
                                   "files in dir whose names end with .seen");
}

static void report(const struct load *l, const struct import_status *status, int64_t took_us) {
    log_line(status->import_skipped ? LOG_WARNING : LOG_NOTICE, "%s is loaded: %lld keys in %lld ms%s%s", path_of(l),
             (long long)status->import_keys, (long long)took_us / 1000, status->import_skipped ? "; left out: " : "",
             status->import_skipped_names);
    if (status->import_failed)
        log_line(LOG_WARNING, "%lld commands of %s have FAILED, so their keys differ from those of Redis: %s",
                 (long long)status->import_failed, path_of(l), status->import_failed_names);
}

static bool load(struct load *l, struct import_status *status) {
    int64_t began_us = os_mono_us();
    log_line(LOG_NOTICE, "checking %s, which has %llu bytes%s", path_of(l), (unsigned long long)l->files->size,
             resumes(l) ? "; an earlier load of it was interrupted, and is resumed" : "");
    load_peers_hold(l->peers, resumes(l));
    if (l->peers->is_stopped || passes_over(l)) return true;
    if (resumes(l)) resume_read(&l->resume);
    if (!await_work(l, prepare, status)) return false;
    load_peers_await_turn(l->peers);
    if (l->peers->is_stopped || passes_over(l)) return true;
    if (!await_work(l, fill, status)) return false;
    mark_both_seen(l);
    resume_remove(&l->resume);
    l->has_loaded = true;
    report(l, status, os_mono_us() - began_us);
    return true;
}

static bool load_if_due(struct load *l, struct buf *error) {
    struct import_status status = {0};
    const struct buf *unreadable = &l->files->error;
    if (resumes(l) && is_marked(l->files, SEEN)) resume_remove(&l->resume);
    if (l->resume.found == RESUME_OTHER_FILES && has_data(l))
        return BUF_FAIL(
            error,
            "a load of Redis's files was interrupted, and they or the options that choose them have changed since. Put them back, "
            "or remove the files anneal-* on all nodes. To serve the part that was loaded, remove only %s",
            l->resume.path);
    if (l->resume.found == RESUME_OTHER_FILES) resume_remove(&l->resume);
    if (!path_of(l) || passes_over(l)) return true;
    if (unreadable->len) return BUF_FAIL(error, "cannot load %s: %.*s", path_of(l), (int)unreadable->len, (char *)unreadable->data);
    l->reading = reading_new(l->importer, l->files);
    bool good = load(l, &status) || l->peers->is_stopped;
    reading_free(l->reading);
    return good || BUF_FAIL(error, "cannot load %s: %s", path_of(l), status.import_last_error);
}

/* Redis ignores an AOF by default, so a Redis that left both files may have been writing either. */
static void refuse_to_guess(const struct config *config, const struct redis_files *aof, struct redis_files *dump) {
    if (!aof->path || !dump->path || dump->error.len || config_is_set(config, OPTION_APPENDONLY)) return;
    buf_printf(&dump->error,
               "%s is there too, and one of them may be outdated. If Redis had appendonly yes, set that here. Otherwise remove the AOF",
               aof->path);
}

static bool takes_aof(const struct config *config, const struct redis_files *aof, const struct redis_files *dump) {
    return aof->path && config_bool(config, OPTION_APPENDONLY) && (config_is_set(config, OPTION_APPENDONLY) || !dump->path);
}

static void report_unused(const struct load *l) {
    if (!l->unused->path || l->files->error.len || is_marked(l->unused, SEEN)) return;
    if (l->unused->is_aof)
        pass_over(l, l->unused, "appendonly is no, but the AOF MAY HAVE NEWER DATA. Only a first start with appendonly yes loads it");
    else
        log_line(LOG_WARNING, "%s is not loaded: with appendonly yes the AOF takes precedence, as in Redis", l->unused->path);
}

bool importer_load_file(struct importer *i, struct load_peers *peers, struct buf *error) {
    const struct config *config = i->host->config;
    struct redis_files dump = redis_files_open_dump(config), aof = redis_files_open_aof(config);
    refuse_to_guess(config, &aof, &dump);
    bool is_aof = takes_aof(config, &aof, &dump);
    struct load l = {i, is_aof ? &aof : &dump, is_aof ? &dump : &aof, .peers = peers};
    report_unused(&l);
    resume_open(&l.resume, i->host, l.files);
    load_peers_join(peers, path_of(&l) && !l.files->error.len && !is_seen(&l), l.resume.is_unfinished);
    bool good = peers->is_stopped || load_if_due(&l, error);
    bool is_interrupted = l.resume.is_unfinished && (!good || peers->is_stopped);
    if (!is_interrupted) load_peers_release(peers, l.has_loaded || !good);
    resume_close(&l.resume);
    buf_fini(&l.to_adopt);
    redis_files_close(&dump);
    redis_files_close(&aof);
    return good;
}
