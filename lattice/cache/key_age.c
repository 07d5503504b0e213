#include "lattice/cache/key_age.h"

#include "lattice/cache/writes.h"

static bool note_write(struct write w, void *oldest_ms) {
    if (!write_is_after(w, oldest_ms)) *(int64_t *)oldest_ms = clock_ms(w.clock);
    return true;
}

static void note_element(struct shard *shard, struct handle *handle, void *oldest_ms) {
    (void)shard;
    each_write_of(handle->element, note_write, oldest_ms);
}

int64_t key_oldest_ms(struct shard *shard, struct key *key) {
    int64_t oldest_ms = INT64_MAX;
    key_each_live(shard, key, note_element, &oldest_ms);
    return oldest_ms;
}
