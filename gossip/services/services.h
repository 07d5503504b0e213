/* The services layer: requests to other nodes on behalf of clients. Replication does not depend on any of it. */
#ifndef ANNEAL_GOSSIP_SERVICES_H
#define ANNEAL_GOSSIP_SERVICES_H

#include "gossip/replication/replication.h"
#include "gossip/services/express.h"
#include "gossip/services/lines.h"
#include "gossip/services/queued.h"
#include "gossip/services/requests.h"

struct member_services {
    struct heard_posts { /* the last batch of published messages that came from it (posts.c) */
        uint64_t incarnation, number;
    } posts, announcements[TOPICS];
    struct express_cursor express;
    struct wanted {       /* tokens.c */
        uint64_t point;   /* clients wait until a later point than this one is reached, */
        int64_t until_us; /* but no longer than this */
    } wanted;
    struct {             /* views.c */
        struct buf seen; /* its last answer; empty: none */
        int64_t at_us;
    } view;
    struct want_queue { /* far_answers.c; the second is for waiting clients */
        struct fifo keys;
        uint32_t count;
        struct sent_value *shared; /* it waits for this value, which goes to a neighbour; NULL: it does not */
    } wants[2];
    uint32_t far_fills; /* fetches for no client that waited for it at the last look (fetch.c) */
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
    } * keys;              /* of this node, in the order of their hashes */
    uint32_t key_count;
    struct awaited_there {
        uint64_t node;
        int64_t heard_us, trip_us; /* when it said so, and how long a round trip takes */
        uint64_t *keys;
        uint32_t key_count;
    } * there; /* other nodes */
    uint32_t there_count;
};

/* Messages that clients of this node have published, and that wait to be sent (posts.c). */
struct posts {
    atomic_bool unheard; /* there is no other member, so messages need not wait here */
    pthread_mutex_t lock;
    struct waiting_post *first, **end;
    uint64_t bytes;                   /* their memory */
    uint64_t counted;                 /* see queues_count */
    uint64_t due_bytes;               /* the first so many came before the last pass over the shards; guarded by the lock of gossip */
    atomic_bool waiting;              /* there are any */
    uint64_t number;                  /* batches sent so far; guarded by the lock of gossip */
    const struct post_filter *filter; /* may be NULL; guarded by the lock of gossip */
    atomic_bool has_skipped_marks;    /* while this node was alone, or below format level 3 */
    /* post_marks.c; guarded by the lock of gossip. */
    uint64_t marked_batch, marked_point; /* for LAST_MARKS */
    struct held_posts *held;
    uint64_t held_bytes, held_counted;
};

/* Evicted values that clients want back (fetch.c). */
struct fetches {
    struct requests open;
    uint64_t wanted; /* how many of them wait for a member to ask */
    atomic_bool any_wanted;
    uint32_t filling;     /* how many of them fill.c waits for */
    uint32_t filling_far; /* of these, how many waited for another region at the last look */
    uint32_t persistent;  /* of `filling`, how many fetch_persistent has asked for */
    uint64_t number;      /* of the last message that asked */
    int64_t next_us;      /* guarded by the lock of gossip */
    int64_t refilled_us;  /* when the budget of far_detour_failed is whole again; guarded by the lock of gossip */
};

/* A pass over all ghosts, which asks for their values (fill.c). */
struct fill {
    atomic_bool has_room; /* see gossip_fills */
    bool runs;
    bool stays_near;                    /* this pass asks no member of another region */
    bool hands_over;                    /* the next one does in any case, since a member is about to stop */
    int64_t full_until_us;              /* this node was full lately, */
    uint64_t full_bytes;                /* with this limit */
    uint64_t seen_ghosts, seen_learned; /* the counts of ghosts, */
    size_t unreached_len;               /* of the names of the regions that this node did not reach lately, */
    int64_t unreached_us;               /* and when that was */
    int64_t changed_us;                 /* and when they last changed */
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
    uint32_t shard; /* where it goes on, */
    uint64_t hash;
    uint64_t learned;           /* the ghosts that had come from peers when it began */
    uint64_t answer_bytes;      /* about, for each key */
    int64_t ended_us, pause_us; /* the last pass; 0: there was none */
};

/* This node is about to stop, and asks which keys the others lack (handover.c). */
struct handover {
    uint64_t number; /* of the last question */
    uint64_t *asked; /* nodes, in this round. The last one has not answered yet, unless the round has ended */
    uint32_t asked_count, answers;
    struct buf lacked; /* struct lacked_key: those that all who have answered lack */
    bool runs, fills, has_news;
    int64_t late_us;  /* when the answer is given up */
    unsigned misses;  /* far members that were given up; each doubles the patience */
    struct buf urged; /* struct lacked_key: some that only this node had in the last round */
    struct gossip_handover found;
};

