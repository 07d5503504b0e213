/* Each application has room of its own for revocations, and an administrator lists and ends them. */
#define _GNU_SOURCE
#include "lattice/invalidation/revoked.h"
#include "net/node/load_limit.h"
#include "test/unit/net_home.h"
#include "test/unit/net_tell.h"

#define RULES "final-deletes sess: 60 cart: 60\n"
#define MOST 800000
#define LIMITED RULES "maxmemory 800000\nmaxmemory-policy allkeys-lru\n"
#define NIL "$-1\r\n"
#define DONE "+OK\r\n"
#define says(home, lines, reply) assert_like(ask(home, "%s", lines), reply)

static struct home *const a = &homes[1], *const b = &homes[2], *const c = &homes[3];

static void open_all(const char *first, const char *others) {
    open_home(1, first), open_home(2, others), open_home(3, others);
    for (struct home *h = a; h <= c; h++)
        ask(h, "ACL SETUSER shop on >p ~* +@all -@dangerous\nACL SETUSER blog on >p ~* +@all\nACL SETUSER half on >p ~x* +@all");
    talk_ms(3000);
    talk_ms(2000);
}

static void close_all(void) {
    for (struct home *h = a; h <= c; h++) close_home(h);
}

static void live_s(int seconds) {
    while (seconds--) {
        talk_ms(1000);
        for (struct home *h = a; h <= c; h++) ask(h, "KEYS *"), node_expire(h->node, 0, 1);
    }
}

static void all_say(const char *lines, const char *reply) {
    live_s(8);
    for (struct home *h = a; h <= c; h++) says(h, lines, reply);
}

/* Revokes until the node refuses. */
static int flood(struct home *h, const char *user, int name_bytes) {
    static int made;
    int before = made;
    assert_like(ask(h, "AUTH %s p", user), DONE);
    while (*ask(h, "REVOKE {t}%0*d EX 9000", name_bytes, made) == ':') assert_true(++made - before < 20000);
    ask(h, "RESET");
    return made - before;
}

#define LOGS_OUT(home, key) says(home, "SET " key " v\nDEL " key " " key "?\nSET " key " v", DONE ":1\r\n" NIL)

/* ------------------------------------------------------------------- quotas */

TEST(an_application_that_has_used_its_memory_on_all_nodes_blocks_no_other) {
    open_all(LIMITED, LIMITED);
    for (struct home *h = a; h <= c; h++) assert_true(flood(h, "shop", 9) > 400);
    live_s(3);
    assert_like(await(b, "FLUSHALL"), DONE);
    live_s(3);
    assert_int_equal(flood(c, "shop", 9), 0);
    assert_true(flood(c, "blog", 9) > 400);
    for (int i = 0; *ask(c, "DEL cart:%d", i) == ':'; i++) assert_true(i < 2000);
    LOGS_OUT(c, "sess:1");
    close_all();
}

TEST(an_application_that_has_filled_a_shard_blocks_no_other) {
    open_all(RULES, RULES);
    assert_int_equal(flood(a, "shop", 9), 2048);
    ask(a, "AUTH shop p");
    for (int i = 0; !strchr(ask(a, "SET {t}k%d v\nREVOKE {t}k%d EX 60", i, i), '-'); i++) assert_true(i < 16384);
    ask(a, "RESET");
    live_s(8); /* the shard goes in slices, and these nodes take ten steps a second */
    LOGS_OUT(a, "sess:{t}1");
    LOGS_OUT(b, "sess:{t}2");
    assert_int_equal(flood(b, "shop", 9), 0);
    close_all();
}

TEST(many_applications_together_keep_to_the_bound_and_leave_room) {
    open_all(LIMITED, LIMITED);
    for (char user[] = "a"; *user < 'i'; ++*user) {
        ask(a, "ACL SETUSER %s on >p ~* +@all", user);
        assert_true(flood(a, user, 9) > 0);
    }
    assert_in_range(info(a, "bookkeeping_revocations_bytes"), MOST / 4, MOST * 3 / 8);
    close_all();
}

