/* Tags, purges and leases. */
#include <stdio.h>

#include "sim/recount/shard.h"
#include "test/unit/net_says.h"
#include "test/unit/notes.h"

#define ONE ":1\r\n"
#define ZERO ":0\r\n"
#define X "$1\r\nx\r\n"
#define Y "$1\r\ny\r\n"

static struct node *other;
static int start_two(void **state) {
    start(state);
    other = node_beside(2);
    return 0;
}
static int stop_two(void **state) {
    node_free(other);
    return stop(state);
}
#define ON_TWO_NODES(test) cmocka_unit_test_setup_teardown(test, start_two, stop_two)

static void __attribute__((format(printf, 3, 4))) replies(struct node *node, const char *reply, const char *format, ...) {
    char line[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    says(node, line, reply);
}

/* With hidden ones. */
static uint64_t keys_in(struct node *node) {
    uint64_t sum = 0;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        struct shard_facts facts = {0};
        node_lock(node, i);
        assert_null(shard_recount(node->shards[i], &facts));
        node_unlock(node, i);
        sum += facts.packed + facts.small + facts.loose;
    }
    return sum;
}

/* -------------------------------------------------------------------- tags */

static void a_purge_removes_all_values_with_its_tag(void **state) {
    (void)state;
    says(n, "SET a x EX 60 TAG t u", OK);
    says(n, "SET b x TAG u", OK);
    says(n, "HSET h f x", ONE);
    says(n, "INCR c", ONE);
    says(n, "TAG h t", ONE);
    says(n, "TAG c t", ONE);
    says(n, "TAG none t", ZERO);
    says(n, "COPY a copy", ONE);
    says(n, "APPEND a y", ":2\r\n");
    uint64_t writes = node_write_count(n);
    says(n, "PURGE t", OK);
    assert_int_equal(node_write_count(n), writes + 1);
    says(n, "KEYS *", "*1\r\n$1\r\nb\r\n");
    says(n, "RANDOMKEY", "$1\r\nb\r\n");
    says(n, "RPUSH names a b", ":2\r\n");
    says(n, "SORT names ALPHA GET *", "*2\r\n" NIL X);
    says(n, "MGET a b copy", "*3\r\n" NIL X NIL);
    says(n, "HSET h f x", ONE);
    says(n, "INCR c", ONE);
}

static void later_values_stay_until_the_next_purge(void **state) {
    (void)state;
    for (int i = 0; i < 3; i++) {
        says(n, "SET a x TAG t", OK);
        says(n, "GET a", X);
        says(n, "PURGE t", OK);
        says(n, "GET a", NIL);
    }
    says(n, "SET a x TAG t", OK);
    says(n, "SET a y", OK);
    says(n, "PURGE t", OK);
    says(n, "GET a", Y);
}

static void values_that_arrive_late_are_purged(void **state) {
    (void)state;
    says(n, "PURGE t", OK);
    wall_ms += 500; /* the other node's clock may be ahead */
    says(other, "SET a x TAG t", OK);
    wall_ms += 5000;
    says(other, "SET b x TAG t", OK);
    tell(other, n);
    tell(n, other);
    says(n, "MGET a b", "*2\r\n" NIL X);
    says(other, "MGET a b", "*2\r\n" NIL X);
}

static void a_purge_is_later_than_all_tags_that_its_node_has_seen(void **state) {
    (void)state;
    wall_ms += 86400000;
    says(other, "SET a x TAG t", OK);
    wall_ms -= 86400000;
    tell(other, n);
    says(n, "PURGE t", OK);
    says(n, "GET a", NIL);
}

static void parts_that_arrive_after_their_key_was_removed_are_purged(void **state) {
    (void)state;
    says(n, "SET c 5 TAG t", OK);
    says(n, "SADD s a", ONE);
    says(n, "RPUSH l a", ONE);
    says(n, "TAG s t", ONE);
    says(n, "TAG l t", ONE);
    tell(n, other);
    says(n, "PURGE t", OK);
    says(n, "EXISTS c s l", ZERO);
    wall_ms += 60000;
    says(other, "INCR c", ":6\r\n");
    says(other, "SADD s b", ONE);
    says(other, "RPUSH l b", ":2\r\n");
    tell(other, n);
    says(n, "EXISTS c s l", ZERO);
}

