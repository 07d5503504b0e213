/* The address of a source: redis://[[user]:password@]host[:port], or rediss:// for TLS. %40 in a user or password stands for @. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_URL_H
#define ANNEAL_NET_TOOLS_IMPORT_URL_H

#include "core/bytes.h"

struct source_url {
    bool is_secure, has_password;
    char host[256]; /* without the brackets of an IPv6 address */
    uint16_t port;
    struct buf user, password;
};

/* Returns NULL, or an error reply that does not repeat the text. After an error `out` needs no fini. */
const char *source_url_read(struct bytes text, struct source_url *out);
void source_url_name(const struct source_url *url, char *out, size_t room); /* host:port */
void source_url_fini(struct source_url *url);

#endif
