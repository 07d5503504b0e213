/* The leaf's own tables of pub/sub hold its subscriptions, and each change of a count goes to the member. Subscribers end with the
 * connection, as they do when a Redis goes away, so a new connection begins with none. */
#include "net/leaf/messages.h"

#include "core/locks.h"
#include "core/log.h"
#include "core/minmax.h"
#include "net/clients/events.h"
#include "net/clients/pubsub_leaves.h"
#include "net/clients/sentinel.h"
#include "net/clients/session.h"
#include "net/clients/tracking.h"
#include "net/engine/gate.h"
#include "net/engine/on_leaf.h"
#include "net/engine/permit.h"
#include "net/leaf/requests.h"
#include "net/leaf/wire/messages.h"
#include "net/options/options.h"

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

#define RETRY_US 100000

/* The leaf itself sends the messages of this channel. */
static bool subscribing_is_local(enum subject subject, struct bytes name) {
    if (subject != SUBJECT_CHANNEL) return false;
    return bytes_equal(name, bytes_str("__redis__:invalidate")) || bytes_equal(name, bytes_str(SENTINEL_CHANNEL));
}

/* A client whose subscription has failed is disconnected, since the later commands of its batch assumed success. */
static void confirm(struct session *s, const struct command *command, struct bytes confirmations, size_t parts, struct buf *out) {
    struct buf reply = {0};
    bool is_refused = s->routing->first->state == FORWARDED_REFUSED;
    (void)command, (void)parts;
    forward_take_reply(s, &reply);
    if (reply_is_error(buf_bytes(&reply)) && !is_refused) {
        buf_put_bytes(out, buf_bytes(&reply));
        s->closing |= confirmations.len > 0;
    } else if (is_refused || !confirmations.len) { /* the upstream is lost, or its user's rights have changed */
        s->closing = true;
    } else if (!s->closing) {
        buf_put_bytes(out, confirmations);
    }
    buf_fini(&reply);
}

/* `remote` is the call without its local channels. */
static void subscribe(struct call *call, struct call *remote) {
    struct session *s = call->session;
    struct user *user = upstream_user(s->host->upstream);
    struct buf confirmations = {0};
    struct call here = *call;
    here.out = &confirmations;
    if (user && !permit_check(user, remote).denied) gate_run(&here);
    forward_defer(s, call->command, confirm, buf_bytes(&confirmations), 1);
    requests_add(remote, false);
    s->routing->holds_messages = true;
    buf_fini(&confirmations);
    user_drop(user);
}

static void subscribing_run(struct call *call) {
    static const struct wait_reason UPSTREAM = {.name = "upstream", .is_woken = true};
    const struct command *c = call->command;
    enum subject subject = c->flags & COMMAND_HEARS_PATTERNS ? SUBJECT_PATTERN : *c->keys ? SUBJECT_SHARD_CHANNEL : SUBJECT_CHANNEL;
    struct bytes *argv = mem_alloc(call->argc * sizeof *argv);
    struct call remote = *call;
    bool fits = true;
    remote.argv = argv;
    remote.argc = 0;
    for (size_t i = 0; i < call->argc; i++) {
        if (!i || !subscribing_is_local(subject, call->argv[i])) argv[remote.argc++] = call->argv[i];
        fits &= call->argv[i].len <= MESSAGE_NAME_BYTES_MAX;
    }
    if (!fits)
        resp_error(call->out, "ERR on a leaf, the name of a channel or pattern may take at most 64 KB");
    else if (remote.argc == 1)
        gate_run(call);
    else if (upstream_stage(call->session->host->upstream) == UPSTREAM_ONLINE || routing_has_pending(call->session))
        subscribe(call, &remote);
    else
        call_park(call, &UPSTREAM, call->mono_us + RETRY_US);
    mem_free(argv);
}

