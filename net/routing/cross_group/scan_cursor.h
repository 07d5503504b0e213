/* The cursors of SCAN over several destinations. A scan visits the groups by name, and then the decided keys.
 *
 *     cursor := stamp:11 again:1 decided:1 group:8 own:32         53 bits, which a double holds
 *
 * `own` is the cursor at that destination. A key that moves to a group that the scan has passed would be missed. So `stamp` records the map
 * at the start, or that the scan met a migration. If it differs at the end, the groups are scanned `again`, once. */
#ifndef ANNEAL_NET_ROUTING_CROSS_GROUP_SCAN_CURSOR_H
#define ANNEAL_NET_ROUTING_CROSS_GROUP_SCAN_CURSOR_H

#include "net/commands/engine/command.h"
#include "net/routing/locating/rule.h"

/* Returns false if the call runs here unchanged. Otherwise it goes to *destination, with the cursor *own. */
bool cursor_leads_away(const struct call *call, enum key_kinds kinds, unsigned *destination, int64_t *own);
/* Replaces the node's cursor in a SCAN reply with the client's next cursor. */
void cursor_follow(const struct call *call, enum key_kinds kinds, bool saw_moves, struct buf *reply);

#endif
