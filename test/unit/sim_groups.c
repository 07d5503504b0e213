/* Nodes whose slot map is old, or has lost, in the simulator's world with chosen faults. g0 is n0 and n1, g1 is n2 and n3, and so on. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "gossip/replication/replication.h"
#include "lattice/transfer/tombstones/tombstones.h"
#include "sim/groups/trial.h"
#include "sim/world/world_state.h"
#include "net/groups/group.h"
#include "net/groups/migration/slot_keys.h"

#define LONG_US (1000 * SECOND_US)
#define KEY "b" /* in slot 3300, which g0 has at first */
#define says(node, reply, ...) (calm_expect(t, calm_ask(t, node, __VA_ARGS__), reply, "in this test"), assert_false(t->has_failed))

static struct swarm swarm;
static struct trial *t;

static void set_swarm(int64_t groups, bool has_disks) {
    for (int i = 0; i < swarm_count; i++) *swarm_at(&swarm, i) = swarm_table[i].least;
    swarm.groups = groups;
    swarm.nodes = 2 * groups;
    swarm.disks = has_disks;
    swarm.shards = 4;
    swarm.heartbeat_ms = 100;
    swarm.gone_ms = LONG_US;
    swarm.latency_us = 1000;
    swarm.batch_us = 20000;
    swarm.log_bytes = swarm.rewrite_bytes = 1 << 22;
}

static void open_groups(int64_t groups, bool has_disks) {
    set_swarm(groups, has_disks);
    t = trial_open(1, &swarm, false, NULL);
    t->is_calm = true;
    calm_await(t, "the start");
    trial_run(t, 3 * SECOND_US);
}

static int close_groups(void **state) {
    (void)state;
    return trial_close(t).has_failed;
}

static void drain_without_n1(void) {
    trial_run(t, 3 * SECOND_US);
    says(0, "+OK", "ANNEAL FORGET 0000000000000002");
    world_gives_up(t->world, 1);
    says(0, ":8192", "ANNEAL DRAIN g0");
    trial_run(t, 3 * SECOND_US);
}

static void await_start(uint32_t node) {
    while (!server_up(t, node)) trial_run(t, SECOND_US / 10);
}

static void a_node_that_starts_alone_takes_no_write_by_its_old_map(void **state) {
    (void)state;
    open_groups(2, true);
    world_stop(t->world, 1, 10 * SECOND_US);
    drain_without_n1();
    world_isolate(t->world, 1);
    await_start(1);
    says(1, "-CLUSTERDOWN slots may", "SET " KEY " v");
    world_heal(t->world);
    calm_await(t, "the partition");
    says(1, "+OK", "SET " KEY " v");
}

static void restart_only(uint32_t one, uint32_t other) {
    open_groups(2, true);
    for (uint32_t i = 0; i < t->nodes; i++) world_stop(t->world, i, i == one || i == other ? SECOND_US : LONG_US);
    await_start(one);
    await_start(other);
}

static void a_whole_group_starts_without_the_others(void **state) {
    (void)state;
    restart_only(0, 1);
    says(1, "+OK", "SET " KEY " v");
}

static void one_node_of_each_group_starts_without_the_others(void **state) {
    (void)state;
    restart_only(1, 2);
    says(1, "+OK", "SET " KEY " v");
}

static void a_lone_node_serves_once_its_peers_are_forgotten(void **state) {
    (void)state;
    restart_only(0, 0);
    says(0, "-CLUSTERDOWN slots may", "SET " KEY " v");
    says(0, "+OK", "ANNEAL FORGET 0000000000000002");
    trial_run(t, SECOND_US);
    says(0, "+OK", "SET " KEY " v");
}

/* n0 loses the deletes of the moved keys, so n1 keeps its copies. */
static void let_n1_miss_a_move(void) {
    int64_t end_us = trial_now(t) + 10 * SECOND_US;
    t->world->nodes[1].stopped_until_us = end_us;
    drain_without_n1();
    world_crash(t->world, 0, SECOND_US);
    world_run(t->world, end_us);
}

