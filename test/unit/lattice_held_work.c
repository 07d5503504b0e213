/* The work on large evicted collections, counted in the ghosts that are read. */
#include "lattice/storage/ghosts.h"
#include "test/unit/lattice_lifetimes.h"

static uint64_t ghosts_walked, ghosts_read;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__typeof__(evicted_due) __real_evicted_due, __wrap_evicted_due;

int64_t __wrap_evicted_due(const struct shard *shard, uint64_t key_hash, const struct key *key, uint32_t *origin) {
    ghosts_walked += shard_evicted_count(shard);
    return __real_evicted_due(shard, key_hash, key, origin);
}

__typeof__(ghosts_next) __real_ghosts_next, __wrap_ghosts_next;

bool __wrap_ghosts_next(const struct shard *shard, struct ghost_walk *walk, struct ghost *out) {
    ghosts_read++;
    return __real_ghosts_next(shard, walk, out);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void evicting_an_expired_set_does_not_walk_its_ghosts_for_each_member(void **state) {
    enum { MEMBERS = 8000 };
    (void)state;
    begin();
    for (int i = 0; i < MEMBERS; i++) sadd(A, "k", text_of("%050d", i));
    expire(A, "k", END);
    end_command(A);
    now = END;
    look(A);
    assert_int_equal(totals[A].held_keys, 1);
    evict_all(A);
    while (shard_reclaim(node[A], true, now)) continue;
    assert_true(shard_evicted_count(node[A]) >= MEMBERS - shard_large(node[A]));
    assert_in_range(ghosts_walked, 1, 200 * MEMBERS);
}

static void an_answer_with_evictions_reads_the_ghosts_of_an_unseen_set_a_few_times(void **state) {
    enum { MEMBERS = 2000 };
    (void)state;
    by_pull = by_cells_only = true;
    begin();
    for (int i = 0; i < MEMBERS; i++) sadd(A, "k", text_of("%050d", i));
    evict_all(A);
    assert_int_equal(shard_evicted_count(node[A]), MEMBERS);
    sadd(B, "other", "m");
    assert_int_equal(evict_all_by(B, (struct eviction){.how = EVICT_KEYS}), 1);
    ghosts_read = 0;
    carry(B, A);
    assert_in_range(ghosts_read, MEMBERS, 20 * MEMBERS);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(an_answer_with_evictions_reads_the_ghosts_of_an_unseen_set_a_few_times, nodes_start, nodes_stop),
        cmocka_unit_test_setup_teardown(evicting_an_expired_set_does_not_walk_its_ghosts_for_each_member, nodes_start, nodes_stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
