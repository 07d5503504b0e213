/* Promise: a member that was forgotten behind a partition loses no write to a slot migration. When it returns, its writes merge with those
 * of the keys' new group as after any partition. It may return at any moment of the migration. */
#include <stdio.h>

#include "lattice/transfer/tombstones/tombstones.h"
#include "net/groups/migration/state.h"
#include "net/groups/plan.h"
#include "sim/groups/trial.h"

#define K " {stale}"
#define MOVE_US (300 * SECOND_US)

/* Commands are separated by semicolons. All nodes have `shared`. The member runs `stale`, and the other side runs `other` after that: before
 * the migration, or after it. */
static const struct story {
    const char *shared, *stale, *other, *read, *reply;
    bool needs_clocks;
} stories[] = {
    {"SET" K "a 1", "DEL" K "a", "", "EXISTS" K "a", .reply = ":0"},
    {"SET" K "b 1", "DEL" K "b", "SET" K "b 1", "EXISTS" K "b", .reply = ":1"},
    {"SET" K "c 1", "", "DEL" K "c", "EXISTS" K "c", .reply = ":0"},
    {"SET" K "d 1", "SET" K "d 22", "", "STRLEN" K "d", .reply = ":2"},
    {"SET" K "e 1", "SET" K "e 22", "SET" K "e 333", "STRLEN" K "e", ":3", true},
    {"HSET" K "f a 1 b 2;EXPIRE" K "f 90000", "RENAME" K "f" K "f2", "", "EXISTS" K "f" K "f2" K "f2", .reply = ":2"},
    {"SET" K "g 1 EX 90000", "PERSIST" K "g", "", "TTL" K "g", .reply = ":-1"},
    {"SADD" K "h 1", "EXPIREAT" K "h 5000000000", "", "EXPIRETIME" K "h", .reply = ":5000000000"},
    {"SET" K "i 1 EX 90000", "EXPIREAT" K "i 5000000000", "EXPIREAT" K "i 6000000000", "EXPIRETIME" K "i", .reply = ":6000000000"},
    {"SET" K "j 1 EX 90000", "PEXPIRE" K "j 1", "", "EXISTS" K "j", ":0", true},
    {"HSET" K "k a 1 b 1 c 1;EXPIRE" K "k 90000", "HDEL" K "k a;HSET" K "k b 2 d 2", "HSET" K "k e 3", "HMGET" K "k a b c d e",
     .reply = "*5 $-1 $1 2 $1 1 $1 2 $1 3"},
    {"SADD" K "l a b c", "SREM" K "l a b;SADD" K "l c d", "SADD" K "l b", "SMISMEMBER" K "l a b c d", .reply = "*4 :0 :1 :1 :1"},
    {"ZADD" K "m 1 a 1 b 1.5 c", "ZREM" K "m c;ZINCRBY" K "m 2 a;ZADD" K "m 7 b", "ZINCRBY" K "m 1 a", "ZMSCORE" K "m a b c",
     .reply = "*3 $1 4 $1 7 $-1"},
    {"INCRBY" K "n 100", "INCRBY" K "n 20", "INCRBY" K "n 3", "GET" K "n", .reply = "$3 123"},
    {"INCRBY" K "o 100", "DEL" K "o;INCRBY" K "o 20", "INCRBY" K "o 3", "GET" K "o", .reply = "$2 23"},
    {"INCRBY" K "p 100", "DEL" K "p", "", "EXISTS" K "p", .reply = ":0"},
    {"RPUSH" K "q a b c a", "RPOP" K "q;LSET" K "q 1 B;LPUSH" K "q y x;RPUSH" K "q z", "", "LRANGE" K "q 0 -1",
     .reply = "*6 $1 x $1 y $1 a $1 B $1 c $1 z"},
    {"XADD" K "r 1 a 1;XADD" K "r 2 a 1", "XDEL" K "r 1;XADD" K "r 3 a 1;XADD" K "r 4 a 1", "XADD" K "r 5 a 1", "XLEN" K "r",
     .reply = ":4"},
    {"XADD" K "s 1 a 1;XGROUP CREATE" K "s g 0", "DEL" K "s", "", "EXISTS" K "s", .reply = ":0"},
    {"SADD" K "t a", "SET" K "t 22", "", "STRLEN" K "t", .reply = ":2"},
    {"PFADD" K "u a", "PFADD" K "u b", "PFADD" K "u c", "PFCOUNT" K "u", .reply = ":3"},
    {"HSET" K "v a 1", "HEXPIREAT" K "v 5000000000 FIELDS 1 a", "", "HEXPIRETIME" K "v FIELDS 1 a", .reply = "*1 :5000000000"},
    {"HINCRBY" K "w a 5;HSET" K "w b 1", "", "", "HMGET" K "w a b", .reply = "*2 $1 5 $1 1"},
    {"", "RPUSH" K "x a b", "RPUSH" K "x c", "LLEN" K "x", .reply = ":3"},
};
#define STORIES_EACH for (const struct story *s = stories; s < stories + sizeof stories / sizeof *stories; s++)

