/* How much memory a key takes, for MEMORY USAGE. */
#include "lattice/storage/state.h"

#define RANK_BYTES 9u /* about, for each item of an order. Runs are too few to matter */
#define SLOT_BYTES 12u /* in a table, with its share of the free ones */
#define ENTRY_BYTES 20u /* of a counter, in the packed form */

static uint64_t held(size_t size) { return size ? mem_held(size) : 0; }

static uint64_t element_bytes(const struct element *e) {
    uint64_t bytes = held(e->sibling_count * sizeof *e->siblings) + held(e->increment_count * sizeof *e->increments);
    for (uint32_t i = 0; i < e->sibling_count; i++) bytes += held(sibling_size(&e->siblings[i]));
    return bytes;
}

static uint64_t field_bytes(const struct field *field) {
    const struct run *run = is_in_run(field) ? ((const struct in_run *)(const void *)field)->run : NULL;
    if (run) return mem_held(run->bytes) / run->live;
    if (form_of(field) != FORM_LOOSE) return mem_held(packed_size(field));
    return mem_held(sizeof *field + field->name_len) + element_bytes(&field->element);
}

/* It must not depend on the field's form or on dead entries, since these change without handle_begin_change. */
uint64_t loose_counted_bytes(enum kind kind, struct bytes name, const struct element *e) {
    uint64_t live = 0;
    for (uint32_t i = 0; i < e->increment_count; i++) live += increment_live(&e->increments[i]);
    if (!live) return 0;
    uint64_t entries = live > PACKED_COUNTS_MAX ? sizeof(struct field) + live * sizeof *e->increments : (live + e->sibling_count) * ENTRY_BYTES;
    return SLOT_BYTES + (kind_has_order(kind) ? RANK_BYTES : 0) + mem_held(4 + name.len + entries);
}

uint64_t field_counted_bytes(const struct handle *handle) {
    if (!handle->element->increment_count || !handle->field || form_of(handle->key) != FORM_LOOSE) return 0;
    return loose_counted_bytes(kind_of(handle->field_hash), field_name(handle->field), handle->element);
}

#define DEAD_ENTRY_BYTES 28u /* in the packed form */
#define LOOSE_KEY_BYTES 208u /* a key with a part and its table */
#define SMALL_KEY_BYTES 36u  /* its slot, head and base */

uint64_t element_dead_bytes(const struct handle *handle) {
    const struct element *e = handle->element;
    if (element_live(e)) return DEAD_ENTRY_BYTES;
    uint64_t name = key_name(handle->key).len, around = is_small(handle->key) ? SMALL_KEY_BYTES + name : LOOSE_KEY_BYTES + name;
    if (!handle->field || key_live(handle->key)) around = 0;
    if (is_small(handle->key)) return around + small_element_size(handle->field);
    if (handle->field) name = field_name(handle->field).len;
    uint64_t entries = e->increment_count * (e->increment_count > PACKED_COUNTS_MAX ? sizeof *e->increments : DEAD_ENTRY_BYTES);
    return SLOT_BYTES + around + mem_held(4 + name + entries);
}

static uint64_t part_bytes(const struct part *part, uint64_t samples) {
    uint64_t bytes = 0, seen = 0, pieces = 0, count = part->kind == KIND_FIELD_TTL ? part->elements.count : part_count(part);
    struct part_walk walk = {.part = part};
    const struct field *field;
    for (; (!samples || seen < samples) && (field = part_next(&walk)); seen++) bytes += field_bytes(field);
    if (seen) bytes = (uint64_t)((double)bytes / (double)seen * (double)count);
    if (kind_has_order(part->kind)) bytes += samples && part->tally ? part->elements.count * RANK_BYTES : ranked_bytes(part->order, &pieces);
    if (part->elements.notes) bytes += mem_held(table_end(&part->elements) * sizeof *part->elements.notes);
    if (part->kind == KIND_FIELD_TTL) bytes += pairs_bytes(&part_ttl_index(part)->ends) + pairs_bytes(&part_ttl_index(part)->index);
    return bytes + mem_held(part_size(part->kind)) + mem_held(table_end(&part->elements) * sizeof(uint64_t));
}

uint64_t key_mem_bytes(const struct key *key, uint64_t samples) {
    uint64_t around = sizeof(uint64_t); /* its slot in the table */
    if (is_small(key)) return around + mem_held(small_size(key)) + (small_has_ttl_index(key) ? mem_held(sizeof(struct ttl_index)) : 0);
    if (form_of(key) != FORM_LOOSE) return around + mem_held(packed_size(key));
    uint64_t bytes = around + mem_held(sizeof *key + key->name_len) + element_bytes(&key->string) + element_bytes(&key->expiry);
    for (const struct part *part = key->parts; part; part = part->next) bytes += part_bytes(part, samples);
    return bytes;
}
