#include "core/latency.h"

#define EXACT 16U /* buckets for 0, 1, 2 ... microseconds */
#define PARTS 8U  /* buckets for each power of two from EXACT on */
_Static_assert((LATENCY_BUCKETS - EXACT) % PARTS == 0, "the last power of two has all its buckets");

unsigned latency_bucket_of(uint64_t us) {
    if (us < EXACT) return (unsigned)us;
    unsigned power = 63 - (unsigned)__builtin_clzll(us), bucket = EXACT + (power - 4) * PARTS + ((us >> (power - 3)) & (PARTS - 1));
    return bucket < LATENCY_BUCKETS ? bucket : LATENCY_BUCKETS - 1;
}

/* The clock shows whole microseconds, so a call for which it shows 0 took at most 1. */
uint64_t latency_bucket_us(unsigned bucket) {
    if (bucket < EXACT) return bucket + 1;
    unsigned power = (bucket - EXACT) / PARTS + 4, part = (bucket - EXACT) % PARTS;
    return (UINT64_C(1) << power) + ((part + UINT64_C(1)) << (power - 3));
}

uint64_t latency_percentile_us(const uint64_t counts[LATENCY_BUCKETS], double part) {
    uint64_t all = 0, below = 0;
    for (unsigned i = 0; i < LATENCY_BUCKETS; i++) all += counts[i];
    uint64_t wanted = (uint64_t)((double)all * part * 2 + 1) / 2;
    for (unsigned i = 0; all && i < LATENCY_BUCKETS; i++) {
        below += counts[i];
        if (below && below >= wanted) return latency_bucket_us(i);
    }
    return 0;
}
