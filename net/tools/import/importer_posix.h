/* The import of a node: of Redis's files when it starts (files/), or of a running server (follow_posix.c). One runs at a time, in a
 * thread of its own. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_IMPORTER_POSIX_H
#define ANNEAL_NET_TOOLS_IMPORT_IMPORTER_POSIX_H

#include "net/tools/import/apply.h"
#include "net/tools/import/topology.h"

struct importer;
struct importer *importer_new(struct host *host); /* the host need not be initialised yet */
/* Ends the import at once, and waits for its thread. No other import begins afterwards. */
void importer_stop(struct importer *i);
void importer_free(struct importer *i);

/* Any thread may call the next three functions. importer_follow returns NULL or an error reply. importer_end returns false if no server is
 * followed. */
const char *importer_follow(struct importer *i, struct bytes url, bool is_cluster);
bool importer_end(struct importer *i);
void importer_status(struct importer *i, struct import_status *out);

/* Waits until the node has joined, and then loads Redis's dump or AOF if it is there and the cluster has no data. Call it before the node
 * serves clients. False: the file cannot be loaded, and *error says why. */
struct load_peers;
bool importer_load_file(struct importer *i, struct load_peers *peers, struct buf *error) MUST_CHECK;

/* The declarations below are private to this folder. */
struct importer {
    struct host *host;
    struct counts *counts;
    atomic_bool ends;              /* the import applies what has arrived, and then ends */
    atomic_bool stops;             /* the import ends at once */
    struct applier applier;        /* only the import's thread uses it */
    struct topology last_topology; /* see topology_has_evaded; only the import's thread uses it */
    pthread_mutex_t lock;          /* guards the fields below */
    struct import_status shown;
    int64_t level_us;         /* when the import had last applied all that the source had sent */
    struct buf unloaded_path; /* the NUL-terminated path of a file that was skipped at startup */
    const char *why_unloaded;
    pthread_t thread;
    bool has_thread, is_closed;
    bool (*work)(struct importer *i, void *arg);
    void *arg;
};

/* Runs `work` in a new thread, and returns NULL or an error reply. `work` returns false if the import has failed. */
const char *importer_start(struct importer *i, const char *source, bool (*work)(struct importer *i, void *arg), void *arg);
/* For the import's thread: flushes its writes, and updates the progress in INFO. A `level_us` of 0 keeps the old value. */
void importer_show(struct importer *i, const char *state, int64_t level_us);

#endif
