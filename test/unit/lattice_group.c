/* Positions of consumer groups: the laws of their merge, and what they say about single entries. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/rng.h"
#include "lattice/values/group.h"

#define WRITERS 3u
#define ENTRIES 12u

/* Entry i of a writer has the i-th dot, and ids grow with it. */
static struct group_entry entry(uint64_t writer, uint64_t i) { return (struct group_entry){writer, {10 * i + writer, 0}, i}; }

static struct bytes text_of(const struct group_position *position, struct buf *out) {
    out->len = 0;
    group_put_position(out, position, bytes_str("name"));
    return buf_bytes(out);
}

/* What a node may have read: of each writer the first few. */
static void read_some(struct rng *rng, struct group_position *position) {
    for (uint64_t writer = 0; writer < WRITERS; writer++)
        for (uint64_t i = 1, upto = rng_below(rng, ENTRIES + 1); i <= upto; i++) {
            struct group_entry one = entry(writer, i);
            group_deliver(position, &one);
        }
}

static void join_all(struct group_position *into, struct group_position *const *parts, int count) {
    struct buf text = {0};
    for (int i = 0; i < count; i++) group_join_position(into, text_of(parts[i], &text));
    buf_fini(&text);
}

static void assert_same(const struct group_position *a, const struct group_position *b) {
    assert_true(group_covers(a, b));
    assert_true(group_covers(b, a));
    assert_int_equal(stream_id_compare(group_last(a), group_last(b)), 0);
}

/* The join of two positions has delivered what one of them has, and nothing else. The order does not matter, and repeats change nothing. */
static void a_join_is_the_union(void **state) {
    struct rng rng;
    (void)state;
    rng_seed(&rng, 7);
    for (int round = 0; round < 500; round++) {
        struct group_position a = {0}, b = {0}, c = {0}, one = {0}, other = {0};
        read_some(&rng, &a), read_some(&rng, &b), read_some(&rng, &c);
        join_all(&one, (struct group_position *[]){&a, &b, &c}, 3);
        join_all(&other, (struct group_position *[]){&c, &b, &a, &b, &c}, 5);
        assert_same(&one, &other);
        for (uint64_t writer = 0; writer < WRITERS; writer++)
            for (uint64_t i = 1; i <= ENTRIES; i++) {
                struct group_entry e = entry(writer, i);
                bool any = group_has_delivered(&a, &e) || group_has_delivered(&b, &e) || group_has_delivered(&c, &e);
                assert_int_equal(group_has_delivered(&one, &e), any);
            }
        group_position_fini(&a), group_position_fini(&b), group_position_fini(&c), group_position_fini(&one), group_position_fini(&other);
    }
}

static void an_older_epoch_counts_no_more(void **state) {
    struct group_position old = {.epoch = 1, .read = 9, .base = {100, 0}}, reset = {.epoch = 2, .read = GROUP_READ_UNKNOWN, .base = {5, 0}}, all = {0};
    (void)state;
    join_all(&all, (struct group_position *[]){&old, &reset, &old}, 3);
    assert_int_equal(group_last(&all).ms, 5);
    assert_int_equal(all.read, GROUP_READ_UNKNOWN);
    assert_false(group_covers(&all, &old));
    group_position_fini(&all);
}

/* The writer with the lowest id is forgotten, and what it wrote stays delivered. */
static void a_position_does_not_grow_for_ever(void **state) {
    struct group_position position = {0}, read = {0};
    struct buf text = {0};
    (void)state;
    for (uint64_t writer = 0; writer < 3 * GROUP_WRITERS_MAX; writer++) group_deliver(&position, &(struct group_entry){writer, {writer + 1, 0}, 1});
    assert_int_equal(position.count, GROUP_WRITERS_MAX);
    for (uint64_t writer = 0; writer < 3 * GROUP_WRITERS_MAX; writer++)
        assert_true(group_has_delivered(&position, &(struct group_entry){writer, {writer + 1, 0}, 1}));
    assert_false(group_has_delivered(&position, &(struct group_entry){3 * GROUP_WRITERS_MAX - 1, {3 * GROUP_WRITERS_MAX, 1}, 2}));
    group_join_position(&read, text_of(&position, &text));
    assert_same(&read, &position);
    assert_int_equal(group_position_name(text_of(&position, &text)).len, 4);
    buf_fini(&text);
    group_position_fini(&position);
    group_position_fini(&read);
}

static void malformed_values_say_nothing(void **state) {
    struct group_position position = {0};
    struct group_name name;
    uint8_t bytes[60];
    (void)state;
    memset(bytes, 0xff, sizeof bytes);
    for (size_t len = 0; len <= sizeof bytes; len++) group_join_position(&position, bytes_of(bytes, len));
    assert_false(position.there);
    assert_int_equal(group_position_name(bytes_of(bytes, sizeof bytes)).len, 0);
    assert_int_equal(group_read_pending(bytes_of(bytes, 15)).deliveries, 0);
    assert_int_equal(group_read_seen(bytes_of(bytes, 7)), 0);
    assert_false(group_read_name(bytes_of(bytes, 8), &name));
    assert_false(group_read_name(bytes_of(bytes, 20), &name));
}

static void the_node_that_has_read_furthest_tells_how_many_were_read(void **state) {
    struct group_position far = {.read = 3, .base = {9, 0}}, as_far = {.read = 4, .base = {9, 0}}, behind = {.read = 7, .base = {5, 0}}, all = {0};
    (void)state;
    join_all(&all, (struct group_position *[]){&far, &as_far, &behind}, 3);
    assert_int_equal(all.read, 4);
    group_position_fini(&all);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_join_is_the_union),
        cmocka_unit_test(an_older_epoch_counts_no_more),
        cmocka_unit_test(a_position_does_not_grow_for_ever),
        cmocka_unit_test(malformed_values_say_nothing),
        cmocka_unit_test(the_node_that_has_read_furthest_tells_how_many_were_read),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
