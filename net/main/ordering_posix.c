#include "net/main/start_posix.h"

#include "core/thread_posix.h"
#include "net/frontend/server/clients.h"
#include "net/ordered/ordering.h"
#include "net/routing/serving/serving.h"

#define HAND_OVER_US (4 * SECOND_US)
#define LOOK_US 1000

struct ordering_thread {
    struct stepper stepper;
    struct clients_work requests;
};

static int64_t step(void *app) {
    struct app *a = app;
    return us_until(a->node, ordering_step(&a->host));
}

bool ordering_thread_open(struct app *a) {
    struct thread_port ports[SERVER_THREADS_MAX];
    struct ordering_thread *t = a->ordering = mem_zero(1, sizeof *t);
    bell_init(&t->stepper.bell);
    struct serving *serving =
        ordering_start(&a->host, (struct waker){bell_wake, &t->stepper.bell}, ports, clients_ports(a->clients, ports));
    t->requests = (struct clients_work){.step = serving_work, .arg = serving};
    clients_add_work(a->clients, &t->requests);
    return stepper_start(&t->stepper, step, a) || BUF_FAIL(&a->error, "cannot start a thread");
}

void ordering_thread_hand_over(struct app *a, void (*begin)(struct host *h)) {
    int64_t end_us = node_now(a->node).mono_us + HAND_OVER_US;
    begin(&a->host);
    while (!ordering_has_handed_over(&a->host) && us_until(a->node, end_us) > 0) gossip_for(a, LOOK_US);
}

void ordering_thread_close(struct app *a) {
    steppers_stop(&a->ordering->stepper, 1);
    ordering_end(&a->host);
    bell_fini(&a->ordering->stepper.bell);
    mem_free(a->ordering);
}
