/* The ports and the Unix socket for clients, and the limits that the options set for them. For main.c. */
#ifndef ANNEAL_NET_MAIN_LISTENERS_POSIX_H
#define ANNEAL_NET_MAIN_LISTENERS_POSIX_H

#include "net/main/start_posix.h"

/* These three return false on failure, explained in a->error. */
bool listeners_fit_clients(struct app *a); /* lowers maxclients if clients could take all file descriptors */
bool listeners_open(struct app *a);        /* needs the host */
bool listeners_check(struct app *a);       /* for check_posix.h */
void listeners_close(struct app *a);

/* For CONFIG SET. Returns false if the process may not open enough files for a new maxclients; *failed and *error are as in config_set. */
bool listeners_allow(const struct app *a, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error);
void listeners_follow_options(struct app *a);

#endif
