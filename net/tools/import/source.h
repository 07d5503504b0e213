/* Keeps the keys of one followed server equal to that server's. Sans-I/O.
 *
 * A key is **stale** if the stream cannot bring it up to date: a command has failed on it, or it has expired here while an extension was
 * on its way. Commands that need a stale key are skipped, and make the keys that they write stale. The key is fetched together with the
 * source's offset (query_posix.c), and is written when the stream reaches that offset.
 *
 * The primaries of a Redis Cluster are siblings, and their streams have no common order. A key here mirrors one of them, its **holder**.
 * A sibling that writes the key becomes the holder, and the key is stale for the former one. Example: k migrates from a to b.
 *
 *     b's RESTORE comes first   b takes k. The late writes of a are skipped, and its DEL only ends the staleness
 *     a's DEL comes first       a sees that the slot moves to b, and hands k over as stale. The RESTORE ends that
 *
 * In any other order the fetches decide, since only one primary answers for a key. One thread at a time uses all siblings. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_SOURCE_H
#define ANNEAL_NET_TOOLS_IMPORT_SOURCE_H

#include "net/tools/import/apply.h"
#include "net/tools/import/stale.h"
#include "net/tools/import/topology.h"

/* A count in the source's INFO. The stream has a DEL for each key that it counts. */
struct source_counter {
    int64_t value;
    int64_t offset; /* no counted DEL lies between this offset and the last poll */
};

/* Siblings may run during these calls, unless a transaction is open. */
struct source_port {
    bool (*look)(struct source *s); /* renews the counters and the topology, if they are older than `offset`. False: they stay older */
    bool (*may_have)(struct source *s, const struct cluster_node *other, const struct source_key *key);
    bool (*stops)(struct source *s);
};

/* Why the source no longer has a key. Only a logout is subject to final-deletes. */
enum removal { REMOVAL_PLAIN, REMOVAL_LOGOUT, REMOVAL_UNSURE };

struct source {
    struct applier applier;
    struct source_port port;
    struct source *sibling; /* the next in the ring of siblings */
    /* The caller sets the next fields. */
    char node_id[SOURCE_ID_BYTES + 1]; /* empty unless the source's whole cluster is imported */
    bool is_in_cluster, can_fetch;
    bool is_retired;  /* the source is no longer a primary */
    int64_t offset;   /* the stream offset after the current command */
    int64_t level_ms; /* the source's writes up to this time have arrived */
    int64_t lag_ms;   /* upper bound of the current command's delay */
    struct source_counter expired, evicted;
    int64_t evictions_left; /* the source's eviction count, minus the DELs that may be evictions */
    struct topology topology;
    /* The fields below are private. */
    struct imported keys;
    struct stale_keys stale;
    struct slot_set slots;      /* the slots in which this source has held keys */
    size_t tidied;              /* the key count after the last source_tidy */
    int64_t ttl_lag_ms;         /* relative TTLs may end this much later here than at the source */
    uint64_t taken_for_evicted; /* deletes that are unsure if evictions_left falls below 0 */
    bool has_member_expiries;
    struct { /* the keys of the current command or transaction */
        struct buf keys, names;
        size_t replied;
        uint64_t early_expiries;
    } used;
};

static inline struct node *source_node(const struct source *s) { return s->applier.writer.session.host->node; }

/* The functions that return bool return false if the node refuses writes. */

/* ------------------------------------------------------ holders (source.c) */

void source_fini(struct source *s);
struct source *source_other_holder(const struct source *s, const struct source_key *key);
struct imported_key *source_hold(struct source *s, const struct source_key *key);
struct stale_key *source_doubt(struct source *s, const struct source_key *key); /* marks the key as stale */
bool source_remove(struct source *s, const struct source_key *key, enum removal why);
bool source_has_expired(const struct source *s, const struct source_key *key); /* also true for an unknown key */
void source_count_unsure(struct source *s);                                    /* a delete that may be a logout, and revokes nothing */
/* Removes the source's keys in a database (-1: all) and in some slots (NULL: all). Not in a transaction. */
bool source_remove_all(struct source *s, int64_t database, const struct slot_set *slots);
void source_note_migration(struct source *s);           /* counts as a failure, unless the whole cluster is imported */
void source_forget(struct source *s, int64_t database); /* the keys have been flushed here */
void source_tidy(struct source *s);                     /* now and then forgets the keys that are gone */

void source_begin_snapshot(struct source *s);
void source_note_value(struct source *s, const struct source_key *key, int64_t end_ms, int64_t field_end_ms); /* after a full write */
bool source_end_snapshot(struct source *s);

/* A fetched key, as of the current offset. */
struct fetched {
    unsigned database;
    struct bytes name, dump; /* dump: empty if the key is absent */
    int64_t end_ms;
    bool is_redirected;
};
bool source_repair(struct source *s, const struct fetched *f);
void source_stop_fetching(struct source *s); /* counts the commands that have failed */

/* ------------------------------------------------------- commands (used.c) */

/* Prepares the keys of the applier's current command. Sets *runs to false if nothing is left to do. */
bool source_prepare(struct source *s, struct call *call, bool *runs);
/* Handles a failed command; `index` is its position in the transaction. Returns true if its keys will be fetched. */
bool source_takes_failure(struct source *s, size_t index, const struct command *c, bool only_if_expired);
void source_commit(struct source *s); /* the command or transaction has run */
void source_roll_back(struct source *s);

#endif
