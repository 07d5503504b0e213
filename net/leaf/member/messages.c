/* One session, the leaf's **listener**, holds its subscriptions and BCAST prefixes. Its messages wait in a backlog while the link is full.
 * If that grows too long, the subscriptions with the most bytes in it end. So a flood on one channel leaves the others their messages. */
#include "net/leaf/member/leaves_private.h"

#include "core/locks.h"
#include "core/minmax.h"
#include "lattice/values/hash.h"
#include "net/clients/events.h"
#include "net/clients/pubsub_leaves.h"
#include "net/clients/tracking.h"
#include "net/engine/permit.h"
#include "net/engine/renames.h"
#include "net/leaf/member/leaf_session.h"
#include "net/leaf/wire/messages.h"
#include "net/options/options.h"
#include "net/reply/reply.h"

#define BACKLOG_BYTES_MAX (16U << 20)
#define OUTBOX_BYTES_MAX (64U << 20) /* that wait for the runner; leaves share these messages */
#define OUTBOX_BYTES_MIN (64U << 10) /* that may wait even if other clients fill maxmemory-clients */
#define SUBSCRIPTION_BYTES_MAX (16U << 20)
#define FRAME_BYTES 16384U
#define CHANGES_TOPIC 2U /* the topics of subscriptions are odd */
#define EVENT_BITS 14U
_Static_assert(EVENT_MISS == 1 << (EVENT_BITS - 1), "the last class");

/* Of all runners. */
struct totals {
    atomic_size_t backlogs, backlog_bytes; /* of those that are not empty */
    _Atomic uint32_t attached;
    pthread_mutex_t lock;            /* guards the rest */
    size_t event_counts[EVENT_BITS]; /* the leaves that want each class */
};

struct listeners {
    struct host *host;
    struct totals *totals;
    struct fifo changed;
};

/* The messages that wait for the link to one leaf, in their order. Starts as {0}. */

struct message_backlog {
    struct fifo items;
    size_t bytes; /* of memory */
};

struct item {
    struct fifo_link link;
    uint64_t topic;
    size_t topic_bytes; /* only in the first item of a topic, while the backlog sheds */
    size_t len;
    uint8_t data[];
};

static size_t weight(const struct item *item) { return mem_held(sizeof *item + item->len); }

static void drop(struct message_backlog *b, struct item *item) {
    b->bytes -= weight(item);
    mem_free(fifo_remove(&b->items, &item->link));
}

/* `topic` is a hash of the subscription. Items with the topic 0 are never dropped. */
static void message_backlog_add(struct message_backlog *b, uint64_t topic, struct bytes item) {
    struct item *one = mem_alloc(sizeof *one + item.len);
    *one = (struct item){.topic = topic, .len = item.len};
    memcpy(one->data, item.data, item.len);
    fifo_add(&b->items, &one->link, one);
    b->bytes += weight(one);
}

static void message_backlog_take(struct message_backlog *b, size_t enough_bytes, struct buf *frame) {
    while (b->items.first && frame->len < enough_bytes) {
        struct item *item = b->items.first->item;
        buf_put(frame, item->data, item->len);
        drop(b, item);
    }
}

static bool has_topic(void *item, const void *topic) { return ((struct item *)item)->topic == *(const uint64_t *)topic; }
static struct item *first_like(const struct table *firsts, const struct item *item) {
    return table_find(firsts, item->topic, has_topic, &item->topic);
}

/* Returns the bytes of the largest topic. */
static size_t weigh_topics(const struct message_backlog *b, struct table *firsts, struct mem_account *account) {
    size_t most = 0;
    for (const struct fifo_link *link = b->items.first; link; link = link->behind) {
        struct item *item = link->item, *first = first_like(firsts, item);
        if (!item->topic) continue;
        item->topic_bytes = 0;
        if (!first) table_insert(firsts, item->topic, first = item, account);
        first->topic_bytes += weight(item);
        if (first->topic_bytes > most) most = first->topic_bytes;
    }
    return most;
}

/* Drops all items of the largest topics, and calls `dropped` with one item of each. That may add items. False: there was no topic.
 * All topics above half of the largest go, so a few calls are enough for any number of topics. */
