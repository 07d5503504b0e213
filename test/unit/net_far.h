/* Three nodes on the simulated clock. The client a uses node 0. The clients d and e use nodes 1 and 2, which are in another region. */
#ifndef ANNEAL_TEST_NET_FAR_H
#define ANNEAL_TEST_NET_FAR_H

#include "core/log.h"
#include "net/node/expire.h"
#include "test/unit/net_talk.h"

enum { NODES = 3, WAY_MS = 75, TRIP_MS = 2 * WAY_MS, FLYING_MAX = 4096 };

static struct site {
    struct place_to_be *place;
    int late_ms; /* so much longer take its frames */
    bool cannot_reach[NODES];
    struct {
        int to;
        bool is_new, broadcasts;
        bool is_dead; /* until it is dialled again */
    } links[16];
} sites[NODES];

static struct flying {
    int to;
    int64_t at_us;
    struct buf frame;
} flying[FLYING_MAX];
static size_t flying_count, far_bytes;
static bool is_cut; /* between the regions */
static struct client d, e;

static inline enum status dial(void *self, int link, const char *address, bool broadcasts) {
    struct site *site = self;
    assert_in_range(link, 0, 15);
    site->links[link].to = address[1] - '0';
    site->links[link].is_new = true;
    site->links[link].is_dead = false;
    site->links[link].broadcasts = broadcasts;
    return STATUS_OK;
}

static inline void hangup(void *self, int link) {
    struct site *site = self;
    site->links[link].is_new = site->links[link].broadcasts = false;
}

static inline enum status send_frame(void *self, int link, struct bytes frame) {
    const struct site *site = self;
    bool is_far = site == sites || site->links[link].to == 0;
    if ((is_far && is_cut) || site->links[link].is_dead || site->cannot_reach[site->links[link].to]) return STATUS_OK;
    assert_true(flying_count < FLYING_MAX);
    int64_t way_ms = (is_far ? WAY_MS : 0) + site->late_ms;
    flying[flying_count] = (struct flying){.to = site->links[link].to, .at_us = mono_us + way_ms * 1000};
    buf_put_bytes(&flying[flying_count++].frame, frame);
    far_bytes += is_far ? frame.len : 0;
    return STATUS_OK;
}

static inline void broadcast(void *self, struct bytes frame) {
    for (int link = 0; link < 16; link++)
        if (((struct site *)self)->links[link].broadcasts) send_frame(self, link, frame);
}

static inline void log_note(void *arg, const char *text) { (void)arg, log_line(LOG_VERBOSE, "%s", text); }

static inline void wire_up(struct node_config *node, struct config *options) {
    static const char *const addresses[NODES] = {"n0:1", "n1:1", "n2:1"};
    size_t index = node->node_id - 1;
    read_config_file(node, options);
    node->gossip.transport = (struct transport_port){dial, hangup, send_frame, broadcast, &sites[index]};
    node->gossip.note = log_note;
    node->gossip.address = addresses[index];
    node->gossip.join = addresses[(index + 1) % NODES];
    node->gossip.region = index ? "west" : "east";
}

static inline void step(int node, struct gossip_event event) { gossip_step(sites[node].place->node->gossip, &event, now(NULL)); }

static inline void deliver(void) {
    size_t kept = 0;
    for (size_t i = 0; i < flying_count; i++) {
        struct flying one = flying[i];
        if (one.at_us > mono_us) {
            flying[kept++] = one;
            continue;
        }
        step(one.to, (struct gossip_event){.kind = GOSSIP_FRAME, .frame = buf_bytes(&one.frame)});
        buf_fini(&one.frame);
    }
    flying_count = kept;
}

static inline void pass_ms(int ms) {
    for (; ms > 0; ms--, mono_us += 1000) {
        for (int node = 0; node < NODES; node++) {
            for (int link = 0; link < 16; link++) {
                if (!sites[node].links[link].is_new) continue;
                sites[node].links[link].is_new = false;
                step(node, (struct gossip_event){.kind = GOSSIP_UP, .link = link});
            }
            if (mono_us / 1000 % 50 == 0) node_expire(sites[node].place->node, 0, 1);
            if (mono_us / 1000 % 100 == 0 && cache_keys_are_set(&sites[node].place->node->cache_keys))
                worker_expire(&sites[node].place->worker);
            node_flush(sites[node].place->node);
            step(node, (struct gossip_event){.kind = GOSSIP_TICK});
        }
        deliver();
    }
}

static inline int begin(void **state) {
    memset(sites, 0, sizeof sites);
    before_place_opens = wire_up;
    is_cut = false;
    place_number = 1;
    begin_talk(state);
    sites[0].place = p;
    for (place_number = 2; place_number <= NODES; place_number++) sites[place_number - 1].place = open_place("");
    come(&d, &sites[1].place->worker, 4);
    come(&e, &sites[2].place->worker, 5);
    pass_ms(5000);
    return 0;
}

static inline int end(void **state) {
    while (flying_count) buf_fini(&flying[--flying_count].frame);
    go(&d);
    go(&e);
    for (int node = 1; node < NODES; node++) close_place(sites[node].place);
    return end_talk(state);
}

static inline struct gossip_stats stats_of(int node) {
    struct gossip_stats stats;
    gossip_stats(sites[node].place->node->gossip, &stats);
    return stats;
}

/* The other region does not hear of these writes. Later deltas of their shards wait for a pull there. */
static inline void write_unheard(struct client *who, const char *commands) {
    is_cut = true;
    answer(who, commands);
    pass_ms(30);
    is_cut = false;
}

static inline void evict_all(void) {
    struct rng rng;
    rng_seed(&rng, 1);
    for (uint32_t i = 0; i < p->node->shard_count; i++) {
        shard_lock(p->node->shards[i]);
        shard_evict(p->node->shards[i], &(struct eviction){.how = EVICT_VALUES, .all_sizes = true}, &rng, 1 << 20, mono_us / 1000);
        shard_unlock(p->node->shards[i]);
    }
}

/* Lets time pass until the client a has its reply. */
static inline void replies_within(int ms, const char *command, const char *want) {
    const char *got = answer(&a, command);
    for (; ms > 0 && !*got; ms--) {
        pass_ms(1);
        got = answer(&a, "");
    }
    expect(command, got, want);
}

static inline void all_say(const char *commands, const char *want) {
    struct client *const all[NODES] = {&a, &d, &e};
    pass_ms(4000);
    for (int node = 0; node < NODES; node++) /* first, since a miss of a cache key may write */
        assert_int_equal(gossip_digest(sites[node].place->node->gossip, -1), gossip_digest(p->node->gossip, -1));
    for (int node = 0; node < NODES; node++) {
        atomic_bool *asks = &sites[node].place->node->asks;
        bool asked = atomic_exchange(asks, false);
        talk(all[node], commands, want);
        atomic_store(asks, asked);
    }
}

#define FAR(test, config) cmocka_unit_test_prestate_setup_teardown(test, begin, end, (char[]){config})

#endif
