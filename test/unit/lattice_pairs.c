/* Sorted pairs, against a sorted array. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "core/rng.h"
#include "lattice/values/pairs.h"

#define MOST 9000U /* more blocks than one leaf has */

static struct pair model[MOST];

static bool is_before(struct pair a, struct pair b) { return a.key < b.key || (a.key == b.key && a.value < b.value); }

/* Numbers of all lengths, and many equal ones. */
static struct pair any_pair(struct rng *rng) {
    int64_t key = (int64_t)rng_next(rng);
    uint64_t value = rng_next(rng);
    key >>= rng_below(rng, 64);
    return (struct pair){key, value >> (rng_percent(rng, 50) ? 63 : rng_below(rng, 64))};
}

static void equals_model(const struct pairs *p, size_t count) {
    uint64_t rank = 0;
    struct pair one;
    assert_int_equal(pairs_count(p), count);
    for (size_t i = 1; i <= count; i++) {
        if (i == count || model[i].key != model[i - 1].key) assert_int_equal(pairs_until(p, model[i - 1].key), i);
        if (i < count && !is_before(model[i - 1], model[i])) continue;
        assert_true(pairs_next(p, &rank, &one));
        assert_memory_equal(&one, &model[i - 1], sizeof one);
        assert_int_equal(rank, i);
    }
    assert_false(pairs_next(p, &rank, &one));
}

static void pairs_stay_sorted_while_they_come_and_go(void **state) {
    (void)state;
    struct mem_account account = {0};
    struct pairs p = {0};
    struct rng rng;
    rng_seed(&rng, 1);
    for (size_t count = 0, at; count < MOST; count++) {
        struct pair one = any_pair(&rng);
        for (at = count; at && is_before(one, model[at - 1]); at--) model[at] = model[at - 1];
        if (!at || is_before(model[at - 1], one)) pairs_remove(&p, one, &account); /* it is not there */
        pairs_add(&p, model[at] = one, &account);
    }
    for (size_t count = MOST; count; count--) {
        size_t at = rng_below(&rng, count);
        if (count % 1000 == 0 || count < 100) equals_model(&p, count);
        assert_int_equal(pairs_bytes(&p), account.held);
        assert_true(account.pieces <= 4 + count / 16);
        pairs_remove(&p, model[at], &account);
        memmove(model + at, model + at + 1, (count - at - 1) * sizeof *model);
    }
    assert_int_equal(account.pieces, 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(pairs_stay_sorted_while_they_come_and_go)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
