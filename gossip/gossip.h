/* Replicates the shards of a node to its peers. A state machine: gossip_step takes an event and the time, and sends frames through a
 * transport port. Nothing here waits, opens a socket or starts a thread. Frames may be lost, repeated, delayed and reordered.
 *
 * Example: a client writes x on node A. A sends a **delta** to all peers. If the frame to B is lost, B learns from the next **digest**
 * of A that A has a write that B lacks, and sends a **pull**. A answers with that write.
 *
 *   deltas        this node's new writes, sent to every peer: at once when it is quiet, and about every batch_us when it is busy
 *   digests       which writes a node has applied, and checksums over all shards. They are also heartbeats and acknowledgements
 *   pulls         ask a peer for missing writes. They come from its log, or from comparing cells if the log is too short
 *   audits        nodes that applied the same writes must have the same content. If their checksums differ, a shard is repaired
 *   stability     writes that all members have applied are removed from the logs, and their resets are forgotten
 *   time          the time that most members agree on (time.c), by which keys expire
 *   membership    every node passes on the greatest heartbeat counters that it knows (van Renesse, Minsky, Hayden 1998). A member
 *                 whose counter stands still is suspect, then down. Only a majority may declare it gone
 *
 * A **reset** is a write that replaces a counter, such as SET or DEL. A node that has missed one may still send increments that the
 * reset removed. So resets are remembered until every member has them, and a member that was gone for too long must start over, empty.
 *
 * Threads: calls take the lock of gossip, and then locks of shards, one at a time. So no caller may hold a shard's lock, except in
 * gossip_dirty. */
#ifndef ANNEAL_GOSSIP_GOSSIP_H
#define ANNEAL_GOSSIP_GOSSIP_H

#include "core/metric.h"
#include "core/port.h"
#include "core/queues.h"
#include "gossip/members/seal.h"
#include "gossip/replication/retire.h"
#include "lattice/values/format.h"
#include "lattice/shard.h"
#include "lattice/values/past.h"

#define GOSSIP_LINKS 256       /* connections that this node makes, to peers and to addresses of `join` */
#define GOSSIP_JOINS_MAX 50    /* addresses of `join`; any further ones are ignored */
#define GOSSIP_ADDRESS_MAX 270 /* "host:port", with its terminating 0 */
#define GOSSIP_FRAME_BYTES_MAX (256u << 10)
#define GOSSIP_REGION_MAX 33   /* the name of a region, with its terminating 0 */
#define GOSSIP_GROUP_MAX 33    /* the name of a group, with its terminating 0 */
#define GOSSIP_VOTER_ONLY "(voter-only)" /* the group of nodes with `voter only`. No group that can own slots has such a name */
#define GOSSIP_REPORT_MAX 160  /* numbers that a node tells of itself */
#define GOSSIP_SETTINGS_MAX 14 /* options that nodes compare */
#define GOSSIP_SETTING_NAME_MAX 32

/* How frames are sent. These functions are called with the lock of gossip held, and must not call gossip. */
struct transport_port {
    /* Connects a link to an address, and again whenever the connection is lost. ERR_INVALID: the address is malformed. `broadcasts`:
     * frames sent by `broadcast` go to this link, too. */
    enum status (*dial)(void *self, int link, const char *address, bool broadcasts);
    void (*hangup)(void *self, int link);
    /* ERR_BUSY: the link's queue is full. The event GOSSIP_SENT follows when there is room. Never blocks. */
    enum status (*send)(void *self, int link, struct bytes frame);
    /* To all links that were dialled for broadcasts and have a connection, by another way than `send`: frames of the two ways may overtake
     * each other. Never blocks; a peer that takes nothing may miss frames. */
    void (*broadcast)(void *self, struct bytes frame);
    void *self;
};

/* A message that a client has published on a channel (PUBLISH). */
struct post {
    bool sharded; /* it came by SPUBLISH, whose channels are apart from the others */
    struct bytes channel, text;
};
#define GOSSIP_POST_BYTES_MAX (UINT64_C(4) << 20) /* channel and text */

struct express_copy;

