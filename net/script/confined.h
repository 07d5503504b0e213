/* Proves from a script's text that it uses no key but those of KEYS. Such a script is **confined**: it never needs another shard, so it may
 * write beside other scripts (net/engine/holding.h).
 *
 * The proof covers the usual form of limiters and locks. Each call names its command by a literal, and its key as KEYS[1], or by a variable
 * that `local key = KEYS[1]` has set and that has no other use. All other scripts count as not confined, which costs only speed. */
#ifndef ANNEAL_NET_SCRIPT_CONFINED_H
#define ANNEAL_NET_SCRIPT_CONFINED_H

#include "core/bytes.h"

enum command_keys {
    TAKES_OTHER_KEYS, /* or the command is unknown */
    TAKES_NO_KEY,
    TAKES_ONE_KEY,   /* its first argument is its only key */
    TAKES_ONLY_KEYS, /* each argument is a key */
};

/* `code` is valid Lua. */
bool script_is_confined(struct bytes code, enum command_keys (*keys_of)(struct bytes command));

#endif
