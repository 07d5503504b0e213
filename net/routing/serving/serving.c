/* The owner of the downstreams is the serving thread during its step, and otherwise the holder of `lock`. So the thread that reads a stream
 * passes requests straight to their runner, and the runner sends the replies itself. Neither waits for a step, which may wait for a shard:
 * the first leaves the message in the mailbox, and the second keeps its replies until it is woken again. */
#include "net/routing/serving/serving.h"

#include "core/locks.h"
#include "core/minmax.h"
#include "gossip/services/trips.h"
#include "net/clients/tracking.h"
#include "net/routing/invalidation/copy_streams.h"
#include "net/routing/serving/relayed_writes.h"
#include "net/routing/serving/runners.h"

#define LEAVING_MS 1500 /* time for running requests to finish */
#define KEPT_BYTES (256U << 10)

struct serving {
    struct downstreams downstreams; /* must be first: it is cast to `struct serving` */
    struct host *host;
    const struct serving_kind *kind;
    struct downstream_owner owner;
    struct worker worker;
    struct mailbox mail;
    struct stream_user user;
    struct runners *runners;
    struct downstream *closed; /* closed downstreams whose shares have not all ended */
    atomic_bool has_others;
    unsigned thread_count;
    pthread_mutex_t lock; /* guards the fields below */
    bool is_stepping, has_mail;
    unsigned waiting;           /* runners blocked by a step */
    bool has_yielded;           /* a step was postponed for those runners */
    int64_t stepped_us, due_us; /* the end of the last step, and the latest start of the next */
    struct runner_timer {
        int64_t due_us;
        bool waits;
    } timers[];
};

static struct serving *serving_of(const struct downstream *peer) {
    return (void *)((char *)peer->worker - offsetof(struct serving, worker));
}
static struct gossip *mesh_of(const struct serving *g) { return node_wide(g->host->node); }

/* ------------------------------------------------------------------ notices */

static void tell_change(struct downstream *peer, const struct bytes *key) {
    uint64_t writer = peer->writer;
    peer->writer = 0;
    pack_number(&peer->stale, ITEM_STALE);
    pack_number(&peer->stale, key ? slot_of(*key) : SLOTS);
    if (!(peer->wants & WANT_CHANGED)) return;
    size_t before = peer->out.len;
    if (key)
        changed_pack(&peer->out, 0, *key, writer);
    else
        pack_number(&peer->out, ITEM_FLUSHED);
    peer->notice_bytes += peer->out.len - before;
    runners_note_change(serving_of(peer)->runners, peer, key, bytes_of(peer->out.data + before, peer->out.len - before));
}

/* The message is "invalidate", with an array of one key or a null. Its writer may come first: see tracking_noloop. */
static void on_invalidation(void *downstream, struct bytes message) {
    struct downstream *peer = downstream;
    if (message.len == sizeof(uint64_t)) {
        memcpy(&peer->writer, message.data, message.len);
        return;
    }
    reply_take_line(&message);
    reply_take_element(&message);
    bool has_key = reply_take_line(&message);
    struct bytes key = reply_take_text(&message);
    tell_change(peer, has_key ? &key : NULL);
}

static void on_overflow(void *peer) { ((struct downstream *)peer)->has_failed = true; }

static const struct outbox_receiver LISTENERS = {on_invalidation, on_overflow};

/* Changes are missed meanwhile, so a change of mode invalidates all of the node's copies. */
static void listen_for(struct serving *g, struct downstream *peer) {
    const struct tracking_choice *now = peer->listener ? tracking_choice(peer->listener) : NULL;
    struct tracking_choice wanted = {.bcast = peer->wants & WANT_ALL};
    if (now ? peer->wants && now->bcast == wanted.bcast : !peer->wants) return;
    if (!peer->listener) {
        peer->listener = session_new_unlisted(&g->worker, "listener:0");
        session_routing(peer->listener)->is_remote = true;
        peer->listener->outbox = outbox_new(&g->worker.outboxes, peer, downstream_notice_limit(peer));
    }
    if (now) tell_change(peer, NULL);
    tracking_off(peer->listener);
    if (peer->wants) tracking_on(peer->listener, &wanted, NULL, NULL, 0);
}

