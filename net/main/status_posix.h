/* Keeps the line "Status:" of systemctl status current: why the node is not ready, or its first health condition. */
#ifndef ANNEAL_NET_MAIN_STATUS_POSIX_H
#define ANNEAL_NET_MAIN_STATUS_POSIX_H

#include "net/clients/host.h"

/* Starts a thread, since the main thread is busy while the node loads. NULL: that has failed. */
struct status_thread *status_thread_open(struct host *h);
void status_thread_close(struct status_thread *t); /* accepts NULL */
void status_tell(struct bytes text);               /* does nothing without systemd */

#endif
