/* The text protocol of memcached 1.6, with its meta commands, and on the same port the binary protocol (binary.h).
 * net/docs/redis.md says what differs. Sans-I/O.
 *
 * A request is a line of words. Requests that store are followed by a value, whose length is one of the words. This folder checks them, and turns them
 * into calls of the commands in net/frontend/memcached/commands/memcached.h. */
#ifndef ANNEAL_NET_MEMCACHED_CLIENT_H
#define ANNEAL_NET_MEMCACHED_CLIENT_H

#include "net/frontend/server/protocol.h"

extern const struct protocol memcached_protocol;

#endif