TEST(one_command_cannot_pass_the_quota) {
    open_all(RULES "maxmemory 100000\nmaxmemory-policy allkeys-lru\n", RULES);
    struct buf keys = {0};
    for (int i = 0; i < 300; i++) buf_printf(&keys, " cart:%d", i);
    assert_like(ask(a, "REVOKE%.*s EX 9", (int)keys.len, keys.data), "-ERR revocations take~");
    assert_like(ask(a, "DEL%.*s", (int)keys.len, keys.data), "-ERR revocations take~");
    buf_fini(&keys);
    close_all();
}

TEST(a_node_without_a_limit_takes_no_more_than_a_small_member_can_keep) {
    open_all(RULES "maxmemory 8mb\nmaxmemory-policy allkeys-lru\n", RULES);
    flood(b, "shop", 3000);
    live_s(2);
    assert_in_range(info(a, "bookkeeping_revocations_bytes"), 1000000, 1100000);
    LOGS_OUT(a, "sess:1");
    LOGS_OUT(b, "sess:2");
    close_all();
}

TEST(revocations_do_not_outgrow_a_node_that_evicts_nothing) {
    open_all(RULES "maxmemory 800000\n", RULES);
    flood(a, "shop", 3000);
    assert_in_range(info(a, "used_memory"), MOST, MOST + MOST / 8);
    says(a, "DEL sess:1", ":0\r\n");
    close_all();
}

TEST(a_node_that_another_application_has_filled_takes_logouts) {
    open_all(RULES "maxmemory 800000\n", RULES);
    for (int i = 0; i < 2000; i++) ask(a, "DEL sess:old%d", i);
    flood(a, "shop", 3000);
    for (int i = 0; i < 50; i++) assert_like(ask(a, "DEL sess:%d", i), ":0\r\n");
    close_all();
}

TEST(names_with_the_same_hash_do_not_block_each_other) {
    char twin[16] = "", options[200];
    for (int i = 0; owner_of_user(bytes_str(twin)) != owner_of_user(bytes_str("shop")); i++) snprintf(twin, sizeof twin, "u%d", i);
    snprintf(options, sizeof options, LIMITED "final-deletes shop 60 %s 60\n", twin);
    open_all(options, options);
    ask(a, "ACL SETUSER %s on >p ~* +@all", twin);
    flood(a, twin, 9);
    says(a, "AUTH shop p\nREVOKE k EX 9\nRESET", DONE ":0\r\n~");
    assert_like(await(a, "UNREVOKE * USER shop"), "-ERR another user~");
    assert_like(await(a, "UNREVOKE k"), ":1\r\n");
    close_all();
    open_all(options, options);
    for (int i = 0; *ask(a, "DEL %s:%d", twin, i) == ':'; i++) assert_true(i < 2000);
    LOGS_OUT(a, "shop:1");
    close_all();
}

/* ------------------------------------------------------- listing and ending */

TEST(revocations_are_listed_and_ended_by_database_pattern_user_and_rights) {
    open_all(RULES, RULES);
    ask(a, "AUTH shop p\nREVOKE x1 y1 EX 100\nRESET\nDEL sess:1\nSELECT 1\nREVOKE x2 EX 100\nRESET");
    talk_ms(100);
    says(b, "REVOCATIONS 0 MATCH x*", "*2\r\n$1\r\n0\r\n*1\r\n*3\r\n$2\r\nx1\r\n:100\r\n$4\r\nshop\r\n");
    says(b, "REVOCATIONS 0 USER default", "*2\r\n$1\r\n0\r\n*1\r\n*3\r\n$6\r\nsess:1\r\n:60\r\n$7\r\ndefault\r\n");
    says(b, "REVOCATIONS 0 COUNT 0\nUNREVOKE * USER\nUNREVOKE a b c", "-ERR syntax~-ERR syntax~-ERR syntax~");
    says(b, "AUTH shop p\nUNREVOKE *\nREVOCATIONS 0", DONE "-NOPERM~-NOPERM~");
    says(b, "AUTH half p\nREVOCATIONS 0\nUNREVOKE *\nRESET", DONE "*2\r\n$1\r\n0\r\n*1\r\n~:1\r\n+RESET\r\n");
    says(b, "ACL DELUSER shop\nUNREVOKE * USER shop", ":1\r\n:1\r\n");
    all_say("MSET x1 v y1 v\nSET sess:1 v\nSELECT 1\nSET x2 v", DONE NIL DONE NIL);
    close_all();
}

