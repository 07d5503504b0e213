#include "test/contention/stage.h"

#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "net/frontend/memcached/client.h"
#include "net/options/options.h"
#include "net/frontend/resp/client.h"
#include "net/frontend/server/clients.h"
#include "net/frontend/server/sockets_posix.h"
#include "persist/disk/keeper.h"

static void must(bool holds, const char *what) {
    if (holds) return;
    printf("the stage failed: %s\n", what);
    abort();
}

/* ---------------------------------------------------------- time and turns */

static int64_t now_us = 1000000000;
static sem_t turn[STAGE_THREADS], turn_over;

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp)
int64_t __wrap_os_mono_us(void);
int __wrap_epoll_wait(int epoll, struct epoll_event *events, int most, int timeout_ms);
int __real_epoll_wait(int epoll, struct epoll_event *events, int most, int timeout_ms);
int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *how, void *(*run)(void *), void *arg);
int __real_pthread_create(pthread_t *thread, const pthread_attr_t *how, void *(*run)(void *), void *arg);

int64_t __wrap_os_mono_us(void) { return now_us; }

/* A turn is one round of a thread's loop. */
int __wrap_epoll_wait(int epoll, struct epoll_event *events, int most, int timeout_ms) {
    (void)timeout_ms;
    sem_post(&turn_over);
    sem_wait(&turn[lane_of_thread - 1]);
    return __real_epoll_wait(epoll, events, most, 0);
}

int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *how, void *(*run)(void *), void *arg) {
    int failure = __real_pthread_create(thread, how, run, arg);
    if (!failure) sem_wait(&turn_over);
    return failure;
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp)

static void give_turn(int thread) {
    sem_post(&turn[thread]);
    sem_wait(&turn_over);
}

static struct now read_clock(void *self) { return (void)self, (struct now){1800000000000 + now_us / 1000, now_us}; }
static uint64_t entropy(void *self) {
    static uint64_t state;
    return (void)self, rng_mix(&state);
}

/* ------------------------------------------------------------------- nodes */

#define EVENTS_MAX 4096U

/* The two nodes, each with the events that wait for it. */
static struct end {
    struct node *node;
    struct gossip_event events[EVENTS_MAX];
    size_t count;
    bool broadcasts[GOSSIP_LINKS];
} ends[2];

static void post(struct end *to, struct gossip_event event) {
    must(to->count < EVENTS_MAX, "too many frames");
    to->events[to->count++] = event;
}

static enum status dial(void *self, int link, const char *address, bool broadcasts) {
    struct end *end = self;
    (void)address;
    end->broadcasts[link] = broadcasts;
    post(end, (struct gossip_event){.kind = GOSSIP_UP, .link = link});
    return STATUS_OK;
}
static void hangup(void *self, int link) { ((struct end *)self)->broadcasts[link] = false; }

static enum status send_frame(void *self, int link, struct bytes frame) {
    void *copy = memcpy(mem_alloc(frame.len), frame.data, frame.len);
    (void)link;
    post(&ends[self == ends], (struct gossip_event){.kind = GOSSIP_FRAME, .frame = bytes_of(copy, frame.len)});
    return STATUS_OK;
}

static void broadcast(void *self, struct bytes frame) {
    if (memchr(((struct end *)self)->broadcasts, true, GOSSIP_LINKS)) send_frame(self, 0, frame);
}

static void open_node(int index, const char *address, const char *join) {
    struct node_config config = {.clock = {read_clock, entropy, NULL},
                                 .shards = 256,
                                 .cluster_name = "c",
                                 .threads = STAGE_THREADS,
                                 .node_id = (uint64_t)index + 1,
                                 .log_bytes_max = 64U << 20,
                                 .gossip = {GOSSIP_CONFIG_DEFAULT}};
    config.gossip.address = address;
    config.gossip.join = join;
    config.gossip.flushed_by_writers = true;
    config.gossip.transport = (struct transport_port){dial, hangup, send_frame, broadcast, &ends[index]};
    ends[index].node = node_new(&config);
}

static void run_gossip(struct end *end) {
    for (size_t i = 0; i < end->count; i++) gossip_step(end->node->gossip, &end->events[i], node_now(end->node));
    end->count = 0;
    gossip_step(end->node->gossip, &(struct gossip_event){.kind = GOSSIP_TICK}, node_now(end->node));
}

void stage_pass_ms(int64_t ms) {
    now_us += ms * 1000;
    do {
        for (int i = 0; i < 2 && ends[i].node; i++) run_gossip(&ends[i]);
    } while (ends[0].count || ends[1].count);
}

