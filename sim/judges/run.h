/* One run of a seed: its world, the clients of the nodes, and the checks. */
#ifndef ANNEAL_SIM_RUN_H
#define ANNEAL_SIM_RUN_H

#include "lattice/access/defrag.h"
#include "sim/recount/shard.h"
#include "net/clients/session.h"
#include "net/frontend/resp/client.h"
#include "sim/judges/apps.h"
#include "sim/judges/journal.h"
#include "sim/judges/model.h"
#include "sim/judges/large_renames.h"
#include "sim/judges/users.h"
#include "sim/world/world.h"

#define ORIGINS_MAX 1024

#define RUN_COUNTS(X)                                                                                  \
    X(commands, "client commands answered")                                                            \
    X(questions, "commands sent by the checks")                                                        \
    X(writes, "writes added to the model")                                                             \
    X(reads, "reads checked by the model")                                                             \
    X(unmodelled, "commands that the model does not know")                                             \
    X(refused, "commands that were refused and wrote nothing")                                         \
    X(copies, "copies compared with their originals")                                                  \
    X(far_misses, "reads that missed a large value on its way from another region")                    \
    X(missed, "commands that could not be done, because values were evicted")                          \
    X(waited, "commands that waited for an evicted value or for room")                                 \
    X(evictions, "keys that eviction deleted")                                                         \
    X(cached, "values that clients of a full cache read")                                              \
    X(listings, "lists of keys that were checked on a node with evicted ones")                         \
    X(hot_keys, "keys that stayed because they were used all the time")                                \
    X(expired, "keys removed because they expired")                                                    \
    X(reasons, "keys that were gone, and whose node knew why")                                         \
    X(flushes, "FLUSHALLs")                                                                            \
    X(bulk, "commands that added to a large collection")                                               \
    X(waits, "WAIT replies checked")                                                                   \
    X(parked, "WAITs that were not answered at once")                                                  \
    X(awaited, "items or timeouts of clients that waited for an item")                                 \
    X(leaves, "nodes that left")                                                                       \
    X(forgotten, "members that were declared gone by hand")                                            \
    X(rolled_back, "nodes that came back with less than they had before")                              \
    X(wholes, "nodes that came back and had to have all that they had applied a moment before")        \
    X(promises, "shards that came back with all acknowledged writes")                                  \
    X(stored, "nodes that started with all that the object store had")                                 \
    X(wiped, "clusters that came back from the object store alone")                                    \
    X(in_doubt, "writes that were done but refused, because the disk failed")                          \
    X(unanswered, "writes that were done but never answered, because the node died")                   \
    X(lived, "keys shown before their time to live was over")                                          \
    X(ended, "keys not shown after their time to live was over")                                       \
    X(triples, "triples of keys that transactions had written as one")                                 \
    X(watched, "transactions that ran, since their watched keys had not changed")                      \
    X(broken, "transactions that did nothing, since a watched key had changed")                        \
    X(untagged, "such triples without a hash tag that were read while they arrived")                   \
    X(scripts, "scripts that wrote or read such triples")                                              \
    X(libraries, "libraries of functions that were loaded")                                            \
    X(copies_told, "messages to clients that a key had changed of which they had a copy")             \
    X(copies_right, "copies of keys that clients still had, and that were right")                      \
    X(own_values, "values of other databases than 0 that were read there")                             \
    X(kept_keys, "keys of a database that were still there after others were flushed")                 \
    X(posts_heard, "messages of channels that subscribers got")                                        \
    X(listeners_closed, "subscribers that were disconnected, since messages were lost")                \
    X(travels, "nodes that had all that a client had written and read elsewhere")                     \
    X(asked, "deleted keys that stayed so, although other nodes were asked")                           \
    X(jobs, "jobs that a consumer group delivered")                                                    \
    X(jobs_again, "jobs that it delivered again")                                                      \
    X(revoked, "keys that were revoked")                                                               \
    X(void_writes, "writes to revoked keys that were refused")                                         \
    X(stayed_away, "revoked keys that were absent")                                                    \
    X(purged_unseen, "values that a node purged without showing them")                                 \
    X(slices, "later slices of commands on large collections")                                         \
    X(large_renames_whole, "renamed collections that a reader got whole")                                   \
    X(large_renames_awaited, "readers that had to wait for a collection that was being renamed")            \
    X(user_changes, "changes of users")                                                                \
    X(rights_refused, "rights that were taken from users, and that all nodes refused")                 \
    X(stops_beside_store, "times that all nodes stopped beside a slow store, and lost nothing")       \
    X(starts_checked, "nodes that had the writes of their peers when they began to serve")             \
    X(ssd_nodes_replaced, "new nodes with an SSD that had all values when they were ready")            \
    X(reverts, "processes that were reverted to a snapshot, and resynced")                             \
    X(stops_checked, "nodes that stopped in good order, and whose writes the others had")              \
    X(long_read, "long strings that were as some write had left them")                                 \
    X(long_last, "long strings that were as their last write had left them")                           \
    X(field_orders, "hashes that listed their fields in the order that all writers gave")              \
    X(decided_done, "operations on decided keys that were answered")                                   \
    X(decided_refused, "operations on decided keys that got TRYAGAIN")                                 \
    X(decided_closed, "connections that were closed, since an outcome was unknown")                    \
    X(decided_other_commands, "commands of all types on decided keys")                                       \
    X(histories, "histories of decided keys that were checked")                                        \
    X(elections, "voters that began to lead")                                                          \
    X(snapshots_made, "snapshots that voters made")                                                    \
    X(snapshots_shipped, "snapshots that voters got from their leader")                                \
    X(reseated, "changes of the voters that were answered with OK")                                    \
    X(voters_lost, "nodes with voter yes that lost their disk, or found it damaged")                                        \
    X(majorities, "clusters that served decided keys after the faults while one voter was away")       \
    X(decided_wiped, "clusters whose decided keys came back from the object store alone")              \
    X(recoveries, "voters that went on alone after ANNEAL VOTER RECOVER")                              \
    X(recounts, "shards whose counts were checked")                                                    \
    X(chunks, "runs with more than 256 replicas")