bool subscribing_has_batch(const struct session *s) { return s->routing->first->finish == confirm; }
bool subscribing_can_batch(const struct call *call) {
    return call->command->flags & COMMAND_PUBSUB && call->command->flags & COMMAND_SUBSCRIBED;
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

/* Keeps the member up to date on the prefixes that the leaf's clients track with BCAST. Any thread. */

struct prefixes {
    size_t count;
    struct buf texts;
};

struct broadcasts {
    struct host *host;
    pthread_mutex_t lock;
    uint64_t connection, changes;
    struct prefixes told;
    uint64_t sent, flush_at; /* sequence numbers of PREFIXES items. Clients may miss changes until flush_at is confirmed */
    _Atomic uint64_t confirmed;
};

static bool covers(const struct prefixes *all, struct bytes prefix) {
    for (struct unpacker u = {buf_bytes(&all->texts), false}; unpack_more(&u);) {
        struct bytes one = unpack_text(&u);
        if (one.len <= prefix.len && bytes_equal(one, bytes_of(prefix.data, one.len))) return true;
    }
    return false;
}

static bool covers_all(const struct prefixes *all, const struct prefixes *others) {
    for (struct unpacker u = {buf_bytes(&others->texts), false}; unpack_more(&u);)
        if (!covers(all, unpack_text(&u))) return false;
    return true;
}

static void add_prefix(void *prefixes, uint64_t session_id, struct bytes prefix) {
    struct prefixes *all = prefixes;
    (void)session_id;
    if (covers(all, prefix)) return;
    if (all->count == MESSAGE_PREFIXES_MAX) all->count = all->texts.len = prefix.len = 0;
    pack_text(&all->texts, bytes_of(prefix.data, min_u64(prefix.len, MESSAGE_PREFIX_BYTES_MAX)));
    all->count++;
}

static void disconnect(void *host, uint64_t session_id, struct bytes prefix) {
    const struct host_ports *ports = &((struct host *)host)->ports;
    (void)prefix;
    if (ports->kill) ports->kill(ports->arg, session_id);
}

/* BCAST reveals key names, which the right to read those keys does not allow by itself. */
static bool is_forbidden(const struct host *h) {
    struct user *user = upstream_user(h->upstream);
    bool may = !user || user_may(user, "client|tracking", NULL, 0);
    user_drop(user);
    return !may;
}

/* Returns true if the member gets a new prefix. */
static bool tell_member(struct broadcasts *b) {
    struct prefixes now = {0};
    struct buf frame = {0};
    if (!b->connection) return false;
    b->changes = trackers_prefix_changes(b->host->trackers);
    if (is_forbidden(b->host))
        trackers_each_prefix(b->host->trackers, disconnect, b->host);
    else
        trackers_each_prefix(b->host->trackers, add_prefix, &now);
    bool has_grown = !covers_all(&b->told, &now);
    if (has_grown || !covers_all(&now, &b->told)) {
        pack_number(&frame, MESSAGE_PREFIXES);
        pack_number(&frame, ++b->sent);
        pack_number(&frame, now.count);
        buf_put_bytes(&frame, buf_bytes(&now.texts));
        upstream_send(b->host->upstream, b->connection, LEAF_MESSAGES, LANE_URGENT, buf_bytes(&frame));
    }
    buf_fini(&frame);
    buf_fini(&b->told.texts);
    b->told = now;
    return has_grown;
}

/* For clients that have left, and for CLIENT TRACKING in a transaction, which cannot wait. */
static void follow_clients(struct broadcasts *b) {
    if (b->changes != trackers_prefix_changes(b->host->trackers) && tell_member(b)) b->flush_at = b->sent;
}

static void broadcasts_tick(struct broadcasts *b) {
    pthread_mutex_lock(&b->lock);
    follow_clients(b);
    pthread_mutex_unlock(&b->lock);
}

/* 0: the connection has ended. */
static void broadcasts_set_connection(struct broadcasts *b, uint64_t connection) {
    pthread_mutex_lock(&b->lock);
    b->connection = connection;
    b->confirmed = b->sent;
    b->told.count = b->told.texts.len = 0;
    if (tell_member(b)) b->flush_at = b->sent;
    pthread_mutex_unlock(&b->lock);
}

/* Call it when TRACKED arrives. */
static void broadcasts_confirm(struct broadcasts *b, uint64_t number) {
    pthread_mutex_lock(&b->lock);
    if (number == b->flush_at) tracking_tell_all(b->host->trackers);
    b->confirmed = number;
    pthread_mutex_unlock(&b->lock);
}

/* Returns the number to wait for, or 0 if the call has its reply. */
static uint64_t run_locked(struct broadcasts *b, struct call *call) {
    const struct bytes *prefixes;
    size_t count = tracking_prefixes(call->session, &prefixes), reply_at = call->out->len;
    follow_clients(b);
    gate_run(call);
    if (tracking_prefixes(call->session, &prefixes) <= count) return 0;
    if (is_forbidden(b->host)) {
        tracking_off(call->session);
        call->out->len = reply_at;
        resp_error(call->out, "NOPERM BCAST needs the permission +client|tracking for the leaf's upstream-user");
        return 0;
    }
    tell_member(b);
    if (b->sent) call->out->len = reply_at;
    return b->sent;
}

/* Runs CLIENT TRACKING. If it adds prefixes, its reply waits until the member tracks them, unless the leaf is offline. */
static void broadcasts_run(struct broadcasts *b, struct call *call) {
    static const struct wait_reason PREFIXES = {.name = "prefixes", .state_bytes = sizeof(uint64_t)};
    const uint64_t *kept = wait_state(call->session, &PREFIXES);
    pthread_mutex_lock(&b->lock);
    uint64_t number = kept ? *kept : run_locked(b, call);
    pthread_mutex_unlock(&b->lock);
    if (number > b->confirmed)
        *(uint64_t *)call_park(call, &PREFIXES, INT64_MAX) = number;
    else if (number)
        resp_status(call->out, "OK");
}

static struct broadcasts *broadcasts_new(struct host *h) {
    struct broadcasts *b = mem_zero(1, sizeof *b);
    b->host = h;
    lock_init(&b->lock, LOCK_LEAF_BROADCASTS);
    return b;
}

static void broadcasts_free(struct broadcasts *b) {
    pthread_mutex_destroy(&b->lock);
    buf_fini(&b->told.texts);
    mem_free(b);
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
