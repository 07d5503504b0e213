/* Which keys go where all nodes evict: uses on other nodes count, and so do those in all databases (lattice/eviction/uses.h). */
#include "test/unit/lattice_nodes.h"

#define LARGE 1000 /* bytes of a value that is worth a ghost */

static const struct eviction shared = {.how = EVICT_SHARED, .heard = true};

static void share(int at, struct sharing sharing) {
    shard_watch_use(node[at], true);
    shard_share_uses(node[at], sharing);
}

static int uses_at(int at, const char *key) { return shard_key_uses(node[at], stored(at, key)); }

static void use(int at, const char *key, int times) {
    while (times--) assert_non_null(shard_find(node[at], named(key), now));
}

/* Returns how many uses were told. */
static size_t tell_uses(int from, int to) {
    struct wire_writer w;
    bool any = shard_has_uses(node[from]);
    wire_init(&w, cast.replicas[from]);
    shard_write_uses(node[from], &w);
    struct buf message = finished(&w);
    struct wire_reader r = opened(to, &message);
    struct bytes uses = wire_read_bytes(&r);
    shard_read_uses(node[to], uses);
    wire_close(&r);
    buf_fini(&message);
    assert_int_equal(any, uses.len > 0);
    assert_false(shard_has_uses(node[from]));
    return uses.len / 9;
}

static void hears_of_use(int at, const char *key) {
    uint8_t use[9] = {[8] = 2};
    memcpy(use, &(uint64_t){htole64(named(key).hash)}, 8);
    shard_read_uses(node[at], bytes_of(use, sizeof use));
}

static void pass_ticks(int at, unsigned ticks) { heat_advance(&cache_of(node[at])->heat, node[at], ticks); }

static void evict_down_to(int at, uint64_t keys) {
    feed_skip(node[at], FEED_PEERS);
    while (shard_key_count(node[at]) > keys) assert_true(shard_evict(node[at], &shared, &rng, 1, now));
}

static void an_idle_hot_key_does_not_shield_cold_ones(void **state) {
    (void)state;
    share(A, (struct sharing){0});
    incr(A, "hot");
    use(A, "hot", 20);
    atomic_store(&cache_of(node[A])->heat.policy->is_lru, true);
    pass_ticks(A, 20);
    incr(A, "cold");
    use(A, "cold", 1);
    pass_ticks(A, 2);
    feed_skip(node[A], FEED_PEERS);
    assert_int_equal(evict_all_by(A, (struct eviction){.how = EVICT_KEYS, .spares = 15}), 1);
    assert_true(key_live(stored(A, "hot")));
}

static void a_key_that_only_the_clients_of_a_peer_read_stays(void **state) {
    (void)state;
    for (int hears = 0; hears < 2; hears++, start_again()) {
        int stay = 0;
        for (int i = 0; i < 400; i++) incr(A, nth(i));
        push(A, B);
        share(A, (struct sharing){.hears = hears});
        share(B, (struct sharing){.tells = true});
        for (int i = 0; i < 10; i++) use(B, nth(i), 4);
        tell_uses(B, A);
        evict_down_to(A, 100);
        for (int i = 0; i < 10; i++) stay += exists(A, nth(i));
        assert_int_equal(stay == 10, hears);
    }
}

static void a_hot_key_arrives_warm_after_its_uses(void **state) {
    (void)state;
    share(A, (struct sharing){.hears = true});
    share(B, (struct sharing){.tells = true});
    set(B, "hot", "v");
    set(B, "cold", "v");
    use(B, "hot", 10);
    use(B, "cold", 1);
    tell_uses(B, A);
    push(B, A);
    assert_int_equal(uses_at(A, "hot"), 8);
    assert_int_equal(uses_at(A, "cold"), 1);
}

static void a_new_key_of_a_peer_outlasts_old_ones_that_were_never_read(void **state) {
    (void)state;
    share(A, (struct sharing){.hears = true});
    for (int i = 10; i < 400; i++) set(B, nth(i), "old");
    push(B, A);
    pass_ticks(A, 40);
    for (int i = 0; i < 10; i++) set(B, nth(i), "new");
    push(B, A);
    pass_ticks(A, 4);
    evict_down_to(A, 300);
    for (int i = 0; i < 10; i++) assert_true(exists(A, nth(i)));
}

