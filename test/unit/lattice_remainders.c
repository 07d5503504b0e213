/* The eviction of a remainder endangers no other keys than the eviction that has left it. */
#include "test/unit/lattice_lifetimes.h"

static void a_write_wins_over_del_where_only_keys_with_an_expiry_were_evicted(void **state) {
    (void)state;
    begin();
    sadd(A, "session", "a");
    expire(A, "session", END);
    meet();
    expire(B, "session", EXPIRY_NEVER);
    sadd(B, "session", "b");
    assert_int_equal(evict_all_by(A, (struct eviction){.how = EVICT_KEYS}), 1);
    meet();
    assert_false(exists(A, "session"));
    sadd(A, "k", "a");
    meet();
    sadd(B, "k", "b");
    del(A, "k");
    by_pull = by_cells_only = true;
    carry(B, A);
    assert_true(exists(A, "k"));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_write_wins_over_del_where_only_keys_with_an_expiry_were_evicted, nodes_start, nodes_stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
