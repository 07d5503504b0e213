/* On a leaf, handlers run on copies (net/leaf/copies). A copy has the member's value, but neither its dots nor its idle time. */
#ifndef ANNEAL_NET_COMMANDS_COPIED_H
#define ANNEAL_NET_COMMANDS_COPIED_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct call;

/* The key of the handler that this thread runs. */
extern _Thread_local struct copied_key {
    uint64_t version; /* memcached's cas */
    bool is_copy, is_stale, is_leased, needs_member;
    uint32_t lease_ms; /* with needs_member: the length of the lease that the handler wants */
} copied_key;

/* Set while this thread runs EXEC on copies. The gate calls it with the shards locked. If it returns false, EXEC neither runs nor
 * replies. */
extern _Thread_local struct copied_exec {
    bool (*may_run)(void *arg, const struct call *calls, size_t count);
    void *arg;
} copied_exec;

/* True on a copy. The handler must then neither write nor wait. Its reply is dropped, and the command is forwarded. */
static inline bool copy_leaves_to_member(void) { return copied_key.needs_member = copied_key.is_copy; }

#endif