TEST(ending_gives_the_quota_back_at_once_and_the_memory_later) {
    open_all(LIMITED, LIMITED);
    int count = flood(a, "shop", 9);
    live_s(1);
    assert_int_equal(strtol(await(b, "UNREVOKE *") + 1, NULL, 10), count);
    live_s(1);
    says(a, "AUTH shop p\nREVOKE k EX 1\nRESET", DONE ":0\r\n~");
    live_s(150);
    for (struct home *h = a; h <= c; h++) assert_int_equal(info(h, "bookkeeping_revocations_bytes"), 0);
    close_all();
}

TEST(in_one_millisecond_the_last_command_counts) {
    open_all(RULES, RULES);
    for (int i = 0; i < 3; i++) says(a, "REVOKE k EX 900\nSET k v\nUNREVOKE k\nSET k v", ":#\r\n" NIL ":1\r\n" DONE);
    all_say("GET k", "$1\r\nv\r\n");
    close_all();
}

TEST(a_copy_of_an_ended_revocation_does_not_count_but_a_new_logout_does) {
    open_all(RULES, RULES);
    ask(a, "REVOKE k l m EX 900");
    live_s(1);
    c->cut_off = true;
    says(a, "UNREVOKE *\nMSET k v l v\nREVOKE m EX 2", ":3\r\n" DONE ":0\r\n");
    live_s(3);
    says(a, "SET m v", DONE);
    says(c, "FLUSHALL\nREVOKE l EX 500", DONE ":0\r\n");
    c->cut_off = false;
    all_say("MGET k l m", "*3\r\n$1\r\nv\r\n" NIL "$1\r\nv\r\n");
    live_s(150);
    all_say("SET k w\nSET l w\nSET m w", DONE NIL DONE);
    close_all();
}

TEST(an_import_lifts_its_own_revocation_and_no_concurrent_one_of_a_client) {
    open_all(RULES, RULES);
    c->cut_off = true;
    ask(c, "DEL sess:met sess:late");
    live_s(1);
    a->session->import_mode = IMPORT_FINAL;
    says(a, "DEL sess:met sess:late sess:own\nMSET sess:late v sess:own v", ":0\r\n" DONE);
    c->cut_off = false;
    live_s(8);
    says(a, "SET sess:met v\nDEL sess:own\nSET sess:own w", "-REVOKED~:1\r\n" DONE);
    a->session->import_mode = IMPORT_NOT;
    all_say("GET sess:late\nSET sess:late v\nSET sess:met v\nGET sess:own", NIL NIL NIL "$1\r\nw\r\n");
    close_all();
}

TEST(a_write_from_before_the_end_stays_void) {
    open_all(RULES, RULES);
    c->cut_off = true;
    ask(a, "REVOKE k EX 900");
    ask(c, "SET k old");
    live_s(1);
    says(a, "UNREVOKE k", ":1\r\n");
    c->cut_off = false;
    all_say("GET k", NIL);
    close_all();
}

TEST(a_write_after_the_end_survives_on_a_node_that_hears_its_writer_first) {
    open_all(RULES, RULES);
    ask(a, "REVOKE k EX 900");
    live_s(1);
    says(a, "UNREVOKE k", ":1\r\n");
    step_home(a), step_home(b);
    c->frames.len = 0;
    says(b, "SET k v", DONE);
    step_home(b), step_home(c);
    says(c, "GET k", "$1\r\nv\r\n");
    all_say("GET k", "$1\r\nv\r\n");
    close_all();
}

