/* The note of a field in a loose hash is rank << 8 | pinned. Ranks begin at 2, so a search for the byte of a rank finds no other byte.
 * A new field takes the rank after `last_rank`. Removals leave gaps, which are closed when the ranks run out. */
#include "lattice/storage/field_order.h"

#include "core/big_endian.h"

#define RANK_FIRST 2U
#define RANK_LAST (RANK_FIRST + ORDERED_FIELDS_MAX * 3 / 2) /* reads search for each gap */
#define STORED_MAX (8 * ORDERED_FIELDS_MAX)                 /* with dead counters: a search reads the notes of all */
#define RANK_SHIFT 8U
#define PINNED 1U

struct listed_field {
    struct field *field;
    uint16_t *note; /* NULL in a small hash */
    bool is_pinned;
};

struct field_list {
    struct listed_field at[ORDERED_FIELDS_MAX];
    size_t count;
};

static uint16_t note_of(uint32_t rank, bool is_pinned) { return (uint16_t)(rank << RANK_SHIFT | is_pinned); }

/* ------------------------------------------------------------------ listing */

/* Empty slots and fields that are not live may have stale notes. */
static bool find_rank(const struct table *t, size_t rank, struct listed_field *out) {
    const uint8_t *first = (const uint8_t *)t->notes, *end = (const uint8_t *)(t->notes + table_end(t));
    for (const uint8_t *at = first; (at = memchr(at, (int)rank, (size_t)(end - at))); at++) {
        size_t slot = (size_t)(at - first) / sizeof *t->notes;
        *out = (struct listed_field){table_slot_item(t->slots[slot]), &t->notes[slot], t->notes[slot] & PINNED};
        if (out->field && field_live(out->field)) return true;
    }
    return false;
}

struct field *ranked_field_next(const struct part *part, size_t *at, bool *is_pinned) {
    struct listed_field one;
    while (*at + RANK_FIRST <= part->last_rank) {
        if (!find_rank(&part->elements, (*at)++ + RANK_FIRST, &one)) continue;
        if (is_pinned) *is_pinned = one.is_pinned;
        return one.field;
    }
    return NULL;
}

static void list_ranked(const struct part *part, struct field_list *out) {
    out->count = 0;
    for (size_t rank = RANK_FIRST; rank <= part->last_rank && out->count < ORDERED_FIELDS_MAX; rank++)
        out->count += find_rank(&part->elements, rank, &out->at[out->count]);
}

static void list_small(const void *small, struct field_list *out) {
    struct small_walk walk = small_walk(small);
    out->count = 0;
    for (struct field *field; (field = small_next(&walk));)
        out->at[out->count++] = (struct listed_field){field, NULL, small_is_pinned(field)};
}

static void list_fields(const struct key *key, struct field_list *out) {
    out->count = 0;
    if (is_small(key) && small_kind(key) == KIND_FIELD) list_small(key, out);
    if (part_has_ranks(key_part(key, KIND_FIELD))) list_ranked(key_part(key, KIND_FIELD), out);
}

/* ------------------------------------------------------------------ placing */

static bool is_later(struct write a, struct write b) {
    return clock_of(a.clock) != clock_of(b.clock) ? clock_of(a.clock) > clock_of(b.clock) : a.dot.v > b.dot.v;
}

static bool take_first(struct write write, void *out) { return *(struct write *)out = write, false; }

static bool take_oldest(struct write write, void *out) {
    struct write *oldest = out;
    if (!oldest->dot.v || is_later(*oldest, write)) *oldest = write;
    return true;
}

/* The write that adds a field is its value, or else an increment. Older increments may still wait for their reset. */
static struct write adding_write(const struct element *e) {
    struct write write = {0};
    each_write_of(e, take_first, &write);
    return write;
}

