#include "lattice/storage/packed.h"

#include <assert.h>

#include "lattice/storage/noted.h"
#include "lattice/storage/small.h"
#include "lattice/values/element.h"
#include "lattice/values/varint.h"

/* --------------------------------------------------------------- numbers */

/* 8 to 16 bytes, the lowest first, after a byte that says how many. With its 17 decimals, even the number 1 needs 8. */
static size_t number_len(__int128 number) {
    unsigned __int128 size = (unsigned __int128)(number < 0 ? ~number : number);
    uint64_t high = (uint64_t)(size >> 64), low = (uint64_t)size;
    unsigned bits = high ? 128u - (unsigned)__builtin_clzll(high) : 63u + (unsigned)(low >> 63);
    return 1 + bits / 8 + 1; /* with a bit for the sign */
}

static uint8_t *put_number(uint8_t *at, __int128 number) {
    size_t len = number_len(number);
    *at = (uint8_t)(len - 1);
    uint64_t low = (uint64_t)number, high = (uint64_t)(number >> 8 * (len - 9));
    memcpy(at + 1, &low, sizeof low);
    memcpy(at + len - sizeof high, &high, sizeof high);
    return at + len;
}

static __int128 take_number(const uint8_t **at) {
    size_t len = **at;
    uint64_t low, high;
    memcpy(&low, *at + 1, sizeof low);
    *at += 1 + len;
    memcpy(&high, *at - sizeof high, sizeof high); /* it may overlap the low half */
    int64_t above = (int64_t)high >> (len == 8 ? 63 : 8 * (16 - len));
    return (__int128)((unsigned __int128)above << 64 | low);
}

/* ------------------------------------------------------------------ dots */

static size_t dot_size(uint32_t replica, uint64_t counter) { return varint_len(replica) + varint_len(counter) + sizeof(uint64_t); }

static uint8_t *put_dot(uint8_t *at, uint32_t replica, uint64_t counter, uint64_t clock) {
    at = varint_put(varint_put(at, replica), counter);
    memcpy(at, &clock, sizeof clock);
    return at + sizeof clock;
}

static struct dot take_dot(const uint8_t **at, uint64_t *clock) {
    uint32_t replica = (uint32_t)varint_take(at);
    struct dot dot = dot_make(replica, varint_take(at));
    memcpy(clock, *at, sizeof *clock);
    *at += sizeof *clock;
    return dot;
}

/* ---------------------------------------------------------------- counts */

static size_t count_size(const struct increment *i) {
    return dot_size(i->replica, i->n) + varint_len(i->gen) + number_len(i->total) + varint_len(i->floor_n) +
           (i->floor_n ? number_len(i->floor) : 0);
}

static uint8_t *put_count(uint8_t *at, const struct increment *i) {
    at = put_dot(at, i->replica, i->n, i->clock);
    at = varint_put(put_number(varint_put(at, i->gen), i->total), i->floor_n);
    return i->floor_n ? put_number(at, i->floor) : at;
}

static void take_count(const uint8_t **at, bool reset, struct increment *out) {
    struct dot dot = take_dot(at, &out->clock);
    out->replica = dot_replica(dot);
    out->n = dot_counter(dot);
    out->gen = varint_take(at);
    out->total = take_number(at);
    out->floor_n = varint_take(at);
    out->floor = out->floor_n ? take_number(at) : 0;
    if (reset) increment_reset(out);
}

static size_t counts_size(const struct element *e) {
    size_t size = 0;
    for (uint32_t i = 0; i < e->increment_count; i++) size += count_size(&e->increments[i]);
    return size;
}

/* --------------------------------------------------------------- reading */

static size_t hash_size(size_t value_len) { return value_len < PACKED_HASHED_BYTES ? 0 : sizeof(uint64_t); }

static const uint8_t *take_write(const uint8_t *at, struct sibling *out) {
    out->len = (uint32_t)varint_take(&at);
    out->dot = take_dot(&at, &out->clock);
    out->data = (uint8_t *)(uintptr_t)at + hash_size(out->len);
    return out->data + out->len;
}

