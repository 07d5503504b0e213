/* The room of members: its data structures, and the functions that its files offer to each other and to the rooms above. It reaches those
 * only by the tables of kinds and of listeners, which gossip.c fills.
 *
 * Words: a **member** is another node of the cluster. It is **present** while it is heard, and **absent** after a while of silence
 * (absent.c). A node that starts again is the same member, but writes as a new **replica**. */
#ifndef ANNEAL_GOSSIP_MEMBERS_STATE_H
#define ANNEAL_GOSSIP_MEMBERS_STATE_H

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>

#include "core/compress.h"
#include "core/mem.h"
#include "core/rng.h"
#include "gossip/gossip.h"
#include "gossip/members/congestion.h"
#include "gossip/members/clocks.h"
#include "gossip/members/groups.h"
#include "gossip/members/joins.h"
#include "gossip/members/kinds.h"
#include "gossip/members/mismatch.h"
#include "gossip/members/node_name.h"
#include "gossip/members/places.h"
#include "gossip/members/copies.h"
#include "gossip/members/duplicate_ids.h"

#define MEMBERS_MAX 200 /* present members */
#define KNOWN_MAX 2000u /* present and absent members */
#define PROBES_MAX 6u   /* absent members that are dialled at the same time */
_Static_assert(MEMBERS_MAX + GOSSIP_JOINS_MAX + PROBES_MAX <= GOSSIP_LINKS, "a link for each");

/* The field `asks` of MEMBERS. ANSWER: the receiver shall send its own table. REFUSES: the receiver has no place in the cluster. Bits 8 to 15
 * have the sender's highest format level. */
enum { ASKS_ANSWER = 1, ASKS_REFUSES = 2, ASKS_LEVEL_AT = 8, ASKS_OWN_LEVEL = FORMAT_LEVEL << ASKS_LEVEL_AT };
static inline unsigned asks_level(uint64_t asks) { return (uint8_t)(asks >> ASKS_LEVEL_AT); }

/* Sections at the end of a table of members. Each begins with its number, and may be missing. Only stored tables have SECTION_UNFOUNDED. */
enum section { SECTION_SENDER = 0x637264, SECTION_PLACES = 0x706c63, SECTION_UNFOUNDED = 0x6e6577, SECTION_GROUP = 0x677270, SECTION_UNSYNCED = 0x756e73 };

/* A message that waits to be sent. The outboxes of several members share it. */
struct parcel {
    uint32_t refs;
    struct replica_id sender;
    uint64_t number;
    struct buf head, body; /* its dictionary and the rest; joining them would copy a long message once more */
};
static inline size_t parcel_len(const struct parcel *parcel) { return parcel->head.len + parcel->body.len; }
static inline enum message_kind parcel_kind(const struct parcel *parcel) { return parcel->body.data[0]; }
#define PART_HEADER 32U

#define REGIONS_MAX 64u

#define OUTBOX_PARCELS 64
#define OUTBOX_BYTES_MAX (8u << 20)
/* Messages that wait for the link to a member. */
struct outbox {
    struct parcel *parcels[OUTBOX_PARCELS]; /* a ring */
    uint32_t head, count;
    uint32_t at;      /* how many parts of the first parcel are sent */
    struct buf frame; /* the next part, encrypted, if the link had no room for it */
    uint64_t bytes;
};

/* Joins the parts of a long message. For each sender there is only one message at a time, its newest. Some parts may arrive too early,
 * and wait. */
#define INBOX_EARLY 16u
struct inbox {
    uint64_t number;      /* of the message */
    uint32_t next, count; /* the part that comes next, and how many there are; count 0: no message has begun since `number` */
    struct buf message;
    struct early_part {
        uint32_t index; /* 0: unused, since part 0 is never early */
        struct buf bytes;
    } early[INBOX_EARLY];
};

/* Broadcast frames of a member. */
struct heard_broadcasts {
    uint64_t number;    /* of the last that came; 0: none */
    uint64_t confirmed; /* the sender was told that they have come up to this one, */
    uint64_t bytes;     /* and how much came since */
};

