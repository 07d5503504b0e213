#include "lattice/storage/trailer.h"

#include "core/big_endian.h"
#include "lattice/values/varint.h"

enum flag { SORT_BIT = 1, GONE = 2, HAS_REPLICA = 4, HAS_CLOCK = 8, HAS_ROOT = 16, HAS_TIE = 32 };
_Static_assert(FIELD_TTL_SORTS == 2, "a sort is one bit");

#define ROOT_AT FIELD_TTL_TIME_BYTES
#define TIE_AT (ROOT_AT + FIELD_TTL_TIE_BYTES)

static const uint8_t *skip_ttl(const uint8_t *at) {
    unsigned flags = *at;
    at += 2;
    for (int varints = 2 + (flags & HAS_REPLICA ? 1 : 0) + (flags & HAS_CLOCK ? 2 : 0); varints; at++) varints -= *at < 0x80;
    return at + (flags & HAS_ROOT ? FIELD_TTL_TIE_BYTES : 0) + (flags & HAS_TIE ? FIELD_TTL_TIE_BYTES : 0);
}

static const uint8_t *find_ttl(struct bytes bytes, unsigned mask, unsigned flags) {
    for (size_t at = 0; at < bytes.len; at = (size_t)(skip_ttl(bytes.data + at) - bytes.data))
        if ((bytes.data[at] & mask) == flags) return bytes.data + at;
    return NULL;
}

int trailer_hash_byte(struct bytes bytes, enum field_ttl_sort sort) {
    const uint8_t *ttl = find_ttl(bytes, GONE | SORT_BIT, sort);
    return ttl ? ttl[1] : NO_TTL;
}

void trailer_drop(struct bytes bytes, enum field_ttl_sort sort) {
    uint8_t *ttl = (uint8_t *)(uintptr_t)find_ttl(bytes, GONE | SORT_BIT, sort);
    assert(ttl);
    *ttl |= GONE;
}

bool trailer_has_slack(struct bytes bytes) { return find_ttl(bytes, GONE, GONE); }

static uint32_t usual_root(const struct replicas *replicas, const struct sibling *value) {
    return value->dot.v ? field_ttl_tie(replicas, value) : 0;
}

static uint32_t take_tie(const uint8_t **at) {
    *at += FIELD_TTL_TIE_BYTES;
    return (uint32_t)take_big_endian(*at - FIELD_TTL_TIE_BYTES, FIELD_TTL_TIE_BYTES);
}

static const uint8_t *take_ttl(const uint8_t *at, const struct sibling *value, uint32_t root, struct inline_ttl *out) {
    unsigned flags = *at++;
    out->hash_byte = *at++;
    uint64_t counter = dot_counter(value->dot) + unzigzag(varint_take(&at)), lead = unzigzag(varint_take(&at));
    out->dot = dot_make(flags & HAS_REPLICA ? (uint32_t)varint_take(&at) : dot_replica(value->dot), counter);
    out->clock = clock_of(value->clock);
    if (flags & HAS_CLOCK) out->clock = clock_take(&at, value->clock);
    if (flags & HAS_ROOT) root = take_tie(&at);
    put_big_endian(out->text, (uint64_t)clock_high(out->clock) + lead, FIELD_TTL_TIME_BYTES);
    put_big_endian(out->text + ROOT_AT, root, FIELD_TTL_TIE_BYTES);
    put_big_endian(out->text + TIE_AT, flags & HAS_TIE ? take_tie(&at) : root, FIELD_TTL_TIE_BYTES);
    return at;
}

void trailer_decode(struct bytes bytes, const struct replicas *replicas, const struct sibling *value, struct trailer *out) {
    *out = (struct trailer){0};
    if (!bytes.len) return;
    uint32_t root = usual_root(replicas, value);
    for (const uint8_t *at = bytes.data; at < bytes.data + bytes.len;)
        at = *at & GONE ? skip_ttl(at) : take_ttl(at, value, root, &out->ttls[*at & SORT_BIT]);
}

static unsigned flags_of(const struct inline_ttl *t, const struct sibling *value, uint32_t usual) {
    uint64_t root = take_big_endian(t->text + ROOT_AT, FIELD_TTL_TIE_BYTES), tie = take_big_endian(t->text + TIE_AT, FIELD_TTL_TIE_BYTES);
    return (dot_replica(t->dot) != dot_replica(value->dot) ? HAS_REPLICA : 0U) | (t->clock != clock_of(value->clock) ? HAS_CLOCK : 0U) |
           (root != usual ? HAS_ROOT : 0U) | (tie != root ? HAS_TIE : 0U);
}

static uint8_t *put_tie(uint8_t *at, const uint8_t *tie) { return (uint8_t *)memcpy(at, tie, FIELD_TTL_TIE_BYTES) + FIELD_TTL_TIE_BYTES; }

static uint8_t *put_ttl(uint8_t *at, unsigned flags, const struct inline_ttl *t, const struct sibling *value) {
    *at++ = (uint8_t)flags;
    *at++ = t->hash_byte;
    at = varint_put(at, zigzag(dot_counter(t->dot) - dot_counter(value->dot)));
    at = varint_put(at, zigzag(take_big_endian(t->text, FIELD_TTL_TIME_BYTES) - (uint64_t)clock_high(t->clock)));
    if (flags & HAS_REPLICA) at = varint_put(at, dot_replica(t->dot));
    if (flags & HAS_CLOCK) at = clock_put(at, t->clock, value->clock);
    if (flags & HAS_ROOT) at = put_tie(at, t->text + ROOT_AT);
    return flags & HAS_TIE ? put_tie(at, t->text + TIE_AT) : at;
}

struct bytes trailer_encode(const struct trailer *trailer, const struct replicas *replicas, const struct sibling *value,
                            uint8_t room[TRAILER_BYTES_MAX]) {
    uint32_t root = usual_root(replicas, value);
    uint8_t *at = room;
    for (enum field_ttl_sort sort = 0; sort < FIELD_TTL_SORTS; sort++) {
        const struct inline_ttl *t = &trailer->ttls[sort];
        if (t->dot.v) at = put_ttl(at, sort | flags_of(t, value, root), t, value);
    }
    assert(at <= room + TRAILER_BYTES_MAX);
    return bytes_of(room, (size_t)(at - room));
}
