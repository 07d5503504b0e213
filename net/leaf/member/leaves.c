/* Assigns leaves to runners, keeps the runners' deadlines, and checks every few seconds whether each leaf is alive. */
#include "core/locks.h"
#include "core/minmax.h"
#include "net/leaf/member/leaves_private.h"

#define CHECK_US (2 * SECOND_US)
#define DEAD_US (7 * SECOND_US)    /* without a byte; a leaf sends a PING at least every second */
#define SILENT_US (30 * SECOND_US) /* without a PING, which may wait behind other bytes */
#define IDLE_US (3600 * SECOND_US)

void leaves_open(struct host *h) {
    h->leaves = mem_zero(1, sizeof *h->leaves);
    h->leaves->host = h;
    lock_init(&h->leaves->lock, LOCK_MEMBER_LEAVES);
}

void leaves_close(struct host *h) {
    leaves_stop(h->leaves);
    if (h->leaves->runners) {
        SERVICES_EACH (i, close_common) member_services[i]->close_common(h->leaves->common[i]);
    }
    mem_free(h->leaves->runners);
    pthread_mutex_destroy(&h->leaves->lock);
    mem_free(h->leaves);
    h->leaves = NULL;
}

void leaves_serve(struct leaves *all, struct waker timer, const struct thread_port *threads, unsigned count) {
    const struct thread_port of_timer = {.wake = timer.ring, .arg = timer.arg};
    assert(!all->runners);
    all->timer = timer;
    all->has_threads = threads;
    all->runners = mem_zero(count, sizeof *all->runners);
    for (unsigned i = 0; i < count; i++)
        all->runners[i] = (struct leaf_runner){.all = all, .base.thread = threads ? threads[i] : of_timer, .due_us = INT64_MAX};
    SERVICES_EACH (i, open_common) all->common[i] = member_services[i]->open_common(all->host);
    all->runner_count = count;
    all->is_served = true;
}

void leaves_stop(struct leaves *all) {
    all->is_served = false;
    for (unsigned i = 0; i < all->runner_count; i++) leaf_runner_stop(&all->runners[i]);
}

void *leaves_common(const struct leaves *all, enum leaf_service service) { return all->common[service]; }
size_t leaves_count(const struct leaves *all) { return all->count; }

void leaves_say_goodbye(struct leaves *all) {
    all->says_goodbye = true;
    pthread_mutex_lock(&all->lock);
    for (const struct fifo_link *link = all->connected.first; link; link = link->behind) leaf_ring(link->item);
    pthread_mutex_unlock(&all->lock);
}

/* --------------------------------------------------------------- the lists */

static void unlock_as_due(struct leaves *all, struct leaf *leaf) {
    struct leaf_runner *r = leaf->runner; /* it may free the leaf */
    fifo_add(&r->due, &leaf->due, leaf);
    pthread_mutex_unlock(&all->lock);
    leaf_runner_wake(r);
}

void leaves_make_due(struct leaf *leaf) {
    pthread_mutex_lock(&leaf->all->lock);
    unlock_as_due(leaf->all, leaf);
}

/* Among equals, the connection's own thread saves a hand-over each way. */
static struct leaf_runner *choose_runner(const struct leaves *all, unsigned own) {
    struct leaf_runner *best = &all->runners[own < all->runner_count ? own : 0];
    for (unsigned i = 0; i < all->runner_count; i++)
        if (all->runners[i].leaf_count < best->leaf_count) best = &all->runners[i];
    return best;
}

void leaves_add(struct leaf *leaf) {
    struct leaves *all = leaf->all;
    pthread_mutex_lock(&all->lock);
    leaf->check_us = leaf->since_us + CHECK_US;
    fifo_add(&all->connected, &leaf->connected, leaf);
    leaf->runner = choose_runner(all, leaf->session->worker->number);
    leaf->runner->leaf_count++;
    all->count += !leaf->is_probe;
    all->past.connections += !leaf->is_probe;
    unlock_as_due(all, leaf);
    waker_ring(&all->timer);
}

void leaves_remove(struct leaf *leaf) {
    struct leaves *all = leaf->all;
    pthread_mutex_lock(&all->lock);
    fifo_remove(&all->connected, &leaf->connected);
    leaf->runner->leaf_count--;
    all->count -= !leaf->is_probe;
    all->past.dropped += atomic_exchange(&leaf->has_failed, true);
    all->past.received_bytes += leaf->info.received_bytes;
    all->past.sent_bytes += leaf->info.sent_bytes;
    unlock_as_due(all, leaf);
}

/* --------------------------------------------------------------- the timer */

/* Returns when the next leaf must be checked. */
static int64_t drop_silent(struct leaves *all, int64_t now_us) {
    struct leaf *leaf;
    pthread_mutex_lock(&all->lock);
    while ((leaf = all->connected.first ? all->connected.first->item : NULL) && leaf->check_us <= now_us) {
        if (now_us - leaf->heard_us > DEAD_US)
            leaf_fail(leaf, "the leaf has sent nothing for 7 seconds");
        else if (now_us - leaf->pinged_us > SILENT_US)
            leaf_fail(leaf, "the leaf has sent no heartbeat for 30 seconds");
        leaf->check_us = now_us + CHECK_US;
        fifo_remove(&all->connected, &leaf->connected);
        fifo_add(&all->connected, &leaf->connected, leaf);
    }
    int64_t due_us = leaf ? leaf->check_us : now_us + IDLE_US;
    pthread_mutex_unlock(&all->lock);
    return due_us;
}

int64_t leaves_step(struct leaves *all) {
    int64_t now_us = node_now(all->host->node).mono_us, next_us = INT64_MAX;
    for (unsigned i = 0; i < all->runner_count; i++) {
        struct leaf_runner *r = &all->runners[i];
        if (r->due_us <= now_us) {
            r->due_us = INT64_MAX; /* its step sets the next one */
            leaf_runner_wake(r);
        }
        if (!all->has_threads) leaves_run(all, i);
        next_us = min_i64(next_us, r->due_us);
    }
    return min_i64(next_us, drop_silent(all, now_us));
}
