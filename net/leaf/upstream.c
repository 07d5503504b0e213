/* A leaf dials its addresses in turn, and pauses after each round without success. The login is sent with the dial, so it takes one round
 * trip. Connections end only in upstream_step and upstream_closed, so never while a service runs. */
#include <stdio.h>

#include "core/locks.h"
#include "core/log.h"
#include "core/minmax.h"
#include "net/leaf/upstream_private.h"
#include "net/options/options.h"
#include "net/reply/reply.h"
#include "net/users/users.h"

#define TICK_US (100 * MS)
#define PING_US_MIN (5 * MS)
#define PING_US_MAX SECOND_US
#define REPORT_US (900 * MS)
#define PAUSE_US_FIRST (50 * MS)
#define PAUSE_DOUBLINGS 5U
#define QUICK_FLAPS 8U /* after this many flaps the pauses grow, since each connection makes the member revalidate */
#define ROUNDS_BEFORE_OFFLINE 3U
#define LASTING_US (3 * SECOND_US)
#define AUTO_TIMEOUT_US_MAX (10 * SECOND_US) /* a pause of the leaf looks like a long round trip */
#define KEPT_BYTES (64U << 10)

static const char STOPS[] = "the leaf stops";

#define X(...) METRIC_ROW(struct upstream_status, __VA_ARGS__)
const struct metric_table upstream_metrics = METRIC_TABLE("upstream_", UPSTREAM_METRICS(X));
#undef X

void upstream_open(struct host *h) {
    struct upstream *u = h->upstream = mem_zero(1, sizeof *u);
    u->host = h;
    u->user_name = config_c_string(h->config, OPTION_UPSTREAM_USER);
    upstream_addresses_read(u);
    u->heartbeat_us = h->started.mono_us;
    u->stale_ms = INT32_MAX;
    u->status = (struct upstream_status){.address = "none", .last_error = "none"};
    lock_init(&u->lock, LOCK_LEAF_UPSTREAM);
    channel_init(&u->channel);
    SERVICES_EACH (i, open) u->states[i] = upstream_services[i]->open(h);
}

void dialled_fini(struct dialled *d) {
    buf_fini(&d->in);
    buf_fini(&d->out);
    channel_reader_fini(&d->reader);
    *d = (struct dialled){0};
}

void upstream_close(struct host *h) {
    struct upstream *u = h->upstream;
    for (size_t i = LEAF_SERVICES; i--;)
        if (upstream_services[i]) upstream_services[i]->close(u->states[i]);
    dialled_fini(&u->dialled);
    dialled_fini(&u->probe.dialled);
    channel_clear(&u->channel);
    user_drop(u->user);
    pthread_mutex_destroy(&u->lock);
    upstream_addresses_free(u);
    mem_free(u->user_name);
    mem_free(u);
    h->upstream = NULL;
}

/* -------------------------------------------------------------- any thread */

void *upstream_state(const struct upstream *u, enum leaf_service service) { return u->states[service]; }
enum upstream_stage upstream_stage(const struct upstream *u) { return u->stage; }
uint64_t upstream_connection(const struct upstream *u) { return u->connection; }
void upstream_beat_within(struct upstream *u, int64_t stale_ms) { u->stale_ms = min_i64(stale_ms, INT32_MAX); }

static void unlock_and_ring(struct upstream *u) {
    struct waker waker = u->driver.waker;
    pthread_mutex_unlock(&u->lock);
    if (!atomic_exchange(&u->is_rung, true)) waker_ring(&waker);
}

bool upstream_send(struct upstream *u, uint64_t connection, enum leaf_service service, enum leaf_lane lane, struct bytes frame) {
    pthread_mutex_lock(&u->lock);
    bool is_open = connection && connection == u->connection;
    if (is_open) channel_send(&u->channel, service, lane, frame);
    unlock_and_ring(u);
    return is_open;
}

void upstream_leave(struct upstream *u, const char *why) {
    pthread_mutex_lock(&u->lock);
    if (!*u->leaving) snprintf(u->leaving, sizeof u->leaving, "%s", *why ? why : "no reason was given");
    unlock_and_ring(u);
}

struct user *upstream_user(struct upstream *u) {
    pthread_mutex_lock(&u->lock);
    struct user *user = u->user ? user_keep(u->user) : NULL;
    pthread_mutex_unlock(&u->lock);
    return user;
}

