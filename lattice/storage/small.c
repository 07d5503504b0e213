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
    const uint8_t *prefix; /* of the positions of pushed items; NULL: there is none */
};

static inline struct base base_at(const uint8_t *at) {
    const uint8_t *prefix = *at ? NULL : at + 1;
    if (prefix) at = prefix + POSITION_PREFIX_BYTES;
    uint32_t replica = (uint32_t)varint_take(&at);
    struct base base = {.dot = dot_make(replica, varint_take(&at)), .prefix = prefix};
    memcpy(&base.clock, at, sizeof base.clock);
    base.end = at + sizeof base.clock;
    return base;
}

static size_t ttl_index_bytes(const void *small) { return small_has_ttl_index(small) ? sizeof(void *) : 0; }

struct ttl_index *small_ttl_index(const void *small) {
    void *ttl_index;
    memcpy(&ttl_index, base_at(small_walk(small).end).end, sizeof ttl_index);
    return ttl_index;
}

size_t small_size(const void *small) { return (size_t)(base_at(small_walk(small).end).end - (const uint8_t *)small) + ttl_index_bytes(small); }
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
    if (later < STAMP_NESTED && clock == base->clock) {
        *to = (uint8_t)later;
        if (later < STAMP_LONG) return 1;
        to[1] = STAMP_LONG | 1;
        return 2;
    }
    at = varint_put(at, zigzag(dot_counter(dot) - dot_counter(base->dot)));
    at = clock_put(at, clock, base->clock);
    if (dot_replica(dot) != dot_replica(base->dot)) at = varint_put(at, dot_replica(dot));
    *at = (uint8_t)(STAMP_LONG | (at - to));
    return (size_t)(at - to) + 1;
}

static size_t stamp_len(const uint8_t *last) { return 1 + (*last & STAMP_LONG ? *last & (STAMP_LONG - 1u) : 0); }
static bool is_host(const void *element) { return (*small_stamp(element) & ~STAMP_GONE) > STAMP_LONG && small_stamp(element)[-1] & STAMP_NESTED; }
/* The last byte of the stamp that has the dot and the clock. */
static const uint8_t *own_stamp(const void *element) { return small_stamp(element) - is_host(element); }
static bool is_counted(const void *element) { return (*own_stamp(element) & ~STAMP_GONE) == STAMP_LONG; }
static uint8_t *counted_of(const void *element) { return (uint8_t *)(uintptr_t)small_value(element).data; }
static bool has_counts(const void *element) { return is_counted(element) && counted_has_counts(counted_of(element)); }
static bool is_stored(const void *element) { return small_live(element) || has_counts(element); }
static bool is_hole(const void *element) { return !is_stored(element) && !is_host(element); }

static void take_stamp(const uint8_t *element, const struct base *base, struct dot *dot, uint64_t *clock) {
    const uint8_t *end = own_stamp(element), *at = end - (*end & (STAMP_LONG - 1));
    if (stamp_len(end) <= 2) {
        dot->v = base->dot.v + (*end & STAMP_LONG ? *at : *end & (STAMP_LONG - 1));
        *clock = base->clock;
        return;
    }
    uint64_t counter = dot_counter(base->dot) + unzigzag(varint_take(&at));
    *clock = clock_take(&at, base->clock);
    *dot = dot_make(at < end ? (uint32_t)varint_take(&at) : dot_replica(base->dot), counter);
}

/* ------------------------------------------------------------ pushed items */

static int64_t number_of(const uint8_t *pushed, const struct base *base) {
    struct dot dot;
    uint64_t clock;
    take_stamp(pushed, base, &dot, &clock);
    return *pushed == SMALL_PUSHED_FRONT ? -(int64_t)dot_counter(dot) : (int64_t)dot_counter(dot);
}

__attribute__((flatten)) struct bytes small_pushed_name(const void *element) {
    static _Thread_local uint8_t shown[SMALL_NAMES_SHOWN][POSITION_PUSHED_BYTES_MAX];
    static _Thread_local unsigned next;
    const uint8_t *end = element;
    while (*end) end += small_element_size(end);
    struct base base = base_at(end);
    return position_with_prefix(base.prefix, number_of(element, &base), shown[next++ % SMALL_NAMES_SHOWN]);
}

