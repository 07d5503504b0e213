#include "core/xxh3.h"

#ifdef __x86_64__
#include <immintrin.h>

#ifdef __clang__
#pragma clang attribute push(__attribute__((target("avx2"))), apply_to = function)
#else
#pragma GCC target("avx2")
#endif
#define XXH_VECTOR XXH_AVX2
#define XXH_INLINE_ALL
#include <xxhash.h>

uint64_t xxh3_avx2(struct bytes content, uint64_t seed) { return XXH3_64bits_withSeed(content.data, content.len, seed); }

#ifdef __clang__
#pragma clang attribute pop
#endif
#endif
