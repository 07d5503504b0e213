#define _GNU_SOURCE
#include "lattice/expiry/revival_copy.h"

#include "lattice/eviction/lacked.h"
#include "lattice/cache/writes.h"

#define VALUE_BYTES_MOST (64U << 10)
#define HAS_VALUE 1U

void copy_write_head(struct wire_writer *w, const struct copy_head *head) {
    wire_bytes(w, head->key);
    wire_u64(w, type_kind(head->type) + (uint64_t)head->change * (KIND_MASK + 1));
    wire_u64(w, (uint64_t)head->end_ms);
    wire_u64(w, (uint64_t)head->begun_ms);
}

bool plan_open(const struct shard *shard, struct bytes plan, struct wire_reader *r, struct copy_head *head) {
    if (wire_open_from(r, plan, shard->config.replicas, WIRE_FOREIGN) != STATUS_OK) return false;
    head->key = wire_read_bytes(r);
    uint64_t type = wire_read_u64(r);
    head->type = type_of_kind(kind_of(type));
    head->change = (enum string_change)(type / (KIND_MASK + 1) & CHANGE_BYTES);
    head->end_ms = (int64_t)wire_read_u64(r);
    head->begun_ms = (int64_t)wire_read_u64(r);
    return true;
}

void copy_write_value(struct wire_writer *w, const struct copied *c) {
    wire_u64(w, HAS_VALUE);
    wire_bytes(w, c->name);
    wire_bytes(w, c->value);
    wire_u64(w, c->clock);
    wire_u64(w, c->adds_from);
    wire_u64(w, c->end_ms == EXPIRY_NEVER ? 0 : (uint64_t)c->end_ms);
}

bool copy_read_value(struct wire_reader *r, struct copied *c) {
    uint64_t flags = wire_read_u64(r);
    if (!(flags & HAS_VALUE)) return false;
    c->name = wire_read_bytes(r);
    c->value = wire_read_bytes(r);
    c->clock = clock_of(wire_read_u64(r));
    c->adds_from = wire_read_u64(r);
    c->end_ms = (int64_t)wire_read_u64(r);
    if (c->end_ms <= 0) c->end_ms = EXPIRY_NEVER;
    return !r->bad;
}

bool plan_next(struct wire_reader *r, struct copied *out) { return (out->field_hash = wire_read_u64(r)) && copy_read_value(r, out); }

static bool take_earliest(struct write w, void *clock) {
    if (clock_of(w.clock) < *(uint64_t *)clock) *(uint64_t *)clock = clock_of(w.clock);
    return true;
}

struct copied copied_from(const struct shard *shard, const struct handle *handle, const struct element *e, struct scratch *scratch) {
    enum kind kind = kind_of(handle->field_hash);
    const struct type *type = &type_table[type_of_kind(kind)];
    const struct sibling *newest = element_newest(e, shard->config.replicas);
    struct copied c = {.field_hash = handle->field_hash, .end_ms = EXPIRY_NEVER};
    if (handle->field) c.name = field_name(handle->field);
    if (type->read)
        c.value = type->read(e, shard->config.replicas, scratch);
    else if (newest)
        c.value = bytes_of(newest->data, newest->len);
    if (kind == KIND_FIELD && key_ttl_index(handle->key)) c.end_ms = field_life(shard, handle->key, c.name).end_ms;
    each_write_of(e, take_latest_clock, &c.clock);
    c.adds_from = newest ? 0 : c.clock;
    each_write_of(e, take_earliest, &c.adds_from);
    return c;
}

/* ---------------------------------------------------------------- making a copy */

struct making {
    struct wire_writer wire;
    enum key_type type;
    int64_t before_ms; /* 0: all writes are copied */
    uint64_t values;
};

/* Field TTLs name the writer of their value, so they are rewritten from the field's expiry time. */
bool copy_takes_kind(enum kind kind, enum key_type type) {
    if (type == KEY_STRING) return kind == KIND_STRING;
    return kind == KIND_NOTE || (kind_has_field(kind) && !kind_adds(kind) && type != KEY_UNKNOWN && type_shown(kind) == type);
}