/* `small` is NULL for a loose hash. */
static struct write oldest_write(const void *small, const struct field *field) {
    struct view view;
    struct write write = {0};
    each_write_of(small ? small_view(small, field, &view) : field_element(field, &view), take_oldest, &write);
    return write;
}

static bool was_added_after(const void *small, const struct listed_field *one, struct write write) {
    return !one->is_pinned && is_later(oldest_write(small, one->field), write);
}

/* Returns the index at which a field belongs that this write has added. */
static size_t place_in(const struct field_list *list, const void *small, struct write write) {
    size_t at = list->count;
    while (at && was_added_after(small, &list->at[at - 1], write)) at--;
    return at;
}

static void insert_at(struct field_list *list, size_t at, struct listed_field one) {
    memmove(list->at + at + 1, list->at + at, (list->count++ - at) * sizeof one);
    list->at[at] = one;
}

const void *field_order_by_clock(const void *small, const struct element *e) {
    struct field *last = NULL;
    struct field_list list;
    struct write write = adding_write(e);
    struct small_walk walk = small_walk(small);
    for (struct field *field; (field = small_next(&walk));) last = field;
    if (!last || !was_added_after(small, &(struct listed_field){last, NULL, small_is_pinned(last)}, write)) return NULL;
    list_small(small, &list);
    return list.at[place_in(&list, small, write)].field;
}

/* A client's write adds the last field, even if the clocks say otherwise: a node does not adopt a clock that is far ahead. */
static bool is_of_client(const struct shard *shard, struct write write) {
    return write.dot.v == dot_make(self_of(shard), shard_own(shard)).v;
}

const void *field_order_place(const struct shard *shard, const void *small, const struct element *e) {
    return is_of_client(shard, adding_write(e)) ? NULL : field_order_by_clock(small, e);
}

/* ------------------------------------------------------------- loose hashes */

uint32_t field_order_rank(const void *small, const void *element) {
    uint32_t rank = RANK_FIRST;
    for (const uint8_t *at = small_walk(small).at; at != element; at += small_element_size(at)) rank++;
    return rank;
}

void field_order_insert(struct shard *shard, struct part *part, uint64_t hash, void *copy, const void *small, const void *element) {
    struct table *t = &part->elements;
    part->last_rank = field_order_rank(small, element);
    t->fresh = note_of(part->last_rank, small_is_pinned(element));
    table_insert(t, hash, copy, &shard->account);
    table_set_notes(t, true, &shard->account);
    t->fresh = 0;
}

static void set_ranks(struct part *part, const struct field_list *list) {
    memset(part->elements.notes, 0, table_end(&part->elements) * sizeof *part->elements.notes);
    for (uint32_t i = 0; i < list->count; i++) *list->at[i].note = note_of(RANK_FIRST + i, list->at[i].is_pinned);
    part->last_rank = RANK_FIRST + (uint32_t)list->count - 1;
}

static void give_rank(const struct shard *shard, struct part *part, struct listed_field added, struct write write) {
    struct listed_field last;
    struct field_list list;
    *added.note = 0;
    if (part->last_rank < RANK_FIRST) part->last_rank = RANK_FIRST;
    bool is_own = is_of_client(shard, write);
    bool is_last = is_own || (find_rank(&part->elements, part->last_rank, &last) && !was_added_after(NULL, &last, write));
    if (is_last && part->last_rank < RANK_LAST) {
        *added.note = note_of(++part->last_rank, false);
        return;
    }
    list_ranked(part, &list);
    insert_at(&list, is_own ? list.count : place_in(&list, NULL, write), added);
    set_ranks(part, &list);
}

static bool is_short(const struct handle *handle) {
    bool fits = handle->field_name.len <= SMALL_ELEMENT_MAX;
    for (uint32_t i = 0; i < handle->element->sibling_count; i++)
        fits &= handle->field_name.len + handle->element->siblings[i].len <= SMALL_ELEMENT_MAX;
    return fits;
}

