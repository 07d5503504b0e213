/* XXH3 with the vector instructions that this CPU has. All variants return the same hashes.
 *
 * xxHash chooses its instructions when it is compiled, so each variant is a file of its own. The plain one uses SSE2 or NEON, which every
 * x86-64 or arm64 has. */
#ifndef ANNEAL_CORE_XXH3_H
#define ANNEAL_CORE_XXH3_H

#include "core/bytes.h"

uint64_t xxh3(struct bytes content, uint64_t seed);

/* For xxh3.c and its test. The CPU must have these instructions. */
uint64_t xxh3_avx2(struct bytes content, uint64_t seed);
uint64_t xxh3_avx512(struct bytes content, uint64_t seed);

#endif
