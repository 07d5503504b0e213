/* The encodings (forms) of keys and fields. Only this folder may name them (test/layers.sh). */
#ifndef ANNEAL_LATTICE_STORAGE_FORMS_H
#define ANNEAL_LATTICE_STORAGE_FORMS_H

#include "lattice/storage/ttl_index.h"
#include "lattice/storage/keys.h"
#include "lattice/storage/lifetime.h"
#include "lattice/storage/noted.h"
#include "lattice/storage/runs.h"
#include "lattice/storage/small.h"
#include "lattice/storage/tally.h"
#include "lattice/storage/field_ttl.h"

/* Keys and fields are stored in one of three forms. The first byte says which (form_of).
 *
 *   packed   one allocation: name, value, expiry. The usual form of a string, and of a field (packed.h). A note may follow (noted.h)
 *   small    one allocation for a hash, set or sorted set with few short elements (small.h)
 *   loose    the structs below, with separate allocations. Holds anything, including concurrent writes
 *
 * Most elements of lists and streams are stored in runs (runs.h). Most field TTLs are stored in their fields (inline_ttls.h).
 *
 * So a `struct key *` or `struct field *` may point to packed bytes: check form_of before you read members. */
struct field {
    uint8_t form;
    uint32_t name_len;
    uint64_t hash; /* the low bits are the kind */
    struct element element;
    uint8_t name[];
};

struct key {
    uint8_t form;
    bool lighter;     /* an element shrank or was removed since the last check, so the small form may fit again */
    uint16_t verdict; /* which expiry applies: lifetime.h */
    uint32_t name_len;
    uint64_t hash;
    struct element string;
    struct element expiry; /* siblings with EXPIRY_BYTES each */
    struct part *parts;
    uint8_t name[];
};

/* The elements of one type at a key: all fields of a hash, all members of a set. */
struct part {
    struct part *next;
    enum kind kind;
    uint32_t live;         /* elements that clients see */
    uint32_t timed;        /* live elements written under an expiry: element_is_timed */
    uint32_t last_rank;    /* where runs_find has looked last, as a hint; in a hash, the highest rank (field_order.c) */
    struct tally *tally;   /* NULL: the part is not large */
    struct table elements; /* excludes elements in runs, and inline field TTLs */
    struct ranked order[]; /* the sorted live elements, for ordered types only. Field TTLs store their struct loose_ttl_index here */
};

/* A buffer in which an inline field TTL is shown as a packed field. */
struct shown_ttl {
    struct field *host;
    uint8_t bytes[SMALL_NAME_MAX + FIELD_TTL_ENTRY_BYTES + 28];
};

/* Match functions for table_find: `arg` is a struct bytes, or a struct hash_ref. */
struct hash_ref {
    const struct shard *shard;
    uint64_t hash;
};
bool field_is_named(void *item, const void *arg);
bool field_has_hash(void *item, const void *arg);

size_t part_size(enum kind kind);
/* True if clients see something of the part. A key with only notes and field TTLs does not exist. */
static inline bool part_live(const struct part *part) { return part->live && !kind_is_remark(part->kind); }
bool part_is_empty(const struct part *part);
/* The key's elements of this kind; NULL if there are none. */
static inline struct part *key_part(const struct key *key, enum kind kind) {
    struct part *part = form_of(key) == FORM_LOOSE ? key->parts : NULL;
    while (part && part->kind != kind) part = part->next;
    return part;
}
struct field *small_by_hash(const struct shard *shard, const struct key *small, uint64_t field_hash);
const struct table *key_fields(const struct key *key, enum kind kind); /* an empty table if there are none */
/* The first field of a loose hash that has this tag (core/table.h), and for which `match` is true. */
static inline struct field *field_with_tag(const struct key *key, uint32_t tag, bool (*match)(void *item, const void *arg),
                                           const void *arg) {
    return table_find(key_fields(key, KIND_FIELD), (uint64_t)tag << (64 - TABLE_TAG_BITS), match, arg);
}
static inline struct loose_ttl_index *part_ttl_index(const struct part *ttls) { return (struct loose_ttl_index *)(uintptr_t)(ttls + 1); }
static inline struct loose_ttl_index *key_loose_ttl_index(const struct key *key) { return part_ttl_index(key_part(key, KIND_FIELD_TTL)); }
struct part *part_make(struct shard *shard, struct key *key, enum kind kind);
void part_free(struct shard *shard, struct key *key, struct part *part);
void part_fini(struct shard *shard, struct part *part); /* part_free for a detached part */
void parts_free(struct shard *shard, struct key *key);  /* also frees their fields */

