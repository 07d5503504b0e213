#include "lattice/storage/keys.h"

#include "lattice/storage/forms.h"

static bool sibling_at(const struct element *e, uint32_t index, struct bytes *out) {
    if (index >= e->sibling_count) return false;
    *out = bytes_of(e->siblings[index].data, e->siblings[index].len);
    return true;
}

bool key_string_sibling(const struct key *key, uint32_t index, struct bytes *out) {
    struct view view;
    return sibling_at(key_string_element(key, &view), index, out);
}

bool field_sibling(const struct field *field, uint32_t index, struct bytes *out) {
    struct view view;
    return sibling_at(field_element(field, &view), index, out);
}
