/* When the ghost of an APPEND replaces a long string, the old bytes are kept here as a **prefix** of the new value. A fetch names that
 * prefix, and only the rest crosses the link.
 *
 *   prefix := 0 | length head hash           head: its first bytes, by which the sender finds it
 *   SUFFIX := key-hash hash front rest       HELD is front, the prefix and rest */
#ifndef ANNEAL_GOSSIP_EVICTION_PREFIXES_H
#define ANNEAL_GOSSIP_EVICTION_PREFIXES_H

#include "gossip/replication/replication.h"

struct prefix_name {
    uint64_t len, hash;
    uint8_t head[16];
};

void prefix_keep(void *gossip, uint64_t key_hash, struct bytes text);
void prefix_drop(struct gossip *g, uint64_t key_hash);
node_listener prefixes_drop;
uint64_t prefixes_bytes(const struct gossip *g);

void prefix_write_name(struct gossip *g, struct wire_writer *w, uint64_t key_hash);
void prefix_read_name(struct wire_reader *r, struct prefix_name *out);
/* Turns the message into a SUFFIX if it contains the prefix. */
void prefix_leave_out(struct gossip *g, struct wire_writer *message, uint64_t key_hash, const struct prefix_name *name);
message_reader suffix_read;

#endif
