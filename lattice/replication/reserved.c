#include "lattice/replication/reserved.h"

#include <assert.h>

#include "lattice/replication/state.h"

struct reservation {
    uint64_t key_hash;
    const void *owner;
    struct waiting_write waiting;
};

static struct reservation *all_of(const struct shard *shard) { return (struct reservation *)(void *)replication_of(shard)->reserved.data; }
static size_t count_of(const struct shard *shard) { return replication_of(shard)->reserved.len / sizeof(struct reservation); }

static struct reservation *find(const struct shard *shard, uint64_t key_hash) {
    for (size_t i = 0; i < count_of(shard); i++)
        if (all_of(shard)[i].key_hash == key_hash) return &all_of(shard)[i];
    return NULL;
}

void shard_reserve(struct shard *shard, uint64_t key_hash, const void *owner) {
    shard_assert_held(shard);
    assert(!find(shard, key_hash));
    buf_put(&replication_of(shard)->reserved, &(struct reservation){key_hash, .owner = owner}, sizeof(struct reservation));
    if (shard->config.total) atomic_fetch_add(&shard->config.total->reserved, 1);
}

void shard_release(struct shard *shard, uint64_t key_hash) {
    struct reservation *one = find(shard, key_hash);
    shard_assert_held(shard);
    assert(one);
    *one = all_of(shard)[count_of(shard) - 1];
    replication_of(shard)->reserved.len -= sizeof *one;
    if (!count_of(shard)) buf_fini(&replication_of(shard)->reserved);
    if (shard->config.total) atomic_fetch_sub(&shard->config.total->reserved, 1);
}

const void *shard_reserver(const struct shard *shard, uint64_t key_hash) {
    const struct reservation *one = find(shard, key_hash);
    return one ? one->owner : NULL;
}

struct waiting_write shard_waiting_write(const struct shard *shard, uint64_t key_hash) {
    const struct reservation *one = find(shard, key_hash);
    return one ? one->waiting : (struct waiting_write){0};
}

bool reserved_delays(struct shard *shard, uint64_t key_hash, struct waiting_write write) {
    struct reservation *one = find(shard, key_hash);
    if (one) one->waiting = write;
    return one;
}

bool shard_has_reserved(const struct shard *shard, const void *owner) {
    for (size_t i = 0; i < count_of(shard); i++)
        if (all_of(shard)[i].owner != owner) return true;
    return false;
}
