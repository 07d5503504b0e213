/* Creates, locks and frees shards, with all their floors. */
#define _GNU_SOURCE /* pthread_mutex_clocklock */
#include "lattice/shard.h"

#include <assert.h>

#include "core/locks.h"
#include "core/patient.h"
#include "lattice/cache/state.h"
#include "lattice/cache/unread.h"
#include "lattice/lazy_flush.h"
#include "lattice/merging/merging.h"

/* --------------------------------------------------------------- life time */

/* Allocations of one size begin at a few places within their pages. The same field of all shards would then compete for a few sets of the
 * processor's caches. So each shard begins some lines of 64 bytes behind its allocation. */
#define STAGGER_LINES 15u

struct shard *shard_new(uint32_t index, const struct shard_config *config) {
    char *allocation = mem_zero(1, sizeof(struct shard_cache) + STAGGER_LINES * 64u);
    struct shard *shard = (void *)(allocation + index % STAGGER_LINES * 64u);
    shard->allocation = allocation;
    shard->hooks = &cache_hooks;
    shard->index = index;
    shard->config = *config;
    shard->type_ages = mem_zero(1, sizeof *shard->type_ages);
    storage_init(shard);
    cache_of(shard)->held = HELD_EMPTY;
    cache_of(shard)->fields = FIELDS_EMPTY;
    lock_init(&shard->lock, config->shared ? LOCK_SHARD : LOCK_EXEMPT);
    return shard;
}

static void shard_clear(struct shard *shard, bool is_lazy) {
    if (shard->spill) spill_clear(shard);
    held_fini(shard);
    fields_fini(shard);
    repair_fini(shard);
    revival_fini(shard);
    buf_fini(&cache_of(shard)->removals);
    remainders_fini(shard);
    overtaken_drop(shard);
    reclaim_fini(shard);
    buf_fini(&cache_of(shard)->filled);
    struct flushed_keys *flushed = is_lazy ? lazy_flush_begin(shard) : NULL;
    storage_clear(shard);
    cache_keys_fini(shard);
    last_deletes_fini(shard);
    buf_fini(&cache_of(shard)->adds);
    revoked_fini(shard);
    heat_fini(&cache_of(shard)->heat, &shard->aside);
    forget_fini(shard);
    if (flushed) lazy_flush_end(shard, flushed);
    assert(shard->account.bytes == 0);
    assert(shard->aside.bytes == 0);
    vclock_fini(&cache_of(shard)->elsewhere);
    dot_set_fini(&cache_of(shard)->dots_elsewhere);
    while (replication_of(shard)->log.count) shard_log_drop(shard);
    mem_free(replication_of(shard)->removed);
    buf_fini(&cache_of(shard)->position);
    buf_fini(&shard->doubted_notes);
    buf_fini(&replication_of(shard)->planned_resets);
    buf_fini(&replication_of(shard)->refills.hashes);
    buf_fini(&cache_of(shard)->uses.unsent);
    due_fini(&cache_of(shard)->due);
    vclock_fini(&replication_of(shard)->forgotten);
    context_fini(&shard->context);
    feed_reset(shard);
    unread_free(shard);
    shard->has_ages = false;
}

static void tell_share(_Atomic uint64_t *total, uint64_t was, uint64_t now) {
    if (now != was) atomic_fetch_add_explicit(total, now - was, memory_order_relaxed);
}

static void tell_shares(struct shard *shard, struct shares now) {
    struct mem_total *total = shard->config.total;
    struct shares *was = &cache_of(shard)->shares;
    tell_share(&total->log_bytes, was->log, now.log);
    tell_share(&total->reset_bytes, was->resets, now.resets);
    tell_share(&total->stuck_bytes, was->stuck, now.stuck);
    tell_share(&total->ended_bytes, was->ended, now.ended);
    *was = now;
}

void shard_free(struct shard *shard) {
    shard_clear(shard, false);
    if (shard->config.total) mem_tell(shard->config.total, shard->told_bytes, 0);
    if (shard->config.total) tell_shares(shard, (struct shares){0});
    watched_free(shard);
    spill_free(shard);
    removal_log_free(shard);
    buf_fini(&replication_of(shard)->reserved);
    shard_end_load(shard);
    for (struct base *next; shard->bases; shard->bases = next) {
        next = shard->bases->next;
        mem_free(shard->bases);
    }
    pthread_mutex_destroy(&shard->lock);
    mem_free(shard->type_ages);
    mem_free(shard->allocation);
}

void shard_reset(struct shard *shard, uint32_t self) {
    shard_assert_held(shard);
    shard_finish_merge(shard);
    purges_reset(shard);
    shard_clear(shard, shard_resets_lazily(shard));
    memset(&shard->keys, 0, sizeof *shard - offsetof(struct shard, keys));
    memset(&replication_of(shard)->log, 0, sizeof(struct shard_replication) - offsetof(struct shard_replication, log));
    memset(&cache_of(shard)->due, 0, sizeof(struct shard_cache) - offsetof(struct shard_cache, due));
    storage_init(shard);
    cache_of(shard)->held = HELD_EMPTY;
    cache_of(shard)->fields = FIELDS_EMPTY;
    shard->tells_keys = shard->spill != NULL;
    shard->config.self = self;
    shard->own_logged = 0;
    shard->told_quick = UINT64_MAX / 2; /* the total hears of it, however small the shard was */
    watched_reset(shard);
}

