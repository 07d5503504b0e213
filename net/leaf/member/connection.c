/* A leaf's connection, as a protocol of the member's server. Other threads put frames into the channel, and ring the session's outbox.
 * The connection's thread then writes them. It checks the user first, so no frame leaves after the rights have changed.
 *
 * All memory of a leaf counts as that of its connection, so maxmemory-clients bounds all leaves together. */
#include <stdio.h>

#include "core/locks.h"
#include "core/log.h"
#include "core/minmax.h"
#include "gossip/replication/resync.h"
#include "net/engine/permit.h"
#include "net/leaf/member/leaves_private.h"
#include "net/options/options.h"
#include "net/frontend/server/protocol.h"

#define ROOM_BYTES (256U << 10)
#define UNREAD_BYTES_MAX (CHANNEL_WINDOW_MAX + (8U << 20))
#define RECOUNT_BYTES (256U << 10)

/* -------------------------------------------------------------- any thread */

void *leaf_state(const struct leaf *leaf, enum leaf_service service) { return leaf->states[service]; }
struct host *leaf_host(const struct leaf *leaf) {
    return leaf->all->host;
}
struct account *leaf_account(const struct leaf *leaf) {
    return leaf->account;
}
const char *leaf_address(const struct leaf *leaf) { return leaf->info.address; }

static size_t input_bytes(const struct leaf *leaf) { return leaf->inbox.len + leaf->arriving + leaf->charged; }
size_t leaf_bytes(const struct leaf *leaf) { return channel_bytes(&leaf->channel) + input_bytes(leaf); }
static size_t small_bytes(const struct leaf *leaf) { return channel_bytes(&leaf->channel) - leaf->channel.large_bytes; }

bool leaf_has_new_room(const struct leaf *leaf) {
    return (leaf->wants_room && small_bytes(leaf) < ROOM_BYTES / 2) ||
           (leaf->wants_large_room && leaf->channel.large_bytes < ROOM_BYTES / 2);
}

void leaf_ring(struct leaf *leaf) {
    if (!atomic_exchange(&leaf->is_rung, true)) outbox_ring(leaf->outbox);
}

static void end_with(struct leaf *leaf, enum link_item item, const char *why) {
    pthread_mutex_lock(&leaf->lock);
    bool is_first = !atomic_exchange(&leaf->has_failed, true);
    if (is_first) {
        channel_clear(&leaf->channel);
        link_send_text(&leaf->channel, item, NULL, 0, bytes_str(why));
    }
    pthread_mutex_unlock(&leaf->lock);
    if (is_first) log_line(LOG_NOTICE, "leaf %s at %s is disconnected: %s", leaf->info.name, leaf->info.address, why);
    leaf_ring(leaf);
}

bool leaf_has_failed(const struct leaf *leaf) { return leaf->has_failed; }

void leaf_fail(struct leaf *leaf, const char *why) { end_with(leaf, LINK_ERROR, why); }

void leaf_refuse(struct leaf *leaf) {
    if (!leaf->has_failed) atomic_fetch_add(&leaf_host(leaf)->protocol_errors, 1);
    leaf_fail(leaf, "the leaf has sent a frame that the member cannot read");
}

/* A leaf may hold as much as one client, beside what flow control lets through. */
static void unlock_within_limits(struct leaf *leaf) {
    const struct host *h = leaf_host(leaf);
    size_t together = (size_t)config_integer(h->config, OPTION_MAXMEMORY_CLIENTS);
    bool is_too_large = together && leaf_bytes(leaf) > together; /* the server would notice only when this connection writes */
    bool is_unread = max_u64(small_bytes(leaf), leaf->channel.large_bytes) > h->out_bytes_max + ROOM_BYTES;
    bool is_greedy = input_bytes(leaf) > h->limits.query_bytes_max + LEAF_INBOX_BYTES + CHANNEL_WINDOW_MAX;
    pthread_mutex_unlock(&leaf->lock);
    if (is_too_large) leaf_fail(leaf, "the leaf exceeds the member's maxmemory-clients");
    if (is_unread) leaf_fail(leaf, "the frames for the leaf exceed the member's client-output-buffer-limit");
    if (is_greedy) leaf_fail(leaf, "the requests of the leaf exceed the member's client-query-buffer-limit");
}

