/* Limits the queues of a PUB socket in bytes: see "Linker wraps" in net/README.md.
 *
 * Each connection has a queue of the newest frames, and all queues share these frames. So the longest queue has all the memory, and the
 * lengths of the newest frames say how many it may keep.
 *
 * Threads: one at a time. */
#ifndef ANNEAL_NET_PEERS_PUB_LIMIT_NNG_H
#define ANNEAL_NET_PEERS_PUB_LIMIT_NNG_H

#include <stddef.h>
#include <stdint.h>

struct pub_limit {
    uint64_t *ends; /* a ring: the bytes of all frames up to the one with this number */
    uint64_t frames_max, newest;
    uint64_t allowed, longest; /* frames in a queue */
};

void pub_limit_init(struct pub_limit *l, uint32_t frames_max);
void pub_limit_fini(struct pub_limit *l);
/* Call these two around nng_send_aio. Queues drop their oldest frames until the new one fits into bytes_max, or is alone. */
void pub_limit_begin(struct pub_limit *l, size_t frame_len, uint64_t bytes_max);
uint64_t pub_limit_end(struct pub_limit *l); /* returns the bytes of the longest queue */

#endif
