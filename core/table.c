#include "core/table.h"

#include <string.h>

#include "core/minmax.h"

#define CAP_MIN 4u
#define CAP_MAX (UINT32_MAX / 2) /* the most that table_reserve makes room for */
#define SPARE_MIN 8u
#define FAR_MAX 1024u /* a table does not shrink if an item would then be further from its home */
#define SHIFT_MAX 512u /* longer shifts are rare by chance, and count as strain */
#define STRAIN_A_SLOT 32u /* so much strain costs about as much as a rebuild */
#define EQUAL_MAX 32u /* so many items with one tag, beyond twice the average, do not happen by chance */
#define AHEAD 8u /* table_next prefetches the item so many slots further on */

static uint64_t slot_of(uint32_t tag, const void *item) {
    uintptr_t address = (uintptr_t)item;
    assert((address & 7) == 0);
    assert(address >> 47 == 0);
    return (uint64_t)(address >> 3) << TABLE_TAG_BITS | tag;
}

static size_t stretches_of(const struct table *t) { return t->cap / TABLE_STRETCH + 1; }
static uint32_t *first_tags(const struct table *t) { return (uint32_t *)(t->slots + table_end(t)); }
static uint16_t *marks(const struct table *t) { return (uint16_t *)(first_tags(t) + stretches_of(t)); }
static uint16_t mark_of(uint64_t hash) { return (uint16_t)(hash >> (64 - TABLE_TAG_BITS - 16)) | 1; }

static size_t slots_bytes(const struct table *t) {
    return table_end(t) * sizeof *t->slots + (t->is_crowded ? stretches_of(t) * sizeof(uint32_t) + table_end(t) * sizeof(uint16_t) : 0);
}
static size_t notes_bytes(const struct table *t) { return table_end(t) * sizeof *t->notes; }

static void *zeroed(size_t bytes, struct mem_account *account) { return memset(mem_take(account, bytes), 0, bytes); }

static void free_slots(struct table *t, struct mem_account *account) {
    if (t->slots) mem_give(account, t->slots, slots_bytes(t));
    if (t->notes) mem_give(account, t->notes, notes_bytes(t));
}

/* `next` is the first stretch that begins with this tag or a greater one. So a tag that fills several stretches begins in the first. */
static size_t home_before(const struct table *t, size_t next, uint32_t tag) {
    if (!next) return 0;
    uint32_t from = first_tags(t)[next - 1], to = next < stretches_of(t) ? first_tags(t)[next] : TABLE_TAGS;
    return min_u64((next - 1) * TABLE_STRETCH + (tag - from) * TABLE_STRETCH / (to - from), t->cap - 1);
}

size_t table_crowded_home(const struct table *t, uint32_t tag) {
    size_t next = 0;
    for (size_t end = stretches_of(t); next < end;) {
        size_t middle = (next + end) / 2;
        if (first_tags(t)[middle] < tag) next = middle + 1;
        else end = middle;
    }
    return home_before(t, next, tag);
}

static void share_stretches(const struct table *from, const struct table *to) {
    size_t stretch = 0, count = stretches_of(to);
    for (uint64_t at = 0, rank = 0; at < table_end(from); at++) {
        if (!from->slots[at]) continue;
        rank++;
        while (stretch < count && stretch * TABLE_STRETCH * from->count < rank * to->cap)
            first_tags(to)[stretch++] = table_slot_tag(from->slots[at]);
    }
    for (; stretch < count; stretch++) first_tags(to)[stretch] = TABLE_TAGS;
}

static size_t equal_max(const struct table *t) { return EQUAL_MAX + 2 * (t->count >> TABLE_TAG_BITS); }

/* True if the items would pile up in an ordinary table with `cap` homes, or if too many of them have one tag. */
static bool is_uneven(const struct table *t, uint32_t cap) {
    const struct table even = {.cap = cap};
    size_t next = 0, equal = 0;
    for (size_t at = 0; at < table_end(t); at++) {
        if (!t->slots[at]) continue;
        size_t home = table_even_home(&even, table_slot_tag(t->slots[at]));
        equal = at && t->slots[at - 1] && table_slot_tag(t->slots[at - 1]) == table_slot_tag(t->slots[at]) ? equal + 1 : 0;
        if (home > next) next = home;
        if (next++ - home > SHIFT_MAX / 2 || equal >= equal_max(t)) return true;
    }
    return false;
}

