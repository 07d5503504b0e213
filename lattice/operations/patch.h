/* Variants of shard_edit and shard_set_until that write.c offers to patch.c. With a patch, `value` is the old string. */
#ifndef ANNEAL_LATTICE_OPERATIONS_PATCH_H
#define ANNEAL_LATTICE_OPERATIONS_PATCH_H

#include "lattice/cache/writes.h"

void string_edit(struct shard *shard, struct key_ref ref, struct bytes value, const struct patch *patch, int64_t now_ms);
void string_set_until(struct shard *shard, struct key_ref ref, struct bytes value, const struct patch *patch, int64_t at_ms,
                      int64_t now_ms);

#endif
