/* XXH3 with the vector instructions that this CPU has. libxxhash chooses them on x86-64, and every arm64 has NEON. The hashes are the same
 * on all CPUs. */
#ifndef ANNEAL_CORE_XXH3_H
#define ANNEAL_CORE_XXH3_H

#include "core/bytes.h"

uint64_t xxh3(struct bytes content, uint64_t seed);

#endif
