#include "net/decided/leadership.h"

#include "core/minmax.h"
#include "net/clients/events.h"
#include "net/clients/tracking.h"
#include "net/decided/backup.h"
#include "net/decided/rule_change/coordinator.h"
#include "net/decided/capacity.h"
#include "net/routing/serving/served_sessions.h"

#define CHORES_MS 50
#define MARK_MS 250   /* heartbeat interval */
#define STUCK_MS 1000 /* heartbeats stop when a batch stays uncommitted this long */
#define SEAL_US 1000  /* how long the next batch may collect requests while one is in flight */
#define SLEW_MS 8     /* a clock ahead of the cluster's loses 1 ms per SLEW_MS */
#define DELAY_MS 3000 /* a slow message can make a peer's clock look behind by so much */
#define KEPT_BYTES (256U << 10)
#define RETURN_MS 60000 /* events are still logged this long after the last node wanted them, since it may return */
#define ARRIVAL_MS 1000 /* nodes find a new leader within this time */
#define UNSEALED UINT64_MAX

/* The messages of a batch that is not committed yet. */
struct held {
    struct held *next;
    uint64_t index;
    int64_t since_us;
    struct buf messages; /* (stream is-greeting text)* */
    struct buf events;
};

/* The Raft leader as the owner of downstreams (net/routing/serving/downstream.h). It has one runner, in its own thread.
 *
 * All decided keys are in one shard, so a slow script does not step aside. The downstreams get BUSY, and answer their clients with it. */

struct leader_serving {
    struct downstreams downstreams; /* must be first */
    struct downstream_owner owner;
    struct node_runner runner;
    struct buf outcomes; /* replies to logged requests, for the next Raft batch */
    enum busy busy;      /* as the downstreams were told */
};

struct served_node {
    struct downstream peer;        /* must be first */
    struct served_sessions served; /* zero until its first session */
    uint64_t unseen_busy;          /* BUSY items without a BUSY_SEEN */
    uint64_t busy_at;              /* peer.messages at the first of them */
};

static struct leader_serving *serving_of(struct node_runner *r) { return (void *)((char *)r - offsetof(struct leader_serving, runner)); }

static void log_outcome(struct served_sessions *served, const struct session *s, struct bytes outcome) {
    (void)s;
    if (outcome.len) batch_put(&serving_of(served->runner)->outcomes, PART_OUTCOME, outcome);
}

static void tell_busy(struct node_runner *r, enum busy busy) {
    struct leader_serving *l = serving_of(r);
    if (l->busy == busy) return;
    l->busy = busy;
    for (struct downstream *peer = l->downstreams.first; peer; peer = peer->next) {
        struct served_node *n = (struct served_node *)peer;
        if (peer->stage != DOWNSTREAM_WELCOME) continue;
        if (busy && !n->unseen_busy++) n->busy_at = peer->messages;
        downstream_send_at_once(peer, ITEM_BUSY, busy, peer->messages);
    }
}

static void take_busy_seen(struct downstreams *peers, struct downstream *peer, enum forwarding_item item, struct unpacker *u) {
    struct served_node *n = (struct served_node *)peer;
    (void)peers;
    if (item != ITEM_BUSY_SEEN) unpack_fail(u);
    n->unseen_busy -= n->unseen_busy > 0;
    served_drop_long_requests(&n->served); /* the downstream has refused those that it was still sending */
}

static bool run_items(struct downstreams *peers, struct downstream *peer, const struct session_items *items) {
    struct served_node *n = (struct served_node *)peer;
    if (!n->served.whole) n->served = (struct served_sessions){.runner = &((struct leader_serving *)peers)->runner, .whole = peer};
    fifo_add(&n->served.runner->served_list, &n->served.link, &n->served);
    n->served.drops_requests = n->unseen_busy && peer->messages > n->busy_at;
    return served_take(&n->served, items);
}

static void retire(struct downstreams *peers, struct downstream *peer) {
    struct served_node *n = (struct served_node *)peer;
    (void)peers;
    if (n->served.whole) served_fini(&n->served);
    downstream_free(peer);
}

