/* The state of a voter, for the files of this folder. All functions here need its lock. */
#ifndef ANNEAL_NET_DECIDED_RAFT_STATE_H
#define ANNEAL_NET_DECIDED_RAFT_STATE_H

#include <raft.h>

#include "net/decided/raft/voter.h"
#include "persist/decided/raft_log_file.h"

/* consensus.c lists the behaviour of this library version that it relies on. */
/* Later versions of the library change the ownership of entries and messages. */
_Static_assert(RAFT_VERSION_NUMBER == 2201, "anneal needs exactly version 0.22.1 of cowsql's raft: see net/docs/install.md");

/* The streams to and from another voter. */
struct raft_peer {
    uint64_t node;
    uint64_t stream_out, stream_in; /* 0: none */
    uint64_t snapshot_stream;       /* the stream that carries `snapshot`; 0: none */
    struct spool *snapshot;
    uint64_t snapshot_index;
    size_t shipped;    /* chunks sent so far */
    int64_t trip_us;   /* round trip time (timeouts.c) */
    bool has_pre_vote; /* the peer got this voter's pre-vote since the last vote or heartbeat (timeouts.c) */
    struct {
        uint64_t id, term;
        uint64_t sent; /* the last entry sent; 0: the peer's match index is unknown */
        int64_t next_us;
        unsigned char version;
    } entries; /* entries.c */
};

/* One write of storage.c. All kinds after WRITE_APPEND are steps that replace the file. */
enum disk_write_kind { WRITE_NONE, WRITE_APPEND, WRITE_ASIDE, WRITE_PART, WRITE_COPY, WRITE_END };
struct disk_write {
    enum disk_write_kind kind;
    struct buf batch; /* only the writer thread uses `batch` and `counted` */
    uint64_t counted;
    uint64_t term, vote, last; /* as written in the batch. `last` falls when its entries are replaced */
    bool is_obsolete;          /* the whole Raft log was replaced meanwhile */
    bool checks_file;          /* the writer first checks that the file still exists */
    int64_t began_us;
    struct buf dropped; /* the spools that the writer drops with this write */
};

struct voter {
    struct voter_config config;
    uint64_t node;
    pthread_mutex_t lock;
    int64_t now_us;
    struct mailbox mail, snapshot_mail;
    struct raft_log raft_log;
    struct voter_memory {
        uint64_t counted;                          /* see queues_count */
        uint64_t before, snapshot, trailing_bytes; /* two indexes, and the bytes of the entries between them */
    } memory;
    uint64_t epoch, leadership, leaderships, commit;
    unsigned trip_ms;        /* round trip to the farthest voter (timeouts.c) */
    unsigned sync_ms;        /* how long a majority needs for a sync (timeouts.c) */
    struct voter_view shown; /* the view at the last check for waking the reader */

    struct {
        struct raft_log_file file; /* only the writer uses it */
        struct disk_write write;   /* the write in progress */
        uint64_t saved;            /* the last entry that is synced */
        bool owes_vote;            /* term or vote is not synced yet */
        bool is_outdated;          /* the file must be replaced, and Raft pauses until it is */
        bool is_long;              /* the file should be replaced, since there is a newer snapshot */
        bool snapshot_failed;      /* replacing the file has failed, but the old one still takes entries */
        bool restarts_rewrite, sets_aside, has_failed;
        int64_t again_us, check_us;
        uint64_t copied, copy_end; /* the new file has the entries up to `copied` */
        uint64_t waiting_bytes;    /* size of the entries that no write has taken yet */
        int64_t slowest_us, slowest_until_us;
        struct buf dropped; /* pointers to spools; see storage_drop_later */
    } disk;                 /* storage.c */

    struct {
        struct raft raft;
        bool runs, installs;
        int64_t leader_seen_us;                  /* when the last AppendEntries arrived */
        struct raft_snapshot_metadata installed; /* valid while `installs` is set */
        struct buf held;                         /* (node message)*: messages that wait for the disk */
        struct raft_member leader;               /* the sender of the last valid AppendEntries */
        uint64_t leader_term;                    /* the term of that AppendEntries */
        int64_t answered_us;                     /* when this follower last answered the leader */
    } raft;                                      /* consensus.c */