void field_order_written(struct shard *shard, struct part *part, const struct handle *handle) {
    bool keeps_order = part->live <= ORDERED_FIELDS_MAX && part->elements.count <= STORED_MAX && is_short(handle);
    table_set_notes(&part->elements, keeps_order, &shard->account);
    if (!keeps_order || !element_live(handle->element)) return;
    uint16_t *note = table_note(&part->elements, handle->field_hash, handle->field);
    if (handle->keeps_place && !*note && handle->rank != RANK_UNKNOWN) { /* its old value was gone when the hash became loose */
        *note = note_of((uint32_t)handle->rank, false);
        if (handle->rank > part->last_rank) part->last_rank = (uint32_t)handle->rank;
    }
    if (!handle->keeps_place || !*note)
        give_rank(shard, part, (struct listed_field){handle->field, note, false}, adding_write(handle->element));
    *note |= handle->pins;
}

bool field_is_pinned(const struct handle *handle) {
    if (is_small(handle->key)) return small_is_pinned(handle->field);
    const struct part *part = key_part(handle->key, KIND_FIELD);
    return !part_has_ranks(part) || *table_note(&part->elements, handle->field_hash, handle->field) & PINNED;
}

/* ----------------------------------------------------------------- messages */

static uint32_t id_of(const struct field *field) { return (uint32_t)hash_content(field_name(field), 0) & ~PINNED; }

static uint32_t entry_at(const uint8_t *at) { return (uint32_t)take_big_endian(at, FIELD_ORDER_ENTRY_BYTES); }

struct bytes field_order_encode(const struct key *key, uint8_t room[FIELD_ORDER_BYTES_MAX]) {
    struct field_list list;
    list_fields(key, &list);
    for (size_t i = 0; i < list.count; i++)
        put_big_endian(room + i * FIELD_ORDER_ENTRY_BYTES, id_of(list.at[i].field) | list.at[i].is_pinned, FIELD_ORDER_ENTRY_BYTES);
    return bytes_of(room, list.count * FIELD_ORDER_ENTRY_BYTES);
}

/* Moves the fields that the order names from `rest` to `out`, and leaves NULL in their places. */
static void take_named(struct field_list *rest, struct bytes order, struct field_list *out) {
    uint32_t ids[ORDERED_FIELDS_MAX];
    size_t first = 0;
    out->count = 0;
    for (size_t i = 0; i < rest->count; i++) ids[i] = id_of(rest->at[i].field);
    for (size_t at = 0; at + FIELD_ORDER_ENTRY_BYTES <= order.len; at += FIELD_ORDER_ENTRY_BYTES) {
        uint32_t entry = entry_at(order.data + at);
        size_t i = first;
        while (i < rest->count && (!rest->at[i].field || ids[i] != (entry & ~PINNED))) i++;
        if (i == rest->count) continue;
        rest->at[i].is_pinned |= entry & PINNED;
        out->at[out->count++] = rest->at[i];
        rest->at[i].field = NULL;
        first += i == first;
    }
}

static void arrange_small(void *small, const struct field_list *list) {
    void *elements[ORDERED_FIELDS_MAX];
    for (size_t i = 0; i < list->count; i++) {
        elements[i] = list->at[i].field;
        if (list->at[i].is_pinned) small_pin(elements[i]);
    }
    small_arrange(small, elements, list->count);
}

void field_order_apply(struct key *key, struct bytes order) {
    struct field_list rest, list;
    if (!key || !order.len) return;
    const void *small = is_small(key) ? key : NULL;
    list_fields(key, &rest);
    take_named(&rest, order, &list);
    if (!list.count) return;
    for (size_t i = 0, least = 0; i < rest.count; i++) {
        struct listed_field one = rest.at[i];
        if (!one.field) continue;
        size_t at = place_in(&list, small, oldest_write(small, one.field));
        if (at < least) at = least; /* the other fields keep their order among themselves */
        insert_at(&list, at, one);
        least = at + 1;
    }
    if (small)
        arrange_small(key, &list);
    else
        set_ranks(key_part(key, KIND_FIELD), &list);
}