/* Runs requests, and leaves their replies in each downstream's `out`. `mail` may be NULL. Returns when it is due again. */
static int64_t leader_serving_step(struct leader_serving *l, struct mailbox *mail, int64_t now_us) {
    for (struct downstream *peer = l->downstreams.first; peer; peer = peer->next) downstream_count_unsent(peer);
    if (mail) downstreams_take_mail(&l->downstreams, mail);
    int64_t due_us = node_runner_step(&l->runner, now_us);
    for (const struct fifo_link *link = l->runner.served_list.first; link; link = link->behind) {
        struct served_sessions *served = link->item;
        buf_pour(&served->out, &served->whole->out);
        served_count_unsent(served);
    }
    return due_us;
}

static void leader_serving_init(struct leader_serving *l, struct host *h, void (*follow_wants)(struct downstreams *peers)) {
    *l = (struct leader_serving){.downstreams = {.owner = &l->owner, .worker = &l->runner.base.worker},
                                 .owner = {sizeof(struct served_node), run_items, take_busy_seen, follow_wants, retire, false},
                                 .runner = {.note_reply = log_outcome, .note_busy = tell_busy}};
    worker_init(&l->runner.base.worker, h);
}

static void leader_serving_fini(struct leader_serving *l) {
    downstreams_fini(&l->downstreams);
    node_runner_fini(&l->runner);
    buf_fini(&l->outcomes);
}

struct leadership {
    struct leader_serving serving; /* must be first: it is cast to `struct leadership` */
    struct leadership_config config;
    struct host host;
    struct buf events, changes; /* for all downstream nodes, until their batch is sealed */
    struct shard_tracker tracker;
    bool tracks;
    int64_t wanted_events, wanted_us; /* the classes that downstream nodes want; since when */
    struct rule_coordinator *coordinator;
    struct held *first, **end;
    uint64_t sealed, released; /* Raft log indexes of the last sealed and released batch */
    uint64_t rule_at;          /* the batch with a new rule, or UNSEALED; 0: the rule is committed */
    uint64_t rule_index;       /* this leadership's last batch that committed a rule */
    int64_t due_since_us;      /* when the oldest unsealed work arrived; 0: none */
    int64_t chores_us, mark_us;
    int64_t expiry_us; /* active expiry starts then. An earlier burst could push events out of the Raft log before nodes reconnect */
    int64_t offset_ms; /* the leader's time minus the monotonic clock */
    int64_t slewed_us, stepped_us; /* when offset_ms last fell; when the last step ended */
};

static struct gossip *gossip_of(const struct leadership *r) { return node_wide(r->config.front->node); }
static struct replica *replica_of(const struct leadership *r) { return r->config.replica; }

/* ---------------------------------------------------------- time and memory */

/* If the cluster's clocks suggest two times, the earlier may come from a delayed message. Using it would cause a jump later, which expires
 * locks early. */
static struct now cluster_now(const struct node *node) {
    struct now now = node_now(node);
    int64_t later_ms = gossip_later_ms(node->gossip, now.mono_us);
    if (later_ms - now.wall_ms <= DELAY_MS) now.wall_ms = later_ms;
    return now;
}

/* A slower clock would revive an expired lock. So time never goes back, even across leaders. While it is ahead of the cluster's time, it
 * runs a little slower. */
static int64_t set_time(struct leadership *r) {
    struct now now = cluster_now(r->config.front->node);
    int64_t mono_ms = now.mono_us / MS, ahead_ms = r->offset_ms - (now.wall_ms - mono_ms);
    int64_t lost_ms = min_i64(ahead_ms, min_i64((now.mono_us - r->slewed_us) / MS / SLEW_MS, mono_ms - r->stepped_us / MS));
    r->offset_ms -= lost_ms;
    if (lost_ms || !ahead_ms) r->slewed_us = now.mono_us;
    gossip_set_time(replica_of(r)->node->gossip, (struct now){mono_ms + r->offset_ms, now.mono_us});
    return now.mono_us;
}