struct gossip_config {
    struct clock_port clock;
    struct transport_port transport;
    struct replicas *replicas;
    struct shard **shards; /* must outlive it */
    struct mem_total *memory;       /* that of the shards; NULL: no value is ever fetched without a client */
    struct queues *queues;          /* may be NULL */
    struct cache_keys *cache_keys;  /* that of the shards; may be NULL */
    uint32_t shard_count;
    struct replica_id self; /* the replica as which this process writes */
    uint32_t self_index;    /* its index in replicas */
    struct keyring keys;
    const char *cluster_name; /* from which the tag of the keys was made */
    /* Stands for the directory and the boot of the machine, so processes with one home never run at the same time. */
    uint64_t home;
    const char *address; /* where peers reach this node */
    const char *region;  /* the name of this node's region; "": nodes without a region are one of their own (relay.c) */
    const char *group;   /* the name of this node's group; "": it has none */
    bool is_mesh;        /* its members are the nodes of all groups. Otherwise nodes of other groups never become members */
    int64_t region_batch_us; /* how long writes wait for others before they are sent to another region */
    const char *join;    /* addresses, separated by commas; "": none */
    int64_t batch_us;
    int64_t heartbeat_ms, suspect_ms, down_ms, gone_ms;
    int64_t replaced_ms; /* gone_ms for a member without a disk that another node has replaced (places.c); 0: none is found so */
    struct retire_config retire; /* its functions get applied.self */
    int64_t away_ms; /* eviction does not count on a member that was silent for so long */
    int64_t join_patience_ms; /* see gossip_has_joined: the longest that this takes, */
    bool join_follows_progress; /* counted from the last progress, and not from the start. A new node then has no limit */
    /* True if the host of this address has refused a connection, so that no node runs there. Never blocks: gossip_step asks again and again,
     * with the lock of gossip. NULL: no address is silent. */
    bool (*is_vacant)(void *arg, const char *address);
    int64_t new_cluster_ms;   /* how long a starting node looks for peers: see gossip_awaits_cluster, and joining.c */
    uint64_t message_bytes_max; /* memory for messages that arrive in parts, all together */
    uint64_t piece_bytes; /* longer answers to pulls are sent in pieces of about this size */
    int64_t slice_pause_us; /* between the slices of a pull on a large shard */
    /* Wakes the thread that calls gossip_step, because there are writes to send. Called by any thread. May be NULL. */
    void (*wake)(void *arg);
    /* Threads that call gossip_dirty call gossip_flush soon after, so gossip_dirty need not wake the gossip thread. */
    bool flushed_by_writers;

    /* The next functions may be NULL. They are called with the lock of gossip held, and get applied.self. */

    /* This node's writes to a shard are about to be sent to peers. Called with the shard's lock as well. The object store copies them
     * now, since a peer may overwrite them as soon as it has them. */
    void (*before_send)(void *self, uint32_t shard);
    void (*remove_void)(void *self, uint32_t shard); /* calls shard_remove_void. The shard is locked. May be NULL */
    /* Returns false while this node may lose writes that it has applied, because its disk fails. The others then remember resets for it. */
    bool (*is_durable)(void *self);
    /* Returns true if this node has a log or a checkpoint, or will write one when it stops. */
    bool (*has_disk)(void *self);
    /* Returns how many of this node's writes to a shard are in the object store; UINT64_MAX: there is no store. Peers remember a reset
     * until it is stored. Otherwise the store could have later writes, but not the reset. */
    uint64_t (*stored)(void *self, uint32_t shard);
    /* See archive_may_forget in persist/archive/archive.h. Called with the shard's lock as well. */
    bool (*may_forget)(void *self, uint32_t shard, const struct vclock *unstored, bool insists);
    /* Returns true if the object store gets no more writes from a process, and this node has all that are there. Until then, resets are
     * remembered for it. Called again and again. close and for_good: see archive_is_closed in persist/archive/archive.h. */
    bool (*stream_closed)(void *self, struct replica_id id, bool close, bool for_good);
    /* The cluster has no place for this node, or the node does not fit (gossip_unfit); or that has ended. */
    void (*refused)(void *self, bool refused);
    /* Tells again and again whether any member is present, and gossip_trip_us. May be NULL. */
    void (*trip)(void *self, bool has_members, int64_t slowest_us);
    /* No node has the values of an evicted key: see shard_end_lost. */
    void (*lost)(void *self, uint32_t shard, uint64_t key_hash, uint64_t sum);
    /* No node that answers has them, but an absent member may. May be NULL. */
    void (*missed)(void *self, uint32_t shard, uint64_t key_hash);
    /* Writes a revocation or purge, unless the node has it (express.h). False: try again later. May be NULL. */
    bool (*write_copy)(void *self, const struct express_copy *copy, bool *wrote);
    /* A client of another node has published a message. It must not call gossip. */
    void (*posted)(void *self, const struct post *post);
    /* Returns since when, in mono_us, this node has had subscribers; INT64_MAX: it has none. It must not call gossip. */
    int64_t (*subscribed_us)(void *self);
    /* Messages that another node has published up to `at_us` are lost, on the channel of `where`, or on any if that is NULL. Returns how
     * many subscribers it has disconnected. It must not call gossip. */
    uint64_t (*posts_lost)(void *self, const struct post *where, int64_t at_us);
    /* Returns how many subscribers a channel has on this node. It must not call gossip. */
    uint64_t (*subscribers)(void *self, bool sharded, struct bytes channel);
    /* Stores what this node tells of itself to those who look at the cluster (gossip_look), and returns how many numbers that are. Their meaning
     * is up to the caller. */
    size_t (*report)(void *self, uint64_t numbers[GOSSIP_REPORT_MAX]);
    void (*answer)(void *self, struct bytes question, struct buf *out); /* for services/inquiries.h; may be NULL */

    /* For a node that spills. Both get applied.self. `seeks` may be NULL, and is true if the node may yet find values that the shard lacks. */
    void (*pin)(void *self, uint64_t key_hash, bool pins);
    bool (*seeks)(void *self, uint32_t shard);

