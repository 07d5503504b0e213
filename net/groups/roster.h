/* The nodes of all groups: the members of the mesh, each with the **announcement** that it sends about twice a second (gossip/services/streams.h).
 *
 *   announcement := flags view group-view map-hash map-weight holders keys bytes beacon(6) obstacle count quit* [capacity profile]
 *
 * It is packed as core/pack.h says.
 *
 * Threads: any. */
#ifndef ANNEAL_NET_GROUPS_ROSTER_H
#define ANNEAL_NET_GROUPS_ROSTER_H

#include "net/clients/profile.h"
#include "net/node/mailbox.h"
#include "net/node/node.h"
#include "net/groups/claims.h"

#define ANNOUNCEMENT_QUITS 4U
#define ANNOUNCEMENT_BEACON 6U /* the numbers of a struct beacon (net/clients/sentinel.h) */
#define OBSTACLE_BYTES 160U

/* The numbers are part of the wire format. */
enum announcement_flag {
    ANNOUNCEMENT_POSTED = 1,
    ANNOUNCEMENT_LOADED = 2,    /* the node has its group's data */
    ANNOUNCEMENT_SERVES = 4,    /* the node also has a slot map, and takes forwarded requests */
    ANNOUNCEMENT_READY = 8,     /* see ready_why_not */
    ANNOUNCEMENT_HAS_KEYS = 16, /* the node has keys from before the first map, or members without a group that may take some */
    ANNOUNCEMENT_UNSURE = 32,   /* see gossip_awaits_cluster */
    ANNOUNCEMENT_LEVELED = 64,  /* always set, except by release 0.5.0 at format level 1, which cannot migrate slots */
    ANNOUNCEMENT_EVICTS = 128,
    ANNOUNCEMENT_SMALLER = 4096,     /* a larger member of the group keeps the keys that the node evicts */
    ANNOUNCEMENT_PERSISTS = 1 << 13, /* the node has a write-ahead log, `save` or an object store */
    ANNOUNCEMENT_VOLATILE = 1 << 14, /* the node has no persistence, and no checkpoint */
    ANNOUNCEMENT_ORPHANS = 1 << 15,  /* the node has found keys of other groups */
    ANNOUNCEMENT_WITNESS = 1 << 16,  /* the node has also seen slots leave its group (migration/orphans.c) */
    ANNOUNCEMENT_SAVING = 1 << 20,   /* the node is writing the checkpoint that starts its temporary write-ahead log */
    ANNOUNCEMENT_SETTLED = 1 << 21,  /* the node needs no migration tombstones (migration/returns.c) */
};

/* How much data a node has and can hold. Its announcement says so.
 *
 *   capacity := maxmemory ssd decided bytes evicts count (slot bytes)*        packed as core/pack.h says */

#define HEAVY_SLOTS_MAX 16U

struct capacity {
    uint64_t maxmemory; /* 0: no limit */
    uint64_t ssd_bytes; /* ssd-max-size */
    uint64_t decided_bytes;
    uint64_t bytes; /* size of the merged keys, in memory and on the SSD */
    bool evicts;    /* the node's policy allows eviction */
    size_t heavy_count;
    struct heavy_slot {
        unsigned slot;
        uint64_t bytes;
    } heavy[HEAVY_SLOTS_MAX]; /* see migration/migrator.c */
};

struct capacity capacity_of(struct node *node); /* without heavy slots */

struct announcement {
    unsigned flags;
    uint64_t view, group_view;     /* hashes of the member lists of the node's mesh and group */
    uint64_t map_hash, map_weight; /* 0: the node has no slot map */
    uint64_t holders;              /* a hash of the groups in that map */
    uint64_t keys, bytes;
    uint64_t beacon[ANNOUNCEMENT_BEACON];
    char obstacle[OBSTACLE_BYTES]; /* why the slot migration that the node coordinates is stalled */
    size_t quit_count;
    uint64_t quits[ANNOUNCEMENT_QUITS]; /* ballots that the node will never commit */
    struct capacity capacity;
    struct profile profile;
};

struct roster_node {
    uint64_t node;
    struct group_id group; /* empty for a node with `voter only` */
    char address[GOSSIP_ADDRESS_MAX];
    bool is_self, is_near; /* is_near: in this node's region */
    bool is_up;            /* the node is up, and connected to this one */
    bool is_reachable;     /* is_up, and the announcement is fresh */
    int64_t round_trip_us; /* 0: unknown */
    struct announcement announcement;
};
static inline bool roster_node_has(const struct roster_node *f, unsigned flags) {
    return f->is_reachable && (f->announcement.flags & flags) == flags;
}

/* Members that have not left and are not gone, in the order of their ids. Starts as {0}. */
struct roster_nodes {
    struct roster_node *at;
    size_t count;
};
/* NOLINTNEXTLINE(bugprone-macro-parentheses): the first argument names a new variable */
#define ROSTER_EACH(f, all) for (const struct roster_node *f = (all)->at; (all)->count && (f) < (all)->at + (all)->count; (f)++)
void roster_nodes_fini(struct roster_nodes *all);
const struct roster_node *roster_nodes_find(const struct roster_nodes *all, uint64_t node);  /* NULL: unknown node */
uint64_t roster_nodes_view(const struct roster_nodes *all, const struct group_id *group);    /* `group` NULL: all groups */
size_t roster_nodes_groups(const struct roster_nodes *all, struct group_id out[GROUPS_MAX]); /* sorted */
uint64_t view_with(uint64_t view, uint64_t node);

struct roster *roster_new(struct node *node);
void roster_free(struct roster *r);
void roster_wake_by(struct roster *r, struct waker waker); /* rung when an announcement's flags or quits change */
void roster_post(struct roster *r, const struct announcement *own);
int64_t roster_every_us(size_t nodes);                        /* the time between a node's announcements */
void roster_look(struct roster *r, struct roster_nodes *out); /* replaces *out. No lock of gossip or of a shard may be held */

#endif