static void a_node_that_has_stood_still_writes_by_the_new_map(void **state) {
    (void)state;
    open_groups(2, false);
    t->world->cut[0][1] = t->world->cut[2][1] = t->world->cut[3][1] = true;
    let_n1_miss_a_move();
    world_mend(t->world);
    says(1, "+OK", "SET " KEY " v");
    trial_run(t, SECOND_US);
    says(2, ":1", "EXISTS " KEY);
}

/* n0 takes over as the coordinator before it has the receipts of the last attempt. */
static void a_member_that_returns_and_resumes_a_move_keeps_its_writes(void **state) {
    (void)state;
    open_groups(2, false);
    unsigned tag = 0;
    char key[16];
    do snprintf(key, sizeof key, "%u", tag++);
    while (slot_of(bytes_str(key)) >= SLOTS / 2 || node_shard_of(world_node(t->world, 0), bytes_str(key)));
    says(0, "+OK", "SET %s 1", key);
    calm_await(t, "a write");
    world_isolate(t->world, 0);
    world_gives_up(t->world, 0);
    says(0, "+OK", "SET %s 22", key);
    trial_run(t, 3 * SECOND_US);
    says(1, "+OK", "ANNEAL FORGET 0000000000000001");
    says(1, ":8192", "ANNEAL DRAIN g0 LIMIT 1");
    trial_run(t, SECOND_US);
    world_heal(t->world);
    for (uint32_t i = 0; i < 2; i++) world_node(t->world, i)->gossip->replication->pulls.running += UINT16_MAX; /* so that no pull begins */
    trial_run(t, SECOND_US / 2);
    says(1, ":", "ANNEAL DRAIN g0 LIMIT 1mb");
    trial_run(t, 2 * SECOND_US);
    for (uint32_t i = 0; i < 2; i++) world_node(t->world, i)->gossip->replication->pulls.running -= UINT16_MAX;
    calm_await(t, "the return");
    trial_run(t, SECOND_US);
    says(2, ":2", "STRLEN %s", key);
}

static void a_node_that_has_stood_still_serves_in_a_partition(void **state) {
    (void)state;
    open_groups(2, false);
    world_isolate(t->world, 1);
    t->world->nodes[1].stopped_until_us = trial_now(t) + 2 * SECOND_US;
    trial_run(t, 2 * SECOND_US);
    says(1, "+OK", "SET " KEY " v");
}

static void keys_that_have_moved_without_a_node_are_deleted_there(void **state) {
    (void)state;
    open_groups(2, false);
    says(1, "+OK", "SET " KEY " v");
    trial_run(t, SECOND_US);
    world_isolate(t->world, 1);
    let_n1_miss_a_move();
    world_mend(t->world);
    calm_await(t, "the return");
    says(1, ":1", "EXISTS " KEY);
}

static void late_writes_of_a_forgotten_node_follow_their_slots(void **state) {
    (void)state;
    open_groups(2, true);
    says(1, "+OK", "MSET {b}old 1 {b}newer 1 {b}deleted 1 {b}session 1");
    says(1, ":1", "HSET {b}hash old 1");
    trial_run(t, SECOND_US);
    world_isolate(t->world, 1);
    says(1, "+OK", "SET {b}early 22");
    drain_without_n1();
    says(2, ":0", "REVOKE {b}revoked EX 9000");
    says(1, "+OK", "MSET {b}old 22 {b}newer 22 {b}new 22 {b}revoked 22");
    says(1, ":1", "HSET {b}hash new 1");
    says(1, ":2", "RPUSH {b}list x y");
    says(1, ":1", "REVOKE {b}session EX 9000");
    trial_run(t, SECOND_US);
    says(2, "+OK", "SET {b}newer 333");
    says(2, ":1", "DEL {b}deleted");
    world_mend(t->world);
    calm_await(t, "the return");
    says(3, ":2", "STRLEN {b}old");
    says(3, ":2", "STRLEN {b}new");
    says(3, ":2", "STRLEN {b}early");
    says(3, ":3", "STRLEN {b}newer");
    says(3, ":2", "HLEN {b}hash");
    says(3, ":2", "LLEN {b}list");
    says(3, ":0", "EXISTS {b}deleted {b}revoked {b}session");
}

