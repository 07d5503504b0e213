/* What the page shows: the cluster as this node sees it, as JSON. page.js says what each field is for.
 *
 * Not with a shard's lock. */
#ifndef ANNEAL_NET_HTTP_STATE_H
#define ANNEAL_NET_HTTP_STATE_H

#include "core/bytes.h"

struct host;
struct user;
/* Hot keys and conflicts are those that the user may read. */
void state_put(struct host *h, const struct user *user, struct buf *out);

#endif
