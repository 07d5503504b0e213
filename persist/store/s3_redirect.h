/* Where a request goes after a temporary redirect. libcurl cannot follow one, since the signature covers host, path and query.
 *
 * A request carries data and a session token. So it goes only to the endpoint's own host or a name below it, or at AWS to another host of
 * S3. It never goes from https to http, or away from FIPS. Pure functions. */
#ifndef ANNEAL_PERSIST_STORE_S3_REDIRECT_H
#define ANNEAL_PERSIST_STORE_S3_REDIRECT_H

#include "persist/store/s3_request.h"

struct s3_redirect {
    struct bytes url;    /* the Location header */
    struct bytes region; /* the bucket's region, if the response names it */
    struct bytes key;    /* the request's key; empty for a listing */
};

/* `home` is the configured location. *target is the one that has answered, or zero for `home`, and is replaced by the new one.
 * Returns NULL, or why the redirect is not followed. */
const char *s3_redirect_follow(const struct s3_location *home, const struct s3_redirect *redirect, struct s3_location *target);

#endif
