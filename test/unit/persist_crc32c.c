/* Compares CRC-32C by the processor's instructions with the portable code. make test-arm64 runs this on arm64. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/auxv.h>

#include <cmocka.h>

#include "core/rng.h"
#include "persist/crc32c.h"

__typeof__(pthread_once) __real_pthread_once, __wrap_pthread_once;
__typeof__(getauxval) __real_getauxval, __wrap_getauxval;

static unsigned table_uses; /* the portable code calls pthread_once for its table */
static unsigned long hidden_features;

int __wrap_pthread_once(pthread_once_t *once, void (*run)(void)) {
    table_uses++;
    return __real_pthread_once(once, run);
}

unsigned long __wrap_getauxval(unsigned long type) { return __real_getauxval(type) & ~hidden_features; }

static bool uses_table(uint32_t (*checksum)(uint32_t, struct bytes)) {
    table_uses = 0;
    assert_int_equal(checksum(0, bytes_str("123456789")), 0xe3069283);
    return table_uses;
}

static void the_instructions_are_chosen_if_the_processor_has_them(void **state) {
    (void)state;
    assert_true(uses_table(crc32c_portable));
#if defined(__x86_64__)
    assert_int_equal(uses_table(crc32c), !__builtin_cpu_supports("sse4.2"));
#elif defined(__AARCH64EL__)
    if (!(getauxval(AT_HWCAP) & HWCAP_CRC32)) skip();
    assert_false(uses_table(crc32c));
    hidden_features = HWCAP_CRC32;
    assert_true(uses_table(crc32c));
    hidden_features = 0;
#endif
}

static void all_lengths_and_alignments_give_the_portable_checksum(void **state) {
    (void)state;
    enum { ALIGNMENTS = 16, SHORT_BYTES = 1024, LONG_BYTES = 1 << 18 };
    static uint8_t data[ALIGNMENTS + LONG_BYTES];
    uint64_t seed = 1;
    for (size_t i = 0; i < sizeof data; i++) data[i] = (uint8_t)rng_mix(&seed);
    for (size_t at = 0; at < ALIGNMENTS; at++)
        for (size_t len = 0; len <= LONG_BYTES; len += len < SHORT_BYTES ? 1 : len + 1) {
            uint32_t before = (uint32_t)rng_mix(&seed);
            assert_int_equal(crc32c(before, bytes_of(data + at, len)), crc32c_portable(before, bytes_of(data + at, len)));
        }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_instructions_are_chosen_if_the_processor_has_them),
        cmocka_unit_test(all_lengths_and_alignments_give_the_portable_checksum),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
