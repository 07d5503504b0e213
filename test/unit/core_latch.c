/* Lanes, and the latch whose seats they are. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <sched.h>

#include "core/lanes.h"
#include "core/latch.h"

#define THREADS 128U

static struct lanes lanes;
static struct latch latch;

static int start(void **state) {
    lanes_plan(THREADS);
    lanes_init(&lanes, 2);
    latch = (struct latch){.slots = lanes.words, .stride = lanes.stride, .count = lanes.count};
    return (void)state, 0;
}

static int stop(void **state) {
    lanes_fini(&lanes);
    lane_of_thread = 0;
    return (void)state, 0;
}

static void counts_and_marks_of_all_lanes_add_up(void **state) {
    (void)state;
    for (lane_of_thread = 0; lane_of_thread <= THREADS + 1; lane_of_thread++) {
        assert_int_equal((uintptr_t)lanes_at(&lanes, lanes_own(&lanes)) % LINE_BYTES, 0);
        lanes_add(&lanes, 2);
        lanes_mark(&lanes, 64 + lane_of_thread % 3);
    }
    assert_int_equal(lanes_sum(&lanes), 2 * (THREADS + 2));
    lanes_reset(&lanes);
    assert_int_equal(lanes_sum(&lanes), 0);
    assert_true(lanes_has_marks(&lanes, THREADS, 2));
    assert_int_equal(lanes_marks(&lanes, 1), 7);
    assert_int_equal(lanes_take_marks(&lanes, 1), 7);
    assert_int_equal(lanes_marks(&lanes, 1), 0);
    assert_false(lanes_has_marks(&lanes, THREADS, 2));
}

static void readers_are_inside_together_and_their_visits_are_counted(void **state) {
    (void)state;
    assert_false(latch_enter(&latch, 1));
    latch_open(&latch, 1);
    for (unsigned i = 1; i <= THREADS; i++) assert_true(latch_enter(&latch, i));
    for (unsigned i = 1; i <= THREADS; i++) latch_leave(&latch, i);
    assert_int_equal(latch_close(&latch), THREADS);
    assert_false(latch_enter(&latch, 1));
    latch_open(&latch, 1);
    assert_int_equal(latch_close(&latch), 0);
}

static void *close_latch(void *visits) {
    *(uint64_t *)visits = latch_close(&latch);
    return NULL;
}

/* The visit is counted only if latch_close has waited for its end. Reader 65 has the same bit as reader 1. */
static void closing_waits_for_a_reader_and_lets_no_other_in(void **state) {
    (void)state;
    uint64_t visits = 0;
    pthread_t closer;
    latch_open(&latch, 1);
    assert_true(latch_enter(&latch, 65));
    assert_int_equal(pthread_create(&closer, NULL, close_latch, &visits), 0);
    while (latch_is_open(&latch)) sched_yield();
    for (int i = 0; i < 20; i++) {
        assert_false(latch_enter(&latch, 2));
        sched_yield();
    }
    latch_leave(&latch, 65);
    pthread_join(closer, NULL);
    assert_int_equal(visits, 1);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(counts_and_marks_of_all_lanes_add_up, start, stop),
        cmocka_unit_test_setup_teardown(readers_are_inside_together_and_their_visits_are_counted, start, stop),
        cmocka_unit_test_setup_teardown(closing_waits_for_a_reader_and_lets_no_other_in, start, stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