    /* Tell the disk log and the object store what gossip has changed. Each may be NULL. Called with the lock of gossip held. */
    struct {
        void (*arriving)(void *self, uint32_t shard);     /* a delta was applied to the shard, which is locked; `deltas` follows */
        void (*deltas)(void *self, struct bytes message); /* the message with these deltas */
        /* An answer to a pull was applied to the shard, which is locked. merge_listener explains `before`. */
        void (*changed)(void *self, uint32_t shard, const struct vclock *before);
        bool (*lags)(void *self, uint32_t shard);         /* see keeper_lags */
        void (*flush)(void *self);                        /* see keeper_flush_peers. It needs `lags` and retire.logs */
        void (*resetting)(void *self);                    /* this node was declared gone, and is about to drop its data */
        void (*reset)(void *self);                        /* it has dropped its data */
        void (*members)(void *self, struct bytes table);  /* the table of members has changed; save it for the next start */
        void *self;
    } applied;
    void (*acked)(void *arg); /* a peer has acknowledged writes, or a census has ended; the lock of gossip is held */
    void (*fetched)(void *arg); /* values for gossip_fetch have come, or will not come; may be NULL; the lock of gossip is held */
    uint64_t store; /* a hash of object-store; 0: there is none */
    bool restores;  /* restore-from is set */
    /* Returns the name of an option that should be equal on all nodes, and appends its value; NULL: there are fewer. May be NULL.
     * Bytes after a zero byte are compared, but neither sent nor shown. */
    const char *(*setting)(void *arg, uint32_t index, struct buf *value);
    void (*note)(void *arg, const char *text); /* a line for the log */
    void *arg;
};
#define GOSSIP_CONFIG_DEFAULT                                                             \
    .cluster_name = "", .address = "", .join = "", .region = "", .group = "", .region_batch_us = 10000, .batch_us = 2000, .heartbeat_ms = 1000, .suspect_ms = 3500, \
    .away_ms = 1500, .down_ms = 10000, .gone_ms = 86400000, .join_patience_ms = 60000, .join_follows_progress = true, .message_bytes_max = UINT64_C(5) << 28, \
    .piece_bytes = 4 << 20, .slice_pause_us = 200, .new_cluster_ms = 6000, .replaced_ms = 60000, .retire.after_ms = 10000

struct gossip;
struct gossip *gossip_new(const struct gossip_config *config);
void gossip_free(struct gossip *g);
struct queues *gossip_queues(const struct gossip *g); /* any thread */

enum gossip_event_kind {
    GOSSIP_TICK,  /* only time has passed, or `wake` was called */
    GOSSIP_FRAME, /* a frame arrived; anybody may have sent it */
    GOSSIP_UP,    /* a link has a connection */
    GOSSIP_DOWN,  /* a link lost its connection */
    GOSSIP_SENT,  /* a link's queue has room; needed only after ERR_BUSY */
};
struct gossip_event {
    enum gossip_event_kind kind;
    int link;           /* UP, DOWN, SENT */
    struct bytes frame; /* FRAME */
    int64_t waited_us;  /* FRAME: since it came off the network */
};
/* Handles one event, then does what is due. Returns the time, in mono_us, at which the next TICK must come at the latest. */
int64_t gossip_step(struct gossip *g, const struct gossip_event *event, struct now now);

/* Call this before the first step if the shards hold data from the disk. `table` is the last one that applied.members got, or empty. Resets
 * are remembered until the members in it have said what they have applied. If the cluster has declared this node gone meanwhile, it will
 * start over. */
void gossip_recovered(struct gossip *g, struct bytes table);
/* Call this instead if the disk had no data. The members may still have writes of this node, which a power failure has taken from its log.
 * The table is ignored if the node has left, or has another id or group now. */
void gossip_recovered_empty(struct gossip *g, struct bytes table);
/* False if that table is of another group: the node must not start. *why says so. */
bool gossip_fits_stored(struct gossip *g, struct buf *why) MUST_CHECK;
/* Returns the process that wrote that data, or {0} if the table does not say. */
struct replica_id gossip_previous_process(struct gossip *g);
/* Appends the table of members as applied.members gets it. */
void gossip_write_members(struct gossip *g, struct buf *out);
/* The object store says that the cluster has declared this node gone. */
void gossip_declared_gone(struct gossip *g, struct replica_id self);
void gossip_reverted(struct gossip *g); /* the object store shows that this process was reverted, or is a copy: it drops its data */
/* Adds the members of a table that another node saved in the object store. Resets are remembered for them until they are heard, or gone. */
void gossip_add_members(struct gossip *g, struct bytes table);
/* True if the options, or such a table, name another node that may be alive. Takes no lock. */
bool gossip_names_others(struct gossip *g, struct bytes table);
/* Data from the object store was applied to a shard. */
void gossip_shard_changed(struct gossip *g, uint32_t shard);

/* Handles a frame for which clients wait (deltas, their messages, evicted values) in the calling thread, which saves waking the gossip thread.
 * Returns false for other frames, and if the lock of gossip is taken: pass the frame to gossip_step then. Any thread. */
