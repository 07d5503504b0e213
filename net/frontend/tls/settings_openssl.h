/* The parts of a struct tls that connections use. Any thread. */
#ifndef ANNEAL_NET_FRONTEND_TLS_SETTINGS_OPENSSL_H
#define ANNEAL_NET_FRONTEND_TLS_SETTINGS_OPENSSL_H

#include <openssl/ssl.h>

#include "net/frontend/tls/tls.h"

/* Makes the state of a connection, with the certificates that are in use now. Returns NULL for lack of memory. */
SSL *tls_new_connection(struct tls *tls);
struct host *tls_host(const struct tls *tls);

#endif
