/* Goes through a shard in the order of its elements' hashes. So a caller can stop anywhere and continue later, even if keys
 * and fields were added or removed in between. */
#include <stdlib.h>

#include "lattice/storage/inline_ttls.h"

struct in_order {
    struct shard *shard;
    enum kind kind; /* KIND_KEY: the items are keys; else fields of this kind */
    struct hashed {
        uint64_t hash;
        void *item;       /* a key, a field, a run, or the host of an inline field TTL */
        uint16_t within; /* the place in the run or the sort of the field TTL, and 1 */
    } *items; /* the items whose hashes begin with one tag (core/table.h), sorted */
    size_t count, cap;
};

static void gather(struct in_order *o, struct hashed one) {
    if (o->count == o->cap) o->items = mem_realloc(o->items, (o->cap = o->cap ? o->cap * 2 : 4) * sizeof *o->items);
    o->items[o->count++] = one;
}

static void gather_item(void *item, void *arg) {
    struct in_order *o = arg;
    const struct in_run *in = o->kind != KIND_KEY && is_in_run(item) ? item : NULL;
    uint64_t hash = o->kind == KIND_KEY ? key_hash(o->shard, item) : field_hash(o->shard, item, o->kind);
    gather(o, in ? (struct hashed){hash, in->run, (uint16_t)(in->place + 1)} : (struct hashed){hash, item, 0});
}

static void gather_inline(struct inline_place place, void *o) { gather(o, (struct hashed){place.hash, place.host, (uint16_t)(place.sort + 1)}); }

static int by_hash(const void *a, const void *b) {
    const struct hashed *x = a, *y = b;
    return (x->hash > y->hash) - (x->hash < y->hash);
}

static void sort_items(struct in_order *o) {
    if (o->count > 1) qsort(o->items, o->count, sizeof *o->items, by_hash);
}

/* Reads the next tag that has items. Returns the tag to continue with. */
static uint32_t next_in_order(struct in_order *o, const struct table *table, uint32_t tag) {
    o->count = 0;
    tag = table_scan(table, tag, 1, gather_item, o);
    sort_items(o);
    return tag;
}

/* Adds the items of the table's next tag, unless there are items of a smaller one. Then it drops those of greater ones. */
static void merge_next(struct in_order *o, const struct table *table, uint32_t tag) {
    size_t before = o->count;
    table_scan(table, tag, 1, gather_item, o);
    if (!before || o->count == before) return;
    uint32_t had = table_tag(o->items[0].hash), found = table_tag(o->items[before].hash);
    if (found > had) o->count = before;
    if (found >= had) return;
    o->count -= before;
    memmove(o->items, o->items + before, o->count * sizeof *o->items);
}

/* Reads the next tag that has keys, of any database. */
static uint32_t next_keys(struct in_order *o, uint32_t tag) {
    const struct shard *shard = o->shard;
    if (!shard->bases) return next_in_order(o, &shard->keys, tag);
    o->count = 0;
    merge_next(o, &shard->keys, tag);
    for (const struct base *base = shard->bases; base; base = base->next) merge_next(o, &base->keys, tag);
    sort_items(o);
    return o->count ? table_tag(o->items[0].hash) + 1 : TABLE_TAGS;
}

/* Reads the next tag that has field TTLs, inline or separate. */
static uint32_t next_field_ttls(struct in_order *o, const struct key *key, uint32_t tag) {
    o->count = 0;
    inline_scan(o->shard, key, tag, gather_inline, o);
    merge_next(o, key_fields(key, KIND_FIELD_TTL), tag);
    sort_items(o);
    return o->count && !is_small(key) ? table_tag(o->items[0].hash) + 1 : TABLE_TAGS;
}

/* A small collection is read at once. */
static uint32_t small_in_order(struct in_order *o, const struct key *small) {
    struct small_walk walk = small_walk(small);
    for (void *field; (field = small_next_stored(&walk));) gather_item(field, o);
    sort_items(o);
    return TABLE_TAGS;
}

/* So is a list or stream, whose runs are not sorted by hashes. */
static uint32_t part_in_order(struct in_order *o, const struct part *part) {
    struct part_walk walk = {.part = part};
    for (void *field; part && (field = part_next(&walk));) gather_item(field, o);
    sort_items(o);
    return TABLE_TAGS;
}

static bool fields_from(struct shard *shard, struct key *key, uint64_t hash, enum kind kind, uint64_t from, element_visit *visit, void *arg) {
    struct in_order o = {.shard = shard, .kind = kind};
    bool more = true;
    for (uint32_t tag = table_tag(from); more && tag < TABLE_TAGS;) {
        if (kind == KIND_FIELD_TTL) tag = next_field_ttls(&o, key, tag);
        else if (is_small(key)) tag = small_in_order(&o, key);
        else if (kind_has_runs(kind)) tag = part_in_order(&o, key_part(key, kind));
        else tag = next_in_order(&o, key_fields(key, kind), tag);
        for (size_t i = 0; i < o.count && more; i++) {
            if (o.items[i].hash < from) continue;
            struct handle handle;
            handle_init(&handle, key, hash, o.items[i].hash);
            handle.field = o.items[i].item;
            if (o.items[i].within && kind == KIND_FIELD_TTL) {
                inline_show(shard, &handle, o.items[i].item, o.items[i].within - 1u);
            } else if (o.items[i].within) {
                handle.in = in_run(o.items[i].item, o.items[i].within - 1u);
                handle.field = (struct field *)&handle.in;
            }
            handle_refresh(&handle);
            more = visit(shard, &handle, arg);
        }
    }
    mem_free(o.items);
    return more;
}

