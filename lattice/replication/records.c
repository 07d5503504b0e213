#include "lattice/replication/records.h"

#include <assert.h>
#include <string.h>

#include "lattice/storage/forms.h"
#include "lattice/values/varint.h"

#define CHUNK_BYTES 1024u
enum { HEAD_NEXT = 8, HEAD_REMOVED = 16, HEAD_LATER = 32, HEAD_NAMED = 64, HEAD_PATCH = 128 };

struct chunk {
    struct chunk *newer, *older;
    uint64_t own_last; /* counter of the last own record in this chunk or an older one */
    struct dot greatest; /* of its records; {0}: they are of several replicas, or one is a FLUSHALL */
    uint32_t used, cap, count; /* `count` is without the records that were removed */
    uint8_t data[];
};

struct dot record_removed(const struct record *record, uint32_t at) {
    struct dot dot;
    assert(at < record->removed_count);
    memcpy(&dot, (const uint8_t *)record->removed + at * sizeof dot, sizeof dot);
    return dot;
}

static uint8_t *put_word(uint8_t *at, uint64_t word) { return (uint8_t *)memcpy(at, &word, sizeof word) + sizeof word; }

static uint64_t take_word(const uint8_t **at) {
    uint64_t word;
    memcpy(&word, *at, sizeof word);
    *at += sizeof word;
    return word;
}

/* The greatest size of a record, without its removed dots. */
#define FRAME_MOST (1 + 3 + 7 + 8 + 8 + 5 + 1 + RUN_NAME_MAX)
_Static_assert(sizeof(struct record_patch) <= RUN_NAME_MAX, "a patch takes the room of a name");

static size_t write_record(uint8_t *to, const struct record *record, struct dot before) {
    enum kind kind = kind_of(record->field_hash);
    bool next = before.v && record->dot.v == before.v + 1, named = is_found_by_name(kind, record->name);
    uint8_t *at = to;
    *at++ = (uint8_t)((kind & KIND_SHORT_MASK) | (next ? HEAD_NEXT : 0) | (record->removed_count ? HEAD_REMOVED : 0) | (kind_is_later(kind) ? HEAD_LATER : 0) |
                      (named ? HEAD_NAMED : 0));
    if (!next) at = varint_put(varint_put(at, dot_replica(record->dot)), dot_counter(record->dot));
    at = put_word(at, kind == KIND_FLUSH ? (uint64_t)(uintptr_t)record->flush : record->key_hash);
    if (kind_has_field(kind)) at = put_word(at, record->field_hash);
    if (record->removed_count) {
        size_t bytes = record->removed_count * sizeof(struct dot);
        at = varint_put(at, record->removed_count);
        memcpy(at, record->removed, bytes);
        at += bytes;
    }
    if (named) {
        *at++ = (uint8_t)record->name.len;
        memcpy(at, record->name.data, record->name.len);
        at += record->name.len;
    }
    if (record->patch) {
        *to |= HEAD_PATCH;
        at = (uint8_t *)memcpy(at, record->patch, sizeof(struct record_patch)) + sizeof(struct record_patch);
    } else if (record->cause || record->is_del) {
        *to |= HEAD_PATCH;
        *at++ = (uint8_t)record_reason(record);
    }
    return (size_t)(at - to);
}

static const uint8_t *read_record(const uint8_t *at, struct dot before, struct record *out) {
    uint8_t head = *at++;
    enum kind kind = (enum kind)(head & HEAD_LATER ? KIND_LATER(1) : head & KIND_SHORT_MASK); /* a later kind is read from the field hash */
    *out = (struct record){.dot.v = before.v + 1, .field_hash = kind};
    if (!(head & HEAD_NEXT)) {
        uint32_t replica = (uint32_t)varint_take(&at);
        out->dot = dot_make(replica, varint_take(&at));
    }
    uint64_t word = take_word(&at);
    if (kind == KIND_FLUSH)
        out->flush = (struct flush *)(uintptr_t)word;
    else
        out->key_hash = word;
    if (kind_has_field(kind)) out->field_hash = take_word(&at);
    if (head & HEAD_REMOVED) {
        out->removed_count = (uint32_t)varint_take(&at);
        out->removed = at;
        at += out->removed_count * sizeof(struct dot);
    }
    if (head & HEAD_NAMED) {
        out->name = bytes_of(at + 1, *at);
        at += 1 + out->name.len;
    }
    if (head & HEAD_PATCH && kind == KIND_KEY) {
        record_set_reason(out, *at++);
    } else if (head & HEAD_PATCH) {
        out->patch = at;
        at += sizeof(struct record_patch);
    }
    return at;
}

/* Memory of a record outside of its chunk: a FLUSHALL's context. */
static size_t bytes_held(const struct record *record) {
    return record->flush ? sizeof *record->flush + context_bytes(&record->flush->seen) : 0;
}

