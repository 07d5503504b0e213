/* The functions of gossip.h. gossip_step handles one event, then does what is due. */
#include "gossip/gossip.h"

#include <assert.h>
#include <stdio.h>

#include "core/locks.h"
#include "core/minmax.h"
#include "gossip/fetch/far_values.h"
#include "gossip/eviction/holdings.h"
#include "gossip/services/lost_writes.h"
#include "gossip/services/post_marks.h"
#include "gossip/services/services.h"
#include "lattice/access/loans.h"

#define X(number, name, reader, flags) [number] = {reader, flags},
static const struct kind_row kinds[MESSAGE_KINDS] = {MESSAGES(X)};
#undef X

struct whole_gossip {
    struct gossip gossip;
    struct replication replication;
    struct services services;
};

struct whole_member {
    struct member member;
    struct member_replication replication;
    struct member_services services; /* kept when its node starts again */
};

static void equip_member(struct gossip *g, struct member *m) {
    struct whole_member *whole = (struct whole_member *)m;
    (void)g;
    whole->replication = (struct member_replication){0};
    m->replication = &whole->replication;
    m->services = &whole->services;
}

static const struct listeners listeners = {
    .member = {[MEMBER_BEGINS] = {equip_member},
               [MEMBER_COMES] = {digests_begin, pulls_begin},
               [MEMBER_LINKED] = {digests_linked, pulls_linked, maxmemory_linked, wants_drop, asks_unlinked},
               [MEMBER_HAS_ROOM] = {requests_serve, wants_serve},
               [MEMBER_CUT_OFF] = {pulls_forget, wants_drop, asks_unlinked},
               [MEMBER_GOES] = {post_gaps_give_up, views_end, tokens_end, points_end, behind_end, pulls_end, receipts_end, holdings_end, digests_end},
               [MEMBER_MISSED] = {stable_missed}},
    .starts_over = {stable_on_resync, expired_forget, pulls_forget_all, digests_on_resync, receipts_on_resync, holdings_on_resync, points_on_resync, tokens_on_resync, history_on_resync, retire_on_resync, post_backlog_clear}};

struct gossip *gossip_new(const struct gossip_config *config) {
    assert(config->shard_count > 0);
    assert(config->self_index != 0);
    struct whole_gossip *whole = mem_zero(1, sizeof *whole);
    struct gossip *g = &whole->gossip;
    g->config = *config;
    if (!config->group) g->config.group = "";
    if (!config->cluster_name) g->config.cluster_name = "";
    g->kinds = kinds;
    g->listeners = &listeners;
    g->replication = &whole->replication;
    g->services = &whole->services;
    g->member_bytes = sizeof(struct whole_member);
    lock_init(&g->lock, config->is_mesh ? LOCK_MESH_GOSSIP : LOCK_GOSSIP);
    lock_init(&g->keys_lock, LOCK_GOSSIP_KEYS);
    lock_init(&g->services->awaited.lock, LOCK_AWAITED);
    posts_init(g);
    streams_init(g);
    fetches_init(g);
    lock_init(&g->services->asks.sent.lock, LOCK_ASKS);
    express_init(g);
    touched_init(g);
    lost_writes_init(g);
    key_names_init(g);
    receipts_init(g);
    written_init(g);
    struct clock_port *clock = &g->config.clock;
    rng_seed(&g->rng, clock->entropy(clock->self));
    uint64_t prefix[2] = {clock->entropy(clock->self), clock->entropy(clock->self)};
    memcpy(g->transfer.sealer.prefix, prefix, sizeof prefix);
    g->now = clock->now(clock->self);
    g->own.epoch = g->now.wall_ms > 0 ? (uint64_t)g->now.wall_ms : 0;
    past_set_self(config->replicas, config->self_index);
    g->own.started_ms = g->own.epoch;
    atomic_store(&g->own.awaits_cluster, true);
    time_start(g);
    g->replication->shards = mem_zero(config->shard_count, sizeof *g->replication->shards);
    lanes_init(&g->replication->publish.dirty, (config->shard_count + 63) / 64);
    g->replication->pulls.next_us = g->services->tokens.next_us = INT64_MAX;
    g->replication->stable.needs_resets = config->stream_closed;
    for (uint32_t s = 0; s < config->shard_count; s++) shard_view_changed(g, s);
    members_start(g);
    g->own.since_us = g->now.mono_us;
    g->own.is_new = true;
    return g;
}

