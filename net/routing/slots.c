#include "net/routing/slots.h"

struct bytes slot_hashed_part(struct bytes key) {
    const uint8_t *open = key.len ? memchr(key.data, '{', key.len) : NULL;
    const uint8_t *close = open ? memchr(open, '}', key.len - (size_t)(open - key.data)) : NULL;
    return close && close > open + 1 ? bytes_of(open + 1, (size_t)(close - open) - 1) : key;
}

bool slot_is_wild(struct bytes pattern) {
    struct bytes tag = slot_hashed_part(pattern);
    return memchr(pattern.data, '*', (size_t)(tag.data + tag.len - pattern.data));
}

/* The polynomial is x^16 + x^12 + x^5 + 1, so three shifts divide a whole byte. */
unsigned slot_of(struct bytes key) {
    struct bytes text = slot_hashed_part(key);
    unsigned crc = 0;
    for (size_t i = 0; i < text.len; i++) {
        unsigned byte = (crc >> 8 ^ text.data[i]) & 0xff;
        byte ^= byte >> 4;
        crc = crc << 8 ^ byte << 12 ^ byte << 5 ^ byte;
    }
    return crc % SLOTS;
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
    buf_put_bytes(out, buf_bytes(&ranges));
    buf_fini(&ranges);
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
