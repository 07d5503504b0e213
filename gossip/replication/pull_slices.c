/* Does the work of pulls on large shards in slices: the asker's finer sums, the sender's pieces, and the merge of the answer. Gossip pauses
 * after each step, since the clients that wait for the shard would not get it otherwise. */
#include "gossip/replication/pull_slices.h"

#include "gossip/members/flow.h"

#define SLOW_MS 10       /* the retry interval for a shard that a slow script holds */
#define KEEP_LOG_MS 3000 /* plus four round trips */
/* A piece's size per millisecond of round trip. A larger piece would only keep the asker's gossip busy for longer. */
#define PIECE_BYTES_MS (256U << 10)

static void go_on_by(struct gossip *g, int64_t at_us) {
    if (at_us < g->replication->pulls.slices_us) g->replication->pulls.slices_us = at_us;
}

void pull_slices_soon(struct gossip *g) { go_on_by(g, g->config.clock.now(g->config.clock.self).mono_us + g->config.slice_pause_us); }

static bool enter(struct gossip *g, uint32_t s) {
    if (shard_view_try_lock_merging(g, s)) return true;
    go_on_by(g, g->now.mono_us + SLOW_MS * MS);
    return false;
}

/* ------------------------------------------------------------------ the asker */

static void count_merge(struct gossip *g, struct shard_view *v) {
    queues_count(g->config.queues, QUEUE_PIECES, &v->slices.counted, v->slices.merge ? merge_bytes(v->slices.merge) : 0);
}

/* The merge counts as a running pull, so the limit on pulls also bounds the memory of merges. */
void pull_slices_merge(struct gossip *g, uint32_t shard, struct merge **merge, bool is_far) {
    struct shard_view *v = &g->replication->shards[shard];
    assert(!v->slices.merge);
    v->slices.merge = *merge;
    *merge = NULL;
    v->slices.is_far = is_far;
    g->replication->pulls.running++;
    count_merge(g, v);
    shard_view_changed(g, shard);
    pull_slices_soon(g);
}

static void end_merge(struct gossip *g, struct shard_view *v) {
    assert(g->replication->pulls.running > 0);
    merge_free(v->slices.merge);
    v->slices.merge = NULL;
    count_merge(g, v);
    g->replication->pulls.running--;
    g->replication->pulls.next_us = g->now.mono_us;
}

/* The continue_ functions unlock the shard. */
static void continue_merge(struct gossip *g, uint32_t s) {
    struct shard_view *v = &g->replication->shards[s];
    bool goes_on = shard_merge_slice(g->config.shards[s]) || merge_uses_slice(v->slices.merge);
    count_merge(g, v);
    shard_unlock(g->config.shards[s]);
    if (goes_on) return;
    end_merge(g, v);
    pull_merged(g, s, v->slices.is_far);
    for (uint32_t i = 0; i < g->member_count && !atomic_load(&g->paused); i++)
        if (g->members[i]->replication->pulls.request_count) requests_serve(g, g->members[i]);
}

static void continue_sums(struct gossip *g, uint32_t s) {
    struct pull *p = &g->replication->shards[s].pull;
    bool is_done = fine_sums_slice(p->sums);
    shard_unlock(g->config.shards[s]);
    if (!is_done) return;
    fine_sums_ask(p->sums, &p->asked);
    fine_sums_free(p->sums);
    p->sums = NULL;
    p->scan_ms = (uint32_t)((g->now.mono_us - p->asked_us) / MS);
    struct member *m = member_find(g, p->peer);
    if (m && m->up && !atomic_load(&g->paused)) pull_send(g, s, m);
}

static bool continue_pulls(struct gossip *g) {
    for (uint32_t i = 0; i < g->config.shard_count; i++) {
        uint32_t s = (g->replication->pulls.slice_turn + i) % g->config.shard_count;
        const struct shard_view *v = &g->replication->shards[s];
        if (!(v->slices.merge || v->pull.sums) || !enter(g, s)) continue;
        (v->slices.merge ? continue_merge : continue_sums)(g, s);
        g->replication->pulls.slice_turn = s + 1;
        return true;
    }
    return false;
}

/* ----------------------------------------------------------------- the sender */

struct sliced_answer {
    struct fine_sums *sums;
    struct wire_writer message;
    size_t form_at;
};

void pull_slices_answer(struct gossip *g, struct pull_request *request) {
    assert(!request->sliced);
    struct sliced_answer *a = request->sliced = mem_zero(1, sizeof *a);
    message_begin(g, &a->message, MESSAGE_ANSWER);
    wire_u64(&a->message, request->shard + 1);
    wire_u64(&a->message, request->token);
    a->form_at = a->message.body.len;
    wire_u64(&a->message, ANSWER_FOLLOWS);
    pull_slices_soon(g);
}

void sliced_answer_free(struct sliced_answer *a) {
    if (!a) return;
    fine_sums_free(a->sums);
    wire_fini(&a->message);
    mem_free(a);
}