static void check(struct trial *t, uint32_t index, const struct story *s) {
    if (!s->needs_clocks || !(t->swarm->skew_ms || t->swarm->drift))
        calm_expect_words(t, calm_ask(t, index, "%s", s->read), s->reply, s->read);
}

static const struct claim *claim_at(struct trial *t, uint32_t index) {
    return ranges_find(&host_group(&t->servers[index].host)->map.claims, slot_of(bytes_str(K)));
}

static bool is_owner(struct trial *t, uint32_t index) {
    return group_is(&host_slot_map(&t->servers[index].host)->names[GROUP_OWN], &claim_at(t, index)->owner);
}

static bool keeps_receipts(struct trial *t, uint32_t index) {
    const struct node *node = world_node(t->world, index);
    bool keeps = false;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        shard_lock(node->shards[i]);
        keeps |= tombstones_bytes(node->shards[i]) > 0;
        shard_unlock(node->shards[i]);
    }
    return keeps;
}

static void forget(struct trial *t, uint32_t peer, uint32_t member) {
    int64_t until_us = trial_now(t) + MOVE_US;
    unsigned long long id = world_node_id(t->world, member);
    while (reply_begins(calm_ask(t, peer, "ANNEAL FORGET %016llx", id), "-") && trial_now(t) < until_us) trial_run(t, SECOND_US);
}

/* With `is_early`, it returns when the first receipts are written. */
static void drain_without(struct trial *t, uint32_t peer, uint32_t member, bool is_early) {
    int64_t end_us = trial_now(t) + MOVE_US;
    forget(t, peer, member);
    calm_expect(t, calm_ask(t, peer, "ANNEAL DRAIN %s FORCE", claim_at(t, peer)->owner.text), ":", "for a plan");
    while (!t->has_failed && is_owner(t, peer) && !(is_early && keeps_receipts(t, peer))) {
        trial_run(t, is_early ? 5000 : SECOND_US / 10);
        if (trial_now(t) > end_us) trial_fail(t, "the slots of n%u do not move without n%u", peer, member);
    }
}

void stale_maps_check(struct trial *t) {
    uint32_t peer = 0, course = trial_draw(t, 3);
    if (t->swarm->rooms) return; /* members of these runs do not count as down, so none can be forgotten */
    calm_await(t, "the other checks");
    while (!t->has_failed && !is_owner(t, peer)) peer++;
    uint32_t member = peer + 1;
    if (t->has_failed || member == t->nodes || !is_owner(t, member)) return;
    if (trial_draw(t, 2)) member = peer++;
    for (uint32_t i = 0; i < t->nodes; i++) server_send(t, i, NULL);
    STORIES_EACH calm_run(t, trial_draw(t, 2) ? peer : member, s->shared);
    calm_await(t, "some writes");
    world_isolate(t->world, member);
    world_gives_up(t->world, member);
    STORIES_EACH calm_run(t, member, s->stale);
    trial_run(t, 3 * SECOND_US);
    if (course) STORIES_EACH calm_run(t, peer, s->other);
    drain_without(t, peer, member, course == 2);
    if (!course) STORIES_EACH calm_run(t, peer, s->other);
    world_heal(t->world);
    calm_await(t, "the return of a forgotten member");
    trial_run(t, SECOND_US);
    STORIES_EACH check(t, trial_draw(t, t->nodes), s);
    t->counts.stale_maps++;
}

/* ------------------------------------------------------ a member of the target */

#define MOVED_KEYS 24U

enum cut { CUT_BEFORE, CUT_AT_REST, CUT_BESIDE_RECEIVER, CUT_RECEIVER, CUTS };