/* The first byte of a pushed item for this write, or 0 if its name must be stored. */
static uint8_t pushed_form(const uint8_t *prefix, const struct small_write *w) {
    int64_t number = prefix ? position_after_prefix(w->name, prefix) : 0, counter = (int64_t)dot_counter(w->dot);
    return !number ? 0 : number == counter ? SMALL_PUSHED_BEHIND : number == -counter ? SMALL_PUSHED_FRONT : 0;
}

static __attribute__((flatten, noinline)) void *find_pushed(struct small_walk walk, struct bytes name) {
    struct base base = base_at(walk.end);
    int64_t number = position_after_prefix(name, base.prefix);
    uint8_t form = number < 0 ? SMALL_PUSHED_FRONT : SMALL_PUSHED_BEHIND;
    for (uint8_t *element; number && (element = small_next(&walk));)
        if (*element == form && number_of(element, &base) == number) return element;
    return NULL;
}

/* ----------------------------------------------------------------- reading */

/* Compares the last byte first, because names such as field1 and field2 differ there. (Before an empty name is the byte of
 * its hash.) */
static inline void *find(const void *small, struct bytes name, bool (*also)(const void *element)) {
    struct small_walk walk = small_walk(small);
    void *pushed = *walk.end ? NULL : find_pushed(walk, name);
    if (pushed || name.len > SMALL_NAME_MAX) return pushed;
    uint8_t first = (uint8_t)(2 * (name.len + 1)), last = name.len ? name.data[name.len - 1] : 0;
    for (const uint8_t *at = walk.at; at < walk.end; at += small_element_size(at)) {
        if (*at != first || (name.len && (at[2 + name.len] != last || memcmp(at + 3, name.data, name.len) != 0))) continue;
        if (small_live(at) || (also && also(at))) return (void *)(uintptr_t)at;
    }
    return NULL;
}

void *small_find(const void *small, struct bytes name) { return find(small, name, NULL); }
void *small_find_stored(const void *small, struct bytes name) { return find(small, name, has_counts); }
void *small_find_host(const void *small, struct bytes name) { return find(small, name, is_host); }

static inline void *next_with(struct small_walk *walk, bool (*is_wanted)(const void *element)) {
    while (walk->at < walk->end) {
        const uint8_t *element = walk->at;
        walk->at += small_element_size(element);
        if (is_wanted(element)) return (void *)(uintptr_t)element;
    }
    return NULL;
}

void *small_next_stored(struct small_walk *walk) { return next_with(walk, is_stored); }
void *small_next_host(struct small_walk *walk) { return next_with(walk, is_host); }

bool small_has_counts(const void *small) {
    struct small_walk walk = small_walk(small);
    return kind_may_count(small_kind(small)) && next_with(&walk, has_counts);
}

struct bytes small_trailer(const void *element) {
    const uint8_t *last = small_stamp(element);
    return bytes_of(last + 1 - stamp_len(last), is_host(element) ? stamp_len(last) - 1 - stamp_len(last - 1) : 0);
}

const struct element *small_view(const void *small, const void *element, struct view *view) {
    struct bytes value = small_value(element);
    struct base base = small ? base_at(small_walk(small).end) : (struct base){0};
    if (is_counted(element)) {
        counted_view(value, base.clock, view);
        return &view->element;
    }
    view->element = (struct element){.siblings = &view->one, .sibling_count = small_live(element)};
    view->one = (struct sibling){.data = (uint8_t *)(uintptr_t)value.data, .len = (uint32_t)value.len};
    if (small) take_stamp(element, &base, &view->one.dot, &view->one.clock);
    return &view->element;
}

/* ----------------------------------------------------------------- writing */

struct small_write small_write_of(const void *small, struct bytes name, uint64_t hash, const struct element *e, uint8_t room[SMALL_WRITE_ROOM]) {
    const struct sibling *s = e->siblings;
    const struct increment *first = e->increments;
    if (!e->increment_count || (e->sibling_count && s->len > SMALL_ELEMENT_MAX)) /* small_takes refuses such a value */
        return (struct small_write){name, bytes_of(s->data, s->len), hash, s->dot, s->clock, false, false};
    uint8_t *end = counted_put(room, e, small ? base_at(small_walk(small).end).clock : first->clock);
    return (struct small_write){name, bytes_of(room, (size_t)(end - room)), hash, dot_make(first->replica, first->gen), first->clock, true, false};
}

