#include "net/decided/rule_change/coordinator.h"

#include <stdio.h>

#include "core/log.h"
#include "core/minmax.h"
#include "gossip/services/trips.h"
#include "net/clients/waiters.h"
#include "net/decided/rule_change/keys.h"
#include "net/decided/rule_change/participant.h"
#include "net/routing/invalidation/expiry_events.h"

#define POLL_MS 50
#define JOIN_MS 2000   /* a member that does not answer JOIN in this time is left out */
#define STALL_MS 10000 /* the attempt fails if a later request gets no answer in this time */
#define RETRY_MS 100
#define RETRY_MS_CHEAP 1000 /* the longest pause after an attempt that has held up no command */
#define RETRY_MS_MOST 60000
#define MEASURE_MS 5000
#define FIRST_RULE_MS 2000
#define FENCE_MS 1000
#define ORDER_MS 5000
#define REPORT_MS 5000
#define BATCHES_AT_ONCE 4U

enum stage { IDLE, ENLISTING, FENCING, MERGING, CLEARING, PULLING, PUSHING, HOLDING };

/* Memory of the keys that become decided. new_bytes: of those that are not in this node's memory yet. */
struct demand {
    uint64_t bytes, new_bytes;
};

/* The leader's streams to the participants of one attempt (participant.h). Nodes with the same slots are a group. Its node with the most
 * memory is its **delegate**, which reads and writes the keys for it. */

struct rule_member {
    uint64_t node, stream; /* stream 0: it takes no part */
    bool is_self, has_joined, has_more;
    unsigned unanswered;
    struct gossip_token token;
    uint64_t maxmemory, warm_bytes, cold_bytes, keys; /* the last three count the keys that become decided */
    uint64_t order;                                   /* a hash of its order of databases */
    struct slot_set slots;
    struct rule_member *delegate; /* NULL: it takes no part, or has no slots */
};

struct rule_members {
    struct mailbox mail;
    struct rule_member *at;
    size_t count;
    uint64_t missing; /* a member of the cluster that takes no part, or 0 */
    int64_t progress_us;
    char obstacle[200];
};
#define RULE_MEMBERS_EACH(m, all) for (struct rule_member * (m) = (all)->at; (m) && (m) < (all)->at + (all)->count; (m)++)

/* The functions that return false have set `obstacle`.
 * Node 0: `what` is the whole sentence. */
static bool rule_members_fail(struct rule_members *all, uint64_t node, const char *what) {
    if (node)
        snprintf(all->obstacle, sizeof all->obstacle, "node %016llx %s", (unsigned long long)node, what);
    else
        snprintf(all->obstacle, sizeof all->obstacle, "%s", what);
    return false;
}

/* A node that stores no merged keys forgets its members when it restarts. */
static bool rule_members_are_complete(struct rule_members *all) {
    struct join_state join = gossip_join_state(all->mail.gossip);
    if (join.given && !join.answered && all->count == 1 && gossip_roll(all->mail.gossip, NULL, 0) == 1)
        return rule_members_fail(all, 0, "no address of join has answered, so the members are not known; start them, or correct join");
    return !all->missing || rule_members_fail(all, all->missing, "is unreachable or starting; if it is lost for good, send ANNEAL FORGET");
}

/* Of databases. */
static bool rule_members_have_one_order(struct rule_members *all) {
    const struct rule_member *last = NULL;
    RULE_MEMBERS_EACH (m, all) {
        if (!m->stream) continue;
        if (last && m->order != last->order) return rule_members_fail(all, 0, "a SWAPDB has not reached all nodes yet");
        last = m;
    }
    return true;
}

static void rule_members_connect(struct rule_members *all) {
    struct gossip *g = all->mail.gossip;
    struct member_line *roll;
    size_t count = gossip_current_members(g, &roll);
    uint64_t bridged[GOSSIP_LINKS];
    size_t bridged_count = gossip_bridged_nodes(g, bridged);
    all->at = mem_zero(count + bridged_count, sizeof *all->at);
    all->missing = 0;
    for (size_t i = 0; i < count; i++) {
        uint64_t node = roll[i].id.node;
        if (!i || roll[i].status == MEMBER_UP)
            all->at[all->count++] = (struct rule_member){node, gossip_stream_open(g, STREAM_RULE, node, &all->mail.user), .is_self = !i};
        else
            all->missing = node;
    }
    for (size_t i = 0; i < bridged_count; i++)
        all->at[all->count++] = (struct rule_member){bridged[i], .stream = gossip_stream_open(g, STREAM_RULE, bridged[i], &all->mail.user)};
    mem_free(roll);
}

