/* The data structures of gossip, and the functions that the files of this folder call in each other. Only test/fuzz/rumours.c includes this
 * from elsewhere.
 *
 * Words: a **member** is another node of the cluster. It is **present** while it is heard, and **absent** after a while of silence
 * (absent.c). A node that starts again is the same member, but writes as a new **replica**. */
#ifndef ANNEAL_GOSSIP_STATE_H
#define ANNEAL_GOSSIP_STATE_H

#include <pthread.h>
#include <stdatomic.h>

#include "core/mem.h"
#include "core/rng.h"
#include "gossip/replication/expired.h"
#include "gossip/gossip.h"

#define MEMBERS_MAX 200 /* present members */
#define KNOWN_MAX 2000u /* present and absent members */
#define PROBES_MAX 6u   /* absent members that are dialled at the same time */
_Static_assert(MEMBERS_MAX + GOSSIP_JOINS_MAX + PROBES_MAX <= GOSSIP_LINKS, "a link for each");

enum message_kind { MESSAGE_MEMBERS, MESSAGE_DELTAS, MESSAGE_DIGEST, MESSAGE_PULL, MESSAGE_ANSWER, MESSAGE_AUDIT, MESSAGE_TAKEN, MESSAGE_BUNDLE,
                    MESSAGE_AWAITED, MESSAGE_POSTS, MESSAGE_VIEWS, MESSAGE_FETCH, MESSAGE_FETCHED, MESSAGE_ROOM, MESSAGE_COUNT, MESSAGE_COUNTED,
                    MESSAGE_ASK, MESSAGE_TOLD, MESSAGE_AFTER, MESSAGE_KINDS };

/* The field `asks` of MEMBERS. ANSWER: the receiver shall send its own table. REFUSES: the receiver has no place in the cluster. Higher bits
 * belong to levels.c. */
enum { ASKS_ANSWER = 1, ASKS_REFUSES = 2 };

/* Whether a node takes its cluster for a new one (levels.c). */
enum origin { ORIGIN_UNKNOWN, ORIGIN_WAITING, ORIGIN_NEW };

/* A message that waits to be sent. The outboxes of several members share it. */
struct parcel {
    uint32_t refs;
    struct replica_id sender;
    uint64_t number;
    struct buf head, body; /* its dictionary and the rest; joining them would copy a long message once more */
};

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

/* A pull of a peer that waits to be answered. */
struct pull_request {
    uint32_t shard;
    uint64_t token;
    struct shard_summary summary;
    struct buf rest; /* where a long answer goes on, in pieces; empty: the answer has not begun */
};
#define REQUESTS_MAX 64

/* By how much a member's wall clock is ahead of this node's monotonic clock (time.c). */
struct clock_heard {
    bool known;
    bool told;          /* by other members, not by itself */
    int64_t offset_ms;  /* the largest value since since_us, */
    int64_t before_ms;  /* and in the time window before */
    int64_t since_us;
};

/* Broadcast frames of a member. */
struct heard_broadcasts {
    uint64_t number;    /* of the last that came; 0: none */
    uint64_t confirmed; /* the sender was told that they have come up to this one, */
    uint64_t bytes;     /* and how much came since */
};

/* The last batch of published messages that came from a member (posts.c). */
struct heard_posts {
    uint64_t incarnation, number;
};

/* Messages of a member come by three ways, each in its order: to this node alone, to its whole region, and through a relay (relay.c). */
enum way { DIRECT, BROADCAST, RELAYED, WAYS };

/* Points that a member has told (tokens.c), and how much of its data this node had then. */
struct told {
    uint64_t point; /* the member's field `latest` has all that it had applied at this point; 0: none is known */
    int64_t point_ms; /* its time then */
    uint64_t goal;  /* its last point that this node has reached, or waits to reach; 0: none */
    struct lack *lacks; /* what is missing until then: room for one of each shard */
    uint32_t lack_count;
    struct vclock others; /* points of other processes that it had reached itself, */
    uint64_t others_at;   /* at this point of its own; 0: it has not said so */
    bool joined;          /* it had the data of the others (joining.c) */
    int64_t asked_us;     /* when it was asked for a later point that has not come; 0: it was not */
    uint64_t wanted;      /* clients wait until a later point than this one is reached, */
    int64_t wanted_until_us; /* but no longer than this */
};

