/* Threads. Thread 0 accepts connections and gives them to all threads in turn. `id % threads` is the thread of a connection, so CLIENT KILL
 * finds it without a table. A thread passes something to another one by its mailbox: a list of new sockets and a list of ids to
 * close, under a lock, and an eventfd that wakes the thread.
 *
 * Handshakes. Listeners whose kind has a handshake belong to the greeter (greeter.h), which passes its clients to the mailboxes as well.
 *
 * Stepping aside. A `struct thread` is run by one thread of the system at a time, but not always by the same one. A thread whose request takes long
 * starts another one in its place, and ends that one when it comes back.
 *
 * Closing. A connection that must be closed is marked as `doomed`, and freed in flush(), after all events of this wake were handled. So
 * no event refers to a connection that has been freed.
 *
 * Buffers. An idle connection has none. Requests are read into a buffer of the thread, and only an unfinished one is copied to its
 * connection. Reply buffers come from a pool.
 *
 * Staging. If many clients have sent a short request, several are read before the first one runs. The cache misses of their keys then
 * overlap. They wait as resumed connections do, so it does no harm if one of them steps aside.
 *
 * Lists. Each connection is in one of two lists of its thread, the one with the oldest activity first:
 *
 *     live        checked from the front for clients that were idle for too long
 *     lingering   connections that only wait for their client to read replies: they are full (server.h), about to close, or the
 *                 client has closed its side. Checked from the front for clients that stopped reading.
 *
 * Requests that have to wait, because the turn is over or the connection is paused, stay in `query`. They are still served if the
 * client closes its side after it sent them. `handled` bytes in front of them are done with. They are not removed at every turn, since
 * moving the rest each time would make a long pipeline slow.
 */
#define _GNU_SOURCE /* accept4 */
#include "core/minmax.h"
#include "net/frontend/server/server.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/hot.h"
#include "core/lanes.h"
#include "core/locks.h"
#include "core/mem.h"
#include "core/order.h"
#include "net/frontend/server/greeter.h"

#define EVENTS 256
#define READ_BYTES (64u << 10)
#define POOL 64
#define POOL_BYTES_MAX (64u << 10)
#define TICK_MS 100
#define LINGER_MS 5000
#define STALLED_MS 1000
#define UNCOUNTED_BYTES (8u << 10) /* of a connection's replies, until the end of the batch */
#define STAGED_BYTES_MAX 512u /* longer requests are pipelines, which prefetch by themselves */
#define STAGING_EVENTS_LEAST 4
#define ASIDE_MAX 16u /* of each thread */

struct list {
    struct connection *first, *last;
};

struct connection {
    struct connection *prev, *next;
    struct list *in;
    struct connection *dirty_next, *resumed_next;
    struct thread *thread;
    void *session;
    uint64_t id;
    int64_t active_ms;
    struct buf query, out;
    struct buf lent;  /* while it has stepped aside: the thread's buffer, which may have its requests */
    size_t handled;   /* bytes at the front of query that are done with */
    size_t sent;      /* bytes at the front of out that are sent */
    size_t asked;     /* bytes of requests that came since out was last empty */
    size_t turn_end;  /* the turn is over when out is longer than this */
    size_t bytes_max; /* limit of out, and of query; see connection_limit */
    size_t out_max, soft_max; /* see connection_limit_replies */
    int64_t soft_ms, over_ms; /* over_ms: when more than soft_max began to wait; 0: less does */
    size_t kept;      /* bytes that the session keeps; see connection_keeps */
    struct connection_bytes counted; /* `memory` is this connection's part of the quota */
    enum connection_end why;
    int unacked; /* for lingering connections: bytes that the client's side had not acknowledged at the last check */
    uint32_t interest;
    bool dirty, resumed, paused, closing, doomed;
    bool never_evicted, never_idle;
    bool held;  /* no request is run until the client has read some replies */
    bool full;  /* no request is even read */
    uint32_t peek_bytes; /* see connection_peek */
    bool has_work;  /* see connection_has_work */
    bool has_input; /* some has come during this pause */
    bool ended; /* the client has closed its side */
    bool awaits_reader; /* it is paused and held, and its requests are read */
    uint32_t read_ahead; /* see connection_read_ahead */
    bool ends;  /* it is paused, and closes when the client closes its side */
    bool may_give_up; /* see connection_may_give_up */
    const struct connection_kind *kind;
    struct link link;
};

/* A new socket, on its way to its thread. */
struct accepted {
    struct link link;
    uint64_t id;
};

struct thread {
    LINE_GAP(before);
    struct server *server;
    int index, epoll, wake;
    struct list live, lingering;
    unsigned over; /* connections for which more waits than their soft limit allows */
    unsigned shortages; /* of the quota, at the last check */
    struct connection *dirty, *resumed, *resuming; /* resuming: the resumed ones whose turn has come */
    unsigned staged; /* connections in `resuming` that were just read */
    unsigned aside; /* connections that have stepped aside */
    bool came_back; /* the events of this wake are out of date */
    struct buf query, pool[POOL];
    int pooled;
    int64_t now_ms, tick_ms, stop_ms;
    _Atomic uint64_t received, sent, reads, writes; /* as in struct server_traffic; only this thread writes them */
    pthread_mutex_t lock; /* guards the rest, but for the atomics */
    pthread_cond_t left;  /* `state` is no longer RUNS */
    enum { RUNS, VACANT, ENDED } state;
    pthread_t last;       /* the thread that has left, which must be joined */
    atomic_uint coming;   /* threads that want to come back */
    struct buf arrivals; /* array of struct accepted, at most clients_max */
    struct buf kills;    /* array of ids (uint64_t) to close, at most clients_max */
    atomic_bool woken;
};