uint64_t packed_content_hash(const struct sibling *write) {
    uint64_t hash;
    if (!hash_size(write->len)) return sibling_content_hash(write);
    memcpy(&hash, write->data - sizeof hash, sizeof hash);
    if (!hash) hash = sibling_content_hash(write);
    memcpy(write->data - sizeof hash, &hash, sizeof hash);
    return hash;
}

void packed_set_clock(const struct sibling *write) { memcpy(write->data - hash_size(write->len) - sizeof write->clock, &write->clock, sizeof write->clock); }

/* Where the counts begin, or the end of the item if there are none. */
static const uint8_t *skip_write(const void *packed) {
    const uint8_t *at = packed_content(packed);
    struct sibling one;
    return form_of(packed) & FORM_WRITTEN ? take_write(at, &one) : at;
}

const uint8_t *packed_write(const void *packed, struct sibling *out) { return take_write(packed_content(packed), out); }
bool packed_has_holes(const void *packed) { return !packed_is_noted(packed) || noted_is_gone(packed); }

static size_t size_before_trailer(const void *packed) {
    const uint8_t *at = skip_write(packed);
    size_t len = form_of(packed) & FORM_COUNTED ? varint_take(&at) : form_of(packed) & FORM_NOTED ? noted_size(at) : 0;
    return (size_t)(at - (const uint8_t *)packed) + len;
}

size_t packed_size(const void *packed) {
    size_t size = size_before_trailer(packed);
    return packed_is_host(packed) ? size + 1 + ((const uint8_t *)packed)[size] : size;
}

struct bytes packed_trailer(const void *field) {
    if (!packed_is_host(field)) return (struct bytes){0};
    const uint8_t *at = (const uint8_t *)field + size_before_trailer(field);
    return bytes_of(at + 1, *at);
}

struct dot packed_dot(const void *packed) {
    const uint8_t *at = packed_content(packed);
    uint64_t clock;
    if (!(form_of(packed) & (FORM_WRITTEN | FORM_COUNTED))) return (struct dot){0};
    varint_take(&at);
    return take_dot(&at, &clock);
}

const uint8_t *packed_expiry(const void *packed) {
    struct bytes name = packed_name(packed);
    return form_of(packed) & FORM_EXPIRY ? name.data + name.len : NULL;
}

static __attribute__((flatten, noinline)) void take_counts(const uint8_t *at, bool reset, struct view *view) {
    size_t len = varint_take(&at);
    view->element.increments = view->counts;
    for (const uint8_t *end = at + len; at < end;) {
        struct increment *next = &view->counts[view->element.increment_count];
        take_count(&at, reset, next);
        if (next->replica) view->element.increment_count++;
    }
}

__attribute__((flatten)) const struct element *packed_view(const void *packed, struct view *view) {
    unsigned form = form_of(packed);
    const uint8_t *at = packed_content(packed);
    view->element = (struct element){.siblings = &view->one, .sibling_count = (form & FORM_WRITE) != 0};
    if (form & FORM_WRITTEN) at = take_write(at, &view->one);
    if (form & FORM_COUNTED) take_counts(at, !(form & FORM_COUNT), view);
    return &view->element;
}

const struct element *packed_view_expiry(const void *packed, struct view *view) {
    const uint8_t *at = packed_expiry(packed);
    view->element = (struct element){0};
    if (!at) return &view->element;
    view->one.data = (uint8_t *)(uintptr_t)at;
    view->one.len = EXPIRY_BYTES;
    at += EXPIRY_BYTES;
    uint32_t replica = *at++ % EXPIRY_REPLICAS;
    if (!replica) replica = (uint32_t)varint_take(&at);
    view->one.dot = dot_make(replica, varint_take(&at));
    uint64_t ms = (uint64_t)expiry_time(view->one.data) - varint_take(&at);
    view->one.clock = clock_from(ms, varint_take(&at));
    view->element.siblings = &view->one;
    view->element.sibling_count = 1;
    return &view->element;
}