static void set_room(struct leadership *r) {
    struct node *node = replica_of(r)->node;
    uint64_t own = node_mem_about(node);
    node_set_beside(r->config.front->node, own);
    struct voter_capacity capacity = voter_capacity_of(r->config.front, own);
    uint64_t limit = voter_memory_limit(r->config.voter, capacity.limit);
    atomic_store(&node->memory.is_rough, min_u64(limit, capacity.maxmemory) == UINT64_MAX);
    atomic_store(&node->room.most, limit == UINT64_MAX ? 0 : max_u64(limit, 1));
}

/* ----------------------------------------------------------- logged events */

static void logged_events_put(struct buf *batch, int64_t classes, struct bytes items) {
    struct buf text = {0};
    pack_number(&text, ORIGIN_OF_EVENTS);
    pack_number(&text, (uint64_t)classes);
    buf_put_bytes(&text, items);
    batch_put(batch, PART_OUTCOME, buf_bytes(&text));
    buf_fini(&text);
}

/* Returns the batch's event items. */
static struct bytes logged_events_of(struct bytes batch) {
    struct unpacker u;
    enum batch_part kind;
    batch_open(&u, batch);
    for (struct bytes text; batch_next(&u, &kind, &text);) {
        struct unpacker part = {text, false};
        if (kind != PART_OUTCOME || unpack_number(&part) != ORIGIN_OF_EVENTS) continue;
        unpack_number(&part);
        return part.rest;
    }
    return (struct bytes){0};
}

void logged_events_follow(struct logged_events *all, struct lineage lineage) {
    event_backlog_expire(&all->backlog, all->node);
    if (lineage_is_same(all->lineage, lineage)) return;
    event_backlog_clear(&all->backlog, all->node);
    all->lineage = lineage;
    all->index = 0;
}

/* Adds a committed batch, unless it is a repeat. */
static void logged_events_keep(struct logged_events *all, uint64_t index, struct bytes items) {
    struct buf record = {0};
    if (!items.len || index <= all->index) return;
    pack_number(&record, all->index = index);
    pack_text(&record, items);
    event_backlog_add(&all->backlog, all->node, buf_bytes(&record), event_backlog_limit(all->node));
    buf_fini(&record);
}

void logged_events_apply(struct logged_events *all, uint64_t index, struct bytes part) {
    struct unpacker u = {part, false};
    int64_t classes = (int64_t)unpack_at_most(&u, INT32_MAX);
    if (u.bad) return;
    all->classes = classes;
    logged_events_keep(all, index, u.rest);
}

static void logged_events_put_backlog(const struct logged_events *all, uint64_t after_index, struct buf *items) {
    for (const struct event_backlog_page *page = fifo_first(&all->backlog.pages); page; page = fifo_next(&page->link)) {
        for (struct unpacker u = {event_backlog_records(page), false}; unpack_more(&u);) {
            bool is_missed = unpack_number(&u) > after_index;
            struct bytes text = unpack_text(&u);
            if (is_missed) buf_put_bytes(items, text);
        }
    }
}

/* ------------------------------------------------------------------ notices */

static void on_changed(void *arg, uint32_t shard, struct key_ref key) {
    struct leadership *r = arg;
    struct database_order order = databases_order(&r->host.node->databases);
    bool is_one = key.hash && key.hash != r->host.node->databases.key.hash;
    (void)shard;
    if (is_one && database_is_hidden(database_of(key.name))) return;
    if (is_one)
        changed_pack(&r->changes, database_selected(&order, database_of(key.name)), database_shown(key.name), tracking_writer());
    else
        pack_number(&r->changes, ITEM_FLUSHED);
}

static void hold_event(struct host *h, unsigned class, struct bytes stored_name, struct bytes item) {
    struct leadership *r = (void *)((char *)h - offsetof(struct leadership, host));
    (void)class, (void)stored_name;
    buf_put_bytes(&r->events, item);
}

static bool has_new_classes(const struct leadership *r) { return r->host.router->event_classes != r->config.events->classes; }

static void choose_events(struct leadership *r, int64_t classes) {
    if (atomic_exchange(&r->host.router->event_classes, classes) != classes) events_choose(r->host.events);
}

static void log_events(struct leadership *r, struct buf *batch) {
    if (!has_new_classes(r) && !r->host.router->event_classes) return;
    logged_events_put(batch, r->config.events->classes = r->host.router->event_classes, buf_bytes(&r->events));
}

