/* Callbacks from retire.c to its node. Each may be NULL, and runs under the lock of gossip. */
#ifndef ANNEAL_GOSSIP_RETIRE_H
#define ANNEAL_GOSSIP_RETIRE_H

#include <stdbool.h>
#include <stdint.h>

struct retire_config {
    int64_t after_ms; /* the delay before ended replicas are retired; 0: never retire */
    /* Makes the node's current state durable. It is polled until it returns true; `anew` marks the first call. */
    bool (*secure)(void *self, bool anew);
    bool (*logs)(void *self);                    /* the disk always has the newest member table */
    void (*stepped)(void *self, uint32_t shard); /* a shard has got a step */
    void (*retired)(void *self);                 /* this node has taken a step in all shards */
};

#endif
