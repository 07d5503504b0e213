#include "lattice/cache/deleted.h"

#include <stdlib.h>

#include "core/order.h"
#include "lattice/cache/writes.h"
#include "lattice/storage/ghosts.h"
#include "lattice/values/past.h"

/* Returns the hashes of all keys, also of evicted and expired ones. Some may repeat. */
static struct buf list_keys(const struct shard *shard) {
    struct buf hashes = {0};
    const struct key *key;
    uint64_t hash;
    for (struct keys_at at = {0}; (key = keys_next(shard, &at));)
        if (key_live(key)) buf_put(&hashes, &(uint64_t){key_hash(shard, key)}, sizeof hash);
    for (uint64_t from = 0; shard_evicted_keys(shard, from, &hash, 1);) {
        buf_put(&hashes, &hash, sizeof hash);
        if (!(from = hash + 1)) break;
    }
    return hashes;
}

static uint64_t hash_at(const struct buf *hashes, size_t at) { return ((const uint64_t *)(const void *)hashes->data)[at]; }

/* The steps of a past are left out, since the other nodes may have taken different ones. */
void deleted_note(struct deleted *d, const struct shard *shard) {
    const struct replicas *replicas = shard->config.replicas;
    struct buf hashes = list_keys(shard);
    size_t count = hashes.len / sizeof(uint64_t);
    deleted_fini(d);
    for (uint32_t i = 1; i < replicas_count(replicas); i++)
        if (!replica_is_past(replicas, i)) vclock_raise(&d->applied, i, vclock_get(&shard->context.applied, i));
    for (size_t i = 0; i < count; i++) buf_put(&d->present, &(uint32_t){(uint32_t)hash_at(&hashes, i)}, sizeof(uint32_t));
    if (count) qsort(d->present.data, count, sizeof(uint32_t), order_u32);
    buf_fini(&hashes);
}

void deleted_spare_own(struct deleted *d, const struct shard *shard, uint64_t after) {
    if (vclock_get(&d->applied, shard->config.self) <= after) return;
    vclock_drop(&d->applied, shard->config.self);
    if (after) vclock_raise(&d->applied, shard->config.self, after);
}

struct search {
    const struct vclock *applied;
    bool has_other_write;
};

static void look_at_dot(struct search *s, struct dot dot) {
    s->has_other_write |= dot_counter(dot) > vclock_get(s->applied, dot_replica(dot));
}

static void look_at_element(struct shard *shard, struct handle *handle, void *search) {
    const struct element *e = handle->element;
    (void)shard;
    for (uint32_t i = 0; i < e->sibling_count; i++) look_at_dot(search, e->siblings[i].dot);
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i])) look_at_dot(search, dot_make(e->increments[i].replica, e->increments[i].n));
}

bool key_dots_exceed(struct shard *shard, uint64_t key_hash, const struct vclock *vector) {
    struct key *key = shard_key_by_hash(shard, key_hash);
    struct search s = {vector, false};
    if (key) key_each_live(shard, key, look_at_element, &s);
    return s.has_other_write || evicted_dots_exceed(shard, key_hash, vector);
}

static bool was_present(const struct deleted *d, uint32_t hash) {
    return d->present.len && bsearch(&hash, d->present.data, d->present.len / sizeof hash, sizeof hash, order_u32);
}

static bool was_deleted(const struct deleted *d, struct shard *shard, uint64_t hash) {
    struct key *key = shard_key_by_hash(shard, hash);
    if (was_present(d, (uint32_t)hash) || (key && database_is_hidden(database_of(key_name(key))))) return false;
    return !key_dots_exceed(shard, hash, &d->applied) && ((key && key_live(key)) || !key_is_whole(shard, hash));
}

void deleted_repeat(const struct deleted *d, struct shard *shard, int64_t now_ms) {
    struct buf hashes = d->applied.count ? list_keys(shard) : (struct buf){0};
    for (size_t i = hashes.len / sizeof(uint64_t); i--;) {
        uint64_t hash = hash_at(&hashes, i);
        if (was_deleted(d, shard, hash)) key_clear_all(shard, shard_key_by_hash(shard, hash), hash, REMOVAL_REPEATED, now_ms);
    }
    buf_fini(&hashes);
}

void deleted_fini(struct deleted *d) {
    vclock_fini(&d->applied);
    buf_fini(&d->present);
}
