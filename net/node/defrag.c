/* The memory that the allocator may waste is divided like this, beside any room that the data leave below maxmemory:
 *
 *     0 ........ 3/8: writers begin a pass ........ 3/4: it has ended, and free pages are purged ........ 1: jemalloc's own tables
 *
 * Holes that no key can fill, such as those between the strings of scripts, would start one pass after the other. So the holes that a
 * fruitless pass leaves are a floor, and the next pass waits for new ones. */
#include "net/node/defrag.h"

#include "core/locks.h"
#include "core/minmax.h"
#include "net/node/node.h"
#include "net/options/options.h"

#define STEP_BYTES (64U << 10) /* a thread reports its allocations in steps of this size */
#define LOCKED_PIECES 256      /* allocations examined per hold of a shard's lock */
#define SLICE_US 1000
#define WRITER_US_MAX 25000 /* work limit per write; the next write continues */
#define MEASURE_US 1000000

struct defrag {
    struct node *node;
    const struct config *config;
    _Atomic uint64_t hits, misses, total_us, percent;
    _Atomic uint64_t passes; /* completed passes */
    _Atomic int64_t credit;  /* bytes that writers may allocate before the heap is measured again */
    atomic_bool is_urgent;   /* writers work on the pass */
    pthread_mutex_t lock;    /* guards the fields below */
    int64_t measured_us, due_us;
    uint64_t holes, floor;
    struct pass {
        bool runs;
        uint32_t shard;
        struct defrag_cursor cursor;
        uint64_t seen_bytes, moved_bytes;
        uint64_t owed_bytes; /* writers work until the pass has examined this many bytes */
    } pass;
};

struct defrag *defrag_new(struct node *node, const struct config *config) {
    if (!heap_init()) return NULL;
    struct defrag *d = mem_zero(1, sizeof *d);
    d->node = node;
    d->config = config;
    lock_init(&d->lock, LOCK_DEFRAG);
    return d;
}

void defrag_free(struct defrag *d) {
    if (d) pthread_mutex_destroy(&d->lock);
    mem_free(d);
}

static uint64_t option(const struct defrag *d, int which) { return (uint64_t)config_integer(d->config, which); }
static uint64_t eighth_of_share(const struct defrag *d) { return ((4U << 20) + option(d, OPTION_MAXMEMORY) / 8) / 8; }

/* ---------------------------------------------------------------- measuring */

static uint64_t percent_of_holes(const struct heap_usage *u) { return u->holes * 100 / (u->allocated + 1); }

static bool exceeds_thresholds(const struct defrag *d, const struct heap_usage *u) {
    return u->holes >= option(d, OPTION_ACTIVE_DEFRAG_IGNORE_BYTES) &&
           percent_of_holes(u) >= option(d, OPTION_ACTIVE_DEFRAG_THRESHOLD_LOWER);
}

static uint64_t percent_of_time(const struct defrag *d, const struct heap_usage *u) {
    uint64_t lower = option(d, OPTION_ACTIVE_DEFRAG_THRESHOLD_LOWER), upper = option(d, OPTION_ACTIVE_DEFRAG_THRESHOLD_UPPER);
    uint64_t least = option(d, OPTION_ACTIVE_DEFRAG_CYCLE_MIN), most = option(d, OPTION_ACTIVE_DEFRAG_CYCLE_MAX);
    if (d->is_urgent || percent_of_holes(u) >= upper || upper <= lower) return most;
    return least + sub_or_zero(most, least) * sub_or_zero(percent_of_holes(u), lower) / (upper - lower);
}

static void measure(struct defrag *d) {
    struct heap_usage u = heap_usage();
    uint64_t most = option(d, OPTION_MAXMEMORY), eighth = eighth_of_share(d), room = sub_or_zero(most, node_mem_about(d->node));
    if (most && u.holes + u.dirty > room + 6 * eighth && u.dirty > eighth) mem_purge();
    d->holes = u.holes;
    if (d->floor > u.holes) d->floor = u.holes;
    bool is_tight = most && u.holes > room + 3 * eighth;
    bool begins = is_tight ? u.holes > d->floor + eighth : exceeds_thresholds(d, &u) && u.holes > d->floor + d->floor / 8;
    d->pass.runs = (d->pass.runs || begins) && option(d, OPTION_ACTIVEDEFRAG);
    d->is_urgent = d->pass.runs && is_tight;
    d->percent = d->pass.runs ? percent_of_time(d, &u) : 0;
    d->credit = (int64_t)(eighth + sub_or_zero(room + 3 * eighth, u.holes + u.dirty) / 2);
    d->measured_us = node_now(d->node).mono_us;
}

/* ------------------------------------------------------------------- moving */

static void *move_counted(struct defrag *d, void *piece, size_t *bytes) {
    void *fresh = heap_move(piece, bytes);
    atomic_fetch_add_explicit(fresh == piece ? &d->misses : &d->hits, 1, memory_order_relaxed);
    return fresh;
}

