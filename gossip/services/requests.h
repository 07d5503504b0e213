/* The open requests of one service to other nodes: asks.c, fetch.c, key_names.c or census.c.
 *
 * A request is a struct that begins with its id: the hash of its key, or request_id of its number. The service owns that struct. */
#ifndef ANNEAL_GOSSIP_SERVICES_REQUESTS_H
#define ANNEAL_GOSSIP_SERVICES_REQUESTS_H

#include <pthread.h>

#include "core/bytes.h"
#include "core/table.h"

struct requests {
    pthread_mutex_t lock; /* guards the table and its requests */
    struct table table;   /* holds no memory while it is empty */
    struct mem_account account;
};

static inline uint64_t request_id(uint64_t number) { return rng_mix(&number); } /* one-to-one */
static inline bool request_has_id(void *request, const void *id) { return *(uint64_t *)request == *(const uint64_t *)id; }
static inline void *requests_find(const struct requests *r, uint64_t id) { return table_find(&r->table, id, request_has_id, &id); }
static inline void requests_add(struct requests *r, void *request) { table_insert(&r->table, *(uint64_t *)request, request, &r->account); }

static inline void requests_remove(struct requests *r, const void *request) {
    table_remove(&r->table, *(const uint64_t *)request, request, &r->account);
    if (!r->table.count) table_fini(&r->table, &r->account);
}

/* A node list has the ids of the nodes that have answered a request, or that have yet to. */
static inline void node_list_add(struct buf *list, uint64_t node) { buf_put(list, &node, sizeof node); }

static inline uint8_t *node_list_find(const struct buf *list, uint64_t node) {
    for (size_t at = 0; at < list->len; at += sizeof node)
        if (memcmp(list->data + at, &node, sizeof node) == 0) return list->data + at;
    return NULL;
}

static inline bool node_list_remove(struct buf *list, uint64_t node) {
    uint8_t *found = node_list_find(list, node);
    if (found) memmove(found, list->data + (list->len -= sizeof node), sizeof node);
    return found;
}

#endif