/* ------------------------------------------------------------- kept orders */

struct kept_order {
    uint64_t key_hash;
    uint8_t *data;
    size_t len;
    bool is_held; /* it is the order from before the merge, and no message has one */
};

void field_order_keep(struct shard *shard, uint64_t key_hash, struct bytes order) {
    if (!order.len) return;
    struct kept_order *older = sorted_get(&shard->orders, key_hash);
    struct kept_order one = {key_hash, memcpy(mem_take(&shard->aside, order.len), order.data, order.len), order.len, false};
    shard->orders.width = sizeof one;
    if (!older) {
        sorted_add(&shard->orders, &one, &shard->aside);
        return;
    }
    mem_give(&shard->aside, older->data, older->len);
    *older = one;
}

void field_order_hold(struct shard *shard, uint64_t key_hash, struct bytes order) {
    if (order.len <= FIELD_ORDER_ENTRY_BYTES || sorted_get(&shard->orders, key_hash)) return;
    field_order_keep(shard, key_hash, order);
    ((struct kept_order *)sorted_get(&shard->orders, key_hash))->is_held = true;
}

struct bytes field_order_kept(const struct shard *shard, uint64_t key_hash) {
    const struct kept_order *one = sorted_get(&shard->orders, key_hash);
    return one ? bytes_of(one->data, one->len) : (struct bytes){0};
}

/* Returns the offset of the field's entry, or the order's length. */
static size_t find_entry(struct bytes order, const uint8_t *entry) {
    size_t at = 0;
    while (at < order.len && (entry_at(order.data + at) ^ entry_at(entry)) & ~PINNED) at += FIELD_ORDER_ENTRY_BYTES;
    return at;
}

/* Each field that the order lacks goes before the one that follows it here. Those at the end need no entry, and stay behind the
 * one before them. */
void field_order_complete(struct shard *shard, uint64_t key_hash, struct bytes order) {
    uint8_t room[FIELD_ORDER_BYTES_MAX], both[2 * FIELD_ORDER_BYTES_MAX];
    const struct key *key = shard_key_by_hash(shard, key_hash);
    if (!key || !order.len || order.len > FIELD_ORDER_BYTES_MAX || order.len % FIELD_ORDER_ENTRY_BYTES) return;
    struct bytes here = field_order_encode(key, room), longer = bytes_of(memcpy(both, order.data, order.len), order.len);
    size_t next = SIZE_MAX;
    for (size_t left = here.len; left; left -= FIELD_ORDER_ENTRY_BYTES) {
        const uint8_t *entry = here.data + left - FIELD_ORDER_ENTRY_BYTES;
        size_t at = find_entry(longer, entry);
        if (at < longer.len) {
            if (next == SIZE_MAX && left < here.len) put_big_endian(both + at, entry_at(both + at) | PINNED, FIELD_ORDER_ENTRY_BYTES);
            next = at;
        } else if (next != SIZE_MAX) {
            memmove(both + next + FIELD_ORDER_ENTRY_BYTES, both + next, longer.len - next);
            memcpy(both + next, entry, FIELD_ORDER_ENTRY_BYTES);
            longer.len += FIELD_ORDER_ENTRY_BYTES;
        }
    }
    if (!bytes_equal(longer, order)) field_order_keep(shard, key_hash, longer);
}

void field_orders_fini(struct shard *shard) {
    struct sorted_at at = {0};
    for (const struct kept_order *one; (one = sorted_next(&shard->orders, &at)); at.at++) {
        if (one->is_held) field_order_apply(shard_key_by_hash(shard, one->key_hash), bytes_of(one->data, one->len));
        mem_give(&shard->aside, one->data, one->len);
    }
    sorted_fini(&shard->orders, &shard->aside);
}
