/* Each thread counts the locks that it holds, by rank. So a wrong order shows without a second thread, and without a deadlock.
 *
 * A lock's rank is kept in a field of the lock that glibc leaves unused. A shared table would need a lock itself, and that would hide
 * races from the thread sanitizer. With another C library, nothing is checked. */
#define _GNU_SOURCE /* pthread_mutex_clocklock */
#include "sim/locks/checker.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/lanes.h"
#include "core/latch.h"
#include "core/locks.h"

#define WORDS ((LOCK_RANK_COUNT + 63) / 64)

static _Thread_local struct held_locks {
    uint64_t ranks[WORDS]; /* a bit for each count above 0 */
    unsigned counts[LOCK_RANK_COUNT];
    bool locks_all_lanes;
} held;

void lock_checker_forget(void) { held = (struct held_locks){0}; }

#ifdef __GLIBC__
#define MUTEX_RANK(lock) ((lock)->__data.__spins)
#define RWLOCK_RANK(lock) ((lock)->__data.__pad3)

static const char *const NAMES[] = {
#define RANK(name) [name] = #name,
#include "core/lock_order.h"
#undef RANK
};

static unsigned last_held(void) {
    for (unsigned word = WORDS; word--;)
        if (held.ranks[word]) return word * 64 + 63 - (unsigned)__builtin_clzll(held.ranks[word]);
    return LOCK_UNRANKED;
}

static void check_wait(unsigned rank) {
    unsigned last = last_held();
    if (rank > last || rank <= LOCK_EXEMPT) return;
    if (rank == last && (held.locks_all_lanes || (rank == LOCK_SHARD && held.counts[LOCK_GROWING]))) return;
    fprintf(stderr, "a thread waits for %s while it holds %s: see core/lock_order.h\n", NAMES[rank], NAMES[last]);
    abort();
}

static int note_locked(unsigned rank, int error) {
    if (!error && !held.counts[rank]++) held.ranks[rank / 64] |= UINT64_C(1) << (rank % 64);
    return error;
}

static void note_unlocked(unsigned rank) {
    if (held.counts[rank] && !--held.counts[rank]) held.ranks[rank / 64] &= ~(UINT64_C(1) << (rank % 64));
}

/* Zeroed memory works as a mutex, so a missing lock_init would go unnoticed. Static mutexes without a rank belong to libraries and tests. */
static unsigned rank_of(const pthread_mutex_t *lock) {
    extern char etext[], end[];
    if (MUTEX_RANK(lock) != LOCK_UNRANKED) return (unsigned)MUTEX_RANK(lock);
    if ((uintptr_t)lock >= (uintptr_t)etext && (uintptr_t)lock < (uintptr_t)end) return LOCK_EXEMPT;
    fputs("a mutex has no rank: see core/locks.h\n", stderr);
    abort();
}

#define WRAP(name) __typeof__(name) __real_##name, __wrap_##name
WRAP(lock_init);
WRAP(rwlock_init);
WRAP(lock_try_first);
WRAP(lanes_lock_all);
WRAP(latch_enter);
WRAP(latch_leave);
WRAP(latch_close);
WRAP(pthread_mutex_init);
WRAP(pthread_mutex_lock);
WRAP(pthread_mutex_clocklock);
WRAP(pthread_mutex_trylock);
WRAP(pthread_mutex_unlock);
WRAP(pthread_rwlock_rdlock);
WRAP(pthread_rwlock_wrlock);
WRAP(pthread_rwlock_unlock);

/* Only libraries and tests call it directly (test/layers.sh). */
int __wrap_pthread_mutex_init(pthread_mutex_t *lock, const pthread_mutexattr_t *attributes) {
    int error = __real_pthread_mutex_init(lock, attributes);
    MUTEX_RANK(lock) = LOCK_EXEMPT;
    return error;
}

void __wrap_lock_init(pthread_mutex_t *lock, enum lock_rank rank) {
    __real_lock_init(lock, rank);
    MUTEX_RANK(lock) = (short)rank;
}

int __wrap_pthread_mutex_lock(pthread_mutex_t *lock) {
    unsigned rank = rank_of(lock);
    check_wait(rank);
    return note_locked(rank, __real_pthread_mutex_lock(lock));
}

int __wrap_pthread_mutex_clocklock(pthread_mutex_t *lock, clockid_t clock, const struct timespec *until) {
    return note_locked(rank_of(lock), __real_pthread_mutex_clocklock(lock, clock, until));
}

int __wrap_pthread_mutex_trylock(pthread_mutex_t *lock) { return note_locked(rank_of(lock), __real_pthread_mutex_trylock(lock)); }

bool __wrap_lock_try_first(pthread_mutex_t *lock) {
    check_wait(rank_of(lock));
    return __real_lock_try_first(lock);
}

int __wrap_pthread_mutex_unlock(pthread_mutex_t *lock) {
    note_unlocked(rank_of(lock));
    return __real_pthread_mutex_unlock(lock);
}

void __wrap_lanes_lock_all(struct lanes *l) {
    check_wait(rank_of(lanes_mutex(l, 0)));
    held.locks_all_lanes = true;
    __real_lanes_lock_all(l);
    held.locks_all_lanes = false;
}

void __wrap_rwlock_init(pthread_rwlock_t *lock, enum lock_rank rank) {
    __real_rwlock_init(lock, rank);
    RWLOCK_RANK(lock) = rank;
}

int __wrap_pthread_rwlock_rdlock(pthread_rwlock_t *lock) {
    check_wait(RWLOCK_RANK(lock));
    return note_locked(RWLOCK_RANK(lock), __real_pthread_rwlock_rdlock(lock));
}

int __wrap_pthread_rwlock_wrlock(pthread_rwlock_t *lock) {
    check_wait(RWLOCK_RANK(lock));
    return note_locked(RWLOCK_RANK(lock), __real_pthread_rwlock_wrlock(lock));
}

int __wrap_pthread_rwlock_unlock(pthread_rwlock_t *lock) {
    note_unlocked(RWLOCK_RANK(lock));
    return __real_pthread_rwlock_unlock(lock);
}

bool __wrap_latch_enter(struct latch *l, unsigned reader) { return !note_locked(LOCK_LATCH, !__real_latch_enter(l, reader)); }

void __wrap_latch_leave(struct latch *l, unsigned reader) {
    note_unlocked(LOCK_LATCH);
    __real_latch_leave(l, reader);
}

/* It waits for the readers, also after a try-lock of the shard. */
uint64_t __wrap_latch_close(struct latch *l) {
    check_wait(LOCK_LATCH);
    return __real_latch_close(l);
}
#endif
