/* The routes of Redis Software that failover clients call, such as redis-py's LagAwareHealthCheck. A node is one database with the uid 1.
 *
 *   /v1/bdbs                                  the database, and the names of this node
 *   /v1/bdbs/1/availability                   200 or 503; with ?extend_check=lag&availability_lag_tolerance_ms=N also by the lag
 *   /v1/local/bdbs/1/endpoint/availability    the same check, for load balancers */
#ifndef ANNEAL_NET_FRONTEND_HTTP_FAILOVER_H
#define ANNEAL_NET_FRONTEND_HTTP_FAILOVER_H

#include "net/frontend/http/site.h"

bool failover_has_path(const char *path);
/* Appends JSON to `body`, and returns the HTTP status. */
unsigned failover_answer(struct host *h, const struct site_request *request, struct buf *body);

#endif
