#ifndef ANNEAL_NET_TLS_BUFFERS_OPENSSL_H
#define ANNEAL_NET_TLS_BUFFERS_OPENSSL_H

/* Speeds up OpenSSL's reads and writes. It has no effect once OpenSSL has allocated anything, so call it first. */
void tls_reuse_buffers(void);

#endif