bool packed_empty(const void *packed) {
    unsigned form = form_of(packed);
    struct view view;
    if (form & (FORM_WRITE | FORM_COUNT | FORM_EXPIRY)) return false;
    if (packed_is_noted(packed)) return noted_is_gone(packed);
    return !(form & FORM_COUNTED) || (form & FORM_HOLES && !packed_view(packed, &view)->increment_count);
}

/* --------------------------------------------------------------- writing */

bool packed_takes(const struct element *e) {
    if (e->sibling_count > 1 || e->increment_count > PACKED_COUNTS_MAX) return false;
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (!packed_takes_count(&e->increments[i])) return false;
    return true;
}

/* A clock has 48 bits of milliseconds, so the bits above them do not matter. */
static uint64_t lead_of(const struct sibling *expiry) { return ((uint64_t)expiry_time(expiry->data) - (uint64_t)clock_high(expiry->clock)) & (UINT64_MAX >> 16); }

static size_t expiry_size(const struct sibling *s) {
    size_t replica = dot_replica(s->dot) < EXPIRY_REPLICAS ? 0 : varint_len(dot_replica(s->dot));
    return EXPIRY_BYTES + 1 + replica + varint_len(dot_counter(s->dot)) + varint_len(lead_of(s)) + varint_len(clock_rest(s->clock));
}

size_t packed_head_size(struct bytes name, const struct element *expiry) {
    size_t size = 1 + varint_len(name.len) + name.len;
    for (uint32_t i = 0; expiry && i < expiry->sibling_count; i++) size += expiry_size(&expiry->siblings[i]);
    return size;
}

/* The bytes of a write before its value. */
static size_t write_head_size(size_t len, struct dot dot) { return varint_len(len) + dot_size(dot_replica(dot), dot_counter(dot)) + hash_size(len); }

static uint8_t *put_write_head(uint8_t *at, size_t len, struct dot dot, uint64_t clock) {
    at = put_dot(varint_put(at, len), dot_replica(dot), dot_counter(dot), clock);
    if (hash_size(len)) memset(at, 0, sizeof(uint64_t));
    return at + hash_size(len);
}

static size_t size_of(struct bytes name, const struct element *e, const struct element *expiry) {
    size_t size = packed_head_size(name, expiry), counts = counts_size(e);
    for (uint32_t i = 0; i < e->sibling_count; i++) size += write_head_size(e->siblings[i].len, e->siblings[i].dot) + e->siblings[i].len;
    return counts ? size + varint_len(counts) + counts : size;
}

static uint8_t *put_expiry(uint8_t *at, unsigned *form, const struct element *expiry) {
    if (!expiry || !expiry->sibling_count) return at;
    const struct sibling *s = expiry->siblings;
    *form |= FORM_TIMED | FORM_EXPIRY;
    memcpy(at, s->data, EXPIRY_BYTES);
    uint8_t *head = at + EXPIRY_BYTES;
    uint32_t in_head = dot_replica(s->dot) < EXPIRY_REPLICAS ? dot_replica(s->dot) : 0;
    at = varint_put(in_head ? head + 1 : varint_put(head + 1, dot_replica(s->dot)), dot_counter(s->dot));
    at = varint_put(varint_put(at, lead_of(s)), clock_rest(s->clock));
    *head = (uint8_t)((size_t)(at - head) * EXPIRY_REPLICAS + in_head);
    return at;
}

uint8_t *packed_put_head(uint8_t *packed, unsigned form, struct bytes name, const struct element *expiry) {
    uint8_t *at = varint_put(packed + 1, name.len);
    if (name.len) memcpy(at, name.data, name.len);
    at = put_expiry(at + name.len, &form, expiry);
    *packed = (uint8_t)form;
    return at;
}