struct server {
    struct server_options options;
    struct server_ops ops;
    void *app;
    struct port {
        struct listener listener;
        struct buf fds; /* array of int: its sockets */
    } *ports;           /* one for each listener */
    bool listening; /* their sockets are in the epoll set of thread 0 */
    struct greeter *greeter; /* NULL: no listener has a handshake */
    pthread_t greeting;      /* the thread that runs it, if `greets` */
    bool greets;
    atomic_bool greeted; /* that thread shall end */
    atomic_bool stopping;
    LINE_GAP(before_counts);
    _Atomic uint64_t sequence;
    atomic_size_t clients;
    _Atomic uint64_t rejected;
    atomic_size_t freed_bytes; /* of large buffers, since the last purge */
    struct quota own_quota;
    struct thread threads[];
};

static _Thread_local struct thread *this_thread; /* a thread that wakes itself needs no system call for that */

static int64_t mono_ms(void) { return os_mono_us() / 1000; }

static void ring(struct thread *t) {
    uint64_t one = 1;
    while (write(t->wake, &one, sizeof one) < 0 && errno == EINTR) {}
}

static void add_to(_Atomic uint64_t *count, ssize_t more) {
    atomic_store_explicit(count, atomic_load_explicit(count, memory_order_relaxed) + (uint64_t)more, memory_order_relaxed);
}

static void list_remove(struct connection *c) {
    *(c->prev ? &c->prev->next : &c->in->first) = c->next;
    *(c->next ? &c->next->prev : &c->in->last) = c->prev;
}

static void list_append(struct list *list, struct connection *c) {
    c->in = list;
    c->prev = list->last;
    c->next = NULL;
    *(list->last ? &list->last->next : &list->first) = c;
    list->last = c;
}

static INLINED void mark_active(struct connection *c) {
    if (c->active_ms == c->thread->now_ms) return;
    c->active_ms = c->thread->now_ms;
    if (!c->next) return;
    list_remove(c);
    list_append(c->in, c);
}

static void move(struct connection *c, struct list *to) {
    if (likely(c->in == to)) return;
    c->active_ms = c->thread->now_ms;
    list_remove(c);
    list_append(to, c);
}

static void make_dirty(struct connection *c) {
    if (c->dirty) return;
    c->dirty = true;
    c->dirty_next = c->thread->dirty;
    c->thread->dirty = c;
}

static void doom(struct connection *c) {
    c->doomed = true;
    make_dirty(c);
}

static bool is_halted(const struct connection *c) { return c->paused && !c->awaits_reader && c->query.len - c->handled >= c->peek_bytes; }
static bool takes_input(const struct connection *c) { return !is_halted(c) && !c->closing && !c->full && !c->ended; }

static void set_interest(struct connection *c) {
    uint32_t want = !takes_input(c) ? 0 : c->link.wants_write ? EPOLLOUT : EPOLLIN;
    if (c->paused && !c->has_input) want |= c->interest & EPOLLIN; /* most clients are silent meanwhile, which saves two system calls */
    if (c->sent < c->out.len) want |= EPOLLOUT;
    if (c->ends) want |= EPOLLRDHUP;
    if (likely(want == c->interest)) return;
    struct epoll_event e = {.events = want, .data.ptr = c};
    if (epoll_ctl(c->thread->epoll, EPOLL_CTL_MOD, c->link.fd, &e) < 0) c->doomed = true;
    else c->interest = want;
}

static void add_connection(struct thread *t, const struct accepted *a) {
    struct connection *c = mem_zero(1, sizeof *c);
    *c = (struct connection){.thread = t, .kind = a->link.listener->kind, .link = a->link, .id = a->id, .active_ms = t->now_ms, .interest = EPOLLIN,
                             .bytes_max = SIZE_MAX, .out_max = t->server->options.out_bytes_max, .soft_max = SIZE_MAX};
    list_append(&t->live, c);
    c->session = t->server->ops.open(t->server->app, c);
    if (c->kind->pending) make_dirty(c); /* a request may have come with the end of the handshake */
    struct epoll_event e = {.events = EPOLLIN, .data.ptr = c};
    if (epoll_ctl(t->epoll, EPOLL_CTL_ADD, c->link.fd, &e) < 0) doom(c);
}

static void unlist_resumed(struct connection *c) {
    struct connection **at = &c->thread->resumed;
    while (*at != c) at = &(*at)->resumed_next;
    *at = c->resumed_next;
    c->resumed = false;
}

/* Freed pages stay resident for a second, in the arena of their thread. Near the limit, other threads must not use the room meanwhile. */
static void count_memory(struct connection *c, size_t memory) {
    struct server *s = c->thread->server;
    size_t was = c->counted.memory, most = s->options.buffer_bytes_max;
    size_t others = atomic_fetch_add(&s->options.quota->bytes, memory - was) - was; /* unsigned: may go down */
    c->counted.memory = memory;
    if (!most) return;
    if (was > POOL_BYTES_MAX && (memory < was || memory > was + was / 4)) atomic_fetch_add(&s->freed_bytes, was); /* one that grows moves */
    if (others + (was > memory ? was : memory) <= most / 2 || atomic_load(&s->freed_bytes) < QUOTA_OVERDRAFT_BYTES) return;
    atomic_store(&s->freed_bytes, 0);
    mem_purge();
}

static OUTLINED void destroy(struct connection *c) {
    struct server *s = c->thread->server;
    if (s->ops.close) s->ops.close(c->session, c->why);
    if (c->resumed) unlist_resumed(c);
    list_remove(c);
    if (c->over_ms) c->thread->over--;
    epoll_ctl(c->thread->epoll, EPOLL_CTL_DEL, c->link.fd, NULL); /* close alone may leave it there (peers/keepalive.h) */
    c->kind->close(&c->link, c->sent < c->out.len || c->why == CONNECTION_EVICTED);
    buf_fini(&c->query);
    buf_fini(&c->out);
    count_memory(c, 0);
    mem_free(c);
    atomic_fetch_sub(&s->clients, 1);
}

static int fd_at(const struct port *p, size_t i) { return i < p->fds.len / sizeof(int) ? ((const int *)(const void *)p->fds.data)[i] : -1; }

static bool is_greeted(const struct port *p) { return p->listener.kind->handshake != NULL; }

