/* Runs the services for the leaves of one client thread. It visits only those that are due. */
#include "core/minmax.h"
#include "net/leaf/member/leaf_session.h"
#include "net/leaf/member/leaves_private.h"
#include "net/leaf/wire/compression.h"
#include "net/options.h"

#define BUSY_LOOK_US 5000
#define LEAVES_A_STEP 64

struct leaf_runner *leaf_runner(const struct leaf *leaf) {
    return leaf->runner;
}
struct worker *leaf_runner_worker(struct leaf_runner *r) {
    return &r->worker;
}
struct copy_changes *leaf_runner_changes(struct leaf_runner *r) {
    return &r->changes;
}
void *leaf_runner_shared(const struct leaf_runner *r, enum leaf_service service) { return r->shared[service]; }
unsigned leaf_runner_number(const struct leaf_runner *r) { return (unsigned)(r - r->all->runners); }

void leaf_runner_wake(struct leaf_runner *r) {
    if (!atomic_exchange(&r->is_woken, true) && r->thread.wake) r->thread.wake(r->thread.arg);
}

static void wake(void *runner) { leaf_runner_wake(runner); }

/* ------------------------------------------------------------ the services */

static void open_services(struct leaf_runner *r) {
    worker_init_aside(&r->worker, r->all->host);
    r->worker.outboxes.wake = wake;
    r->worker.outboxes.arg = r;
    r->is_open = true;
    SERVICES_EACH (i, open) r->shared[i] = member_services[i]->open(r->all->host, r);
}

static void attach(struct leaf *leaf) {
    if (!leaf->runner->is_open) open_services(leaf->runner);
    SERVICES_EACH (i, attach) leaf->states[i] = member_services[i]->attach(leaf->runner->shared[i], leaf);
    leaf->is_attached = true;
    leaf_ring(leaf);
}

static void detach(struct leaf *leaf) {
    for (size_t i = LEAF_SERVICES; leaf->is_attached && i--;)
        if (member_services[i] && member_services[i]->detach) member_services[i]->detach(leaf->states[i]);
    leaf_free(leaf);
}

static void take_frames(struct leaf *leaf, struct unpacker frames, bool is_busy) {
    size_t bytes_max = (size_t)config_integer(leaf_host(leaf)->config, OPTION_MAXMEMORY_CLIENTS);
    while (unpack_more(&frames) && !leaf->has_failed) {
        size_t i = unpack_number(&frames);
        struct unpacker frame = {.rest = unpack_text(&frames)};
        struct buf plain = {0};
        compression_undo(&frame, bytes_max ? bytes_max : SIZE_MAX, &plain);
        if (!frame.bad && member_services[i] && member_services[i]->take)
            (is_busy ? member_services[i]->take_while_busy : member_services[i]->take)(leaf->states[i], &frame);
        else
            unpack_fail(&frame);
        if (frame.bad) leaf_refuse(leaf);
        buf_fini(&plain);
    }
}

static void serve(struct leaf *leaf) {
    if (!leaf->is_attached) attach(leaf);
    pthread_mutex_lock(&leaf->lock);
    struct buf inbox = leaf->inbox;
    bool has_room = leaf_has_new_room(leaf);
    leaf->inbox = (struct buf){0};
    if (has_room) leaf->wants_room = leaf->wants_large_room = false;
    pthread_mutex_unlock(&leaf->lock);
    if (inbox.len > LEAF_INBOX_BYTES) leaf_ring(leaf);
    take_frames(leaf, (struct unpacker){.rest = buf_bytes(&inbox)}, false);
    buf_fini(&inbox);
    if (!has_room) return;
    SERVICES_EACH (i, has_room) member_services[i]->has_room(leaf->states[i]);
}

static bool serve_next(struct leaf_runner *r) {
    struct leaves *all = r->all;
    pthread_mutex_lock(&all->lock);
    struct leaf *leaf = r->due.first ? fifo_remove(&r->due, r->due.first) : NULL;
    bool is_connected = leaf && leaf->connected.item;
    pthread_mutex_unlock(&all->lock);
    if (!leaf) return false;
    if (is_connected)
        serve(leaf);
    else
        detach(leaf);
    return true;
}

