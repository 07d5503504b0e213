#include "lattice/storage/small.h"

#include <assert.h>

#include "lattice/values/varint.h"

static uint8_t *content_of(void *small) { return (uint8_t *)(uintptr_t)packed_content(small); }

static void set_bytes(uint8_t *content, size_t bytes) {
    content[0] = (uint8_t)bytes;
    content[1] = (uint8_t)(bytes >> 8);
}

/* The dot and clock from which the stamps of all elements count. */
struct base {
    struct dot dot;
    uint64_t clock;
    const uint8_t *end; /* the end of the base */
};

static struct base base_at(const uint8_t *at) {
    uint32_t replica = (uint32_t)varint_take(&at);
    struct base base = {.dot = dot_make(replica, varint_take(&at))};
    memcpy(&base.clock, at, sizeof base.clock);
    base.end = at + sizeof base.clock;
    return base;
}

static size_t agenda_bytes(const void *small) { return small_has_agenda(small) ? sizeof(void *) : 0; }

struct agenda *small_agenda(const void *small) {
    void *agenda;
    memcpy(&agenda, base_at(small_walk(small).end).end, sizeof agenda);
    return agenda;
}

size_t small_size(const void *small) { return (size_t)(base_at(small_walk(small).end).end - (const uint8_t *)small) + agenda_bytes(small); }
void small_free(void *small, struct mem_account *account) { mem_give(account, small, small_size(small)); }

/* ------------------------------------------------------------------ stamps */

#define STAMP_BYTES_MAX 24u
#define SMALL_ELEMENT_SIZE_MAX (3 + SMALL_ELEMENT_MAX + STAMP_BYTES_MAX)
_Static_assert(SMALL_ELEMENT_SIZE_MAX <= UINT8_MAX, "an element's size is one byte");

/* Writes an element's dot and clock as differences from the base's. Milliseconds and the logical part of a clock are
 * separate numbers, because the logical part is 0 for most writes. */
static size_t put_stamp(uint8_t *to, const struct base *base, struct dot dot, uint64_t clock) {
    uint64_t later = dot.v - base->dot.v;
    uint8_t *at = to;
    if (later < STAMP_LONG && clock == base->clock) {
        *to = (uint8_t)later;
        return 1;
    }
    at = varint_put(at, zigzag(dot_counter(dot) - dot_counter(base->dot)));
    at = varint_put(at, zigzag((uint64_t)(clock_high(clock) - clock_high(base->clock))));
    at = varint_put(at, clock_rest(clock));
    if (dot_replica(dot) != dot_replica(base->dot)) at = varint_put(at, dot_replica(dot));
    *at = (uint8_t)(STAMP_LONG | (at - to));
    return (size_t)(at - to) + 1;
}

static size_t stamp_len(const uint8_t *last) { return 1 + (*last & STAMP_LONG ? *last & (STAMP_LONG - 1u) : 0); }
static bool is_host(const void *element) { return *small_stamp(element) & STAMP_LONG && small_stamp(element)[-1] & STAMP_NESTED; }
/* The last byte of the stamp that has the dot and the clock. */
static const uint8_t *own_stamp(const void *element) { return small_stamp(element) - is_host(element); }

static void take_stamp(const uint8_t *element, const struct base *base, struct dot *dot, uint64_t *clock) {
    const uint8_t *end = own_stamp(element), *at = end - (*end & (STAMP_LONG - 1));
    if (!(*end & STAMP_LONG)) {
        dot->v = base->dot.v + (*end & (STAMP_LONG - 1));
        *clock = base->clock;
        return;
    }
    uint64_t counter = dot_counter(base->dot) + unzigzag(varint_take(&at));
    uint64_t ms = (base->clock >> 16) + unzigzag(varint_take(&at));
    *clock = clock_from(ms, varint_take(&at));
    *dot = dot_make(at < end ? (uint32_t)varint_take(&at) : dot_replica(base->dot), counter);
}

/* ----------------------------------------------------------------- reading */

/* Compares the last byte first, because names such as field1 and field2 differ there. (Before an empty name is the byte of
 * its hash.) */
static inline void *find(const void *small, struct bytes name, bool hosts_too) {
    struct small_walk walk = small_walk(small);
    if (name.len > SMALL_NAME_MAX) return NULL;
    uint8_t first = (uint8_t)(2 * (name.len + 1)), last = name.len ? name.data[name.len - 1] : 0;
    for (const uint8_t *at = walk.at; at < walk.end; at += small_element_size(at)) {
        if (*at != first || (name.len && (at[2 + name.len] != last || memcmp(at + 3, name.data, name.len) != 0))) continue;
        if (small_live(at) || (hosts_too && is_host(at))) return (void *)(uintptr_t)at;
    }
    return NULL;
}

