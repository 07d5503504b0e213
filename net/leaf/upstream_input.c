/* Reads a leaf's input from its member: the replies to its login, then frames. */
#include <stdio.h>

#include "core/minmax.h"
#include "core/text.h"
#include "net/engine/permit.h"
#include "net/leaf/upstream_private.h"
#include "net/leaf/wire/compression.h"
#include "net/options/options.h"
#include "net/users/user.h"

#define REPLY_BYTES_MAX 4096U
#define PARTS_BYTES_MAX (UINT64_C(2) << 30)
#define REFUSED_ROUNDS 8U
#define KEPT_BYTES (128U << 10)

static void leave_saying(struct upstream *u, struct bytes text) {
    char why[UPSTREAM_WHY_BYTES];
    snprintf(why, sizeof why, "%.*s", (int)min_u64(text.len, sizeof why - 1), text.len ? (const char *)text.data : "");
    upstream_leave(u, why);
}

bool upstream_tag_seed(struct upstream *u, struct hash_seed *out) {
    pthread_mutex_lock(&u->lock);
    bool is_known = u->has_tag_seed;
    *out = u->tag_seed;
    pthread_mutex_unlock(&u->lock);
    return is_known;
}

/* Takes the reference to `user`. NULL: the leaf has no rights. */
static void set_rights(struct upstream *u, struct user *user, uint64_t cluster) {
    struct user *old = u->user;
    bool is_revoked = old && !(user && cluster == u->cluster && user_is_same(old, user, 1U << USER_RIGHTS));
    pthread_mutex_lock(&u->lock);
    u->user = user;
    u->status.revocations += is_revoked;
    u->cluster = cluster;
    pthread_mutex_unlock(&u->lock);
    user_drop(old);
    if (!is_revoked) return;
    SERVICES_EACH (i, revoked) upstream_services[i]->revoked(u->states[i]);
}

/* --------------------------------------------------------------- the login */

/* Two rows need the words behind the code, since these cases have no code of their own. */
static const struct refusal {
    const char *reply, *why;
    bool denies_user;
} REFUSALS[] = {
    {"-" LOGIN_WRONG_WHILE_LOADING, "LOADING the member is loading its users", false},
    {"-WRONGPASS", "wrong password, or the user is missing or disabled; check upstream-user and upstream-password-file", true},
    {"-NOAUTH", "it needs a password; set upstream-user and upstream-password-file", true},
    {"-NOPERM", "upstream-user may not run ANNEAL LEAF; add +anneal|leaf to its rules on the members", true},
    {"-ERR unknown command", "it does not know the command ANNEAL; a leaf needs a member of an anneal cluster", false},
};

/* One member may be misconfigured, and one address may stand for many members. So only several rounds of nothing but refusals show that
 * the cluster has withdrawn the user. Until then the leaf is offline, and leaf-stale-ms limits its copies. */
static void count_refusal(struct upstream *u) {
    u->dialled.was_refused = true;
    if (++u->refusals >= REFUSED_ROUNDS * u->address_count) set_rights(u, NULL, 0);
}

static void take_refusal(struct upstream *u, struct bytes reply) {
    for (const struct refusal *r = REFUSALS; r < REFUSALS + sizeof REFUSALS / sizeof *REFUSALS; r++) {
        if (!text_starts_with(reply, r->reply)) continue;
        upstream_leave(u, r->why);
        if (r->denies_user) count_refusal(u);
        return;
    }
    leave_saying(u, text_from(reply, 1));
}

static bool take_reply(struct upstream *u, struct bytes *input) {
    if (!input->len) return false;
    bool is_whole = memchr(input->data, '\n', input->len);
    if ((input->data[0] != '+' && input->data[0] != '-') || (!is_whole && input->len > REPLY_BYTES_MAX)) {
        upstream_leave(u, "it does not speak the protocol of Redis; give a member's client port, not its gossip port");
        return false;
    }
    if (!is_whole) return false;
    struct bytes reply = text_trim(text_take_until(input, '\n'));
    if (reply.data[0] == '-') take_refusal(u, reply);
    u->dialled.replies_due--;
    return true;
}

/* ------------------------------------------------------------------ frames */

/* The member has read its clock at some time since asked_us. The leaf's time stays while it fits that, so that it does not jitter. */
static void follow_time(struct upstream *u, int64_t cluster_ms, int64_t asked_us) {
    struct now now = node_now(u->host->node);
    int64_t trip_us = now.mono_us - asked_us;
    if (now.wall_ms >= cluster_ms && now.wall_ms <= cluster_ms + trip_us / MS + 2) return;
    gossip_set_time(u->host->node->gossip, (struct now){cluster_ms + min_i64(trip_us, u->status.round_trip) / 2 / MS + 1, now.mono_us});
}

static struct user *take_rights(struct upstream *u, struct unpacker *frame) {
    struct bytes rules = unpack_text(frame);
    if (frame->bad) return NULL;
    if (!rules.len || !bytes_equal(text_take_until(&rules, ' '), bytes_str(u->user_name))) {
        upstream_leave(u, "it has accepted this leaf as another user than upstream-user");
        return NULL;
    }
    struct user *user = user_new(false);
    struct buf error = {0};
    user->enabled = true;
    if (!user_apply_text(user, rules, (struct user_rules){.lenient = true}, &error)) unpack_fail(frame);
    buf_fini(&error);
    if (!frame->bad) return user;
    user_drop(user);
    return NULL;
}

