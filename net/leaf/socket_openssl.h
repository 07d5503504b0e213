/* A leaf's socket to a member, with or without TLS. No function blocks. One thread uses it. */
#ifndef ANNEAL_NET_LEAF_SOCKET_OPENSSL_H
#define ANNEAL_NET_LEAF_SOCKET_OPENSSL_H

#include <poll.h>

#include "core/config.h"

struct leaf_socket;

struct leaf_socket *leaf_socket_open(const char *address, struct config *config);
void leaf_socket_close(struct leaf_socket *s);
struct pollfd leaf_socket_awaits(const struct leaf_socket *s, int64_t *wait_us); /* may lower the timeout of the poll */
/* Both return the bytes transferred. Reading also continues the dial, so call it after each poll. `room` must hold a whole TLS record, or
 * poll would not report the rest. */
size_t leaf_socket_read(struct leaf_socket *s, void *data, size_t room);
size_t leaf_socket_write(struct leaf_socket *s, struct bytes bytes);
const char *leaf_socket_error(const struct leaf_socket *s); /* NULL: no error */

#endif
