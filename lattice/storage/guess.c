/* Guesses where keys are, for prefetching. A wrong guess costs a little time, and changes nothing. */
#include "core/sorted.h"
#include "lattice/storage/state.h"

void key_expect(const struct shard *shard, uint64_t key_hash) {
    const struct table seen = {.cap = __atomic_load_n(&shard->homes.cap, __ATOMIC_RELAXED)};
    uintptr_t slots = __atomic_load_n(&shard->homes.slots, __ATOMIC_RELAXED);
    uintptr_t home = slots + table_home(&seen, table_tag(key_hash)) * sizeof *seen.slots;
    table_fetch((const void *)home);
    table_fetch((const void *)(home + TABLE_NEAR / 2 * sizeof *seen.slots)); /* other keys may have pushed it into the next cache line */
}

static bool is_any(void *item, const void *arg) { return (void)item, (void)arg, true; }

const void *key_guess(struct shard *shard, struct key_ref ref) {
    const struct table *table = shard_table(shard, ref.name);
    if (shard->homes.slots != (uintptr_t)table->slots || shard->homes.cap != table->cap) {
        __atomic_store_n(&shard->homes.slots, (uintptr_t)table->slots, __ATOMIC_RELAXED);
        __atomic_store_n(&shard->homes.cap, table->cap, __ATOMIC_RELAXED);
    }
    const void *key = table_find(table, ref.hash, is_any, NULL);
    if (table->notes) table_fetch(&table->notes[table_home(table, table_tag(ref.hash))]);
    return key || !shard->ghosts.strings.count ? key : sorted_guess(&shard->ghosts.strings, ref.hash);
}
