/* The service LEAF_LINK. Each frame is urgent, and has one item. A later release may append fields. The leaf sends:
 *
 *   PING      asked-us revision           its first frame. asked-us: by its own clock
 *   REPORT    numbers                     those of LEAF_REPORT
 *
 * The member sends:
 *
 *   GREETING  cluster databases now-ms user revision cluster-name
 *                                         its first frame. user: name and rules as in ACL SETUSER, without passwords.
 *                                         cluster-name: seeds the hashes of tags, so it is empty unless the user may run PURGE
 *   PONG      asked-us now-ms leaves      now-ms: the cluster's time. leaves: how many it serves
 *   HOLD      1 or 0                      the leaf shall keep its bulk pieces back, or go on
 *   GOODBYE                               the member stops soon, but still answers
 *   ERROR     text                        its last frame
 *   REVOKED   text                        in place of ERROR, if the user's rights have changed or ended
 *
 * Both send:
 *
 *   CONFIRM   probes arrived-us           so many further probes (channel.c) have come */
#ifndef ANNEAL_NET_LEAF_WIRE_LINK_H
#define ANNEAL_NET_LEAF_WIRE_LINK_H

#include "core/pack.h"

enum link_item { LINK_CONFIRM, LINK_PING, LINK_REPORT, LINK_GREETING, LINK_PONG, LINK_HOLD, LINK_GOODBYE, LINK_ERROR, LINK_REVOKED };

#define LEAF_NAME_MAX 100
#define LEAF_NAME_OF_PROBE "(probe)"              /* a connection with this name may only ping, and does not count as a leaf */
#define LINK_NUMBER_MAX ((UINT64_C(1) << 52) - 1) /* so sums and differences cannot overflow */

/* A leaf behind NAT cannot be scraped, so it reports these metrics to its member. stale_ms: the age of its last heartbeat. */
#define LEAF_REPORT(X) X(round_trip_us) X(stale_ms) X(copies) X(hits) X(misses) X(used_memory)
struct leaf_report {
#define X(name) uint64_t name;
    LEAF_REPORT(X)
#undef X
};

struct channel;
void link_send(struct channel *c, enum link_item item, const uint64_t *numbers, size_t count);
void link_send_text(struct channel *c, enum link_item item, const uint64_t *numbers, size_t count, struct bytes text);
void link_send_greeting(struct channel *c, const uint64_t numbers[3], struct bytes user, struct bytes cluster_name);
void link_send_report(struct channel *c, const struct leaf_report *report);
struct leaf_report link_take_report(struct unpacker *frame);
static inline int64_t link_number(struct unpacker *frame) { return (int64_t)unpack_at_most(frame, LINK_NUMBER_MAX); }
static inline bool link_has_revision(struct unpacker *frame) { return unpack_more(frame) && unpack_at_most(frame, UINT16_MAX); }
bool link_is_name(struct bytes name); /* true for a valid leaf name */

#endif
