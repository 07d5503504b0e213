/* Work that may take long, in a thread of its own, so that it holds up no other client. The session that wants it is parked meanwhile
 * (wait.h). If its client disconnects, the work goes on.
 *
 * Counted by reference: the session has one, and the thread. */
#ifndef ANNEAL_NET_CLIENTS_JOB_H
#define ANNEAL_NET_CLIENTS_JOB_H

#include <stdatomic.h>
#include <stdbool.h>

struct job {
    atomic_uint refs;
    atomic_bool done;
    void (*run)(struct job *job);
    void (*free)(struct job *job);
};

static inline void job_drop(struct job *job) {
    if (job && atomic_fetch_sub(&job->refs, 1) == 1) job->free(job);
}

#endif