bool gossip_urgent(struct gossip *g, struct bytes frame, struct now now);

/* A node in a group has a second gossip, the mesh (members/mesh.c). Its frames have this tag, for the `shards` of the groups. */
uint64_t gossip_mesh_tag(const char *cluster_name, uint32_t shards);
bool gossip_is_for_mesh(const struct gossip *g, struct bytes frame); /* any thread, with any locks held */
/* Lets the two learn from each other. Call it after steps of either, with no lock held; it is cheap without news. True: both need a TICK now. */
bool gossip_couple(struct gossip *group, struct gossip *mesh, int64_t mono_us);
struct join_state {
    bool given;    /* `join` has an address that is not known to be this node's, or a name without addresses */
    bool answered; /* another node has answered there: in the mesh, or one without a group in the gossip of the group */
};
struct join_state gossip_join_state(struct gossip *g); /* either gossip of a node gives the same */

/* True if one of the cluster's keys decrypts the frame. Any thread. */
bool gossip_can_open(struct gossip *g, struct bytes frame);
/* Replaces the cluster's keys. Any thread. */
enum keyring_change gossip_set_keys(struct gossip *g, const struct keyring *keys);

/* Notes that this node wrote to a shard. Any thread, with any locks held. Cheap. */
void gossip_dirty(struct gossip *g, uint32_t shard);
/* Sends new writes to the peers, in the calling thread. If it is too early for that, or another thread holds the lock, the gossip
 * thread is woken instead. Cheap if there are no new writes. */
void gossip_flush(struct gossip *g);
/* The gossip thread is about to sleep, and must be woken for new writes from now on. False: there are some already, so call gossip_step
 * first. */
bool gossip_may_sleep(struct gossip *g);
void gossip_awake(struct gossip *g);

/* Clients wait for items in this key, as BLPOP does, or none does any more. Any thread, with any locks held. */
void gossip_await(struct gossip *g, uint64_t key_hash, bool waits, int64_t now_us);
/* An item has arrived that the node `writer` wrote. Returns how long clients of this node, `self`, leave it to those of other nodes (awaited.c).
 * Any thread, with any locks held. */
int64_t gossip_turn_us(struct gossip *g, uint64_t key_hash, uint64_t self, uint64_t writer, int64_t now_us);

/* Sends a message of a client to all other nodes (posts.c). It never arrives twice or before an earlier one of this node. A node that
 * misses it calls `posts_lost`, unless this node ends first. ERR_TOO_LARGE: it is longer than GOSSIP_POST_BYTES_MAX. ERR_BUSY: it is lost,
 * because too many wait to be sent already. Any thread, with any locks held. Needs gossip_flush, as writes do. */
enum status gossip_post(struct gossip *g, const struct post *post) MUST_CHECK;

/* Asks other nodes for an evicted key. `fetched` is called when it is there, is lost, or cannot be had now. False: it could not be had a
 * moment ago. Call it again for as long as a client waits. Any thread, with any locks held. Needs gossip_flush, as writes do. */
bool gossip_fetch(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t now_us);
/* For a caller that can do without the value. The key is not taken for lost while a member may come back with it. */
bool gossip_fetch_optional(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t now_us);
/* True if this node or a member has ever had a policy that evicts, or an SSD. Any thread. */
bool gossip_has_met_eviction(const struct gossip *g);
/* True if this node or a member has ever dropped a value that it had. A lost value may then be one that was confirmed. Any thread. */
bool gossip_has_met_drops(const struct gossip *g);
/* The same for a thread that keeps the key's shard locked, and has said that it is slow. Call it again while the value is COMING. The caller ends a
 * key that IS_LOST, with shard_end_lost. */
enum fetch_news { FETCH_COMING, FETCH_CAME, FETCH_IS_LOST, FETCH_FAILED };
enum fetch_news gossip_fetch_locked(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t now_us, bool is_needed, bool gives_up);
/* Says whether there is room for evicted values. While there is, gossip fetches them. A node without a limit always has room. Any thread. */
void gossip_fills(struct gossip *g, bool has_room);
/* Says whether the room is gone for more than a moment. A node with a limit then joins without the values that it lacks. Any thread. */
void gossip_is_full(struct gossip *g, bool is_full);
/* False while a node that has room has just started, and has not asked all members for the values of its ghosts. */
bool gossip_has_values(struct gossip *g);
bool gossip_has_writes(struct gossip *g); /* it has joined, but perhaps with ghosts */
/* For a node that is about to stop: finds out how many keys only it has, and lets members with room fetch them. Call it again and again. It returns
 * true each time that it has new numbers. */
