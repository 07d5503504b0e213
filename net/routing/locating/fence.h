/* The **fence** keeps calls away from keys that a slot migration has frozen or taken away, or that move to or from the voters.
 *
 * routing_run locates a call before any shard is locked, so the slot map may change afterwards. The fence looks again with the shards
 * locked. A call that it stops is parked, and is located again when the map has changed. routing.h declares its steps of the gate. */
#ifndef ANNEAL_NET_ROUTING_LOCATING_FENCE_H
#define ANNEAL_NET_ROUTING_LOCATING_FENCE_H

#include "net/routing/forwarding/forward_call.h"

#define HOPS_MAX 8U /* after so many hops in a row the nodes' slot maps disagree, so the request waits for a newer one */

/* Checks the first command with keys in a script that declared none. Returns 0 if it can run here, or else the group where the script must
 * restart. GROUP_OWN means here, once the map has changed. */
unsigned fence_sends_script(const struct call *command);
/* Restarts the script in `group`, or appends an error. No shard may be locked. */
void fence_restart_script(struct call *call, unsigned group);

/* Call it before a located call runs or is forwarded. Returns true if the call is parked, since its keys move to or from the voters. */
struct location;
bool fence_awaits_rule(struct call *call, const struct location *where);
void fence_restart(struct call *call); /* drops the state of the call, which is then located anew */

#endif
