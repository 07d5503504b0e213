/* Members that come back after they were declared gone (gossip/replication/grace.c, net/node/dropped_data.h). */
#define _GNU_SOURCE
#include "gossip/services/before_stop.h"
#include "net/node/dropped_data.h"
#include "test/unit/net_home.h"

#define LIMITED "maxmemory 400000\nmaxmemory-policy noeviction\n"
#define NIL "$-1\r\n"
#define EACH_HOME(h) for (struct home * (h) = a; (h) <= c; (h)++)

static struct home *const a = &homes[1], *const b = &homes[2], *const c = &homes[3];

static void live_s(int seconds) {
    for (int i = 0; i < 5 * seconds; i++) {
        talk_ms(200);
        EACH_HOME(h) node_expire(h->node, 0, 1);
    }
}

static void open_all(const char *options) {
    for (int number = 1; number <= 3; number++) open_home(number, options);
    live_s(3);
}

static void cut_off(void) {
    live_s(1);
    c->cut_off = true;
}

static void forget(const char *how) {
    live_s(12);
    assert_string_equal(ask(a, "ANNEAL FORGET 3 %s", how), "+OK\r\n");
    live_s(2);
}

static void come_back(int times_resynced) {
    c->cut_off = false;
    live_s(15);
    EACH_HOME(h) {
        assert_int_equal(info(h, "gossip_resets"), h == c ? times_resynced : 0);
        assert_int_equal(info(h, "gossip_audit_mismatches") + info(h, "members_in_grace"), 0);
        assert_int_equal(gossip_digest(h->node->gossip, -1), gossip_digest(a->node->gossip, -1));
    }
}

#define assert_all_say(command, reply) EACH_HOME(h) assert_string_equal(ask(h, command), reply)

static void close_all(void) { EACH_HOME(h) close_home(h); }

TEST(a_forgotten_member_brings_its_writes_and_deletes) {
    open_all("");
    ask(c, "SET old 1\nSADD set x y\nRPUSH list x y\nSET page 1 TAG t\nSET sess 1\nSELECT 1\nSET flushed 1\nSELECT 0");
    cut_off();
    ask(c, "DEL old\nSREM set x\nLPOP list\nPURGE t\nREVOKE sess EX 999\nSELECT 1\nFLUSHDB\nSELECT 0\nHSET new f 1\nSET both c");
    forget("");
    ask(a, "SET both a\nSET sess 2");
    live_s(40);
    assert_int_equal(info(b, "members_in_grace"), 1);
    come_back(0);
    assert_all_say("EXISTS old page sess\nSCARD set\nLLEN list\nHLEN new\nGET both", ":0\r\n:1\r\n:1\r\n:1\r\n$1\r\na\r\n");
    assert_all_say("SELECT 1\nDBSIZE", "+OK\r\n:0\r\n");
    close_all();
}

TEST(its_increments_count_once_and_only_their_resets_are_kept) {
    open_all("");
    ask(c, "INCRBY kept 5\nINCRBY deleted 5");
    cut_off();
    ask(c, "INCRBY kept 3\nINCRBY deleted 3");
    forget("");
    ask(a, "INCR kept\nDEL deleted");
    for (int i = 0; i < 200; i++) ask(a, "INCR n%d\nDEL n%d", i, i);
    live_s(40);
    assert_in_range(info(a, "bookkeeping_resets_bytes"), 1, 1000);
    come_back(0);
    assert_all_say("GET kept\nGET deleted", "$1\r\n9\r\n$1\r\n3\r\n");
    assert_int_equal(info(a, "bookkeeping_resets_bytes"), 0);
    close_all();
}

TEST(keys_and_fields_that_it_has_prolonged_are_there_and_newer_ones_are_not_held) {
    open_all("");
    ask(a, "SET sess 1 EX 20\nSET ended 1 EX 20\nHSET h f 1 g 1\nHEXPIRE h 20 FIELDS 1 f");
    cut_off();
    ask(c, "EXPIRE sess 999\nHEXPIRE h 999 FIELDS 1 f");
    forget("");
    for (int i = 0; i < 100; i++) ask(a, "SET newer%d 1 EX 1", i);
    live_s(40);
    assert_in_range(info(a, "expired_keys_held"), 2, 3);
    come_back(0);
    assert_all_say("EXISTS sess\nEXISTS ended\nHLEN h", ":1\r\n:0\r\n:2\r\n");
    assert_int_equal(info(a, "expired_keys_held"), 0);
    close_all();
}

TEST(a_revocation_that_has_ended_long_ago_wins_against_its_write) {
    open_all("");
    cut_off();
    ask(a, "REVOKE login EX 5");
    ask(c, "SET login 1");
    forget("");
    live_s(100);
    come_back(0);
    assert_all_say("GET login", NIL);
    close_all();
}

