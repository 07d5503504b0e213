#include "net/routing/cross_group/detached.h"

#include "net/routing/cross_group/cross_rename.h"
#include "net/routing/cross_group/fan_out.h"
#include "net/routing/forwarding/forward.h"
#include "net/routing/cross_group/split_exec.h"
#include "net/frontend/server/request.h"

#define DETACHED_MAX 1024U /* per thread; further commands stop as if this node had failed */

bool routing_detach(struct session *s) {
    if (!routing_has_pending(s) || session_remote(s) || !(cross_rename_has_begun(s) || split_exec_has_begun(s) || fan_out_must_end(s)))
        return false;
    struct worker_routing *w = worker_routing(s->worker);
    if (w->detached_count == DETACHED_MAX) return false;
    w->detached_count++;
    fifo_add(&w->detached, &s->routing->detached, s);
    if (s->outbox) outbox_close(s->outbox);
    s->owner = NULL;
    s->turn_over = NULL;
    s->takes_long = NULL;
    s->closing = false;
    worker_add_ready(s->worker, s);
    return true;
}

static void free_detached(struct session *s) {
    s->worker->routing->detached_count--;
    fifo_remove(&s->worker->routing->detached, &s->routing->detached);
    session_fini(s);
    mem_free(s);
}

bool routing_runs_detached(struct session *s) {
    struct worker *w = s->worker;
    struct buf unread = {0};
    if (!session_is_detached(s)) return false;
    request_retry(s, &unread);
    enum status status = worker_commit(w);
    (void)status; /* the client is gone */
    buf_fini(&unread);
    if (!routing_has_pending(s)) free_detached(s);
    worker_flush(w);
    return true;
}

void detached_free_all(struct worker *w) {
    while (w->routing->detached.first) free_detached(w->routing->detached.first->item);
}
