#include "net/node/tier/watchdog_posix.h"

#include "core/clock_posix.h"
#include "core/locks.h"
#include "core/mem.h"
#include "core/thread_posix.h"

#define JOB_KEYS 32U /* a switch between threads for each record would cost more than its read */
#define JOB_BYTES (256U << 10)
#define AHEAD_KEYS 128U /* records that the disk reads at the same time */
#define IDLE_US INT64_C(60000000)

enum job { JOB_NONE, JOB_READ, JOB_MAKE_ROOM };

struct watchdog {
    const struct replay_values *ssd;
    const atomic_bool *is_loading;
    int64_t patience_us;
    struct replay_values values;
    struct stepper thread;
    pthread_mutex_t callers;
    struct bell ended;
    atomic_int job;
    bool has_failed; /* the rest of the expected keys is not read */
    /* During a job, the watchdog's thread owns the fields below. */
    struct spilled_key keys[REPLAY_SLICE_KEYS];
    size_t count, expected, first, done; /* messages are those of keys[first, done) */
    struct buf messages[JOB_KEYS];       /* empty: the record could not be read */
    size_t taken;
};

static void read_some(struct watchdog *w) {
    size_t ahead = w->count - w->done < AHEAD_KEYS ? w->count : w->done + AHEAD_KEYS;
    w->ssd->expect(w->ssd->self, w->keys + w->expected, ahead - w->expected);
    w->expected = ahead;
    w->first = w->done;
    for (size_t bytes = 0; w->done < w->count && w->done - w->first < JOB_KEYS && bytes < JOB_BYTES; w->done++) {
        struct buf *message = &w->messages[w->done - w->first];
        message->len = 0;
        if (!w->ssd->read(w->ssd->self, w->keys[w->done], message)) message->len = 0;
        bytes += message->len;
    }
}

static int64_t step(void *arg) {
    struct watchdog *w = arg;
    int job = atomic_load(&w->job);
    if (job == JOB_NONE) return IDLE_US;
    if (job == JOB_READ) read_some(w);
    if (job == JOB_MAKE_ROOM) w->ssd->make_room(w->ssd->self);
    atomic_store(&w->job, JOB_NONE);
    bell_ring(&w->ended);
    return IDLE_US;
}

static bool hangs(void *self) { return atomic_load(&((struct watchdog *)self)->job) != JOB_NONE; }

/* False: this job or an earlier one is overdue. */
static bool carry_out(struct watchdog *w, enum job job) {
    if (hangs(w)) return false;
    atomic_store(&w->job, (int)job);
    bell_ring(&w->thread.bell);
    for (int64_t end_us = os_mono_us() + w->patience_us; hangs(w) && os_mono_us() < end_us;) bell_sleep(&w->ended, end_us - os_mono_us());
    return !hangs(w);
}

static void make_room(void *self) {
    struct watchdog *w = self;
    if (atomic_load(w->is_loading)) {
        w->ssd->make_room(w->ssd->self);
        return;
    }
    pthread_mutex_lock(&w->callers);
    carry_out(w, JOB_MAKE_ROOM);
    pthread_mutex_unlock(&w->callers);
}

static void hold(void *self, bool holds) {
    const struct replay_values *ssd = ((struct watchdog *)self)->ssd;
    ssd->hold(ssd->self, holds);
}

static void has_read(void *self, uint32_t shard, const struct vclock *before, const struct vclock *upto) {
    const struct replay_values *ssd = ((struct watchdog *)self)->ssd;
    ssd->has_read(ssd->self, shard, before, upto);
}

static void expect(void *self, const struct spilled_key *keys, size_t count) {
    struct watchdog *w = self;
    assert(count <= REPLAY_SLICE_KEYS);
    w->has_failed = hangs(w);
    if (w->has_failed) return;
    memcpy(w->keys, keys, count * sizeof *keys);
    w->count = count;
    w->expected = w->first = w->done = w->taken = 0;
}

static bool read_next(void *self, struct spilled_key key, struct buf *message) {
    struct watchdog *w = self;
    w->has_failed = w->has_failed || (w->taken == w->done && !carry_out(w, JOB_READ));
    if (w->has_failed) return false;
    assert(w->keys[w->taken].place == key.place);
    buf_fini(message);
    *message = w->messages[w->taken - w->first];
    w->messages[w->taken++ - w->first] = (struct buf){0};
    return message->len > 0;
}

static void unmake(struct watchdog *w) {
    for (size_t i = 0; i < JOB_KEYS; i++) buf_fini(&w->messages[i]);
    bell_fini(&w->thread.bell);
    bell_fini(&w->ended);
    pthread_mutex_destroy(&w->callers);
    mem_free(w);
}

struct watchdog *watchdog_open(const struct replay_values *ssd, const atomic_bool *is_loading, int64_t patience_us) {
    struct watchdog *w = mem_zero(1, sizeof *w);
    w->ssd = ssd;
    w->is_loading = is_loading;
    w->patience_us = patience_us;
    w->values = (struct replay_values){
        .make_room = make_room, .has_read = has_read, .hold = hold, .expect = expect, .read = read_next, .hangs = hangs, .self = w};
    lock_init(&w->callers, LOCK_SSD_WATCHDOG);
    bell_init(&w->thread.bell);
    bell_init(&w->ended);
    if (stepper_start(&w->thread, step, w)) return w;
    unmake(w);
    return NULL;
}

void watchdog_close(struct watchdog *w) {
    steppers_stop(&w->thread, 1);
    unmake(w);
}

const struct replay_values *watchdog_values(struct watchdog *w) { return &w->values; }