static void a_forgotten_member_of_the_target_brings_back_writes_but_no_copies(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 24; seed++) {
        set_swarm(2, seed / 4 % 2);
        swarm.stores = seed > 8;
        swarm.segment_ms = 100;
        swarm.waiting_bytes = 1 << 20;
        swarm.latency_us = 20000;
        t = trial_open(seed, &swarm, false, NULL);
        t->is_calm = true;
        trial_run(t, 5 * SECOND_US);
        stale_maps_check_target(t);
        assert_false(trial_close(t).has_failed);
    }
}

static void writes_of_all_types_by_a_stale_map_merge_at_the_owner(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 12; seed++) {
        set_swarm(2, seed % 2);
        swarm.latency_us = seed % 3 ? 40000 : 1000;
        t = trial_open(seed, &swarm, false, NULL);
        t->is_calm = true;
        trial_run(t, 5 * SECOND_US);
        stale_maps_check(t);
        struct group_result result = trial_close(t);
        assert_true(!result.has_failed && result.counts.stale_maps);
    }
}

static uint64_t receipt_bytes_of(uint32_t index) {
    struct key_ref ref;
    const struct node *node = world_node(t->world, index);
    struct shard *shard = node->shards[node_locate(node, bytes_str("{b}"), &ref)];
    shard_lock(shard);
    uint64_t bytes = tombstones_bytes(shard);
    shard_unlock(shard);
    return bytes;
}

static void write_behind_a_partition(void) {
    says(1, "+OK", "MSET {b}deleted 1 {b}set 1 {b}kept 1");
    says(1, ":10", "INCRBY {b}count 10");
    trial_run(t, SECOND_US);
    world_isolate(t->world, 1);
    says(1, ":1", "DEL {b}deleted");
    says(1, "+OK", "SET {b}set 22");
    says(1, ":12", "INCRBY {b}count 2");
}

static void expect_these_writes(void) {
    world_mend(t->world);
    calm_await(t, "the return");
    says(3, "*4\r\n$-1\r\n$2\r\n22\r\n$1\r\n1\r\n$2\r\n12\r\n", "MGET {b}deleted {b}set {b}kept {b}count");
    trial_run(t, 15 * SECOND_US);
    assert_int_equal(receipt_bytes_of(0) + receipt_bytes_of(1), 0);
}

/* The target is slow, so the writes arrive between the copy and the deletes. */
static void a_write_that_returns_while_its_shard_migrates_is_kept(void **state) {
    (void)state;
    open_groups(2, false);
    write_behind_a_partition();
    t->world->nodes[2].slow_us = t->world->nodes[3].slow_us = 600000;
    drain_without_n1();
    for (int i = 0; i < 10000 && !receipt_bytes_of(0); i++) trial_run(t, 10000);
    assert_true(calm_is_frozen(t, 0));
    world_mend(t->world);
    trial_run(t, 10 * SECOND_US);
    t->world->nodes[2].slow_us = t->world->nodes[3].slow_us = 0;
    expect_these_writes();
}

static void late_writes_outlast_restarts_and_a_second_migration(void **state) {
    (void)state;
    open_groups(3, true);
    write_behind_a_partition();
    trial_run(t, 3 * SECOND_US);
    says(0, "+OK", "ANNEAL FORGET 0000000000000002");
    world_gives_up(t->world, 1);
    for (int i = 0; i < 2; i++) {
        says(0, ":", "ANNEAL DRAIN %s", ranges_find(&host_group(&t->servers[0].host)->map.claims, 3300)->owner.text);
        trial_run(t, 10 * SECOND_US);
    }
    for (uint32_t i = 0; i < t->nodes; i++) world_stop(t->world, i, SECOND_US);
    trial_run(t, 20 * SECOND_US);
    expect_these_writes();
}

static void receipts_last_as_long_as_the_grace_period(void **state) {
    (void)state;
    open_groups(2, true);
    write_behind_a_partition();
    drain_without_n1();
    trial_run(t, 20 * SECOND_US);
    assert_true(receipt_bytes_of(0));
    says(0, "+OK", "ANNEAL FORGET 0000000000000002 FINAL");
    trial_run(t, 20 * SECOND_US);
    assert_int_equal(receipt_bytes_of(0), 0);
}

