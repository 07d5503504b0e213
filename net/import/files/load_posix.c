/* Loads the dump or the AOF that a node finds when it starts. Its keys become new writes of this node. So a second load would double lists,
 * replace newer values, and bring deleted keys back. Three rules prevent that:
 *
 * 1. The files are loaded only if no member is known to have written anything, and all members are reachable.
 * 2. Members that start together take turns by their ids. The first one's writes make the others pass their files over.
 * 3. A marker, such as dump.rdb.seen, says that the files were loaded or passed over. A node that starts again without data, and before it
 *    reaches its peers, relies on it. The marker of the dump also holds for the AOF, and the other way round.
 *
 * The peers wait meanwhile (peers_posix.h).
 * The marker is written when the keys are durable, and before a client is served. Until then a start resumes the load (resume_posix.h). */
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/log.h"
#include "core/os_posix.h"
#include "core/text.h"
#include "net/import/files/durable.h"
#include "net/import/files/peers_posix.h"
#include "net/import/files/read_posix.h"
#include "net/import/files/resume_posix.h"
#include "net/options.h"
#include "net/routing/destination.h"

#define PROGRESS_US INT64_C(5000000)
#define MARKER_BYTES 96u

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

/* Voters that wait for the load take no rule, but those of 0.2.0 do not wait. The next start resumes the load, and forwards the keys. */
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
    if (l->files->is_aof && !config_bool(l->importer->host->config, OPTION_APPENDONLY))
        log_line(LOG_WARNING, "Redis logged each write, and this node does not: set appendonly yes, or a crash loses the latest writes");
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

static bool takes_aof(const struct config *config, const struct redis_files *aof, const struct redis_files *dump) {
    return aof->path && (config_is_set(config, OPTION_APPENDONLY) ? config_bool(config, OPTION_APPENDONLY) : !dump->path);
}

static void report_unused(const struct load *l) {
    if (!l->unused->path || is_marked(l->unused, SEEN)) return;
    if (l->unused->is_aof)
        pass_over(l, l->unused, "appendonly is no, but the AOF MAY HAVE NEWER DATA. Only a first start with appendonly yes loads it");
    else
        log_line(LOG_WARNING, "%s is not loaded: with appendonly yes the AOF takes precedence, as in Redis", l->unused->path);
}

bool importer_load_file(struct importer *i, struct load_peers *peers, struct buf *error) {
    const struct config *config = i->host->config;
    struct redis_files dump = redis_files_open_dump(config), aof = redis_files_open_aof(config);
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

void importer_ignore_aof_before(const struct config *config, time_t before) {
    struct stat about;
    if (config_is_set(config, OPTION_APPENDONLY)) return;
    struct redis_files dump = redis_files_open_dump(config), aof = redis_files_open_aof(config);
    if (takes_aof(config, &aof, &dump) && (stat(aof.path, &about) != 0 || about.st_mtime <= before)) mark_seen(&aof);
    redis_files_close(&dump);
    redis_files_close(&aof);
}
