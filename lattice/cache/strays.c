#include "lattice/cache/strays.h"

#include "lattice/cache/writes.h"
#include "lattice/values/group.h"

static bool lacks_stream(const struct key *key) { return key_field_count(key, KEY_GROUP) && !key_field_count(key, KEY_STREAM); }

void strays_note(struct shard *shard, const struct key *key, uint64_t key_hash) {
    struct buf *noted = &cache_of(shard)->strays;
    bool is_last = noted->len && !memcmp(noted->data + noted->len - sizeof key_hash, &key_hash, sizeof key_hash);
    if (is_last || !lacks_stream(key)) return;
    buf_put(noted, &key_hash, sizeof key_hash);
    shard->may_repair = true;
}

static bool has_only_consumers(const struct key *key) {
    struct ranked_walk walk = ranked_walk(key_order(key, KEY_GROUP), 0);
    struct group_name name;
    for (const struct field *field; (field = ranked_next(&walk));)
        if (!group_read_name(field_name(field), &name) || name.part != GROUP_CONSUMER) return false;
    return true;
}

static void remove_consumer(struct shard *shard, struct handle *handle, void *now_ms) {
    if (kind_of(handle->field_hash) == KIND_GROUP) remove_element(shard, handle, field_name(handle->field), *(const int64_t *)now_ms);
}

void strays_remove(struct shard *shard, int64_t now_ms) {
    struct buf *noted = &cache_of(shard)->strays;
    for (size_t at = 0; at < noted->len; at += sizeof(uint64_t)) {
        uint64_t hash;
        memcpy(&hash, noted->data + at, sizeof hash);
        struct key *key = shard_key_by_hash(shard, hash);
        if (!key || !key_is_whole(shard, hash) || !lacks_stream(key) || !has_only_consumers(key)) continue;
        key_each_live(shard, key, remove_consumer, &now_ms);
        key_settle(shard, key, hash, true);
        key_may_be_gone(shard, hash, REMOVAL_REMAINDER, now_ms);
    }
    buf_fini(noted);
}
