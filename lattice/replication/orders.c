#include "lattice/replication/orders.h"

#include <stdlib.h>

#include "core/order.h"

/* ------------------------------------------------------------------ sending */

struct bytes order_to_send(const struct shard *shard, const struct key *key, uint64_t key_hash, uint8_t room[FIELD_ORDER_BYTES_MAX]) {
    bool is_known = key && !shard_has_raft_format(shard) && (shard_is_whole(shard) || key_is_whole(shard, key_hash));
    return is_known ? field_order_encode(key, room) : (struct bytes){0};
}

static void write_unit(struct wire_writer *w, struct bytes key, struct bytes order) {
    wire_u64(w, KIND_ORDER);
    wire_u64(w, FLAG_NAMED);
    wire_bytes(w, key);
    wire_bytes(w, order);
}

void order_write_for_answer(struct wire_writer *w, struct bytes key, struct bytes order) {
    write_unit(w, key, order);
    wire_u64(w, 0); /* no values */
    wire_u64(w, 0); /* no increments */
}

/* True if a later write has replaced the record's value, or reset its increment. */
static bool is_replaced(const struct element *e, const struct record *record) {
    if (!kind_adds(kind_of(record->field_hash))) return !element_find(e, record->dot);
    const struct increment *own = element_increment(e, dot_replica(record->dot));
    return !own || !increment_live(own) || own->gen > dot_counter(record->dot);
}

/* For a write that is not replaced. A concurrent value pins a new field, too. */
static bool may_be_first(const struct delta_orders *o, const struct record *record, const struct handle *field) {
    if (kind_adds(kind_of(record->field_hash))) return element_increment(field->element, dot_replica(record->dot))->gen > o->after;
    return field->element->sibling_count > 1 || !field_is_pinned(field);
}

/* The unit of a replaced write may remove the field on the reader, and a later unit adds it again. */
static bool needs_order(const struct shard *shard, const struct delta_orders *o, const struct record *record, const struct handle *field,
                        bool is_left_out) {
    if (is_left_out && !has_added_fields(shard, o->after)) return false;
    if (is_replaced(field->element, record)) return element_live(field->element);
    return o->for_new_fields && may_be_first(o, record, field);
}

void delta_orders_note(const struct shard *shard, struct delta_orders *o, const struct record *record, const struct handle *field,
                       bool is_left_out) {
    if (o->key_count && o->keys[o->key_count - 1] == record->key_hash) return;
    if (needs_order(shard, o, record, field, is_left_out)) *MORE(o, key) = record->key_hash;
}

void delta_orders_write(const struct shard *shard, struct delta_orders *o, struct wire_writer *w) {
    if (!o->key_count) return;
    qsort(o->keys, o->key_count, sizeof *o->keys, order_u64);
    for (size_t i = 0; i < o->key_count; i++) {
        uint8_t room[FIELD_ORDER_BYTES_MAX];
        const struct key *key = i && o->keys[i] == o->keys[i - 1] ? NULL : shard_key_by_hash(shard, o->keys[i]);
        struct bytes order = order_to_send(shard, key, o->keys[i], room);
        if (order.len <= (o->for_new_fields ? 0 : FIELD_ORDER_ENTRY_BYTES)) continue;
        wire_u64(w, shard_own(shard) - o->after);
        write_unit(w, key_name(key), order);
    }
    mem_free(o->keys);
}

/* ---------------------------------------------------------------- receiving */

static bool is_seen(struct write write, void *shard) { return context_has(&((const struct shard *)shard)->context, write.dot); }

static bool has_new_write(const struct shard *shard, const struct parsed *p, const struct unit *u) {
    for (uint32_t i = 0; i < u->increments_count; i++) {
        const struct increment *one = &p->increments[u->increments_at + i];
        if (increment_live(one) && !context_has(&shard->context, dot_make(one->replica, one->gen))) return true;
    }
    return unit_has_new_dot(shard, p, u);
}

/* An answer that has nothing new for the key may be older than the order here. A long image is read in batches, which may part an order
 * from its fields. */
static bool is_outdated(const struct shard *shard, const struct parsed *p, const struct unit *order) {
    const struct unit *u = order;
    while (u > p->units && u[-1].key_hash == order->key_hash)
        if (has_new_write(shard, p, --u)) return false;
    return u != order;
}

static void apply(struct shard *shard, uint64_t key_hash, struct bytes sent) {
    struct bytes completed = field_order_kept(shard, key_hash);
    field_order_apply(shard_key_by_hash(shard, key_hash), completed.len ? completed : sent);
}

/* A sender that has evicted some fields sends the others without an order. They must not lose their places when they are overwritten. */
static void order_comes(struct shard *shard, uint64_t key_hash, struct bytes sent) {
    uint8_t room[FIELD_ORDER_BYTES_MAX];
    if (sent.len)
        field_order_complete(shard, key_hash, sent);
    else
        field_order_hold(shard, key_hash, order_to_send(shard, shard_key_by_hash(shard, key_hash), key_hash, room));
}

static void orders_of_units_come(struct shard *shard, const struct parsed *p) {
    for (size_t i = 0; i < p->unit_count;) {
        uint64_t hash = p->units[i].key_hash;
        struct bytes sent = {0};
        bool has_field = false;
        for (; i < p->unit_count && p->units[i].key_hash == hash; i++) {
            if (unit_is_order(&p->units[i])) sent = p->units[i].field;
            has_field |= kind_of(p->units[i].field_hash) == KIND_FIELD;
        }
        if (sent.len || has_field) order_comes(shard, hash, sent);
    }
}

void orders_come(struct shard *shard, const struct parsed *p, const struct shard *gathered, const uint64_t *only) {
    const struct key *key;
    if (!gathered) orders_of_units_come(shard, p);
    if (gathered && only) order_comes(shard, *only, field_order_kept(gathered, *only));
    for (struct keys_at at = {0}; gathered && !only && (key = keys_next(gathered, &at));) {
        if (!key_has_fields(key)) continue;
        uint64_t hash = key_hash(gathered, key);
        order_comes(shard, hash, field_order_kept(gathered, hash));
    }
}

void order_join(struct shard *shard, const struct parsed *p, const struct unit *u) {
    bool is_of_delta = u->n;
    if (is_of_delta || !is_outdated(shard, p, u)) apply(shard, u->key_hash, u->field);
}

bool order_is_news(const struct shard *gathered, const struct key *key, uint64_t key_hash, struct shard *to) {
    return field_order_kept(gathered, key_hash).len && (!key || !each_write(key, is_seen, to));
}

void order_join_gathered(const struct shard *gathered, const struct key *key, uint64_t key_hash, struct shard *to) {
    if (order_is_news(gathered, key, key_hash, to)) apply(to, key_hash, field_order_kept(gathered, key_hash));
}
