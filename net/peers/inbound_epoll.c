#define _GNU_SOURCE /* accept4 */
#include "net/peers/inbound.h"

#include <assert.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <sodium.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/mem.h"
#include "core/thread_posix.h"
#include "net/peers/keepalive.h"

#define BACKLOG 511
#define HEAD_BYTES 8u
#define EVENTS 64
#define ACCEPTS_A_TURN 64
#define FRAMES_A_TURN 16 /* after so many frames of one connection, the others have their turn */
#define AHEAD_BYTES 8192u /* small frames come with their length in one read, and several at once */
#define NO_FILES_MS 50   /* how long to wait before accepting again after no file descriptor was free */

/* nng's greetings: name and version of the protocol, and the type of the socket. For each type that a peer has, this end acts as the other. */
static const struct {
    uint8_t theirs[HEAD_BYTES], ours[HEAD_BYTES];
} greetings[] = {{{0, 'S', 'P', 0, 0, 0x50, 0, 0}, {0, 'S', 'P', 0, 0, 0x51, 0, 0}},  /* PUSH and PULL */
                 {{0, 'S', 'P', 0, 0, 0x20, 0, 0}, {0, 'S', 'P', 0, 0, 0x21, 0, 0}}}; /* PUB and SUB */

struct connection {
    int fd;
    uint32_t place;   /* in in->connections */
    int64_t until_ms; /* when a stranger is closed; 0: it is no stranger */
    bool greeted;
    uint8_t head[HEAD_BYTES]; /* a greeting, or the length of a frame */
    nng_msg *frame;           /* the frame that is being read; NULL: its length comes first */
    size_t got;               /* bytes of the head or the frame that have arrived */
};

struct inbound {
    struct inbound_config config;
    pthread_t thread;
    int listeners[INBOUND_PORTS], listener_count, epoll, stop;
    bool listens;
    struct connection **connections; /* packed */
    uint32_t count, stranger_count;
    _Atomic uint64_t counted, strangers, refused, strangers_ended;
    struct ahead { /* of the connection that is being served. All of it is used before the next one has its turn */
        uint8_t bytes[AHEAD_BYTES];
        size_t at, len;
        bool is_last; /* the read was short, so another one would find nothing */
    } ahead;
};

static int64_t now_ms(void) { return os_mono_us() / 1000; }

static void count(struct inbound *in) {
    atomic_store(&in->counted, in->count);
    atomic_store(&in->strangers, in->stranger_count);
}

static void is_known(struct inbound *in, struct connection *c) {
    in->stranger_count -= c->until_ms != 0;
    c->until_ms = 0;
    count(in);
}

static void end(struct inbound *in, struct connection *c) {
    atomic_fetch_add(&in->strangers_ended, c->until_ms != 0);
    in->connections[c->place] = in->connections[--in->count];
    in->connections[c->place]->place = c->place;
    is_known(in, c);
    epoll_ctl(in->epoll, EPOLL_CTL_DEL, c->fd, NULL); /* close alone may leave it there (keepalive.h) */
    close(c->fd);
    nng_msg_free(c->frame);
    mem_free(c);
}

/* --------------------------------------------------------------- arriving */

/* Works as recv does, but reads ahead. */
static ssize_t receive(struct ahead *a, int fd, void *into, size_t len) {
    if (a->at == a->len) {
        if (a->is_last) {
            errno = EAGAIN;
            return -1;
        }
        if (len >= AHEAD_BYTES) return recv(fd, into, len, 0);
        ssize_t got = recv(fd, a->bytes, AHEAD_BYTES, 0);
        if (got <= 0) return got;
        a->at = 0;
        a->len = (size_t)got;
        a->is_last = a->len < AHEAD_BYTES;
    }
    if (len > a->len - a->at) len = a->len - a->at;
    memcpy(into, a->bytes + a->at, len);
    a->at += len;
    return (ssize_t)len;
}

/* Returns true when all `len` bytes have arrived. False: with errno EAGAIN more will come later, otherwise the connection has failed. */
static bool fill(struct inbound *in, struct connection *c, void *into, size_t len) {
    while (c->got < len) {
        ssize_t got = receive(&in->ahead, c->fd, (uint8_t *)into + c->got, len - c->got);
        if (got < 0 && errno == EINTR) continue;
        if (got == 0) errno = ECONNRESET;
        if (got <= 0) return false;
        c->got += (size_t)got;
    }
    c->got = 0;
    return true;
}