static void rule_members_disconnect(struct rule_members *all) {
    RULE_MEMBERS_EACH (m, all)
        if (m->stream) gossip_stream_close(all->mail.gossip, m->stream);
    mem_free(all->at);
    all->at = NULL;
    all->count = 0;
}

static void leave_out(struct rule_members *all, struct rule_member *m) {
    gossip_stream_close(all->mail.gossip, m->stream);
    m->stream = m->unanswered = 0;
    all->missing = m->node;
}

/* ----------------------------------------------------------------- requests */

static void rule_members_ask(struct rule_members *all, struct rule_member *m, enum rule_request kind, uint64_t number, struct bytes text) {
    m->unanswered++;
    transfer_request_send(all->mail.gossip, m->stream, kind, number, text);
}

static void rule_members_ask_all(struct rule_members *all, enum rule_request kind, uint64_t number, struct bytes text) {
    RULE_MEMBERS_EACH (m, all)
        if (m->stream) rule_members_ask(all, m, kind, number, text);
}

/* Asks either the delegates or all other members. */
static void rule_members_ask_to_await(struct rule_members *all, bool delegates) {
    RULE_MEMBERS_EACH (asked, all) {
        struct buf tokens = {0};
        if (!asked->delegate || (asked->delegate == asked) != delegates) continue;
        RULE_MEMBERS_EACH (m, all)
            if (m->delegate == asked->delegate && m != asked) token_pack(&tokens, &m->token);
        if (tokens.len) rule_members_ask(all, asked, RULE_AWAIT, 0, buf_bytes(&tokens));
        buf_fini(&tokens);
    }
}

/* Each member saves its delegate's writes. */
static void rule_members_ask_to_hold(struct rule_members *all) {
    RULE_MEMBERS_EACH (m, all) {
        struct buf token = {0};
        if (!m->delegate) continue;
        token_pack(&token, &m->delegate->token);
        rule_members_ask(all, m, RULE_HOLD, 0, buf_bytes(&token));
        buf_fini(&token);
    }
}

/* ------------------------------------------------------------------ answers */

static void take_join(struct rule_member *m, struct unpacker *u, struct bytes text) {
    struct unpacker joined = {text, false};
    m->has_joined = true;
    m->warm_bytes = m->cold_bytes;
    m->cold_bytes = m->keys = 0;
    m->maxmemory = unpack_number(&joined);
    if (!m->maxmemory) m->maxmemory = UINT64_MAX;
    if (joined.rest.len == sizeof m->slots)
        memcpy(&m->slots, joined.rest.data, sizeof m->slots);
    else
        unpack_fail(u);
}

static bool take_answer(struct rule_members *all, struct rule_member *m, struct bytes answer, struct bytes *batch) {
    struct unpacker u = {answer, false};
    char reason[sizeof all->obstacle / 2];
    enum rule_status status = (enum rule_status)unpack_at_most(&u, RULE_DONE);
    if (status == RULE_PENDING) return true;
    m->token = token_unpack(&u);
    m->keys = unpack_number(&u);
    m->cold_bytes = unpack_at_most(&u, INT64_MAX / GOSSIP_LINKS);
    m->order = unpack_number(&u);
    m->has_more = status == RULE_MORE;
    struct bytes text = unpack_text(&u);
    if (status == RULE_FAILED && text.len) {
        snprintf(reason, sizeof reason, "%.*s", (int)text.len, (const char *)text.data);
        return rule_members_fail(all, m->node, reason);
    }
    if (m->has_joined)
        *batch = text;
    else
        take_join(m, &u, text);
    if (u.bad || status == RULE_FAILED || !m->unanswered) return rule_members_fail(all, m->node, "gave an answer that cannot be read");
    m->unanswered--;
    return true;
}

