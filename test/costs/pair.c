#include "test/costs/pair.h"

#include <assert.h>

#include "lattice/replication/state.h"
#include "net/clients/worker.h"
#include "net/frontend/memcached/client.h"
#include "net/options/options.h"
#include "net/frontend/resp/client.h"
#include "test/costs/steps.h"

#define LARGE 100 /* so that 500 elements go in slices */
#define SHARDS 2
#define EPOCH_MS 1700000000000
#define TICK_US 100000 /* of the threads that serve clients */
#define PATIENCE_US 60000000

static struct partner {
    struct node *node;
    struct host host;
    struct worker worker;
    bool dialled[GOSSIP_LINKS], up[GOSSIP_LINKS];
    struct buf frames; /* struct buf: on their way here */
    int64_t gossip_due_us, tick_due_us;
} sides[2];

static int64_t mono_us = 1000000;
static struct client {
    const struct protocol *protocol;
    struct session *session;
    void *state;
} clients[] = {{.protocol = &resp_protocol}, {.protocol = &memcached_protocol}};
static struct buf replies;

static struct now now(void *self) {
    (void)self;
    return (struct now){EPOCH_MS + mono_us / 1000, mono_us};
}

static uint64_t entropy(void *self) {
    static uint64_t dice;
    (void)self;
    return ++dice;
}

/* ------------------------------------------------------------------ the network */

static enum status dial(void *side, int link, const char *address, bool broadcasts) {
    (void)address, (void)broadcasts;
    ((struct partner *)side)->dialled[link] = true;
    return STATUS_OK;
}

static void hangup(void *side, int link) { ((struct partner *)side)->dialled[link] = ((struct partner *)side)->up[link] = false; }

static enum status send_frame(void *side, int link, struct bytes frame) {
    struct buf copy = {0};
    (void)link;
    buf_put_bytes(&copy, frame);
    buf_put(&sides[side == sides].frames, &copy, sizeof copy);
    return STATUS_OK;
}

static void broadcast(void *side, struct bytes frame) { send_frame(side, 0, frame); }

static void step(struct partner *s, struct gossip_event event) {
    s->gossip_due_us = gossip_step(s->node->gossip, &event, node_now(s->node));
}

static void run_gossip(struct partner *s) {
    for (int link = 0; link < GOSSIP_LINKS; link++) {
        if (!s->dialled[link] || s->up[link]) continue;
        s->up[link] = true;
        step(s, (struct gossip_event){.kind = GOSSIP_UP, .link = link});
    }
    struct buf *frames = (struct buf *)(void *)s->frames.data;
    for (size_t i = 0; i < s->frames.len / sizeof *frames; i++) {
        steps_add_bytes(frames[i].len); /* for the cipher, whose library is not counted */
        step(s, (struct gossip_event){.kind = GOSSIP_FRAME, .frame = buf_bytes(&frames[i])});
        buf_fini(&frames[i]);
    }
    s->frames.len = 0;
    step(s, (struct gossip_event){.kind = GOSSIP_TICK});
}

/* Moves the clock to the next thing that gossip has to do, but not beyond until_us. */
static void wait_for_gossip(int64_t until_us) {
    if (sides[0].frames.len || sides[1].frames.len) return;
    for (int i = 0; i < 2; i++)
        if (sides[i].gossip_due_us < until_us) until_us = sides[i].gossip_due_us;
    mono_us = until_us > mono_us ? until_us : mono_us + 1;
}

/* -------------------------------------------------------------------- the nodes */

static void open_side(struct partner *s, uint64_t id, const char *address, const char *join) {
    struct node_config config = {.clock = {.now = now, .entropy = entropy},
                                 .shards = SHARDS,
                                 .cluster_name = "c",
                                 .node_id = id,
                                 .large = LARGE,
                                 .log_bytes_max = 64 << 20,
                                 .gossip = {GOSSIP_CONFIG_DEFAULT}};
    config.gossip.transport = (struct transport_port){dial, hangup, send_frame, broadcast, s};
    config.gossip.address = address;
    config.gossip.join = join;
    s->node = node_new(&config);
    struct config *options = config_new(option_table, OPTION_COUNT);
    struct buf error = {0};
    enum status status = config_load_text(options, "test", bytes_str("enable-debug-command yes"), &error);
    assert(status == STATUS_OK);
    host_init(&s->host, s->node, options, NULL);
    worker_init(&s->worker, &s->host);
}

