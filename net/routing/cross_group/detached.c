#include "net/routing/cross_group/detached.h"

#include "net/routing/cross_group/cross_rename.h"
#include "net/routing/cross_group/fan_out.h"
#include "net/routing/forwarding/forward.h"
#include "net/routing/cross_group/split_exec.h"
#include "net/frontend/server/request.h"
#include "net/reply/reply.h"

#define DETACHED_MAX 1024U /* per thread; further commands stop as if this node had failed */

/* Returns the command that undoes the pop which the client awaits from a home, or NULL. */
static const char *undoing_push(const struct session *s) {
    const struct session_routing *f = s->routing;
    if (!routing_has_pending(s) || !f->home || !f->blocks || f->count != 1 || !f->first->is_reported || s->wait.argc) return NULL;
    return f->first->command->undone_by;
}

static void push_back(struct session *s, const char *push, struct bytes reply) {
    if (!reply.len || reply.data[0] != '*' || reply_take_line(&reply) != 2) return;
    struct bytes key = reply_take_text(&reply), argv[] = {bytes_str(push), key, reply_take_text(&reply)};
    struct buf unread = {0};
    struct turn turn;
    turn_begin(&turn, s, &unread);
    request_run(&turn, &(struct call){.argv = argv, .argc = 3});
    turn_end(&turn);
    buf_fini(&unread);
}

bool routing_detach(struct session *s) {
    if (!routing_has_pending(s) || session_remote(s)) return false;
    if (!(cross_rename_has_begun(s) || split_exec_has_begun(s) || fan_out_must_end(s) || undoing_push(s))) return false;
    struct worker_routing *w = worker_routing(s->worker);
    if (w->detached_count == DETACHED_MAX) return false;
    w->detached_count++;
    fifo_add(&w->detached, &s->routing->detached, s);
    if (s->outbox) outbox_close(s->outbox);
    s->owner = NULL;
    s->turn_over = NULL;
    s->takes_long = NULL;
    s->closing = false;
    if (undoing_push(s)) routing_withdraw(s);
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
    const char *push = undoing_push(s);
    if (request_retry(s, &unread) && push) push_back(s, push, buf_bytes(&unread));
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