void gossip_free(struct gossip *g) {
    members_free(g);
    receipts_free(g);
    relay_free(g);
    awaited_free(g);
    posts_free(g);
    streams_free(g);
    fetches_free(g);
    wants_free(g);
    outdated_free(g);
    handover_free(g);
    written_free(g);
    pulls_forget_all(g);
    vclock_fini(&g->replication->points.reached);
    expired_forget(g);
    pthread_mutex_destroy(&g->services->asks.sent.lock);
    mem_free(g->services->asks.forwarded);
    express_free(g);
    touched_free(g);
    lost_writes_free(g);
    key_names_free(g);
    retire_on_resync(g);
    vclock_fini(&g->replication->grace.others);
    vclock_fini(&g->replication->stable.finished);
    vclock_fini(&g->replication->stable.first_seen);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        vclock_fini(&g->replication->shards[s].applied);
        vclock_fini(&g->replication->shards[s].changed_at);
        vclock_fini(&g->replication->shards[s].had);
    }
    mem_free(g->replication->shards);
    lanes_fini(&g->replication->publish.dirty);
    buf_fini(&g->transfer.opened);
    buf_fini(&g->transfer.plain);
    pthread_mutex_destroy(&g->lock);
    pthread_mutex_destroy(&g->keys_lock);
    mem_free(g);
}

struct queues *gossip_queues(const struct gossip *g) { return g->config.queues; }

static void take_event(struct gossip *g, const struct gossip_event *event) {
    switch (event->kind) {
    case GOSSIP_TICK: break;
    case GOSSIP_FRAME:
        g->transfer.waited_us = event->waited_us;
        if (!atomic_load(&g->paused)) transfer_frame(g, event->frame);
        break;
    case GOSSIP_UP: members_link(g, event->link, true); break;
    case GOSSIP_DOWN: members_link(g, event->link, false); break;
    case GOSSIP_SENT: {
        struct member *m = g->links.member[event->link];
        if (m) transfer_flush(g, m);
        if (m) requests_serve(g, m);
        break;
    }
    }
}

static struct now look_at_clock(const struct gossip *g) { return gossip_now(g, g->config.clock.now(g->config.clock.self)); }

/* Sending a batch of n writes saves n - 1 frames. So after a batch of n writes, the next one waits (n - 1) * QUIET_US. Clients that write less
 * often than every QUIET_US never wait. It waits longer than PROMPT_US, up to batch_us, only if they write more often than every BUSY_US.
 *
 * Idle time is a credit that pays for later waits, as in a token bucket. So a short pipeline does not delay the write behind it. */
#define CREDIT_US 1000
#define FRAME_US 200 /* each batch costs so much credit besides its wait, so a steady stream of small ones earns none */
#define QUIET_US 100
#define BUSY_US 25
#define PROMPT_US 400
#define ALONE_US 20000 /* while nobody hears this node, it looks at its writes so seldom */

static int64_t wait_after(int64_t writes) {
    if (writes * BUSY_US > PROMPT_US) return writes * BUSY_US;
    return writes ? min_i64((writes - 1) * QUIET_US, PROMPT_US) : 0;
}

/* A time in the past is the credit that is left. Without neighbours, a batch would only wait in the next bundle. */
static int64_t next_batch_us(const struct gossip *g, int64_t writes) {
    if (g->replication->publish.turn) return g->now.mono_us; /* the batch goes on */
    int64_t bundle_us = g->relay.sent_us + g->config.region_batch_us;
    if (writes > 1 && bundle_us > g->now.mono_us && !has_neighbours(g)) return min_i64(bundle_us, g->now.mono_us + g->config.batch_us);
    int64_t credit_us = min_i64(g->now.mono_us - g->pace.not_before_us, CREDIT_US) - (writes ? FRAME_US + wait_after(writes) : 0);
    return g->now.mono_us + min_i64(-credit_us, min_i64(wait_after(writes), g->config.batch_us));
}

