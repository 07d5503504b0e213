/* A simulated node whose SSD is damaged, while the object store has its values. */
#include "lattice/ssd/spill.h"
#include "test/unit/sim_cluster.h"

enum { KEYS = 8, ROTS = 30 };

/* Returns when the node has just found the damage, and has not read the store yet. */
static void damage_ssd(void) {
    struct node *node = world_node(world, 0);
    struct eviction how = room_eviction(node);
    shard_lock(node->shards[0]);
    shard_spill_all(node->shards[0], &how, node_now(node).wall_ms);
    shard_unlock(node->shards[0]);
    pass(5 * SECOND);
    for (int i = 0; i < ROTS; i++) world_rot_ssd(world, 0);
    world_read_ssd(world, 0);
    for (int64_t end_us = world_now_us(world) + SECOND; shard_spilled_count(node->shards[0], 0) && world_now_us(world) < end_us;) pass(10);
    assert_true(shard_lacks_values(node->shards[0]));
}

static void keys_and_scan_list_the_keys_that_only_the_store_has(void **state) {
    (void)state;
    for (int scans = 0; scans < 2; scans++) {
        struct swarm swarm = {.nodes = 1, .caps = 4 << 20, .ssds = 4 << 20, .stores = 1, .segment_ms = 100};
        char key[] = "key0";
        open_cluster(0, &swarm);
        for (key[3] = '0'; key[3] < '0' + KEYS; key[3]++) ASK(0, "SET", key, "value");
        pass(5 * SECOND);
        damage_ssd();
        const char *listed = scans ? ASK(0, "SCAN", "0", "COUNT", "100") : ASK(0, "KEYS", "*");
        for (key[3] = '0'; key[3] < '0' + KEYS; key[3]++) assert_non_null(strstr(listed, key));
        close_cluster();
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_and_scan_list_the_keys_that_only_the_store_has),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
