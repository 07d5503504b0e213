#include "core/xxh3.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#define SHORT_BYTES_MAX 240U /* XXH3 uses no vectors for these */

uint64_t xxh3(struct bytes content, uint64_t seed) {
#ifdef __x86_64__
    if (content.len > SHORT_BYTES_MAX && __builtin_cpu_supports("avx512f")) return xxh3_avx512(content, seed);
    if (content.len > SHORT_BYTES_MAX && __builtin_cpu_supports("avx2")) return xxh3_avx2(content, seed);
#endif
    return XXH3_64bits_withSeed(content.data, content.len, seed);
}
