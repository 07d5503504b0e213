/* XChaCha20-Poly1305 as aead.h does it, against libsodium alone. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <sodium.h>

#include "core/aead.h"
#include "core/rng.h"

#define MOST 70000U

static uint8_t plain[MOST], ours[MOST + AEAD_MAC_BYTES], theirs[MOST + AEAD_MAC_BYTES], opened[MOST], secrets[32 + 24 + 13];

static void draw(struct rng *rng, uint8_t *bytes, size_t len) {
    for (size_t i = 0; i < len; i++) bytes[i] = (uint8_t)rng_next(rng);
}

static void check(struct rng *rng, size_t len) {
    draw(rng, secrets, sizeof secrets);
    struct aead with = {.key = secrets, .nonce = secrets + 32, .header = bytes_of(secrets + 56, len % 3 ? 13 : 0)};
    struct bytes sealed = bytes_of(ours, len + AEAD_MAC_BYTES);
    crypto_aead_xchacha20poly1305_ietf_encrypt(theirs, NULL, plain, len, with.header.data, with.header.len, NULL, with.nonce, with.key);
    memcpy(ours, plain, len);
    aead_seal(with, bytes_of(len % 2 ? ours : plain, len), ours);
    assert_memory_equal(ours, theirs, sealed.len);
    assert_true(aead_open(with, sealed, opened));
    assert_memory_equal(opened, plain, len);

    uint8_t *damaged = rng_percent(rng, 50) ? &ours[rng_below(rng, sealed.len)] : &secrets[rng_below(rng, 56 + with.header.len)];
    *damaged ^= 4;
    assert_false(aead_open(with, sealed, opened));
    assert_true(sodium_is_zero(opened, len));
}

static void both_libraries_give_the_same_bytes(void **state) {
    (void)state;
    struct rng rng;
    assert_true(sodium_init() >= 0);
    rng_seed(&rng, 1);
    draw(&rng, plain, sizeof plain);
    for (size_t len = 0; len < MOST; len += len < AEAD_LONG_BYTES + 300 ? 1 : 997) check(&rng, len);
    assert_false(aead_open((struct aead){.key = secrets, .nonce = secrets + 32}, bytes_of(ours, AEAD_MAC_BYTES - 1), opened));
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(both_libraries_give_the_same_bytes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
