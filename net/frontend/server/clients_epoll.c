#include "core/log.h"
#include "core/hot.h"
#include "net/frontend/server/clients.h"

#include <assert.h>
#include <sched.h>

#include "net/node/defrag.h"
#include "net/frontend/server/deadlines.h"
#include "net/frontend/server/hints.h"
#include "net/frontend/server/pipeline.h"
#include "net/frontend/server/request.h"
#include "net/routing/routing.h"

#define CHORES_US 50000 /* ticks that come sooner are only for clients whose time is over */
#define BEHIND_MS 1     /* between two slices of a long chore */
#define DUE_AT_ONCE 256 /* clients whose time is over; then the others get a turn */

struct client {
    struct deadline due; /* set while it is in the list `waiting`, or for protocol.due_us. It comes first, so it leads to its client */
    struct thread *thread;
    struct session *session;
    const struct protocol *protocol;
    void *protocol_client; /* what protocol->open returned */
    struct connection *connection;
    bool aside;       /* its request takes long, and another thread serves the others */
    bool has_spoken;
    bool is_woken;     /* it is in the list `waiting` */
    unsigned limited; /* by which limits of its host: see limit_replies */
    struct client *next_parked, **parked_at; /* parked_at points to the pointer that leads to this client; NULL: it is in no list */
};

/* Clients whose session is parked (wait.h) are in a list of their thread. Only that thread uses the lists. */
struct thread {
    LINE_GAP(before);
    struct clients *clients;
    int index;
    struct worker worker;
    struct client *parked;  /* each of them is tried again whenever the thread is woken */
    struct client *waiting; /* their reason is_woken: they are tried again when they are ready, or due */
    struct deadlines deadlines; /* of those */
    int64_t chores_us;          /* when they are due */
    atomic_uint parked_count; /* of the list `parked`, for other threads */
    atomic_bool has_news;     /* clients_wake was called since a client was last added to that list */
};

struct clients {
    struct host *host;
    struct server *server;
    int thread_count;
    const struct clients_work *_Atomic work;
    /* Number of threads that are in wake_thread now. They use the server, so it is stopped only when there are none. */
    atomic_uint waking;
    atomic_bool stopped;
    struct thread threads[];
};

static bool turn_over(const void *connection) { return connection_turn_over(connection); }

static bool awaits_reader(struct session *s) { return connection_await_reader(((struct client *)s->owner)->connection); }

static void on_has_read(void *session) {
    struct client *client = session;
    worker_add_ready(&client->thread->worker, client->session);
}

/* Subscribers have limits of their own. */
static INLINED void limit_replies(struct client *client) {
    struct session *s = client->session;
    struct host *h = s->host;
    bool subscribed = s->subscriber && pubsub_is_subscribed(s);
    unsigned now = 2 * atomic_load_explicit(&h->limited, memory_order_relaxed) + subscribed;
    if (likely(client->limited == now)) return;
    const struct host_limit *limit = &h->out_limits[subscribed];
    connection_limit_replies(client->connection, atomic_load(&limit->hard), atomic_load(&limit->soft), atomic_load(&limit->soft_ms));
    outbox_limit(s->outbox, host_outbox_limit(h, atomic_load(&limit->hard)));
    client->limited = now;
}

/* Subscribers and monitors only listen, so the option `timeout` spares them, as in Redis. */
static bool listens(const struct session *s) { return (s->subscriber && pubsub_is_subscribed(s)) || atomic_load_explicit(&s->monitors, memory_order_relaxed); }

static INLINED void set_limit(struct client *client) {
    connection_never_idle(client->connection, listens(client->session) || client->session->next_protocol);
    limit_replies(client);
    connection_limit(client->connection, client->session->authenticated ? SIZE_MAX : REQUEST_STRANGER_BYTES_MAX);
    connection_never_evict(client->connection, atomic_load_explicit(&client->session->no_evict, memory_order_relaxed));
}

/* A wake-up can be lost between a command's check and the parking of its client. So the command is retried if there are news. This counts
 * and then reads has_news, while clients_wake sets has_news and then reads the count, so one of them wakes the thread. */
static void count_parked(struct thread *t) {
    atomic_fetch_add(&t->parked_count, 1);
    if (atomic_exchange(&t->has_news, false)) server_wake(t->clients->server, t->index);
}

