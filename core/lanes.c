#include "core/lanes.h"

#include "core/locks.h"
#include "core/mem.h"

#define PAIR_BYTES ((size_t)2 * LINE_BYTES) /* CPUs fetch cache lines in pairs */
#define PAIR_WORDS (PAIR_BYTES / sizeof(uint64_t))

_Thread_local unsigned lane_of_thread;
static unsigned planned;

void lanes_plan(unsigned threads) { planned = threads; }

void lanes_init(struct lanes *l, size_t words) {
    l->count = planned + 1;
    l->stride = (unsigned)(planned ? (words + PAIR_WORDS - 1) / PAIR_WORDS * PAIR_WORDS : words);
    l->memory = mem_zero((size_t)l->count * l->stride + (planned ? PAIR_WORDS : 0), sizeof(uint64_t));
    l->words = (_Atomic uint64_t *)l->memory + (planned ? -(uintptr_t)l->memory % PAIR_BYTES / sizeof(uint64_t) : 0);
}

void lanes_fini(struct lanes *l) {
    mem_free(l->memory);
    *l = (struct lanes){0};
}

uint64_t lanes_sum(const struct lanes *l) {
    uint64_t sum = 0;
    for (unsigned i = 0; i < l->count; i++) sum += atomic_load_explicit(lanes_at(l, i), memory_order_relaxed);
    return sum;
}

void lanes_reset(struct lanes *l) {
    for (unsigned i = 0; i < l->count; i++) atomic_store(lanes_at(l, i), 0);
}

uint64_t lanes_marks(const struct lanes *l, size_t word) {
    uint64_t marks = 0;
    for (unsigned i = 0; i < l->count; i++) marks |= atomic_load(lanes_at(l, i) + word);
    return marks;
}

/* A lane without marks is only read, so that it stays in its thread's cache. */
uint64_t lanes_take_marks(struct lanes *l, size_t word) {
    uint64_t marks = 0;
    for (unsigned i = 0; i < l->count; i++)
        if (atomic_load(lanes_at(l, i) + word)) marks |= atomic_exchange(lanes_at(l, i) + word, 0);
    return marks;
}

bool lanes_has_marks(const struct lanes *l, unsigned lane, size_t words) {
    for (size_t i = 0; i < words; i++)
        if (atomic_load(lanes_at(l, lane) + i)) return true;
    return false;
}

void lanes_init_lock(struct lanes *l, enum lock_rank rank) {
    lanes_init(l, (sizeof(pthread_mutex_t) + sizeof(uint64_t) - 1) / sizeof(uint64_t));
    for (unsigned i = 0; i < l->count; i++) lock_init(lanes_mutex(l, i), rank);
}

void lanes_fini_lock(struct lanes *l) {
    for (unsigned i = 0; i < l->count; i++) pthread_mutex_destroy(lanes_mutex(l, i));
    lanes_fini(l);
}

void lanes_lock_all(struct lanes *l) {
    for (unsigned i = 0; i < l->count; i++) pthread_mutex_lock(lanes_mutex(l, i));
}

void lanes_unlock_all(struct lanes *l) {
    for (unsigned i = l->count; i > 0; i--) pthread_mutex_unlock(lanes_mutex(l, i - 1));
}
