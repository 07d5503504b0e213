/* Random changes of a hash set, compared with a plain array. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/hash_set.h"
#include "core/rng.h"

enum { BITS = 14, MOST = 1 << BITS };

/* The numbers lie in the last four parts, so that their pages double and halve. */
static uint64_t number_of(size_t i) { return UINT64_MAX - ((uint64_t)(MOST - 1 - i) << (58 - BITS)); }

struct model {
    bool has[MOST];
    size_t at; /* how far the removal is */
    uint64_t count;
    struct rng rng;
};

static size_t next_of(const struct model *m, size_t at) {
    while (at < MOST && !m->has[at]) at++;
    return at;
}

static bool mostly_goes(uint64_t number, void *model) {
    struct model *m = model;
    bool goes = rng_below(&m->rng, 16);
    m->at = next_of(m, m->at);
    assert_in_range(m->at, 0, MOST - 1);
    assert_int_equal(number, number_of(m->at));
    m->has[m->at++] = !goes;
    m->count -= goes;
    return goes;
}

static void it_has_the_numbers_of_its_model(void **state) {
    static struct model m;
    struct hash_set s = {0};
    (void)state;
    rng_seed(&m.rng, 1);
    for (int step = 1; step <= 400000; step++) {
        size_t first = rng_below(&m.rng, MOST), last = first + rng_below(&m.rng, MOST - first);
        uint64_t found = 0;
        assert_int_equal(hash_set_find(&s, number_of(first), number_of(last), &found), next_of(&m, first) <= last);
        if (found) assert_int_equal(found, number_of(next_of(&m, first)));
        assert_int_equal(hash_set_add(&s, number_of(first)), !m.has[first]);
        m.count += !m.has[first];
        m.has[first] = true;
        if (step % 8000) continue;
        m.at = first;
        hash_set_remove_if(&s, number_of(first), number_of(last), mostly_goes, &m);
        assert_true(m.at <= last + 1 && next_of(&m, m.at) > last);
        assert_int_equal(s.count, m.count);
    }
    hash_set_fini(&s);
}

static bool has_bits(uint64_t number, void *mask) { return number & *(uint64_t *)mask; }

static void memory_follows_the_numbers(void **state) {
    struct hash_set s = {0};
    uint64_t seed = 1;
    (void)state;
    while (s.count < 100000) hash_set_add(&s, rng_mix(&seed));
    assert_in_range(s.account.held, 7 * s.count, 8 * s.count);
    hash_set_remove_if(&s, 0, UINT64_MAX, has_bits, &(uint64_t){7});
    assert_in_range(s.account.held, 7 * s.count, 9 * s.count);
    hash_set_remove_if(&s, 0, UINT64_MAX, has_bits, &(uint64_t){UINT64_MAX});
    assert_int_equal(s.account.held, 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_has_the_numbers_of_its_model),
        cmocka_unit_test(memory_follows_the_numbers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