static void follow_wants(struct downstreams *peers) {
    struct leadership *r = (struct leadership *)peers;
    struct shard *shard = r->host.node->shards[0];
    bool tracks = false;
    r->wanted_events = 0;
    r->wanted_us = node_now(r->config.front->node).mono_us;
    for (const struct downstream *peer = peers->first; peer; peer = peer->next) {
        r->wanted_events |= peer->wanted_events;
        tracks |= peer->wants != 0;
    }
    choose_events(r, r->host.router->event_classes | r->wanted_events);
    shard_lock(shard);
    if (tracks != r->tracks) shard_track(shard, tracks ? &r->tracker : NULL);
    r->tracks = tracks;
    shard_unlock(shard);
}

/* --------------------------------------------------------------------- rule */

static void log_rule(void *leadership, struct bytes text) {
    struct leadership *r = leadership;
    buf_set(&replica_of(r)->rule, text);
    replica_of(r)->rule_number++;
    r->rule_at = UNSEALED;
}

static int64_t step_rule(struct leadership *r, int64_t now_us) {
    struct backup *backup = r->config.backup;
    struct log_progress log = {.is_committed = !r->rule_at, .has_room = !r->first || !r->first->next};
    log.majority_bytes = voter_memory_limit(r->config.voter, UINT64_MAX);
    log.is_stored = log.is_committed && (!backup || backup_has(backup, r->config.view.leadership, r->rule_index));
    return rule_coordinator_step(r->coordinator, log, now_us);
}

bool leadership_has_new_rule(const struct leadership *r) { return r->rule_at; }

/* ------------------------------------------------------------------ sealing */

static bool has_news(const struct leadership *r) {
    for (const struct downstream *peer = r->serving.downstreams.first; peer; peer = peer->next)
        if (peer->out.len || peer->stage == DOWNSTREAM_GREETED) return true;
    return r->serving.outcomes.len || r->rule_at == UNSEALED || r->events.len || has_new_classes(r) || replica_has_writes(replica_of(r));
}

/* Invalidations follow the replies of their batch, since a read in it may be outdated already. */
static void hold(struct leadership *r, struct held *held, struct downstream *peer) {
    size_t before = peer->out.len;
    if (peer->wanted_events && peer->stage != DOWNSTREAM_GREETED) buf_put_bytes(&peer->out, buf_bytes(&r->events)); /* else in welcome() */
    if (peer->wants) buf_put_bytes(&peer->out, buf_bytes(&r->changes));
    peer->notice_bytes += peer->out.len - before;
    if (!peer->out.len && peer->stage != DOWNSTREAM_GREETED) return;
    pack_number(&peer->out, ITEM_INDEX);
    pack_number(&peer->out, held->index);
    pack_number(&held->messages, peer->stream);
    pack_number(&held->messages, peer->stage == DOWNSTREAM_GREETED);
    pack_text(&held->messages, buf_bytes(&peer->out));
    peer->held_bytes += peer->out.len;
    buf_empty(&peer->out, KEPT_BYTES);
    if (peer->stage == DOWNSTREAM_GREETED) peer->stage = DOWNSTREAM_SEALED;
}

uint64_t leadership_seal(struct leadership *r) {
    struct replica *replica = replica_of(r);
    struct buf batch = {0};
    r->due_since_us = 0;
    if (r->serving.runner.base.is_halted) return 0;
    if (!has_news(r)) return r->sealed;
    struct now now = node_now(replica->node);
    if (now.wall_ms > replica->time_ms) replica->time_ms = now.wall_ms;
    pack_number(&batch, (uint64_t)replica->time_ms);
    if (r->rule_at == UNSEALED) replica_pack_rule(replica, &batch);
    replica_pack_writes(replica, &batch);
    log_events(r, &batch);
    buf_put_bytes(&batch, buf_bytes(&r->serving.outcomes));
    r->sealed = voter_submit(r->config.voter, r->config.view.leadership, buf_bytes(&batch));
    buf_fini(&batch);
    if (!r->sealed) return 0;
    buf_empty(&r->serving.outcomes, KEPT_BYTES);
    if (r->rule_at == UNSEALED) r->rule_at = r->sealed;
    struct held *held = *r->end = mem_alloc(sizeof *held);
    *held = (struct held){.index = r->sealed, .since_us = now.mono_us};
    r->end = &held->next;
    for (struct downstream *peer = r->serving.downstreams.first; peer; peer = peer->next) hold(r, held, peer);
    held->events = r->events;
    r->events = (struct buf){0};
    buf_fini(&r->changes);
    return r->sealed;
}