/* Writes what follows the name. */
static void put_rest(uint8_t *packed, const struct element *e, const struct element *expiry) {
    struct bytes name = packed_name(packed);
    unsigned form = FORM_PACKED;
    uint8_t *at = put_expiry((uint8_t *)(uintptr_t)name.data + name.len, &form, expiry);
    if (e->sibling_count) {
        const struct sibling *s = e->siblings;
        form |= FORM_WRITTEN | FORM_WRITE;
        at = put_write_head(at, s->len, s->dot, s->clock);
        if (s->len && s->data != at) memcpy(at, s->data, s->len);
        at += s->len;
    }
    if (e->increment_count) {
        form |= FORM_COUNTED | (element_has_increments(e) ? FORM_COUNT : 0);
        at = varint_put(at, counts_size(e));
        for (uint32_t i = 0; i < e->increment_count; i++) at = put_count(at, &e->increments[i]);
    }
    *packed = (uint8_t)form;
}

void packed_put(uint8_t *packed, struct bytes name, const struct element *e, const struct element *expiry) {
    packed_put_head(packed, FORM_PACKED, name, NULL);
    put_rest(packed, e, expiry);
}

void *packed_new(struct bytes name, const struct element *e, const struct element *expiry, struct mem_account *account) {
    uint8_t *packed = mem_take(account, size_of(name, e, expiry));
    packed_put(packed, name, e, expiry);
    return packed;
}

/* True if new content can overwrite the old. A value that lies in the item must keep its place for that. */
static bool resizes_in_place(const void *packed, size_t was, size_t size, const struct element *e, struct mem_account *account) {
    if (was == size) return true;
    bool has_value_inside = e->sibling_count && (uintptr_t)e->siblings->data - (uintptr_t)packed < was;
    return !has_value_inside && mem_resize(account, was, size);
}

bool packed_renew(void **packed, struct bytes name, const struct element *e, const struct element *expiry, struct mem_account *account) {
    if (resizes_in_place(*packed, packed_size(*packed), size_of(name, e, expiry), e, account)) {
        put_rest(*packed, e, expiry);
        return true;
    }
    void *old = *packed;
    *packed = packed_new(name, e, expiry, account);
    packed_free(old, account);
    return false;
}

static __attribute__((noinline)) void *rewrite(void *packed, struct sibling *write, struct sibling *expiry, struct mem_account *account) {
    packed_renew(&packed, packed_name(packed), &ELEMENT_OF(write), &ELEMENT_OF(expiry), account);
    return packed;
}

/* Flattened, so that the compiler leaves out the loops and the counts. */
__attribute__((flatten)) void *packed_with_write(void *packed, const struct sibling *old, struct sibling *write, struct sibling *expiry, struct mem_account *account) {
    const struct element string = {.siblings = write, .sibling_count = 1}, end = ELEMENT_OF(expiry);
    if ((uint8_t *)packed + size_of(packed_name(packed), &string, &end) != old->data + old->len) return rewrite(packed, write, expiry, account);
    put_rest(packed, &string, &end);
    return packed;
}

uint8_t *packed_splice(void **item, size_t size, const uint8_t *place, size_t was, size_t len, struct mem_account *account) {
    uint8_t *all = *item;
    size_t at = (size_t)(place - all), behind = size - at - was;
    if (was == len) return all + at;
    if (len < was) memmove(all + at + len, place + was, behind);
    all = *item = mem_retake(account, all, size, size - was + len);
    if (len > was) memmove(all + at + len, all + at + was, behind);
    return all + at;
}

static __attribute__((noinline)) uint8_t *resize_part(void **packed, const uint8_t *from, const uint8_t *to, size_t len, struct mem_account *account) {
    return packed_splice(packed, is_small(*packed) ? small_size(*packed) : packed_size(*packed), from, (size_t)(to - from), len, account);
}

static uint8_t *make_gap(void **packed, const uint8_t *from, const uint8_t *to, size_t len, struct mem_account *account) {
    return (size_t)(to - from) == len ? (uint8_t *)(uintptr_t)from : resize_part(packed, from, to, len, account);
}

__attribute__((flatten)) void *packed_with_expiry(void *packed, struct sibling *expiry, struct mem_account *account) {
    struct bytes name = packed_name(packed);
    unsigned form = form_of(packed) & ~(unsigned)(FORM_TIMED | FORM_EXPIRY);
    size_t len = expiry ? expiry_size(expiry) : 0;
    put_expiry(make_gap(&packed, name.data + name.len, packed_content(packed), len, account), &form, &ELEMENT_OF(expiry));
    *(uint8_t *)packed = (uint8_t)form;
    return packed;
}

