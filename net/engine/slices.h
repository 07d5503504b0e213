/* Commands that would keep a shard locked for long work in slices. After each slice the client is parked (clients/wait.h), and its handler
 * is called again when the thread has served the others.
 *
 *     struct slices *job = slices_of(call);                        NULL in the first call
 *     if (!job && is_much && (job = slices_begin(call))) slices_reserve(job, call, &place);
 *     if (job && slices_wait(job, call)) return;
 *     do one slice, or all if there is no job
 *     if (more is left) slices_pause(job, call); else reply
 *
 * On this node such a command is still atomic: other clients of its reserved keys wait (lattice/replication/reserved.h), and its events are
 * sent once, at the end. Peers get it slice by slice. Commands of transactions and scripts cannot wait, so they work in one step. */
#ifndef ANNEAL_NET_ENGINE_SLICES_H
#define ANNEAL_NET_ENGINE_SLICES_H

#include "net/engine/command.h"

struct slices {
    struct reserved_key *keys;
    size_t key_count;
    struct key_event *events;
    int64_t waits_since_us, asks_us; /* times of the wait for lagging peers */
    uint64_t numbers[5];             /* the handler's own state, initially 0 */
};

struct slices *slices_of(const struct call *call);
struct slices *slices_begin(struct call *call); /* NULL: the call cannot wait */
/* False if the job has the key already. */
bool slices_reserve(struct slices *job, const struct call *call, const struct place *place);
void slices_release(struct slices *job); /* releases all reserved keys, whose shards must be locked */
struct place slices_place(const struct slices *job, const struct call *call, size_t index); /* `index` selects a reserved key */
/* True if a key has changed since it was reserved. The job's own writes count too. */
bool slices_key_changed(const struct slices *job, const struct call *call, size_t index);
/* Parks the call while peers lag. */
bool slices_wait(struct slices *job, struct call *call) MUST_CHECK;
void slices_pause(struct slices *job, struct call *call);
/* True if the client is gone, so the job must end in this call. */
bool slices_hurry(const struct call *call);

/* Two ranges of ranks, the higher one first. Either may be empty. */
struct cuts {
    struct cut {
        uint64_t from, to;
    } at[2];
};
typedef void rank_removal(struct call *call, struct place *place, uint64_t from, uint64_t to);
/* Removes the ranges from a list, sorted set or stream; later calls ignore `cuts`. False: the call is parked. Else *removed counts them. */
bool call_cut(struct call *call, struct place *place, struct cuts cuts, rank_removal *remove, uint64_t *removed) MUST_CHECK;
/* Removes the keys in argv[1...] that are too large for one shard_delete. False: the call is parked. *removed counts them. */
bool call_delete_in_slices(struct call *call, uint64_t *removed) MUST_CHECK;

/* Merges a key that the command does not name, since the merge of a large answer may not have reached it yet
 * (lattice/merging/merging.h). */
void call_merge_key(const struct call *call, struct bytes key);
/* True if the shard has a key for which a command on all keys must wait. */
bool call_meets_busy(const struct call *call, struct shard *shard);
/* The gate's step for keys that are reserved by others, or are being filled (lattice/cache/filling.h). */
static inline bool node_has_busy_keys(const struct node *node, int64_t now_ms) {
    return atomic_load_explicit(&node->memory.reserved, memory_order_relaxed) ||
           atomic_load_explicit(&node->memory.filled_until_ms, memory_order_relaxed) > now_ms;
}

#endif