static void new_tags_do_not_save_old_members(void **state) {
    struct node *third = node_beside(3);
    (void)state;
    says(n, "SADD s old", ONE);
    says(n, "TAG s t", ONE);
    tell(n, other);
    tell(n, third);
    uint32_t shard = node_shard_of(n, bytes_str("s"));
    uint64_t told = shard_own(n->shards[shard]);
    says(other, "PURGE t", OK);
    tell(other, third);
    says(other, "EXISTS s", ZERO);
    tell(other, n);
    says(n, "SADD s new", ONE);
    says(n, "TAG s t", ONE);
    tell_shard(n, third, shard, told, wall_ms);
    says(third, "SISMEMBER s old", ZERO);
    node_free(third);
}

static void flushall_forgets_no_purge(void **state) {
    (void)state;
    says(other, "SET a x TAG t", OK);
    says(n, "PURGE t", OK);
    says(n, "FLUSHALL", OK);
    says(n, "SET b x TAG t", OK);
    tell(n, other);
    says(other, "MGET a b", "*2\r\n" NIL X);
}

static void flushall_after_a_purge_spares_the_next_values_of_other_tags(void **state) {
    (void)state;
    says(n, "PURGE t", OK);
    says(n, "FLUSHALL", OK);
    wall_ms += 10;
    says(other, "SET a x TAG t", OK);
    says(other, "SET b x TAG u", OK);
    tell(n, other);
    says(other, "MGET a b", "*2\r\n" NIL X);
}

static void the_oldest_purges_become_one_of_all_tags(void **state) {
    (void)state;
    n->purges.most = 16;
    says(other, "SET a x TAG t0", OK);
    says(other, "SET plain x", OK);
    for (int i = 0; i < 100; i++, wall_ms += 10000) {
        if (i == 90) says(other, "SET b x TAG never", OK);
        replies(n, OK, "PURGE t%d", i);
        assert_in_range(purges_count(&n->purges), 1, 16);
    }
    tell(n, other);
    assert_int_equal(purges_count(&other->purges), purges_count(&n->purges));
    says(other, "MGET a b plain", "*3\r\n" NIL X X);
}

static void purged_values_go_though_nobody_asks_for_them(void **state) {
    (void)state;
    for (int i = 0; i < 2000; i++) replies(i < 1000 ? n : other, OK, "SET k%d x TAG t%d", i, i % 2);
    says(n, "MOVE k0 3", ONE);
    says(n, "PURGE t0", OK);
    for (int i = 0; i < 20; i++) node_expire(n, 0, 1);
    says(n, "DBSIZE", ":500\r\n");
    assert_int_equal(node_database_counts(n, 3).keys, 0);
    tell(other, n);
    for (int i = 0; i < 20; i++) node_expire(n, 0, 1);
    says(n, "DBSIZE", ":1000\r\n");
}

static void a_value_has_64_tags_at_most(void **state) {
    (void)state;
    says(n, "SET a x", OK);
    for (int i = 0; i < 64; i++) replies(n, ONE, "TAG a t%d", i);
    says(n, "TAG a t0", ONE);
    says(n, "TAG a more", "-ERR a value can have at most 64 tags; nothing was written\r\n");
    says(n, "SET a x TAG", SYNTAX);
}

/* ------------------------------------------------------------------ leases */

#define MISSING "*3\r\n" NIL ZERO
#define FRESH "*3\r\n" X ZERO
#define STALE "*3\r\n" X ONE

/* The reply must begin with `shown`, and have a lease. */
static long long lease_of(struct node *node, const char *line, const char *shown) {
    struct buf out = {0};
    long long lease;
    ask(node, line, &out);
    assert_memory_equal(out.data, shown, strlen(shown));
    assert_int_equal(sscanf((char *)out.data + strlen(shown), "$%*d %lld", &lease), 1);
    buf_fini(&out);
    return lease;
}

