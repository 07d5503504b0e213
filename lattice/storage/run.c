#include "lattice/storage/run.h"

#include <assert.h>
#include <endian.h>
#include <limits.h>

#define RUN_BYTES_FIRST 128u
#define STAMP_EVERY 16u /* so many places have at least one stamp, so an element is read without looking at many others */

_Static_assert(RUN_BYTES_MAX <= RUN_END, "ends of elements have 14 bits");
_Static_assert(sizeof(struct run) + 2 * (RUN_VALUE_MAX + 2) < RUN_BYTES_MAX, "a run has room for an element of any size");

/* ------------------------------------------------------------------- names */

static unsigned unused_bits(size_t name_len) { return 8 * (RUN_NAME_MAX - (unsigned)name_len); }

static unsigned __int128 number_of(struct bytes name) {
    uint64_t halves[2] = {0};
    memcpy(halves, name.data, name.len);
    return ((unsigned __int128)be64toh(halves[0]) << 64 | be64toh(halves[1])) >> unused_bits(name.len);
}

static struct bytes write_name(unsigned __int128 number, size_t len, uint8_t out[RUN_NAME_MAX]) {
    number <<= unused_bits(len);
    uint64_t halves[2] = {htobe64((uint64_t)(number >> 64)), htobe64((uint64_t)number)};
    memcpy(out, halves, sizeof halves);
    return bytes_of(out, len);
}

/* The 24 high bits of an entry's second number count the entries of a millisecond. The low bits are those of the node. */
#define TIMED_BITS 40u
#define TIMED_STEP ((__int128)1 << TIMED_BITS)
#define LOGICAL_BITS 16u

/* The name that an element with this write has, if nothing unusual happened since the first one was written. */
static unsigned __int128 expected_name(const struct run *run, struct dot dot, uint64_t clock) {
    const struct run_stamp *first = &run->first;
    if (run->timed) {
        uint64_t high = (uint64_t)(first->name >> 64) + (uint64_t)(clock_high(clock) - clock_high(first->clock));
        uint64_t low = (uint64_t)first->name + (((clock & UINT16_MAX) - (first->clock & UINT16_MAX)) << TIMED_BITS);
        return (unsigned __int128)high << 64 | low;
    }
    unsigned __int128 later = (unsigned __int128)(__int128)(int64_t)(dot_counter(dot) - dot_counter(first->dot));
    return run->back ? first->name - later : first->name + later;
}

/* ------------------------------------------------------------------ stamps */

enum stamp_flags { STAMP_LOGICAL = 1, STAMP_REPLICA = 2, STAMP_NAME = 4, STAMP_FLAGS = 7 };
#define STAMP_MARKS_SHIFT (MARKS_SHIFT - 3) /* the marks of the clock stand above the flags */
#define STAMP_BYTES_MAX (1 + 8 + 8 + 3 + 3 + 10 + 10)

/* Moves the bits that count the entries of a millisecond to the lowest place. */
static uint64_t turn(uint64_t half) { return half << (64 - TIMED_BITS) | half >> TIMED_BITS; }
static uint64_t turn_back(uint64_t half) { return half >> (64 - TIMED_BITS) | half << TIMED_BITS; }

static size_t put_stamp(const struct run *run, const struct run_stamp *s, uint8_t *to) {
    const struct run_stamp *first = &run->first;
    uint8_t *at = to + 1;
    *to = (uint8_t)(marks_of(s->clock) >> STAMP_MARKS_SHIFT);
    at = varint_put(at, zigzag(dot_counter(s->dot) - dot_counter(first->dot)));
    at = varint_put(at, zigzag((uint64_t)(clock_high(s->clock) - clock_high(first->clock))));
    if (s->clock & UINT16_MAX) *to |= STAMP_LOGICAL, at = varint_put(at, s->clock & UINT16_MAX);
    if (dot_replica(s->dot) != dot_replica(first->dot)) *to |= STAMP_REPLICA, at = varint_put(at, dot_replica(s->dot));
    if (s->name != expected_name(run, s->dot, s->clock)) {
        uint64_t low = (uint64_t)s->name - (uint64_t)first->name;
        *to |= STAMP_NAME;
        at = varint_put(at, zigzag((uint64_t)(s->name >> 64) - (uint64_t)(first->name >> 64)));
        at = varint_put(at, run->timed ? turn(low) : zigzag(low));
    }
    return (size_t)(at - to);
}

