/* The server's driver of a leaf (driver.h). It runs in its caller's thread. */
#ifndef ANNEAL_NET_LEAF_DRIVER_POSIX_H
#define ANNEAL_NET_LEAF_DRIVER_POSIX_H

#include "net/leaf/driver.h"

struct leaf_driver;

struct leaf_driver *leaf_driver_open(struct host *h, struct buf *error); /* NULL: *error says why */
/* Steps the leaf, and polls once for at most 100 ms. Returns false if extra_fd (-1: none) has become readable. */
bool leaf_driver_run(struct leaf_driver *d, int extra_fd);
void leaf_driver_close(struct leaf_driver *d); /* after upstream_drive(NULL), and after the clients' threads have ended */
/* Reads upstream-password-file, if that is set. False: *error says why. */
bool leaf_driver_read_password(const struct config *config, struct buf *password, struct buf *error);

#endif
