/* Consumer groups of streams. The elements of a group stand at the key of its stream, next to the entries, and have a kind of their own.
 * Names sort first by group, then by part:
 *
 *   name     := hash of the group's name (8) | part (1) | rest
 *
 *   part         rest                 value                                              one for
 *   POSITION     node (8)             which entries have been delivered, and the name    each node that has written to the group
 *   CONSUMER     the consumer's name  when it was seen last (8)                          each consumer
 *   PENDING      the entry's id (16)  time of delivery (8) | deliveries (8) | dot | consumer   each entry that is not acknowledged
 *
 * Positions. Entries of another node may arrive below the last id that was delivered. So a position says for each **writer** of entries,
 * that is, for each replica, how far it has been read: up to an id, and up to the counter of a dot. This is enough, since the ids that one
 * replica writes grow, and its writes arrive in their order. Example: `a` has written 1-1 and 5-1, and both are delivered. Now 3-1 of `b`
 * arrives. Nothing of `b` has been read yet, so it is delivered next. The counter matters if a stream is removed and begins anew with lower
 * ids, while another node reads it.
 *
 *   position := epoch (8) | entries read + 1 (8) | base (16) | count (2) | (writer (5) | id (16) | counter (6))* | name of the group
 *
 * Entries up to `base` count as delivered, whoever wrote them. XGROUP CREATE and SETID set it.
 *
 * Merging. A node writes only its own position, so positions of a group are never lost when nodes take turns. What the group has delivered
 * is the union: the greatest id for each writer, and the greatest base. XGROUP SETID may go back, so it begins a new epoch; positions of
 * older epochs do not count. A group exists while it has a position. Pending entries are read as other elements are: the newest write, and
 * XACK removes what it has seen.
 *
 * Pending entries that are not in the stream. Redis drops them when they are claimed, since their entries were removed. Here an entry may
 * also be on its way: `a` has written it, `b` has delivered it, and `c` has heard of `b` only. So a pending entry has the **dot** of its
 * entry, as writer (5) | counter (6). If `c` has heard of that write, then the entry was removed.
 *
 *   XREADGROUP and XREADGROUP    both may deliver the same entry. It is then pending for the consumer that was served later
 *   XACK and XCLAIM              the entry stays pending for the new consumer
 *   XGROUP DESTROY, XREADGROUP   the group lives on, with what was delivered meanwhile. A read that delivers nothing writes no position
 *   XGROUP CREATE on two nodes   one group. What one of them has delivered is delivered
 *
 * The functions take any bytes, since a peer may have sent them. */
#ifndef ANNEAL_LATTICE_GROUP_H
#define ANNEAL_LATTICE_GROUP_H

#include "core/bytes.h"
#include "lattice/values/stream.h"

enum group_part { GROUP_POSITION, GROUP_CONSUMER, GROUP_PENDING };

#define GROUP_PREFIX_BYTES 9u
#define GROUP_PENDING_BYTES (GROUP_PREFIX_BYTES + STREAM_ID_BYTES)

struct group_name {
    uint64_t group; /* hash of the group's name */
    enum group_part part;
    struct bytes rest;
};
/* Returns false if it is none. */
bool group_read_name(struct bytes name, struct group_name *out);
struct bytes group_write_prefix(uint64_t group, unsigned part, uint8_t out[GROUP_PREFIX_BYTES]); /* what names of this part begin with */
/* Replaces the content of `out`. */
struct bytes group_write_name(const struct group_name *name, struct buf *out);
struct bytes group_write_pending_name(uint64_t group, struct stream_id id, uint8_t out[GROUP_PENDING_BYTES]);

/* ---------------------------------------------------------------- positions */

#define GROUP_READ_UNKNOWN (-1)
#define GROUP_WRITERS_MAX 256u /* of more, those with the lowest ids are forgotten, and `base` rises to them */

/* An entry, by what matters for positions. In a position: the greatest id and the greatest counter of all that has been delivered of a
 * writer. */
struct group_entry {
    uint64_t writer; /* position_writer_id */
    struct stream_id id;
    uint64_t counter; /* of its dot */
};

/* Starts as {0}, which has delivered nothing. */
struct group_position {
    bool there; /* group_join_position has read one */
    uint64_t epoch;
    int64_t read; /* how many entries the group has read, as Redis counts; GROUP_READ_UNKNOWN */
    struct stream_id base;
    struct group_entry *writers; /* owned */
    uint32_t count, cap;
};
void group_position_fini(struct group_position *position);
void group_position_copy(struct group_position *to, const struct group_position *from); /* to is overwritten, and reuses its memory */

bool group_has_delivered(const struct group_position *position, const struct group_entry *entry);
/* The greatest id of all: what clients see as the last delivered id. */
struct stream_id group_last(const struct group_position *position);
void group_deliver(struct group_position *position, const struct group_entry *entry);
/* True if all that `other` has delivered is delivered in `position`. */
bool group_covers(const struct group_position *position, const struct group_position *other);

/* Appends a position as the value of an element. */
void group_put_position(struct buf *out, const struct group_position *position, struct bytes name);
/* Adds the position that is the value of an element. One that is malformed adds nothing. */
void group_join_position(struct group_position *into, struct bytes value);
struct bytes group_position_name(struct bytes value); /* the name of the group */

/* ----------------------------------------------------- consumers and entries */

struct group_pending {
    int64_t time_ms; /* of the last delivery */
    uint64_t deliveries;
    struct bytes consumer;
    uint64_t writer, counter; /* the entry's dot. 0: the entry was written together with this, or before it by the same node */
};
/* After XNACK, an entry belongs to no consumer, and any may claim it at once. */
static inline bool group_is_released(const struct group_pending *p) { return !p->time_ms && !p->consumer.len; }
static inline bool group_is_pending_for(struct group_pending p, struct bytes consumer) {
    return bytes_equal(p.consumer, consumer) && !group_is_released(&p);
}
/* The count stays at its maximum, which XNACK FATAL sets. */
static inline uint64_t group_count_delivery(uint64_t deliveries) { return deliveries + (deliveries != INT64_MAX); }
void group_put_pending(struct buf *out, const struct group_pending *pending);
struct group_pending group_read_pending(struct bytes value);

#define GROUP_SEEN_BYTES 8u
struct bytes group_write_seen(int64_t seen_ms, uint8_t out[GROUP_SEEN_BYTES]);
int64_t group_read_seen(struct bytes value);

#define GROUP_NEVER_ACTIVE (-1)
#define GROUP_TIMES_BYTES 16u
struct group_times { /* of a consumer: lattice/operations/consumers.h */
    int64_t seen_ms, active_ms;
};
struct bytes group_write_times(struct group_times times, uint8_t out[GROUP_TIMES_BYTES]);
struct group_times group_read_times(struct bytes value); /* a seen time alone stands for both */

#endif