static const uint8_t *take_stamp(const struct run *run, const uint8_t *at, struct run_stamp *out) {
    const struct run_stamp *first = &run->first;
    uint8_t flags = *at++;
    uint64_t counter = dot_counter(first->dot) + unzigzag(varint_take(&at));
    uint64_t ms = (first->clock >> LOGICAL_BITS) + unzigzag(varint_take(&at));
    out->clock = (ms << LOGICAL_BITS & ~MARKS_MASK) | marks_of((uint64_t)flags << STAMP_MARKS_SHIFT) | (flags & STAMP_LOGICAL ? varint_take(&at) : 0);
    out->dot = dot_make(flags & STAMP_REPLICA ? (uint32_t)varint_take(&at) : dot_replica(first->dot), counter);
    if (flags & STAMP_NAME) {
        uint64_t high = (uint64_t)(first->name >> 64) + unzigzag(varint_take(&at)), low = varint_take(&at);
        out->name = (unsigned __int128)high << 64 | ((uint64_t)first->name + (run->timed ? turn_back(low) : unzigzag(low)));
    } else {
        out->name = expected_name(run, out->dot, out->clock);
    }
    return at;
}

static const uint8_t *skip_stamp(const uint8_t *at) {
    unsigned flags = *at++ & STAMP_FLAGS, numbers = 2u + (unsigned)__builtin_popcount(flags) + (flags & STAMP_NAME ? 1 : 0);
    while (numbers) numbers -= *at++ < 0x80;
    return at;
}

/* The stamp of an element without one that is so many places behind this one, or before it. */
static void follow(const struct run *run, struct run_stamp *s, int places) {
    s->dot.v += (uint64_t)(int64_t)places;
    s->clock += run->at_once ? 0 : (uint64_t)(int64_t)places;
    s->name += (unsigned __int128)((run->timed ? TIMED_STEP : run->back ? -1 : 1) * places);
}

static const uint8_t *start_of(const struct run *run, unsigned place) { return run->data + (place ? *run_end(run, place - 1) & RUN_END : 0); }

static struct run_stamp read_stamp(const struct run *run, unsigned place) {
    unsigned from = place;
    struct run_stamp stamp = run->first;
    while (from && !(*run_end(run, from) & RUN_STAMPED)) from--;
    if (from) take_stamp(run, start_of(run, from), &stamp);
    follow(run, &stamp, (int)(place - from));
    return stamp;
}

static inline struct run_stamp stamp_of(const struct run *run, unsigned place) { return place + 1 == run->count ? run->last : read_stamp(run, place); }

/* ----------------------------------------------------------------- reading */

struct bytes run_name(const struct run *run, unsigned place, uint8_t out[RUN_NAME_MAX]) {
    return write_name(stamp_of(run, place).name, run->name_len, out);
}

struct bytes run_value(const struct run *run, unsigned place) {
    const uint8_t *from = start_of(run, place);
    unsigned end = *run_end(run, place);
    if (end & RUN_STAMPED) from = skip_stamp(from);
    return bytes_of(from, (size_t)(run->data + (end & RUN_END) - from));
}

bool run_may_hold(const struct run *run, struct bytes value) {
    if (!value.len) return true;
    for (unsigned place = run->from; place < run->count; place++) {
        unsigned end = *run_end(run, place) & RUN_END;
        bool ends_alike = end >= value.len && run->data[end - 1] == value.data[value.len - 1] && run->data[end - value.len] == value.data[0];
        if (ends_alike && bytes_equal(run_value(run, place), value)) return true;
    }
    return false;
}

