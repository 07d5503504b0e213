/* Lanes: per-thread memory that a reader aggregates.
 *
 * A cache line that several cores write bounces between them and stalls them all. So each thread that serves clients has a
 * lane, and counts or marks in the lines of that lane. All other threads share lane 0. Two threads may have the same lane: that is
 * slower, but correct.
 *
 * Threads: any, unless a comment says otherwise. */
#ifndef ANNEAL_CORE_LANES_H
#define ANNEAL_CORE_LANES_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define LINE_BYTES 64U
/* Padding between struct members that prevents false sharing. */
#define LINE_GAP(name) char name[LINE_BYTES]

/* Sets the thread count for lanes created later. Call it before other threads start. By default all share lane 0. */
void lanes_plan(unsigned threads);
extern _Thread_local unsigned lane_of_thread; /* a thread that serves clients sets it to its number, from 1 on */

struct lanes {
    _Atomic uint64_t *words;
    unsigned count, stride; /* the number of lanes; the words from one lane to the next */
    void *memory;
};
void lanes_init(struct lanes *l, size_t words); /* each lane gets `words` zeroed words */
void lanes_fini(struct lanes *l);
static inline _Atomic uint64_t *lanes_at(const struct lanes *l, unsigned lane) { return l->words + (size_t)lane * l->stride; }
static inline unsigned lanes_own(const struct lanes *l) { return lane_of_thread < l->count ? lane_of_thread : 0; }

/* ---------------------------------------------------- one word, as a counter */

static inline void lanes_add(struct lanes *l, uint64_t more) {
    atomic_fetch_add_explicit(lanes_at(l, lanes_own(l)), more, memory_order_relaxed);
}
uint64_t lanes_sum(const struct lanes *l);
void lanes_reset(struct lanes *l);

/* ----------------------------------------------------- bits, as a set of shards */

static inline void lanes_mark(struct lanes *l, uint32_t bit) {
    _Atomic uint64_t *word = lanes_at(l, lanes_own(l)) + bit / 64;
    uint64_t mask = UINT64_C(1) << (bit % 64);
    if (!(atomic_load_explicit(word, memory_order_relaxed) & mask)) atomic_fetch_or(word, mask);
}
uint64_t lanes_marks(const struct lanes *l, size_t word); /* the union over all lanes */
uint64_t lanes_take_marks(struct lanes *l, size_t word);  /* lanes_marks that also clears the marks */
bool lanes_has_marks(const struct lanes *l, unsigned lane, size_t words);

/* ---------------------------------------- a lock for data that seldom change */

enum lock_rank; /* core/locks.h */
/* A reader locks its own lane, and a writer locks all. */
void lanes_init_lock(struct lanes *l, enum lock_rank rank);
void lanes_fini_lock(struct lanes *l);
static inline pthread_mutex_t *lanes_mutex(const struct lanes *l, unsigned lane) { return (pthread_mutex_t *)(void *)lanes_at(l, lane); }
static inline void lanes_lock_own(struct lanes *l) { pthread_mutex_lock(lanes_mutex(l, lanes_own(l))); }
static inline void lanes_unlock_own(struct lanes *l) { pthread_mutex_unlock(lanes_mutex(l, lanes_own(l))); }
void lanes_lock_all(struct lanes *l);
void lanes_unlock_all(struct lanes *l);

#endif
