/* The writes that a shard holds of a key. */
#ifndef ANNEAL_SIM_JUDGES_KEY_TEXT_H
#define ANNEAL_SIM_JUDGES_KEY_TEXT_H

#include "lattice/shard.h"

void key_text(struct shard *shard, struct key_ref ref, int64_t now_ms, struct buf *out); /* a line for --watch. Takes the shard's lock */
bool key_lacks_field(const struct shard *shard, uint64_t key_hash, struct bytes name);   /* a field of the hash has a ghost */

#endif