static void one_client_of_each_node_computes_a_missing_value(void **state) {
    (void)state;
    long long lease = lease_of(n, "GETLEASE a 1000", MISSING);
    says(n, "GETLEASE a 1000", MISSING NIL);
    says(n, "EXISTS a", ZERO);
    says(n, "DBSIZE", ZERO);
    tell(n, other);
    long long theirs = lease_of(other, "GETLEASE a 1000", MISSING);
    tell(other, n);
    node_expire(n, 0, 1);
    replies(n, NIL, "SET a y LEASE %lld", lease + 1);
    replies(n, OK, "SET a x LEASE %lld", lease);
    replies(n, NIL, "SET a y LEASE %lld", lease);
    says(n, "GETLEASE a 1000", FRESH NIL);
    tell(n, other);
    replies(other, NIL, "SET a y LEASE %lld", theirs);
}

static void the_others_get_the_stale_value(void **state) {
    (void)state;
    for (int soft = 0; soft < 2; soft++) {
        says(n, "SET a x TAG t", OK);
        says(n, "GETLEASE a 1000", FRESH NIL);
        says(n, soft ? "PURGE t SOFT" : "STALE a", soft ? OK : ONE);
        long long lease = lease_of(n, "GETLEASE a 1000", STALE);
        says(n, "GETLEASE a 1000", STALE NIL);
        says(n, "GET a", X);
        replies(n, OK, "SET a x LEASE %lld TAG t", lease);
        says(n, "GETLEASE a 1000", FRESH NIL);
    }
}

static void a_value_is_refreshed_before_it_expires(void **state) {
    (void)state;
    says(n, "SET a x EX 10", OK);
    says(n, "GETLEASE a 1000 EARLY 3000", FRESH NIL);
    wall_ms += 7001;
    long long lease = lease_of(n, "GETLEASE a 1000 EARLY 3000", FRESH);
    says(n, "GETLEASE a 1000 EARLY 3000", FRESH NIL);
    replies(n, OK, "SET a y EX 10 LEASE %lld", lease);
}

static void a_value_that_was_invalidated_meanwhile_is_refused(void **state) {
    static const char *const changes[] = {"DEL a", "SET a y", "STALE a", "PURGE t", "PURGE t SOFT", "FLUSHALL"};
    for (size_t i = 0; i < 4 * sizeof changes / sizeof *changes; i++) {
        bool stale = i % 2, elsewhere = i / 2 % 2;
        struct buf out = {0};
        start_two(state);
        if (stale) says(n, "SET a x", OK), says(n, "STALE a", ONE);
        long long lease = lease_of(n, "GETLEASE a 1000", stale ? STALE : MISSING);
        tell(n, other);
        ask(elsewhere ? other : n, changes[i / 4], &out);
        tell(other, n);
        replies(n, NIL, "SET a x LEASE %lld TAG t", lease);
        if (i / 4 != 1) lease_of(n, "GETLEASE a 1000", stale && i / 4 >= 2 && i / 4 <= 4 ? STALE : MISSING); /* the next client need not wait */
        buf_fini(&out);
        stop_two(state);
    }
}

static void a_lease_ends_and_leaves_nothing(void **state) {
    (void)state;
    long long first = lease_of(n, "GETLEASE a 1000", MISSING);
    wall_ms += 1000;
    lease_of(n, "GETLEASE a 1000", MISSING);
    replies(n, NIL, "SET a x LEASE %lld", first);
    tell(n, other);
    assert_true(keys_in(n) && keys_in(other));
    wall_ms += 60000;
    node_expire(n, 0, 1);
    node_expire(other, 0, 1);
    assert_int_equal(keys_in(n) + keys_in(other), 0);
}

static void a_new_lease_does_not_revive_the_last_one(void **state) {
    (void)state;
    says(n, "SET a x EX 50", OK);
    long long first = lease_of(n, "GETLEASE a 100 EARLY 99000", FRESH);
    says(n, "PURGE t", OK);
    wall_ms += 100;
    lease_of(n, "GETLEASE a 100 EARLY 99000", FRESH);
    replies(n, NIL, "SET a y LEASE %lld TAG t", first);
}

