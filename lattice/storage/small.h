/* A small hash, set, sorted set or list in a single allocation, such as a session or a cart. It begins like a packed key
 * (packed.h); its elements are where that has the string's value.
 *
 *   small   := form | name length | name | expiry | bytes of elements (2) | count | kind | element* | [0 | prefix] | base
 *   base    := replica | counter | clock (8)                      of one write
 *   element := 2 * (name length + 1) | size of the element | 2 * (high 7 bits of the field's hash) + pinned | name | value | stamp
 *              or SMALL_PUSHED_... | size of the element | value | stamp: an item whose position is the prefix and its dot's counter
 *   stamp   := 0 to 63: the dot's counter is so much greater than the base's; replica and clock are equal
 *              or n bytes that say how dot and clock differ from the base's, and then 64 + n. One byte says it for 64 to 127
 *              or 64 alone: the element has increments, and its value says all (counted.h)
 *              128 is added if the element is not live. It keeps its bytes until the last change is done, or as long as it has increments
 *
 * Example: HSET k f 1 g 2 writes two elements with one clock and consecutive counters. So each takes 4 bytes more than its
 * name and value. Elements of later writes take about 8 bytes more. When a command has written all elements anew, its first
 * write becomes the base.
 *
 * A hash with field TTLs (inline_ttls.h) has the address of its TTL index behind the base. The stamp of a host is a long one, whose n bytes are
 * the trailer and then the usual stamp, with 128 added to its last byte. No other long stamp has that bit there.
 *
 * An element has at most one write. A key that needs more changes to the loose form: after concurrent writes, with long values, or with
 * many elements.
 *
 * A pointer to an element points into the collection. Its first byte is even and not 0, which tells it from packed and
 * loose fields. If the type has an order, the elements are stored in that order. So are the fields of a hash (field_order.h).
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_SMALL_H
#define ANNEAL_LATTICE_SMALL_H

#include "lattice/storage/counted.h"
#include "lattice/values/position.h"
#include "lattice/values/type.h"

#define SMALL_COUNT_MAX 32u /* live elements; a search reads all of them */
#define SMALL_BYTES_MAX 1024u
#define SMALL_SET_COUNT_MAX 128u /* a set has no values and no order, so its elements are quicker to search */
#define SMALL_SET_BYTES_MAX 2048u
static inline size_t small_count_max(enum kind kind) { return kind == KIND_MEMBER ? SMALL_SET_COUNT_MAX : SMALL_COUNT_MAX; }
static inline size_t small_bytes_max(enum kind kind) { return kind == KIND_MEMBER ? SMALL_SET_BYTES_MAX : SMALL_BYTES_MAX; }
#define SMALL_NAME_MAX 124u
#define SMALL_ELEMENT_MAX 224u /* bytes of name and value */

/* For a key: true if it is a small collection. For a field: true if it is in one. */
static inline bool is_small(const void *item) { return form_of(item) && !(form_of(item) & FORM_PACKED); }

#define SMALL_COUNT_AT 2 /* offsets in packed_content */
#define SMALL_KIND_AT 3
static inline uint32_t small_count(const void *small) { return packed_content(small)[SMALL_COUNT_AT]; } /* without removed ones */
static inline enum kind small_kind(const void *small) { /* all elements are of this kind */
    const uint8_t *at = packed_content(small) + SMALL_KIND_AT;
    return (enum kind)varint_take(&at);
}
#define FORM_TTL_INDEX FORM_COUNTED /* the counts of a small collection are in its elements */
static inline bool small_has_ttl_index(const void *key) { return (form_of(key) & (FORM_PACKED | FORM_TTL_INDEX)) == FORM_TTL_INDEX; }
#define FORM_UNSORTED FORM_COUNT /* a removal has changed the score of a live element, which may be out of place now */
struct ttl_index *small_ttl_index(const void *small); /* it must have one. small_free does not free it */
bool small_has_counts(const void *small); /* live or dead */
static inline bool small_has_elements(const void *small) { return form_of(small) & FORM_WRITE || small_has_counts(small); }
size_t small_size(const void *small);
void small_free(void *small, struct mem_account *account);

/* ---------------------------------------------------------------- elements */

enum small_stamp { STAMP_LONG = 64, STAMP_GONE = 128, STAMP_NESTED = 128 };

static inline size_t small_element_size(const void *element) { return ((const uint8_t *)element)[1]; }
enum small_pushed { SMALL_PUSHED_FRONT = 2 * (SMALL_NAME_MAX + 2), SMALL_PUSHED_BEHIND = SMALL_PUSHED_FRONT + 2 };
static inline bool small_is_pushed(const void *element) { return form_of(element) >= SMALL_PUSHED_FRONT; }
/* The name of a pushed item is computed. It stays valid for SMALL_NAMES_SHOWN more calls of this thread. */
#define SMALL_NAMES_SHOWN (4 * SMALL_COUNT_MAX)
struct bytes small_pushed_name(const void *element);
static inline struct bytes small_name(const void *element) {
    return small_is_pushed(element) ? small_pushed_name(element) : bytes_of((const uint8_t *)element + 3, form_of(element) / 2u - 1);
}
/* The last byte of the stamp. It says how many bytes are before it. */
static inline const uint8_t *small_stamp(const void *element) { return (const uint8_t *)element + small_element_size(element) - 1; }
static inline struct bytes small_value(const void *element) {
    const uint8_t *from = (const uint8_t *)element + 2 + (small_is_pushed(element) ? 0 : form_of(element) / 2u), *stamp = small_stamp(element);
    return bytes_of(from, (size_t)(stamp - from) - (*stamp & STAMP_LONG ? *stamp & (STAMP_LONG - 1u) : 0));
}
static inline bool small_live(const void *element) { return !(*small_stamp(element) & STAMP_GONE); }
static inline bool small_may_have_hash(const void *element, uint64_t hash) { return small_is_pushed(element) || ((const uint8_t *)element)[2] >> 1 == hash >> 57; }
static inline bool small_is_pinned(const void *field) { return ((const uint8_t *)field)[2] & 1; }
static inline void small_pin(void *field) { ((uint8_t *)field)[2] |= 1; }

