/* Makes Lua hash all bytes of a string: see "Linker wraps" in net/README.md. */
#ifndef ANNEAL_NET_SCRIPT_STRINGS_H
#define ANNEAL_NET_SCRIPT_STRINGS_H

#include <stdbool.h>

/* Call it before a Lua state is made; any thread, any number of times. False: the library is not a static Lua 5.1.5 with the expected
 * layout, and keeps its own hash. */
bool strings_hash_all_bytes(void);

#endif
