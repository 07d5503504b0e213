/* The migrator's state, and the functions that its files share. A step function returns the time at which it is due again. */
#ifndef ANNEAL_NET_GROUPS_MIGRATION_STATE_H
#define ANNEAL_NET_GROUPS_MIGRATION_STATE_H

#include "core/minmax.h"
#include "net/clients/host.h"
#include "net/routing/transfer/key_hold.h"
#include "net/routing/transfer/key_repairs.h"
#include "net/routing/transfer/requests.h"
#include "net/groups/migration/late_writes.h"
#include "net/groups/migration/migrator.h"
#include "net/groups/migration/slot_keys.h"

#define BATCHES_AT_ONCE 64U

/* Messages on STREAM_MOVE. A participant answers its coordinator's requests (net/routing/transfer/requests.h) in order.
 *
 *   answer := is-done token view text        text: a slot map after JOIN and COMMIT, or the reason of a failure */
enum move_request {
    MOVE_JOIN,   /* text: a map; number: 0, or the hash that the map must have. Locks out other coordinators while the stream is open */
    MOVE_TELL,   /* text: a map to publish */
    MOVE_FREEZE, /* text: a map; number: the ballot. The answer's token covers all writes to the frozen keys */
    MOVE_AWAIT,  /* text: tokens, whose writes the participant waits for */
    MOVE_CLEAR,  /* deletes keys that an earlier attempt or a losing map has left */
    MOVE_KEYS,   /* text: a batch (slot_keys.h); number: its shard, from the first frozen one. The answer's token covers the copies */
    MOVE_HOLD,   /* AWAIT, and then waits for the disk and the object store */
    MOVE_COMMIT,
    MOVE_ADOPT,  /* text: a batch of revocations; number: their shard */
    MOVE_MERGE,  /* text: records of late_writes.h; number: their shard */
    MOVE_EXPECT, /* copies follow; number: their receiver (failed_copies.c) */
    MOVE_KINDS
};

struct participant {
    struct mailbox mail;
    uint64_t stream, coordinator; /* 0: this node is in no migration */
    struct fifo requests;
    bool is_saving;        /* the first request waits only for the disk and the store */
    uint32_t shards_quiet; /* of the attempt, for FREEZE */
    int64_t since_us, joined_us;
    struct claim attempt; /* valid if is_frozen */
    struct slot_keys keys;
    struct key_hold hold;
    struct key_repairs repairs;
    struct key_writer writer;
    struct late_merge merge;
    struct {
        struct buf record;   /* failed_copies.c */
        bool are_everywhere; /* an attempt has committed, and no copy has followed */
    } copies;
};

/* A participant, as its coordinator sees it. */
struct participant_stream {
    uint64_t node, stream;
    bool is_source; /* it is in the coordinator's group */
    unsigned unanswered;
    struct gossip_token token;
    uint64_t view;
};

struct coordinator {
    struct mailbox mail;
    unsigned stage; /* coordinator.c */
    struct participant_stream *participants, *self, *receiver;
    size_t participant_count;
    struct claim move;
    struct slot_set slots;
    struct slot_keys keys;
    size_t batch_bytes[BATCHES_AT_ONCE], batch_count; /* a ring */
    bool is_first_step, has_packed;
    uint64_t step_bytes, keys_sent;
    int64_t progress_us, step_us; /* the last progress; the start of the present shard */
    int64_t frozen_us;            /* how long the last attempt took to commit */
    int64_t resume_us, patience_us;
    uint64_t plan_stamp; /* a new plan ends the pause */
    char obstacle[OBSTACLE_BYTES];
};

struct refresh {
    struct mailbox mail;
    struct buf streams; /* that wait for an answer */
    uint64_t refresh_id;
    int64_t began_us, answered_us; /* of the last round, and of the last one that got a map */
    int64_t stepped_us, stale_since_us;
};

