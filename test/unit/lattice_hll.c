/* Tests of hll.h: strings in both forms against plain arrays of registers, and strings that are corrupted. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/rng.h"
#include "lattice/values/hll.h"

static const struct hll_registers NOTHING;

static void some_rank(struct rng *rng, unsigned *index, unsigned *rank) {
    *index = rng_percent(rng, 80) ? (unsigned)rng_below(rng, HLL_REGISTERS) : (unsigned)rng_below(rng, 20);
    *rank = 1 + (unsigned)__builtin_ctzll(rng_next(rng) | UINT64_C(1) << 50);
}

static void has(struct bytes text, const struct hll_registers *want) {
    struct hll_registers found = NOTHING;
    assert_true(hll_is(text));
    assert_true(hll_join(&found, text));
    assert_memory_equal(&found, want, sizeof found);
}

static void begin(struct buf *text) {
    uint8_t out[HLL_DENSE_BYTES];
    text->len = 0;
    buf_put_bytes(text, hll_write(&NOTHING, false, out));
}

static void raise_one(struct buf *text, struct hll_registers *model, unsigned index, unsigned rank) {
    struct hll_place place;
    assert_true(hll_find(buf_bytes(text), index, &place));
    assert_int_equal(place.rank, model->rank[index]);
    if (rank <= place.rank) return;
    assert_true(hll_raise(text, &place, rank));
    model->rank[index] = (uint8_t)rank;
}

static void registers_are_what_was_set(void **state) {
    (void)state;
    struct rng rng;
    struct buf text = {0};
    rng_seed(&rng, 1);
    for (int round = 0; round < 40; round++) {
        struct hll_registers model = NOTHING;
        begin(&text);
        for (uint64_t left = rng_below(&rng, 4000); left; left--) {
            unsigned index, rank;
            some_rank(&rng, &index, &rank);
            raise_one(&text, &model, index, rank);
            assert_true(hll_is_dense(buf_bytes(&text)) || text.len <= HLL_SPARSE_BYTES_MAX);
            if (left % 64 == 0) has(buf_bytes(&text), &model);
        }
        has(buf_bytes(&text), &model);
    }
    buf_fini(&text);
}

/* Redis has no other way to write a sparse string than one register after another. */
static void a_whole_string_is_written_as_if_register_by_register(void **state) {
    (void)state;
    struct rng rng;
    struct buf text = {0};
    rng_seed(&rng, 2);
    for (int round = 0; round < 300; round++) {
        struct hll_registers want = NOTHING, model = NOTHING;
        uint8_t out[HLL_DENSE_BYTES];
        for (uint64_t left = rng_below(&rng, round % 3 ? 2600 : 30); left; left--) {
            unsigned index, rank;
            some_rank(&rng, &index, &rank);
            want.rank[index] = (uint8_t)(round % 2 ? rank : 1 + rank % 2);
        }
        begin(&text);
        for (unsigned i = 0; i < HLL_REGISTERS; i++)
            if (want.rank[i]) raise_one(&text, &model, i, want.rank[i]);
        struct bytes whole = hll_write(&want, false, out);
        assert_true(bytes_equal(whole, buf_bytes(&text)));
        has(hll_write(&want, true, out), &want);
    }
    buf_fini(&text);
}

static void some_string(struct rng *rng, struct hll_registers *model, struct buf *text) {
    *model = NOTHING;
    begin(text);
    for (uint64_t left = rng_below(rng, rng_percent(rng, 50) ? 20 : 3000); left; left--) {
        unsigned index, rank;
        some_rank(rng, &index, &rank);
        raise_one(text, model, index, rank);
    }
}

static struct hll_registers joined(const struct buf *a, const struct buf *b, const struct buf *c) {
    struct hll_registers all = NOTHING;
    const struct buf *each[] = {a, b, c};
    for (int i = 0; i < 3; i++) assert_true(hll_join(&all, buf_bytes(each[i])));
    return all;
}

