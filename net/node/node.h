/* One node of a cluster: its shards and its gossip. It touches no files and no sockets. The server and the simulator both run this code.
 *
 * Threads: shards and gossip have locks. The rest does not change after node_new. */
#ifndef ANNEAL_NET_NODE_NODE_H
#define ANNEAL_NET_NODE_NODE_H

#include <pthread.h>
#include <stdatomic.h>

#include "core/port.h"
#include "core/recent.h"
#include "gossip/gossip.h"
#include "lattice/lazy_flush.h"
#include "lattice/invalidation/purges.h"
#include "lattice/replication/key_sample.h"
#include "net/node/budget.h"
#include "net/node/databases.h"
#include "net/node/expire.h"
#include "net/node/last_invalidation.h"
#include "net/node/room.h"
#include "net/node/unconfirmed.h"

#define NODE_SHARDS_MAX 4096u
#define NODE_CODE "\xff" "anneal" "\xff" "scripts" /* the key with scripts and libraries */

struct node_config {
    struct clock_port clock;
    uint32_t shards;          /* 1 to NODE_SHARDS_MAX; the same on all nodes, for ever */
    const char *cluster_name; /* the same on all nodes, for ever; it must outlive the node */
    uint32_t threads;         /* that will serve clients; 0 counts as 1 */
    uint64_t node_id;         /* stays the same when the node starts again */
    uint32_t large;           /* as in struct shard_config; the simulator makes it small */
    uint64_t removal_bytes;   /* memory for the log of recent removals; 0: they are neither logged nor counted */
    struct node *front;       /* for the decided keys: the node that counts their removals */
    bool has_raft_format;     /* as in struct shard_config */
    uint64_t log_bytes_max;   /* memory for the logs of recent writes, of all shards together */
    /* node_new fills in the clock, replicas, shards, self and the keyring's tag. Without keys, frames are encrypted with a key that is no
     * secret. */
    struct gossip_config gossip;
    struct transport_port mesh_transport; /* of the mesh, which a node has if gossip.group is set. Its links are its own */
};

/* Locks of several shards. Commands with several keys need more than one, and a script may ask for further ones while it runs, in any order.
 * Two rules keep them from waiting for each other for ever:
 *
 * 1. Only the thread that has the lock `node->growing` waits for a shard while it holds another one.
 * 2. A thread that waits for `growing` holds no shard.
 *
 * So a thread that holds shards either runs on, and releases them, or has `growing`. The latter is one thread at most, and those that hold the
 * shard that it waits for run on. */
struct archive;
struct conflicts;
struct keeper;
struct tier;
/* PEER_FAR: a browser can be faster than a write on its way there. */
enum peer_distance { PEER_NONE, PEER_NEAR, PEER_FAR };