/* Reads the answers that have come, and passes their batches to `take`. */
static bool rule_members_read(struct rule_members *all, int64_t now_us, bool (*take)(void *arg, struct bytes batch), void *arg) {
    struct letter letter;
    for (struct unpacker letters = mailbox_take(&all->mail); letter_next(&letters, &letter);) {
        RULE_MEMBERS_EACH (m, all) {
            struct bytes batch = {0};
            if (m->stream != letter.stream) continue;
            all->progress_us = now_us;
            if (letter.is_end && m->has_joined) return rule_members_fail(all, m->node, "was lost");
            if (letter.is_end)
                leave_out(all, m);
            else if (!take_answer(all, m, letter.bytes, &batch) || (batch.len && !take(arg, batch)))
                return false;
        }
    }
    return true;
}

/* NULL: all have answered. */
static const struct rule_member *rule_members_awaited(const struct rule_members *all) {
    RULE_MEMBERS_EACH (m, all)
        if (m->unanswered) return m;
    return NULL;
}

/* ---------------------------------------------------------------- delegates */

static struct rule_member *delegate_of(const struct rule_members *all, const struct slot_set *slots) {
    struct rule_member *best = NULL;
    RULE_MEMBERS_EACH (m, all)
        if (memcmp(&m->slots, slots, sizeof *slots) == 0 && (!best || m->maxmemory > best->maxmemory)) best = m;
    return best;
}

/* Members that have not answered JOIN are left out. */
static bool rule_members_choose_delegates(struct rule_members *all) {
    struct slot_set covered = {0};
    unsigned slots = 0;
    RULE_MEMBERS_EACH (m, all) {
        if (m->unanswered) leave_out(all, m);
        if (slot_set_count(&m->slots)) m->delegate = delegate_of(all, &m->slots);
        if (m->delegate != m) continue;
        slots += slot_set_count(&m->slots);
        for (size_t i = 0; i < sizeof covered.bits / sizeof *covered.bits; i++) covered.bits[i] |= m->slots.bits[i];
    }
    if (slots == SLOTS && slot_set_count(&covered) == SLOTS) return true;
    return rule_members_are_complete(all) && rule_members_fail(all, 0, "not all slots have one reachable group; see ANNEAL GROUPS");
}

struct rule_coordinator {
    struct rule_coordinator_config config;
    struct host *front;
    struct rule *served; /* the rule of the leader's commands */
    enum rule_phase phase;
    bool is_first, is_cleared; /* is_cleared: the replica has no copies left */
    struct buf current, next;
    struct log_progress log;
    int64_t now_us, began_us, resume_us, pause_us, report_us;
    /* Why the last attempt for `next` has failed. */
    struct demand refused; /* the demand that exceeded the free memory */
    int64_t refused_until_us;
    struct buf logged_obstacle;
    /* The present attempt, to copy or to sweep. */
    enum stage stage;
    bool has_pulled, has_pushed;
    uint64_t pushed_keys;
    int64_t order_asks_us, order_until_us;
    struct demand room; /* before the first copy */
    struct rule_members members;
    struct rule_member *delegate; /* the delegate whose group is being copied */
    struct rule_keys keys;
};

static struct node *decided_node(const struct rule_coordinator *c) { return c->config.host->node; }
static uint64_t maxmemory(const struct rule_coordinator *c) { return atomic_load(&c->front->node->room.most); }
static bool sweeps(const struct rule_coordinator *c) { return c->phase == RULE_SWEEPING; }

static void enter(struct rule_coordinator *c, enum stage stage) {
    c->stage = stage;
    c->members.progress_us = c->now_us;
    rule_keys_fini(&c->keys);
}

/* -------------------------------------------------------------------- rules */

static void write_state(const struct rule_coordinator *c, enum rule_phase phase, struct buf *out) {
    struct bytes next = phase == RULE_COPYING ? buf_bytes(&c->next) : (struct bytes){0};
    rule_state_write(&(struct rule_state){phase, c->is_first, buf_bytes(&c->current), next}, out);
}

/* Blocked clients run again, so that none waits for a key that has left. */
static void serve_phase(struct rule_coordinator *c) {
    struct router *router = c->config.host->router;
    struct buf text = {0};
    write_state(c, c->phase, &text);
    rule_free(c->served);
    atomic_store(&router->rule, c->served = rule_new(buf_bytes(&text), (struct bytes){0}));
    atomic_store(&router->rule_is_new_until_us, c->phase == RULE_COPYING ? INT64_MAX : c->now_us + FENCE_MS * MS);
    expiry_events_note_rule(c->config.host);
    waiters_wake(c->config.host->waiters);
    buf_fini(&text);
}

