/* Replies of other groups: their hot copies (net/routing/invalidation/hot_copies.h), and how they are joined (net/routing/cross_group/merge_replies.h). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "net/routing/invalidation/hot_copies.h"
#include "net/routing/locating/locate.h"
#include "net/routing/cross_group/merge_replies.h"
#include "net/routing/locating/fence.h"
#include "test/unit/counted_memory.h"

#define BUDGET 10000U
#define MS INT64_C(1000)

static struct staleness shared;
static struct hot_cache *hot_cache;
static struct hot_lookup question;
static uint64_t fill_id;
static bool is_allowed;

static bool may_keep(const void *allowed) { return *(const bool *)allowed; }

static int open_hot_cache(void **state) {
    (void)state;
    count_memory();
    shared.hits = shared.bytes = 0;
    is_allowed = true;
    question = (struct hot_lookup){.now_us = 1, .may_keep = may_keep, .arg = &is_allowed};
    hot_cache = hot_cache_new(&shared);
    hot_cache_tick(hot_cache, BUDGET, question.now_us);
    return 0;
}

static int close_hot_cache(void **state) {
    (void)state;
    hot_cache_free(hot_cache);
    assert_no_leak();
    return 0;
}

/* --------------------------------------------------------------- hot copies */

static struct bytes ask(const char *text) {
    question.text = bytes_str(text);
    return hot_cache_find(hot_cache, &question, &fill_id);
}

#define assert_answer(text, reply) assert_true(bytes_equal(ask(text), bytes_str(reply)))

/* Returns the fill_id of the third read. */
static uint64_t heat(const char *text) {
    for (int i = 0; i < 3; i++) ask(text);
    return fill_id;
}

/* Enough ticks for all cells. */
static void tick_all(uint64_t budget) {
    for (int i = 0; i < 8; i++) hot_cache_tick(hot_cache, budget, question.now_us);
}

static void the_third_read_orders_one_copy(void **state) {
    (void)state;
    for (int reads = 1; reads <= 3; reads++) {
        assert_answer("GET a", "");
        assert_int_equal(fill_id != 0, reads == 3);
    }
    uint64_t ordered = fill_id;
    assert_answer("GET a", "");
    assert_int_equal(fill_id, 0);
    hot_cache_fill(hot_cache, ordered, bytes_str("1"), UINT64_MAX);
    assert_answer("GET a", "1");
    assert_answer("GET b", "");
    tick_all(BUDGET);
    assert_int_equal(shared.hits, 1);
}

static void rare_and_forbidden_reads_get_no_copy(void **state) {
    (void)state;
    for (int i = 0; i < 10; i++) {
        ask("GET rare");
        assert_int_equal(fill_id, 0);
        tick_all(BUDGET);
    }
    is_allowed = false;
    assert_int_equal(heat("GET a"), 0);
}

static void a_copy_ends_with_its_key_or_after_a_second_from_the_question(void **state) {
    static const uint64_t lasts_ms[][2] = {{30, 29}, {COPY_MS + 1, COPY_MS}, {UINT64_MAX, COPY_MS}}; /* the first one had begun */
    (void)state;
    heat("GET a");
    for (size_t i = 0; i < sizeof lasts_ms / sizeof *lasts_ms; i++) {
        hot_cache_fill(hot_cache, fill_id, bytes_str("1"), lasts_ms[i][0]);
        question.now_us += (int64_t)lasts_ms[i][1] * MS - 1;
        assert_answer("GET a", "1");
        question.now_us++;
        assert_answer("GET a", "");
    }
    hot_cache_fill(hot_cache, fill_id, bytes_str("1"), 0);
    assert_answer("GET a", "");
    question.now_us += COPY_MS * MS;
    tick_all(BUDGET);
    assert_int_equal(shared.bytes, 0);
}

static void a_change_ends_a_copy_and_a_reply_that_is_on_its_way(void **state) {
    (void)state;
    hot_cache_fill(hot_cache, heat("GET a"), bytes_str("1"), COPY_MS);
    question.stamp++;
    assert_answer("GET a", "");
    uint64_t overtaken = fill_id;
    question.stamp++;
    assert_answer("GET a", "");
    uint64_t latest = fill_id;
    hot_cache_fill(hot_cache, overtaken, bytes_str("2"), COPY_MS);
    assert_answer("GET a", "");
    hot_cache_fill(hot_cache, latest, bytes_str("3"), COPY_MS);
    assert_answer("GET a", "3");
}

static void copies_keep_to_a_budget_that_may_shrink(void **state) {
    static const uint8_t value[BUDGET / 10];
    (void)state;
    for (int i = 0; i < 100; i++) {
        char text[24];
        snprintf(text, sizeof text, "GET %d", i);
        if (heat(text)) hot_cache_fill(hot_cache, fill_id, bytes_of(value, sizeof value), COPY_MS);
    }
    tick_all(BUDGET);
    assert_in_range(shared.bytes, BUDGET - sizeof value, BUDGET);
    tick_all(BUDGET / 2);
    assert_in_range(shared.bytes, 1, BUDGET / 2);
    tick_all(0);
    assert_int_equal(shared.bytes, 0);
    assert_int_equal(heat("GET a"), 0);
}

