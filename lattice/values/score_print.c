/* Prints a double with the fewest digits that strtod reads back as the same double. */
#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "lattice/values/score.h"

#define INTEGER_MAX 0x1p62   /* Redis prints whole numbers with all their digits up to here */
#define FRACTION_MIN 0x1p-64 /* smaller numbers would overflow in shortest_fraction */

struct decimal { /* digits * 10^exponent */
    uint64_t digits;
    int exponent;
};

/* Steele and White's free-format algorithm, in fixed point: decimals are taken until the rest is less than half the gap to a
 * neighbouring double. The number must not be whole. */
static struct decimal shortest_fraction(double number) {
    int exponent;
    double mantissa = frexp(number, &exponent);
    int point = DBL_MANT_DIG + 2 - exponent; /* the unit is a quarter of the gap above */
    unsigned __int128 one = (unsigned __int128)1 << point, rest = (uint64_t)(mantissa * 0x1p55) & (one - 1);
    unsigned __int128 above = 2, below = mantissa == 0.5 ? 1 : 2;
    struct decimal d = {(uint64_t)number, 0};
    for (; rest >= below && rest + above <= one; d.exponent--) {
        rest *= 10;
        above *= 10;
        below *= 10;
        d.digits = d.digits * 10 + (uint64_t)(rest >> point);
        rest &= one - 1;
    }
    d.digits += rest + above > one && (rest >= below || 2 * rest + d.digits % 2 > one);
    return d;
}

/* For the rare numbers that are huge or tiny. */
static struct decimal shortest_by_trial(double number) {
    char text[SCORE_TEXT_MAX];
    int count = number < DBL_MIN ? 0 : DBL_DIG - 1;
    do snprintf(text, sizeof text, "%.*e", count++, number);
    while (count < DBL_DECIMAL_DIG && strtod(text, NULL) != number);
    struct decimal d = {0};
    const char *at = text;
    for (; *at != 'e'; at++)
        if (*at != '.') d.digits = d.digits * 10 + (uint64_t)(*at - '0');
    for (d.exponent = (int)strtol(at + 1, NULL, 10) + 1 - count; d.digits % 10 == 0; d.exponent++) d.digits /= 10;
    return d;
}

/* Puts the point behind `whole` digits, and pads with zeros on either side. Returns the end. */
static char *put_digits(char *out, const char *digits, int count, int whole) {
    for (int i = whole > 0 ? 0 : whole - 1; i < count || i < whole; i++) {
        if (i == whole) *out++ = '.';
        *out++ = (char)(i >= 0 && i < count ? digits[i] : '0');
    }
    return out;
}

/* Redis uses an exponent for more than 7 trailing zeros, and for more than 6 decimals unless the number is in [0.001, 10000). */
static char *put_decimal(char *out, struct decimal d) {
    char digits[24];
    int count = (int)bytes_from_i64((int64_t)d.digits, digits), magnitude = count + d.exponent - 1;
    if (d.exponent <= 7 && (d.exponent >= -6 || abs(magnitude) <= 3)) return put_digits(out, digits, count, magnitude + 1);
    out = put_digits(out, digits, count, 1);
    *out++ = 'e';
    if (magnitude > 0) *out++ = '+';
    return out + bytes_from_i64(magnitude, out);
}

size_t score_print(double score, char *out) {
    double size = fabs(score);
    if (size <= INTEGER_MAX && score == (double)(int64_t)score) return bytes_from_i64((int64_t)score, out);
    char *at = out;
    if (score < 0) *at++ = '-';
    if (!isfinite(score))
        at = put_digits(at, isnan(score) ? "nan" : "inf", 3, 3);
    else
        at = put_decimal(at, size >= FRACTION_MIN && size < INTEGER_MAX ? shortest_fraction(size) : shortest_by_trial(size));
    return (size_t)(at - out);
}
