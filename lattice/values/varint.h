/* Unsigned integers of variable length: 7 bits in each byte, lowest first. Only for memory that this process wrote: a
 * malformed number is not detected. */
#ifndef ANNEAL_LATTICE_VARINT_H
#define ANNEAL_LATTICE_VARINT_H

#include <stddef.h>
#include <stdint.h>

static inline size_t varint_len(uint64_t value) { return value < 0x80 ? 1 : (70u - (unsigned)__builtin_clzll(value)) * 37 >> 8; } /* bits / 7 */

static inline uint8_t *varint_put(uint8_t *at, uint64_t value) {
    for (; value >= 0x80; value >>= 7) *at++ = (uint8_t)(value | 0x80);
    *at++ = (uint8_t)value;
    return at;
}

static inline uint64_t varint_take(const uint8_t **at) {
    uint64_t byte = *(*at)++, value = byte & 0x7f;
    if (byte < 0x80) return byte;
    for (unsigned shift = 7; byte & 0x80; shift += 7) {
        byte = *(*at)++;
        value |= (byte & 0x7f) << shift;
    }
    return value;
}

/* Overwrites a number by 0, in the same number of bytes. */
static inline void varint_zero(uint8_t *at) {
    for (; *at & 0x80; at++) *at = 0x80;
    *at = 0;
}

/* Small differences of either sign become small unsigned numbers. */
static inline uint64_t zigzag(uint64_t difference) { return difference << 1 ^ (uint64_t)((int64_t)difference >> 63); }
static inline uint64_t unzigzag(uint64_t number) { return number >> 1 ^ (0 - (number & 1)); }

#endif
