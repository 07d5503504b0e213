#include "net/main/leaves_posix.h"

#include "core/thread_posix.h"
#include "net/leaf/member/leaves.h"

#define HAND_OVER_US (2 * SECOND_US)
#define LOOK_US 5000

static int64_t step(void *app) {
    struct app *a = app;
    return us_until(a->node, leaves_step(a->host.leaves));
}

bool leaves_thread_open(struct app *a) {
    a->leaves_thread = mem_zero(1, sizeof *a->leaves_thread);
    bell_init(&a->leaves_thread->bell);
    leaves_serve(a->host.leaves, (struct waker){bell_wake, &a->leaves_thread->bell});
    return stepper_start(a->leaves_thread, step, a) || BUF_FAIL(&a->error, "cannot start a thread");
}

void leaves_thread_hand_over(struct app *a) {
    int64_t end_us = node_now(a->node).mono_us + HAND_OVER_US;
    leaves_say_goodbye(a->host.leaves);
    while (leaves_count(a->host.leaves) && us_until(a->node, end_us) > 0) gossip_for(a, LOOK_US);
}

void leaves_thread_stop(struct app *a) {
    steppers_stop(a->leaves_thread, 1);
    leaves_stop(a->host.leaves);
}

void leaves_thread_free(struct app *a) {
    bell_fini(&a->leaves_thread->bell);
    mem_free(a->leaves_thread);
}
