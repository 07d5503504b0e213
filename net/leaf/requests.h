/* Adds the calls of a leaf's client to its batch, as forwarded requests or as held reads (local_commands.h). For the client's thread. */
#ifndef ANNEAL_NET_LEAF_REQUESTS_H
#define ANNEAL_NET_LEAF_REQUESTS_H

#include "net/leaf/forwarding.h"
#include "net/leaf/local_commands.h"

extern const struct local_commands *const local_commands[LEAF_SERVICES]; /* NULL for a service that has none */
extern const struct carrier leaf_carrier;

/* Forwards the call. For EXEC, forwards the queued commands that belong upstream, and leaves the transaction with the session. Returns
 * false after appending an error. */
bool requests_forward(struct call *call, bool is_alone);
void requests_add(struct call *call, bool is_alone); /* like requests_forward, but an offline leaf refuses it later */
bool requests_hold(struct call *call);               /* takes the transaction of an EXEC. False: the call must be forwarded */
void requests_fetch(struct call *call);              /* makes copies for a read that cannot be held */
bool requests_have_watch(struct session *s);

#endif