void upstream_status(struct upstream *u, struct upstream_status *out) {
    static const char *const STAGES[] = {"connecting", "online", "offline"};
    enum upstream_stage stage = u->stage;
    pthread_mutex_lock(&u->lock);
    *out = u->status;
    out->silent_ms = (upstream_now_us(u) - u->heartbeat_us) / MS;
    out->queued_bytes = (int64_t)channel_bytes(&u->channel);
    pthread_mutex_unlock(&u->lock);
    out->online = stage == UPSTREAM_ONLINE;
    snprintf(out->state, sizeof out->state, "%s", STAGES[stage]);
}

/* BullMQ recognises an outage by the word ECONNREFUSED. After other errors it retries without a pause, and drops the result of its job. */
void upstream_put_down_error(struct upstream *u, struct buf *out) {
    pthread_mutex_lock(&u->lock);
    buf_printf(out, "-TRYAGAIN this leaf has no upstream: %s (retry as after ECONNREFUSED)\r\n",
               u->status.failures ? u->status.last_error : "no member has answered yet");
    pthread_mutex_unlock(&u->lock);
}

/* An outage hits all leaves of a site at once. They stay ready, or no client would get their copies. */
const char *upstream_why_unready(struct upstream *u) {
    struct user *user = upstream_user(u);
    const char *why = user ? NULL : "upstream: no member has accepted this leaf; see upstream_last_error in INFO";
    user_drop(user);
    return why;
}

/* ------------------------------------------------------------- connections */

static int64_t timeout_us(const struct upstream *u) {
    int64_t given_us = config_integer(u->host->config, OPTION_UPSTREAM_TIMEOUT_MS) * MS;
    if (config_is_set(u->host->config, OPTION_UPSTREAM_TIMEOUT_MS)) return given_us;
    return max_i64(given_us, min_i64(6 * u->status.round_trip, AUTO_TIMEOUT_US_MAX));
}

static uint64_t failed_rounds(const struct upstream *u) { return u->failures / u->address_count; }

static void put_command(struct dialled *d, const struct bytes *argv, size_t argc) {
    resp_array(&d->out, argc);
    for (size_t i = 0; i < argc; i++) resp_bulk(&d->out, argv[i]);
    d->replies_due++;
}

void upstream_dial(struct upstream *u, struct dialled *d, size_t address, const char *leaf_name) {
    struct buf password = {0};
    char digits[24];
    struct bytes version = bytes_of(digits, bytes_from_i64(LEAF_PROTOCOL, digits));
    *d = (struct dialled){.socket = ++u->sockets, .dialled_us = upstream_now_us(u)};
    d->silent_us = d->unanswered_us = d->goodbye_us = INT64_MAX;
    snprintf(d->address, sizeof d->address, "%s", u->addresses[address].text);
    if (u->driver.put_password) u->driver.put_password(u->driver.arg, &password);
    if (password.len || strcmp(u->user_name, USER_DEFAULT) != 0)
        put_command(d, (struct bytes[]){bytes_str("AUTH"), bytes_str(u->user_name), buf_bytes(&password)}, 3);
    put_command(d, (struct bytes[]){bytes_str("ANNEAL"), bytes_str("LEAF"), version, bytes_str(leaf_name), bytes_str(u->user_name)}, 5);
    buf_fini(&password);
    u->driver.dial(u->driver.arg, d->socket, d->address);
}

static void dial(struct upstream *u) {
    char *name = config_c_string(u->host->config, OPTION_LEAF_NAME);
    pthread_mutex_lock(&u->lock);
    *u->leaving = 0;
    snprintf(u->status.address, sizeof u->status.address, "%s", u->addresses[u->next].text);
    pthread_mutex_unlock(&u->lock);
    upstream_dial(u, &u->dialled, u->next, *name ? name : u->driver.name ? u->driver.name : "leaf");
    mem_free(name);
}

int64_t upstream_jitter_us(const struct upstream *u, int64_t mean_us) {
    const struct clock_port *clock = &u->host->node->clock;
    return mean_us / 2 + (int64_t)(clock->entropy(clock->self) % (uint64_t)mean_us);
}

/* The pause is random, so that the leaves of a member do not all come back at once. */
static void plan_dial(struct upstream *u, int64_t now_us) {
    bool has_lasted = u->dialled.was_online && now_us - u->dialled.dialled_us >= LASTING_US;
    u->failures = has_lasted ? 0 : u->dialled.was_online ? 1 : u->failures + 1;
    u->flaps = has_lasted ? 0 : u->flaps + u->dialled.was_online;
    if (!u->dialled.why_moves) u->next = has_lasted && u->next ? 0 : (u->next + 1) % u->address_count;
    u->dial_us = now_us;
    if (has_lasted || (u->failures % u->address_count && !u->dialled.was_online)) return;
    uint64_t doublings = max_u64(sub_or_zero(failed_rounds(u), 1), sub_or_zero(u->flaps, QUICK_FLAPS));
    u->dial_us += upstream_jitter_us(u, PAUSE_US_FIRST << min_u64(doublings, PAUSE_DOUBLINGS));
}

