/* The names under which keys are stored that are not in database 0 (lattice/values/database.h). They are made when a command looks for its keys, and
 * stay until its client's turn ends. Used by the thread that runs the command. */
#ifndef ANNEAL_NET_CLIENTS_NAMES_H
#define ANNEAL_NET_CLIENTS_NAMES_H

#include "lattice/values/database.h"

struct name;
/* Starts as {0}. */
struct names {
    struct name *newest;
};
struct bytes names_add(struct names *names, unsigned database, struct bytes key);
/* Frees the names that were added after `newest` was `until`; with NULL, all. */
void names_forget(struct names *names, const struct name *until);

#endif
