/* The encoding of inline field TTLs (inline_ttls.h). A field's **trailer** has up to one TTL of each sort, as differences from the field's
 * write. The TTL's name is not stored, since it follows from the field's.
 *
 *   trailer := ttl*
 *   ttl     := flags | a byte of its hash | counter | time | [replica] | [milliseconds | clock_rest] | [root (4)] | [tie (4)]
 *
 * The parts in brackets are there only if they differ from the field's write. The time counts from the TTL's clock. Numbers are varints.
 * Example: the TTL of HSETEX with an hour takes 7 bytes, and that of a later HEXPIRE about 12. */
#ifndef ANNEAL_LATTICE_STORAGE_TRAILER_H
#define ANNEAL_LATTICE_STORAGE_TRAILER_H

#include "lattice/storage/field_ttl.h"

#define TRAILER_BYTES_MAX 80U

/* A decoded trailer. Each TTL has one write, with one entry. */
struct trailer {
    struct inline_ttl {
        struct dot dot; /* {0}: there is no TTL of this sort */
        uint64_t clock;
        uint8_t hash_byte, text[FIELD_TTL_ENTRY_BYTES];
    } ttls[FIELD_TTL_SORTS];
};
static inline uint8_t ttl_hash_byte(uint64_t field_ttl_hash) { return (uint8_t)(field_ttl_hash >> 16); }
static inline struct sibling ttl_sibling(const struct inline_ttl *t) {
    return (struct sibling){t->dot, t->clock, (uint8_t *)(uintptr_t)t->text, sizeof t->text};
}

/* `value` is the field's write, or {0} if it has only increments. */
void trailer_decode(struct bytes bytes, const struct replicas *replicas, const struct sibling *value, struct trailer *out);
struct bytes trailer_encode(const struct trailer *trailer, const struct replicas *replicas, const struct sibling *value,
                            uint8_t room[TRAILER_BYTES_MAX]);

#define NO_TTL (-1)
int trailer_hash_byte(struct bytes bytes, enum field_ttl_sort sort); /* NO_TTL if the trailer has none of this sort */
/* Removes a TTL in place. It keeps its bytes until the trailer is encoded again. */
void trailer_drop(struct bytes bytes, enum field_ttl_sort sort);
bool trailer_has_slack(struct bytes bytes);

#endif
