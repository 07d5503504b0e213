/* One client that speaks the Redis protocol: parses the bytes that it sent, runs the requests, and appends the replies. Sans-I/O. */
#ifndef ANNEAL_NET_RESP_CLIENT_H
#define ANNEAL_NET_RESP_CLIENT_H

#include "net/frontend/server/request.h"

struct resp_client;
struct resp_client *resp_client_new(struct session *s); /* s must outlive it */
void resp_client_free(struct resp_client *c);
/* Runs the requests at the front of *query for one turn (server/request.h), and moves *query past them. Returns false if the connection
 * is to be closed once the replies are written. */
bool resp_client_data(struct resp_client *c, struct bytes *query, struct buf *out);

/* The functions above in the form that clients_open takes. */
extern const struct protocol resp_protocol, resp_cluster_protocol, resp_cluster_tls_protocol, resp_sentinel_protocol, resp_sentinel_tls_protocol;

#endif
