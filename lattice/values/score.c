#include "lattice/values/score.h"

#include <assert.h>
#include <endian.h>
#include <math.h>
#include <stdlib.h>

#define WHOLE_MAX ((double)(INT64_C(1) << 53)) /* beyond it a double has gaps */

struct bytes score_pack(double score, void *to) {
    assert(!isnan(score));
    bool whole = fabs(score) <= WHOLE_MAX && score == (double)(int64_t)score;
    uint64_t bits;
    size_t len = sizeof bits;
    if (whole) {
        int64_t number = (int64_t)score;
        for (len = 0; len < 7 && number != (len ? (int64_t)((uint64_t)number << (64 - 8 * len)) >> (64 - 8 * len) : 0);) len++;
        bits = (uint64_t)number;
    } else {
        memcpy(&bits, &score, sizeof bits);
    }
    bits = htole64(bits);
    memcpy(to, &bits, len);
    return bytes_of(to, len);
}

double score_unpack(struct bytes packed) {
    uint64_t bits = 0;
    double score;
    if (packed.len == 0 || packed.len > sizeof bits) return 0;
    for (size_t i = packed.len; i--;) bits = bits << 8 | packed.data[i];
    if (packed.len < sizeof bits) return (double)((int64_t)(bits << (64 - 8 * packed.len)) >> (64 - 8 * packed.len));
    memcpy(&score, &bits, sizeof score);
    return isnan(score) ? 0 : score;
}

/* A sum with decimals is converted through its text, which rounds alike on every machine. */
static double sum_as_double(__int128 sum) {
    int64_t whole;
    char text[FIXED_TEXT_MAX + 1];
    if (fixed_to_i64(sum, &whole)) return (double)whole;
    text[fixed_print(sum, text)] = 0;
    return strtod(text, NULL);
}

static double score_in(const struct sibling *s) { return score_unpack(bytes_of(s->data, s->len)); }

/* Runs concurrent ZADDs in the order of their clocks, each with its condition, as one Redis would. */
static double score_of_siblings(const struct element *e, const struct replicas *replicas) {
    double score = 0;
    for (const struct sibling *last = NULL, *next;; last = next) {
        next = NULL;
        for (const struct sibling *s = e->siblings; s < e->siblings + e->sibling_count; s++)
            if ((!last || sibling_is_newer(s, last, replicas)) && (!next || sibling_is_newer(next, s, replicas))) next = s;
        if (!next) return score;
        double given = score_in(next);
        bool is_refused = is_add_clock(next->clock) || (clock_has(next->clock, WRITE_IF_GREATER) && given < score) ||
                          (clock_has(next->clock, WRITE_IF_LESS) && given > score);
        if (!last || !is_refused) score = given;
    }
}

double score_of(const struct element *e, const struct replicas *replicas) {
    const struct sibling *base = element_newest(e, replicas);
    double score = !base ? 0 : e->sibling_count > 1 && clock_is_conditional(base->clock) ? score_of_siblings(e, replicas) : score_in(base);
    return element_has_increments(e) ? score + sum_as_double(element_sum(e)) : score;
}
