/* The bundles of a relay (relay.c). Their content depends on how full the link is. */
#ifndef ANNEAL_GOSSIP_MEMBERS_BUNDLES_H
#define ANNEAL_GOSSIP_MEMBERS_BUNDLES_H

#include "gossip/members/flow.h"

#define LARGE_VALUE_BYTES 4096U
#define BUNDLE_LENGTH_BYTES 4U

/* Sends `parts`, each a whole message, to the targets. */
void bundles_send(struct gossip *g, struct member *const *targets, uint32_t count, struct bytes parts);
void bundle_write(struct gossip *g, struct wire_writer *w, size_t parts_len, struct bytes compressed);
void bundles_note_patches(struct gossip *g, size_t delta_len); /* the next bundle has patches */
void bundles_forget(struct member *m);

#endif
