/* The options of TLS, as rows for net/options/options.h. Names and defaults are those of Redis. The last two are Valkey's and KeyDB's,
 * and tls-client-ca-cert-file is anneal's own. */
#ifndef ANNEAL_NET_OPTIONS_TLS_OPTIONS_H
#define ANNEAL_NET_OPTIONS_TLS_OPTIONS_H

/* The server's context is made of the options from TLS_CERT_FILE to TLS_SESSION_CACHE_TIMEOUT. */
#define TLS_OPTIONS(X)                                                                                                                     \
    X("tls-port", TLS_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "", "TCP port for clients with TLS, on the addresses of bind; 0: none")      \
    X("cluster-client-tls-port", CLUSTER_CLIENT_TLS_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "",                                            \
      "like cluster-client-port, with TLS; 0: none")                                                                                       \
    X("sentinel-tls-port", SENTINEL_TLS_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "", "like sentinel-port, with TLS; 0: none")               \
    X("memcached-tls-port", MEMCACHED_TLS_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "", "like memcached-port, with TLS; 0: none")            \
    X("rest-tls-port", REST_TLS_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "", "like rest-port, with TLS; 0: none")                           \
    X("http-tls-port", HTTP_TLS_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "", "like http-port, with TLS; 0: none")                           \
    X("tls-cert-file", TLS_CERT_FILE, CONFIG_STRING, CONFIG_LIVE, "", 0, 0, "",                                                            \
      "PEM file with the certificate of this node, followed by its intermediate certificates")                                             \
    X("tls-key-file", TLS_KEY_FILE, CONFIG_STRING, CONFIG_LIVE, "", 0, 0, "", "PEM file with the private key of tls-cert-file")            \
    X("tls-key-file-pass", TLS_KEY_FILE_PASS, CONFIG_STRING, CONFIG_LIVE | CONFIG_PASSWORD, "", 0, 0, "",                                  \
      "passphrase of tls-key-file, if it is encrypted")                                                                                    \
    X("tls-ca-cert-file", TLS_CA_CERT_FILE, CONFIG_STRING, CONFIG_LIVE, "", 0, 0, "",                                                      \
      "PEM file with the authorities that sign the certificates of clients")                                                               \
    X("tls-ca-cert-dir", TLS_CA_CERT_DIR, CONFIG_STRING, CONFIG_LIVE, "", 0, 0, "",                                                        \
      "directory with CA certificates, prepared by openssl rehash")                                                                        \
    X("tls-auth-clients", TLS_AUTH_CLIENTS, CONFIG_CHOICE, CONFIG_LIVE, "yes", 0, 0, "no|yes|optional",                                    \
      "whether clients must present a certificate; optional: it is verified if they do")                                                   \
    X("tls-protocols", TLS_PROTOCOLS, CONFIG_STRING, CONFIG_LIVE | CONFIG_WORDS, "", 0, 0, "", "TLSv1.2, TLSv1.3 or both; empty: both")    \
    X("tls-ciphers", TLS_CIPHERS, CONFIG_STRING, CONFIG_LIVE, "", 0, 0, "",                                                                \
      "ciphers of TLS 1.2, as OpenSSL names them; empty: its default")                                                                     \
    X("tls-ciphersuites", TLS_CIPHERSUITES, CONFIG_STRING, CONFIG_LIVE, "", 0, 0, "",                                                      \
      "ciphers of TLS 1.3, as OpenSSL names them; empty: its default")                                                                     \
    X("tls-prefer-server-ciphers", TLS_PREFER_SERVER_CIPHERS, CONFIG_BOOL, CONFIG_LIVE, "no", 0, 0, "",                                    \
      "choose a cipher by the order of the node, not by that of the client")                                                               \
    X("tls-session-caching", TLS_SESSION_CACHING, CONFIG_BOOL, CONFIG_LIVE, "yes", 0, 0, "",                                               \
      "let clients resume a session, which makes a handshake cheaper")                                                                     \
    X("tls-session-cache-size", TLS_SESSION_CACHE_SIZE, CONFIG_INTEGER, CONFIG_LIVE, "20480", 0, INT32_MAX, "",                            \
      "how many sessions are kept for clients that take no tickets; 0: no limit")                                                          \
    X("tls-session-cache-timeout", TLS_SESSION_CACHE_TIMEOUT, CONFIG_INTEGER, CONFIG_LIVE, "300", 0, INT32_MAX, "",                        \
      "for how many seconds a session can be resumed")                                                                                     \
    X("tls-client-cert-file", TLS_CLIENT_CERT_FILE, CONFIG_STRING, CONFIG_LIVE, "", 0, 0, "",                                              \
      "PEM file with the certificate that a leaf or an import presents to a server; empty: tls-cert-file")                                 \
    X("tls-client-key-file", TLS_CLIENT_KEY_FILE, CONFIG_STRING, CONFIG_LIVE, "", 0, 0, "",                                                \
      "PEM file with the private key of tls-client-cert-file")                                                                             \
    X("tls-client-key-file-pass", TLS_CLIENT_KEY_FILE_PASS, CONFIG_STRING, CONFIG_LIVE | CONFIG_PASSWORD, "", 0, 0, "",                    \
      "passphrase of tls-client-key-file, if it is encrypted")                                                                             \
    X("tls-client-ca-cert-file", TLS_CLIENT_CA_CERT_FILE, CONFIG_STRING, CONFIG_LIVE, "", 0, 0, "",                                        \
      "PEM file with the authorities that a leaf or an import trusts; empty: tls-ca-cert-file and tls-ca-cert-dir, or else the system's")  \
    X("tls-auto-reload-interval", TLS_AUTO_RELOAD_INTERVAL, CONFIG_INTEGER, CONFIG_LIVE, "10", 0, INT32_MAX, "",                           \
      "seconds between checks for renewed certificates, keys and authorities; 0: only SIGHUP and CONFIG SET reload them")                  \
    X("tls-rotation", TLS_ROTATION, CONFIG_BOOL, CONFIG_LIVE, "yes", 0, 0, "", "no: turns tls-auto-reload-interval off, as in KeyDB")

#endif
