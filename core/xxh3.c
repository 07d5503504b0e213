#include "core/xxh3.h"

#ifdef __x86_64__
#define XXH_DISPATCH_DISABLE_REPLACE
#include <xxh_x86dispatch.h> /* before XXH_INLINE_ALL, which would declare its functions static */
#endif
#define XXH_INLINE_ALL
#include <xxhash.h>

#define SHORT_BYTES_MAX 240U /* XXH3 uses no vectors for these */

uint64_t xxh3(struct bytes content, uint64_t seed) {
#ifdef __x86_64__
    if (content.len > SHORT_BYTES_MAX) return XXH3_64bits_withSeed_dispatch(content.data, content.len, seed);
#endif
    return XXH3_64bits_withSeed(content.data, content.len, seed);
}
