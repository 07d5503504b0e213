/* Distinguishes writes that may be a logout or an invalidation from those that store or extend a value. */
#ifndef ANNEAL_NET_COMMANDS_ENGINE_REMOVALS_H
#define ANNEAL_NET_COMMANDS_ENGINE_REMOVALS_H

#include "net/commands/engine/command.h"

int64_t call_expiry_ms(const struct call *call); /* found by the row's `removes`. EXPIRY_NEVER: no expiry, or an invalid one */
bool call_removes(const struct call *call, const struct key_use *use); /* true if the call removes the key or a part of it */

#endif
