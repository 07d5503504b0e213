/* Compares a copy with what this node has of the key, and plans what to revive (revival_copy.h). */
#include "lattice/eviction/lacked.h"
#include "lattice/expiry/revival_copy.h"
#include "lattice/ssd/spill.h"
#include "lattice/cache/writes.h"

static const struct element nothing;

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
    bool is_extended, lacks_value, needs_record;
};

static void look_at_expiry(const struct lacked_write *write, void *arg) {
    struct comparing *c = arg;
    c->is_extended |= write->field_hash == KIND_EXPIRY && write->at_ms > c->head.begun_ms && !context_has(&c->seen, write->dot);
}

/* The expiry of a key created after the old one expired is not a TTL refresh, unless the key was revived. */
static bool is_not_revived(struct write w, void *type) { return !is_revived(type_kind(*(enum key_type *)type), w.clock); }

/* Writes in the copy's causal context belong to the expired key, even if a fast clock gave them a later timestamp. */
static bool is_after_end(struct write w, void *arg) {
    const struct comparing *c = arg;
    return clock_ms(w.clock) >= c->head.end_ms && !context_has(&c->seen, w.dot);
}

static bool is_no_new_begin(struct write w, void *c) { return !(w.clock & MARK_FIRST) || !is_after_end(w, c); }

static void find_extension(struct comparing *c) {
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

static const struct element *given_ttl(const struct comparing *c, struct bytes field, struct handle *handle) {
    bool found = c->key && key_ttl_index(c->key) &&
                 handle_find(c->shard, c->key, c->key_hash, field_ttl_hash(c->shard, field, FIELD_TTL_GIVEN), IN_NO_RUN, handle);
    return found ? handle->element : &nothing;
}

/* Only HEXPIRE and HPERSIST refresh a field: other writes keep its expiry, or replace it. */
static void find_field_extension(struct comparing *c, uint64_t field_hash) {
    struct handle field, given;
    if (!c->key || !key_ttl_index(c->key) || !handle_find(c->shard, c->key, c->key_hash, field_hash, IN_NO_RUN, &field)) return;
    if (each_write_of(field.element, is_after_end, c) || field_expiry(c->shard, c->key, field.field) <= c->head.begun_ms) return;
    bool is_new =
        !c->earlier.is_planned && c->earlier.begun_ms >= c->head.end_ms && each_write_of(field.element, is_not_revived, &c->head.type);
    const struct element *ttl = given_ttl(c, field_name(field.field), &given);
    for (const struct sibling *s = ttl->siblings; s && s < ttl->siblings + ttl->sibling_count; s++)
        c->is_extended |= !context_has(&c->seen, s->dot) && (!is_new || clock_ms(s->clock) < c->head.end_ms);
}

/* The writes of one copied element: whether they are new, present or removed on this node. */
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
    bool has_value = copy_read_value(&c->copy, &one);
    c->copy.bad |= !copy_takes_kind(kind_of(field_hash), c->head.type) ||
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
        c->lacks_value = c->lacks_value || !c->is_extended || !plan_evicted(c, dots_again, field_hash);
        return;
    }
    if (has_value && p.any_is_here) c->kept_field = one.name;
    if (!has_value) {
        struct sibling value = *p.value;
        one = copied_from(c->shard, &handle, &(struct element){.siblings = &value, .sibling_count = 1}, &scratch);
    }
    if (found && kind_of(field_hash) == KIND_FIELD && key_ttl_index(c->key) && (p.any_is_here || c->field_hash)) {
        struct field_life life = field_life(c->shard, c->key, field_name(handle.field));
        if (life.has_end && (one.end_ms == EXPIRY_NEVER || life.end_ms > one.end_ms)) one.end_ms = life.end_ms;
    }
    wire_u64(&c->plan, field_hash);
    copy_write_value(&c->plan, &one);
}

struct asking {
    const struct context *seen;
    uint64_t field_ttl_hash;
    struct wire_writer wire;
    bool any;
};

