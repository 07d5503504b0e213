#define _GNU_SOURCE
#include "lattice/cache/revival_copy.h"

#include <stdlib.h>

#include "lattice/cache/lacked.h"
#include "lattice/cache/spill.h"
#include "lattice/cache/writes.h"
#include "lattice/replication/units.h"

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

static const struct element nothing;

#define SEARCHED_BYTES_MOST (16U << 10)

/* MessagePack ends a large number with these bytes. */
bool copy_may_have(struct bytes copy, uint64_t field_hash) {
    uint32_t end = htobe32((uint32_t)field_hash);
    return copy.len > SEARCHED_BYTES_MOST || memmem(copy.data, copy.len, &end, sizeof end);
}

struct comparing {
    struct shard *shard;
    struct key *key;
    uint64_t key_hash, field_hash;
    struct copy_head head;
    struct context seen;
    struct wire_reader copy;
    struct wire_writer plan;
    struct earlier_copies earlier;
    struct bytes kept_field; /* the name of a copied element that this node has not removed */
    bool is_prolonged, lacks_value, needs_record;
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

static uint64_t given_term_hash(const struct shard *shard, struct bytes field) {
    struct buf name = {0};
    term_name(&name, field, TERM_GIVEN);
    uint64_t hash = shard_field_hash(shard, KIND_TERM, buf_bytes(&name));
    buf_fini(&name);
    return hash;
}

static const struct element *given_term(const struct comparing *c, struct bytes field, struct handle *handle) {
    bool found =
        c->key && key_agenda(c->key) && handle_find(c->shard, c->key, c->key_hash, given_term_hash(c->shard, field), IN_NO_RUN, handle);
    return found ? handle->element : &nothing;
}

/* Only HEXPIRE and HPERSIST prolong a field: other writes keep its end, or replace it. */
static void find_field_prolongation(struct comparing *c, uint64_t field_hash) {
    struct handle field, given;
    if (!c->key || !key_agenda(c->key) || !handle_find(c->shard, c->key, c->key_hash, field_hash, IN_NO_RUN, &field)) return;
    if (each_write_of(field.element, is_after_end, c) || field_expiry(c->shard, c->key, field.field) <= c->head.begun_ms) return;
    bool is_new =
        !c->earlier.is_planned && c->earlier.begun_ms >= c->head.end_ms && each_write_of(field.element, is_not_revived, &c->head.type);
    const struct element *term = given_term(c, field_name(field.field), &given);
    for (const struct sibling *s = term->siblings; s && s < term->siblings + term->sibling_count; s++)
        c->is_prolonged |= !context_has(&c->seen, s->dot) && (!is_new || clock_ms(s->clock) < c->head.end_ms);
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

/* False if no value of the element is evicted here. */
static bool plan_evicted(struct comparing *c, struct wire_reader dots, uint64_t field_hash) {
    bool any = false;
    for (uint64_t count = wire_read_u64(&dots); count && !dots.bad; count--) {
        struct dot dot = wire_read_dot(&dots);
        if (wire_read_u64(&dots) || !dot_is_evicted(c->shard, c->key_hash, field_hash, dot)) continue;
        wire_u64(&c->plan, field_hash);
        wire_u64(&c->plan, 0);
        wire_dot(&c->plan, dot);
        any = c->needs_record = true;
    }
    return any;
}

static void compare_element(struct comparing *c, uint64_t field_hash, struct buf *removed) {
    struct copied one = {.field_hash = field_hash};
    struct wire_reader dots = c->copy, dots_again = c->copy;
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
    if (!p.value && !has_value) {
        c->lacks_value = c->lacks_value || !c->is_prolonged || !plan_evicted(c, dots_again, field_hash);
        return;
    }
    if (has_value && p.any_is_here) c->kept_field = one.name;
    if (!has_value) {
        struct sibling value = *p.value;
        one = copied_from(c->shard, &handle, &(struct element){.siblings = &value, .sibling_count = 1}, &scratch);
    }
    if (found && kind_of(field_hash) == KIND_FIELD && key_agenda(c->key) && (p.any_is_here || c->field_hash)) {
        struct field_life life = field_life(c->shard, c->key, field_name(handle.field));
        if (life.has_end && (one.end_ms == EXPIRY_NEVER || life.end_ms > one.end_ms)) one.end_ms = life.end_ms;
    }
    wire_u64(&c->plan, field_hash);
    write_value(&c->plan, &one);
}

struct asking {
    const struct context *seen;
    uint64_t term_hash;
    struct wire_writer wire;
    bool any;
};

static void ask_if_unseen(const struct lacked_write *write, void *arg) {
    struct asking *a = arg;
    if (write->field_hash != a->term_hash || context_has(a->seen, write->dot)) return;
    wire_dot(&a->wire, write->dot);
    a->any = true;
}

/* Ghosts show that no client has removed the field here, but not when it ends. After an earlier copy, a term may be of the new field. */
static void ask_about_terms(const struct comparing *c, struct bytes copy, struct buf *question) {
    if (!c->kept_field.data || c->earlier.begun_ms) return;
    struct asking a = {.seen = &c->seen, .term_hash = given_term_hash(c->shard, c->kept_field)};
    struct handle handle;
    const struct element *term = lacked_element(c->shard, c->key_hash, c->field_hash) ? given_term(c, c->kept_field, &handle) : &nothing;
    wire_init(&a.wire, c->shard->config.replicas);
    wire_bytes(&a.wire, copy);
    lacked_each(c->shard, c->key_hash, ask_if_unseen, &a);
    for (uint32_t i = 0; i < term->sibling_count; i++) ask_if_unseen(&(struct lacked_write){a.term_hash, term->siblings[i].dot, 0}, &a);
    if (a.any) wire_finish(&a.wire, question);
    wire_fini(&a.wire);
}

void copy_compare(struct shard *shard, struct copy_source of, struct bytes copy, struct earlier_copies earlier, struct comparison *out) {
    struct comparing c = {shard, shard_key_by_hash(shard, of.key_hash), of.key_hash, of.field_hash, .earlier = earlier};
    if (!plan_open(shard, copy, &c.copy, &c.head)) return;
    struct dot made = wire_read_dot(&c.copy);
    c.copy.bad = c.copy.bad || context_has(&shard->context, made); /* it has come before, and the removal with it */
    c.copy.bad = c.copy.bad || !wire_read_context(&c.copy, &c.seen) || shard_ref(shard, c.head.key).hash != of.key_hash;
    wire_init(&c.plan, shard->config.replicas);
    write_head(&c.plan, &c.head);
    if (!c.copy.bad && of.field_hash) find_field_prolongation(&c, of.field_hash);
    if (!c.copy.bad && !of.field_hash) find_prolongation(&c);
    for (uint64_t field_hash; !c.copy.bad && (field_hash = wire_read_u64(&c.copy));) compare_element(&c, field_hash, &out->removed);
    wire_u64(&c.plan, 0);
    c.lacks_value |= c.needs_record && !shard_is_spilled(shard, of.key_hash);
    if (c.is_prolonged && !c.lacks_value && !c.copy.bad) wire_finish(&c.plan, &out->plan);
    if (!c.is_prolonged && of.field_hash && !c.copy.bad) ask_about_terms(&c, copy, &out->question);
    out->needs_record = c.needs_record;
    wire_fini(&c.plan);
    wire_close(&c.copy);
    context_fini(&c.seen);
}

/* ------------------------------------------------------- answering a question */

static bool read_only_field(struct comparing *c, struct copied *out) {
    wire_read_dot(&c->copy);
    if (!wire_read_context(&c->copy, &c->seen) || wire_read_u64(&c->copy) != c->field_hash) return false;
    read_dots(c, &c->copy, c->field_hash, &nothing);
    return read_value(&c->copy, out) && c->head.type == KEY_HASH && shard_ref(c->shard, c->head.key).hash == c->key_hash &&
           shard_field_hash(c->shard, KIND_FIELD, out->name) == c->field_hash;
}

static int64_t latest_asked_ms(const struct comparing *c, struct wire_reader *dots, struct bytes field) {
    struct handle handle;
    const struct element *term = given_term(c, field, &handle);
    int64_t latest_ms = 0;
    for (struct dot dot = wire_read_dot(dots); !dots->bad; dot = wire_read_dot(dots)) {
        const struct sibling *one = element_find(term, dot);
        if (one && term_time(*one) > latest_ms) latest_ms = term_time(*one);
    }
    return latest_ms;
}

void question_answer(struct shard *shard, struct copy_source of, struct bytes question, struct buf *copy, struct buf *plan) {
    struct comparing c = {shard, shard_key_by_hash(shard, of.key_hash), of.key_hash, .field_hash = of.field_hash};
    struct wire_reader r;
    struct copied one;
    if (wire_open_from(&r, question, shard->config.replicas, WIRE_FOREIGN) != STATUS_OK) return;
    struct bytes text = wire_read_bytes(&r);
    bool is_open = !r.bad && plan_open(shard, text, &c.copy, &c.head);
    one.end_ms = is_open && read_only_field(&c, &one) ? latest_asked_ms(&c, &r, one.name) : INT64_MIN;
    if (one.end_ms > 0 && one.end_ms > c.head.begun_ms) {
        wire_init(&c.plan, shard->config.replicas);
        write_head(&c.plan, &c.head);
        wire_u64(&c.plan, of.field_hash);
        write_value(&c.plan, &one);
        wire_u64(&c.plan, 0);
        wire_finish(&c.plan, plan);
        wire_fini(&c.plan);
        buf_put_bytes(copy, text);
    }
    if (is_open) wire_close(&c.copy);
    context_fini(&c.seen);
    wire_close(&r);
}

/* -------------------------------------------------------- values from the SSD */

struct spilled_values {
    struct spilled_value {
        struct dot dot;
        struct copied copied;
    } * items;
    size_t item_count, item_cap;
};

/* A hash with terms never spills, so no field has an end. */
static struct spilled_values values_by_dot(const struct parsed *p) {
    struct spilled_values all = {0};
    for (const struct unit *u = p->units; u && u < p->units + p->unit_count; u++)
        for (uint32_t i = 0; i < u->dots_count; i++) {
            const struct payload *one = &p->payloads[u->dots_at + i];
            *MORE(&all, item) = (struct spilled_value){one->dot, {u->field_hash, one->clock, u->field, one->value, EXPIRY_NEVER, 0}};
        }
    if (all.item_count) qsort(all.items, all.item_count, sizeof *all.items, dot_compare);
    return all;
}

static bool fill_elements(struct wire_reader *r, const struct spilled_values *all, struct wire_writer *w) {
    for (struct copied c; (c.field_hash = wire_read_u64(r));) {
        if (!read_value(r, &c)) {
            struct dot dot = wire_read_dot(r);
            const struct spilled_value *one = all->item_count ? bsearch(&dot, all->items, all->item_count, sizeof *one, dot_compare) : NULL;
            if (!one || one->copied.field_hash != c.field_hash) return false;
            c = one->copied;
        }
        wire_u64(w, c.field_hash);
        write_value(w, &c);
    }
    wire_u64(w, 0);
    return !r->bad;
}

bool plan_fill(const struct shard *shard, struct buf *plan, struct bytes record) {
    struct wire_reader message, r;
    struct copy_head head;
    struct parsed p = {0};
    struct buf filled = {0};
    if (wire_open_from(&message, record, shard->config.replicas, WIRE_FOREIGN) != STATUS_OK) return false;
    if (read_wholes(shard, &message, &p, false) && plan_open(shard, buf_bytes(plan), &r, &head)) {
        struct spilled_values all = values_by_dot(&p);
        struct wire_writer w;
        wire_init(&w, shard->config.replicas);
        write_head(&w, &head);
        if (fill_elements(&r, &all, &w)) wire_finish(&w, &filled);
        wire_fini(&w);
        wire_close(&r);
        mem_free(all.items);
    }
    parsed_fini(&p);
    wire_close(&message);
    buf_fini(plan);
    *plan = filled;
    return filled.len;
}
