/* Senders that always have more to send share a link whose delay and rate change. Soon after a change, the link must be full again, and its
 * queue short. The senders are channels of leaves, flows between regions, or lines. ALL=1 tries all changes for lines, too, and prints the figures.
 * SEED chooses the jitter. */
#define SIDES 9
#define STEP_MS 1
#include "test/unit/gossip_sides.h"

#include "core/minmax.h"
#include "gossip/services/streams.h"
#include "gossip/members/flow.h"
#include "net/leaf/wire/channel.h"
#include "net/leaf/wire/link.h"

#define MEASURED_MS 2000

struct route {
    int64_t mbit, forth_ms, back_ms, jitter_ms;
};

static const struct change {
    const char *name;
    struct route before, after;
    int senders;
    int64_t idle_ms;    /* around the change */
    int64_t lasting_ms; /* of further measurements */
} changes[] = {
    {"none", {5, 50, 50, 0}, {5, 50, 50, 0}, 1, 0, 40000},
    {"8 ms longer", {10, 50, 50, 0}, {10, 58, 50, 0}, 1, 0, 0},
    {"26 ms longer", {20, 50, 50, 0}, {20, 63, 63, 0}, 1, 0, 0},
    {"twice as long", {10, 50, 50, 0}, {10, 100, 100, 0}, 1, 0, 0},
    {"15 times as long", {20, 10, 10, 0}, {20, 150, 150, 0}, 1, 0, 0},
    {"longer forth", {10, 50, 50, 0}, {10, 250, 50, 0}, 1, 0, 0},
    {"longer back", {10, 50, 50, 0}, {10, 50, 250, 0}, 1, 0, 0},
    {"longer forth, shorter back", {10, 20, 100, 0}, {10, 100, 20, 0}, 1, 0, 0},
    {"26 ms shorter", {10, 63, 63, 0}, {10, 50, 50, 0}, 1, 0, 0},
    {"a sixth as long", {10, 150, 150, 0}, {10, 25, 25, 0}, 1, 0, 0},
    {"a little wider", {7, 50, 50, 0}, {10, 50, 50, 0}, 1, 0, 0},
    {"50 times as wide", {1, 50, 50, 0}, {50, 50, 50, 0}, 1, 0, 0},
    {"long, and wider", {2, 150, 150, 0}, {20, 150, 150, 0}, 1, 0, 0},
    {"a little narrower", {10, 50, 50, 0}, {7, 50, 50, 0}, 1, 0, 0},
    {"a tenth as wide", {20, 50, 50, 0}, {2, 50, 50, 0}, 1, 0, 0},
    {"longer and narrower", {20, 50, 50, 0}, {5, 100, 100, 0}, 1, 0, 0},
    {"longer and wider", {2, 50, 50, 0}, {20, 100, 100, 0}, 1, 0, 0},
    {"jitter begins", {10, 50, 50, 0}, {10, 50, 50, 30}, 1, 0, 10000},
    {"jitter ends", {10, 50, 50, 30}, {10, 50, 50, 0}, 1, 0, 0},
    {"longer with jitter", {20, 50, 50, 10}, {20, 100, 100, 10}, 1, 0, 0},
    {"longer while idle", {10, 50, 50, 0}, {10, 120, 120, 0}, 1, 10000, 0},
    {"narrower while idle", {20, 50, 50, 0}, {4, 50, 50, 0}, 1, 10000, 0},
    {"3 senders", {5, 50, 50, 0}, {5, 50, 50, 0}, 3, 0, 40000},
    {"8 senders", {20, 50, 50, 0}, {20, 50, 50, 0}, 8, 0, 20000},
    {"8 senders, narrower", {10, 50, 50, 0}, {2, 50, 50, 0}, 8, 0, 40000},
    {"4 senders, longer", {10, 50, 50, 0}, {10, 100, 100, 0}, 4, 0, 10000},
    {"4 senders, short", {5, 10, 10, 0}, {5, 10, 10, 0}, 4, 0, 40000},
    {"narrow, and 30 ms longer", {2, 50, 50, 0}, {2, 80, 50, 0}, 1, 0, 0},
    {"40 ms longer", {10, 50, 50, 0}, {10, 90, 50, 0}, 1, 0, 0},
};