static bool refuse(void) {
    errno = EPROTO;
    return false;
}

static bool greet(struct inbound *in, struct connection *c) {
    if (!fill(in, c, c->head, HEAD_BYTES)) return false;
    size_t kind = 0;
    while (kind < sizeof greetings / sizeof *greetings && memcmp(c->head, greetings[kind].theirs, HEAD_BYTES) != 0) kind++;
    if (kind == sizeof greetings / sizeof *greetings) return refuse();
    if (send(c->fd, greetings[kind].ours, HEAD_BYTES, MSG_NOSIGNAL) != HEAD_BYTES) return refuse();
    c->greeted = true;
    return true;
}

/* Checks the length before it allocates the frame. */
static bool begin_frame(struct inbound *in, struct connection *c) {
    uint64_t len = 0;
    if (!fill(in, c, c->head, HEAD_BYTES)) return false;
    for (unsigned i = 0; i < HEAD_BYTES; i++) len = len << 8 | c->head[i];
    return (len <= in->config.frame_bytes_max && nng_msg_alloc(&c->frame, (size_t)len) == 0) || refuse();
}

static bool read_frame(struct inbound *in, struct connection *c) {
    if (!c->frame && !begin_frame(in, c)) return false;
    if (!fill(in, c, nng_msg_body(c->frame), nng_msg_len(c->frame))) return false;
    nng_msg *frame = c->frame;
    c->frame = NULL;
    if (in->config.take(in->config.arg, frame, c->until_ms != 0)) is_known(in, c);
    return true;
}

static void serve(struct inbound *in, struct connection *c) {
    in->ahead.at = in->ahead.len = 0;
    in->ahead.is_last = false;
    bool more = c->greeted || greet(in, c);
    for (int i = 1; more; i++) {
        if (i > FRAMES_A_TURN) in->ahead.is_last = true;
        more = read_frame(in, c);
    }
    if (!more && errno != EAGAIN && errno != EWOULDBLOCK) end(in, c);
}

/* -------------------------------------------------------------- accepting */

static bool end_a_stranger(struct inbound *in) {
    if (!in->stranger_count) return false;
    uint32_t which = randombytes_uniform(in->stranger_count), at = 0;
    while (!in->connections[at]->until_ms || which--) at++;
    end(in, in->connections[at]);
    return true;
}

/* Closes strangers whose time was over at at_ms, when the last events were read. */
static void end_the_late(struct inbound *in, int64_t at_ms) {
    for (uint32_t i = in->count; i-- > 0 && in->stranger_count;)
        if (in->connections[i]->until_ms && in->connections[i]->until_ms <= at_ms) end(in, in->connections[i]);
}

static void welcome(struct inbound *in, int fd) {
    struct connection *c = mem_zero(1, sizeof *c);
    *c = (struct connection){.fd = fd, .place = in->count, .until_ms = now_ms() + in->config.stranger_ms};
    keepalive_start(fd);
    in->connections[in->count++] = c;
    in->stranger_count++;
    count(in);
    struct epoll_event e = {.events = EPOLLIN, .data.ptr = c};
    if (epoll_ctl(in->epoll, EPOLL_CTL_ADD, fd, &e) < 0) end(in, c);
}

static void listen_again(struct inbound *in, bool on) {
    struct epoll_event e = {.events = on ? EPOLLIN : 0, .data.ptr = in};
    in->listens = on;
    for (int i = 0; i < in->listener_count; i++)
        if (epoll_ctl(in->epoll, EPOLL_CTL_MOD, in->listeners[i], &e) < 0) in->listens = true;
}

static void accept_some(struct inbound *in, int listener) {
    for (int i = 0; i < ACCEPTS_A_TURN; i++) {
        int fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        bool none_left = fd < 0 && (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM);
        if (none_left && !end_a_stranger(in)) listen_again(in, false);
        if (fd < 0) return;
        if (in->stranger_count == in->config.strangers_max) end_a_stranger(in);
        if (in->count < in->config.connections_max) {
            welcome(in, fd);
        } else {
            close(fd);
            atomic_fetch_add(&in->refused, 1);
        }
    }
}