static void listen_on(struct server *s, bool on) {
    struct epoll_event e = {.events = EPOLLIN, .data.ptr = s};
    if (on == s->listening) return;
    for (const struct port *p = s->ports; p < s->ports + s->options.listener_count; p++)
        for (size_t i = 0; !is_greeted(p) && fd_at(p, i) >= 0; i++) /* fails for one that is there already, since adding another failed the last time */
            if (epoll_ctl(s->threads[0].epoll, on ? EPOLL_CTL_ADD : EPOLL_CTL_DEL, fd_at(p, i), &e) && errno != EEXIST) return;
    s->listening = on;
}

static void assign_thread(struct server *s, struct accepted *a) {
    const struct connection_kind *kind = a->link.listener->kind;
    const struct protocol *protocol = a->link.listener->protocol;
    if (atomic_fetch_add(&s->clients, 1) >= s->options.clients_max) {
        atomic_fetch_sub(&s->clients, 1);
        if (protocol && protocol->too_many) kind->write(&a->link, protocol->too_many, strlen(protocol->too_many));
        kind->close(&a->link, false);
        atomic_fetch_add(&s->rejected, 1);
        return;
    }
    a->id = atomic_fetch_add(&s->sequence, 1) + (uint64_t)s->options.threads; /* never 0 */
    struct thread *t = &s->threads[a->id % (uint64_t)s->options.threads];
    if (t == this_thread) {
        add_connection(t, a);
        return;
    }
    pthread_mutex_lock(&t->lock);
    buf_put(&t->arrivals, a, sizeof *a);
    pthread_mutex_unlock(&t->lock);
    ring(t);
}

static void admit(void *server, struct link *link) { assign_thread(server, &(struct accepted){.link = *link}); }

static void accept_some(struct server *s, const struct listener *listener, int fd) {
    for (int i = 0; i < 128; i++) {
        struct sockaddr_storage peer;
        socklen_t len = sizeof peer;
        struct accepted a = {.link = {.listener = listener, .fd = accept4(fd, (struct sockaddr *)&peer, &len, SOCK_NONBLOCK | SOCK_CLOEXEC)}};
        if (a.link.fd >= 0) {
            listener->kind->open(&a.link, &peer);
            assign_thread(s, &a);
            continue;
        }
        /* No file descriptor is free. The listener would stay ready and keep this loop busy, so it rests until the next tick. */
        if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) listen_on(s, false);
        if (errno != EINTR && errno != ECONNABORTED) return;
    }
}

static OUTLINED void accept_all(struct server *s) {
    for (const struct port *p = s->ports; p < s->ports + s->options.listener_count; p++)
        for (size_t i = 0; !is_greeted(p) && fd_at(p, i) >= 0; i++) accept_some(s, &p->listener, fd_at(p, i));
}

static void resume_later(struct connection *c) {
    if (c->resumed) return;
    c->resumed = true;
    c->resumed_next = c->thread->resumed;
    c->thread->resumed = c;
}

static bool is_limited(const struct connection *c) { return c->bytes_max != SIZE_MAX; }
static size_t unsent(const struct connection *c) { return c->out.len - c->sent; }
static size_t unhandled(const struct connection *c) { return c->query.len - c->handled; }
static size_t out_bytes_max(const struct connection *c) { return min_u64(c->bytes_max, c->out_max); }
static size_t query_bytes_max(const struct connection *c) { return min_u64(c->bytes_max, c->thread->server->options.query_bytes_max); }

/* Further requests are run while at most so many bytes of replies wait for the client. */
static size_t ahead_bytes_max(const struct connection *c) { return min_u64(out_bytes_max(c), SERVER_TURN_BYTES + c->asked); }

static bool is_full(const struct connection *c) {
    return unsent(c) > out_bytes_max(c) || (c->held && unhandled(c) >= query_bytes_max(c));
}

/* Keeps the requests that are left for a later turn, and empties the thread's buffer if they came in it. */
static void keep_query(struct connection *c, struct buf *query, struct bytes left) {
    if (likely(query != &c->query)) {
        bool has_more = query->len == query->cap && left.len && !c->held && !is_limited(c);
        if (unlikely(has_more)) buf_reserve(&c->query, left.len + 2 * READ_BYTES); /* so that the next reads are long, too */
        buf_put_bytes(&c->query, left);
        buf_empty(query, 2 * READ_BYTES);
        return;
    }
    c->handled = query->len - left.len;
    /* Removes the front only when it is at least as long as the rest, so that each byte is moved about once. */
    if (c->handled >= left.len || is_limited(c)) {
        buf_drop_front(query, c->handled);
        c->handled = 0;
    }
    if (!query->len) buf_fini(query);
}

/* Runs requests of the connection for one turn. If requests are left although the turn is not over, they are the beginning of a single one:
 * the connection is closed if that is longer than the limit. */
static INLINED void handle(struct connection *c, struct buf *query) {
    struct thread *t = c->thread;
    const struct server *s = t->server;
    size_t handled = query == &c->query ? c->handled : 0;
    struct bytes left = bytes_of(query->data + handled, query->len - handled);
    if (!c->out.cap && t->pooled && !is_limited(c)) c->out = t->pool[--t->pooled];
    c->turn_end = c->sent + min_u64(ahead_bytes_max(c), unsent(c) + SERVER_TURN_BYTES);
    if (!s->ops.data(c->session, c, &left, &c->out)) c->closing = true;
    make_dirty(c);
    c->held = connection_turn_over(c);
    bool is_one = !c->held && !c->paused && !c->resumed;
    if (is_one && left.len > s->options.query_bytes_max) doom(c);
    if (is_one && left.len >= c->bytes_max) c->closing = true;
    keep_query(c, query, left);
    connection_count(c);
}

/* The client has closed its side. The connection closes after the replies, once no request is left. */
static void end_of_input(struct connection *c) {
    c->ended = true;
    make_dirty(c);
    if (!c->held && !c->paused && !c->resumed) c->closing = true;
    if (c->may_give_up && !unhandled(c) && c->thread->now_ms - c->active_ms >= SERVER_GIVE_UP_MS) doom(c);
}

static bool may_read(const struct connection *c) { return !c->doomed && !c->resumed && takes_input(c); }

