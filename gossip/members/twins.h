/* Two processes with one node id (twins.c). */
#ifndef ANNEAL_GOSSIP_MEMBERS_TWINS_H
#define ANNEAL_GOSSIP_MEMBERS_TWINS_H

#include "gossip/members/card.h"

/* Of a member. It stays when another process takes the record. */
struct twin {
    struct {
        uint64_t incarnation;
        struct process process;
        char address[GOSSIP_ADDRESS_MAX];
        int64_t until_us; /* it may be alive, so resets are remembered for it until then */
        uint32_t writers; /* as in struct member_grace */
    } former;             /* the process before; its incarnation is 0 if it has ended for sure */
    uint64_t senior;      /* a process that has shown that it was there first, */
    int64_t senior_us;    /* and when it gets the record */
    int64_t noted_us;
};

/* Of this node. */
struct twins {
    bool held;                   /* it serves no clients, */
    int64_t first_us, last_us;   /* because it was told to yield at these times */
    int64_t lapsed_us, knock_us; /* when that last ended; when it asks again */
    uint64_t rival;
    int64_t noted_us;
    uint64_t plan;       /* the last one for retiring replicas that it knew of */
    bool saw_retirement; /* of the process that wrote its disk */
};

struct member;
int64_t twins_started_us(const struct gossip *g);
bool twins_admit(struct gossip *g, struct replica_id sender, const struct card *card) MUST_CHECK; /* false: drop its table */
void twins_heard(struct member *m, const struct card *card);                                      /* the member has sent its table */
void twins_stranger(struct gossip *g, struct replica_id sender); /* a process that is no member has sent a frame */
bool twins_shield(const struct gossip *g, const struct member *m,
                  struct bytes address); /* hearsay of a process at this address does not count */
bool twins_takes_over(const struct gossip *g, const struct member *m, struct replica_id id); /* it gets the record, whatever its epoch */
bool twins_awaited(const struct gossip *g, const struct member *m, struct replica_id id);    /* resets were remembered for this process */
struct twin twins_displace(const struct gossip *g, const struct member *m,
                           struct bytes address); /* for the record of a process at this address */
bool twins_need_resets(const struct gossip *g);   /* a process that is no member may be alive, with writes that nobody has */
bool twins_in_grace(const struct gossip *g, const struct member *m); /* the member's former process has a grace period */
void twins_tick(struct gossip *g);

#endif
