/* The option cache-keys in two regions: what counts as an invalidation, which late writes are deleted, and SET NX. */
#include "test/unit/net_far.h"

#define RULES "cache-keys c: except *:lock slow: 60000 tags:"

/* The far region fills during a partition. Client a sends its commands 1.2 s later. */
static void in_partition(const char *far, const char *home) {
    is_cut = true;
    answer(&d, far);
    pass_ms(1200);
    answer(&a, home);
    pass_ms(200);
    is_cut = false;
}

static void each_way_to_invalidate_takes_an_unseen_fill(void **state) {
    (void)state;
    static const char *const ways[] = {"DEL c:k",
                                       "GET c:k",
                                       "MGET other c:k",
                                       "EXISTS c:k",
                                       "TTL c:k",
                                       "GETEX c:k EX 60",
                                       "EXPIRE c:k 60",
                                       "SET c:k invalid XX",
                                       "MULTI; GET c:k; EXEC",
                                       "UNLINK other c:k",
                                       "GETDEL c:k",
                                       "EXPIRE c:k 0",
                                       "PEXPIREAT c:k 1",
                                       "HDEL c:k f",
                                       "RENAME c:tag c:old",
                                       "SMEMBERS c:tag",
                                       "SSCAN c:tag 0",
                                       "SUNION tags:1 tags:2",
                                       "SPOP c:tag 9",
                                       "ZRANGE c:tag 0 -1",
                                       "HSCAN index 0",
                                       "KEYS c:*",
                                       "KEYS *k",
                                       "SCAN 0",
                                       "SCAN 0 COUNT 9 MATCH c*",
                                       "FLUSHDB",
                                       "FLUSHALL",
                                       "MULTI; DEL c:k; EXEC",
                                       "EVAL \"return redis.call('EXISTS', 'c:k')\" 0"};
    for (size_t i = 0; i < sizeof ways / sizeof *ways; i++) {
        in_partition("SET c:k old", ways[i]);
        pass_ms(3000);
        expect(ways[i], answer(&e, "GET c:k"), "nil");
    }
}

static void a_hash_may_lack_a_late_field(void **state) {
    (void)state;
    talk(&a, "HSET c:h old v", ":1");
    pass_ms(3000);
    in_partition("HSET c:h f old", "HGET c:h f");
    all_say("HGET c:h f", "nil");
}

static void other_commands_take_no_late_fill(void **state) {
    (void)state;
    in_partition("SET c:k old", "SET c:other v; GET c:other; EXPIRE c:other 60; SADD c:tag c:other; INCR c:n; GET cart; DEL cart c:lock; "
                                "HGETALL user; SMEMBERS friends; KEYS cart*; SCAN 0 MATCH cart*; "
                                "EVAL \"return redis.call('DEL', 'cart') .. redis.call('GET', 'c:other')\" 0");
    all_say("MGET c:k c:other", "[old v]");
}

static void misses_cause_ten_writes_in_a_second(void **state) {
    (void)state;
    const struct shard *shard = p->node->shards[p->node->last_invalidation.shard];
    uint64_t before = shard_own(shard);
    for (int ms = 0; ms < 1000; ms++, pass_ms(1)) {
        talk(&a, text_of("GET c:%d", ms), "nil");
        last_invalidation_save(p->node);
    }
    assert_in_range(shard_own(shard) - before, 1, 10);
}

static void only_strings_and_hashes_under_the_rule_are_deleted(void **state) {
    (void)state;
    in_partition("MSET c:k v c:lock v slow:k v cart v c:version 5; INCR c:version; INCR c:n; SETEX c:timed 99 v; HSET c:h f v; "
                 "SETRANGE c:page 9999 x; SADD c:set m; ZADD c:zset 1 m; RPUSH c:list m; SELECT 2; SET c:k v; SELECT 0",
                 "DEL c:other c:version c:n c:set c:zset c:list");
    all_say("EXISTS c:k c:timed c:h c:page; MGET c:lock slow:k cart c:version c:n; EXISTS c:set c:zset c:list; SELECT 2; GET c:k",
            ":0 [v v v 6 1] :3 +OK nil");
    assert_int_equal(p->node->cache_keys.dropped, 5);
}

