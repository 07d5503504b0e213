/* Full nodes follow a working set that moves: users log in, load some pages, and leave without a logout (lattice/eviction/heat.h). */
#define _GNU_SOURCE
#include "net/routing/transfer/key_walk.h"
#include "test/unit/net_home.h"

#define FULL(policy) "maxmemory 1200000\nmaxmemory-policy " policy "\n"
enum { LOGINS = 20, PAGES = 5, LARGE = 1100, SMALL = 600 }; /* among equal peers, only large values become ghosts */

static struct home *const a = &homes[1], *const b = &homes[2], *const c = &homes[3];

static struct home *frozen; /* NULL, or the last node */
static bool skips_ticks;

static void step(void) {
    static unsigned steps;
    clock_us += 20000;
    steps++;
    for (int pass = 0; pass < 2; pass++)
        for (struct home *h = a; h <= c && h->node && h != frozen; h++) {
            step_home(h);
            room_follow(h->node);
            node_flush(h->node);
            if (pass && steps % 5 == 0 && !skips_ticks) node_expire(h->node, 0, 1);
        }
}

static void open_all(uint32_t shards, const char *first, const char *second, const char *third) {
    const char *options[] = {first, second, third};
    home_shards = shards;
    for (int i = 0; i < 3 && options[i]; i++) ask(open_home(i + 1, options[i]), "CONFIG SET evicted-reads-ms 1000");
    for (int i = 0; i < 200; i++) step();
}

static int close_all(void **state) {
    (void)state;
    frozen = NULL;
    skips_ticks = false;
    for (struct home *h = a; h <= c && h->node; h++) close_home(h);
    return 0;
}

static const char *reply_of(struct home *h) {
    while (h->session->wait.parked) {
        step();
        h->out.len = 0;
        request_retry(h->session, &h->out);
        buf_put_byte(&h->out, 0);
    }
    return (char *)h->out.data;
}

static void store(struct home *h, const char *prefix, int number, int bytes, const char *expiry) {
    ask(h, "SET %s%d x%0*d %s", prefix, number, bytes, 0, expiry);
    assert_string_equal(reply_of(h), "+OK\r\n");
}

/* True if the node has the value in its own memory. */
static bool hits(struct home *h, const char *prefix, int number) {
    ask(h, "STRLEN %s%d", prefix, number);
    bool has_waited = h->session->wait.parked;
    return strcmp(reply_of(h), ":0\r\n") != 0 && !has_waited;
}

/* Users log in on node a. Returns the misses of their pages. */
static int visit(struct home *reader, const char *prefix, int bytes, void (*each_turn)(void)) {
    int misses = 0, users = 3 * 1200000 / bytes;
    for (int first = 0; first < users; first += LOGINS) {
        for (int user = first - 1; user >= 0 && user >= first - PAGES * LOGINS; user--) misses += !hits(reader, prefix, user);
        for (int user = first; user < first + LOGINS; user++) store(a, prefix, user, bytes, "EX 1800");
        if (each_turn) each_turn();
        step();
    }
    assert_true(node_mem_about(a->node) < 1300000);
    return misses;
}

TEST(no_user_is_logged_out_during_a_visit) {
    static const char *const policies[] = {FULL("volatile-lru"), FULL("allkeys-lru"), FULL("volatile-lfu"), FULL("allkeys-lfu")};
    for (size_t i = 0; i < sizeof policies / sizeof *policies; i++) {
        open_all(i % 3 ? 4 : 256, policies[i], NULL, NULL);
        assert_int_equal(visit(a, "s", LARGE, NULL), 0);
        close_all(NULL);
    }
}

static void read_regulars(struct home *h) {
    for (int i = 0; i < 20; i++) assert_true(hits(h, "regular", i));
}
static void regulars_on_a(void) { read_regulars(a); }
static void regulars_on_c(void) { read_regulars(c); }

static void store_regulars(int bytes) {
    for (int i = 0; i < 20; i++) store(a, "regular", i, bytes, "EX 1800");
    step();
}

TEST(sessions_that_only_an_equal_peer_reads_stay) {
    for (int bytes = SMALL; bytes <= LARGE; bytes += LARGE - SMALL) {
        open_all(16, FULL("volatile-lru"), FULL("volatile-lru"), FULL("volatile-lru"));
        store_regulars(bytes);
        assert_int_equal(visit(b, "s", bytes, regulars_on_c), 0);
        close_all(NULL);
    }
}

TEST(sessions_that_a_peer_reads_stay_on_nodes_that_fill_up_between_two_ticks) {
    open_all(4, FULL("volatile-lru"), FULL("volatile-lru"), FULL("volatile-lru"));
    store_regulars(SMALL);
    skips_ticks = true;
    assert_int_equal(visit(a, "s", SMALL, regulars_on_c), 0);
}

static void write_on_larger_node(void) {
    static int next;
    for (int i = 0; i < LOGINS; i++) store(b, "other", next++, LARGE, "");
}