void pair_open(void) {
    open_side(&sides[0], 1, "a", "b");
    open_side(&sides[1], 2, "b", "a");
    pair_rest(5000);
    for (unsigned i = 0; i < 2; i++) {
        clients[i].session = session_new(&sides[0].worker, i + 1, "there:1", "here:1", true, &replies);
        clients[i].state = clients[i].protocol->open(clients[i].session);
    }
}

static bool is_done(const struct client *c) {
    if (c->session->wait.parked || sides[1].frames.len) return false;
    return gossip_paused(sides[0].node->gossip) || node_write_count(sides[0].node) == node_write_count(sides[1].node);
}

static void serve(const struct client *c, struct bytes *requests) {
    bool goes_on = !c->session->wait.parked || request_retry(c->session, &replies);
    while (goes_on && requests->len) goes_on = c->protocol->data(c->state, requests, &replies) && c->session->yields;
    worker_flush(&sides[0].worker);
}

struct bytes pair_ask(struct bytes requests, bool to_memcached, struct cost *cost) {
    int64_t until_us = mono_us + PATIENCE_US;
    buf_fini(&replies);
    for (;; wait_for_gossip(mono_us + TICK_US)) {
        assert(mono_us < until_us);
        for (int i = 0; i < 2; i++) {
            uint64_t before = steps_so_far();
            if (i == 0) serve(&clients[to_memcached], &requests);
            run_gossip(&sides[i]);
            cost->of[i] += steps_so_far() - before;
            if (steps_so_far() - before > cost->of_turn[i]) cost->of_turn[i] = steps_so_far() - before;
        }
        if (is_done(&clients[to_memcached])) return buf_bytes(&replies);
    }
}

/* Returns its steps. */
static uint64_t tick(struct partner *s) {
    uint64_t before = steps_so_far();
    if (mono_us < s->tick_due_us) return 0;
    worker_expire(&s->worker);
    worker_tick(&s->worker);
    worker_flush(&s->worker);
    s->tick_due_us = mono_us + TICK_US;
    return steps_so_far() - before;
}

static int64_t earlier(int64_t a_us, int64_t b_us) { return a_us < b_us ? a_us : b_us; }
static uint64_t more(uint64_t a, uint64_t b) { return a > b ? a : b; }

struct cost pair_rest(int64_t ms) {
    struct cost longest = {0};
    steps_take_longest_hold();
    for (int64_t until_us = mono_us + ms * 1000; mono_us < until_us;) {
        for (int i = 0; i < 2; i++) {
            longest.of[i] = more(longest.of[i], tick(&sides[i]));
            run_gossip(&sides[i]);
            longest.of[i] = more(longest.of[i], steps_take_longest_hold());
        }
        wait_for_gossip(earlier(until_us, earlier(sides[0].tick_due_us, sides[1].tick_due_us)));
    }
    return longest;
}

void pair_rest_until_second(void) { pair_rest(1000 - mono_us / 1000 % 1000); }

void pair_partition(void) {
    for (int i = 0; i < 2; i++) gossip_pause(sides[i].node->gossip, true);
}

struct cost pair_heal(int64_t ms) {
    for (int s = 0; s < SHARDS; s++) {
        struct shard *shard = sides[0].node->shards[s];
        shard_lock(shard);
        while (replication_of(shard)->log.count) shard_log_drop(shard);
        shard_unlock(shard);
    }
    for (int i = 0; i < 2; i++) gossip_pause(sides[i].node->gossip, false);
    struct cost longest = pair_rest(ms);
    assert(gossip_digest(sides[0].node->gossip, -1) == gossip_digest(sides[1].node->gossip, -1));
    memcpy(longest.of_turn, longest.of, sizeof longest.of);
    return longest;
}