/* Without members, a batch only trims the replication log. That costs as much for one write in a shard as for several, so a moderate load
 * gets longer pauses. They end before the node hears of a peer (end_lazy_pause). */
#define LAZY_US 100000
#define LAZY_WRITE_US 50 /* at least, between two writes */
static int64_t alone_us(struct gossip *g, int64_t writes) {
    bool is_moderate = writes > 1 && writes * LAZY_WRITE_US < (g->pace.is_lazy ? LAZY_US : ALONE_US);
    g->pace.is_lazy = is_moderate && !g->member_count && !*g->config.group;
    return g->pace.is_lazy ? LAZY_US : ALONE_US;
}

static void end_lazy_pause(struct gossip *g) {
    g->pace.is_lazy = false;
    g->pace.not_before_us = g->now.mono_us;
    publish_dirty(g);
}

static void publish_at(struct gossip *g, struct now now) {
    g->now = now;
    int64_t opens_us = window_opens_us(g);
    if (opens_us) { /* or sooner: window_confirmed */
        g->pace.not_before_us = opens_us;
        return;
    }
    int64_t writes = (int64_t)posts_send_with_writes(g);
    g->pace.not_before_us = publish_has_peers(g) ? next_batch_us(g, writes) : now.mono_us + alone_us(g, writes);
    relay_due(g);
}

static int64_t publish_due_us(const struct gossip *g) {
    if (!atomic_load(&g->pace.any_dirty)) return INT64_MAX;
    if (atomic_load(&g->replication->digests.ask_acks)) return g->now.mono_us; /* a command in slices, for one, waits for this batch */
    return g->pace.not_before_us > g->now.mono_us ? g->pace.not_before_us : g->now.mono_us;
}

/* Under full load a batch takes longer than the pause behind it, so each frame that arrives would wait for another batch. Events that
 * queue up therefore get twice the time that the last batch took. A tick comes when none is left. */
static void publish_in_turn(struct gossip *g, enum gossip_event_kind event) {
    if (publish_due_us(g) > g->now.mono_us || (event != GOSSIP_TICK && g->now.mono_us < g->pace.events_until_us)) return;
    int64_t began_us = look_at_clock(g).mono_us;
    publish_at(g, g->now);
    g->pace.events_until_us = g->now.mono_us + 3 * (look_at_clock(g).mono_us - began_us);
}

static int64_t do_what_is_due(struct gossip *g, enum gossip_event_kind event) {
    int64_t next = INT64_MAX;
    joining_begin(g);
    members_save(g);
    publish_held(g);
    publish_in_turn(g, event);
    next = min_i64(next, publish_held(g));
    members_tick(g);
    members_save(g);
    foreign_tick(g);
    one_way_tick(g);
    behind_tick(g);
    stable_tick(g);
    next = min_i64(next, histories_tick(g));
    next = min_i64(next, pulls_tick(g));
    next = min_i64(next, digests_tick(g));
    next = min_i64(next, views_tick(g)); /* one call in each line, since C leaves the order of arguments open */
    next = min_i64(next, awaited_tick(g));
    next = min_i64(next, express_tick(g));
    next = min_i64(next, relay_due(g));
    next = min_i64(next, uses_tick(g));
    next = min_i64(next, holdings_tick(g));
    written_tick(g);
    holders_tick(g);
    next = min_i64(next, elsewhere_tick(g));
    next = min_i64(next, fill_tick(g));
    next = min_i64(next, fetches_tick(g));
    next = min_i64(next, key_names_tick(g));
    next = min_i64(next, outdated_tick(g));
    post_backlog_tick(g);
    next = min_i64(next, post_gaps_tick(g));
    post_marks_release(g);
    next = min_i64(next, tokens_tick(g));
    next = min_i64(next, transfers_tick(g));
    joining_tick(g);
    next = min_i64(next, retire_tick(g));
    trips_tick(g);
    lost_writes_tick(g);
    asks_send(g);
    next = min_i64(next, flows_tick(g));
    next = min_i64(next, publish_due_us(g));
    return min_i64(next, min_i64(g->own.next_heartbeat_us, g->replication->stable.next_us));
}

#define PAUSED_MS 100

