/* Random changes of sorted records, compared with a plain array. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/rng.h"
#include "core/sorted.h"

/* The bytes that were asked for. Adds the number of allocations to *pieces. */
static uint64_t sorted_bytes(const struct sorted *s, uint64_t *pieces) {
    if (!s->pages) return 0;
    size_t pages = (size_t)1 << s->bits;
    uint64_t bytes = pages * sizeof *s->pages;
    ++*pieces;
    for (size_t i = 0; i < pages; i++) {
        bytes += (size_t)s->pages[i].cap * s->width;
        *pieces += s->pages[i].cap != 0;
    }
    return bytes;
}

enum { MOST = 3000 };

struct record {
    uint64_t key, value;
};

static struct record all[MOST];
static size_t count;

/* The records with this key must be the same as in the array, in any order. */
static void check_key(const struct sorted *s, uint64_t key) {
    uint64_t want = 0, have = 0;
    for (size_t i = 0; i < count; i++) want += all[i].key == key ? all[i].value * all[i].value : 0;
    struct sorted_at at = sorted_find(s, key);
    for (const struct record *r; (r = sorted_with(s, at, key)); at.at++) have += r->value * r->value;
    assert_int_equal(have, want);
}

static void remove_any(struct sorted *s, struct rng *rng, struct mem_account *account) {
    size_t i = (size_t)rng_below(rng, count);
    struct sorted_at at = sorted_find(s, all[i].key);
    for (const struct record *r; (r = sorted_with(s, at, all[i].key)) && r->value != all[i].value;) at.at++;
    sorted_remove(s, at, account);
    all[i] = all[--count];
}

static void records_are_found_as_in_an_array(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct sorted s = {.width = sizeof(struct record)};
        struct mem_account account = {0};
        struct rng rng;
        rng_seed(&rng, seed);
        uint64_t values = 0, spread = seed % 2 ? 1 : UINT64_C(0x9e3779b97f4a7c15);
        for (int step = 0; step < 12000; step++) {
            bool grows = rng_percent(&rng, step / 3000 % 2 ? 30 : 70);
            if (count && (!grows || count == MOST)) {
                remove_any(&s, &rng, &account);
            } else {
                all[count] = (struct record){rng_below(&rng, 1500) * spread, ++values};
                sorted_add(&s, &all[count++], &account);
            }
            if (step % 50 == 0) check_key(&s, rng_below(&rng, 1500) * spread);
            assert_int_equal(s.count, count);
        }
        uint64_t last = 0, seen = 0, pieces = 0;
        struct sorted_at at = {0};
        for (const struct record *r; (r = sorted_next(&s, &at)); at.at++, seen++, last = r->key) assert_true(r->key >= last);
        assert_int_equal(seen, count);
        assert_int_equal(sorted_bytes(&s, &pieces), account.bytes);
        assert_int_equal(pieces, account.pieces);
        while (count) remove_any(&s, &rng, &account);
        assert_int_equal(account.bytes, 0);
    }
}

static void a_record_takes_little_more_than_its_size(void **state) {
    (void)state;
    struct sorted s = {.width = 24};
    struct mem_account account = {0};
    struct rng rng;
    rng_seed(&rng, 5);
    for (int i = 0; i < 100000; i++) sorted_add(&s, (uint64_t[3]){rng_next(&rng)}, &account);
    assert_true(account.held <= 100000 * 32);
    sorted_fini(&s, &account);
    assert_int_equal(account.bytes, 0);
}

static void pages_stay_short_and_memory_follows_the_records(void **state) {
    (void)state;
    struct sorted s = {.width = sizeof(struct record)};
    struct mem_account account = {0};
    struct rng rng;
    rng_seed(&rng, 5);
    while (count < 1000) {
        all[count] = (struct record){rng_next(&rng), count};
        sorted_add(&s, &all[count++], &account);
        assert_true(count <= (size_t)s.page_most << s.bits);
    }
    unsigned bits = s.page_most < 16 ? 7 : 6;
    assert_in_range(s.page_most, 12, 23);
    assert_int_equal(s.bits, bits);
    while (count) {
        remove_any(&s, &rng, &account);
        assert_true(!s.bits || count >= 2u << s.bits);
        assert_true(count < 2u << bits || s.bits == bits);
        for (size_t i = 0; count && i < 1u << s.bits; i++) assert_true(s.pages[i].cap <= 2 * s.pages[i].count);
    }
    assert_int_equal(account.bytes, 0);
}

