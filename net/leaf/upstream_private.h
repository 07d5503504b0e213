/* Shared by upstream.c, which chooses members and keeps time, and upstream_input.c, which reads what they send. */
#ifndef ANNEAL_NET_LEAF_UPSTREAM_PRIVATE_H
#define ANNEAL_NET_LEAF_UPSTREAM_PRIVATE_H

#include "net/leaf/driver.h"
#include "net/leaf/status.h"
#include "net/leaf/wire/channel.h"

#define UPSTREAM_WHY_BYTES 256

/* One connection, from its dial on. */
struct dialled {
    uint64_t socket;      /* 0: there is none */
    unsigned replies_due; /* of the login, before frames begin */
    bool was_online, was_refused;
    bool moves; /* the leaf leaves it for the address of the last probe */
    struct buf in, out;
    struct channel_reader reader;
    int64_t dialled_us, pinged_us, reported_us;
    int64_t silent_us, unanswered_us; /* the first PING since the last byte, and since the last PONG; INT64_MAX: none */
    int64_t goodbye_us;               /* INT64_MAX: the member has not said it */
};

/* upstream_probe.c */
struct probe {
    struct dialled dialled;
    size_t address, count;
    int64_t due_us;
    int64_t reached; /* as its member has told; -1: not yet */
};

struct upstream {
    struct host *host;
    void *states[LEAF_SERVICES];
    _Atomic enum upstream_stage stage;
    _Atomic uint64_t connection;
    _Atomic int64_t stale_ms;
    atomic_bool is_rung;

    /* Only the driver's thread uses these. */
    struct dialled dialled;
    struct probe probe;
    char *user_name, *list, **addresses;
    size_t address_count, next;
    uint64_t sockets, cluster;
    uint64_t failures; /* since the last connection that lasted */
    uint64_t flaps;    /* times that the leaf was online since then */
    uint64_t refusals; /* dials in a row whose login was refused */
    int64_t dial_us, tick_us, connecting_us;
    uint64_t *logged; /* for each address: the hash of its last error */

    pthread_mutex_t lock; /* guards the rest */
    struct upstream_driver driver;
    struct channel channel;
    struct user *user;
    struct upstream_status status;
    int64_t heartbeat_us;
    char leaving[UPSTREAM_WHY_BYTES]; /* why the connection shall end; empty: it stays */
};

/* Loops over the services that have this function. */
#define SERVICES_EACH(i, function)                                                                                                         \
    for (size_t i = 0; (i) < LEAF_SERVICES; (i)++)                                                                                         \
        if (upstream_services[i] && upstream_services[i]->function)

static inline int64_t upstream_now_us(const struct upstream *u) { return node_now(u->host->node).mono_us; }
void upstream_ping(struct upstream *u);
bool upstream_is_leaving(struct upstream *u);
void upstream_hold_commands(struct upstream *u); /* ONLINE becomes CONNECTING */
void upstream_put_login(struct upstream *u, struct dialled *d);
void dialled_fini(struct dialled *d);

void upstream_probe_step(struct upstream *u, int64_t now_us);
void upstream_probe_received(struct upstream *u, struct bytes bytes);
void upstream_probe_closed(struct upstream *u); /* by the driver */
void upstream_probe_end(struct upstream *u);

#endif
