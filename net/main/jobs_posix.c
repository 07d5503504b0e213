#include "net/main/jobs_posix.h"

#include "core/locks.h"
#include "core/mem.h"
#include "core/thread_posix.h"

struct running_job {
    struct jobs *jobs;
    struct job *job;
};

void jobs_init(struct jobs *jobs, void (*wake)(void *arg), void *arg) {
    *jobs = (struct jobs){.wake = wake, .arg = arg};
    lock_init(&jobs->lock, LOCK_JOBS);
    pthread_cond_init(&jobs->ended, NULL);
}

static void end_one(struct jobs *jobs) {
    pthread_mutex_lock(&jobs->lock);
    jobs->count--;
    pthread_cond_signal(&jobs->ended);
    pthread_mutex_unlock(&jobs->lock);
}

static void *run(void *arg) {
    struct running_job r = *(struct running_job *)arg;
    mem_free(arg);
    r.job->run(r.job);
    atomic_store(&r.job->done, true);
    job_drop(r.job);
    r.jobs->wake(r.jobs->arg);
    end_one(r.jobs);
    return NULL;
}

bool jobs_run(struct jobs *jobs, struct job *job) {
    pthread_t thread;
    pthread_mutex_lock(&jobs->lock);
    bool room = jobs->count < JOBS_MAX;
    jobs->count += room;
    pthread_mutex_unlock(&jobs->lock);
    if (!room) return false;
    struct running_job *r = mem_alloc(sizeof *r);
    *r = (struct running_job){jobs, job};
    atomic_fetch_add(&job->refs, 1);
    if (thread_start(&thread, run, r)) {
        pthread_detach(thread);
        return true;
    }
    atomic_fetch_sub(&job->refs, 1);
    mem_free(r);
    end_one(jobs);
    return false;
}

void jobs_fini(struct jobs *jobs) {
    pthread_mutex_lock(&jobs->lock);
    while (jobs->count) pthread_cond_wait(&jobs->ended, &jobs->lock);
    pthread_mutex_unlock(&jobs->lock);
    pthread_cond_destroy(&jobs->ended);
    pthread_mutex_destroy(&jobs->lock);
}