static void expiry_neither_deletes_a_refreshed_key_nor_undoes_a_logout(void **state) {
    (void)state;
    open_groups(2, false);
    says(0, "+OK", "SET {b}string 1 EX 3");
    says(0, "+OK", "SET {b}refreshed 1 EX 40");
    for (int i = 0; i < 2; i++) {
        says(0, ":1", "HSET {b}hash%d user 1", i);
        says(0, ":1", "EXPIRE {b}hash%d 3", i);
    }
    write_behind_a_partition();
    says(0, "+OK", "SET {b}unseen 1");
    says(1, ":1", "EXPIRE {b}string 9000");
    says(1, ":1", "EXPIRE {b}hash0 9000");
    says(1, ":1", "HSET {b}hash0 seen 1");
    drain_without_n1();
    trial_run(t, 15 * SECOND_US);
    says(3, ":0", "DEL {b}string {b}hash0");
    says(3, ":1", "EXPIRE {b}refreshed 9000");
    says(1, ":1", "HSET {b}hash1 new 1");
    trial_run(t, 40 * SECOND_US);
    expect_these_writes();
    says(3, ":0", "EXISTS {b}string {b}hash0");
    says(3, ":2", "EXISTS {b}refreshed {b}unseen");
    says(3, "*1\r\n$3\r\nnew\r\n", "HKEYS {b}hash1");
}

/* Writes to the shard of n0, as a merge would: a client waits for a key that is being deleted. */
static void increase_fields(int count) {
    struct node *node = world_node(t->world, 0);
    struct key_ref ref;
    uint32_t shard = node_locate(node, bytes_str(KEY), &ref);
    assert_true(node_enter(node, shard));
    for (char name[16]; count--;) {
        snprintf(name, sizeof name, "%d", count);
        shard_increase_field(node->shards[shard], ref, bytes_str(name), FIXED_ONE, node_now(node).wall_ms);
    }
    node_unlock(node, shard);
    node_flush(node);
}

/* The key has counters, so it is deleted in slices, too. */
static void begin_large_key(struct slot_keys *keys) {
    struct slot_set slots = {0};
    struct key_ref ref;
    open_groups(2, false);
    struct node *node = world_node(t->world, 0);
    uint32_t shard = node_locate(node, bytes_str(KEY), &ref);
    increase_fields(10000);
    says(0, ":1", "EXPIREAT " KEY " 5000000000");
    slot_set_add(&slots, slot_of(ref.name));
    slot_keys_begin_range(keys, node, shard, shard + 1, &slots);
    keys->tombstones.ballot = (uint64_t)node_now(node).wall_ms;
    keys->tombstone_room = UINT64_MAX;
}

static enum slice_result pack_slice(struct slot_keys *keys) {
    struct buf batch = {0};
    enum slice_result result = slot_keys_pack(keys, &batch, &(uint64_t){0});
    buf_fini(&batch);
    return result;
}

static void a_write_between_two_slices_of_a_copy_fails_the_attempt(void **state) {
    struct slot_keys keys = {0};
    (void)state;
    begin_large_key(&keys);
    assert_int_equal(pack_slice(&keys), SLICE_MORE);
    assert_int_equal(pack_slice(&keys), SLICE_MORE);
    assert_false(keys.tombstones.cursor.is_listed);
    increase_fields(1);
    assert_int_equal(pack_slice(&keys), SLICE_FAILED);
    slot_keys_fini(&keys);
}

static void a_write_between_two_slices_of_a_delete_stays_for_the_sweep(void **state) {
    struct slot_keys keys = {0};
    (void)state;
    begin_large_key(&keys);
    while (pack_slice(&keys) == SLICE_MORE) continue;
    slot_keys_rewind(&keys);
    assert_int_equal(slot_keys_delete(&keys), SLICE_MORE);
    assert_true(keys.walk.is_deleting);
    increase_fields(1);
    while (slot_keys_delete(&keys) != SLICE_DONE) trial_run(t, 1000);
    slot_keys_fini(&keys);
    says(0, ":1", "HEXISTS " KEY " 0");
    says(0, ":5000000000", "EXPIRETIME " KEY);
}