static const struct map *map_at(struct trial *t, uint32_t index) { return &host_group(&t->servers[index].host)->map; }

/* Returns a hash tag of the node's group, or 0 if it finds none. */
static unsigned tag_of(struct trial *t, uint32_t index) {
    for (unsigned tag = 1; tag < 100; tag++) {
        char text[8];
        snprintf(text, sizeof text, "%u", tag);
        if (group_is(&ranges_find(&map_at(t, index)->claims, slot_of(bytes_str(text)))->owner, t->servers[index].migrator->group))
            return tag;
    }
    return 0;
}

/* Runs until one of two nodes has written copies, or has committed them, and returns that node. */
static uint32_t await_receiver(struct trial *t, uint32_t first, bool awaits_commit) {
    uint64_t before[2];
    for (uint32_t i = 0; i < 2; i++) before[i] = atomic_load(&host_group(&t->servers[first + i].host)->moved_keys_received);
    for (int64_t end_us = trial_now(t) + MOVE_US; !t->has_failed && trial_now(t) < end_us; trial_run(t, 200)) {
        if (awaits_commit && (map_frozen_for(map_at(t, first), t->servers[first].migrator->group) ||
                              map_frozen_for(map_at(t, first + 1), t->servers[first].migrator->group)))
            continue;
        for (uint32_t i = 0; i < 2; i++)
            if (atomic_load(&host_group(&t->servers[first + i].host)->moved_keys_received) != before[i]) return first + i;
    }
    trial_fail(t, "no key moves to the group of n%u", first);
    return first;
}

/* Promise: migrated keys are there once, and deleted ones stay so, whenever a member of the target is partitioned. That member keeps its writes,
 * unless it was receiving copies. Needs two groups of two nodes. */
void stale_maps_check_target(struct trial *t) {
    enum cut cut = (enum cut)(t->seed % CUTS);
    calm_await(t, "the start");
    uint32_t first = is_owner(t, 0) ? 0 : 2, source = 2 - first, member = first + trial_draw(t, 2);
    unsigned tag = tag_of(t, source);
    struct group_id from = *t->servers[source].migrator->group;
    STORIES_EACH calm_run(t, first + trial_draw(t, 2), s->shared);
    for (unsigned i = 0; i < MOVED_KEYS; i++) calm_expect(t, calm_ask(t, source, "RPUSH {%u}%u a b", tag, i), ":2", "for a push");
    calm_await(t, "some writes");
    if (cut != CUT_BEFORE) {
        calm_expect(t, calm_ask(t, source, "ANNEAL DRAIN %s FORCE LIMIT 30", from.text), ":", "for a plan");
        member = await_receiver(t, first, cut == CUT_AT_REST) ^ (cut == CUT_BESIDE_RECEIVER);
    }
    uint32_t peer = member ^ 1;
    world_isolate(t->world, member);
    world_gives_up(t->world, member);
    STORIES_EACH calm_run(t, member, s->stale);
    trial_run(t, 3 * SECOND_US);
    STORIES_EACH calm_run(t, peer, s->other);
    for (unsigned i = 0; i < MOVED_KEYS; i += 2) calm_expect(t, calm_ask(t, source, "DEL {%u}%u", tag, i), ":1", "for a delete");
    forget(t, peer, member);
    calm_expect(t, calm_ask(t, source, "ANNEAL DRAIN %s FORCE LIMIT 1mb", from.text), ":", "for a plan");
    for (int64_t end_us = trial_now(t) + MOVE_US; !t->has_failed && !plan_is_reached(map_at(t, source)); trial_run(t, SECOND_US / 10))
        if (trial_now(t) > end_us) trial_fail(t, "no slots move to n%u without n%u", peer, member);
    trial_run(t, trial_draw(t, 2) * (40 * SECOND_US)); /* both sides read the object store meanwhile */
    world_heal(t->world);
    calm_await(t, "the return of a forgotten member");
    for (unsigned i = 0; i < MOVED_KEYS; i++)
        calm_expect(t, calm_ask(t, trial_draw(t, t->nodes), "LLEN {%u}%u", tag, i), i % 2 ? ":2" : ":0", "for a migrated list");
    if (cut != CUT_RECEIVER) STORIES_EACH check(t, trial_draw(t, t->nodes), s);
    t->counts.stale_maps++;
}
