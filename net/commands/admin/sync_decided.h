/* The decided keys in the file of SYNC (sync.c). The leader exports all of them at one moment. From format level 3 on it keeps a long
 * export on its disk, and the client's node fetches that in pages.
 *
 *   SYNC                     -> "+" version count keys [pages]       packed as core/pack.h says; `keys` is empty if there are pages
 *   REPLCONF decided-page N  -> "+" bytes */
#ifndef ANNEAL_NET_COMMANDS_ADMIN_SYNC_DECIDED_H
#define ANNEAL_NET_COMMANDS_ADMIN_SYNC_DECIDED_H

#include "net/commands/engine/command.h"
#include "persist/rdb/export.h"

/* The Raft leader's handlers for these two requests. */
void sync_decided_export(struct call *call);
void sync_decided_page(struct call *call);

/* The state at the client's node. Starts as {0}. */
struct sync_decided {
    uint64_t pages, asked;
};
/* Appends the leader's last reply to the file. `out` is NULL in the first pass. */
void sync_decided_take(const struct call *call, struct sync_decided *d, struct rdb_export *export, struct buf *out);
void sync_decided_ask(struct call *call, struct sync_decided *d); /* requests the next page, and parks the client */

#endif
