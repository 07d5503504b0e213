/* Fields of struct server_options for a server with TCP listeners. */
#ifndef ANNEAL_TEST_NET_LISTEN_H
#define ANNEAL_TEST_NET_LISTEN_H

#include "net/frontend/server/sockets_posix.h"

#define TCP_AT(address_, ...)                                                                                                              \
    { .kind = &tcp_kind, .address = (address_), __VA_ARGS__ }
#define LISTEN(...)                                                                                                                        \
    .listeners = (struct listener[]){__VA_ARGS__}, .listener_count = sizeof((struct listener[]){__VA_ARGS__}) / sizeof(struct listener)
#define LISTEN_AT(address_, ...) LISTEN(TCP_AT(address_, __VA_ARGS__))

#endif