static enum member_status status_of_n1(struct gossip *g) {
    struct member_line lines[4];
    for (size_t i = gossip_roll(g, lines, 4); i--;)
        if (lines[i].id.node == world_node_id(t->world, 1)) return lines[i].status;
    return MEMBER_GONE;
}

static void a_member_that_the_mesh_only_suspects_is_forgotten_there_too(void **state) {
    (void)state;
    open_groups(2, false);
    struct node *node = world_node(t->world, 0);
    gossip_pause(world_node(t->world, 1)->gossip, true);
    while (status_of_n1(node->gossip) != MEMBER_DOWN) trial_run(t, 10000);
    world_isolate(t->world, 1);
    while (status_of_n1(node->mesh->gossip) == MEMBER_UP) trial_run(t, 10000);
    assert_int_equal(status_of_n1(node->mesh->gossip), MEMBER_SUSPECT);
    world_gives_up(t->world, 1);
    says(0, "+OK", "ANNEAL FORGET 0000000000000002");
    assert_int_equal(status_of_n1(node->mesh->gossip), MEMBER_GONE);
}

static void an_old_copy_does_not_undo_a_delete(void **state) {
    (void)state;
    open_groups(2, false);
    says(1, "+OK", "SET " KEY " v");
    trial_run(t, SECOND_US);
    world_isolate(t->world, 1);
    let_n1_miss_a_move();
    says(2, ":1", "DEL " KEY);
    world_mend(t->world);
    calm_await(t, "the return");
    says(1, ":0", "EXISTS " KEY);
}

static void a_node_whose_group_had_all_slots_waits_for_the_other_group(void **state) {
    (void)state;
    open_groups(2, true);
    says(0, ":8192", "ANNEAL DRAIN g1");
    calm_await(t, "a plan");
    world_stop(t->world, 1, SECOND_US);
    world_isolate(t->world, 1);
    await_start(1);
    says(1, "-CLUSTERDOWN slots may", "SET " KEY " v");
}

/* Only the published maps are frozen, so nothing thaws them. */
static void a_flush_that_waits_for_a_frozen_shard_sends_no_invalidations(void **state) {
    struct map frozen = {.founded = 1};
    (void)state;
    open_groups(2, false);
    says(2, "+OK", "CLIENT TRACKING ON BCAST");
    ranges_append(&frozen.claims, SLOTS / 2 - 1, &(struct claim){{"g0"}, {"g1"}, .epoch = 2, .is_frozen = true});
    ranges_append(&frozen.claims, SLOTS - 1, &(struct claim){{"g1"}, {"g1"}, .epoch = 1});
    for (uint32_t i = 0; i < 2; i++) {
        assert_true(slot_map_publish(host_slot_map(&t->servers[i].host), &frozen));
        server_send(t, i, "FLUSHALL");
    }
    map_fini(&frozen);
    trial_run(t, SECOND_US);
    uint32_t told = host_slot_map(&t->servers[2].host)->staleness.counts[SLOTS];
    trial_run(t, SECOND_US);
    assert_true(t->servers[0].own.session->wait.parked);
    assert_int_equal(host_slot_map(&t->servers[2].host)->staleness.counts[SLOTS], told);
}

/* One node after the other gets its frames late. */
static void a_token_holds_on_a_node_that_takes_no_part_in_a_move(void **state) {
    (void)state;
    open_groups(3, false);
    for (unsigned i = 0; i < 2000; i++) {
        uint32_t writer = trial_draw(t, t->nodes), reader = trial_draw(t, t->nodes);
        if (i % 20 == 0) calm_ask(t, writer, i % 40 ? "ANNEAL REBALANCE" : "ANNEAL DRAIN g0");
        for (uint32_t n = 0; n < t->nodes; n++) t->world->nodes[n].slow_us = n == i / 40 % t->nodes ? 50000 : 0;
        server_send(t, writer, NULL);
        says(writer, "+OK", "SET k%u v", i);
        struct bytes reply = calm_ask(t, writer, "ANNEAL TOKEN");
        const uint8_t *token = (const uint8_t *)memchr(reply.data, '\n', reply.len) + 1;
        says(reader, ":1", "ANNEAL AWAIT %.*s 10000", (int)(reply.data + reply.len - 2 - token), token);
        says(reader, ":1", "EXISTS k%u", i);
    }
}