/* Messages of a member come by three ways, each in its order: to this node alone, to its whole region, and through a relay (relay.c). */
enum way { DIRECT, BROADCAST, RELAYED, WAYS };

#define WINDOW_FRAMES 256u     /* of a node, that a peer has not confirmed */
#define MESSAGE_FRAMES_MAX 32u /* of one message to all */

/* How a node deals with other regions. Its digests tell that. */
struct far_state {
    bool declines_values; /* it is full, and a larger member has the data. So it wants only the large values that its clients use */
    bool fills;           /* it has room, and fetches all values that it lacks */
    bool catches_up;      /* it is getting writes that it lacks */
};

struct member {
    struct replica_id id; /* the node, and the replica as which it writes now */
    uint32_t replica;     /* its index in g->config.replicas */
    char address[GOSSIP_ADDRESS_MAX], region[GOSSIP_REGION_MAX];
    char group[GOSSIP_GROUP_MAX]; /* from its record in the mesh, and else from its sender info */
    bool near;          /* it is in this node's region */
    uint64_t epoch;     /* grows when the node starts again: of two records of a node, the one with the greater epoch is newer */
    uint64_t heartbeat; /* grows while the member lives */
    bool left, gone;
    struct member_grace { /* replication/grace.c */
        bool runs;        /* it is gone, and may come back with its data */
        int64_t since_us;
        uint32_t writers; /* replicas in the vectors when it began; 0: not counted yet */
    } grace;
    bool recovered;     /* it started with data from its disk */
    bool stream_closed; /* it has left or is gone, and this node has all of its writes that the object store has */
    bool unidentified;  /* its writes are here, by way of the object store, but no member knows it; it has no address, and counts as down */
    bool left_for_good; /* it has left, and was silent since: its writes are dropped */
    int64_t found_us;   /* when this node first heard of it */
    int64_t heard_us;   /* when its heartbeat last grew, as told by itself or by others */
    enum member_status logged_status;
    int64_t last_message_us; /* when it last sent something to this node; 0: never */
    bool owns_address;  /* it was the last to answer at its address */
    bool replaced;      /* another node is at its address now: it is not dialled */
    bool is_vacant;     /* its host has refused a connection (gossip_config.is_vacant) */
    int link;           /* -1: none */
    bool up;            /* the link has a connection, */
    bool broadcasts;    /* also for broadcasts */
    bool owes_greeting; /* the connection came during a pause */
    int64_t dialled_us;
    uint32_t vain_dials; /* in a row, while it was heard in another region */
    int64_t unlinked_us; /* since when it does not answer directly; 0: it does (links.c) */
    bool logged_indirect;
    unsigned level_highest; /* the highest format level that it knows; 0: it has not told this node */
    int64_t changed_us; /* when it was last found, or last left or was declared gone; others are told for a while */
    int64_t beat_us;    /* when it last sent its heartbeat itself; 0: not while it is present */
    int64_t ack_us;     /* how long its last answer took */
    bool misses_members; /* it asked for tables of members */
    bool had_same_past;  /* its history of retired replicas has been equal to this node's */
    uint64_t owed_token; /* the token of its join message, which must be answered; 0: none */
    struct {
        uint32_t replica; /* that got the last one */
        int64_t next_us;  /* before then, its tables leave absent members out */
        bool is_owed;
    } full_table;
    struct {
        uint32_t replica; /* 0: nothing was measured */
        struct delays least;
    } last_flow;
    bool present;       /* it has a place in g->members */
    bool refused;       /* it was heard, and there is no place for it */

