/* The services layer: requests to other nodes on behalf of clients. Replication does not depend on any of it. */
#ifndef ANNEAL_GOSSIP_SERVICES_H
#define ANNEAL_GOSSIP_SERVICES_H

#include "gossip/replication/replication.h"
#include "gossip/services/express_state.h"
#include "gossip/services/post_backlog.h"
#include "gossip/services/streams_state.h"
#include "gossip/services/requests.h"

struct member_services {
    struct heard_batches posts;
    struct confirmed_posts confirmed_posts;
    struct heard_posts { /* the member's last announcement */
        uint64_t incarnation, number;
    } announcements[TOPICS];
    struct express_cursor express;
    struct wanted {       /* tokens.c */
        uint64_t point;   /* clients wait for a point after this one */
        int64_t until_us; /* the deadline of that wait */
    } wanted;
    struct {             /* views.c */
        struct buf seen; /* the member's last answer; empty: none */
        int64_t at_us;
    } view;
    struct want_queue { /* far_answers.c; wants[1] is for waiting clients */
        struct fifo keys;
        uint32_t count;
        struct sent_value *shared; /* the queue waits for this value, which goes to a neighbour; or NULL */
    } wants[2];
    uint32_t far_fills; /* background fetches that waited for the member at the last check (fetch.c) */
};

/* Keys on which clients block, as in BLPOP (awaited.c). */
struct awaited {
    pthread_mutex_t lock;
    atomic_bool active; /* keys are listed, or peers have yet to learn that none are */
    bool changed;       /* the keys have changed since they were last sent */
    int64_t sent_us, forgot_us;
    struct awaited_key {
        uint64_t hash;
        bool waits;        /* clients wait now; otherwise the last one was served a moment ago */
        int64_t served_us; /* when a client last blocked or was unblocked */
    } * keys;              /* this node's keys, sorted by hash */
    uint32_t key_count;
    struct awaited_there {
        uint64_t node;
        int64_t heard_us, trip_us; /* when the node reported its keys; its round trip */
        uint64_t *keys;
        uint32_t key_count;
    } * there; /* the keys of other nodes */
    uint32_t there_count;
};

/* Messages that clients of this node have published, and that wait to be sent (posts.c). */
struct posts {
    atomic_bool unheard;     /* there is no other member, so messages need not wait here */
    atomic_bool has_unheard; /* one was published meanwhile */
    pthread_mutex_t lock;
    struct waiting_post *first, **end;
    uint64_t bytes;                   /* the memory of the queued messages */
    uint64_t counted;                 /* see queues_count */
    uint64_t due_bytes;               /* the bytes queued before the last pass over the shards; guarded by the lock of gossip */
    atomic_bool waiting;              /* the queue is not empty */
    uint64_t number;                  /* batches sent so far; guarded by the lock of gossip */
    const struct post_filter *filter; /* may be NULL; guarded by the lock of gossip */
    atomic_bool has_skipped_marks;    /* marks were skipped while this node was alone */
    /* post_marks.c; guarded by the lock of gossip. */
    uint64_t marked_batch, marked_point; /* for LAST_MARKS */
    struct held_posts *held;
    uint64_t held_bytes, held_counted;
    /* post_backlog.h; guarded by the lock of gossip. */
    struct post_backlog backlog;
    struct batch_memory early;
    int64_t gaps_us, noted_us;    /* when a gap is next asked for; when a loss was last logged */
    struct lost_channels dropped; /* of messages that did not fit into the queue; guarded by `lock` */
};

/* Evicted values that clients want back (fetch.c). */
struct fetches {
    struct requests open;
    uint64_t wanted; /* fetches that wait for a member to ask */
    atomic_bool any_wanted;
    uint32_t filling;     /* fetches that fill.c waits for */
    uint32_t filling_far; /* the part of `filling` that waited for another region at the last check */
    uint32_t persistent;  /* the part of `filling` that fetch_persistent started */
    uint64_t number;      /* the number of the last request */
    int64_t next_us;      /* guarded by the lock of gossip */
    int64_t refilled_us;  /* when the budget of far_detour_failed is full again; guarded by the lock of gossip */
};

