/* A **fan-out** runs a command such as DBSIZE or WAIT at several destinations, and merges the replies as the row's `fan_out` says. Other
 * destinations come first, and the local part last. So nothing is flushed here if another group fails. Without a Raft leader,
 * merged keys are still counted and flushed, but KEYS and SCAN fail if they may miss a decided key.
 *
 * A key that moves between two groups may be missed by both. So KEYS, FLUSHALL and FLUSHDB make a second round while slots move. SCAN asks
 * one destination in each call. */
#ifndef ANNEAL_NET_ROUTING_CROSS_GROUP_FAN_OUT_H
#define ANNEAL_NET_ROUTING_CROSS_GROUP_FAN_OUT_H

#include "net/engine/command.h"
#include "net/routing/locating/rule.h"

enum key_kinds fan_out_kinds(const struct rule *rule, unsigned selected, const struct call *call);
/* True if the client's commands cover other groups too. Cluster clients ask each group themselves. */
bool fan_out_has_groups(const struct session *s);

void fan_out_begin(struct call *call, const struct rule *rule, enum key_kinds kinds);
bool fan_out_has_begun(const struct session *s);
bool fan_out_must_end(const struct session *s);       /* even without its client: half a SWAPDB would mix two databases */
void fan_out_resume(struct call *call);               /* call when all replies have come, or to retry the local part */
struct bytes fan_out_others(const struct call *call); /* for the local handler: the merged replies of the other destinations */
/* For the local handler: sends a request to the leader, and parks the client. fan_out_others then returns that reply. */
void fan_out_ask_leader(struct call *call, const struct bytes *argv, size_t argc);

#endif