static void log_phase(struct rule_coordinator *c, enum rule_phase phase) {
    const struct replica *replica = c->config.replica;
    struct buf text = {0};
    c->phase = phase;
    c->is_cleared = false;
    write_state(c, phase, &text);
    if (!bytes_equal(buf_bytes(&text), buf_bytes(&replica->rule)) || (!replica->rule_number && !c->is_first)) {
        c->config.log_rule(c->config.arg, buf_bytes(&text));
        c->log.is_committed = c->log.is_stored = false;
    }
    buf_fini(&text);
}

static void end_attempt(struct rule_coordinator *c, enum rule_phase phase) {
    rule_members_disconnect(&c->members);
    enter(c, IDLE);
    log_phase(c, phase);
    serve_phase(c);
}

static uint64_t pulled_keys(const struct rule_coordinator *c) {
    uint64_t keys = 0;
    RULE_MEMBERS_EACH (m, &c->members) keys += m->keys;
    return keys;
}

static void commit(struct rule_coordinator *c) {
    log_line(LOG_NOTICE,
             "voter: the decided databases and keys are now \"%.*s\"; %llu merged keys became decided, and %llu decided ones merged",
             (int)c->next.len, c->next.len ? (const char *)c->next.data : "", (unsigned long long)pulled_keys(c),
             (unsigned long long)c->pushed_keys);
    buf_set(&c->current, buf_bytes(&c->next));
    c->is_first = false;
    c->pause_us = 0;
    c->logged_obstacle.len = 0;
    end_attempt(c, c->has_pulled ? RULE_SWEEPING : c->has_pushed ? RULE_CLEARING : RULE_SETTLED);
}

/* Keeps the old rule, and schedules the deletion of the copies. */
static void give_up(struct rule_coordinator *c) {
    bool has_walked = c->stage > MERGING || (c->phase == RULE_COPYING && !c->is_first);
    if (!bytes_equal(buf_bytes(&c->logged_obstacle), bytes_str(c->members.obstacle)))
        log_line(LOG_WARNING, "voter: %s for now: %s",
                 sweeps(c) ? "old copies of decided keys stay in memory" : "the decided databases and keys stay as they are",
                 c->members.obstacle);
    buf_set(&c->logged_obstacle, bytes_str(c->members.obstacle));
    c->pause_us = min_i64(2 * c->pause_us + RETRY_MS * MS, (has_walked ? RETRY_MS_MOST : RETRY_MS_CHEAP) * MS);
    c->resume_us = c->now_us + c->pause_us;
    bool was_cleared = sweeps(c);
    end_attempt(c, sweeps(c) || c->has_pushed ? RULE_SWEEPING : c->has_pulled ? RULE_CLEARING : RULE_SETTLED);
    c->is_cleared = was_cleared;
}

/* ---------------------------------------------------------------- beginning */

static bool voters_agree(const struct rule_coordinator *c) {
    struct voter_table *voter_table = host_consensus(c->front)->voter_table;
    struct voter_announcement own, other;
    uint64_t leader;
    if (!voter_table_leader(voter_table, &leader, &own)) return false;
    for (const struct raft_member *member = own.membership.at; member < own.membership.at + own.membership.count; member++)
        if (member->votes && (!voter_table_get(voter_table, member->node, &other) || other.options != voter_table_options(voter_table)))
            return false;
    return true;
}

/* Returns true if the options name another rule than `next`, which then gets it. */
static bool read_options(struct rule_coordinator *c) {
    struct buf text = {0};
    rule_text_of(c->front->config, &text);
    bool is_new = !bytes_equal(buf_bytes(&text), buf_bytes(&c->next));
    if (is_new) {
        buf_set(&c->next, buf_bytes(&text));
        c->logged_obstacle.len = 0;
        c->refused_until_us = c->resume_us = c->pause_us = 0;
    }
    buf_fini(&text);
    return is_new;
}

/* With an SSD, merged keys make room under any policy. */
static void measure_room(struct rule_coordinator *c) {
    uint64_t used = node_mem_about(decided_node(c)), limit = c->front->node->tier ? maxmemory(c) : atomic_load(&decided_node(c)->room.most);
    c->room = (struct demand){sub_or_zero(c->log.majority_bytes, used), limit ? sub_or_zero(limit, used) : UINT64_MAX};
}

