/* The serving thread. It visits only the leaves that are due, and each other one every few seconds to see whether it is alive. */
#include "core/minmax.h"
#include "net/leaf/member/leaf_session.h"
#include "net/leaf/member/leaves_private.h"

#define CHECK_US (5 * SECOND_US)
#define SILENT_US (30 * SECOND_US) /* a leaf sends a PING at least every second */
#define IDLE_US (3600 * SECOND_US)
#define BUSY_LOOK_US 5000
#define LEAVES_A_STEP 64

void leaves_open(struct host *h) {
    h->leaves = mem_zero(1, sizeof *h->leaves);
    h->leaves->host = h;
    pthread_mutex_init(&h->leaves->lock, NULL);
}

void leaves_close(struct host *h) {
    leaves_stop(h->leaves);
    pthread_mutex_destroy(&h->leaves->lock);
    mem_free(h->leaves);
    h->leaves = NULL;
}

void leaves_serve(struct leaves *all, struct waker waker) {
    all->waker = waker;
    all->is_served = true;
}

struct worker *leaves_worker(struct leaves *all) {
    return &all->worker;
}
void *leaves_shared(const struct leaves *all, enum leaf_service service) { return all->shared[service]; }
size_t leaves_count(const struct leaves *all) { return all->count; }

void leaves_wake(struct leaves *all) {
    if (all->is_open) waker_ring(&all->waker);
}

void leaves_say_goodbye(struct leaves *all) {
    all->says_goodbye = true;
    pthread_mutex_lock(&all->lock);
    for (const struct fifo_link *link = all->connected.first; link; link = link->behind) leaf_ring(link->item);
    pthread_mutex_unlock(&all->lock);
}

/* --------------------------------------------------------------- the lists */

static void unlock_as_due(struct leaves *all, struct leaf *leaf) {
    fifo_add(&all->due, &leaf->due, leaf);
    pthread_mutex_unlock(&all->lock);
    waker_ring(&all->waker);
}

void leaves_make_due(struct leaf *leaf) {
    pthread_mutex_lock(&leaf->all->lock);
    unlock_as_due(leaf->all, leaf);
}

void leaves_add(struct leaf *leaf) {
    struct leaves *all = leaf->all;
    pthread_mutex_lock(&all->lock);
    leaf->check_us = leaf->since_us + CHECK_US;
    fifo_add(&all->connected, &leaf->connected, leaf);
    all->count++;
    all->past.connections++;
    unlock_as_due(all, leaf);
}

void leaves_remove(struct leaf *leaf) {
    struct leaves *all = leaf->all;
    pthread_mutex_lock(&all->lock);
    fifo_remove(&all->connected, &leaf->connected);
    all->count--;
    all->past.dropped += atomic_exchange(&leaf->has_failed, true);
    all->past.received_bytes += leaf->info.received_bytes;
    all->past.sent_bytes += leaf->info.sent_bytes;
    unlock_as_due(all, leaf);
}

/* Returns when the next leaf must be checked. */
static int64_t drop_silent(struct leaves *all, int64_t now_us) {
    struct leaf *leaf;
    pthread_mutex_lock(&all->lock);
    while ((leaf = all->connected.first ? all->connected.first->item : NULL) && leaf->check_us <= now_us) {
        if (now_us - leaf->pinged_us > SILENT_US) leaf_fail(leaf, "the leaf has sent no heartbeat for 30 seconds");
        leaf->check_us = now_us + CHECK_US;
        fifo_remove(&all->connected, &leaf->connected);
        fifo_add(&all->connected, &leaf->connected, leaf);
    }
    int64_t due_us = leaf ? leaf->check_us : now_us + IDLE_US;
    pthread_mutex_unlock(&all->lock);
    return due_us;
}

/* ------------------------------------------------------------ the services */

static void open_services(struct leaves *all) {
    worker_init_aside(&all->worker, all->host);
    all->worker.outboxes.wake = all->waker.ring;
    all->worker.outboxes.arg = all->waker.arg;
    all->is_open = true;
    SERVICES_EACH (i, open) all->shared[i] = member_services[i]->open(all->host);
}