bool copy_loses_tags(const struct shard *shard, const struct key *key, uint64_t key_hash, enum key_type type) {
    return type == KEY_STRING && ((key && key_has_notes(key)) || key_lacks_notes(shard, key_hash));
}

static bool begin_element(struct making *m, uint64_t field_hash, uint64_t dots) {
    if (!dots || !copy_takes_kind(kind_of(field_hash), m->type)) return false;
    m->values += kind_of(field_hash) != KIND_NOTE;
    wire_u64(&m->wire, field_hash);
    wire_u64(&m->wire, dots);
    return true;
}

static void write_dot(struct wire_writer *w, struct dot dot, uint64_t first) {
    wire_dot(w, dot);
    wire_u64(w, first);
}

static void copy_element(struct shard *shard, struct handle *handle, void *arg) {
    struct making *m = arg;
    const struct element *e = handle->element;
    struct scratch scratch;
    const struct element values = {.siblings = e->siblings, .sibling_count = e->sibling_count};
    if (m->before_ms && (!e->sibling_count || clock_ms(element_newest(e, shard->config.replicas)->clock) >= m->before_ms)) return;
    if (m->before_ms) e = &values;
    uint64_t dots = e->sibling_count;
    for (uint32_t i = 0; i < e->increment_count; i++) dots += increment_live(&e->increments[i]);
    if (!begin_element(m, handle->field_hash, dots)) return;
    for (uint32_t i = 0; i < e->sibling_count; i++) write_dot(&m->wire, e->siblings[i].dot, 0);
    for (const struct increment *i = e->increments; i && i < e->increments + e->increment_count; i++)
        if (increment_live(i)) write_dot(&m->wire, dot_make(i->replica, i->n), i->gen);
    struct copied c = copied_from(shard, handle, e, &scratch);
    bool is_needed = dots > e->sibling_count || kind_has_runs(kind_of(c.field_hash)) || !dot_is_elsewhere(shard, e->siblings->dot);
    if (is_needed || m->wire.body.len + c.name.len + c.value.len <= VALUE_BYTES_MOST)
        copy_write_value(&m->wire, &c);
    else
        wire_u64(&m->wire, 0);
}

static void copy_lacked(const struct lacked_write *write, void *arg) {
    struct making *m = arg;
    if (!begin_element(m, write->field_hash, 1)) return;
    write_dot(&m->wire, write->dot, 0);
    wire_u64(&m->wire, 0);
}

#define KEY_BYTES_MOST (4U << 20)
#define SAMPLES 8U

bool copy_make(struct shard *shard, struct key *key, struct copy_source of, const struct copy_head *head, struct buf *out) {
    struct making m = {.type = head->type, .before_ms = head->only_older ? head->end_ms : 0};
    struct handle handle;
    if (key && !of.field_hash && key_mem_bytes(key, SAMPLES) > KEY_BYTES_MOST) return false;
    wire_init(&m.wire, shard->config.replicas);
    copy_write_head(&m.wire, head);
    wire_dot(&m.wire, dot_make(self_of(shard), shard_own(shard) + 1));
    wire_context(&m.wire, &shard->context);
    if (!of.field_hash) {
        if (key) key_each_live(shard, key, copy_element, &m);
        lacked_each(shard, of.key_hash, copy_lacked, &m);
    } else if (handle_find(shard, key, of.key_hash, of.field_hash, IN_NO_RUN, &handle)) {
        copy_element(shard, &handle, &m);
    }
    wire_u64(&m.wire, 0);
    bool made = m.values && m.wire.body.len <= KEY_BYTES_MOST;
    if (made) wire_finish(&m.wire, out);
    wire_fini(&m.wire);
    return made;
}

#define SEARCHED_BYTES_MOST (16U << 10)

/* Searches for the hash's low four bytes, with which MessagePack ends a large number. */
bool copy_may_have(struct bytes copy, uint64_t field_hash) {
    uint32_t end = htobe32((uint32_t)field_hash);
    return copy.len > SEARCHED_BYTES_MOST || memmem(copy.data, copy.len, &end, sizeof end);
}