/* A key is in memory twice while it moves. Keys that this node has in memory anyway only change their place. */
static bool has_room(const struct rule_coordinator *c, struct demand d) {
    if (d.new_bytes && maxmemory(c) && d.bytes > maxmemory(c) / 2) return false;
    return d.bytes <= c->room.bytes && d.new_bytes <= c->room.new_bytes;
}

/* The first rule is the first leader's. Later ones need all voters, or the rule would change with each leader of a rolling restart. */
static bool is_due(const struct rule_coordinator *c) {
    if (c->now_us < c->resume_us || atomic_load(&c->front->loading)) return false;
    if (sweeps(c)) return c->log.is_stored;
    if (c->now_us < c->refused_until_us && !has_room(c, c->refused)) return false;
    return c->is_first || (!bytes_equal(buf_bytes(&c->next), buf_bytes(&c->current)) && voters_agree(c));
}

/* An absent member may have keys that the new rule would hide. An operator who has recovered without any rule has given up waiting. */
static bool has_all_members(struct rule_coordinator *c) {
    if (sweeps(c) || (c->is_first && lineage_is_recovered(c->config.lineage))) return true;
    return rule_members_are_complete(&c->members);
}

static bool begin(struct rule_coordinator *c) {
    struct buf text = {0};
    c->has_pulled = c->has_pushed = false;
    c->pushed_keys = 0;
    c->order_until_us = 0;
    c->report_us = c->now_us + REPORT_MS * MS;
    if (!sweeps(c) && bytes_equal(buf_bytes(&c->next), buf_bytes(&c->current))) return commit(c), true;
    rule_members_connect(&c->members);
    if (!has_all_members(c)) return false;
    lineage_pack(&text, c->config.lineage);
    write_state(c, sweeps(c) ? RULE_SWEEPING : RULE_COPYING, &text);
    rule_members_ask_all(&c->members, RULE_JOIN, 1, buf_bytes(&text));
    buf_fini(&text);
    enter(c, ENLISTING);
    return true;
}

/* ------------------------------------------------------------------ copying */

/* A refusal at JOIN is retried, since clients may delete keys. A later one waits for more room, since each copy blocks commands. */
static bool fits(struct rule_coordinator *c) {
    struct demand d = {0};
    RULE_MEMBERS_EACH (m, &c->members) {
        if (m->delegate != m) continue;
        d.bytes += m->warm_bytes + m->cold_bytes;
        d.new_bytes += m->cold_bytes + (m->is_self ? 0 : m->warm_bytes);
    }
    if (has_room(c, d)) return true;
    c->refused = d;
    c->refused_until_us = c->stage == ENLISTING ? c->now_us + MEASURE_MS * MS : INT64_MAX;
    return rule_members_fail(
        &c->members, 0,
        "the keys to move take over half of maxmemory, or more than the voters have free; raise it on all voters, or decide fewer keys");
}

static bool fence(struct rule_coordinator *c) {
    if (!rule_members_choose_delegates(&c->members) || !has_all_members(c)) return false;
    RULE_MEMBERS_EACH (m, &c->members)
        if (!sweeps(c) && m->warm_bytes && !fits(c)) return false;
    if (!sweeps(c)) log_phase(c, RULE_COPYING);
    rule_members_ask_all(&c->members, RULE_FENCE, c->config.replica->rule_number, (struct bytes){0});
    enter(c, FENCING);
    return true;
}

/* A write that is concurrent with a delete is hidden until a node that had its expiry has merged both. */
static void merge(struct rule_coordinator *c) {
    rule_members_ask_to_await(&c->members, false);
    enter(c, MERGING);
}

/* A node that lacks a SWAPDB would copy keys between the wrong databases. No new one begins, so the members are asked until they agree. */
static bool end_fence(struct rule_coordinator *c) {
    if (sweeps(c) || rule_members_have_one_order(&c->members)) return merge(c), true;
    if (!c->order_until_us) c->order_until_us = c->now_us + ORDER_MS * MS;
    if (c->now_us >= c->order_until_us) return false;
    if (c->now_us < c->order_asks_us) return true;
    c->order_asks_us = c->now_us + POLL_MS * MS;
    rule_members_ask_all(&c->members, RULE_AWAIT, 0, (struct bytes){0});
    return true;
}