#define WINDOW_FRAMES 256u     /* of a node, that a peer has not confirmed */
#define MESSAGE_FRAMES_MAX 32u /* of one message to all */

struct member {
    struct replica_id id; /* the node, and the replica as which it writes now */
    uint16_t replica;     /* its index in g->config.replicas */
    char address[GOSSIP_ADDRESS_MAX], region[GOSSIP_REGION_MAX];
    bool near;          /* it is in this node's region */
    int64_t too_small_until_us; /* it has said lately that it is too small for the data */
    bool room_known;     /* it has told its maxmemory, */
    uint64_t room_bytes; /* of which this is the least that it ever was; UINT64_MAX: there is no limit */
    bool lacks_values;   /* it has applied writes whose values it never got, as it said */
    uint64_t lacking_heartbeat; /* at this heartbeat */
    uint64_t epoch;     /* grows when the node starts again: of two records of a node, the one with the greater epoch is newer */
    uint64_t heartbeat; /* grows while the member lives */
    bool left, gone;
    bool recovered;     /* it started with data from its disk */
    bool stream_closed; /* it has left or is gone, and this node has all of its writes that the object store has */
    bool unidentified;  /* its writes are here, by way of the object store, but no member knows it; it has no address, and counts as down */
    bool not_durable;   /* it may lose what it has applied, because its disk fails: others must remember resets for it */
    uint64_t durable_heartbeat; /* its heartbeat when it last said whether that is so */
    bool left_for_good; /* it has left, and was silent since: its writes are dropped */
    int64_t found_us;   /* when this node first heard of it */
    int64_t heard_us;   /* when its heartbeat last grew, as told by itself or by others */
    enum member_status logged_status;
    int64_t last_message_us; /* when it last sent something to this node; 0: never */
    int64_t fresh_us;        /* when the last message came that is newer than all before, by any way */
    uint64_t newest[WAYS];       /* the number of that message, */
    uint32_t newest_index[WAYS]; /* and of its part */
    bool owns_address;  /* it was the last to answer at its address */
    bool replaced;      /* another node is at its address now: it is not dialled */
    int link;           /* -1: none */
    bool up;            /* the link has a connection, */
    bool broadcasts;    /* also for broadcasts */
    int64_t dialled_us;
    struct {
        unsigned highest; /* the highest format level that it knows; 0: it has not told this node */
        enum origin origin;
    } levels;
    int64_t changed_us; /* when it was last found, or last left or was declared gone; others are told for a while */

    /* While it is present, it has a place in g->members, and uses the fields after these. */
    bool present;
    bool refused;       /* it was heard, and there is no place for it */
    uint32_t dials;     /* while it is absent: how often it was dialled without an answer, */
    int64_t dial_us;    /* and when it is dialled next */

    struct outbox outbox;
    struct inbox inbox[WAYS];
    /* window.c */
    uint64_t begun_at; /* the bytes of all broadcast frames when its link came up */
    uint64_t taken;  /* it has confirmed this node's broadcast frames up to this number; those from before its link came up count as confirmed */
    int64_t full_us; /* since when it has too many unconfirmed frames; 0: it has not */
    bool left_out;   /* it has had too many for too long, so the others do not wait for it any more */
    struct heard_broadcasts heard;
    struct heard_posts posts;
    struct buf unreached; /* names of regions that it cannot reach, each with its terminating 0 */
    struct pull_request *requests; /* its pulls that wait; room for one for each shard, but REQUESTS_MAX at most */
    uint32_t request_count;