struct run_counts {
#define X(name, help) uint64_t name;
    RUN_COUNTS(X)
#undef X
};

/* The last message that a subscriber has got from a node; see posts.c. */
struct heard_post {
    uint64_t id, number;
    uint32_t write; /* the last one of its client, until it is judged; 0: none */
};

/* The clients of a node. One sends commands, one (the waiter) sends WAIT or waits for items, one (the cacher) keeps copies of keys, and one
 * (the listener) subscribes to a channel.
 * All but wait_marks is in the memory of the node's process, and is lost with it. */
struct client {
    struct config *config;
    struct host host;
    struct worker worker;
    struct session *session, *waiter, *cacher, *listener; /* NULL: none yet */
    struct resp_client *session_resp, *waiter_resp, *cache_resp, *listener_resp;
    struct buf query, reply, wait_query, wait_reply;
    bool limited; /* the node has a maxmemory */
    struct defrag_cursor defrag; /* in this shard: */
    uint32_t defrag_shard;
    bool pops; /* the waiter waits for an item, not in WAIT, */
    bool travels; /* or for traveller.c */
    struct buf cache_reply, copies[MODEL_KEYS]; /* by key: what GET returned; empty: no copy */
    bool tracks;                                /* the cacher has sent CLIENT TRACKING */
    uint64_t told;                              /* messages that it got */
    struct buf listener_reply;
    bool misheard;                              /* the listener got a message that it should not have got */
    uint64_t listens_after, missed;             /* the last message before it subscribed; one that it has silently missed, or 0 */
    uint64_t posts_heard, last_post;            /* last_post: the last message that this process has published */
    uint64_t closed;                            /* a bit for the id of each session that the node has disconnected */
    uint32_t last_write;                        /* of `session`, by its number in the journal; 0: none */
    struct heard_post heard[WORLD_NODES_MAX];   /* by the node that published */
    struct session *noticer; /* see notices.c; NULL: none yet */
    struct resp_client *noticer_resp;
    struct buf noticer_reply;
    struct reader *reader;
    struct publisher publisher;
    struct replica_id wait_self; /* the node's replica id when the WAIT was sent */
    uint64_t *wait_marks;        /* by shard: the mutation that peers must have applied; NULL: no WAIT yet */
};

/* How many mutations a replica has made. No node may claim to have seen more. */
struct issued {
    struct replica_id id;
    uint64_t *counters; /* by shard */
};

