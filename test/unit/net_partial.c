/* Commands on collections whose large elements are still in another region (net/engine/partial.h). */
#include "test/unit/net_far.h"

#include "net/decided/rule_change/keys.h"

/* The client d runs a script, in which L is a value that is too long to travel with its write. */
static void write_far(const char *script) {
    talk(&d, text_of("EVAL \"local c, L = redis.call, string.rep('x', 1000000) %s\" 0", script), "nil");
    pass_ms(TRIP_MS - 10);
    assert_true(atomic_load(&p->node->memory.ghosts));
}

static void cut(void) {
    is_cut = true;
    pass_ms(15000);
}

static void heal(void) {
    is_cut = false;
    pass_ms(15000);
}

static void the_other_fields_of_a_hash_are_read_and_written_throughout_a_partition(void **state) {
    (void)state;
    write_far("c('HSET', 'h', 'user', 'ann', 'n', 1, 'photo', L) c('EXPIRE', 'h', 25)");
    talk(&a, "HGET h user; HINCRBY h n 1", "ann :2");
    cut();
    talk(&a, "MULTI; HSET h cart 3; EXPIRE h 900 GT; EXEC", "+OK +QUEUED +QUEUED [:1 :1]");
    talk(&a, "HMGET h user none; HEXISTS h photo; HSETNX h photo v; HDEL h user", "[ann nil] :1 :0 :1");
    replies_within(2000, "HGETALL h", "[]");
    replies_within(2000, "HMGET h cart photo", "[nil nil]");
    replies_within(5000, "SADD h x", "-TRYAGAIN...");
    heal();
    all_say("HMGET h user n cart; HSTRLEN h photo; TTL h", "[nil 2 3] :1000000 :8...");
}

static void a_missing_field_is_replaced_or_deleted_without_its_value(void **state) {
    (void)state;
    write_far("for _, k in ipairs{'g', 'h', 'i', 'j'} do c('HSET', k, 'f', L) c('EXPIRE', k, 900) end");
    cut();
    talk(&a, "HSET g f v; HGETALL g; HDEL h f; EXISTS h; HSET h new v; PERSIST i; EXPIRE j 0", ":0 [f v] :1 :0 :1 :1 :1");
    heal();
    all_say("HGETALL g; HGETALL h; TTL h; TTL i; HSTRLEN i f; EXISTS j; TTL g", "[f v] [new v] :-1 :-1 :1000000 :0 :8...");
}

static void a_key_that_becomes_decided_leaves_no_merged_copy_although_a_field_is_missing(void **state) {
    (void)state;
    struct rule *rule = rule_new(bytes_str("|h"), bytes_str(""));
    write_far("for _, k in ipairs{'g', 'h'} do c('HSET', k, 'user', 'ann', 'photo', L) end");
    struct rule_keys sweep = {p->node, KEYS_MERGED, rule, RULE_DELETE, .fetches = true, .may_skip = true};
    struct buf none = {0};
    for (; rule_keys_step(&sweep, &none) != RULE_KEYS_DONE; pass_ms(100)) node_flush(p->node);
    rule_keys_fini(&sweep);
    buf_fini(&none);
    node_flush(p->node);
    rule_free(rule);
    pass_ms(15000);
    all_say("HLEN g; HLEN h", ":2 :0");
}

static void the_last_element_that_is_here_does_not_end_the_key(void **state) {
    (void)state;
    write_far("c('HSET', 'kh', 'a', 1, 'b', L) c('SADD', 'ks', 'a', L) c('RPUSH', 'kl', 'a', 'b', L) c('ZADD', 'kz', 1, 'a', 2, L)");
    talk(&a, "CONFIG SET notify-keyspace-events Egn", "+OK");
    answer(&b, "PSUBSCRIBE __keyevent*");
    talk(&a, "HDEL kh a; SREM ks a; LPOP kl 2; ZREM kz a; EXISTS kh ks kl kz", ":1 :1 [a b] :1 :4");
    talk(&a, "SADD ks c; ZADD kz 3 c", ":1 :1");
    all_say("HLEN kh; SCARD ks; LLEN kl; ZCARD kz", ":1 :2 :1 :2");
    talk(&b, "", "");
}

static void a_list_keeps_its_order_while_the_other_region_is_heard(void **state) {
    (void)state;
    write_far("c('RPUSH', 'l', 'first', L, 'last')");
    talk(&a, "RPUSH l own; LLEN l; LTRIM l 0 9; BLPOP l 0; LPOP l", ":4 :4 +OK [l first]");
    replies_within(2000, "", "xxx...");
    all_say("LRANGE l 0 -1", "[last own]");
}

static void a_list_goes_on_in_a_partition_and_loses_no_item(void **state) {
    (void)state;
    write_far("c('RPUSH', 'l', L, 'last')");
    cut();
    talk(&a, "RPUSH l own; LMOVE l taken LEFT LEFT; BLPOP l 0; LPOP l; BLPOP l 0", ":3 last [l own] nil");
    heal();
    replies_within(1000, "", "[l xxx...");
    all_say("EXISTS l", ":0");
}

static void a_client_with_a_token_pushes_behind_the_missing_item(void **state) {
    (void)state;
    char token[64];
    snprintf(token, sizeof token, "%s", answer(&a, "ANNEAL TOKEN"));
    talk(&a, text_of("ANNEAL AWAIT %s 100", token), ":1");
    write_far("c('RPUSH', 'l', L)");
    talk(&a, "RPUSH l own", "");
    replies_within(2000, "", ":2");
    all_say("LINDEX l 1", "own");
}