/* n4 takes g1 for the owner, as just after a migration, and its own news do not reach g0. */
static void a_relayed_read_does_not_overtake_its_purge(void **state) {
    (void)state;
    open_groups(3, false);
    says(4, "+OK", "SET " KEY " page TAG t");
    struct slot_map *map = host_slot_map(&t->servers[4].host);
    map->words[slot_of(bytes_str(KEY))] = slot_map_word(map, SLOTS / 2);
    t->world->cut[4][0] = t->world->cut[4][1] = true;
    says(4, "$4", "GET " KEY);
    says(4, "+OK", "PURGE t");
    says(4, "$-1", "GET " KEY);
}

/* g1 gets all slots from an older founding, as when two parts of a new cluster meet. */
static void a_revocation_outlasts_the_map_that_it_was_made_by(void **state) {
    struct map older = {.founded = 1};
    (void)state;
    open_groups(2, true);
    says(0, ":0", "REVOKE " KEY " EX 9000");
    says(0, "+OK", "SET {b}kept v");
    for (uint32_t i = 0; i < 2; i++) world_stop(t->world, i, SECOND_US);
    ranges_append(&older.claims, SLOTS - 1, &(struct claim){{"g1"}, {"g1"}, .epoch = 1});
    grouped_learn_map(host_group(&t->servers[2].host), &older);
    map_fini(&older);
    calm_await(t, "the meeting");
    trial_run(t, SECOND_US);
    says(3, "$-1", "SET " KEY " v");
    says(3, ":1", "EXISTS {b}kept");
    says(3, ":1", "UNREVOKE " KEY);
    world_stop(t->world, 0, SECOND_US);
    calm_await(t, "a restart");
    says(3, ":8192", "ANNEAL REBALANCE");
    calm_await(t, "a plan");
    says(3, "+OK", "SET " KEY " v");
}

/* Clients write from the start. A second map would win, since its node's clock is behind. */
static void the_first_writes_of_a_peer_lead_to_no_second_map(void **state) {
    (void)state;
    set_swarm(2, false);
    swarm.batch_us = 1000;
    swarm.latency_us = swarm.pause_us = 4000;
    swarm.keys = 8;
    for (uint64_t seed = 1; seed <= 30; seed++) {
        t = trial_open(seed, &swarm, false, NULL);
        world_faults_begin(t->world);
        t->world->nodes[1].skew_ms = -500;
        trial_run(t, SECOND_US);
        assert_true(t->founded && !t->has_two_maps);
        assert_false(trial_close(t).has_failed);
    }
}

/* One shard at a time would take at least four round trips for each. */
static void small_shards_migrate_together(void **state) {
    (void)state;
    set_swarm(2, false);
    swarm.shards = 256;
    swarm.regions = 2;
    swarm.far_us = 50000;
    t = trial_open(1, &swarm, false, NULL);
    t->is_calm = true;
    calm_await(t, "the start");
    trial_run(t, 3 * SECOND_US);
    for (unsigned i = 0; i < 100; i++) says(0, "+OK", "SET {" KEY "}%u 1", i);
    int64_t start_us = trial_now(t);
    says(0, ":8192", "ANNEAL DRAIN g0");
    calm_await(t, "a plan");
    assert_in_range(trial_now(t) - start_us, 0, swarm.shards * swarm.far_us);
    says(3, ":100\r", "DBSIZE");
}

