/* Keeps the member up to date on the prefixes that the leaf's clients track with BCAST. Any thread. */
#ifndef ANNEAL_NET_LEAF_BROADCASTS_H
#define ANNEAL_NET_LEAF_BROADCASTS_H

#include "net/commands/engine/command.h"

struct broadcasts *broadcasts_new(struct host *h);
void broadcasts_free(struct broadcasts *b);
void broadcasts_set_connection(struct broadcasts *b, uint64_t connection); /* 0: the connection has ended */
void broadcasts_tick(struct broadcasts *b);
void broadcasts_confirm(struct broadcasts *b, uint64_t number); /* call it when TRACKED arrives */
/* Runs CLIENT TRACKING. If it adds prefixes, its reply waits until the member tracks them, unless the leaf is offline. */
void broadcasts_run(struct broadcasts *b, struct call *call);

#endif