void *small_find(const void *small, struct bytes name) { return find(small, name, false); }
void *small_find_host(const void *small, struct bytes name) { return find(small, name, true); }

/* small_next, with removed hosts. */
static const uint8_t *next_kept(struct small_walk *walk) {
    while (walk->at < walk->end) {
        const uint8_t *element = walk->at;
        walk->at += small_element_size(element);
        if (small_live(element) || is_host(element)) return element;
    }
    return NULL;
}

void *small_next_host(struct small_walk *walk) {
    const uint8_t *element = next_kept(walk);
    while (element && !is_host(element)) element = next_kept(walk);
    return (void *)(uintptr_t)element;
}

struct bytes small_trailer(const void *element) {
    const uint8_t *last = small_stamp(element);
    return bytes_of(last + 1 - stamp_len(last), is_host(element) ? stamp_len(last) - 1 - stamp_len(last - 1) : 0);
}

const struct element *small_view(const void *small, const void *element, struct view *view) {
    struct bytes value = small_value(element);
    view->element = (struct element){.siblings = &view->one, .sibling_count = small_live(element)};
    view->one = (struct sibling){.data = (uint8_t *)(uintptr_t)value.data, .len = (uint32_t)value.len};
    if (small) {
        struct base base = base_at(small_walk(small).end);
        take_stamp(element, &base, &view->one.dot, &view->one.clock);
    }
    return &view->element;
}

/* ----------------------------------------------------------------- writing */

/* True if a collection with so many elements of so many bytes has room for one more. */
static bool has_room(size_t count, size_t bytes, const struct small_write *w) {
    if (w->name.len > SMALL_NAME_MAX || w->name.len + w->value.len > SMALL_ELEMENT_MAX) return false;
    return count < SMALL_COUNT_MAX && bytes + 3 + w->name.len + w->value.len + STAMP_BYTES_MAX <= SMALL_BYTES_MAX;
}

bool small_takes(const void *small, const void *old, const struct small_write *w) {
    if (!small) return has_room(0, 0, w);
    struct small_walk all = small_walk(small);
    return has_room(small_count(small), (size_t)(all.end - all.at) - (old ? small_element_size(old) : 0), w);
}

bool small_takes_next(size_t *bytes, size_t count, const struct small_write *w) {
    bool takes = has_room(count, *bytes, w);
    *bytes += 3 + w->name.len + w->value.len + 1;
    return takes;
}

struct stamp {
    uint8_t bytes[STAMP_BYTES_MAX];
    size_t len;
};

static size_t size_with(const struct stamp *stamp, const struct small_write *w) { return 3 + w->name.len + w->value.len + stamp->len; }

/* Returns its end. */
static uint8_t *put_element(uint8_t *at, const struct stamp *stamp, const struct small_write *w) {
    at[0] = (uint8_t)(2 * (w->name.len + 1));
    at[1] = (uint8_t)size_with(stamp, w);
    at[2] = (uint8_t)(w->hash >> 56);
    at += 3;
    if (w->name.len) memcpy(at, w->name.data, w->name.len);
    at += w->name.len;
    if (w->value.len) memcpy(at, w->value.data, w->value.len);
    memcpy(at + w->value.len, stamp->bytes, stamp->len);
    return at + w->value.len + stamp->len;
}

/* Builds a collection from elements that are encoded already. */
static uint8_t *assemble(struct bytes key_name, const struct element *expiry, enum kind kind, struct bytes elements, size_t count,
                         const struct base *base, struct mem_account *account) {
    uint32_t replica = dot_replica(base->dot);
    uint64_t counter = dot_counter(base->dot);
    size_t base_bytes = varint_len(replica) + varint_len(counter) + sizeof base->clock;
    uint8_t *small = mem_take(account, packed_head_size(key_name, expiry) + SMALL_KIND_AT + varint_len(kind) + elements.len + base_bytes);
    uint8_t *at = packed_put_head(small, FORM_WRITTEN | FORM_WRITE, key_name, expiry);
    set_bytes(at, elements.len);
    at[SMALL_COUNT_AT] = (uint8_t)count;
    at = varint_put(at + SMALL_KIND_AT, kind);
    memcpy(at, elements.data, elements.len);
    at = varint_put(varint_put(at + elements.len, replica), counter);
    memcpy(at, &base->clock, sizeof base->clock);
    return small;
}

void *small_new(struct bytes key_name, const struct element *expiry, enum kind kind, const struct small_write *w, struct mem_account *account) {
    const struct stamp stamp = {.len = 1};
    const struct base base = {.dot = w->dot, .clock = w->clock};
    uint8_t element[SMALL_ELEMENT_SIZE_MAX];
    size_t len = (size_t)(put_element(element, &stamp, w) - element);
    return assemble(key_name, expiry, kind, bytes_of(element, len), 1, &base, account);
}

