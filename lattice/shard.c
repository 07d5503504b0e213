/* Creates and frees shards; their lock and their log. The content is in items.c and handle.c. read.c and write.c are for
 * clients, delta.c and the files beside it for peers. */
#define _GNU_SOURCE /* pthread_mutex_clocklock */
#include "lattice/shard.h"

#include <assert.h>

#include "core/patient.h"
#include "lattice/shard_state.h"
#include "lattice/cache/unread.h"

/* --------------------------------------------------------------- life time */

struct shard *shard_new(uint32_t index, const struct shard_config *config) {
    struct shard *shard = mem_zero(1, sizeof *shard);
    shard->index = index;
    shard->level = LEVEL_FIRST;
    shard->config = *config;
    shard->type_ages = mem_zero(1, sizeof *shard->type_ages);
    shard->ghosts = GHOSTS_EMPTY;
    shard->held = HELD_EMPTY;
    pthread_mutex_init(&shard->lock, NULL);
    return shard;
}

void shard_log_drop(struct shard *shard) {
    struct record oldest;
    if (!records_pop(&shard->log, &oldest)) return;
    vclock_raise(&shard->forgotten, dot_replica(oldest.dot), dot_counter(oldest.dot));
    if (!oldest.flush) return;
    context_fini(&oldest.flush->seen);
    mem_free(oldest.flush);
}

static void clear_keys(struct shard *shard) {
    struct key *key;
    for (struct keys_at at = {0}; (key = keys_next(shard, &at));) {
        if (form_of(key) == FORM_LOOSE) parts_free(shard, key);
        key_free(shard, key);
    }
    table_fini(&shard->keys, &shard->account);
    for (struct base *base = shard->bases; base; base = base->next) {
        table_fini(&base->keys, &shard->account);
        __atomic_store_n(&base->live, 0, __ATOMIC_RELAXED);
        __atomic_store_n(&base->timed, 0, __ATOMIC_RELAXED);
    }
}

static void shard_clear(struct shard *shard) {
    held_fini(shard);
    mend_fini(shard);
    clear_keys(shard);
    assert(shard->account.bytes == 0);
    ghosts_fini(shard);
    revoked_fini(shard);
    heat_fini(&shard->heat, &shard->aside);
    assert(shard->aside.bytes == 0);
    vclock_fini(&shard->elsewhere);
    while (shard->log.count) shard_log_drop(shard);
    mem_free(shard->removed);
    buf_fini(&shard->position);
    buf_fini(&shard->doubted_notes);
    mem_free(shard->dead_recent.names);
    mem_free(shard->dead_waiting.names);
    due_fini(&shard->due);
    vclock_fini(&shard->dead_waiting_at);
    vclock_fini(&shard->forgotten);
    context_fini(&shard->context);
    feed_reset(shard);
    unread_free(shard);
    *shard->type_ages = (struct type_ages){0};
}

void shard_free(struct shard *shard) {
    shard_clear(shard);
    if (shard->config.total) mem_tell(shard->config.total, shard->told_bytes, 0);
    watched_free(shard);
    for (struct base *next; shard->bases; shard->bases = next) {
        next = shard->bases->next;
        mem_free(shard->bases);
    }
    pthread_mutex_destroy(&shard->lock);
    mem_free(shard->type_ages);
    mem_free(shard);
}

unsigned shard_level(const struct shard *shard) { return __atomic_load_n(&shard->level, __ATOMIC_RELAXED); }
void shard_set_level(struct shard *shard, unsigned level) { __atomic_store_n(&shard->level, level, __ATOMIC_RELAXED); }

void shard_listen(struct shard *shard, const struct shard_listener *listener) {
    shard_assert_held(shard);
    shard->listener = listener;
}

void shard_tell_gone(const struct shard *shard, uint64_t key_hash) {
    if (shard->listener) shard->listener->gone(shard->listener->arg, key_hash);
}

void shard_reset(struct shard *shard, uint16_t self) {
    shard_assert_held(shard);
    uint64_t clock = shard->clock;
    purges_reset(shard);
    shard_clear(shard);
    struct feed feed = shard->feed;
    memset(&shard->keys, 0, sizeof *shard - offsetof(struct shard, keys));
    shard->clock = clock;
    shard->feed = feed;
    shard->ghosts = GHOSTS_EMPTY;
    shard->held = HELD_EMPTY;
    shard->config.self = self;
    watched_reset(shard);
}