/* Bytes in a buffer of the kind cause no event, so the connection is resumed for them. */
static bool has_pending(const struct connection *c) { return c->kind->pending && may_read(c) && c->kind->pending(&c->link); }

/* Reads on while each read fills the buffer. Returns false if the input has ended. */
static bool read_ahead(struct connection *c, struct buf *query) {
    while (query->len == query->cap && query->len < c->read_ahead && !is_limited(c)) {
        buf_reserve(query, READ_BYTES);
        ssize_t n = c->kind->read(&c->link, query->data + query->len, query->cap - query->len);
        if (n <= 0) return n < 0 && (errno == EAGAIN || errno == EINTR);
        query->len += (size_t)n;
        c->asked += (size_t)n;
        add_to(&c->thread->received, n);
        add_to(&c->thread->reads, 1);
    }
    return true;
}

static void stage(struct connection *c, struct buf *query) {
    struct thread *t = c->thread;
    buf_put_bytes(&c->query, buf_bytes(query));
    query->len = 0;
    c->resumed = true;
    c->resumed_next = t->resuming;
    t->resuming = c;
    t->staged++;
}

static INLINED void receive(struct connection *c, bool stages) {
    struct buf *query = c->query.len || c->held ? &c->query : &c->thread->query;
    size_t room = c->bytes_max - min_u64(c->bytes_max, unhandled(c));
    if (!room) { /* it is full, which transmit notes */
        make_dirty(c);
        return;
    }
    buf_reserve(query, min_u64(room, query == &c->query ? READ_BYTES / 4 : READ_BYTES));
    ssize_t n = c->kind->read(&c->link, query->data + query->len, min_u64(room, query->cap - query->len));
    if (n < 0) {
        if (errno != EAGAIN && errno != EINTR) c->doomed = true;
        make_dirty(c); /* wants_write may have changed */
    } else if (n == 0) {
        end_of_input(c);
    } else {
        query->len += (size_t)n;
        add_to(&c->thread->received, n);
        add_to(&c->thread->reads, 1);
        c->asked += (size_t)n;
        mark_active(c);
        bool is_open = read_ahead(c, query);
        if (c->held) make_dirty(c);
        else if (stages && query != &c->query && query->len <= STAGED_BYTES_MAX && !c->paused && !is_limited(c)) stage(c, query);
        else handle(c, query);
        if (!is_open) end_of_input(c);
    }
}

static INLINED void recycle_out(struct connection *c) {
    struct thread *t = c->thread;
    c->out.len = c->sent = c->asked = 0;
    if (c->out.cap && c->out.cap <= POOL_BYTES_MAX && t->pooled < POOL) {
        t->pool[t->pooled++] = c->out;
        c->out = (struct buf){0};
    } else {
        buf_fini(&c->out);
    }
}

static INLINED void send_some(struct connection *c) {
    ssize_t n = c->kind->write(&c->link, c->out.data + c->sent, c->out.len - c->sent);
    if (n > 0) {
        c->sent += (size_t)n;
        add_to(&c->thread->sent, n);
        add_to(&c->thread->writes, 1);
        mark_active(c);
    } else if (n < 0 && errno != EAGAIN && errno != EINTR) {
        c->doomed = true;
    }
}

static INLINED void count_buffers(struct connection *c) {
    struct server *s = c->thread->server;
    struct connection_bytes now = {.requests = c->query.len - c->handled, .requests_free = c->query.cap - c->query.len,
                                   .replies = unsent(c), .memory = c->query.cap + c->out.cap + c->kept};
    if (likely(memcmp(&now, &c->counted, sizeof now) == 0)) return;
    if (now.memory != c->counted.memory) count_memory(c, now.memory);
    c->counted = now;
    if (s->ops.counted) s->ops.counted(c->session, &now);
}

/* Notes since when more than the soft limit waits. Returns true if that has been so for too long. */
static bool is_over_soft_limit(struct connection *c) {
    struct thread *t = c->thread;
    bool over = unsent(c) > c->soft_max;
    if (over && !c->over_ms) t->over++;
    if (!over && c->over_ms) t->over--;
    c->over_ms = !over ? 0 : c->over_ms ? c->over_ms : t->now_ms;
    return over && t->now_ms - c->over_ms > c->soft_ms;
}

static void transmit(struct connection *c) {
    if (c->sent < c->out.len) send_some(c);
    if (unlikely(c->sent < c->out.len)) {
        /* As in keep_query: each byte is moved about once. */
        if (c->sent >= c->out.len - c->sent) {
            buf_drop_front(&c->out, c->sent);
            c->sent = 0;
        }
    } else {
        recycle_out(c);
        if (c->closing) c->doomed = true;
    }
    if (c->doomed) return;
    if (unlikely((c->over_ms || unsent(c) > c->soft_max) && is_over_soft_limit(c))) {
        connection_cut(c);
        return;
    }
    if (unlikely(c->held && unsent(c) <= ahead_bytes_max(c))) {
        if (c->awaits_reader) c->thread->server->ops.has_read(c->session);
        c->held = c->awaits_reader = false;
        resume_later(c);
    }
    c->full = is_full(c);
    count_buffers(c);
    if (unlikely(has_pending(c))) resume_later(c);
    move(c, c->full || ((c->closing || c->ended) && c->out.len) ? &c->thread->lingering : &c->thread->live);
    if (unlikely(c->in == &c->thread->lingering)) c->unacked = c->kind->unacked(&c->link);
    set_interest(c);
}

static void flush(struct thread *t) {
    while (t->dirty) {
        struct connection *c = t->dirty;
        t->dirty = c->dirty_next;
        if (!c->doomed) transmit(c);
        c->dirty = false; /* only now, or transmit would add it to the list again */
        if (unlikely(c->doomed)) destroy(c);
    }
}

static void event(struct connection *c, uint32_t events, bool stages) {
    if (c->doomed) return;
    if (unlikely(events & (EPOLLERR | EPOLLHUP) || (events & EPOLLRDHUP && c->ends))) {
        doom(c);
    } else {
        c->has_input |= c->paused && events & EPOLLIN;
        if (events & (c->link.wants_write ? EPOLLOUT : EPOLLIN) && may_read(c)) receive(c, stages);
        if (events & EPOLLOUT || c->has_input) make_dirty(c);
    }
}

