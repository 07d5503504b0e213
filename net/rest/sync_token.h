/* The header Upstash-Sync-Token, by which a client reads its own writes on any node. The client returns the last value that it got.
 *
 * A sync token is a reply to ANNEAL TOKEN, a dot, and a number that makes it unique. ANNEAL TOKEN alone stays the same for many writes.
 * A node remembers which tokens it has reached, since ANNEAL AWAIT costs a round trip on a leaf or with groups. Any thread. */
#ifndef ANNEAL_NET_REST_SYNC_TOKEN_H
#define ANNEAL_NET_REST_SYNC_TOKEN_H

#include "net/clients/session.h"

#define SYNC_TOKEN_NONE "0" /* for a client that has not written; some proxies drop an empty header */

/* Returns the argument for ANNEAL AWAIT. Empty: the header is no token of anneal. */
struct bytes sync_token_awaited(struct bytes token);
/* Makes a token from the reply to ANNEAL TOKEN, and the token that the request has brought. `number` counts the tokens of the session. */
void sync_token_make(const struct session *s, struct bytes reply, struct bytes brought, uint32_t number, struct buf *out);

bool sync_token_is_reached(const struct host *h, struct bytes token);
void sync_token_note_reached(const struct host *h, struct bytes token);

#endif
