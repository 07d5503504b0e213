/* The journal of a run: each mutation that a node makes, with its cause. It tells the judges what no client sees: the keys that eviction
 * deleted, the writes that a flush had seen, and the timestamp of each write.
 *
 * The Makefile puts wrappers in the way of a few functions of lattice/, so the server has no code for this. A process has one journal at a
 * time. Keys are known by their hash, which is the same on all nodes. No function takes a lock, so all work on a node that has died. */
#ifndef ANNEAL_SIM_JOURNAL_H
#define ANNEAL_SIM_JOURNAL_H

#include "sim/world/world.h"

enum cause {
    CAUSE_UPKEEP,
    CAUSE_COMMAND,
    CAUSE_EVICTION,
    CAUSE_RESYNC, /* a delete that a node repeats after its resync */
    CAUSE_LOSER,  /* the removal of a write that has lost against a DEL or an earlier value */
};

struct mutation {
    uint32_t number;                    /* from 1 on, in the order of time */
    uint32_t earlier, earlier_eviction; /* of its key; 0: there is none */
    uint32_t node, shard;
    struct replica_id by;
    uint64_t counter, key, timestamp;
    enum cause cause;
    bool deletes, increments; /* the whole key; a string */
    bool sets;                /* a string */
    int64_t deleted_ms;       /* of a client's DEL: the time of its node. Else 0 */
    int64_t voids_before_ms;  /* such a DEL wins against concurrent strings that are older */
    bool is_outdated;         /* it sets such a string */
};

#define DEL_MARGIN_MS 20 /* the manual promises no order of a DEL and a write that are closer than this */
static inline int64_t timestamp_ms(uint64_t timestamp) { return (int64_t)(timestamp >> 16); }

/* The listener may be NULL. It is called after each mutation, inside the node's code, with the simulator's memory. */
typedef void journal_listener(void *arg, const struct node *node, const struct mutation *m);
void journal_open(struct world *w, journal_listener *listener, void *arg);
void journal_close(void);
enum cause journal_set_cause(enum cause cause); /* of the next mutations; returns the one until now */

/* NULL for a shard of a stray, of a mesh, or of decided keys. */
const struct node *journal_owner_of(const struct shard *shard, uint32_t *index);
uint64_t journal_key(const struct node *node, unsigned database, const char *name);
uint32_t journal_count(void);
/* These pointers are valid until the next mutation. NULL: there is none. */
const struct mutation *journal_at(uint32_t number);
const struct mutation *journal_last(uint64_t key);
#define JOURNAL_EACH(m, key) for (const struct mutation *(m) = journal_last(key); (m); (m) = journal_at((m)->earlier))
struct bytes journal_name(const struct mutation *m, const struct node *node); /* of its key; empty: this node lacks it */
bool journal_is_applied(const struct mutation *m, const struct node *node);
bool journal_has_all(const struct node *node, uint64_t key);
/* The node has an outdated string, or has a DEL without an earlier write, which may have replaced an older string. */
bool journal_has_outdated(const struct node *node, uint64_t key);

/* The node has run FLUSHALL, or else FLUSHDB in database 0. */
void journal_note_flush(const struct node *node, bool of_all);
/* The number of the key's last mutation that a flush had seen; or that an eviction had seen, or was concurrent with. 0: there is none. */
uint32_t journal_flushed(uint64_t key, unsigned database);
uint32_t journal_evicted(uint64_t key);

/* The node is about to lose its memory. */
void journal_note_end(uint32_t index);
/* How far any process of the node has applied a replica's writes to the shard, under one of its ids (world_others_before). */
#define JOURNAL_ANY_ID UINT32_MAX
uint64_t journal_ever_applied(uint32_t index, uint32_t ids_before, uint32_t shard, struct replica_id by);

#endif