void *small_new_all(struct bytes key_name, enum kind kind, const struct small_write *writes, size_t count, struct mem_account *account) {
    const struct base base = {.dot = writes->dot, .clock = writes->clock};
    uint8_t elements[SMALL_BYTES_MAX], *at = elements;
    for (const struct small_write *w = writes; w < writes + count; w++) {
        struct stamp stamp;
        stamp.len = put_stamp(stamp.bytes, &base, w->dot, w->clock);
        assert(stamp.len == 1);
        at = put_element(at, &stamp, w);
    }
    return assemble(key_name, NULL, kind, bytes_of(elements, (size_t)(at - elements)), count, &base, account);
}

/* Moves the bytes of a removed element to the place before `before`. Returns where they are then. */
static uint8_t *move_place(uint8_t *place, size_t len, uint8_t *before) {
    if (before <= place) {
        memmove(before + len, before, (size_t)(place - before));
        return before;
    }
    memmove(place, place + len, (size_t)(before - place) - len);
    return before - len;
}

/* Makes room: `was` bytes at `place` become `len` bytes, which the caller fills. Returns their address. */
static uint8_t *resize(void **small, uint8_t *place, size_t was, size_t len, const uint8_t *end, struct mem_account *account) {
    uint8_t *from = *small;
    size_t at = (size_t)(place - from), size = (size_t)(end - from), behind = size - at - was;
    if (was == len) return place;
    if (len < was) memmove(place + len, place + was, behind);
    from = *small = mem_retake(account, from, size, size - was + len);
    if (len > was) memmove(from + at + len, from + at + was, behind);
    return from + at;
}

/* True if a command has just written the last of all elements, as HSET with all fields does: no stamp uses the base's clock
 * any more, and the neighbour has the clock of this write. Then a new base makes all stamps short. */
static bool all_are_written(const void *small, const struct base *base, const uint8_t *element, uint64_t clock) {
    struct small_walk walk = small_walk(small);
    const uint8_t *other, *neighbour = NULL;
    while ((other = small_next(&walk))) {
        if (!(*small_stamp(other) & STAMP_LONG)) return false;
        if (other != element && (!neighbour || other < element)) neighbour = other;
    }
    struct dot dot;
    uint64_t theirs = 0;
    if (neighbour) take_stamp(neighbour, base, &dot, &theirs);
    return neighbour && theirs == clock;
}

/* The first write with the same clock as `w`: it becomes the base. */
static struct base first_of(const void *small, const struct base *base, const struct small_write *w) {
    struct base first = {.dot = w->dot, .clock = w->clock};
    struct small_walk walk = small_walk(small);
    for (const void *element; (element = small_next(&walk));) {
        struct dot dot;
        uint64_t clock;
        take_stamp(element, base, &dot, &clock);
        if (clock == w->clock && dot.v < first.dot.v && w->dot.v - dot.v < STAMP_LONG) first.dot = dot;
    }
    return first;
}

/* Rewrites all stamps for another base, if that makes them shorter. Returns where `element` is then. */
static void *rebase(void **small, const uint8_t *element, const struct base *old, const struct base *base, struct mem_account *account) {
    uint8_t elements[SMALL_BYTES_MAX + SMALL_COUNT_MAX * STAMP_BYTES_MAX], *to = elements;
    struct small_walk all = small_walk(*small), walk = all;
    size_t moved_to = 0;
    for (const uint8_t *one; (one = small_next(&walk));) {
        struct small_write w = {.name = small_name(one), .value = small_value(one), .hash = (uint64_t)one[2] << 56};
        struct stamp stamp;
        take_stamp(one, old, &w.dot, &w.clock);
        stamp.len = put_stamp(stamp.bytes, base, w.dot, w.clock);
        if (one == element) moved_to = (size_t)(to - elements);
        to = put_element(to, &stamp, &w);
    }
    struct bytes fresh = bytes_of(elements, (size_t)(to - elements));
    if (fresh.len >= (size_t)(all.end - all.at)) return (void *)(uintptr_t)element;
    struct view expiry;
    void *from = *small;
    *small = assemble(packed_name(from), packed_view_expiry(from, &expiry), small_kind(from), fresh, small_count(from), base, account);
    small_free(from, account);
    return (uint8_t *)(uintptr_t)small_walk(*small).at + moved_to;
}

