/* Clients of three nodes on the simulated clock: waits that follow the round trip, ask-peers, and revocations that overtake deltas.
 * The client a uses node 0. The clients d and e use nodes 1 and 2, which are in another region. */
#include "gossip/trips.h"
#include "test/unit/net_talk.h"

enum { NODES = 3, WAY_MS = 75, TRIP_MS = 2 * WAY_MS, FLYING_MAX = 4096 };

static struct site {
    struct place_to_be *place;
    struct {
        int to;
        bool is_new, broadcasts;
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

static enum status dial(void *self, int link, const char *address, bool broadcasts) {
    struct site *site = self;
    assert_in_range(link, 0, 15);
    site->links[link].to = address[1] - '0';
    site->links[link].is_new = true;
    site->links[link].broadcasts = broadcasts;
    return STATUS_OK;
}

static void hangup(void *self, int link) {
    struct site *site = self;
    site->links[link].is_new = site->links[link].broadcasts = false;
}

static enum status send_frame(void *self, int link, struct bytes frame) {
    const struct site *site = self;
    bool is_far = site == sites || site->links[link].to == 0;
    if (is_far && is_cut) return STATUS_OK;
    assert_true(flying_count < FLYING_MAX);
    flying[flying_count] = (struct flying){.to = site->links[link].to, .at_us = mono_us + (is_far ? WAY_MS * 1000 : 0)};
    buf_put_bytes(&flying[flying_count++].frame, frame);
    far_bytes += is_far ? frame.len : 0;
    return STATUS_OK;
}

static void broadcast(void *self, struct bytes frame) {
    for (int link = 0; link < 16; link++)
        if (((struct site *)self)->links[link].broadcasts) send_frame(self, link, frame);
}

static void wire_up(struct node_config *node, struct config *options) {
    static const char *const addresses[NODES] = {"n0:1", "n1:1", "n2:1"};
    size_t index = node->node_id - 1;
    read_config_file(node, options);
    node->gossip.transport = (struct transport_port){dial, hangup, send_frame, broadcast, &sites[index]};
    node->gossip.address = addresses[index];
    node->gossip.join = addresses[(index + 1) % NODES];
    node->gossip.region = index ? "west" : "east";
}

static void step(int node, struct gossip_event event) { gossip_step(sites[node].place->node->gossip, &event, now(NULL)); }

static void deliver(void) {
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

static void pass_ms(int ms) {
    for (; ms > 0; ms--, mono_us += 1000) {
        for (int node = 0; node < NODES; node++) {
            for (int link = 0; link < 16; link++) {
                if (!sites[node].links[link].is_new) continue;
                sites[node].links[link].is_new = false;
                step(node, (struct gossip_event){.kind = GOSSIP_UP, .link = link});
            }
            node_flush(sites[node].place->node);
            step(node, (struct gossip_event){.kind = GOSSIP_TICK});
        }
        deliver();
    }
}

static int begin(void **state) {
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

static int end(void **state) {
    while (flying_count) buf_fini(&flying[--flying_count].frame);
    go(&d);
    go(&e);
    for (int node = 1; node < NODES; node++) close_place(sites[node].place);
    return end_talk(state);
}

static struct gossip_stats stats_of(int node) {
    struct gossip_stats stats;
    gossip_stats(sites[node].place->node->gossip, &stats);
    return stats;
}

/* The other region does not hear of these writes. Later deltas of their shards wait for a pull there. */
static void write_unheard(struct client *who, const char *commands) {
    is_cut = true;
    answer(who, commands);
    pass_ms(30);
    is_cut = false;
}

/* Lets time pass until the client a has its reply. */
static void replies_within(int ms, const char *command, const char *want) {
    const char *got = answer(&a, command);
    for (; ms > 0 && !*got; ms--) {
        pass_ms(1);
        got = answer(&a, "");
    }
    expect(command, got, want);
}

static void all_say(const char *commands, const char *want) {
    struct client *const all[NODES] = {&a, &d, &e};
    pass_ms(4000);
    for (int node = 0; node < NODES; node++) {
        atomic_bool *asks = &sites[node].place->node->asks;
        bool asked = atomic_exchange(asks, false);
        talk(all[node], commands, want);
        atomic_store(asks, asked);
        assert_int_equal(gossip_digest(sites[node].place->node->gossip, -1), gossip_digest(p->node->gossip, -1));
    }
}

/* ------------------------------------------------------------------- waits */

static void evict_all(void) {
    struct rng rng;
    rng_seed(&rng, 1);
    for (uint32_t i = 0; i < p->node->shard_count; i++) {
        shard_lock(p->node->shards[i]);
        shard_evict(p->node->shards[i], &(struct eviction){.how = EVICT_VALUES, .all_sizes = true}, &rng, 1 << 20, mono_us / 1000);
        shard_unlock(p->node->shards[i]);
    }
}

static void waits_follow_the_round_trip_unless_they_are_set(void **state) {
    (void)state;
    talk(&a, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru; CONFIG GET evicted-reads-ms", "+OK [evicted-reads-ms 20]");
    talk(&d, text_of("SET k %s", zeros(100)), "+OK");
    pass_ms(3000);
    evict_all();
    replies_within(TRIP_MS + 5, "STRLEN k", ":100");
    int64_t trip_us = gossip_trip_us(p->node->gossip), distance_us = 4 * trip_us + 500000;
    assert_in_range(trip_us / 1000, TRIP_MS, TRIP_MS + 20);
    evict_all();
    takes(&a, "APPEND k x", 3000000 + distance_us, "-TRYAGAIN...");
    talk(&a, "CONFIG SET evicted-reads-ms 20 evicted-writes-ms 50", "+OK");
    takes(&a, "GET k", 20000, "nil");
    talk(&a, "CONFIG SET evicted-reads-ms auto", "+OK");
    takes(&a, "GET k", 20000 + distance_us, "nil");
    takes(&a, "APPEND k x", 50000, "-TRYAGAIN...");
    takes(&a, "GET s", 100000 + distance_us, "nil");
    takes(&a, "GETDEL t", 7000, "nil");
    takes(&a, "PUBSUB NUMSUB x", 500000 + 2 * trip_us, "[x :0]");
}

static void a_partition_deletes_no_value_that_has_yet_to_cross(void **state) {
    (void)state;
    struct client *clients[NODES] = {&a, &d, &e};
    for (int i = 0; i < NODES; i++) talk(clients[i], "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru", "+OK");
    pass_ms(3000);
    talk(&d, "SETRANGE k 999999 x; COPY k page", ":1000000 :1");
    pass_ms(TRIP_MS - 10);
    assert_true(atomic_load(&p->node->memory.ghosts));
    is_cut = true;
    pass_ms(15000);
    is_cut = false;
    pass_ms(15000);
    for (int i = NODES; i--;) talk(clients[i], "EXISTS k page; STRLEN page", ":2 :1000000");
}

/* --------------------------------------------------------------- ask-peers */

static void writes_take_effect_on_a_key_that_is_on_its_way(void **state) {
    (void)state;
    static const char *const rows[][4] = {{"", "GETDEL s", "v", ":-2"},
                                          {"", "GETEX s EX 950", "v", ":9..."},
                                          {"", "PEXPIRE s 950000", ":1", ":9..."},
                                          {"", "PERSIST s", ":1", ":-1"},
                                          {"", "EVAL \"return redis.call('DEL', KEYS[1])\" 1 s", ":1", ":-2"},
                                          {"MULTI; GET s; EXPIRE s 950", "EXEC", "[v :1]", ":9..."},
                                          {"MULTI; DEL s", "EXEC", "[:1]", ":-2"}};
    for (int is_lost = 0; is_lost < 2; is_lost++) {
        for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
            if (is_lost) write_unheard(&d, "SET s v EX 50");
            if (!is_lost) answer(&d, "SET s v EX 50");
            answer(&a, rows[i][0]);
            replies_within(is_lost ? 8 * TRIP_MS : WAY_MS + 15, rows[i][1], rows[i][2]);
            all_say("TTL s", rows[i][3]);
            answer(&d, "DEL s");
            pass_ms(TRIP_MS);
        }
    }
}

static void a_write_does_not_wait_for_a_key_that_will_not_come(void **state) {
    (void)state;
    talk(&a, "GETDEL other; MULTI; SET s1 v; EXPIRE s1 99; EXEC; INCR s2", "nil +OK +QUEUED +QUEUED [+OK :1] :1");
    replies_within(TRIP_MS + 5, "GETDEL s0", "nil");
    write_unheard(&a, "DEL s1 s2");
    answer(&a, "MULTI; GETDEL s1; GETDEL s2");
    replies_within(TRIP_MS + 5, "EXEC", "[nil nil]");
}

static void mget_asks_for_all_its_keys_in_one_round_trip(void **state) {
    (void)state;
    talk(&a, "SET s0 here", "+OK");
    write_unheard(&d, "MSET s1 a s2 b other c");
    replies_within(TRIP_MS + 5, "MGET s0 s1 s2 s3 s1 other", "[here a b nil a nil]");
    assert_int_equal(stats_of(0).asks_sent, 3 * 2);
}

static void a_large_key_is_told_by_one_far_node(void **state) {
    (void)state;
    char command[3000] = "SET s ";
    uint64_t seed = 1;
    for (size_t i = strlen(command); i + 1 < sizeof command; i++) command[i] = (char)('a' + rng_mix(&seed) % 26);
    write_unheard(&e, command);
    far_bytes = 0;
    replies_within(TRIP_MS + 5, "STRLEN s", ":2993");
    assert_in_range(far_bytes, 1500, 3900);
}

/* -------------------------------------------------- revocations and purges */

static void revocations_and_purges_overtake_a_pull(void **state) {
    (void)state;
    talk(&a, "MSET {x}r v f{x} v; SET page v TAG t; SET soft v TAG u", "+OK +OK +OK");
    pass_ms(TRIP_MS);
    write_unheard(&a, "SET {x}lost v; SET {x}r late; PURGE lost");
    talk(&a, "REVOKE {x}r EX 8; DEL f{x}; PURGE t; PURGE u SOFT; SET fresh v TAG t", ":1 :1 +OK +OK +OK");
    pass_ms(WAY_MS + 35);
    talk(&d, "MGET {x}lost {x}r f{x} page; SET {x}r v; GETLEASE soft 9", "[nil nil nil nil] nil [v :1 ...]");
    talk(&e, "MGET {x}lost {x}r f{x} page; SET {x}r v", "[nil nil nil nil] nil");
    all_say("MGET {x}lost {x}r f{x} page fresh", "[v nil nil nil v]");
    assert_in_range(stats_of(1).express_written, 4, 5); /* with the lost purge, if it was repeated before the pull */
    assert_int_equal(stats_of(2).express_written, 0);
    pass_ms(4000 - WAY_MS - 30);
    talk(&d, "SET {x}r again", "+OK"); /* the copy has the end of the original */
    all_say("GET {x}r", "again");
}

static void no_copy_is_written_or_repeated_on_an_idle_link(void **state) {
    (void)state;
    for (int i = 0; i < 20; i++) {
        talk(&a, text_of("REVOKE k%d EX 99; PURGE t%d", i, i), ":0 +OK");
        pass_ms(3);
    }
    all_say("SET k19 v", "nil");
    assert_int_equal(stats_of(0).express_sent, 40);
    assert_int_equal(stats_of(1).express_written + stats_of(2).express_written, 0);
}

#define FAR(test, config) cmocka_unit_test_prestate_setup_teardown(test, begin, end, (char[]){config})

int main(void) {
    const struct CMUnitTest tests[] = {
        FAR(waits_follow_the_round_trip_unless_they_are_set, "ask-peers s t 7"),
        FAR(writes_take_effect_on_a_key_that_is_on_its_way, "ask-peers s"),
        FAR(a_write_does_not_wait_for_a_key_that_will_not_come, "ask-peers s"),
        FAR(mget_asks_for_all_its_keys_in_one_round_trip, "ask-peers s"),
        FAR(a_partition_deletes_no_value_that_has_yet_to_cross, ""),
        FAR(a_large_key_is_told_by_one_far_node, "ask-peers s"),
        FAR(revocations_and_purges_overtake_a_pull, "final-deletes f 99"),
        FAR(no_copy_is_written_or_repeated_on_an_idle_link, ""),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