    struct {
        int64_t voted_us;    /* 0: this voter waits for no election's result */
        int64_t transfer_us; /* when this leader began to hand over */
    } election;              /* timeouts.c */

    struct {
        struct raft_peer at[2 * RAFT_MEMBERS_MAX];
        size_t count;
    } peers; /* messages.c */

    struct {
        uint64_t stream; /* 0: no snapshot is arriving */
        struct buf head; /* the packed Raft message (messages.c) */
        struct spool *data;
        uint64_t node, length, newest; /* newest: the highest stream number so far */
    } arriving;                        /* snapshots.c */
    struct {
        bool is_there, is_wanted;
        uint64_t kept; /* see voter_keep_log */
        struct raft_log_snapshot snapshot;
    } offer; /* snapshots.c */

    struct {
        uint64_t drawn_ms;
        int64_t look_us;
        int64_t listens_us; /* since when this spare has listened for an existing lineage; 0: not yet */
        int64_t removed_us; /* since when the leader's membership has lacked this node; 0: it is listed */
        bool is_damaged;    /* the Raft log was salvaged from a damaged file, and has a new id */
        bool is_broken;     /* see voter_fail */
        bool recovers;
    } member; /* membership.c */

    struct {
        uint64_t node;   /* see voter_table_rival */
        int64_t kept_us; /* when this voter last had no reason to give way */
        bool stops_writes;
    } rival; /* membership.c */

    struct {
        uint64_t node; /* the node whose vote is being restored; 0: none */
        struct quorum_check check;
    } repair; /* changes.c */

    struct {
        _Atomic uint64_t offered, ceiling; /* bytes of decided keys that another leader would accept, and that a majority can hold */
        bool has_successor;                /* another voter can take over if this leader cannot write its snapshot */
        int64_t had_room_us, again_us;
        int64_t overtaken_us; /* when the others committed beyond the write in progress */
    } succession;             /* succession.c */

    struct {
        const char *_Atomic why_not;
        bool was_ready;
        _Atomic uint64_t applied; /* see voter_tell_applied */
        int64_t since_us, met_us; /* when the wait for a leader began; when the other groups were reached */
        uint64_t term, index;     /* the goal of this round of catching up; term 0: none */
        int64_t round_us;
    } readiness; /* readiness.c */

    struct {
        struct summary summary;
        struct voter_capacity capacity;
        struct buf rule;
        uint64_t rule_index, digest;
        int64_t next_us;
    } announced; /* voter.c */
};

static inline bool raft_is_ready(const struct voter *v) { return v->raft.runs && !v->disk.is_outdated; }
static inline int64_t election_us(const struct voter *v) { return v->raft.raft.election_timeout * MS; }
void voter_lock(struct voter *v); /* also reads the clock */

/* consensus.c: drives the library. */
void consensus_start(struct voter *v); /* starts the library from the Raft log */
void consensus_stop(struct voter *v);
/* The caller keeps the message's entries. For InstallSnapshot, this takes the reference to the data of `snapshot`. */
void consensus_receive(struct voter *v, struct raft_message *message, const struct raft_log_snapshot *snapshot);
int64_t consensus_tick(struct voter *v);                                                 /* returns when to call again */
void consensus_saved(struct voter *v);                                                   /* call it after a sync */
uint64_t consensus_submit(struct voter *v, enum raft_entry_type type, struct buf *data); /* takes the data; returns the index, or 0 */
void consensus_send(struct voter *v, uint64_t node, const struct raft_message *m);
bool consensus_submit_membership(struct voter *v, const struct membership *membership);
void consensus_compact(struct voter *v, const struct raft_log_snapshot *snapshot, uint64_t trailing);
bool consensus_transfer(struct voter *v, uint64_t id);
struct entry membership_entry(uint64_t term, const struct membership *membership);
bool entry_membership(struct bytes data, struct membership *out) MUST_CHECK;
/* Sets *out to the membership in force at `index`, and returns the index of the entry that set it. */
uint64_t membership_after(const struct raft_log *l, uint64_t index, struct membership *out);
void membership_now(const struct voter *v, struct membership *out); /* the latest membership, even if uncommitted */

