/* The role of this node as a client sees it, for ROLE, HELLO and INFO. It depends on the client's port: clients of Redis Cluster expect the
 * role that CLUSTER NODES shows. */
#ifndef ANNEAL_NET_COMMANDS_ADMIN_ROLE_H
#define ANNEAL_NET_COMMANDS_ADMIN_ROLE_H

#include "net/engine/command.h"
#include "net/metrics.h"

const char *role_mode(const struct session *s); /* standalone, cluster or sentinel */
/* The replication offset, which grows with each applied write. Never 0, since Lettuce would not read from the replica. No shard may be
 * locked. */
int64_t role_offset(const struct node *node);
/* Returns false if the call is parked. Otherwise the caller frees out->lines. No shard may be locked. */
bool role_for_info(struct call *call, struct port_view *out) MUST_CHECK;
bool role_is_replica(const struct call *call); /* never waits, and may be called in a transaction, where it is false */
void cmd_role(struct call *call);

#endif
