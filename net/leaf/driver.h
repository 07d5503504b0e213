/* The side of upstream.h that faces the network. The server and the simulator each have a driver. One thread. */
#ifndef ANNEAL_NET_LEAF_DRIVER_H
#define ANNEAL_NET_LEAF_DRIVER_H

#include "net/leaf/upstream.h"
#include "net/node/mailbox.h"

/* No function blocks, or calls back. The leaf numbers its sockets, and has at most two at a time. */
struct upstream_driver {
    void (*dial)(void *arg, uint64_t socket, const char *address);   /* HOST:PORT */
    size_t (*write)(void *arg, uint64_t socket, struct bytes bytes); /* returns the bytes taken. Step when the socket is writable again */
    void (*close)(void *arg, uint64_t socket);
    void (*put_password)(void *arg, struct buf *out); /* may be NULL */
    void *arg;
    struct waker waker; /* for upstream_step */
    const char *name;   /* the default for leaf-name; may be NULL */
};

void upstream_drive(struct upstream *u, const struct upstream_driver *driver); /* NULL: closes the sockets, and detaches the driver */
int64_t upstream_step(struct upstream *u);                                     /* returns when to call again */
bool upstream_is_busy(struct upstream *u);                                     /* true while answers are outstanding */
/* Call upstream_step after each of the next two functions. A socket that the driver reports as closed gets no `close`. */
void upstream_received(struct upstream *u, uint64_t socket, struct bytes bytes);
void upstream_closed(struct upstream *u, uint64_t socket, const char *why); /* also if the dial has failed */

#endif