static void ask_if_unseen(const struct lacked_write *write, void *arg) {
    struct asking *a = arg;
    if (write->field_hash != a->field_ttl_hash || context_has(a->seen, write->dot)) return;
    wire_dot(&a->wire, write->dot);
    a->any = true;
}

/* Ghosts show that no client has removed the field here, but not when it expires. After an earlier copy, a field TTL may belong to the new
 * field. */
static void ask_about_ttls(const struct comparing *c, struct bytes copy, struct buf *question) {
    if (!c->kept_field.data || c->earlier.begun_ms) return;
    struct asking a = {.seen = &c->seen, .field_ttl_hash = field_ttl_hash(c->shard, c->kept_field, FIELD_TTL_GIVEN)};
    struct handle handle;
    const struct element *ttl = lacked_element(c->shard, c->key_hash, c->field_hash) ? given_ttl(c, c->kept_field, &handle) : &nothing;
    wire_init(&a.wire, c->shard->config.replicas);
    wire_bytes(&a.wire, copy);
    lacked_each(c->shard, c->key_hash, ask_if_unseen, &a);
    for (uint32_t i = 0; i < ttl->sibling_count; i++) ask_if_unseen(&(struct lacked_write){a.field_ttl_hash, ttl->siblings[i].dot, 0}, &a);
    if (a.any) wire_finish(&a.wire, question);
    wire_fini(&a.wire);
}

void copy_compare(struct shard *shard, struct copy_source of, struct bytes copy, struct earlier_copies earlier, struct comparison *out) {
    struct comparing c = {shard, shard_key_by_hash(shard, of.key_hash), of.key_hash, of.field_hash, .earlier = earlier};
    if (!plan_open(shard, copy, &c.copy, &c.head)) return;
    struct dot made = wire_read_dot(&c.copy);
    c.copy.bad = c.copy.bad || context_has(&shard->context, made); /* the copy has arrived before, with its removal */
    c.copy.bad = c.copy.bad || !wire_read_context(&c.copy, &c.seen) || shard_ref(shard, c.head.key).hash != of.key_hash;
    wire_init(&c.plan, shard->config.replicas);
    copy_write_head(&c.plan, &c.head);
    if (!c.copy.bad && of.field_hash) find_field_extension(&c, of.field_hash);
    if (!c.copy.bad && !of.field_hash) find_extension(&c);
    for (uint64_t field_hash; !c.copy.bad && (field_hash = wire_read_u64(&c.copy));) compare_element(&c, field_hash, &out->removed);
    wire_u64(&c.plan, 0);
    c.lacks_value |= c.needs_record && !shard_is_spilled(shard, of.key_hash);
    if (c.is_extended && !c.lacks_value && !c.copy.bad) wire_finish(&c.plan, &out->plan);
    if (!c.is_extended && of.field_hash && !c.copy.bad) ask_about_ttls(&c, copy, &out->question);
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
    return copy_read_value(&c->copy, out) && c->head.type == KEY_HASH && shard_ref(c->shard, c->head.key).hash == c->key_hash &&
           shard_field_hash(c->shard, KIND_FIELD, out->name) == c->field_hash;
}

static int64_t latest_asked_ms(const struct comparing *c, struct wire_reader *dots, struct bytes field) {
    struct handle handle;
    const struct element *ttl = given_ttl(c, field, &handle);
    int64_t latest_ms = 0;
    for (struct dot dot = wire_read_dot(dots); !dots->bad; dot = wire_read_dot(dots)) {
        const struct sibling *one = element_find(ttl, dot);
        if (one && field_ttl_time(*one) > latest_ms) latest_ms = field_ttl_time(*one);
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
        copy_write_head(&c.plan, &c.head);
        wire_u64(&c.plan, of.field_hash);
        copy_write_value(&c.plan, &one);
        wire_u64(&c.plan, 0);
        wire_end(&c.plan, plan);
        buf_put_bytes(copy, text);
    }
    if (is_open) wire_close(&c.copy);
    context_fini(&c.seen);
    wire_close(&r);
}