struct run_write run_read(const struct run *run, unsigned place, uint8_t name[RUN_NAME_MAX]) {
    struct run_stamp stamp = stamp_of(run, place);
    return (struct run_write){write_name(stamp.name, run->name_len, name), run_value(run, place), stamp.dot, stamp.clock};
}

const struct element *run_view(const struct run *run, unsigned place, struct view *view) {
    struct run_stamp stamp = stamp_of(run, place);
    struct bytes value = run_value(run, place);
    view->element = (struct element){.siblings = &view->one, .sibling_count = run_has(run, place)};
    view->one = (struct sibling){stamp.dot, stamp.clock, value.len ? (uint8_t *)(uintptr_t)value.data : NULL, (uint32_t)value.len};
    return &view->element;
}

/* ------------------------------------------------------------ places, ranks */

/* The place of the element that is stored as number `nth`, without removed ones. */
static unsigned nth_place(const struct run *run, unsigned nth) {
    unsigned place = run->from + nth;
    if (run->live == run->count - run->from) return place;
    for (place = run->from; !run_has(run, place) || nth; place++) nth -= run_has(run, place);
    return place;
}

unsigned run_place(const struct run *run, unsigned rank) {
    assert(rank < run->live);
    return nth_place(run, run->back ? run->live - 1u - rank : rank);
}

unsigned run_rank(const struct run *run, unsigned place) {
    unsigned nth = place - run->from;
    if (run->live != run->count - run->from) {
        nth = 0;
        for (unsigned i = run->from; i < place; i++) nth += run_has(run, i);
    }
    return run->back ? run->live - 1u - nth : nth;
}

struct run_probe run_probe(struct bytes name) {
    struct bytes part = bytes_of(name.data, name.len < RUN_NAME_MAX ? name.len : RUN_NAME_MAX);
    return (struct run_probe){name, part.len ? number_of(part) << unused_bits(part.len) : 0};
}

/* Names in runs have up to 16 bytes, so numbers can be compared, from the highest byte on. If they are equal, the longer name is greater. */
int run_compare(const struct run *run, unsigned place, const struct run_probe *probe) {
    unsigned __int128 number = stamp_of(run, place).name << unused_bits(run->name_len);
    if (number != probe->number) return number < probe->number ? -1 : 1;
    return (run->name_len > probe->name.len) - (run->name_len < probe->name.len);
}

unsigned run_find(const struct run *run, const struct run_probe *probe, unsigned *place) {
    unsigned from = 0, end = run->live;
    *place = UINT_MAX;
    while (from < end) {
        unsigned middle = (from + end) / 2, at = run_place(run, middle);
        int order = run_compare(run, at, probe);
        if (order == 0) return *place = at, middle;
        if (order < 0) from = middle + 1;
        else end = middle;
    }
    return from;
}

/* ----------------------------------------------------------------- writing */

static struct run_stamp stamp_for(const struct run_write *w) { return (struct run_stamp){w->dot, w->clock, number_of(w->name)}; }

static void put_element(struct run *run, const struct run_stamp *now, struct bytes stamp, struct bytes value) {
    uint8_t *at = (uint8_t *)(uintptr_t)start_of(run, run->count);
    if (stamp.len) memcpy(at, stamp.data, stamp.len);
    if (value.len) memcpy(at + stamp.len, value.data, value.len);
    *run_end(run, run->count) = (uint16_t)((size_t)(at - run->data) + stamp.len + value.len) | (stamp.len ? RUN_STAMPED : 0);
    run->count++;
    run->live++;
    run->last = *now;
}

/* How many bytes a run needs for so many places and bytes of elements. */
static size_t size_for(size_t places, size_t bytes) { return sizeof(struct run) + ((bytes + 1) & ~(size_t)1) + places * sizeof(uint16_t); }