struct services {
    struct awaited awaited;
    struct posts posts;
    struct lines lines;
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
        uint32_t shards;                 /* for which that is known */
        pthread_mutex_t lock;            /* guards the sets below */
        struct dot_set *_Atomic evicted; /* for each shard: own writes that were evicted unconfirmed; NULL: none so far */
    } written;
    struct holders { /* holders.c */
        _Atomic uint32_t heard[MEMBERS_MAX], count, traits;
        int64_t next_us;
    } holders;
    struct {                  /* asks.c */
        struct requests sent; /* its lock also guards the rest */
        struct question *unsent;
        uint64_t number;     /* of the last question */
        atomic_bool waiting; /* some were not sent yet */
    } asks;
    struct { /* trips.c */
        _Atomic int64_t slowest_us;
        int64_t next_us;
    } trips;
    struct express express;
    struct touched *touched;
    struct lost_writes *lost_writes;
    struct key_names { /* key_names.c */
        struct requests polls;
        atomic_bool has_polls;
        uint64_t number;
    } key_names;
    struct requests censuses;    /* census.c; the lock of gossip guards them instead of their own */
    struct {                     /* tokens.c */
        int64_t started_over_us; /* when this node last started over; 0: never */
        int64_t wanted_until_us; /* clients wait for points until then */
        int64_t next_us;         /* when a member is asked again */
    } tokens;
    struct {                      /* views.c */
        _Atomic int64_t until_us; /* somebody looks at the cluster; 0: nobody has yet */
        int64_t next_us;          /* when the others are asked next */
    } views;
};

/* awaited.c: keys for whose items clients wait. */
int64_t awaited_tick(struct gossip *g); /* returns when to call again */
message_reader awaited_read;
void awaited_free(struct gossip *g);

/* posts.c: messages that clients publish. */
/* False in the mesh for members of this node's group. Its own gossip brings them posts and censuses, as it does for members without a mesh. */
static inline bool posts_concern(const struct gossip *g, const struct member *m) {
    return !g->config.is_mesh || strcmp(m->group, g->config.group) != 0;
}
void posts_follow_members(struct gossip *g);
void posts_init(struct gossip *g);
void posts_before_writes(struct gossip *g); /* call before publish_dirty, and posts_send after it */
uint64_t posts_send(struct gossip *g);      /* returns how many there were */
message_reader posts_read;
void posts_free(struct gossip *g);

/* fetch.c: gets evicted values back. */
void fetches_init(struct gossip *g);
void fetches_send(struct gossip *g);    /* asks for what clients want */
int64_t fetches_tick(struct gossip *g); /* returns when to call again */
message_reader fetch_read, fetched_read;
int64_t fetch_answers_tick(struct gossip *g);
bool fetch_can_tell(const struct gossip *g, uint32_t shard, uint64_t key_hash); /* the shard is locked */
bool fetch_reads_back(struct gossip *g, uint32_t shard, uint64_t key_hash);     /* true: the key is being read from the SSD */
void fetch_answers_free(struct gossip *g);
void fetch_to_fill(struct gossip *g, uint32_t shard, uint64_t key_hash); /* for no client */
uint32_t fetches_filling(struct gossip *g);                              /* how many of those have not ended */
/* Like these two, for a key without a TTL. Other regions are always asked. */
void fetch_persistent(struct gossip *g, uint32_t shard, uint64_t key_hash);
uint32_t fetches_persistent(struct gossip *g);
void fetches_free(struct gossip *g);

/* fill.c: gets all evicted values back, while there is room. */
int64_t fill_tick(struct gossip *g); /* returns when to call again */
void fill_answered(struct gossip *g, uint64_t bytes_a_key);
static inline bool member_answers(const struct gossip *g, const struct member *m) {
    return member_has_link(g, m) && member_counts(m) && !member_is_away(g, m);
}
void fill_soon(struct gossip *g); /* a pass begins without the pause after the last one */
bool fill_has_room(const struct gossip *g);
bool fill_lacks_persistent(struct gossip *g); /* keys without a TTL are yet to be fetched. It visits all ghosts */

/* fetched_log.c. Call it after a HELD or FETCHED may have given back any value, and before the next delta is read. `is_mail`: a script is yet
 * to read the message. No shard may be locked. */
void fetched_log(struct gossip *g, struct bytes message, bool is_mail);

/* written.c, queries.c, holders.c: ghosts do not count as copies. */
struct awaited_writes;
void written_init(struct gossip *g);
bool written_is_held(const struct gossip *g, const struct member *m,
                     const struct awaited_writes *writes); /* of writes that it has applied */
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

/* trips.c: the round trip that waits follow. */
void trips_tick(struct gossip *g);

/* touched.c: keys that backups must read again. */
void touched_init(struct gossip *g);
void touched_free(struct gossip *g);
message_reader touched_read;

/* key_names.c: the names of evicted keys. */
int64_t key_names_tick(struct gossip *g);
message_reader key_names_read_question, key_names_read_answer;

/* census.c: subscribers of channels on all nodes. */
message_reader census_read, census_answer_read;

/* tokens.c: clients that change nodes. */
bool tokens_reach(struct gossip *g, const struct gossip_token *token, int64_t until_us); /* gossip_reaches, with the lock held */
bool tokens_may_arrive(struct gossip *g, struct replica_id of); /* the process is up, or a member that is up has more of its writes */
int64_t tokens_tick(struct gossip *g);                          /* returns when to call again; also called when writes have arrived */
member_listener tokens_end;
node_listener tokens_start_over;

/* views.c: what other nodes see. */
int64_t views_tick(struct gossip *g); /* returns when to call again */
message_reader views_read;
member_listener views_end;

#endif
