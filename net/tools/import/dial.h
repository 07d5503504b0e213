/* A connection to a source, with or without TLS. One thread uses it. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_DIAL_H
#define ANNEAL_NET_TOOLS_IMPORT_DIAL_H

#include <stdatomic.h>
#include <sys/types.h>

#include "core/config.h"
#include "core/status.h"
#include "net/tools/import/url.h"

#define DIAL_LOOK_MS 50 /* how often `stops` is checked */

struct dial {
    int fd;
    struct ssl_st *tls; /* NULL: no TLS */
    const atomic_bool *stops;
    char error[200]; /* why the last call failed */
};

/* TLS follows net/frontend/tls/client_openssl.h. Call dial_close also after a failure. */
bool dial_open(struct dial *d, const struct source_url *url, struct config *config, const atomic_bool *stops) MUST_CHECK;
void dial_close(struct dial *d);
bool dial_send(struct dial *d, struct bytes bytes) MUST_CHECK;
/* Appends what has arrived, and returns how much: 0 if nothing came within wait_ms, -1 if the connection is lost. */
ssize_t dial_receive(struct dial *d, struct buf *in, int wait_ms) MUST_CHECK;

#endif
