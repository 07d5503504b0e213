/* The sole destination of a leaf (net/routing/destination.h): decides where each command runs, by `on_leaf` of its row.
 *
 * A transaction may also have commands for the leaf itself, such as CLIENT SETNAME. It is then sent alone, and these run when its reply
 * has come. */
#include "net/engine/on_leaf.h"
#include "net/engine/permit.h"
#include "net/engine/timed.h"
#include "net/leaf/copies/copies.h"
#include "net/leaf/messages.h"
#include "net/leaf/requests.h"
#include "net/routing/forwarding/forward_call.h"
#include "net/routing/cross_group/merge_replies.h"

const struct local_commands *const local_commands[LEAF_SERVICES] = {[LEAF_COPIES] = &copies_commands, [LEAF_MESSAGES] = &messages_commands};

static inline bool answers(enum leaf_service service, struct call *call) {
    return local_commands[service]->answer(upstream_state(call->session->host->upstream, service), call);
}

static void refuse(struct call *call, const char *code, const struct command *c) {
    buf_printf(call->out, "-%s '%s' cannot run on a leaf, which holds only copies; send it to a member of the cluster\r\n", code, c->name);
}

/* ------------------------------------------------------------- transactions */

#define ABORTED "EXECABORT Transaction discarded because of:"

struct plan {
    bool goes_upstream, has_local, needs_member;
    const struct command *refused, *login; /* login: a command that would change the protocol or the rights of later ones */
};

static struct plan plan_of(const struct transaction *t) {
    struct plan p = {.goes_upstream = t->watches_elsewhere, .needs_member = t->watches_elsewhere || t->writes};
    for (const struct queued *q = t->first; q; q = q->next) {
        *(command_may_go_upstream(q->command) ? &p.goes_upstream : &p.has_local) = true;
        p.needs_member |= command_on_leaf(q->command) == ON_LEAF_UPSTREAM;
        if (command_on_leaf(q->command) == ON_LEAF_REFUSED) p.refused = q->command;
        if (q->command->flags & COMMAND_NO_AUTH) p.login = q->command;
    }
    return p;
}

/* A transaction with commands for the leaf itself is not held, since the client's next commands may depend on them. */
static bool reads_copies(struct call *exec, const struct plan *p) {
    if (p->needs_member) return false;
    if (!routing_has_pending(exec->session) && answers(LEAF_COPIES, exec)) return true;
    if (!p->has_local) return requests_hold(exec);
    requests_fetch(exec);
    return false;
}

static void begin_exec(struct call *exec) {
    struct session *s = exec->session;
    struct plan p = plan_of(s->transaction);
    if (p.refused)
        refuse(exec, ABORTED, p.refused);
    else if (!p.goes_upstream)
        gate_run(exec);
    else if (p.login)
        buf_printf(exec->out, "-" ABORTED " the transaction runs upstream, and '%s' cannot be part of it\r\n", p.login->name);
    else if (!reads_copies(exec, &p) && requests_forward(exec, p.has_local) && p.has_local)
        forward_park(s, exec->argv, exec->argc);
    if (!s->wait.parked) transaction_discard(s);
}

static void run_queued_here(const struct call *exec, const struct queued *q) {
    struct session *s = exec->session;
    struct call call = {exec->node, q->command, q->argv, q->argc, exec->out, exec->now_ms, exec->mono_us, s, .in_transaction = true};
    if (login_is_free(&s->login) || permit_queued(&call) == GATE_RUN) command_timed(s, &call, call.out->len, gate_run);
}

static void finish_exec(struct call *exec) {
    struct transaction *t = transaction_take(exec->session);
    struct buf reply = {0};
    forward_take_reply(exec->session, &reply);
    struct bytes rest = buf_bytes(&reply);
    bool has_run = rest.len && rest.data[0] == '*' && reply_take_line(&rest) >= 0;
    if (has_run)
        resp_array(exec->out, t->count);
    else
        buf_put_bytes(exec->out, buf_bytes(&reply));
    for (const struct queued *q = t->first; q && has_run; q = q->next) {
        struct bytes one = command_is_queued_upstream(q->command) ? reply_take_whole(&rest) : (struct bytes){0};
        if (command_may_go_upstream(q->command) || reply_is_error(one))
            buf_put_bytes(exec->out, one);
        else
            run_queued_here(exec, q);
    }
    buf_fini(&reply);
    transaction_free(t);
}

/* ------------------------------------------------------------------ running */

static void run_on_both(struct call *call) {
    struct session *s = call->session;
    if (routing_has_pending(s) || upstream_stage(s->host->upstream) == UPSTREAM_OFFLINE)
        gate_run(call);
    else if (requests_forward(call, true))
        forward_park(s, call->argv, call->argc);
}

static __attribute__((noinline)) void dispatch(struct call *call, enum on_leaf where) {
    struct session *s = call->session;
    if (where == ON_LEAF_BOTH)
        run_on_both(call);
    else if (routing_has_pending(s) && s->routing->is_alone)
        finish_exec(call);
    else if (call_is_exec(call))
        begin_exec(call);
    else if (where == ON_LEAF_REFUSED)
        refuse(call, "ERR", call->command);
    else if (where != ON_LEAF_HERE && !transaction_is_open(s->transaction))
        requests_forward(call, false);
    else if (!answers(LEAF_MESSAGES, call))
        gate_run(call);
}

/* After WATCH, a copy could be older than the watched state, and EXEC would not notice. */
static void run(struct call *call) {
    const struct session *s = call->session;
    enum on_leaf where = command_on_leaf(call->command);
    if (!s->transaction && (where == ON_LEAF_COPY || (call->command->removes && copies_may_refresh(host_copies(s->host), call)))) {
        bool is_behind = s->routing && s->routing->first;
        if ((!is_behind && answers(LEAF_COPIES, call)) || requests_hold(call)) return;
    }
    dispatch(call, where);
}

/* No request may follow a blocking one in a batch, since it would wait on the member all that time. */
static bool can_batch(const struct call *call) {
    struct session *s = call->session;
    const struct command *c = call->command;
    if (s->routing->blocks) return false;
    if (subscribing_has_batch(s)) return subscribing_can_batch(call);
    if (!call_is_exec(call)) return command_is_queued_upstream(c) || c->is_independent || c->is_idle_in_multi;
    return !plan_of(s->transaction).has_local && !(s->transaction->watches_elsewhere && requests_have_watch(s));
}

static bool prefetch(const struct call *call, const struct key_use *use) {
    const struct command *c = call->command;
    if (command_on_leaf(c) != ON_LEAF_COPY || c->flags & COMMAND_WRITE || call->in_transaction || call->session->transaction) return false;
    return local_commands[LEAF_COPIES]->prefetch(upstream_state(call->session->host->upstream, LEAF_COPIES), call, use);
}

static void follow_options(struct host *h) { copies_follow_options(host_copies(h)); }

const struct destination_kind leaf_destination = {.carrier = &leaf_carrier,
                                                  .put_down_error = forwarding_put_down_error,
                                                  .follow_options = follow_options,
                                                  .run = run,
                                                  .can_batch = can_batch,
                                                  .prefetch = prefetch};
