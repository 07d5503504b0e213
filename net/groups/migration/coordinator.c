/* One node of the source group coordinates a slot migration. ../README.md explains the stages. Each stage sends requests, and the next
 * begins when all are answered. After a failure the coordinator disconnects, and later resumes from the slot map. */
#include "core/log.h"
#include "core/minmax.h"
#include "gossip/services/trips.h"
#include "net/options/options.h"
#include "net/routing/forwarding/protocol.h"
#include "net/groups/migration/state.h"
#include "net/groups/plan.h"

#define RETRY_MS 100
#define RETRY_MS_MOST 20000 /* each attempt that fails may hold up writes */
#define STALL_MS 5000       /* an attempt fails after this time without progress */
#define STALL_BYTES 2000    /* the timeout grows by 1 ms for so many bytes of the shard */
#define ANNOUNCE_MS 3000
#define BYTES_AT_ONCE (768U << 10)
#define SPAN_BYTES (2U << 20) /* small shards are frozen together, up to so much data */
#define SPAN_PART 8U          /* an attempt freezes at most 1/8 of all shards */
#define SPAN_MS_LEAST 100U    /* bounds the expected duration of an attempt, which the rate limit turns into bytes */
#define SPAN_MS_MOST 1000U
#define GHOST_BYTES 4096U       /* the assumed size of an evicted value */
#define TARGET_KEY_BYTES 256U   /* CLEAR takes as long for one key as copying so many bytes */
#define STUCK_MS (7 * RETRY_MS) /* the pause after three failures in a row */

enum stage {
    IDLE,
    ENLISTING,
    TELLING,
    RESTING,
    FREEZING,
    MERGING,
    AWAITING,
    COPYING,
    HOLDING,
    COMMITTING,
    SECURING,
    DELETING,
    ENDING,
    CLOSING
};

static void enter(struct migrator *m, enum stage stage) {
    m->coordinator.stage = stage;
    m->coordinator.progress_us = m->now_us;
}

static void request_map(struct migrator *m, enum move_request kind, uint64_t number) {
    request_all(m, TO_ALL, kind, number, buf_bytes(&m->packed));
}

static void request_token(struct migrator *m, enum audience to, const struct participant_stream *of) {
    struct buf token = {0};
    token_pack(&token, &of->token);
    request_all(m, to, MOVE_HOLD, 0, buf_bytes(&token));
    buf_fini(&token);
}

/* Makes a participant wait for the writes of the other members of its group. */
static void request_await(struct migrator *m, struct participant_stream *who) {
    const struct coordinator *c = &m->coordinator;
    struct buf tokens = {0};
    for (const struct participant_stream *p = c->participants; p < c->participants + c->participant_count; p++)
        if (p->is_source == who->is_source && p != who) token_pack(&tokens, &p->token);
    if (tokens.len) request_one(m, who, MOVE_AWAIT, 0, buf_bytes(&tokens));
    buf_fini(&tokens);
}

/* Within an attempt, CLEAR tells the receiver. */
static void request_expect(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    for (struct participant_stream *p = c->participants; p < c->participants + c->participant_count; p++)
        if (!p->is_source && (p != c->receiver || c->stage == ENLISTING))
            request_one(m, p, MOVE_EXPECT, c->receiver->node, (struct bytes){0});
}

static void raise_claims(struct migrator *m) {
    map_raise(&m->map, &m->coordinator.slots, &m->coordinator.move);
    maps_change(m);
}

/* --------------------------------------------------------- beginning and end */

static const struct claim *begun_move(const struct migrator *m, const struct group_id *to, uint64_t draw) {
    const struct claim *found = NULL;
    RANGES_EACH (range, &m->map.claims) {
        if (!claim_moves(&range->claim) || !group_is(&range->claim.owner, m->group) || (to && !group_is(&range->claim.to, to))) continue;
        if (!found || (draw >>= 1) & 1) found = &range->claim;
    }
    return found;
}

/* Each attempt chooses at random, so that a target group that is down does not block the others. */
static bool choose_target(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    uint64_t draw = rng_next(&m->rng);
    const struct claim *begun = begun_move(m, NULL, draw);
    c->move = (struct claim){.owner = *m->group};
    bool is_planned = plan_next_move(&m->map, m->group, draw >> 8, &c->move.to);
    if (begun && (!is_planned || !*c->obstacle || draw >> 63)) c->move.to = begun->to;
    return begun || is_planned;
}