void leaf_send(struct leaf *leaf, enum leaf_service service, enum leaf_lane lane, struct bytes frame) {
    pthread_mutex_lock(&leaf->lock);
    if (!leaf->has_failed) channel_send(&leaf->channel, service, lane, frame);
    unlock_within_limits(leaf);
    leaf_ring(leaf);
}

bool leaf_has_room(struct leaf *leaf) {
    pthread_mutex_lock(&leaf->lock);
    bool has_room = !leaf->has_failed && small_bytes(leaf) < ROOM_BYTES;
    if (!has_room) leaf->wants_room = true;
    pthread_mutex_unlock(&leaf->lock);
    return has_room;
}

bool leaf_has_large_room(struct leaf *leaf) {
    pthread_mutex_lock(&leaf->lock);
    bool has_room = leaf->channel.large_bytes < ROOM_BYTES;
    if (!has_room) leaf->wants_large_room = true;
    pthread_mutex_unlock(&leaf->lock);
    return has_room;
}

void leaf_charge(struct leaf *leaf, int64_t bytes) {
    pthread_mutex_lock(&leaf->lock);
    size_t before = leaf->charged, after = leaf->charged += (size_t)bytes;
    unlock_within_limits(leaf);
    if (before / RECOUNT_BYTES != after / RECOUNT_BYTES) leaf_ring(leaf);
}

void leaf_free(struct leaf *leaf) {
    channel_clear(&leaf->channel);
    buf_fini(&leaf->inbox);
    account_drop(leaf->account);
    outbox_drop(leaf->outbox);
    pthread_mutex_destroy(&leaf->lock);
    mem_free(leaf);
}

/* An unfit member misses writes, so its heartbeats would vouch for outdated copies. */
static const char *why_unfit(struct host *h) {
    if (atomic_load(&h->loading)) return "LOADING the member is loading its data";
    if (atomic_load(&h->node->refused)) return "TRYAGAIN the member does not fit its cluster; see its log";
    if (atomic_load(&h->node->leaves) || gossip_has_left(h->node->gossip)) return "TRYAGAIN the member has left its cluster";
    return gossip_has_joined(h->node->gossip) && !resync_is_running(h->node->gossip)
               ? NULL
               : "LOADING the member is getting its data from the others";
}

/* ----------------------------------------------------------------- writing */

/* A new password or limit changes nothing that the leaf may know. */
static void follow_user(struct leaf *leaf) {
    if (!login_is_current(&leaf->session->login)) login_look(leaf->session);
    struct user *user = user_keep(leaf->session->login.user);
    if (atomic_load(&leaf->account->is_deleted) || !user->enabled)
        end_with(leaf, LINK_REVOKED, "the leaf's user was deleted or disabled");
    else if (user != leaf->user && !user_is_same(user, leaf->user, 1U << USER_RIGHTS))
        end_with(leaf, LINK_REVOKED, "the rights of the leaf's user have changed");
    user_drop(leaf->user);
    leaf->user = user;
}

static void send_news(struct leaf *leaf) {
    if (leaf->is_held != (leaf->inbox.len > LEAF_INBOX_BYTES)) {
        leaf->is_held = !leaf->is_held;
        link_send(&leaf->channel, LINK_HOLD, &(uint64_t){leaf->is_held}, 1);
    }
    if (leaf->all->says_goodbye && !leaf->has_goodbye) {
        leaf->has_goodbye = true;
        link_send(&leaf->channel, LINK_GOODBYE, NULL, 0);
    }
}