TEST(stored_data_that_skip_the_end_of_a_revocation_keep_the_later_write) {
    open_all(RULES, RULES);
    struct home *loads = open_home(0, "");
    ask(a, "REVOKE k EX 900");
    tell_at(a->node, loads->node, node_now(a->node).wall_ms);
    says(a, "UNREVOKE k\nSET k v", ":1\r\n" DONE);
    uint32_t index = node_shard_of(a->node, bytes_str("k"));
    struct shard *shard = a->node->shards[index];
    node_lock(a->node, index);
    shard_delete(shard, shard_ref(shard, bytes_str(DATABASE_HEAD "\376" DATABASE_HEAD "\376k")), node_now(a->node).wall_ms); /* the lift */
    node_unlock(a->node, index);
    tell_at(a->node, loads->node, node_now(a->node).wall_ms);
    assert_true(node_finish_load(loads->node, &(struct buf){0}));
    says(loads, "GET k", "$1\r\nv\r\n");
    close_home(loads);
    close_all();
}

TEST(a_removed_lift_cancels_no_revocation_from_a_clock_that_has_gone_back) {
    open_all(RULES, RULES);
    struct home *late = open_home(0, "");
    int64_t now_ms = node_now(a->node).wall_ms;
    struct key_ref ref;
    uint32_t index = node_locate(a->node, bytes_str("k"), &ref);
    struct shard *shard = a->node->shards[index];
    node_lock(a->node, index);
    shard_revoke(shard, ref, now_ms + 900000, OWNER_UNKNOWN, now_ms + 500000);
    node_unlock(a->node, index);
    says(a, "UNREVOKE k", ":1\r\n");
    tell_at(a->node, late->node, now_ms);
    node_lock(a->node, index);
    shard_delete(shard, shard_ref(shard, bytes_str(DATABASE_HEAD "\376" DATABASE_HEAD "\376k")), now_ms); /* the lift */
    revoked_tidy(shard, now_ms);
    node_unlock(a->node, index);
    says(a, "REVOKE k EX 900", ":0\r\n");
    tell_at(a->node, late->node, node_now(a->node).wall_ms);
    says(late, "SET k v", NIL);
    close_home(late);
    close_all();
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_application_that_has_used_its_memory_on_all_nodes_blocks_no_other),
        cmocka_unit_test(an_application_that_has_filled_a_shard_blocks_no_other),
        cmocka_unit_test(many_applications_together_keep_to_the_bound_and_leave_room),
        cmocka_unit_test(one_command_cannot_pass_the_quota),
        cmocka_unit_test(a_node_without_a_limit_takes_no_more_than_a_small_member_can_keep),
        cmocka_unit_test(revocations_do_not_outgrow_a_node_that_evicts_nothing),
        cmocka_unit_test(revocations_are_listed_and_ended_by_database_pattern_user_and_rights),
        cmocka_unit_test(ending_gives_the_quota_back_at_once_and_the_memory_later),
        cmocka_unit_test(in_one_millisecond_the_last_command_counts),
        cmocka_unit_test(a_copy_of_an_ended_revocation_does_not_count_but_a_new_logout_does),
        cmocka_unit_test(an_import_lifts_its_own_revocation_and_no_concurrent_one_of_a_client),
        cmocka_unit_test(a_write_from_before_the_end_stays_void),
        cmocka_unit_test(a_write_after_the_end_survives_on_a_node_that_hears_its_writer_first),
        cmocka_unit_test(stored_data_that_skip_the_end_of_a_revocation_keep_the_later_write),
        cmocka_unit_test(a_removed_lift_cancels_no_revocation_from_a_clock_that_has_gone_back),
        cmocka_unit_test(a_node_that_another_application_has_filled_takes_logouts),
        cmocka_unit_test(names_with_the_same_hash_do_not_block_each_other),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