/* A pass over all ghosts, which asks for their values (fill.c). */
struct fill {
    atomic_bool has_room; /* see gossip_fills */
    bool runs;
    bool stays_near;                    /* this pass asks no member of another region */
    bool hands_over;                    /* the next pass asks other regions, since a member is about to stop */
    int64_t full_until_us;              /* until then, this node counts as recently full */
    uint64_t full_bytes;                /* the limit at which it was full */
    uint64_t seen_ghosts, seen_learned; /* the counts of ghosts at the last check */
    size_t unreached_len;               /* the total length of the names of recently unreachable regions */
    int64_t unreached_us;               /* when unreached_len was set */
    int64_t changed_us;                 /* when the counts of ghosts last changed, or a region came back */
    struct fill_sweep {
        uint32_t shard;
        uint64_t hash, learned;
        int64_t next_us;
    } sweep;
    struct persistent_scan {
        atomic_bool is_wanted; /* see gossip_keeps_persistent */
        bool runs, has_found, has_run;
        uint32_t shard;
        uint64_t hash, learned;
        int64_t stepped_us;
    } persistent;
    struct undated_scan {
        bool runs;
        uint32_t shard;
        uint64_t hash;
        int64_t next_us;
    } undated;
    uint32_t shard; /* with `hash`, the cursor of the pass */
    uint64_t hash;
    uint64_t learned;           /* the ghosts received from peers before the pass began */
    uint64_t answer_bytes;      /* estimated bytes per key */
    int64_t ended_us, pause_us; /* the end of the last pass (0: none), and the pause after it */
};

/* This node is about to stop, and asks which keys the others lack (handover.c). */
struct handover {
    uint64_t number; /* the number of the last request */
    uint64_t *asked; /* the nodes asked in this round. While it runs, the last one has yet to answer */
    uint32_t asked_count, answers;
    struct buf lacked; /* struct lacked_key: the keys that all answers so far lack */
    bool runs, fills, has_news;
    int64_t late_us;  /* when the request times out */
    unsigned misses;  /* timeouts of far members; each doubles the next timeout */
    struct buf urged; /* struct lacked_key: some keys that only this node had in the last round */
    struct gossip_handover found;
};

/* Adds up the queues of gossip, for core/queues.h. */

struct queue_counts {
    uint64_t counted[QUEUE_KIND_COUNT];
    int64_t next_us;
};

void queued_tick(struct gossip *g);

struct services {
    struct awaited awaited;
    struct posts posts;
    struct peer_streams streams;
    struct queue_counts queued;
    struct fetches fetches;
    struct fifo owed; /* fetch_answers.c */
    size_t owed_keys;
    struct outdated *outdated;
    struct sent_values *sent_values; /* far_answers.c */
    struct fill fill;
    struct handover handover;
    struct listing { /* written.c */
        atomic_bool lists;
        uint64_t *unlisted;              /* for each shard: own writes up to this counter may be in no list */
        uint32_t shards;                 /* how many entries of `unlisted` are set */
        pthread_mutex_t lock;            /* guards the sets below */
        struct dot_set *_Atomic evicted; /* for each shard: own writes that were evicted unconfirmed; NULL: none so far */
    } written;
    struct holders { /* holders.c */
        _Atomic uint32_t heard[MEMBERS_MAX], count, traits;
        int64_t next_us;
    } holders;
    struct {                  /* asks.c */
        struct requests sent; /* its lock also guards the fields below */
        struct question *unsent;
        struct forwarded_write *forwarded; /* by key hash; NULL until the first */
        uint64_t number;                   /* the number of the last request */
        atomic_bool waiting;               /* some requests are unsent */
    } asks;
    struct { /* trips.c */
        _Atomic int64_t slowest_us;
        uint32_t member_count; /* at the last look */
        int64_t next_us;
    } trips;
    struct express express;
    struct touched *touched;
    struct lost_writes *lost_writes;
    struct key_names { /* key_names.c */
        struct requests polls;
        atomic_bool has_polls;
        uint64_t number;
        struct fifo answers; /* name_answers.c */
        struct fifo caches;  /* caches of names that no command has, oldest first; the lock of `polls` guards them */
        _Atomic uint64_t cache_count, cached_bytes;
    } key_names;
    struct requests inquiries;   /* inquiries.c; guarded like `censuses` */
    struct requests censuses;    /* census.c; the lock of gossip guards them instead of their own */
    struct {                     /* tokens.c */
        int64_t resynced_us;     /* when this node last resynced; 0: never */
        int64_t wanted_until_us; /* clients wait for points until then */
        int64_t next_us;         /* when a member is asked again */
    } tokens;
    struct {                      /* views.c */
        _Atomic int64_t until_us; /* the dashboard is open until then; 0: it never was */
        int64_t next_us;          /* when the others are asked next */
    } views;
};

/* awaited.c: keys on which clients block. */
int64_t awaited_tick(struct gossip *g); /* returns when to call again */
message_reader awaited_read;
void awaited_free(struct gossip *g);

