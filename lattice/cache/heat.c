#include "lattice/cache/heat.h"

#include <string.h>

#define HEAT_TICKS 64u /* while each key is used once, on average */
#define SWEEPS 20u     /* counts are halved after so many times that */
#define GONE_BITS_MIN 6u
#define AGE_ARRIVED 16u /* of keys that peers wrote: what clients of this node use stays longer */
#define AGE_MOST (HEAT_TICK_MAX / 2) /* older notes stay at this age, so that they never seem new again */

void heat_tick(struct heat *h, struct table *keys) {
    size_t end = table_end(keys), part = end / (HEAT_TICKS * SWEEPS) + 1;
    h->tick++;
    h->uses_left = (uint32_t)(keys->count / HEAT_TICKS);
    keys->fresh = heat_note(h, AGE_ARRIVED, 0);
    while (part--) {
        if (h->swept >= end) h->swept = 0;
        uint16_t *note = &keys->notes[h->swept++];
        unsigned age = heat_age(h, *note);
        *note = heat_note(h, age < AGE_MOST ? age : AGE_MOST, heat_count(*note) / 2);
    }
}

static size_t gone_bytes(const struct heat *h) { return (size_t)1 << h->gone_bits; }

void heat_fit(struct heat *h, uint64_t keys, struct mem_account *account) {
    unsigned bits = GONE_BITS_MIN;
    while (UINT64_C(1) << bits < keys) bits++;
    if (h->gone && bits <= h->gone_bits && bits + 2 >= h->gone_bits) return;
    heat_fini(h, account);
    h->gone_bits = bits;
    h->gone = memset(mem_take(account, gone_bytes(h)), 0, gone_bytes(h));
}

void heat_fini(struct heat *h, struct mem_account *account) {
    if (h->gone) mem_give(account, h->gone, gone_bytes(h));
    h->gone = NULL;
}
