/* SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE on a leaf.
 *
 * The client subscribes at once, which tells the member (messages.c). The command is also forwarded behind that, and the member only checks
 * it. The confirmations and the client's messages wait for that reply. So a pipeline of subscriptions takes one round trip.
 *
 * Without an upstream, the command waits. It never gets TRYAGAIN, since libraries resubscribe only once for each connection. */
#ifndef ANNEAL_NET_LEAF_SUBSCRIBING_H
#define ANNEAL_NET_LEAF_SUBSCRIBING_H

#include "net/clients/pubsub.h"
#include "net/commands/engine/command.h"

bool subscribing_is_local(enum subject subject, struct bytes name); /* the leaf itself sends the messages of this channel */
void subscribing_run(struct call *call);
/* A batch that begins with a subscription takes only commands that subscribe or unsubscribe. */
bool subscribing_has_batch(const struct session *s);
bool subscribing_can_batch(const struct call *call);

#endif
