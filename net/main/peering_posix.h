/* Opens the ports for peers as the options say, and looks up the names in `join`. For main.c. */
#ifndef ANNEAL_NET_MAIN_PEERING_POSIX_H
#define ANNEAL_NET_MAIN_PEERING_POSIX_H

#include "core/thread_posix.h"
#include "net/main/start_posix.h"
#include "net/peers/address.h"

/* Sets a->replicator and a->address, and a->join to addresses that all have a port. False: a->error says why. */
bool peering_open(struct app *a);
bool peering_check(struct app *a, struct peer_ports *ports); /* sets the addresses, but does not listen */

struct peering_names {
    struct app *app;
    struct stepper stepper;
    size_t count;
    struct join_name {
        char entry[GOSSIP_ADDRESS_MAX];
        struct address address;
        int64_t due_us;
        uint64_t lookups, misses; /* misses: consecutive failed lookups */
        bool has_failed;
    } at[GOSSIP_JOINS_MAX];
};

/* Needs the node. Call it before the first step of gossip. False: a->error says why. */
bool peering_names_open(struct app *a, struct peering_names *names);
void peering_names_close(struct peering_names *names);

#endif
