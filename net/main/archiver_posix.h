/* Opens the object store and its archive as the options say. durable_posix.c runs them. */
#ifndef ANNEAL_NET_MAIN_ARCHIVER_POSIX_H
#define ANNEAL_NET_MAIN_ARCHIVER_POSIX_H

#include "net/clients/host.h"
#include "net/node/mailbox.h"
#include "persist/archive/archive.h"

struct archiver;
struct archiver_folders {
    const char *home, *past; /* of this node's group, in object-store and in restore-from; "": the root */
};

/* True if the options name an object store. */
void archiver_tell_wait(struct host *h, const char *why); /* the start waits because of this error; "": it does not */
bool archiver_wanted(const struct config *config);
/* `waker` is rung when the store has answered, by any thread. Returns NULL on failure, explained in *error. */
struct archiver *archiver_open(struct host *host, const char *dir, const char *cluster, const struct archiver_folders *folders,
                               struct waker waker, struct buf *error);
void archiver_close(struct archiver *r);
struct archive *archiver_archive(struct archiver *r);
bool archiver_restores(const struct archiver *r); /* restore-from is set */
void archiver_follow_options(struct archiver *r);

/* For other users of the store. Opens object-store, and restore-from if that is set. Close the stores that are not {0}, also after a failure.
 * Without `folders` it opens their roots. */
bool archiver_open_stores(const struct host *h, struct waker waker, const struct archiver_folders *folders, struct store *home,
                          struct archive_source *source, struct buf *error);
bool archiver_read_keys(const struct host *h, const char *cluster, struct keyring *keys, struct buf *error);
bool archiver_check(const struct config *config, struct buf *error); /* for check_config */

#endif