/* All that a node has applied, by shard. */
struct whole {
    struct applied {
        struct model_seen *seen;
        uint32_t count;
    } *of;
    uint32_t shards; /* 0: nothing is known */
};

/* What a node must have when it comes back from its disk. */
struct promises {
    struct promise *list;
    uint32_t count;
    uint64_t self;     /* the node's incarnation */
    struct whole had;  /* all that the node had applied when it ended; it may come back with less */
    struct whole sure; /* what it must come back with */
    struct whole next; /* replaces `sure` once the log must have written it */
    int64_t next_us;   /* when `next` was taken */
};

/* A key with a time to live; see lifetime.c. */
#define LIFETIMES 32u
struct lifetime {
    uint64_t number; /* in its name; 0: none */
    uint32_t shard;
    struct replica_id by; /* the replica that wrote it */
    uint64_t counter;     /* the mutation that wrote it */
    int64_t end_us;
    int64_t lead_us; /* the writer counted from a clock that was so far ahead; at most the second within which clocks agree */
    bool exact; /* the writer's time was that of a majority of nodes */
};

/* A revocation of a key; see revocations.c. */
#define REVOKED_KEYS 64u
#define SIM_FINAL_SECONDS 7
struct revoked_key {
    unsigned key;
    uint32_t shard;
    struct replica_id by; /* the replica that made it */
    uint64_t counter;     /* the mutation that made it */
    int64_t end_us;
    bool exact; /* its node's clock was right */
};

/* Values with tags, and purges, both by their numbers from 1 on; see tags.c. */
#define TAGGED_MAX 2048u
struct tags {
    uint32_t value_count, purge_count;
    struct tagged_value {
        unsigned tag;
        uint32_t doomed_by; /* the first purge that must remove it; 0: none */
        int64_t written_us;
    } values[TAGGED_MAX];
    struct purge_made {
        struct replica_id by;
        uint64_t counter; /* the mutation that made it */
    } purges[TAGGED_MAX];
};

/* The jobs that were added to queues, by number; see jobs.c. */
#define JOBS_MAX 4096u
struct jobs {
    uint32_t count;
    uint32_t removed[2]; /* how often each queue was flushed or evicted; it then gets a new name */
    uint32_t added[JOBS_MAX]; /* the number of the job's mutation in the journal; 0: it was refused */
    bool delivered[JOBS_MAX];
};

/* A client that changes nodes; see traveller.c. */
struct traveller {
    char token[100];      /* of the node where it was last; empty: it has not been anywhere */
    uint64_t key;         /* the number of the key that it writes */
    uint64_t counter;     /* and of the counter that it reads */
    int64_t writes, value; /* how often it has written that, and what is there now; 0: it has deleted the key */
    int64_t count, next_count; /* what it had read of the counter when it took its token, and since */
    bool waits, reads;    /* for this node: for ANNEAL AWAIT, or to read the key that it has deleted */
    uint32_t at, vain;    /* vain: how often in a row ANNEAL AWAIT has answered 0 */
    struct replica_id self; /* of the node when it began to read */
};

/* Clients of a full cache; see full.c. */
#define FULL_KEYS 400u
struct full {
    unsigned fresh_names;
    bool has_hot[3];
    bool has_lost_hot; /* a key that is made anew is not hot, so none is judged any more */
    bool was_crowded; /* the node that evicted a hot key, at that moment */
};

/* See reasons.c. */
#define WATCHED_KEYS 8u
struct watched_key {
    char name[64];
    size_t len;     /* 0: none */
    unsigned looks; /* at which the node had the key */
};

