/* Sends the order of a hash's fields (storage/field_order.h) as a unit of KIND_ORDER. The order stands in place of a field's name, and the
 * unit has no value. So a release that does not know the kind finds nothing to merge.
 *
 *   an answer              lists fields by their hashes, so each key's fields are followed by their order
 *   a delta                lists writes in their order. It needs the unit only if the write that added a field is gone, or if clocks disagree
 *   a delta for the store  also if it adds a field, since a restore reads the writes of one node after those of another
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_ORDERS_H
#define ANNEAL_LATTICE_REPLICATION_ORDERS_H

#include "lattice/replication/units.h"
#include "lattice/storage/field_order.h"

/* The order to send, or none: only a node that has all fields knows it. `key` may be NULL. */
struct bytes order_to_send(const struct shard *shard, const struct key *key, uint64_t key_hash, uint8_t room[FIELD_ORDER_BYTES_MAX]);
void order_write_for_answer(struct wire_writer *w, struct bytes key, struct bytes order);

/* The hashes whose orders a delta needs. The delta has this node's writes after `after`. */
struct delta_orders {
    uint64_t after;
    bool for_new_fields; /* the delta may add fields, and its reader cannot place them by their clocks */
    uint64_t *keys;      /* hashes; may repeat */
    size_t key_count, key_cap;
};
static inline bool has_added_fields(const struct shard *shard, uint64_t after) { return shard->field_added > after; }
static inline struct delta_orders delta_orders_begin(const struct shard *shard, uint64_t after, bool is_for_store) {
    return (struct delta_orders){after, .for_new_fields = (is_for_store || shard->has_later_clock) && has_added_fields(shard, after)};
}
/* Call it for each record of a field that is here, unless the record's value is here too and `for_new_fields` is false. `is_left_out`: the
 * delta has no unit for the record. */
void delta_orders_note(const struct shard *shard, struct delta_orders *o, const struct record *record, const struct handle *field,
                       bool is_left_out);
void delta_orders_write(const struct shard *shard, struct delta_orders *o, struct wire_writer *w); /* frees `keys` */

static inline bool unit_is_order(const struct unit *u) { return kind_of(u->field_hash) == KIND_ORDER && u->flags & FLAG_NAMED; }
/* Call it before an answer removes what its sender has overwritten, and field_orders_fini after the merge. The answer's units are in
 * `gathered`, or else in `p`. `only` is the hash of one key, or NULL for all. */
void orders_come(struct shard *shard, const struct parsed *p, const struct shard *gathered, const uint64_t *only);
/* Call it after the key's other units, and before the shard's context has their dots. */
void order_join(struct shard *shard, const struct parsed *p, const struct unit *u);
/* The same for a key that was gathered. Call it after its elements were added to `to`. `key` is NULL if they may have replaced ghosts. */
void order_join_gathered(const struct shard *gathered, const struct key *key, uint64_t key_hash, struct shard *to);
/* Whether order_join_gathered would take the order. A key without a new write may be older than the order here. */
bool order_is_news(const struct shard *gathered, const struct key *key, uint64_t key_hash, struct shard *to);

#endif