    /* The writes that it has applied, for each shard: by its last digest, and by the last digest that counts for stability (agree.c). */
    struct vclock *latest, *accepted;
    uint64_t *stored;        /* for each shard: its own writes up to this counter are in the object store */
    int64_t digest_us;       /* when its last digest arrived; 0: never */
    uint64_t digest_number;  /* all that it has said in digests up to this one is known, */
    uint64_t digest_since, digest_later; /* and what it said after the first of these, up to the second; 0: nothing more */
    int64_t pinged_us;       /* when it was last asked for a digest to see how long that takes */
    int64_t ask_all_us;      /* when it is asked for its whole vectors, if a digest that is missing has not come until then; 0: none is missing */
    int64_t asked_us;        /* when it was asked for a digest that has not arrived; 0: it was not */
    int64_t ack_us;          /* how long its last answer to that took */
    bool wants_digest, wants_all; /* it asked for a digest; for one with whole vectors */
    bool misses_members;     /* it asked for tables of members */
    uint64_t owed_token;     /* the token of its join message, which must be answered; 0: none */
    int64_t progress_us;     /* when it last sent a part of a long message */
    int64_t pull_timeout_us; /* how long to wait for its answer to a pull; 0: PULL_TIMEOUT_MS */
    int64_t timeout_raised_us;
    int64_t audited_us;
    struct clock_heard clock;
    uint64_t bytes_sent, bytes_received; /* of frames; without the broadcasts since its link came up (window_bytes) */
    uint64_t root_sum; /* the checksum over the content of all shards in its last digest */
    struct told told;
    struct buf view;   /* what it sees, as it has answered last (views.c) */
    int64_t view_us;   /* when that was; 0: never */
};

/* An address of the option `join`. It has a link of its own until a member is found there. */
struct join {
    char address[GOSSIP_ADDRESS_MAX];
    int link;
    bool up, is_self;
    bool answered;           /* another node has answered there at some time */
    int64_t self_us;         /* when this node last found itself there; 0: never */
    struct replica_id found; /* who answered; {0}: nobody yet */
    int64_t said_us;         /* when the last join message was sent */
    uint32_t unanswered;     /* join messages since the last answer */
};

/* A pull that was sent to a peer, for one shard. */
struct pull {
    uint64_t token; /* 0: there is none */
    struct replica_id peer;
    int64_t asked_us;
    struct shard_summary asked;
    struct shard *received; /* the pieces of a long answer so far; NULL: none */
    struct buf rest;        /* what to send to get the next piece */
    uint32_t repeats;       /* how often that piece was asked for again */
};

/* One shard, as gossip sees it. */
struct shard_view {
    uint64_t published;       /* own writes up to this counter were sent to peers */
    uint64_t changed;         /* number of its last change (g->change) */
    struct vclock applied;    /* what it had applied when shard_view_look was last called */
    struct vclock changed_at; /* for each counter of `applied`, the number of the change with which it last grew */
    uint64_t vector_hash;     /* of `applied` */
    uint64_t root;            /* hash of the content */
    bool stale;               /* the shard has changed since */
    int64_t not_before_us;    /* its next writes are sent after this time, since large values were sent, */
    bool held;                /* and there are some */
    uint64_t waits;           /* own writes that are not in the object store yet */
    int64_t behind_since_us;  /* a peer has writes that are missing here, which are pulled after this time; 0: none has */
    bool wants_cells;         /* the next pull compares cells, since the peer's log is too short */
    bool wants_everything;    /* the next pull asks for the whole shard, since an audit found a difference */
    struct shard_refinement refinement; /* which cells to compare more finely; no bits: none */
    struct pull pull;
};

/* The cluster's time (time.c). Any thread reads the atomic fields. */
struct cluster_time {
    _Atomic int64_t early_ms, late_ms; /* ahead of this node's monotonic clock. They differ if two clocks are in the middle */
    _Atomic int64_t earliest_ms, latest_ms; /* the offsets of the members whose clocks are furthest behind and ahead, also if they are down */
    _Atomic enum time_from from;
    atomic_bool removes;        /* expired keys may be removed */
    int64_t own_ms;             /* this node's wall clock, ahead of its monotonic clock */
    uint32_t others;            /* other members */
    uint32_t up, known;         /* members that are up, and clocks that are known; both with this node */
    int64_t next_us;
    int64_t noted_ahead_ms, noted_apart_ms; /* as the log last said */
    bool noted_hiding;
};

