/* On a leaf, handlers run on copies (net/leaf/copies). A copy has the member's value, but neither its dots, its leases nor its idle time. */
#ifndef ANNEAL_NET_COMMANDS_COPIED_H
#define ANNEAL_NET_COMMANDS_COPIED_H

#include <stdbool.h>
#include <stdint.h>

/* The key of the handler that this thread runs. */
extern _Thread_local struct copied_key {
    uint64_t version; /* memcached's cas */
    bool is_copy, is_stale, needs_member;
} copied_key;

/* True on a copy. The handler must then neither write nor wait. Its reply is dropped, and the command is forwarded. */
static inline bool copy_leaves_to_member(void) { return copied_key.needs_member = copied_key.is_copy; }

#endif
