#include "net/groups/serving.h"

#include "gossip/services/post_order.h"
#include "gossip/services/trips.h"
#include "net/clients/events.h"
#include "net/groups/event_stream.h"
#include "net/groups/global_state.h"
#include "net/groups/message_order.h"

#define TOKEN_MS 1000 /* the wait for the token of a GOODBYE, also if its node is unreachable */
#define BEHIND_MS 250 /* the interval between BEHIND items */

struct served_node {
    struct downstream peer; /* must be first */
    struct buf awaits;      /* the AWAIT items that are not answered yet */
    int64_t behind_us;      /* when BEHIND was last sent */
};

static struct served_node *served(struct downstream *peer) { return (struct served_node *)peer; }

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

static void answer_awaits(struct host *h, struct downstream *peer, int64_t now_us) {
    const struct node *node = h->node;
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

static void tell_token(struct host *h, struct downstream *peer) {
    if (!peer->has_written) return;
    struct gossip_token token = sent_messages_own_token(host_group(h)->sent_messages);
    pack_number(&peer->stale, ITEM_WROTE);
    token_pack(&peer->stale, &token);
    peer->has_written = false;
}

/* --------------------------------------------------------- downstream nodes */

/* True while writes are missing that the downstream's clients know of (message_order.h). The downstream decides when to give up. */
static bool is_behind(struct host *h, struct downstream *peer) {
    struct gossip *gossip = h->node->gossip;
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

static bool serves(struct host *h, const struct downstream *peer) { return downstream_is_own(peer) || grouped_serves(host_group(h)); }

static void drop_awaits(struct downstream *peer) { buf_fini(&served(peer)->awaits); }

static bool may_welcome(struct host *h, struct downstream *peer, int64_t now_us) {
    int64_t until_us = peer->since_us + TOKEN_MS * MS + 2 * gossip_trip_us(h->node->gossip);
    if (is_behind(h, peer)) {
        tell_behind(peer, now_us);
        return false;
    }
    if (peer->token.of.node && now_us < until_us && !gossip_reaches(h->node->gossip, &peer->token, until_us)) return false;
    drop_awaits(peer);
    return true;
}

static void take_item(struct host *h, struct downstream *peer, enum forwarding_item item, struct unpacker *u) {
    if (item == ITEM_AWAIT)
        take_await(h->node, peer, u);
    else if (item == ITEM_FACTS)
        global_state_receive(host_global_state(h), unpack_text(u));
    else
        unpack_fail(u);
}

static void follow_wants(struct host *h, const struct downstream *first) {
    int64_t classes = 0;
    for (const struct downstream *peer = first; peer; peer = peer->next) classes |= peer->wanted_events;
    if (atomic_exchange(&h->router->event_classes, classes) != classes) events_choose(h->events);
}

/* ----------------------------------------------------------------- stepping */

static bool begin_step(struct host *h, struct downstream *first, int64_t now_us) {
    grouped_note_running(host_group(h), now_us);
    bool holds_messages = held_messages_step(host_group(h)->held_messages);
    for (struct downstream *peer = first; peer; peer = peer->next) answer_awaits(h, peer, now_us);
    event_stream_take(host_group(h)->events, first);
    return holds_messages;
}

static void put_events(struct host *h, struct downstream *peer) { event_stream_put(host_group(h)->events, peer); }

static bool needs_polling(const struct downstream *peer) {
    return (peer->wanted_events && peer->events.cursor.is_whole) || ((const struct served_node *)peer)->awaits.len;
}

static void count(struct host *h, uint64_t requests, bool is_new_thread) {
    if (is_new_thread) atomic_fetch_add(&host_group(h)->serving_threads, 1);
    atomic_fetch_add(&h->router->commands_served, requests);
}

struct serving *grouped_serving_new(struct host *host, struct waker waker, const struct thread_port *threads, unsigned thread_count) {
    static const struct serving_kind kind = {.port = STREAM_FORWARDED,
                                             .peer_bytes = sizeof(struct served_node),
                                             .idle_ms = 100,
                                             .serves = serves,
                                             .may_welcome = may_welcome,
                                             .spreads_relayed = true,
                                             .count = count,
                                             .take_item = take_item,
                                             .follow_wants = follow_wants,
                                             .begin_step = begin_step,
                                             .put_notices = put_events,
                                             .needs_polling = needs_polling,
                                             .before_sending = tell_token,
                                             .free_peer = drop_awaits};
    grouped_wake_by(host_group(host), &host_group(host)->serving, waker);
    return serving_new(host, &kind, waker, threads, thread_count);
}

void grouped_serving_free(struct host *host, struct serving *g) {
    grouped_wake_by(host_group(host), &host_group(host)->serving, (struct waker){0});
    serving_free(g);
}
