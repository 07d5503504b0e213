/* The dashboard's key lookup. The thread of HTTP must not wait for peers, so the page repeats its request until the report is done.
 * One lookup runs at a time. Starts as {0}. */
#ifndef ANNEAL_NET_FRONTEND_HTTP_LOOKUP_H
#define ANNEAL_NET_FRONTEND_HTTP_LOOKUP_H

#include "net/frontend/http/site.h"

struct user;
struct key_lookup {
    struct key_report *report; /* NULL: none runs */
    struct buf key;
    int64_t database;
};

/* Appends a JSON array of the report's texts, or of an error. Returns the HTTP status. */
unsigned lookup_answer(struct key_lookup *l, struct host *h, const struct site_request *request, const struct user *user, struct buf *out);
void lookup_fini(struct key_lookup *l);

#endif
