#include "net/movers/guests.h"

#include "gossip/trips.h"
#include "net/clients/events.h"
#include "net/clients/tracking.h"
#include "net/commands/engine/joins.h"
#include "net/groups/common_facts.h"
#include "net/movers/detours.h"

#define MS INT64_C(1000)
#define IDLE_MS 100
#define TOKEN_MS 1000   /* a new door waits so long for the writes that its node has made through another one */
#define LEAVING_MS 1500 /* for errands that have begun */
#define KEPT_BYTES (256U << 10)
#define BACKLOG_BYTES (256U << 20) /* of a node that takes no notices */
#define BACKLOG_BYTES_LEAST (4U << 20)

struct guests {
    struct doors doors; /* it comes first, so it leads to its guests */
    struct host *host;
    struct worker worker;
    struct mailbox mail;
    struct visiting no_visit; /* for listeners */
    atomic_bool has_others;
};

static struct gossip *mesh_of(const struct guests *g) { return node_wide(g->host->node); }

/* ------------------------------------------------------------------ notices */

/* Waiting notices count in used_memory beyond the budget of queues. */
static size_t backlog_bytes_max(const struct guests *g) {
    uint64_t most = atomic_load(&g->host->node->room.most), share = BACKLOG_BYTES_LEAST + most / 8;
    return most && share < BACKLOG_BYTES ? share : BACKLOG_BYTES;
}

static void tell_change(struct door *door, const struct bytes *key) {
    pack_number(&door->stale, ITEM_STALE);
    pack_number(&door->stale, key ? slot_of(*key) : SLOTS);
    if (!(door->wants & WANT_TOLD)) return;
    size_t before = door->out.len;
    pack_number(&door->out, key ? ITEM_CHANGED : ITEM_FLUSHED);
    if (key) pack_number(&door->out, 0);
    if (key) pack_text(&door->out, *key);
    door->notice_bytes += door->out.len - before;
}

/* The message is "invalidate", with an array of one key or a null. */
static void on_invalidation(void *door, struct bytes message) {
    reply_take_line(&message);
    reply_take_element(&message);
    bool has_key = reply_take_line(&message);
    struct bytes key = bytes_of(message.data, has_key ? (size_t)reply_take_line(&message) : 0);
    key.data = message.data;
    tell_change(door, has_key ? &key : NULL);
}

static void on_overflow(void *door) { ((struct door *)door)->has_failed = true; }

/* Reads are not noted while all changes are told, so the node forgets what it has read when that ends. */
static void listen_for(struct guests *g, struct door *door) {
    const struct tracking_choice *now = door->listener ? tracking_choice(door->listener) : NULL;
    struct tracking_choice wanted = {.bcast = door->wants & WANT_ALL};
    if (now ? door->wants && now->bcast == wanted.bcast : !door->wants) return;
    if (!door->listener) {
        door->listener = session_new_visitor(&g->worker, &g->no_visit, "listener:0");
        door->listener->outbox = outbox_new(&g->worker.outboxes, door, backlog_bytes_max(g));
    }
    if (now) tell_change(door, NULL);
    tracking_off(door->listener);
    if (door->wants) tracking_on(door->listener, &wanted, NULL, NULL, 0);
}

static void follow_wants(struct doors *doors) {
    struct guests *g = (struct guests *)doors;
    int64_t classes = 0;
    for (struct door *door = doors->first; door; door = door->next) {
        classes |= door->wanted_events;
        listen_for(g, door);
    }
    if (atomic_exchange(&g->host->grouped->event_classes, classes) != classes) events_choose(g->host->events);
}

static void take_facts(struct doors *doors, struct bytes facts) {
    size_t news_bytes = 0;
    bool has_joined = facts_join(doors->worker->host->node, facts, &news_bytes);
    (void)has_joined; /* else a slow script is in the way, and they come by their usual way */
}

/* -------------------------------------------------------------------- doors */

static bool is_own(const struct guests *g, const struct door *door) { return door->origin == g->host->run_id[0]; }

static void welcome(struct guests *g, struct door *door, int64_t now_us) {
    int64_t until_us = door->since_us + TOKEN_MS * MS + 2 * gossip_trip_us(g->host->node->gossip);
    if (door->token.of.node && now_us < until_us && !gossip_reaches(g->host->node->gossip, &door->token, until_us)) return;
    pack_number(&door->out, ITEM_WELCOME);
    lineage_pack(&door->out, (struct lineage){0});
    pack_number(&door->out, false);
    door->stage = DOOR_WELCOME;
}