/* A write waits for the round trips of one attempt, and for no timer: on the source, on the target, and forwarded by a third group. */
static void a_write_to_a_frozen_shard_waits_only_for_its_attempt(void **state) {
    (void)state;
    set_swarm(3, false);
    swarm.shards = 8;
    swarm.batch_us = 2000;
    swarm.latency_us = 500;
    for (uint32_t node = 0; node < swarm.nodes; node++) {
        int64_t longest_us = 0;
        uint64_t delayed = 0;
        t = trial_open(1 + node, &swarm, false, NULL);
        t->is_calm = true;
        calm_await(t, "the start");
        trial_run(t, 3 * SECOND_US);
        says(0, ":5461", "ANNEAL DRAIN g0");
        for (int64_t end_us = trial_now(t) + SECOND_US; trial_now(t) < end_us; trial_run(t, 1000)) {
            int64_t sent_us = trial_now(t);
            says(node, "+OK", "SET " KEY " v");
            if (trial_now(t) - sent_us > longest_us) longest_us = trial_now(t) - sent_us;
        }
        for (uint32_t i = 0; i < swarm.nodes; i++) delayed += t->servers[i].host.router->commands_delayed;
        assert_true(delayed > 0);
        assert_in_range(longest_us, 0, 30 * swarm.latency_us);
        assert_false(trial_close(t).has_failed);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_write_to_a_frozen_shard_waits_only_for_its_attempt),
        cmocka_unit_test_teardown(a_node_that_starts_alone_takes_no_write_by_its_old_map, close_groups),
        cmocka_unit_test_teardown(a_whole_group_starts_without_the_others, close_groups),
        cmocka_unit_test_teardown(one_node_of_each_group_starts_without_the_others, close_groups),
        cmocka_unit_test_teardown(a_lone_node_serves_once_its_peers_are_forgotten, close_groups),
        cmocka_unit_test_teardown(a_node_that_has_stood_still_writes_by_the_new_map, close_groups),
        cmocka_unit_test_teardown(a_member_that_returns_and_resumes_a_move_keeps_its_writes, close_groups),
        cmocka_unit_test_teardown(a_node_that_has_stood_still_serves_in_a_partition, close_groups),
        cmocka_unit_test_teardown(keys_that_have_moved_without_a_node_are_deleted_there, close_groups),
        cmocka_unit_test_teardown(late_writes_of_a_forgotten_node_follow_their_slots, close_groups),
        cmocka_unit_test_teardown(a_write_that_returns_while_its_shard_migrates_is_kept, close_groups),
        cmocka_unit_test_teardown(late_writes_outlast_restarts_and_a_second_migration, close_groups),
        cmocka_unit_test_teardown(receipts_last_as_long_as_the_grace_period, close_groups),
        cmocka_unit_test_teardown(a_write_between_two_slices_of_a_copy_fails_the_attempt, close_groups),
        cmocka_unit_test_teardown(a_write_between_two_slices_of_a_delete_stays_for_the_sweep, close_groups),
        cmocka_unit_test_teardown(a_member_that_the_mesh_only_suspects_is_forgotten_there_too, close_groups),
        cmocka_unit_test_teardown(expiry_neither_deletes_a_refreshed_key_nor_undoes_a_logout, close_groups),
        cmocka_unit_test(a_forgotten_member_of_the_target_brings_back_writes_but_no_copies),
        cmocka_unit_test(writes_of_all_types_by_a_stale_map_merge_at_the_owner),
        cmocka_unit_test_teardown(an_old_copy_does_not_undo_a_delete, close_groups),
        cmocka_unit_test_teardown(a_node_whose_group_had_all_slots_waits_for_the_other_group, close_groups),
        cmocka_unit_test_teardown(a_flush_that_waits_for_a_frozen_shard_sends_no_invalidations, close_groups),
        cmocka_unit_test_teardown(a_token_holds_on_a_node_that_takes_no_part_in_a_move, close_groups),
        cmocka_unit_test_teardown(a_relayed_read_does_not_overtake_its_purge, close_groups),
        cmocka_unit_test_teardown(a_revocation_outlasts_the_map_that_it_was_made_by, close_groups),
        cmocka_unit_test_teardown(small_shards_migrate_together, close_groups),
        cmocka_unit_test(the_first_writes_of_a_peer_lead_to_no_second_map),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