void shard_write_as(struct shard *shard, uint32_t self) {
    shard_assert_held(shard);
    assert(!replication_of(shard)->log.count);
    shard->config.self = self;
}

static __attribute__((noinline, cold)) void close_to_readers(struct shard *shard) {
    uint64_t reads = latch_close(&shard->latch);
    __atomic_store_n(&shard->shared_reads, shard->shared_reads + reads, __ATOMIC_RELAXED);
}

static inline void acquired(struct shard *shard) {
    note_holder(shard, true);
    if (latch_is_open(&shard->latch)) close_to_readers(shard);
}

void shard_lock(struct shard *shard) {
    pthread_mutex_lock(&shard->lock);
    acquired(shard);
}

/* The parts that change. */
static inline uint64_t quick_bytes(const struct shard *shard) { return shard->account.held + shard->aside.held + replication_of(shard)->log.bytes + replication_of(shard)->overtaken.account.held; }

static __attribute__((noinline)) void tell_total(struct shard *shard) {
    uint64_t now = shard_mem_bytes(shard);
    mem_tell(shard->config.total, shard->told_bytes, now);
    __atomic_store_n(&shard->told_bytes, now, __ATOMIC_RELAXED);
    tell_shares(shard, (struct shares){shard_log_bytes(shard), dead_bytes(shard), replication_of(shard)->dead_stuck.bytes, revoked_ended_bytes(shard)});
    shard->told_quick = quick_bytes(shard);
}

static inline bool differs_by(const struct shard *shard, uint64_t step) { return quick_bytes(shard) - shard->told_quick + step >= 2 * step; }

/* Most commands change nothing, or too little to be worth a write to the total, which all threads share. */
static inline bool has_changed(const struct shard *shard) {
    uint64_t step = atomic_load_explicit(&shard->config.total->step, memory_order_relaxed);
    if (!differs_by(shard, step)) return false;
    return !atomic_load_explicit(&shard->config.total->is_rough, memory_order_relaxed) || differs_by(shard, shard->told_bytes / MEM_ROUGH_PARTS);
}

bool shard_try_lock(struct shard *shard) {
    if (pthread_mutex_trylock(&shard->lock) != 0) return false;
    acquired(shard);
    return true;
}

bool shard_try_lock_first(struct shard *shard) {
    if (!lock_try_first(&shard->lock)) return false;
    acquired(shard);
    return true;
}

bool shard_lock_until(struct shard *shard, int64_t mono_us) {
    if (!lock_until(&shard->lock, mono_us)) return false;
    count_lock_wait(shard);
    acquired(shard);
    return true;
}

void shard_set_slow(struct shard *shard, bool slow) { __atomic_store_n(&shard->slow, slow, __ATOMIC_SEQ_CST); }
bool shard_is_slow(const struct shard *shard) { return __atomic_load_n(&shard->slow, __ATOMIC_SEQ_CST); }

static inline void release(struct shard *shard) {
    note_holder(shard, false);
    pthread_mutex_unlock(&shard->lock);
}

/* A function of its own, so that shard_unlock needs no registers for it. */
static __attribute__((noinline, cold)) void release_watched(struct shard *shard) {
    watched_unlocks(shard);
    release(shard);
}

void shard_unlock(struct shard *shard) {
    shard_assert_held(shard);
    if (replication_of(shard)->planned_resets.len) fold_add_floors(shard);
    if (shard->config.total && has_changed(shard)) tell_total(shard);
    if (replication_of(shard)->clock_held) {
        replication_of(shard)->clock_held = false;
        end_conditions(shard);
    }
    if (cache_of(shard)->last_tracked) release_watched(shard);
    else release(shard);
}

uint64_t shard_mem_about(const struct shard *shard) { return __atomic_load_n(&shard->told_bytes, __ATOMIC_RELAXED); }

bool shard_remembers(const struct shard *shard) {
    shard_assert_held(shard);
    if (last_deletes_await_stability(shard)) return true;
    return replication_of(shard)->log.count || dead_bytes(shard) || replication_of(shard)->floors || cache_of(shard)->revoked.waiting || replication_of(shard)->remainders.cause;
}

bool shard_stable(struct shard *shard, const struct vclock *stable) {
    shard_assert_held(shard);
    if (replication_of(shard)->unmerged) return false;
    bool confirmed = forget_stable(shard, stable, NULL);
    revoked_stable(shard, stable);
    remainders_stable(shard, stable);
    last_deletes_stable(shard, stable);
    overtaken_tidy(shard);
    return confirmed;
}
