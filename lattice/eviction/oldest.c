#include "lattice/eviction/oldest.h"

#include "lattice/eviction/awaited.h"
#include "lattice/eviction/evicted_keys.h"
#include "lattice/cache/state.h"
#include "lattice/storage/ghosts.h"

#define ELEMENTS_MOST 64U /* a larger key counts as young unless it is read */
#define USES_BYTES 4U     /* the approximate bytes of use statistics per key (heat.h) */
#define CAP_BYTES 512U    /* a sampled key counts at most this, plus twice the mean */

static void note_write(const struct shard *shard, uint32_t replica, uint64_t counter, uint64_t *age) {
    uint64_t applied = vclock_get(&shard->context.applied, replica), since = applied > counter ? applied - counter : 0;
    if (since < *age) *age = since;
}

static void note_element(struct shard *shard, struct handle *handle, void *age) {
    const struct element *e = handle->element;
    for (uint32_t i = 0; i < e->sibling_count; i++)
        note_write(shard, dot_replica(e->siblings[i].dot), dot_counter(e->siblings[i].dot), age);
    for (uint32_t i = 0; i < e->increment_count; i++) note_write(shard, e->increments[i].replica, e->increments[i].n, age);
}

static bool is_many(const struct key *key) { return key_has_fields(key) && key_live_elements(key) > ELEMENTS_MOST; }

static uint64_t age_of(struct shard *shard, struct key *key, uint64_t hash) {
    uint64_t age = UINT64_MAX, count = 0;
    struct ghost ghost;
    struct handle expiry;
    const struct tally *first = key ? tally_next(key, NULL) : NULL;
    for (const struct tally *tally = first; tally; tally = tally_next(key, tally))
        for (uint32_t i = 0; i < tally->writer_count; i++) note_write(shard, tally->writers[i].replica, tally->writers[i].newest, &age);
    if (first && handle_find(shard, key, hash, KIND_EXPIRY, (struct bytes){0}, &expiry)) note_element(shard, &expiry, &age);
    if (key && !first) key_each(shard, key, note_element, &age);
    for (struct ghost_walk w = ghosts_of(shard, hash); ghosts_next(shard, &w, &ghost);) {
        if (++count > ELEMENTS_MOST) return 0;
        note_write(shard, dot_replica(ghost.dot), dot_counter(ghost.dot), &age);
    }
    return age;
}

/* Reading a large key pays if many elements will be deleted. Among small keys, it is read only occasionally. */
static bool is_worth_reading(const struct oldest *oldest, const struct shard *shard, const struct key *key, uint64_t hash) {
    if (!key || !is_many(key) || tally_next(key, NULL) || !oldest->is_found || (oldest->key && is_many(oldest->key))) return true;
    return oldest->age < key_live_elements(key) || (hash + shard_own(shard)) % (key_live_elements(key) / ELEMENTS_MOST) == 0;
}

void oldest_offer(struct oldest *oldest, struct shard *shard, struct key *key, uint64_t hash) {
    if (!is_worth_reading(oldest, shard, key, hash)) return;
    uint64_t age = age_of(shard, key, hash);
    if (!oldest->is_found || age > oldest->age) *oldest = (struct oldest){true, key, hash, age};
}

/* Fields with increments are not sampled, since a few keys may have most of them. */
static void add_value_bytes(struct shard *shard, struct handle *handle, void *sum) {
    const struct element *e = handle->element;
    (void)shard;
    *(uint64_t *)sum += field_counted_bytes(handle);
    for (uint32_t i = 0; i < e->sibling_count && !e->increment_count; i++) *(uint64_t *)sum += e->siblings[i].len;
}

static void note_counter(struct shard *shard, struct handle *handle, void *counts) {
    (void)shard;
    if (handle->element->increment_count) *(bool *)counts = true;
}

static uint64_t residue_of(struct shard *shard, struct key *key, uint64_t cap) {
    uint64_t values = 0, bytes = key_mem_bytes(key, ELEMENTS_MOST);
    bool counts = false;
    if (key_may_count(key) && !is_many(key)) key_each(shard, key, note_counter, &counts);
    if (counts) key_each(shard, key, add_value_bytes, &values);
    if (counts) bytes = bytes > values ? bytes - values : 0;
    uint64_t evicted = counts ? bytes : key_ghost_bytes(key) + evicted_name_bytes(shard, key);
    if (evicted < bytes) bytes = evicted;
    return bytes < cap ? bytes : cap;
}

static uint64_t residue_in(struct shard *shard, const struct table *table, struct rng *rng, unsigned slots, uint64_t cap) {
    uint64_t sum = 0;
    if (!table->count || !slots) return 0;
    for (unsigned i = 0; i < slots; i++) {
        uint64_t slot = table->slots[rng_below(rng, table_end(table))];
        if (slot && key_live(table_slot_item(slot))) sum += residue_of(shard, table_slot_item(slot), cap);
    }
    uint64_t free_slots = table_end(table) - table->count < table->count ? table_end(table) - table->count : table->count;
    return sum * table_end(table) / slots + free_slots * sizeof *table->slots + table->count * USES_BYTES;
}

uint64_t shard_residue_bytes(struct shard *shard, struct rng *rng, unsigned slots, bool is_capped) {
    shard_assert_held(shard);
    uint64_t cap = is_capped ? CAP_BYTES + 2 * shard->account.held / (shard_key_total(shard) + 1) : shard->account.held;
    uint64_t bytes = shard->counted_bytes + residue_in(shard, &shard->keys, rng, slots, cap);
    for (const struct base *base = shard->bases; base; base = base->next)
        if (base->database < DATABASES_MAX) bytes += residue_in(shard, &base->keys, rng, slots, cap);
    if (bytes > shard->account.held) bytes = shard->account.held;
    return bytes + (shard->ghosts.strings.count + shard->ghosts.overflowed) * GHOST_STRING_BYTES +
           shard->ghosts.others.count * GHOST_OTHER_BYTES + watched_names_bytes(shard);
}