/* Copies the slots in their order, each to its home, or behind the one before if that has taken it. Returns false if there are too few
 * spare slots. */
static bool move_all(const struct table *from, struct table *to) {
    size_t next = 0, stretch = 0;
    for (size_t at = 0; at < table_end(from); at++) {
        uint64_t slot = from->slots[at];
        uint32_t tag = table_slot_tag(slot);
        if (!slot) continue;
        while (to->is_crowded && stretch < stretches_of(to) && first_tags(to)[stretch] < tag) stretch++;
        size_t home = to->is_crowded ? home_before(to, stretch, tag) : table_even_home(to, tag);
        if (home > next) next = home;
        if (next == table_end(to)) return false;
        if (from->notes) to->notes[next] = from->notes[at];
        if (from->is_crowded && to->is_crowded) marks(to)[next] = marks(from)[at];
        to->slots[next++] = slot;
    }
    return true;
}

static void rebuild(struct table *t, uint32_t cap, uint32_t spare_least, bool is_crowded, struct mem_account *account) {
    for (uint32_t spare = spare_least;; spare *= 2) {
        struct table fresh = {.cap = cap, .spare = spare, .count = t->count, .fresh = t->fresh, .is_crowded = is_crowded};
        fresh.slots = zeroed(slots_bytes(&fresh), account);
        if (t->notes) fresh.notes = zeroed(notes_bytes(&fresh), account);
        if (is_crowded) share_stretches(t, &fresh);
        if (move_all(t, &fresh)) {
            free_slots(t, account);
            *t = fresh;
            return;
        }
        free_slots(&fresh, account);
    }
}

static void resize(struct table *t, uint32_t cap, uint32_t spare_least, struct mem_account *account) {
    rebuild(t, cap, spare_least, t->is_crowded && is_uneven(t, cap), account);
}

/* Rebuilds the table once long shifts have cost more than that. A crowded table gets wider gaps. */
static void relieve(struct table *t, struct mem_account *account) {
    if (t->strain <= STRAIN_A_SLOT * min_u64(table_end(t), UINT32_MAX / 2 / STRAIN_A_SLOT)) return;
    t->strain = 0;
    if (is_uneven(t, t->cap)) rebuild(t, (uint32_t)max_u64(t->cap, min_u64(t->count * 3 / 2, CAP_MAX)), SPARE_MIN, true, account);
}

size_t table_far(const struct table *t, size_t at, uint32_t tag) {
    size_t step = TABLE_NEAR, end = table_end(t);
    for (; at + step < end && table_below(t, at + step, tag); step *= 2) at += step;
    if (end - at > step) end = at + step;
    while (at < end) {
        size_t middle = at + (end - at) / 2;
        if (table_below(t, middle, tag)) at = middle + 1;
        else end = middle;
    }
    return at;
}

/* Moves `count` items by one slot. */
static void shift(struct table *t, size_t to, size_t from, size_t count) {
    memmove(t->slots + to, t->slots + from, count * sizeof *t->slots);
    if (t->notes) memmove(t->notes + to, t->notes + from, count * sizeof *t->notes);
    if (t->is_crowded) memmove(marks(t) + to, marks(t) + from, count * sizeof(uint16_t));
    if (count > SHIFT_MAX) t->strain += (uint32_t)min_u64(count, UINT32_MAX / 2);
}

/* The slots of a crowded table that have one tag. */
struct equals {
    size_t first, end;
};

static struct equals equals_of(const struct table *t, uint32_t tag) {
    size_t first = table_first(t, table_home(t, tag), tag);
    return (struct equals){first, table_first(t, first, tag + 1)};
}

/* Returns the first of these slots whose mark is not smaller. */
static size_t first_marked(const struct table *t, struct equals e, uint32_t mark) {
    while (e.first < e.end) {
        size_t middle = (e.first + e.end) / 2;
        if (marks(t)[middle] < mark) e.first = middle + 1;
        else e.end = middle;
    }
    return e.first;
}

