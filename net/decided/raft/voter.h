/* A voter: this node's part in the Raft group that orders the writes to decided keys. It replicates **proposals**, which are byte strings,
 * and knows nothing of keys. The consensus is that of cowsql's raft. Sans-I/O: it uses a disk port, streams and the clock.
 *
 * Threads: one thread calls voter_step. Another, the writer, calls voter_write, and only that one waits for syncs. Any thread may call the
 * rest, with no shard locked. So neither a long command nor a slow disk delays heartbeats, and commands run while the batch before is
 * synced. */
#ifndef ANNEAL_NET_DECIDED_RAFT_VOTER_H
#define ANNEAL_NET_DECIDED_RAFT_VOTER_H

#include "net/decided/raft/voter_table.h"
#include "net/node/mailbox.h"
#include "persist/disk/disk.h"

struct voter_config {
    struct gossip *gossip; /* the gossip instance that reaches all nodes */
    struct clock_port clock;
    struct voter_table *voter_table;
    struct disk_port disk;
    uint64_t cluster;  /* a hash of the cluster's name */
    unsigned founders; /* the option `voters` */
    unsigned election_ms;
    uint64_t log_bytes; /* a longer Raft log is compacted once it also exceeds half the keys' size. As much is kept before the snapshot */
    size_t piece_bytes; /* longer proposals take several entries, so that heartbeats pass between them */
    struct waker own, reader; /* wake the thread of voter_step, and the one that polls voter_look */
    struct gossip *group;     /* the gossip of this node's data, which has the time */
    bool is_election_set;     /* false: election_ms is a minimum, and grows with the round trip */
    bool voter_only;          /* the node holds no merged keys */
    struct waker writer;
    bool has_backup; /* leaders upload to an object store */
};
#define VOTER_LOG_BYTES (8U << 20)
#define VOTER_PIECE_BYTES ((256U << 10) - 16) /* with its flags, an entry must not spill into the next size class of malloc */

/* Reads the disk. NULL: *error says why. */
struct voter *voter_open(const struct voter_config *config, struct buf *error);
void voter_close(struct voter *v);
/* `has_joined`: the node has reached its cluster, if there is one. Returns when to call again, by the monotonic clock. */
int64_t voter_step(struct voter *v, bool has_joined);
/* Performs the write that the last call has planned, and plans the next. Returns when to call again. */
int64_t voter_write(struct voter *v);
bool voter_will_sync(const struct voter *v); /* for the writer: the planned write has a sync. The simulator delays such a call */

struct voter_view {
    uint64_t epoch;      /* changes when the whole Raft log is replaced; the reader then restarts from the snapshot */
    uint64_t leadership; /* 0: this voter does not lead. Else a number that changes each time it becomes leader */
    struct lineage lineage;
    uint64_t before, commit; /* the entries after `before` are here; those up to `commit` will never change */
    uint64_t snapshot;       /* the snapshot's last index */
    bool wants_snapshot;
    uint64_t log_bytes;  /* size of the Raft log after the snapshot */
    const char *refusal; /* a leader's error for writes, or NULL */
    bool disk_fails;     /* the voter cannot write its Raft log or its snapshot */
};
struct voter_view voter_look(struct voter *v);

/* Appends a proposal to the Raft log, and returns the index of its last entry. 0: the leadership is over, and the proposal may or may not
 * be committed. */
uint64_t voter_submit(struct voter *v, uint64_t leadership, struct bytes proposal);
/* As voter_submit, for a proposal that is not in memory. 0 also if it cannot be read, or if another entry has come in between. */
uint64_t voter_submit_spool(struct voter *v, uint64_t leadership, struct spool *proposal);
/* Replaces *proposal by the next committed proposal after *index, and moves *index to its end. False: there is none yet, or the epoch is over, or
 * *index is before view.before. *index may have moved over entries without a proposal. */
bool voter_read(struct voter *v, uint64_t epoch, uint64_t *index, struct buf *proposal);
/* As voter_read, but passes the proposal to `take` in pieces, without a copy. */
bool voter_read_pieces(struct voter *v, uint64_t epoch, uint64_t *index, void (*take)(void *arg, struct bytes piece), void *arg);
/* Returns a reference to the snapshot's data (NULL if it is empty), and sets the snapshot's epoch and index. */
struct spool *voter_snapshot(struct voter *v, uint64_t *epoch, uint64_t *index);
/* Offers `data` as the snapshot after entry `index`, and takes over the reference. The snapshot is used once that entry is committed. A
 * leader passes its leadership if the entry may be uncommitted; others pass 0. */
void voter_offer_snapshot(struct voter *v, uint64_t epoch, uint64_t leadership, uint64_t index, struct spool *data);
struct spool_config voter_spool_config(const struct voter *v);  /* for the one thread that makes snapshots */
void voter_keep_log(struct voter *v, uint64_t index);           /* keeps the entries after `index`, as for a lagging voter; 0: none */
void voter_want_snapshot(struct voter *v);                      /* requests a snapshot although the Raft log is short */
void voter_want_snapshot_with(struct voter *v, uint64_t index); /* requests a snapshot, unless the newest covers `index` */
/* Sets the summary and the rule that this voter announces. The rule must be committed. */
void voter_tell(struct voter *v, const struct summary *summary, uint64_t rule_index, struct bytes rule);
void voter_tell_capacity(struct voter *v, struct voter_capacity capacity);
/* Returns the leader's limit for the decided keys in bytes, given its own limit `own`. UINT64_MAX: no limit. */
uint64_t voter_memory_limit(struct voter *v, uint64_t own);
void voter_tell_applied(struct voter *v, uint64_t index); /* the keys in memory have all proposals up to this entry */
const char *voter_why_unready(struct voter *v);           /* for /readyz. NULL: the next voter may restart */
/* Takes this voter out of Raft until the next start, because an entry cannot be applied. */
void voter_fail(struct voter *v);

/* Poll the functions below while they return CHANGE_PENDING. *why explains CHANGE_REFUSED. */
enum change_status { CHANGE_DONE, CHANGE_PENDING, CHANGE_REFUSED };
/* A barrier entry by which a leader finds out which voters answer. Starts as {0} for each command. */
struct quorum_check {
    uint64_t leadership, index;
    int64_t end_us;
};
/* For a leader: gives the node `added` a vote, once it has caught up, and then takes that of `removed` away. Either may be 0. A leader that is
 * removed hands over, and the next one must go on. */
enum change_status voter_change(struct voter *v, uint64_t added, uint64_t removed, struct quorum_check *check, struct buf *why);
/* Begins a new lineage with all that this voter has in its log, and with no other voter. *begun is false in the first call. Without `is_forced`
 * nothing changes, and *why says what would happen. */
enum change_status voter_recover(struct voter *v, bool is_forced, bool *begun, struct buf *why);
/* For a node that stops: lets another voter lead. */
enum change_status voter_hand_over(struct voter *v);

#endif
