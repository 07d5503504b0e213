/* Anti-entropy: pulls a shard's missing writes from a peer, and answers the pulls of peers. For each shard there is one pull at a time.
 * gossip/WALKTHROUGHS.md follows a pull, and gossip/MESSAGES.md has the fields of PULL and ANSWER. */
#include <assert.h>

#include "core/minmax.h"
#include "gossip/members/bundles.h"
#include "gossip/replication/long_holds.h"
#include "gossip/eviction/prefixes.h"
#include "gossip/replication/pull_slices.h"
#include "gossip/eviction/elsewhere.h"
#include "lattice/invalidation/cache_keys.h"
#include "lattice/replication/missed_patches.h"
#include "lattice/replication/reserved.h"

#define FAR_PATIENCE_MS 1000       /* how long nodes wait for their region's first node to fetch what all lack */
#define FAR_PATIENCE_MS_MOST 30000 /* the longest wait, while that node reports catching up */
#define PULL_TICK_MS 20
#define PULL_TIMEOUT_MS 1000
#define PULL_TIMEOUT_MS_MAX 16000
#define RESERVED_MS 20000
#define PULLS_MAX 32u
#define FAR_PULLS_MAX REQUESTS_MAX
#define USUAL_SHARDS 256u
#define BOUNDED_BYTES_MIN (32u << 20)    /* a node with less maxmemory has no memory bound */
#define ANSWERS_BYTES (64u << 10)        /* small answers are sent together, in messages of about this size */
#define REQUESTS_OUTBOX_BYTES (1u << 20) /* no pull is answered while the peer's outbox is this full */

void shard_view_behind(struct gossip *g, uint32_t shard, int64_t grace_us) {
    struct shard_view *v = &g->replication->shards[shard];
    int64_t at = g->now.mono_us + grace_us;
    if (!v->behind_since_us || at < v->behind_since_us) v->behind_since_us = at;
    if (v->behind_since_us < g->replication->pulls.next_us) g->replication->pulls.next_us = v->behind_since_us;
    v->awaits_deltas = false;
}

void shard_view_awaits(struct gossip *g, uint32_t shard, int64_t grace_us) {
    struct shard_view *v = &g->replication->shards[shard];
    bool awaits = !v->behind_since_us || v->awaits_deltas;
    if (!v->behind_since_us) {
        vclock_replace(&v->had, &v->applied);
        v->had_bytes = g->stats.bytes_received;
    }
    shard_view_behind(g, shard, grace_us);
    v->awaits_deltas = awaits;
}

/* True if the shard lacks wanted writes of some replica, and none of its writes has come since `before`. */
static bool has_stalled(const struct shard_view *v, const struct vclock *wanted, const struct vclock *before) {
    VCLOCK_EACH(e, wanted) {
        uint64_t have = vclock_get(&v->applied, e->replica);
        if (have < e->counter && have == vclock_get(before, e->replica)) return true;
    }
    return false;
}

#define BUSY_BYTES (64U << 10) /* received in one wait. With less traffic, a pull costs little */

/* True if the node is busy, and writes of each replica that the shard lacks have come during the wait. */
static bool gets_deltas(const struct gossip *g, uint32_t s) {
    const struct shard_view *v = &g->replication->shards[s];
    for (uint32_t i = 0; i < g->member_count; i++)
        if (member_counts(g->members[i]) && has_stalled(v, &g->members[i]->replication->digests.latest[s], &v->had)) return false;
    return g->stats.bytes_received - v->had_bytes >= BUSY_BYTES;
}

/* A busy shard is a little behind the latest digest at any time. A pull would get the same writes twice, or compare a whole collection. */
static void extend_wait(struct gossip *g, uint32_t s) {
    struct shard_view *v = &g->replication->shards[s];
    if (!v->awaits_deltas || !v->behind_since_us || v->behind_since_us > g->now.mono_us) return;
    shard_view_look(g, s);
    v->awaits_deltas = gets_deltas(g, s);
    if (!v->awaits_deltas) return;
    v->behind_since_us = 0;
    shard_view_awaits(g, s, BEHIND_GRACE_MS * MS);
}