TEST(active_sessions_stay_in_memory_before_a_larger_node) {
    open_all(16, FULL("allkeys-lru"), "", NULL);
    assert_int_equal(visit(a, "s", LARGE, write_on_larger_node), 0);
}

static void store_pages(int first, int end) {
    for (int i = first; i < end; i++) {
        store(a, "page", i, LARGE, "");
        if (i % LOGINS == 0) step();
    }
}

TEST(logins_just_before_a_partition_is_noticed_stay_on_small_peers) {
    open_all(4, FULL("allkeys-lru"), FULL("allkeys-lru"), "");
    store_pages(0, 2000);
    for (int i = 0; i < 1000; i++) hits(b, "page", i);
    frozen = c;
    store_regulars(SMALL);
    for (int i = 0; i < 400; i++) step();
    assert_int_equal(gossip_company(b->node->gossip), COMPANY_CUT_OFF);
    store_pages(2000, 2450);
    read_regulars(a);
}

static bool wants_all(const void *arg, struct bytes name) { return (void)arg, (void)name, true; }

static void drop_values(struct home *h) {
    struct eviction all = {.how = EVICT_VALUES, .trust = TRUST_SENT};
    struct rng rng;
    rng_seed(&rng, 1);
    for (uint32_t i = 0; i < h->node->shard_count; i++) {
        node_lock(h->node, i);
        while (shard_evict(h->node->shards[i], &all, &rng, UINT32_MAX, node_now(h->node).wall_ms)) continue;
        node_unlock(h->node, i);
    }
    atomic_store(&h->node->room.stays_empty, true);
    room_follow(h->node);
}

TEST(sessions_that_a_peer_reads_stay_while_another_shard_has_too_many_ghosts) {
    open_all(4, FULL("allkeys-lru"), FULL("allkeys-lru"), NULL);
    for (int i = 0; i < 20; i++) store(a, "{used}", i, LARGE, "");
    for (int i = 0; i < 4000; i++) ask(a, "HSET {cold}%d field%d x%0100d", i / 10, i, 0);
    for (int i = 0; i < 100; i++) step();
    drop_values(b);
    for (int i = 0; !atomic_load(&b->node->room.loss_us); i++) store(b, "{cold}page", i, LARGE, "");
    step();
    for (int i = 0; i < 20; i++) assert_true(hits(a, "{used}", i));
}

static void drop_pages_on_a_and_b(const char *third) {
    open_all(1, FULL("allkeys-lru"), FULL("allkeys-lru"), third);
    store_pages(0, 300);
    for (int i = 0; i < 100; i++) step();
    drop_values(a);
    drop_values(b);
}

static size_t count_filtered(void) {
    struct key_filter filter = {0};
    while (key_filter_step(&filter, a->node, 0, wants_all, NULL) != KEY_FILTER_DONE) step();
    size_t count = filter.unwanted.count;
    key_filter_fini(&filter, a->node);
    return count;
}

TEST(a_change_of_the_rule_skips_only_keys_that_all_members_lack) {
    drop_pages_on_a_and_b(NULL);
    assert_int_equal(count_filtered(), 300);
    close_all(NULL);
    drop_pages_on_a_and_b(FULL("allkeys-lru"));
    assert_int_equal(count_filtered(), 0);
    frozen = c;
    assert_int_equal(count_filtered(), 0);
}

TEST(a_key_transfer_asks_for_many_lost_values_at_a_time) {
    unsigned trips = 0;
    drop_pages_on_a_and_b(NULL);
    struct key_walk walk = {a->node, 0, wants_all, .window = 256};
    for (enum key_walk_step next = KEY_WALK_KEY; next != KEY_WALK_END; trips++) {
        node_lock(a->node, 0);
        while ((next = key_walk_next(&walk, node_now(a->node), &(struct walked_key){0})) == KEY_WALK_KEY) continue;
        node_unlock(a->node, 0);
        step();
    }
    key_walk_fini(&walk);
    assert_int_equal(a->node->room.lost, 300);
    assert_in_range(trips, 1, 20);
}

TEST(abandoned_sessions_with_one_hash_tag_go_before_the_keys_of_other_shards) {
    open_all(256, FULL("allkeys-lru"), NULL, NULL);
    store_regulars(LARGE);
    assert_int_equal(visit(a, "{tenant}", LARGE, regulars_on_a), 0);
}

/* A migration or a first copy fills one shard after the other, as these hash tags do. */
TEST(new_keys_stay_where_the_keys_of_each_shard_are_equally_old) {
    enum { BATCH = 40, RECENT = 6 }; /* the node holds about 25 batches */
    open_all(64, FULL("allkeys-lru"), NULL, NULL);
    for (int batch = 0; batch < 300; batch++) {
        char tag[16];
        (void)snprintf(tag, sizeof tag, "{%d}", batch);
        for (int i = 0; i < BATCH; i++) store(a, tag, i, LARGE, "");
        step();
        for (int i = 0; batch >= RECENT && i < BATCH; i++) assert_string_equal(ask(a, "TYPE {%d}%d", batch - RECENT, i), "+string\r\n");
    }
}

