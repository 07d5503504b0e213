/* A node's knowledge of the voters, from their announcements (gossip/services/streams.h): who leads, who votes, and which keys are decided. Every
 * node has a voter table. Safety never depends on it: a leader that is outdated cannot commit, and a leader checks each key against its own
 * rule.
 *
 * Threads: any. */
#ifndef ANNEAL_NET_DECIDED_RAFT_VOTER_TABLE_H
#define ANNEAL_NET_DECIDED_RAFT_VOTER_TABLE_H

#include "gossip/services/streams.h"
#include "net/node/mailbox.h"
#include "net/routing/locating/rule.h"
#include "persist/decided/raft_log.h"

#define VOTER_ANNOUNCE_EVERY_MS 500
#define VOTER_ANNOUNCEMENT_FRESH_MS 2000 /* a node whose last announcement is older counts as unreachable */
#define VOTERS_TRIP_MS_MAX 2500          /* timeouts adapt to round trips up to this limit */
#define VOTERS_SYNC_MS_MAX 10000         /* timeouts adapt to sync times up to this limit */

/* An observer has `voter no`, and announces only that a lineage exists. The numbers are part of the wire format. */
enum voter_role { VOTER_OBSERVER, VOTER_SPARE, VOTER_FOUNDING, VOTER_FOLLOWER, VOTER_LEADER, VOTER_FAILED, VOTER_ROLES };

/* The decided keys, as a voter has applied them. */
struct summary {
    uint64_t bytes;
    struct database_counts databases[DATABASES_MAX];
    struct database_ttls ttls[DATABASES_MAX]; /* only the leader's */
};

/* Bytes of decided keys that a voter can hold. UINT64_MAX: no limit. */
struct voter_capacity {
    uint64_t maxmemory;
    uint64_t limit;   /* the room besides the voter's merged keys */
    uint64_t offered; /* below this size, the voter can take over from a full leader */
};
#define VOTER_CAPACITY_UNKNOWN ((struct voter_capacity){UINT64_MAX, UINT64_MAX, 0})

struct voter_announcement {
    enum voter_role role;
    uint64_t id, drawn_ms;
    struct lineage lineage;    /* the sender's lineage, or the one that it is founding or knows of */
    uint64_t term, leadership; /* leadership: counts the times that this process has begun to lead */
    uint64_t last_index, last_term;
    uint64_t options;    /* a hash of the rule in the sender's options */
    uint64_t rule_index; /* the number of the rule in force; 0: unknown */
    struct membership membership;
    bool is_committed;               /* the sender leads, and its membership is committed */
    uint64_t lags[RAFT_MEMBERS_MAX]; /* from a leader: how many committed entries each member lacks */
    struct summary summary;
    /* The fields below are sent after the rule. */
    unsigned trip_ms; /* round trip to the sender's farthest voter */
    unsigned sync_ms; /* the sender's slowest recent disk write, which may still be in progress */
    struct voter_capacity capacity;
    bool is_voter_only;
};

/* Only ANNEAL VOTER RECOVER replaces a lineage, and gives the new one an even id. Up to release 0.3.0, the id was the Raft id of the
 * recovering voter. */
static inline bool lineage_is_recovered(struct lineage lineage) { return lineage.id && lineage.id % 2 == 0; }
static inline bool voter_replaces(const struct voter_announcement *a, struct lineage other) {
    return lineage_is_younger(a->lineage, other) && (lineage_is_recovered(a->lineage) || membership_find(&a->membership, a->lineage.id));
}

struct voter_table_config {
    struct gossip *gossip;
    struct clock_port clock;
    const struct config *options;
    bool is_voter;
    const struct rule *_Atomic *rule;      /* receives the rule for this node's clients, or NULL. Valid until voter_table_free */
    void (*led)(void *arg, uint64_t node); /* called for a new leader or leadership, with the lock of gossip held */
    void *arg;
    _Atomic int64_t *rule_is_new_until_us; /* set together with `rule`; may be NULL */
    struct waker rule_waker;               /* rung after the rule has changed */
};

struct voter_table *voter_table_new(const struct voter_table_config *config);
void voter_table_free(struct voter_table *t);
void voter_table_follow_options(struct voter_table *t); /* call it when decided-keys or decided-databases may have changed */
uint64_t voter_table_options(struct voter_table *t);    /* see voter_announcement.options */
uint64_t voter_table_rule_number(struct voter_table *t, struct lineage lineage); /* the rule in force; 0 for another lineage */
/* These carry the voters' rule across a restart. Packing appends nothing if no rule is known, and restoring ignores malformed bytes. */
void voter_table_pack_rule(struct voter_table *t, struct buf *out);
void voter_table_restore_rule(struct voter_table *t, struct bytes packed);
void voter_table_announce(struct voter_table *t, const struct voter_announcement *own, struct bytes rule);

/* These return false if there is no such announcement from the last VOTER_ANNOUNCEMENT_FRESH_MS. voter_table_leader then
 * sets *out to the last leader's, a follower's, or {0}. */
bool voter_table_get(struct voter_table *t, uint64_t node, struct voter_announcement *out);
bool voter_table_leader(struct voter_table *t, uint64_t *node, struct voter_announcement *out);
bool voter_table_member(struct voter_table *t, const struct raft_member *m,
                        struct voter_announcement *out); /* also false if the member has lost its Raft log */
/* A rival leads another lineage than this voter's, and neither replaces the other. Returns its node, or 0. */
uint64_t voter_table_rival(struct voter_table *t, struct voter_announcement *out);
/* Stores the reachable nodes, in the order of their ids, and returns how many. */
size_t voter_table_nodes(struct voter_table *t, uint64_t nodes[GOSSIP_LINKS]);
unsigned voter_table_trip_ms(struct voter_table *t);       /* the longest round trip that a reachable voter or the last leader announces */
unsigned voter_table_sync_ms(struct voter_table *t);       /* the sync_ms within which a majority stays; 0: no majority is reachable */
struct lineage voter_table_lineage(struct voter_table *t); /* the last leader's lineage, or else any that has begun */

#endif
