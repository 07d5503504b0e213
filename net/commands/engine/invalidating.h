/* The gate's step that notes an invalidation of cache keys: a command that may remove entries, or look for those to remove. */
#ifndef ANNEAL_NET_COMMANDS_ENGINE_INVALIDATING_H
#define ANNEAL_NET_COMMANDS_ENGINE_INVALIDATING_H

#include "net/commands/engine/gate.h"

/* Derives a row's `invalidates`. */
enum invalidates invalidating_of(const struct command *c, const char *group);

/* A script may delete a key only if it has found it, so all its commands count. */
static inline bool invalidating_applies(const struct call *call) {
    return (call->command->invalidates | call->in_script) && cache_keys_are_set(&call->node->cache_keys);
}
enum verdict invalidating_prepare(struct call *call, const struct description *d);

/* True if the call reads the index of a tag. It must not take an evicted one for empty, or its client would delete no entry. */
bool invalidating_reads_tags(const struct call *call);

/* Distinguishes writes that may be a logout or an invalidation from those that store or extend a value. */

int64_t call_expiry_ms(const struct call *call); /* found by the row's `removes`. EXPIRY_NEVER: no expiry, or an invalid one */
bool call_removes(const struct call *call, const struct key_use *use); /* true if the call removes the key or a part of it */

#endif
