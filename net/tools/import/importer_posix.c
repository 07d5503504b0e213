#include "net/tools/import/importer_posix.h"

#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/locks.h"
#include "core/thread_posix.h"

struct importer *importer_new(struct host *host) {
    struct importer *i = mem_zero(1, sizeof *i);
    i->host = host;
    i->shown = (struct import_status){.import_state = "none"};
    lock_init(&i->lock, LOCK_IMPORTER);
    return i;
}

void importer_stop(struct importer *i) {
    pthread_mutex_lock(&i->lock);
    bool has_thread = i->has_thread;
    i->has_thread = false;
    i->is_closed = true;
    pthread_mutex_unlock(&i->lock);
    atomic_store(&i->ends, true);
    atomic_store(&i->stops, true);
    if (has_thread) pthread_join(i->thread, NULL);
}

void importer_free(struct importer *i) {
    importer_stop(i);
    topology_fini(&i->last_topology);
    buf_fini(&i->unloaded_path);
    pthread_mutex_destroy(&i->lock);
    mem_free(i);
}

bool importer_end(struct importer *i) {
    pthread_mutex_lock(&i->lock);
    bool running = i->shown.import_running;
    if (running) atomic_store(&i->ends, true);
    pthread_mutex_unlock(&i->lock);
    return running;
}

void importer_status(struct importer *i, struct import_status *out) {
    pthread_mutex_lock(&i->lock);
    const char *path = (const char *)i->unloaded_path.data;
    *out = i->shown;
    if (path && access(path, F_OK) == 0)
        snprintf(out->import_unloaded, METRIC_TEXT_BYTES, "%s is not loaded: %s", strrchr(path, '/') + 1, i->why_unloaded);
    if (out->import_running) out->import_lag_ms = (os_mono_us() - i->level_us) / 1000;
    pthread_mutex_unlock(&i->lock);
}

static void publish(struct importer *i, const char *state, int64_t level_us) {
    struct applier *a = &i->applier;
    if (state) snprintf(a->status.import_state, METRIC_TEXT_BYTES, "%s", state);
    a->status.import_skipped = a->skipped.total;
    a->status.import_failed = a->failed.total;
    tally_write(&a->skipped, a->status.import_skipped_names);
    tally_write(&a->failed, a->status.import_failed_names);
    pthread_mutex_lock(&i->lock);
    i->shown = a->status;
    if (level_us) i->level_us = level_us;
    pthread_mutex_unlock(&i->lock);
}

void importer_show(struct importer *i, const char *state, int64_t level_us) {
    writer_flush(&i->applier.writer);
    publish(i, state, level_us);
}

static bool rest(void *importer) {
    poll(NULL, 0, 1);
    return !atomic_load(&((struct importer *)importer)->ends);
}

static void *run(void *importer) {
    struct importer *i = importer;
    if (!i->counts) i->counts = counts_new(i->host);
    writer_init(&i->applier.writer, i->host, i->counts, rest, i);
    bool good = i->work(i, i->arg);
    applier_fini(&i->applier);
    i->applier.status.import_running = false;
    publish(i, good ? "ended" : "failed", 0);
    return NULL;
}

static bool start_thread(struct importer *i, const char *source) {
    if (i->has_thread) pthread_join(i->thread, NULL); /* the thread has published its end, and needs no lock any more */
    struct import_status first = {.import_state = "connecting", .import_running = true};
    snprintf(first.import_source, METRIC_TEXT_BYTES, "%s", source);
    i->applier = (struct applier){.status = first};
    i->level_us = os_mono_us();
    atomic_store(&i->ends, false);
    i->has_thread = thread_start(&i->thread, run, i);
    if (i->has_thread) i->shown = first;
    return i->has_thread;
}

const char *importer_start(struct importer *i, const char *source, bool (*work)(struct importer *i, void *arg), void *arg) {
    const char *error = NULL;
    pthread_mutex_lock(&i->lock);
    if (i->is_closed) {
        error = "ERR the node is stopping";
    } else if (i->shown.import_running) {
        error = "ERR an import is running already; ANNEAL IMPORT END ends it";
    } else {
        i->work = work;
        i->arg = arg;
        if (!start_thread(i, source)) error = "ERR no thread can be started for the import";
    }
    pthread_mutex_unlock(&i->lock);
    return error;
}