void upstream_hold_commands(struct upstream *u) {
    if (u->stage != UPSTREAM_ONLINE) return;
    u->connecting_us = upstream_now_us(u);
    u->stage = UPSTREAM_CONNECTING;
}

/* As after a member's goodbye, the open commands get their replies first. */
void upstream_move(struct upstream *u, size_t address, const char *why) {
    log_line(LOG_NOTICE, "upstream %s: %s; moving to %s", u->dialled.address, why, u->addresses[address].text);
    u->next = address;
    u->dialled.why_moves = why;
    u->dialled.goodbye_us = min_i64(u->dialled.goodbye_us, upstream_now_us(u));
    upstream_hold_commands(u);
}

static void tell_offline(struct upstream *u) {
    SERVICES_EACH (i, offline) upstream_services[i]->offline(u->states[i]);
}

/* The text may come from an untrusted server, and appears in INFO and replies. */
static void note_error(struct upstream *u, const char *why) {
    u->status.failures++;
    snprintf(u->status.last_error, sizeof u->status.last_error, "%.120s: %.256s", u->dialled.address, why);
    for (char *c = u->status.last_error; *c; c++)
        if (*c < ' ' || *c > '~') *c = '?';
}

/* A lasting failure is logged once for each address. */
static void log_error(struct upstream *u) {
    uint64_t hash = hash_content(bytes_str(u->status.last_error), 0);
    if (u->dialled.was_online || hash != u->addresses[u->next].logged) log_line(LOG_WARNING, "upstream %s", u->status.last_error);
    u->addresses[u->next].logged = hash;
}

void upstream_closed(struct upstream *u, uint64_t socket, const char *why) {
    if (socket == u->probe.dialled.socket) upstream_probe_closed(u);
    if (socket != u->dialled.socket) return;
    int64_t now_us = upstream_now_us(u);
    upstream_hold_commands(u);
    pthread_mutex_lock(&u->lock);
    bool was_greeted = atomic_exchange(&u->connection, 0);
    note_error(u, *u->leaving ? u->leaving : why);
    channel_clear(&u->channel);
    pthread_mutex_unlock(&u->lock);
    if (why != STOPS && !u->dialled.why_moves) log_error(u);
    if (!u->dialled.was_refused) u->refusals = 0;
    plan_dial(u, now_us);
    dialled_fini(&u->dialled);
    if (was_greeted) tell_offline(u);
}

static void hang_up(struct upstream *u, const char *why) {
    u->driver.close(u->driver.arg, u->dialled.socket);
    upstream_closed(u, u->dialled.socket, why);
}

void upstream_drive(struct upstream *u, const struct upstream_driver *driver) {
    upstream_probe_end(u);
    if (u->dialled.socket) hang_up(u, STOPS);
    pthread_mutex_lock(&u->lock);
    u->driver = driver ? *driver : (struct upstream_driver){0};
    pthread_mutex_unlock(&u->lock);
    u->connecting_us = upstream_now_us(u);
    u->stage = driver ? UPSTREAM_CONNECTING : UPSTREAM_OFFLINE;
    if (!driver) tell_offline(u);
}

/* -------------------------------------------------------------- heartbeats */

static int64_t ping_due_us(const struct upstream *u) {
    int64_t within_us = min_i64(u->stale_ms * MS, timeout_us(u));
    return u->connection ? u->dialled.pinged_us + min_i64(max_i64(within_us / 4, PING_US_MIN), PING_US_MAX) : INT64_MAX;
}

void upstream_ping(struct upstream *u) {
    struct dialled *d = &u->dialled;
    d->pinged_us = upstream_now_us(u);
    d->silent_us = min_i64(d->silent_us, d->pinged_us);
    d->unanswered_us = min_i64(d->unanswered_us, d->pinged_us);
    pthread_mutex_lock(&u->lock);
    link_send(&u->channel, LINK_PING, &(uint64_t){(uint64_t)(d->pinged_us - d->dialled_us)}, 1);
    pthread_mutex_unlock(&u->lock);
}