static void follow_wants(struct downstreams *peers) {
    struct serving *g = (struct serving *)peers;
    for (struct downstream *peer = peers->first; peer; peer = peer->next) listen_for(g, peer);
    if (g->kind->follow_wants) g->kind->follow_wants(g->host, peers->first);
}

/* --------------------------------------------------------- downstream nodes */

/* A write on the node's last stream must not run after one on the new stream. */
static bool has_closed_stream(const struct serving *g, const struct downstream *peer) {
    const struct downstream *old = g->closed;
    while (old && old->node != peer->node) old = old->next;
    return old;
}

static void welcome(struct serving *g, struct downstream *peer, int64_t now_us) {
    if (has_closed_stream(g, peer) || !g->kind->may_welcome(g->host, peer, now_us)) return;
    pack_number(&peer->out, ITEM_WELCOME);
    lineage_pack(&peer->out, (struct lineage){0});
    pack_number(&peer->out, false);
    peer->stage = DOWNSTREAM_WELCOME;
}

static void begin_leaving(struct downstream *peer, int64_t now_us) {
    if (peer->stage != DOWNSTREAM_WELCOME) return;
    peer->stage = DOWNSTREAM_LEAVING;
    peer->since_us = now_us;
}

static void take_item(struct downstreams *peers, struct downstream *peer, enum forwarding_item item, struct unpacker *u) {
    struct serving *g = (struct serving *)peers;
    if (item == ITEM_LEAVE)
        begin_leaving(peer, node_now(g->host->node).mono_us);
    else if (g->kind->take_item)
        g->kind->take_item(g->host, peer, item, u);
    else
        unpack_fail(u);
}

static void say_goodbye(struct serving *g, struct downstream *peer, int64_t now_us) {
    struct gossip_token token = {0};
    if (!runners_end(g->runners, peer)) {
        peer->has_failed = now_us > peer->since_us + LEAVING_MS * MS + gossip_distance_us(g->host->node->gossip);
        return;
    }
    if (gossip_token(g->host->node->gossip, now_us, &token) != STATUS_OK) token = (struct gossip_token){0};
    pack_number(&peer->out, ITEM_GOODBYE);
    token_pack(&peer->out, &token);
    peer->stage = DOWNSTREAM_LEFT; /* the downstream closes the stream */
}

/* Returns true while the downstream needs polling. */
static bool tend(struct serving *g, struct downstream *peer, int64_t now_us) {
    bool serves = g->kind->serves(g->host, peer);
    if (peer->stage == DOWNSTREAM_GREETED && !serves) peer->has_failed = true;
    if (peer->stage == DOWNSTREAM_GREETED && serves) welcome(g, peer, now_us);
    if (peer->stage == DOWNSTREAM_WELCOME && !serves) begin_leaving(peer, now_us);
    if (peer->stage == DOWNSTREAM_LEAVING) say_goodbye(g, peer, now_us);
    return peer->stage == DOWNSTREAM_GREETED || peer->stage == DOWNSTREAM_LEAVING ||
           (g->kind->needs_polling && g->kind->needs_polling(peer));
}

static void send_out(struct serving *g, struct downstream *peer) {
    downstream_copies_put(peer);
    if (g->kind->before_sending) g->kind->before_sending(g->host, peer);
    peer->notice_bytes += peer->stale.len;
    downstream_limit_notices(peer);
    if (peer->stale.len && !peer->has_failed) gossip_stream_send(mesh_of(g), peer->stream, buf_bytes(&peer->stale));
    if (peer->out.len && !peer->has_failed) gossip_stream_send(mesh_of(g), peer->stream, buf_bytes(&peer->out));
    buf_empty(&peer->stale, KEPT_BYTES);
    buf_empty(&peer->out, KEPT_BYTES);
    downstream_count_unsent(peer);
}