/* Moves the ends of elements to the new end of the allocation. */
static void resize(struct run **at, size_t bytes, struct mem_account *account) {
    struct run *run = *at;
    size_t was = run->bytes, ends = run->count * sizeof(uint16_t);
    if (bytes < was) memmove((uint8_t *)run + bytes - ends, (uint8_t *)run + was - ends, ends);
    *at = run = mem_retake(account, run, was, bytes);
    if (bytes > was) memmove((uint8_t *)run + bytes - ends, (uint8_t *)run + was - ends, ends);
    run->bytes = (uint16_t)bytes;
}

/* The next size of an allocation: 128, 192, 256, 384, ... */
static size_t next_size(size_t bytes) { return bytes & (bytes - 1) ? bytes / 3 * 4 : bytes / 2 * 3; }

static size_t size_that_holds(size_t bytes) {
    size_t size = RUN_BYTES_FIRST;
    while (size < bytes) size = next_size(size);
    return size;
}

struct run *run_new(bool timed, const struct run_write *w, struct mem_account *account) {
    size_t bytes = size_that_holds(size_for(1, w->value.len));
    struct run *run = mem_take(account, bytes);
    assert(run_takes(w->name, w->value.len));
    *run = (struct run){.form = FORM_RUN, .name_len = (uint8_t)w->name.len, .timed = timed, .bytes = (uint16_t)bytes, .first = stamp_for(w)};
    put_element(run, &run->first, (struct bytes){0}, w->value);
    return run;
}

void run_free(struct run *run, struct mem_account *account) { mem_give(account, run, run->bytes); }

bool run_append(struct run **at, const struct run_write *w, struct mem_account *account) {
    struct run *run = *at;
    struct run_stamp now = stamp_for(w), next = stamp_of(run, run->count - 1u);
    uint8_t stamp[STAMP_BYTES_MAX];
    size_t len = 0;
    assert(run->live && run_takes(w->name, w->value.len));
    if (w->name.len != run->name_len) return false;
    if (run->count == 1) run->at_once = now.clock == next.clock;
    follow(run, &next, 1);
    if (run->count % STAMP_EVERY == 0 || next.dot.v != now.dot.v || next.clock != now.clock || next.name != now.name) len = put_stamp(run, &now, stamp);
    size_t bytes = size_for(run->count + 1u, (size_t)(start_of(run, run->count) - run->data) + len + w->value.len);
    if (bytes > RUN_BYTES_MAX) return false;
    if (bytes > run->bytes) resize(at, size_that_holds(bytes), account);
    put_element(*at, &now, bytes_of(stamp, len), w->value);
    return true;
}

void run_close(struct run **at, struct mem_account *account) {
    const struct run *run = *at;
    size_t bytes = size_for(run->count, (size_t)(start_of(run, run->count) - run->data));
    if (bytes < run->bytes) resize(at, bytes, account);
}

/* Forgets the last place. */
static void drop_last(struct run *run) {
    bool stamped = *run_end(run, run->count - 1u) & RUN_STAMPED;
    run->count--;
    if (stamped && run->count) run->last = read_stamp(run, run->count - 1u);
    else follow(run, &run->last, -1);
}

/* Leaves out removed elements at both ends. If all are removed, the last one that was keeps its place, and so its name can still be read. */
static void shrink(struct run *run) {
    if (!run->live) return;
    while (!run_has(run, run->count - 1u)) drop_last(run);
    while (!run_has(run, run->from)) run->from++;
}

void run_drop(struct run *run, unsigned place) {
    assert(run_has(run, place));
    *run_end(run, place) |= RUN_GONE;
    run->live--;
    shrink(run);
}

void run_cut(struct run *run, unsigned place) {
    for (unsigned i = place; i < run->count; i++) run->live -= run_has(run, i);
    run->count = (uint16_t)place;
    if (place) run->last = read_stamp(run, place - 1);
    shrink(run);
}