/* Keys for whose items clients wait (awaited.c). */
struct awaited {
    pthread_mutex_t lock;
    atomic_bool active; /* there are keys, or the others do not know yet that there are none */
    bool changed;       /* the keys have changed since they were last sent */
    int64_t sent_us, forgot_us;
    struct awaited_key {
        uint64_t hash;
        bool waits;        /* clients wait now; otherwise the last one was served a moment ago */
        int64_t served_us; /* when the last one began or ended to wait */
    } *keys; /* of this node, in the order of their hashes */
    uint32_t key_count;
    struct awaited_there {
        uint64_t node;
        int64_t heard_us, trip_us; /* when it said so, and how long a round trip takes */
        uint64_t *keys;
        uint32_t key_count;
    } *there; /* other nodes */
    uint32_t there_count;
};

/* Messages that clients of this node have published, and that wait to be sent (posts.c). */
struct posts {
    atomic_bool unheard; /* there is no other member, so messages need not wait here */
    pthread_mutex_t lock;
    struct waiting_post *first, **end;
    uint64_t bytes;      /* their memory */
    atomic_bool waiting; /* there are any */
    uint64_t number;     /* batches sent so far; guarded by the lock of gossip */
};

/* Evicted values that clients want back (fetch.c). */
struct fetches {
    atomic_bool too_small; /* see gossip_too_small */
    pthread_mutex_t lock;
    struct table keys; /* struct fetch */
    struct mem_account account;
    uint64_t wanted; /* how many of them wait for a member to ask */
    atomic_bool any_wanted;
    _Atomic uint64_t room_bytes; /* maxmemory, if this node evicts; 0: it does not */
    _Atomic uint64_t least_bytes, most_bytes; /* the least and the most that it ever was; UINT64_MAX: there was no limit; 0: not known yet */
    _Atomic enum company company;
    int64_t next_us, elsewhere_us, told_us; /* guarded by the lock of gossip */
};

/* The format level (levels.c). */
struct levels {
    _Atomic unsigned now;
    enum origin origin;
    uint64_t started_ms; /* by this node's wall clock, as epochs are */
    bool met_older;      /* it has heard an older release */
    bool founded;        /* it has the level because the cluster seemed new, and no operator has confirmed that */
    bool hinted, noted_silent;
    int64_t upgradable_us; /* since when all members know a higher level; 0: they do not */
    int64_t noted_apart_us, ask_us, next_us;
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
    bool any, stranded;
    struct join knocker; /* the link to a node that is told that it is refused, */
    uint64_t token;      /* the token of its join message, */
    unsigned level;      /* and the highest level that it knows */
    int64_t hangup_us;
};

struct gossip {
    pthread_mutex_t lock;
    struct gossip_config config;
    struct rng rng;
    struct sealer sealer;
    uint64_t message_number;
    struct now now; /* when the current step began */
    struct member *known[KNOWN_MAX]; /* all members, ordered by node id */
    uint32_t known_count;
    uint32_t next_absent;            /* tables tell of a few absent members at a time, from this one on */
    struct member *members[MEMBERS_MAX]; /* the present members */
    uint32_t member_count;
    int64_t refused_us; /* when a member last said that the cluster has no place for this node; 0: never */
    bool refused;       /* and no member has accepted it since */
    struct join joins[GOSSIP_JOINS_MAX];
    uint32_t join_count;
    struct member *link_member[GOSSIP_LINKS]; /* whose link this is; NULL: no member's */
    struct join *link_join[GOSSIP_LINKS];
    uint64_t epoch, heartbeat; /* of this node */
    bool leaving;
    /* Two maps from replicas to numbers, for processes that are no members but whose writes are here. */
    struct vclock finished;   /* 1: no more writes of this replica can turn up */
    struct vclock first_seen; /* when this node learnt that the replica is another process of a member's node, in mono_us */
    /* Writes may turn up from a process that has missed resets. So all resets are remembered. As of the last call of members_need_resets. */
    bool needs_resets;
    bool members_changed; /* since the table was last saved */
    bool recovered;       /* this node started with data from its disk, */
    struct replica_id previous_process; /* written by this process; {0}: unknown */
    atomic_bool paused;

