#include "net/clients/wait.h"

#include <assert.h>

#include "net/clients/session.h"

/* Another thread may change BLOCKED into one of the last two. */
enum blocked { BLOCKED_NOT, BLOCKED, UNBLOCKED_BY_TIMEOUT, UNBLOCKED_BY_ERROR };

struct kept_state {
    struct kept_state *next;
    const struct wait_reason *reason;
    uint64_t state[];
};

static const struct wait_reason COPY = {.name = "arguments"};

void *wait_state(const struct session *s, const struct wait_reason *reason) {
    for (struct kept_state *k = s->wait.states; k; k = k->next)
        if (k->reason == reason) return k->state;
    return NULL;
}

/* Adds zeroed memory that lasts until wait_end. */
static void *keep(struct wait *w, const struct wait_reason *reason, size_t bytes) {
    struct kept_state *k = mem_zero(1, sizeof *k + bytes);
    k->reason = reason;
    k->next = w->states;
    w->states = k;
    return k->state;
}

/* The request buffer will be reused. A handler may wait with other arguments than it got, as XREAD does for $. Its caller still reads the
 * older copy then, so all copies stay until the end. */
static void copy_arguments(struct wait *w, const struct bytes *argv, size_t argc) {
    size_t total = argc * sizeof *argv;
    for (size_t i = 0; i < argc; i++) total += argv[i].len;
    w->argv = keep(w, &COPY, total + 1);
    w->argc = argc;
    uint8_t *at = (uint8_t *)(w->argv + argc);
    for (size_t i = 0; i < argc; at += argv[i++].len) {
        w->argv[i] = bytes_of(at, argv[i].len);
        if (argv[i].len) memcpy(at, argv[i].data, argv[i].len);
    }
}

void *wait_park(struct session *s, const struct wait_reason *reason, int64_t deadline_us, const struct bytes *argv, size_t argc) {
    struct wait *w = &s->wait;
    int before = BLOCKED_NOT;
    assert(!w->parked);
    if (!w->reason) atomic_fetch_add(&s->host->parked, 1);
    if (argv != w->argv || argc != w->argc) copy_arguments(w, argv, argc);
    if ((reason->in_handler && !reason->must_end) || reason->is_elsewhere) atomic_compare_exchange_strong(&w->blocked, &before, BLOCKED);
    if (reason->in_handler || !w->begun) {
        w->reason = reason;
        w->deadline_us = deadline_us;
        w->begun = reason->in_handler;
    }
    w->due_us = deadline_us;
    w->parked = true;
    return wait_keep(s, reason);
}

void *wait_keep(struct session *s, const struct wait_reason *reason) {
    void *state = wait_state(s, reason);
    return state ? state : keep(&s->wait, reason, reason->state_bytes);
}

void wait_restart(struct session *s, const struct wait_reason *kept) {
    static const struct wait_reason ANEW = {.name = "restart"};
    struct wait *w = &s->wait;
    if (!w->reason) return;
    for (struct kept_state **at = &w->states, *k; (k = *at);) {
        if (k->reason == kept || k->reason == &COPY) {
            at = &k->next;
            continue;
        }
        *at = k->next;
        if (k->reason->cancel) k->reason->cancel(s, k->state);
        mem_free(k);
    }
    atomic_store(&w->blocked, BLOCKED_NOT);
    w->reason = &ANEW;
    w->begun = false;
}

void *wait_begin(struct session *s, const struct wait_reason *reason) {
    if (!s->wait.reason) atomic_fetch_add(&s->host->parked, 1);
    s->wait.reason = reason;
    return keep(&s->wait, reason, reason->state_bytes);
}

bool wait_wake(struct session *s) {
    struct wait *w = &s->wait;
    int blocked = atomic_load(&w->blocked);
    assert(w->parked);
    if (blocked == UNBLOCKED_BY_ERROR) return false;
    if (blocked == UNBLOCKED_BY_TIMEOUT) w->deadline_us = 0;
    for (struct kept_state *k = w->states; k; k = k->next)
        if (k->reason->wake) k->reason->wake(s, k->state);
    w->parked = false;
    return true;
}

void wait_end(struct session *s) {
    struct wait *w = &s->wait;
    if (!w->reason) return;
    atomic_store(&w->blocked, BLOCKED_NOT);
    for (struct kept_state *k; (k = w->states); mem_free(k)) {
        w->states = k->next;
        if (k->reason->cancel) k->reason->cancel(s, k->state);
    }
    worker_drop_ready(s->worker, s);
    atomic_fetch_sub(&s->host->parked, 1);
    w->argv = NULL;
    w->worked_us = w->missed_us = 0;
    w->reason = NULL;
    w->parked = w->begun = w->hurries = w->is_early = w->is_routed = w->is_audited = false;
}

bool wait_unblock(struct session *s, bool error) {
    int before = BLOCKED;
    if (!atomic_compare_exchange_strong(&s->wait.blocked, &before, error ? UNBLOCKED_BY_ERROR : UNBLOCKED_BY_TIMEOUT)) return false;
    worker_add_ready(s->worker, s);
    return true;
}

bool wait_take_unblock(struct session *s, bool *error) {
    int blocked = atomic_load(&s->wait.blocked);
    if (!s->wait.reason->is_elsewhere || blocked == BLOCKED || blocked == BLOCKED_NOT) return false;
    *error = blocked == UNBLOCKED_BY_ERROR;
    atomic_store(&s->wait.blocked, BLOCKED);
    return true;
}

void wait_is_back(struct session *s) {
    if (s->wait.reason->is_elsewhere) atomic_store(&s->wait.blocked, BLOCKED_NOT);
}

bool wait_is_blocked(const struct session *s) { return atomic_load(&s->wait.blocked) != BLOCKED_NOT; }