static void take_greeting(struct upstream *u, struct unpacker *frame) {
    uint64_t cluster = unpack_number(frame), databases = unpack_at_most(frame, INT32_MAX);
    int64_t cluster_ms = link_number(frame);
    struct user *user = take_rights(u, frame);
    if (!user) return;
    if (!link_has_revision(frame)) {
        user_drop(user);
        upstream_leave(u, "it runs a release before 0.5.0; upgrade the members to 0.5.0 first");
        return;
    }
    config_follow(u->host->config, OPTION_DATABASES,
                  (int64_t)min_u64(max_u64(databases, 1), (uint64_t)option_table[OPTION_DATABASES].most));
    set_rights(u, user, cluster);
    pthread_mutex_lock(&u->lock);
    u->status.round_trip = (upstream_now_us(u) - u->dialled.dialled_us) / 2; /* TCP's handshake, and the login */
    struct bytes name = unpack_text(frame);
    u->has_tag_seed = !frame->bad && cluster == hash_content(name, LEAF_PROTOCOL);
    if (u->has_tag_seed) u->tag_seed = cluster_seed(name);
    u->connection = ++u->status.connections;
    pthread_mutex_unlock(&u->lock);
    follow_time(u, cluster_ms, u->dialled.dialled_us);
    upstream_ping(u);
    SERVICES_EACH (i, greeted) upstream_services[i]->greeted(u->states[i]);
}

void dialled_note_pong(struct dialled *d, int64_t trip_us, struct unpacker *rest) {
    d->trips_us[d->pongs++ % DIALLED_TRIPS] = trip_us;
    d->leaves = link_number(rest);
}

static void take_pong(struct upstream *u, struct unpacker *frame) {
    struct dialled *d = &u->dialled;
    int64_t asked_us = d->dialled_us + (int64_t)unpack_at_most(frame, (uint64_t)(d->pinged_us - d->dialled_us));
    int64_t cluster_ms = link_number(frame), trip_us = upstream_now_us(u) - asked_us;
    if (frame->bad) return;
    d->unanswered_us = INT64_MAX;
    dialled_note_pong(d, trip_us, frame);
    pthread_mutex_lock(&u->lock);
    u->status.round_trip = u->heartbeat_us <= d->dialled_us ? trip_us : (3 * u->status.round_trip + trip_us) / 4;
    u->heartbeat_us = asked_us;
    pthread_mutex_unlock(&u->lock);
    follow_time(u, cluster_ms, asked_us);
    SERVICES_EACH (i, heartbeat) upstream_services[i]->heartbeat(u->states[i], asked_us);
}

static void take_link(struct upstream *u, struct unpacker *frame) {
    uint64_t item = unpack_number(frame);
    if (item == LINK_ERROR || item == LINK_REVOKED) {
        leave_saying(u, unpack_text(frame));
        upstream_hold_commands(u);
        if (item == LINK_REVOKED) set_rights(u, NULL, 0);
    } else if (!u->connection) {
        if (item != LINK_GREETING) unpack_fail(frame);
        take_greeting(u, frame);
    } else if (item == LINK_PONG) {
        take_pong(u, frame);
    } else if (item == LINK_GOODBYE) {
        u->dialled.goodbye_us = min_i64(u->dialled.goodbye_us, upstream_now_us(u));
        upstream_hold_commands(u);
    } else if (item == LINK_CONFIRM || item == LINK_HOLD) {
        pthread_mutex_lock(&u->lock);
        if (item == LINK_HOLD)
            u->channel.is_held = unpack_at_most(frame, 1);
        else
            channel_confirmed(&u->channel, frame, node_now(u->host->node));
        pthread_mutex_unlock(&u->lock);
    } else {
        unpack_fail(frame);
    }
}

static bool take_frame(struct upstream *u, struct bytes *input) {
    struct frame frame;
    if (!channel_read(&u->dialled.reader, input, &frame)) return false;
    const struct upstream_service *service = upstream_services[frame.service];
    struct buf plain = {0};
    if (frame.service != LEAF_LINK) compression_undo(&frame.body, SIZE_MAX, &plain);
    if (frame.service == LEAF_LINK)
        take_link(u, &frame.body);
    else if (u->connection && service && service->take)
        service->take(u->states[frame.service], &frame.body);
    else
        unpack_fail(&frame.body);
    u->dialled.reader.is_bad = frame.body.bad;
    buf_fini(&plain);
    return true;
}

void upstream_received(struct upstream *u, uint64_t socket, struct bytes bytes) {
    struct dialled *d = &u->dialled;
    if (socket == u->probe.dialled.socket && bytes.len) upstream_probe_received(u, bytes);
    if (socket != d->socket || !bytes.len) return;
    int64_t now_us = upstream_now_us(u);
    d->silent_us = INT64_MAX;
    buf_put_bytes(&d->in, bytes);
    struct bytes input = buf_bytes(&d->in);
    while (!upstream_is_leaving(u) && (d->replies_due ? take_reply(u, &input) : take_frame(u, &input))) {
    }
    if (d->reader.is_bad || d->reader.bytes > PARTS_BYTES_MAX) upstream_leave(u, "it has sent a frame that this leaf cannot read");
    buf_drop_front(&d->in, d->in.len - input.len);
    if (!d->in.len) buf_empty(&d->in, KEPT_BYTES);
    pthread_mutex_lock(&u->lock);
    u->status.received_bytes += bytes.len;
    channel_confirm(&u->channel, d->reader.probes, now_us);
    pthread_mutex_unlock(&u->lock);
    d->reader.probes = 0;
}
