/* Logs hints about misconfigured clients. Each kind appears at most once in 10 s, so that clients cannot flood the log file. Any thread. */
#ifndef ANNEAL_NET_FRONTEND_SERVER_HINTS_H
#define ANNEAL_NET_FRONTEND_SERVER_HINTS_H

#include "net/frontend/server/listener.h"

enum hint { HINT_PLAIN_ON_TLS_PORT, HINT_TLS_ON_PLAIN_PORT, HINT_HANDSHAKE, HINTS };

void hint_log(enum hint hint, int64_t now_us, const struct link *link, const char *why);
/* Takes the first bytes of a client on a port without TLS. Returns true, and logs a hint, if they begin a handshake of TLS. */
bool hint_if_tls(struct bytes first, int64_t now_us, const struct link *link);

#endif