    struct member_place place;     /* places.c */
    struct process process; /* duplicate_ids.c */
    struct member_duplicate duplicate;
    uint32_t differs; /* a bit for each option of g->settings that it has with another value */
    struct absence {
        uint32_t dials;  /* how often it was dialled without an answer, */
        int64_t dial_us; /* and when it is dialled next */
    } absence; /* absent.c */
    struct {
        struct outbox outbox;
        struct inbox inbox[WAYS];
        int64_t fresh_us;        /* when the last message came that is newer than all before, by any way */
        int64_t active_us;       /* when it last sent more than the greetings with which a node looks for lost members */
        int64_t returned_us;     /* when the first long silence after active_us ended */
        bool is_one_way;         /* its last probe said that this node's messages do not arrive there */
        uint64_t newest[WAYS];       /* the number of that message, */
        uint32_t newest_index[WAYS]; /* and of its part */
        int64_t progress_us;     /* when it last sent a part of a long message */
        uint64_t bytes_sent, bytes_received; /* of frames; without the broadcasts since its link came up (window_bytes) */
    } transfer; /* transfer.c */
    struct {
        uint64_t begun_at; /* the bytes of all broadcast frames when its link came up */
        uint64_t taken;  /* it has confirmed this node's broadcast frames up to this number; those from before its link came up count as confirmed */
        int64_t full_us; /* since when it has too many unconfirmed frames; 0: it has not */
        bool left_out;   /* it has had too many for too long, so the others do not wait for it any more */
        struct heard_broadcasts heard;
    } window; /* window.c */
    struct flow *flow; /* flow.h; NULL: it has none */
    struct member_bundles {
        uint64_t *last_long;    /* for each shard: the last message of TRAFFIC_LONG_NEWS with a delta of it; NULL: there was none */
        int64_t fetches_until_us; /* its requests for the last ghosts have come by then */
        int64_t pulls_until_us; /* its region gets no deltas; 0: it does */
    } bundles;                  /* bundles.c */
    struct far_state far_state;
    struct buf unreached; /* names of regions that it cannot reach, each with its terminating 0 (relay.c) */
    struct clock_heard clock;
    struct member_replication *replication; /* these two belong to the rooms above */
    struct member_services *services;
};

/* The cluster's time (time.c). Any thread reads the atomic fields. */
struct cluster_time {
    LINE_GAP(before); /* the threads of clients read the atomics for each command */
    _Atomic int64_t early_ms, late_ms; /* ahead of this node's monotonic clock. They differ if two clocks are in the middle */
    _Atomic int64_t earliest_ms, latest_ms; /* the offsets of the members whose clocks are furthest behind and ahead, also if they are down */
    _Atomic enum time_from from;
    atomic_bool removes;        /* expired keys may be removed */
    LINE_GAP(behind);
    int64_t own_ms;             /* this node's wall clock, ahead of its monotonic clock */
    uint32_t others;            /* other members */
    uint32_t up, known;         /* members that are up, and clocks that are known; both with this node */
    int64_t next_us;
    int64_t noted_ahead_ms, noted_apart_ms; /* as the log last said */
    bool noted_hiding;
};

/* Nodes that this one cannot speak with (foreign.c). */
#define FOREIGNERS_MAX 8u
struct foreign {
    struct foreigner {
        struct replica_id id;
        char address[GOSSIP_ADDRESS_MAX];
        unsigned version; /* of its frames */
        uint64_t epoch;
        int64_t heard_us, noted_us;
    } nodes[FOREIGNERS_MAX];
    bool any;
    enum unfit unfit; /* why this node is stranded, by whichever cause, */
    bool stranded;    /* and whether */
};

/* The events of a member that the rooms above hear of. */
enum member_news {
    MEMBER_BEGINS,    /* it was added, or its node has started again */
    MEMBER_COMES,     /* it has become present */
    MEMBER_LINKED,    /* its link has got or lost a connection */
    MEMBER_HAS_ROOM,  /* its outbox may take more */
    MEMBER_CUT_OFF,   /* no answer will come from it */
    MEMBER_GOES,      /* it is not present any more */
    MEMBER_MISSED,    /* it has become absent, or was found so */
    MEMBER_NEWS
};
typedef void member_listener(struct gossip *g, struct member *m);
typedef void node_listener(struct gossip *g);
struct listeners { /* each list is called in its order, and needs room for a NULL at its end */
    member_listener *member[MEMBER_NEWS][12];
    node_listener *starts_over[12]; /* this node has dropped its data, and is a new replica */
};