/* The greeting waits until the services have attached, so that each heartbeat finds them. */
static void write_out(struct leaf *leaf, struct buf *out) {
    struct session *s = leaf->session;
    size_t before = out->len;
    if (s->closing) return;
    follow_user(leaf);
    if (atomic_load(&s->shown.replies) > UNREAD_BYTES_MAX) leaf_fail(leaf, "the leaf reads its frames too slowly");
    pthread_mutex_lock(&leaf->lock);
    s->closing = leaf->has_failed;
    if (!s->closing) send_news(leaf);
    if (s->closing || leaf->is_attached) channel_write(&leaf->channel, node_now(s->host->node).mono_us, out);
    leaf->info.sent_bytes += out->len - before;
    leaf->counted = leaf_bytes(leaf);
    bool is_due = leaf->inbox.len || leaf_has_new_room(leaf);
    pthread_mutex_unlock(&leaf->lock);
    if (is_due) leaves_make_due(leaf);
}

static void take_ring(void *client, struct bytes message, struct buf *out) {
    struct leaf *leaf = client;
    (void)message;
    leaf->is_rung = false;
    write_out(leaf, out);
}

/* ----------------------------------------------------------------- reading */

static void take_ping(struct leaf *leaf, struct unpacker *frame, struct now now) {
    uint64_t asked_us = unpack_number(frame);
    const char *why = link_has_revision(frame) ? why_unfit(leaf_host(leaf)) : "the leaf runs a release before 0.5.0; upgrade it";
    if (why) leaf_fail(leaf, why);
    if (why || frame->bad) return;
    leaf->pinged_us = now.mono_us;
    SERVICES_EACH (i, heartbeat) member_services[i]->heartbeat(leaf->states[i]);
    pthread_mutex_lock(&leaf->lock);
    if (!leaf->has_failed) link_send(&leaf->channel, LINK_PONG, (uint64_t[]){asked_us, (uint64_t)now.wall_ms, leaves_count(leaf->all)}, 3);
    pthread_mutex_unlock(&leaf->lock);
}

static void take_link(struct leaf *leaf, struct unpacker *frame, struct now now) {
    uint64_t item = unpack_number(frame);
    if (item == LINK_PING && leaf->is_attached) {
        take_ping(leaf, frame, now);
        return;
    }
    pthread_mutex_lock(&leaf->lock);
    if (item == LINK_CONFIRM)
        channel_confirmed(&leaf->channel, frame, now);
    else if (item == LINK_REPORT)
        leaf->info.report = link_take_report(frame);
    else
        unpack_fail(frame);
    pthread_mutex_unlock(&leaf->lock);
}

static void pass_on(struct leaf *leaf, const struct frame *frame) {
    pthread_mutex_lock(&leaf->lock);
    pack_number(&leaf->inbox, frame->service);
    pack_text(&leaf->inbox, frame->body.rest);
    pthread_mutex_unlock(&leaf->lock);
}

void leaf_receive(struct leaf *leaf, enum leaf_service service, struct bytes frame) {
    pass_on(leaf, &(struct frame){service, {.rest = frame}});
    leaves_make_due(leaf);
}

static bool take_data(void *client, struct bytes *query, struct buf *out) {
    struct leaf *leaf = client;
    struct now now = node_now(leaf_host(leaf)->node);
    size_t before = query->len;
    if (before) leaf->heard_us = now.mono_us;
    follow_user(leaf);
    for (struct frame frame; !leaf->has_failed && channel_read(&leaf->reader, query, &frame); leaf->reader.is_bad = frame.body.bad) {
        if (frame.service == LEAF_LINK)
            take_link(leaf, &frame.body, now);
        else if (leaf->is_probe)
            unpack_fail(&frame.body);
        else
            pass_on(leaf, &frame);
    }
    if (leaf->reader.is_bad) leaf_refuse(leaf);
    atomic_store(&leaf->session->active_us, now.mono_us);
    pthread_mutex_lock(&leaf->lock);
    leaf->info.received_bytes += before - query->len;
    leaf->arriving = leaf->reader.bytes;
    if (!leaf->has_failed) channel_confirm(&leaf->channel, leaf->reader.probes, now.mono_us);
    leaf->reader.probes = 0;
    unlock_within_limits(leaf);
    write_out(leaf, out);
    return !leaf->session->closing;
}

