#include "lattice/values/hash.h"

#include <endian.h>
#include <sodium/crypto_generichash.h>
#include <sodium/crypto_shorthash.h>

#include "core/xxh3.h"

_Static_assert(sizeof(struct hash_seed) == crypto_shorthash_KEYBYTES, "a SipHash key");

struct hash_seed cluster_seed(struct bytes name) {
    static const char purpose[] = "anneal placement";
    struct hash_seed seed;
    crypto_generichash_state state;
    crypto_generichash_init(&state, NULL, 0, sizeof seed.bytes);
    crypto_generichash_update(&state, (const uint8_t *)purpose, sizeof purpose);
    if (name.len) crypto_generichash_update(&state, name.data, name.len);
    crypto_generichash_final(&state, seed.bytes, sizeof seed.bytes);
    return seed;
}

uint64_t hash_key(const struct hash_seed *seed, struct bytes name) {
    uint8_t out[crypto_shorthash_BYTES];
    crypto_shorthash_siphash24(out, name.data, name.len, seed->bytes);
    uint64_t hash;
    memcpy(&hash, out, sizeof hash);
    return le64toh(hash);
}

struct bytes hash_tag(struct bytes name) {
    const uint8_t *open = name.len ? memchr(name.data, '{', name.len) : NULL;
    if (!open) return name;
    size_t left = name.len - (size_t)(open + 1 - name.data);
    const uint8_t *close = left ? memchr(open + 1, '}', left) : NULL;
    if (!close || close == open + 1) return name;
    return bytes_of(open + 1, (size_t)(close - open - 1));
}

uint64_t hash_content(struct bytes content, uint64_t seed) { return xxh3(content, seed); }