static void count_pieces(struct gossip *g, struct pull *p, uint64_t bytes) {
    queues_count(g->config.queues, QUEUE_PIECES, &p->counted, bytes);
}

static void pull_end(struct gossip *g, struct shard_view *v) {
    assert(!v->pull.token || g->replication->pulls.running > 0);
    count_pieces(g, &v->pull, 0);
    if (v->pull.token) g->replication->pulls.running--;
    shard_summary_fini(&v->pull.asked);
    vclock_fini(&v->pull.wanted);
    if (v->pull.received) merge_free(v->pull.received);
    fine_sums_free(v->pull.sums);
    buf_fini(&v->pull.rest);
    v->pull = (struct pull){0};
}

void pulls_forget(struct gossip *g, struct member *m) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        struct pull *p = &g->replication->shards[s].pull;
        if (p->token && replica_id_compare(p->peer, m->id) == 0) pull_end(g, &g->replication->shards[s]);
    }
}

void pulls_forget_all(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) pull_end(g, &g->replication->shards[s]);
    for (uint32_t s = 0; s < g->config.shard_count; s++) early_drop(g, s);
    for (uint32_t i = 0; i < g->member_count; i++) deferred_drop(g, g->members[i]);
    pull_slices_forget(g);
}

void pulls_linked(struct gossip *g, struct member *m) {
    (void)g;
    m->replication->pulls.timeout_us = 0;
}

static int64_t pull_timeout_us(const struct member *m) {
    return m->replication->pulls.timeout_us ? m->replication->pulls.timeout_us : PULL_TIMEOUT_MS * MS;
}

/* Doubles the timeout for a member that answers too late. Otherwise pulls would time out again and again, while their answers fill the
 * link. If several pulls time out together, this happens once. */
static void raise_pull_timeout(struct gossip *g, struct member *m, int64_t asked_us) {
    if (asked_us < m->replication->pulls.timeout_raised_us) return;
    m->replication->pulls.timeout_raised_us = g->now.mono_us;
    m->replication->pulls.timeout_us = 2 * pull_timeout_us(m);
    if (m->replication->pulls.timeout_us > PULL_TIMEOUT_MS_MAX * MS) m->replication->pulls.timeout_us = PULL_TIMEOUT_MS_MAX * MS;
}

/* Tokens differ between processes of a node, or an attacker could replay an old answer that has fewer writes. */
static uint64_t next_token(struct gossip *g) { return mix(++g->transfer.message_number, g->config.self.incarnation) | 1; }

static const struct shard_summary nothing;

static void write_pull(struct gossip *g, struct wire_writer *w, uint32_t s) {
    struct shard_view *v = &g->replication->shards[s];
    assert(v->pull.token);
    v->pull.asked_us = g->now.mono_us;
    wire_u64(w, s + 1);
    wire_u64(w, v->pull.token);
    /* An empty summary requests everything. */
    shard_write_summary(w, v->wants_everything || v->pull.rest.len ? &nothing : &v->pull.asked);
    wire_bytes(w, buf_bytes(&v->pull.rest));
}

/* Also asks for the next piece of a long answer, or again for the same one. If both copies arrive, only one is used. */
void pull_send(struct gossip *g, uint32_t shard, struct member *m) {
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_PULL);
    write_pull(g, &w, shard);
    wire_u64(&w, 0);
    transfer_send(g, m, &w);
}

#define REPEATS_MAX 8u
#define SCANS_AWAITED 4 /* the sender may read its shard twice before its first piece, and may be slower */

/* A member answers in order. While its answers to earlier pulls keep coming it is only slow, and asking again would add to its load. */
static bool is_awaited(struct gossip *g, struct member *m, const struct pull *p) {
    if (g->now.mono_us - p->asked_us < SCANS_AWAITED * (int64_t)p->scan_ms * MS) return true;
    if (member_has_flow(m)) return !flow_is_overdue(g, m, TRAFFIC_ANSWERS, p->asked_us, PULL_TIMEOUT_MS * MS);
    int64_t since = m->transfer.progress_us > p->asked_us ? m->transfer.progress_us : p->asked_us;
    const struct member_pulls *last = &m->replication->pulls;
    if (last->answered_asked_us <= p->asked_us && last->answered_us > since) since = last->answered_us;
    return g->now.mono_us - since < pull_timeout_us(m);
}

