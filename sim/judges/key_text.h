/* The writes that a shard holds of a key, as a line for --watch. */
#ifndef ANNEAL_SIM_JUDGES_KEY_TEXT_H
#define ANNEAL_SIM_JUDGES_KEY_TEXT_H

#include "lattice/shard.h"

void key_text(struct shard *shard, struct key_ref ref, int64_t now_ms, struct buf *out); /* takes the shard's lock */

#endif