/* Side 0 receives, and the others send. */
struct sender_kind {
    void (*open)(void);
    void (*fill)(int sender);
    void (*step)(void);
    void (*receive)(int from, int to, struct bytes packet);
    void (*close)(void);
    int64_t recovery_ms;
    int64_t queue_ms, sender_bytes; /* the queue may have both, the bytes for each sender */
};

static const struct sender_kind *kind;
static int senders;
static struct rng rng;
static uint64_t noise[4096];

/* ----------------------------------------------- the link, which keeps the order */

struct packet {
    struct fifo_link link;
    int64_t at_ms;
    int from, to;
    size_t len;
    uint8_t data[];
};

static struct route route;
static struct direction {
    struct fifo queue, flying;
    int64_t queued, carried; /* bytes */
    int64_t begun;           /* bytes of the queue's first packet that have left */
} ways[2];                   /* forth, and back */

static int64_t bytes_a_ms(void) { return route.mbit * 125; }

static void transmit(int from, int to, struct bytes bytes) {
    struct packet *p = mem_alloc(sizeof *p + bytes.len);
    *p = (struct packet){.from = from, .to = to, .len = bytes.len};
    memcpy(p->data, bytes.data, bytes.len);
    fifo_add(&ways[!from].queue, &p->link, p);
    ways[!from].queued += (int64_t)bytes.len;
}

static struct packet *first_of(const struct fifo *f) { return f->first ? f->first->item : NULL; }

static void carry(struct direction *w, int64_t delay_ms) {
    int64_t bytes = min_i64(w->queued, bytes_a_ms());
    w->queued -= bytes;
    w->carried += bytes;
    w->begun += bytes;
    for (struct packet *p; (p = first_of(&w->queue)) && (int64_t)p->len <= w->begun; w->begun -= (int64_t)p->len) {
        p->at_ms = now_ms + delay_ms + (int64_t)rng_below(&rng, (uint64_t)route.jitter_ms + 1);
        fifo_add(&w->flying, &p->link, fifo_remove(&w->queue, &p->link));
    }
    for (struct packet *p; (p = first_of(&w->flying)) && p->at_ms <= now_ms; mem_free(fifo_remove(&w->flying, &p->link)))
        kind->receive(p->from, p->to, bytes_of(p->data, p->len));
}

static void clear_link(void) {
    for (struct direction *w = ways; w < ways + 2; w++) {
        while (w->queue.first) mem_free(fifo_remove(&w->queue, w->queue.first));
        while (w->flying.first) mem_free(fifo_remove(&w->flying, w->flying.first));
        *w = (struct direction){0};
    }
}

struct usage {
    int64_t percent, longest_queue_ms;
};

static struct usage pass(int64_t ms, int busy_senders) {
    int64_t before = ways[0].carried, longest = 0;
    for (int64_t end_ms = now_ms + ms; now_ms < end_ms; kind->step()) {
        for (int i = 1; i <= busy_senders; i++) kind->fill(i);
        carry(&ways[0], route.forth_ms);
        carry(&ways[1], route.back_ms);
        longest = max_i64(longest, ways[0].queued);
    }
    return (struct usage){100 * (ways[0].carried - before) / max_i64(1, ms * bytes_a_ms()), longest / bytes_a_ms()};
}

/* ------------------------------------------------------------------------ leaves */

static struct end {
    struct channel channel;
    struct channel_reader reader;
    struct buf in;
} ends[SIDES][2]; /* the member's, and the leaf's */

static void open_channels(void) {
    for (int i = 0; i < 2 * SIDES; i++) channel_init(&ends[i / 2][i % 2].channel);
}

static void close_channels(void) {
    for (int i = 0; i < 2 * SIDES; i++) {
        struct end *e = &ends[i / 2][i % 2];
        channel_clear(&e->channel);
        channel_reader_fini(&e->reader);
        buf_fini(&e->in);
    }
}

