/* Plain TCP and Unix sockets, as kinds of connection (listener.h).
 *
 * A TCP listener's address is a list of IP addresses, separated by spaces: "127.0.0.1 -::1". One that begins with '-' is left out if this
 * machine does not have it. "*" is every IPv4 address, "::" or "::*" every IPv6 address. */
#ifndef ANNEAL_NET_FRONTEND_SERVER_SOCKETS_POSIX_H
#define ANNEAL_NET_FRONTEND_SERVER_SOCKETS_POSIX_H

#include "core/status.h"
#include "net/frontend/server/listener.h"

#define TCP_ADDRESSES_MAX 16

extern const struct connection_kind tcp_kind;
/* The listener's address is the path. Its settings point to the mode of the socket, a mode_t; with 0 the umask decides. */
extern const struct connection_kind unix_kind;

/* Writes "10.0.0.1:4711" or "[::1]:4711". */
void tcp_format_address(const struct sockaddr_storage *from, char *out, size_t size);
bool tcp_is_local(const char *peer); /* true if an address from tcp_format_address is a loopback address */
/* Checks a list of addresses. Returns false if one is not numeric, or if there are none or too many, and explains it in *error. */
MUST_CHECK bool tcp_is_host(const char *host, struct buf *error);

#endif