struct run {
    uint64_t seed;
    struct swarm swarm;
    struct world *world;
    struct model *model;
    struct client clients[WORLD_NODES_MAX];
    struct buf whole; /* the command that is being sent */
    uint32_t attempt; /* journal_count() when that command was last tried */
    bool refusal_has_cause; /* the last error was MISCONF of a node whose log fails, or OOM of one that is full */
    int64_t waited_us; /* by all clients, for values and for room */
    uint32_t first_triple, next_untagged; /* see transaction.c */
    struct issued issued[ORIGINS_MAX];
    uint32_t issued_count;
    struct seen_before {
        struct replica_id self;
        struct vclock *applied; /* by shard */
    } before[WORLD_NODES_MAX];
    struct footing {
        struct replica_id self;
        bool behind; /* see model.h */
    } standings[WORLD_NODES_MAX];
    struct promises promises[WORLD_NODES_MAX];
    struct stored {
        struct promise *list; /* one for each replica that ever stored something; only its `process` is used */
        uint32_t count;
    } stored, due[WORLD_NODES_MAX]; /* what the store has now; by node, what it had when the node began to read it */
    int64_t next_operator_us;
    int64_t library_version; /* the latest that was loaded (script.c) */
    struct lifetime lifetimes[LIFETIMES]; /* the newest LIFETIMES keys */
    uint64_t lifetime_next;
    struct kept {
        struct replica_id self;
        uint32_t keys; /* bits: this process has shown the key; see databases.c */
    } kept[WORLD_NODES_MAX];
    struct jobs jobs;
    struct tags tags;
    struct user_story users;
    uint32_t large_rename_names; /* that publishers have taken */
    struct full full;
    struct watched_key watched_keys[WORLD_NODES_MAX][WATCHED_KEYS];
    struct traveller traveller;
    uint64_t posted; /* messages of channels */
    struct revoked_key revoked[REVOKED_KEYS]; /* the newest */
    uint64_t revoked_next;
    struct long_strings *long_strings; /* NULL: none was used yet */
    struct field_orders *field_orders; /* NULL: none was used yet */
    struct apps *apps;
    struct decided *decided; /* NULL: there are no voters */
    struct app_counts app_counts;
    struct run_counts counts;
    struct shard_facts facts;
    struct shard_paths paths;
    struct gossip_stats gossip;
    bool failed, verbose;
    bool is_over; /* the faults have ended, and no node has a limit any more */
    bool checking; /* commands now come from the checks, not from clients, and are counted apart */
    const char *watch; /* a key to be printed whenever a node's view of it changes, or NULL */
    struct buf watched[WORLD_NODES_MAX];
};

/* Prints what is wrong and where, and ends the run. Only the first call prints. */
void run_fail(struct run *r, uint32_t node, const char *format, ...) __attribute__((format(printf, 3, 4)));

/* client.c: sends commands, in fragments, to the server's own sessions. A reply is valid until the next command. */
bool was_in_doubt(struct bytes reply); /* refused because the disk failed; the command may have been done */
bool was_missing(struct bytes reply);  /* not done, because values are evicted on the node */
bool was_lost(struct bytes reply);     /* no reply, because the node died; the command may have been done */
struct bytes client_ask(struct run *r, uint32_t index, int argc, const char *const *argv);
/* Like client_ask, but the client waits for evicted values and for room as long as the default options say. The world runs meanwhile, so
 * pointers into nodes may be invalid afterwards, unless the command has written or was answered. */
struct bytes client_await(struct run *r, uint32_t index, int argc, const char *const *argv);
/* client_await while the run has time for that (--patience), else client_ask. */
struct bytes client_may_await(struct run *r, uint32_t index, int argc, const char *const *argv);
/* The last mutation that the last command made to a key, or to any (0). NULL: it made none. */
const struct mutation *client_wrote(const struct run *r, uint64_t key);
bool client_evicted(const struct run *r, uint64_t key); /* eviction deleted the key to make room for that command */
unsigned client_database(const struct run *r, uint32_t index);
bool client_lacks(struct run *r, uint32_t index, const char *key); /* the node has ghosts of this key of database 0 */
void client_hurries(struct node *node, struct session *s, struct buf *reply); /* ends a wait for values; inside world_enter */
/* Lets the node remove expired keys. */
void client_expires(struct run *r, uint32_t index);
/* Lets the node make the writes of its own that it makes when a client uses a shard, such as mending an expiry after a merge. */
void client_touches(struct run *r, uint32_t index);
void client_limit(struct run *r, uint32_t index, int64_t bytes); /* sets maxmemory */
bool client_goes_by_use(const struct run *r); /* the policy of all nodes, if all have a limit */
void full_acts(struct run *r, uint32_t index); /* full.c */
void full_note_eviction(struct run *r, const struct node *node, uint64_t key);
void full_judge_refusal(struct run *r, uint32_t index, struct bytes reply); /* fails for OOM of a node that could evict */
void client_sets(struct client *c, const char *name, const char *value); /* an option; inside world_enter */
void client_wait(struct run *r, uint32_t index); /* sends a write and a WAIT; the WAIT's reply is checked when it comes */
void client_pop(struct run *r, uint32_t index);
void client_let_ask(struct run *r, uint32_t index, bool asks); /* switches ask-peers, which would hide what the node itself has */
bool client_travels(struct run *r, uint32_t index, int argc, const char *const *argv); /* for traveller.c, which gets the reply; false: it cannot */
void clients_retry(struct run *r);               /* tries the WAITs again that have not been answered yet */
/* Frees the clients of a node that is about to lose its memory. If it died, their memory is freed with the node's, and not here. */
void client_lost(struct run *r, uint32_t index, bool died);
/* Takes the next string, integer or status from a reply. Elements of arrays come one by one. False: the reply has no more. */
bool next_text(struct bytes *reply, char *out, size_t size);
void name_key(char *out, size_t size, char space, uint64_t number);
/* Puts the command into argv that reads a whole key of this type, for example GET for "string". Returns the number of its words, or 0
 * if the type is "none". */
