/* A live import. It has one follower, or one for each primary of a Redis Cluster. Each has a thread (follow_posix.c), and the importer's
 * thread starts and ends them (live_posix.c). All hold one lock, except while they wait for a source outside a transaction. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_FOLLOW_POSIX_H
#define ANNEAL_NET_TOOLS_IMPORT_FOLLOW_POSIX_H

#include "net/tools/import/importer_posix.h"
#include "net/tools/import/link_posix.h"
#include "net/tools/import/source.h"

/* Finds the nodes, of any group, that may have lost keys during an import: by an eviction, or by a restart. Sans-I/O. */
struct import_losses {
    struct host *host;
    int64_t began_us, ended_us;
    struct buf members; /* the members when the import began, as struct member_line */
    /* The result of the last import_losses_look. */
    struct buf text; /* "; " and a clause for each node that may have lost keys */
};

struct live {
    struct importer *importer;
    struct source_url url;
    bool is_cluster;
    pthread_mutex_t lock;
    struct follower *followers;
    struct import_losses losses;
    struct tally failed; /* failures of the followers that have ended */
    int64_t held_ms;     /* see expire_hold */
    int64_t progress_us; /* when the import last made progress after END */
    bool was_whole;      /* all followers have had their snapshots */
    /* The fields below are for a Redis Cluster. */
    struct link_owner owner;
    struct link link;
    struct source_url asked;
    struct topology topology;
    size_t attempts;
};

enum follower_state { FOLLOWER_CONNECTING, FOLLOWER_LOADING, FOLLOWER_FOLLOWING };

struct follower {
    struct source source; /* must be first: its port casts it to the follower */
    struct live *live;
    struct follower *next;
    struct source_url url; /* shares the user and password of the import's URL */
    pthread_t thread;
    atomic_bool stops;
    bool has_thread, is_running;
    bool has_failed;     /* another attempt would only burden the source with another snapshot */
    bool is_awaited;     /* a new primary, which END waits for */
    bool is_one_of_many; /* the source is in a Redis Cluster whose other primaries are not followed */
    enum follower_state state;
    struct link_owner owner;
    struct link link;
    char history[SOURCE_ID_BYTES + 1]; /* the source's replication id; empty: a snapshot is needed */
    int64_t offset;                    /* commands are applied up to here. import_offset also waits for stale keys */
    int64_t level_us;                  /* when the follower had last applied everything that it had received */
    struct {
        int64_t began_us;
        int64_t offset; /* the source's offset at END; -1: unknown */
        uint64_t fewest_stale;
        bool is_reached;
        bool has_retried; /* END has used its one reconnect */
    } end;
    struct query { /* query_posix.c */
        struct link link, other;
        char other_id[SOURCE_ID_BYTES + 1];
        bool has_info, has_expiretime, is_replica;
        bool lacks_primary;                  /* the source is a replica that has lost its primary */
        int64_t offset, looked_us;           /* from the last query_look */
        int64_t open_us, other_us, fetch_us; /* the earliest times of the next attempts */
        struct buf fetched, redirected;
        size_t taken; /* bytes of `fetched` consumed */
    } query;
};

/* live_posix.c */
void live_show(struct live *l);
bool live_goes_on(struct live *l);       /* false: the node stops, or END has waited in vain */
void live_sleep(struct live *l, int ms); /* releases the lock meanwhile */
void live_note_progress(struct live *l);

/* primaries_posix.c: asks the cluster for its primaries, and gives each a follower. False: see link.dial.error. */
bool primaries_follow(struct live *l);

/* follow_posix.c, for the importer's thread. `node` is NULL for the import's URL. */
struct follower *follower_new(struct live *l);
void follower_start(struct follower *f, const struct cluster_node *node);
void follower_stop(struct follower *f); /* waits for the follower's thread */
void follower_free(struct follower *f);
bool follower_may_reach_end(const struct follower *f); /* false: END does not wait for this follower */

/* query_posix.c: a second connection, opened on first use, asks for the facts that the replication stream lacks. */
extern const struct source_port query_port;
bool query_introduce(struct follower *f); /* on the first connection, before PSYNC */
bool query_look(struct follower *f);      /* renews query.offset, the counters and the topology */
bool query_is_level(struct follower *f);  /* true if the source has no write after the offset; needs only PSYNC */
void query_step(struct follower *f);      /* between commands: fetches stale keys */
bool query_apply(struct follower *f);     /* writes the fetched keys of the current offset. False: the node refuses writes */
void query_close(struct follower *f);

#endif
