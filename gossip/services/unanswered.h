/* The nodes that were asked and have not answered. */
#ifndef ANNEAL_GOSSIP_SERVICES_UNANSWERED_H
#define ANNEAL_GOSSIP_SERVICES_UNANSWERED_H

#include <stddef.h>
#include <stdint.h>

/* Returns the place of the node among them. NULL: it has answered, or was not asked. */
static inline uint64_t *unanswered_find(uint64_t *nodes, uint32_t count, uint64_t node) {
    for (uint32_t i = 0; i < count; i++)
        if (nodes[i] == node) return &nodes[i];
    return NULL;
}

#endif
