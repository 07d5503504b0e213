/* Holds the records of one transferred key (key_transfer.h) until all have come, so that a failed transfer has not touched its target.
 * They count in used_memory with about the size that the key will have. So eviction or OOM comes before the first record is written. */
#ifndef ANNEAL_NET_ROUTING_TRANSFER_KEY_STAGE_H
#define ANNEAL_NET_ROUTING_TRANSFER_KEY_STAGE_H

#include "core/fifo.h"
#include "net/routing/transfer/key_transfer.h"

/* Starts as {0}. */
struct key_stage {
    struct fifo records;
    bool is_whole;
    uint64_t key_bytes;      /* an estimate; 0 for a key in one record */
    uint64_t bytes, counted; /* the size of the records, and the amount added to used_memory */
};

bool key_stage_add(struct key_stage *s, struct node *node, struct bytes records) MUST_CHECK; /* false: they are malformed */
void key_stage_peek(const struct key_stage *s, struct key_transfer *out);                    /* the first record, which must exist */
void key_stage_pop(struct key_stage *s, struct node *node);
void key_stage_fini(struct key_stage *s, struct node *node);

#endif