static void the_node_that_invalidated_never_shows_the_fill(void **state) {
    (void)state;
    in_partition("MSET c:k old cart new", "DEL c:k");
    for (int ms = 0; ms < 3000; ms++, pass_ms(1)) talk(&a, "GET c:k", "nil");
    talk(&a, "GET cart", "new");
}

static void fills_of_the_side_that_invalidates_stay(void **state) {
    (void)state;
    is_cut = true;
    for (int i = 0; i < 100; i++, pass_ms(100)) {
        answer(&a, text_of("SET c:%d v; DEL c:other", i));
        is_cut = i < 50;
    }
    all_say("DBSIZE", ":100");
}

static void a_late_value_that_conflicts_is_deleted(void **state) {
    (void)state;
    in_partition("MSET c:k far c:same v; HSET c:h f far; HSET c:parts f far; SETRANGE c:page 9999 x; SET c:purged old",
                 "MSET c:k home c:same v; HSET c:h f home; HSET c:parts g home; SETRANGE c:page 9999 y; PSETEX c:purged 50 tombstone");
    all_say("EXISTS c:k c:h c:page c:purged; GET c:same; HLEN c:parts", ":0 v :2");
}

static void an_entry_goes_if_only_its_tag_was_late(void **state) {
    (void)state;
    talk(&d, "MSET c:1 v c:2 v c:untagged v; INCR c:n", "+OK :1");
    pass_ms(TRIP_MS);
    in_partition("SADD c:tag c:1 c:n; ZADD c:tag:sorted 0 2", "SMEMBERS c:tag");
    all_say("MGET c:1 c:2 c:untagged c:n", "[nil nil v 1]");
}

static void set_nx_never_replaces_a_concurrent_set(void **state) {
    (void)state;
    static const char *const adds[] = {"SET c:k old NX",
                                       "SET c:k old NX EX 99",
                                       "SETNX c:k old",
                                       "MSETNX c:k old c:l old",
                                       "MULTI; SETNX c:k old; EXPIRE c:k 99; EXEC",
                                       "EVAL \"redis.call('SETNX', 'c:k', 'old') for i = 1, 99 do redis.call('INCR', i) end\" 0"};
    for (size_t i = 0; i < sizeof adds / sizeof *adds; i++) {
        talk(&a, "SET c:k new", "+OK");
        pass_ms(30);
        answer(&d, adds[i]);
        talk(&d, "GET c:k", "old");
        for (int ms = 0; ms < 2 * TRIP_MS; ms++, pass_ms(1)) assert_string_not_equal(answer(&a, "GET c:k"), "old");
        expect(adds[i], answer(&d, "GET c:k"), "nil");
    }
    talk(&a, "SET cart new; SETNX c:k old", "+OK :1");
    pass_ms(30);
    talk(&d, "SETNX cart old; SET c:k new", ":1 +OK");
    all_say("MGET cart c:k", "[new new]");
}

/* The clock stands still meanwhile, so its counter takes each value. */
static void no_plain_set_passes_for_set_nx(void **state) {
    (void)state;
    talk(&a, "MULTI; SETNX c:{t}first v; SET c:{t}0 new; EXEC", "+OK +QUEUED +QUEUED [:1 +OK]");
    for (int i = 1; i < 99; i++) talk(&a, text_of("SET c:{t}%d new", i), "+OK");
    pass_ms(30);
    for (int i = 0; i < 99; i++) talk(&d, text_of("SETNX c:{t}%d old", i), ":1");
    all_say("DBSIZE", ":1");
}