/* A pause is like a cut: a node that is short of memory goes on with all that needs no peer. Its peers pull the writes later. */
static int64_t while_paused(struct gossip *g) {
    int64_t next = g->now.mono_us + PAUSED_MS * MS;
    if (own_maxmemory(g) == UINT64_MAX && !atomic_load(&g->replication->stable.press)) return next;
    publish_hold_nothing(g);
    publish_dirty(g);
    stable_tick(g);
    return min_i64(min_i64(next, elsewhere_tick(g)), g->replication->stable.next_us);
}

int64_t gossip_step(struct gossip *g, const struct gossip_event *event, struct now now) {
    pthread_mutex_lock(&g->lock);
    g->now = gossip_now(g, now);
    if (g->pace.is_lazy && event->kind != GOSSIP_TICK) end_lazy_pause(g);
    take_event(g, event);
    time_tick(g);
    expired_tick(g);
    pull_slices_tick(g);
    int64_t next = atomic_load(&g->paused) ? while_paused(g) : do_what_is_due(g, event->kind);
    next = min_i64(next, g->replication->pulls.slices_us);
    next = min_i64(next, streams_tick(g));
    queued_tick(g);
    if (g->transfer.interrupted && !atomic_load(&g->paused)) next = g->now.mono_us;
    g->pace.planned_us = next;
    posts_follow_members(g);
    pthread_mutex_unlock(&g->lock);
    return next;
}

void gossip_recovered(struct gossip *g, struct bytes table) {
    pthread_mutex_lock(&g->lock);
    g->own.recovered = true;
    if (!table.len) g->own.is_new = false;
    g->own.previous_process = members_owner(g, table);
    g->now = look_at_clock(g);
    members_restore(g, table, true);
    expired_look_at_members(g);
    time_settle(g);
    for (uint32_t s = 0; s < g->config.shard_count; s++) shard_view_changed(g, s);
    pthread_mutex_unlock(&g->lock);
}

void gossip_recovered_empty(struct gossip *g, struct bytes table) {
    pthread_mutex_lock(&g->lock);
    g->now = look_at_clock(g);
    bool fits = members_still_fit(g, table);
    pthread_mutex_unlock(&g->lock);
    if (fits) gossip_add_members(g, table);
}

struct replica_id gossip_previous_process(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    struct replica_id before = g->own.previous_process;
    pthread_mutex_unlock(&g->lock);
    return before;
}

void gossip_write_members(struct gossip *g, struct buf *out) {
    pthread_mutex_lock(&g->lock);
    members_write(g, out);
    pthread_mutex_unlock(&g->lock);
}

void gossip_add_members(struct gossip *g, struct bytes table) {
    pthread_mutex_lock(&g->lock);
    g->now = look_at_clock(g);
    members_restore(g, table, false);
    expired_look_at_members(g);
    time_settle(g);
    pthread_mutex_unlock(&g->lock);
}

void gossip_declared_gone(struct gossip *g, struct replica_id self) {
    pthread_mutex_lock(&g->lock);
    g->now = look_at_clock(g);
    if (replica_id_compare(g->config.self, self) == 0) {
        members_start_over(g, DECLARED_GONE);
        members_save(g);
    }
    pthread_mutex_unlock(&g->lock);
}

void gossip_shard_changed(struct gossip *g, uint32_t shard) {
    pthread_mutex_lock(&g->lock);
    shard_view_changed(g, shard);
    pthread_mutex_unlock(&g->lock);
}

bool gossip_urgent(struct gossip *g, struct bytes frame, struct now now) {
    if (pthread_mutex_trylock(&g->lock) != 0) return false;
    g->now = gossip_now(g, now);
    bool taken = !atomic_load(&g->paused) && transfer_urgent(g, frame);
    if (taken) post_marks_release(g);
    if (taken) tokens_tick(g);
    if (taken && g->services->fill.runs) fill_tick(g), fetches_send(g);
    bool sooner = taken && min_i64(min_i64(relay_due(g), g->services->fetches.next_us), min_i64(g->replication->pulls.next_us, digests_due(g))) < g->pace.planned_us;
    sooner = sooner || (taken && g->replication->pulls.slices_us < g->pace.planned_us);
    sooner = sooner || (taken && g->services->posts.gaps_us < g->pace.planned_us);
    sooner = sooner || (taken && fetch_answers_tick(g) < g->pace.planned_us);
    sooner = sooner || (taken && streams_tick(g) < g->pace.planned_us) || g->transfer.interrupted;
    pthread_mutex_unlock(&g->lock);
    if (sooner) wake_sleeper(g);
    return taken;
}