static void pulls_expire(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        struct shard_view *v = &g->replication->shards[s];
        if (!v->pull.token) continue;
        struct member *m = member_find(g, v->pull.peer);
        if (m && m->up && (v->pull.sums || is_awaited(g, m, &v->pull))) continue;
        if (m && m->up) raise_pull_timeout(g, m, v->pull.asked_us);
        g->stats.pulls_failed++;
        bool may_be_scanning = m && v->pull.scan_ms && member_has_link(g, m); /* a new token would restart its scan */
        if (m && m->up && (v->pull.received || may_be_scanning) && v->pull.repeats++ < REPEATS_MAX)
            pull_send(g, s, m);
        else
            pull_end(g, v);
    }
}

/* Unlocks the shard, which the caller has locked. False: the pull is sent later. */
static bool begin_pull(struct gossip *g, uint32_t s, const struct member *m) {
    struct shard_view *v = &g->replication->shards[s];
    struct shard *shard = g->config.shards[s];
    assert(!v->pull.token);
    v->pull = (struct pull){.token = next_token(g), .peer = m->id, .asked_us = g->now.mono_us};
    vclock_copy(&v->pull.wanted, &m->replication->digests.latest[s]);
    g->replication->pulls.running++;
    g->stats.pulls_sent++;
    bool is_fine = v->wants_cells && v->refinement.bits;
    if (is_fine && shard_is_large(shard)) v->pull.sums = fine_sums_begin(shard, &v->refinement);
    if (is_fine && !v->pull.sums) {
        long_hold_begin(shard, 0);
        shard_summarise_finely(shard, &v->refinement, &v->pull.asked);
    } else {
        shard_summarise(shard, v->wants_cells, &v->pull.asked);
    }
    long_hold_unlock(shard);
    if (v->pull.sums) pull_slices_soon(g);
    return !v->pull.sums;
}

/* The answers of all running pulls are in memory together. Where shards are few and large, fewer fit into the memory bound. */
static uint32_t pulls_max(const struct gossip *g, const struct member *m) {
    uint32_t most = member_has_flow(m) ? FAR_PULLS_MAX : PULLS_MAX;
    bool is_bounded = g->config.queues && atomic_load(&g->config.queues->maxmemory) >= BOUNDED_BYTES_MIN;
    return is_bounded ? (uint32_t)min_u64(most, 2 + most * g->config.shard_count / USUAL_SHARDS) : most;
}

static bool wants_pull(struct gossip *g, const struct member *m, uint32_t s, int64_t patience_us) {
    const struct shard_view *v = &g->replication->shards[s];
    return v->behind_since_us && v->behind_since_us + patience_us <= g->now.mono_us && !v->pull.token &&
           g->replication->pulls.running < pulls_max(g, m);
}

/* True if the shard should be pulled from this member. After an audit, only the member that differed can repair it, while that one is
 * up. */
static bool is_source(struct gossip *g, const struct member *m, uint32_t s) {
    const struct shard_view *v = &g->replication->shards[s];
    if (!v->wants_everything) return is_ahead(g, m, s);
    const struct member *other = member_find(g, v->differs_from);
    return !other || other == m || !other->up || !member_counts(other) || !history_is_shared(g, other);
}

/* An answer may touch any key, so it waits while one is reserved (lattice/replication/reserved.h). The wait is bounded, since commands may
 * never pause. Unlocks the shard if it returns true. */
static bool waits_for_command(struct gossip *g, uint32_t s) {
    bool waits = !shard_ask_quiet(g->config.shards[s], NULL, g->now.mono_us) &&
                 g->now.mono_us - g->replication->shards[s].behind_since_us < RESERVED_MS * MS;
    if (waits) shard_unlock(g->config.shards[s]);
    return waits;
}

