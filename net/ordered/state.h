/* What the files of this folder share. `lock` guards all fields that are not atomic or constant. */
#ifndef ANNEAL_NET_ORDERED_STATE_H
#define ANNEAL_NET_ORDERED_STATE_H

#include "net/ordered/delegations.h"
#include "net/ordered/ordering.h"
#include "net/routing/forwarding/route.h"
#include "net/routing/serving/serving.h"

#define BEAT_US 250000                               /* between the announcements of a sequencer or delegate */
#define STALL_US 1000000                             /* a process that has not stepped for so long may have been replaced */
#define LEASE_US (ORDERING_TIMEOUT_US - 2 * BEAT_US) /* of a delegate, from its last announcement that the sequencer has confirmed */
#define HOME_WAIT_US INT64_C(15000000)               /* then a command without a home gets TRYAGAIN */

/* The messages of STREAM_SEQUENCER, each with three numbers. README.md explains them. */
enum sequencer_item {
    ITEM_ASK,
    ITEM_ANSWER,
    ITEM_OFFER,
    ITEM_GRANT,
    ITEM_PLAIN_SCRIPT,
    ITEM_RECALL,
    ITEM_RETURN,
    ITEM_NEED,
    ITEM_SYNC,
    ITEM_SYNCED,
    SEQUENCER_ITEMS
};
struct sequencer_message {
    enum sequencer_item item;
    uint64_t subject; /* a term, a name or a script */
    uint64_t delegate;
    int64_t stamp_us;
};

enum readiness_tier { TIER_GONE, TIER_LOADING, TIER_STOPPING, TIER_UNREADY, TIER_READY };
enum sequencer_role { ROLE_FOLLOWS, ROLE_ASKS, ROLE_SERVES };

/* What a member announces. */
struct candidate {
    uint64_t node, run_id, started_ms, region; /* region: a hash of its name */
    enum readiness_tier tier;
    bool is_preferred, evicts;
    enum sequencer_role role;
    uint64_t term;       /* counts its rounds */
    uint64_t reaches;    /* the sequencer that it follows and has heard a moment ago; 0: none */
    bool reaches_best;   /* it hears no better candidate than that one */
    int64_t stamp_us;    /* by its own clock */
    int64_t interval_us; /* until its next announcement */
};

struct ordering_peer {
    struct candidate said;
    int64_t heard_us;
    uint64_t ask_stream, ask_term; /* its ASK that this node has not accepted yet; 0: none */
    uint64_t ask_delegate;         /* the delegate that the asker has lost; 0: none */
    /* While this node asks or serves. */
    uint64_t stream;
    int64_t opened_us;
    bool is_asked, has_answered;
};

enum home { HOME_UNKNOWN, HOME_HERE, HOME_SEQUENCER, HOME_DELEGATE };
enum stop_phase { STOP_NOT, STOP_PREPARES, STOP_HANDS_OVER };

struct ordering {
    struct host *host;
    struct serving *serving; /* NULL before ordering_start and after ordering_end */
    struct waker waker;
    struct stream_user user;
    struct route *routes[2];
    _Atomic uint64_t running;         /* ordered commands that run here */
    _Atomic int64_t has_all_until_us; /* until then, this node is the home of all keys, and delegates none */
    atomic_bool has_regions, has_due_grants, has_news, has_handed_over;
    _Atomic enum stop_phase stop;
    atomic_int yields;
    _Atomic uint64_t open_batches; /* forwarded, and not yet taken by their clients */
#define X(name, ...) _Atomic uint64_t name;
    ORDERING_COUNTS(X)
#undef X

    int64_t due_us; /* only the ordering thread uses this and the next field */
    bool knows_sequencer;

    pthread_mutex_t lock;
    struct candidate self, announced;
    struct ordering_peer *peers;
    size_t peer_count;
    int64_t stepped_us, round_us, loaded_us, followed_us;
    struct {
        uint64_t node, stream, term; /* node 0: none. It is this node while that asks or serves */
        bool owes_answer;
        uint64_t lost_delegate, sync_stream; /* the answer must cover its writes, if this node hears it */
    } follows;
    uint64_t via, lost_delegate;
    bool leaves_routes, wakes_waiters;
    enum stop_phase stepped_stop;
    int64_t leaving_us[2];
    struct delegations delegations;
};

static inline struct ordering *host_ordering(const struct host *h) { return h->router->ordering; }
static inline struct gossip *ordering_gossip(const struct ordering *o) { return o->host->node->gossip; }
static inline void ordering_ring(struct ordering *o) {
    atomic_store(&o->has_news, true);
    waker_ring(&o->waker);
}

/* election.c. The caller holds the lock, except for the first two. */
void election_listen(struct ordering *o);
void election_stop_listening(struct ordering *o);
/* `has_strangers`: a member is connected that has not announced itself. */
void election_step(struct ordering *o, bool has_strangers, int64_t now_us);
void election_end_drain(struct ordering *o, int64_t now_us);   /* call it when no ordered command runs here or is in flight */
int64_t election_announce(struct ordering *o, int64_t now_us); /* if it is due; returns when to step again */
struct ordering_peer *election_peer(const struct ordering *o, uint64_t node); /* NULL: it is not heard */
bool election_is_fresh(const struct ordering_peer *p, int64_t now_us);        /* no announcement is overdue. `p` may be NULL */
bool election_is_better(const struct candidate *a, const struct candidate *b);
uint64_t election_target(const struct ordering *o); /* the node that gets forwarded commands; 0: none */
bool election_is_settled(const struct ordering *o); /* a node that stops has nothing left to hand over */
void election_send(const struct ordering *o, uint64_t stream, struct sequencer_message m);
static inline bool election_serves(const struct ordering *o, int64_t now_us) {
    return o->self.role == ROLE_SERVES && now_us < o->stepped_us + STALL_US;
}

/* dispatch.c: the functions of ordered_destination. */
void dispatch_run(struct call *call);
bool dispatch_can_batch(const struct call *call);
void dispatch_end_batch(struct session *s);
bool dispatch_uses_undeclared(const struct call *script, const struct call *command, bool has_written);

#endif
