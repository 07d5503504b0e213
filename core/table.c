#include "core/table.h"

#include <string.h>

#define CAP_MIN 4u
#define CAP_MAX (UINT32_MAX / 2) /* the most that table_reserve makes room for */
#define SPARE_MIN 8u
#define FAR_MAX 1024u /* a table does not shrink if an item would then be further from its home */
#define AHEAD 8u /* table_next prefetches the item so many slots further on */

static uint64_t slot_of(uint32_t tag, const void *item) {
    uintptr_t address = (uintptr_t)item;
    assert((address & 7) == 0);
    assert(address >> 47 == 0);
    return (uint64_t)(address >> 3) << TABLE_TAG_BITS | tag;
}

static size_t slots_bytes(const struct table *t) { return table_end(t) * sizeof *t->slots; }
static size_t notes_bytes(const struct table *t) { return table_end(t) * sizeof *t->notes; }

static void *zeroed(size_t bytes, struct mem_account *account) { return memset(mem_take(account, bytes), 0, bytes); }

static void free_slots(struct table *t, struct mem_account *account) {
    if (t->slots) mem_give(account, t->slots, slots_bytes(t));
    if (t->notes) mem_give(account, t->notes, notes_bytes(t));
}

/* Copies the slots in their order, each to its home, or behind the one before if that has taken it. Returns false if there are too few
 * spare slots. */
static bool move_all(const struct table *from, struct table *to) {
    size_t next = 0;
    for (size_t at = 0; at < table_end(from); at++) {
        uint64_t slot = from->slots[at];
        if (!slot) continue;
        size_t home = table_home(to, table_slot_tag(slot));
        if (home > next) next = home;
        if (next == table_end(to)) return false;
        if (from->notes) to->notes[next] = from->notes[at];
        to->slots[next++] = slot;
    }
    return true;
}

static void resize(struct table *t, uint32_t cap, uint32_t spare_least, struct mem_account *account) {
    for (uint32_t spare = spare_least;; spare *= 2) {
        struct table fresh = {.cap = cap, .spare = spare, .count = t->count, .fresh = t->fresh};
        fresh.slots = zeroed(slots_bytes(&fresh), account);
        if (t->notes) fresh.notes = zeroed(notes_bytes(&fresh), account);
        if (move_all(t, &fresh)) {
            free_slots(t, account);
            *t = fresh;
            return;
        }
        free_slots(&fresh, account);
    }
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

/* Moves `count` notes with their items. */
static void move_notes(const struct table *t, size_t to, size_t from, size_t count) {
    if (t->notes) memmove(t->notes + to, t->notes + from, count * sizeof *t->notes);
}

static bool put(struct table *t, uint64_t slot) {
    uint32_t tag = table_slot_tag(slot);
    size_t at = table_first(t, table_home(t, tag), tag + 1), free_at = at;
    while (free_at < table_end(t) && t->slots[free_at]) free_at++;
    if (free_at == table_end(t)) return false;
    memmove(t->slots + at + 1, t->slots + at, (free_at - at) * sizeof *t->slots);
    move_notes(t, at + 1, at, free_at - at);
    t->slots[at] = slot;
    if (t->notes) t->notes[at] = t->fresh;
    return true;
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
    while (!put(t, slot)) resize(t, t->cap, t->spare * 2, account);
    t->count++;
}

static size_t find_item(const struct table *t, uint64_t hash, const void *item) {
    uint32_t tag = table_tag(hash);
    uint64_t slot = slot_of(tag, item);
    size_t at = table_first(t, table_home(t, tag), tag);
    while (at < table_end(t) && t->slots[at] != slot) at++;
    assert(at < table_end(t));
    return at;
}

void table_replace(struct table *t, uint64_t hash, const void *old, void *fresh) {
    t->slots[find_item(t, hash, old)] = slot_of(table_tag(hash), fresh);
}

/* True if some item would be more than FAR_MAX slots away from its home in a table with only `cap` homes. This happens when items are
 * removed in the order of their hashes: the others all have homes near the end. Each removal before such an item would move many slots.
 * Otherwise it raises *spare until the items fit, which `resize` would find out by a pass over all slots for each try. */
static bool crowds(const struct table *t, uint32_t cap, uint32_t *spare) {
    const struct table fewer = {.cap = cap};
    size_t next = 0;
    for (size_t at = 0; at < table_end(t); at++) {
        if (!t->slots[at]) continue;
        size_t home = table_home(&fewer, table_slot_tag(t->slots[at]));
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
    if (is_power && t->count < t->cap / 4 && cap < t->cap && !crowds(t, (uint32_t)cap, &spare)) resize(t, (uint32_t)cap, spare, account);
}

void table_remove(struct table *t, uint64_t hash, const void *item, struct mem_account *account) {
    size_t at = find_item(t, hash, item), last = at;
    /* Items behind it that are not at their homes move one slot back. */
    while (last + 1 < table_end(t) && t->slots[last + 1] &&
           table_home(t, table_slot_tag(t->slots[last + 1])) <= last)
        last++;
    memmove(t->slots + at, t->slots + at + 1, (last - at) * sizeof *t->slots);
    move_notes(t, at, at + 1, last - at);
    t->slots[last] = 0;
    t->count--;
    shrink(t, account);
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

uint32_t table_scan(const struct table *t, uint32_t cursor, size_t want, void (*visit)(void *item, void *arg), void *arg) {
    if (!t->count || cursor >= TABLE_TAGS) return TABLE_TAGS;
    size_t visited = 0;
    uint32_t last = cursor;
    for (size_t at = table_home(t, cursor); at < table_end(t); at++) {
        uint64_t slot = t->slots[at];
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
