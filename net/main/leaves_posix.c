#include "net/main/start_posix.h"

#include "core/thread_posix.h"
#include "net/leaf/member/leaves.h"
#include "net/frontend/server/clients.h"

#define HAND_OVER_US (2 * SECOND_US)
#define LOOK_US 5000

struct leaves_threads {
    struct stepper timer; /* must be first: leaves_thread_free frees the struct through it */
    struct clients_work runners;
};

static int64_t step(void *app) {
    struct app *a = app;
    return us_until(a->node, leaves_step(a->host.leaves));
}

static void run(void *leaves, unsigned thread) { leaves_run(leaves, thread); }

bool leaves_thread_open(struct app *a) {
    struct thread_port ports[SERVER_THREADS_MAX];
    struct leaves_threads *t = mem_zero(1, sizeof *t);
    t->runners = (struct clients_work){.step = run, .arg = a->host.leaves};
    a->leaves_thread = &t->timer;
    bell_init(&a->leaves_thread->bell);
    leaves_serve(a->host.leaves, (struct waker){bell_wake, &a->leaves_thread->bell}, ports, clients_ports(a->clients, ports));
    clients_add_work(a->clients, &t->runners);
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