    struct shard_view *shards;
    uint64_t change;               /* counts changes of shards */
    uint64_t vector_sum, root_sum; /* checksums over all shards: of what is applied, and of the content */
    struct {
        uint64_t number; /* digests that were broadcast */
        uint64_t change; /* the last one had the changes up to this number */
        int64_t next_us;
    } digests;
    uint32_t pulls_running;
    uint64_t inbox_bytes;
    bool transfers_interrupted; /* an outbox has parts that its link may have room for */

    struct {
        uint64_t count;                /* frames so far */
        uint64_t bytes[WINDOW_FRAMES]; /* bytes of all frames up to the one with this number */
    } broadcasts;

    /* relay.c */
    struct {
        struct region {
            char name[GOSSIP_REGION_MAX];
            uint64_t target; /* the node there that gets what this region writes; 0: none of that region is heard */
            bool relayed;    /* this node is the relay to it */
        } regions[REGIONS_MAX]; /* other regions */
        uint32_t region_count;
        bool active;        /* this node is the relay to at least one of them */
        bool reading;       /* a bundle is being read */
        struct buf bundle;  /* parts that wait to be forwarded, each behind its length */
        int64_t due_us;     /* when they are sent; 0: there are none */
        int64_t sent_us;    /* when parts were last sent */
        struct buf plain;   /* a bundle that has arrived */
    } relay;

    struct levels levels;
    struct foreign foreign;
    struct awaited awaited;
    struct posts posts;
    struct fetches fetches;
    struct {
        pthread_mutex_t lock;
        struct question *first;
        uint64_t number;     /* of the last question */
        atomic_bool waiting; /* some were not sent yet */
    } asks; /* asks.c */
    struct census *censuses; /* questions to all peers (census.c) */
    struct {
        _Atomic uint64_t point;  /* of this node's last digest */
        struct vclock reached;   /* for each other replica: this node has all that it had at this point */
        int64_t started_over_us; /* when this node last started over; 0: never */
        int64_t wanted_until_us; /* clients wait for points until then */
        int64_t next_us;         /* when a member is asked again */
    } tokens; /* tokens.c */
    struct {
        int64_t since_us;
        bool begun, over;
    } joining; /* joining.c */
    struct {
        _Atomic int64_t until_us; /* somebody looks at the cluster; 0: nobody has yet */
        int64_t next_us; /* when the others are asked next */
    } views; /* views.c */
    _Atomic uint64_t *dirty; /* a bit for each shard with writes that were not sent */
    atomic_bool any_dirty, ask_acks, sleeping;
    int64_t publish_not_before_us;
    int64_t held_due_us; /* when the first shard is no longer held; 0: none is */
    int64_t planned_us; /* when gossip_step wants to be called next */
    int64_t next_heartbeat_us, next_stable_us, next_pull_us;
    struct cluster_time time;
    struct expired expired;
    struct buf opened, plain; /* reused buffers */
    struct gossip_stats stats;
};

#define MS INT64_C(1000)