/* ------------------------------------------------------- beginning and end */

static void greet(struct leaf *leaf) {
    const struct host *h = leaf_host(leaf);
    const uint64_t numbers[] = {hash_content(bytes_str(h->node->cluster_name), LEAF_PROTOCOL),
                                (uint64_t)config_integer(h->config, OPTION_DATABASES), (uint64_t)node_now(h->node).wall_ms};
    struct buf rights = {0};
    buf_put_bytes(&rights, leaf->account->name);
    user_put(leaf->user, 1U << USER_RIGHTS, &rights);
    const struct bytes argv[] = {bytes_str("purge"), bytes_str("tag")};
    const struct call purge = {h->node, command_named(argv[0]), argv, .argc = 2, .session = leaf->session};
    const char *name = permit_check(leaf->user, &purge).denied ? "" : h->node->cluster_name;
    link_send_greeting(&leaf->channel, numbers, buf_bytes(&rights), bytes_str(name));
    buf_fini(&rights);
}

static void *open_leaf(struct session *s) {
    struct leaf *leaf = mem_alloc(sizeof *leaf);
    struct account *account = account_keep(s->login.account);
    *leaf = (struct leaf){
        .all = s->host->leaves, .account = account, .outbox = s->outbox, .session = s, .user = user_keep(s->login.user), .info.id = s->id};
    leaf->heard_us = leaf->pinged_us = leaf->since_us = node_now(s->host->node).mono_us;
    snprintf(leaf->info.name, sizeof leaf->info.name, "%.*s", (int)s->name.len, (const char *)s->name.data);
    snprintf(leaf->info.user, sizeof leaf->info.user, "%.*s", (int)account->name.len, (const char *)account->name.data);
    snprintf(leaf->info.address, sizeof leaf->info.address, "%s", s->peer);
    leaf->is_probe = strcmp(leaf->info.name, LEAF_NAME_OF_PROBE) == 0;
    outbox_keep(s->outbox);
    lock_init(&leaf->lock, LOCK_MEMBER_LEAF);
    channel_init(&leaf->channel);
    greet(leaf);
    leaves_add(leaf);
    return leaf;
}

static void close_leaf(void *client) {
    struct leaf *leaf = client;
    channel_reader_fini(&leaf->reader);
    user_drop(leaf->user);
    pthread_mutex_lock(&leaf->lock);
    channel_clear(&leaf->channel);
    buf_fini(&leaf->inbox);
    pthread_mutex_unlock(&leaf->lock);
    leaves_remove(leaf);
}

static size_t count_bytes(const void *client) {
    const struct leaf *leaf = client;
    return leaf->counted;
}

const char *leaves_accept(struct session *s, struct bytes name) {
    static const struct protocol FRAMES = {
        .open = open_leaf, .close = close_leaf, .data = take_data, .message = take_ring, .bytes = count_bytes};
    struct host *h = s->host;
    if (!h->leaves) return "ERR this node is a leaf itself; set upstream to members of the cluster";
    if (options_voter_only(h->config)) return "ERR this node is only a voter; set upstream to members that hold keys";
    const char *why = why_unfit(h);
    if (why) return why;
    if (!h->leaves->is_served || h->leaves->says_goodbye) return "TRYAGAIN the member is starting or stopping";
    pthread_mutex_lock(&h->lock);
    buf_set(&s->name, name);
    s->next_protocol = &FRAMES;
    pthread_mutex_unlock(&h->lock);
    s->no_evict = false;
    s->yields = true;       /* the next bytes are no commands */
    outbox_ring(s->outbox); /* a command that had to wait is not followed by a read */
    return NULL;
}