struct node *stage_node(void) {
    return ends[0].node;
}
struct node *stage_peer(void) {
    return ends[1].node;
}

/* -------------------------------------------------- a disk that keeps nothing */

static enum status open_file(void *self, const char *name, int *file) { return (void)self, (void)name, *file = 0, STATUS_OK; }
static enum status append(void *self, int file, struct bytes bytes) { return (void)self, (void)file, (void)bytes, STATUS_OK; }
static enum status sync_file(void *self, int file) { return (void)self, (void)file, STATUS_OK; }
static enum status list(void *self, void (*visit)(void *arg, const char *name, uint64_t size), void *arg) {
    return (void)self, (void)visit, (void)arg, STATUS_OK;
}

/* A server has a keeper also without a log. */
static void open_keeper(struct node *node, bool logs) {
    struct keeper_recovery recovery;
    struct buf error = {0};
    struct keeper *keeper =
        keeper_new(&(struct keeper_config){.disk = {.open = open_file, .append = append, .sync = sync_file, .list = list},
                                           .shards = node->shards,
                                           .shard_count = node->shard_count,
                                           .replicas = node->replicas,
                                           .cluster = "c",
                                           .logs = logs,
                                           .sync = SYNC_EVERYSEC});
    must(keeper_recover(keeper, 0, &recovery, &error) == STATUS_OK, "the log");
    node_keep(node, keeper, false);
}

/* ----------------------------------------------------------------- clients */

static int clients[STAGE_THREADS + 1]; /* the server gives connections to its threads in turn */

static const char *say(int client, const char *request, int times) {
    static char replies[1 << 16];
    for (int i = 0; i < times; i++) must(write(clients[client], request, strlen(request)) == (ssize_t)strlen(request), request);
    give_turn(client % STAGE_THREADS);
    ssize_t len = recv(clients[client], replies, sizeof replies - 1, MSG_DONTWAIT);
    must(len > 0, request);
    replies[len] = 0;
    must(*replies != '-' && !strstr(replies, "ERROR"), replies);
    return replies;
}

const char *stage_say(int thread, const char *request, int times) { return say(thread, request, times); }
const char *stage_tell(const char *command) { return say(STAGE_THREADS, command, 1); }

static void connect_client(int client, const struct sockaddr_un *to) {
    clients[client] = socket(AF_UNIX, SOCK_STREAM, 0);
    must(connect(clients[client], (const struct sockaddr *)to, sizeof *to) == 0, to->sun_path);
    give_turn(0);
    give_turn(client % STAGE_THREADS);
}

static void open_server(bool is_memcached) {
    static mode_t mode = 0700;
    struct sockaddr_un at[2] = {{.sun_family = AF_UNIX}, {.sun_family = AF_UNIX}};
    struct listener listeners[2];
    struct host *host = mem_alloc(sizeof *host);
    struct clients *server;
    char dir[] = "/tmp/anneal-contention-XXXXXX";
    must(mkdtemp(dir), dir);
    for (int i = 0; i < 2; i++) {
        snprintf(at[i].sun_path, sizeof at[i].sun_path, "%s/%d", dir, i);
        listeners[i] = (struct listener){.address = at[i].sun_path,
                                         .protocol = i ? &memcached_protocol : &resp_protocol,
                                         .kind = &unix_kind,
                                         .settings = &mode,
                                         .backlog = 8};
    }
    host_init(host, stage_node(), options_new(), NULL);
    struct server_options options = {.listeners = listeners,
                                     .listener_count = 2,
                                     .threads = STAGE_THREADS,
                                     .clients_max = 100,
                                     .query_bytes_max = 1 << 20,
                                     .out_bytes_max = 1 << 20,
                                     .buffer_bytes_max = 1 << 30};
    must(clients_open(host, &options, &server) == STATUS_OK, "the server");
    for (int i = 0; i <= STAGE_THREADS; i++) connect_client(i, &at[is_memcached && i < STAGE_THREADS]);
    for (int i = 0; i < 2; i++) unlink(at[i].sun_path);
    rmdir(dir);
}

void stage_open(struct stage_plan plan) {
    for (int i = 0; i < STAGE_THREADS; i++) sem_init(&turn[i], 0, 0);
    sem_init(&turn_over, 0, 0);
    lanes_plan(STAGE_THREADS);
    open_node(0, "a:1", "");
    if (plan.has_peer) open_node(1, "b:1", "a:1");
    open_keeper(stage_node(), plan.has_log);
    for (int i = 0; i < 30; i++) stage_pass_ms(100);
    open_server(plan.is_memcached);
}