/* Is there something to send? DIRTY_PLANNED: yes, and gossip_flush has seen to it that it will be sent. */
enum dirty { DIRTY_NOT, DIRTY_NEW, DIRTY_PLANNED };

struct gossip {
    pthread_mutex_t lock;
    pthread_mutex_t keys_lock; /* config.keys changes under both locks, so either is enough to read it */
    struct gossip_config config;
    const struct kind_row *kinds; /* by their numbers */
    const struct listeners *listeners;
    size_t member_bytes; /* of a member with what the rooms above keep of it */
    struct rng rng;
    struct now now; /* when the current step began */
    atomic_bool paused;
    struct member *known[KNOWN_MAX]; /* all members, ordered by node id */
    uint32_t known_count;
    struct member *members[MEMBERS_MAX]; /* the present members */
    uint32_t member_count;

    struct {
        uint64_t epoch, heartbeat;
        int64_t next_heartbeat_us;
        int64_t since_us;     /* when gossip began to run */
        bool begun, joined;   /* it has; this node has the data of the others */
        bool has_writes, has_values; /* the two steps to that (joining.c) */
        bool is_new;                 /* neither this process nor the data that it has loaded have ever finished an initial sync */
        bool lacks_persistent;       /* the first scan for keys without a TTL has not ended (fill.c) */
        bool stops, leaving;
        int64_t refused_us;   /* when a member last said that the cluster has no place for this node; 0: never */
        bool refused;         /* and no member has accepted it since */
        bool recovered;       /* this node started with data from its disk, */
        struct replica_id previous_process; /* written by this process; {0}: unknown */
        bool members_changed; /* since the table was last saved */
        uint32_t next_absent; /* tables tell of a few absent members at a time, from this one on */
        struct member_place place;
        struct far_state far_state;
        uint64_t started_ms;        /* by this node's wall clock, as epochs are */
        atomic_bool awaits_cluster; /* see gossip_awaits_cluster */
    } own; /* this node as a member (members.c) */
    struct {
        struct member *member[GOSSIP_LINKS]; /* whose link this is; NULL: no member's */
        struct join *join[GOSSIP_LINKS];
        int64_t up_us[GOSSIP_LINKS]; /* when it last got a connection */
    } links; /* members.c */
    struct joins joins;
    struct {
        struct sealer sealer;
        uint64_t message_number, inbox_bytes;
        bool interrupted;         /* an outbox has parts that its link may have room for */
        int64_t waited_us;        /* of the frame that is being read, see gossip_event */
        bool reads_chunks;        /* a message that came in chunks is being read */
        struct buf opened, plain; /* reused buffers */
    } transfer; /* transfer.c */
    struct {
        uint64_t count;                /* frames so far */
        uint64_t bytes[WINDOW_FRAMES]; /* bytes of all frames up to the one with this number */
    } broadcasts; /* window.c */

    /* relay.c */
    struct {
        struct region {
            char name[GOSSIP_REGION_MAX];
            uint64_t target; /* the node there that gets what this region writes; 0: none of that region is heard */
            bool relayed;    /* this node is the relay to it */
        } regions[REGIONS_MAX]; /* other regions */
        uint32_t region_count;
        bool active;        /* this node is the relay to at least one of them */
        bool hashes_patches; /* the shards were told that other regions may have ghosts of their strings */
        bool has_long_patches; /* in the next bundle */
        bool links_have_room;  /* no link needed the last bundle to be compressed */
        struct compress_budget compression;
        bool reading;       /* a bundle is being read */
        struct buf bundle;  /* parts that wait to be forwarded, each behind its length */
        int64_t due_us;     /* when they are sent; 0: there are none */
        int64_t sent_us;    /* when parts were last sent */
        struct buf plain;   /* a bundle that has arrived */
    } relay;

