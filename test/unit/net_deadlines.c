/* The heap of deadlines, beside a search through all of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/rng.h"
#include "net/frontend/server/deadlines.h"

#define OWNERS 50

static void the_first_deadline_is_the_earliest_of_those_that_are_set(void **state) {
    struct deadlines all = {0};
    struct deadline each[OWNERS] = {0};
    bool is_set[OWNERS] = {0};
    struct rng rng;
    (void)state;
    rng_seed(&rng, 1);
    for (int round = 0; round < 5000; round++) {
        size_t one = rng_below(&rng, OWNERS);
        int64_t earliest_us = -1;
        is_set[one] = rng_below(&rng, 3);
        if (is_set[one]) deadlines_set(&all, &each[one], (int64_t)rng_below(&rng, 100));
        if (!is_set[one]) deadlines_clear(&all, &each[one]);
        for (size_t i = 0; i < OWNERS; i++)
            if (is_set[i] && (earliest_us < 0 || each[i].at_us < earliest_us)) earliest_us = each[i].at_us;
        assert_int_equal(deadlines_first(&all) ? deadlines_first(&all)->at_us : -1, earliest_us);
    }
    while (deadlines_first(&all)) deadlines_clear(&all, deadlines_first(&all));
    assert_null(all.heap);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_first_deadline_is_the_earliest_of_those_that_are_set)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
