#include "net/main/start_posix.h"

#include "core/thread_posix.h"
#include "net/frontend/server/clients.h"
#include "net/groups/group.h"
#include "net/groups/migration/migrator.h"
#include "net/groups/serving.h"

#define HAND_OVER_US 2000000
#define LOOK_US 5000

enum { MIGRATOR, SERVING, GLOBAL_STATE, THREADS };

struct slots_threads {
    struct migrator *migrator;
    struct serving *serving;
    struct clients_work requests;
    struct stepper threads[THREADS];
};

static int64_t step_migrator(void *app) {
    struct app *a = app;
    return us_until(a->node, migrator_step(a->slots->migrator));
}

static int64_t step_serving(void *app) {
    struct app *a = app;
    return us_until(a->node, serving_step(a->slots->serving));
}

static int64_t step_global_state(void *app) {
    struct app *a = app;
    return us_until(a->node, global_state_step(host_global_state(&a->host), true));
}

static bool start(struct app *a, int thread, int64_t (*step)(void *app)) {
    return stepper_start(&a->slots->threads[thread], step, a) || BUF_FAIL(&a->error, "cannot start a thread");
}

bool slots_threads_open(struct app *a) {
    if (!host_group(&a->host)) return true;
    struct slots_threads *g = a->slots = mem_zero(1, sizeof *g);
    for (int i = 0; i < THREADS; i++) bell_init(&g->threads[i].bell);
    g->migrator = migrator_new(&a->host, (struct waker){bell_wake, &g->threads[MIGRATOR].bell});
    struct thread_port ports[SERVER_THREADS_MAX];
    g->serving =
        grouped_serving_new(&a->host, (struct waker){bell_wake, &g->threads[SERVING].bell}, ports, clients_ports(a->clients, ports));
    g->requests = (struct clients_work){.step = serving_work, .arg = g->serving};
    clients_add_work(a->clients, &g->requests);
    return start(a, MIGRATOR, step_migrator) && start(a, SERVING, step_serving);
}

bool slots_threads_joined(struct app *a) {
    if (!a->slots) return true;
    global_state_wake_by(host_global_state(&a->host), (struct waker){bell_wake, &a->slots->threads[GLOBAL_STATE].bell});
    return start(a, GLOBAL_STATE, step_global_state);
}

void slots_threads_hand_over(struct app *a) {
    int64_t end_us = node_now(a->node).mono_us + HAND_OVER_US;
    if (!a->slots) return;
    grouped_stop(host_group(&a->host));
    do gossip_for(a, LOOK_US);
    while (!serving_is_drained(a->slots->serving) && node_now(a->node).mono_us < end_us);
    end_us += HAND_OVER_US;
    while (!grouped_close_routes(host_group(&a->host)) && node_now(a->node).mono_us < end_us) gossip_for(a, LOOK_US);
    gossip_for(a, LOOK_US); /* clients take the last replies */
}

void slots_threads_stop_serving(struct app *a) {
    if (!a->slots) return;
    steppers_stop(a->slots->threads, SERVING + 1);
    grouped_serving_free(&a->host, a->slots->serving);
    migrator_free(a->slots->migrator);
}

void slots_threads_close(struct app *a) {
    if (!a->slots) return;
    steppers_stop(&a->slots->threads[GLOBAL_STATE], 1);
    step_global_state(a); /* sends the last changes */
    global_state_wake_by(host_global_state(&a->host), (struct waker){0});
    for (int i = 0; i < THREADS; i++) bell_fini(&a->slots->threads[i].bell);
    mem_free(a->slots);
    a->slots = NULL;
}
