/* Says when keys are to be looked at.
 *
 * A heap has entries (time, key) for the keys that expire first (due.h). Entries are hints: a new expiry adds one, and the old one is
 * ignored when its time comes. The heap is built anew when it has doubled, and when the time has come at which it was cut. */
#include "lattice/cache/state.h"

#define HINTS_SPARE 64u /* a heap with so few entries is left as it is */
#define KEYS_A_HINT 16u /* one of so many keys has an entry. So as many keys are read for each one that expires */

/* When the key is to be looked at. A PERSIST or a note that outlived its key is due at once, since nothing else would remove it. So
 * are expiries that do not count, since a node that has evicted the key would go by them. */
static int64_t key_due(const struct key *key) {
    if (key_verdict(key) == VERDICT_NEVER) return 0;
    int64_t at = key_expiry(key);
    if (at != EXPIRY_NEVER || key_live(key)) return at;
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    uint64_t clock = UINT64_MAX;
    for (uint32_t i = 0; i < expiry->sibling_count; i++)
        if (clock_of(expiry->siblings[i].clock) < clock) clock = clock_of(expiry->siblings[i].clock);
    if (expiry->sibling_count) return (int64_t)(clock >> 16);
    return key_is_only_note(key) ? notes_due(key) : EXPIRY_NEVER;
}

int64_t expiry_due(const struct shard *shard, const struct key *key, uint64_t key_hash, uint32_t *origin) {
    uint32_t unwanted;
    if (!key_is_whole(shard, key_hash)) return evicted_due(shard, key_hash, key, origin ? origin : &unwanted);
    if (key && origin) *origin = expiry_origin(key);
    return key ? key_due(key) : EXPIRY_NEVER;
}

static size_t hints_wanted(const struct shard *shard) {
    return HINTS_SPARE + (shard_key_total(shard) + evicted_expiries(shard)) / KEYS_A_HINT;
}

static void add_hint(struct due_heap *h, int64_t at_ms, uint64_t key_hash) {
    if (at_ms != EXPIRY_NEVER && due_covers(h, at_ms)) due_push(h, (struct due){at_ms, key_hash});
}

static void add_evicted_hint(int64_t at_ms, uint64_t key_hash, void *heap) { add_hint(heap, at_ms, key_hash); }

void expiry_renew_hints(struct shard *shard) {
    struct key *one;
    due_fini(&cache_of(shard)->due);
    for (struct keys_at at = {0}; (one = keys_next(shard, &at));) add_hint(&cache_of(shard)->due, key_due(one), key_hash(shard, one));
    evicted_each_expiry(shard, add_evicted_hint, &cache_of(shard)->due);
    due_cut(&cache_of(shard)->due, cache_of(shard)->expired_ms, hints_wanted(shard));
}

/* Builds the heap from the keys that it names, when it has too many entries. */
static void renew_from_hints(struct shard *shard) {
    struct due_heap old = cache_of(shard)->due;
    cache_of(shard)->due = (struct due_heap){.is_cut = old.is_cut, .cut_ms = old.cut_ms};
    for (size_t i = 0; i < old.count; i++) {
        uint64_t hash = old.items[i].key_hash;
        add_hint(&cache_of(shard)->due, expiry_due(shard, shard_key_by_hash(shard, hash), hash, NULL), hash);
    }
    due_fini(&old);
    due_cut(&cache_of(shard)->due, cache_of(shard)->expired_ms, hints_wanted(shard));
}

void expiry_hint(struct shard *shard, int64_t at_ms, uint64_t key_hash) {
    add_hint(&cache_of(shard)->due, at_ms, key_hash);
    if (cache_of(shard)->due.count > 2 * cache_of(shard)->due.kept + HINTS_SPARE) renew_from_hints(shard);
}

void expiry_note_due(struct shard *shard, const struct key *key, uint64_t key_hash) {
    int64_t at_ms = key_due(key);
    if (due_covers(&cache_of(shard)->due, at_ms)) expiry_hint(shard, at_ms, key_hash);
}
