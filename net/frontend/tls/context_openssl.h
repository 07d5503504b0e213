/* Builds OpenSSL's server context from the TLS options and their files. Any thread. */
#ifndef ANNEAL_NET_FRONTEND_TLS_CONTEXT_OPENSSL_H
#define ANNEAL_NET_FRONTEND_TLS_CONTEXT_OPENSSL_H

#include <openssl/ssl.h>

#include "core/config.h"

#define TLS_HANDSHAKE_BYTES_MAX (32u << 10) /* limit per client, including certificates */

/* Returns NULL on failure. *error then names the option and the file, and says what is wrong. */
SSL_CTX *tls_context_new(const struct config *config, struct buf *error);
/* Applies tls-protocols, tls-ciphers and tls-ciphersuites to a client's context. */
bool tls_context_restrict_client(SSL_CTX *context, const struct config *config, struct buf *error) MUST_CHECK;
/* When the first certificate of the node's chain expires, in seconds since 1970. */
int64_t tls_context_expires_s(SSL_CTX *context);
/* When the first certificate of tls-ca-cert-file expires; 0: there is none. The context must not be in use yet. */
int64_t tls_context_ca_expires_s(SSL_CTX *context);
/* Why clients that accept the old certificate would refuse the renewed one, such as "has expired"; else NULL. */
const char *tls_context_why_worse(SSL_CTX *renewed, SSL_CTX *old, int64_t now_s);

/* The files that the TLS options name. Any thread. */

/* A hash of the contents of certificate, key and authorities. Timestamps would miss `cp -p`, and change at each chown. */
uint64_t tls_files_hash(const struct config *config);

#endif