TEST(few_sessions_keep_their_order_among_many_keys_without_a_ttl) {
    open_all(4, FULL("volatile-lru"), NULL, NULL);
    for (int i = 0; node_mem_about(a->node) < 800000; i++) store(a, "setting", i, 1, "");
    assert_int_equal(visit(a, "s", LARGE, NULL), 0);
}

TEST(hot_keys_and_locks_do_not_make_other_keys_old) {
    open_all(4, FULL("allkeys-lru"), NULL, NULL);
    for (int i = 0; i < 900; i++) store(a, "s", i, LARGE, "");
    uint32_t tick = a->node->room.heat.tick;
    for (int i = 0; i < 20000; i++) ask(a, "SET lock%d 1\nSTRLEN s%d\nDEL lock%d", i, i % 100, i);
    assert_in_range(a->node->room.heat.tick - tick, 0, HEAT_TICKS / 2);
}

/* Reads a page, and stores it after a miss. */
static bool serve(const char *prefix, int number) {
    if (hits(a, prefix, number)) return true;
    store(a, prefix, number, LARGE, "");
    if (number % LOGINS == 0) step();
    return false;
}

TEST(lru_keeps_popular_pages_among_single_reads_and_then_follows_a_new_working_set) {
    struct rng rng;
    int found = 0;
    rng_seed(&rng, 1);
    open_all(4, FULL("allkeys-lru"), NULL, NULL);
    for (int i = 0; i < 8000; i++) {
        serve("once", i);
        found += serve("popular", (int)rng_below(&rng, 600)) && i >= 7000;
    }
    assert_in_range(found, 850, 1000); /* exact LRU finds about 600 */
    for (int i = 0; i < 700 * 5; i++) serve("new", i % 700);
    for (int i = 0; i < 700; i++) assert_true(serve("new", i));
}

TEST(lfu_keeps_hot_pages_through_a_scan) {
    open_all(256, FULL("allkeys-lfu"), NULL, NULL);
    for (int i = 0; i < 20 * 40; i++) serve("regular", i % 20);
    for (int i = 0; i < 5000; i++) serve("once", i);
    read_regulars(a);
}

static void expire_at(struct home *h, int64_t wall_ms) {
    clock_us += (wall_ms - node_now(h->node).wall_ms) * 1000;
    for (int slice = 0; slice < 20; slice++) node_expire(h->node, 0, 1);
    room_follow(h->node);
}

/* The first keys to expire are ghosts, so the search for their values is in vain. */
TEST(a_small_node_in_a_partition_evicts_the_values_of_expired_keys_before_it_removes_keys) {
    open_all(4, FULL("allkeys-lru"), "", NULL);
    int64_t end_ms = node_now(a->node).wall_ms + 20000;
    for (int i = 0; i < 2000; i++) ask(b, "SET ghost%d x%0*d PXAT %lld", i, SMALL, 0, (long long)end_ms);
    for (int i = 0; i < 100; i++) step();
    drop_values(a);
    for (int i = 0; i < 2000; i++) {
        ask(a, "SET value%d x%0*d PXAT %lld", i, SMALL, 0, (long long)end_ms + 1);
        if (i % LOGINS == 0) step();
    }
    for (int i = 0; i < 100; i++) step();
    frozen = b;
    for (int i = 0; i < 400; i++) step();
    assert_int_equal(gossip_company(a->node->gossip), COMPANY_CUT_OFF);
    expire_at(a, end_ms);
    assert_int_equal(atomic_load(&a->node->memory.held_keys), 2000);
    expire_at(a, end_ms + 1);
    assert_int_equal(atomic_load(&a->node->expire.early), 0);
    assert_true(budget_held_bytes(a->node) > budget_for_expired(a->node));
}

#define CASE(name) cmocka_unit_test_teardown(name, close_all)

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(no_user_is_logged_out_during_a_visit),
        CASE(sessions_that_only_an_equal_peer_reads_stay),
        CASE(sessions_that_a_peer_reads_stay_on_nodes_that_fill_up_between_two_ticks),
        CASE(active_sessions_stay_in_memory_before_a_larger_node),
        CASE(logins_just_before_a_partition_is_noticed_stay_on_small_peers),
        CASE(a_change_of_the_rule_skips_only_keys_that_all_members_lack),
        CASE(a_key_transfer_asks_for_many_lost_values_at_a_time),
        CASE(abandoned_sessions_with_one_hash_tag_go_before_the_keys_of_other_shards),
        CASE(new_keys_stay_where_the_keys_of_each_shard_are_equally_old),
        CASE(few_sessions_keep_their_order_among_many_keys_without_a_ttl),
        CASE(hot_keys_and_locks_do_not_make_other_keys_old),
        CASE(lru_keeps_popular_pages_among_single_reads_and_then_follows_a_new_working_set),
        CASE(lfu_keeps_hot_pages_through_a_scan),
        CASE(sessions_that_a_peer_reads_stay_while_another_shard_has_too_many_ghosts),
        CASE(a_small_node_in_a_partition_evicts_the_values_of_expired_keys_before_it_removes_keys),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