static void beat(struct upstream *u, int64_t now_us) {
    upstream_ping(u);
    if (now_us - u->dialled.reported_us < REPORT_US) return;
    struct leaf_report report = {.round_trip_us = (uint64_t)u->status.round_trip,
                                 .stale_ms = (uint64_t)((now_us - u->heartbeat_us) / MS),
                                 .used_memory = node_mem_about(u->host->node)};
    SERVICES_EACH (i, report) upstream_services[i]->report(u->states[i], &report);
    u->dialled.reported_us = now_us;
    pthread_mutex_lock(&u->lock);
    link_send_report(&u->channel, &report);
    pthread_mutex_unlock(&u->lock);
}

/* ------------------------------------------------------------------ a step */

bool upstream_is_busy(struct upstream *u) {
    bool is_busy = false;
    SERVICES_EACH (i, is_busy) is_busy |= upstream_services[i]->is_busy(u->states[i]);
    return is_busy && u->connection;
}

bool upstream_is_leaving(struct upstream *u) {
    pthread_mutex_lock(&u->lock);
    bool is_leaving = *u->leaving;
    pthread_mutex_unlock(&u->lock);
    return is_leaving;
}

/* A login gets more time after each round, since the link may be farther than the leaf knows. */
static const char *why_hang_up(struct upstream *u, int64_t now_us) {
    const struct dialled *d = &u->dialled;
    int64_t patience_us = timeout_us(u);
    if (upstream_is_leaving(u)) return u->leaving;
    if (!u->connection && !d->why_moves)
        return now_us - d->dialled_us > patience_us * (int64_t)min_u64(failed_rounds(u) + 1, 4) ? "it does not answer" : NULL;
    if (d->silent_us < now_us - patience_us || d->unanswered_us < now_us - 8 * patience_us) return "it has stopped answering";
    if (d->goodbye_us <= now_us && (d->goodbye_us < now_us - patience_us / 2 || !upstream_is_busy(u)))
        return d->why_moves ? d->why_moves : "the member stops";
    return NULL;
}

static void go_online_if_ready(struct upstream *u) {
    bool is_ready = true;
    SERVICES_EACH (i, is_ready) is_ready &= upstream_services[i]->is_ready(u->states[i]);
    if (!is_ready || u->dialled.goodbye_us != INT64_MAX) return;
    u->dialled.was_online = true;
    u->stage = UPSTREAM_ONLINE;
    log_line(LOG_NOTICE, "upstream %s: online", u->dialled.address);
    upstream_probe_restart(u);
    SERVICES_EACH (i, online) upstream_services[i]->online(u->states[i]);
}

static void follow_stage(struct upstream *u, int64_t now_us) {
    if (u->connection && !u->dialled.was_online) go_online_if_ready(u);
    if (u->stage != UPSTREAM_CONNECTING) return;
    if (now_us - u->connecting_us < timeout_us(u) && (u->connection || failed_rounds(u) < ROUNDS_BEFORE_OFFLINE)) return;
    u->stage = UPSTREAM_OFFLINE;
    if (!u->connection) tell_offline(u);
}

static void write_out(struct upstream *u) {
    struct dialled *d = &u->dialled;
    pthread_mutex_lock(&u->lock);
    channel_write(&u->channel, upstream_now_us(u), &d->out);
    pthread_mutex_unlock(&u->lock);
    size_t taken = d->out.len ? u->driver.write(u->driver.arg, d->socket, buf_bytes(&d->out)) : 0;
    if (!taken) return;
    buf_drop_front(&d->out, taken);
    if (!d->out.len) buf_empty(&d->out, KEPT_BYTES);
    pthread_mutex_lock(&u->lock);
    u->status.sent_bytes += taken;
    pthread_mutex_unlock(&u->lock);
}

int64_t upstream_step(struct upstream *u) {
    int64_t now_us = upstream_now_us(u);
    u->is_rung = false;
    if (now_us >= u->tick_us) upstream_addresses_follow(u);
    upstream_probe_step(u, now_us);
    const char *why = u->dialled.socket ? why_hang_up(u, now_us) : NULL;
    if (why) hang_up(u, why);
    if (!u->dialled.socket && now_us >= u->dial_us) dial(u);
    follow_stage(u, now_us);
    if (now_us >= u->tick_us) {
        u->tick_us = now_us + TICK_US;
        SERVICES_EACH (i, tick) upstream_services[i]->tick(u->states[i], now_us);
    }
    if (now_us >= ping_due_us(u)) beat(u, now_us);
    if (u->dialled.socket) write_out(u);
    return min_i64(u->tick_us, u->dialled.socket ? ping_due_us(u) : u->dial_us);
}