static void list_add(struct client *client) {
    client->is_woken = client->session->wait.reason->is_woken;
    struct client **list = client->is_woken ? &client->thread->waiting : &client->thread->parked;
    client->next_parked = *list;
    client->parked_at = list;
    if (*list) (*list)->parked_at = &client->next_parked;
    *list = client;
    if (!client->is_woken) count_parked(client->thread);
}

static void list_drop(struct client *client) {
    *client->parked_at = client->next_parked;
    if (client->next_parked) client->next_parked->parked_at = client->parked_at;
    client->parked_at = NULL;
    deadlines_clear(&client->thread->deadlines, &client->due);
    if (!client->is_woken) atomic_fetch_sub(&client->thread->parked_count, 1);
}

/* The other parked clients are tried again, since this thread may have been in the middle of that. */
static void step_aside(void *arg) {
    struct client *client = arg;
    struct thread *t = client->thread;
    if (client->aside) return;
    if (client->parked_at) list_drop(client);
    client->session->yields = true;
    server_wake(t->clients->server, t->index);
    worker_split(client->session);
    client->aside = connection_step_aside(client->connection);
    if (!client->aside) worker_rejoin(&t->worker, client->session);
}

static OUTLINED void come_back(struct client *client) {
    connection_come_back(client->connection);
    worker_rejoin(&client->thread->worker, client->session);
    client->aside = false;
}

static void *on_open(void *app, struct connection *connection) {
    struct clients *c = app;
    struct client *client = mem_zero(1, sizeof *client);
    const struct link *link = connection_link(connection);
    client->thread = &c->threads[connection_thread(connection)];
    client->connection = connection;
    struct session *s = session_new(&client->thread->worker, connection_id(connection), link->peer, link->local, link->is_local,
                                    connection_out(connection));
    s->owner = client;
    s->fd = link->fd;
    s->takes_long = step_aside;
    s->turn_over = turn_over;
    s->turn_over_arg = connection;
    client->session = s;
    client->protocol = link->listener->protocol;
    client->protocol_client = client->protocol->open(s);
    set_limit(client);
    if (s->closing && s->reword_error) s->reword_error(connection_out(connection), 0, 0);
    if (s->closing) connection_close_after_reply(connection);
    return client;
}

/* Makes the next tick come when the client's command must be called again, since the usual one may be 100 ms later. */
static void tick_when_due(struct client *client) {
    int64_t left_us = client->session->wait.due_us - node_now(client->session->host->node).mono_us;
    connection_tick_within(client->connection, left_us > 0 ? left_us / 1000 + 1 : 0);
}

/* The reason may change, as when BLPOP first waits for the end of CLIENT PAUSE. A client that has left must not take an item. */
static void keep_parked(struct client *client) {
    if (client->parked_at && client->is_woken != client->session->wait.reason->is_woken) list_drop(client);
    if (!client->parked_at) list_add(client);
    if (client->is_woken && !client->session->wait.reason->outlasts_input) connection_close_with_client(client->connection);
    if (client->session->host->upstream) connection_may_give_up(client->connection, routing_awaits_only_reads(client->session));
    if (client->is_woken) deadlines_set(&client->thread->deadlines, &client->due, client->session->wait.due_us);
    connection_peek(client->connection, lookahead_is_wanted(client->session) ? routing_batch_bytes(client->session->host) : 0);
    tick_when_due(client);
}

/* Such a client would wait for the end of its handshake, and the node for the end of a line. */
static OUTLINED bool begins_with_tls(struct client *client, struct bytes query) {
    const struct link *link = connection_link(client->connection);
    client->has_spoken = true;
    return !link->listener->kind->handshake && hint_if_tls(query, node_now(client->session->host->node).mono_us, link);
}

/* Beside the buffers of its connection. */
static INLINED size_t kept_bytes(const struct client *client) {
    const struct session *s = client->session;
    size_t bytes = (s->transaction ? s->transaction->bytes : 0) + (s->subscriber ? pubsub_bytes(s) : 0);
    bytes += routing_pending_bytes(s);
    return bytes + (client->protocol->bytes ? client->protocol->bytes(client->protocol_client) : 0);
}

/* The buffer for the replies of a parked session. */
static struct buf *replies_of(const struct client *client) {
    struct buf *own = client->protocol->replies ? client->protocol->replies(client->protocol_client) : NULL;
    return own ? own : connection_out(client->connection);
}

