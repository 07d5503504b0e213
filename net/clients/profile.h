/* The text fields that a node announces about itself. They travel with its beacon (sentinel.h).
 *
 *   profile := ip hostname nodename bus-port cross-slot sentinel-port sentinel-tls-port        packed as core/pack.h says */
#ifndef ANNEAL_NET_CLIENTS_PROFILE_H
#define ANNEAL_NET_CLIENTS_PROFILE_H

#include "core/config.h"
#include "core/pack.h"

#define PROFILE_TEXT_BYTES 256U
#define PROFILE_PACKED_MAX (4 * (PROFILE_TEXT_BYTES + 2) + 8)

struct profile {
    char ip[PROFILE_TEXT_BYTES], hostname[PROFILE_TEXT_BYTES], nodename[PROFILE_TEXT_BYTES]; /* the options cluster-announce-* */
    uint16_t bus_port, sentinel_port, sentinel_tls_port;
    char cross_slot[PROFILE_TEXT_BYTES]; /* commands whose keys were in several slots, as in "exec=20 sunionstore=3" */
};

struct host;
void profile_of(const struct host *h, struct profile *out); /* the gossip lock may be held */
void profile_pack(const struct profile *p, struct buf *out);
void profile_unpack(struct unpacker *u, struct profile *out); /* zeroes *out on error */

/* Adds up the cross-slot commands of several profiles. `sums` starts as {0}. */
void profile_add_cross_slot(const struct profile *p, struct buf *sums);
void profile_put_cross_slot(struct buf *sums, struct buf *out); /* the most frequent first; frees `sums` */

#endif
