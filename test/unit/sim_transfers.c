/* Key transfers in the simulator's world. g0 is n0 and n1, and n0 sends its keys. g1 is n2 and n3. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "lattice/expiry/repair.h"
#include "persist/replay.h"
#include "sim/groups/trial.h"
#include "test/unit/whole_records.h"

#define SEEDS 4U
#define MEMBERS 200U /* 100 slices */
#define KEY "b"      /* in a slot of g0 */
#define EXPIRY "4102444800000"
#define says(node, reply, ...) (calm_expect(t, calm_ask(t, node, __VA_ARGS__), reply, "in this test"), assert_false(t->has_failed))

static struct swarm swarm;
static struct trial *t;

static void open_groups(uint64_t seed) {
    for (int i = 0; i < swarm_count; i++) *swarm_at(&swarm, i) = swarm_table[i].least;
    swarm.groups = 2;
    swarm.nodes = swarm.large = 4;
    swarm.voters = swarm.disks = 1;
    swarm.heartbeat_ms = swarm.election_ms = 1000;
    swarm.gone_ms = 1000000;
    swarm.latency_us = 1000;
    swarm.batch_us = 20000;
    swarm.log_bytes = swarm.rewrite_bytes = swarm.voter_log_bytes = swarm.voter_piece_bytes = 1 << 18;
    t = trial_open(seed, &swarm, false, NULL);
    t->is_calm = true;
    calm_await(t, "the start");
    rules_await(t);
    for (uint32_t i = 0; i < t->nodes; i++) says(i, "+OK", "SELECT 1"); /* the database that rules.c decides */
}

static void write_beside_delete(bool loses_delete) {
    says(1, "+OK", "CONFIG SET maxmemory 100mb maxmemory-policy allkeys-lru");
    says(0, ":1", "HSET " KEY " early 1");
    says(0, ":1", "PEXPIREAT " KEY " " EXPIRY);
    trial_run(t, 5 * SECOND_US + trial_draw(t, SECOND_US));
    world_isolate(t->world, 1);
    if (loses_delete) says(0, ":1", "DEL " KEY);
    says(1, ":1", "HSET " KEY " late 1");
    trial_run(t, 2 * swarm.batch_us);
    world_heal(t->world);
    if (!loses_delete) says(0, ":1", "DEL " KEY);
}

static struct replay shards_of(uint32_t index) {
    struct node *node = world_node(t->world, index);
    return (struct replay){node->shards, node->shard_count, node->replicas, .values = NULL};
}

/* The node forgets the expiry, as if the image came from a third node that has merged the delete. */
static void read_image(void *image) {
    struct replay_sink sink = {shards_of(0), world_time_ms(t->world), .counts = &(struct replay_counts){0}};
    replay_read_image(&sink, buf_bytes(image));
    repair_fini(sink.to.shards[0]);
}

static void evict_all(void *shard) {
    shard_lock(shard);
    shard_set_elsewhere(shard, shard_applied(shard));
    shard_evict_all(shard);
    shard_unlock(shard);
}

/* n0 gets the write, which stays hidden until n1 has merged the delete and repaired the expiry. */
static void pass_write_on(void) {
    struct replay from = shards_of(1);
    struct buf image = {0};
    replay_write_image(&from, 0, &image, NULL);
    world_enter(t->world, 0, read_image, &image);
    buf_fini(&image);
    says(0, ":0", "EXISTS " KEY);
}

/* A full node does not fetch the key again by itself. */
static void evict_write(void) {
    struct node *node = world_node(t->world, 1);
    world_enter(t->world, 1, evict_all, node->shards[0]);
    assert_true(shard_evicted_count(node->shards[0]));
    says(1, "+OK", "CONFIG SET maxmemory %llu", (unsigned long long)node_mem_about(node));
}

static void drain(void) { says(0, ":8192", "ANNEAL DRAIN g0"); }

static void decide(void) {
    t->decides_families = true;
    rules_await(t);
}

static void expect_write_to_move(void (*move)(void), bool evicts) {
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        open_groups(seed);
        write_beside_delete(!evicts);
        pass_write_on();
        if (evicts) evict_write();
        move();
        calm_await(t, "the move");
        says(2, "+OK", "SELECT 1");
        says(2, "*1\r\n$4\r\nlate", "HKEYS " KEY);
        says(2, ":" EXPIRY, "PEXPIRETIME " KEY);
        assert_false(trial_close(t).has_failed);
    }
}

static void a_hidden_write_migrates(void **state) { (void)state, expect_write_to_move(drain, false); }
static void a_hidden_write_migrates_when_evicted(void **state) { (void)state, expect_write_to_move(drain, true); }
static void a_hidden_write_becomes_decided(void **state) { (void)state, expect_write_to_move(decide, false); }
static void a_hidden_write_becomes_decided_when_evicted(void **state) { (void)state, expect_write_to_move(decide, true); }

/* A sliced COPY leaves a record of the peers' progress. If that were not renewed, each slice of a migration would wait 250 ms. */
static void slices_do_not_wait_for_peers_that_keep_up(void **state) {
    (void)state;
    open_groups(1);
    for (unsigned i = 0; i < MEMBERS; i++) says(0, ":1", "SADD " KEY " %u", i), says(2, ":1", "SADD {a} %u", i);
    calm_await(t, "some writes");
    for (uint32_t i = 2; i < t->nodes; i++) says(i, ":1", "COPY {a} {a}%u", i);
    trial_run(t, 3 * SECOND_US);
    int64_t start_us = trial_now(t);
    drain();
    calm_await(t, "a plan");
    assert_in_range(trial_now(t) - start_us, 0, 10 * SECOND_US);
    says(3, ":200\r", "SCARD " KEY);
    assert_false(trial_close(t).has_failed);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_hidden_write_migrates),
        cmocka_unit_test(a_hidden_write_migrates_when_evicted),
        cmocka_unit_test(a_hidden_write_becomes_decided),
        cmocka_unit_test(a_hidden_write_becomes_decided_when_evicted),
        cmocka_unit_test(slices_do_not_wait_for_peers_that_keep_up),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
