/* When clients of this node last used each key, for OBJECT IDLETIME and memcached's flags h and l.
 *
 * Keys have no room for that, and most nodes are never asked. So the times are in tables beside the shards, which are kept from the first
 * query on, or from the start with note-idle-times. A key without an entry counts as unused since then.
 *
 * Threads: hold the lock of the key's shard. */
#ifndef ANNEAL_NET_CLIENTS_KEY_USES_H
#define ANNEAL_NET_CLIENTS_KEY_USES_H

#include "net/node/node.h"

struct key_uses {
    _Atomic int64_t since_us; /* 0: no uses are noted */
    struct use_table *tables; /* one for each shard */
    uint32_t count;
};

void key_uses_init(struct key_uses *u, const struct node *node);
void key_uses_fini(struct key_uses *u);
void key_uses_begin(struct key_uses *u, int64_t now_us); /* any thread; only the first call counts */
static inline bool key_uses_are_noted(const struct key_uses *u) { return atomic_load_explicit(&u->since_us, memory_order_relaxed); }

struct key_usage {
    int64_t at_us; /* rounded down to a quarter of a second */
    bool was_read; /* the key was read since its value was last replaced */
};
void key_uses_note(struct key_uses *u, struct node *node, uint32_t shard, uint64_t key_hash, struct key_usage usage);
struct key_usage key_uses_find(const struct key_uses *u, uint32_t shard, uint64_t key_hash);
/* True if recording a read now would change nothing. */
bool key_uses_has_read(const struct key_uses *u, uint32_t shard, uint64_t key_hash, int64_t now_us);

#endif