/* Goes through the elements, without removed ones. The caller may remove them on the way. */
struct small_walk {
    const uint8_t *at, *end;
};
static inline struct small_walk small_walk(const void *small) {
    const uint8_t *bytes = packed_content(small), *at = bytes + SMALL_KIND_AT;
    varint_take(&at);
    return (struct small_walk){at, at + (bytes[0] | (size_t)bytes[1] << 8)};
}
static inline void *small_next(struct small_walk *walk) {
    while (walk->at < walk->end) {
        const uint8_t *element = walk->at;
        walk->at += small_element_size(element);
        if (small_live(element)) return (void *)(uintptr_t)element;
    }
    return NULL;
}
static inline void *small_first(const void *small) {
    struct small_walk walk = small_walk(small);
    return small_next(&walk);
}
void *small_find(const void *small, struct bytes name); /* NULL if there is none */
/* These two include elements that have only dead increments. */
void *small_find_stored(const void *small, struct bytes name);
void *small_next_stored(struct small_walk *walk);
/* These two include removed elements that still have a trailer. */
void *small_find_host(const void *small, struct bytes name);
void *small_next_host(struct small_walk *walk);  /* skips elements without a trailer */
struct bytes small_trailer(const void *element); /* empty if it has none */
/* Shows the element as a struct element. If `small` is NULL, its write's dot and all clocks are not valid. */
const struct element *small_view(const void *small, const void *element, struct view *view);

/* ----------------------------------------------------------------- changes */

struct small_write {
    struct bytes name, value;
    uint64_t hash; /* the field's hash */
    struct dot dot;
    uint64_t clock;
    bool is_counted; /* `value` is the whole element (counted.h). The dot and the clock are only the base of a new collection */
    bool is_pinned;
};
#define SMALL_WRITE_ROOM (COUNTED_BYTES_MAX + SMALL_ELEMENT_MAX)
/* The write that stores an element for which packed_takes is true. It may point into `room`. `small` is NULL for a new collection. */
struct small_write small_write_of(const void *small, struct bytes name, uint64_t hash, const struct element *e, uint8_t room[SMALL_WRITE_ROOM]);

/* True if there is room for the write. It replaces `old`, which may be NULL. `small` is NULL for a new collection. */
bool small_takes(const void *small, const void *old, const struct small_write *write);
/* `expiry` may be NULL. */
void *small_new(struct bytes key_name, const struct element *expiry, enum kind kind, const struct small_write *write, struct mem_account *account);
/* For a collection that is made at once, of writes with one clock and consecutive dots. Ask small_takes_next for each one: `count` came before it,
 * and *bytes adds up their sizes from 0. */
bool small_takes_next(size_t *bytes, size_t count, const struct small_write *write);
void *small_new_all(struct bytes key_name, enum kind kind, const struct small_write *writes, size_t count, struct mem_account *account);
/* Inserts an element before `before`, or at the end if that is NULL, and returns it. It replaces `old`, which
 * may be NULL. *small may become a new allocation. */
void *small_put(void **small, void *old, const void *before, const struct small_write *write, struct mem_account *account);
/* Remove an element's write, reset its increments, remove some increments. The collection stays where it is. */
void small_drop(void *small, void *element);
void small_reset(void *small, void *element);
void small_drop_counts_if(void *small, void *element, bool (*gone)(const struct increment *i, const void *arg), const void *arg);
void small_move(void *element, const void *before); /* to an earlier place */
void small_arrange(void *small, void *const *elements, size_t count); /* puts all live elements into this order */
#define SMALL_TRAILER_MAX 41u
/* True if the element has room for a value and a trailer of these lengths. */
bool small_takes_trailer(const void *small, const void *element, size_t value_len, size_t trailer_len);
/* These two may move *small. Only a hash with a TTL index has trailers; small_put leaves that of `old` out. */
void *small_set_trailer(void **small, void *element, struct bytes trailer, struct mem_account *account); /* returns the element */
void small_set_ttl_index(void **small, struct ttl_index *ttl_index, struct mem_account *account);                 /* NULL removes it */
/* True if a removed element or expiry still has bytes. small_trim frees them, except for hosts, and returns the collection's new address. */
static inline bool small_has_slack(const void *small) { return form_of(small) & FORM_HOLES || (form_of(small) & (FORM_TIMED | FORM_EXPIRY)) == FORM_TIMED; }
void *small_trim(void *small, struct mem_account *account);

#endif
