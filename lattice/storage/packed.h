/* The packed form of a key or a field: name, value and expiry in a single allocation. Most keys and fields have it. It has
 * room for one write, the increments of up to 32 replicas, and, for a key, one expiry. Example: after SET k v, the key takes
 * 15 bytes more than name and value.
 *
 *   packed := form | name length | name | expiry | write | counts          the form says which of the last three are there
 *   expiry := time (8) | head | [replica] | counter | lead | tick      its clock was `lead` milliseconds before the time; `tick` is clock_rest
 *   head   := 8 * the bytes from here on + the replica, if that is below 8
 *   write  := value length | dot | [hash (8)] | value            a long value keeps its hash; 0: it was not needed yet
 *   counts := length of what follows | count+
 *   count  := dot | gen | total | floor_n | floor                one replica's entry: its n is the dot's counter. No floor if floor_n is 0
 *   dot    := replica | counter | clock (8)
 *
 * Lengths, replicas, counters, lead, tick, gen and floor_n are varints. Totals and floors take 8 to 16 bytes. An expiry
 * takes about 16 bytes, a count about 23. Concurrent writes and counters of more replicas need the loose form (forms.h).
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_PACKED_H
#define ANNEAL_LATTICE_PACKED_H

#include <assert.h>
#include <endian.h>

#include "lattice/values/element.h"
#include "lattice/values/varint.h"

#define PACKED_COUNTS_MAX 32u
#define PACKED_HASHED_BYTES 1024u /* hashing a value of this length takes as long as a cache miss */

/* The first byte of a key or field. What is removed keeps its bytes for the moment: the item is rewritten without them
 * after the last change. */
enum form {
    FORM_LOOSE = 0,
    FORM_PACKED = 1, /* clear: a small collection, or an element of one (small.h) */
    FORM_TIMED = 2,   /* there are bytes for an expiry, */
    FORM_EXPIRY = 4,  /* and it is valid */
    FORM_WRITTEN = 8, /* there are bytes for a write, */
    FORM_WRITE = 16,  /* and it is valid */
    FORM_COUNTED = 32, /* there are bytes for counts, */
    FORM_COUNT = 64,   /* and some are live. If this is clear, all are reset: read floor_n as n, and floor as total */
    FORM_HOLES = 128,  /* some counts were removed: their replica is 0 */
    FORM_NOTED = 128,  /* the same bit in a packed key without counts: a note follows the value (noted.h) */
    FORM_HOST = 4,     /* in a field, which has no expiry: a length byte and a trailer follow (inline_ttls.h) */
};

/* The first byte of a key or field in any form. */
static inline unsigned form_of(const void *item) { return *(const uint8_t *)item; }

#define EXPIRY_BYTES 8 /* the value of an expiry: big-endian milliseconds */
static inline int64_t expiry_time(const uint8_t at[EXPIRY_BYTES]) {
    uint64_t big_endian;
    memcpy(&big_endian, at, sizeof big_endian);
    return (int64_t)be64toh(big_endian);
}

/* form_of and the next five functions work for small collections as well. */
static inline struct bytes packed_name(const void *packed) {
    const uint8_t *at = (const uint8_t *)packed + 1;
    assert(form_of(packed) != FORM_LOOSE);
    size_t len = varint_take(&at);
    return bytes_of(at, len);
}
#define EXPIRY_REPLICAS 8u
static inline const uint8_t *packed_skip_expiry(const uint8_t *at) { return at + EXPIRY_BYTES + at[EXPIRY_BYTES] / EXPIRY_REPLICAS; }
/* The part behind the name and the expiry. */
static inline const uint8_t *packed_content(const void *packed) {
    struct bytes name = packed_name(packed);
    return form_of(packed) & FORM_TIMED ? packed_skip_expiry(name.data + name.len) : name.data + name.len;
}
/* how many bytes form, name and expiry take; `expiry` may be NULL */
size_t packed_head_size(struct bytes name, const struct element *expiry);
/* writes form, name and expiry; returns where the content goes */
uint8_t *packed_put_head(uint8_t *packed, unsigned form, struct bytes name, const struct element *expiry);

