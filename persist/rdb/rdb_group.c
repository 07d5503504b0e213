/* Consumer groups in dumps, behind the stream:
 *
 *   groups   := count | (name | last id | entries read | pending | consumers)*                  "entries read" since Redis 7.0
 *   pending  := count | (id | time of the last delivery (8) | deliveries)*
 *   consumers := count | (name | time when it was seen (8) | when it was active (8) | count | id*)*     "active" since Redis 7.2
 *
 * The ids of pending entries are 16 bytes, big-endian. Each belongs to one consumer. */
#include <stdlib.h>

#include "core/mem.h"
#include "persist/rdb/rdb_source.h"

void free_content(struct group_content *c) {
    mem_free(c->consumers);
    mem_free(c->pending);
}

void list_for_consumer(struct group_content *c, size_t consumer, size_t entry) {
    struct consumer *its = &c->consumers[consumer];
    *(its->listed ? &c->pending[its->last].next : &its->first) = entry;
    its->last = entry;
    its->listed = true;
}

/* --------------------------------------------------------------------- reading */

static int64_t take_time(struct rdb_source *s) {
    struct bytes text = rdb_take(s, 8);
    uint64_t ms = 0;
    for (size_t i = 0; i < text.len; i++) ms |= (uint64_t)text.data[i] << (8 * i);
    return (int64_t)ms;
}

static struct stream_id take_id(struct rdb_source *s) { return stream_read_id(rdb_take(s, STREAM_ID_BYTES)); }

static void read_pending(struct rdb_source *s, struct group_content *c) {
    uint64_t count = rdb_take_count(s);
    c->pending = mem_alloc((size_t)(count + 1) * sizeof *c->pending);
    for (; c->pending_count < count && !s->bad; c->pending_count++) {
        struct pending_entry *entry = &c->pending[c->pending_count];
        *entry = (struct pending_entry){.id = take_id(s), .next = SIZE_MAX};
        entry->pending.time_ms = take_time(s);
        entry->pending.deliveries = rdb_take_number(s);
        if (c->pending_count && stream_id_compare(entry[-1].id, entry->id) >= 0) rdb_fail(s);
    }
}

static int by_id(const void *id, const void *entry) {
    return stream_id_compare(*(const struct stream_id *)id, ((const struct pending_entry *)entry)->id);
}

/* Reads the ids of a consumer's entries. Returns how many. Each must be pending, and belong to no other consumer. */
static uint64_t read_ids(struct rdb_source *s, struct group_content *c, size_t consumer) {
    uint64_t count = rdb_take_count(s);
    for (uint64_t i = 0; i < count && !s->bad; i++) {
        struct stream_id id = take_id(s);
        struct pending_entry *entry = bsearch(&id, c->pending, c->pending_count, sizeof *entry, by_id);
        if (!entry || entry->pending.consumer.data) {
            rdb_fail(s);
            break;
        }
        entry->pending.consumer = c->consumers[consumer].name;
        list_for_consumer(c, consumer, (size_t)(entry - c->pending));
    }
    return s->bad ? 0 : count;
}

/* Entries that XNACK has released. They get the unused element behind the last consumer, which has no name. */
static uint64_t read_released(struct rdb_source *s, struct group_content *c) {
    c->consumers[c->consumer_count].name = bytes_of("", 0);
    return read_ids(s, c, c->consumer_count);
}

static void read_consumers(struct rdb_source *s, struct group_content *c, enum stream_form form) {
    uint64_t count = rdb_take_count(s), owned = 0;
    c->consumers = mem_zero((size_t)count + 1, sizeof *c->consumers);
    for (size_t i = 0; i < count && !s->bad; i++) {
        struct bytes name = rdb_take_text(s);
        if (!name.data) name = bytes_of("", 0); /* since NULL stands for no consumer */
        int64_t seen_ms = take_time(s), active_ms = form >= STREAM_FORM_ACTIVE ? take_time(s) : seen_ms;
        c->consumers[c->consumer_count++] = (struct consumer){.name = name, .times = {seen_ms, active_ms}};
        owned += c->consumers[i].pending = read_ids(s, c, i);
    }
    if (form >= STREAM_FORM_RELEASED) owned += read_released(s, c);
    if (owned != c->pending_count) rdb_fail(s);
}

void rdb_add_groups(struct rdb_source *s, enum stream_form form) {
    struct rdb_value *v = s->value;
    uint64_t count = rdb_take_count(s);
    v->groups = mem_zero((size_t)count + 1, sizeof *v->groups);
    while (v->group_count < count && !s->bad) {
        struct group_copy *group = &v->groups[v->group_count++];
        group->name = rdb_take_text(s);
        group->last.ms = rdb_take_number(s);
        group->last.number = rdb_take_number(s);
        group->read = form >= STREAM_FORM_COUNTED ? (int64_t)rdb_take_number(s) : GROUP_READ_UNKNOWN;
        read_pending(s, &group->content);
        read_consumers(s, &group->content, form);
        for (const struct group_copy *other = v->groups; other < group; other++)
            if (bytes_equal(other->name, group->name)) rdb_fail(s);
    }
}

bool rdb_read_groups(struct bytes text, struct rdb_value *out) {
    *out = (struct rdb_value){.type = KEY_STREAM, .chunk_bytes_max = UINT64_MAX};
    struct rdb_source none = {0}, s = rdb_inside(&none, text, out);
    rdb_add_groups(&s, STREAM_FORM_ACTIVE);
    bool good = !s.bad && s.at == s.end;
    if (!good) rdb_value_fini(out);
    return good;
}

void rdb_groups_fini(struct rdb_value *value) {
    for (size_t i = 0; i < value->group_count; i++) free_content(&value->groups[i].content);
    mem_free(value->groups);
}