/* True if a collection with so many elements of so many bytes has room for one more. */
static bool has_room(size_t count, size_t bytes, const struct small_write *w) {
    enum kind kind = kind_of(w->hash);
    if (w->name.len > SMALL_NAME_MAX || w->name.len + w->value.len > SMALL_ELEMENT_MAX) return false;
    return count < small_count_max(kind) && bytes + 3 + w->name.len + w->value.len + STAMP_BYTES_MAX <= small_bytes_max(kind);
}

bool small_takes(const void *small, const void *old, const struct small_write *w) {
    if (!small) return has_room(0, 0, w);
    struct small_walk all = small_walk(small);
    return has_room(small_count(small) - (old && small_live(old)), (size_t)(all.end - all.at) - (old ? small_element_size(old) : 0), w);
}

bool small_takes_next(size_t *bytes, size_t count, const struct small_write *w) {
    bool takes = has_room(count, *bytes, w);
    *bytes += 3 + w->name.len + w->value.len + (count < STAMP_LONG ? 1 : 2);
    return takes;
}

struct stamp {
    uint8_t bytes[STAMP_BYTES_MAX];
    size_t len;
    uint8_t pushed_form; /* not 0: the stamp also stands for the name */
};

static bool writes_live(const struct small_write *w) { return !w->is_counted || counted_live(w->value.data); }

static void make_stamp(struct stamp *stamp, const struct base *base, const struct small_write *w) {
    stamp->bytes[0] = writes_live(w) ? STAMP_LONG : STAMP_LONG | STAMP_GONE;
    stamp->pushed_form = pushed_form(base->prefix, w);
    stamp->len = w->is_counted ? 1 : put_stamp(stamp->bytes, base, w->dot, w->clock);
}

static size_t size_with(const struct stamp *stamp, const struct small_write *w) { return 2 + (stamp->pushed_form ? 0 : 1 + w->name.len) + w->value.len + stamp->len; }

/* Returns its end. */
static uint8_t *put_element(uint8_t *at, const struct stamp *stamp, const struct small_write *w) {
    *at++ = stamp->pushed_form ? stamp->pushed_form : (uint8_t)(2 * (w->name.len + 1));
    *at++ = (uint8_t)size_with(stamp, w);
    if (!stamp->pushed_form) {
        *at++ = (uint8_t)(w->hash >> 57 << 1 | w->is_pinned);
        if (w->name.len) memcpy(at, w->name.data, w->name.len);
        at += w->name.len;
    }
    if (w->value.len) memcpy(at, w->value.data, w->value.len);
    memcpy(at + w->value.len, stamp->bytes, stamp->len);
    return at + w->value.len + stamp->len;
}

static void set_count(void *small, size_t count) {
    content_of(small)[SMALL_COUNT_AT] = (uint8_t)count;
    *(uint8_t *)small = (uint8_t)(count ? form_of(small) | FORM_WRITE : form_of(small) & ~(unsigned)(FORM_WRITE | FORM_UNSORTED));
}

/* Builds a collection from elements that are encoded already. */
static uint8_t *assemble(struct bytes key_name, const struct element *expiry, enum kind kind, struct bytes elements, size_t count,
                         const struct base *base, struct mem_account *account) {
    uint32_t replica = dot_replica(base->dot);
    uint64_t counter = dot_counter(base->dot);
    size_t base_bytes = (base->prefix ? 1 + POSITION_PREFIX_BYTES : 0) + varint_len(replica) + varint_len(counter) + sizeof base->clock;
    uint8_t *small = mem_take(account, packed_head_size(key_name, expiry) + SMALL_KIND_AT + varint_len(kind) + elements.len + base_bytes);
    uint8_t *at = packed_put_head(small, FORM_WRITTEN, key_name, expiry);
    set_bytes(at, elements.len);
    set_count(small, count);
    at = varint_put(at + SMALL_KIND_AT, kind);
    memcpy(at, elements.data, elements.len);
    at += elements.len;
    if (base->prefix) {
        *at++ = 0;
        at = (uint8_t *)memcpy(at, base->prefix, POSITION_PREFIX_BYTES) + POSITION_PREFIX_BYTES;
    }
    at = varint_put(varint_put(at, replica), counter);
    memcpy(at, &base->clock, sizeof base->clock);
    return small;
}

