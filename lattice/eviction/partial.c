#include "lattice/eviction/partial.h"

#include "lattice/eviction/lacked.h"
#include "lattice/cache/writes.h"

struct opened_key {
    uint64_t hash;
    int64_t end_ms;
};

enum key_type partial_type(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    int64_t expiry;
    if (!shard_lacks_values(shard) || !shard_is_evicted(shard, ref, now_ms, &expiry) || held_find(shard, ref.hash)) return KEY_NONE;
    enum key_type type = lacked_type(shard, ref.hash);
    const struct key *key = shard_key_by_ref(shard, ref);
    if (!key) return type;
    if (key_ttl_index(key) || key_verdict(key) || shard_lacked_purged(shard, ref.hash) != PURGED_NOT) return KEY_NONE;
    return !key_live(key) || key_type(shard, key) == type ? type : KEY_NONE;
}

void partial_open(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    struct opened_key key = {.hash = ref.hash};
    cache_of(shard)->opened.width = sizeof key;
    if (shard_is_evicted(shard, ref, now_ms, &key.end_ms)) sorted_add(&cache_of(shard)->opened, &key, &shard->aside);
    key_note_partial(shard, ref.hash); /* a write may add the first element that is here */
}

void partial_close_all(struct shard *shard) { sorted_fini(&cache_of(shard)->opened, &shard->aside); }

bool partial_is_open(const struct shard *shard, uint64_t key_hash, int64_t *expiry) {
    const struct opened_key *key = sorted_get(&cache_of(shard)->opened, key_hash);
    if (key && expiry) *expiry = key->end_ms;
    return key;
}

/* ---------------------------------------------------------- what is missing */

bool partial_lacks(const struct shard *shard, uint64_t key_hash, enum key_type type, struct bytes name) {
    return shard_lacks_values(shard) && lacked_element(shard, key_hash, shard_field_hash(shard, type_kind(type), name));
}

static bool is_not_earlier(enum kind kind, struct dot dot, const void *arg) {
    const struct dot *other = arg;
    return (void)kind, dot_replica(dot) != dot_replica(*other) || dot.v > other->v;
}

bool partial_lacks_earlier(const struct shard *shard, uint64_t key_hash, struct dot dot) {
    return key_is_partial(shard, key_hash) && !lacked_all(shard, key_hash, is_not_earlier, &dot);
}

uint64_t partial_lacked_count(const struct shard *shard, uint64_t key_hash) {
    return partial_is_open(shard, key_hash, NULL) ? lacked_count(shard, key_hash) : 0;
}

bool partial_has_next_items(struct shard *shard, struct key_ref ref, bool last, uint64_t count) {
    struct key *key = shard_key_by_ref(shard, ref);
    uint64_t length = key && key_live(key) ? key_field_count(key, KEY_LIST) : 0;
    if (!length || count > length) return false;
    for (uint64_t i = 0; i < count; i++) {
        const struct field *item = order_at(key_order(key, KEY_LIST), last ? length - 1 - i : i);
        if (partial_lacks_earlier(shard, ref.hash, key_field_dot(shard, key, item))) return false;
    }
    return true;
}

/* ------------------------------------------------------------------ removing */

bool partial_remove(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, int64_t now_ms) {
    if (!partial_is_open(shard, ref.hash, NULL) || !partial_lacks(shard, ref.hash, type, name)) return false;
    lacked_remove(shard, ref.hash, shard_field_hash(shard, type_kind(type), name), name, now_ms);
    struct key *key = shard_key_by_ref(shard, ref);
    if (key && !key_live(key) && key_is_whole(shard, ref.hash))
        key_clear(shard, key, REMOVAL_NONE, now_ms); /* removes the leftover expiry */
    key_may_be_gone(shard, ref.hash, REMOVAL_EMPTIED, now_ms);
    return true;
}