struct gossip_handover {
    uint64_t keys;
    bool sure;  /* else no member that has the data has answered, and `keys` counts all */
    bool alone; /* there is no other member */
    bool fills; /* a member is fetching them, or is still joining */
};
bool gossip_hand_over(struct gossip *g, struct gossip_handover *out);
/* Measures against resets of counters that take too much memory (stable.c). Any thread. */
enum {
    PRESS_ASK = 1,     /* members are asked often what they have applied */
    PRESS_FORGET = 2,  /* members that lag are not waited for, */
    PRESS_AT_ONCE = 4, /* not even for a moment */
    PRESS_GIVE_UP = 8, /* members that are down are declared gone */
};
void gossip_press(struct gossip *g, unsigned press);
/* Which resets wait for a member that is away: none, or those of its own increments. */
enum resets_wait { RESETS_WAIT_NOT, RESETS_WAIT_OWN };
enum resets_wait gossip_resets_wait(const struct gossip *g);
/* This node evicts values when it has no room for more than so many bytes; 0: it does not. So its shards must know which values other nodes have
 * (shard_set_elsewhere). Any thread. */
void gossip_evicts(struct gossip *g, uint64_t room_bytes);
/* This node has files for values, and so much memory. Peers then send it ghosts in place of most of a long answer. Any thread. */
void gossip_spills(struct gossip *g, uint64_t memory_bytes);
uint64_t gossip_spill_memory(const struct gossip *g); /* 0: it has no such files */
bool gossip_has_met_spiller(const struct gossip *g);  /* some member has such files, and evicts nothing. Any thread */
/* Says whether this node refuses writes because nothing more can be evicted. A node that evicts tells the others. Any thread. */
void gossip_too_small(struct gossip *g, bool too_small);
/* Whether others can have what this node evicts. HEARD: a member with more room is heard. CUT_OFF: there are such members, and none is heard.
 * LARGEST: there are other members, and none has more room. Only known after gossip_evicts. */
enum company { COMPANY_UNKNOWN, COMPANY_ALONE, COMPANY_CUT_OFF, COMPANY_HEARD, COMPANY_LARGEST };
enum company gossip_company(const struct gossip *g);
enum {
    COMPANY_PEERS = 1,     /* some member is heard */
    COMPANY_ALL_EVICT = 2, /* all members have a limit */
    COMPANY_BACKED = 4,    /* a member without a limit is heard, and has all values */
    COMPANY_GONE = 8,      /* the only larger members are gone, and have their grace period */
    COMPANY_UNMET = 16,    /* there are larger members, and none has told this process which writes it has */
};
unsigned gossip_company_traits(const struct gossip *g);

/* Asks all peers how many subscribers these channels have there, for PUBSUB NUMSUB. ERR_TOO_LARGE: the names are too long, and no peer was
 * asked. gossip_census_ended stores what the peers that have answered said, added up, and returns true if there is no other. */
struct census;
enum status gossip_census(struct gossip *g, bool sharded, const struct bytes *channels, size_t count, struct census **out) MUST_CHECK;
bool gossip_census_ended(struct gossip *g, const struct census *census, uint64_t *subscribers);
void gossip_census_free(struct gossip *g, struct census *census);

/* Sends the last writes, and tells the peers that this node leaves the cluster. */
void gossip_leave(struct gossip *g, struct now now);
bool gossip_has_left(struct gossip *g);
/* False while this node has just started and lacks data that the others have (joining.c). */
bool gossip_has_joined(struct gossip *g);
/* How many shards lack something until then; 0 if the others have not said yet what they have. */
uint32_t gossip_joining_left(struct gossip *g);
/* True for the first new_cluster_ms of an empty node, until all of its `join` has answered and has led to another node. An existing cluster
 * may yet turn up, so the node must found nothing that a cluster has only once, such as a slot map. Any thread, with any locks held. */
bool gossip_awaits_cluster(const struct gossip *g);
/* True while this node cannot speak with nodes that were there before it (foreign.c). *why, if not NULL, names one, and what to do. */
bool gossip_is_stranded(struct gossip *g, struct buf *why);
/* Why this node serves no clients: a word for /readyz, and what follows "this node". */
#define UNFITS(X)                                                                                                                      \
    X(NOT, "no", "fits its cluster")                                                                                                   \
    X(UNANSWERED, "behind", "has just started, and waits for an answer of the nodes that it has reached")                              \
    X(VERSION, "version", "cannot speak with nodes that were there before it; its log says what to do")                             \
    X(NAME, "cluster-name", "has another cluster-name than nodes that were there before it; its log has both")                         \
    X(SHARDS, "shards", "has another number of shards than nodes that were there before it; its log has both")                         \
    X(KEY, "cluster-key-file", "is turned away by the nodes that it has reached; give it their cluster-key-file")                      \
    X(NODE_ID, "node-id", "has the node id of a process that was there before it; start it with an empty dir, and without node-id") \
    X(GROUP, "group", "has a group that does not fit its cluster; its log says why")                                                   \
    X(ONE_WAY, "gossip-advertise", "reaches its peers, but they still load or cannot dial it; check its gossip-advertise and the firewall") \
    X(RESTORE, "restore-from", "has restore-from, and has reached the old cluster; keep the old nodes out of its join")                \
    X(REVERTED, "reverted", "was reverted to an earlier state, and resyncs from its peers")                                            \
    X(FULL, "refused", "has no place among the nodes of all groups")