void *small_new(struct bytes key_name, const struct element *expiry, enum kind kind, const struct small_write *w, struct mem_account *account) {
    const struct base base = {.dot = w->dot, .clock = w->clock, .prefix = kind == KIND_ITEM && pushed_form(w->name.data, w) ? w->name.data : NULL};
    struct stamp stamp;
    uint8_t element[SMALL_ELEMENT_SIZE_MAX];
    make_stamp(&stamp, &base, w);
    size_t len = (size_t)(put_element(element, &stamp, w) - element);
    return assemble(key_name, expiry, kind, bytes_of(element, len), writes_live(w), &base, account);
}

void *small_new_all(struct bytes key_name, enum kind kind, const struct small_write *writes, size_t count, struct mem_account *account) {
    const struct base base = {.dot = writes->dot, .clock = writes->clock};
    uint8_t elements[SMALL_SET_BYTES_MAX], *at = elements;
    for (const struct small_write *w = writes; w < writes + count; w++) {
        struct stamp stamp;
        make_stamp(&stamp, &base, w);
        assert(stamp.len <= 2);
        at = put_element(at, &stamp, w);
    }
    return assemble(key_name, NULL, kind, bytes_of(elements, (size_t)(at - elements)), count, &base, account);
}

/* Moves the room of a replaced element to the place before `before`. Returns where it is then. */
static uint8_t *move_place(uint8_t *place, size_t len, uint8_t *before) {
    if (before <= place) {
        memmove(before + len, before, (size_t)(place - before));
        return before;
    }
    memmove(place, place + len, (size_t)(before - place) - len);
    return before - len;
}

void small_move(void *element, const void *before) {
    uint8_t copy[UINT8_MAX];
    size_t size = small_element_size(element);
    memcpy(copy, element, size);
    memcpy(move_place(element, size, (uint8_t *)(uintptr_t)before), copy, size);
}

void small_arrange(void *small, void *const *elements, size_t count) {
    uint8_t arranged[SMALL_SET_BYTES_MAX], *to = arranged;
    struct small_walk all = small_walk(small);
    size_t rising = 1;
    while (rising < count && elements[rising - 1] < elements[rising]) rising++;
    if (rising >= count) return;
    assert((size_t)(all.end - all.at) <= sizeof arranged);
    for (size_t i = 0; i < count; i++) to = (uint8_t *)memcpy(to, elements[i], small_element_size(elements[i])) + small_element_size(elements[i]);
    for (const uint8_t *at = all.at; at < all.end; at += small_element_size(at))
        if (!small_live(at)) to = (uint8_t *)memcpy(to, at, small_element_size(at)) + small_element_size(at);
    memcpy((uint8_t *)(uintptr_t)all.at, arranged, (size_t)(to - arranged));
}

static uint8_t *resize(void **small, const uint8_t *place, size_t was, size_t len, const uint8_t *end, struct mem_account *account) {
    return packed_splice(small, (size_t)(end - (const uint8_t *)*small), place, was, len, account);
}

/* True if a command has just written the last of all elements, as HSET with all fields does: no stamp uses the base's clock
 * any more, and the neighbour has the clock of this write. Then a new base makes all stamps short. */
static bool all_are_written(const void *small, const struct base *base, const uint8_t *element, uint64_t clock) {
    struct small_walk walk = small_walk(small);
    const uint8_t *other, *neighbour = NULL;
    while ((other = small_next_stored(&walk))) {
        if (stamp_len(small_stamp(other)) <= 2) return false; /* increments also count from the base */
        if (other != element && (!neighbour || other < element)) neighbour = other;
    }
    struct dot dot;
    uint64_t theirs = 0;
    if (neighbour) take_stamp(neighbour, base, &dot, &theirs);
    return neighbour && theirs == clock;
}