static void attach(struct leaf *leaf) {
    if (!leaf->all->is_open) open_services(leaf->all);
    SERVICES_EACH (i, attach) leaf->states[i] = member_services[i]->attach(leaf->all->shared[i], leaf);
    leaf->is_attached = true;
    leaf_ring(leaf);
}

static void detach(struct leaf *leaf) {
    for (size_t i = LEAF_SERVICES; leaf->is_attached && i--;)
        if (member_services[i] && member_services[i]->detach) member_services[i]->detach(leaf->states[i]);
    leaf_free(leaf);
}

static void take_frames(struct leaf *leaf, struct unpacker frames, bool is_busy) {
    while (unpack_more(&frames) && !leaf->has_failed) {
        size_t i = unpack_number(&frames);
        struct unpacker frame = {.rest = unpack_text(&frames)};
        if (member_services[i] && member_services[i]->take)
            (is_busy ? member_services[i]->take_while_busy : member_services[i]->take)(leaf->states[i], &frame);
        else
            unpack_fail(&frame);
        if (frame.bad) leaf_refuse(leaf);
    }
}

static void serve(struct leaf *leaf) {
    if (!leaf->is_attached) attach(leaf);
    pthread_mutex_lock(&leaf->lock);
    struct buf inbox = leaf->inbox;
    bool has_room = leaf_has_new_room(leaf);
    leaf->inbox = (struct buf){0};
    if (has_room) leaf->wants_room = false;
    pthread_mutex_unlock(&leaf->lock);
    if (inbox.len > LEAF_INBOX_BYTES) leaf_ring(leaf);
    take_frames(leaf, (struct unpacker){.rest = buf_bytes(&inbox)}, false);
    buf_fini(&inbox);
    if (!has_room) return;
    SERVICES_EACH (i, has_room) member_services[i]->has_room(leaf->states[i]);
}

static bool serve_next(struct leaves *all) {
    pthread_mutex_lock(&all->lock);
    struct leaf *leaf = all->due.first ? fifo_remove(&all->due, all->due.first) : NULL;
    bool is_connected = leaf && leaf->connected.item;
    pthread_mutex_unlock(&all->lock);
    if (!leaf) return false;
    if (is_connected)
        serve(leaf);
    else
        detach(leaf);
    return true;
}

int64_t leaves_step(struct leaves *all) {
    int served = 0;
    while (served < LEAVES_A_STEP && serve_next(all)) served++;
    int64_t now_us = node_now(all->host->node).mono_us, due_us = drop_silent(all, now_us);
    if (served == LEAVES_A_STEP) due_us = now_us;
    if (!all->is_open) return due_us;
    SERVICES_EACH (i, step) due_us = min_i64(due_us, member_services[i]->step(all->shared[i], now_us));
    return due_us;
}

void leaves_stop(struct leaves *all) {
    all->is_served = false;
    while (serve_next(all)) {
    }
    if (!atomic_exchange(&all->is_open, false)) return;
    for (size_t i = LEAF_SERVICES; i--;) {
        if (member_services[i] && member_services[i]->close) member_services[i]->close(all->shared[i]);
        all->shared[i] = NULL;
    }
    worker_fini(&all->worker);
}

/* ------------------------------------------------------------ slow scripts */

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
    if (!all || s->worker != &all->worker || now_us < all->busy_look_us) return;
    pthread_mutex_lock(&all->lock);
    for (const struct fifo_link *link = all->due.first; link; link = link->behind) {
        struct leaf *leaf = link->item;
        pthread_mutex_unlock(&all->lock);
        if (leaf->is_attached) serve_while_busy(leaf);
        pthread_mutex_lock(&all->lock);
    }
    pthread_mutex_unlock(&all->lock);
    leaf_sessions_refuse(leaf_sessions_of(all->host), busy);
    all->busy_look_us = node_now(all->host->node).mono_us + BUSY_LOOK_US;
}
