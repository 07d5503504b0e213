#include "lattice/cache/revival_copy.h"

#include "lattice/cache/lacked.h"
#include "lattice/cache/writes.h"

#define VALUE_BYTES_MOST (64U << 10)
#define HAS_VALUE 1U

static void write_head(struct wire_writer *w, const struct copy_head *head) {
    wire_bytes(w, head->key);
    wire_u64(w, type_kind(head->type));
    wire_u64(w, (uint64_t)head->end_ms);
    wire_u64(w, (uint64_t)head->begun_ms);
}

bool plan_open(const struct shard *shard, struct bytes plan, struct wire_reader *r, struct copy_head *head) {
    if (wire_open_from(r, plan, shard->config.replicas, WIRE_FOREIGN) != STATUS_OK) return false;
    head->key = wire_read_bytes(r);
    head->type = type_of_kind(kind_of(wire_read_u64(r)));
    head->end_ms = (int64_t)wire_read_u64(r);
    head->begun_ms = (int64_t)wire_read_u64(r);
    return true;
}

static void write_value(struct wire_writer *w, const struct copied *c) {
    wire_u64(w, HAS_VALUE);
    wire_bytes(w, c->name);
    wire_bytes(w, c->value);
    wire_u64(w, c->clock);
    wire_u64(w, c->adds_from);
    wire_u64(w, c->end_ms == EXPIRY_NEVER ? 0 : (uint64_t)c->end_ms);
}

