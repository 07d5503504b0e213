#include "persist/decided/bit_flip.h"

#include "persist/crc32c.h"
#include "persist/disk/journal.h"

#define POLYNOMIAL 0x82f63b78U /* CRC-32C, reflected */
#define LENGTH_AT 4U
#define CRC_AT 12U

static uint32_t get_u32(const uint8_t *at) { return at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16 | (uint32_t)at[3] << 24; }

static bool find_payload(const struct buf *tail, struct bytes *out) {
    *out = bytes_of(tail->data + JOURNAL_HEADER_BYTES, get_u32(tail->data + LENGTH_AT));
    return out->len <= tail->len - JOURNAL_HEADER_BYTES;
}

static uint32_t syndrome_of(const struct buf *tail, struct bytes payload) {
    return crc32c(crc32c(0, bytes_of(tail->data + LENGTH_AT, CRC_AT - LENGTH_AT)), payload) ^ get_u32(tail->data + CRC_AT);
}

static void flip(uint8_t *data, size_t bit) { data[bit / 8] ^= (uint8_t)(1U << bit % 8); }

static bool undo_in_header(struct buf *tail, struct bytes *payload) {
    for (size_t bit = 0; bit / 8 < JOURNAL_HEADER_BYTES; bit++) {
        flip(tail->data, bit);
        if (find_payload(tail, payload) && !syndrome_of(tail, *payload)) return true;
        flip(tail->data, bit);
    }
    return false;
}

/* A CRC is linear, so the syndrome of a flip depends only on its distance from the end. */
static bool undo_in_payload(struct buf *tail, struct bytes payload) {
    uint32_t syndrome = syndrome_of(tail, payload), of_bit = 1;
    for (size_t bit = 8 * payload.len; bit--;) {
        of_bit = of_bit >> 1 ^ (of_bit & 1 ? POLYNOMIAL : 0);
        if (of_bit != syndrome) continue;
        flip(tail->data + JOURNAL_HEADER_BYTES, bit);
        return true;
    }
    return false;
}

bool bit_flip_undo(struct buf *tail, struct bytes *payload) {
    if (tail->len < JOURNAL_HEADER_BYTES) return false;
    return undo_in_header(tail, payload) || (find_payload(tail, payload) && undo_in_payload(tail, *payload));
}
