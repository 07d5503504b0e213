#include "core/thread_posix.h"

#include <signal.h>
#include <time.h>

#include "core/locks.h"

bool thread_start(pthread_t *thread, void *(*run)(void *arg), void *arg) {
    static const int faults[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT};
    sigset_t blocked, before;
    sigfillset(&blocked);
    for (size_t i = 0; i < sizeof faults / sizeof *faults; i++) sigdelset(&blocked, faults[i]);
    pthread_sigmask(SIG_SETMASK, &blocked, &before); /* the new thread inherits it */
    int error = pthread_create(thread, NULL, run, arg);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return error == 0;
}

void bell_init(struct bell *bell) {
    pthread_condattr_t monotonic;
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&bell->rings, &monotonic);
    pthread_condattr_destroy(&monotonic);
    lock_init(&bell->lock, LOCK_BELL);
    bell->rung = false;
}

void bell_fini(struct bell *bell) {
    pthread_cond_destroy(&bell->rings);
    pthread_mutex_destroy(&bell->lock);
}

void bell_ring(struct bell *bell) {
    pthread_mutex_lock(&bell->lock);
    bell->rung = true;
    pthread_cond_signal(&bell->rings);
    pthread_mutex_unlock(&bell->lock);
}

static struct timespec after(int64_t us) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    int64_t ns = t.tv_nsec + us % 1000000 * 1000;
    t.tv_sec += (time_t)(us / 1000000 + ns / 1000000000);
    t.tv_nsec = (long)(ns % 1000000000);
    return t;
}

bool bell_sleep(struct bell *bell, int64_t us) {
    struct timespec until = after(us > 0 ? us : 0);
    pthread_mutex_lock(&bell->lock);
    while (!bell->rung && us > 0 && pthread_cond_timedwait(&bell->rings, &bell->lock, &until) == 0) {}
    bool rung = bell->rung;
    bell->rung = false;
    pthread_mutex_unlock(&bell->lock);
    return rung;
}

static void *run_steps(void *stepper) {
    struct stepper *s = stepper;
    while (!atomic_load(&s->stops)) bell_sleep(&s->bell, s->step(s->arg));
    return NULL;
}

bool stepper_start(struct stepper *s, int64_t (*step)(void *arg), void *arg) {
    s->step = step;
    s->arg = arg;
    return thread_start(&s->thread, run_steps, s);
}

void steppers_stop(struct stepper *all, size_t count) {
    for (size_t i = 0; i < count; i++) atomic_store(&all[i].stops, true);
    for (size_t i = 0; i < count; i++) {
        bell_ring(&all[i].bell);
        pthread_join(all[i].thread, NULL);
    }
}
