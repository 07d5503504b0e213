/* A write is **relayed** when its key has just moved: the old group forwards it to any node of the new group. The client's next read
 * may go to another node. So the replies wait until all reachable peers have the write. If one still lacks it after 30 s,
 * the stream fails, and the write is not acknowledged. */
#ifndef ANNEAL_NET_ROUTING_SERVING_RELAYED_WRITES_H
#define ANNEAL_NET_ROUTING_SERVING_RELAYED_WRITES_H

#include "net/routing/serving/downstream.h"

void relayed_writes_note(struct relayed_writes **of_share, const struct session *s);  /* after a logged request */
void relayed_writes_take(struct downstream *whole, struct relayed_writes **of_share); /* together with the share's replies */
void relayed_writes_free(struct relayed_writes *list);
bool relayed_writes_wait(const struct downstream *peer);
/* Leaves in peer->out only what may be sent now. Returns true while replies wait. Call gossip_flush afterwards. */
bool relayed_writes_hold(struct node *node, struct downstream *peer, int64_t now_us);

#endif
