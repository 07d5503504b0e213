/* Runs the services for the leaves of one client thread. It visits only those that are due. */
#include "core/minmax.h"
#include "net/leaf/member/leaves_private.h"
#include "net/leaf/wire/compression.h"
#include "net/options/options.h"

#define LEAVES_A_STEP 64

struct leaf_runner *leaf_runner(const struct leaf *leaf) {
    return leaf->runner;
}
struct copy_changes *leaf_runner_changes(struct leaf_runner *r) {
    return &r->changes;
}

void leaf_runner_wake(struct leaf_runner *r) { runner_wake(&r->base); }

/* ------------------------------------------------------------ the services */

static void open_services(struct leaf_runner *r) {
    runner_init_worker(&r->base, r->all->host);
    r->base.worker.awaits_reader = leaf_session_awaits_reader;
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

static void take_frames(struct leaf *leaf, struct unpacker frames) {
    size_t bytes_max = (size_t)config_integer(leaf_host(leaf)->config, OPTION_MAXMEMORY_CLIENTS);
    while (unpack_more(&frames) && !leaf->has_failed) {
        size_t i = unpack_number(&frames);
        struct unpacker frame = {.rest = unpack_text(&frames)};
        struct buf plain = {0};
        compression_undo(&frame, bytes_max ? bytes_max : SIZE_MAX, &plain);
        if (!frame.bad && member_services[i] && member_services[i]->take)
            member_services[i]->take(leaf->states[i], &frame);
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
    take_frames(leaf, (struct unpacker){.rest = buf_bytes(&inbox)});
    buf_fini(&inbox);
    if (!has_room) return;
    runner_unstall(&leaf->runner->base, &leaf->stalled);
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

void leaves_run(struct leaves *all, unsigned thread) {
    struct leaf_runner *r = &all->runners[thread];
    if (!runner_take_wake(&r->base)) return;
    int served = 0;
    while (served < LEAVES_A_STEP && serve_next(r)) served++;
    int64_t now_us = node_now(all->host->node).mono_us, due_us = served == LEAVES_A_STEP ? now_us : INT64_MAX;
    if (r->is_open) {
        SERVICES_EACH (i, step) due_us = min_i64(due_us, member_services[i]->step(r->shared[i], now_us));
    }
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
    leaf_sessions_free_closed(&r->sessions);
    for (size_t i = LEAF_SERVICES; i--;)
        if (member_services[i] && member_services[i]->close) member_services[i]->close(r->shared[i]);
    buf_fini(&r->changes.list);
    worker_fini(&r->base.worker);
}