static OUTLINED void follow_due_time(struct client *client) {
    int64_t due_us = client->protocol->due_us(client->protocol_client);
    connection_has_work(client->connection, due_us != INT64_MAX);
    if (due_us && due_us != INT64_MAX) deadlines_set(&client->thread->deadlines, &client->due, due_us);
    else if (!client->parked_at) deadlines_clear(&client->thread->deadlines, &client->due);
}

static bool on_data(void *session, struct connection *connection, struct bytes *query, struct buf *out) {
    struct client *client = session;
    if (unlikely(!client->has_spoken) && begins_with_tls(client, *query)) return false;
    bool stays = client->protocol->data(client->protocol_client, query, out);
    if (unlikely(client->aside)) come_back(client);
    set_limit(client);
    connection_keeps(connection, kept_bytes(client));
    if (unlikely(client->protocol->due_us)) follow_due_time(client);
    if (unlikely(client->session->yields)) connection_yield(connection);
    if (unlikely(stays && client->session->wait.parked)) {
        if (routing_has_pending(client->session)) connection_read_ahead(connection, routing_batch_bytes(client->session->host));
        connection_pause(connection);
        keep_parked(client);
    }
    return stays;
}

static void on_expect(void *const *sessions, const struct bytes *queries, size_t count) {
    static_assert(SERVER_STAGED_MAX <= PIPELINE_AHEAD);
    struct client *const *clients = (struct client *const *)sessions;
    struct pipeline keys;
    pipeline_init(&keys);
    keys.writes = false;
    for (size_t i = 0; i < count; i++) __builtin_prefetch(clients[i]);
    for (size_t i = 0; i < count; i++) {
        __builtin_prefetch(clients[i]->protocol_client);
        for (size_t at = 0; at < sizeof(struct session); at += 64) __builtin_prefetch((char *)clients[i]->session + at);
    }
    for (size_t i = 0; i < count; i++)
        if (clients[i]->protocol->first_key && !clients[i]->session->next_protocol)
            pipeline_add(&keys, clients[i]->session, clients[i]->protocol->first_key(queries[i], &keys.writes));
    pipeline_fetch(&keys, clients[0]->session->host->node);
}

static void on_close(void *session, enum connection_end why) {
    struct client *client = session;
    struct host *h = client->session->host;
    if (client->parked_at) list_drop(client);
    deadlines_clear(&client->thread->deadlines, &client->due);
    request_finish(client->session);
    client->protocol->close(client->protocol_client);
    session_free(client->session);
    mem_free(client);
    if (why == CONNECTION_UNREAD) atomic_fetch_add(&h->client_output_buffer_limit_disconnections, 1);
    if (why == CONNECTION_EVICTED) atomic_fetch_add(&h->evicted_clients, 1);
}

static void on_evicted(void *session) { buf_fini(replies_of(session)); }

static void on_message(void *session, struct bytes message) {
    struct client *client = ((struct session *)session)->owner;
    if (connection_is_lost(client->connection)) return;
    /* A blocking command holds no message back, and an invalidation must not overtake its reply. */
    if (client->session->tracking) routing_collect(client->session, connection_out(client->connection));
    client->protocol->message(client->protocol_client, message, connection_out(client->connection));
    if (client->session->next_protocol || client->protocol->due_us) { /* its messages do the work of replies */
        connection_keeps(client->connection, kept_bytes(client));
        if (client->session->closing) connection_close_after_reply(client->connection);
    }
    connection_check(client->connection);
}

static void on_full(void *session) { connection_cut(((struct client *)((struct session *)session)->owner)->connection); }

static const struct outbox_receiver RECEIVER = {.message = on_message, .full = on_full};

/* A batch holds its client's messages back. They must pass before the next one begins, or a client that never pauses would get none. */
static void deliver_behind_batch(const struct client *client) {
    struct session *s = client->session;
    if (routing_has_pending(s) && routing_collect(s, replies_of(client))) outboxes_deliver(&s->worker->outboxes, &RECEIVER);
}

/* Returns false if other clients were served meanwhile, and may be gone. */
static bool retry(struct client *client) {
    if (client->session->tracking || client->session->subscriber) deliver_behind_batch(client);
    bool replied = request_retry(client->session, replies_of(client)), was_aside = client->aside;
    if (was_aside) come_back(client);
    connection_keeps(client->connection, kept_bytes(client));
    connection_count(client->connection);
    if (replied) {
        if (client->parked_at) list_drop(client);
        connection_resume(client->connection);
        if (client->session->closing && !client->protocol->due_us) connection_close_after_reply(client->connection);
    } else {
        keep_parked(client);
    }
    return !was_aside;
}