struct orphan_scan {
    uint32_t shard, database, cursor;
    uint32_t hurried;   /* shards that are left to scan at full speed */
    uint64_t *versions; /* by shard: a hash of its write count and the map at its last scan */
    uint64_t group_view;
    int64_t due_us;
};

struct returns {
    struct buf tokens; /* of the other members */
    uint64_t group_view;
    int64_t tokens_us, missed_us, unsettled_us, count_us, warn_us;
    bool has_caught_up; /* with all members, since one was last away */
};

struct handover {
    struct mailbox mail;
    uint64_t stored; /* a hash of the losing maps */
    uint64_t swept;  /* `stored` after the last complete sweep */
    bool is_due;
    bool is_sending_keys, has_sent_keys; /* has_sent_keys: the receiver has confirmed the last batch */
    struct participant_stream receiver;
    struct buf names; /* of the revocations that were sent */
    size_t backlog;   /* of the stream, at the last step */
    uint64_t founded; /* of the map by which they were sent */
    int64_t due_us;
};

struct migrator {
    struct host *host;
    struct node *node;
    struct group_state *grouped;
    struct slot_map *slot_map;
    struct gossip *mesh;
    const struct group_id *group;
    struct rng rng;
    int64_t now_us, loaded_us; /* loaded_us is 0 while the node loads */
    struct roster_nodes nodes;
    struct join_state join;    /* of the mesh, from just before `nodes` */
    uint64_t self, group_view; /* group_view: a hash of this group's members, by its own gossip */
    bool has_ungrouped;        /* some members are in no group yet */
    int64_t members_read_us;
    /* A copy of the slot map, and the versions of it that were last copied, stored and published. */
    struct map map;
    struct buf packed;
    uint64_t hash, copied, stored, published;
    uint64_t *served;             /* by shard: a hash of the slots in which this group has its keys */
    uint64_t holders;             /* a hash of the groups in the map that is published */
    int64_t stored_us, mapped_us; /* mapped_us: when the node first had both its data and a map */
    uint64_t code_changes;        /* when the stored maps were last read */
    uint64_t bootstrap_refresh_id;
    bool has_bootstrapped;
    bool is_open; /* the map is known to be current, and may be published */
    struct announcement announced;
    uint64_t announced_epoch;
    int64_t announced_us, warned_us;
    struct {
        struct mailbox mail;
        uint64_t stream;
        int64_t due_us;
        uint64_t answerer; /* the last node that answered, or 0 */
    } exchange;
    struct participant participant;
    struct coordinator coordinator;
    struct refresh refresh;
    struct durability *durability;
    struct orphans *orphans;
    struct orphan_scan orphan_scan;
    struct returns returns;
    struct handover handover;
    struct heavy_slots *heavy_slots;
};

/* The time of the next poll. The interval grows with the wait. */
static inline int64_t next_poll_us(const struct migrator *m, int64_t since_us) {
    return m->now_us + 100 + min_i64((m->now_us - since_us) / 8, 50 * MS);
}

/* maps.c */
bool maps_settle(struct migrator *m); /* true if all that the slot map has learned is in `map`, stored and published */
void maps_change(struct migrator *m); /* the caller has changed `map` */
int64_t maps_step(struct migrator *m);
void maps_init(struct migrator *m, struct waker waker);
void maps_fini(struct migrator *m);
void maps_wake_clients(struct migrator *m);

/* refresh.c */
int64_t refresh_step(struct migrator *m);
void refresh_init(struct migrator *m, struct waker waker);
void refresh_fini(struct migrator *m);

/* durability.c */
void durability_mark(struct migrator *m, uint32_t shard);
void durability_mark_map(struct migrator *m);
enum status durability_poll(struct migrator *m);          /* OK: the shards are on disk as they were when marked. ERR_BUSY: not yet */
unsigned durability_flags(const struct migrator *m);      /* for the announcement */
int64_t durability_patience_us(const struct migrator *m); /* the time that a participant gets to save a shard */
int64_t durability_step(struct migrator *m);
void durability_init(struct migrator *m);
void durability_fini(struct migrator *m);

