/* The rule that says which keys are decided (net/routing/locating/rule.h). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "net/routing/locating/rule.h"
#include "test/unit/counted_memory.h"

static struct rule *rule;

static void given(const char *text, const char *other) {
    rule_free(rule);
    rule = rule_new(bytes_str(text), bytes_str(other));
}

#define assert_side(database, key, side) assert_int_equal(rule_kind(rule, database, bytes_str(key)), side)
#define assert_sides(database, pattern, sides) assert_int_equal(rule_kinds(rule, database, bytes_str(pattern)), sides)

static int set_up(void **state) {
    (void)state;
    count_memory();
    return 0;
}

static int tear_down(void **state) {
    (void)state;
    rule_free(rule);
    rule = NULL;
    assert_no_leak();
    return 0;
}

static void names_count_in_all_databases_and_databases_for_all_names(void **state) {
    (void)state;
    given("2 99|lock: except lock:local:* match *_LOCK", "");
    assert_side(0, "lock:a", KEYS_DECIDED);
    assert_side(7, "sess:1_LOCK", KEYS_DECIDED);
    assert_side(0, "lock:local:a", KEYS_MERGED);
    assert_side(0, "", KEYS_MERGED);
    assert_side(3, "page", KEYS_MERGED);
    assert_side(2, "lock:local:a", KEYS_DECIDED);
    assert_side(99, "", KEYS_DECIDED);
}

static void only_the_first_bar_divides_the_text(void **state) {
    (void)state;
    given("|a|b 2", "");
    assert_side(0, "a|b:1", KEYS_DECIDED);
    assert_side(0, "2:1", KEYS_DECIDED);
    assert_side(2, "a", KEYS_MERGED);
}

static void a_key_is_decided_if_either_text_says_so(void **state) {
    (void)state;
    given("1|lock: except lock:a*", "2|q: lock:ab");
    assert_side(0, "q:1", KEYS_DECIDED);
    assert_side(0, "lock:b", KEYS_DECIDED);
    assert_side(0, "lock:ab", KEYS_DECIDED);
    assert_side(0, "lock:ac", KEYS_MERGED);
    assert_side(1, "page", KEYS_DECIDED);
    assert_side(2, "page", KEYS_DECIDED);
    assert_sides(0, "q:*", KEYS_DECIDED);
    assert_sides(0, "lock:*", KEYS_BOTH);
}

static void an_empty_or_invalid_text_decides_nothing(void **state) {
    static const char *const texts[] = {"", "|", "lock:", "|lock: match", "|except lock:*", "-1 100000|"};
    (void)state;
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        given(texts[i], texts[i]);
        assert_side(0, "lock:a", KEYS_MERGED);
        assert_sides(0, "*", KEYS_MERGED);
    }
}

static void a_pattern_needs_only_the_sides_that_its_keys_may_be_on(void **state) {
    (void)state;
    given("2|lock:", "2|lock:");
    assert_sides(0, "*", KEYS_BOTH);
    assert_sides(0, "lo*", KEYS_BOTH);
    assert_sides(0, "lock:*", KEYS_DECIDED);
    assert_sides(0, "page:*", KEYS_MERGED);
    assert_sides(2, "page:*", KEYS_DECIDED);
    given("2|", "");
    assert_sides(0, "*", KEYS_MERGED);
}

static void given_change(const char *current, const char *next) {
    struct buf text = {0};
    rule_state_write(&(struct rule_state){RULE_COPYING, false, bytes_str(current), bytes_str(next)}, &text);
    rule_free(rule);
    rule = rule_new(buf_bytes(&text), bytes_str(""));
    buf_fini(&text);
}

static bool covers(const char *current, const char *next) {
    given_change(current, next);
    return !rule_may_change_to(rule, KEYS_DECIDED);
}

static void keys_that_are_copied_stay_valid_at_their_source(void **state) {
    (void)state;
    given_change("|leaves stays", "|stays comes");
    assert_side(0, "leaves", KEYS_DECIDED);
    assert_side(0, "comes", KEYS_DECIDED);
    assert_int_equal(rule_stored_kind(rule, 0, bytes_str("leaves")), KEYS_DECIDED);
    assert_int_equal(rule_stored_kind(rule, 0, bytes_str("comes")), KEYS_MERGED);
    assert_true(rule_changes_key(rule, 0, bytes_str("leaves")) && rule_changes_key(rule, 0, bytes_str("comes")));
    assert_false(rule_changes_key(rule, 0, bytes_str("stays")) || rule_changes_key(rule, 0, bytes_str("page")));
}

static void a_rule_covers_those_that_add_no_key(void **state) {
    static const char *const narrower[] = {"", "3|", "3 2|match *_L q:", "|q:a except *b", "|lock: except *x except *y"};
    static const char *const wider[] = {"1|", "|q", "|q: r:", "|lock:", "|lock: except *y", "|*x", "|*_L", "|match *_LL"};
    (void)state;
    const char *current = "2 3|q: lock: except *x match *_L";
    for (size_t i = 0; i < sizeof narrower / sizeof *narrower; i++) assert_true(covers(current, narrower[i]));
    for (size_t i = 0; i < sizeof wider / sizeof *wider; i++) assert_false(covers(current, wider[i]));
    assert_false(covers("", "|q:"));
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(names_count_in_all_databases_and_databases_for_all_names),
        CASE(keys_that_are_copied_stay_valid_at_their_source),
        CASE(a_rule_covers_those_that_add_no_key),
        CASE(only_the_first_bar_divides_the_text),
        CASE(a_key_is_decided_if_either_text_says_so),
        CASE(an_empty_or_invalid_text_decides_nothing),
        CASE(a_pattern_needs_only_the_sides_that_its_keys_may_be_on),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
