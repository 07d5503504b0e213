/* The addresses of the option `join` (joins.c). */
#ifndef ANNEAL_GOSSIP_MEMBERS_JOINS_H
#define ANNEAL_GOSSIP_MEMBERS_JOINS_H

#include "gossip/gossip.h"

/* An address of the option `join`. It has a link of its own until a member is found there. */
struct join {
    char address[GOSSIP_ADDRESS_MAX];
    int link;
    bool up, is_self;
    bool answered;           /* another node has answered there at some time */
    int64_t self_us;         /* when this node last found itself there; 0: never */
    struct replica_id found; /* who answered; {0}: nobody yet */
    int64_t said_us;         /* when the last join message was sent */
    uint32_t unanswered;     /* join messages since the last answer */
};

struct joins {
    struct join at[GOSSIP_JOINS_MAX];
    uint32_t count;
};

void joins_start(struct gossip *g);
void joins_tick(struct gossip *g);
void joins_free(struct gossip *g);
void joins_answered(struct gossip *g, uint64_t token, struct replica_id sender); /* a table has answered the one with this token */
bool joins_may_hide_node(struct gossip *g); /* a node that no member knows may be at one of the addresses */
bool members_are_joining(struct gossip *g); /* no node answers at some address */
void members_hangup_join(struct gossip *g, struct join *j);

#endif