static void kill_in(const struct list *list, const uint64_t *ids, size_t count) {
    for (struct connection *c = list->first; c; c = c->next)
        if (bsearch(&c->id, ids, count, sizeof *ids, order_u64)) doom(c);
}

/* Sorts the ids first: CLIENT KILL may close every connection at once, and each is looked up. */
static void kill_some(struct thread *t, struct buf *kills) {
    uint64_t *ids = (uint64_t *)(void *)kills->data;
    size_t count = kills->len / sizeof *ids;
    if (!count) return;
    qsort(ids, count, sizeof *ids, order_u64);
    kill_in(&t->live, ids, count);
    kill_in(&t->lingering, ids, count);
}

static OUTLINED void read_mailbox(struct thread *t) {
    uint64_t count;
    while (read(t->wake, &count, sizeof count) < 0 && errno == EINTR) {}
    struct buf arrivals, kills;
    pthread_mutex_lock(&t->lock);
    arrivals = t->arrivals;
    kills = t->kills;
    t->arrivals = t->kills = (struct buf){0};
    pthread_mutex_unlock(&t->lock);
    for (size_t i = 0; i + sizeof(struct accepted) <= arrivals.len; i += sizeof(struct accepted)) {
        struct accepted a;
        memcpy(&a, arrivals.data + i, sizeof a);
        add_connection(t, &a);
    }
    kill_some(t, &kills);
    buf_fini(&arrivals);
    buf_fini(&kills);
}

static void answer_wake(struct thread *t) {
    if (atomic_load(&t->woken) && atomic_exchange(&t->woken, false) && t->server->ops.woken) t->server->ops.woken(t->server->app, t->index);
}

/* Closes clients that have been idle for too long. at_ms is when the last events were read, so a request that came since does not make its
 * client idle. A paused client waits for its reply, and is not idle. */
static OUTLINED void close_idle(struct thread *t, int64_t at_ms) {
    int64_t idle_ms = t->server->options.idle_ms;
    while (idle_ms && t->live.first && at_ms - t->live.first->active_ms > idle_ms) {
        struct connection *c = t->live.first;
        if ((!c->paused || c->awaits_reader) && !c->never_idle) doom(c);
        mark_active(c); /* to the end, so that the loop moves on */
    }
}

static int64_t linger_ms(const struct server *s) { return s->options.linger_ms ? s->options.linger_ms : LINGER_MS; }

/* True if the client has read something since the last check. The kernel takes new bytes only when much of its buffer is free, so a client
 * that reads slowly shows only in how full that buffer is. */
static bool is_reading(struct connection *c) {
    int before = c->unacked;
    c->unacked = c->kind->unacked(&c->link);
    if (c->unacked >= before) return false;
    mark_active(c);
    return true;
}

static OUTLINED void close_unread(struct thread *t, int64_t at_ms) {
    struct connection *next;
    for (struct connection *c = t->lingering.first; c && at_ms - c->active_ms > linger_ms(t->server); c = next) {
        next = c->next;
        if (is_reading(c)) continue;
        if (c->full) c->why = CONNECTION_UNREAD;
        doom(c);
    }
}

/* A client that reads nothing causes no events, so those beyond their soft limit are looked at. */
static OUTLINED void close_over(struct thread *t) {
    const struct list *lists[] = {&t->live, &t->lingering};
    for (int i = 0; i < 2 && t->over; i++)
        for (struct connection *c = lists[i]->first; c; c = c->next)
            if (c->over_ms && !c->doomed && is_over_soft_limit(c)) connection_cut(c);
}

static struct connection *largest(const struct list *list, struct connection *than) {
    for (struct connection *c = list->first; c; c = c->next)
        if (!c->doomed && !c->never_evicted && (!than || c->counted.memory > than->counted.memory)) than = c;
    return than;
}

/* Its replies are freed at once, so ops.batch_end must be done with them. */
static void evict_one(struct connection *c) {
    c->why = CONNECTION_EVICTED;
    doom(c);
    buf_fini(&c->out);
    c->sent = 0;
    if (c->thread->server->ops.evicted) c->thread->server->ops.evicted(c->session);
    count_memory(c, 0);
}

static bool exceeds_quota(const struct server *s, size_t overdraft) {
    size_t most = s->options.buffer_bytes_max;
    return most && atomic_load(&s->options.quota->bytes) > most + overdraft;
}

/* While the buffers of all connections take too much memory, closes the connection of this thread that uses most. If it uses less than its
 * share (buffer_bytes_max / clients_max), another thread has a larger one to close. */
static void evict(struct thread *t, size_t overdraft) {
    struct server *s = t->server;
    size_t share = s->options.buffer_bytes_max / s->options.clients_max;
    while (exceeds_quota(s, overdraft)) {
        struct connection *c = largest(&t->lingering, largest(&t->live, NULL));
        if (!c || c->counted.memory <= share) return;
        evict_one(c);
    }
}

/* A client that reads nothing must not keep the room for which replies to others are refused. */
static OUTLINED void evict_stalled(struct thread *t, int64_t at_ms) {
    const struct list *lists[] = {&t->live, &t->lingering};
    unsigned shortages = atomic_load(&t->server->options.quota->shortages);
    for (int i = 0; i < 2 && shortages != t->shortages; i++)
        for (struct connection *c = lists[i]->first; c && at_ms - c->active_ms > STALLED_MS; c = c->next)
            if (unsent(c) > SERVER_TURN_BYTES && !c->never_evicted && !c->doomed) evict_one(c);
    t->shortages = shortages;
}

static void count_early(struct connection *c) {
    struct server *s = c->thread->server;
    size_t most = s->options.buffer_bytes_max;
    if (!most || c->doomed) return;
    count_buffers(c);
    if (atomic_load(&s->options.quota->bytes) <= most / 2) return;
    if (s->ops.batch_end) s->ops.batch_end(s->app, c->thread->index);
    if (unsent(c)) send_some(c);
    if (!unsent(c)) recycle_out(c);
    count_buffers(c);
    evict(c->thread, QUOTA_OVERDRAFT_BYTES / 2);
}

