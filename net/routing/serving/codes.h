/* The scripts that a line has brought since its last FORGET (protocol.h). Requests that wait for another thread keep a reference, so that
 * a later FORGET does not take their scripts. NULL is an empty set.
 *
 * Threads: any. */
#ifndef ANNEAL_NET_ROUTING_SERVING_CODES_H
#define ANNEAL_NET_ROUTING_SERVING_CODES_H

#include "core/bytes.h"

struct codes;
void codes_add(struct codes **all, struct bytes text);
struct script *codes_find(struct codes *all, uint64_t hash); /* returns a reference, or NULL */
struct codes *codes_keep(struct codes *all);
void codes_drop(struct codes **all);

#endif
