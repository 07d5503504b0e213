/* Makes keys and certificates, in PEM. The functions append to *out, and return false if OpenSSL fails. */
#ifndef ANNEAL_NET_INIT_CERTIFICATES_H
#define ANNEAL_NET_INIT_CERTIFICATES_H

#include "core/bytes.h"

bool certificate_make_key(struct buf *out);

struct certificate_request {
    const char *name;
    const char *alternative_names; /* such as "IP:10.0.0.1,DNS:localhost". NULL: the certificate is the CA's own, and `ca` is empty */
    struct bytes key, ca_key, ca;
};
bool certificate_make(const struct certificate_request *request, struct buf *out); /* also false if `ca_key` is not that of `ca` */

#endif
