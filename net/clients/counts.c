#include "net/clients/counts.h"

#include <assert.h>
#include <string.h>

#include "core/hot.h"
#include "core/locks.h"
#include "core/mem.h"
#include "net/clients/host.h"

uint64_t command_percentile_us(const struct command_totals *totals, double part) { return latency_percentile_us(totals->took, part); }

/* --------------------------------------------------------------- counting */

#define TIMED_FIRST 64u  /* the first calls of a command are all timed */
#define INTERVAL_MAX 255u /* later, one in 1 to 255 */

/* xorshift: the intervals must not keep step with a pattern of the client. */
static uint64_t next_random(struct counts *counts) {
    uint64_t x = counts->random;
    x ^= x << 13;
    x ^= x >> 7;
    x ^= x << 17;
    return counts->random = x;
}

static _Atomic uint64_t *buckets_of(struct command_count *c) {
    _Atomic uint64_t *took = atomic_load_explicit(&c->took, memory_order_relaxed);
    if (took) return took;
    took = mem_zero(LATENCY_BUCKETS, sizeof *took);
    atomic_store_explicit(&c->took, took, memory_order_release);
    return took;
}

void count_time(struct counts *counts, struct command_count *c, uint64_t us, bool sampled) {
    uint64_t calls = atomic_load_explicit(&c->calls, memory_order_relaxed) + 1, stands_for = sampled ? calls - c->timed : 1;
    if (calls > c->timed_next) c->timed_next = calls + (calls < TIMED_FIRST ? 0 : next_random(counts) % INTERVAL_MAX);
    c->timed += stands_for;
    count_up(&c->us, us * stands_for);
    count_up(&buckets_of(c)[latency_bucket_of(us)], stands_for);
}

struct counts *counts_new(struct host *h) {
    struct counts *counts = mem_zero(1, sizeof *counts);
    counts->random = UINT64_C(0x9e3779b97f4a7c15);
    atomic_store(&counts->epoch, atomic_load(&h->counts.epoch));
    pthread_mutex_lock(&h->counts.lock);
    counts->next = h->counts.first;
    h->counts.first = counts;
    pthread_mutex_unlock(&h->counts.lock);
    return counts;
}

static void clear(struct command_count *c) {
    _Atomic uint64_t *took = atomic_load_explicit(&c->took, memory_order_relaxed);
    for (unsigned i = 0; took && i < LATENCY_BUCKETS; i++) atomic_store_explicit(&took[i], 0, memory_order_relaxed);
    atomic_store_explicit(&c->calls, 0, memory_order_relaxed);
    atomic_store_explicit(&c->us, 0, memory_order_relaxed);
    atomic_store_explicit(&c->rejected, 0, memory_order_relaxed);
    atomic_store_explicit(&c->missed, 0, memory_order_relaxed);
    atomic_store_explicit(&c->failed, 0, memory_order_relaxed);
    c->timed = c->timed_next = 0;
}

static OUTLINED void clear_all(struct counts *counts, uint64_t epoch) {
    for (size_t i = 0; i < COUNTED_COMMANDS; i++) clear(&counts->of[i]);
    for (size_t i = 0; i < COUNTED_COMMANDS; i++)
        for (int fate = 0; fate < CROSS_SLOT_FATES; fate++) atomic_store_explicit(&counts->cross_slot[i][fate], 0, memory_order_relaxed);
    for (int i = 0; i < 2; i++) atomic_store_explicit(&counts->looked[i], 0, memory_order_relaxed);
    for (int i = 0; i < ITEM_COUNTERS; i++) atomic_store_explicit(&counts->items[i], 0, memory_order_relaxed);
    atomic_store_explicit(&counts->epoch, epoch, memory_order_release);
}

INLINED void counts_renew(struct host *h, struct counts *counts) {
    uint64_t epoch = atomic_load_explicit(&h->counts.epoch, memory_order_acquire);
    if (unlikely(atomic_load_explicit(&counts->epoch, memory_order_relaxed) != epoch)) clear_all(counts, epoch);
}

/* ---------------------------------------------------------------- reading */

/* Returns the next counts that are not from before a reset. */
static struct counts *fresh(struct host_counts *c, struct counts *from) {
    while (from && atomic_load_explicit(&from->epoch, memory_order_acquire) != atomic_load(&c->epoch)) from = from->next;
    return from;
}

static void add(const struct command_count *c, struct command_totals *out) {
    _Atomic uint64_t *took = atomic_load_explicit(&c->took, memory_order_acquire);
    out->calls += atomic_load_explicit(&c->calls, memory_order_relaxed);
    out->us += atomic_load_explicit(&c->us, memory_order_relaxed);
    out->rejected += atomic_load_explicit(&c->rejected, memory_order_relaxed);
    out->missed += atomic_load_explicit(&c->missed, memory_order_relaxed);
    out->failed += atomic_load_explicit(&c->failed, memory_order_relaxed);
    for (unsigned i = 0; took && i < LATENCY_BUCKETS; i++) {
        uint64_t calls = atomic_load_explicit(&took[i], memory_order_relaxed);
        out->took[i] += calls;
        out->timed += calls;
    }
}