/* There are more questions than cells. */
static void no_question_gets_the_reply_to_another(void **state) {
    unsigned answered = 0;
    (void)state;
    tick_all(UINT32_MAX);
    for (int i = 0; i < 20000; i++) {
        char text[24];
        snprintf(text, sizeof text, "GET %d", i);
        if (heat(text)) hot_cache_fill(hot_cache, fill_id, bytes_str(text), COPY_MS);
        struct bytes reply = ask(text);
        assert_true(!reply.len || bytes_equal(reply, bytes_str(text)));
        answered += reply.len != 0;
    }
    assert_in_range(answered, 5000, 19999);
}

/* -------------------------------------------------------------------- joins */

static void assert_and_free(struct buf *reply, const char *expected) {
    buf_put_byte(reply, 0);
    assert_string_equal((const char *)reply->data, expected);
    buf_fini(reply);
}

static void replies_of_three_groups_become_one(void **state) {
    static const struct {
        enum fan_out how;
        const char *replies[3], *joined;
    } cases[] = {
        {FAN_OUT_SUM, {":2\r\n", ":0\r\n", ":40\r\n"}, ":42\r\n"},
        {FAN_OUT_SUM, {":2\r\n", "-ERR first\r\n", "-ERR second\r\n"}, "-ERR first\r\n"},
        {FAN_OUT_SUM, {"-ERR first\r\n", ":1\r\n", ":1\r\n"}, "-ERR first\r\n"},
        {FAN_OUT_LIST, {"*1\r\n$1\r\na\r\n", "*0\r\n", "*2\r\n$0\r\n\r\n$2\r\n\r\n\r\n"}, "*3\r\n$1\r\na\r\n$0\r\n\r\n$2\r\n\r\n\r\n"},
        {FAN_OUT_DATABASES, {"+OK\r\n", "", "+OK\r\n"}, "+OK\r\n"},
        {FAN_OUT_WRITES, {":2\r\n", ":1\r\n", ":3\r\n"}, ":1\r\n"},
        {FAN_OUT_WRITES, {"*2\r\n:1\r\n:2\r\n", "*2\r\n:0\r\n:3\r\n", "*2\r\n:1\r\n:1\r\n"}, "*2\r\n:0\r\n:1\r\n"},
        {FAN_OUT_TOKEN, {"$1\r\na\r\n", "$2\r\nbb\r\n", "$1\r\nc\r\n"}, "$6\r\na,bb,c\r\n"},
        /* The draw falls on the second reply. */
        {FAN_OUT_ANY, {"$1\r\na\r\n", "$1\r\nb\r\n", "$1\r\nc\r\n"}, "$1\r\nb\r\n"},
        {FAN_OUT_ANY, {"$1\r\na\r\n", "$-1\r\n", "$1\r\nc\r\n"}, "$1\r\na\r\n"},
        {FAN_OUT_ANY, {"_\r\n", "_\r\n", "$1\r\nc\r\n"}, "$1\r\nc\r\n"},
        {FAN_OUT_ANY, {"$-1\r\n", "$-1\r\n", "$-1\r\n"}, "$-1\r\n"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct buf sum = {0};
        for (size_t group = 0; group < 3; group++) replies_merge(cases[i].how, &sum, bytes_str(cases[i].replies[group]), group == 1);
        assert_and_free(&sum, cases[i].joined);
    }
}

static void a_key_that_two_groups_list_during_a_move_stays_once(void **state) {
    struct buf list = {0};
    (void)state;
    buf_put_str(&list, "*4\r\n$1\r\nb\r\n$3\r\na\r\n\r\n$1\r\nb\r\n$0\r\n\r\n");
    reply_drop_repeats(&list);
    assert_and_free(&list, "*3\r\n$0\r\n\r\n$1\r\nb\r\n$3\r\na\r\n\r\n");
    buf_put_str(&list, "*0\r\n");
    reply_drop_repeats(&list);
    assert_and_free(&list, "*0\r\n");
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, open_hot_cache, close_hot_cache)

static void a_move_does_not_come_between_keys_of_one_tag(void **state) {
    (void)state;
    static struct slot_map slot_map;
    struct key_groups keys = {.slot_map = &slot_map};
    slot_map.words[slot_of(bytes_str("t"))] = GROUP_OWN << 8 | GROUP_OWN;
    key_groups_add(&keys, 0, bytes_str("{t}a"));
    slot_map.words[slot_of(bytes_str("t"))] = 2 << 8 | 2;
    key_groups_add(&keys, 0, bytes_str("{t}b"));
    assert_false(keys.is_cross_group);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_move_does_not_come_between_keys_of_one_tag),
        CASE(the_third_read_orders_one_copy),
        CASE(rare_and_forbidden_reads_get_no_copy),
        CASE(a_copy_ends_with_its_key_or_after_a_second_from_the_question),
        CASE(a_change_ends_a_copy_and_a_reply_that_is_on_its_way),
        CASE(copies_keep_to_a_budget_that_may_shrink),
        CASE(no_question_gets_the_reply_to_another),
        CASE(replies_of_three_groups_become_one),
        CASE(a_key_that_two_groups_list_during_a_move_stays_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
