/* The disk log of the server (persist/disk/keeper.h), its object store if it has one (persist/archive/archive.h), and the thread that
 * runs both. */
#ifndef ANNEAL_NET_MAIN_DURABLE_POSIX_H
#define ANNEAL_NET_MAIN_DURABLE_POSIX_H

#include "net/clients/host.h"

struct durable;

/* Loads the data of the directory and of the object store into the node, and starts the thread. If the store does not answer, waits for
 * it, but not long if the directory had data. Stops when `interrupted` returns true. Clients may be connected meanwhile, and get errors
 * while host->loading is true. Returns NULL on failure, explained in *error. The process must then end without using the node again. */
struct durable *durable_open(struct host *host, const char *dir, const char *cluster, bool (*interrupted)(void *arg), void *arg, struct buf *error);
/* True if the directory has data for the next start. */
bool durable_keeps(struct durable *d);
/* Sends writes to the object store without delay from now on. */
void durable_hurry(struct durable *d);
/* True while the object store lacks writes, after durable_hurry. */
bool durable_is_uploading(struct durable *d);
/* True if all writes are in the object store, or will be on the disk after durable_close. */
bool durable_has_all(struct durable *d);

struct durable_end {
    bool well;            /* false: the archive had stopped because of an error, or the last checkpoint has failed */
    bool on_disk, stored; /* the next start finds all writes there */
    bool store_lacks;     /* there is an object store, and it has not taken all writes */
    uint64_t unstored;    /* how many of those are this node's own, */
    int64_t behind_us;    /* and the age of the oldest */
};
/* Writes everything to the disk, and to the object store until deadline_us. No client may write any more. `only_here`: peers lack some writes. A
 * directory that has a checkpoint and no log then gets a new checkpoint, unless SHUTDOWN NOSAVE forbids that. */
struct durable_end durable_close(struct durable *d, bool only_here, int64_t deadline_us);

#endif
