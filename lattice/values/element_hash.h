/* The summands of element_hash. A write that replaces one of them need not hash the others. */
#ifndef ANNEAL_LATTICE_ELEMENT_HASH_H
#define ANNEAL_LATTICE_ELEMENT_HASH_H

#include "lattice/values/element.h"

uint64_t sibling_hash(const struct sibling *s, const struct replicas *replicas, uint64_t key_hash, uint64_t field_hash);
uint64_t increment_hash(const struct increment *inc, const struct replicas *replicas, uint64_t key_hash, uint64_t field_hash);

#endif