/* Shards take turns, so that busy ones do not keep the others from pulling. */
static void pull_from(struct gossip *g, struct member *m, int64_t patience_us) {
    struct wire_writer w;
    bool open = false;
    bool is_silent = !member_has_link(g, m) && m->unlinked_us > m->last_message_us; /* a late echo alone may be a long queue */
    if (is_silent || !history_is_shared(g, m)) return;
    for (uint32_t i = 0, first = g->replication->pulls.turn; i < g->config.shard_count; i++) {
        uint32_t s = (first + i) % g->config.shard_count;
        if (!wants_pull(g, m, s, patience_us)) continue;
        shard_view_look(g, s);
        if (!is_source(g, m, s) || deferred_delays_pull(g, s) || stable_delays_pull(g, s, m)) continue;
        if (!shard_view_try_lock(g, s) || waits_for_command(g, s)) continue;
        if (!open && !g->own.joined && (own_maxmemory(g) != UINT64_MAX || gossip_spill_memory(g)))
            maxmemory_send(g, m, true); /* so that the answers fit this node's memory */
        g->replication->pulls.turn = s + 1;
        if (!begin_pull(g, s, m)) continue;
        if (!open) message_begin(g, &w, MESSAGE_PULL);
        open = true;
        write_pull(g, &w, s);
    }
    if (!open) return;
    wire_u64(&w, 0);
    transfer_send(g, m, &w);
}

void pulls_hurry(struct gossip *g, struct member *from, uint32_t shard, int64_t silent_us) {
    struct shard_view *v = &g->replication->shards[shard];
    const struct member *asked = v->pull.token ? member_find(g, v->pull.peer) : NULL;
    if (asked && asked != from && g->now.mono_us - asked->last_message_us > silent_us) pull_end(g, v);
    shard_view_behind(g, shard, 0);
    if (!v->pull.token) pull_from(g, from, 0);
}

/* Cancels a planned pull if deltas have closed the gap to all members. */
static void check_behind(struct gossip *g, uint32_t s) {
    struct shard_view *v = &g->replication->shards[s];
    if (!v->behind_since_us || v->pull.token || v->slices.merge || v->wants_everything) return;
    shard_view_look(g, s);
    for (uint32_t i = 0; i < g->member_count; i++)
        if (member_counts(g->members[i]) && is_ahead(g, g->members[i], s)) return;
    v->behind_since_us = 0;
    v->wants_cells = false;
    if (g->relay.region_count)
        early_apply(g, s);
    else
        early_drop(g, s);
}

static int64_t far_patience_us(const struct gossip *g) {
    const struct member *first = first_near(g);
    if (!first) return 0;
    return (first->far_state.catches_up && !first->unreached.len ? FAR_PATIENCE_MS_MOST : FAR_PATIENCE_MS) * MS;
}

/* A small node would send ghosts for small values too, and these would be fetched behind all large ones. */
static bool has_larger_neighbour(const struct gossip *g, const struct member *m) {
    for (uint32_t i = 0; i < g->known_count && maxmemory_of(m) < own_maxmemory(g); i++) {
        const struct member *other = g->known[i];
        if (member_may_hold(other) && maxmemory_of(other) > maxmemory_of(m) && strcmp(other->region, m->region) == 0) return true;
    }
    return false;
}

static bool is_asked_earlier(const struct gossip *g, const struct member *a, const struct member *b) {
    bool is_small = maxmemory_of(a) < own_maxmemory(g);
    return is_small != (maxmemory_of(b) < own_maxmemory(g)) ? !is_small : a->ack_us < b->ack_us;
}

/* Asks this region's members in random order, but smaller ones last, since they would send ghosts. Then other regions, nearest first. */
static void pull_from_all(struct gossip *g) {
    struct member *far[MEMBERS_MAX];
    uint32_t first = g->member_count ? (uint32_t)rng_below(&g->rng, g->member_count) : 0, count = 0;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[(first + i) % g->member_count];
        if (!m->up || !member_counts(m)) continue;
        if (m->near) {
            if (maxmemory_of(m) >= own_maxmemory(g)) pull_from(g, m, 0);
            continue;
        }
        uint32_t at = count++;
        for (; at && is_asked_earlier(g, m, far[at - 1]); at--) far[at] = far[at - 1];
        far[at] = m;
    }
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[(first + i) % g->member_count];
        if (m->up && member_counts(m) && m->near && maxmemory_of(m) < own_maxmemory(g)) pull_from(g, m, 0);
    }
    int64_t patience_us = count ? far_patience_us(g) : 0;
    for (uint32_t i = 0; i < count; i++) pull_from(g, far[i], patience_us + (has_larger_neighbour(g, far[i]) ? FAR_PATIENCE_MS * MS : 0));
}

