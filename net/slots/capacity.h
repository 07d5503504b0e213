/* How much data a node has and can hold. From format level 3 on, its announcement says so (roster.h).
 *
 *   capacity := maxmemory ssd decided bytes evicts count (slot bytes)*        packed as core/pack.h says */
#ifndef ANNEAL_NET_SLOTS_CAPACITY_H
#define ANNEAL_NET_SLOTS_CAPACITY_H

#include "core/pack.h"
#include "net/node/node.h"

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
void capacity_pack(const struct capacity *c, struct buf *out);
void capacity_unpack(struct unpacker *u, struct capacity *out);

#endif
