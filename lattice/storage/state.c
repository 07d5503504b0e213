#include "lattice/storage/state.h"

#include "lattice/values/past.h"

#include <assert.h>

#include "lattice/storage/field_order.h"
#include "lattice/storage/ghosts.h"

#ifdef LOCKS_CHECKED
static _Thread_local char of_this_thread;
static _Thread_local const struct shard *entered;

void note_reader(const struct shard *shard) { entered = shard; }

void note_holder(struct shard *shard, bool held) {
    shard->lock_count += held;
    __atomic_store_n(&shard->holder, held ? &of_this_thread : NULL, __ATOMIC_RELAXED);
}

void note_borrower(struct shard *shard) { __atomic_store_n(&shard->holder, &of_this_thread, __ATOMIC_RELAXED); }

void shard_assert_held(const struct shard *shard) {
    assert(!shard->config.shared || entered == shard || __atomic_load_n(&shard->holder, __ATOMIC_RELAXED) == &of_this_thread);
}

uint64_t shard_lock_count(const struct shard *shard) {
    shard_assert_held(shard);
    return shard->lock_count;
}
#endif

bool shard_has_raft_format(const struct shard *shard) { return shard->config.has_raft_format; }
uint32_t shard_self(const struct shard *shard) { return shard->config.self; }
uint64_t shard_own(const struct shard *shard) { return vclock_get(&shard->context.applied, shard->config.self); }
uint64_t shard_added_bytes(const struct shard *shard) { return shard->own_added; }

void shard_mark_own(struct shard *shard) {
    shard->own_marked = shard_own(shard);
    shard->own_bytes = 0;
}
bool shard_wrote_since_mark(const struct shard *shard) { return shard_own(shard) != shard->own_marked; }
void shard_note_logged(struct shard *shard) { shard->own_logged = shard->own_marked; }
bool shard_is_logged(const struct shard *shard) { return shard->own_logged == shard->own_marked; }
uint64_t shard_write_count(const struct shard *shard) {
    uint64_t count = shard->retired_writes;
    VCLOCK_EACH(e, &shard->context.applied) count += replica_is_past(shard->config.replicas, e->replica) ? 0 : e->counter;
    return count;
}

const struct vclock *shard_applied(const struct shard *shard) { return &shard->context.applied; }
const struct shard_paths *shard_paths(const struct shard *shard) { return &shard->paths; }

uint64_t shard_digest(const struct shard *shard) {
    shard_assert_held(shard);
    return hash_content(bytes_of(shard_cells(shard), sizeof shard->cells), shard->index);
}

uint32_t shard_large(const struct shard *shard) { return shard->config.large; }

void storage_init(struct shard *shard) {
    shard->ghosts = GHOSTS_EMPTY;
    if (!shard->config.large) shard->config.large = SHARD_LARGE;
}

size_t storage_free_keys(struct shard *shard, struct keys_at *at, size_t most) {
    for (struct key *key; most && (key = keys_next(shard, at)); most--) {
        if (form_of(key) == FORM_LOOSE) parts_free(shard, key);
        if (small_has_ttl_index(key)) mem_give(&shard->account, small_ttl_index(key), sizeof(struct ttl_index));
        key_free(shard, key);
    }
    if (!most) return 0;
    table_fini(&shard->keys, &shard->account);
    for (struct base *base = shard->bases; base; base = base->next) table_fini(&base->keys, &shard->account);
    return most;
}

void storage_clear(struct shard *shard) {
    storage_free_keys(shard, &(struct keys_at){0}, SIZE_MAX);
    shard_sweep(shard, SIZE_MAX);
    ghosts_fini(shard);
    field_orders_fini(shard);
    for (struct base *base = shard->bases; base; base = base->next) {
        __atomic_store_n(&base->live, 0, __ATOMIC_RELAXED);
        __atomic_store_n(&base->timed, 0, __ATOMIC_RELAXED);
        __atomic_store_n(&base->evicted.keys, 0, __ATOMIC_RELAXED);
        __atomic_store_n(&base->evicted.timed, 0, __ATOMIC_RELAXED);
    }
}
