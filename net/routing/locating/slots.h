/* The hash slots of Redis Cluster. Clients compute slots too, so the result must match Redis exactly. */
#ifndef ANNEAL_NET_ROUTING_LOCATING_SLOTS_H
#define ANNEAL_NET_ROUTING_LOCATING_SLOTS_H

#include "core/pack.h"

#define SLOTS 16384U

/* CRC-16/XMODEM of the key, or of its hash tag: the text between its first { and the next }, unless that is empty. */
unsigned slot_of(struct bytes key);
bool slot_is_wild(struct bytes pattern); /* true if the pattern may match keys in any slot */

/* Starts as {0}. */
struct slot_set {
    uint64_t bits[SLOTS / 64];
};
static inline bool slot_set_has(const struct slot_set *s, unsigned slot) { return s->bits[slot / 64] >> (slot % 64) & 1; }
static inline void slot_set_add(struct slot_set *s, unsigned slot) { s->bits[slot / 64] |= UINT64_C(1) << (slot % 64); }
unsigned slot_set_count(const struct slot_set *s);
static inline void slot_set_fill(struct slot_set *s) { memset(s, 0xff, sizeof *s); }
/* slots := count (first last)*, in ascending order */
void slot_set_pack(const struct slot_set *s, struct buf *out);
void slot_set_unpack(struct unpacker *u, struct slot_set *out);

#endif
