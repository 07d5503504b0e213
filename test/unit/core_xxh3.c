/* Each variant of XXH3 that this CPU can run, against xxHash without vector instructions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define XXH_VECTOR XXH_SCALAR
#define XXH_INLINE_ALL
#include <xxhash.h>

#include "core/rng.h"
#include "core/xxh3.h"

static void all_variants_return_the_same_hashes(void **state) {
    (void)state;
    static uint8_t text[70000];
    struct rng rng;
    rng_seed(&rng, 1);
    for (size_t i = 0; i < sizeof text; i++) text[i] = (uint8_t)rng_next(&rng);
    for (size_t len = 0; len < sizeof text - 64; len += len < 2100 ? 1 : 997) {
        struct bytes content = bytes_of(text + rng_below(&rng, 64), len);
        uint64_t seed = len % 3 ? rng_next(&rng) : 0, right = XXH3_64bits_withSeed(content.data, len, seed);
        assert_int_equal(xxh3(content, seed), right);
#ifdef __x86_64__
        if (__builtin_cpu_supports("avx2")) assert_int_equal(xxh3_avx2(content, seed), right);
        if (__builtin_cpu_supports("avx512f")) assert_int_equal(xxh3_avx512(content, seed), right);
#endif
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(all_variants_return_the_same_hashes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
