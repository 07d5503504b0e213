/* Numbers for counters: signed 128-bit fixed point with 17 decimals, from about -1.7e21 to 1.7e21.
 *
 * INCRBY and INCRBYFLOAT are exact sums of these, so their order does not matter. The sum of binary floats depends on the
 * order, so nodes could differ. Redis prints 17 decimals. */
#ifndef ANNEAL_LATTICE_FIXED_H
#define ANNEAL_LATTICE_FIXED_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/bytes.h"
#include "core/status.h"

#define FIXED_DECIMALS 17
#define FIXED_ONE ((__int128)100000000000000000)
#define FIXED_TEXT_MAX 48

/* Reads digits with an optional sign, point and exponent; no spaces, inf, nan or hex. Decimals after the 17th are cut off.
 * STATUS_ERR_INVALID, or STATUS_ERR_OVERFLOW. */
enum status fixed_parse(struct bytes text, __int128 *out) MUST_CHECK;
/* Writes at most FIXED_TEXT_MAX characters, without a terminating 0, and returns how many. */
size_t fixed_print(__int128 value, char *out);
/* If the sum is too large, returns the greatest number or its negative. -2^127 is not used. */
__int128 fixed_add(__int128 a, __int128 b);
static inline __int128 fixed_from_i64(int64_t value) { return (__int128)value * FIXED_ONE; }
bool fixed_to_i64(__int128 value, int64_t *out); /* false if not whole or out of range */

#endif