static void stop(struct migrator *m, int64_t pause_us) {
    struct coordinator *c = &m->coordinator;
    participants_disconnect(m);
    slot_keys_fini(&c->keys);
    c->stage = IDLE;
    c->resume_us = m->now_us + pause_us;
}

/* Once COMMIT is sent, only the participants can tell how the attempt ends. */
static void give_up(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    bool has_frozen = c->stage >= FREEZING && c->stage < COMMITTING;
    if (has_frozen && map_end_attempt(&m->map, &c->move, false)) maps_change(m);
    maps_settle(m);
    if (c->stage > ENLISTING) request_map(m, MOVE_TELL, 0);
    if (*c->obstacle) {
        atomic_fetch_add(&m->grouped->moves_interrupted, 1);
        log_line(LOG_WARNING, "groups: the move from %s to %s pauses, and will resume automatically: %s", m->group->text, c->move.to.text,
                 c->obstacle);
        c->patience_us = min_i64(2 * c->patience_us + RETRY_MS * MS, RETRY_MS_MOST * MS);
    }
    stop(m, c->patience_us + (int64_t)rng_below(&m->rng, 2 * RETRY_MS * MS));
}

static void begin(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    if (c->plan_stamp != m->map.plan.stamp) c->resume_us = 0;
    c->plan_stamp = m->map.plan.stamp;
    if (m->now_us < c->resume_us || !m->is_open) return;
    c->resume_us = m->now_us + RETRY_MS * MS / 2;
    if (plan_is_reached(&m->map) || !coordinator_is_self(m) || !choose_target(m)) {
        c->obstacle[0] = 0;
    } else if (map_frozen_for(&m->map, m->group)) {
        if (!m->participant.stream)
            coordinator_set_obstacle(c, "a shard is frozen until all members of both groups have told how its move has ended");
    } else if (!m->participant.stream && participants_connect(m)) {
        request_map(m, MOVE_JOIN, 0);
        enter(m, ENLISTING);
    }
}

/* All members have sent their maps, and accept no other coordinator. So this node has the latest claims. */
static void start_move(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    const struct claim *begun = begun_move(m, &c->move.to, 0);
    if (begun) {
        c->move = *begun;
        map_slots_of_move(&m->map, &c->move, &c->slots);
    }
    if (map_frozen_for(&m->map, m->group) || (!begun && !plan_slots_to_give(&m->map, m->group, &c->move.to, &c->slots))) {
        stop(m, RETRY_MS * MS);
        return;
    }
    if (!begun) c->move.epoch = map_epoch(&m->map) + 1;
    raise_claims(m);
    log_line(LOG_NOTICE, "groups: %u slots move from %s to %s, from shard %u of %u on", slot_set_count(&c->slots), m->group->text,
             c->move.to.text, c->move.done, claim_end(&c->move, m->node->shard_count));
    c->is_first_step = true;
    c->step_bytes = c->keys_sent = 0;
    c->step_us = m->now_us;
    request_map(m, MOVE_TELL, 0);
    request_expect(m);
    request_all(m, TO_ALL, MOVE_HOLD, 0, (struct bytes){0}); /* finds a failing disk or store before writes are frozen */
    if (c->move.done || c->move.course == COURSE_RETURN) request_await(m, c->self); /* sweep_last_attempt needs the tombstones */
    enter(m, TELLING);
}

/* SCAN and FLUSHALL go to the groups that their node knows of. So all nodes must know of a group before it gets its first key. */
static bool is_announced(const struct migrator *m) {
    ROSTER_EACH (f, &m->nodes)
        if (!f->is_self && roster_node_has(f, ANNOUNCEMENT_SERVES) && f->announcement.holders != m->holders)
            return m->now_us >= m->coordinator.progress_us + ANNOUNCE_MS * MS + 2 * gossip_trip_us(m->mesh);
    return true;
}

/* A migration that the plan wants in part runs to its end, unless it is stuck. */
static bool is_unwanted(const struct migrator *m) {
    const struct coordinator *c = &m->coordinator;
    if (c->move.course != COURSE_FORWARD) return c->move.course == COURSE_CANCELLED;
    unsigned wanted = plan_slots_wanted(&m->map, &c->move);
    return !wanted || (wanted < slot_set_count(&c->slots) && c->patience_us >= STUCK_MS * MS);
}

/* All participants store this before the return begins, so that no later coordinator moves another shard. */
static void cancel(struct migrator *m) {
    m->coordinator.move.course = COURSE_CANCELLED;
    raise_claims(m);
    request_map(m, MOVE_TELL, 0);
    request_all(m, TO_TARGET, MOVE_HOLD, 0, (struct bytes){0});
}