/* ---------------------------------------------------------------- releasing */

static void put_outcomes(struct bytes batch, uint64_t origin, struct buf *out) {
    struct unpacker u;
    enum batch_part kind;
    batch_open(&u, batch);
    for (struct bytes text; batch_next(&u, &kind, &text);) {
        struct unpacker outcome = {text, false};
        if (kind != PART_OUTCOME || unpack_number(&outcome) != origin) continue;
        pack_number(out, ITEM_REPLY);
        pack_text(out, outcome.rest);
    }
}

/* The batch with the node's HELLO is committed. So each of its earlier requests is in the Raft log, or never will be. */
static void welcome(struct leadership *r, struct downstream *peer, uint64_t upto, struct buf *out) {
    const struct voter_view *view = &r->config.view;
    struct buf batch = {0};
    uint64_t index = peer->seen;
    bool can_tell = peer->seen && lineage_is_same(peer->lineage, view->lineage);
    while (can_tell && index < upto && voter_read(r->config.voter, view->epoch, &index, &batch)) {
        put_outcomes(buf_bytes(&batch), peer->origin, out);
        if (peer->wanted_events) buf_put_bytes(out, logged_events_of(buf_bytes(&batch)));
    }
    buf_fini(&batch);
    if (can_tell && index < upto && peer->wanted_events) logged_events_put_backlog(r->config.events, index, out);
    pack_number(out, ITEM_WELCOME);
    lineage_pack(out, view->lineage);
    pack_number(out, can_tell && index >= upto);
    peer->stage = DOWNSTREAM_WELCOME;
}

static void send_held(struct leadership *r, const struct held *held) {
    for (struct unpacker u = {buf_bytes(&held->messages), false}; unpack_more(&u);) {
        uint64_t stream = unpack_number(&u);
        struct downstream *peer = downstreams_find(&r->serving.downstreams, stream), *greeted = unpack_number(&u) ? peer : NULL;
        struct buf whole = {0};
        struct bytes message = unpack_text(&u);
        if (!peer) continue;
        peer->held_bytes -= message.len;
        if (greeted) welcome(r, greeted, held->index, &whole);
        if (greeted) buf_put_bytes(&whole, message);
        gossip_stream_send(gossip_of(r), stream, greeted ? buf_bytes(&whole) : message);
        buf_fini(&whole);
        downstream_limit_notices(peer);
        if (peer->has_failed) downstream_close(&r->serving.downstreams, peer);
    }
}

static void drop_held(struct leadership *r) {
    struct held *held = r->first;
    if (!(r->first = held->next)) r->end = &r->first;
    buf_fini(&held->messages);
    buf_fini(&held->events);
    mem_free(held);
}

static void release(struct leadership *r, uint64_t commit) {
    if (r->rule_at && r->rule_at <= commit) {
        r->rule_index = r->rule_at;
        r->rule_at = 0;
    }
    for (; r->first && r->first->index <= commit; drop_held(r)) {
        logged_events_keep(r->config.events, r->first->index, buf_bytes(&r->first->events));
        send_held(r, r->first);
        r->released = r->first->index;
    }
    gossip_streams_flush(gossip_of(r));
}

static void mark(struct leadership *r, int64_t now_us) {
    struct buf item = {0};
    r->mark_us = now_us + MARK_MS * MS;
    if (r->first && now_us - r->first->since_us > STUCK_MS * MS) return;
    pack_number(&item, ITEM_INDEX);
    pack_number(&item, r->released);
    for (const struct downstream *peer = r->serving.downstreams.first; peer; peer = peer->next)
        if (peer->stage == DOWNSTREAM_WELCOME) gossip_stream_send(gossip_of(r), peer->stream, buf_bytes(&item));
    buf_fini(&item);
}