/* Returns the slot of the item, or table_end. */
static size_t search_crowded(const struct table *t, uint64_t hash, bool (*match)(void *item, const void *arg), const void *arg) {
    struct equals e = equals_of(t, table_tag(hash));
    bool is_only_tag = !(hash << TABLE_TAG_BITS);
    size_t at = e.first;
    for (; at < e.end && (is_only_tag || !marks(t)[at]); at++)
        if (match(table_slot_item(t->slots[at]), arg)) return at;
    for (at = first_marked(t, (struct equals){at, e.end}, mark_of(hash)); at < e.end && marks(t)[at] == mark_of(hash); at++)
        if (match(table_slot_item(t->slots[at]), arg)) return at;
    return table_end(t);
}

void *table_find_crowded(const struct table *t, uint64_t hash, bool (*match)(void *item, const void *arg), const void *arg) {
    size_t at = search_crowded(t, hash, match, arg);
    return at < table_end(t) ? table_slot_item(t->slots[at]) : NULL;
}

/* Returns the first slot from `at` on that is empty, or whose item has its home behind `gap`, or table_end. If an item has its home at or
 * before a slot, all slots in between are taken, so a long row is crossed in leaps. */
static size_t end_of_pushed(const struct table *t, size_t at, size_t gap) {
    for (size_t leap = 1; leap;) {
        size_t last = at + leap - 1;
        bool is_pushed = last < table_end(t) && t->slots[last] && table_home(t, table_slot_tag(t->slots[last])) <= gap;
        if (is_pushed) at += leap;
        leap = is_pushed ? leap * 2 : leap / 2;
    }
    return at;
}

/* Returns the item's slot, or table_end if no slot is free behind it. */
static size_t put(struct table *t, uint64_t slot, uint64_t hash) {
    uint32_t tag = table_slot_tag(slot);
    size_t at = t->is_crowded ? first_marked(t, equals_of(t, tag), mark_of(hash) + 1U) : table_first(t, table_even_home(t, tag), tag + 1);
    size_t free_at = at;
    while (free_at < table_end(t) && t->slots[free_at]) free_at = t->is_crowded ? end_of_pushed(t, free_at + 1, free_at + 1) : free_at + 1;
    if (free_at == table_end(t)) return free_at;
    shift(t, at + 1, at, free_at - at);
    t->slots[at] = slot;
    if (t->notes) t->notes[at] = t->fresh;
    if (t->is_crowded) marks(t)[at] = mark_of(hash);
    return at;
}

static bool has_many_equal(const struct table *t, size_t last) {
    if (last < equal_max(t)) return false;
    uint64_t first = t->slots[last - equal_max(t)];
    return first && table_slot_tag(first) == table_slot_tag(t->slots[last]);
}

static bool has_room(const struct table *t, uint64_t count) { return count <= (uint64_t)t->cap * 85 / 100; }

void table_reserve(struct table *t, size_t count, struct mem_account *account) {
    uint64_t cap = (uint64_t)count + count * 3 / 10 + 1;
    if (!has_room(t, count) && cap <= CAP_MAX) resize(t, cap < CAP_MIN ? CAP_MIN : (uint32_t)cap, SPARE_MIN, account);
}

void table_insert(struct table *t, uint64_t hash, void *item, struct mem_account *account) {
    uint64_t slot = slot_of(table_tag(hash), item);
    if (!has_room(t, t->count + 1))
        resize(t, t->cap < CAP_MIN ? CAP_MIN : t->cap + t->cap * 3 / 10 + 1, SPARE_MIN, account);
    /* No slot is free behind the item's place. More homes would not help against many equal tags, but more spare slots do. */
    size_t at;
    while ((at = put(t, slot, hash)) == table_end(t)) resize(t, t->cap, t->spare * 2, account);
    t->count++;
    if (!t->is_crowded && has_many_equal(t, at)) rebuild(t, t->cap, SPARE_MIN, true, account);
    if (t->strain) relieve(t, account);
}

static bool is_same(void *item, const void *other) { return item == other; }

static size_t find_item(const struct table *t, uint64_t hash, const void *item) {
    uint32_t tag = table_tag(hash);
    uint64_t slot = slot_of(tag, item);
    size_t at = t->is_crowded ? search_crowded(t, hash, is_same, item) : table_first(t, table_even_home(t, tag), tag);
    while (at < table_end(t) && t->slots[at] != slot) at++;
    assert(at < table_end(t));
    return at;
}

void table_replace(struct table *t, uint64_t hash, const void *old, void *fresh) {
    t->slots[find_item(t, hash, old)] = slot_of(table_tag(hash), fresh);
}

void table_replace_at(struct table *t, size_t at, void *fresh) { t->slots[at] = slot_of(table_slot_tag(t->slots[at]), fresh); }