/* The leader has served the old rule until now, for requests that were on their way. */
static void clear(struct rule_coordinator *c) {
    serve_phase(c);
    rule_members_ask_to_await(&c->members, true);
    RULE_MEMBERS_EACH (m, &c->members)
        if (m->delegate == m) rule_members_ask(&c->members, m, RULE_CLEAR, !c->members.missing, (struct bytes){0});
    c->delegate = NULL;
    enter(c, CLEARING);
}

static enum rule_keys_step walk(struct rule_coordinator *c, enum rule_work work, const struct slot_set *slots, struct buf *batch) {
    struct node *node = decided_node(c);
    node_lock(node, 0);
    bool is_quiet = c->keys.node || !shard_has_reserved(node->shards[0], NULL);
    node_unlock(node, 0);
    if (!is_quiet || !c->log.has_room) return RULE_KEYS_WAIT;
    if (!c->keys.node) c->keys = (struct rule_keys){.node = node, .kind = KEYS_DECIDED, .rule = c->served, .work = work, .slots = slots};
    c->members.progress_us = c->now_us;
    return rule_keys_step(&c->keys, batch);
}

static bool clear_replica(struct rule_coordinator *c) {
    struct buf none = {0};
    if (!c->is_cleared) c->is_cleared = walk(c, RULE_DELETE, NULL, &none) == RULE_KEYS_DONE;
    buf_fini(&none);
    return c->is_cleared;
}

static void next_delegate(struct rule_coordinator *c) {
    const struct rule_member *end = c->members.at + c->members.count;
    do c->delegate = c->delegate ? c->delegate + 1 : c->members.at;
    while (c->delegate < end && c->delegate->delegate != c->delegate);
    if (c->delegate < end && !sweeps(c)) {
        c->delegate->has_more = rule_may_change_to(c->served, KEYS_DECIDED);
        enter(c, PULLING);
        return;
    }
    if (c->has_pushed || sweeps(c)) rule_members_ask_to_hold(&c->members);
    enter(c, HOLDING);
}

static bool take_batch(void *coordinator, struct bytes batch) {
    struct rule_coordinator *c = coordinator;
    if (!fits(c)) return false;
    c->has_pulled = true;
    return (c->stage == PULLING && rule_keys_write(decided_node(c), NULL, batch, &(size_t){0}) == RULE_KEYS_DONE) ||
           rule_members_fail(&c->members, 0, "this node cannot write a key: it lacks memory, or its release does not know the type");
}

static void pull(struct rule_coordinator *c) {
    while (c->delegate->has_more && c->delegate->unanswered < BATCHES_AT_ONCE && c->log.has_room)
        rule_members_ask(&c->members, c->delegate, RULE_PULL, !c->members.missing, (struct bytes){0});
    if (!c->delegate->has_more && !c->delegate->unanswered) enter(c, PUSHING);
}

static bool push(struct rule_coordinator *c) {
    struct buf batch = {0};
    uint64_t keys = c->keys.keys;
    bool has_more = !c->keys.shard && rule_may_change_to(c->served, KEYS_MERGED);
    if (!has_more && !c->delegate->unanswered) next_delegate(c);
    if (!has_more || c->delegate->unanswered >= BATCHES_AT_ONCE) return true;
    bool is_ok = walk(c, RULE_PACK, &c->delegate->slots, &batch) != RULE_KEYS_UNREADABLE ||
                 rule_members_fail(&c->members, 0, "a decided key has a type that this release does not know");
    if (is_ok && batch.len) is_ok = fits(c);
    if (is_ok && batch.len) rule_members_ask(&c->members, c->delegate, RULE_PUSH, 0, buf_bytes(&batch));
    c->has_pushed |= is_ok && batch.len;
    c->pushed_keys += c->keys.keys - keys;
    buf_fini(&batch);
    return is_ok;
}

/* ----------------------------------------------------------------- stepping */

static bool rest(struct rule_coordinator *c) {
    if (c->phase != RULE_SETTLED && !clear_replica(c)) return true;
    if (c->phase == RULE_CLEARING) end_attempt(c, RULE_SETTLED);
    measure_room(c);
    return !c->log.is_committed || !is_due(c) || begin(c);
}

