#define _GNU_SOURCE /* pthread_mutex_clocklock */
#include "lattice/access/readers.h"

#include "core/locks.h"
#include "core/patient.h"
#include "lattice/cache/state.h"

#define READER_MASK UINT64_C(0xff)

void shard_set_reader_slots(struct shard *shard, const struct lanes *slots) {
    assert(slots->count <= READER_MASK + 1);
    shard->latch = (struct latch){.slots = slots->words + shard->index, .stride = slots->stride, .count = slots->count};
}

bool shard_try_begin_read(struct shard *shard, unsigned reader) {
    if (!latch_is_open(&shard->latch) || !latch_enter(&shard->latch, reader)) return false;
    note_reader(shard);
    return true;
}

void shard_end_read(struct shard *shard, unsigned reader) {
    note_reader(NULL);
    latch_leave(&shard->latch, reader);
}

bool shard_is_hot(struct shard *shard, unsigned reader, uint64_t key_hash) {
    uint64_t read = (key_hash & ~READER_MASK) | reader, differs = read ^ __atomic_load_n(&shard->last_read, __ATOMIC_RELAXED);
    __atomic_store_n(&shard->last_read, read, __ATOMIC_RELAXED);
    return differs && differs <= READER_MASK;
}

bool shard_open(struct shard *shard, unsigned reader, int64_t until_us) {
    bool waits = !lock_try_first(&shard->lock);
    if (waits && !lock_until(&shard->lock, until_us)) return false;
    if (waits) count_lock_wait(shard);
    latch_open(&shard->latch, reader);
    pthread_mutex_unlock(&shard->lock);
    return true;
}

bool shard_try_lock_closed(struct shard *shard) { return !latch_is_open(&shard->latch) && shard_try_lock(shard); }

struct shard_contention shard_contention(const struct shard *shard) {
    return (struct shard_contention){__atomic_load_n(&shard->lock_waits, __ATOMIC_RELAXED),
                                     __atomic_load_n(&shard->shared_reads, __ATOMIC_RELAXED)};
}

bool shard_read_changes_nothing(struct shard *shard, struct key_ref ref, bool any_size, int64_t now_ms, bool *exists) {
    if (replication_of(shard)->unmerged || shard_has_void(shard) || !key_is_whole(shard, ref.hash)) return false;
    const struct key *key = shard_key_by_ref(shard, ref);
    *exists = key != NULL;
    if (!key) return true;
    if (!key_is_read_in_place(key, any_size) || !shard_peek(shard, ref, now_ms) || key_is_purged(shard, key)) return false;
    return !cache_of(shard)->watches_use || uses_is_hottest(shard, key, ref.hash);
}