int64_t pulls_tick(struct gossip *g) {
    if (g->now.mono_us < g->replication->pulls.next_us) return g->replication->pulls.next_us;
    deferred_retry(g);
    pulls_expire(g);
    for (uint32_t s = 0; s < g->config.shard_count; s++) extend_wait(g, s);
    pull_from_all(g);
    bool waiting = g->replication->pulls.running || g->replication->pulls.deferred_count;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        check_behind(g, s);
        waiting = waiting || g->replication->shards[s].behind_since_us;
    }
    g->own.far_state.catches_up = g->replication->pulls.running || (waiting && flows_news_delay_us(g));
    if (g->own.far_state.catches_up && cache_keys_are_set(g->config.cache_keys))
        time_raise(&g->config.cache_keys->behind_ms, g->now.wall_ms);
    if (!waiting) g->replication->pulls.turn = 0;
    g->replication->pulls.next_us = waiting ? g->now.mono_us + PULL_TICK_MS * MS : INT64_MAX;
    return g->replication->pulls.next_us;
}

/* ------------------------------------------------------- answering pulls */

void pull_request_fini(struct pull_request *request) {
    shard_summary_fini(&request->summary);
    buf_fini(&request->rest);
    sliced_answer_free(request->sliced);
}

void pulls_begin(struct gossip *g, struct member *m) {
    assert(!m->replication->pulls.requests);
    uint32_t most = g->config.shard_count < REQUESTS_MAX ? g->config.shard_count : REQUESTS_MAX; /* at most one pull waits for each shard */
    m->replication->pulls.requests = mem_alloc(most * sizeof *m->replication->pulls.requests);
}

void pulls_end(struct gossip *g, struct member *m) {
    struct member_pulls *p = &m->replication->pulls;
    deferred_drop(g, m);
    for (uint32_t i = 0; i < p->request_count; i++) pull_request_fini(&p->requests[i]);
    mem_free(p->requests);
    *p = (struct member_pulls){.timeout_raised_us = p->timeout_raised_us};
}

/* NULL if there is no room, or the pull repeats one whose slices are under way. */
static struct pull_request *request_slot(struct member_pulls *p, uint32_t shard, uint64_t token) {
    assert(p->requests); /* the member is present */
    for (uint32_t i = 0; i < p->request_count; i++) {
        if (p->requests[i].shard != shard) continue;
        if (p->requests[i].sliced && p->requests[i].token == token) return NULL;
        pull_request_fini(&p->requests[i]);
        return &p->requests[i];
    }
    return p->request_count < REQUESTS_MAX ? &p->requests[p->request_count++] : NULL;
}

/* A smaller node would evict most of a long answer, after it has needed the memory for all of it. So it gets values for half of the shard's
 * share of its memory, and ghosts for the others. */
static uint64_t value_bytes_for(const struct gossip *g, const struct member *m) {
    uint64_t memory = m->replication->room.spill_memory    ? m->replication->room.spill_memory
                      : maxmemory_of(m) < own_maxmemory(g) ? maxmemory_of(m)
                                                           : 0;
    return memory ? memory / g->config.shard_count / 2 + 1 : 0;
}

void pull_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    for (uint32_t s; message_next_shard(g, r, &s);) {
        uint64_t token = wire_read_u64(r);
        struct shard_summary summary;
        if (r->bad || !shard_read_summary(r, &summary)) break;
        summary.value_bytes = value_bytes_for(g, from);
        summary.large_bytes = member_has_flow(from) ? LARGE_VALUE_BYTES : 0;
        struct bytes rest = wire_read_bytes(r);
        struct pull_request *request = r->bad ? NULL : request_slot(&from->replication->pulls, s, token);
        if (request) {
            *request = (struct pull_request){.shard = s, .token = token, .summary = summary};
            buf_put_bytes(&request->rest, rest);
        } else {
            shard_summary_fini(&summary);
        }
    }
    requests_serve(g, from);
}