static void *move(void *arg, void *piece) {
    struct defrag *d = arg;
    size_t bytes;
    void *fresh = move_counted(d, piece, &bytes);
    d->pass.seen_bytes += bytes;
    d->pass.moved_bytes += fresh == piece ? 0 : bytes;
    return fresh;
}

static void end_pass(struct defrag *d) {
    d->passes++;
    d->floor = d->pass.moved_bytes < d->holes / 16 ? UINT64_MAX : 0; /* measure lowers it to the holes that are left */
    d->pass = (struct pass){0};
    measure(d);
}

/* The shard of a slow script waits for the next pass. */
static void move_some(struct defrag *d) {
    struct pass *p = &d->pass;
    if (node_enter(d->node, p->shard)) {
        bool is_done = shard_defrag(d->node->shards[p->shard], &(struct relocator){move, d, LOCKED_PIECES}, &p->cursor);
        node_unlock(d->node, p->shard);
        if (!is_done) return;
    }
    p->cursor = (struct defrag_cursor){0};
    if (++p->shard == d->node->shard_count) end_pass(d);
}

static void work(struct defrag *d, int64_t most_us, bool only_owed) {
    int64_t began_us = node_now(d->node).mono_us, took_us = 0;
    while (d->pass.runs && took_us < most_us && (!only_owed || d->pass.seen_bytes < d->pass.owed_bytes)) {
        move_some(d);
        took_us = node_now(d->node).mono_us - began_us;
    }
    d->total_us += (uint64_t)took_us;
}

/* Other writers wait for the lock, or many of them would outrun the one that works. */
static __attribute__((noinline)) void pay_for(struct defrag *d, uint64_t bytes) {
    if (atomic_fetch_sub(&d->credit, (int64_t)bytes) > (int64_t)bytes && !d->is_urgent) return;
    pthread_mutex_lock(&d->lock);
    if (d->credit <= 0) measure(d);
    if (d->is_urgent) {
        uint64_t pace = node_mem_about(d->node) / (3 * eighth_of_share(d)) + 1;
        d->pass.owed_bytes += sub_or_zero(d->pass.seen_bytes, d->pass.owed_bytes) + bytes * pace;
        work(d, WRITER_US_MAX, true);
    }
    pthread_mutex_unlock(&d->lock);
}

static _Thread_local struct {
    const volatile uint64_t *allocated;
    uint64_t paid;
} own;

/* Moves allocate too, and must not make more work. */
static void forget_own_bytes(void) {
    if (!own.allocated) own.allocated = heap_thread_bytes();
    own.paid = *own.allocated;
}

void defrag_keep_up(struct defrag *d) {
    if (!d || (own.allocated && *own.allocated - own.paid < STEP_BYTES)) return;
    pay_for(d, own.allocated ? *own.allocated - own.paid : 0);
    forget_own_bytes();
}

int64_t defrag_tick(struct defrag *d) {
    if (!d || pthread_mutex_trylock(&d->lock) != 0) return MEASURE_US / 1000;
    int64_t now_us = node_now(d->node).mono_us;
    if (now_us - d->measured_us >= MEASURE_US) measure(d);
    if (d->pass.runs && now_us >= d->due_us) {
        d->due_us = now_us + SLICE_US * 100 / (int64_t)d->percent;
        work(d, SLICE_US, false);
        forget_own_bytes();
    }
    int64_t wait_us = d->pass.runs ? d->due_us - now_us : MEASURE_US;
    pthread_mutex_unlock(&d->lock);
    return (wait_us + 999) / 1000;
}

static void *move_aside(void *defrag, void *piece) { return move_counted(defrag, piece, &(size_t){0}); }

bool defrag_follow(struct defrag *d, struct shard *shard, struct defrag_aside *aside) {
    if (!d) return false;
    if (option(d, OPTION_MAXMEMORY)) defrag_keep_up(d);
    if (!aside->runs && aside->passes == d->passes) return false;
    if (!aside->runs) aside->passes = d->passes;
    int64_t began_us = node_now(d->node).mono_us, took_us = 0;
    shard_lock(shard);
    for (aside->runs = true; aside->runs && took_us < SLICE_US; took_us = node_now(d->node).mono_us - began_us)
        aside->runs = !shard_defrag(shard, &(struct relocator){move_aside, d, LOCKED_PIECES}, &aside->cursor);
    shard_unlock(shard);
    d->total_us += (uint64_t)took_us;
    forget_own_bytes();
    return aside->runs;
}

struct defrag_stats defrag_stats(const struct defrag *d) {
    return d ? (struct defrag_stats){d->hits, d->misses, d->total_us, d->percent} : (struct defrag_stats){0};
}

void defrag_reset_stats(struct defrag *d) {
    if (d) d->hits = d->misses = d->total_us = 0;
}