/* transfer.c: cuts messages into frames, and joins them again. Sending finishes and frees the message. */
void transfer_send(struct gossip *g, struct member *m, struct wire_writer *message);
/* Sends it to every peer with a connection, at once. The message has at most MESSAGE_FRAMES_MAX frames. */
void transfer_broadcast(struct gossip *g, struct wire_writer *message);
void transfer_send_link(struct gossip *g, int link, struct wire_writer *message);
void transfer_send_link_as(struct gossip *g, int link, struct wire_writer *message, unsigned version); /* in a frame of this version */
void transfer_flush(struct gossip *g, struct member *m); /* sends what waits, as far as the link has room */
int64_t transfers_tick(struct gossip *g); /* goes on with long messages; returns when to call it again */
void transfer_forget(struct gossip *g, struct member *m); /* drops all messages to and from the member */
void transfer_give_up(struct gossip *g, struct member *m); /* drops the message that is arriving from it in parts */
void transfer_frame(struct gossip *g, struct bytes frame);
/* Applies a frame if it holds deltas of a present member. Otherwise returns false, and does nothing. */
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
void taken_read(struct gossip *g, struct wire_reader *r, struct member *from);

/* relay.c: regions. */
void relay_tick(struct gossip *g); /* called at every heartbeat, and when a link comes or goes */
bool relay_pings(struct gossip *g, const struct member *m); /* it is asked for a digest at every heartbeat, since it is in another region */
void relay_take(struct gossip *g, struct bytes part); /* a part that was broadcast in this region: it is forwarded if this node is a relay */
int64_t relay_due(struct gossip *g); /* sends what is due, and returns when to call again */
void relay_free(struct gossip *g);
void relay_write_unreached(struct gossip *g, struct wire_writer *w); /* for digests */
void relay_read_unreached(struct wire_reader *r, struct member *from);
void bundle_read(struct gossip *g, struct wire_reader *r, struct member *from);
bool is_first_near(const struct gossip *g); /* this node fetches what its region lacks from other regions */

/* awaited.c: keys for whose items clients wait. */
int64_t awaited_tick(struct gossip *g); /* returns when to call again */
void awaited_read(struct gossip *g, struct wire_reader *r, struct member *from);
void awaited_free(struct gossip *g);
void gossip_hurry(struct gossip *g); /* there is something to send. Any thread, with any locks held */

/* posts.c: messages that clients publish. */
void posts_init(struct gossip *g);
uint64_t posts_send(struct gossip *g); /* returns how many there were */
void posts_read(struct gossip *g, struct wire_reader *r, struct member *from);
void posts_free(struct gossip *g);

/* fetch.c: gets evicted values back, and tells shards which values others have. */
void fetches_init(struct gossip *g);
void fetches_send(struct gossip *g); /* asks for what clients want */
int64_t fetches_tick(struct gossip *g); /* returns when to call again, as the next one */
int64_t elsewhere_tick(struct gossip *g);
void elsewhere_heard(struct gossip *g, const struct member *m, uint32_t shard); /* the member has applied more */
void fetch_read(struct gossip *g, struct wire_reader *r, struct member *from);
void fetched_read(struct gossip *g, struct wire_reader *r, struct member *from);
void room_read(struct gossip *g, struct wire_reader *r, struct member *from);
void fetches_free(struct gossip *g);

/* asks.c: keys that this node does not have. */
void asks_init(struct gossip *g);
void asks_send(struct gossip *g);
void ask_read(struct gossip *g, struct wire_reader *r, struct member *from);
void told_read(struct gossip *g, struct wire_reader *r, const struct member *from, struct bytes message);
void asks_free(struct gossip *g);

/* census.c: subscribers of channels on all nodes. */
void census_read(struct gossip *g, struct wire_reader *r, struct member *from);
void census_answer_read(struct gossip *g, struct wire_reader *r, const struct member *from);

/* tokens.c: which points of other nodes this node has reached. */
uint64_t tokens_point(struct gossip *g, bool asked); /* a new digest begins; `asked`: a member has asked for it. 0: it will not have all that is here */
void tokens_write(const struct gossip *g, struct wire_writer *w, uint64_t point, bool all); /* the last part of a digest */
void tokens_read(struct gossip *g, struct wire_reader *r, struct member *from, uint64_t since, int64_t sent_ms);
uint64_t tokens_reached(struct gossip *g, struct member *m); /* this node has all that the member had at this point */
int64_t tokens_tick(struct gossip *g); /* returns when to call again; also called when writes have arrived */
void tokens_start_over(struct gossip *g); /* this node has dropped its data */
void tokens_forget(struct gossip *g, struct member *m); /* the member is about to be absent */
void tokens_free(struct gossip *g);

