/* The scripts that a stream has brought since its last FORGET (protocol.h). Requests that wait for another thread keep a reference, so that
 * a later FORGET does not take their scripts. NULL is an empty set.
 *
 * Threads: any. */
#ifndef ANNEAL_NET_ROUTING_SERVING_FORWARDED_SCRIPTS_H
#define ANNEAL_NET_ROUTING_SERVING_FORWARDED_SCRIPTS_H

#include "core/bytes.h"

struct forwarded_scripts;
void forwarded_scripts_add(struct forwarded_scripts **all, struct bytes text);
struct script *forwarded_scripts_find(struct forwarded_scripts *all, uint64_t hash); /* returns a reference, or NULL */
struct forwarded_scripts *forwarded_scripts_keep(struct forwarded_scripts *all);
void forwarded_scripts_drop(struct forwarded_scripts **all);

#endif