static void tables_that_grow_alike_split_their_pages_at_different_sizes(void **state) {
    (void)state;
    struct sorted all_shards[64];
    struct mem_account account = {0};
    struct rng rng;
    rng_seed(&rng, 6);
    for (int i = 0; i < 64; i++) all_shards[i] = (struct sorted){.width = sizeof(struct record)};
    for (int records = 0; records < 1000; records++) {
        int splits = 0;
        for (struct sorted *s = all_shards; s < all_shards + 64; s++) {
            unsigned bits = s->bits;
            sorted_add(s, &(struct record){rng_next(&rng), 0}, &account);
            splits += s->bits != bits;
        }
        assert_true(splits <= 16);
    }
    for (int i = 0; i < 64; i++) sorted_fini(&all_shards[i], &account);
}

static bool is_odd(const void *record, void *calls) { return ++*(int *)calls, ((const struct record *)record)->value % 2; }
static bool is_any(const void *record, void *arg) { return (void)record, (void)arg, true; }

static void some_records_of_a_key_are_removed_and_the_others_keep_their_order(void **state) {
    (void)state;
    static const uint64_t keys[] = {0, 1, UINT64_C(1) << 63, UINT64_MAX - 1, UINT64_MAX};
    struct sorted s = {.width = sizeof(struct record)};
    struct mem_account account = {0};
    int calls = 0;
    sorted_remove_if(&s, 0, is_odd, &calls, &account);
    for (uint64_t i = 0; i < 5 * 200; i++) sorted_add(&s, &(struct record){keys[i % 5], i / 5}, &account);
    sorted_remove_if(&s, 2, is_odd, &calls, &account);
    assert_int_equal(calls, 0);
    for (int k = 0; k < 5; k++) {
        sorted_remove_if(&s, keys[k], is_odd, &calls, &account);
        assert_int_equal(calls, 200 * (k + 1));
        assert_int_equal(s.count, 1000 - 100 * (k + 1));
    }
    struct sorted_at at = {0};
    for (uint64_t i = 0; i < 500; i++, at.at++) assert_memory_equal(sorted_next(&s, &at), (&(struct record){keys[i / 100], i % 100 * 2}), s.width);
    sorted_add(&s, &(struct record){7, 0}, &account);
    for (int k = 0; k < 5; k++) sorted_remove_if(&s, keys[k], is_any, NULL, &account);
    assert_int_equal(s.bits, 0);
    sorted_remove_if(&s, 7, is_any, NULL, &account);
    assert_int_equal(account.bytes, 0);
}

static bool spares_each_third(const void *record, void *calls) {
    (void)record;
    return (*(unsigned *)calls)++ % 3;
}

static void only_sought_records_are_looked_at_while_pages_merge(void **state) {
    (void)state;
    struct sorted s = {.width = sizeof(struct record)};
    struct mem_account account = {0};
    sorted_add(&s, &(struct record){1, 0}, &account);
    for (uint64_t i = 0; i < MOST; i++) sorted_add(&s, &(struct record){UINT64_MAX, i % 10}, &account);
    for (unsigned left = MOST / 10; left > 1; left = (left + 2) / 3) {
        for (uint64_t value = 0; value < 10; value++) {
            unsigned calls = 0;
            sorted_remove_sought(&s, UINT64_MAX, value, spares_each_third, &calls, &account);
            assert_int_equal(calls, left);
        }
    }
    assert_int_equal(s.count, 11);
    sorted_fini(&s, &account);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(records_are_found_as_in_an_array),
        cmocka_unit_test(a_record_takes_little_more_than_its_size),
        cmocka_unit_test(pages_stay_short_and_memory_follows_the_records),
        cmocka_unit_test(tables_that_grow_alike_split_their_pages_at_different_sizes),
        cmocka_unit_test(some_records_of_a_key_are_removed_and_the_others_keep_their_order),
        cmocka_unit_test(only_sought_records_are_looked_at_while_pages_merge),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