/* joining.c: whether this node has the data of the others. */
void joining_begin(struct gossip *g); /* gossip runs */
bool joining_is_over(struct gossip *g);

/* levels.c: the format level. */
void levels_start(struct gossip *g);
int64_t levels_tick(struct gossip *g); /* returns when to call again */
uint64_t levels_asks(const struct gossip *g); /* this node's bits of the field `asks` */
bool levels_are_told(uint64_t asks);          /* false for releases before format levels */
unsigned levels_highest_of(uint64_t asks);
void levels_read(struct gossip *g, struct member *from, uint64_t asks);
/* A frame of a higher level has come; `from` is NULL if its sender is no member. False: this node keeps its level, so drop the frame. */
bool levels_follow(struct gossip *g, const struct member *from, unsigned level) MUST_CHECK;
bool levels_are_awaited(const struct gossip *g); /* this node has joined a cluster that is about to be founded */

/* foreign.c: nodes that this one cannot speak with. `message` is empty if the frame has only a part of one. */
void foreign_frame(struct gossip *g, struct replica_id sender, unsigned version, struct bytes message); /* its version is not read here */
/* A frame of a lower level has come. False: its sender may not know this node's level, so drop the frame. */
bool foreign_admits(struct gossip *g, struct replica_id sender, struct bytes message) MUST_CHECK;
void foreign_refuses(struct gossip *g, struct replica_id sender, unsigned level); /* a node of a level that this one does not know */
bool foreign_strands(const struct gossip *g, struct buf *why); /* see gossip_is_stranded */
bool foreign_is_heard(const struct gossip *g);
void foreign_tick(struct gossip *g);

/* views.c: what other nodes see. */
int64_t views_tick(struct gossip *g); /* returns when to call again */
void views_read(struct gossip *g, struct wire_reader *r, struct member *from);
bool member_is_heard(const struct gossip *g, const struct member *m); /* its own messages arrive, directly or through a relay */

/* absent.c: finds members by node id, and decides which are present. */
struct member *member_of_node(struct gossip *g, uint64_t node);
struct member *member_known(struct gossip *g, struct replica_id id); /* present or absent */
/* Adds an absent member, with nothing but its node id. If there are KNOWN_MAX already, another one is forgotten if `lives` is true.
 * Otherwise returns NULL. */
struct member *known_add(struct gossip *g, uint64_t node, bool lives);
/* Returns false if MEMBERS_MAX other members are heard. */
bool member_make_present(struct gossip *g, struct member *m);
void member_make_absent(struct gossip *g, struct member *m);
void absent_tick(struct gossip *g); /* called at every heartbeat */