static void a_hot_key_that_all_regions_fill_stays(void **state) {
    (void)state;
    talk(&a, "DEL c:set c:add; SET c:set home; SETNX c:add home; SET c:same v", ":0 +OK :1 +OK");
    pass_ms(30);
    talk(&d, "SET c:set far; SETNX c:add far; SETNX c:same v", "+OK :1 :1");
    all_say("MGET c:set c:add c:same", "[far home v]");
}

static void a_value_that_was_evicted_is_not_late(void **state) {
    (void)state;
    talk(&a, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru", "+OK");
    talk(&d, "SETEX c:k 99 v", "+OK");
    pass_ms(3000);
    talk(&a, "DEL c:other", ":0");
    evict_all();
    replies_within(TRIP_MS + 5, "GET c:k", "v");
    all_say("GET c:k", "v");
}

static void a_full_node_fetches_a_ghost_to_judge_it(void **state) {
    (void)state;
    talk(&a, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru", "+OK");
    p->node->room.stays_empty = true;
    pass_ms(3000);
    in_partition("SETRANGE c:page 9999 x; SETRANGE page 9999 x", "DEL c:page");
    pass_ms(4000);
    talk(&d, "EXISTS c:page; EXISTS page", ":0 :1");
    assert_int_equal(p->node->memory.ghosts, 1);
}

static void an_evicted_entry_does_not_come_back_after_a_miss(void **state) {
    (void)state;
    talk(&a, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru evicted-reads-ms 20", "+OK");
    talk(&d, "MSET c:k old c:unread old cart old", "+OK");
    pass_ms(3000);
    evict_all();
    is_cut = true;
    replies_within(25, "MGET c:k cart", "[nil nil]");
    is_cut = false;
    pass_ms(4000);
    talk(&d, "MGET c:k c:unread cart", "[nil old old]");
}

static void an_evicted_tag_is_never_taken_for_empty(void **state) {
    (void)state;
    talk(&a, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru evicted-reads-ms 20", "+OK");
    talk(&d, "SADD c:tag c:k; SADD friends ann", ":1 :1");
    pass_ms(3000);
    evict_all();
    replies_within(TRIP_MS + 5, "SMEMBERS c:tag", "[c:k]");
    evict_all();
    is_cut = true;
    replies_within(25, "SMEMBERS friends", "[]");
    replies_within(9000, "SMEMBERS c:tag", "-TRYAGAIN...");
}

static void the_rule_changes_at_run_time(void **state) {
    (void)state;
    talk(&a, "CONFIG SET cache-keys 'c: 0'; CONFIG SET cache-keys c:", "-ERR...between 1 and 3600000... +OK");
    in_partition("SET c:k old", "DEL c:other");
    all_say("GET c:k", "nil");
    in_partition("SET c:k old", "DEL c:other; CONFIG SET cache-keys ''");
    all_say("GET c:k", "old");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        FAR(each_way_to_invalidate_takes_an_unseen_fill, RULES),
        FAR(a_hash_may_lack_a_late_field, RULES),
        FAR(other_commands_take_no_late_fill, RULES),
        FAR(misses_cause_ten_writes_in_a_second, RULES),
        FAR(only_strings_and_hashes_under_the_rule_are_deleted, RULES),
        FAR(the_node_that_invalidated_never_shows_the_fill, RULES),
        FAR(fills_of_the_side_that_invalidates_stay, RULES),
        FAR(a_late_value_that_conflicts_is_deleted, RULES),
        FAR(an_entry_goes_if_only_its_tag_was_late, RULES),
        FAR(set_nx_never_replaces_a_concurrent_set, RULES),
        FAR(no_plain_set_passes_for_set_nx, RULES),
        FAR(a_hot_key_that_all_regions_fill_stays, RULES),
        FAR(a_value_that_was_evicted_is_not_late, RULES),
        FAR(a_full_node_fetches_a_ghost_to_judge_it, RULES),
        FAR(an_evicted_entry_does_not_come_back_after_a_miss, RULES),
        FAR(an_evicted_tag_is_never_taken_for_empty, RULES),
        FAR(the_rule_changes_at_run_time, ""),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