static void retire(struct downstreams *peers, struct downstream *peer) {
    struct serving *g = (struct serving *)peers;
    if (peer->listener) outbox_close(peer->listener->outbox);
    peer->next = g->closed;
    g->closed = peer;
    runners_end(g->runners, peer);
}

static void free_downstream(const struct serving *g, struct downstream *peer) {
    if (peer->listener) session_free(peer->listener);
    if (g->kind->free_peer) g->kind->free_peer(peer);
    relayed_writes_free(peer->relayed);
    mem_free(peer->served_list);
    downstream_free(peer);
}

static void free_closed(struct serving *g) {
    for (struct downstream **at = &g->closed, *peer; (peer = *at);) {
        if (!runners_end(g->runners, peer)) {
            at = &peer->next;
            continue;
        }
        *at = peer->next;
        free_downstream(g, peer);
    }
}

/* ----------------------------------------------------- the thread of a stream */

static bool pass_on(struct downstreams *peers, struct downstream *peer, const struct session_items *items) {
    if (peer->stage < DOWNSTREAM_WELCOME) return false;
    runners_pass(((struct serving *)peers)->runners, peer, items);
    return true;
}

static void on_message(void *serving, uint64_t stream, uint64_t node, struct bytes message) {
    struct serving *g = serving;
    pthread_mutex_lock(&g->lock);
    g->has_mail = g->has_mail || g->is_stepping || !downstreams_try_pass_on(&g->downstreams, stream, message);
    if (g->has_mail) g->mail.user.message(&g->mail, stream, node, message);
    pthread_mutex_unlock(&g->lock);
}

static void on_late_message(void *serving, uint64_t stream, uint64_t node, struct bytes message) {
    struct buf marked = {0};
    pack_number(&marked, ITEM_LATE);
    buf_put_bytes(&marked, message);
    on_message(serving, stream, node, buf_bytes(&marked));
    buf_fini(&marked);
}

static void on_closed(void *serving, uint64_t stream) {
    struct serving *g = serving;
    pthread_mutex_lock(&g->lock);
    g->has_mail = true;
    g->mail.user.closed(&g->mail, stream);
    pthread_mutex_unlock(&g->lock);
}

static bool is_full(void *serving) {
    struct serving *g = serving;
    return runners_are_full(g->runners) || g->mail.user.is_full(&g->mail);
}

/* ----------------------------------------------------------- client threads */

/* Replies are left to the serving thread if they must travel with events, or wait for peers. */
static void send_replies(void *serving, struct downstream *peer, bool has_written) {
    struct serving *g = serving;
    peer->has_written |= has_written;
    bool is_plain = peer->stage == DOWNSTREAM_WELCOME && !peer->wanted_events && !relayed_writes_wait(peer);
    if (peer->listener) outbox_deliver(peer->listener->outbox, &LISTENERS);
    if (is_plain && !peer->has_failed) send_out(g, peer);
    if (is_plain && !peer->has_failed) return;
    downstream_count_unsent(peer);
    waker_ring(&g->mail.waker);
}

bool serving_run(struct serving *g, unsigned thread) { return runners_run(g->runners, thread); }

void serving_reply(struct serving *g, unsigned thread) {
    struct runner_timer *timer = &g->timers[thread];
    pthread_mutex_lock(&g->lock);
    g->waiting = g->waiting - timer->waits + g->is_stepping;
    timer->waits = g->is_stepping;
    timer->due_us = g->is_stepping ? 0 : runners_collect(g->runners, thread, send_replies, g);
    if (!g->is_stepping && (timer->due_us < g->due_us || (g->has_yielded && !g->waiting))) waker_ring(&g->mail.waker);
    pthread_mutex_unlock(&g->lock);
}

void serving_work(void *serving, unsigned thread) {
    if (serving_run(serving, thread)) serving_reply(serving, thread);
}

/* ----------------------------------------------------------------- stepping */

