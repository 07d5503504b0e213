/* Inside nng, a callback is a task. nni_task_prep marks it as busy when its operation begins, so that nobody frees it. When the operation
 * ends, nng calls either nni_task_dispatch, which wakes a thread, or nni_task_exec, which runs it at once. It uses the first while it holds
 * locks. The first two functions are wrapped, and this file calls the third when nng has returned and holds none.
 *
 * Only tasks that this thread has seen marked are deferred, since another one could be freed meanwhile. */
#include "net/peers/endings_nng.h"

#include <stddef.h>

#define TASKS_MAX 32 /* two for each peer; nng's threads run the rest */

void __real_nni_task_prep(void *task);
void __real_nni_task_dispatch(void *task);
void nni_task_exec(void *task);
void __wrap_nni_task_prep(void *task);
void __wrap_nni_task_dispatch(void *task);

static _Thread_local struct {
    bool collects;
    size_t begun_count, ended_count;
    void *begun[TASKS_MAX], *ended[TASKS_MAX];
} tasks;

void __wrap_nni_task_prep(void *task) {
    __real_nni_task_prep(task);
    if (tasks.collects && tasks.begun_count < TASKS_MAX) tasks.begun[tasks.begun_count++] = task;
}

void __wrap_nni_task_dispatch(void *task) {
    for (size_t i = 0; i < tasks.begun_count; i++) {
        if (tasks.begun[i] != task) continue;
        tasks.begun[i] = NULL;
        tasks.ended[tasks.ended_count++] = task;
        return;
    }
    __real_nni_task_dispatch(task);
}

void endings_collect(void) { tasks.collects = true; }

/* A callback may send the next frame of a queue. nng's threads go on with that, so the caller's work is bounded. */
void endings_run(void) {
    tasks.collects = false;
    tasks.begun_count = 0;
    for (size_t i = 0; i < tasks.ended_count; i++) nni_task_exec(tasks.ended[i]);
    tasks.ended_count = 0;
}