TEST(two_sides_that_have_forgotten_each_other_merge) {
    open_all("");
    cut_off();
    forget("");
    assert_string_equal(ask(c, "ANNEAL FORGET 1\nANNEAL FORGET 2"), "+OK\r\n+OK\r\n");
    EACH_HOME(h) ask(h, "INCR n");
    live_s(40);
    come_back(0);
    assert_all_say("GET n", "$1\r\n3\r\n");
    close_all();
}

static enum status open_file(void *file, const char *name, int *handle) { return buf_put_str(file, name), *handle = 0, STATUS_OK; }
static enum status append(void *file, int handle, struct bytes bytes) { return (void)handle, buf_put_bytes(file, bytes), STATUS_OK; }
static enum status sync_file(void *file, int handle) { return (void)file, (void)handle, STATUS_OK; }
static void close_file(void *file, int handle) { (void)file, (void)handle; }

static bool have_saved(const char *text) {
    struct buf file = {0};
    EACH_HOME(h) {
        dropped_data_save_to(h->node->dropped_data, &(struct disk_port){open_file, close_file, append, sync_file, .self = &file});
        dropped_data_step(h->node->dropped_data);
        dropped_data_save_to(h->node->dropped_data, NULL);
    }
    bool has = file.len && memmem(file.data, file.len, text, strlen(text));
    buf_fini(&file);
    return has;
}

TEST(full_nodes_keep_the_floors_of_an_absent_member_and_its_later_increments_count) {
    for (int is_gone = 0; is_gone < 2; is_gone++, close_all()) {
        open_all(LIMITED);
        for (int i = 0; i < 1200; i++) ask(c, "INCRBY n%d 5", i);
        cut_off();
        ask(c, "INCR n0\nINCR n1");
        if (is_gone) forget("");
        for (int i = 1; i < 1200; i++) ask(a, "DEL n%d", i);
        for (int turn = 0; turn < 4; turn++, live_s(4))
            for (int i = 0; i < 1500; i++) ask(a, "SET k%d:%d %0100d", turn, i, i);
        assert_int_equal(info(a, "bookkeeping_resets_bytes") + info(a, "gossip_members_given_up"), 0);
        come_back(0);
        assert_all_say("GET n0\nGET n1\nGET n2", "$1\r\n6\r\n$1\r\n1\r\n" NIL);
    }
}

TEST(a_member_that_full_nodes_expel_loses_only_increments_of_counters_that_they_have_deleted) {
    open_all("maxmemory-policy volatile-lru\n");
    for (int i = 0; i < 5500; i++) ask(c, "DECR old%d", i);
    for (int i = 0; i < 1200; i++) ask(c, "INCRBY n%d 5", i);
    for (int i = 0; i < 1000; i++) ask(a, "SET k%d %0100d", i, i);
    live_s(2);
    EACH_HOME(h) ask(h, "CONFIG SET maxmemory 400000");
    live_s(2);
    cut_off();
    ask(c, "CONFIG SET maxmemory 0\nINCR n0\nINCR n1\nSET new 1");
    for (int i = 0; i < 5500; i++) ask(a, "DEL old%d", i); /* these take all the room for compact floors */
    live_s(8);
    for (int i = 1; i < 1200; i++) ask(a, "DEL n%d", i);
    live_s(16);
    assert_true(info(a, "gossip_members_given_up") + info(b, "gossip_members_given_up"));
    come_back(0);
    assert_all_say("GET n0\nGET n1\nGET n2\nEXISTS new", "$1\r\n6\r\n" NIL NIL ":1\r\n");
    assert_true(info(a, "late_counts_dropped") + info(b, "late_counts_dropped"));
    assert_true(have_saved("\002n1"));
    close_all();
}

TEST(a_member_that_resyncs_keeps_its_revocations_and_purges) {
    open_all("");
    ask(a, "SET sess 1\nSET page 1 TAG t");
    cut_off();
    ask(c, "REVOKE sess EX 999\nPURGE t\nSET new 1");
    forget("FINAL");
    come_back(1);
    assert_all_say("EXISTS sess page new", ":0\r\n");
    close_all();
}

TEST(a_member_that_resyncs_repeats_its_deletes_of_keys_that_no_node_has_written_since) {
    for (int away_s = 0; away_s <= 150; away_s += 150) { /* then its replica is retired */
        open_all("");
        ask(a, "MSET of-a 1 again 1 changed 1\nHSET grown f 1\nINCR n");
        ask(c, "HSET of-c f 1\nEXPIRE of-c 999\nSET kept 1");
        cut_off();
        ask(c, "DEL of-a of-c again grown n\nSET changed 2");
        forget("FINAL");
        ask(a, "MSET again 2 new 1\nHSET grown g 1");
        live_s(away_s);
        come_back(1);
        assert_all_say("EXISTS of-a of-c\nEXISTS again changed kept new\nHLEN grown\nGET n", ":0\r\n:4\r\n:2\r\n" NIL);
        close_all();
    }
}