/* posts.c: messages that clients publish. */
/* False in the mesh for members of this node's group. The group's gossip brings them posts and censuses, as it does for members without a
 * mesh. */
static inline bool posts_concern(const struct gossip *g, const struct member *m) {
    return !g->config.is_mesh || strcmp(m->group, g->config.group) != 0;
}
void posts_follow_members(struct gossip *g);
void posts_init(struct gossip *g);
uint64_t posts_send_with_writes(struct gossip *g); /* the new writes go first; returns the number of writes and messages */
void posts_free(struct gossip *g);

/* fetch.c: gets evicted values back. */
void fetches_init(struct gossip *g);
void fetches_send(struct gossip *g);    /* sends the pending requests */
int64_t fetches_tick(struct gossip *g); /* returns when to call again */
message_reader fetch_read, fetched_read;
int64_t fetch_answers_tick(struct gossip *g);
bool fetch_can_tell(const struct gossip *g, uint32_t shard, uint64_t key_hash); /* the shard is locked */
bool fetch_reads_back(struct gossip *g, uint32_t shard, uint64_t key_hash);     /* true: the key is being read from the SSD */
void fetch_answers_free(struct gossip *g);
void fetch_to_fill(struct gossip *g, uint32_t shard, uint64_t key_hash); /* starts a background fetch */
uint32_t fetches_filling(struct gossip *g);                              /* counts unfinished background fetches */
/* Like fetch_to_fill and fetches_filling, for keys without a TTL. Other regions are always asked. */
void fetch_persistent(struct gossip *g, uint32_t shard, uint64_t key_hash);
uint32_t fetches_persistent(struct gossip *g);
void fetches_free(struct gossip *g);

/* fill.c: gets all evicted values back, while there is room. */
int64_t fill_tick(struct gossip *g); /* returns when to call again */
void fill_answered(struct gossip *g, uint64_t bytes_a_key);
static inline bool member_answers(const struct gossip *g, const struct member *m) {
    return member_has_link(g, m) && member_counts(m) && !member_is_away(g, m);
}
void fill_soon(struct gossip *g); /* starts the next pass without a pause */
bool fill_has_room(const struct gossip *g);
bool fill_lacks_persistent(struct gossip *g); /* keys without a TTL are yet to be fetched. It visits all ghosts */

/* fetched_log.c. Call it after a HELD may have given back any value, and before the next delta is read. `is_mail`: a script is
 * yet to read the message. No shard may be locked. */
void fetched_log(struct gossip *g, struct bytes message, bool is_mail);

/* written.c, queries.c, holders.c: ghosts do not count as copies. */
struct awaited_writes;
void written_init(struct gossip *g);
/* True if the member has had the values of these writes, which it has applied. */
bool written_is_held(const struct gossip *g, const struct member *m, const struct awaited_writes *writes);
node_listener written_tick, written_free, holders_tick;
message_reader query_read;

/* handover.c: values that only this node has, when it stops or leaves. */
message_reader lacking_read, lacked_read;
void handover_drop_round(struct gossip *g);
void handover_free(struct gossip *g);

/* asks.c: keys that this node does not have. */
void asks_send(struct gossip *g);
message_reader ask_read, told_read;
member_listener asks_unlinked;

/* trips.c: the round trip by which timeouts scale. */
void trips_tick(struct gossip *g);

/* touched.c: keys that backups must read again. */
void touched_init(struct gossip *g);
void touched_free(struct gossip *g);
message_reader touched_read;

/* key_names.c, name_answers.c: the names of evicted keys. */
void key_names_init(struct gossip *g);
void key_names_free(struct gossip *g);
int64_t key_names_tick(struct gossip *g);
int64_t name_answers_tick(struct gossip *g);
void name_answers_free(struct gossip *g);
void name_caches_expire(struct gossip *g, int64_t now_us);
message_reader key_names_read_question, key_names_read_answer;

/* census.c: subscribers of channels on all nodes. */
message_reader census_read, census_answer_read;

/* inquiries.c: questions of operators. */
message_reader inquiry_read, response_read;

/* tokens.c: clients that change nodes. */
bool tokens_reach(struct gossip *g, const struct gossip_token *token, int64_t until_us); /* gossip_reaches, with the lock held */
bool tokens_may_arrive(struct gossip *g, struct replica_id of); /* the process is up, or a member that is up has more of its writes */
int64_t tokens_tick(struct gossip *g);                          /* returns when to call again; also called when writes have arrived */
member_listener tokens_end;
node_listener tokens_on_resync;

/* views.c: what other nodes see. */
int64_t views_tick(struct gossip *g); /* returns when to call again */
message_reader views_read;
member_listener views_end;

#endif
