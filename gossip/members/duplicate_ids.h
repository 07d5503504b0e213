/* Two processes with one node id (duplicate_ids.c). */
#ifndef ANNEAL_GOSSIP_MEMBERS_DUPLICATE_IDS_H
#define ANNEAL_GOSSIP_MEMBERS_DUPLICATE_IDS_H

#include "gossip/members/sender_info.h"

/* State for each member. It survives a change of the member's process. */
struct member_duplicate {
    struct {
        uint64_t incarnation;
        struct process process;
        char address[GOSSIP_ADDRESS_MAX];
        int64_t until_us; /* the process may be alive, so resets are remembered for it until then */
        uint32_t writers; /* as in struct member_grace */
    } former;             /* the member's previous process; incarnation 0: it has surely ended */
    uint64_t senior;      /* a rival process that has proved to be older */
    int64_t senior_us;    /* when `senior` takes over the member's record */
    int64_t noted_us;
};

/* This node's own state. */
struct own_duplicate {
    bool held;                   /* this process has yielded, and serves no clients */
    int64_t first_us, last_us;   /* the first and last NOTICE_YIELD */
    int64_t lapsed_us, knock_us; /* when `held` last ended; when to ask again */
    uint64_t rival;
    int64_t noted_us;
    uint64_t plan;       /* the last known plan for retiring replicas */
    bool saw_retirement; /* the process that wrote this node's disk was retired */
};

struct member;
int64_t duplicate_started_us(const struct gossip *g);
bool duplicate_admit(struct gossip *g, struct replica_id sender,
                     const struct sender_info *info) MUST_CHECK;             /* false: drop the sender's table */
void duplicate_note_table(struct member *m, const struct sender_info *info); /* the member has sent its table */
void duplicate_stranger(struct gossip *g, struct replica_id sender);         /* a process that is not a member has sent a frame */
bool duplicate_shield(const struct gossip *g, const struct member *m, struct bytes address); /* true: ignore gossip about this address */
/* True: the process takes over the record, whatever its epoch. */
bool duplicate_takes_over(const struct gossip *g, const struct member *m, struct replica_id id);
bool duplicate_awaited(const struct gossip *g, const struct member *m, struct replica_id id); /* resets were remembered for this process */
/* The state for a new process at this address, which replaces the member's current one. */
struct member_duplicate duplicate_displace(const struct gossip *g, const struct member *m, struct bytes address);
bool duplicate_needs_resets(const struct gossip *g); /* a displaced process may be alive, with writes that no member has */
bool duplicate_in_grace(const struct gossip *g, const struct member *m); /* the member's former process has a grace period */
void duplicate_tick(struct gossip *g);

#endif
