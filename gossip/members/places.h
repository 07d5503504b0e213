/* Members that other nodes have replaced (places.c). */
#ifndef ANNEAL_GOSSIP_MEMBERS_PLACES_H
#define ANNEAL_GOSSIP_MEMBERS_PLACES_H

#include "gossip/gossip.h"

struct member;

/* Whether a member has a disk. Merged by maximum, since a node may write its first checkpoint at any time. */
enum disk_use { DISK_UNKNOWN, DISK_NONE, DISK_KEPT };

/* Times are by this node's monotonic clock, and may be before its start. */
struct coming {
    bool known;
    int64_t at_us; /* when the node id came into the cluster */
};

struct member_place {
    struct coming arrival; /* survives restarts of the node */
    enum disk_use disk;
    bool is_reported;
    uint64_t heartbeat; /* the member's last heartbeat that others saw */
    int64_t last_us;    /* when that heartbeat was seen */
    enum { PLACE_OPEN, PLACE_TAKEN, PLACE_TAKEN_AT_ADDRESS } state;
    int64_t taken_us;
};

/* Which members a table lists. Each includes the ones before: NEWS adds a few other absent members, in turn. */
enum named { NAMES_HEARD, NAMES_CHANGED, NAMES_NEWS, NAMES_ALL };
bool member_is_named(const struct gossip *g, uint32_t at, enum named named);

void places_write(struct gossip *g, struct wire_writer *w, enum named named);
void places_read(struct gossip *g, struct wire_reader *r);
void places_met(struct gossip *g);  /* a node has become a member */
void places_tick(struct gossip *g); /* called at every heartbeat */
/* True if the member has no disk, is down, and another node has its place. It then does not count for the majority. */
bool member_is_replaced(const struct gossip *g, const struct member *m);
bool member_is_replaced_for_good(const struct gossip *g, const struct member *m);
/* True if the member's data are lost: it had no disk, and another node has its address. */
bool member_has_ended(const struct member *m);
/* True if the member is in its grace period, although it was neither replaced nor silent for gone_ms. */
bool member_is_expelled(const struct gossip *g, const struct member *m);
/* True if the member's record can be dropped. */
bool member_is_history(const struct gossip *g, const struct member *m);

/* False if all present peers have said that they have no disk. Takes the lock of gossip. */
bool gossip_peer_may_have_disk(struct gossip *g);

#endif