/* For CLIENT LIST, which other threads run. */
static void on_counted(void *session, const struct connection_bytes *bytes) {
    struct session *s = ((struct client *)session)->session;
    atomic_store_explicit(&s->shown.requests, bytes->requests, memory_order_relaxed);
    atomic_store_explicit(&s->shown.requests_free, bytes->requests_free, memory_order_relaxed);
    atomic_store_explicit(&s->shown.replies, bytes->replies, memory_order_relaxed);
    atomic_store_explicit(&s->shown.memory, bytes->memory, memory_order_relaxed);
}

static void retry_parked(struct thread *t) {
    struct client *next;
    for (struct client *client = t->parked; client; client = next) {
        next = client->next_parked;
        if (!retry(client)) return;
    }
}

/* A client whose connection is lost must not take an item. When its session is freed, the next one gets its turn. */
static void retry_ready(struct thread *t) {
    for (struct session *s; (s = worker_next_ready(&t->worker));) {
        struct client *client = s->owner;
        if (client->parked_at && !connection_is_lost(client->connection)) retry(client);
    }
}

static void end_waiting(struct thread *t) {
    int64_t now_us = deadlines_first(&t->deadlines) ? node_now(t->clients->host->node).mono_us : 0;
    struct deadline *first;
    for (int i = 0; (first = deadlines_first(&t->deadlines)) && first->at_us <= now_us && i < DUE_AT_ONCE; i++) {
        struct client *client = (struct client *)first;
        if (client->parked_at) {
            retry(client);
        } else {
            deadlines_clear(&t->deadlines, first);
            connection_yield(client->connection);
        }
    }
    if (first) connection_tick_within(((struct client *)first)->connection, first->at_us > now_us ? (first->at_us - now_us) / 1000 + 1 : 0);
}

static void on_woken(void *app, int thread) {
    struct thread *t = &((struct clients *)app)->threads[thread];
    outboxes_deliver(&t->worker.outboxes, &RECEIVER);
    retry_ready(t);
    retry_parked(t);
    for (const struct clients_work *w = t->clients->work; w; w = w->next) w->step(w->arg, (unsigned)thread);
}

static void do_chores(struct thread *t) {
    int thread = t->index;
    worker_expire(&t->worker);
    if (thread == 0 && room_warns(t->clients->host->node))
        log_line(LOG_WARNING, "the data take more than maxmemory, and nothing more can be evicted: writes that need memory are refused");
    if (thread == 0 && budget_warns(t->clients->host->node))
        log_line(LOG_WARNING, "used_memory is far beyond maxmemory because of the bookkeeping for other members (bookkeeping_* in INFO). ANNEAL NODES "
                 "shows which member lags or is unreachable; if it is lost for good, send ANNEAL FORGET");
    uint64_t early = thread == 0 ? expire_warns(t->clients->host->node) : 0;
    if (early)
        log_line(LOG_WARNING, "for lack of memory, %llu expired keys were removed before all members had confirmed their expiry: "
                 "a member that has extended their TTL loses them. ANNEAL NODES shows which member is unreachable; "
                 "if it is lost for good, send ANNEAL FORGET", (unsigned long long)early);
    if (thread == 0) mem_tick();
    worker_tick(&t->worker);
}

static void on_tick(void *app, int thread) {
    struct thread *t = &((struct clients *)app)->threads[thread];
    int64_t now_us = node_now(t->clients->host->node).mono_us;
    if (now_us >= t->chores_us) {
        t->chores_us = now_us + CHORES_US;
        do_chores(t);
    } else if (worker_is_behind(&t->worker)) {
        worker_expire(&t->worker);
    }
    if (worker_is_behind(&t->worker)) server_tick_within(t->clients->server, thread, BEHIND_MS);
    if (thread == 0) server_tick_within(t->clients->server, thread, defrag_tick(t->clients->host->node->defrag));
    end_waiting(t);
    retry_parked(t);
}

/* Writes the disk log before the replies are sent. */
static void on_batch_end(void *app, int thread) {
    enum status status = worker_commit(&((struct clients *)app)->threads[thread].worker);
    (void)status; /* on failure the replies have become errors */
    gossip_flush_expected(((struct clients *)app)->host->node->gossip);
}