static void step_aside(struct leaf_runner *r) {
    if (!r->thread.step_aside || !r->all->is_served || atomic_exchange(&r->is_aside, true)) return;
    if (!r->thread.step_aside(r->thread.arg)) r->is_aside = false;
}

void leaves_run(struct leaves *all, unsigned thread) {
    struct leaf_runner *r = &all->runners[thread];
    if (r->is_aside || !r->is_woken || !atomic_exchange(&r->is_woken, false)) return;
    int served = 0;
    while (served < LEAVES_A_STEP && serve_next(r)) served++;
    int64_t now_us = node_now(all->host->node).mono_us, due_us = served == LEAVES_A_STEP ? now_us : INT64_MAX;
    if (r->is_open) {
        SERVICES_EACH (i, step) due_us = min_i64(due_us, member_services[i]->step(r->shared[i], now_us));
    }
    leaf_runner_come_back(r);
    if (due_us <= now_us)
        leaf_runner_wake(r);
    else if (due_us < atomic_exchange(&r->due_us, due_us))
        waker_ring(&all->timer);
}

void leaf_runner_stop(struct leaf_runner *r) {
    while (serve_next(r)) {
    }
    if (!r->is_open) return;
    r->is_open = false;
    for (size_t i = LEAF_SERVICES; i--;)
        if (member_services[i] && member_services[i]->close) member_services[i]->close(r->shared[i]);
    buf_fini(&r->changes.list);
    worker_fini(&r->worker);
}

/* ------------------------------------------------------------ slow scripts */

void leaf_runner_step_aside(struct leaf_runner *r) {
    r->is_held = true;
    step_aside(r);
}

void leaf_runner_come_back(struct leaf_runner *r) {
    if (r->is_held) r->is_held = false;
    if (!r->is_aside) return;
    r->thread.come_back(r->thread.arg);
    r->is_aside = false;
    r->thread.wake(r->thread.arg); /* the other thread has ignored the wake-ups */
}

static struct leaf_runner *runner_of(const struct leaves *all, const struct worker *w) {
    for (unsigned i = 0; i < all->runner_count; i++)
        if (w == &all->runners[i].worker) return &all->runners[i];
    return NULL;
}

static void serve_while_busy(struct leaf *leaf) {
    struct buf taken = {0}, kept = {0};
    pthread_mutex_lock(&leaf->lock);
    for (struct unpacker frames = {.rest = buf_bytes(&leaf->inbox)}; unpack_more(&frames);) {
        size_t i = unpack_number(&frames);
        struct buf *to = member_services[i] && member_services[i]->take_while_busy ? &taken : &kept;
        pack_number(to, i);
        pack_text(to, unpack_text(&frames));
    }
    buf_fini(&leaf->inbox);
    leaf->inbox = kept;
    pthread_mutex_unlock(&leaf->lock);
    if (taken.len) leaf_ring(leaf); /* ends a HOLD */
    take_frames(leaf, (struct unpacker){.rest = buf_bytes(&taken)}, true);
    buf_fini(&taken);
}

/* The leaves stay due. Other threads only append to that list. */
void leaves_script_is_busy(const struct session *s, const char *busy, int64_t now_us) {
    struct leaves *all = s->host->leaves;
    struct leaf_runner *r = all ? runner_of(all, s->worker) : NULL;
    if (!r || now_us < r->busy_look_us) return;
    pthread_mutex_lock(&all->lock);
    for (const struct fifo_link *link = r->due.first; link; link = link->behind) {
        struct leaf *leaf = link->item;
        pthread_mutex_unlock(&all->lock);
        if (leaf->is_attached) serve_while_busy(leaf);
        pthread_mutex_lock(&all->lock);
    }
    pthread_mutex_unlock(&all->lock);
    leaf_sessions_refuse(leaf_sessions_of(r), busy);
    r->busy_look_us = node_now(all->host->node).mono_us + BUSY_LOOK_US;
}
