/* Monotonic reads and read-your-writes for sessions with dependencies (dependencies.h). The gate checks each key against the state that the
 * leaf has last seen, and tells the leaf the new state. The shards are locked, unless a comment says otherwise. */
#ifndef ANNEAL_NET_ENGINE_MONOTONIC_H
#define ANNEAL_NET_ENGINE_MONOTONIC_H

#include "net/clients/session.h"
#include "net/engine/dependencies.h"
#include "net/engine/gate.h"

static inline bool monotonic_applies(const struct call *call) { return call->session && call->session->dependencies; }
enum verdict monotonic_prepare(struct call *call, const struct description *d);
enum verdict monotonic_gather(struct call *waiter, const struct call *calls, size_t count); /* see gate_gather */
void monotonic_finish(struct call *call, const struct description *d);

/* For handlers that change keys without naming them. */
bool monotonic_refuses_flush(struct call *call); /* appends the error, or parks the call. It locks the shards itself */
void monotonic_note_flush(const struct call *call, uint32_t shard, bool of_all_databases);
void monotonic_note_purge(const struct call *call, struct bytes tag, enum purge_how how);

/* Tells the leaf if a key that it had copied is deleted or revoked now. */
void monotonic_note_change(struct dependencies *all, struct node *node, uint32_t shard, uint64_t key_hash);

/* Packs the dependencies of a call that is forwarded to `group`. Needs no lock. */
void monotonic_pack(const struct call *call, uint32_t group, struct buf *out);

bool monotonic_is_met(const struct dependencies *all, struct node *node, const struct dependency *d);
void monotonic_tell_applied(struct dependencies *all, struct node *node, uint32_t shard);
/* Removes lost and overdue writes from the shard's FOLDED vector. Returns true if this node has all remaining writes. */
bool monotonic_review(struct dependencies *all, struct node *node, uint32_t shard);

#endif