static void fill_channel(int i) {
    while (channel_bytes(&ends[i][0].channel) < 256000)
        channel_send(&ends[i][0].channel, LEAF_COPIES, LANE_BULK, bytes_of(noise, sizeof noise));
}

static void write_channel(int from, int to) {
    struct buf out = {0};
    channel_write(&ends[from + to][!from].channel, now_ms * MS, &out);
    for (size_t at = 0; at < out.len; at += 1400) transmit(from, to, bytes_of(out.data + at, min_u64(1400, out.len - at)));
    buf_fini(&out);
}

static void step_channels(void) {
    for (int i = 1; i <= senders; i++) write_channel(i, 0), write_channel(0, i);
    now_ms++;
}

static void read_channel(int from, int to, struct bytes packet) {
    struct end *e = &ends[from + to][!to];
    buf_put_bytes(&e->in, packet);
    struct bytes input = buf_bytes(&e->in);
    for (struct frame f; channel_read(&e->reader, &input, &f);)
        if (f.service == LEAF_LINK && unpack_number(&f.body) == LINK_CONFIRM) channel_confirmed(&e->channel, &f.body, now(NULL));
    buf_drop_front(&e->in, e->in.len - input.len);
    channel_confirm(&e->channel, e->reader.probes, now_ms * MS);
    e->reader.probes = 0;
}

/* ----------------------------------------------------------------------- members */

static uint64_t streams[SIDES];

static enum status send_far(void *self, int link, struct bytes frame) {
    int from = (int)((struct side *)self - sides), to = sides[from].target[link];
    if (!from == !to) return send_frame(self, link, frame);
    transmit(from, to, frame);
    return STATUS_OK;
}

static void broadcast_far(void *self, struct bytes frame) {
    const struct side *s = self;
    for (int link = 0; link < GOSSIP_LINKS; link++)
        if (s->up[link] && s->broadcasts[link]) assert_int_equal(send_far(self, link, frame), STATUS_OK);
}

static void use_link(struct gossip_config *config) {
    config->transport.send = send_far;
    config->transport.broadcast = broadcast_far;
}

static void on_message(void *arg, uint64_t stream, uint64_t node, struct bytes message) {
    (void)arg, (void)stream, (void)node, (void)message;
}
static void on_closed(void *arg, uint64_t stream) { (void)arg, (void)stream, fail(); }

static void open_members(const char *receivers_region) {
    static const struct stream_user user = {.message = on_message, .closed = on_closed};
    adjust = use_link;
    for (int i = 0; i <= senders; i++) start_in(i, (uint64_t)i + 1, i ? "west" : receivers_region);
    pass(12000, 0);
    gossip_listen(sides[0].gossip, STREAM_SNAPSHOT, &user);
    for (int i = 1; i <= senders; i++) streams[i] = gossip_stream_open(sides[i].gossip, STREAM_SNAPSHOT, 1, &user);
}

static void open_one_region(void) { open_members("west"); }
static void open_two_regions(void) { open_members("east"); }
static void step_members(void) { run(STEP_MS); }

static void read_frame(int from, int to, struct bytes packet) {
    (void)from, tell(&sides[to], (struct gossip_event){.kind = GOSSIP_FRAME, .frame = packet});
}

/* The message closes an unknown line, so its receiver drops it. */
static void fill_flow(int i) {
    struct wire_writer w;
    for (struct member *m = member_of_node(sides[i].gossip, 1); flow_queued(m, TRAFFIC_FILL) < 256000; sides[i].due_us = 0) {
        message_begin(sides[i].gossip, &w, MESSAGE_STREAM);
        for (int field = 0; field < 6; field++) wire_u64(&w, 1);
        wire_bytes(&w, bytes_of(noise, sizeof noise));
        flow_send(sides[i].gossip, m, TRAFFIC_FILL, &w);
    }
}

static void fill_stream(int i) {
    for (; gossip_stream_has_room(sides[i].gossip, streams[i]); sides[i].due_us = 0)
        gossip_stream_send(sides[i].gossip, streams[i], bytes_of(noise, sizeof noise));
}