static void begin_return(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    struct claim back = claim_return(&c->move);
    log_line(LOG_NOTICE, "groups: the move of %u slots from %s to %s is cancelled; %u of %u shards move back", slot_set_count(&c->slots),
             m->group->text, c->move.to.text, c->move.done, m->node->shard_count);
    c->patience_us = 0;
    map_raise(&m->map, &c->slots, &back);
    maps_change(m);
    request_map(m, MOVE_TELL, 0);
    enter(m, CLOSING);
}

static void finish(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    log_line(LOG_NOTICE, "groups: %u slots have moved from %s to %s; this node has sent %llu keys", slot_set_count(&c->slots),
             m->group->text, c->move.to.text, (unsigned long long)c->keys_sent);
    c->move = (struct claim){c->move.to, c->move.to, .epoch = map_epoch(&m->map) + 1};
    c->move.ballot = (uint64_t)gossip_latest_ms(m->node->gossip, m->now_us);
    raise_claims(m);
    c->move.owner = *m->group;
    request_map(m, MOVE_TELL, 0);
    enter(m, CLOSING);
}

/* -------------------------------------------------------------- one attempt */

static uint64_t limit_of(const struct migrator *m) {
    return m->map.plan.limit ? m->map.plan.limit : (uint64_t)config_integer(m->host->config, OPTION_MOVE_BYTES_PER_SECOND);
}

static int64_t rest_end_us(const struct migrator *m) {
    uint64_t limit = limit_of(m);
    return m->coordinator.step_us + (limit ? (int64_t)((double)m->coordinator.step_bytes / (double)limit * 1e6) : 0);
}

uint32_t coordinator_span_most(const struct migrator *m) {
    return (uint32_t)min_u64(max_u64(m->node->shard_count / SPAN_PART, 1), 1U << CLAIM_SPAN_LOG_MAX);
}

static uint64_t target_bytes_per_shard(const struct migrator *m) {
    const struct roster_node *receiver = roster_nodes_find(&m->nodes, m->coordinator.receiver->node);
    return receiver ? min_u64(receiver->announcement.keys, UINT32_MAX) * TARGET_KEY_BYTES / m->node->shard_count : 0;
}

/* A far node or a store makes each attempt slow. It must then carry more, or the migration would stay far below its limit. */
static uint64_t span_bytes_most(const struct migrator *m) {
    uint64_t ms = min_u64(max_u64((uint64_t)(m->coordinator.frozen_us / MS), SPAN_MS_LEAST), SPAN_MS_MOST);
    return limit_of(m) ? min_u64(limit_of(m) / 1000 * ms, SPAN_BYTES) : SPAN_BYTES;
}

/* An attempt costs several round trips, however few keys it has. After a failure it has one shard, since it may hold up writes in vain. */
static unsigned choose_span_log(const struct migrator *m) {
    const struct coordinator *c = &m->coordinator;
    uint64_t most = span_bytes_most(m), bytes = 0;
    uint64_t unseen = target_bytes_per_shard(m) + atomic_load(&m->node->memory.ghosts) * GHOST_BYTES / m->node->shard_count;
    unsigned span_log = 0;
    if (c->patience_us) return 0;
    for (uint32_t count = 1; count <= coordinator_span_most(m) && c->move.done + count <= claim_end(&c->move, m->node->shard_count);
         count++) {
        bytes += shard_mem_about(m->node->shards[c->move.done + count - 1]) + unseen;
        span_log += bytes <= most && count == 2U << span_log;
    }
    return span_log;
}

/* Ballots are timestamps, so a coordinator that was declared gone during an attempt has an older one. */
static void freeze(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    uint64_t now_ms = (uint64_t)node_now(m->node).wall_ms;
    c->move.ballot = now_ms > c->move.ballot ? now_ms : c->move.ballot + 1;
    c->move.is_frozen = true;
    c->move.span_log = choose_span_log(m);
    c->move.coordinator = m->self;
    c->step_bytes = 0;
    c->step_us = m->now_us;
    raise_claims(m);
    request_map(m, MOVE_FREEZE, c->move.ballot);
    enter(m, FREEZING);
}

static void rest(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    struct gossip_token own;
    c->progress_us = m->now_us;
    bool has_more = c->move.done < claim_end(&c->move, m->node->shard_count);
    if (has_more && !is_unwanted(m)) {
        if (m->now_us >= rest_end_us(m)) freeze(m);
        return;
    }
    if (has_more) cancel(m);
    if (gossip_token(m->node->gossip, m->now_us, &own) == STATUS_OK) c->self->token = own;
    request_token(m, TO_SOURCE, c->self);
    enter(m, ENDING);
}

