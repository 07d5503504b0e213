#include "net/routing/locating/slots.h"

static struct bytes hashed_part(struct bytes key) {
    const uint8_t *open = key.len ? memchr(key.data, '{', key.len) : NULL;
    const uint8_t *close = open ? memchr(open, '}', key.len - (size_t)(open - key.data)) : NULL;
    return close && close > open + 1 ? bytes_of(open + 1, (size_t)(close - open) - 1) : key;
}

bool slot_is_wild(struct bytes pattern) {
    struct bytes tag = hashed_part(pattern);
    return memchr(pattern.data, '*', (size_t)(tag.data + tag.len - pattern.data));
}

/* The polynomial is x^16 + x^12 + x^5 + 1. So each bit of the quotient also flips the bits 4, 11 and 16 places below it, and a few shifts
 * divide up to 64 bits at once. Each statement applies the square of the previous one's polynomial. */
static uint64_t remainder_of(uint64_t bits) {
    bits ^= bits >> 4 ^ bits >> 11 ^ bits >> 16;
    bits ^= bits >> 8 ^ bits >> 22 ^ bits >> 32;
    bits ^= bits >> 16 ^ bits >> 44;
    bits ^= bits >> 32;
    return (bits << 12 ^ bits << 5 ^ bits) & 0xffff;
}

/* Zeros in front do not change this CRC, so the odd bytes come first. */
unsigned slot_of(struct bytes key) {
    struct bytes text = hashed_part(key);
    uint64_t bits = 0;
    size_t at = 0;
    for (; at < text.len % 8; at++) bits = bits << 8 | text.data[at];
    uint64_t crc = at ? remainder_of(bits) : 0;
    for (; at < text.len; at += 8) {
        memcpy(&bits, text.data + at, sizeof bits);
        crc = remainder_of(crc << 48 ^ (__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__ ? __builtin_bswap64(bits) : bits));
    }
    return (unsigned)crc % SLOTS;
}

unsigned slot_set_count(const struct slot_set *s) {
    unsigned count = 0;
    for (size_t i = 0; i < SLOTS / 64; i++) count += (unsigned)__builtin_popcountll(s->bits[i]);
    return count;
}

void slot_set_pack(const struct slot_set *s, struct buf *out) {
    struct buf ranges = {0};
    unsigned count = 0;
    for (unsigned slot = 0; slot < SLOTS; slot++) {
        if (!slot_set_has(s, slot)) continue;
        pack_number(&ranges, slot);
        while (slot + 1 < SLOTS && slot_set_has(s, slot + 1)) slot++;
        pack_number(&ranges, slot);
        count++;
    }
    pack_number(out, count);
    buf_pour(&ranges, out);
}

void slot_set_unpack(struct unpacker *u, struct slot_set *out) {
    unsigned slot = 0;
    *out = (struct slot_set){0};
    for (size_t left = unpack_count(u); left && !u->bad; left--) {
        unsigned first = (unsigned)unpack_at_most(u, SLOTS - 1), last = (unsigned)unpack_at_most(u, SLOTS - 1);
        if (first < slot || last < first) unpack_fail(u);
        for (slot = first; slot <= last && !u->bad; slot++) slot_set_add(out, slot);
    }
}
