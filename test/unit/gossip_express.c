/* Copies of revocations and purges for other regions (gossip/services/express.c). net_far.c tests their effect. */
#include "gossip/services/express.h"
#include "gossip_puppets.h"

static int written;
static bool is_busy;

static bool on_copy(void *self, const struct express_copy *copy, bool *wrote) {
    (void)self, (void)copy;
    written += *wrote = !is_busy;
    return !is_busy;
}

static void start_far(void) {
    written = 0;
    config.write_copy = on_copy;
    start();
    meet_in(1, "far");
    puppets.talks[1] = true;
    run(2500);
}

static void revoke_some(int count, size_t name_bytes) {
    own_write(0, 1);
    shard_lock(puppets.shards[0]);
    while (count--) gossip_express(g, &(struct express_copy){EXPRESS_REVOKE, 0, filler(name_bytes), 99, 0});
    shard_unlock(puppets.shards[0]);
    tick();
}

static void a_copy_is_repeated_until_it_is_acknowledged(void **state) {
    (void)state;
    start_far();
    revoke_some(2, 5);
    say(1, MESSAGE_EXPRESS, "3 1 2"); /* the one before may be lost */
    say(1, MESSAGE_EXPRESS, "3 0 3"); /* of an earlier process */
    run(199);
    assert_int_equal(g->stats.express_sent, 2);
    run(2);
    assert_int_equal(g->stats.express_sent, 4);
    say(1, MESSAGE_EXPRESS, "3 0 2");
    run(2000);
    assert_int_equal(g->stats.express_sent, 4);
}

static void a_flood_fills_neither_the_memory_nor_the_link(void **state) {
    (void)state;
    start_far();
    for (int i = 0; i < 5; i++) {
        revoke_some(2000, 1004);
        run(20);
    }
    assert_int_equal(g->stats.express_sent, 32);
    assert_int_equal(g->services->express.own.end - g->services->express.own.first, 1025);
}

static void a_copy_is_written_if_its_original_is_late(void **state) {
    (void)state;
    start_far();
    say(1, MESSAGE_EXPRESS, "1 0 2 1 0 @1:1 'a 99 7 1 0 @1:2 'b 99 7 0");
    write_arrives(1, 0, "a");
    is_busy = true;
    run(100);
    is_busy = false;
    run(100);
    assert_int_equal(written, 1);
}

static void malformed_copies_are_dropped(void **state) {
    (void)state;
    static const char *const wrong[] = {
        "", "4", "1 0", "3 0", "2 4 0 @1:1 'a 9 7 0", "2 1 2 @1:1 'a 9 7 0", "1 0 1 1 0 @1:1 'a", "2 1 0 @1:1 'a 9223372036854775807 7 0"};
    start_far();
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) say_malformed(1, MESSAGE_EXPRESS, "%s", wrong[i]);
    run(100);
    assert_int_equal(written, 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        puppet_test(a_copy_is_repeated_until_it_is_acknowledged),
        puppet_test(a_flood_fills_neither_the_memory_nor_the_link),
        puppet_test(a_copy_is_written_if_its_original_is_late),
        puppet_test(malformed_copies_are_dropped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