/* members.c */
struct member *member_find(struct gossip *g, struct replica_id id); /* only if it is present */
int members_dial(struct gossip *g, const char *address, bool broadcasts); /* returns the link; -1: there is none */
void members_hangup_join(struct gossip *g, struct join *j);
void member_dial(struct gossip *g, struct member *m);
void member_hangup(struct gossip *g, struct member *m);
void member_cut_off(struct gossip *g, struct member *m); /* hangs up, and drops all messages and pulls */
enum member_status member_status_of(const struct gossip *g, const struct member *m);
bool member_counts(const struct member *m); /* it has not left and is not gone */
/* Its writes may be on their way. */
bool member_may_write(const struct member *m);
/* Resets must be remembered for it: its writes may be on their way, or in the object store. */
bool member_needs_resets(const struct member *m);
void members_read(struct gossip *g, struct wire_reader *r, struct replica_id sender);
void members_send(struct gossip *g, struct member *m, bool wants_answer);
void members_tick(struct gossip *g);
void members_heard(struct gossip *g, struct member *m, bool itself); /* otherwise a relay has passed on what it said */
void members_link(struct gossip *g, int link, bool up);
void members_save(struct gossip *g);                    /* if the table has changed */
void members_write(struct gossip *g, struct buf *out);  /* appends the table, in the form that is saved */
struct replica_id members_owner(struct gossip *g, struct bytes table); /* the process of this node that saved it; {0}: none did */
void members_restore(struct gossip *g, struct bytes table);
void members_start(struct gossip *g);
bool members_are_joining(struct gossip *g); /* no node answers at some address of `join` */
bool members_miss(const struct gossip *g); /* a present member was not heard for some heartbeats */
bool applied_is_durable(const struct gossip *g); /* what is applied here survives a restart, as far as it is meant to */
/* Finds out whether all resets must be remembered (g->needs_resets). */
bool members_need_resets(struct gossip *g);
void members_declare_gone(struct gossip *g, struct member *m);
void members_start_over(struct gossip *g); /* this node was declared gone: it drops its data, and goes on as a new replica */
void members_free(struct gossip *g);
void gossip_note(struct gossip *g, const char *format, ...) __attribute__((format(printf, 2, 3))); /* a line for the log */

/* time.c: one time for the cluster. */
void time_start(struct gossip *g);
void time_tick(struct gossip *g);
void time_settle(struct gossip *g); /* works the time out again, after clocks or members have changed */
void time_write_own(struct gossip *g, struct wire_writer *w); /* this node's clock, for digests */
/* Returns about the cluster's time when the digest was sent. */
int64_t time_read_own(struct gossip *g, struct wire_reader *r, struct member *from);
void time_write(const struct gossip *g, struct wire_writer *w); /* the clocks of others, for tables of members */
void time_read(struct gossip *g, struct wire_reader *r);
void time_info(const struct gossip *g, const struct member *m, struct member_info *out); /* NULL: this node */

/* publish.c: sends own writes, and applies those of peers. */
uint64_t publish_dirty(struct gossip *g); /* returns how many writes there were */
/* Locks a shard. False: a slow script has it, so come back later. */
bool shard_view_enter(struct gossip *g, uint32_t shard) MUST_CHECK;
int64_t publish_held(struct gossip *g); /* shards that are no longer held become dirty again; returns when to call next */
void publish_hold_nothing(struct gossip *g); /* this node leaves: all writes can be sent at once */
bool publish_has_peers(const struct gossip *g);
void call_before_send(struct gossip *g, uint32_t shard); /* calls config.before_send, with the shard's lock */
void publish_read(struct gossip *g, struct wire_reader *r, struct member *from, struct bytes message);
void publish_read_after(struct gossip *g, struct wire_reader *r, struct member *from);

/* agree.c: digests, pulls, audits, stability. The ticks return when they must be called again. */
void shard_view_changed(struct gossip *g, uint32_t shard);
void shard_view_look(struct gossip *g, uint32_t shard); /* brings the view up to date */
void shard_view_behind(struct gossip *g, uint32_t shard, int64_t grace_us); /* a peer has more: pull after this time */
void digest_read(struct gossip *g, struct wire_reader *r, struct member *from);
int64_t round_trip_us(const struct member *m); /* how long a message there and back takes; a second at most */
int64_t digests_due(const struct gossip *g);
int64_t digests_tick(struct gossip *g);
void digest_ask(struct gossip *g, struct member *m); /* asks for a digest at once */
void audit_read(struct gossip *g, struct wire_reader *r, struct member *from);
int64_t pulls_tick(struct gossip *g);
void pull_read(struct gossip *g, struct wire_reader *r, struct member *from);
void answer_read(struct gossip *g, struct wire_reader *r, struct member *from);
void requests_serve(struct gossip *g, struct member *m);
void pull_request_fini(struct pull_request *request);
void pull_fini(struct pull *pull);
void pulls_forget(struct gossip *g, struct replica_id peer);
void stable_tick(struct gossip *g);

#endif
