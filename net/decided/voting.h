/* The parts that only a node with `voter yes` runs, built from its options. The server, the simulator and Maelstrom's node share them.
 *
 * Each part has a step function, which returns when to call it again, and a waker. A part needs one thread at a time, and the server gives each
 * its own (net/main/consensus_posix.c). */
#ifndef ANNEAL_NET_DECIDED_VOTING_H
#define ANNEAL_NET_DECIDED_VOTING_H

#include "net/decided/decider.h"

enum voting_part { VOTING_VOTER, VOTING_DECIDER, VOTING_WRITER, VOTING_BACKUP, VOTING_PARTS };

struct voting_config {
    struct host *host;
    struct disk_port disk;
    struct store store; /* see struct backup_config; {0}: no store. voting_close closes it */
    struct keyring keys;
    struct waker wakers[VOTING_PARTS];
    uint64_t log_bytes; /* see struct voter_config for this and the next field; 0: the default */
    size_t piece_bytes;
};

struct voting {
    struct host *host;
    struct voter *voter;
    struct decider *decider;
    struct store store;
    struct backup *backup; /* NULL without a store */
};

/* Reads the disk. NULL: *error says why. */
struct voting *voting_open(const struct voting_config *config, struct buf *error);
int64_t voting_step(struct voting *v, enum voting_part part); /* returns when to call again, by the monotonic clock */
void voting_close(struct voting *v);                          /* no step or client may be running */

#endif
