/* TLS for connections that this process dials: imports, backups and leaves. */
#ifndef ANNEAL_NET_FRONTEND_TLS_CLIENT_OPENSSL_H
#define ANNEAL_NET_FRONTEND_TLS_CLIENT_OPENSSL_H

#include <openssl/ssl.h>

#include "core/config.h"

/* Reads the files anew. Returns NULL if they are unusable, and *error names the option. The server's certificate must name `host`.
 * The tls-client- options default to those of the node's own ports. */
SSL *tls_client_new(struct config *config, const char *host, int fd, struct buf *error);
/* Why the last call has failed, or `otherwise` if OpenSSL does not know. Empties the thread's errors. `tls` may be NULL. */
const char *tls_client_error(const SSL *tls, const char *otherwise);
bool tls_client_check(struct config *config, struct buf *error); /* false: the files are unusable */

#endif