#define COUNT_BYTES_MAX (4 * 10 + 8 + 2 * 17) /* varints, clock, numbers */

__attribute__((flatten)) void *packed_with_counts(void *packed, const struct element *e, struct mem_account *account) {
    uint8_t counts[PACKED_COUNTS_MAX * COUNT_BYTES_MAX], *end = counts;
    assert(e->increment_count <= PACKED_COUNTS_MAX);
    for (uint32_t i = 0; i < e->increment_count; i++) end = put_count(end, &e->increments[i]);
    const uint8_t *from = e->sibling_count ? e->siblings->data + e->siblings->len : packed_content(packed), *old = from;
    size_t len = (size_t)(end - counts), old_len = form_of(packed) & FORM_COUNTED ? varint_take(&old) : 0;
    memcpy(varint_put(make_gap(&packed, from, old + old_len, varint_len(len) + len, account), len), counts, len);
    *(uint8_t *)packed |= FORM_COUNTED | FORM_COUNT;
    return packed;
}

/* The allocator has sizes to spare, so it seldom copies. */
struct bytes packed_lengthen(void **packed, size_t len, struct dot dot, struct mem_account *account) {
    struct sibling old;
    size_t size = packed_size(*packed), at = (size_t)(packed_content(*packed) - (const uint8_t *)*packed);
    take_write(packed_content(*packed), &old);
    assert(len >= old.len && (form_of(*packed) & (FORM_WRITTEN | FORM_COUNTED)) == FORM_WRITTEN);
    size_t from = size - old.len, to = at + write_head_size(len, dot);
    uint8_t *item = *packed;
    if (to < from) memmove(item + to, item + from, old.len);
    *packed = item = mem_retake(account, item, size, to + len);
    if (to > from) memmove(item + to, item + from, old.len);
    put_write_head(item + at, len, dot, old.clock);
    memset(item + to + old.len, 0, len - old.len);
    return bytes_of(item + to, len);
}

void *packed_set_trailer(void *field, struct bytes trailer, struct mem_account *account) {
    size_t at = size_before_trailer(field), was = packed_size(field), size = trailer.len ? at + 1 + trailer.len : at;
    uint8_t *item = size == was ? field : mem_retake(account, field, was, size);
    *item = (uint8_t)(trailer.len ? *item | FORM_HOST : *item & ~FORM_HOST);
    if (!trailer.len) return item;
    item[at] = (uint8_t)trailer.len;
    memcpy(item + at + 1, trailer.data, trailer.len);
    return item;
}

void packed_free(void *packed, struct mem_account *account) { mem_give(account, packed, packed_size(packed)); }

static void drop(void *packed, unsigned what) { *(uint8_t *)packed &= (uint8_t)~what; }

void packed_drop_expiry(void *packed) { drop(packed, FORM_EXPIRY); }
void packed_drop_write(void *packed) { drop(packed, FORM_WRITE); }
void packed_reset(void *packed) { drop(packed, FORM_COUNT); }

void packed_drop_counts_if(void *packed, bool (*gone)(const struct increment *i, const void *arg), const void *arg) {
    uint8_t *counts = (uint8_t *)packed + (skip_write(packed) - (const uint8_t *)packed), *end = (uint8_t *)packed + size_before_trailer(packed);
    const uint8_t *at = counts;
    bool live = false, reset = !(form_of(packed) & FORM_COUNT);
    if (!(form_of(packed) & FORM_COUNTED)) return;
    varint_take(&at);
    while (at < end) {
        struct increment one;
        uint8_t *begins = counts + (at - counts);
        take_count(&at, reset, &one);
        if (!one.replica) continue;
        if (gone(&one, arg)) {
            varint_zero(begins);
            *(uint8_t *)packed |= FORM_HOLES;
        } else {
            live = live || increment_live(&one);
        }
    }
    if (!live) packed_reset(packed);
}
