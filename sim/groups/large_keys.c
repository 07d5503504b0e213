/* The promise that a large key migrates whole: every read during and after its migration gives the reply that it gave before. A node is
 * partitioned or crashes while a part of one is at the target. */
#include <stdio.h>

#include "sim/groups/trial.h"

#define TAG "{large}"
#define AIM_US (20 * SECOND_US)
#define ELEMENTS 24U /* more than a slice of any drawn size */

/* # stands for the number of an element. */
static const char *const each_element[] = {"HINCRBY " TAG "counters f# #", "HSETEX " TAG "timed EX 9000# FIELDS 1 f# v#",
                                           "SADD " TAG "set m#",           "ZADD " TAG "zset #.5 m#",
                                           "LPUSH " TAG "list i#",         "XADD " TAG "stream #-1 job #"};
static const char *const once[] = {"XGROUP CREATE " TAG "stream workers 0",
                                   "XREADGROUP GROUP workers a COUNT 15 STREAMS " TAG "stream >",
                                   "SET " TAG "string first",
                                   "SETRANGE " TAG "string 100000 last",
                                   "EXPIRE " TAG "string 90000",
                                   "EXPIRE " TAG "list 90000"};
static const char *const reads[] = {"HLEN " TAG "counters",       "HMGET " TAG "counters f1 f7 f24",
                                    "HLEN " TAG "timed",          "HPEXPIRETIME " TAG "timed FIELDS 3 f1 f7 f24",
                                    "SORT_RO " TAG "set ALPHA",   "ZRANGE " TAG "zset 0 -1 WITHSCORES",
                                    "LRANGE " TAG "list 0 -1",    "PEXPIRETIME " TAG "list",
                                    "XRANGE " TAG "stream - +",   "XPENDING " TAG "stream workers",
                                    "GETRANGE " TAG "string 0 4", "GETRANGE " TAG "string 100000 -1",
                                    "PEXPIRETIME " TAG "string"};
#define COUNT_OF(array) (sizeof(array) / sizeof *(array))

static void write_one(struct trial *t, uint32_t index, const char *pattern, unsigned number) {
    struct buf words = {0};
    for (; *pattern; pattern++) *pattern == '#' ? buf_printf(&words, "%u", number) : buf_put_byte(&words, (uint8_t)*pattern);
    struct bytes reply = calm_ask(t, index, "%.*s", (int)words.len, (const char *)words.data);
    if (reply_begins(reply, "-")) calm_expect(t, reply, "+", "for a write to a large key");
    buf_fini(&words);
}

/* The first call stores the hashes of the replies. */
static void read_all(struct trial *t, uint32_t index, uint64_t hashes[COUNT_OF(reads)]) {
    server_send(t, index, NULL);
    for (size_t i = 0; i < COUNT_OF(reads) && !t->has_failed; i++) {
        struct bytes reply = calm_ask(t, index, "%s", reads[i]);
        if (!hashes[i]) hashes[i] = hash_content(reply, 0);
        if (hashes[i] != hash_content(reply, 0) || reply_begins(reply, "-"))
            trial_fail(t, "with a migration, n%u answers %s with %.*s", index, reads[i], (int)reply.len, reply.data);
    }
}

static bool holds_part(struct trial *t, uint32_t index) {
    struct node *node = world_node(t->world, index);
    struct key_ref ref;
    struct shard *shard = node->shards[node_locate(node, bytes_str(TAG "list"), &ref)];
    shard_lock(shard);
    const struct key *key = shard_peek(shard, ref, world_time_ms(t->world));
    bool is_part = key && key_field_count(key, KEY_LIST) < ELEMENTS;
    shard_unlock(shard);
    return is_part;
}

/* Returns a node that holds a part of the list, or t->nodes. */
static uint32_t await_part(struct trial *t) {
    for (int64_t end_us = trial_now(t) + AIM_US; trial_now(t) < end_us && !t->has_failed;) {
        world_run(t->world, trial_now(t) + 1000);
        for (uint32_t i = 0; i < t->nodes; i++)
            if (server_up(t, i) && holds_part(t, i)) return i;
    }
    return t->nodes;
}

/* The only node of a group would lose the keys that have arrived. */
static void interrupt(struct trial *t, uint32_t index) {
    uint32_t members = 0;
    for (uint32_t i = 0; i < t->nodes; i++) members += trial_is_in(t, i, swarm_group(t->swarm, index));
    if (members > 1 && trial_draw(t, 2))
        world_crash(t->world, index, SECOND_US);
    else
        world_isolate(t->world, index);
    trial_run(t, trial_draw(t, 8 * SECOND_US));
    world_heal(t->world);
}

static const struct group_id *owner_of_keys(struct trial *t) {
    return &ranges_find(&host_group(&t->servers[0].host)->map.claims, slot_of(bytes_str(TAG)))->owner;
}

void large_keys_check(struct trial *t) {
    uint64_t hashes[COUNT_OF(reads)] = {0};
    uint32_t index = 0;
    if (!t->swarm->large || t->has_failed) return;
    while (!group_is(&host_slot_map(&t->servers[index].host)->names[GROUP_OWN], owner_of_keys(t))) index++;
    server_send(t, index, NULL);
    for (unsigned number = 1; number <= ELEMENTS; number++)
        for (size_t i = 0; i < COUNT_OF(each_element); i++) write_one(t, index, each_element[i], number);
    for (size_t i = 0; i < COUNT_OF(once); i++) write_one(t, index, once[i], 0);
    read_all(t, index, hashes);
    calm_await(t, "writes to large keys");
    if (t->has_failed) return;
    calm_expect(t, calm_ask(t, index, "ANNEAL DRAIN %s", owner_of_keys(t)->text), ":", "for a plan");
    uint32_t target = await_part(t);
    t->counts.parts += target < t->nodes;
    if (target < t->nodes && trial_draw(t, 3))
        interrupt(t, trial_draw(t, 2) ? target : index);
    else
        read_all(t, target % t->nodes, hashes);
    calm_await(t, "a migration of large keys");
    for (uint32_t i = 0; i < t->nodes; i++) read_all(t, i, hashes);
    calm_expect(t, calm_ask(t, index, "DEL " TAG "counters " TAG "timed " TAG "set " TAG "zset " TAG "list " TAG "stream " TAG "string"),
                ":7", "for large keys that have moved");
    calm_await(t, "a delete of large keys");
}
