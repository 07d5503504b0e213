/* Creates locks. They are plain pthread locks, and each has a rank from core/lock_order.h.
 *
 * The rank is only for the checker (sim/locks), which the linker puts in front of these functions and those of pthread. */
#ifndef ANNEAL_CORE_LOCKS_H
#define ANNEAL_CORE_LOCKS_H

#include <pthread.h>
#include <stdbool.h>

enum lock_rank {
    LOCK_UNRANKED,
    LOCK_EXEMPT, /* only one thread at a time can reach the lock, so none waits for it */
#define RANK(name) name,
#include "core/lock_order.h"
#undef RANK
    LOCK_RANK_COUNT
};

void lock_init(pthread_mutex_t *lock, enum lock_rank rank);
void rwlock_init(pthread_rwlock_t *lock, enum lock_rank rank);
/* A try-lock by a caller that will keep waiting if it fails. Its order is checked, also when the lock is free. */
bool lock_try_first(pthread_mutex_t *lock);

/* Defines a mutex at file scope. */
#define STATIC_LOCK(name, rank)                                                                                                            \
    static pthread_mutex_t name;                                                                                                           \
    __attribute__((constructor)) static void init_##name(void) { lock_init(&(name), rank); }

#endif
