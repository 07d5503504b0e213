/* Notes an invalidation of cache keys: a command that may remove entries, looks for those to remove, or misses one. */
#ifndef ANNEAL_NET_ENGINE_INVALIDATING_H
#define ANNEAL_NET_ENGINE_INVALIDATING_H

#include "net/engine/ask.h"
#include "net/engine/gate.h"

/* Derives a row's `invalidates`. */
enum invalidates invalidating_of(const struct command *c, const char *group);

/* An invalidation is dated ahead, so most calls have nothing to note. */
static inline bool invalidating_is_due(const struct call *call) {
    return cache_keys_are_set(&call->node->cache_keys) && call->now_ms >= call->node->last_invalidation.own_ms;
}
static inline bool invalidating_applies(const struct call *call) { return call->command->invalidates && invalidating_is_due(call); }
enum verdict invalidating_prepare(struct call *call, const struct description *d);

bool invalidating_covers(const struct call *call, struct bytes key); /* the key is under a rule */
/* A client may delete or overwrite an entry only if it has found it, as Apache does. Call it before the key's shard is unlocked. */
static inline void invalidating_missed(const struct call *call, struct bytes key) {
    if (invalidating_is_due(call) && invalidating_covers(call, key)) last_invalidation_note(call->node, call->now_ms);
}

/* A command that may create its key has missed only if it has not, as SET with XX. */
static inline bool invalidating_may_finish(const struct call *call) {
    return call->command->flags & COMMAND_ADDS && invalidating_is_due(call) && !is_plain_set(call);
}
void invalidating_finish(struct call *call, const struct description *d);

/* True if the call reads the index of a tag. It must not take an evicted one for empty, or its client would delete no entry. */
bool invalidating_reads_tags(const struct call *call);

/* Distinguishes writes that may be a logout or an invalidation from those that store or extend a value. */

int64_t call_expiry_ms(const struct call *call); /* found by the row's `removes`. EXPIRY_NEVER: no expiry, or an invalid one */
bool call_removes(const struct call *call, const struct key_use *use); /* true if the call removes the key or a part of it */

#endif
