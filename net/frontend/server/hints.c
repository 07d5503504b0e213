#include "net/frontend/server/hints.h"

#include <stdatomic.h>

#include "core/log.h"

#define QUIET_US 10000000

static _Atomic int64_t quiet_until_us[HINTS];

void hint_log(enum hint hint, int64_t now_us, const struct link *link, const char *why) {
    int64_t until_us = atomic_load(&quiet_until_us[hint]);
    if (now_us < until_us || !atomic_compare_exchange_strong(&quiet_until_us[hint], &until_us, now_us + QUIET_US)) return;
    log_line(LOG_NOTICE, "the client %s cannot use %s: %s (others like it are not logged for 10 s)", link->peer, link->local, why);
}

bool hint_if_tls(struct bytes first, int64_t now_us, const struct link *link) {
    static const uint8_t HANDSHAKE[] = {22, 3}; /* the type of the record, and the major version */
    if (first.len < sizeof HANDSHAKE || memcmp(first.data, HANDSHAKE, sizeof HANDSHAKE) != 0) return false;
    hint_log(HINT_TLS_ON_PLAIN_PORT, now_us, link,
             "it speaks TLS, and this port does not; see tls-port, memcached-tls-port, rest-tls-port and http-tls-port");
    return true;
}