/* Connections are closed only after all events were handled, since a later event may belong to one of them. */
static void *run(void *arg) {
    struct inbound *in = arg;
    struct epoll_event events[EVENTS];
    for (;;) {
        int patience_ms = !in->listens ? NO_FILES_MS : in->stranger_count ? (int)in->config.stranger_ms / 4 + 1 : -1;
        int ready = epoll_wait(in->epoll, events, EVENTS, patience_ms);
        int64_t at_ms = in->stranger_count ? now_ms() : 0;
        bool comes = false;
        for (int i = 0; i < ready; i++) {
            if (events[i].data.ptr == &in->stop) return NULL;
            if (events[i].data.ptr == in) comes = true;
            else serve(in, events[i].data.ptr);
        }
        if (ready < EVENTS) end_the_late(in, at_ms);
        if (!in->listens) listen_again(in, true);
        for (int i = 0; comes && i < in->listener_count; i++) accept_some(in, in->listeners[i]);
    }
}

/* --------------------------------------------------------- open and close */

static enum status listen_at(struct inbound *in, const struct addrinfo *at, uint16_t *port) {
    struct sockaddr_storage bound;
    socklen_t len = sizeof bound;
    int one = 1, fd = socket(at->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) return STATUS_ERR_IO;
    in->listeners[in->listener_count++] = fd;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
    if (bind(fd, at->ai_addr, at->ai_addrlen) || listen(fd, BACKLOG) || getsockname(fd, (struct sockaddr *)&bound, &len))
        return errno == EADDRINUSE ? STATUS_ERR_BUSY : STATUS_ERR_IO;
    *port = ntohs(bound.ss_family == AF_INET6 ? ((struct sockaddr_in6 *)&bound)->sin6_port : ((struct sockaddr_in *)&bound)->sin_port);
    return STATUS_OK;
}

static enum status listen_on(struct inbound *in, uint16_t *port) {
    struct addrinfo hints = {.ai_flags = AI_PASSIVE | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM}, *found;
    char number[8];
    snprintf(number, sizeof number, "%u", (unsigned)*port);
    if (getaddrinfo(*in->config.host ? in->config.host : "0.0.0.0", number, &hints, &found)) return STATUS_ERR_INVALID;
    enum status status = listen_at(in, found, port);
    freeaddrinfo(found);
    return status;
}

static bool watch(const struct inbound *in, int fd, void *what) {
    struct epoll_event e = {.events = EPOLLIN, .data.ptr = what};
    return epoll_ctl(in->epoll, EPOLL_CTL_ADD, fd, &e) == 0;
}

struct inbound *inbound_open(const struct inbound_config *config, enum status *status) {
    assert(config->strangers_max > 0);
    assert(config->connections_max > 0);
    struct inbound *in = mem_zero(1, sizeof *in);
    in->config = *config;
    in->listens = true;
    uint16_t *ports = in->config.ports;
    *status = listen_on(in, &ports[0]);
    if (config->one_port) ports[1] = ports[0];
    if (*status == STATUS_OK && ports[1] != ports[0]) *status = listen_on(in, &ports[1]);
    if (*status != STATUS_OK) goto no_listener;
    *status = STATUS_ERR_IO;
    in->connections = mem_zero(config->connections_max, sizeof *in->connections);
    if ((in->epoll = epoll_create1(EPOLL_CLOEXEC)) < 0) goto no_epoll;
    if ((in->stop = eventfd(0, EFD_CLOEXEC)) < 0) goto no_stop;
    for (int i = 0; i < in->listener_count; i++)
        if (!watch(in, in->listeners[i], in)) goto no_thread;
    if (!watch(in, in->stop, &in->stop) || !thread_start(&in->thread, run, in)) goto no_thread;
    *status = STATUS_OK;
    return in;

no_thread:
    close(in->stop);
no_stop:
    close(in->epoll);
no_epoll:
    mem_free(in->connections);
no_listener:
    while (in->listener_count) close(in->listeners[--in->listener_count]);
    mem_free(in);
    return NULL;
}

void inbound_close(struct inbound *in) {
    uint64_t one = 1;
    while (write(in->stop, &one, sizeof one) < 0 && errno == EINTR) {}
    pthread_join(in->thread, NULL);
    while (in->count) end(in, in->connections[0]);
    while (in->listener_count) close(in->listeners[--in->listener_count]);
    close(in->epoll);
    close(in->stop);
    mem_free(in->connections);
    mem_free(in);
}

uint16_t inbound_port(const struct inbound *in, int which) { return in->config.ports[which]; }

void inbound_stats(struct inbound *in, struct inbound_stats *out) {
    *out = (struct inbound_stats){atomic_load(&in->counted), atomic_load(&in->strangers), atomic_load(&in->refused), atomic_load(&in->strangers_ended)};
}