#define X(name, word, text) UNFIT_##name,
enum unfit { UNFITS(X) };
#undef X
struct unfit_text {
    const char *word, *text;
};
enum unfit gossip_unfit(struct gossip *g);
const struct unfit_text *unfit_text(enum unfit unfit);
/* Stops and resumes sending and receiving, for tests. */
void gossip_pause(struct gossip *g, bool pause);
bool gossip_paused(const struct gossip *g);

/* For WAIT. A mark is the number of writes that this node had made in a shard. gossip_count_acked returns how many peers have applied
 * all writes up to the marks; `near`: how many in this node's region. gossip_request_acks asks the peers to say now what they have applied. */
struct gossip_mark {
    uint32_t shard;
    uint64_t counter;
    uint64_t incarnation; /* of this node at that time. If it has started over since, nobody can acknowledge the mark */
};
uint32_t gossip_count_acked(struct gossip *g, const struct gossip_mark *marks, size_t count, bool near);
void gossip_request_acks(struct gossip *g);
/* Sends the writes up to the marks at once, and asks for these alone, which is much quicker. Needs gossip_flush, as writes do. */
void gossip_request_marks(struct gossip *g, const struct gossip_mark *marks, size_t count);
/* A client will probably wait for its next write, so the next batch asks by itself. Any thread. Cheap. */
void gossip_expect_wait(struct gossip *g);
/* Calls gossip_flush if that is so. Call it before replies are sent: such a client is done sooner if its write leaves first. */
void gossip_flush_expected(struct gossip *g);

/* For clients that change nodes (tokens.c). A token stands for all that this node had applied when it was made. ERR_STALE: the node has started over
 * after `since_us`, so it may lack what a client wrote then. gossip_reaches returns true if this node has all that a token of any node stands for.
 * If not, it asks that node until `until_us`, and `acked` is called when there is something new. Needs gossip_flush, as writes do. */
struct gossip_token {
    struct replica_id of;
    uint64_t point;
};
enum status gossip_token(struct gossip *g, int64_t since_us, struct gossip_token *out) MUST_CHECK;
bool gossip_token_of(struct gossip *g, uint64_t node, struct gossip_token *out); /* for a member's next digest; false: it is no member */
bool gossip_reaches(struct gossip *g, const struct gossip_token *token, int64_t until_us);

/* Asks other nodes for a key that this one does not have, if they can answer within `patience_us` (asks.c). `acked` is called when the question has
 * ended. Any thread, with any locks held. Needs gossip_flush, as writes do. */
struct question;
struct question *gossip_ask(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t patience_us);
/* False: the question has not ended. *key is what a node has of the key, until gossip_ask_end, or empty. *by stands for what that node had then. */
bool gossip_told(struct gossip *g, const struct question *question, struct bytes *key, struct gossip_token *by);
bool gossip_told_open(struct gossip *g, struct bytes key, struct wire_reader *reader) MUST_CHECK; /* for shard_shown; call wire_close */
void gossip_ask_stop(struct gossip *g, struct question *question); /* ends it with the answers so far */
void gossip_ask_end(struct gossip *g, struct question *question);
/* This node has written the key for a client of that node. For some seconds, questions about the key wait for that node's answer. */
void gossip_note_forwarded(struct gossip *g, uint64_t key_hash, uint64_t node, int64_t now_us);
uint64_t gossip_forwarder(struct gossip *g, uint64_t key_hash, int64_t now_us); /* that node, or 0 */

/* Returns a hash of one shard, or of all if `shard` is -1. It is equal on nodes that hold the same data. */
uint64_t gossip_digest(struct gossip *g, int64_t shard);

/* Replaces the wall clock in `now` by the cluster's time (time.c). Expiries and the times of writes use it. Any thread, with any locks
 * held. Cheap. */
struct now gossip_now(const struct gossip *g, struct now now);
/* Sets that time, on a node that has no peers and whose gossip is never stepped. It then goes on by the monotonic clock. */
void gossip_set_time(struct gossip *g, struct now now);
/* The time from which EX 10 counts. It is later than gossip_now only if clocks differ and no majority agrees. */
int64_t gossip_later_ms(const struct gossip *g, int64_t mono_us);
/* A time that no member has reached yet, by the cluster's time or by its own clock, as far as this node knows. */
int64_t gossip_latest_ms(const struct gossip *g, int64_t mono_us);
int64_t gossip_earliest_ms(const struct gossip *g, int64_t mono_us); /* likewise, a time that all have reached, also those that left */
/* OWN: no other clock is known. UNDECIDED: others are known, but no majority has agreed yet. */
enum time_from { TIME_OWN, TIME_UNDECIDED, TIME_MAJORITY };
enum time_from gossip_time_from(const struct gossip *g);
const char *time_from_text(enum time_from from);
/* False if too few clocks of the other members are known. Expired keys are then hidden. Only the node that gave a key its expiry may
 * remove it, by gossip_earliest_ms. */
