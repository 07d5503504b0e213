/* An active replica of KeyDB wraps each command:
 *
 *     RREPLAY author commands [database [clock]]
 *
 * `commands` is in RESP, and has an RREPLAY again if the write has come from another server. An author's clock rises, so a write that has
 * come by two ways is known by it. Sans-I/O. */
#ifndef ANNEAL_NET_IMPORT_ENVELOPES_H
#define ANNEAL_NET_IMPORT_ENVELOPES_H

#include "core/bytes.h"

#define ENVELOPE_AUTHORS 64U /* each server start is a new author; beyond this count, the longest silent is forgotten */

/* Starts as {0}. */
struct envelopes {
    struct author {
        uint64_t hash;
        int64_t clock, committed_clock;
    } authors[ENVELOPE_AUTHORS];
    size_t count;
    unsigned depth;
    int64_t sent_ms; /* the time of the last envelope; 0: none yet */
};

struct applier;
bool envelope_apply(struct applier *a, const struct bytes *argv, size_t argc); /* false: the node refuses writes */
void envelopes_roll_back(struct envelopes *e);                                 /* the open transaction will be sent again */

#endif