/* orphans.c and orphan_scan.c */
bool orphans_is_foreign(const void *migrator, struct bytes stored_name); /* false while the key's slot migrates */
void orphans_suspect(struct migrator *m);
void orphans_found(struct migrator *m);                             /* in the shard that is being scanned */
void orphans_compare(struct migrator *m, const struct map *before); /* m->map has just replaced `before` */
void orphans_witness(struct migrator *m);                           /* this node has all writes of its group's coordinator */
unsigned orphans_flags(const struct migrator *m);                   /* for the announcement; 0: no orphan is known */
bool orphans_are_swept(const struct migrator *m);
uint64_t orphans_ballot(const struct migrator *m, uint32_t shard, struct bytes stored_name); /* of its tombstones, if the key has moved */
void orphan_scan_hurry(struct migrator *m);
int64_t orphans_step(struct migrator *m);
int64_t orphan_scan_step(struct migrator *m);
void orphans_init(struct migrator *m);
void orphans_fini(struct migrator *m);

/* returns.c */
void returns_prepare(struct migrator *m);           /* decides whether the coordinator's attempt writes tombstones */
bool returns_allow_clear(const struct migrator *m); /* false: CLEAR might delete late writes */
void returns_warn(struct migrator *m);              /* of tombstones that exceed their budget */
unsigned returns_flags(const struct migrator *m);
void returns_step(struct migrator *m);

/* failed_copies.c */
bool failed_copies_begin(struct migrator *m, uint64_t receiver); /* false: it has to wait */
void failed_copies_commit(struct migrator *m);
void failed_copies_end(struct migrator *m);
void failed_copies_drop(struct migrator *m); /* all members have all copies of earlier attempts */

/* handover.c */
bool handover_send_keys(struct migrator *m, const struct group_id *to, uint32_t shard, struct bytes records); /* false: try later */
void handover_step(struct migrator *m);
void handover_init(struct migrator *m, struct waker waker);
void handover_fini(struct migrator *m);

uint64_t migrator_read_group(struct migrator *m); /* returns group_view */
void bootstrap_step(struct migrator *m);
int64_t targets_step(struct migrator *m);

/* participant.c */
int64_t participant_step(struct migrator *m);
void participant_list_quits(const struct migrator *m, struct announcement *out);
void participant_thaw(struct migrator *m); /* ends attempts that no node can commit any more */
void participant_init(struct migrator *m, struct waker waker);
void participant_fini(struct migrator *m);

/* coordinator.c */
uint32_t coordinator_span_most(const struct migrator *m); /* shards that one attempt may freeze */
bool coordinator_is_idle(const struct migrator *m);       /* no attempt runs */
int64_t coordinator_step(struct migrator *m);
void coordinator_init(struct migrator *m, struct waker waker);
void coordinator_fini(struct migrator *m);

/* requests.c: the coordinator's streams. */
const struct roster_node *best_node_of(const struct migrator *m, const struct group_id *group, bool wants_near); /* NULL: none serves */
bool coordinator_is_self(const struct migrator *m);
bool participants_connect(struct migrator *m); /* false: coordinator.obstacle says why */
enum audience { TO_SOURCE = 1, TO_TARGET = 2, TO_ALL = 3 };
void request_one(struct migrator *m, struct participant_stream *p, enum move_request kind, uint64_t number, struct bytes text);
void request_all(struct migrator *m, enum audience to, enum move_request kind, uint64_t number, struct bytes text);
bool participants_read_answers(struct migrator *m); /* false: one has failed, and coordinator.obstacle says how */
bool participants_have_answered(const struct coordinator *c);
bool participants_are_complete(struct migrator *m); /* false: an answer to FREEZE names other members; sets the obstacle */
void participants_disconnect(struct migrator *m);
void coordinator_set_obstacle(struct coordinator *c, const char *format, ...) __attribute__((format(printf, 2, 3)));

#endif
