/* The summands of element_hash. A write that replaces one of them need not hash the others. */
#ifndef ANNEAL_LATTICE_ELEMENT_HASH_H
#define ANNEAL_LATTICE_ELEMENT_HASH_H

#include "lattice/values/element.h"

uint64_t sibling_content_hash(const struct sibling *s); /* the part of sibling_hash that reads the value */
uint64_t sibling_hash_with(const struct sibling *s, uint64_t content, const struct replicas *replicas, uint64_t key_hash,
                           uint64_t field_hash);
static inline uint64_t sibling_hash(const struct sibling *s, const struct replicas *replicas, uint64_t key_hash, uint64_t field_hash) {
    return sibling_hash_with(s, sibling_content_hash(s), replicas, key_hash, field_hash);
}
uint64_t increment_hash(const struct increment *inc, const struct replicas *replicas, uint64_t key_hash, uint64_t field_hash);

#endif