TEST(a_member_that_resyncs_brings_back_no_revocation_that_was_ended) {
    open_all("");
    EACH_HOME(h) ask(h, "REVOKE of%d EX 9999", (int)(h - a));
    live_s(3);
    cut_off();
    ask(c, "REVOKE late EX 9999");
    forget("FINAL");
    assert_string_equal(ask(a, "UNREVOKE *\nMSET of0 1 of1 1 of2 1 late 1"), ":3\r\n+OK\r\n");
    live_s(2);
    close_home(b);
    open_home(2, "");
    live_s(200);
    assert_int_equal(info(a, "bookkeeping_revocations_bytes"), 0);
    come_back(1);
    assert_all_say("EXISTS of0 of1 of2\nEXISTS late", ":3\r\n:0\r\n");
    close_all();
}

static void pass_a_week(void) { clock_us += INT64_C(7) * 86400 * 1000000; }

static void restart_often(void) {
    for (int i = 0; i < 40; i++) {
        close_home(b);
        open_home(2, LIMITED);
        ask(b, "INCR n");
        live_s(2);
    }
}

static void revoke_much(void) {
    for (int i = 0; i < 1500; i++) ask(a, "REVOKE sess%d EX 1", i);
}

TEST(the_grace_period_ends_when_it_costs_too_much) {
    void (*const costs[])(void) = {pass_a_week, restart_often, revoke_much};
    for (size_t i = 0; i < sizeof costs / sizeof *costs; i++) {
        open_all("maxmemory 400000\nmaxmemory-policy allkeys-lru\n");
        cut_off();
        forget("");
        costs[i]();
        live_s(15);
        assert_int_equal(info(a, "members_in_grace") + info(b, "members_in_grace"), 0);
        come_back(1);
        close_all();
    }
}

TEST(a_node_that_leaves_takes_no_writes_unless_that_fails) {
    open_all("shutdown-timeout 1\n");
    cut_off();
    ask(c, "SET k 1");
    assert_like(await(c, "ANNEAL LEAVE"), "-ERR this node has not left~");
    assert_string_equal(ask(c, "SET k 2"), "+OK\r\n");
    come_back(0);
    assert_string_equal(await(c, "ANNEAL LEAVE"), "+OK\r\n");
    assert_like(ask(c, "SET k 3"), "-TRYAGAIN ~");
    assert_all_say("GET k", "$1\r\n2\r\n");
    close_all();
}

TEST(the_removal_of_an_expired_key_is_no_write_that_a_stop_loses) {
    open_all("");
    ask(c, "SET k 1 EX 3");
    live_s(2);
    c->cut_off = true;
    live_s(2);
    struct before_stop *before_stop = before_stop_new(c->node->gossip);
    assert_int_equal(expire_early(c->node, 1000), 1);
    assert_int_equal(before_stop_look(before_stop).unconfirmed, 0);
    ask(c, "SET k 2");
    assert_true(before_stop_look(before_stop).unconfirmed);
    before_stop_free(before_stop);
    close_all();
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_forgotten_member_brings_its_writes_and_deletes),
        cmocka_unit_test(its_increments_count_once_and_only_their_resets_are_kept),
        cmocka_unit_test(keys_and_fields_that_it_has_prolonged_are_there_and_newer_ones_are_not_held),
        cmocka_unit_test(a_revocation_that_has_ended_long_ago_wins_against_its_write),
        cmocka_unit_test(two_sides_that_have_forgotten_each_other_merge),
        cmocka_unit_test(full_nodes_keep_the_floors_of_an_absent_member_and_its_later_increments_count),
        cmocka_unit_test(a_member_that_full_nodes_expel_loses_only_increments_of_counters_that_they_have_deleted),
        cmocka_unit_test(a_member_that_resyncs_keeps_its_revocations_and_purges),
        cmocka_unit_test(the_grace_period_ends_when_it_costs_too_much),
        cmocka_unit_test(a_node_that_leaves_takes_no_writes_unless_that_fails),
        cmocka_unit_test(the_removal_of_an_expired_key_is_no_write_that_a_stop_loses),
        cmocka_unit_test(a_member_that_resyncs_repeats_its_deletes_of_keys_that_no_node_has_written_since),
        cmocka_unit_test(a_member_that_resyncs_brings_back_no_revocation_that_was_ended),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