static bool message_backlog_shed(struct message_backlog *b, void (*dropped)(void *arg, struct bytes item), void *arg) {
    struct table firsts = {0};
    struct mem_account account = {0};
    size_t most = weigh_topics(b, &firsts, &account);
    for (const struct fifo_link *link = b->items.last; link;) {
        struct item *item = link->item, *first = first_like(&firsts, item);
        link = link->before;
        if (!first || first->topic_bytes <= most / 2) continue;
        if (item == first) {
            table_remove(&firsts, item->topic, item, &account);
            dropped(arg, bytes_of(item->data, item->len));
        }
        drop(b, item);
    }
    table_fini(&firsts, &account);
    return most > 0;
}

static void message_backlog_fini(struct message_backlog *b) {
    while (b->items.first) drop(b, b->items.first->item);
}

struct listener {
    struct listeners *all;
    struct leaf *leaf;
    struct leaf_session *session; /* NULL until it is needed */
    struct user *user;
    _Atomic int64_t event_classes;
    atomic_size_t outbox_bytes; /* of pub/sub */
    uint64_t writer_tag;        /* the high half of its clients' NOLOOP numbers, so that a leaf can mute no other client */
    uint32_t writer;            /* of the next invalidation */
    struct message_backlog backlog;
    enum { ROOM_UNKNOWN, ROOM_AWAITED, ROOM_GRANTED } room; /* granted: one frame leaves, even if other services have filled the link */
    struct fifo_link changed;
    size_t charged, counted; /* to the leaf; in backlog_bytes */
};

/* ------------------------------------------------------------------ sending */

static void add_item(struct listener *l, uint64_t topic, struct buf *item) {
    message_backlog_add(&l->backlog, topic, buf_bytes(item));
    buf_fini(item);
}

static void add_all_changed(struct listener *l, uint64_t topic) {
    message_backlog_add(&l->backlog, topic, bytes_of(&(uint8_t){MESSAGE_ALL_CHANGED}, 1));
}

static struct buf item_about(enum message_notice notice, enum subject subject, struct bytes name) {
    struct buf item = {0};
    pack_number(&item, notice);
    pack_number(&item, subject);
    pack_text(&item, name);
    return item;
}

static void end_subscription(struct listener *l, enum subject subject, struct bytes name, const char *why) {
    struct buf item = item_about(MESSAGE_ENDED, subject, name);
    pack_text(&item, bytes_str(why));
    add_item(l, 0, &item);
    pubsub_subscribe_for(leaf_session_client(l->session), subject, name, 0);
}

static void on_dropped(void *listener, struct bytes item) {
    struct unpacker u = {item, false};
    if (unpack_number(&u) != MESSAGE_POSTED) {
        add_all_changed(listener, 0);
        return;
    }
    enum subject subject = (enum subject)unpack_number(&u);
    end_subscription(listener, subject, unpack_text(&u), "its messages come faster than the link carries them");
}

static void count_backlog(struct listener *l) {
    l->all->totals->backlog_bytes += l->backlog.bytes - l->counted;
    l->all->totals->backlogs += (size_t)((l->backlog.bytes > 0) - (l->counted > 0));
    l->counted = l->backlog.bytes;
}

/* A flood may go to all leaves. Together they keep to half of maxmemory-clients, beyond which their connections would be closed. */
static size_t backlog_limit(const struct listeners *all) {
    size_t own = host_outbox_limit(all->host, min_u64(all->host->out_limits[true].hard, BACKLOG_BYTES_MAX));
    size_t shared = (size_t)config_integer(all->host->config, OPTION_MAXMEMORY_CLIENTS) / 2;
    return shared && all->totals->backlog_bytes > shared ? min_u64(own, shared / max_u64(all->totals->backlogs, 1)) : own;
}

static void limit_backlog(struct listener *l) {
    count_backlog(l);
    size_t most = backlog_limit(l->all);
    if (l->backlog.bytes <= most) return;
    while (l->backlog.bytes > most / 2 && message_backlog_shed(&l->backlog, on_dropped, l)) {
    }
    count_backlog(l);
    if (l->backlog.bytes <= most) return;
    leaf_fail(l->leaf, "too many of its subscriptions were refused or have ended");
    message_backlog_fini(&l->backlog);
}

