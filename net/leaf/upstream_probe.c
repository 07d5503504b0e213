/* A partitioned member still answers heartbeats, but misses the logouts of the other side. So while it reaches no majority, the leaf logs
 * in to its other addresses in turn, on a second socket. It moves only to a member that reaches more, so it does not flap, and it stays
 * with the last survivor. A single address is probed too, since it may be a load balancer's. */
#include "core/log.h"
#include "core/minmax.h"
#include "core/text.h"
#include "net/leaf/order.h"
#include "net/leaf/upstream_private.h"

#define PAUSE_US (500 * MS)
#define PAUSE_DOUBLINGS 4U
#define PATIENCE_US (2 * SECOND_US) /* beside some round trips */
#define INPUT_BYTES_MAX (1U << 20)

void upstream_probe_closed(struct upstream *u) {
    dialled_fini(&u->probe.dialled);
    u->probe.due_us = upstream_now_us(u) + (PAUSE_US << min_u64(u->probe.count / u->address_count, PAUSE_DOUBLINGS));
}

void upstream_probe_end(struct upstream *u) {
    if (!u->probe.dialled.socket) return;
    u->driver.close(u->driver.arg, u->probe.dialled.socket);
    upstream_probe_closed(u);
}

static void begin(struct upstream *u, int64_t now_us) {
    struct probe *p = &u->probe;
    p->address = (u->next + 1 + p->count++ % max_u64(u->address_count - 1, 1)) % u->address_count;
    p->dialled = (struct dialled){.socket = ++u->sockets, .dialled_us = now_us};
    p->reached = -1;
    upstream_put_login(u, &p->dialled);
    u->driver.dial(u->driver.arg, p->dialled.socket, u->addresses[p->address]);
}

void upstream_probe_received(struct upstream *u, struct bytes bytes) {
    struct probe *p = &u->probe;
    struct dialled *d = &p->dialled;
    buf_put_bytes(&d->in, bytes);
    struct bytes input = buf_bytes(&d->in);
    for (; d->replies_due && input.len && memchr(input.data, '\n', input.len); d->replies_due--)
        if (!text_starts_with(text_take_until(&input, '\n'), "+")) p->reached = 0;
    for (struct frame frame; !d->replies_due && p->reached < 0 && channel_read(&d->reader, &input, &frame);)
        if (frame.service == LEAF_ORDER) p->reached = order_reached_in(&frame.body);
    if (d->reader.is_bad || d->reader.bytes + input.len > INPUT_BYTES_MAX) p->reached = 0;
    buf_drop_front(&d->in, d->in.len - input.len);
}

/* As after a member's goodbye, the open commands get their replies first. */
static void move(struct upstream *u, int64_t now_us) {
    log_line(LOG_NOTICE, "upstream %s reaches %lld members: moving there", u->addresses[u->probe.address], (long long)u->probe.reached);
    u->dialled.moves = true;
    u->dialled.goodbye_us = now_us;
    upstream_hold_commands(u);
}

void upstream_probe_step(struct upstream *u, int64_t now_us) {
    struct probe *p = &u->probe;
    struct dialled *d = &p->dialled;
    int64_t minority = u->stage == UPSTREAM_ONLINE ? order_minority(u) : 0;
    if (!minority) p->count = 0;
    if (minority && !d->socket && now_us >= p->due_us) begin(u, now_us);
    if (!d->socket) return;
    if (minority && p->reached > minority) move(u, now_us);
    if (!minority || p->reached >= 0 || now_us - d->dialled_us > PATIENCE_US + 6 * u->status.round_trip)
        upstream_probe_end(u);
    else if (d->out.len)
        buf_drop_front(&d->out, u->driver.write(u->driver.arg, d->socket, buf_bytes(&d->out)));
}