/* A write that is concurrent with a delete is hidden until a node that had its expiry has merged both, and written that expiry again. */
static bool await_merges(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    if (!participants_are_complete(m)) return false;
    for (struct participant_stream *p = c->participants; p < c->participants + c->participant_count; p++)
        if (p->is_source && p != c->self) request_await(m, p);
    request_expect(m);
    enter(m, MERGING);
    return true;
}

static void await_writes(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    request_await(m, c->self);
    if (c->is_first_step) request_await(m, c->receiver);
    request_one(m, c->receiver, MOVE_CLEAR, 0, (struct bytes){0});
    slot_keys_begin_range(&c->keys, m->node, c->move.done, claim_span_end(&c->move), &c->slots);
    returns_prepare(m);
    c->batch_count = 0;
    c->has_packed = false;
    enter(m, AWAITING);
}

static bool may_send_batch(const struct coordinator *c) {
    size_t bytes = 0;
    for (size_t back = 1; back <= c->receiver->unanswered && back <= c->batch_count; back++)
        bytes += c->batch_bytes[(c->batch_count - back) % BATCHES_AT_ONCE];
    return c->receiver->unanswered < BATCHES_AT_ONCE && bytes < BYTES_AT_ONCE;
}

static bool copy(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    struct buf batch = {0};
    uint64_t keys = 0;
    uint64_t steps = c->keys.steps;
    uint32_t shard = c->keys.walk.shard;
    if (c->has_packed || !may_send_batch(c)) return true;
    enum slice_result result = slot_keys_pack(&c->keys, &batch, &keys);
    c->has_packed = result == SLICE_DONE;
    if (c->keys.is_over_budget) returns_warn(m);
    if (batch.len) request_one(m, c->receiver, MOVE_KEYS, shard - c->move.done, buf_bytes(&batch));
    if (batch.len) c->batch_bytes[c->batch_count++ % BATCHES_AT_ONCE] = batch.len;
    if (c->keys.steps != steps) c->progress_us = m->now_us;
    c->step_bytes += batch.len;
    c->keys_sent += keys;
    atomic_fetch_add(&m->grouped->moved_keys_sent, keys);
    atomic_fetch_add(&m->grouped->moved_bytes_sent, batch.len);
    buf_fini(&batch);
    if (c->keys.has_changed_key)
        coordinator_set_obstacle(c, "a large key has changed while it was copied");
    else if (result == SLICE_FAILED)
        coordinator_set_obstacle(c, "a key has a type that node %016llx does not know; upgrade it", (unsigned long long)m->self);
    return result != SLICE_FAILED;
}

/* The source group confirms the deletes of the previous attempt. So a later coordinator has to sweep only the shards of one. */
static void hold(struct migrator *m) {
    struct gossip_token own;
    if (m->coordinator.keys.tombstones.ballot && gossip_token(m->node->gossip, m->now_us, &own) == STATUS_OK)
        m->coordinator.self->token = own;
    request_token(m, TO_TARGET, m->coordinator.receiver);
    request_token(m, TO_SOURCE, m->coordinator.self);
    enter(m, HOLDING);
}

static void commit(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    for (struct participant_stream *p = c->participants; p < c->participants + c->participant_count; p++)
        if (p != c->self) request_one(m, p, MOVE_COMMIT, 0, (struct bytes){0});
    enter(m, COMMITTING);
}

/* Makes the commit durable here before the keys are deleted. Else this node could restart as the owner of an empty shard. */
static bool secure(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    const struct claim *now = map_find_move(&m->map, &c->move);
    if (!now || now->done != claim_span_end(&c->move)) {
        coordinator_set_obstacle(c, "another node has ended the attempt");
        return false;
    }
    c->move = *now;
    c->is_first_step = false;
    c->frozen_us = m->now_us - c->step_us;
    c->patience_us = 0;
    c->obstacle[0] = 0;
    request_one(m, c->self, MOVE_HOLD, 0, (struct bytes){0});
    slot_keys_rewind(&c->keys);
    enter(m, SECURING);
    return true;
}

/* Before a return, the last attempt is that of the cancelled migration, which may have left copies in this group. */
static void sweep_last_attempt(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    uint32_t first = (uint32_t)sub_or_zero(c->move.done, coordinator_span_most(m));
    if (c->move.done) slot_keys_begin_range(&c->keys, m->node, first, c->move.done, &c->slots);
    if (c->move.done || c->move.course != COURSE_RETURN) return;
    first = claim_end(&c->move, m->node->shard_count - 1);
    slot_keys_begin_range(&c->keys, m->node, first, (uint32_t)min_u64(first + coordinator_span_most(m), m->node->shard_count), &c->slots);
}

