/* Every allocation of every form of key can move, in slices of any size, and clients see no change. */
#define _GNU_SOURCE
#include <malloc.h>

#include "lattice/access/defrag.h"
#include "sim/recount/shard.h"
#include "lattice/replication/reserved.h"
#include "lattice/storage/state.h"
#include "test/unit/net_home.h"

#define EACH(count, command) "EVAL \"for i = 1, " #count " do redis.call(" command ") end\" 0\n"

static const char WRITES[] = EACH(200, "'SET', 'k' .. i, i, 'EX', 1000") EACH(3, "'HSET', 'small', i, i") EACH(200, "'SADD', 'set', i")
    EACH(200, "'HINCRBY', 'counts', i, i") EACH(300, "'ZINCRBY', 'ranks', i % 7, i") EACH(20, "'ZREM', 'ranks', i")
        EACH(400, "'RPUSH', 'list', ('x'):rep(i)") EACH(300, "'XADD', 'stream', '*', 'f', ('x'):rep(i)")
            EACH(100, "'HSETEX', 'terms', 'EX', 1000 + i, 'FIELDS', 1, i, i") EACH(3, "'APPEND', 'long', ('x'):rep(900)");
static const char MORE[] = "XGROUP CREATE stream g 0\nXREADGROUP GROUP g c COUNT 50 STREAMS stream >\nREVOKE k9 EX 100\n"
                           "SELECT 5\nSET other 5\nSELECT 3\nSET other 3\nSELECT 0";
static const char READS[] = "MGET k1 k9 k200 long\nHGETALL small\nSMEMBERS set\nHGETALL counts\nZRANGE ranks 0 -1 WITHSCORES\n"
                            "ZRANK ranks 99\nLRANGE list 0 -1\nXRANGE stream - +\nXPENDING stream g\nHGETALL terms\n"
                            "HTTL terms FIELDS 1 7\nSELECT 3\nGET other\nSELECT 0";

static void *move_and_wipe(void *count, void *piece) {
    size_t size = malloc_usable_size(piece);
    void *fresh = memcpy(mem_alloc(size), piece, size);
    explicit_bzero(piece, size);
    mem_free(piece);
    ++*(uint64_t *)count;
    return fresh;
}

/* Returns how many allocations have moved. */
static uint64_t move_all(struct shard *shard, int64_t slice) {
    struct defrag_cursor cursor = {0};
    uint64_t moved = 0;
    for (bool is_done = false; !is_done;) {
        struct relocator r = {move_and_wipe, &moved, slice};
        is_done = shard_defrag(shard, &r, &cursor);
        assert_true(r.left > -20);
    }
    return moved;
}

static void check_moves(struct home *h, int64_t slice) {
    char *before = strdup(ask(h, "%s", READS));
    for (uint32_t i = 0; i < h->node->shard_count; i++) {
        struct shard *shard = h->node->shards[i];
        shard_lock(shard);
        assert_int_equal(move_all(shard, slice), shard->account.pieces + shard->aside.pieces);
        assert_null(shard_recount(shard, &(struct shard_facts){0}));
        shard_unlock(shard);
    }
    assert_string_equal(ask(h, "%s", READS), before);
    free(before);
}

static void all_forms_move_also_with_concurrent_writes(void **state) {
    (void)state;
    struct home *a = open_home(1, ""), *b = open_home(2, "");
    talk_ms(1000);
    talk_ms(1000);
    assert_null(strstr(ask(a, "%s%s", WRITES, MORE), "-ERR"));
    check_moves(a, 1);
    ask(b, "%s", WRITES);
    talk_ms(1000);
    for (int64_t slice = 1; slice < 10000; slice *= 7) check_moves(a, slice);
    close_home(a);
    close_home(b);
}

static void a_key_may_change_between_slices_and_stays_while_reserved(void **state) {
    (void)state;
    static const char *const changes[] = {"DEL k", "SET k v", "ZREMRANGEBYRANK k 0 250", "DEL k\n" EACH(99, "'RPUSH', 'k', i")};
    struct home *h = open_home(1, "");
    struct key_ref ref;
    struct shard *shard = h->node->shards[node_locate(h->node, bytes_str("k"), &ref)];
    uint64_t moved = 0;
    for (size_t i = 0; i < sizeof changes / sizeof *changes; i++) {
        struct defrag_cursor cursor = {0};
        ask(h, "DEL k\n" EACH(300, "'ZADD', 'k', i, i"));
        shard_lock(shard);
        assert_false(shard_defrag(shard, &(struct relocator){move_and_wipe, &moved, 500}, &cursor));
        shard_unlock(shard);
        ask(h, "%s", changes[i]);
        shard_lock(shard);
        assert_true(shard_defrag(shard, &(struct relocator){move_and_wipe, &moved, 500}, &cursor));
        assert_null(shard_recount(shard, &(struct shard_facts){0}));
        shard_unlock(shard);
    }
    shard_lock(shard);
    const struct key *key = shard_key_by_ref(shard, ref);
    shard_reserve(shard, ref.hash, h);
    move_all(shard, 1);
    assert_ptr_equal(shard_key_by_ref(shard, ref), key);
    shard_release(shard, ref.hash);
    shard_unlock(shard);
    close_home(h);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_forms_move_also_with_concurrent_writes),
        cmocka_unit_test(a_key_may_change_between_slices_and_stays_while_reserved),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
