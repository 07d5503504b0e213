#include "core/locks.h"

void lock_init(pthread_mutex_t *lock, enum lock_rank rank) {
    (void)rank;
    pthread_mutex_init(lock, NULL);
}

void rwlock_init(pthread_rwlock_t *lock, enum lock_rank rank) {
    (void)rank;
    pthread_rwlock_init(lock, NULL);
}

bool lock_try_first(pthread_mutex_t *lock) { return pthread_mutex_trylock(lock) == 0; }