    struct foreign foreign;
    struct calls calls;
    struct own_duplicate duplicate;
    struct copies copies;
    struct mismatch mismatch;
    struct groups groups;
    struct settings settings;
    struct cluster_time time;
    struct {
        LINE_GAP(before);
        atomic_uint any_dirty; /* an enum dirty. The threads of clients read it after each write */
        _Atomic int64_t flush_us; /* from then on, gossip_flush may send what is planned */
        LINE_GAP(behind);
        atomic_bool sleeping;
        bool is_lazy;          /* see alone_us */
        int64_t not_before_us; /* new writes and messages of clients wait until then */
        int64_t events_until_us; /* until then, they also wait for the transport's events */
        int64_t planned_us;    /* when gossip_step wants to be called next */
    } pace; /* gossip.c */
    LINE_GAP(before_rooms);
    struct replication *replication; /* these two belong to the rooms above */
    struct services *services;
    LINE_GAP(behind_rooms);
    struct gossip_stats stats;
};


/* transfer.c: cuts messages into frames, and joins them again. Sending finishes and frees the message. */
void message_begin(const struct gossip *g, struct wire_writer *message, enum message_kind kind);
/* Reads the head of an item of the list (shard + 1, ...)* 0. False: the list has ended, or is malformed. */
bool message_next_shard(const struct gossip *g, struct wire_reader *r, uint32_t *shard) MUST_CHECK;
struct parcel *parcel_of(struct gossip *g, struct wire_writer *message); /* NULL: it is larger than peers accept */
void parcel_put_range(const struct parcel *parcel, size_t at, size_t end, struct buf *out);
void parcel_release(struct parcel *parcel);
void transfer_take(struct gossip *g, struct bytes bytes, struct replica_id sender); /* reads a whole message */
uint64_t transfer_queued(const struct member *m);                                   /* bytes that wait to be sent */
uint64_t transfer_queued_for_all(const struct gossip *g);
/* True if a queue for the member, in which `queued` bytes wait, takes a message of `len` bytes. */
bool transfer_has_room(const struct gossip *g, const struct member *m, uint64_t queued, size_t len);
void transfer_send(struct gossip *g, struct member *m, struct wire_writer *message);
/* Sends it to every peer with a connection, at once. The message has at most MESSAGE_FRAMES_MAX frames. */
void transfer_broadcast(struct gossip *g, struct wire_writer *message);
void transfer_send_link(struct gossip *g, int link, struct wire_writer *message);
void transfer_flush(struct gossip *g, struct member *m); /* sends what waits, as far as the link has room */
int64_t transfers_tick(struct gossip *g); /* goes on with long messages; returns when to call it again */
void transfer_forget(struct gossip *g, struct member *m); /* drops all messages to and from the member */
void transfer_give_up(struct gossip *g, struct member *m); /* drops the message that is arriving from it in parts */
void transfer_frame(struct gossip *g, struct bytes frame);
/* Applies a frame if it holds an urgent message of a present member. Otherwise returns false, and does nothing. */
bool transfer_urgent(struct gossip *g, struct bytes frame);
/* Sends it to some members, and encrypts it only once. */
void transfer_send_some(struct gossip *g, struct member *const *members, uint32_t count, struct wire_writer *message);
/* Sends it to every near peer, but relays do not forward it. */
void transfer_spread(struct gossip *g, struct wire_writer *message);
/* Takes a part of another region, as it was before its sender encrypted it. False: it is malformed. */
bool transfer_relayed(struct gossip *g, struct bytes part);

/* window.c: how many broadcast frames may be on their way. */
uint64_t window_number(struct gossip *g, size_t len); /* returns the number of the next frame */
int64_t window_opens_us(struct gossip *g); /* 0: there is room; otherwise when to ask again at the latest */
void window_begin(struct gossip *g, struct member *m); /* its link has a connection */
void window_end(struct gossip *g, struct member *m);   /* and is about to lose it */
uint64_t window_bytes(const struct gossip *g, const struct member *m); /* bytes of all frames that were sent to it */
void window_confirmed(struct gossip *g, struct member *m, uint64_t number);
bool window_heard(struct gossip *g, struct member *from, uint64_t number, size_t len); /* false: it came before */
message_reader taken_read;