static void send_backlog(struct listener *l) {
    struct buf frame = {0};
    while (l->backlog.bytes && l->room != ROOM_AWAITED) {
        l->room = l->room == ROOM_GRANTED || leaf_has_room(l->leaf) ? ROOM_UNKNOWN : ROOM_AWAITED;
        if (l->room == ROOM_AWAITED) break;
        frame.len = 0;
        message_backlog_take(&l->backlog, FRAME_BYTES, &frame);
        leaf_send(l->leaf, LEAF_MESSAGES, LANE_BULK, buf_bytes(&frame));
    }
    buf_fini(&frame);
}

static void note_change(struct listener *l) {
    limit_backlog(l);
    fifo_add(&l->all->changed, &l->changed, l);
}

static void has_room(void *state) {
    struct listener *l = state;
    if (l->room != ROOM_AWAITED) return;
    l->room = ROOM_GRANTED;
    note_change(l);
}

/* Fetches and commands have had their step, so a flood of messages cannot take all the room. */
static int64_t step(void *shared, int64_t now_us) {
    struct listeners *all = shared;
    (void)now_us;
    while (all->changed.first) {
        struct listener *l = fifo_remove(&all->changed, all->changed.first);
        send_backlog(l);
        count_backlog(l);
        size_t held = l->backlog.bytes + (l->session ? pubsub_bytes(leaf_session_client(l->session)) : 0);
        if (held != l->charged) leaf_charge(l->leaf, (int64_t)held - (int64_t)l->charged);
        l->charged = held;
    }
    return INT64_MAX;
}

/* ---------------------------------------------------- the listener's outbox */

/* `database` may be RIGHTS_DATABASES, for all of them. NULL stands for any one. */
static bool may_read(const struct user *user, const unsigned *database, struct bytes key) {
    for (size_t i = 0; i <= user->selector_count; i++) {
        const struct rights *r = user_rights(user, i);
        if ((!database || rights_have_database(r, *database)) && patterns_allow(&r->keys, key, MAY_READ)) return true;
    }
    return false;
}

static bool wants_event(void *listener, const struct keyspace_event *event) {
    const struct listener *l = listener;
    return (event->is_chosen || !(event->classes & ~atomic_load(&l->event_classes))) && may_read(l->user, &event->database, event->key);
}

/* Publishers can outrun the runner, and at maxmemory-clients the server would disconnect other clients. A subscription may take only as
 * much as is still free, so the busiest ones end first. */
static bool admits(void *listener, size_t len, size_t waiting_bytes) {
    struct listener *l = listener;
    const struct host *h = l->all->host;
    size_t limit = (size_t)config_integer(h->config, OPTION_MAXMEMORY_CLIENTS), used = l->outbox_bytes + len;
    /* An eighth is kept for quiet subscriptions. Backlogs reach the quota only later, through the thread of their connection. */
    size_t share = waiting_bytes + len > OUTBOX_BYTES_MIN ? sub_or_zero(limit / 8 * 6, l->all->totals->backlog_bytes) : limit / 8 * 7;
    size_t room = min_u64(sub_or_zero(OUTBOX_BYTES_MAX / 2, used), limit ? sub_or_zero(share, h->quota.bytes) : SIZE_MAX);
    if (used > OUTBOX_BYTES_MIN && waiting_bytes >= room) return false;
    l->outbox_bytes += len;
    return true;
}

static void take_post(struct listener *l, struct bytes message) {
    struct session *s = leaf_session_client(l->session);
    bool is_subscribed = pubsub_accepts(s, message);
    size_t len = message.len;
    reply_take_line(&message);
    uint8_t kind = reply_take_text(&message).data[0];
    enum subject subject = kind == 'p' ? SUBJECT_PATTERN : kind == 's' ? SUBJECT_SHARD_CHANNEL : SUBJECT_CHANNEL;
    struct bytes name = reply_take_text(&message);
    if (!message.len) {
        if (is_subscribed) end_subscription(l, subject, name, "the member has lost some of its messages, or they come too fast");
        return;
    }
    l->outbox_bytes -= len;
    pubsub_taken(s, subject, name, len);
    if (!is_subscribed) return;
    struct buf item = item_about(MESSAGE_POSTED, subject, name);
    while (message.len) pack_text(&item, reply_take_text(&message));
    add_item(l, (hash_key(&l->all->host->node->seed, name) + 2 * (uint64_t)subject) | 1, &item);
}

