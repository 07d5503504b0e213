#include "lattice/values/group.h"

#include "core/big_endian.h"
#include "core/mem.h"

/* ------------------------------------------------------------------ numbers */

static void put_number(struct buf *out, uint64_t number, unsigned size) {
    uint8_t text[8];
    put_big_endian(text, number, size);
    buf_put(out, text, size);
}

static void put_id(struct buf *out, struct stream_id id) {
    uint8_t text[STREAM_ID_BYTES];
    buf_put_bytes(out, stream_write_id(id, text));
}

/* -------------------------------------------------------------------- names */

bool group_read_name(struct bytes name, struct group_name *out) {
    if (name.len < GROUP_PREFIX_BYTES || name.data[8] > GROUP_PENDING) return false;
    *out = (struct group_name){take_big_endian(name.data, 8), name.data[8],
                               bytes_of(name.data + GROUP_PREFIX_BYTES, name.len - GROUP_PREFIX_BYTES)};
    return true;
}

struct bytes group_write_prefix(uint64_t group, unsigned part, uint8_t out[GROUP_PREFIX_BYTES]) {
    put_big_endian(out, group, 8);
    out[8] = (uint8_t)part;
    return bytes_of(out, GROUP_PREFIX_BYTES);
}

struct bytes group_write_name(const struct group_name *name, struct buf *out) {
    uint8_t prefix[GROUP_PREFIX_BYTES];
    buf_set(out, group_write_prefix(name->group, name->part, prefix));
    buf_put_bytes(out, name->rest);
    return buf_bytes(out);
}

struct bytes group_write_pending_name(uint64_t group, struct stream_id id, uint8_t out[GROUP_PENDING_BYTES]) {
    group_write_prefix(group, GROUP_PENDING, out);
    stream_write_id(id, out + GROUP_PREFIX_BYTES);
    return bytes_of(out, GROUP_PENDING_BYTES);
}

/* ---------------------------------------------------------------- positions */

enum { EPOCH_AT = 0, READ_AT = 8, BASE_AT = 16, COUNT_AT = BASE_AT + STREAM_ID_BYTES, WRITERS_AT = COUNT_AT + 2 };
#define WRITER_BYTES 5u
#define COUNTER_BYTES 6u
#define WRITER_SIZE (WRITER_BYTES + STREAM_ID_BYTES + COUNTER_BYTES)

static struct stream_id later(struct stream_id a, struct stream_id b) { return stream_id_compare(a, b) >= 0 ? a : b; }

void group_position_fini(struct group_position *position) {
    mem_free(position->writers);
    *position = (struct group_position){0};
}

static void reserve(struct group_position *position, uint32_t count) {
    if (count <= position->cap) return;
    position->cap = count < 4 ? 4 : 2 * count;
    position->writers = mem_realloc(position->writers, position->cap * sizeof *position->writers);
}

void group_position_copy(struct group_position *to, const struct group_position *from) {
    struct group_entry *writers = to->writers;
    uint32_t cap = to->cap;
    *to = *from;
    to->writers = writers;
    to->cap = cap;
    reserve(to, from->count);
    if (from->count) memcpy(to->writers, from->writers, from->count * sizeof *from->writers);
}

static struct group_entry *find(const struct group_position *position, uint64_t writer) {
    for (uint32_t i = 0; i < position->count; i++)
        if (position->writers[i].writer == writer) return &position->writers[i];
    return NULL;
}

bool group_has_delivered(const struct group_position *position, const struct group_entry *entry) {
    if (stream_id_compare(entry->id, position->base) <= 0) return true;
    const struct group_entry *read = find(position, entry->writer);
    return read && stream_id_compare(entry->id, read->id) <= 0 && entry->counter <= read->counter;
}

struct stream_id group_last(const struct group_position *position) {
    struct stream_id last = position->base;
    for (uint32_t i = 0; i < position->count; i++) last = later(last, position->writers[i].id);
    return last;
}

/* Forgets the writer with the lowest id. Its entries up to that id count as delivered from then on, as all entries up to `base` do. */
static void forget_lowest(struct group_position *position) {
    struct group_entry *lowest = position->writers;
    for (uint32_t i = 1; i < position->count; i++)
        if (stream_id_compare(position->writers[i].id, lowest->id) < 0) lowest = &position->writers[i];
    position->base = later(position->base, lowest->id);
    *lowest = position->writers[--position->count];
}

void group_deliver(struct group_position *position, const struct group_entry *entry) {
    struct group_entry *read = find(position, entry->writer);
    if (read) {
        read->id = later(read->id, entry->id);
        if (entry->counter > read->counter) read->counter = entry->counter;
        return;
    }
    reserve(position, position->count + 1);
    position->writers[position->count++] = *entry;
    if (position->count > GROUP_WRITERS_MAX) forget_lowest(position);
}

bool group_covers(const struct group_position *position, const struct group_position *other) {
    if (position->epoch != other->epoch || stream_id_compare(position->base, other->base) < 0) return false;
    for (uint32_t i = 0; i < other->count; i++)
        if (!group_has_delivered(position, &other->writers[i])) return false;
    return true;
}

