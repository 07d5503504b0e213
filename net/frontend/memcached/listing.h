/* Lists the items for `lru_crawler metadump` and `stats cachedump`, a page at a time. It runs SCAN, and then EXPIRETIME and STRLEN for each
 * key, so it also finds keys that are evicted or on other nodes, and the user needs the rights to these commands. */
#ifndef ANNEAL_NET_FRONTEND_MEMCACHED_LISTING_H
#define ANNEAL_NET_FRONTEND_MEMCACHED_LISTING_H

#include "net/frontend/memcached/line.h"

struct listing;

/* `l` is a LINE_LISTING. The session must have no forwarded requests pending. */
struct listing *listing_new(struct session *s, const struct line *l);
void listing_free(struct listing *listing); /* accepts NULL */
/* Works for one turn, or until the session is parked. Returns true after it has appended the last line. */
bool listing_step(struct listing *listing, struct buf *out);
struct buf *listing_replies(struct listing *listing); /* for request_retry */

#endif