/* relay.c: regions. */
void relay_tick(struct gossip *g); /* called at every heartbeat, and when a link comes or goes */
bool relay_pings(struct gossip *g, const struct member *m); /* it is asked for a digest at every heartbeat, since it is in another region */
/* A part was broadcast in this region. A relay returns the buffer to which the caller appends its `len` bytes. NULL: it is not forwarded. */
struct buf *relay_take(struct gossip *g, size_t len);
void relay_heard(struct gossip *g, const struct member *m); /* it has sent a message */
int64_t relay_due(struct gossip *g); /* sends what is due, and returns when to call again */
bool has_neighbours(const struct gossip *g); /* some member of this region is connected */
struct member *relay_target(struct gossip *g, const struct member *m); /* the node that gets the bundles of its region; NULL: none */
void relay_free(struct gossip *g);
void relay_write_unreached(struct gossip *g, struct wire_writer *w); /* for digests */
void relay_read_unreached(struct wire_reader *r, struct member *from);
message_reader bundle_read;
/* The neighbour that pulls what the region lacks from other regions. NULL: this node does. */
const struct member *first_near(const struct gossip *g);

/* foreign.c: nodes that this one cannot speak with. `message` is empty if the frame has only a part of one. */
void foreign_frame(struct gossip *g, struct replica_id sender, unsigned version, struct bytes message); /* its version is not read here */
/* False: the sender runs a release before 0.5.0, so drop its frame. */
bool foreign_admits(struct gossip *g, struct replica_id sender, unsigned version, struct bytes message) MUST_CHECK;
void foreign_refuses(struct gossip *g, struct replica_id sender, unsigned level); /* a node of a level that this one does not know */
bool foreign_strands(const struct gossip *g, struct buf *why); /* see gossip_is_stranded */
bool foreign_is_heard(const struct gossip *g);
void foreign_unanswered(struct gossip *g, const char *address, uint32_t times); /* a connection to this address of `join` brings no answer */
void foreign_tick(struct gossip *g);
void foreign_look(struct gossip *g); /* something has changed that may strand this node, or end that */

/* absent.c: finds members by node id, and decides which are present. */
struct member *member_of_node(struct gossip *g, uint64_t node);
struct member *member_known(struct gossip *g, struct replica_id id); /* present or absent */
/* Adds an absent member, with nothing but its node id. If there are KNOWN_MAX already, another one is forgotten if `lives` is true.
 * Otherwise returns NULL. */
struct member *known_add(struct gossip *g, uint64_t node, bool lives);
void known_drop(struct gossip *g, struct member *m); /* forgets and frees it */
/* Returns false if MEMBERS_MAX other members are heard. */
bool member_make_present(struct gossip *g, struct member *m);
void member_make_absent(struct gossip *g, struct member *m);
void absent_tick(struct gossip *g); /* called at every heartbeat */

