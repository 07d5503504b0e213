/* Connections of clients: threads, sockets and buffers, without a protocol. The user of this file passes functions (struct server_ops),
 * which run the requests, and a table of listeners (listener.h).
 *
 * Each thread has an epoll set and its own connections. Whenever it wakes up, it does this:
 *
 *     1. reads from each connection that has sent something, and calls ops.data
 *     2. calls ops.woken and ops.tick, if they are due
 *     3. calls ops.data for connections that had to wait, and may go on
 *     4. calls ops.batch_end, which writes the disk log
 *     5. sends the replies, with one write for each connection
 *     6. calls ops.batch_done, which sends the changes to peers
 *
 * So a client gets its reply only after the log is written. All ops of a connection run in its thread, and every connection_* function must
 * be called there.
 *
 * Fairness. ops.data serves a connection for one turn: SERVER_TURN_BYTES of replies, or less if it calls connection_yield. Then the
 * other connections of the thread have their turns.
 *
 * Memory. A client that does not read its replies is not served further once they exceed SERVER_TURN_BYTES and the bytes that it has
 * sent meanwhile. So 300 kB of requests never turn into 1 GB of replies. Its requests are still read, because many clients send a whole
 * pipeline before they read the first reply. A connection is *full* when out_bytes_max of replies wait (a single reply may be that
 * long), or query_bytes_max of requests. A full connection is not read, and is closed if its client reads nothing for linger_ms. The
 * buffers of all connections together have a limit, too. Beyond it, the connections that use most are closed.
 * Near that limit, steps 4 and 5 come at once for a long reply, so that those of one batch do not add up. */
#ifndef ANNEAL_NET_SERVER_SERVER_H
#define ANNEAL_NET_SERVER_SERVER_H

#include "core/bytes.h"
#include "core/status.h"
#include "net/clients/quota.h"
#include "net/frontend/server/listener.h"

struct server;
struct connection;

enum connection_end {
    CONNECTION_ENDED,  /* the client or the server closed it, or it was idle for too long */
    CONNECTION_UNREAD, /* it was full, and its client read nothing for linger_ms; or connection_cut was called */
    CONNECTION_EVICTED /* the buffers of all connections exceeded buffer_bytes_max */
};

/* Bytes of a connection that wait, and the memory for them. */
struct connection_bytes {
    size_t requests, requests_free; /* free: room in their buffer */
    size_t replies;
    size_t memory;
};

/* All but open and data may be NULL. */
#define SERVER_STAGED_MAX 16U /* connections that are read before their requests run */

struct server_ops {
    void *(*open)(void *app, struct connection *c); /* returns the session, which the other functions get */
    /* Runs the requests at the front of *query, moves *query past them, and appends the replies to out. Must return when
     * connection_turn_over is true, which it checks between requests. Requests that it leaves are passed again in a later call. Returns false if the
     * connection is to be closed once the replies are written. */
    bool (*data)(void *session, struct connection *c, struct bytes *query, struct buf *out);
    /* `data` will next be called for these sessions, with these requests, so their keys may be prefetched. May be NULL. */
    void (*expect)(void *const *sessions, const struct bytes *queries, size_t count);
    void (*close)(void *session, enum connection_end why);
    void (*counted)(void *session, const struct connection_bytes *bytes); /* they have changed */
    void (*evicted)(void *session);       /* it closes at the end of the batch; replies that the session keeps must be freed now */
    void (*has_read)(void *session);      /* after connection_await_reader */
    void (*woken)(void *app, int thread); /* after server_wake */
    void (*tick)(void *app, int thread);  /* about every 100 ms, or sooner after connection_tick_within */
    void (*batch_end)(void *app, int thread);  /* before the replies are sent */
    void (*batch_done)(void *app, int thread); /* after the replies are sent */
};

struct server_options {
    const struct listener *listeners; /* at least one; they are copied */
    size_t listener_count;
    int threads;      /* 1 to SERVER_THREADS_MAX */
    _Atomic size_t clients_max;
    _Atomic int64_t idle_ms; /* 0: never */
    _Atomic size_t query_bytes_max;
    size_t out_bytes_max;    /* replies that wait for one client */
    _Atomic size_t buffer_bytes_max; /* requests and replies that wait, of all clients together; 0: no limit */
    struct quota *quota;     /* where they are counted; NULL: the server has its own */
    int64_t linger_ms;       /* how long to wait for a client that reads nothing, before its connection is closed; 0: 5000 */
    bool greets_apart;       /* handshakes run in a thread of their own, not in thread 0 */
};

#define SERVER_THREADS_MAX 128
#define SERVER_TURN_BYTES (64u << 10)

/* Listens and starts the threads. ops is copied, and may use *out, which is set before the first thread runs. *out is NULL on failure. */
MUST_CHECK enum status server_open(const struct server_options *options, const struct server_ops *ops, void *app,
                                   struct server **out);
