#include "lattice/storage/counted.h"

#define WIDE_NUMBER 1U /* 16 bytes follow. An integer is stored as an even varint */

static uint8_t *put_number(uint8_t *at, __int128 number) {
    int64_t whole;
    if (fixed_to_i64(number, &whole) && !(zigzag((uint64_t)whole) >> 63)) return varint_put(at, zigzag((uint64_t)whole) << 1);
    *at++ = WIDE_NUMBER;
    return (uint8_t *)memcpy(at, &number, sizeof number) + sizeof number;
}

static __int128 take_number(const uint8_t **at) {
    uint64_t first = varint_take(at);
    __int128 number;
    if (first != WIDE_NUMBER) return fixed_from_i64((int64_t)unzigzag(first >> 1));
    memcpy(&number, *at, sizeof number);
    *at += sizeof number;
    return number;
}

static uint8_t *put_count(uint8_t *at, const struct increment *i, uint64_t base_clock) {
    at = varint_put(varint_put(varint_put(at, i->replica), i->gen), i->n - i->gen);
    at = varint_put(put_number(clock_put(at, i->clock, base_clock), i->total), i->floor_n);
    return i->floor_n ? put_number(at, i->floor) : at;
}

static void take_count(const uint8_t **at, unsigned state, uint64_t base_clock, struct increment *out) {
    out->replica = (uint32_t)varint_take(at);
    out->gen = varint_take(at);
    out->n = out->gen + varint_take(at);
    out->clock = clock_take(at, base_clock);
    out->total = take_number(at);
    out->floor_n = varint_take(at);
    out->floor = out->floor_n ? take_number(at) : 0;
    if (!(state & COUNTED_LIVE)) increment_reset(out);
}

static unsigned take_how_many(const uint8_t **at, unsigned state) { return state / COUNTED_ONE ? state / COUNTED_ONE : *(*at)++; }

uint8_t *counted_put(uint8_t *to, const struct element *e, uint64_t base_clock) {
    const struct sibling *s = e->siblings;
    assert(e->increment_count && e->increment_count <= PACKED_COUNTS_MAX);
    bool are_few = e->increment_count <= UINT8_MAX / COUNTED_ONE;
    *to++ = (uint8_t)((are_few ? e->increment_count * COUNTED_ONE : 0) | COUNTED_SOME | (element_has_increments(e) ? COUNTED_LIVE : 0) |
                      (e->sibling_count ? COUNTED_WRITTEN | COUNTED_WRITE : 0));
    if (!are_few) *to++ = (uint8_t)e->increment_count;
    for (uint32_t i = 0; i < e->increment_count; i++) to = put_count(to, &e->increments[i], base_clock);
    if (!e->sibling_count) return to;
    to = clock_put(varint_put(varint_put(to, dot_replica(s->dot)), dot_counter(s->dot)), s->clock, base_clock);
    if (s->len) memcpy(to, s->data, s->len);
    return to + s->len;
}

__attribute__((flatten)) void counted_view(struct bytes counted, uint64_t base_clock, struct view *view) {
    const uint8_t *at = counted.data;
    unsigned state = *at++;
    uint32_t count = 0;
    for (unsigned left = take_how_many(&at, state); left; left--) {
        take_count(&at, state, base_clock, &view->counts[count]);
        count += view->counts[count].replica != 0;
    }
    view->element = (struct element){&view->one, (state & COUNTED_WRITE) != 0, count, view->counts};
    view->one = (struct sibling){0};
    if (!(state & COUNTED_WRITTEN)) return;
    uint32_t replica = (uint32_t)varint_take(&at);
    view->one.dot = dot_make(replica, varint_take(&at));
    view->one.clock = clock_take(&at, base_clock);
    view->one.data = (uint8_t *)(uintptr_t)at;
    view->one.len = (uint32_t)(counted.data + counted.len - at);
}

void counted_drop_if(uint8_t *counted, uint64_t base_clock, bool (*gone)(const struct increment *i, const void *arg), const void *arg) {
    const uint8_t *at = counted + 1;
    unsigned state = *counted & ~(unsigned)(COUNTED_SOME | COUNTED_LIVE);
    for (unsigned left = take_how_many(&at, state); left; left--) {
        struct increment one;
        uint8_t *replica = counted + (at - counted);
        take_count(&at, *counted, base_clock, &one);
        if (one.replica && gone(&one, arg))
            varint_zero(replica);
        else if (one.replica)
            state |= COUNTED_SOME | (increment_live(&one) ? COUNTED_LIVE : 0);
    }
    *counted = (uint8_t)state;
}
