/* Options that make a node refuse writes which it could easily lose: stop-writes-on-bgsave-error and min-replicas-to-write. Any thread. */
#ifndef ANNEAL_NET_CLIENTS_WRITE_GUARDS_H
#define ANNEAL_NET_CLIENTS_WRITE_GUARDS_H

#include <stdatomic.h>
#include <stdbool.h>

struct host;
struct write_guards {
    atomic_uint troubles; /* one bit per cause; 0: no write is refused */
    const char *imposed;
};

void write_guards_note_save(struct host *h, bool has_failed);
/* Refuses writes with this error, or allows them again with NULL. Only for the Raft leader's host, which has one thread. */
void write_guards_impose(struct host *h, const char *refusal);
/* Call it about once a second, and when options have changed. No shard may be locked. */
void write_guards_count_peers(struct host *h);
/* True if the last checkpoint has failed, and the options require a successful one. */
bool write_guards_need_save(const struct host *h);
/* The error for a write, or NULL. It takes no lock. */
const char *write_guards_refusal(const struct host *h);

#endif