static __attribute__((noinline)) void add_chunk(struct records *r, size_t most) {
    size_t size = sizeof(struct chunk) + most > CHUNK_BYTES ? sizeof(struct chunk) + most : CHUNK_BYTES;
    struct chunk *chunk = mem_alloc(size);
    *chunk = (struct chunk){.older = r->newest, .cap = (uint32_t)(size - sizeof *chunk)};
    if (r->newest) {
        chunk->own_last = r->newest->own_last;
        r->newest->newer = chunk;
    } else {
        r->oldest = chunk;
        r->oldest_at = 0;
        r->before = (struct dot){0};
    }
    r->newest = chunk;
    r->last = (struct dot){0};
}

void records_add(struct records *r, const struct record *record, uint32_t self) {
    size_t most = FRAME_MOST + record->removed_count * sizeof(struct dot);
    if (!r->newest || r->newest->used + most > r->newest->cap) add_chunk(r, most);
    struct chunk *chunk = r->newest;
    size_t len = write_record(chunk->data + chunk->used, record, r->last);
    assert(len <= most);
    if (record->flush || (chunk->used && dot_replica(chunk->greatest) != dot_replica(record->dot))) chunk->greatest.v = 0;
    else if (record->dot.v > chunk->greatest.v) chunk->greatest = record->dot;
    chunk->used += (uint32_t)len;
    chunk->count++;
    if (dot_replica(record->dot) == self) chunk->own_last = dot_counter(record->dot);
    r->last = record->dot;
    r->end = chunk->data + chunk->used;
    r->bytes += len + bytes_held(record);
    r->count++;
    r->flushes += record->flush != NULL;
}

/* Flattened, so that the compiler leaves out all that such a record lacks. */
__attribute__((flatten)) void records_add_bare(struct records *r, struct dot dot, uint64_t key_hash, enum kind kind) {
    assert(kind != KIND_FLUSH && !kind_has_field(kind));
    records_add(r, &(struct record){.dot = dot, .key_hash = key_hash, .field_hash = kind & KIND_SHORT_MASK}, dot_replica(dot));
}

static void drop_chunk(struct records *r) {
    struct chunk *chunk = r->oldest;
    for (uint32_t i = 0; i < RECORDS_MARKS; i++)
        if (r->marks[i].place.chunk == chunk) r->marks[i] = (struct records_mark){0};
    r->oldest = chunk->newer;
    r->oldest_at = 0;
    r->before = (struct dot){0};
    if (r->oldest)
        r->oldest->older = NULL;
    else
        r->newest = NULL;
    mem_free(chunk);
}

bool records_drop_all(struct records *r) {
    if (!r->count || r->flushes) return false;
    while (r->oldest) drop_chunk(r);
    r->bytes = r->count = 0;
    return true;
}

struct dot records_peek_chunk(const struct records *r) { return r->count ? r->oldest->greatest : (struct dot){0}; }

void records_drop_chunk(struct records *r) {
    assert(records_peek_chunk(r).v);
    r->bytes -= r->oldest->used - r->oldest_at;
    r->count -= r->oldest->count;
    drop_chunk(r);
}

bool records_peek(const struct records *r, struct dot *out) {
    struct records_at at = records_first(r);
    struct record record;
    if (!records_next(&at, &record)) return false;
    *out = record.dot;
    return true;
}

bool records_pop(struct records *r, struct record *out) {
    if (!r->count) return false;
    const uint8_t *from = r->oldest->data + r->oldest_at;
    size_t len = (size_t)(read_record(from, r->before, out) - from);
    out->removed = out->patch = NULL;
    out->removed_count = 0;
    out->name = (struct bytes){0};
    r->before = out->dot;
    r->oldest_at += len;
    r->bytes -= len + bytes_held(out);
    r->count--;
    r->oldest->count--;
    r->flushes -= out->flush != NULL;
    if (r->oldest_at == r->oldest->used) drop_chunk(r);
    return true;
}

struct records_at records_first(const struct records *r) { return (struct records_at){r->oldest, r->oldest_at, r->before}; }

void records_mark(struct records *r, uint64_t own) {
    if (r->newest) r->marks[r->next_mark++ % RECORDS_MARKS] = (struct records_mark){own, {r->newest, r->newest->used, r->last}};
}

/* True if the log was cut beyond this position. */
static bool is_cut(const struct records *r, const struct records_at *place) { return place->chunk == r->oldest && place->at < r->oldest_at; }

struct records_at records_own_beyond(const struct records *r, uint64_t after) {
    for (uint32_t i = 0; i < RECORDS_MARKS; i++)
        if (r->marks[i].own == after && r->marks[i].place.chunk && !is_cut(r, &r->marks[i].place)) return r->marks[i].place;
    const struct chunk *chunk = r->newest;
    while (chunk && chunk->older && chunk->older->own_last > after) chunk = chunk->older;
    return chunk == r->oldest ? records_first(r) : (struct records_at){.chunk = chunk};
}

bool records_next(struct records_at *at, struct record *out) {
    while (at->chunk && at->at == at->chunk->used) *at = (struct records_at){.chunk = at->chunk->newer};
    if (!at->chunk) return false;
    at->at = (size_t)(read_record(at->chunk->data + at->at, at->before, out) - at->chunk->data);
    at->before = out->dot;
    return true;
}
