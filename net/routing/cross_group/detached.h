/* A RENAME across groups, a SWAPDB, or a transaction in several rounds must not stop halfway because its client disconnects. So its session
 * is **detached**: it stays with its thread, without a connection, until the command has ended. So is that of a BLPOP or BRPOP at a home,
 * which may take an item before it hears that the client is gone: the item is pushed back. routing.h declares the other functions. */
#ifndef ANNEAL_NET_ROUTING_CROSS_GROUP_DETACHED_H
#define ANNEAL_NET_ROUTING_CROSS_GROUP_DETACHED_H

struct worker;
void detached_free_all(struct worker *w);

#endif