int words_to_read(const char *type, const char *key, const char *argv[5]);

/* reasons.c */
void reasons_look(struct run *r, uint64_t step);

/* removals.c. Keys are in the database that the node's client has selected. */
void removals_note(struct run *r, const struct node *node, const struct mutation *m);
uint64_t key_of(const struct run *r, uint32_t index, const char *name); /* for the journal */
/* The number of the key's last mutation that eviction may have removed; or eviction or a flush. 0: there is none. */
uint32_t key_evicted(const struct run *r, uint32_t index, const char *name);
uint32_t key_removed(const struct run *r, uint32_t index, const char *name);
bool key_may_be_absent(const struct run *r, uint32_t index, const char *name); /* that holds for the last write that the node has */

/* workload.c */
void client_acts(struct run *r);
int words_of_any_command(struct rng *rng, char texts[7][32], const char *argv[7]); /* one that the model does not know; returns argc */
void flush_database(struct run *r, uint32_t index, unsigned database); /* FLUSHDB */

/* databases.c */
void databases_act(struct run *r, uint32_t index); /* writes or reads keys in other databases than 0, and checks them */
bool select_database(struct run *r, uint32_t index, unsigned database); /* false: the node is down, or loads its data */

/* check.c. vector_of: how far a node has applied each origin's writes to a shard. Returns their number. */
uint32_t vector_of(const struct node *node, uint32_t shard, struct model_seen *out);
/* The node's own replica id, and how far it has applied another replica's writes. They take no locks, so they also work on a node that
 * died. */
struct replica_id self_of(const struct node *node);
uint64_t applied_of(const struct node *node, uint32_t shard, struct replica_id id);
void note_issued(struct run *r, const struct node *node);
void check_key(struct run *r, uint32_t index, uint32_t key);
void check_state(struct run *r, uint32_t index); /* checks each shard's counts and context, and that nothing applied was forgotten */
void check_ended(struct run *r);                 /* no stream in the object store was closed while its node was a member */
void limits_end(struct run *r);                  /* the faults are over, and no node has a maxmemory any more */
void check_settled(struct run *r);               /* ends all faults, waits until all nodes agree, and checks what they show */
void check_comes_back(struct run *r);            /* loses all machines with their disks; the object store must bring everything back */
bool waits_for_the_dead(struct run *r);          /* some node has a member that no node is any more */
void forget_the_dead(struct run *r);             /* as an operator who knows that they will not come back */
void checks_fini(struct run *r);
/* A hash of all that a node shows of a key. */
uint64_t dump_key(struct run *r, uint32_t index, const char *key);

/* promise.c */
void promise_made(struct run *r, uint32_t index);     /* all that the node has written so far is acknowledged */
void promises_kept(struct run *r, uint32_t index, bool well); /* the node's keeper has made a step */
void promises_lost(struct run *r, uint32_t index, enum world_change change); /* the node is about to lose its memory */
void promises_checked(struct run *r, uint32_t index); /* the node is back: checks what it has */
void wholes_checked(struct run *r, uint32_t index);   /* the node is back, but has no disk: notes what it has lost */
void promises_fini(struct run *r);
/* All that the node has written so far is in the object store. A node that begins to read the store from now on must have it when it is
 * up. */