/* Returns false after a failure. */
static bool advance(struct rule_coordinator *c) {
    const struct rule_member *awaited = rule_members_awaited(&c->members);
    int64_t silence_us = c->now_us - c->members.progress_us - (awaited ? 4 * gossip_trip_us(c->members.mail.gossip) : 0);
    if (!awaited) c->members.progress_us = c->now_us;
    if (awaited && silence_us > STALL_MS * MS)
        return rule_members_fail(&c->members, awaited->node, "waits too long for a peer, a command, memory, its disk or the object store");
    if (c->stage != IDLE && atomic_load(&c->front->loading)) return rule_members_fail(&c->members, 0, "a peer loads Redis's files");
    switch (c->stage) {
    case IDLE:
        return rest(c);
    case ENLISTING:
        return (awaited && silence_us < JOIN_MS * MS) || fence(c);
    case FENCING:
        return awaited || end_fence(c);
    case MERGING:
        if (!awaited) clear(c);
        break;
    case CLEARING:
        if (clear_replica(c) && !awaited) next_delegate(c);
        break;
    case PULLING:
        pull(c);
        break;
    case PUSHING:
        return push(c);
    case HOLDING:
        if (!awaited && sweeps(c))
            end_attempt(c, RULE_SETTLED);
        else if (!awaited)
            commit(c);
        break;
    }
    return true;
}

static void report(struct rule_coordinator *c) {
    if (c->phase != RULE_COPYING || c->now_us < c->report_us) return;
    c->report_us = c->now_us + REPORT_MS * MS;
    log_line(LOG_NOTICE,
             "voter: the decided databases and keys are changing; so far, %llu keys were copied to the voters and %llu from them",
             (unsigned long long)pulled_keys(c), (unsigned long long)c->pushed_keys);
}

int64_t rule_coordinator_step(struct rule_coordinator *c, struct log_progress log, int64_t now_us) {
    enum stage stage = c->stage;
    if (stage == IDLE && c->phase == RULE_SETTLED && c->now_us && now_us < c->now_us + POLL_MS * MS) return c->now_us + POLL_MS * MS;
    c->now_us = now_us;
    c->log = log;
    if (!c->began_us || atomic_load(&c->front->loading)) c->began_us = now_us;
    bool is_ok = !read_options(c) || stage == IDLE || sweeps(c) || rule_members_fail(&c->members, 0, "the options have changed again");
    if (!is_ok || !rule_members_read(&c->members, now_us, take_batch, c) || !advance(c)) give_up(c);
    report(c);
    bool walks = c->stage == PUSHING || (c->phase != RULE_SETTLED && c->stage != FENCING && c->stage != MERGING && !c->is_cleared);
    return c->stage != stage ? now_us : now_us + (walks ? 1 : POLL_MS) * MS;
}

bool rule_coordinator_holds_requests(const struct rule_coordinator *c) {
    return c->is_first && (c->stage != IDLE || c->now_us < c->began_us + FIRST_RULE_MS * MS);
}

/* The last leader's attempt has ended with its streams. */
struct rule_coordinator *rule_coordinator_new(const struct rule_coordinator_config *config) {
    struct rule_coordinator *c = mem_alloc(sizeof *c);
    struct rule_state state = rule_state_read(buf_bytes(&config->replica->rule));
    *c = (struct rule_coordinator){*config, config->host->front, .phase = state.phase,
                                   .is_first = state.is_first || !config->replica->rule_number};
    buf_set(&c->current, state.current);
    buf_set(&c->next, state.next);
    mailbox_init(&c->members.mail, node_wide(c->front->node), config->waker);
    serve_phase(c);
    if (c->phase == RULE_COPYING) end_attempt(c, rule_may_change_to(c->served, KEYS_MERGED) ? RULE_SWEEPING : RULE_CLEARING);
    return c;
}

void rule_coordinator_free(struct rule_coordinator *c) {
    rule_members_disconnect(&c->members);
    mailbox_fini(&c->members.mail);
    rule_keys_fini(&c->keys);
    rule_free(c->served);
    buf_fini(&c->current);
    buf_fini(&c->next);
    buf_fini(&c->logged_obstacle);
    mem_free(c);
}
