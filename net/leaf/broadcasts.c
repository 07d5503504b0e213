#include "net/leaf/broadcasts.h"

#include "core/locks.h"
#include "core/minmax.h"
#include "net/clients/session.h"
#include "net/clients/tracking.h"
#include "net/commands/engine/gate.h"
#include "net/leaf/upstream.h"
#include "net/leaf/wire/messages.h"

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

void broadcasts_tick(struct broadcasts *b) {
    pthread_mutex_lock(&b->lock);
    follow_clients(b);
    pthread_mutex_unlock(&b->lock);
}

void broadcasts_set_connection(struct broadcasts *b, uint64_t connection) {
    pthread_mutex_lock(&b->lock);
    b->connection = connection;
    b->confirmed = b->sent;
    b->told.count = b->told.texts.len = 0;
    if (tell_member(b)) b->flush_at = b->sent;
    pthread_mutex_unlock(&b->lock);
}

void broadcasts_confirm(struct broadcasts *b, uint64_t number) {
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

void broadcasts_run(struct broadcasts *b, struct call *call) {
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

struct broadcasts *broadcasts_new(struct host *h) {
    struct broadcasts *b = mem_zero(1, sizeof *b);
    b->host = h;
    lock_init(&b->lock, LOCK_LEAF_BROADCASTS);
    return b;
}

void broadcasts_free(struct broadcasts *b) {
    pthread_mutex_destroy(&b->lock);
    buf_fini(&b->told.texts);
    mem_free(b);
}