static void a_node_that_joins_learns_when_keys_were_used(void **state) {
    (void)state;
    struct wire_writer w;
    for (int i = 0; i < 400; i++) set(B, nth(i), "v");
    push(B, A);
    share(B, (struct sharing){0});
    for (int i = 40; i < 400; i++) use(B, nth(i), 3);
    pass_ticks(B, 200);
    for (int i = 0; i < 40; i++) use(B, nth(i), 1);
    share(A, (struct sharing){.hears = true});
    wire_init(&w, cast.replicas[B]);
    shard_write_all_uses(node[B], &w);
    struct buf message = finished(&w);
    struct wire_reader r = opened(A, &message);
    shard_read_uses(node[A], wire_read_bytes(&r));
    wire_close(&r);
    buf_fini(&message);
    evict_down_to(A, 100);
    for (int i = 0; i < 40; i++) assert_true(exists(A, nth(i)));
}

static void a_use_is_told_when_it_doubles_the_count_and_once_in_each_epoch(void **state) {
    (void)state;
    for (int repeats = 0; repeats < 2; repeats++, start_again()) {
        for (int i = 0; i < 6400; i++) set(A, nth(i), "v"); /* so that a tick takes 100 uses */
        share(A, (struct sharing){.tells = true, .repeats = repeats});
        for (int count = 1; count <= 40; count++) {
            use(A, "k0", 1);
            assert_int_equal(tell_uses(A, B), count == 1 || count == 2 || count == 4 || count == 8 || count == 16);
        }
        pass_ticks(A, 16);
        use(A, "k0", 5);
        assert_int_equal(tell_uses(A, B), repeats);
    }
}

static void uses_that_nobody_collects_take_a_bounded_memory(void **state) {
    (void)state;
    share(A, (struct sharing){.tells = true});
    for (int i = 0; i < 2000; i++) set(A, nth(i), "v"), use(A, nth(i), 1);
    assert_int_equal(tell_uses(A, B), 1024);
}

static void uses_of_peers_count_for_a_large_key_only_where_it_would_be_deleted(void **state) {
    (void)state;
    for (int of_large = 0; of_large < 2; of_large++, start_again()) {
        share(A, (struct sharing){.hears = true, .of_large = of_large});
        set(B, "small", "v");
        set(B, "large", zeros(LARGE));
        push(B, A);
        assert_int_equal(uses_at(A, "small"), 1);
        assert_int_equal(uses_at(A, "large"), of_large);
        hears_of_use(A, "small");
        hears_of_use(A, "large");
        hears_of_use(A, "unknown");
        assert_int_equal(uses_at(A, "small"), 2);
        assert_int_equal(uses_at(A, "large"), 2 * of_large);
    }
}

static void large_keys_that_were_sent_become_ghosts_and_all_others_are_deleted(void **state) {
    (void)state;
    set(A, "large", zeros(LARGE));
    set(A, "small", zeros(100));
    incr(A, "counter");
    feed_skip(node[A], FEED_PEERS);
    set(A, "unsent", zeros(LARGE));
    assert_int_equal(evict_all_by(A, shared), 4);
    assert_int_equal(shard_key_count(node[A]), 0);
    assert_int_equal(shard_evicted_count(node[A]), 1);
    assert_true(has_ghosts(A, "large"));
}

static void make_ghosts(int count) {
    for (int i = 0; i < count; i++) set(A, nth(i), zeros(LARGE));
    share(A, (struct sharing){.hears = true});
    evict_all(A);
}

static void the_hand_deletes_the_ghosts_that_no_peer_uses(void **state) {
    (void)state;
    make_ghosts(50);
    for (int i = 0; i < 2000; i++) {
        set(A, text_of("small %d", i), "v");
        evict_down_to(A, 100);
        hears_of_use(A, nth(i % 10));
        if (i == 300) assert_int_equal(shard_evicted_count(node[A]), 50); /* the first round only takes the marks away */
    }
    for (int i = 0; i < 50; i++) assert_int_equal(has_ghosts(A, nth(i)), i < 10);
}

static void a_hand_in_a_hurry_deletes_used_ghosts_last(void **state) {
    (void)state;
    make_ghosts(30);
    for (int i = 0; i < 30; i++) ghosts_set_wanted(node[A], named(nth(i)).hash, false);
    for (int i = 0; i < 10; i++) hears_of_use(A, nth(i));
    while (shard_evicted_count(node[A]) > 15) assert_true(shard_evict(node[A], &(struct eviction){.how = EVICT_GHOSTS}, &rng, 1, now));
    for (int i = 0; i < 10; i++) assert_true(has_ghosts(A, nth(i)));
    evict_all_by(A, (struct eviction){.how = EVICT_GHOSTS});
    assert_int_equal(shard_evicted_count(node[A]), 0);
}

