/* A leaf looks for a better member by logging in to its other addresses, on a second socket. A move closes the connections of subscribers,
 * so each reason has a margin:
 *
 * - The upstream reaches no majority, and so misses the logouts of the other side. The other member must reach more, so the leaf stays
 *   with the last survivor. A single address is probed too, since it may be a load balancer's.
 * - The other member is clearly nearer.
 * - It is about as near as the nearest one, and has clearly fewer leaves. Leaves probe at random times, so they do not all move at once. */
#include "core/minmax.h"
#include "core/text.h"
#include "net/leaf/order.h"
#include "net/leaf/upstream_private.h"

#define MINORITY_PAUSE_US (500 * MS)
#define PAUSE_US (10 * SECOND_US) /* between probes of one address; doubles while that member is healthy, but no better */
#define PAUSE_DOUBLINGS 3U
#define PATIENCE_US (2 * SECOND_US) /* a probe's timeout, plus some round trips */
#define DIAL_US (6 * SECOND_US)     /* added for a slow name server, unless the leaf is in a hurry */
#define PINGS 3U
#define INPUT_BYTES_MAX (1U << 20)

/* -------------------------------------------------------------------- timing */

static void plan(struct upstream *u, struct upstream_address *a) {
    a->probe_us = upstream_now_us(u) + upstream_jitter_us(u, PAUSE_US << min_u64(a->good_probes, PAUSE_DOUBLINGS));
}

void upstream_probe_restart(struct upstream *u) {
    upstream_probe_end(u);
    for (size_t i = 0; i < u->address_count; i++) {
        u->addresses[i].good_probes = 0;
        plan(u, &u->addresses[i]);
    }
}

static bool is_well(const struct upstream *u) {
    struct order_stats own;
    order_stats(u, &own);
    return !u->probe.has_failed && u->probe.dialled.pongs >= PINGS && u->probe.reached >= own.members_reached;
}

/* The least of the last round trips, since a queue only adds to them. */
static int64_t trip_us(const struct dialled *d) {
    int64_t least_us = d->trips_us[0];
    for (uint64_t i = 1; i < min_u64(d->pongs, DIALLED_TRIPS); i++) least_us = min_i64(least_us, d->trips_us[i]);
    return least_us;
}

void upstream_probe_closed(struct upstream *u) {
    struct probe *p = &u->probe;
    struct upstream_address *a = &u->addresses[p->address];
    a->good_probes = is_well(u) ? a->good_probes + 1 : 0;
    a->trip_us = a->good_probes ? trip_us(&p->dialled) : INT64_MAX;
    plan(u, a);
    dialled_fini(&p->dialled);
    p->due_us = upstream_now_us(u) + (MINORITY_PAUSE_US << min_u64(p->count / u->address_count, PAUSE_DOUBLINGS + 1));
}

void upstream_probe_end(struct upstream *u) {
    if (!u->probe.dialled.socket) return;
    u->driver.close(u->driver.arg, u->probe.dialled.socket);
    upstream_probe_closed(u);
}

/* ---------------------------------------------------------------- one probe */

static void begin(struct upstream *u, size_t address) {
    u->probe = (struct probe){.address = address, .count = u->probe.count};
    upstream_dial(u, &u->probe.dialled, address, LEAF_NAME_OF_PROBE);
}

static void begin_if_due(struct upstream *u, bool is_minority, int64_t now_us) {
    struct probe *p = &u->probe;
    if (is_minority) {
        if (now_us >= p->due_us) begin(u, (u->next + 1 + p->count++ % max_u64(u->address_count - 1, 1)) % u->address_count);
        return;
    }
    p->count = 0;
    for (size_t i = 0; i < u->address_count && !p->dialled.socket; i++)
        if (i != u->next && now_us >= u->addresses[i].probe_us) begin(u, i);
}

static void ping(struct dialled *d, int64_t now_us) {
    struct channel channel;
    channel_init(&channel);
    link_send(&channel, LINK_PING, &(uint64_t){0}, 1);
    channel_write(&channel, now_us, &d->out);
    channel_clear(&channel);
    d->pinged_us = now_us;
}

static void take_link(struct upstream *u, struct unpacker *frame) {
    struct probe *p = &u->probe;
    uint64_t item = unpack_number(frame), first = unpack_number(frame);
    int64_t now_us = upstream_now_us(u);
    if (item == LINK_PONG) {
        link_number(frame);
        dialled_note_pong(&p->dialled, now_us - p->dialled.pinged_us, frame);
    } else {
        p->has_failed |= item != LINK_GREETING || first != u->cluster;
    }
    if (p->dialled.pongs < PINGS) ping(&p->dialled, now_us);
}

void upstream_probe_received(struct upstream *u, struct bytes bytes) {
    struct probe *p = &u->probe;
    struct dialled *d = &p->dialled;
    buf_put_bytes(&d->in, bytes);
    struct bytes input = buf_bytes(&d->in);
    for (; d->replies_due && input.len && memchr(input.data, '\n', input.len); d->replies_due--)
        p->has_failed |= !text_starts_with(text_take_until(&input, '\n'), "+");
    for (struct frame frame; !d->replies_due && !p->has_failed && channel_read(&d->reader, &input, &frame);) {
        if (frame.service == LEAF_LINK) take_link(u, &frame.body);
        if (frame.service == LEAF_ORDER && !p->reached) p->reached = order_reached_in(&frame.body);
    }
    p->has_failed |= d->reader.is_bad || d->reader.bytes + input.len > INPUT_BYTES_MAX;
    buf_drop_front(&d->in, d->in.len - input.len);
}

/* --------------------------------------------------------------- the choice */

/* The margin for equal distance is the smaller one, so a move for one reason never causes a move for the other. */
static const char *why_better(struct upstream *u) {
    const struct dialled *own = &u->dialled, *other = &u->probe.dialled;
    if (!is_well(u) || own->pongs < PINGS) return NULL;
    int64_t other_us = trip_us(other), least_us = u->addresses[u->next].trip_us = trip_us(own);
    if (trip_us(own) > other_us + other_us / 5 + 5 * MS) return "another member is nearer";
    for (size_t i = 0; i < u->address_count; i++)
        if (i != u->probe.address) least_us = min_i64(least_us, u->addresses[i].trip_us);
    bool has_fewer = own->leaves >= other->leaves + other->leaves / 8 + 2;
    return has_fewer && other_us <= least_us + least_us / 10 + 2 * MS ? "another member has fewer leaves" : NULL;
}

static void choose(struct upstream *u, int64_t minority) {
    const char *why = !minority ? why_better(u) : u->probe.reached > minority ? "it reaches no majority of the members" : NULL;
    if (why) upstream_move(u, u->probe.address, why);
}

void upstream_probe_step(struct upstream *u, int64_t now_us) {
    struct probe *p = &u->probe;
    struct dialled *d = &p->dialled;
    bool is_online = u->stage == UPSTREAM_ONLINE;
    int64_t minority = order_minority(u), patience_us = PATIENCE_US + 6 * u->status.round_trip + (minority ? 0 : DIAL_US);
    if (is_online && !d->socket) begin_if_due(u, minority, now_us);
    if (!d->socket) return;
    p->has_failed |= !is_online || now_us - d->dialled_us > patience_us;
    bool is_done = !p->has_failed && p->reached && (minority || d->pongs >= PINGS);
    if (is_done) choose(u, minority);
    if (is_done || p->has_failed)
        upstream_probe_end(u);
    else if (d->out.len)
        buf_drop_front(&d->out, u->driver.write(u->driver.arg, d->socket, buf_bytes(&d->out)));
}