/* ------------------------------------------------------------------------- cases */

/* Returns the worst figures. Each sender starts behind the queue of the earlier ones. */
static struct usage usage_after(const struct change *c, int64_t phase_ms) {
    struct usage worst = {100, 0};
    const char *seed = getenv("SEED");
    rng_seed(&rng, seed ? strtoull(seed, NULL, 10) : 2);
    now_ms = 1000 + phase_ms;
    route = c->before;
    senders = c->senders;
    kind->open();
    for (int i = 1; i < senders; i++) pass(700, i);
    pass(4000, senders);
    pass(c->idle_ms / 2, 0);
    route = c->after;
    pass(c->idle_ms / 2, 0);
    pass(kind->recovery_ms, senders);
    for (int64_t ms = 0; ms <= c->lasting_ms; ms += MEASURED_MS) {
        struct usage u = pass(MEASURED_MS, senders);
        worst = (struct usage){min_i64(worst.percent, u.percent), max_i64(worst.longest_queue_ms, u.longest_queue_ms)};
    }
    kind->close();
    clear_link();
    return worst;
}

/* Drains follow the wall clock, so each change comes at another moment. */
static void try_changes(const struct sender_kind *k, size_t stride) {
    int failures = 0;
    kind = k;
    for (size_t i = 0; i < sizeof changes / sizeof *changes; i += getenv("ALL") ? 1 : stride) {
        const struct change *c = &changes[i];
        struct usage u = usage_after(c, 300 * (int64_t)i);
        int64_t allowed_ms = k->queue_ms + 2 * route.jitter_ms + senders * k->sender_bytes / bytes_a_ms();
        bool fails = u.percent < 85 || u.longest_queue_ms > allowed_ms;
        if (fails || getenv("ALL"))
            print_message("%-27s %3d %% used, queue %4d ms of %4d%s\n", c->name, (int)u.percent, (int)u.longest_queue_ms, (int)allowed_ms,
                          fails ? ": fails" : "");
        failures += fails;
    }
    assert_int_equal(failures, 0);
}

static const struct sender_kind leaves = {open_channels, fill_channel, step_channels, read_channel, close_channels, 5000, 40, 12 << 10};

static void leaves_regain_their_rate(void **state) { (void)state, try_changes(&leaves, 1); }

static void jitter_does_not_shrink_a_window_that_is_hardly_used(void **state) {
    struct channel *c = &ends[1][0].channel;
    (void)state, kind = &leaves, senders = 1, route = (struct route){20, 50, 50, 150};
    open_channels();
    for (int i = 0; i < 100; i++, pass(450, 0)) {
        assert_in_range(congestion_window(&c->congestion), 100000, CHANNEL_WINDOW_MAX);
        channel_send(c, LEAF_COPIES, LANE_BULK, bytes_of(noise, 5000));
    }
    close_channels();
    clear_link();
}

static void regions_regain_their_rate(void **state) {
    static const struct sender_kind k = {open_two_regions, fill_flow, step_members, read_frame, kill_all, 5000, 120, 12 << 10};
    (void)state, try_changes(&k, 1);
}

static void streams_regain_their_rate(void **state) {
    static const struct sender_kind k = {open_one_region, fill_stream, step_members, read_frame, kill_all, 12000, 150, 44 << 10};
    (void)state, try_changes(&k, 5);
}

static void streams_between_regions_regain_their_rate(void **state) {
    static const struct sender_kind k = {open_two_regions, fill_stream, step_members, read_frame, kill_all, 12000, 150, 44 << 10};
    (void)state, try_changes(&k, 5);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(leaves_regain_their_rate),
        cmocka_unit_test(jitter_does_not_shrink_a_window_that_is_hardly_used),
        cmocka_unit_test(regions_regain_their_rate),
        cmocka_unit_test(streams_regain_their_rate),
        cmocka_unit_test(streams_between_regions_regain_their_rate),
    };
    rng_seed(&rng, 1);
    for (size_t i = 0; i < sizeof noise / sizeof *noise; i++) noise[i] = rng_next(&rng);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