void connection_count(struct connection *c) {
    if (unlikely(unsent(c) > UNCOUNTED_BYTES || c->kept > c->counted.memory + UNCOUNTED_BYTES)) count_early(c);
}

/* For thread 0, unless the greeter has a thread of its own. */
static void greet_here(struct server *s) {
    if (s->greeter && !s->options.greets_apart) greeter_run(s->greeter, s->threads[0].now_ms);
}

static OUTLINED void tick(struct thread *t) {
    struct server *s = t->server;
    t->tick_ms = t->now_ms + TICK_MS;
    if (t->index == 0 && !atomic_load(&s->stopping)) listen_on(s, true);
    if (t->index == 0) greet_here(s);
    if (s->ops.tick) s->ops.tick(s->app, t->index);
}

static void resume(struct connection *c) {
    c->resumed = false;
    make_dirty(c);
    if (c->doomed || c->closing || is_halted(c)) return;
    if (unlikely(c->has_work)) buf_reserve(&c->query, 1);
    if ((c->query.len || c->has_work) && !c->held) handle(c, &c->query);
    if (c->ended) end_of_input(c);
    if (has_pending(c)) receive(c, false);
}

static void resume_those(struct thread *t) {
    while (t->resuming) {
        struct connection *c = t->resuming;
        t->resuming = c->resumed_next;
        resume(c);
    }
}

static OUTLINED void resume_some(struct thread *t) {
    t->resuming = t->resumed;
    t->resumed = NULL;
    resume_those(t);
}

/* Runs them in the order in which they were read. */
static OUTLINED void run_staged(struct thread *t) {
    void *sessions[SERVER_STAGED_MAX];
    struct bytes queries[SERVER_STAGED_MAX];
    struct connection *c = t->resuming, *next;
    size_t count = 0;
    for (t->resuming = NULL, t->staged = 0; c; c = next, count++) {
        sessions[count] = c->session;
        queries[count] = buf_bytes(&c->query);
        next = c->resumed_next;
        c->resumed_next = t->resuming;
        t->resuming = c;
    }
    if (count > 1) t->server->ops.expect(sessions, queries, count);
    resume_those(t);
}

/* Returns true if the mailbox has rung. */
static INLINED bool take_events(struct thread *t, const struct epoll_event *events, int count) {
    struct server *s = t->server;
    bool has_mail = false, stages = count >= STAGING_EVENTS_LEAST && s->ops.expect;
    t->came_back = false;
    for (int i = 0; i < count && !t->came_back; i++) {
        for (size_t at = 0; i + 1 < count && at < sizeof(struct connection); at += 64) __builtin_prefetch((char *)events[i + 1].data.ptr + at);
        if (events[i].data.ptr == t) has_mail = true;
        else if (events[i].data.ptr == s) accept_all(s);
        else if (events[i].data.ptr == s->greeter) greet_here(s);
        else event(events[i].data.ptr, events[i].events, stages);
        if (t->staged == SERVER_STAGED_MAX) run_staged(t);
    }
    if (t->staged) run_staged(t);
    return has_mail;
}

static void drain_list(struct thread *t, const struct list *list) {
    for (struct connection *c = list->first; c; c = c->next) {
        c->closing = true;
        if (t->now_ms >= t->stop_ms) c->doomed = true;
        make_dirty(c);
    }
}

/* For the end of the server: closes connections after their replies, and all that are left at stop_ms. Returns true when none is left. */
static OUTLINED bool drain(struct thread *t) {
    if (!t->stop_ms) t->stop_ms = t->now_ms + linger_ms(t->server);
    if (t->index == 0) listen_on(t->server, false);
    drain_list(t, &t->live);
    drain_list(t, &t->lingering);
    flush(t);
    return !t->live.first && !t->lingering.first && !t->aside;
}

static void *leave(struct thread *t, bool for_good) {
    pthread_mutex_lock(&t->lock);
    t->state = for_good ? ENDED : VACANT;
    t->last = pthread_self();
    pthread_cond_broadcast(&t->left);
    pthread_mutex_unlock(&t->lock);
    return NULL;
}

/* Waits until the thread that runs t has left, and takes its place. */
static void succeed(struct thread *t, bool for_good) {
    pthread_mutex_lock(&t->lock);
    while (t->state != (for_good ? ENDED : VACANT)) pthread_cond_wait(&t->left, &t->lock);
    t->state = RUNS;
    pthread_mutex_unlock(&t->lock);
    pthread_join(t->last, NULL);
}

static void *run(void *arg) {
    struct thread *t = arg;
    struct server *s = t->server;
    struct epoll_event events[EVENTS];
    bool checks_due = false;
    this_thread = t;
    lane_of_thread = (unsigned)t->index + 1;
    mem_own_arena((unsigned)t->index);
    for (;;) {
        int64_t wait = t->resumed || t->dirty || atomic_load(&t->woken) ? 0 : t->tick_ms - t->now_ms;
        int n = epoll_wait(t->epoll, events, EVENTS, wait > 0 ? (int)wait : 0);
        int64_t woken_ms = t->now_ms = mono_ms();
        bool ticks = t->now_ms >= t->tick_ms;
        if (unlikely(take_events(t, events, n))) read_mailbox(t);
        answer_wake(t);
        if (unlikely(ticks)) tick(t);
        if (unlikely(t->resumed)) resume_some(t);
        if (s->ops.batch_end) s->ops.batch_end(s->app, t->index);
        t->now_ms = mono_ms(); /* a batch may have taken long, and its clients were not idle meanwhile */
        flush(t);
        if (unlikely(exceeds_quota(s, 0))) {
            evict(t, 0);
            flush(t);
        }
        if (s->ops.batch_done) s->ops.batch_done(s->app, t->index);
        checks_due = checks_due || ticks;
        if (unlikely(checks_due && n < EVENTS)) { /* with n == EVENTS, some clients have sent something that was not read yet */
            close_idle(t, woken_ms);
            close_unread(t, woken_ms);
            close_over(t);
            evict_stalled(t, woken_ms);
            checks_due = false;
        }
        if (atomic_load(&s->stopping) && drain(t)) return leave(t, true);
        if (atomic_load(&t->coming)) return leave(t, false);
    }
}

