/* Streams in dumps:
 *
 *   stream := count | (id | listpack)* | length | last id | first id | greatest removed id | entries ever added | groups (rdb_group.c)
 *
 * A listpack has up to a hundred entries, whose ids are differences from the id in front of it. Its parts are numbers and texts:
 *
 *   listpack := entries | removed entries | fields | field* | 0 | entry*           "fields" are those that many entries have in common
 *   entry    := flags | difference of the first part of the id | of the second | fields | (field | value)* | parts so far
 *   entry    := flags | differences | value* | parts so far                        if it has the common fields */
#include "core/mem.h"
#include "lattice/values/stream.h"
#include "persist/rdb/rdb_source.h"

enum { ENTRY_REMOVED = 1, ENTRY_COMMON = 2 };

/* --------------------------------------------------------------------- reading */

/* The parts of a listpack, which are read one after the other. */
struct parts {
    struct rdb_source *source;
    const struct rdb_element *at;
    size_t left;
};

static struct bytes next_part(struct parts *p) {
    if (p->left) {
        p->left--;
        return p->at++->name;
    }
    rdb_fail(p->source);
    return (struct bytes){0};
}

static uint64_t next_number(struct parts *p) {
    int64_t number = 0;
    if (!bytes_to_i64(next_part(p), &number)) rdb_fail(p->source);
    return (uint64_t)number;
}

/* A count of parts that are still to come. */
static uint64_t next_count(struct parts *p) {
    uint64_t count = next_number(p);
    if (count > p->left) rdb_fail(p->source);
    return p->source->bad ? 0 : count;
}

static void add(struct rdb_source *s, struct bytes name, struct bytes value) {
    struct rdb_value *v = s->value;
    if (v->count == v->cap) v->elements = mem_realloc(v->elements, (v->cap = v->cap ? 2 * v->cap : 8) * sizeof *v->elements);
    v->elements[v->count++] = (struct rdb_element){.name = name, .value = value};
}

static struct bytes keep(struct rdb_source *s, struct bytes text) {
    uint8_t *copy = rdb_room(s, text.len);
    return copy ? bytes_of(memcpy(copy, text.data, text.len), text.len) : (struct bytes){0};
}

static void read_entry(struct parts *p, struct stream_id first, const struct rdb_element *common, uint64_t common_count) {
    struct buf entry = {0};
    uint8_t name[STREAM_ID_BYTES];
    uint64_t flags = next_number(p);
    struct stream_id id = {first.ms + next_number(p), 0};
    id.number = first.number + next_number(p);
    bool same = flags & ENTRY_COMMON;
    uint64_t count = same ? common_count : next_count(p);
    stream_begin_entry(&entry, 2 * count);
    for (uint64_t i = 0; i < count && !p->source->bad; i++) {
        stream_put_text(&entry, same ? common[i].name : next_part(p));
        stream_put_text(&entry, next_part(p));
    }
    next_part(p);
    if (!count) rdb_fail(p->source);
    if (!p->source->bad && !(flags & ENTRY_REMOVED))
        add(p->source, keep(p->source, stream_write_id(id, name)), keep(p->source, buf_bytes(&entry)));
    buf_fini(&entry);
}

static void read_node(struct rdb_source *s) {
    struct rdb_value texts = {.type = KEY_LIST, .chunk_bytes_max = s->value->chunk_bytes_max};
    struct bytes name = rdb_take_text(s), text = rdb_take_text(s);
    struct rdb_source inside = rdb_inside(s, text, &texts);
    rdb_add_listpack(&inside, text);
    if (inside.bad || name.len != STREAM_ID_BYTES) rdb_fail(s);
    struct parts p = {s, texts.elements, texts.count};
    next_number(&p); /* how many entries there are, */
    next_number(&p); /* and how many are removed */
    uint64_t common_count = next_count(&p);
    const struct rdb_element *common = p.at;
    for (uint64_t i = 0; i < common_count; i++) next_part(&p);
    next_part(&p);
    while (!s->bad && p.left) read_entry(&p, stream_read_id(name), common, common_count);
    rdb_value_fini(&texts);
}

static struct stream_id take_id(struct rdb_source *s) {
    struct stream_id id = {rdb_take_number(s), 0};
    id.number = rdb_take_number(s);
    return id;
}

/* Ids must grow, and none is beyond the last one. */
static bool in_order(const struct rdb_value *v, struct stream_id last) {
    for (size_t i = 2; i < v->count; i++)
        if (bytes_compare(v->elements[i - 1].name, v->elements[i].name) >= 0) return false;
    return v->count < 2 || stream_id_compare(stream_read_id(v->elements[v->count - 1].name), last) <= 0;
}

/* duration | most ids | count | (producer | count | (its id | id of the entry)*)* | ids added | duplicates */
static void skip_producers(struct rdb_source *s) {
    rdb_take_number(s);
    rdb_take_number(s);
    for (uint64_t producers = rdb_take_count(s); producers && !s->bad; producers--) {
        rdb_take_text(s);
        for (uint64_t ids = rdb_take_count(s); ids && !s->bad; ids--) {
            rdb_take_text(s);
            take_id(s);
        }
    }
    rdb_take_number(s);
    rdb_take_number(s);
}

void rdb_add_stream(struct rdb_source *s, enum stream_form form) {
    uint8_t text[STREAM_STATE_BYTES];
    add(s, (struct bytes){0}, (struct bytes){0}); /* the state */
    for (uint64_t nodes = rdb_take_count(s); nodes && !s->bad; nodes--) read_node(s);
    uint64_t length = rdb_take_number(s), added = length;
    struct stream_state state = {.last = take_id(s)};
    if (form >= STREAM_FORM_COUNTED) {
        take_id(s); /* the first one */
        state.removed = take_id(s);
        added = rdb_take_number(s);
    }
    if (length != s->value->count - 1 || added < length || !in_order(s->value, state.last)) rdb_fail(s);
    state.removed_count = added - length;
    s->value->elements[0].value = keep(s, stream_write_state(&state, text));
    rdb_add_groups(s, form);
    if (form >= STREAM_FORM_IDEMPOTENT) skip_producers(s);
}
