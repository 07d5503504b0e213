/* The leaf's own tables of pub/sub hold its subscriptions, and each change of a count goes to the member. Subscribers end with the
 * connection, as they do when a Redis goes away, so a new connection begins with none. */
#include "net/leaf/messages.h"

#include "core/locks.h"
#include "core/log.h"
#include "core/minmax.h"
#include "net/clients/events.h"
#include "net/clients/pubsub_leaves.h"
#include "net/clients/tracking.h"
#include "net/commands/engine/gate.h"
#include "net/commands/engine/on_leaf.h"
#include "net/leaf/broadcasts.h"
#include "net/leaf/subscribing.h"
#include "net/leaf/wire/messages.h"
#include "net/options.h"

#define X(...) METRIC_ROW(struct messages_counts, __VA_ARGS__)
const struct metric_table messages_metrics = METRIC_TABLE("", MESSAGES_COUNTS(X));
#undef X

struct messages {
    struct host *host;
    struct broadcasts *broadcasts;
    _Atomic uint64_t connection, received, closed;
    pthread_mutex_t lock;  /* guards the next field, and changes of `connection` */
    int64_t event_classes; /* as last sent to the member */
    bool has_logged;       /* in this tick */
};

static bool send_item(struct messages *m, struct buf *item) {
    uint64_t connection = m->connection;
    bool is_sent = connection && upstream_send(m->host->upstream, connection, LEAF_MESSAGES, LANE_URGENT, buf_bytes(item));
    buf_fini(item);
    return is_sent;
}

static bool on_counted(void *messages, enum subject subject, struct bytes name, uint64_t count) {
    struct buf item = {0};
    if (subscribing_is_local(subject, name)) return true;
    if (name.len > MESSAGE_NAME_BYTES_MAX) return false;
    pack_number(&item, MESSAGE_SUBSCRIBERS);
    pack_number(&item, subject);
    pack_text(&item, name);
    pack_number(&item, count);
    return send_item(messages, &item);
}

static void follow_event_classes(struct messages *m) {
    struct buf item = {0};
    pthread_mutex_lock(&m->lock);
    int64_t classes = config_integer(m->host->config, OPTION_NOTIFY_KEYSPACE_EVENTS);
    if (classes != m->event_classes) {
        pack_number(&item, MESSAGE_EVENTS);
        pack_number(&item, (uint64_t)classes);
        send_item(m, &item);
        m->event_classes = classes;
    }
    pthread_mutex_unlock(&m->lock);
}

static bool answer(void *state, struct call *call) {
    struct messages *m = state;
    unsigned flags = call->command->flags;
    if (command_subscribes(call->command))
        subscribing_run(call);
    else if (flags & COMMAND_KEEPS_CACHING && flags & COMMAND_ALONE) /* CLIENT TRACKING */
        broadcasts_run(m->broadcasts, call);
    else
        gate_run(call);
    if (flags & COMMAND_ADMIN) follow_event_classes(m); /* must reach the member before the client's next write */
    return true;
}

const struct local_commands messages_commands = {.answer = answer};

/* ------------------------------------------------------- the member's items */

static void take_post(struct messages *m, struct unpacker *u) {
    enum subject subject = (enum subject)unpack_at_most(u, SUBJECTS - 1);
    struct bytes name = unpack_text(u), channel = subject == SUBJECT_PATTERN ? unpack_text(u) : name;
    struct post post = {subject == SUBJECT_SHARD_CHANNEL, channel, unpack_text(u)};
    if (u->bad) return;
    m->received++;
    pubsub_tell_topic(m->host->channels, subject, name, &post);
}

static void take_end(struct messages *m, struct unpacker *u) {
    enum subject subject = (enum subject)unpack_at_most(u, SUBJECTS - 1);
    struct bytes name = unpack_text(u), why = unpack_text(u);
    uint64_t count = u->bad ? 0 : pubsub_disconnect(m->host->channels, subject, name);
    m->closed += count;
    if (!count || m->has_logged) return;
    m->has_logged = true;
    log_line(LOG_WARNING, "the upstream has ended a subscription, so %llu clients were disconnected: %.*s", (unsigned long long)count,
             (int)min_u64(why.len, 200), (const char *)why.data);
}

static void take_change(const struct messages *m, struct unpacker *u) {
    struct bytes key = unpack_text(u);
    uint32_t writer = (uint32_t)unpack_at_most(u, UINT32_MAX);
    if (!u->bad) tracking_broadcast(m->host->trackers, key, writer);
}

static void take(void *state, struct unpacker *u) {
    struct messages *m = state;
    while (unpack_more(u)) {
        switch (unpack_number(u)) {
        case MESSAGE_POSTED:
            take_post(m, u);
            break;
        case MESSAGE_ENDED:
            take_end(m, u);
            break;
        case MESSAGE_TRACKED:
            broadcasts_confirm(m->broadcasts, unpack_number(u));
            break;
        case MESSAGE_CHANGED:
            take_change(m, u);
            break;
        case MESSAGE_ALL_CHANGED:
            tracking_tell_all(m->host->trackers);
            break;
        default:
            unpack_fail(u);
        }
    }
}

/* ----------------------------------------------------------- the connection */

static void set_connection(struct messages *m, uint64_t connection) {
    pthread_mutex_lock(&m->lock);
    m->connection = connection;
    m->event_classes = 0;
    pthread_mutex_unlock(&m->lock);
    follow_event_classes(m);
    broadcasts_set_connection(m->broadcasts, connection);
}

static void greeted(void *state) {
    struct messages *m = state;
    set_connection(m, upstream_connection(m->host->upstream));
}

static void offline(void *state) {
    struct messages *m = state;
    set_connection(m, 0);
    m->closed += pubsub_disconnect_all(m->host->channels, subscribing_is_local);
}

static void tick(void *state, int64_t now_us) {
    struct messages *m = state;
    (void)now_us;
    m->has_logged = false;
    follow_event_classes(m);
    broadcasts_tick(m->broadcasts);
}

static void *open_service(struct host *h) {
    struct messages *m = mem_zero(1, sizeof *m);
    m->host = h;
    m->broadcasts = broadcasts_new(h);
    lock_init(&m->lock, LOCK_LEAF_MESSAGES);
    pubsub_observe(h->channels, (struct pubsub_observer){on_counted, m});
    events_choose(h->events); /* the host is a leaf now, whose shards make no events */
    return m;
}

static void close_service(void *state) {
    struct messages *m = state;
    pubsub_observe(m->host->channels, (struct pubsub_observer){0});
    broadcasts_free(m->broadcasts);
    pthread_mutex_destroy(&m->lock);
    mem_free(m);
}

const struct upstream_service messages_upstream_service = {
    .open = open_service, .close = close_service, .greeted = greeted, .offline = offline, .take = take, .tick = tick};

struct messages_counts messages_counts(const struct host *h) {
    const struct messages *m = upstream_state(h->upstream, LEAF_MESSAGES);
    return (struct messages_counts){m->received, m->closed};
}
