/* Shared by upstream.c, which dials members and keeps time, and the other upstream_*.c. */
#ifndef ANNEAL_NET_LEAF_UPSTREAM_PRIVATE_H
#define ANNEAL_NET_LEAF_UPSTREAM_PRIVATE_H

#include "net/leaf/driver.h"
#include "net/clients/leaf_status.h"
#include "net/leaf/wire/channel.h"

#define UPSTREAM_WHY_BYTES 256
#define DIALLED_TRIPS 8U

/* One connection to a member, from its dial to its close. */
struct dialled {
    uint64_t socket;      /* 0: no connection */
    unsigned replies_due; /* login replies still expected before frames begin */
    bool was_online, was_refused;
    const char *why_moves; /* why the leaf is moving to the address `next`, or NULL */
    char address[300];
    struct buf in, out;
    struct channel_reader reader;
    int64_t dialled_us, pinged_us, reported_us;
    int64_t silent_us, unanswered_us; /* the first PING since the last byte, and since the last PONG; INT64_MAX: none */
    int64_t goodbye_us;               /* when GOODBYE arrived; INT64_MAX: not yet */
    int64_t trips_us[DIALLED_TRIPS];  /* round trips of the last PONGs */
    uint64_t pongs;
    int64_t leaves; /* the member's leaf count from its last PONG */
};

struct upstream_address {
    const char *text;
    uint64_t logged;      /* the hash of the last error logged for this address */
    uint64_t good_probes; /* consecutive successful probes */
    int64_t probe_us;     /* when the next probe is due */
    int64_t trip_us;      /* INT64_MAX: unknown */
};

/* The state of upstream_probe.c. */
struct probe {
    struct dialled dialled;
    size_t address;
    size_t count;    /* probes since the upstream lost its majority */
    int64_t due_us;  /* when the next of those probes is due */
    int64_t reached; /* members that the probed member reaches; 0: not reported yet */
    bool has_failed;
};

struct upstream {
    struct host *host;
    void *states[LEAF_SERVICES];
    _Atomic enum upstream_stage stage;
    _Atomic uint64_t connection;
    _Atomic int64_t stale_ms;
    atomic_bool is_rung;

    /* Only the driver's thread uses the next fields. */
    struct dialled dialled;
    struct probe probe;
    char *user_name, *list;
    struct upstream_address *addresses;
    size_t address_count, next;
    uint64_t sockets, cluster, list_hash;
    uint64_t failures; /* failures since the last stable connection */
    uint64_t flaps;    /* times online since the last stable connection */
    uint64_t refusals; /* dials in a row whose login was refused */
    int64_t dial_us, tick_us, connecting_us;

    pthread_mutex_t lock; /* guards the fields below */
    struct upstream_driver driver;
    struct channel channel;
    struct user *user;
    struct hash_seed tag_seed;
    bool has_tag_seed;
    struct upstream_status status;
    int64_t heartbeat_us;
    char leaving[UPSTREAM_WHY_BYTES]; /* why the connection must end; empty: it stays open */
};

/* Loops over the services that have this function. */
#define SERVICES_EACH(i, function)                                                                                                         \
    for (size_t i = 0; (i) < LEAF_SERVICES; (i)++)                                                                                         \
        if (upstream_services[i] && upstream_services[i]->function)

static inline int64_t upstream_now_us(const struct upstream *u) { return node_now(u->host->node).mono_us; }
void upstream_ping(struct upstream *u);
bool upstream_is_leaving(struct upstream *u);
void upstream_hold_commands(struct upstream *u); /* ONLINE becomes CONNECTING */
void upstream_dial(struct upstream *u, struct dialled *d, size_t address, const char *leaf_name);
void upstream_move(struct upstream *u, size_t address, const char *why); /* `why` is not copied */
int64_t upstream_jitter_us(const struct upstream *u, int64_t mean_us);
void dialled_note_pong(struct dialled *d, int64_t trip_us, struct unpacker *rest);
void dialled_fini(struct dialled *d);

void upstream_addresses_read(struct upstream *u);
void upstream_addresses_follow(struct upstream *u);
void upstream_addresses_free(struct upstream *u);

void upstream_probe_restart(struct upstream *u); /* all addresses are due soon */
void upstream_probe_step(struct upstream *u, int64_t now_us);
void upstream_probe_received(struct upstream *u, struct bytes bytes);
void upstream_probe_closed(struct upstream *u); /* the driver has closed the probe's socket */
void upstream_probe_end(struct upstream *u);

#endif
