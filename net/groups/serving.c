/* The owner of the downstreams is the serving thread during its step, and otherwise the holder of `lock`. So the thread that reads a stream
 * passes requests straight to their runner, and the runner sends the replies itself. Neither waits for a step, which may wait for a shard:
 * the first leaves the message in the mailbox, and the second keeps its replies until it is woken again. */
#include "net/groups/serving.h"

#include "core/locks.h"
#include "core/minmax.h"
#include "gossip/services/post_order.h"
#include "gossip/services/trips.h"
#include "net/clients/events.h"
#include "net/clients/tracking.h"
#include "net/routing/invalidation/copy_streams.h"
#include "net/groups/event_stream.h"
#include "net/groups/global_state.h"
#include "net/groups/relayed_writes.h"
#include "net/groups/runners.h"
#include "net/groups/message_order.h"

#define IDLE_MS 100
#define TOKEN_MS 1000   /* the wait for the token of a GOODBYE, also if its node is unreachable */
#define BEHIND_MS 250   /* the interval between BEHIND items */
#define LEAVING_MS 1500 /* time for running requests to finish */
#define KEPT_BYTES (256U << 10)

struct serving {
    struct downstreams downstreams; /* must be first: it is cast to `struct serving` */
    struct host *host;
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

struct served_node {
    struct downstream peer; /* must be first */
    struct buf awaits;      /* the AWAIT items that are not answered yet */
    int64_t behind_us;      /* when BEHIND was last sent */
    uint64_t writer;        /* of the listener's next invalidation */
    bool has_written;       /* since the last WROTE */
};

static struct served_node *served(struct downstream *peer) { return (struct served_node *)peer; }
static struct serving *serving_of(const struct downstream *peer) {
    return (void *)((char *)peer->worker - offsetof(struct serving, worker));
}
static struct gossip *mesh_of(const struct serving *g) { return node_wide(g->host->node); }

/* ------------------------------------------------------------------ notices */

static void tell_change(struct downstream *peer, const struct bytes *key) {
    uint64_t writer = served(peer)->writer;
    served(peer)->writer = 0;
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
        memcpy(&served(peer)->writer, message.data, message.len);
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
    int64_t classes = 0;
    for (struct downstream *peer = peers->first; peer; peer = peer->next) {
        classes |= peer->wanted_events;
        listen_for(g, peer);
    }
    if (atomic_exchange(&g->host->router->event_classes, classes) != classes) events_choose(g->host->events);
}

/* ---------------------------------------------------- the order of messages */

#define AWAITS_MAX 4096U /* further AWAITs get no answer, and time out */

struct await {
    uint64_t await_id;
    struct gossip_token token;
    int64_t since_us;
};

static void take_await(const struct node *node, struct downstream *peer, struct unpacker *u) {
    struct await a = {.await_id = unpack_number(u), .since_us = node_now(node).mono_us};
    a.token = token_unpack(u);
    if (!u->bad && served(peer)->awaits.len < AWAITS_MAX * sizeof a) buf_put(&served(peer)->awaits, &a, sizeof a);
}

static void answer_awaits(struct serving *g, struct downstream *peer, int64_t now_us) {
    const struct node *node = g->host->node;
    struct await *all = (void *)served(peer)->awaits.data;
    size_t kept = 0;
    if (peer->stage == DOWNSTREAM_GREETED) return;
    for (size_t i = 0; i < served(peer)->awaits.len / sizeof *all; i++) {
        bool is_reached = gossip_reaches(node->gossip, &all[i].token, INT64_MAX);
        bool is_late = now_us >= all[i].since_us + message_patience_us(node);
        if (is_reached || (is_late && !gossip_may_reach(node->gossip, &all[i].token))) {
            pack_number(&peer->out, is_reached ? ITEM_REACHED : ITEM_UNREACHABLE);
            pack_number(&peer->out, all[i].await_id);
        } else if (now_us < all[i].since_us + POST_WAIT_US_MAX) {
            all[kept++] = all[i];
        }
    }
    served(peer)->awaits.len = kept * sizeof *all;
}

static void tell_token(struct serving *g, struct downstream *peer) {
    if (!served(peer)->has_written) return;
    struct gossip_token token = sent_messages_own_token(host_group(g->host)->sent_messages);
    pack_number(&peer->stale, ITEM_WROTE);
    token_pack(&peer->stale, &token);
    served(peer)->has_written = false;
}

/* --------------------------------------------------------- downstream nodes */

static bool is_own(const struct serving *g, const struct downstream *peer) { return peer->origin == g->host->run_id[0]; }

/* True while writes are missing that the downstream's clients know of (message_order.h). The downstream decides when to give up. */
static bool is_behind(struct serving *g, struct downstream *peer) {
    struct gossip *gossip = g->host->node->gossip;
    const struct await *all = (const void *)served(peer)->awaits.data;
    bool lacks = false;
    for (size_t i = 0; i < served(peer)->awaits.len / sizeof *all; i++)
        if (!gossip_reaches(gossip, &all[i].token, INT64_MAX))
            lacks = lacks || all[i].await_id == AWAIT_REQUIRED || gossip_may_reach(gossip, &all[i].token);
    return lacks;
}

static void tell_behind(struct downstream *peer, int64_t now_us) {
    if (now_us < served(peer)->behind_us + BEHIND_MS * MS) return;
    served(peer)->behind_us = now_us;
    pack_number(&peer->out, ITEM_BEHIND);
}

/* A write on the node's last stream must not run after one on the new stream. */
static bool has_closed_stream(const struct serving *g, const struct downstream *peer) {
    const struct downstream *old = g->closed;
    while (old && old->node != peer->node) old = old->next;
    return old;
}

static void welcome(struct serving *g, struct downstream *peer, int64_t now_us) {
    int64_t until_us = peer->since_us + TOKEN_MS * MS + 2 * gossip_trip_us(g->host->node->gossip);
    if (has_closed_stream(g, peer)) return;
    if (is_behind(g, peer)) {
        tell_behind(peer, now_us);
        return;
    }
    if (peer->token.of.node && now_us < until_us && !gossip_reaches(g->host->node->gossip, &peer->token, until_us)) return;
    buf_fini(&served(peer)->awaits);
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
    struct node *node = peers->worker->host->node;
    if (item == ITEM_AWAIT) {
        take_await(node, peer, u);
    } else if (item == ITEM_LEAVE) {
        begin_leaving(peer, node_now(node).mono_us);
    } else if (item == ITEM_FACTS) {
        global_state_receive(host_global_state(peers->worker->host), unpack_text(u));
    } else {
        unpack_fail(u);
    }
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
    bool serves = is_own(g, peer) || grouped_serves(host_group(g->host));
    if (peer->stage == DOWNSTREAM_GREETED && !serves) peer->has_failed = true;
    if (peer->stage == DOWNSTREAM_GREETED && serves) welcome(g, peer, now_us);
    if (peer->stage == DOWNSTREAM_WELCOME && !serves) begin_leaving(peer, now_us);
    if (peer->stage == DOWNSTREAM_LEAVING) say_goodbye(g, peer, now_us);
    return peer->stage == DOWNSTREAM_GREETED || peer->stage == DOWNSTREAM_LEAVING || (peer->wanted_events && peer->events.cursor.is_whole);
}

static void send_out(struct serving *g, struct downstream *peer) {
    downstream_copies_put(peer);
    tell_token(g, peer);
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

static void free_downstream(struct downstream *peer) {
    if (peer->listener) session_free(peer->listener);
    buf_fini(&served(peer)->awaits);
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
        free_downstream(peer);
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
    served(peer)->has_written |= has_written;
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

/* ----------------------------------------------------------------- stepping */

static int64_t step(struct serving *g) {
    downstreams_take_mail(&g->downstreams, &g->mail);
    int64_t now_us = node_now(g->host->node).mono_us, next_us = now_us + IDLE_MS * MS;
    grouped_note_running(host_group(g->host), now_us);
    free_closed(g);
    bool holds_messages = held_messages_step(host_group(g->host)->held_messages);
    for (struct downstream *peer = g->downstreams.first; peer; peer = peer->next) answer_awaits(g, peer, now_us);
    event_stream_take(host_group(g->host)->events, g->downstreams.first);
    outboxes_deliver(&g->worker.outboxes, &LISTENERS); /* after events and REACHED are taken, so that none overtakes its STALE */
    bool has_others = false;
    if (holds_messages && next_us > now_us + MS) next_us = now_us + MS;
    for (struct downstream *peer = g->downstreams.first, *next; peer; peer = next) {
        next = peer->next;
        event_stream_put(host_group(g->host)->events, peer);
        bool is_changing = tend(g, peer, now_us), holds = relayed_writes_hold(g->host->node, peer, now_us);
        if ((is_changing || holds || served(peer)->awaits.len) && next_us > now_us + MS) next_us = now_us + MS;
        if (!peer->has_failed) send_out(g, peer);
        has_others |= !is_own(g, peer);
        if (peer->has_failed) downstream_close(&g->downstreams, peer);
    }
    atomic_store(&g->has_others, has_others);
    return next_us;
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

struct serving *serving_new(struct host *host, struct waker waker, const struct thread_port *threads, unsigned thread_count) {
    static const struct downstream_owner owner = {sizeof(struct served_node), pass_on, take_item, follow_wants, retire};
    struct serving *g = mem_zero(1, sizeof *g + thread_count * sizeof *g->timers);
    lock_init(&g->lock, LOCK_GROUP_SERVING);
    g->thread_count = thread_count;
    g->runners = runners_new(host, threads, thread_count);
    g->host = host;
    worker_init_aside(&g->worker, host);
    g->worker.outboxes.wake = waker.ring;
    g->worker.outboxes.arg = waker.arg;
    g->downstreams = (struct downstreams){.owner = &owner, .worker = &g->worker};
    grouped_wake_by(host_group(host), &host_group(host)->serving, waker);
    mailbox_init(&g->mail, mesh_of(g), waker);
    mailbox_limit(&g->mail);
    g->user = (struct stream_user){on_message, on_closed, g, is_full};
    gossip_listen(mesh_of(g), STREAM_FORWARDED, &g->user);
    return g;
}

void serving_free(struct serving *g) {
    grouped_wake_by(host_group(g->host), &host_group(g->host)->serving, (struct waker){0});
    gossip_streams_leave(mesh_of(g), &g->user);
    mailbox_fini(&g->mail);
    downstreams_fini(&g->downstreams);
    runners_free(g->runners);
    for (struct downstream *peer; (peer = g->closed); free_downstream(peer)) g->closed = peer->next;
    pthread_mutex_destroy(&g->lock);
    worker_fini(&g->worker);
    mem_free(g);
}
