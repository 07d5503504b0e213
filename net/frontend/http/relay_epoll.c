/* An event of either socket moves bytes in both directions, until neither can continue. Requests are small, and a socket pair takes far
 * more than the longest one, so only answers need a buffer. */
#include <errno.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "core/mem.h"
#include "net/frontend/http/relay.h"
#include "net/frontend/http/web.h"
#include "net/frontend/server/greeter.h"

#define PIECE_BYTES 4096
#define HANDSHAKE_MS 5000
#define EVENTS 64

struct tunnel {
    struct link link;
    int inner;
    int64_t came_ms;
    size_t asked;    /* bytes of the request so far */
    bool is_through; /* the rest of the request is not forwarded */
    size_t sent, len;
    uint8_t answer[PIECE_BYTES];
};

struct relay {
    struct listener listener;
    int fd, epoll;
    struct greeter *greeter;
    relay_take *take;
    void *arg;
    int64_t now_ms;
    size_t count;
    struct tunnel *tunnels[WEB_CONNECTIONS_MAX]; /* the oldest first */
};

static void end(struct relay *r, struct tunnel *p) {
    size_t at = 0;
    while (r->tunnels[at] != p) at++;
    for (r->count--; at < r->count; at++) r->tunnels[at] = r->tunnels[at + 1];
    epoll_ctl(r->epoll, EPOLL_CTL_DEL, p->link.fd, NULL); /* close alone may leave the sockets in epoll (peers/keepalive.h) */
    epoll_ctl(r->epoll, EPOLL_CTL_DEL, p->inner, NULL);
    r->listener.kind->close(&p->link, p->sent < p->len);
    close(p->inner);
    mem_free(p);
}

/* Returns false if the client is gone. libmicrohttpd refuses a request long before the limit here. */
static bool pass_request(struct tunnel *p) {
    uint8_t piece[PIECE_BYTES];
    while (!p->is_through) {
        ssize_t got = p->link.listener->kind->read(&p->link, piece, sizeof piece);
        if (got < 0) return errno == EAGAIN;
        if (got == 0) shutdown(p->inner, SHUT_WR);
        p->asked += (size_t)got;
        p->is_through = got == 0 || send(p->inner, piece, (size_t)got, MSG_NOSIGNAL) != got || p->asked > 2 * (size_t)WEB_HEADER_BYTES_MAX;
    }
    return true;
}

/* Returns false if the answer is complete, or the client is lost. */
static bool pass_answer(struct tunnel *p) {
    for (;;) {
        if (p->sent == p->len) {
            ssize_t got = recv(p->inner, p->answer, sizeof p->answer, 0);
            if (got <= 0) return got < 0 && errno == EAGAIN;
            p->sent = 0;
            p->len = (size_t)got;
        }
        ssize_t put = p->link.listener->kind->write(&p->link, p->answer + p->sent, p->len - p->sent);
        if (put < 0) return errno == EAGAIN;
        p->sent += (size_t)put;
    }
}

/* Both sockets are writable at once, so the first event comes by itself. */
static void admit(void *arg, struct link *link) {
    struct relay *r = arg;
    struct sockaddr_storage peer;
    socklen_t len = sizeof peer;
    int pair[2];
    if (getpeername(link->fd, (struct sockaddr *)&peer, &len) != 0 ||
        socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) != 0) {
        r->listener.kind->close(link, true);
        return;
    }
    if (r->count == WEB_CONNECTIONS_MAX) end(r, r->tunnels[0]);
    struct tunnel *p = r->tunnels[r->count++] = mem_alloc(sizeof *p);
    *p = (struct tunnel){.link = *link, .inner = pair[0], .came_ms = r->now_ms};
    r->take(r->arg, pair[1], (struct sockaddr *)&peer, len);
    struct epoll_event e = {.events = EPOLLIN | EPOLLOUT | EPOLLET, .data.ptr = p};
    if (epoll_ctl(r->epoll, EPOLL_CTL_ADD, link->fd, &e) != 0 || epoll_ctl(r->epoll, EPOLL_CTL_ADD, p->inner, &e) != 0) end(r, p);
}

/* Events are taken one by one, since a connection that closes may have a second event. */
int relay_run(struct relay *r, int64_t now_ms) {
    struct epoll_event e;
    r->now_ms = now_ms;
    int wait_ms = greeter_run(r->greeter, now_ms);
    for (int i = 0; i < EVENTS && epoll_wait(r->epoll, &e, 1, 0) == 1; i++) {
        struct tunnel *p = e.data.ptr;
        if (p && !(pass_request(p) && pass_answer(p))) end(r, p);
    }
    while (r->count && now_ms - r->tunnels[0]->came_ms > WEB_PATIENCE_S * INT64_C(1000)) end(r, r->tunnels[0]);
    return wait_ms;
}

struct relay *relay_open(const struct listener *listener, int fd, relay_take *take, void *arg) {
    struct relay *r = mem_alloc(sizeof *r);
    *r = (struct relay){.listener = *listener, .fd = fd, .epoll = epoll_create1(EPOLL_CLOEXEC), .take = take, .arg = arg};
    r->greeter = greeter_open(HANDSHAKE_MS, admit, r);
    struct epoll_event e = {.events = EPOLLIN};
    if (r->greeter && greeter_listen(r->greeter, &r->listener, fd) && epoll_ctl(r->epoll, EPOLL_CTL_ADD, greeter_fd(r->greeter), &e) == 0)
        return r;
    relay_close(r);
    return NULL;
}

void relay_close(struct relay *r) {
    if (r->greeter) greeter_close(r->greeter);
    while (r->count) end(r, r->tunnels[0]);
    if (r->epoll >= 0) close(r->epoll);
    close(r->fd);
    mem_free(r);
}

int relay_fd(const struct relay *r) { return r->epoll; }