static int64_t step(struct serving *g) {
    downstreams_take_mail(&g->downstreams, &g->mail);
    int64_t now_us = node_now(g->host->node).mono_us;
    free_closed(g);
    bool polls = g->kind->begin_step && g->kind->begin_step(g->host, g->downstreams.first, now_us);
    outboxes_deliver(&g->worker.outboxes, &LISTENERS); /* after events and REACHED are taken, so that none overtakes its STALE */
    bool has_others = false;
    for (struct downstream *peer = g->downstreams.first, *next; peer; peer = next) {
        next = peer->next;
        if (g->kind->put_notices) g->kind->put_notices(g->host, peer);
        polls |= tend(g, peer, now_us);
        polls |= relayed_writes_hold(g->host->node, peer, now_us);
        if (!peer->has_failed) send_out(g, peer);
        has_others |= !downstream_is_own(peer);
        if (peer->has_failed) downstream_close(&g->downstreams, peer);
    }
    atomic_store(&g->has_others, has_others);
    return now_us + (polls ? 1 : g->kind->idle_ms) * MS;
}

/* Runners that the last step has kept waiting come first, for a millisecond. Else a flood of notices would starve them. */
static bool begin_step(struct serving *g, int64_t now_us) {
    pthread_mutex_lock(&g->lock);
    g->has_yielded = g->waiting && now_us < g->stepped_us + MS;
    g->is_stepping = !g->has_yielded;
    g->has_mail &= g->has_yielded;
    pthread_mutex_unlock(&g->lock);
    return g->is_stepping;
}

static void end_step(struct serving *g, int64_t next_us) {
    pthread_mutex_lock(&g->lock);
    g->is_stepping = false;
    g->stepped_us = node_now(g->host->node).mono_us;
    for (unsigned i = 0; i < g->thread_count; i++) {
        if (g->timers[i].due_us <= g->stepped_us) {
            g->timers[i].due_us = INT64_MAX;
            runners_wake(g->runners, i);
        }
        next_us = min_i64(next_us, g->timers[i].due_us);
    }
    g->due_us = next_us;
    pthread_mutex_unlock(&g->lock);
}

int64_t serving_step(struct serving *g) {
    if (!begin_step(g, node_now(g->host->node).mono_us)) return g->stepped_us + MS;
    end_step(g, step(g));
    worker_flush(&g->worker);
    return g->due_us;
}

bool serving_is_drained(const struct serving *g) { return !atomic_load(&g->has_others); }

struct serving *serving_new(struct host *host, const struct serving_kind *kind, struct waker waker, const struct thread_port *threads,
                            unsigned thread_count) {
    struct serving *g = mem_zero(1, sizeof *g + thread_count * sizeof *g->timers);
    lock_init(&g->lock, LOCK_GROUP_SERVING);
    g->thread_count = thread_count;
    g->runners = runners_new(host, kind, threads, thread_count);
    g->kind = kind;
    g->owner = (struct downstream_owner){kind->peer_bytes, pass_on, take_item, follow_wants, retire, kind->keeps_earlier_streams};
    g->host = host;
    worker_init_aside(&g->worker, host);
    g->worker.outboxes.wake = waker.ring;
    g->worker.outboxes.arg = waker.arg;
    g->downstreams = (struct downstreams){.owner = &g->owner, .worker = &g->worker};
    mailbox_init(&g->mail, mesh_of(g), waker);
    mailbox_limit(&g->mail);
    g->user = (struct stream_user){on_message, on_closed, g, is_full, on_late_message};
    gossip_listen(mesh_of(g), kind->port, &g->user);
    return g;
}

void serving_free(struct serving *g) {
    gossip_streams_leave(mesh_of(g), &g->user);
    mailbox_fini(&g->mail);
    downstreams_fini(&g->downstreams);
    runners_free(g->runners);
    for (struct downstream *peer; (peer = g->closed); free_downstream(g, peer)) g->closed = peer->next;
    pthread_mutex_destroy(&g->lock);
    worker_fini(&g->worker);
    mem_free(g);
}