/* fields_from for a list or stream, in its own order. */
static bool items_from(struct shard *shard, struct key *key, uint64_t hash, enum kind kind, struct bytes from, element_visit *visit, void *arg) {
    const struct ranked *order = key_order(key, type_of_kind(kind));
    struct order_walk walk = order_walk(order, from.len ? order_below(order, from) : 0);
    bool more = true;
    for (struct field *field; more && (field = order_next(&walk));) {
        struct handle handle;
        handle_field(shard, key, hash, kind, field, &handle);
        more = visit(shard, &handle, arg);
    }
    return more;
}

/* Where the visits begin in a key. */
struct start {
    uint64_t field_hash;
    const struct buf *name;
};

static bool kind_from(struct shard *shard, struct key *key, uint64_t hash, enum kind kind, const struct start *at, element_visit *visit, void *arg) {
    bool begun = kind == kind_of(at->field_hash);
    if (kind < kind_of(at->field_hash)) return true;
    if (at->name && kind_has_runs(kind)) return items_from(shard, key, hash, kind, begun ? buf_bytes(at->name) : (struct bytes){0}, visit, arg);
    return fields_from(shard, key, hash, kind, begun ? at->field_hash : 0, visit, arg);
}

bool key_each_from(struct shard *shard, struct key *key, uint64_t hash, const struct element_name *from, const struct buf *name, element_visit *visit,
                   void *arg) {
    uint64_t start = hash == from->key_hash ? from->field_hash : 0;
    enum kind first = kind_of(start);
    struct handle handle;
    if (first <= KIND_STRING && handle_find(shard, key, hash, KIND_STRING, IN_NO_RUN, &handle) && !visit(shard, &handle, arg)) return false;
    if (first <= KIND_EXPIRY && handle_find(shard, key, hash, KIND_EXPIRY, IN_NO_RUN, &handle) && !visit(shard, &handle, arg)) return false;
    if (packed_is_noted(key) && first <= KIND_NOTE) {
        handle_note(shard, key, hash, &handle);
        return (first == KIND_NOTE && handle.field_hash < start) || visit(shard, &handle, arg);
    }
    const struct start at = {start, name};
    if (is_small(key) && !kind_from(shard, key, hash, small_kind(key), &at, visit, arg)) return false;
    if (small_has_ttl_index(key)) return kind_from(shard, key, hash, KIND_FIELD_TTL, &at, visit, arg);
    for (const struct part *part = form_of(key) == FORM_LOOSE ? key->parts : NULL; part; part = part->next)
        if (!kind_from(shard, key, hash, part->kind, &at, visit, arg)) return false;
    return true;
}

bool shard_each_from(struct shard *shard, const struct element_name *from, const struct buf *name, element_visit *visit, void *arg) {
    struct in_order o = {.shard = shard, .kind = KIND_KEY};
    bool more = true;
    for (uint32_t tag = table_tag(from->key_hash); more && tag < TABLE_TAGS;) {
        tag = next_keys(&o, tag);
        for (size_t i = 0; i < o.count && more; i++)
            if (o.items[i].hash >= from->key_hash) more = key_each_from(shard, o.items[i].item, o.items[i].hash, from, name, visit, arg);
    }
    mem_free(o.items);
    return more;
}

/* --------------------------------------------------------- writes and hashes */

bool each_write_of(const struct element *e, write_visit *visit, void *arg) {
    for (uint32_t i = 0; i < e->sibling_count; i++)
        if (!visit((struct write){e->siblings[i].dot, e->siblings[i].clock}, arg)) return false;
    for (uint32_t i = 0; i < e->increment_count; i++) {
        const struct increment *one = &e->increments[i];
        if (increment_live(one) && !visit((struct write){dot_make(one->replica, one->gen), one->clock}, arg)) return false;
    }
    return true;
}

bool each_write(const struct key *key, write_visit *visit, void *arg) {
    struct view view;
    bool more = each_write_of(key_string_element(key, &view), visit, arg);
    struct small_walk small = is_small(key) ? small_walk(key) : (struct small_walk){0};
    for (const void *element; more && (element = small_next(&small));) more = each_write_of(small_view(key, element, &view), visit, arg);
    for (const struct part *part = form_of(key) == FORM_LOOSE ? key->parts : NULL; part; part = part->next) {
        struct part_walk walk = {.part = part};
        for (const struct field *field; more && part_live(part) && (field = part_next(&walk));)
            more = each_write_of(field_element(field, &view), visit, arg);
    }
    return more;
}
