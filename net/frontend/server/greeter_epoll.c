/* Clients in a handshake are kept in order of arrival. Addresses are hashed with a random key, so that a client cannot choose one
 * that collides with another's. */
#define _GNU_SOURCE /* for accept4 */
#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <sodium.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "core/mem.h"
#include "net/frontend/server/greeter.h"

#define STEPS 8    /* handshake steps per greeter_run; each may take a millisecond */
#define ACCEPTS 64 /* accepts per greeter_run */
#define ORIGINS 4096u
#define STALLED_MS 1000
#define REST_MS 10
#define IDLE_MS 100
#define NETWORK_BYTES 8 /* one machine has a whole /64 of IPv6 */

struct pending_client {
    struct link link;
    int64_t came_ms;
    unsigned origin;
    bool waits_to_write;
};

struct greeter {
    int epoll;
    int doors_epoll; /* for the listening sockets, so that they do not queue behind hundreds of handshakes */
    int both_epoll;
    int64_t patience_ms, now_ms;
    int64_t rests_until_ms; /* accepting is paused until then; 0: not paused */
    void (*admit)(void *arg, struct link *link);
    void *arg;
    struct buf doors; /* array of struct door */
    size_t count;
    struct pending_client *pending[GREETER_LINKS_MAX + 1];
    uint16_t from_origin[ORIGINS];
    uint8_t key[crypto_shorthash_KEYBYTES];
};

struct door {
    const struct listener *listener;
    int fd;
};

static unsigned origin_of(const struct greeter *g, const struct sockaddr_storage *peer) {
    const struct in_addr *four = &((const struct sockaddr_in *)peer)->sin_addr;
    const struct in6_addr *six = &((const struct sockaddr_in6 *)peer)->sin6_addr;
    struct bytes name = peer->ss_family == AF_INET6 ? bytes_of(six, NETWORK_BYTES) : bytes_of(four, sizeof *four);
    uint8_t hash[crypto_shorthash_BYTES];
    crypto_shorthash(hash, name.data, name.len, g->key);
    return ((unsigned)hash[0] << 8 | hash[1]) % ORIGINS;
}

static void dismiss(struct greeter *g, struct pending_client *client, bool is_admitted) {
    size_t at = 0;
    while (g->pending[at] != client) at++;
    for (g->count--; at < g->count; at++) g->pending[at] = g->pending[at + 1];
    g->from_origin[client->origin]--;
    epoll_ctl(g->epoll, EPOLL_CTL_DEL, client->link.fd, NULL);
    if (is_admitted)
        g->admit(g->arg, &client->link);
    else
        client->link.listener->kind->close(&client->link, false);
    mem_free(client);
}

static bool watch(struct greeter *g, struct pending_client *client, int operation) {
    client->waits_to_write = client->link.wants_write;
    struct epoll_event e = {.events = client->waits_to_write ? EPOLLOUT : EPOLLIN, .data.ptr = client};
    return epoll_ctl(g->epoll, operation, client->link.fd, &e) == 0;
}

static void step(struct greeter *g, struct pending_client *client) {
    enum handshake result = client->link.listener->kind->handshake(&client->link);
    if (result != HANDSHAKE_WAITS)
        dismiss(g, client, result == HANDSHAKE_DONE);
    else if (client->link.wants_write != client->waits_to_write && !watch(g, client, EPOLL_CTL_MOD))
        dismiss(g, client, false);
}

static void rest(struct greeter *g, bool rests) {
    struct epoll_event e = {.events = rests ? 0 : EPOLLIN};
    epoll_ctl(g->both_epoll, EPOLL_CTL_MOD, g->doors_epoll, &e);
    g->rests_until_ms = rests ? g->now_ms + REST_MS : 0;
}

/* A client with unread input has not stalled. */
static bool has_stalled(const struct greeter *g, const struct pending_client *client) {
    return g->now_ms - client->came_ms >= STALLED_MS && poll(&(struct pollfd){.fd = client->link.fd, .events = POLLIN}, 1, 0) == 0;
}