/* Takes over the atomic fields of *options. `keepalive_s` holds for connections that come later. Any thread. */
void server_set_limits(struct server *s, const struct server_options *options, int keepalive_s);
uint16_t server_port(const struct server *s, size_t listener); /* by its place in the table */
size_t server_clients(const struct server *s);    /* any thread */
/* What all connections have read and written so far: bytes, and how often. Any thread. */
struct server_traffic {
    uint64_t received, sent, reads, writes;
};
struct server_traffic server_traffic(const struct server *s);
uint64_t server_rejected(const struct server *s); /* connections that were refused because of clients_max; any thread */
size_t server_buffer_bytes(const struct server *s); /* memory of the buffers that buffer_bytes_max limits; any thread */
/* Makes a thread of the server call ops.woken soon. Any thread. */
void server_wake(struct server *s, int thread);
/* Closes a connection soon, if it is still there. Returns false if too many are being closed. Any thread. */
MUST_CHECK bool server_kill(struct server *s, uint64_t id);
/* Stops listening, sends the replies that are left, for linger_ms at most, closes all connections, ends the threads, and frees the server.
 * Must not be called by a thread of the server. Sets *s to NULL. */
void server_stop(struct server **s);

uint64_t connection_id(const struct connection *c); /* never reused, never 0 */
const struct link *connection_link(const struct connection *c); /* its listener, socket and addresses */
int connection_thread(const struct connection *c);
/* Makes the next ops.tick of this thread come within so many milliseconds. */
void connection_tick_within(struct connection *c, int64_t ms);
void server_tick_within(struct server *s, int thread, int64_t ms); /* only that thread calls it */
/* Returns the buffer for replies, to append some outside of ops.data. They are sent soon. */
struct buf *connection_out(struct connection *c);
/* Sets a limit on the replies, and on the requests, that may wait for this client. It applies from the next turn on, if it is lower
 * than the limits of the server. No more than so many bytes are read ahead, and a longer request closes the connection. SIZE_MAX: none. */
void connection_limit(struct connection *c, size_t bytes);
/* Replaces out_bytes_max of the server by a limit of this connection. It is also closed if more than `soft` bytes wait for longer than soft_ms;
 * SIZE_MAX: that never happens. */
void connection_limit_replies(struct connection *c, size_t hard, size_t soft, int64_t soft_ms);
/* If `never` is true, this connection is not closed when the buffers of all connections take too much memory. */
void connection_never_evict(struct connection *c, bool never);
/* If `never` is true, idle_ms does not close this connection. */
void connection_never_idle(struct connection *c, bool never);
/* Says how many bytes of requests the session keeps for later. They count as part of the connection's buffers. */
void connection_keeps(struct connection *c, size_t bytes);
/* For ops.data: true if it must return before it runs another request. */
bool connection_turn_over(const struct connection *c);
/* Later turns get up to about so many bytes of requests, if they have arrived. For a client whose turns each take a round trip. */
void connection_read_ahead(struct connection *c, uint32_t bytes);
/* For ops.data, before it returns: there are requests left, which shall be run after the other connections had their turns. */
void connection_yield(struct connection *c);
/* If `has_work` is true, a connection that has yielded or was resumed gets ops.data even without input. */
void connection_has_work(struct connection *c, bool has_work);
/* Stops reading from a connection, and calling ops.data for it, until connection_resume. ops.data must return as soon as it has paused its
 * connection. If the client closes its side meanwhile, the connection closes after it was resumed. A reset closes it at once. */
void connection_pause(struct connection *c);
/* A paused connection is still read, and passed to ops.data, until so many bytes of requests wait. */
void connection_peek(struct connection *c, uint32_t bytes);
/* For a paused connection whose replies come from elsewhere. True: so many wait for the client that no more should be made before
 * ops.has_read. Its requests are read meanwhile, since the client may send them all before it reads. */
bool connection_await_reader(struct connection *c);
/* For a paused connection whose client waits for something that must not be lost: if the client closes its side, the connection closes at
 * once. */
void connection_close_with_client(struct connection *c);
/* For a paused connection: a client that closes its side after so long a wait has timed out, so the connection closes at once. A client
 * such as nc closes it right behind its requests, and still gets the replies. */
#define SERVER_GIVE_UP_MS 200
void connection_may_give_up(struct connection *c, bool may);
/* For a request that takes long. A new thread goes on with all other connections of this one, whose ops it then calls. The calling thread may use only
 * the requests and replies of its connection, and connection_turn_over, until connection_come_back has given it the others back. Connections that it knew
 * may be gone then. False: too many have stepped aside, and nothing has changed. */
MUST_CHECK bool connection_step_aside(struct connection *c);
void connection_come_back(struct connection *c);
/* The same for work in ops.woken that has no connection. */
MUST_CHECK bool server_step_aside(struct server *s, int thread);
void server_come_back(struct server *s, int thread);
bool connection_is_lost(const struct connection *c); /* it is about to close, and sends nothing any more */
void connection_resume(struct connection *c);
void connection_close_after_reply(struct connection *c);
/* Closes the connection if more bytes wait for the client than its limit allows. Call it after appending a message that is no reply. */
void connection_check(struct connection *c);
/* Counts the replies at once if they are long, also those of connection_keeps, and may send them, or close connections. Call it after appending some outside of ops.data. */
void connection_count(struct connection *c);
/* Closes the connection at once, with the reason CONNECTION_UNREAD. */
void connection_cut(struct connection *c);

#endif
