/* XXH3 as this CPU runs it, against xxHash without vector instructions. */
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

static void vector_instructions_change_no_hash(void **state) {
    (void)state;
    static uint8_t text[70000];
    struct rng rng;
    rng_seed(&rng, 1);
    for (size_t i = 0; i < sizeof text; i++) text[i] = (uint8_t)rng_next(&rng);
    for (size_t len = 0; len < sizeof text - 64; len += len < 2100 ? 1 : 997) {
        struct bytes content = bytes_of(text + rng_below(&rng, 64), len);
        uint64_t seed = len % 3 ? rng_next(&rng) : 0, right = XXH3_64bits_withSeed(content.data, len, seed);
        assert_int_equal(xxh3(content, seed), right);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(vector_instructions_change_no_hash)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
