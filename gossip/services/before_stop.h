/* For a node that stops or leaves: finds out which writes and values only it has (before_stop.c). Any thread, but one at a time for each struct
 * before_stop. */
#ifndef ANNEAL_GOSSIP_SERVICES_BEFORE_STOP_H
#define ANNEAL_GOSSIP_SERVICES_BEFORE_STOP_H

#include <stdbool.h>
#include <stdint.h>

struct gossip;
struct gossip_handover;
struct before_stop;
struct before_stop *before_stop_new(struct gossip *g);
void before_stop_free(struct before_stop *p);

/* The writes that are applied now came from a disk or an object store, so they do not count until a peer is reached. */
void before_stop_loaded(struct before_stop *p);
/* Call this about every second. It keeps what members have confirmed before they fell silent, which gossip forgets when they are down. */
void before_stop_remember(struct before_stop *p);
/* Excludes this node's later writes from the check. */
void before_stop_mark(struct before_stop *p);

/* Tells the members that this node is stopping, and that its data end with it. */
void before_stop_announce(struct before_stop *p);
/* True if members that keep running, or have a disk, have all writes that this node is responsible for. */
bool before_stop_has_heir(struct before_stop *p);

struct before_stop_news {
    uint64_t unconfirmed; /* writes that no other member is known to have, with their values; 0 if there is no other member */
    uint32_t lagging;     /* members that are connected and not down, and lack writes or messages of this node, or unconfirmed writes */
    bool fetching;        /* a region with room has only ghosts of some writes of this node */
    bool may_come;        /* a member that is not down may still confirm something, if only on a new connection */
    bool unlimited;       /* a member is not known to evict, or to get ghosts */
    bool sending;         /* messages are queued for a reachable member */
};
/* Reports the progress. It also sends delayed writes, and lets members fetch the values of their ghosts.
 * gossip_request_acks makes members confirm sooner. */
struct before_stop_news before_stop_look(struct before_stop *p);

/* Lets members with room fetch the values that only this node has. Call it repeatedly until it returns false. */
bool before_stop_hand_over(struct before_stop *p);
const struct gossip_handover *before_stop_values(const struct before_stop *p); /* the result of the last round */

#endif