/* The first write with the same clock as `w`: it becomes the base. */
static struct base first_of(const void *small, const struct base *base, const struct small_write *w) {
    struct base first = {.dot = w->dot, .clock = w->clock, .prefix = base->prefix};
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
    uint8_t elements[SMALL_SET_BYTES_MAX + SMALL_SET_COUNT_MAX * STAMP_BYTES_MAX], *to = elements;
    struct small_walk all = small_walk(*small), walk = all;
    size_t moved_to = 0;
    for (const uint8_t *one; (one = small_next(&walk));) {
        struct small_write w = {.name = small_name(one), .value = small_value(one), .hash = (uint64_t)one[2] << 56, .is_pinned = small_is_pinned(one)};
        struct stamp stamp;
        take_stamp(one, old, &w.dot, &w.clock);
        make_stamp(&stamp, base, &w);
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
    make_stamp(&stamp, &base, w);
    set_count(*small, small_count(*small) + writes_live(w) - (old && small_live(old)));
    if (old && !is_stored(old)) *(uint8_t *)*small &= (uint8_t)~FORM_HOLES;
    if (old && before != old) place = move_place(old, was, place);
    set_bytes(content, (size_t)(all.end - all.at) - was + size_with(&stamp, w));
    place = resize(small, place, was, size_with(&stamp, w), base.end + ttl_index_bytes(*small), account);
    put_element(place, &stamp, w);
    if (stamp.len <= 2 || small_has_ttl_index(*small) || !all_are_written(*small, &base, place, w->clock)) return place;
    base = base_at(small_walk(*small).end); /* its prefix has moved */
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
    if (!is_stored(element) && !trailer.len) *(uint8_t *)*small |= FORM_HOLES;
    at[1] = (uint8_t)(before + len);
    set_bytes(content_of(*small), (size_t)(all.end - all.at) - was + len);
    return (uint8_t *)memcpy(resize(small, at + before, was, len, end, account), stamp, len) - before;
}

void small_set_ttl_index(void **small, struct ttl_index *ttl_index, struct mem_account *account) {
    size_t was = ttl_index_bytes(*small), len = ttl_index ? sizeof(void *) : 0;
    uint8_t *form = *small, *end = form + small_size(*small);
    *form = (uint8_t)(ttl_index ? *form | FORM_TTL_INDEX : *form & ~FORM_TTL_INDEX);
    memcpy(resize(small, end - was, was, len, end, account), &ttl_index, len);
}

/* Call it after a part of the element was removed. */
static void note_removal(void *small, void *element) {
    if (small_live(element) && !(is_counted(element) && counted_live(counted_of(element)))) {
        *(uint8_t *)(uintptr_t)small_stamp(element) |= STAMP_GONE;
        set_count(small, small_count(small) - 1);
    }
    if (small_live(element) && kind_has_order(small_kind(small))) *(uint8_t *)small |= FORM_UNSORTED;
    if (is_hole(element)) *(uint8_t *)small |= FORM_HOLES;
}

void small_drop(void *small, void *element) {
    assert(small_live(element));
    if (is_counted(element)) counted_drop_write(counted_of(element));
    note_removal(small, element);
}

void small_reset(void *small, void *element) {
    assert(is_counted(element));
    counted_reset(counted_of(element));
    note_removal(small, element);
}

void small_drop_counts_if(void *small, void *element, bool (*gone)(const struct increment *i, const void *arg), const void *arg) {
    assert(is_counted(element));
    counted_drop_if(counted_of(element), base_at(small_walk(small).end).clock, gone, arg);
    note_removal(small, element);
}

void *small_trim(void *small, struct mem_account *account) {
    if (!(form_of(small) & FORM_EXPIRY)) small = packed_with_expiry(small, NULL, account);
    if (!(form_of(small) & FORM_HOLES)) return small;
    struct small_walk all = small_walk(small), walk = all;
    const uint8_t *end = (const uint8_t *)small + small_size(small);
    size_t freed = 0;
    for (uint8_t *hole = next_with(&walk, is_hole), *next; hole; hole = next) {
        uint8_t *kept = hole + small_element_size(hole);
        freed += (size_t)(kept - hole);
        next = next_with(&walk, is_hole);
        memmove(kept - freed, kept, (size_t)((next ? next : end) - kept));
    }
    set_bytes(content_of(small), (size_t)(all.end - all.at) - freed);
    *(uint8_t *)small &= (uint8_t)~FORM_HOLES;
    resize(&small, end - freed, freed, 0, end, account);
    return small;
}