struct node {
    struct clock_port clock;
    const char *cluster_name;
    uint64_t id; /* for callbacks of gossip, which cannot call gossip_self */
    uint32_t large;
    struct hash_seed seed;
    struct replicas *replicas;
    struct shard **shards;
    uint32_t shard_count, threads;
    struct lanes seats; /* of readers: see lattice/access/readers.h */
    struct ties *ties;
    LINE_GAP(before_growing);
    pthread_mutex_t growing;
    LINE_GAP(behind_growing);
    atomic_uint slow_count;   /* shards that slow scripts have locked */
    atomic_bool slow_growing; /* a slow script has `growing` */
    _Atomic uint64_t *writes_seen; /* for each shard: what node_write_count found last, which stands while a slow script has the shard */
    struct mem_total memory; /* of all shards */
    struct lazy_flushes lazy_flushes; /* of the decided keys, whose node does no chores while it follows */
    _Atomic uint64_t beside_bytes; /* the part of it that decided keys take, or a leaf's tables */
    _Atomic uint64_t idle_bytes;   /* and the part of idle times (clients/key_uses.h) */
    _Atomic uint64_t staged_bytes; /* of keys that are arriving (routing/transfer/key_transfer.h) */
    _Atomic uint64_t copy_index_bytes; /* routing/invalidation/copy_index.h */
    struct room room;
    struct unconfirmed unconfirmed;
    struct budget budget;
    struct queues queues; /* also those of its mesh */
    struct expire expire;
    struct gossip *gossip;
    struct node *mesh; /* has no keys, and gossips with the nodes of all groups; NULL: this node is in no group */
    struct tier *tier; /* values on the SSD; NULL: it has none */
    struct defrag *defrag; /* the server sets it; NULL: allocations stay where they are */
    struct dropped_data *dropped_data;
    struct conflicts *conflicts; /* the last concurrent writes that met */
    atomic_bool logs;              /* it has a write-ahead log */
    struct keeper *_Atomic keeper; /* the disk log; NULL: there is none, or it is not open yet */
    struct archive *_Atomic archive; /* the object store; NULL: there is none, or it is not open yet */
    const struct post_listener *_Atomic post_listener; /* NULL: nobody */
    /* The scripts and libraries that all nodes know (clients/scripts.h) are a key in this shard. `changes` counts what gossip, the disk log and
     * the object store have changed there, and may be more. */
    struct {
        uint32_t shard;
        struct key_ref key;
        _Atomic uint64_t changes;
    } code;
    atomic_bool asks;    /* some reads that find nothing ask other nodes (ask-peers) */
    atomic_bool asks_by_default;   /* by that option's default rule */
    _Atomic uint8_t farthest_peer; /* an enum peer_distance */
    atomic_bool backs_up; /* a backup runs (gossip/services/touched.h) */
    _Atomic uint32_t resyncs; /* how often it has dropped its data */
    atomic_bool saves;   /* it writes a checkpoint when it stops (save) */
    atomic_uint leaves;  /* ANNEAL LEAVE commands that wait or have succeeded; writes get an error */
    atomic_bool has_handed_on; /* peers had all writes of clients when it left. Expiry and eviction still write */
    atomic_bool refused; /* the cluster has no place for this node, or the node does not fit, so clients get an error */
    struct {
        size_t (*write)(void *arg, uint64_t numbers[GOSSIP_REPORT_MAX]); /* see gossip_config.report; NULL: nothing is told */
        void *arg;
    } report; /* set it before the first step of gossip */
    struct {
        void (*_Atomic answer)(void *arg, struct bytes question, struct buf *out); /* see gossip_config.answer; may be NULL */
        void *arg;
    } inquiries;
    struct {
        pthread_mutex_t lock;
        struct node *node; /* a voter's copy of the decided keys, for inquiries; else NULL */
    } decided;
    struct removal_counts removals;
    uint64_t removal_bytes;
    struct node_prefetch { /* for a table beside the shards in which each read looks its key up; as shard_expect and shard_guess */
        void (*expect)(const void *arg, uint32_t shard, uint64_t key_hash);
        const void *(*guess)(const void *arg, uint32_t shard, uint64_t key_hash);
        const void *arg; /* NULL: there is none */
    } prefetch;
    struct databases databases;
    struct purges purges;
    struct cache_keys cache_keys;
    struct last_invalidation last_invalidation;
    struct missed_entries missed_entries;
    LINE_GAP(before_polls);
#define NODE_POLLS 512u
    _Atomic uint64_t polls[NODE_POLLS]; /* of stream consumers (commands/types/stream_group_seen.c) */
    struct key_sample sample;           /* the keys that the doctor watches */
    struct recent new_keys, shown_keys; /* peers have created them; reads have found them on peers (engine/ask.c) */
};

struct node *node_new(const struct node_config *config);
void node_free(struct node *node);
/* Gets the messages that clients of other nodes publish, in any group. The functions are those of struct gossip_config. */
struct post_listener {
    void (*posted)(void *arg, const struct post *post);
    uint64_t (*subscribers)(void *arg, bool sharded, struct bytes channel);
    int64_t (*subscribed_us)(void *arg);
    uint64_t (*lost)(void *arg, const struct post *where, int64_t at_us);
    void *arg;
};
/* NULL removes the listener. No other thread may run gossip_step meanwhile. */
void node_hear_posts(struct node *node, const struct post_listener *listener);
/* Connects the disk log: from now on it gets everything that is applied. `recovered`: it has loaded data into the shards. Call this
 * before the first step of gossip. NULL disconnects it. */