/* Takes the connection out of everything that its thread knows. */
static void detach(struct connection *c) {
    struct thread *t = c->thread;
    struct connection **at = &t->resumed;
    while (*at) at = &(*at)->resumed_next;
    *at = t->resuming;
    t->resuming = NULL;
    t->staged = 0;
    if (c->resumed) unlist_resumed(c);
    for (at = &t->dirty; c->dirty && *at != c;) at = &(*at)->dirty_next;
    if (c->dirty) *at = c->dirty_next;
    c->dirty = false;
    list_remove(c);
    epoll_ctl(t->epoll, EPOLL_CTL_DEL, c->link.fd, NULL);
    c->lent = t->query;
    t->query = (struct buf){0};
}

static void attach(struct connection *c) {
    struct thread *t = c->thread;
    struct epoll_event e = {.events = c->interest, .data.ptr = c};
    buf_fini(&t->query);
    t->query = c->lent;
    c->active_ms = t->now_ms;
    list_append(c->in, c);
    make_dirty(c);
    if (epoll_ctl(t->epoll, EPOLL_CTL_ADD, c->link.fd, &e) < 0) doom(c);
}

static void take_over(struct thread *t) {
    this_thread = t;
    t->aside--;
    t->came_back = true;
}

bool server_step_aside(struct server *s, int thread) {
    struct thread *t = &s->threads[thread];
    if (t->aside == ASIDE_MAX) return false;
    t->aside++;
    this_thread = NULL;
    ring(t); /* so that the new thread does not sleep first */
    bool started = pthread_create(&(pthread_t){0}, NULL, run, t) == 0;
    if (!started) take_over(t);
    return started;
}

void server_come_back(struct server *s, int thread) {
    struct thread *t = &s->threads[thread];
    atomic_fetch_add(&t->coming, 1);
    ring(t);
    succeed(t, false);
    atomic_fetch_sub(&t->coming, 1);
    take_over(t);
}

bool connection_step_aside(struct connection *c) {
    if (c->thread->aside == ASIDE_MAX) return false;
    detach(c);
    bool started = server_step_aside(c->thread->server, c->thread->index);
    if (!started) attach(c);
    return started;
}

void connection_come_back(struct connection *c) {
    server_come_back(c->thread->server, c->thread->index);
    attach(c);
}

static bool thread_init(struct server *s, int index) {
    struct thread *t = &s->threads[index];
    t->server = s;
    t->index = index;
    lock_init(&t->lock, LOCK_SERVER_THREAD);
    pthread_cond_init(&t->left, NULL);
    t->epoll = epoll_create1(EPOLL_CLOEXEC);
    t->wake = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    t->now_ms = mono_ms();
    struct epoll_event e = {.events = EPOLLIN, .data.ptr = t};
    return t->epoll >= 0 && t->wake >= 0 && !epoll_ctl(t->epoll, EPOLL_CTL_ADD, t->wake, &e);
}

static void thread_fini(struct thread *t) {
    for (size_t i = 0; i + sizeof(struct accepted) <= t->arrivals.len; i += sizeof(struct accepted)) {
        struct accepted a;
        memcpy(&a, t->arrivals.data + i, sizeof a);
        a.link.listener->kind->close(&a.link, false);
    }
    buf_fini(&t->arrivals);
    buf_fini(&t->kills);
    buf_fini(&t->query);
    while (t->pooled) buf_fini(&t->pool[--t->pooled]);
    if (t->epoll >= 0) close(t->epoll);
    if (t->wake >= 0) close(t->wake);
    pthread_cond_destroy(&t->left);
    pthread_mutex_destroy(&t->lock);
}

static void *greet(void *server) {
    struct server *s = server;
    struct pollfd fd = {.fd = greeter_fd(s->greeter), .events = POLLIN};
    while (!atomic_load(&s->greeted)) poll(&fd, 1, greeter_run(s->greeter, mono_ms()));
    return NULL;
}

/* Before any thread runs. */
static bool open_greeter(struct server *s) {
    for (const struct port *p = s->ports; p < s->ports + s->options.listener_count; p++)
        for (size_t i = 0; is_greeted(p) && fd_at(p, i) >= 0; i++) {
            if (!s->greeter) s->greeter = greeter_open(linger_ms(s), admit, s);
            if (!s->greeter || !greeter_listen(s->greeter, &p->listener, fd_at(p, i))) return false;
        }
    if (!s->greeter) return true;
    struct epoll_event e = {.events = EPOLLIN, .data.ptr = s->greeter};
    if (!s->options.greets_apart) return epoll_ctl(s->threads[0].epoll, EPOLL_CTL_ADD, greeter_fd(s->greeter), &e) == 0;
    s->greets = pthread_create(&s->greeting, NULL, greet, s) == 0;
    return s->greets;
}

static void end(struct server *s, int made, int started) {
    atomic_store(&s->greeted, true);
    if (s->greets) pthread_join(s->greeting, NULL);
    atomic_store(&s->stopping, true);
    for (int i = 0; i < started; i++) ring(&s->threads[i]);
    for (int i = 0; i < started; i++) succeed(&s->threads[i], true);
    if (s->greeter) greeter_close(s->greeter);
    for (int i = 0; i < made; i++) thread_fini(&s->threads[i]);
    for (struct port *p = s->ports; p < s->ports + s->options.listener_count; p++) {
        for (size_t i = 0; fd_at(p, i) >= 0; i++) close(fd_at(p, i));
        buf_fini(&p->fds);
    }
    mem_free(s->ports);
    mem_free(s);
}