bool gossip_removes_expired(const struct gossip *g);
/* How long expired keys wait until all members have confirmed that they have not prolonged them (expired.c). */
enum expired_wait { EXPIRED_WAIT_FOR_NOBODY, EXPIRED_WAIT_BRIEFLY, EXPIRED_WAIT_IN_MAJORITY, EXPIRED_WAIT_IN_MINORITY };
enum expired_wait gossip_expired_wait(const struct gossip *g);

enum member_status { MEMBER_SELF, MEMBER_UP, MEMBER_SUSPECT, MEMBER_DOWN, MEMBER_LEFT, MEMBER_GONE, MEMBER_REFUSED }; /* REFUSED: this node was refused */
const char *member_status_text(enum member_status status);
struct member_info {
    struct replica_id id;
    char address[GOSSIP_ADDRESS_MAX], region[GOSSIP_REGION_MAX], group[GOSSIP_GROUP_MAX];
    enum member_status status;
    bool connected;        /* this node has a connection to it */
    bool heard;            /* its messages arrive here */
    bool same;             /* it had the same data as this node now, when it sent its last digest */
    int64_t silent_ms;     /* time since any member heard it */
    int64_t digest_age_ms; /* time since its last digest; -1: none came yet */
    int64_t ack_us;        /* how long its last acknowledgement took; 0: none came yet */
    uint64_t unacked;      /* writes of this node that it has not acknowledged */
    uint64_t missing;      /* writes that it has and this node lacks */
    uint64_t behind;       /* writes, of any node, that this node has and that it has not acknowledged */
    uint64_t bytes_sent, bytes_received; /* of frames to and from it, since this node started */
    uint64_t outbox_bytes; /* bytes that wait to be sent to it */
    bool clock_known;
    int64_t clock_offset_ms; /* by how much its clock is ahead of the cluster's time */
    bool not_durable; /* see is_durable in gossip_config */
    bool too_small; /* see gossip_too_small */
    unsigned level_highest; /* the highest format level that it knows; 0: it has not told this node */
    char version[16];       /* its release; "": it has not told this node, as with `keys` */
    struct fingerprints keys;
    char differs[192];      /* the options that it has with other values than this node, separated by commas */
};
/* Stores up to `max` members: this node first, then the present ones, then the absent ones. Returns how many there are in all. */
size_t gossip_members(struct gossip *g, struct member_info *out, size_t max);
/* The same members in the same order, with less about each. It looks at no shard, and takes some microseconds. */
struct member_line {
    struct replica_id id;
    /* `group` is "" for a node without one. Outside the mesh it is also "" until the member itself has been heard. */
    char address[GOSSIP_ADDRESS_MAX], region[GOSSIP_REGION_MAX], group[GOSSIP_GROUP_MAX];
    enum member_status status;
    bool connected;
    bool has_spoken;       /* to this node; otherwise only other members have told of it */
    int64_t round_trip_us; /* 0: not known yet */
};
size_t gossip_roll(struct gossip *g, struct member_line *out, size_t max);
/* gossip_roll without the members that have left or are gone. The caller frees *out. */
size_t gossip_current_members(struct gossip *g, struct member_line **out);
/* Visits this node and the members that are up, with the lock of gossip held. Only ids, addresses, clocks, options and keys are filled in. */
void gossip_each_glance(struct gossip *g, void (*visit)(void *arg, const struct member_info *m), void *arg);
/* For people who look at the cluster. gossip_look asks the other nodes for the next few seconds what they see, and gossip_views returns what they
 * have answered. While nobody looks, nothing is asked, and it costs nothing. */
void gossip_look(struct gossip *g);
struct gossip_view {
    uint64_t node;
    int64_t age_ms; /* since its answer */
    const uint64_t *report; /* what it tells of itself */
    size_t report_count;
    const uint64_t *unheard; /* nodes that it does not hear */
    size_t unheard_count;
};
/* Calls `visit` for each answer, with the lock of gossip held. */
void gossip_views(struct gossip *g, void (*visit)(void *arg, const struct gossip_view *view), void *arg);
struct replica_id gossip_self(struct gossip *g);
/* For ANNEAL FORGET: declares a member gone. ERR_BUSY: it is not down. */
enum status gossip_forget(struct gossip *g, uint64_t node) MUST_CHECK;