bool gossip_can_open(struct gossip *g, struct bytes frame) {
    struct buf opened = {0};
    pthread_mutex_lock(&g->keys_lock);
    bool known = frame_decrypt(&g->config.keys, frame, &opened) == STATUS_OK;
    pthread_mutex_unlock(&g->keys_lock);
    buf_fini(&opened);
    return known;
}

enum keyring_change gossip_set_keys(struct gossip *g, const struct keyring *keys) {
    pthread_mutex_lock(&g->lock);
    pthread_mutex_lock(&g->keys_lock);
    enum keyring_change change = keyring_take(&g->config.keys, keys);
    pthread_mutex_unlock(&g->keys_lock);
    g->settings.has_news |= change != KEYRING_SAME;
    pthread_mutex_unlock(&g->lock);
    return change;
}

/* The order matters: this sets any_dirty and then reads `sleeping`, while gossip_may_sleep sets `sleeping` and then reads any_dirty. So
 * at least one of them notices the other, and the writes do not wait. */
void gossip_dirty(struct gossip *g, uint32_t shard) {
    lanes_mark(&g->replication->publish.dirty, shard);
    if (!g->config.flushed_by_writers || atomic_load(&g->pace.any_dirty) == DIRTY_NOT) gossip_hurry(g);
}

/* When gossip has to be called again, because of what a client's thread has just done. */
static int64_t due_after_flush(struct gossip *g) {
    if (g->transfer.interrupted) return g->now.mono_us;
    int64_t next = min_i64(min_i64(publish_held(g), min_i64(g->services->fetches.next_us, g->services->tokens.next_us)), min_i64(relay_due(g), awaited_tick(g)));
    next = min_i64(next, min_i64(express_send(g), key_names_tick(g)));
    return min_i64(next, publish_due_us(g));
}

/* True for the first thread that finds new writes, and for the first that finds them due. Other writes go with those, so their threads
 * neither lock nor write anything. */
static bool takes_flush(struct gossip *g) {
    unsigned found = atomic_load_explicit(&g->pace.any_dirty, memory_order_relaxed);
    if (found != DIRTY_PLANNED) return found == DIRTY_NEW && atomic_compare_exchange_strong(&g->pace.any_dirty, &found, DIRTY_PLANNED);
    int64_t due_us = atomic_load_explicit(&g->pace.flush_us, memory_order_relaxed);
    return due_us != INT64_MAX && look_at_clock(g).mono_us >= due_us && atomic_compare_exchange_strong(&g->pace.flush_us, &due_us, INT64_MAX);
}

/* Wakes the thread of gossip only if that would sleep for too long. A client that writes all the time would else wake it with each command. */
void gossip_flush(struct gossip *g) {
    if (!takes_flush(g)) return;
    if (pthread_mutex_trylock(&g->lock) == 0) {
        bool sooner = false;
        if (!atomic_load(&g->paused)) {
            struct now now = look_at_clock(g);
            if (now.mono_us >= g->pace.not_before_us) publish_at(g, now);
            g->now = now;
            fetches_send(g);
            asks_send(g);
            atomic_store_explicit(&g->pace.flush_us, g->pace.is_lazy ? INT64_MAX : g->pace.not_before_us, memory_order_relaxed);
            sooner = due_after_flush(g) < g->pace.planned_us;
        }
        pthread_mutex_unlock(&g->lock);
        if (!sooner) return;
    }
    wake_sleeper(g);
}

void gossip_streams_flush(struct gossip *g) {
    struct gossip *group = g->services->streams.bridge.group;
    if (group && atomic_load_explicit(&group->services->streams.waiting, memory_order_relaxed)) wake_sleeper(group);
    if (!atomic_load_explicit(&g->services->streams.waiting, memory_order_relaxed)) return;
    if (pthread_mutex_trylock(&g->lock) == 0) {
        g->now = look_at_clock(g);
        bool sooner = streams_tick(g) < g->pace.planned_us || g->transfer.interrupted;
        pthread_mutex_unlock(&g->lock);
        if (!sooner) return;
    }
    wake_sleeper(g);
}