static void joins_take_the_maximum_in_any_order(void **state) {
    (void)state;
    struct rng rng;
    struct buf text[3] = {{0}};
    struct hll_registers model[3];
    rng_seed(&rng, 3);
    for (int round = 0; round < 60; round++) {
        for (int i = 0; i < 3; i++) some_string(&rng, &model[i], &text[i]);
        struct hll_registers one = joined(&text[0], &text[1], &text[2]), two = joined(&text[2], &text[0], &text[1]);
        struct hll_registers again = one;
        assert_true(hll_join(&again, buf_bytes(&text[rng_below(&rng, 3)])));
        assert_memory_equal(&one, &two, sizeof one);
        assert_memory_equal(&one, &again, sizeof one);
        for (unsigned i = 0; i < HLL_REGISTERS; i++) {
            uint8_t most = model[0].rank[i] > model[1].rank[i] ? model[0].rank[i] : model[1].rank[i];
            assert_int_equal(one.rank[i], most > model[2].rank[i] ? most : model[2].rank[i]);
        }
    }
    for (int i = 0; i < 3; i++) buf_fini(&text[i]);
}

static void what_is_none_is_refused(void **state) {
    (void)state;
    static const uint8_t dense[HLL_DENSE_BYTES] = "HYLL";
    assert_true(hll_is(bytes_of(dense, sizeof dense)));
    assert_false(hll_is(bytes_of(dense, sizeof dense - 1)));
    assert_false(hll_is(bytes_of("HYLL\1", 5)));
    assert_false(hll_is(bytes_of("HYLL\2\0\0\0\0\0\0\0\0\0\0\0\x7f\xff", 18)));
    assert_false(hll_is(bytes_of("HYLM\1\0\0\0\0\0\0\0\0\0\0\0\x7f\xff", 18)));
    assert_true(hll_is(bytes_of("HYLL\1\0\0\0\0\0\0\0\0\0\0\0\x7f\xff", 18)));
}

/* Whatever the bytes are, a join fails or takes them whole, and a change leaves a string that has what it had, and the change. */
static void corrupted_runs_do_no_harm(void **state) {
    (void)state;
    struct rng rng;
    struct buf text = {0};
    int taken = 0;
    rng_seed(&rng, 4);
    for (int round = 0; round < 20000; round++) {
        struct hll_registers model, found = NOTHING;
        struct hll_place place;
        some_string(&rng, &model, &text);
        if (hll_is_dense(buf_bytes(&text))) continue;
        for (uint64_t left = 1 + rng_below(&rng, 3); left; left--)
            text.data[HLL_HEADER_BYTES + rng_below(&rng, text.len - HLL_HEADER_BYTES)] ^= (uint8_t)(1u << rng_below(&rng, 8));
        if (rng_percent(&rng, 20)) text.len -= rng_below(&rng, text.len - HLL_HEADER_BYTES + 1);
        struct buf exact = {0};
        buf_put_bytes(&exact, buf_bytes(&text));
        bool good = hll_join(&found, buf_bytes(&exact));
        taken += good;
        if (!good) assert_memory_equal(&found, &NOTHING, sizeof found);
        unsigned index = (unsigned)rng_below(&rng, HLL_REGISTERS);
        bool there = hll_find(buf_bytes(&exact), index, &place);
        assert_true(there || !good);
        bool raised = there && place.rank < 40 && hll_raise(&exact, &place, 40);
        assert_true(raised || !good || place.rank >= 40);
        if (raised) found.rank[index] = 40;
        if (raised) has(buf_bytes(&exact), &found);
        buf_fini(&exact);
        if (round > 2000 && taken > 50) break;
    }
    assert_true(taken > 50);
    buf_fini(&text);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(registers_are_what_was_set),          cmocka_unit_test(a_whole_string_is_written_as_if_register_by_register),
        cmocka_unit_test(joins_take_the_maximum_in_any_order), cmocka_unit_test(what_is_none_is_refused),
        cmocka_unit_test(corrupted_runs_do_no_harm),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