static void on_batch_done(void *app, int thread) { worker_flush(&((struct clients *)app)->threads[thread].worker); }

/* ------------------------------------------------------------ from any thread */

/* Returns true if the server is still there. It then stays until end_waking. */
static bool begin_waking(struct clients *c) {
    atomic_fetch_add(&c->waking, 1);
    return !atomic_load(&c->stopped);
}

static void end_waking(struct clients *c) { atomic_fetch_sub(&c->waking, 1); }

static void wake_thread(void *thread) {
    struct thread *t = thread;
    if (begin_waking(t->clients)) server_wake(t->clients->server, t->index);
    end_waking(t->clients);
}

void clients_wake(struct clients *c) {
    for (struct thread *t = c->threads; t < c->threads + c->thread_count; t++) {
        if (!atomic_load(&t->has_news)) atomic_store(&t->has_news, true);
        if (atomic_load(&t->parked_count)) wake_thread(t);
    }
}

static bool thread_steps_aside(void *thread) {
    const struct thread *t = thread;
    server_wake(t->clients->server, t->index); /* for the work behind this one */
    return server_step_aside(t->clients->server, t->index);
}

static void thread_comes_back(void *thread) {
    const struct thread *t = thread;
    server_come_back(t->clients->server, t->index);
}

unsigned clients_ports(struct clients *c, struct thread_port out[SERVER_THREADS_MAX]) {
    for (int i = 0; i < c->thread_count; i++) out[i] = (struct thread_port){wake_thread, thread_steps_aside, thread_comes_back, &c->threads[i]};
    return (unsigned)c->thread_count;
}

void clients_add_work(struct clients *c, struct clients_work *work) {
    work->next = c->work;
    c->work = work;
    for (int i = 0; i < c->thread_count; i++) wake_thread(&c->threads[i]);
}

static void free_clients(struct clients *c) {
    for (int i = 0; i < c->thread_count; i++) worker_fini(&c->threads[i].worker);
    mem_free(c);
}

enum status clients_open(struct host *host, const struct server_options *options, struct clients **out) {
    static const struct server_ops ops = {.open = on_open, .data = on_data, .expect = on_expect, .close = on_close, .counted = on_counted, .woken = on_woken, .tick = on_tick,
                                          .evicted = on_evicted, .has_read = on_has_read, .batch_end = on_batch_end, .batch_done = on_batch_done};
    struct clients *c = mem_zero(1, sizeof *c + (size_t)options->threads * sizeof *c->threads);
    c->host = host;
    c->thread_count = options->threads;
    for (int i = 0; i < options->threads; i++) {
        struct thread *t = &c->threads[i];
        t->clients = c;
        t->index = i;
        worker_init(&t->worker, host);
        t->worker.awaits_reader = awaits_reader;
        t->worker.outboxes.wake = wake_thread;
        t->worker.outboxes.arg = t;
    }
    *out = c;
    enum status status = server_open(options, &ops, c, &c->server);
    if (status != STATUS_OK) {
        *out = NULL;
        free_clients(c);
    } else {
        atomic_store(&host->port, server_port(c->server, 0));
    }
    return status;
}

void clients_stop(struct clients *c) {
    atomic_store(&c->stopped, true);
    while (atomic_load(&c->waking)) sched_yield(); /* this is short: each thread in wake_thread only writes to an eventfd */
    struct server *server = c->server; /* a copy, since server_stop sets its argument to NULL while threads still read c->server */
    server_stop(&server);
    for (int i = 0; i < c->thread_count; i++) assert(!c->threads[i].parked && !c->threads[i].waiting);
}

void clients_free(struct clients *c) {
    assert(atomic_load(&c->stopped));
    free_clients(c);
}

void clients_set_limits(struct clients *c, const struct server_options *options, int keepalive_s) { server_set_limits(c->server, options, keepalive_s); }

uint16_t clients_port(const struct clients *c) { return server_port(c->server, 0); }

size_t clients_buffer_bytes(const struct clients *c) { return server_buffer_bytes(c->server); }

uint64_t clients_rejected(const struct clients *c) { return server_rejected(c->server); }

struct server_traffic clients_traffic(const struct clients *c) { return server_traffic(c->server); }

bool clients_kill(struct clients *c, uint64_t id) { return server_kill(c->server, id); }