bool gossip_may_sleep(struct gossip *g) {
    atomic_store(&g->pace.sleeping, true);
    return !atomic_load(&g->pace.any_dirty) && !atomic_load(&g->services->streams.waiting) && !atomic_load(&g->replication->digests.ask_acks);
}

void gossip_awake(struct gossip *g) { atomic_store(&g->pace.sleeping, false); }

void gossip_leave(struct gossip *g, struct now now) {
    pthread_mutex_lock(&g->lock);
    g->now = gossip_now(g, now);
    if (!atomic_load(&g->paused)) {
        publish_hold_nothing(g);
        for (uint32_t s = 0; s <= g->config.shard_count && atomic_load(&g->pace.any_dirty); s++) posts_send_with_writes(g); /* whatever the window */
        g->own.leaving = g->own.members_changed = true;
        members_save(g);
        for (uint32_t i = 0; i < g->member_count; i++)
            if (g->members[i]->up) members_send(g, g->members[i], false);
    }
    pthread_mutex_unlock(&g->lock);
}

bool gossip_has_left(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    bool left = g->own.leaving;
    pthread_mutex_unlock(&g->lock);
    return left;
}

void gossip_pause(struct gossip *g, bool pause) {
    pthread_mutex_lock(&g->lock);
    bool was = atomic_exchange(&g->paused, pause);
    for (uint32_t i = 0; i < g->member_count && was != pause; i++) {
        struct member *m = g->members[i];
        transfer_forget(g, m);
        digests_owe_all(m);
    }
    if (was && !pause) members_greet(g);
    pthread_mutex_unlock(&g->lock);
    wake_sleeper(g);
}

bool gossip_paused(const struct gossip *g) { return atomic_load(&g->paused); }

/* ------------------------------------------------------------- information */

uint64_t gossip_digest(struct gossip *g, int64_t shard) {
    uint64_t sum = 0;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (shard >= 0 && shard != s) continue;
        shard_borrow(g->config.shards[s]);
        uint64_t state = shard_digest(g->config.shards[s]) ^ (s + 1) * UINT64_C(0x9e3779b97f4a7c15);
        shard_give_back(g->config.shards[s]);
        sum += rng_mix(&state);
    }
    return sum;
}

static void fill_info(struct gossip *g, const struct member *m, int64_t mono_us, struct member_info *out) {
    *out = (struct member_info){.id = m->id, .status = member_status_of(g, m), .connected = member_has_link(g, m), .heard = member_is_heard(g, m),
                                .silent_ms = (mono_us - m->heard_us) / MS,
                                .digest_age_ms = m->beat_us ? (mono_us - m->beat_us) / MS : -1,
                                .ack_us = m->ack_us, .outbox_bytes = transfer_queued(m),
                                .bytes_sent = window_bytes(g, m), .bytes_received = m->transfer.bytes_received};
    address_show(m->address, out->address);
    memcpy(out->region, m->region, sizeof out->region);
    memcpy(out->group, m->group, sizeof out->group);
    out->level_highest = m->level_highest;
    out->not_durable = m->replication->digests.not_durable;
    out->too_small = mono_us < m->replication->room.too_small_until_us;
    time_info(g, m, out);
    settings_info(g, m, out);
    out->same = m->beat_us && m->replication->digests.root_sum == g->replication->digests.root_sum;
    behind_count(g, m, out);
}

static void fill_self(struct gossip *g, struct member_info *out) {
    *out = (struct member_info){.id = g->config.self, .status = g->own.refused ? MEMBER_REFUSED : MEMBER_SELF, .connected = true, .heard = true, .same = true};
    address_show(g->config.address, out->address);
    snprintf(out->region, sizeof out->region, "%s", g->config.region);
    snprintf(out->group, sizeof out->group, "%s", g->config.group);
    out->level_highest = FORMAT_LEVEL;
    out->too_small = atomic_load(&g->replication->elsewhere.too_small);
    time_info(g, NULL, out);
    settings_info(g, NULL, out);
}