#ifdef LOCKS_CHECKED
static _Thread_local char of_this_thread;

static void note_holder(struct shard *shard, bool held) {
    shard->lock_count += held;
    __atomic_store_n(&shard->holder, held ? &of_this_thread : NULL, __ATOMIC_RELAXED);
}

void shard_assert_held(const struct shard *shard) {
    assert(!shard->config.shared || __atomic_load_n(&shard->holder, __ATOMIC_RELAXED) == &of_this_thread);
}

uint64_t shard_lock_count(const struct shard *shard) {
    shard_assert_held(shard);
    return shard->lock_count;
}
#else
static void note_holder(const struct shard *shard, bool held) { (void)shard, (void)held; }
#endif

void shard_lock(struct shard *shard) {
    pthread_mutex_lock(&shard->lock);
    note_holder(shard, true);
}

/* The parts that change. */
static inline uint64_t quick_bytes(const struct shard *shard) { return shard->account.held + shard->aside.held + shard->log.bytes; }

static __attribute__((noinline)) void tell_total(struct shard *shard) {
    uint64_t now = shard_mem_bytes(shard);
    mem_tell(shard->config.total, shard->told_bytes, now);
    __atomic_store_n(&shard->told_bytes, now, __ATOMIC_RELAXED);
    shard->told_quick = quick_bytes(shard);
}

/* Most commands change nothing, or too little to be worth an atomic addition. */
static inline bool has_changed(const struct shard *shard) {
    uint64_t step = atomic_load_explicit(&shard->config.total->step, memory_order_relaxed);
    return quick_bytes(shard) - shard->told_quick + step >= 2 * step;
}

bool shard_try_lock(struct shard *shard) {
    if (pthread_mutex_trylock(&shard->lock) != 0) return false;
    note_holder(shard, true);
    return true;
}

bool shard_lock_until(struct shard *shard, int64_t mono_us) {
    if (!lock_until(&shard->lock, mono_us)) return false;
    note_holder(shard, true);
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
    if (shard->config.total && has_changed(shard)) tell_total(shard);
    shard->clock_held = false;
    if (shard->told) release_watched(shard);
    else release(shard);
}

/* --------------------------------------------------------------------- log */

#define LOG_SHARE 128u /* a large shard takes long to send, and the log must reach back to when that began. So the log may always take this part of the shard's size */

static bool log_is_long(const struct shard *shard) {
    return shard->log.bytes > shard->config.log_bytes_max && shard->log.bytes > shard->account.bytes / LOG_SHARE;
}

void shard_log_add(struct shard *shard, const struct record *record) {
    records_add(&shard->log, record, shard->config.self);
    for (; log_is_long(shard); shard->paths.records_cut++) shard_log_drop(shard);
}

uint64_t shard_own(const struct shard *shard) { return vclock_get(&shard->context.applied, shard->config.self); }
const struct vclock *shard_applied(const struct shard *shard) { return &shard->context.applied; }
const struct shard_paths *shard_paths(const struct shard *shard) { return &shard->paths; }
uint64_t shard_log_bytes(const struct shard *shard) { return shard->log.bytes + shard->feed.delta.bytes.len; }

uint64_t shard_mem_bytes(const struct shard *shard) {
    uint64_t hints = shard->expiring || shard->ghosts.timed ? shard->due.cap * sizeof(struct due) : 0;
    return shard->account.held + shard->aside.held + shard_log_bytes(shard) + hints + held_queue_bytes(&shard->held) + purges_bytes(shard);
}

uint64_t shard_mem_about(const struct shard *shard) { return __atomic_load_n(&shard->told_bytes, __ATOMIC_RELAXED); }

uint64_t shard_digest(const struct shard *shard) {
    shard_assert_held(shard);
    return hash_content(bytes_of(shard_cells(shard), sizeof shard->cells), shard->index);
}

uint16_t shard_self(const struct shard *shard) { return shard->config.self; }
