/* Keeps the groups of a cluster apart (groups.c), and couples a node's group gossip with its mesh gossip (mesh.c). */
#ifndef ANNEAL_GOSSIP_MEMBERS_GROUPS_H
#define ANNEAL_GOSSIP_MEMBERS_GROUPS_H

#include <stdatomic.h>

#include "gossip/gossip.h"

/* NAMED: the sender was started with the name; otherwise it has the name from a member. MESH: the sender info is of a mesh. SEVERAL: the sender's
 * cluster has other groups. REFUSED: the sender was refused, and does not serve. */
enum { LABEL_NAMED = 1, LABEL_MESH = 2, LABEL_SEVERAL = 4, LABEL_REFUSED = 8 };

struct label {
    char name[GOSSIP_GROUP_MAX];
    uint64_t flags;
};

struct groups {
    uint64_t mesh_tag;
    char stored[GOSSIP_GROUP_MAX]; /* the name in a stored table, if it is not this node's */
    bool in_doubt;                 /* data and members predate this node's group, and no member has answered yet */
    bool refused;                  /* this node was refused, and stays so until it restarts */
    int64_t noted_us;
    /* mesh.c */
    atomic_bool has_news;      /* the other gossip instance needs an update */
    _Atomic int64_t couple_us; /* when to couple the instances even without news */
    bool other_answered;       /* `join` has answered in the other gossip */
    struct mesh_news {
        bool has_joined; /* the mesh has joined */
        bool awaited;    /* a member of this group is up only in the mesh */
        bool several;    /* there are other groups */
        enum unfit unfit;
    } mesh;
};

struct sender_info;
void groups_start(struct gossip *g);
void groups_tick(struct gossip *g);
void label_write(struct gossip *g, struct wire_writer *w); /* appends the label to a sender info */
void label_read(struct wire_reader *r, struct label *out);
void groups_save(const struct gossip *g, struct wire_writer *w); /* appends the label to the stored member table */
void groups_restore(struct gossip *g, struct wire_reader *r, bool is_own);
/* False: the sender of this table must not be a member. */
bool groups_admit(struct gossip *g, struct replica_id sender, const struct sender_info *info) MUST_CHECK;
/* True if a process that is not a member may belong to another group. Then only a table that groups_admit accepts may be read. */
bool groups_suspect(struct gossip *g, struct replica_id sender);
/* True while the mesh may still bring members of this node's group. */
bool groups_await_mesh(const struct gossip *g);

#endif