static void a_hand_in_a_hurry_passes_used_ghosts_among_many_new_cold_ones(void **state) {
    (void)state;
    make_ghosts(20);
    for (int i = 0; i < 2000; i++) set(A, text_of("small %d", i), zeros(60));
    share_all(A);
    evict_all_by(A, (struct eviction){.how = EVICT_UNSHARED, .spares = 4});
    assert_true(shard_evicted_count(node[A]) > 1500);
    for (int i = 0; i < 20; i++) hears_of_use(A, nth(i));
    while (shard_evicted_count(node[A]) > 1000) assert_true(shard_evict(node[A], &(struct eviction){.how = EVICT_GHOSTS}, &rng, 1, now));
    for (int i = 0; i < 20; i++) assert_true(has_ghosts(A, nth(i)));
}

static bool is_k0(void *arg, uint64_t key_hash) { return (void)arg, key_hash == named("k0").hash; }

static void a_hand_in_a_hurry_leaves_a_few_hot_ghosts(void **state) {
    (void)state;
    make_ghosts(3);
    share(B, (struct sharing){.tells = true});
    set(B, nth(0), "v");
    use(B, nth(0), 10);
    tell_uses(B, A);
    assert_int_equal(evict_all_by(A, (struct eviction){.how = EVICT_GHOSTS}), 2);
    assert_true(has_ghosts(A, nth(0)));
}

static void a_key_for_which_a_client_waits_keeps_its_value_or_its_ghosts(void **state) {
    (void)state;
    for (enum evict_how how = EVICT_VALUES; how <= EVICT_GHOSTS; how++, start_again()) {
        for (int i = 0; i < 2; i++) set(A, nth(i), zeros(LARGE));
        share_all(A);
        if (how == EVICT_GHOSTS) evict_all(A);
        assert_int_equal(evict_all_by(A, (struct eviction){.how = how, .is_pinned = is_k0}), 1);
        assert_true(how == EVICT_GHOSTS ? has_ghosts(A, "k0") : exists(A, "k0"));
    }
}

static void a_hot_small_database_stays_beside_a_cold_large_one(void **state) {
    (void)state;
    for (int hot = 0; hot < 2; hot++, start_again()) {
        share(A, (struct sharing){0});
        for (int i = 0; i < 10; i++) set(A, in_database(hot, nth(i)), "v");
        for (int i = 0; i < 3000; i++) {
            set(A, in_database(!hot, nth(i)), "v");
            use(A, in_database(hot, nth(i % 10)), 1);
            evict_down_to(A, 300);
        }
    }
}

static void a_database_that_is_no_longer_used_makes_room_for_another(void **state) {
    (void)state;
    share(A, (struct sharing){0});
    for (int i = 0; i < 200; i++) set(A, in_database(1, nth(i)), "v"), use(A, in_database(1, nth(i)), 20);
    for (int i = 0; i < 30000; i++) {
        if (!shard_find(node[A], named(nth(i % 180)), now)) set(A, nth(i % 180), "v");
        evict_down_to(A, 200);
    }
    assert_int_equal(shard_database_counts(node[A], 0).keys, 180);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(a_hot_key_arrives_warm_after_its_uses),
        CASE(a_new_key_of_a_peer_outlasts_old_ones_that_were_never_read),
        CASE(a_key_that_only_the_clients_of_a_peer_read_stays),
        CASE(an_idle_hot_key_does_not_shield_cold_ones),
        CASE(a_node_that_joins_learns_when_keys_were_used),
        CASE(a_use_is_told_when_it_doubles_the_count_and_once_in_each_epoch),
        CASE(uses_that_nobody_collects_take_a_bounded_memory),
        CASE(uses_of_peers_count_for_a_large_key_only_where_it_would_be_deleted),
        CASE(large_keys_that_were_sent_become_ghosts_and_all_others_are_deleted),
        CASE(the_hand_deletes_the_ghosts_that_no_peer_uses),
        CASE(a_hand_in_a_hurry_deletes_used_ghosts_last),
        CASE(a_hand_in_a_hurry_leaves_a_few_hot_ghosts),
        CASE(a_hand_in_a_hurry_passes_used_ghosts_among_many_new_cold_ones),
        CASE(a_key_for_which_a_client_waits_keeps_its_value_or_its_ghosts),
        CASE(a_hot_small_database_stays_beside_a_cold_large_one),
        CASE(a_database_that_is_no_longer_used_makes_room_for_another),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
