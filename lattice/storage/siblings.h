/* Reads all concurrent values of a string or a field, for hidden keys that choose among them by a rule of their own.
 *
 * Threads: hold the shard's lock. The bytes are valid until the shard changes. */
#ifndef ANNEAL_LATTICE_SIBLINGS_H
#define ANNEAL_LATTICE_SIBLINGS_H

#include "lattice/storage/keys.h"

/* `index` counts from 0. False: there are fewer siblings. */
bool key_string_sibling(const struct key *key, uint32_t index, struct bytes *out);
bool field_sibling(const struct field *field, uint32_t index, struct bytes *out);

#endif
