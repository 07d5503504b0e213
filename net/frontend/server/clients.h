/* Serves clients at the listeners of a table, in any protocol. Joins the connections of server.h with sessions, and lets other threads wake clients that
 * wait. */
#ifndef ANNEAL_NET_SERVER_CLIENTS_H
#define ANNEAL_NET_SERVER_CLIENTS_H

#include "net/clients/session.h"
#include "net/clients/thread_port.h"
#include "net/frontend/server/server.h"

struct clients;

/* Starts to listen. host must outlive the clients. *out is set before the first client is served. The first
 * listener's port is the one that the node names as its own. */
enum status clients_open(struct host *host, const struct server_options *options, struct clients **out) MUST_CHECK;
/* Closes all connections and stops listening. Other threads may still call clients_wake, and send messages, until clients_free. */
void clients_stop(struct clients *c);
void clients_free(struct clients *c);
void clients_set_limits(struct clients *c, const struct server_options *options, int keepalive_s); /* see server_set_limits */
uint16_t clients_port(const struct clients *c);
uint64_t clients_rejected(const struct clients *c); /* connections that were refused because of maxclients */
struct server_traffic clients_traffic(const struct clients *c); /* any thread */
size_t clients_buffer_bytes(const struct clients *c); /* memory of requests and replies that wait */
/* Lets parked sessions try again. Any thread. */
void clients_wake(struct clients *c);
bool clients_kill(struct clients *c, uint64_t id);

/* Further work for the client threads. Each calls `step` whenever it is woken, and node_flush soon after. */
struct clients_work {
    void (*step)(void *arg, unsigned thread);
    void *arg;
    const struct clients_work *next;
};
unsigned clients_ports(struct clients *c, struct thread_port out[SERVER_THREADS_MAX]); /* returns the number of threads */
void clients_add_work(struct clients *c, struct clients_work *work); /* by one thread. It must stay until clients_stop */

#endif