void group_put_position(struct buf *out, const struct group_position *position, struct bytes name) {
    buf_reserve(out, WRITERS_AT + position->count * WRITER_SIZE + name.len);
    put_number(out, position->epoch, 8);
    put_number(out, (uint64_t)position->read + 1, 8);
    put_id(out, position->base);
    put_number(out, position->count, 2);
    for (uint32_t i = 0; i < position->count; i++) {
        put_number(out, position->writers[i].writer, WRITER_BYTES);
        put_id(out, position->writers[i].id);
        put_number(out, position->writers[i].counter, COUNTER_BYTES);
    }
    buf_put_bytes(out, name);
}

/* Returns how many writers the value has, or -1 if it is malformed. */
static int writers_in(struct bytes value) {
    if (value.len < WRITERS_AT) return -1;
    size_t count = (size_t)take_big_endian(value.data + COUNT_AT, 2);
    return count <= GROUP_WRITERS_MAX && value.len - WRITERS_AT >= count * WRITER_SIZE ? (int)count : -1;
}

void group_join_position(struct group_position *into, struct bytes value) {
    int count = writers_in(value);
    uint64_t epoch = count < 0 ? 0 : take_big_endian(value.data + EPOCH_AT, 8);
    if (count < 0 || (into->there && epoch < into->epoch)) return;
    int64_t read = (int64_t)(take_big_endian(value.data + READ_AT, 8) - 1);
    if (!into->there || epoch > into->epoch)
        *into = (struct group_position){.there = true, .epoch = epoch, .read = read, .writers = into->writers, .cap = into->cap};
    struct stream_id before = group_last(into), last = stream_read_id(bytes_of(value.data + BASE_AT, STREAM_ID_BYTES));
    into->base = later(into->base, last);
    for (int i = 0; i < count; i++) {
        const uint8_t *at = value.data + WRITERS_AT + (size_t)i * WRITER_SIZE;
        struct group_entry entry = {take_big_endian(at, WRITER_BYTES), stream_read_id(bytes_of(at + WRITER_BYTES, STREAM_ID_BYTES)),
                                    take_big_endian(at + WRITER_BYTES + STREAM_ID_BYTES, COUNTER_BYTES)};
        group_deliver(into, &entry);
        last = later(last, entry.id);
    }
    int newer = stream_id_compare(last, before); /* the count of the one that has read further */
    if (newer > 0 || (newer == 0 && read > into->read)) into->read = read;
}

struct bytes group_position_name(struct bytes value) {
    int count = writers_in(value);
    size_t at = count < 0 ? value.len : WRITERS_AT + (size_t)count * WRITER_SIZE;
    return bytes_of(value.data + at, value.len - at);
}

/* ----------------------------------------------------- consumers and entries */

void group_put_pending(struct buf *out, const struct group_pending *pending) {
    put_number(out, (uint64_t)pending->time_ms, 8);
    put_number(out, pending->deliveries, 8);
    put_number(out, pending->writer, WRITER_BYTES);
    put_number(out, pending->counter, COUNTER_BYTES);
    buf_put_bytes(out, pending->consumer);
}

struct group_pending group_read_pending(struct bytes value) {
    const uint8_t *dot = value.data + 16, *consumer = dot + WRITER_BYTES + COUNTER_BYTES;
    size_t before = 16 + WRITER_BYTES + COUNTER_BYTES;
    if (value.len < before) return (struct group_pending){0};
    return (struct group_pending){.time_ms = (int64_t)take_big_endian(value.data, 8),
                                  .deliveries = take_big_endian(value.data + 8, 8),
                                  .consumer = bytes_of(consumer, value.len - before),
                                  .writer = take_big_endian(dot, WRITER_BYTES),
                                  .counter = take_big_endian(dot + WRITER_BYTES, COUNTER_BYTES)};
}

struct bytes group_write_seen(int64_t seen_ms, uint8_t out[GROUP_SEEN_BYTES]) {
    put_big_endian(out, (uint64_t)seen_ms, GROUP_SEEN_BYTES);
    return bytes_of(out, GROUP_SEEN_BYTES);
}

int64_t group_read_seen(struct bytes value) {
    return value.len == GROUP_SEEN_BYTES ? (int64_t)take_big_endian(value.data, GROUP_SEEN_BYTES) : 0;
}

struct bytes group_write_times(struct group_times times, uint8_t out[GROUP_TIMES_BYTES]) {
    group_write_seen(times.seen_ms, out);
    group_write_seen(times.active_ms, out + GROUP_SEEN_BYTES);
    return bytes_of(out, GROUP_TIMES_BYTES);
}

struct group_times group_read_times(struct bytes value) {
    if (value.len != GROUP_TIMES_BYTES) return (struct group_times){group_read_seen(value), group_read_seen(value)};
    return (struct group_times){(int64_t)take_big_endian(value.data, 8), (int64_t)take_big_endian(value.data + 8, 8)};
}