static void readers_of_a_stream_pass_over_no_entry(void **state) {
    (void)state;
    write_far("c('XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM') for i, v in ipairs{'a', L, 'c'} do c('XADD', 's', i, 'f', v) end");
    cut();
    talk(&a, "XADD s 4 f d; XLEN s; XREAD STREAMS s 0", "4-0 :4 [[s [[1-0 [f a]]]]]");
    talk(&a, "XREADGROUP GROUP g c STREAMS s >; XACK s g 1 4", "[[s [[1-0 [f a]] [4-0 [f d]]]]] :2");
    heal();
    talk(&a, "XREADGROUP GROUP g c COUNT 1 STREAMS s >", "[[s [[2-0 [f xxx...");
    talk(&a, "XREADGROUP GROUP g c STREAMS s >", "[[s [[3-0 [f c]]]]]");
}

static void a_script_uses_an_undeclared_hash_in_a_partition(void **state) {
    (void)state;
    write_far("c('HSET', 'job', 'data', L, 'name', 'resize') c('RPUSH', 'jobs', 'job')");
    cut();
    talk(&a, "EVAL \"local k = redis.call('LPOP', KEYS[1]) redis.call('HSET', k, 'at', 1) return redis.call('HGET', k, 'name')\" 1 jobs",
         "resize");
    heal();
    all_say("HLEN job", ":3");
}

static void a_tagged_hash_is_written_and_then_purged_as_a_whole(void **state) {
    (void)state;
    write_far("c('HSET', 'h', 'photo', L) c('TAG', 'h', 'ann')");
    cut();
    talk(&a, "PURGE bob; EXPIRE h 900", "+OK :1");
    talk(&a, "HSET h cart 1; HGET h cart; PURGE ann; HGET h cart", ":1 1 +OK nil");
    heal();
    all_say("EXISTS h", ":0");
}

static void a_logout_in_the_other_region_ends_a_hash_that_was_written_here(void **state) {
    (void)state;
    write_far("c('HSET', 'h', 'user', 'ann', 'photo', L)");
    cut();
    talk(&d, "REVOKE h EX 999", ":1");
    talk(&a, "HSET h cart 1; EXPIRE h 999", ":1 :1");
    heal();
    all_say("EXISTS h", ":0");
}

#define PUSH_LARGE "EVAL \"redis.call('RPUSH', 'l', string.rep('x', 1000000))\" 0"

/* Each node lacks an item when it hears of the DEL, so none can leave the expiry to a node with the whole key. */
static void items_that_survive_a_del_keep_their_expiry_although_no_node_has_all(void **state) {
    (void)state;
    talk(&a, "RPUSH l old; PEXPIREAT l 4000000000000", ":1 :1");
    pass_ms(1000);
    talk(&a, PUSH_LARGE, "nil");
    pass_ms(WAY_MS - 10);
    sites[2].late_ms = WAY_MS;
    talk(&e, "DEL l", ":1");
    pass_ms(30);
    talk(&d, PUSH_LARGE, "nil");
    all_say("LLEN l; PEXPIRETIME l", ":2 :4000000000000");
}

/* Each region lacks an item of the other one. The new key begins with a small item, and then with the large one. */
static void a_key_that_is_begun_anew_loses_only_its_expired_items_although_no_node_had_all(void **state) {
    (void)state;
    for (int begins_large = 0; begins_large < 2; begins_large++) {
        cut();
        talk(&a, "RPUSH l old; PEXPIRE l 500; " PUSH_LARGE, ":1 :1 nil");
        pass_ms(3000);
        answer(&d, begins_large ? PUSH_LARGE "; LPUSH l new" : "RPUSH l new; " PUSH_LARGE);
        for (is_cut = false; !atomic_load(&p->node->memory.ghosts);) pass_ms(1);
        pass_ms(WAY_MS - 10);
        replies_within(2000, "RPUSH l last", ":3");
        all_say("LLEN l; LINDEX l 0; TTL l", ":3 new :-1");
        talk(&a, "DEL l", ":1");
        pass_ms(1000);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        FAR(the_other_fields_of_a_hash_are_read_and_written_throughout_a_partition, ""),
        FAR(a_missing_field_is_replaced_or_deleted_without_its_value, ""),
        FAR(the_last_element_that_is_here_does_not_end_the_key, "final-deletes k 99"),
        FAR(a_list_keeps_its_order_while_the_other_region_is_heard, ""),
        FAR(a_list_goes_on_in_a_partition_and_loses_no_item, ""),
        FAR(a_client_with_a_token_pushes_behind_the_missing_item, ""),
        FAR(readers_of_a_stream_pass_over_no_entry, ""),
        FAR(a_script_uses_an_undeclared_hash_in_a_partition, ""),
        FAR(a_key_that_becomes_decided_leaves_no_merged_copy_although_a_field_is_missing, ""),
        FAR(a_tagged_hash_is_written_and_then_purged_as_a_whole, ""),
        FAR(a_logout_in_the_other_region_ends_a_hash_that_was_written_here, ""),
        FAR(items_that_survive_a_del_keep_their_expiry_although_no_node_has_all, ""),
        FAR(a_key_that_is_begun_anew_loses_only_its_expired_items_although_no_node_had_all, ""),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