enum status server_open(const struct server_options *options, const struct server_ops *ops, void *app,
                        struct server **out) {
    if (options->threads < 1 || options->threads > SERVER_THREADS_MAX || !options->listener_count) return STATUS_ERR_INVALID;
    struct server *s = mem_zero(1, sizeof *s + (size_t)options->threads * sizeof s->threads[0]);
    s->options = *options;
    if (!options->quota) s->options.quota = &s->own_quota;
    s->ops = *ops;
    s->app = app;
    *out = s;
    int made = 0, started = 0;
    s->ports = mem_zero(options->listener_count, sizeof *s->ports);
    for (size_t i = 0; i < options->listener_count; i++) {
        struct port *p = &s->ports[i];
        p->listener = options->listeners[i];
        if (!p->listener.kind->listen(&p->listener, &p->fds)) goto fail;
    }
    while (made < options->threads)
        if (!thread_init(s, made++)) goto fail;
    if (!open_greeter(s)) goto fail;
    listen_on(s, true);
    for (; started < options->threads; started++)
        if (pthread_create(&(pthread_t){0}, NULL, run, &s->threads[started])) goto fail;
    return STATUS_OK;
fail:
    end(s, made, started);
    *out = NULL;
    return STATUS_ERR_IO;
}

uint16_t server_port(const struct server *s, size_t listener) { return s->ports[listener].listener.port; }
size_t server_clients(const struct server *s) { return atomic_load(&((struct server *)(uintptr_t)s)->clients); }

uint64_t server_rejected(const struct server *s) { return atomic_load(&((struct server *)(uintptr_t)s)->rejected); }

size_t server_buffer_bytes(const struct server *s) { return atomic_load(&s->options.quota->bytes); }

struct server_traffic server_traffic(const struct server *s) {
    struct server_traffic sum = {0};
    for (int i = 0; i < s->options.threads; i++) {
        const struct thread *t = &s->threads[i];
        sum.received += atomic_load_explicit(&t->received, memory_order_relaxed);
        sum.sent += atomic_load_explicit(&t->sent, memory_order_relaxed);
        sum.reads += atomic_load_explicit(&t->reads, memory_order_relaxed);
        sum.writes += atomic_load_explicit(&t->writes, memory_order_relaxed);
    }
    return sum;
}

void server_wake(struct server *s, int thread) {
    if (!atomic_exchange(&s->threads[thread].woken, true) && this_thread != &s->threads[thread]) ring(&s->threads[thread]);
}

void server_set_limits(struct server *s, const struct server_options *options, int keepalive_s) {
    s->options.clients_max = options->clients_max;
    s->options.idle_ms = options->idle_ms;
    s->options.query_bytes_max = options->query_bytes_max;
    s->options.buffer_bytes_max = options->buffer_bytes_max;
    for (size_t i = 0; i < s->options.listener_count; i++) s->ports[i].listener.keepalive_s = keepalive_s;
}

bool server_kill(struct server *s, uint64_t id) {
    struct thread *t = &s->threads[id % (uint64_t)s->options.threads];
    pthread_mutex_lock(&t->lock);
    bool room = t->kills.len / sizeof id < s->options.clients_max;
    if (room) buf_put(&t->kills, &id, sizeof id);
    pthread_mutex_unlock(&t->lock);
    if (room) ring(t);
    return room;
}

void server_stop(struct server **s) {
    struct server *old = *s;
    *s = NULL;
    end(old, old->options.threads, old->options.threads);
}

uint64_t connection_id(const struct connection *c) { return c->id; }
const struct link *connection_link(const struct connection *c) { return &c->link; }
int connection_thread(const struct connection *c) { return c->thread->index; }

void server_tick_within(struct server *s, int thread, int64_t ms) {
    struct thread *t = &s->threads[thread];
    if (t->now_ms + ms < t->tick_ms) t->tick_ms = t->now_ms + ms;
}

void connection_tick_within(struct connection *c, int64_t ms) { server_tick_within(c->thread->server, c->thread->index, ms); }

struct buf *connection_out(struct connection *c) {
    make_dirty(c);
    return &c->out;
}

void connection_pause(struct connection *c) {
    c->paused = true;
    make_dirty(c);
}

void connection_peek(struct connection *c, uint32_t bytes) { c->peek_bytes = bytes; }

bool connection_await_reader(struct connection *c) {
    if (unsent(c) <= ahead_bytes_max(c)) return false;
    c->held = c->awaits_reader = true;
    make_dirty(c);
    return true;
}

void connection_close_with_client(struct connection *c) {
    c->ends = true;
    if (c->ended) doom(c);
}

void connection_may_give_up(struct connection *c, bool may) { c->may_give_up = may; }

bool connection_is_lost(const struct connection *c) { return c->doomed; }

void connection_resume(struct connection *c) {
    if (!c->paused) return;
    c->paused = c->has_input = c->ends = c->may_give_up = c->awaits_reader = false;
    make_dirty(c);
    resume_later(c);
}

void connection_limit(struct connection *c, size_t bytes) { c->bytes_max = bytes; }
void connection_limit_replies(struct connection *c, size_t hard, size_t soft, int64_t soft_ms) {
    c->out_max = hard;
    c->soft_max = soft;
    c->soft_ms = soft_ms;
}
void connection_never_evict(struct connection *c, bool never) { c->never_evicted = never; }
void connection_never_idle(struct connection *c, bool never) { c->never_idle = never; }
void connection_keeps(struct connection *c, size_t bytes) { c->kept = bytes + c->link.listener->kind->state_bytes; }
bool connection_turn_over(const struct connection *c) { return c->out.len > c->turn_end; }
void connection_read_ahead(struct connection *c, uint32_t bytes) { c->read_ahead = bytes; }
void connection_has_work(struct connection *c, bool has_work) { c->has_work = has_work; }
void connection_yield(struct connection *c) { resume_later(c); }

void connection_close_after_reply(struct connection *c) {
    c->closing = true;
    make_dirty(c);
}

void connection_check(struct connection *c) {
    if (unsent(c) > out_bytes_max(c)) connection_cut(c);
    else if (c->query.cap + c->out.cap + c->kept > c->counted.memory + 256) count_early(c); /* one message may go to all clients */
}

void connection_cut(struct connection *c) {
    c->why = CONNECTION_UNREAD;
    doom(c);
}