static void leases_and_purges_do_not_fill_a_small_node(void **state) {
    char line[64];
    (void)state;
    room_set(n, 200000, ROOM_ALLKEYS_LRU);
    for (int i = 0; i < 5000; i++) {
        snprintf(line, sizeof line, "GETLEASE k%d 3600000", i);
        lease_of(n, line, MISSING);
        replies(other, OK, "PURGE t%d", i);
        if (i % 1000 == 999) tell_shard(other, n, n->purges.shard, (uint64_t)i - 999, wall_ms);
    }
    for (int i = 0; i < 10; i++, wall_ms += 1000) {
        node_expire(n, 0, 1);
        gossip_step(n->gossip, &(struct gossip_event){.kind = GOSSIP_TICK}, node_now(n));
        room_make(n);
    }
    assert_true(room_make(n));
}

static void wrong_requests_get_no_lease(void **state) {
    (void)state;
    says(n, "SADD s a", ONE);
    says(n, "GETLEASE s 1000", WRONG);
    says(n, "STALE s", WRONG);
    says(n, "GETLEASE a 0", "-ERR the time must be 1 to 3600000 milliseconds\r\n");
    says(n, "GETLEASE a 1 LATE 1", SYNTAX);
    says(n, "REVOKE a EX 9", ZERO);
    says(n, "GETLEASE a 1000", MISSING NIL);
}

/* ---------------------------------------------------------------- expiries */

static void each_of_many_keys_is_removed_when_it_expires(void **state) {
    (void)state;
    for (int i = 0; i < 20000; i++) replies(n, OK, "SET k%d x PX %d", i, 1 + i * 7919 % 20000);
    for (int left = 19900; left >= 0; left -= 100) {
        wall_ms += 100;
        node_expire(n, 0, 1);
        assert_int_equal(node_database_counts(n, 0).keys, left);
    }
}

static void a_time_to_live_takes_20_bytes_at_most(void **state) {
    enum { KEYS = 100000 };
    uint64_t logs[2];
    (void)state;
    for (int i = 0; i < KEYS; i++, wall_ms++) {
        replies(n, OK, "SET k%06d %0*d", i, 16 + i % 64, 0);
        replies(other, OK, "SET k%06d %0*d EX 86400", i, 16 + i % 64, 0);
    }
    uint64_t without = node_mem_bytes(n, &logs[0]), with = node_mem_bytes(other, &logs[1]);
    assert_in_range((with - logs[1]) - (without - logs[0]), 8 * KEYS, 20 * KEYS);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        ON_A_NODE(a_purge_removes_all_values_with_its_tag),
        ON_A_NODE(later_values_stay_until_the_next_purge),
        ON_TWO_NODES(values_that_arrive_late_are_purged),
        ON_TWO_NODES(a_purge_is_later_than_all_tags_that_its_node_has_seen),
        ON_TWO_NODES(parts_that_arrive_after_their_key_was_removed_are_purged),
        ON_TWO_NODES(new_tags_do_not_save_old_members),
        ON_TWO_NODES(flushall_forgets_no_purge),
        ON_TWO_NODES(flushall_after_a_purge_spares_the_next_values_of_other_tags),
        ON_TWO_NODES(the_oldest_purges_become_one_of_all_tags),
        ON_TWO_NODES(purged_values_go_though_nobody_asks_for_them),
        ON_A_NODE(a_value_has_64_tags_at_most),
        ON_TWO_NODES(one_client_of_each_node_computes_a_missing_value),
        ON_A_NODE(the_others_get_the_stale_value),
        ON_A_NODE(a_value_is_refreshed_before_it_expires),
        cmocka_unit_test(a_value_that_was_invalidated_meanwhile_is_refused),
        ON_TWO_NODES(a_lease_ends_and_leaves_nothing),
        ON_A_NODE(a_new_lease_does_not_revive_the_last_one),
        ON_TWO_NODES(leases_and_purges_do_not_fill_a_small_node),
        ON_A_NODE(wrong_requests_get_no_lease),
        ON_A_NODE(each_of_many_keys_is_removed_when_it_expires),
        ON_TWO_NODES(a_time_to_live_takes_20_bytes_at_most),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