bool command_totals(struct host *h, size_t number, struct command_totals *out) {
    assert(number < COUNTED_COMMANDS);
    *out = (struct command_totals){0};
    pthread_mutex_lock(&h->counts.lock);
    for (struct counts *one = fresh(&h->counts, h->counts.first); one; one = fresh(&h->counts, one->next)) add(&one->of[number], out);
    pthread_mutex_unlock(&h->counts.lock);
    return out->calls || out->rejected;
}

void counted_cross_slot(const struct host *h, struct cross_slot_totals *out) {
    struct host_counts *c = (struct host_counts *)(uintptr_t)&h->counts; /* only its lock changes */
    memset(out, 0, sizeof *out);
    pthread_mutex_lock(&c->lock);
    for (struct counts *one = fresh(c, c->first); one; one = fresh(c, one->next))
        for (size_t i = 0; i < COUNTED_COMMANDS; i++)
            for (int fate = 0; fate < CROSS_SLOT_FATES; fate++)
                out->of[i][fate] += atomic_load_explicit(&one->cross_slot[i][fate], memory_order_relaxed);
    pthread_mutex_unlock(&c->lock);
}

uint64_t counted_items(struct host *h, enum item_counter which) {
    struct host_counts *c = &h->counts;
    uint64_t sum = 0;
    pthread_mutex_lock(&c->lock);
    for (struct counts *one = fresh(c, c->first); one; one = fresh(c, one->next)) sum += atomic_load_explicit(&one->items[which], memory_order_relaxed);
    pthread_mutex_unlock(&c->lock);
    return sum;
}

void counted_lookups(struct host_counts *c, size_t commands, bool (*is_quick_read)(size_t number), uint64_t *hits, uint64_t *misses) {
    *hits = *misses = 0;
    pthread_mutex_lock(&c->lock);
    for (struct counts *one = fresh(c, c->first); one; one = fresh(c, one->next)) {
        *misses += atomic_load_explicit(&one->looked[0], memory_order_relaxed);
        *hits += atomic_load_explicit(&one->looked[1], memory_order_relaxed);
        for (size_t i = 0; i < commands; i++) {
            if (!is_quick_read(i)) continue;
            uint64_t missed = atomic_load_explicit(&one->of[i].missed, memory_order_relaxed);
            *misses += missed;
            *hits += atomic_load_explicit(&one->of[i].calls, memory_order_relaxed) - missed;
        }
    }
    pthread_mutex_unlock(&c->lock);
}

/* ----------------------------------------------------------------- errors */

#define CODES_MAX 128u /* a script may make up any code; beyond this, new ones are not counted */
#define CODE_BYTES_MAX 32u

struct error_code {
    struct error_code *next;
    uint64_t count;
    char code[CODE_BYTES_MAX + 1];
};

void count_error_code(struct host_counts *c, struct bytes error) {
    char code[CODE_BYTES_MAX + 1] = {0};
    for (size_t i = 0; i < CODE_BYTES_MAX && i + 1 < error.len && error.data[i + 1] > ' '; i++) {
        uint8_t byte = error.data[i + 1]; /* a script may have chosen it, and it becomes part of a field's name in INFO */
        code[i] = (char)(byte == ':' || byte == '#' || byte > '~' ? '_' : byte);
    }
    pthread_mutex_lock(&c->lock);
    struct error_code **at = &c->errors;
    while (*at && strcmp((*at)->code, code) < 0) at = &(*at)->next;
    if ((!*at || strcmp((*at)->code, code) != 0) && c->error_codes < CODES_MAX) {
        struct error_code *one = mem_zero(1, sizeof *one);
        memcpy(one->code, code, sizeof code);
        one->next = *at;
        *at = one;
        c->error_codes++;
    }
    if (*at && strcmp((*at)->code, code) == 0) (*at)->count++;
    pthread_mutex_unlock(&c->lock);
}

void each_error_code(struct host *h, void (*visit)(void *arg, const char *code, uint64_t count), void *arg) {
    pthread_mutex_lock(&h->counts.lock);
    for (const struct error_code *one = h->counts.errors; one; one = one->next) visit(arg, one->code, one->count);
    pthread_mutex_unlock(&h->counts.lock);
}

static void free_errors(struct host_counts *c) {
    while (c->errors) {
        struct error_code *next = c->errors->next;
        mem_free(c->errors);
        c->errors = next;
    }
    c->error_codes = 0;
}

void host_counts_reset(struct host_counts *c) {
    pthread_mutex_lock(&c->lock);
    atomic_fetch_add(&c->epoch, 1);
    free_errors(c);
    pthread_mutex_unlock(&c->lock);
}

void host_counts_init(struct host_counts *c) { lock_init(&c->lock, LOCK_COUNTS); }

void host_counts_fini(struct host_counts *c) {
    while (c->first) {
        struct counts *next = c->first->next;
        for (size_t i = 0; i < COUNTED_COMMANDS; i++) mem_free(atomic_load(&c->first->of[i].took));
        mem_free(c->first);
        c->first = next;
    }
    free_errors(c);
    pthread_mutex_destroy(&c->lock);
}