void stored_promised(struct run *r, uint32_t index);
void stored_due(struct run *r, uint32_t index); /* the node begins to read the store */
void stored_checked(struct run *r, uint32_t index); /* the node is up: checks that it has what was stored */
bool stored_is_here(const struct run *r, const struct node *node); /* the node has all that is known to be in the store */

static inline bool client_is_closed(const struct client *c, const struct session *s) { return s && c->closed >> s->id & 1; }
void client_hang_up(struct client *c, struct session **s, struct resp_client *resp); /* inside world_enter */
void client_hears(struct client *c); /* passes the messages that wait to the cacher and the listener; inside world_enter */

/* posts.c */
void posts_act(struct run *r, uint32_t index);               /* publishes a message, and reads those that came */
void posts_hear(struct client *c, struct bytes message);
void posts_arrive(struct run *r);                            /* all faults are over: subscribers have each message */

/* cache.c */
void cache_hears(struct client *c, struct bytes message);
void client_up(struct run *r, uint32_t index); /* opens the node's clients, if need be */
void cache_acts(struct run *r, uint32_t index); /* checks the copy of a key that a client keeps */

/* transaction.c */
void transaction_acts(struct run *r, uint32_t index); /* writes or reads some keys with MULTI and EXEC, perhaps with WATCH, and checks them */

/* script.c */
/* Write the same number to a string, a hash and a sorted set, or delete all three; and read them. */
void script_writes(struct run *r, uint32_t index, const char *string, const char *hash, const char *sorted, const char *number);
struct bytes script_reads(struct run *r, uint32_t index, const char *string);
void library_acts(struct run *r, uint32_t index); /* loads a library, or calls its function */
void libraries_agree(struct run *r);              /* all nodes have the same one */
/* traveller.c */
void traveller_acts(struct run *r, uint32_t index);
void traveller_hears(struct run *r, uint32_t index, struct bytes reply); /* the reply to its last command */

/* jobs.c */
void jobs_act(struct run *r, uint32_t index); /* adds jobs to a stream, or takes some as a consumer group does */
void jobs_hear(struct run *r, struct bytes reply); /* a client that waited has got this reply: its jobs are delivered, and stay pending */
/* All faults are over, and all nodes agree. Takes all jobs that are left, and checks that each has been delivered. False: they are not checked. */
bool jobs_drain(struct run *r);
uint32_t jobs_missing(struct run *r); /* writes to the queues that node 0 lacks */
void jobs_check(struct run *r, uint32_t index); /* all nodes agree again: none may be pending */

/* lifetime.c */
void lifetime_acts(struct run *r, uint32_t index); /* writes a key with a time to live, or reads one and checks it */
void lifetimes_end(struct run *r);                 /* forgets the keys, because a command removed them */
/* The node is about to remove expired keys. If it is alone in its cluster it uses its own clock, which may be wrong. Then no key is
 * checked any more. */
void lifetimes_left_to(struct run *r, uint32_t index);

/* revocations.c */
void revocations_act(struct run *r, uint32_t index);     /* revokes, writes or reads a key, and checks that none comes back */
void revocations_flushed(struct run *r, const struct node *node, uint32_t shard); /* the node has done a FLUSHALL, or the same for one database */
void revocations_check(struct run *r, uint32_t index);   /* reads all these keys */

/* tags.c */
void tags_act(struct run *r, uint32_t index); /* purges a tag, or writes or reads a key with tags */
void tags_flushed(struct run *r, const struct node *node, uint32_t shard);
void tags_check(struct run *r, uint32_t index); /* reads all these keys, which removes the purged ones */

/* field_orders.c */
void field_orders_act(struct run *r, uint32_t index); /* lists the fields of a hash, and changes it */
void field_orders_check(struct run *r, uint32_t index);

/* long_strings.c */
void long_strings_act(struct run *r, uint32_t index); /* reads a long string, and may change a part of it */
void long_strings_check(struct run *r, uint32_t index);

/* watch.c */
void watch(struct run *r, uint32_t index, const struct gossip_event *event);

#endif