static void delete_keys(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    uint64_t steps = c->keys.steps;
    enum slice_result result = c->move.done || c->move.course == COURSE_RETURN ? slot_keys_delete(&c->keys) : SLICE_DONE;
    if (c->keys.steps != steps) c->progress_us = m->now_us;
    if (result == SLICE_DONE) enter(m, RESTING);
}

/* ----------------------------------------------------------------- stepping */

/* Returns false after a failure. */
static bool advance(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    if (c->stage == COPYING && !copy(m)) return false;
    if (c->stage == AWAITING && !c->self->unanswered) enter(m, COPYING);
    if (!participants_have_answered(c) || !maps_settle(m)) return true;
    switch ((enum stage)c->stage) {
    case ENLISTING:
        start_move(m);
        break;
    case TELLING:
        if (!is_announced(m)) break;
        sweep_last_attempt(m);
        enter(m, DELETING);
        break;
    case RESTING:
        rest(m);
        break;
    case FREEZING:
        return await_merges(m);
    case MERGING:
        await_writes(m);
        break;
    case COPYING:
        if (c->has_packed) hold(m);
        break;
    case HOLDING:
        commit(m);
        break;
    case COMMITTING:
        return secure(m);
    case SECURING:
        enter(m, DELETING);
        break;
    case DELETING:
        delete_keys(m);
        break;
    case ENDING:
        (c->move.course == COURSE_CANCELLED ? begin_return : finish)(m);
        break;
    case CLOSING:
        stop(m, 0);
        break;
    case IDLE:
    case AWAITING:
        break;
    }
    return true;
}

/* A checkpoint has no time limit, since no shard is frozen yet. */
static bool awaits_checkpoint(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    ROSTER_EACH (f, &m->nodes) {
        if (!claim_concerns(&c->move, &f->group) || !roster_node_has(f, ANNOUNCEMENT_SAVING)) continue;
        coordinator_set_obstacle(c, "node %016llx of group %s writes a checkpoint first", (unsigned long long)f->node, f->group.text);
        c->progress_us = m->now_us;
        return true;
    }
    return false;
}

static bool has_stalled(struct migrator *m) {
    static const char *const waits_for[] = {[FREEZING] = "a long command or script",
                                            [MERGING] = "the last writes of a member, or evicted values",
                                            [AWAITING] = "the last writes of a member",
                                            [COPYING] = "evicted values, or room for the keys",
                                            [DELETING] = "evicted values"};
    struct coordinator *c = &m->coordinator;
    uint64_t bytes = c->step_bytes + target_bytes_per_shard(m);
    if (m->now_us < c->progress_us + (STALL_MS + (int64_t)(bytes / STALL_BYTES)) * MS + 2 * gossip_trip_us(m->mesh)) return false;
    if (c->stage >= HOLDING && m->now_us < c->progress_us + STALL_MS * MS + durability_patience_us(m)) return false;
    if (c->stage == TELLING && awaits_checkpoint(m)) return false;
    const char *what = c->stage <= DELETING ? waits_for[c->stage] : NULL;
    coordinator_set_obstacle(c, "it has waited too long for %s", what ? what : "a member, its disk or the object store");
    return true;
}

bool coordinator_is_idle(const struct migrator *m) { return m->coordinator.stage == IDLE || m->coordinator.stage == RESTING; }

int64_t coordinator_step(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    bool is_ok = participants_read_answers(m);
    if (c->stage == IDLE) begin(m);
    if (c->stage == IDLE) return plan_is_reached(&m->map) ? INT64_MAX : c->resume_us > m->now_us ? c->resume_us : INT64_MAX;
    unsigned stage = c->stage;
    uint64_t steps = c->keys.steps;
    if (!is_ok || has_stalled(m) || !advance(m)) give_up(m);
    if (c->stage != stage || c->keys.steps != steps) return m->now_us;
    if (c->stage == RESTING) return rest_end_us(m);
    return participants_have_answered(c) || (c->stage == COPYING && !c->has_packed) ? next_poll_us(m, c->progress_us) : INT64_MAX;
}

void coordinator_init(struct migrator *m, struct waker waker) { mailbox_init(&m->coordinator.mail, m->mesh, waker); }

void coordinator_fini(struct migrator *m) {
    stop(m, 0);
    mailbox_fini(&m->coordinator.mail);
}