/* messages.c: Raft's messages as bytes. */
struct raft_peer *peer_of(struct voter *v, uint64_t node);
void message_pack(const struct voter *v, const struct raft_message *message, struct buf *out);
void message_send(struct voter *v, uint64_t node, struct bytes message);
void message_take(struct voter *v, uint64_t node, struct bytes message, struct spool *snapshot_data); /* snapshot_data may be NULL */
void messages_take_letters(struct voter *v);
void peers_forget(struct voter *v);

/* entries.c: sends a leader's entries. */
void entries_send(struct voter *v, struct raft_peer *c, const struct raft_message *wanted); /* replaces the library's message */
void entries_answered(struct voter *v, struct raft_peer *c, const struct raft_message *answer);
void entries_flush(struct voter *v, struct raft_peer *c);
bool entries_flow(const struct voter *v, const struct raft_peer *c); /* true if the peer gets the entries after c->entries.sent */
int64_t entries_tick(struct voter *v);                               /* returns when to call again */

/* timeouts.c: fits Raft's timers to the network and the disks. */
void timeouts_tick(struct voter *v);
void timeouts_hold(struct voter *v);                         /* call it before the library checks its timers */
void timeouts_note_vote(struct voter *v);                    /* a term or vote is synced */
void timeouts_note_pre_vote(struct voter *v, uint64_t node); /* this voter has granted a pre-vote */
void timeouts_note_leader(struct voter *v);

/* snapshots.c: takes new snapshots, and ships them to voters that lack entries. */
void snapshots_ship(struct voter *v, uint64_t node, struct bytes head);
void snapshots_end_shipping(struct voter *v, struct raft_peer *c);
int64_t snapshots_tick(struct voter *v); /* returns when to call again */
bool snapshot_is_wanted(const struct voter *v);
void snapshots_forget(struct voter *v);

/* footprint.c: counts and limits the memory of the Raft log. */
void footprint_count(struct voter *v);
uint64_t footprint_log_bytes_max(const struct voter *v);      /* limit on the Raft log after the snapshot */
uint64_t footprint_catch_up_bytes_max(const struct voter *v); /* limit on the Raft log kept for a lagging voter */

/* storage.c: writes the Raft log. */
void storage_rewrite(struct voter *v);                                  /* call it after a change that an appended batch cannot express */
void storage_note_entry(struct voter *v, uint64_t index, size_t bytes); /* call it after raft_log_put */
bool storage_has_work(const struct voter *v);                           /* the writer must be woken */
bool storage_is_congested(const struct voter *v);                       /* more than a batch waits for the disk */
int64_t storage_busy_us(const struct voter *v);                         /* the age of the write in progress, or 0 */
int64_t storage_slowest_us(const struct voter *v);                      /* about the longest recent write that has ended */
/* Hands the reference to the writer thread. Dropping the last one may delete a large file, which is too slow under the lock. */
void storage_drop_later(struct voter *v, struct spool **spool);
/* The writer calls these three in turn. */
int64_t storage_plan(struct voter *v);                      /* returns when to continue */
enum status storage_perform(struct voter *v);               /* runs without the lock */
bool storage_complete(struct voter *v, enum status status); /* true: voter_step has work */
void storage_close(struct voter *v);
/* A follower accepts entries no faster than its disk writes them. The rest wait in the leader's Raft log. */
static inline bool raft_defers_mail(const struct voter *v) { return storage_is_congested(v) && v->raft.raft.state == RAFT_FOLLOWER; }

/* changes.c: a leader changes the membership. */
void changes_tick(struct voter *v);
uint64_t member_match(struct voter *v, uint64_t id); /* the last entry that the member has acknowledged */
bool member_has_caught_up(struct voter *v, uint64_t node, uint64_t id);
bool has_lost_vote(const struct membership *membership, uint64_t node, uint64_t id); /* `id`: the node's current Raft id */

/* succession.c: leadership transfer. */
void succession_tick(struct voter *v);
bool succession_hand_over(struct voter *v, const struct membership *membership); /* false: no other voter is reachable */

/* readiness.c: tells a rolling restart when to go on. */
void readiness_begin(struct voter *v);
void readiness_tick(struct voter *v, bool has_joined);

/* membership.c: how a node becomes a member, and leaves. */
void membership_begin(struct voter *v, bool is_damaged);
void membership_tick(struct voter *v, bool has_joined);
void membership_invited(struct voter *v, struct lineage lineage); /* a leader has sent entries to this spare */

#endif