/* A piece must fit into the queues of both nodes. */
uint64_t piece_bytes_for(const struct gossip *g, const struct member *m) {
    return queues_limit_with(member_memory(m), QUEUE_PIECES, queues_limit(g->config.queues, QUEUE_PIECES, g->config.piece_bytes));
}

#define LARGE_ANSWER_BYTES 256u
#define USE_BYTES_ABOUT 8u /* per key; keeps a shard's use counts about as small as the answer */

bool answer_end(struct gossip *g, struct wire_writer *w, size_t form_at, const struct pull_request *request, enum status status) {
    g->stats.pulls_answered++;
    if (status != STATUS_OK) {
        w->body.len = form_at;
        wire_u64(w, ANSWER_NEEDS_CELLS);
        return false;
    }
    if (request->rest.len) {
        assert(w->body.data[form_at] == ANSWER_FOLLOWS);
        w->body.data[form_at] = ANSWER_PIECE;
        wire_bytes(w, buf_bytes(&request->rest));
        return false;
    }
    return true;
}

static bool is_long(const struct pull_request *request) {
    return request->rest.len || request->summary.has_cells || !request->summary.context.applied.count;
}

/* A smaller node gets large values only in the first piece, so that must not be short. */
static bool goes_in_slices(const struct gossip *g, const struct pull_request *request) {
    const struct shard *shard = g->config.shards[request->shard];
    return shard_is_large(shard) && g->replication->shards[request->shard].slices.failures < SLICED_TRIES &&
           (request->rest.len || (!request->summary.value_bytes && shard_answer_reads_all(shard, &request->summary)));
}

/* Returns true after finishing an answer that went beyond the replication log, or is large for its shard. The peer has then missed many
 * uses of keys, too. */
static bool write_answer(struct gossip *g, struct wire_writer *w, struct pull_request *request, uint64_t piece_bytes) {
    struct shard *shard = g->config.shards[request->shard];
    if (g->replication->shards[request->shard].tied_since_us) return false; /* the answer would have a part of a command */
    if (!shard_view_try_lock(g, request->shard)) return false;              /* the peer retries after its timeout */
    /* The peer takes a value for valid if this node has it beside its delete. */
    if (g->config.remove_void && shard_has_void(shard)) g->config.remove_void(g->config.applied.self, request->shard);
    struct shard_refinement finer;
    bool was_long = is_long(request), needs_finer = !request->rest.len && shard_wants_finer(shard, &request->summary, &finer);
    if (!needs_finer && goes_in_slices(g, request)) {
        shard_unlock(shard);
        pull_slices_answer(g, request);
        return false;
    }
    wire_u64(w, request->shard + 1);
    wire_u64(w, request->token);
    size_t before = w->body.len;
    call_before_send(g, request->shard);
    if (was_long) long_hold_begin(shard, 0);
    wire_u64(w, needs_finer ? ANSWER_NEEDS_FINER : ANSWER_FOLLOWS);
    enum status status = needs_finer ? STATUS_OK : shard_write_piece(shard, w, &request->summary, &request->rest, piece_bytes);
    long_hold_unlock(shard);
    if (needs_finer) {
        shard_write_refinement(w, &finer);
        g->stats.pulls_answered++;
        return false;
    }
    bool is_large = w->body.len - before > LARGE_ANSWER_BYTES + USE_BYTES_ABOUT * shard_resident_count(shard);
    bool is_last = answer_end(g, w, before, request, status);
    if (is_last && was_long) g->replication->shards[request->shard].slices.failures = 0;
    return is_last && (was_long || is_large);
}

bool has_room_for_answer(const struct gossip *g, const struct member *m) {
    uint64_t queued = m->transfer.outbox.bytes;
    return queued < REQUESTS_OUTBOX_BYTES && !flow_queued(m, TRAFFIC_ANSWERS) &&
           transfer_has_room(g, m, queued, piece_bytes_for(g, m) * 3 / 2);
}

