/* A **destination** runs the commands whose keys are not on this node: the Raft leader (net/decided), a group (net/groups), or
 * the home of ordered commands (net/ordered).
 *
 * Each kind of destination fills in a `struct destination_kind`, and publishes a table that lists its keys. Routing reads these tables
 * without a lock, and includes no header of a destination. */
#ifndef ANNEAL_NET_ROUTING_DESTINATION_H
#define ANNEAL_NET_ROUTING_DESTINATION_H

#include "core/pack.h"
#include "gossip/services/streams.h"
#include "net/clients/host.h"
#include "net/routing/locating/rule.h"
#include "net/routing/locating/slot_map.h"

#define DESTINATION_LEADER 0U /* the numbers without a name are those of groups (slot_map.h) */
#define DESTINATION_SEQUENCER (GROUP_OWN + 1U)
#define DESTINATION_DELEGATE (GROUP_OWN + 2U)
_Static_assert(DESTINATION_DELEGATE < GROUP_FIRST_OTHER, "no group has the number of a home");
#define DESTINATION_SOLE 0U /* see router.sole */

struct call;
struct forwarded;
struct route_link;
struct sender;

/* Takes the requests of clients (forward.h) to a destination. The client's thread calls these functions. */
struct carrier {
    struct sender *(*add_sender)(struct session *s, unsigned destination);
    void (*drop_sender)(struct sender *c); /* frees the sender, after which its requests may be freed */
    void (*send)(struct sender *c);        /* sends the unsent requests; the sender has none in flight */
    /* Forwards CLIENT UNBLOCK for a blocking request, and repeats it whenever the request is resent. */
    void (*unblock)(struct forwarded *e, bool error);
    void (*resume)(struct forwarded *paused); /* the client has read all earlier replies */
};

/* Functions that take a link are called with its route locked (route.h). */
struct key_use;
struct destination_kind {
    enum stream_port port;
    void (*open)(struct host *h);
    void (*close)(struct host *h);
    struct route *(*route)(struct host *h, unsigned number);
    bool (*is_down)(const struct route_link *link); /* requests fail instead of waiting */
    void (*put_down_error)(const struct host *h, unsigned number, struct buf *out);
    unsigned (*wants)(const struct route_link *link, int64_t *event_classes); /* the content of WANT (protocol.h) */

    /* The functions below may be NULL. */
    void (*tick)(struct host *h);
    void (*follow_options)(struct host *h);
    void (*wake)(struct host *h); /* a route needs a new node, or the table a refresh. NULL: a route dials the same node again */
    bool (*is_starting)(const struct route_link *link);                                  /* the timeout does not run yet */
    bool (*is_reachable)(const struct host *h, unsigned number);                         /* asked while the route has no working stream */
    void (*put_preamble)(struct route_link *link, bool relays, struct buf *out);         /* items that must precede the next requests */
    void (*put_awaits)(const struct route_link *link, struct buf *out);                  /* the writes that a new stream must show */
    void (*disconnected)(struct route_link *link);                                       /* a stream that took requests has ended */
    bool (*redirect)(struct call *call, unsigned number, unsigned slot);                 /* true: the reply sends the client there */
    void (*take_item)(const struct route_link *link, unsigned item, struct unpacker *u); /* WROTE, REACHED and UNREACHABLE */
    void (*post)(struct host *h, const struct post *post);                               /* sends a message of PUBLISH */
    void (*end_command)(struct session *s);
    uint64_t (*count_keys)(const struct host *h, unsigned database); /* an estimate */
    void (*broadcast)(struct host *h, struct bytes news);            /* see routing_broadcast */
    bool (*join)(struct host *h, struct bytes news);                 /* takes the news of a forwarded request; false: try again */
    void (*begin_batch)(struct session *s);                          /* of the requests to a home */
    void (*end_batch)(struct session *s);
    bool (*uses_undeclared)(const struct call *script, const struct call *command, bool has_written); /* see routing.h */

    /* A sole destination sets only the fields below, and put_down_error. The homes have `run` and `can_batch`, too. */
    const struct carrier *carrier;              /* in place of a route */
    void (*run)(struct call *call);             /* see routing_run */
    bool (*can_batch)(const struct call *call); /* see batching.h */
    bool (*prefetch)(const struct call *call, const struct key_use *use);
};
extern const struct destination_kind slots_destination, consensus_destination, ordered_destination;
static inline bool destination_is_home(unsigned number) { return number == DESTINATION_SEQUENCER || number == DESTINATION_DELEGATE; }
static inline const struct destination_kind *destination_kind(unsigned number) {
    return number == DESTINATION_LEADER ? &consensus_destination : destination_is_home(number) ? &ordered_destination : &slots_destination;
}

#define ROUTER_COUNTERS(X)                                                                                                                 \
    X(commands_served, COUNTER, COUNT, "commands and transactions that this node has run for clients of other nodes")                      \
    X(commands_redirected, COUNTER, COUNT, "commands of cluster clients that got MOVED")                                                   \
    X(commands_delayed, COUNTER, COUNT, "commands that waited because their keys were moving")

/* host->router. Any thread. */
struct router {
    const struct destination_kind *sole;  /* the destination of all keys: the upstream of a leaf (net/leaf); else NULL */
    atomic_bool orders;                   /* ordered commands may have another home than this node */
    const struct rule *_Atomic rule;      /* which keys are decided; NULL: none */
    _Atomic int64_t rule_is_new_until_us; /* until then, commands wait for keys that change their kind (fence.h) */
    struct slot_map *slot_map;            /* which group has a merged key; NULL: the node is in no group */
    struct consensus *consensus;          /* the destinations' own state, which routing never looks into */
    struct group_state *grouped;
    struct ordering *ordering;
    _Atomic int64_t event_classes; /* keyspace events that other nodes want */
    /* Queues a keyspace event for other nodes. The key's shard is locked. NULL: this host serves no other node. */
    void (*hold_event)(struct host *h, unsigned class, struct bytes stored_name, struct bytes item);
    void (*note_events_sent)(struct host *h, uint32_t shard); /* see routing_note_events_sent; may be NULL */
    _Atomic int64_t rule_copied_ms;                           /* when a new rule last copied keys; INT64_MAX while it does */
    struct reply_posts *posts;
    struct message_queue *messages;
    atomic_bool has_logged_cross_slot[COUNTED_COMMANDS][CROSS_SLOT_FATES];
    struct expiry_events *expiry_events;
    struct copy_index *copy_index;
    struct redo *redo;                 /* NULL: no copy was interrupted */
    struct copy_streams *copy_streams; /* NULL: the node is in no group */
    struct stream_user kills;          /* script_kill.h */
    LINE_GAP(before_counters);
    atomic_uint swaps; /* SWAPDBs that are under way; a change of the rule waits for them */
    struct {
        atomic_bool is_known;          /* a leader has reported its keys since this node's start */
        atomic_bool in[DATABASES_MAX]; /* a leader has reported decided keys in this database, or a client has used one */
    } decided;
#define X(name, ...) _Atomic uint64_t name;
    ROUTER_COUNTERS(X)
#undef X
};
static inline void router_note_decided(struct router *r, unsigned database) {
    if (database < DATABASES_MAX && !atomic_load(&r->decided.in[database])) atomic_store(&r->decided.in[database], true);
}
static inline struct slot_map *host_slot_map(const struct host *h) { return h->router->slot_map; }
uint32_t host_dependency_group(const struct host *h, unsigned group); /* its dependency_group; 0 without groups */
static inline const struct rule *host_rule(const struct host *h) { return atomic_load_explicit(&h->router->rule, memory_order_acquire); }

#endif