#define GOSSIP_STATS(X)                                                                                                   \
    X(frames_sent, COUNTER, COUNT, "frames sent to peers")                                                                \
    X(bytes_sent, COUNTER, BYTES, "bytes of the frames sent to peers")                                                    \
    X(frames_received, COUNTER, COUNT, "frames received")                                                                 \
    X(bytes_received, COUNTER, BYTES, "bytes of the frames received")                                                     \
    X(frames_malformed, COUNTER, COUNT, "frames dropped because they are not in anneal's format")                         \
    X(frames_version, COUNTER, COUNT, "frames dropped because their protocol version is unsupported")                      \
    X(frames_cluster, COUNTER, COUNT, "frames dropped because their sender has another cluster name or number of shards") \
    X(frames_key, COUNTER, COUNT, "frames dropped because none of this node's keys decrypts them")                        \
    X(frames_stranger, COUNTER, COUNT, "frames dropped because their sender is not a member")                             \
    X(frames_own, COUNTER, COUNT, "frames dropped because this node sent them itself")                                    \
    X(parts_dropped, COUNTER, COUNT, "parts of long messages dropped: repeated, or the message was never complete")       \
    X(messages_malformed, COUNTER, COUNT, "messages dropped because they could not be read")                              \
    X(outbox_dropped, COUNTER, COUNT, "messages not sent because the queue for a peer was full")                          \
    X(broadcasts_sent, COUNTER, COUNT, "frames sent to all peers at once")                                                \
    X(broadcasts_lost, COUNTER, COUNT, "frames that a peer sent to all and that did not arrive")                          \
    X(broadcasts_repeated, COUNTER, COUNT, "frames that a peer sent to all and that arrived late or again")               \
    X(bundles_sent, COUNTER, COUNT, "bundles of frames forwarded to other regions")                                       \
    X(bundles_received, COUNTER, COUNT, "bundles of frames received from other regions")                                  \
    X(bundles_dropped, COUNTER, COUNT, "bundles not forwarded because a region or a peer was too slow; it pulls")         \
    X(bundles_lean, COUNTER, COUNT, "bundles sent without their large values, which the other region fetches afterwards") \
    X(peers_left_out, COUNTER, COUNT, "times that a slow peer was not waited for any more")                               \
    X(posts_sent, COUNTER, COUNT, "messages of PUBLISH sent to peers")                                                    \
    X(posts_received, COUNTER, COUNT, "messages of PUBLISH received from peers")                                          \
    X(posts_timeouts, COUNTER, COUNT, "times that messages of PUBLISH were delivered before their client's earlier writes")     \
    X(posts_late, COUNTER, COUNT, "batches of PUBLISH messages dropped because they arrived late or again")                  \
    X(posts_resent, COUNTER, COUNT, "batches of PUBLISH messages sent again, because a peer had missed them")             \
    X(deltas_sent, COUNTER, COUNT, "deltas sent: one for each shard in a batch of writes")                                \
    X(deltas_received, COUNTER, COUNT, "deltas received")                                                                 \
    X(deltas_gap, COUNTER, COUNT, "deltas not applied because earlier ones were missing; peers are asked for these")      \
    X(pulls_sent, COUNTER, COUNT, "times that this node asked a peer for missing writes")                                 \
    X(pulls_answered, COUNTER, COUNT, "times that this node answered a peer that asked for missing writes")               \
    X(pulls_failed, COUNTER, COUNT, "times that a peer did not send missing writes in time")                              \
    X(pieces_received, COUNTER, COUNT, "pieces received of answers too large for one message, without the last pieces")   \
    X(answers_received, COUNTER, COUNT, "answers with missing writes that were applied")                                  \
    X(answers_late, COUNTER, COUNT, "answers dropped because this node no longer waited for them")                        \
    X(audit_mismatches, COUNTER, COUNT, "shards that differed from a peer's after the same writes; they are repaired")    \
    X(fetches_sent, COUNTER, COUNT, "times that a peer was asked for a value that this node had evicted")                 \
    X(fetches_answered, COUNTER, COUNT, "evicted values that peers sent back")                                            \
    X(uses_sent, COUNTER, COUNT, "messages that told peers which keys clients use, so that full nodes keep these")        \
    X(members_given_up, COUNTER, COUNT, "members declared gone before gossip-gone-ms, since too much was kept for them")  \
    X(express_sent, COUNTER, COUNT, "copies of revocations and purges that were sent ahead to other regions")             \
    X(express_written, COUNTER, COUNT, "revocations and purges sent ahead that took effect here, because their originals were late")            \
    X(asks_sent, COUNTER, COUNT, "times that a peer was asked for a key that was not here (ask-peers)")                   \
    X(asks_found, COUNTER, COUNT, "keys that a peer had when it was asked")                                               \
    X(digests_sent, COUNTER, COUNT, "digests sent, which tell peers what this node has applied")                          \
    X(digests_received, COUNTER, COUNT, "digests received")                                                               \
    X(receipts_received, COUNTER, COUNT, "acks received, by which peers confirm writes for clients in WAIT")          \
    X(time_steps, COUNTER, COUNT, "times that the cluster's time moved by more than a second")                            \
    X(resets, COUNTER, COUNT, "times that this node was declared gone and resynced from empty")                           \
    X(replicas_retired, COUNTER, COUNT, "old replica ids whose metadata this node has freed")     \
    X(voids, COUNTER, COUNT, "members told to resync because they lack resets that the others have forgotten")            \
    X(members_refused, COUNTER, COUNT, "nodes refused because the cluster had reached its member limit")                  \
    X(twins, COUNTER, COUNT, "times that another process claimed this node's id")
struct gossip_stats {
    GOSSIP_STATS(METRIC_FIELD)
};
extern const struct metric_table gossip_metrics;
void gossip_stats(struct gossip *g, struct gossip_stats *out);

#endif
