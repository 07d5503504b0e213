/* A node in the middle of a large merge, and the work that names no keys to the gate. */
#include "gossip/replication/replication.h"
#include "lattice/cache/reclaim.h"
#include "lattice/transfer/key_history.h"
#include "lattice/merging/merging.h"
#include "lattice/replication/state.h"
#include "net/clients/waiters.h"
#include "net/node/invalidations.h"
#include "net/node/reclaim.h"
#include "test/unit/net_talk.h"
#include "test/unit/net_tell.h"

enum { FILLERS = 9000 };

static struct merge *merge;
static struct shard *shard;
static uint32_t shard_index;

static struct key_ref ref_of(const char *name) { return shard_ref(shard, bytes_str(name)); }

static void begin_merge_from(struct node *peer) {
    const struct shard_summary nothing = {0};
    struct wire_writer w;
    struct wire_reader r;
    struct buf message = {0};
    wire_init(&w, peer->replicas);
    shard_lock(peer->shards[shard_index]);
    while (replication_of(peer->shards[shard_index])->log.count) shard_log_drop(peer->shards[shard_index]);
    assert_int_equal(shard_write_answer(peer->shards[shard_index], &w, &nothing), STATUS_OK);
    shard_unlock(peer->shards[shard_index]);
    wire_finish(&w, &message);
    assert_int_equal(wire_open(&r, buf_bytes(&message), p->node->replicas), STATUS_OK);
    merge = merge_new(shard, (struct merge_listener){0});
    shard_lock(shard);
    assert_true(merge_read_last_piece(merge, shard_glance(shard), &r, &nothing));
    assert_int_equal(merge_begin(merge, &r, mono_us / 1000), STATUS_OK);
    assert_true(shard_is_merging(shard));
    shard_unlock(shard);
    wire_close(&r);
    wire_fini(&w);
    buf_fini(&message);
}

/* The node has {t}k-old. The answer renames it to {t}k-new. */
static int begin(void **state) {
    struct client writer;
    place_number = 1;
    begin_talk(state);
    shard_index = node_shard_of(p->node, bytes_str("{t}"));
    shard = p->node->shards[shard_index];
    place_number = 2;
    struct place_to_be *peer = open_place("");
    come(&writer, &peer->worker, 1);
    talk(&writer, "SET {t}k-old v", "+OK");
    tell_at(peer->node, p->node, mono_us / 1000);
    for (int i = 0; i < FILLERS; i++) talk(&writer, text_of("SET {t}%d v", i), "+OK");
    talk(&writer, "RENAME {t}k-old {t}k-new", "+OK");
    begin_merge_from(peer->node);
    go(&writer);
    close_place(peer);
    return 0;
}

static void finish_merge(void) {
    shard_lock_merged(shard);
    shard_unlock(shard);
}

static int end(void **state) {
    finish_merge();
    merge_free(merge);
    return end_talk(state);
}

static void a_transaction_lists_the_keys_that_it_reads(void **state) {
    (void)state;
    talk(&a, "MULTI; GET {t}k-old; KEYS {t}k-*; DBSIZE; EXEC", "... [nil [{t}k-new] :9001]");
}

static void a_script_can_read_the_keys_that_it_lists(void **state) {
    (void)state;
    talk(&a, "EVAL \"return redis.call('GET', redis.call('KEYS', '{t}k-*')[1])\" 0", "v");
}

static void undeclared_keys_are_merged(void **state) {
    (void)state;
    talk(&a, "EVAL \"return redis.call('MGET', '{t}k-old', '{t}k-new')\" 0", "[nil v]");
    talk(&a, "RPUSH list 7; SORT list GET {t}*", ":1 [v]");
}

/* Otherwise a leaf that has seen the logout would accept the session from a member that lacks it. */
static void the_history_of_a_merged_key_has_its_removal(void **state) {
    struct vclock dots = {0};
    (void)state;
    talk(&a, "GET {t}k-old", "nil");
    shard_lock(shard);
    shard_key_history(shard, ref_of("{t}k-old").hash, &dots);
    bool has_removal = vclock_covers(&dots, shard_applied(shard));
    shard_unlock(shard);
    vclock_fini(&dots);
    assert_true(has_removal);
}

static void a_logout_from_another_region_does_not_wait(void **state) {
    uint64_t now_ms = (uint64_t)mono_us / 1000;
    struct express_copy copy = {EXPRESS_REVOKE, shard_index, bytes_str("{t}k-new"), now_ms + 60000, now_ms << 16};
    (void)state;
    assert_true(node_apply_invalidation(p->node, &copy, &(bool){false}));
    talk(&a, "GET {t}k-new", "nil");
    finish_merge();
    talk(&a, "SET {t}k-new v", "nil");
    talk(&b, "DBSIZE", ":9000");
}

static void blocked_clients_can_be_woken(void **state) {
    (void)state;
    assert_true(waiters_try_wake(p->host.waiters));
}

/* A full node tries after each step of gossip, so each answer would bring a new question to all peers. */
static void a_reclaim_that_waits_for_the_merge_asks_for_no_digests(void **state) {
    (void)state;
    shard_lock(shard);
    reclaim_later(shard, ref_of("{t}k-old").hash, LEAVES_EXPIRED);
    shard_unlock(shard);
    assert_false(node_reclaim(p->node, true));
    assert_false(node_reclaim(p->node, false));
    assert_false(p->node->gossip->replication->digests.ask_acks);
}

static void an_expiry_is_announced_during_the_merge(void **state) {
    (void)state;
    talk(&a, "CONFIG SET notify-keyspace-events Ex; SET {t}brief v PX 100", "+OK +OK");
    talk(&b, "SUBSCRIBE __keyevent@0__:expired", "[subscribe __keyevent@0__:expired :1]");
    mono_us += 200000;
    assert_int_equal(node_expire(p->node, 0, 1), 0);
    talk(&b, "", "[message __keyevent@0__:expired {t}brief]");
    finish_merge();
    assert_int_equal(node_expire(p->node, 0, 1), 1);
    talk(&b, "PING", "[pong '']");
}

#define MERGING(test) cmocka_unit_test_setup_teardown(test, begin, end)

int main(void) {
    const struct CMUnitTest tests[] = {
        MERGING(a_transaction_lists_the_keys_that_it_reads),
        MERGING(a_script_can_read_the_keys_that_it_lists),
        MERGING(undeclared_keys_are_merged),
        MERGING(the_history_of_a_merged_key_has_its_removal),
        MERGING(a_logout_from_another_region_does_not_wait),
        MERGING(blocked_clients_can_be_woken),
        MERGING(a_reclaim_that_waits_for_the_merge_asks_for_no_digests),
        MERGING(an_expiry_is_announced_during_the_merge),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