/* An invalidation names no database. So a user that may read the key only in some databases does not get its name. */
static void add_change(struct listener *l, struct bytes message) {
    reply_take_line(&message);
    reply_take_text(&message);
    bool has_key = message.data[0] == '*' && reply_take_line(&message);
    struct bytes key = has_key ? reply_take_text(&message) : bytes_str("");
    if (has_key && key.len <= MESSAGE_NAME_BYTES_MAX && may_read(l->user, &(unsigned){RIGHTS_DATABASES}, key)) {
        struct buf item = {0};
        pack_number(&item, MESSAGE_CHANGED);
        pack_text(&item, key);
        pack_number(&item, l->writer);
        add_item(l, CHANGES_TOPIC, &item);
    } else if (!has_key || may_read(l->user, NULL, key)) {
        add_all_changed(l, CHANGES_TOPIC);
    }
    l->writer = 0;
}

static void on_message(void *listener, struct bytes message) {
    struct listener *l = listener;
    uint64_t writer;
    if (message.len == sizeof writer) { /* see tracking_noloop */
        memcpy(&writer, message.data, sizeof writer);
        l->writer = writer >> 32 == l->writer_tag ? (uint32_t)writer : 0;
    } else if (message.len && message.data[0] == '*') {
        take_post(l, message);
    } else if (pubsub_accepts(leaf_session_client(l->session), message)) {
        add_change(l, message);
    }
    note_change(l);
}

static void on_lost(void *listener) { leaf_fail(((struct listener *)listener)->leaf, "its member has lost messages for its clients"); }

static struct session *session_of(struct listener *l) {
    static const struct leaf_session_owner OWNER = {.message = on_message, .lost = on_lost};
    if (l->session) return leaf_session_client(l->session);
    l->session = leaf_session_open(l->leaf, &OWNER, l);
    struct session *s = leaf_session_client(l->session);
    l->user = user_keep(s->login.user);
    outbox_limit(s->outbox, OUTBOX_BYTES_MAX);
    pubsub_filter(s, (struct message_filter){wants_event, admits, l});
    return s;
}

/* --------------------------------------------------------- the leaf's items */

static bool may_subscribe(struct session *s, enum subject subject, struct bytes name) {
    static const char *const COMMANDS[SUBJECTS] = {"subscribe", "psubscribe", "ssubscribe"};
    const struct bytes argv[] = {bytes_str(COMMANDS[subject]), name};
    struct call call = {s->host->node, command_find(argv, 2), argv, 2, .session = s};
    return !permit_check(login_user(s), &call).denied && !renames_disable(s, call.command);
}

static void take_subscribers(struct listener *l, struct unpacker *u) {
    enum subject subject = (enum subject)unpack_at_most(u, SUBJECTS - 1);
    struct bytes name = unpack_text(u);
    uint64_t count = unpack_at_most(u, UINT32_MAX);
    if (name.len > MESSAGE_NAME_BYTES_MAX) unpack_fail(u);
    if (u->bad) return;
    struct session *s = session_of(l);
    if (count && !may_subscribe(s, subject, name)) {
        end_subscription(l, subject, name, "the upstream user may not subscribe to it");
        return;
    }
    size_t before = pubsub_bytes(s);
    pubsub_subscribe_for(s, subject, name, count);
    if (pubsub_bytes(s) > before && pubsub_bytes(s) > SUBSCRIPTION_BYTES_MAX)
        end_subscription(l, subject, name, "the subscriptions of this leaf take more than 16 MB");
}

static void choose_events(struct listener *l, int64_t classes) {
    int64_t before = atomic_exchange(&l->event_classes, classes), of_all = 0;
    if (before == classes) return;
    pthread_mutex_lock(&l->all->totals->lock);
    for (unsigned bit = 0; bit < EVENT_BITS; bit++) {
        l->all->totals->event_counts[bit] += (size_t)((classes >> bit & 1) - (before >> bit & 1));
        if (l->all->totals->event_counts[bit]) of_all |= INT64_C(1) << bit;
    }
    events_choose_for_leaves(l->all->host->events, of_all);
    pthread_mutex_unlock(&l->all->totals->lock);
}