/* True if some item would be more than FAR_MAX slots away from its home in a table with only `cap` homes. This happens when items are
 * removed in the order of their hashes: the others all have homes near the end. Each removal before such an item would move many slots.
 * Otherwise it raises *spare until the items fit, which `resize` would find out by a pass over all slots for each try. */
static bool crowds(const struct table *t, uint32_t cap, uint32_t *spare) {
    const struct table fewer = {.cap = cap};
    size_t next = 0;
    for (size_t at = 0; at < table_end(t); at++) {
        if (!t->slots[at]) continue;
        size_t home = table_even_home(&fewer, table_slot_tag(t->slots[at]));
        if (home > next) next = home;
        if (next++ - home > FAR_MAX) return true;
    }
    while (next > (size_t)cap + *spare) *spare *= 2;
    return false;
}

/* Considers to shrink only when the count is a power of two, since `crowds` looks at every slot. */
static void shrink(struct table *t, struct mem_account *account) {
    uint64_t cap = t->count * 2 > CAP_MIN * 2 ? t->count * 2 : CAP_MIN * 2;
    bool is_power = (t->count & (t->count - 1)) == 0;
    uint32_t spare = SPARE_MIN;
    if (is_power && t->count < t->cap / 4 && cap < t->cap && (t->is_crowded || !crowds(t, (uint32_t)cap, &spare))) resize(t, (uint32_t)cap, spare, account);
}

void table_remove(struct table *t, uint64_t hash, const void *item, struct mem_account *account) {
    size_t at = find_item(t, hash, item), last = at;
    /* Items behind it that are not at their homes move one slot back. */
    while (last + 1 < table_end(t) && t->slots[last + 1] && table_home(t, table_slot_tag(t->slots[last + 1])) <= last)
        last = t->is_crowded ? end_of_pushed(t, last + 2, last) - 1 : last + 1;
    shift(t, at, at + 1, last - at);
    t->slots[last] = 0;
    t->count--;
    shrink(t, account);
    if (t->strain) relieve(t, account);
}

void *table_random(const struct table *t, struct rng *rng) {
    if (!t->count) return NULL;
    for (;;) {
        uint64_t slot = t->slots[rng_below(rng, table_end(t))];
        if (slot) return table_slot_item(slot);
    }
}

void *table_next(const struct table *t, size_t *at) {
    for (; t->slots && *at < table_end(t); ++*at) {
        if (!t->slots[*at]) continue;
        if (*at + AHEAD < table_end(t)) table_fetch_item(t->slots[*at + AHEAD]);
        return table_slot_item(t->slots[(*at)++]);
    }
    return NULL;
}

#define SCAN_AHEAD 16U /* slots whose items are prefetched */

uint32_t table_scan(const struct table *t, uint32_t cursor, size_t want, void (*visit)(void *item, void *arg), void *arg) {
    if (!t->count || cursor >= TABLE_TAGS) return TABLE_TAGS;
    size_t visited = 0;
    uint32_t last = cursor;
    for (size_t at = table_home(t, cursor); at < table_end(t); at++) {
        uint64_t slot = t->slots[at];
        if (visited + SCAN_AHEAD < want && at + SCAN_AHEAD < table_end(t) && t->slots[at + SCAN_AHEAD])
            table_fetch(table_slot_item(t->slots[at + SCAN_AHEAD]));
        if (!slot || table_slot_tag(slot) < cursor) continue;
        if (visited >= want && table_slot_tag(slot) != last) return table_slot_tag(slot);
        last = table_slot_tag(slot);
        visit(table_slot_item(slot), arg);
        visited++;
    }
    return TABLE_TAGS;
}

void table_set_notes(struct table *t, bool on, struct mem_account *account) {
    if (on && !t->notes && t->slots) {
        t->notes = mem_take(account, notes_bytes(t));
        for (size_t i = 0; i < table_end(t); i++) t->notes[i] = t->fresh;
    }
    if (on || !t->notes) return;
    mem_give(account, t->notes, notes_bytes(t));
    t->notes = NULL;
}

uint16_t *table_note(const struct table *t, uint64_t hash, const void *item) { return &t->notes[find_item(t, hash, item)]; }

void table_fini(struct table *t, struct mem_account *account) {
    free_slots(t, account);
    *t = (struct table){0};
}
