/* Upstash's REST protocol: Redis commands over HTTP/1.1. Sans-I/O. */
#ifndef ANNEAL_NET_FRONTEND_REST_CLIENT_H
#define ANNEAL_NET_FRONTEND_REST_CLIENT_H

#include "net/frontend/server/protocol.h"

extern const struct protocol rest_protocol;

#endif