static bool read_value(struct wire_reader *r, struct copied *c) {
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

bool plan_next(struct wire_reader *r, struct copied *out) { return (out->field_hash = wire_read_u64(r)) && read_value(r, out); }

static bool take_latest(struct write w, void *clock) {
    if (clock_of(w.clock) > *(uint64_t *)clock) *(uint64_t *)clock = clock_of(w.clock);
    return true;
}

static bool take_earliest(struct write w, void *clock) {
    if (clock_of(w.clock) < *(uint64_t *)clock) *(uint64_t *)clock = clock_of(w.clock);
    return true;
}

/* `e` is the handle's element, or a part of it. */
static struct copied copied_from(const struct shard *shard, const struct handle *handle, const struct element *e, struct scratch *scratch) {
    enum kind kind = kind_of(handle->field_hash);
    const struct type *type = &type_table[type_of_kind(kind)];
    const struct sibling *newest = element_newest(e, shard->config.replicas);
    struct copied c = {.field_hash = handle->field_hash, .end_ms = EXPIRY_NEVER};
    if (handle->field) c.name = field_name(handle->field);
    if (type->read)
        c.value = type->read(e, shard->config.replicas, scratch);
    else if (newest)
        c.value = bytes_of(newest->data, newest->len);
    if (kind == KIND_FIELD && key_agenda(handle->key)) c.end_ms = field_life(shard, handle->key, c.name).end_ms;
    each_write_of(e, take_latest, &c.clock);
    c.adds_from = newest ? 0 : c.clock;
    each_write_of(e, take_earliest, &c.adds_from);
    return c;
}

/* ---------------------------------------------------------------- making one */

struct making {
    struct wire_writer wire;
    enum key_type type;
    int64_t before_ms; /* 0: all writes are copied */
    uint64_t values;
};

/* Terms name the writer of their value, so they are written anew from the field's end. */
static bool is_copied(enum kind kind, enum key_type type) {
    if (type == KEY_STRING) return kind == KIND_STRING;
    return kind == KIND_NOTE || (kind_has_field(kind) && !kind_adds(kind) && type != KEY_UNKNOWN && type_shown(kind) == type);
}

static bool begin_element(struct making *m, uint64_t field_hash, uint64_t dots) {
    if (!dots || !is_copied(kind_of(field_hash), m->type)) return false;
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
        write_value(&m->wire, &c);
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
    write_head(&m.wire, head);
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

/* --------------------------------------------------------------- reading one */

struct comparing {
    struct shard *shard;
    struct key *key;
    uint64_t key_hash, field_hash;
    struct copy_head head;
    struct context seen;
    struct wire_reader copy;
    struct wire_writer plan;
    struct earlier_copies earlier;
    bool is_prolonged, lacks_value;
};

static void look_at_expiry(const struct lacked_write *write, void *arg) {
    struct comparing *c = arg;
    c->is_prolonged |= write->field_hash == KIND_EXPIRY && write->at_ms > c->head.begun_ms && !context_has(&c->seen, write->dot);
}

/* The expiry of a key that was begun after the end is no prolongation, unless that key was revived. */
static bool is_not_revived(struct write w, void *type) { return !is_revived(type_kind(*(enum key_type *)type), w.clock); }

/* Writes in the copy's causal context belong to the expired key, even if a fast clock gave them a later timestamp. */
static bool is_after_end(struct write w, void *arg) {
    const struct comparing *c = arg;
    return clock_ms(w.clock) >= c->head.end_ms && !context_has(&c->seen, w.dot);
}

static bool is_no_new_begin(struct write w, void *c) { return !(w.clock & MARK_FIRST) || !is_after_end(w, c); }

static void find_prolongation(struct comparing *c) {
    struct view view;
    const struct element *e = c->key ? key_expiry_element(c->key, &view) : &(struct element){0};
    bool is_new = !c->earlier.is_planned &&
                  (c->earlier.begun_ms >= c->head.end_ms || (c->key && !each_write(c->key, is_no_new_begin, c))) &&
                  (!c->key || each_write(c->key, is_not_revived, &c->head.type));
    for (const struct sibling *s = e->siblings; s && s < e->siblings + e->sibling_count; s++)
        if (marks_of(s->clock) != MARK_WEAK && (!is_new || clock_ms(s->clock) < c->head.end_ms))
            look_at_expiry(&(struct lacked_write){KIND_EXPIRY, s->dot, expiry_time(s->data)}, c);
    if (!is_new) lacked_each(c->shard, c->key_hash, look_at_expiry, c);
}

/* Only HEXPIRE and HPERSIST prolong a field: other writes keep its end, or replace it. */
static void find_field_prolongation(struct comparing *c, uint64_t field_hash) {
    struct handle field, given;
    struct buf name = {0};
    if (!c->key || !key_agenda(c->key) || !handle_find(c->shard, c->key, c->key_hash, field_hash, IN_NO_RUN, &field)) return;
    if (each_write_of(field.element, is_after_end, c) || field_expiry(c->shard, c->key, field.field) <= c->head.begun_ms) return;
    bool is_new =
        !c->earlier.is_planned && c->earlier.begun_ms >= c->head.end_ms && each_write_of(field.element, is_not_revived, &c->head.type);
    term_name(&name, field_name(field.field), TERM_GIVEN);
    if (handle_find(c->shard, c->key, c->key_hash, shard_field_hash(c->shard, KIND_TERM, buf_bytes(&name)), IN_NO_RUN, &given))
        for (uint32_t i = 0; i < given.element->sibling_count; i++) {
            const struct sibling *s = &given.element->siblings[i];
            c->is_prolonged |= !context_has(&c->seen, s->dot) && (!is_new || clock_ms(s->clock) < c->head.end_ms);
        }
    buf_fini(&name);
}

/* What this node has of the writes of one copied element. */
struct presence {
    bool any_is_new, any_is_here, any_is_gone;
    bool has_base; /* a value is new or here */
    const struct sibling *value;
};

static struct presence read_dots(struct comparing *c, struct wire_reader *r, uint64_t field_hash, const struct element *e) {
    struct presence p = {0};
    for (uint64_t count = wire_read_u64(r); count && !r->bad; count--) {
        struct dot dot = wire_read_dot(r);
        uint64_t first = wire_read_u64(r);
        const struct increment *entry = first ? element_increment(e, dot_replica(dot)) : NULL;
        const struct sibling *value = first ? NULL : element_find(e, dot);
        if (value && (!p.value || clock_of(value->clock) > clock_of(p.value->clock))) p.value = value;
        bool is_new = !context_has(&c->shard->context, dot);
        bool is_here = value || (entry && entry->gen == first && entry->floor_n < dot_counter(dot) && increment_live(entry)) ||
                       dot_is_evicted(c->shard, c->key_hash, field_hash, dot);
        p.any_is_new |= is_new;
        p.any_is_here |= is_here;
        p.any_is_gone |= !is_here && (first ? vclock_get(&c->shard->context.applied, dot_replica(dot)) >= first : !is_new);
        p.has_base |= !first && (is_new || is_here);
    }
    return p;
}

static void compare_element(struct comparing *c, uint64_t field_hash, struct buf *removed) {
    static const struct element nothing;
    struct copied one = {.field_hash = field_hash};
    struct wire_reader dots = c->copy;
    struct scratch scratch;
    struct handle handle;
    read_dots(c, &c->copy, field_hash, &nothing);
    bool has_value = read_value(&c->copy, &one);
    c->copy.bad |= !is_copied(kind_of(field_hash), c->head.type) ||
                   (has_value && field_hash != KIND_STRING && shard_field_hash(c->shard, kind_of(field_hash), one.name) != field_hash);
    c->copy.bad |=
        (c->field_hash && field_hash != c->field_hash) || (c->head.type == KEY_STRING && (field_hash != KIND_STRING || one.name.len));
    if (c->copy.bad) return;
    bool found = c->key && handle_find(c->shard, c->key, c->key_hash, field_hash, one.name, &handle);
    struct presence p = read_dots(c, &dots, field_hash, found ? handle.element : &nothing);
    bool was_reset = !c->earlier.begun_ms && p.any_is_gone && !p.has_base; /* the sum has a part that a client has removed */
    if ((!p.any_is_new && !p.any_is_here) || was_reset) {
        buf_put(removed, &(uint64_t){htobe64(field_hash)}, sizeof field_hash);
        return;
    }
    if (p.value && !has_value) {
        struct sibling value = *p.value;
        one = copied_from(c->shard, &handle, &(struct element){.siblings = &value, .sibling_count = 1}, &scratch);
    }
    if (found && kind_of(field_hash) == KIND_FIELD && key_agenda(c->key) && (p.any_is_here || c->field_hash)) {
        struct field_life life = field_life(c->shard, c->key, field_name(handle.field));
        if (life.has_end && (one.end_ms == EXPIRY_NEVER || life.end_ms > one.end_ms)) one.end_ms = life.end_ms;
    }
    c->lacks_value |= !has_value && !p.value;
    wire_u64(&c->plan, field_hash);
    write_value(&c->plan, &one);
}

void copy_compare(struct shard *shard, struct copy_source of, struct bytes copy, struct earlier_copies earlier, struct buf *plan,
                  struct buf *removed) {
    struct comparing c = {shard, shard_key_by_hash(shard, of.key_hash), of.key_hash, of.field_hash, .earlier = earlier};
    if (!plan_open(shard, copy, &c.copy, &c.head)) return;
    struct dot made = wire_read_dot(&c.copy);
    c.copy.bad = c.copy.bad || context_has(&shard->context, made); /* it has come before, and the removal with it */
    c.copy.bad = c.copy.bad || !wire_read_context(&c.copy, &c.seen) || shard_ref(shard, c.head.key).hash != of.key_hash;
    wire_init(&c.plan, shard->config.replicas);
    write_head(&c.plan, &c.head);
    if (!c.copy.bad && of.field_hash) find_field_prolongation(&c, of.field_hash);
    if (!c.copy.bad && !of.field_hash) find_prolongation(&c);
    for (uint64_t field_hash; !c.copy.bad && (field_hash = wire_read_u64(&c.copy));) compare_element(&c, field_hash, removed);
    wire_u64(&c.plan, 0);
    if (c.is_prolonged && !c.lacks_value && !c.copy.bad) wire_finish(&c.plan, plan);
    wire_fini(&c.plan);
    wire_close(&c.copy);
    context_fini(&c.seen);
}