static void say_goodbye(struct guests *g, struct door *door, int64_t now_us) {
    struct gossip_token token = {0};
    if (!door_is_idle(door)) {
        door->has_failed = now_us > door->since_us + LEAVING_MS * MS + gossip_distance_us(g->host->node->gossip);
        return;
    }
    if (gossip_token(g->host->node->gossip, now_us, &token) != STATUS_OK) token = (struct gossip_token){0};
    door_end_visits(&g->doors, door);
    pack_number(&door->out, ITEM_GOODBYE);
    token_pack(&door->out, &token);
    door->stage = DOOR_LEFT; /* its node closes the line */
}

/* Returns true while the door must be looked at again soon. */
static bool tend(struct guests *g, struct door *door, int64_t now_us) {
    bool serves = is_own(g, door) || grouped_serves(g->host->grouped);
    if (door->stage == DOOR_GREETED && !serves) door->has_failed = true;
    if (door->stage == DOOR_GREETED && serves) welcome(g, door, now_us);
    if (door->stage == DOOR_WELCOME && !serves) door_leave(door, now_us);
    if (door->stage == DOOR_LEAVING) say_goodbye(g, door, now_us);
    return door->stage == DOOR_GREETED || door->stage == DOOR_LEAVING;
}

static void send_out(struct guests *g, struct door *door) {
    if (door->stale.len) gossip_line_send(mesh_of(g), door->line, buf_bytes(&door->stale));
    if (door->out.len) gossip_line_send(mesh_of(g), door->line, buf_bytes(&door->out));
    door->notice_bytes += door->stale.len;
    if (door->notice_bytes) { /* the rest of the backlog are replies, which the door limits */
        size_t backlog = gossip_line_backlog(mesh_of(g), door->line);
        if (door->notice_bytes > backlog) door->notice_bytes = backlog;
        door->has_failed |= door->notice_bytes > backlog_bytes_max(g);
    }
    buf_empty(&door->stale, KEPT_BYTES);
    buf_empty(&door->out, KEPT_BYTES);
}

/* ----------------------------------------------------------------- stepping */

int64_t guests_step(struct guests *g) {
    static const struct outbox_receiver listeners = {on_invalidation, on_overflow};
    doors_take_mail(&g->doors, &g->mail);
    int64_t now_us = node_now(g->host->node).mono_us, next_us = doors_go_on(&g->doors, now_us);
    grouped_note_running(g->host->grouped, now_us);
    doors_commit(&g->doors);
    outboxes_deliver(&g->worker.outboxes, &listeners);
    struct buf events = grouped_take_events(g->host->grouped);
    bool has_others = false;
    for (struct door *door = g->doors.first, *next; door; door = next) {
        next = door->next;
        if (door->wanted_events && door->stage == DOOR_WELCOME) {
            buf_put_bytes(&door->out, buf_bytes(&events));
            door->notice_bytes += events.len;
        }
        bool is_changing = tend(g, door, now_us), holds = detours_hold(g->host->node, door, now_us);
        if ((is_changing || holds) && next_us > now_us + MS) next_us = now_us + MS;
        if (!door->has_failed) send_out(g, door);
        has_others |= !is_own(g, door);
        if (door->has_failed) door_close(&g->doors, door);
    }
    buf_fini(&events);
    atomic_store(&g->has_others, has_others);
    atomic_fetch_add(&g->host->grouped->commands_served, g->doors.served);
    g->doors.served = 0;
    worker_flush(&g->worker);
    return next_us < now_us + IDLE_MS * MS ? next_us : now_us + IDLE_MS * MS;
}

bool guests_have_left(const struct guests *g) { return !atomic_load(&g->has_others); }

struct guests *guests_new(struct host *host, struct waker waker) {
    struct guests *g = mem_zero(1, sizeof *g);
    g->host = host;
    worker_init_aside(&g->worker, host);
    g->worker.outboxes.wake = waker.ring;
    g->worker.outboxes.arg = waker.arg;
    g->doors = (struct doors){.worker = &g->worker, .follow_wants = follow_wants, .take_facts = take_facts};
    grouped_wake_by(host->grouped, &host->grouped->guests, waker);
    mailbox_init(&g->mail, mesh_of(g), waker);
    mailbox_limit(&g->mail);
    gossip_listen(mesh_of(g), LINE_GUESTS, &g->mail.user);
    return g;
}

void guests_free(struct guests *g) {
    grouped_wake_by(g->host->grouped, &g->host->grouped->guests, (struct waker){0});
    mailbox_fini(&g->mail);
    doors_fini(&g->doors);
    worker_fini(&g->worker);
    mem_free(g);
}