/* The sort key of a kind's elements. Without `by`, they sort by name. */
struct order_key {
    double (*by)(const struct element *e, const struct replicas *replicas);
    const struct replicas *replicas;
};
struct order_key order_key(const struct shard *shard, enum kind kind);
double order_number(const struct order_key *key, const struct element *e);
/* The elements of a small collection in their order. The array is valid until this thread calls the function again. */
const struct ranked *small_order(const void *small);
/* The element of a small collection before which a new one belongs; NULL: at the end. */
const void *small_place(const struct shard *shard, const void *small, const struct element *e, struct bytes name);
void small_sort(const struct shard *shard, void *small); /* puts elements back in order after removals; they move within the key */
uint64_t order_rank(const struct shard *shard, enum kind kind, const struct ranked *order, const struct element *e, struct bytes name);
uint64_t part_rank(const struct shard *shard, const struct part *part, const struct field *field);
struct ranked_place part_place(const struct shard *shard, const struct part *part,
                               const struct field *field); /* not for lists and streams */
/* After a change of the field that had this place. True if it still belongs there. Else it is taken out of the order. */
bool part_stay_or_leave(struct shard *shard, struct part *part, struct ranked_place place, struct field *field, const struct element *e);
void part_leave_order(struct shard *shard, struct part *part, const struct field *field);
void part_join_order(struct shard *shard, struct part *part, struct field *field);

/* Converts a key or a field to the loose form, because an element no longer fits into its present one. `old` may be NULL. */
struct key *key_loosen(struct shard *shard, struct key *old, struct key_ref ref);
struct field *field_loosen(struct shard *shard, struct table *table, struct field *old, uint64_t hash, struct bytes name);
/* Call one of these after the last change. They free what is empty, store what got smaller in a smaller form, and update
 * the shard's count of keys. field_settle looks at one field, key_shape at the key without its fields, key_settle at the
 * key and all of its fields. */
void field_settle(struct shard *shard, struct key *key, struct field *field, uint64_t hash);
void key_shape(struct shard *shard, struct key *key, uint64_t hash, bool was_live);
void key_recount(struct shard *shard, struct key *key, uint64_t hash, bool was_live);     /* key_shape that neither moves nor frees it */
uint64_t loose_counted_bytes(enum kind kind, struct bytes name, const struct element *e); /* field_counted_bytes, in a loose key */
void field_free(struct shard *shard, struct field *field);
void key_free(struct shard *shard, struct key *key);

/* ----------------------------------- queries for the upper layers */

/* Returns the element of a field or key, whatever its form. In a small collection its write's dot and all clocks are
 * not valid; a handle shows them. */
