/* A leaf's connection to its **upstream**, one member of the cluster: login, heartbeats, and the choice of the member. Sans-I/O: a driver
 * (driver.h) moves its bytes. All other work is done by services, which services.c lists.
 *
 * Threads: the driver's thread calls the services, with no lock held. Any thread may call the functions below, with any locks held. */
#ifndef ANNEAL_NET_LEAF_UPSTREAM_H
#define ANNEAL_NET_LEAF_UPSTREAM_H

#include "net/clients/host.h"
#include "net/leaf/wire/frames.h"
#include "net/leaf/wire/link.h"

struct upstream; /* host->upstream */
struct user;

/* Functions other than `open` and `close` may be NULL. */
struct upstream_service {
    void *(*open)(struct host *h); /* returns the service's state */
    void (*close)(void *state);
    void (*greeted)(void *state);  /* the member has accepted the login */
    bool (*is_ready)(void *state); /* the leaf goes online when all services are */
    void (*online)(void *state);
    void (*offline)(void *state);                      /* a greeted connection has ended, or the leaf gives up waiting for one */
    void (*revoked)(void *state);                      /* the user was deleted, or its rights or the cluster have changed */
    void (*take)(void *state, struct unpacker *frame); /* unpack_fail ends the connection */
    void (*heartbeat)(void *state, int64_t asked_us);  /* all urgent frames that the member sent before this time have come */
    void (*tick)(void *state, int64_t now_us);         /* about every 100 ms */
    bool (*is_busy)(void *state);                      /* answers are outstanding; the leaf waits briefly for them if either end stops */
    void (*report)(void *state, struct leaf_report *report); /* fills in the numbers that it knows */
};
extern const struct upstream_service *const upstream_services[LEAF_SERVICES];

bool upstream_is_wanted(const struct config *config); /* the options make this node a leaf */
void upstream_open(struct host *h);
void upstream_close(struct host *h);

/* CONNECTING: the leaf has just started or lost its connection, and commands wait. OFFLINE: that took too long, and they fail at once. */
enum upstream_stage { UPSTREAM_CONNECTING, UPSTREAM_ONLINE, UPSTREAM_OFFLINE };

void *upstream_state(const struct upstream *u, enum leaf_service service);
enum upstream_stage upstream_stage(const struct upstream *u);
uint64_t upstream_connection(const struct upstream *u);            /* a new number for each greeted connection; 0: there is none */
bool upstream_tag_seed(struct upstream *u, struct hash_seed *out); /* false: the member has not sent the seed */
/* Copies the frame. False: that connection has ended. */
bool upstream_send(struct upstream *u, uint64_t connection, enum leaf_service service, enum leaf_lane lane, struct bytes frame);
void upstream_leave(struct upstream *u, const char *why);          /* ends the connection, and tries the next member */
void upstream_beat_within(struct upstream *u, int64_t stale_ms);   /* the shortest time for which a copy may be served */
struct user *upstream_user(struct upstream *u);                    /* a reference to the rights that the member has sent; NULL: none yet */
void upstream_put_down_error(struct upstream *u, struct buf *out); /* TRYAGAIN, with the reason */

#endif