/* Ends one handshake to make room for a new client. Returns false if none qualifies. */
static bool make_room(struct greeter *g) {
    struct pending_client *chosen = g->pending[0], *newest = g->pending[g->count - 1];
    for (size_t i = 1; i < g->count; i++)
        if (g->from_origin[g->pending[i]->origin] > g->from_origin[chosen->origin]) chosen = g->pending[i];
    if (g->from_origin[chosen->origin] <= g->from_origin[newest->origin] && !has_stalled(g, chosen)) return false;
    dismiss(g, chosen, false);
    return true;
}

/* Returns false if no client waits on this socket, or none can be accepted now. */
static bool accept_one(struct greeter *g, const struct door *door) {
    struct sockaddr_storage peer = {0};
    socklen_t len = sizeof peer;
    if (g->count > GREETER_LINKS_MAX && !make_room(g)) {
        rest(g, true);
        return false;
    }
    int fd = accept4(door->fd, (struct sockaddr *)&peer, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
        if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) rest(g, true);
        return false;
    }
    struct pending_client *client = g->pending[g->count++] = mem_alloc(sizeof *client);
    *client = (struct pending_client){.link = {.listener = door->listener, .fd = fd}, .came_ms = g->now_ms, .origin = origin_of(g, &peer)};
    g->from_origin[client->origin]++;
    door->listener->kind->open(&client->link, &peer);
    if (!watch(g, client, EPOLL_CTL_ADD)) dismiss(g, client, false);
    return true;
}

/* epoll moves a reported socket to the back, so listeners take turns. */
static void accept_some(struct greeter *g) {
    const struct door *doors = (const struct door *)(const void *)g->doors.data;
    struct epoll_event e;
    for (int i = 0; i < ACCEPTS && epoll_pwait(g->doors_epoll, &e, 1, 0, NULL) == 1; i++)
        if (!accept_one(g, &doors[e.data.u64])) return;
}

int greeter_run(struct greeter *g, int64_t now_ms) {
    struct epoll_event events[STEPS];
    g->now_ms = now_ms;
    if (g->rests_until_ms && now_ms >= g->rests_until_ms) rest(g, false);
    if (!g->rests_until_ms) accept_some(g);
    int count = epoll_pwait(g->epoll, events, STEPS, 0, NULL);
    for (int i = 0; i < count; i++) step(g, events[i].data.ptr);
    while (g->count && now_ms - g->pending[0]->came_ms > g->patience_ms) dismiss(g, g->pending[0], false);
    return g->rests_until_ms ? REST_MS : IDLE_MS;
}

struct greeter *greeter_open(int64_t patience_ms, void (*admit)(void *arg, struct link *link), void *arg) {
    struct greeter *g = mem_zero(1, sizeof *g);
    struct epoll_event e = {.events = EPOLLIN};
    g->patience_ms = patience_ms;
    g->admit = admit;
    g->arg = arg;
    randombytes_buf(g->key, sizeof g->key);
    g->epoll = epoll_create1(EPOLL_CLOEXEC);
    g->doors_epoll = epoll_create1(EPOLL_CLOEXEC);
    g->both_epoll = epoll_create1(EPOLL_CLOEXEC);
    if (epoll_ctl(g->both_epoll, EPOLL_CTL_ADD, g->epoll, &e) == 0 && epoll_ctl(g->both_epoll, EPOLL_CTL_ADD, g->doors_epoll, &e) == 0)
        return g;
    greeter_close(g);
    return NULL;
}

void greeter_close(struct greeter *g) {
    while (g->count) dismiss(g, g->pending[g->count - 1], false);
    if (g->epoll >= 0) close(g->epoll);
    if (g->doors_epoll >= 0) close(g->doors_epoll);
    if (g->both_epoll >= 0) close(g->both_epoll);
    buf_fini(&g->doors);
    mem_free(g);
}

bool greeter_listen(struct greeter *g, const struct listener *listener, int fd) {
    struct door door = {listener, fd};
    struct epoll_event e = {.events = EPOLLIN, .data.u64 = g->doors.len / sizeof door};
    buf_put(&g->doors, &door, sizeof door);
    return epoll_ctl(g->doors_epoll, EPOLL_CTL_ADD, fd, &e) == 0;
}

int greeter_fd(const struct greeter *g) { return g->both_epoll; }
