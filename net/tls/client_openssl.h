/* TLS for connections that this process dials: imports, backups and leaves. */
#ifndef ANNEAL_NET_TLS_CLIENT_OPENSSL_H
#define ANNEAL_NET_TLS_CLIENT_OPENSSL_H

#include <openssl/ssl.h>

#include "core/config.h"

/* Reads the files anew, and returns NULL if they are unusable. The server's certificate must name `host`, and be signed by
 * tls-ca-cert-file, tls-ca-cert-dir, or else an authority of the system. tls-cert-file is shown to a server that asks. */
SSL *tls_client_new(const struct config *config, const char *host, int fd);
/* Why the last call has failed, or `otherwise` if OpenSSL does not know. Empties the thread's errors. `tls` may be NULL. */
const char *tls_client_error(const SSL *tls, const char *otherwise);
bool tls_client_check(const struct config *config, struct buf *error); /* false: the files are unusable */

#endif
