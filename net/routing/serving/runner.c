#include "net/routing/serving/runner.h"

#include <stdio.h>

#include "core/minmax.h"
#include "persist/disk/keeper.h"

/* Replies in a session's `out` do not count against its connection yet, so a turn and a step make few. */
#define TURN_BYTES (64U << 10)
#define STEP_BYTES (256U << 10)
#define POLL_US 100
#define POLL_US_MAX 50000

/* --------------------------------------------------------------- scheduling */

static void move(struct remote_session *s, struct fifo *to) {
    if (s->queue == to) return;
    if (s->queue) fifo_remove(s->queue, &s->link);
    if (to) fifo_add(to, &s->link, s);
    s->queue = to;
}

static void schedule(struct remote_session *s) {
    if (!s->is_stopped && !remote_session_is_aside(s)) move(s, &s->runner->runnable);
}

void runner_wake(struct runner *r) {
    if (!atomic_exchange(&r->is_woken, true) && r->thread.wake) r->thread.wake(r->thread.arg);
}

bool runner_take_wake(struct runner *r) { return atomic_load(&r->is_woken) && atomic_exchange(&r->is_woken, false); }

void remote_session_wake(struct remote_session *s) {
    if (!s->runner->runnable.first) runner_wake(s->runner);
    schedule(s);
}

void remote_session_add(struct remote_session *s, struct remote_task *t) {
    t->next = NULL;
    *s->end = t;
    s->end = &t->next;
    if (!s->unseen) s->unseen = t;
}

struct remote_task *remote_session_take(struct remote_session *s) {
    struct remote_task *t = s->first;
    if (!t) return NULL;
    if (s->unseen == t) s->unseen = t->next;
    if (!(s->first = t->next)) s->end = &s->first;
    return t;
}

/* ------------------------------------------------------------- flow control */

void remote_session_begin_batch(struct remote_session *s) {
    s->unread_bytes = 0;
    s->unblock = UNBLOCK_NONE;
}

void remote_session_pause(struct remote_session *s, enum pause_reason reason, bool is_paused) {
    if (s->pauses == reason && !is_paused) remote_session_wake(s);
    s->pauses = is_paused ? s->pauses | reason : s->pauses & ~(unsigned)reason;
}

void remote_session_resume(struct remote_session *s) {
    s->unread_bytes = 0;
    remote_session_pause(s, PAUSE_UNREAD, false);
}

/* A session that has just filled the connection stalls in its next turn, behind the sessions that have had none. */
void remote_session_stall(struct remote_session *s, struct fifo *stalled) { move(s, s->turn.session ? &s->runner->runnable : stalled); }

/* The stalled sessions have waited longest, so they go ahead of the runnable ones. */
void runner_unstall(struct runner *r, struct fifo *stalled) {
    while (stalled->first && r->runnable.first) move(r->runnable.first->item, stalled);
    while (stalled->first) move(stalled->first->item, &r->runnable);
}

/* ------------------------------------------------------------- slow scripts */

static void rejoin(struct remote_session *s) {
    worker_rejoin(&s->runner->worker, s->client);
    s->runner->owes_commit |= s->owes_commit; /* replies that are still in `out` have missed the result of the other thread's commit */
    move(s, NULL);
}

static void step_aside(void *session) {
    struct remote_session *s = session;
    struct runner *r = s->runner;
    if (remote_session_is_aside(s)) return;
    move(s, &r->aside);
    s->owes_commit = s->client->unsettled.listed;
    r->owes_commit |= s->owes_commit;
    worker_drop_ready(&r->worker, s->client);
    worker_split(s->client);
    runner_wake(r); /* the new thread sends the replies so far */
    if (!r->thread.step_aside(r->thread.arg)) rejoin(s);
}

static void come_back(struct remote_session *s) {
    s->runner->thread.come_back(s->runner->thread.arg);
    rejoin(s);
    runner_wake(s->runner); /* for the input that has waited for this session */
}

/* ----------------------------------------------------------------- commands */

static void begin_turn(struct remote_session *s) {
    if (!s->turn.session) turn_begin(&s->turn, s->client, &s->out);
}

/* Decoders handle a failed commit themselves, so worker_commit gets no replies to rewrite. */
static void end_command(struct remote_session *s) {
    struct session *c = s->client;
    if (remote_session_is_aside(s)) come_back(s);
    s->has_written = c->unsettled.places.len;
    if (s->has_written) worker_add_unsettled(c->worker, c);
    c->unsettled.places.len = 0;
}

void remote_session_run(struct remote_session *s, struct call *call) {
    begin_turn(s);
    request_run(&s->turn, call);
    end_command(s);
}

bool remote_session_retry(struct remote_session *s) {
    bool has_replied = request_retry(s->client, &s->out);
    end_command(s);
    if (has_replied) s->parked_us = 0;
    return has_replied;
}

/* An earlier script of the batch may be parked too, and must not be unblocked. */
static void try_unblock(struct remote_session *s) {
    const struct command *c = s->unblock ? s->client->last : NULL;
    bool blocks = c && (c->flags & COMMAND_WAITS || c->fan_out == FAN_OUT_WRITES || c->fan_out == FAN_OUT_AWAIT);
    if (blocks && wait_unblock(s->client, s->unblock == UNBLOCK_ERROR)) s->unblock = UNBLOCK_NONE;
}

void remote_session_unblock(struct remote_session *s, bool with_error) {
    s->unblock = with_error ? UNBLOCK_ERROR : UNBLOCK_TIMEOUT;
    if (!remote_session_is_aside(s)) try_unblock(s);
}