/* Stores only who they are: this node first, then the present members, then the absent ones. Returns how many there are in all. */
static size_t list_members(struct gossip *g, struct member_info *out, size_t max) {
    size_t at = 1;
    if (max) fill_self(g, out);
    for (uint32_t i = 0; i < g->member_count; i++, at++)
        if (at < max) out[at] = (struct member_info){.id = g->members[i]->id, .status = MEMBER_GONE};
    for (uint32_t i = 0; i < g->known_count; i++) {
        if (g->known[i]->present) continue;
        if (at < max) out[at] = (struct member_info){.id = g->known[i]->id, .status = MEMBER_GONE};
        at++;
    }
    return at;
}

#define SHARDS_AT_ONCE 8u

/* Brings the views of all shards up to date. */
static void look_at_shards(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s += SHARDS_AT_ONCE) {
        pthread_mutex_lock(&g->lock);
        for (uint32_t i = s; i < g->config.shard_count && i < s + SHARDS_AT_ONCE; i++) shard_view_look(g, i);
        pthread_mutex_unlock(&g->lock);
    }
}

/* With many members this takes some milliseconds. So the lock is released again and again, and nobody waits for it longer than some
 * microseconds. */
size_t gossip_members(struct gossip *g, struct member_info *out, size_t max) {
    if (max) look_at_shards(g);
    pthread_mutex_lock(&g->lock);
    g->now = look_at_clock(g);
    size_t count = list_members(g, out, max);
    pthread_mutex_unlock(&g->lock);
    for (size_t i = 1; i < count && i < max; i++) {
        pthread_mutex_lock(&g->lock);
        g->now = look_at_clock(g);
        const struct member *m = member_of_node(g, out[i].id.node); /* it may have been forgotten meanwhile */
        if (m) fill_info(g, m, g->now.mono_us, &out[i]);
        pthread_mutex_unlock(&g->lock);
    }
    return count;
}

static void fill_line(const struct gossip *g, const struct member *m, struct member_line *out) {
    *out = (struct member_line){.id = m->id, .status = member_status_of(g, m), .connected = member_has_link(g, m), .round_trip_us = round_trip_us(m)};
    out->has_spoken = m->last_message_us;
    address_show(m->address, out->address);
    memcpy(out->region, m->region, sizeof out->region);
    memcpy(out->group, m->group, sizeof out->group);
}

size_t gossip_roll(struct gossip *g, struct member_line *out, size_t max) {
    size_t at = 1;
    pthread_mutex_lock(&g->lock);
    g->now = look_at_clock(g);
    if (max) {
        *out = (struct member_line){.id = g->config.self, .status = g->own.refused ? MEMBER_REFUSED : MEMBER_SELF, .connected = true};
        address_show(g->config.address, out->address);
        snprintf(out->region, sizeof out->region, "%s", g->config.region);
        snprintf(out->group, sizeof out->group, "%s", g->config.group);
    }
    for (uint32_t i = 0; i < g->member_count && at < max; i++) fill_line(g, g->members[i], &out[at++]);
    for (uint32_t i = 0; i < g->known_count && at < max; i++)
        if (!g->known[i]->present) fill_line(g, g->known[i], &out[at++]);
    size_t count = g->known_count + 1;
    pthread_mutex_unlock(&g->lock);
    return count;
}

size_t gossip_current_members(struct gossip *g, struct member_line **out) {
    size_t room = gossip_roll(g, NULL, 0), kept = 0;
    struct member_line *all = *out = mem_alloc(room * sizeof *all);
    for (size_t count = gossip_roll(g, all, room), i = 0; i < count && i < room; i++)
        if (all[i].status != MEMBER_LEFT && all[i].status != MEMBER_GONE) all[kept++] = all[i];
    return kept;
}

struct replica_id gossip_self(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    struct replica_id id = g->config.self;
    pthread_mutex_unlock(&g->lock);
    return id;
}

#define X(...) METRIC_ROW(struct gossip_stats, __VA_ARGS__)
const struct metric_table gossip_metrics = METRIC_TABLE("gossip_", GOSSIP_STATS(X));
#undef X

void gossip_stats(struct gossip *g, struct gossip_stats *out) {
    pthread_mutex_lock(&g->lock);
    *out = g->stats;
    pthread_mutex_unlock(&g->lock);
}
