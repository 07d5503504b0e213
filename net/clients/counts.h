/* How often each command ran, how long it took, and how it failed: for INFO commandstats, LATENCY HISTOGRAM and metrics.
 *
 * Each thread counts for itself, so that counting takes no lock. Readers add up the counts of all threads.
 *
 * Times. To read the clock twice for each GET would cost several percent. So of commands that take a few microseconds only a sample is
 * timed, about one in 128, at random. A timed call stands for all calls since the last one that was timed. So sums and histograms are
 * right on average, whatever the load, and a command that was called a few times only has all its calls in them. All other commands are
 * timed always.
 *
 * A command is known by its number, the index for command_at (engine/command.h). */
#ifndef ANNEAL_NET_CLIENTS_COUNTS_H
#define ANNEAL_NET_CLIENTS_COUNTS_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/bytes.h"
#include "core/latency.h"

#define COUNTED_COMMANDS 512u /* more than there are */

/* The sums of all threads, for one command. */
struct command_totals {
    uint64_t calls;
    uint64_t us;       /* that all calls took together */
    uint64_t rejected; /* refused before they ran, for example because of wrong arguments */
    uint64_t failed;   /* they ran, and replied with an error */
    uint64_t missed;   /* for quick reads of one key, such as GET: the key did not exist */
    uint64_t timed;    /* the calls in `took` */
    uint64_t took[LATENCY_BUCKETS];
};
/* Returns how long a part of the calls took at most, such as 0.99, in microseconds; 0 if no call was timed. */
uint64_t command_percentile_us(const struct command_totals *totals, double part);

struct host;
/* Any thread. False: the command was never called. */
bool command_totals(struct host *h, size_t number, struct command_totals *out);
/* Calls `visit` for each code that errors began with, such as "WRONGTYPE", in the order of the alphabet, with a lock held. */
void each_error_code(struct host *h, void (*visit)(void *arg, const char *code, uint64_t count), void *arg);

/* Calls with keys in several slots (net/routing/locating/cross_slot.h), by their fate if these slots are in different groups. */
enum cross_slot_fate { CROSS_SLOT_REFUSED, CROSS_SLOT_SPLIT, CROSS_SLOT_FATES };
struct cross_slot_totals {
    uint64_t of[COUNTED_COMMANDS][CROSS_SLOT_FATES];
};
void counted_cross_slot(const struct host *h, struct cross_slot_totals *out);

/* The outcomes of memcached's commands, by their names in `stats`. Each hit is followed by its miss. */
#define ITEM_COUNTS(X) \
    X(total_items) X(cas_badval) X(cas_hits) X(cas_misses) X(delete_hits) X(delete_misses) X(incr_hits) X(incr_misses) X(decr_hits) \
    X(decr_misses) X(touch_hits) X(touch_misses)
#define X(name) ITEMS_##name,
enum item_counter { ITEM_COUNTS(X) ITEM_COUNTERS };
#undef X
uint64_t counted_items(struct host *h, enum item_counter which);

/* ------------------------------------------------------- for the threads that count */

/* The calls of one command in one thread. Only this thread writes it. */
struct command_count {
    _Atomic uint64_t calls;
    uint64_t timed_next; /* the call with this number is timed */
    uint64_t timed;      /* so many calls are in `us` and `took` */
    _Atomic uint64_t us, rejected, failed;
    _Atomic uint64_t *_Atomic took; /* NULL: none was timed yet */
    _Atomic uint64_t missed; /* keys that were not there, of commands that look up one key in each call */
};
_Static_assert(sizeof(struct command_count) == 64, "one cache line, and an index that is a shift");

struct counts {
    struct command_count of[COUNTED_COMMANDS];
    _Atomic uint64_t looked[2]; /* keys that reads looked for: how many were not there, and how many were */
    _Atomic uint64_t epoch;     /* of another epoch than the host's: these counts are from before CONFIG RESETSTAT */
    uint64_t random;
    struct counts *next; /* in the host's list */
    _Atomic uint64_t cross_slot[COUNTED_COMMANDS][CROSS_SLOT_FATES];
    _Atomic uint64_t items[ITEM_COUNTERS];
};

/* One thread writes, so no atomic addition is needed. */
static inline void count_up(_Atomic uint64_t *count, uint64_t by) {
    atomic_store_explicit(count, atomic_load_explicit(count, memory_order_relaxed) + by, memory_order_relaxed);
}
static inline bool count_times_next(const struct command_count *c) {
    return atomic_load_explicit(&c->calls, memory_order_relaxed) == c->timed_next;
}
/* The present call, which is not counted in `calls` yet, took so long. `sampled`: it stands for those since the last one, too. */
void count_time(struct counts *counts, struct command_count *c, uint64_t us, bool sampled);

struct counts *counts_new(struct host *h); /* the host frees it */
/* Forgets what was counted before the last CONFIG RESETSTAT. */
void counts_renew(struct host *h, struct counts *counts);

/* The host's part. */
struct error_code;
struct host_counts {
    pthread_mutex_t lock;
    struct counts *first;
    _Atomic uint64_t epoch;
    struct error_code *errors; /* list */
    size_t error_codes;
};
void host_counts_init(struct host_counts *c);
void host_counts_fini(struct host_counts *c);
void host_counts_reset(struct host_counts *c);
/* Counts an error by its code. `error` begins as a reply does: "-ERR no such key". */
void count_error_code(struct host_counts *c, struct bytes error);
/* Only for command_lookups, which adds the quick reads of one key. */
/* Quick reads look up one key in each call, and count only those that they miss. */
void counted_lookups(struct host_counts *c, size_t commands, bool (*is_quick_read)(size_t number), uint64_t *hits, uint64_t *misses);

#endif