static void keep_log(struct gossip *g, uint32_t s, int64_t until_us) {
    int64_t *keeps_us = &g->replication->shards[s].slices.keeps_log_us;
    if (!*keeps_us != !until_us) shard_keep_log(g->config.shards[s], until_us != 0);
    if (!until_us || until_us > *keeps_us) *keeps_us = until_us;
}

void pull_slices_expect(struct gossip *g, uint32_t shard) {
    keep_log(g, shard, g->now.mono_us + KEEP_LOG_MS * MS);
    go_on_by(g, g->now.mono_us + KEEP_LOG_MS * MS);
}

/* True if the answer needs no further sums. Otherwise it computes one slice of them. */
static bool has_sums(struct shard *shard, struct pull_request *request) {
    struct sliced_answer *a = request->sliced;
    if (request->rest.len || (!a->sums && !shard_needs_fine_sums(shard, &request->summary))) return true;
    if (!a->sums) a->sums = fine_sums_begin(shard, &request->summary.refinement);
    if (fine_sums_slice(a->sums)) fine_sums_answer(a->sums, &request->summary, &request->rest);
    return false;
}

/* False if the piece is not complete yet. */
static bool write_slice(struct gossip *g, const struct member *m, struct pull_request *request, enum status *status) {
    struct wire_writer *w = &request->sliced->message;
    uint64_t most = piece_bytes_for(g, m), enough = PIECE_BYTES_MS * (uint64_t)(1 + round_trip_us(m) / MS);
    uint64_t so_far = w->body.len - request->sliced->form_at - 1;
    bool may_grow;
    call_before_send(g, request->shard);
    *status = shard_write_slice(g->config.shards[request->shard], w, &request->summary, &request->rest, most > so_far ? most - so_far : 1,
                                &may_grow);
    if (!may_grow || w->body.len >= most || w->body.len >= enough) return true;
    piece_reopen(w);
    return false;
}

/* Unlocks the shard. */
static void continue_answer(struct gossip *g, struct member *m, struct pull_request *request) {
    struct member_pulls *p = &m->replication->pulls;
    struct sliced_answer *a = request->sliced;
    uint32_t s = request->shard;
    enum status status = STATUS_OK;
    assert(request < p->requests + p->request_count);
    keep_log(g, s, g->now.mono_us + KEEP_LOG_MS * MS + 4 * round_trip_us(m));
    bool is_complete = has_sums(g->config.shards[s], request) && write_slice(g, m, request, &status);
    shard_unlock(g->config.shards[s]);
    if (!is_complete) return;
    bool is_last = answer_end(g, &a->message, a->form_at, request, status);
    g->replication->shards[s].slices.failures += status != STATUS_OK;
    if (is_last) g->replication->shards[s].slices.failures = 0;
    struct wire_writer message = a->message;
    wire_init(&a->message, g->config.replicas);
    pull_request_fini(request);
    memmove(request, request + 1, (size_t)(p->requests + --p->request_count - request) * sizeof *request);
    wire_u64(&message, 0);
    transfer_send(g, m, &message);
    flow_owe(g, m, TRAFFIC_ANSWERS, p->request_count);
    if (is_last) uses_send_all(g, m, s);
}

static bool continue_answers(struct gossip *g, struct member *m) {
    const struct member_pulls *p = &m->replication->pulls;
    for (uint32_t i = 0; i < p->request_count && m->up; i++) {
        struct pull_request *request = &p->requests[i];
        if (!request->sliced) continue;
        go_on_by(g, g->now.mono_us + SLOW_MS * MS);
        if (atomic_load(&g->paused) || !has_room_for_answer(g, m) || !shard_view_try_lock(g, request->shard)) continue;
        continue_answer(g, m, request);
        return true;
    }
    return false;
}

/* ---------------------------------------------------------------------- steps */

/* Members take turns, so that one step has one slice however many of them pull. */
void pull_slices_tick(struct gossip *g) {
    if (g->now.mono_us < g->replication->pulls.slices_us) return;
    g->replication->pulls.slices_us = INT64_MAX;
    bool has_pulled = continue_pulls(g), has_answered = false;
    for (uint32_t i = 0; i < g->member_count && !has_answered; i++)
        has_answered = continue_answers(g, g->members[g->replication->pulls.answer_turn++ % g->member_count]);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        int64_t until_us = g->replication->shards[s].slices.keeps_log_us;
        if (until_us > g->now.mono_us)
            go_on_by(g, until_us);
        else
            keep_log(g, s, 0);
    }
    if (!has_pulled && !has_answered) return;
    g->replication->pulls.slices_us = INT64_MAX;
    pull_slices_soon(g);
}

void pull_slices_forget(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (g->replication->shards[s].slices.merge) end_merge(g, &g->replication->shards[s]);
        keep_log(g, s, 0);
    }
}
