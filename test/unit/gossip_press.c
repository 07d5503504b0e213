/* Resets of counters that take too much memory (gossip/replication/stable.c). */
#include "gossip_puppets.h"

static bool remembers_reset(void) { return shard_resets_await(puppets.shards[0]); }

/* This node counts, and deletes the counter: these are its writes 1 and 2. */
static void start_with_reset(int members) {
    struct shard *shard = puppets.shards[0];
    struct key_ref ref = shard_ref(shard, bytes_str("n"));
    start_with(members);
    for (int node = 1; node <= members; node++) puppets.talks[node] = true;
    shard_lock(shard);
    shard_increase(shard, ref, FIXED_ONE, true_ms());
    shard_delete(shard, ref, true_ms());
    shard_unlock(shard);
    gossip_dirty(g, 0);
    tick();
}

static void confirms(int node) { digest_from(node, .heartbeat = 2, .flags = IS_STORED | IS_ANSWER, .has = {"@5:2"}); }

static void members_are_asked_often_what_they_have_applied(void **state) {
    (void)state;
    for (unsigned press = 0; press <= PRESS_ASK; press++) {
        if (press) begin_anew();
        start_with_reset(1);
        gossip_press(g, press);
        watch(SENT(DIGEST));
        tick();
        for (int ms = 0; ms < 120; ms += 2, run(2)) digest_from(1, .heartbeat = 2, .flags = IS_STORED | IS_ANSWER);
        assert_in_range(count_in(take_events(), "asks"), press ? 10 : 0, press ? 21 : 1);
        confirms(1);
        run(12);
        assert_int_equal(remembers_reset(), !press);
    }
}

static void a_member_that_lags_is_waited_for_less_the_more_resets_press(void **state) {
    (void)state;
    static const struct {
        unsigned press;
        int from_ms, to_ms;
    } rows[] = {{PRESS_ASK, 2000, 2000}, {PRESS_ASK | PRESS_FORGET, 200, 250}, {PRESS_ASK | PRESS_FORGET | PRESS_AT_ONCE, 15, 50}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        if (i) begin_anew();
        start_with_reset(2);
        confirms(1);
        gossip_press(g, rows[i].press);
        for (tick(); remembers_reset() && elapsed_ms() < 2000;) run(1);
        assert_in_range(elapsed_ms(), rows[i].from_ms, rows[i].to_ms);
    }
}

/* After two megabytes, the next writes of a shard wait for 200 ms. */
static void a_reset_is_not_forgotten_before_it_is_sent(void **state) {
    (void)state;
    struct shard *shard = puppets.shards[0];
    struct key_ref ref = shard_ref(shard, bytes_str("n"));
    struct bytes large = {mem_zero(1, 2 << 20), 2 << 20};
    start_with(1);
    puppets.talks[1] = true;
    for (int i = 0; i < 2; i++) {
        shard_lock(shard);
        if (i == 0) shard_set_field(shard, shard_ref(shard, bytes_str("h")), bytes_str("f"), large, true_ms());
        if (i == 1) shard_increase(shard, ref, FIXED_ONE, true_ms()), shard_delete(shard, ref, true_ms());
        shard_unlock(shard);
        gossip_dirty(g, 0);
        run(5);
    }
    gossip_press(g, PRESS_ASK | PRESS_FORGET | PRESS_AT_ONCE);
    run(120);
    assert_true(remembers_reset());
    run(1000);
    assert_false(remembers_reset());
    mem_free((void *)(uintptr_t)large.data);
}

static uint64_t stored_writes;
static bool gets_image;
static uint64_t stored(void *self, uint32_t shard) { return (void)self, (void)shard, stored_writes; }
static bool may_forget(void *self, uint32_t shard, const struct vclock *unstored, bool insists) {
    (void)self, (void)shard, (void)unstored;
    gets_image |= insists;
    return gets_image;
}

static void a_store_that_lacks_a_reset_gets_an_image_before_that_is_forgotten(void **state) {
    (void)state;
    for (stored_writes = 1; stored_writes <= 2; stored_writes++) {
        if (stored_writes > 1) begin_anew();
        config.stored = stored, config.may_forget = may_forget, gets_image = false;
        start_with_reset(2);
        confirms(1);
        puppets.talks[2] = false;
        gossip_press(g, PRESS_ASK | PRESS_FORGET | PRESS_AT_ONCE);
        tick();
        run(100);
        assert_int_equal(remembers_reset(), stored_writes == 1);
        run(2000);
        assert_false(remembers_reset());
        assert_int_equal(gets_image, stored_writes == 1);
        assert_int_equal(gossip_resets_wait(g), RESETS_WAIT_OWN);
    }
}

/* Member 2 falls silent. */
static void only_a_majority_gives_up_a_member_and_never_a_larger_one(void **state) {
    (void)state;
    static const struct {
        unsigned press;
        unsigned own, theirs; /* room; 0: there is no limit */
        bool majority, gone;
    } rows[] = {{PRESS_GIVE_UP, 500, 500, true, true},   {PRESS_GIVE_UP, 0, 0, true, true},
                {PRESS_GIVE_UP, 500, 501, true, false},  {PRESS_GIVE_UP, 500, 0, true, false},
                {PRESS_GIVE_UP, 500, 500, false, false}, {PRESS_ASK | PRESS_FORGET, 500, 500, true, false}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        if (i) begin_anew();
        start_with_reset(2);
        gossip_evicts(g, rows[i].own);
        if (rows[i].theirs) say(2, MESSAGE_MAXMEMORY, "%u 0 0 0", rows[i].theirs);
        puppets.talks[1] = rows[i].majority;
        puppets.talks[2] = false;
        gossip_press(g, rows[i].press);
        run_until(config.down_ms - 1);
        assert_int_equal(g->stats.members_given_up, 0);
        run(2000);
        assert_int_equal(g->stats.members_given_up, rows[i].gone);
        assert_int_equal(member(2)->gone, rows[i].gone);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        puppet_test(members_are_asked_often_what_they_have_applied),
        puppet_test(a_member_that_lags_is_waited_for_less_the_more_resets_press),
        puppet_test(a_reset_is_not_forgotten_before_it_is_sent),
        puppet_test(a_store_that_lacks_a_reset_gets_an_image_before_that_is_forgotten),
        puppet_test(only_a_majority_gives_up_a_member_and_never_a_larger_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