/* Requests stay queued while pull_slices.c answers them, or merges into their shard. */
void requests_serve(struct gossip *g, struct member *m) {
    struct member_pulls *p = &m->replication->pulls;
    uint32_t served = 0, kept = 0;
    while (served < p->request_count && m->up && has_room_for_answer(g, m)) {
        struct wire_writer w;
        uint32_t caught_up[REQUESTS_MAX], count = 0;
        message_begin(g, &w, MESSAGE_ANSWER);
        size_t empty = w.body.len;
        for (; served < p->request_count && w.body.len < ANSWERS_BYTES; served++) {
            struct pull_request *request = &p->requests[served];
            if (!request->sliced && write_answer(g, &w, request, piece_bytes_for(g, m))) caught_up[count++] = request->shard;
            if (request->sliced) pull_slices_soon(g);
            if (request->sliced || g->replication->shards[request->shard].slices.merge)
                p->requests[kept++] = *request;
            else
                pull_request_fini(request);
        }
        if (w.body.len == empty) {
            wire_fini(&w);
            continue;
        }
        wire_u64(&w, 0);
        transfer_send(g, m, &w);
        while (count) uses_send_all(g, m, caught_up[--count]);
    }
    if (served > kept) memmove(p->requests + kept, p->requests + served, (p->request_count - served) * sizeof *p->requests);
    p->request_count -= served - kept;
    flow_owe(g, m, TRAFFIC_ANSWERS, p->request_count);
}

/* The member has writes of nodes that are gone, but lacks resets that the others have forgotten. It was never declared gone itself,
 * because only nodes that are gone knew it. So it is declared gone now, and resyncs. */
static void refuse_outdated(struct gossip *g, struct member *from) {
    gossip_note(g, "member %s has missed deletions that the cluster no longer remembers: it must drop its data and resync",
                member_name(from).text);
    g->stats.voids++;
    members_declare_gone(g, from);
    if (from->up) members_send(g, from, false);
}

/* Pieces are parsed without the shard's lock. False: a slow script holds the shard, and the pull has ended. */
static bool prepare_reading(struct gossip *g, uint32_t s, struct glance *out) {
    struct shard_view *v = &g->replication->shards[s];
    struct shard *shard = g->config.shards[s];
    if (!shard_view_try_lock(g, s)) return pull_end(g, v), false;
    *out = shard_glance(shard);
    out->is_unused = !g->own.joined;
    shard_unlock(shard);
    if (!v->pull.received) v->pull.received = merge_new(shard, (struct merge_listener){g->config.applied.changed, g->config.applied.self});
    return true;
}

static bool read_piece(struct gossip *g, struct wire_reader *r, uint32_t s, struct member *from) {
    struct pull *p = &g->replication->shards[s].pull;
    struct glance glance;
    if (!prepare_reading(g, s, &glance)) return false;
    bool good = merge_read_piece(p->received, glance, r);
    struct bytes rest = wire_read_bytes(r);
    if (!good || r->bad || !rest.len) {
        pull_end(g, &g->replication->shards[s]);
        r->bad = true;
        return false;
    }
    g->stats.pieces_received++;
    count_pieces(g, p, merge_bytes(p->received));
    p->token = next_token(g);
    p->repeats = 0;
    buf_set(&p->rest, rest);
    pull_send(g, s, from);
    return true;
}

static uint64_t sum_steps(const struct gossip *g, const struct shard *shard) {
    uint64_t sum = 0;
    VCLOCK_EACH(e, shard_applied(shard)) sum += replica_is_past(g->config.replicas, e->replica) ? e->counter : 0;
    return sum;
}

/* A busy node is always a little behind the digests. A comparison of cells reads the whole shard on both nodes, and would put it further
 * behind. So that is only done if the deltas of some writer have not moved during the pull. */
static bool is_stuck(struct gossip *g, uint32_t s) {
    struct shard_view *v = &g->replication->shards[s];
    early_apply(g, s);
    shard_view_look(g, s);
    return has_stalled(v, &v->pull.wanted, &v->pull.asked.context.applied) || v->wants_everything;
}

void pull_merged(struct gossip *g, uint32_t shard, bool is_far) {
    shard_view_changed(g, shard);
    early_apply(g, shard);
    if (is_far && has_neighbours(g)) digests_soon(g); /* the region waits to pull from here */
}