/* A wait without `is_woken` never wakes the runner, so the session polls, with backoff. */
static void keep_parked(struct remote_session *s) {
    int64_t due_us = s->client->wait.due_us;
    if (!s->client->wait.reason->is_woken) {
        int64_t now_us = node_now(s->client->host->node).mono_us;
        if (!s->parked_us) s->parked_us = now_us;
        due_us = min_i64(due_us, now_us + min_i64(POLL_US + (now_us - s->parked_us) / 8, POLL_US_MAX));
    }
    deadlines_set(&s->runner->deadlines, &s->due, due_us);
    for (; s->unseen && lookahead_is_wanted(s->client); s->unseen = s->unseen->next) s->decoder->look_ahead(s, s->unseen);
    try_unblock(s);
}

void remote_put_exec_abort(struct buf *out, struct bytes error) {
    buf_put_str(out, "-EXECABORT Transaction discarded because of: ");
    buf_put(out, error.data + 1, error.len - 1);
}

/* -------------------------------------------------------------------- turns */

bool remote_session_may_begin(struct remote_session *s) {
    const struct session *c = s->client;
    if (s->is_stopped || s->runner->is_halted || s->pauses || c->closing || c->wait.parked) return false;
    if (s->out.len >= TURN_BYTES || (s->turn.session && c->yields)) {
        schedule(s);
        return false;
    }
    if (!s->decoder->has_room(s)) return false;
    begin_turn(s);
    return true;
}

void remote_session_end_turn(struct remote_session *s) {
    if (s->turn.session) turn_end(&s->turn);
    s->turn.session = NULL;
    if (s->client->wait.parked) keep_parked(s);
    s->decoder->end_turn(s);
}

/* Returns the bytes of replies that the decoder has not taken. */
static size_t give_turn(struct remote_session *s) {
    move(s, NULL);
    deadlines_clear(&s->runner->deadlines, &s->due);
    s->step = s->runner->steps;
    if (!login_is_current(&s->client->login)) login_look(s->client); /* only listed sessions are told when their user changes */
    if (s->client->wait.parked) s->decoder->retry(s);
    while (s->first && remote_session_may_begin(s)) s->decoder->begin(s, remote_session_take(s));
    size_t bytes = s->out.len;
    remote_session_end_turn(s);
    return bytes;
}

static struct remote_session *next_runnable(struct runner *r) {
    for (struct session *c; (c = worker_next_ready(&r->worker));) {
        schedule(c->owner);
        if (r->catch_up) r->catch_up(r);
    }
    return r->runnable.first && !r->is_halted ? r->runnable.first->item : NULL;
}

void runner_step(struct runner *r, int64_t now_us) {
    size_t bytes = 0;
    r->steps++;
    for (struct deadline *first; (first = deadlines_first(&r->deadlines)) && first->at_us <= now_us;) {
        deadlines_clear(&r->deadlines, first);
        schedule((struct remote_session *)first);
    }
    for (struct remote_session *s; (s = next_runnable(r)) && s->step != r->steps && bytes < STEP_BYTES;) bytes += give_turn(s);
}

int64_t runner_due_us(const struct runner *r, int64_t now_us) {
    const struct deadline *first = deadlines_first(&r->deadlines);
    return r->runnable.first ? now_us : first ? max_i64(first->at_us, now_us) : INT64_MAX;
}

static void note_commit(struct runner *r, enum status status) {
    if (status != STATUS_OK) r->failure = status;
}

enum status runner_commit(struct runner *r) {
    if (r->owes_commit) note_commit(r, keeper_commit(r->worker.host->node->keeper));
    note_commit(r, worker_commit(&r->worker));
    enum status status = r->failure;
    r->owes_commit = false;
    r->failure = STATUS_OK;
    return status;
}

/* ----------------------------------------------------------------- lifetime */

static void wake(void *runner) { runner_wake(runner); }

void runner_init_worker(struct runner *r, struct host *h) {
    worker_init_aside(&r->worker, h);
    r->worker.outboxes.wake = wake;
    r->worker.outboxes.arg = r;
}

struct session *session_new_unlisted(struct worker *w, const char *peer) {
    struct session *c = mem_alloc(sizeof *c);
    *c = (struct session){w->host, w, .counts = w->counts, .authenticated = true, .shown = {.queued = -1, .redirect = -1}};
    snprintf(c->peer, sizeof c->peer, "%s", peer);
    c->active_us = c->since_us = c->vouched_us = node_now(w->host->node).mono_us;
    login_init(c);
    return c;
}

void remote_session_init(struct remote_session *s, struct runner *r, const struct decoder *decoder, const char *peer) {
    *s = (struct remote_session){.runner = r, .decoder = decoder, .client = session_new_unlisted(&r->worker, peer), .end = &s->first};
    s->client->owner = s;
    if (r->thread.step_aside) s->client->takes_long = step_aside;
}

void remote_session_stop(struct remote_session *s) {
    s->is_stopped = true;
    if (!remote_session_is_aside(s)) move(s, NULL);
}

void remote_session_fini(struct remote_session *s) {
    struct runner *r = s->runner;
    assert(!remote_session_is_aside(s));
    remote_session_stop(s);
    deadlines_clear(&r->deadlines, &s->due);
    s->client->takes_long = NULL;
    if (s->client->unsettled.listed || wait_must_end(&s->client->wait)) note_commit(r, worker_commit(&r->worker));
    request_finish(s->client);
    session_free(s->client);
    buf_fini(&s->out);
}
