/* Finds and watches the **site** of this node's group: its folder in object-store and in restore-from (persist/archive/sites.h).
 *
 * The file `store-site` in `dir` keeps the answer, for a start while the store is down. Its three lines are the group, its folder, and the
 * store's URL. One thread at a time. */
#ifndef ANNEAL_NET_MAIN_SITE_POSIX_H
#define ANNEAL_NET_MAIN_SITE_POSIX_H

#include "net/main/archiver_posix.h"

struct site_watch_config {
    struct host *host;
    const char *dir;
    bool has_data; /* `dir` has data */
    bool (*is_interrupted)(void *arg);
    void *arg;
    int64_t *patience_us; /* what is left of object-store-patience-ms. Waits for the store reduce it */
};

struct site_watch;

/* Waits for the store if it must. NULL: *error says why. The texts of *out last as long as the result. */
struct site_watch *site_watch_open(const struct site_watch_config *config, struct archiver_folders *out, struct buf *error);
void site_watch_close(struct site_watch *s);
/* Call it while the node loads, once the store has answered. False: the node has no group, and the store has several. */
bool site_watch_fits(struct site_watch *s, struct buf *error);
/* Call it about once a second; it does not wait. Writes the marker again if the store was emptied. False: the store names another site now,
 * so the node must stop. `is_quiet`: the archive sees no reason to look at the store, so no new request is sent. */
bool site_watch_holds(struct site_watch *s, bool is_quiet);

#endif
