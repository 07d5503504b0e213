/* The requests of a coordinator that moves keys, for a slot migration or a change of the decided keys. A participant queues them, and
 * answers them in order. Each of the two protocols defines its own kinds and answers.
 *
 *   request := kind number text        packed as core/pack.h says */
#ifndef ANNEAL_NET_ROUTING_TRANSFER_REQUESTS_H
#define ANNEAL_NET_ROUTING_TRANSFER_REQUESTS_H

#include "core/fifo.h"
#include "gossip/services/streams.h"

struct transfer_request {
    struct fifo_link link;
    unsigned kind;
    uint64_t number;
    struct bytes text;
    bool is_malformed;
    bool has_begun;      /* it has run before, and had to wait */
    const char *failure; /* a handler may set it; NULL: none has */
};

void transfer_request_send(struct gossip *g, uint64_t stream, unsigned kind, uint64_t number, struct bytes text);
void transfer_requests_add(struct fifo *queue, struct bytes message, unsigned kind_count); /* mem_free frees a request with its text */
void transfer_requests_fini(struct fifo *queue);

#endif