void *small_put(void **small, void *old, const void *before, const struct small_write *w, struct mem_account *account) {
    struct small_walk all = small_walk(*small);
    struct base base = base_at(all.end);
    struct stamp stamp;
    uint8_t *place = (uint8_t *)(uintptr_t)(before ? before : all.end), *content = content_of(*small);
    size_t was = old ? small_element_size(old) : 0;
    stamp.len = put_stamp(stamp.bytes, &base, w->dot, w->clock);
    assert(!old || !small_live(old));
    if (old && before != old) place = move_place(old, was, place);
    content[SMALL_COUNT_AT]++;
    set_bytes(content, (size_t)(all.end - all.at) - was + size_with(&stamp, w));
    *(uint8_t *)*small = (uint8_t)((form_of(*small) | FORM_WRITE) & ~(old ? (unsigned)FORM_HOLES : 0));
    place = resize(small, place, was, size_with(&stamp, w), base.end + agenda_bytes(*small), account);
    put_element(place, &stamp, w);
    if (stamp.len == 1 || small_has_agenda(*small) || !all_are_written(*small, &base, place, w->clock)) return place;
    struct base first = first_of(*small, &base, w);
    return rebase(small, place, &base, &first, account);
}

bool small_takes_trailer(const void *small, const void *element, size_t value_len, size_t trailer_len) {
    struct small_walk all = small_walk(small);
    struct small_write w = {.name = small_name(element), .value.len = value_len + trailer_len + 1};
    return trailer_len <= SMALL_TRAILER_MAX && has_room(0, (size_t)(all.end - all.at) - small_element_size(element), &w);
}

/* Writes the element's stamp with another trailer, and returns its length. */
static size_t put_host_stamp(uint8_t to[STAMP_LONG], const void *element, struct bytes trailer) {
    const uint8_t *own = own_stamp(element);
    size_t len = trailer.len + stamp_len(own);
    assert(len < STAMP_LONG);
    memcpy(to + trailer.len, own + 1 - stamp_len(own), stamp_len(own));
    to[len - 1] &= STAMP_NESTED - 1;
    if (trailer.len) {
        memcpy(to, trailer.data, trailer.len);
        to[len - 1] |= STAMP_NESTED;
        to[len] = (uint8_t)(STAMP_LONG | len);
        len++;
    }
    if (!small_live(element)) to[len - 1] |= STAMP_GONE;
    return len;
}

void *small_set_trailer(void **small, void *element, struct bytes trailer, struct mem_account *account) {
    struct small_walk all = small_walk(*small);
    const uint8_t *end = (const uint8_t *)*small + small_size(*small);
    uint8_t stamp[STAMP_LONG], *at = element;
    size_t len = put_host_stamp(stamp, element, trailer), was = stamp_len(small_stamp(element)), before = small_element_size(element) - was;
    assert(before + len <= UINT8_MAX);
    if (!small_live(element) && !trailer.len) *(uint8_t *)*small |= FORM_HOLES;
    at[1] = (uint8_t)(before + len);
    set_bytes(content_of(*small), (size_t)(all.end - all.at) - was + len);
    return (uint8_t *)memcpy(resize(small, at + before, was, len, end, account), stamp, len) - before;
}

void small_set_agenda(void **small, struct agenda *agenda, struct mem_account *account) {
    size_t was = agenda_bytes(*small), len = agenda ? sizeof(void *) : 0;
    uint8_t *form = *small, *end = form + small_size(*small);
    *form = (uint8_t)(agenda ? *form | FORM_AGENDA : *form & ~FORM_AGENDA);
    memcpy(resize(small, end - was, was, len, end, account), &agenda, len);
}

void small_drop(void *small, void *element) {
    assert(small_live(element));
    *(uint8_t *)(uintptr_t)small_stamp(element) |= STAMP_GONE;
    if (!is_host(element)) *(uint8_t *)small |= FORM_HOLES;
    if (!--content_of(small)[SMALL_COUNT_AT]) *(uint8_t *)small &= (uint8_t)~FORM_WRITE;
}

void *small_copy(const void *small, const struct element *expiry, struct mem_account *account) {
    struct small_walk all = small_walk(small), walk = all;
    struct bytes name = packed_name(small);
    const uint8_t *content = packed_content(small), *element;
    size_t before = (size_t)(all.at - content), bytes = 0, base = (size_t)(base_at(all.end).end - all.end) + agenda_bytes(small);
    while ((element = next_kept(&walk))) bytes += small_element_size(element);
    uint8_t *copy = mem_take(account, packed_head_size(name, expiry) + before + bytes + base);
    uint8_t *at = packed_put_head(copy, FORM_WRITTEN | FORM_WRITE | (form_of(small) & FORM_AGENDA), name, expiry);
    memcpy(at, content, before);
    set_bytes(at, bytes);
    at += before;
    for (walk = all; (element = next_kept(&walk)); at += small_element_size(element)) memcpy(at, element, small_element_size(element));
    memcpy(at, all.end, base);
    return copy;
}
