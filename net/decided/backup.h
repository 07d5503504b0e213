/* Streams the committed batches to the object store while this voter leads (persist/decided/raft_backup.h), and reads them back for the first leader
 * of a lineage. No reply waits for the store.
 *
 * Sans-I/O. One thread calls backup_step and backup_set_keys, and any the rest. */
#ifndef ANNEAL_NET_DECIDED_BACKUP_H
#define ANNEAL_NET_DECIDED_BACKUP_H

#include "net/decided/destination.h"
#include "net/decided/replica/replica.h"
#include "persist/decided/raft_backup.h"

struct backup_config {
    struct host *host;
    struct voter *voter;
    struct store store; /* must have no other user, and ring `waker` when it has an answer */
    struct keyring keys;
    struct waker waker, reader; /* for the threads of backup_step and backup_restore */
    size_t part_bytes;          /* a larger snapshot takes several objects */
};

struct backup *backup_new(const struct backup_config *config);
void backup_free(struct backup *b);    /* close the store first */
int64_t backup_step(struct backup *b); /* returns when to call again, by the monotonic clock */
void backup_set_keys(struct backup *b, const struct keyring *keys);

struct restored {
    size_t bytes; /* bytes read; 0: the store has no decided keys, and there is no replica */
    struct replica replica;
    bool is_invalid; /* a batch could not be applied */
};
/* Poll it until it returns true. *out then has the keys of the store, and the caller owns its replica. */
bool backup_restore(struct backup *b, uint64_t leadership, struct restored *out);
/* Starts the uploads. Call it once the committed Raft log has the restored keys: an earlier generation would hide those in the store. */
void backup_begin(struct backup *b, uint64_t leadership);
bool backup_has(struct backup *b, uint64_t leadership, uint64_t index); /* the store has this leadership's Raft log up to `index` */
/* For a node that stops: uploads all committed entries at once. Returns true when none is left up to `index`. */
bool backup_flush(struct backup *b, uint64_t index);

#endif