static inline bool packed_is_noted(const void *item) { return (form_of(item) & (FORM_PACKED | FORM_COUNTED | FORM_NOTED)) == (FORM_PACKED | FORM_NOTED); }
static inline bool packed_takes_note(const void *item) {
    return (form_of(item) & (FORM_PACKED | FORM_WRITE | FORM_COUNTED | FORM_NOTED)) == (FORM_PACKED | FORM_WRITE);
}
static inline bool packed_is_host(const void *item) {
    return (form_of(item) & (FORM_PACKED | FORM_TIMED | FORM_HOST)) == (FORM_PACKED | FORM_HOST) && form_of(item) & (FORM_WRITTEN | FORM_COUNTED);
}
struct bytes packed_trailer(const void *field); /* empty unless it is a host */
/* Returns the field's new address. packed_renew and packed_new leave a trailer out. */
void *packed_set_trailer(void *field, struct bytes trailer, struct mem_account *account);
/* Shows the write of an item that has bytes for one, even if it was removed. Returns what follows the value. */
const uint8_t *packed_write(const void *packed, struct sibling *out);
/* sibling_content_hash for a write that packed_view has shown. It reads a long value only once. */
uint64_t packed_content_hash(const struct sibling *write);
struct dot packed_dot(const void *packed); /* the dot of its write or of its first count, even if removed; 0 if it never had one */
size_t packed_size(const void *packed);
static inline bool packed_live(const void *packed) { return form_of(packed) & (FORM_WRITE | FORM_COUNT); }
bool packed_empty(const void *packed); /* all was removed, so the owner of the table should free it */
bool packed_has_holes(const void *packed); /* for an item with FORM_HOLES or FORM_NOTED */
static inline bool packed_has_slack(const void *packed) {
    unsigned form = form_of(packed), places = form & (FORM_TIMED | FORM_WRITTEN);
    return (form & FORM_HOLES && packed_has_holes(packed)) || places << 1 & ~form;
}
const uint8_t *packed_expiry(const void *packed); /* points to the time, EXPIRY_BYTES; NULL if there is none */

/* False for an entry with a floor but no floor_n, which the packed form cannot store. This code makes none; a peer could
 * send one. */
static inline bool packed_takes_count(const struct increment *i) { return i->floor_n || !i->floor; }
/* True if the packed form has room for the element. An expiry fits if it has one sibling. */
bool packed_takes(const struct element *e);
/* An element with this one sibling, or an empty one for NULL. */
#define ELEMENT_OF(sibling) ((struct element){.siblings = (sibling), .sibling_count = (sibling) != NULL})
/* `expiry` may be NULL. */
void *packed_new(struct bytes name, const struct element *e, const struct element *expiry, struct mem_account *account);
/* The same, in memory that the caller has. */
void packed_put(uint8_t *packed, struct bytes name, const struct element *e, const struct element *expiry);
/* Replaces the content of *packed. True if it was written in place; else *packed is a new
 * allocation. `name` must be the name that it has. A value may point into *packed only if it is the one that lies there, and
 * the expiry does not change. */
bool packed_renew(void **packed, struct bytes name, const struct element *e, const struct element *expiry, struct mem_account *account);
/* Quicker ways of packed_renew, for a key without slack or a note. They return the key, which may have moved.
 * packed_with_write replaces all of a key that has only the write `old`, and perhaps an expiry. `expiry` may be NULL. */
void *packed_with_write(void *packed, const struct sibling *old, struct sibling *write, struct sibling *expiry, struct mem_account *account);
/* This one also takes slack, and small collections. NULL frees the bytes of the expiry. */
void *packed_with_expiry(void *packed, struct sibling *expiry, struct mem_account *account);
/* `e` is the key's view, in which the increments have changed. One of them is live. */
void *packed_with_counts(void *packed, const struct element *e, struct mem_account *account);
/* Makes the value of an item without counts longer, by zeros, and makes room for another dot. Its write must have been dropped.
 * The item may move. Returns the value. */
struct bytes packed_lengthen(void **packed, size_t len, struct dot dot, struct mem_account *account);
/* Makes room in an item of `size` bytes, which may move: `was` bytes at `place` become `len` bytes. Returns them, for the caller to fill. */
uint8_t *packed_splice(void **item, size_t size, const uint8_t *place, size_t was, size_t len, struct mem_account *account);
void packed_free(void *packed, struct mem_account *account);

void packed_set_clock(const struct sibling *write); /* stores the clock of a write that packed_view has shown */
/* Remove the expiry, remove the write, reset all counts, remove some counts. The item stays where it is. */
void packed_drop_expiry(void *packed);
void packed_drop_write(void *packed);
void packed_reset(void *packed);
void packed_drop_counts_if(void *packed, bool (*gone)(const struct increment *i, const void *arg), const void *arg);

/* Shows a packed element as a struct element, for reading. The caller puts it on the stack, and need not initialise it. It
 * must not be copied or moved, because `element` points into it. */
struct view {
    struct element element;
    struct sibling one;
    struct increment counts[PACKED_COUNTS_MAX];
};
const struct element *packed_view(const void *packed, struct view *view);
const struct element *packed_view_expiry(const void *packed, struct view *view);

#endif