/* members.c */
struct member *member_find(struct gossip *g, struct replica_id id); /* only if it is present */
int members_dial(struct gossip *g, const char *address, bool broadcasts); /* returns the link; -1: there is none */
void members_write_join(struct gossip *g, struct wire_writer *w, uint64_t token); /* begins a table that asks for an answer with this token */
void members_write_own(struct gossip *g, struct wire_writer *w);                  /* this node's record */
void member_dial(struct gossip *g, struct member *m);
void member_hangup(struct gossip *g, struct member *m);
void member_cut_off(struct gossip *g, struct member *m); /* hangs up, and drops all messages */
void member_lose_address(struct gossip *g, struct member *m); /* another node answers there, so it is not dialled any more */
enum member_status member_status_of(const struct gossip *g, const struct member *m);
bool member_counts(const struct member *m); /* it has not left and is not gone */
/* Its writes may be on their way. */
bool member_may_write(const struct member *m);
/* Resets must be remembered for it: its writes may be on their way, or in the object store. */
bool member_needs_resets(const struct member *m);
bool member_is_heard(const struct gossip *g, const struct member *m); /* its own messages arrive, directly or through a relay */
/* The time since something came from it, less what the queues of a link between regions can explain. */
int64_t member_silence_us(const struct gossip *g, const struct member *m, int64_t since_us);
int64_t round_trip_us(const struct member *m); /* how long a message there and back takes; a second at most */
void member_beats(struct gossip *g, struct member *m, uint64_t heartbeat, bool misses_members); /* it has sent its heartbeat */
void members_tell(struct gossip *g, enum member_news news, struct member *m); /* calls the listeners */
void members_add_unidentified(struct gossip *g, struct replica_id id, uint32_t replica);
void members_note_change(struct gossip *g, struct member *m); /* others are told, and the table is saved */
bool members_section(struct wire_reader *r, enum section section); /* true if it comes next; then its number is read */
message_reader members_read;
void members_send(struct gossip *g, struct member *m, bool wants_answer);
void members_tick(struct gossip *g);
void members_heard(struct gossip *g, struct member *m, bool itself); /* otherwise a relay has passed on what it said */
void members_link(struct gossip *g, int link, bool up);
void members_greet(struct gossip *g);                   /* a pause has ended */
void members_save(struct gossip *g);                    /* if the table has changed */
void members_write(struct gossip *g, struct buf *out);  /* appends the table, in the form that is saved */
bool members_save_as_new(const struct gossip *g);       /* the saved table tells the next process to go on with the first sync */
struct replica_id members_owner(struct gossip *g, struct bytes table); /* the process of this node that saved it; {0}: none did */
void members_restore(struct gossip *g, struct bytes table, bool is_own); /* is_own: it came with the data of this node's disk */
bool members_still_fit(struct gossip *g, struct bytes table); /* this node saved it, in its present group, and had not left */
void members_start(struct gossip *g);
bool members_miss(const struct gossip *g); /* a present member was not heard for some heartbeats */
bool members_have_majority(const struct gossip *g); /* more than half of them are not down */
void members_give_up(struct gossip *g, struct member *m);      /* declares it gone, with a grace period */
void members_declare_gone(struct gossip *g, struct member *m); /* without one */
#define DECLARED_GONE "the cluster has declared this node gone"
void members_start_over(struct gossip *g, const char *why); /* this node drops its data, and goes on as a new replica */
void members_free(struct gossip *g);
void gossip_note(struct gossip *g, const char *format, ...) __attribute__((format(printf, 2, 3))); /* a line for the log; the mesh writes none */
/* A line about a member. The mesh writes it if the member is of another group, so that the log says nothing twice. */
void member_note(struct gossip *g, const struct member *m, const char *format, ...) __attribute__((format(printf, 3, 4)));
static inline struct node_name member_name(const struct member *m) { return gossip_node_name(m->id.node, m->address); }
void gossip_hurry(struct gossip *g); /* there is something to send. Any thread, with any locks held */
void wake_sleeper(struct gossip *g); /* wakes the thread of gossip. Any thread */

/* links.c: the direct link to a member. */
void link_judge(struct gossip *g, struct member *m);                    /* at each heartbeat, for a present member */
bool member_is_reached(const struct gossip *g, const struct member *m); /* it is up, and answers this node directly */
bool member_has_link(const struct gossip *g, const struct member *m);   /* it is connected, and not just heard of through other nodes */

/* time.c: one time for the cluster. */
void time_start(struct gossip *g);
void time_tick(struct gossip *g);
void time_settle(struct gossip *g); /* works the time out again, after clocks or members have changed */
void time_info(const struct gossip *g, const struct member *m, struct member_info *out); /* NULL: this node */

/* Takes the lock for a call from outside gossip_step, and brings `now` up to date. */
static inline void gossip_enter(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    g->now = gossip_now(g, g->config.clock.now(g->config.clock.self));
}

#define NOTE_EVERY_MS 60000 /* a lasting problem is logged once in this time */
static inline bool is_time_to_note(struct gossip *g, int64_t *noted_us) {
    if (*noted_us && g->now.mono_us - *noted_us < NOTE_EVERY_MS * MS) return false;
    *noted_us = g->now.mono_us;
    return true;
}

#endif