/* Unlocks the shard, which the caller has locked. */
static enum status begin_merge(struct gossip *g, const struct wire_reader *r, uint32_t s, struct member *from) {
    struct pull *p = &g->replication->shards[s].pull;
    struct shard *shard = g->config.shards[s];
    uint64_t steps = sum_steps(g, shard);
    if (!merge_is_sliced(p->received) && (p->rest.len || p->asked.has_cells)) long_hold_begin(shard, merge_bytes(p->received));
    if (g->relay.region_count) shard_set_prefix_sink(shard, (struct prefix_sink){prefix_keep, g});
    enum status status = merge_begin(p->received, r, g->now.wall_ms);
    shard_set_prefix_sink(shard, (struct prefix_sink){0});
    count_pieces(g, p, 0); /* before the shard counts the pieces, or keys would be evicted for both */
    if (status == STATUS_OK) stable_pulled(g, s, from);
    if (sum_steps(g, shard) != steps && g->config.retire.stepped) g->config.retire.stepped(g->config.applied.self, s);
    if (shard_is_merging(shard)) pull_slices_merge(g, s, &p->received, member_has_flow(from));
    long_hold_unlock(shard);
    return status;
}

/* If the shard is busy, the node pulls again, also for the answers behind this one. */
static bool read_last_piece(struct gossip *g, struct wire_reader *r, uint32_t s, struct member *from) {
    struct shard_view *v = &g->replication->shards[s];
    struct glance glance;
    if (!prepare_reading(g, s, &glance)) return false;
    bool good = merge_read_last_piece(v->pull.received, glance, r, &v->pull.asked);
    if (good && (!shard_view_try_lock(g, s) || waits_for_command(g, s))) return pull_end(g, v), false;
    enum status status = good ? begin_merge(g, r, s, from) : STATUS_ERR_MALFORMED;
    pull_end(g, v);
    if (status == STATUS_ERR_STALE) refuse_outdated(g, from);
    if (status != STATUS_OK) {
        r->bad = status != STATUS_ERR_STALE && status != STATUS_ERR_GAP;
        return false;
    }
    g->stats.answers_received++;
    v->wants_cells = v->wants_everything = false;
    v->refinement = (struct shard_refinement){0};
    if (!v->slices.merge) pull_merged(g, s, member_has_flow(from));
    return true;
}

/* Returns false if the rest of the message cannot be read. */
static bool read_answer(struct gossip *g, struct wire_reader *r, uint32_t s, uint64_t token, struct member *from) {
    struct shard_view *v = &g->replication->shards[s];
    uint64_t form = wire_read_u64(r);
    struct shard_refinement finer = {0};
    bool asked = v->pull.token == token && token && !v->pull.sums && replica_id_compare(v->pull.peer, from->id) == 0;
    if (form >= ANSWER_FORMS) r->bad = true;
    if (form == ANSWER_NEEDS_FINER && !shard_read_refinement(r, &finer)) return false;
    if (r->bad) return false;
    if (!asked || replica_is_retired(g->config.replicas, from->replica)) {
        g->stats.answers_late++;
        return form != ANSWER_FOLLOWS && form != ANSWER_PIECE;
    }
    if (!v->pull.repeats) flow_answered(from, TRAFFIC_ANSWERS, v->pull.asked_us);
    int64_t took_us = g->now.mono_us - v->pull.asked_us;
    from->replication->pulls.timeout_us = 2 * took_us > PULL_TIMEOUT_MS * MS ? 2 * took_us : 0;
    from->replication->pulls.answered_us = g->now.mono_us;
    from->replication->pulls.answered_asked_us = v->pull.asked_us;
    if (form == ANSWER_PIECE) return read_piece(g, r, s, from);
    if (form != ANSWER_FOLLOWS) {
        v->wants_cells = form == ANSWER_NEEDS_FINER || is_stuck(g, s);
        pull_end(g, v);
        v->refinement = finer;
        if (!v->wants_cells) v->behind_since_us = 0;
        shard_view_behind(g, s, v->wants_cells ? 0 : took_us);
        return true;
    }
    return read_last_piece(g, r, s, from);
}

void answer_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    for (uint32_t s; message_next_shard(g, r, &s);) {
        uint64_t token = wire_read_u64(r);
        if (r->bad || !read_answer(g, r, s, token, from)) break;
    }
    g->replication->pulls.next_us = g->now.mono_us; /* fewer pulls are running, so others may begin */
}
