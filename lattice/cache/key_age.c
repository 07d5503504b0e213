#include "lattice/cache/key_age.h"

#include "lattice/cache/writes.h"

static void note_clock(struct key_age *age, uint64_t clock) {
    int64_t at_ms = clock_ms(clock_of(clock));
    if (at_ms < age->oldest_ms) age->oldest_ms = at_ms;
    if (at_ms > age->newest_ms) age->newest_ms = at_ms;
}

static void note_element(struct shard *shard, struct handle *handle, void *key_age) {
    struct key_age *age = key_age;
    const struct element *e = handle->element;
    (void)shard;
    for (uint32_t i = 0; i < e->sibling_count; i++) note_clock(age, e->siblings[i].clock);
    for (uint32_t i = 0; i < e->increment_count; i++) {
        if (!increment_live(&e->increments[i])) continue;
        note_clock(age, e->increments[i].clock);
        age->has_increments = true;
    }
}

struct key_age key_age_of(struct shard *shard, struct key *key) {
    struct key_age age = {.oldest_ms = INT64_MAX};
    key_each_live(shard, key, note_element, &age);
    return age;
}
