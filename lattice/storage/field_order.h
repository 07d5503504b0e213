/* Keeps the order of a hash's fields, as Redis does for a listpack: a new field comes last, and an overwritten one stays in its place.
 *
 * A small hash (small.h) stores its fields in that order. A loose hash has a rank for each field in the notes of its table (core/table.h),
 * until it gets more fields or a longer one than a small hash could hold. So conflicts, which make a hash loose, do not reorder it.
 *
 * Fields that nodes add concurrently are ordered by the clocks of these writes. A field that was overwritten has lost that clock. It is
 * **pinned** then: no new field is put before it.
 *
 * The order is no part of the CRDT, and in no checksum. Messages carry it where their writes do not show it (replication/orders.h).
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_FIELD_ORDER_H
#define ANNEAL_LATTICE_STORAGE_FIELD_ORDER_H

#include "lattice/storage/state.h"

#define ORDERED_FIELDS_MAX SMALL_COUNT_MAX

/* ----------------------------------------------------------- for messages */

#define FIELD_ORDER_ENTRY_BYTES 4U /* 31 bits of a hash of the field's name, and whether it is pinned */
#define FIELD_ORDER_BYTES_MAX (FIELD_ORDER_ENTRY_BYTES * ORDERED_FIELDS_MAX)

/* Returns the order of the live fields. It is empty if the key keeps none. */
struct bytes field_order_encode(const struct key *key, uint8_t room[FIELD_ORDER_BYTES_MAX]);
/* Arranges the fields as `order` says, which may be any bytes. Fields that it lacks count as added later. `key` may be NULL. */
void field_order_apply(struct key *key, struct bytes order);
bool field_is_pinned(const struct handle *handle);

/* A shard keeps orders during a merge. One that gathers the pieces of an answer keeps them as they came, since it has only some fields. */
void field_order_keep(struct shard *shard, uint64_t key_hash, struct bytes order);
struct bytes field_order_kept(const struct shard *shard, uint64_t key_hash);
/* Call it before a merge removes fields. If the key has fields that `order` lacks, the shard keeps a longer order with their places. */
void field_order_complete(struct shard *shard, uint64_t key_hash, struct bytes order);
/* The same for a message without an order: field_orders_fini restores this one. */
void field_order_hold(struct shard *shard, uint64_t key_hash, struct bytes order);
void field_orders_fini(struct shard *shard);

/* ------------------------------------------------------------ for storage */

static inline bool part_has_ranks(const struct part *part) { return part && part->elements.notes; }
/* Iterates over the live fields of a part with ranks. Start with *at = 0; NULL is the end. `is_pinned` may be NULL. */
struct field *ranked_field_next(const struct part *part, size_t *at, bool *is_pinned);

/* The field of a small hash before which one belongs that `e` adds; NULL: at the end. */
const void *field_order_place(const struct shard *shard, const void *small, const struct element *e);
const void *field_order_by_clock(const void *small, const struct element *e); /* the same for a hash that has kept no order */
/* The rank that an element of a small hash gets in the loose form. The element may be a removed one that still has its bytes. */
uint32_t field_order_rank(const void *small, const void *element);
/* Inserts the copy of a small hash's element into the part that the hash becomes. */
void field_order_insert(struct shard *shard, struct part *part, uint64_t hash, void *copy, const void *small, const void *element);
/* Call it when a change has added to a field of a loose hash that has ranks, or no other field. */
void field_order_written(struct shard *shard, struct part *part, const struct handle *handle);

#endif