static inline const struct element *field_element(const struct field *field, struct view *view) {
    const struct in_run *in = (const struct in_run *)field;
    if (form_of(field) == FORM_LOOSE) return &field->element;
    if (is_in_run(field)) return run_view(in->run, in->place, view);
    return is_small(field) ? small_view(NULL, field, view) : packed_view(field, view);
}
static inline const struct element *key_string_element(const struct key *key, struct view *view) {
    static const struct element nothing;
    if (form_of(key) == FORM_LOOSE) return &key->string;
    return is_small(key) ? &nothing : packed_view(key, view);
}
static inline const struct element *key_expiry_element(const struct key *key, struct view *view) {
    return form_of(key) == FORM_LOOSE ? &key->expiry : packed_view_expiry(key, view);
}
static inline bool field_live(const struct field *field) {
    const struct in_run *in = (const struct in_run *)field;
    if (form_of(field) == FORM_LOOSE) return element_live(&field->element);
    if (is_in_run(field)) return run_has(in->run, in->place);
    return is_small(field) ? small_live(field) : packed_live(field);
}
static inline bool key_has_expiry(const struct key *key) {
    return form_of(key) == FORM_LOOSE ? key->expiry.sibling_count > 0 : form_of(key) & FORM_EXPIRY;
}
static inline uint16_t key_verdict(const struct key *key) { return form_of(key) == FORM_LOOSE ? key->verdict : VERDICT_LATEST; }
/* False: the key has at most one expiry, and no room for a verdict. */
static inline bool key_keeps_verdict(const struct key *key) { return form_of(key) == FORM_LOOSE; }
static inline bool key_has_leftovers(const struct key *key) {
    if (form_of(key) != FORM_LOOSE) return form_of(key) & (FORM_WRITE | FORM_COUNT | FORM_EXPIRY) || is_small(key) || packed_is_noted(key);
    const struct part *part = key->parts;
    while (part && part->tally && !part->live) part = part->next; /* clearing dead counters again is slow and changes nothing */
    return key->expiry.sibling_count || key->string.sibling_count || part;
}
static inline bool key_has_fields(const struct key *key) {
    return form_of(key) == FORM_LOOSE ? key->parts != NULL : is_small(key) || packed_is_noted(key);
} /* notes count as fields */
/* True if the key has only a string and an expiry, and neither has concurrent writes. False: it may have more. */
static inline bool key_is_plain(const struct key *key) { return form_of(key) & FORM_PACKED && !packed_is_noted(key); }
/* True if key_string returns the stored bytes themselves, and a patch can change them where they are. */
static inline bool key_changes_in_place(const struct key *key) {
    return (form_of(key) & (FORM_PACKED | FORM_COUNTED | FORM_NOTED)) == FORM_PACKED;
}
/* True if reading the key updates nothing, not even its cached type or its TTL index's time. */
static inline bool key_is_read_in_place(const struct key *key, bool any_size) {
    if (form_of(key) != FORM_LOOSE) return !small_has_ttl_index(key);
    const struct part *part = key->parts;
    if (!any_size || !part || part->next) return false;
    return element_live(&key->string) ? part->kind == KIND_NOTE : !kind_has_runs(part->kind) && !kind_is_remark(part->kind);
}
/* True if handle_find is slow without the name, so the replication log should keep it. */
static inline bool is_found_by_name(enum kind kind, struct bytes name) { return run_takes(name, 0) && kind_has_runs(kind); }
static inline struct ttl_index *key_ttl_index(const struct key *key) { /* NULL: the key has no field TTLs */
    if (form_of(key) != FORM_LOOSE) return small_has_ttl_index(key) ? small_ttl_index(key) : NULL;
    struct part *part = key_part(key, KIND_FIELD_TTL);
    return part ? &part_ttl_index(part)->ttl_index : NULL;
}
static inline bool key_has_notes(const struct key *key) { return packed_is_noted(key) || key_part(key, KIND_NOTE); }
/* True if the key has only the note that came with its string. key_usual_note returns its value, and key_notes does not show it. */
static inline bool key_has_usual_note(const struct key *key) { return packed_is_noted(key); }
static inline struct bytes key_usual_note(const struct key *key, uint8_t room[NOTED_TEXT_BYTES_MAX]) { return noted_text(key, room); }
static inline struct part_walk key_notes(const struct key *key) {
    return (struct part_walk){.part = key_part(key, KIND_NOTE)};
} /* the key must have notes */

#endif