void node_keep(struct node *node, struct keeper *keeper, bool recovered);
/* Connects the object store, or disconnects it if `archive` is NULL. */
void node_stream(struct node *node, struct archive *archive);
/* Tells the archive which members are alive. Call it about every second. */
void node_tell_alive(struct node *node);
/* The archive calls these, so that disk log and gossip learn what it read from the store: */
void node_reads_shard(void *node, uint32_t shard);        /* archive_config.changing */
void node_read_shard(void *node, uint32_t shard);         /* archive_config.changed */
void node_was_reverted(void *node);                       /* archive_config.stream_taken */
void node_heard_members(void *node, struct bytes table);  /* archive_config.members_read */
void node_was_closed(void *node, struct replica_id self); /* archive_config.stream_closed */
void node_judged(void *node);                             /* archive_config.disk_data_checked */
bool node_has_disk(void *self); /* it keeps a log or checkpoints */
/* The gossip that reaches all nodes of the cluster. */
static inline struct gossip *node_wide(const struct node *node) { return node->mesh ? node->mesh->gossip : node->gossip; }
struct now node_now(const struct node *node); /* the cluster's time, and this node's monotonic clock */
/* Sends new writes to the peers, and to the disk log if no client waits for that. Call it after the replies to a batch of commands are
 * sent. */
void node_flush(struct node *node);
/* Returns the shard of a key. Keys with the same {tag} are in the same shard. */
uint32_t node_shard_of(const struct node *node, struct bytes key);
/* Also computes the key's hash. */
uint32_t node_locate(const struct node *node, struct bytes key, struct key_ref *ref);
struct database_counts node_database_counts(const struct node *node, unsigned database);
struct database_ttls node_database_ttls(const struct node *node, unsigned database); /* no shard may be locked */
/* The memory of all shards, which are locked one after the other. *logs is the part of it that remembers writes for peers; may be NULL. */
uint64_t node_mem_bytes(const struct node *node, uint64_t *logs);
void node_show_decided(struct node *node, struct node *decided); /* sets decided.node; pass NULL before that is freed */
void node_set_beside(struct node *node, uint64_t bytes); /* sets beside_bytes. One thread calls it */
/* The same, but at once and less exact (struct mem_total); and the most that it ever was. */
static inline uint64_t node_mem_about(const struct node *node) { return atomic_load_explicit(&node->memory.bytes, memory_order_relaxed); }
static inline uint64_t node_mem_most(const struct node *node) { return atomic_load_explicit(&node->memory.most, memory_order_relaxed); }
uint64_t node_write_count(const struct node *node); /* writes of all nodes that are applied here; locks one shard after the other */
/* Lock a shard while a client uses it. node_unlock returns true if the client has written, and then notes that the shard has writes to send and
 * to log. */
void node_lock(struct node *node, uint32_t shard);
bool node_try_lock(struct node *node, uint32_t shard) MUST_CHECK; /* false: another thread has it */
bool node_try_lock_first(struct node *node, uint32_t shard) MUST_CHECK; /* before node_wait: see lock_try_first */
bool node_unlock(struct node *node, uint32_t shard);
bool node_note_read(const struct node *node, uint32_t shard); /* see keeper_read; node_unlock calls it */
/* These wait for other commands, but not for a slow script: then they return false, and have locked nothing. */
bool node_wait(struct node *node, uint32_t shard) MUST_CHECK; /* the same as node_enter_merging, but slower if the shard is free */
MUST_CHECK static inline bool node_enter_merging(struct node *node, uint32_t shard) { return node_try_lock_first(node, shard) || node_wait(node, shard); }
/* Also false while an answer is being merged (lattice/merging/merging.h). Only commands, eviction and expiry allow for that. */
bool node_enter(struct node *node, uint32_t shard) MUST_CHECK;
bool node_enter_several(struct node *node, const uint32_t *shards, size_t count) MUST_CHECK;
/* Opens a shard to readers and enters it (lattice/access/readers.h). False: a slow script has it, or it was closed again at once. */
bool node_open(struct node *node, uint32_t shard, unsigned reader) MUST_CHECK;
/* A command is about to unlock these shards. Its writes reach peers, the write-ahead log and the object store together. */
void node_tie(struct node *node, const uint32_t *shards, size_t count);
bool node_grow(struct node *node) MUST_CHECK; /* locks node->growing */
/* The script that has a shard locked, or node->growing, is slow. It says so before it goes on, and takes it back before it unlocks. */
void node_set_slow(struct node *node, uint32_t shard, bool slow);
void node_set_slow_growing(struct node *node, bool slow);
static inline bool node_has_slow(const struct node *node) { return atomic_load_explicit(&node->slow_count, memory_order_relaxed); }
static inline bool node_is_slow(const struct node *node, uint32_t shard) { return node_has_slow(node) && shard_is_slow(node->shards[shard]); }
/* gossip_members, into a list that the caller must free. A member that joins meanwhile may be left out. */
size_t node_list_members(const struct node *node, struct member_info **out);

#endif
