/* Decides whether the next command of a pipeline joins its client's batch (forward.h), or waits for the batch's replies. */
#ifndef ANNEAL_NET_ROUTING_FORWARDING_BATCHING_H
#define ANNEAL_NET_ROUTING_FORWARDING_BATCHING_H

#include "net/routing/forwarding/forward.h"
#include "net/routing/locating/locate.h"

static inline unsigned map_changes(const struct session *s) {
    return host_slot_map(s->host) ? atomic_load(&host_slot_map(s->host)->changes) : 0;
}

/* Lets the call skip the fence, unless the map changes. */
static inline void note_located(struct session *s, const struct key_groups *keys, unsigned changes) {
    session_routing(s)->located_at = key_groups_is_here(keys) && !keys->is_frozen && !keys->is_incoming ? changes : 0;
}

void routing_run_in_own_group(struct call *call); /* here, or at the home of its keys if it is ordered */
void batching_run(struct call *call);             /* for a call that routing_admit_behind has admitted */

#endif
