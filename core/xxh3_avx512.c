#include "core/xxh3.h"

#ifdef __x86_64__
#include <immintrin.h>

#ifdef __clang__
#pragma clang attribute push(__attribute__((target("avx512f"))), apply_to = function)
#else
#pragma GCC target("avx512f")
#endif
#define XXH_VECTOR XXH_AVX512
#define XXH_INLINE_ALL
#include <xxhash.h>

uint64_t xxh3_avx512(struct bytes content, uint64_t seed) { return XXH3_64bits_withSeed(content.data, content.len, seed); }

#ifdef __clang__
#pragma clang attribute pop
#endif
#endif
