/* A write is **relayed** when its key has just moved: the old group forwards it to any node of the new group. The client's next read
 * may go to another node. So the replies wait until all reachable peers have the write. If one still lacks it after 30 s,
 * the line fails, and the write is not acknowledged. */
#ifndef ANNEAL_NET_SLOTS_RELAYED_WRITES_H
#define ANNEAL_NET_SLOTS_RELAYED_WRITES_H

#include "net/routing/remote_sessions.h"

/* Callbacks of `struct downstreams`. */
void relayed_writes_note(struct downstreams *peers, struct downstream *peer, const struct session *s, struct bytes outcome);
void relayed_writes_free(void *relayed_writes);
/* Leaves in peer->out only what may be sent now. Returns true while replies wait. Call gossip_flush afterwards. */
bool relayed_writes_hold(struct node *node, struct downstream *peer, int64_t now_us);

#endif