/* ----------------------------------------------------------------- stepping */

/* Decided keys are never evicted, but redis-cli --hotkeys stops at a key without OBJECT FREQ. */
static void count_uses(struct leadership *r) {
    struct shard *shard = r->host.node->shards[0];
    uint32_t policy = r->config.front->node->room.policy;
    shard_lock(shard);
    shard_watch_use(shard, policy == ROOM_ALLKEYS_LFU || policy == ROOM_VOLATILE_LFU);
    shard_unlock(shard);
}

static void do_chores(struct leadership *r, int64_t now_us) {
    host_set_limits(&r->host);
    count_uses(r);
    if (now_us >= r->wanted_us + RETURN_MS * MS) choose_events(r, r->wanted_events);
    if (now_us >= r->expiry_us) atomic_fetch_add(&r->config.front->expired_keys, worker_expire(&r->serving.runner.base.worker));
    /* A snapshot ends by sorting the writes that were made meanwhile, so a mass expiry slows down for it. */
    bool hurries = worker_is_behind(&r->serving.runner.base.worker) && !replica_of(r)->snapshot;
    r->chores_us = now_us + (hurries ? 1 : CHORES_MS) * MS;
}

int64_t leadership_step(struct leadership *r, const struct voter_view *view, struct mailbox *mail) {
    if (view->leadership != r->config.view.leadership) return 0;
    release(r, view->commit);
    int64_t now_us = set_time(r);
    set_room(r);
    write_guards_impose(&r->host, view->refusal);
    if (now_us >= r->chores_us) do_chores(r, now_us);
    int64_t rule_us = step_rule(r, now_us);
    int64_t next_us =
        min_i64(rule_us, leader_serving_step(&r->serving, rule_coordinator_holds_requests(r->coordinator) ? NULL : mail, now_us));
    if (!r->due_since_us && has_news(r)) r->due_since_us = now_us;
    bool seals = r->serving.runner.base.is_halted || (r->due_since_us && (!r->first || now_us >= r->due_since_us + SEAL_US));
    if (seals && !leadership_seal(r)) return 0;
    if (now_us >= r->mark_us) mark(r, now_us);
    r->stepped_us = node_now(replica_of(r)->node).mono_us;
    return min_i64(min_i64(next_us, r->due_since_us ? r->due_since_us + SEAL_US : INT64_MAX), min_i64(r->chores_us, r->mark_us));
}

struct leadership *leadership_begin(const struct leadership_config *config) {
    struct leadership *r = mem_zero(1, sizeof *r);
    r->config = *config;
    r->end = &r->first;
    r->sealed = r->released = config->index;
    r->rule_at = config->is_restored ? UNSEALED : 0;
    r->tracker = (struct shard_tracker){on_changed, r};
    r->slewed_us = r->stepped_us = node_now(config->front->node).mono_us;
    r->offset_ms = config->replica->time_ms - r->stepped_us / MS;
    replica_lead(config->replica);
    set_time(r);
    host_init_behind(&r->host, config->replica->node, config->front);
    r->host.router->hold_event = hold_event;
    r->wanted_us = r->stepped_us;
    choose_events(r, config->events->classes | events_chosen(config->front));
    if (r->host.router->event_classes & EVENT_EXPIRED) r->expiry_us = r->stepped_us + ARRIVAL_MS * MS;
    r->coordinator = rule_coordinator_new(
        &(struct rule_coordinator_config){&r->host, config->replica, config->view.lineage, config->waker, log_rule, r});
    leader_serving_init(&r->serving, &r->host, follow_wants);
    r->serving.runner.stopped = *config->stopped;
    return r;
}

void leadership_end(struct leadership *r) {
    *r->config.stopped = r->serving.runner.stopped;
    leader_serving_fini(&r->serving);
    host_fini(&r->host);
    while (r->first) drop_held(r);
    buf_fini(&r->events);
    buf_fini(&r->changes);
    rule_coordinator_free(r->coordinator);
    mem_free(r);
}
