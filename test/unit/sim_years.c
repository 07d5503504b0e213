/* Three simulated nodes are started again and again, with a write and an increment in each start. Afterwards a counter and a join must be at most
 * twice as large as in a new cluster with the same data. With STARTS in the environment it prints its figures; SHARDS and BURST may be set too.
 *
 * The starts come in bursts, one each second. Nothing is retired in a burst, since no process lives for retire-after-ms. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <cmocka.h>

#include "net/engine/command.h"
#include "sim/judges/retired.h"
#include "sim/world/world.h"

enum { NODES = 3, KEYS = 100, TIMED_WRITES = 20000, LONG_BURST = 400 };
#define SECOND INT64_C(1000000)

struct costs {
    int64_t counter_bytes, join_bytes, write_ns, slowest_start_us;
};

static int64_t setting(const char *name, int64_t usual) {
    const char *text = getenv(name);
    return text ? strtoll(text, NULL, 10) : usual;
}

static void pass(struct world *w, int64_t us) { world_run(w, world_now_us(w) + us); }

/* Returns the number in the reply. */
static int64_t ask(struct world *w, uint32_t index, const char *command, const char *first, const char *second) {
    struct bytes argv[] = {bytes_str(command), bytes_str(first), bytes_str(second ? second : "")};
    struct buf reply = {0};
    command_run(world_node(w, index), argv, second ? 3 : 2, &reply);
    node_flush(world_node(w, index));
    buf_put_byte(&reply, 0);
    assert_int_not_equal(reply.data[0], '-');
    int64_t number = strtoll(reply.data[0] == '$' ? strchr((char *)reply.data, '\n') : (char *)reply.data + 1, NULL, 10);
    buf_fini(&reply);
    return number;
}

static void until_joined(struct world *w, uint32_t index) {
    for (int times = 0; !world_node(w, index) || !gossip_has_joined(world_node(w, index)->gossip); times++) {
        assert_true(times < 200000);
        pass(w, 5000);
    }
}

static void write_and_count(struct world *w, uint32_t index, int64_t number) {
    char key[32];
    snprintf(key, sizeof key, "key:%lld", (long long)(number % KEYS));
    ask(w, index, "SET", key, "some value");
    ask(w, index, "INCR", "visits", NULL);
}

/* On all three nodes, with the messages that it takes. */
static int64_t time_writes(struct world *w) {
    clock_t began = clock();
    for (int i = 0; i < TIMED_WRITES; i++) {
        ask(w, 0, "INCR", "visits", NULL);
        pass(w, 1000);
    }
    return (int64_t)(clock() - began) * (1000000000 / CLOCKS_PER_SEC) / TIMED_WRITES;
}

static struct costs live(struct swarm swarm, int64_t starts, bool restarts) {
    struct world *w = world_new(1, &swarm, &(struct world_ports){0});
    struct gossip_stats stats;
    struct costs costs = {0};
    int64_t burst = setting("BURST", swarm.pods || starts > LONG_BURST ? KEYS : LONG_BURST);
    pass(w, 5 * SECOND);
    for (int64_t i = 0; i < starts; i++) {
        uint32_t index = (uint32_t)(i % NODES);
        int64_t began_us = world_now_us(w);
        if (restarts) world_crash(w, index, 10000);
        until_joined(w, index);
        if (world_now_us(w) - began_us > costs.slowest_start_us) costs.slowest_start_us = world_now_us(w) - began_us;
        write_and_count(w, index, i);
        retired_forget(); /* no judge reads these notes here, and they would grow with each start */
        pass(w, restarts ? SECOND : 1000);
        if (restarts && (i + 1) % burst == 0) pass(w, 80 * SECOND); /* a member that was replaced is down for the first 60 s */
    }
    pass(w, 200 * SECOND);
    for (uint32_t i = 0; i < NODES; i++) assert_int_equal(ask(w, i, "GET", "visits", NULL), starts);
    costs.counter_bytes = ask(w, 0, "MEMORY", "USAGE", "visits");
    if (getenv("STARTS")) costs.write_ns = time_writes(w);
    pass(w, 5 * SECOND);
    (swarm.disks && !swarm.stores ? world_lose : world_crash)(w, 1, 10000);
    until_joined(w, 1);
    pass(w, SECOND / 2);
    gossip_stats(world_node(w, 1)->gossip, &stats);
    costs.join_bytes = (int64_t)(stats.bytes_received + stats.bytes_sent);
    world_free(w);
    return costs;
}

static void compare(const char *name, struct swarm swarm, int64_t usual_starts) {
    int64_t starts = setting("STARTS", usual_starts);
    swarm.nodes = NODES;
    swarm.shards = setting("SHARDS", 64);
    swarm.log_bytes = swarm.waiting_bytes = swarm.piece_bytes = 1 << 20;
    swarm.rewrite_bytes = 1 << 16;
    swarm.heartbeat_ms = 1000;
    swarm.gone_ms = 86400000;
    swarm.retire_ms = 10000;
    swarm.replaced_ms = 60000;
    swarm.batch_us = swarm.latency_us = 1000;
    swarm.segment_ms = 500;
    swarm.sync = swarm.writers = swarm.larges = 1;
    struct costs young = live(swarm, starts, false), old = live(swarm, starts, true);
    if (getenv("STARTS"))
        printf("%s, new and after %lld starts: counter %lld and %lld bytes, join %lld and %lld bytes, write %lld and %lld ns, slowest "
               "start %lld ms\n",
               name, (long long)starts, (long long)young.counter_bytes, (long long)old.counter_bytes, (long long)young.join_bytes,
               (long long)old.join_bytes, (long long)young.write_ns, (long long)old.write_ns, (long long)(old.slowest_start_us / 1000));
    assert_in_range(old.counter_bytes, 1, 2 * young.counter_bytes);
    assert_in_range(old.join_bytes, 1, 2 * young.join_bytes);
}

static void nodes_with_disks_do_not_age(void **state) { (void)state, compare("disks", (struct swarm){.disks = 1}, 400); }
static void nodes_with_an_object_store_do_not_age(void **state) { (void)state, compare("store", (struct swarm){.stores = 1}, 100); }
static void nodes_that_are_replaced_do_not_age(void **state) { (void)state, compare("replaced", (struct swarm){.pods = 100}, 400); }

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nodes_with_disks_do_not_age),
        cmocka_unit_test(nodes_with_an_object_store_do_not_age),
        cmocka_unit_test(nodes_that_are_replaced_do_not_age),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