static void take_prefixes(struct listener *l, struct unpacker *u) {
    struct bytes prefixes[MESSAGE_PREFIXES_MAX];
    struct session *s = session_of(l);
    struct buf item = {0};
    uint64_t number = unpack_number(u);
    size_t count = unpack_at_most(u, user_may(l->user, "client|tracking", NULL, 0) ? MESSAGE_PREFIXES_MAX : 0);
    for (size_t i = 0; i < count; i++) {
        prefixes[i] = unpack_text(u);
        if (prefixes[i].len > MESSAGE_PREFIX_BYTES_MAX) unpack_fail(u);
    }
    if (u->bad) return;
    if (!count)
        tracking_off(s);
    else if (tracking_choice(s))
        tracking_set_prefixes(s, prefixes, count);
    else
        tracking_on(s, &(struct tracking_choice){.bcast = true, .hears_writers = true}, NULL, prefixes, count);
    pack_number(&item, MESSAGE_TRACKED);
    pack_number(&item, number);
    add_item(l, 0, &item);
}

static void take(void *state, struct unpacker *u) {
    while (unpack_more(u)) {
        switch (unpack_number(u)) {
        case MESSAGE_SUBSCRIBERS:
            take_subscribers(state, u);
            break;
        case MESSAGE_EVENTS:
            choose_events(state, (int64_t)(unpack_number(u) % (1U << EVENT_BITS)));
            break;
        case MESSAGE_PREFIXES:
            take_prefixes(state, u);
            break;
        default:
            unpack_fail(u);
        }
        note_change(state);
    }
}

void messages_prepare_tracking(struct session *s, bool tracks, uint32_t writer) {
    const struct listener *l = leaf_state(s->for_leaf->leaf, LEAF_MESSAGES);
    if (tracks && !tracking_choice(s)) tracking_on(s, &(struct tracking_choice){.optin = true}, NULL, NULL, 0);
    if (s->tracking) tracking_except(s, tracks);
    tracking_set_noloop(s, writer ? l->writer_tag << 32 | writer : 0);
}

/* ----------------------------------------------------------------- lifetime */

static void *open_totals(struct host *h) {
    struct totals *totals = mem_zero(1, sizeof *totals);
    (void)h;
    lock_init(&totals->lock, LOCK_MEMBER_MESSAGES);
    return totals;
}

static void close_totals(void *totals) {
    pthread_mutex_destroy(&((struct totals *)totals)->lock);
    mem_free(totals);
}

static void *open_listeners(struct host *h, struct leaf_runner *r) {
    struct listeners *all = mem_zero(1, sizeof *all);
    (void)r;
    all->host = h;
    all->totals = leaves_common(h->leaves, LEAF_MESSAGES);
    return all;
}

static void *attach(void *shared, struct leaf *leaf) {
    struct listener *l = mem_zero(1, sizeof *l);
    l->all = shared;
    l->leaf = leaf;
    l->writer_tag = (uint32_t)(l->all->host->run_id[1] + l->all->totals->attached++) | UINT32_C(1) << 31;
    return l;
}

static void detach(void *state) {
    struct listener *l = state;
    if (l->session) {
        pubsub_free(leaf_session_client(l->session)); /* at once, since its filter uses the listener */
        leaf_session_close(l->session);
    }
    fifo_remove(&l->all->changed, &l->changed);
    choose_events(l, 0);
    leaf_charge(l->leaf, -(int64_t)l->charged);
    message_backlog_fini(&l->backlog);
    count_backlog(l);
    user_drop(l->user);
    mem_free(l);
}

const struct member_service messages_member_service = {.open_common = open_totals,
                                                       .close_common = close_totals,
                                                       .open = open_listeners,
                                                       .close = mem_free,
                                                       .attach = attach,
                                                       .detach = detach,
                                                       .take = take,
                                                       .has_room = has_room,
                                                       .step = step};
