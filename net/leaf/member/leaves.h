/* The leaves of a member. A client's connection becomes a leaf's by ANNEAL LEAF, and carries frames from then on. Services, which
 * services.c lists, answer them. Sans-I/O.
 *
 * Threads: the connection's client thread reads and writes frames, and answers heartbeats. Each client thread has a runner
 * (net/routing/serving/runner.h), which runs the services and sessions of some of the leaves. */
#ifndef ANNEAL_NET_LEAF_MEMBER_LEAVES_H
#define ANNEAL_NET_LEAF_MEMBER_LEAVES_H

#include "net/clients/session.h"
#include "net/clients/thread_port.h"
#include "net/leaf/wire/frames.h"
#include "net/node/mailbox.h"

struct leaves; /* host->leaves */
struct leaf;   /* one connection; it lives until all services have detached */
struct leaf_runner;

/* Called by the leaf's runner, with no lock held. Each function may be NULL. */
struct member_service {
    void *(*open_common)(struct host *h); /* in leaves_serve; returns the state that all runners use at once */
    void (*close_common)(void *common);
    void *(*open)(struct host *h, struct leaf_runner *r); /* before a runner's first leaf; returns the state that its leaves share */
    void (*close)(void *shared);
    void *(*attach)(void *shared, struct leaf *leaf); /* returns the state for this leaf */
    void (*detach)(void *state);
    void (*take)(void *state, struct unpacker *frame); /* unpack_fail ends the connection, with an error */
    void (*has_room)(void *state);                     /* after leaf_has_room or leaf_has_large_room has returned false */
    void (*heartbeat)(void *state);                    /* in the connection's thread: may send urgent frames ahead of the heartbeat */
    int64_t (*step)(void *shared, int64_t now_us);     /* after each wake; returns when it is due again */
};

extern const struct member_service *const member_services[LEAF_SERVICES];

void leaves_open(struct host *h);
void leaves_close(struct host *h);
const char *leaves_accept(struct session *s, struct bytes name); /* for ANNEAL LEAF; returns NULL, or its error */

/* ------------------------------------------------------------------ serving */

/* Makes `count` runners; until then, ANNEAL LEAF is refused. `timer` asks for leaves_step. Without `threads`, that also calls leaves_run. */
void leaves_serve(struct leaves *all, struct waker timer, const struct thread_port *threads, unsigned count);
int64_t leaves_step(struct leaves *all);              /* keeps the runners' deadlines, in one thread; returns when it is due again */
void leaves_run(struct leaves *all, unsigned thread); /* in that thread, whenever it is woken */
void leaves_stop(struct leaves *all);                 /* after the clients' sessions are freed, and their threads have ended */

/* ---------------------------------------------------------- within a runner */

struct copy_changes *leaf_runner_changes(struct leaf_runner *r);

/* ------------------------------------------- any thread, with any locks held */

void leaves_say_goodbye(struct leaves *all); /* the leaves move on once they have their replies, and no new ones are accepted */
size_t leaves_count(const struct leaves *all);
void *leaves_common(const struct leaves *all, enum leaf_service service); /* NULL before leaves_serve */
void leaf_runner_wake(struct leaf_runner *r);
struct leaf_runner *leaf_runner(const struct leaf *leaf);
void *leaf_state(const struct leaf *leaf, enum leaf_service service);
struct host *leaf_host(const struct leaf *leaf);
struct account *leaf_account(const struct leaf *leaf); /* a change of its rights ends the connection */
const char *leaf_address(const struct leaf *leaf);
/* Copies the frame. A leaf with too many unread ones is disconnected. */
void leaf_send(struct leaf *leaf, enum leaf_service service, enum leaf_lane lane, struct bytes frame);
void leaf_receive(struct leaf *leaf, enum leaf_service service, struct bytes frame); /* as if the leaf had sent it now */
bool leaf_has_room(struct leaf *leaf);                                               /* false: begin nothing that makes more bulk frames */
bool leaf_has_large_room(struct leaf *leaf);        /* for frames in LANE_LARGE, which leaf_has_room does not count */
void leaf_charge(struct leaf *leaf, int64_t bytes); /* memory that a service holds for it, or releases. Too much disconnects it */
bool leaf_has_failed(const struct leaf *leaf);
void leaf_fail(struct leaf *leaf, const char *why); /* tells the leaf, and ends the connection soon */

#endif
