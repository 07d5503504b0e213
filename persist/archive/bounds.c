#include "persist/archive/bounds.h"

#include "core/mem.h"

/* The index of the first bound whose writer is not less than this one. */
static size_t seek(const struct bounds *b, struct replica_id writer) {
    size_t low = 0, high = b->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (replica_id_compare(b->at[middle].writer, writer) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool is_at(const struct bounds *b, size_t i, struct replica_id writer) {
    return i < b->count && replica_id_compare(b->at[i].writer, writer) == 0;
}

struct bound *bounds_add(struct bounds *b, struct replica_id writer) {
    size_t i = seek(b, writer);
    if (is_at(b, i, writer)) return &b->at[i];
    b->at = mem_realloc(b->at, (b->count + 1) * sizeof *b->at);
    memmove(b->at + i + 1, b->at + i, (b->count++ - i) * sizeof *b->at);
    b->at[i] = (struct bound){writer, 0, b->others_last};
    return &b->at[i];
}

struct bound bounds_of(const struct bounds *b, struct replica_id writer) {
    size_t i = seek(b, writer);
    return is_at(b, i, writer) ? b->at[i] : (struct bound){writer, 0, b->others_last};
}

void bounds_copy(struct bounds *to, const struct bounds *from) {
    struct bound *at = mem_realloc(to->at, from->count * sizeof *at);
    if (from->count) memcpy(at, from->at, from->count * sizeof *at);
    *to = *from;
    to->at = at;
}

void bounds_fini(struct bounds *b) {
    mem_free(b->at);
    *b = (struct bounds){0};
}

void bounds_set_floors(struct bounds *b, const struct manifest *m) {
    for (size_t i = 0; i < b->count; i++) b->at[i].first = 0;
    for (uint32_t i = 0; i < m->floor_count; i++) bounds_add(b, m->floors[i].writer)->first = m->floors[i].number;
}

void bounds_set_ceilings(struct bounds *b, const struct manifest *m, uint64_t slack) {
    b->others_last = slack;
    for (size_t i = 0; i < b->count; i++) b->at[i].last = slack;
    for (uint32_t i = 0; i < m->mark_count; i++) bounds_add(b, m->marks[i].writer)->last = m->marks[i].number + slack;
}

/* Stores differ in what they list after the name of a folder, so the key is always one that an object could have. */
void bounds_start(const struct bounds *b, struct replica_id writer, char after[LAYOUT_KEY_BYTES]) {
    uint64_t first = bounds_of(b, writer).first;
    if (first >= 2)
        layout_segment_key(after, writer, first - 2);
    else if (writer.node || writer.incarnation)
        layout_segment_key(after, (struct replica_id){writer.node - !writer.incarnation, writer.incarnation - 1}, UINT64_MAX);
    else
        *after = 0;
}

enum bounds_place bounds_place_of(const struct bounds *b, struct replica_id writer, uint64_t number) {
    struct bound bound = bounds_of(b, writer);
    if ((bound.last && number > bound.last) || (b->skips_others && !is_at(b, seek(b, writer), writer))) return BOUNDS_BEYOND;
    return number + 1 < bound.first ? BOUNDS_BELOW : BOUNDS_WITHIN;
}

bool bounds_next(const struct bounds *b, struct replica_id writer, char after[LAYOUT_KEY_BYTES]) {
    size_t next = seek(b, writer);
    next += is_at(b, next, writer);
    if (!b->skips_others)
        layout_segment_key(after, writer, UINT64_MAX);
    else if (next < b->count)
        bounds_start(b, b->at[next].writer, after);
    return !b->skips_others || next < b->count;
}
