/* Rules that name keys: prefixes, patterns and exceptions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "core/matcher.h"
#include "core/mem.h"
#include "test/unit/texts.h"

static struct matcher *rules(const char *text) {
    struct buf error = {0};
    struct matcher *m = matcher_new(bytes_str(text), 1, 100, &error);
    if (!m) fail_msg("%s: %.*s", text, (int)error.len, (char *)error.data);
    return m;
}

static void gives(const char *text, const char *key, int64_t want) {
    struct matcher *m = rules(text);
    int64_t got = matcher_number(m, bytes_str(key));
    matcher_drop(m);
    if (got != want) fail_msg("'%s' gives %s %d, and not %d", text, key, (int)got, (int)want);
}

static void is_refused(const char *text, const char *why) {
    struct buf error = {0};
    assert_null(matcher_new(bytes_str(text), 1, 100, &error));
    buf_put_byte(&error, 0);
    if (!strstr((char *)error.data, why)) fail_msg("%s: %s", text, (char *)error.data);
    buf_fini(&error);
}

static void a_word_before_a_number_is_a_plain_prefix(void **state) {
    (void)state;
    static const char *const prefixes[] = {"sess:*", "a?", "[ab]", "[", "!x", "a\\", "match", "except", "7"};
    for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++) {
        gives(text_of("z 1  %s 5 ", prefixes[i]), text_of("%s:1", prefixes[i]), 5);
        gives(text_of("z 1  %s 5 ", prefixes[i]), "sess:1", 0);
    }
    gives("a? 5 [ab] 6", "ab", 0);
    gives("a 5 !ab 6", "ab", 5);
    gives("a 5", "", 0);
    gives("", "a", 0);
}

static void a_pattern_is_about_the_whole_name(void **state) {
    (void)state;
    gives("match app:*:token 5", "app:7:token", 5);
    gives("match app:*:token 5", "app:7:tokens", 0);
    gives("match app:*:token 5", "my:app:7:token", 0);
    gives("match app:*:token 5", "APP:7:token", 0);
    gives("MATCH s?[0-9] 5", "sx7", 5);
    gives("match a\\[\\* 5", "a[*", 5);
    gives("match a\\[\\* 5", "a[b", 0);
    gives("match * 5", "", 5);
}

static void exceptions_belong_to_the_rule_before_them(void **state) {
    (void)state;
    const char *text = "sess: 9 except *_LOCK EXCEPT *.lock cart: 5 match x* 3 except xy";
    gives(text, "sess:7", 9);
    gives(text, "sess:7_LOCK", 0);
    gives(text, "sess:7.lock", 0);
    gives(text, "sess:7_LOCKED", 9);
    gives(text, "cart:7_LOCK", 5);
    gives(text, "xy", 0);
    gives(text, "xyz", 3);
    gives("s 1 sess: 9 except *_LOCK", "sess:7_LOCK", 1);
    struct matcher *m = rules(text);
    assert_int_equal(matcher_rule_count(m), 3);
    matcher_drop(m);
}

static void the_longest_rule_counts_and_then_the_first(void **state) {
    (void)state;
    gives("match * 1 sess: 2 match sess:*:tmp 3", "other", 1);
    gives("match * 1 sess: 2 match sess:*:tmp 3", "sess:7", 2);
    gives("match * 1 sess: 2 match sess:*:tmp 3", "sess:7:tmp", 3);
    gives("a 1 a 2", "ab", 1);
}

static void errors_say_what_is_wrong(void **state) {
    (void)state;
    is_refused("sess:", "missing behind 'sess:'");
    is_refused("sess: 5 !*_LOCK", "except *_LOCK");
    is_refused("sess: 5 except", "missing behind 'except'");
    is_refused("match a*", "missing behind 'a*'");
    is_refused("match a* b* 5", "missing behind 'a*'");
    is_refused("match a* 0", "between 1 and 100");
    is_refused("a 101", "between 1 and 100");
    is_refused("except *_LOCK sess: 5", "must follow the rule");
    is_refused("a 5 except a[bc", "has a [ without a ]");
    is_refused("match a[b\\] 5", "has a [ without a ]");
    is_refused(text_of("match *%s 5", zeros(MATCHER_PATTERN_BYTES_MAX)), "128 bytes at most");
    gives(text_of("match *%s 5", zeros(MATCHER_PATTERN_BYTES_MAX - 1)), zeros(200), 5);
    gives(text_of("%s 5", zeros(1000)), zeros(1000), 5);
}

static void prefixes_that_look_like_patterns_are_found(void **state) {
    (void)state;
    static const char *const rows[][2] = {
        {"a 1 sess:* 2", "sess:*"}, {"a? 1", "a?"}, {"[ab] 1", "[ab]"}, {"a 1 !b 1", "!b"}, {"a! 1 match b* 1 except c?", ""}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct matcher *m = rules(rows[i][0]);
        assert_true(bytes_equal(matcher_doubtful_prefix(m), bytes_str(rows[i][1])));
        matcher_drop(m);
    }
}

/* A matcher that tries all ways to divide the key among the stars would never end. */
static void many_stars_and_a_long_key_come_to_an_end(void **state) {
    (void)state;
    enum { BYTES = 1 << 20 };
    struct matcher *m = rules("match *a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*b 5");
    uint8_t *key = memset(mem_alloc(BYTES), 'a', BYTES);
    assert_int_equal(matcher_number(m, bytes_of(key, BYTES)), 0);
    key[7] = 0;
    key[BYTES - 1] = 'b';
    assert_int_equal(matcher_number(m, bytes_of(key, BYTES)), 5);
    mem_free(key);
    matcher_drop(m);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_word_before_a_number_is_a_plain_prefix),
        cmocka_unit_test(a_pattern_is_about_the_whole_name),
        cmocka_unit_test(exceptions_belong_to_the_rule_before_them),
        cmocka_unit_test(the_longest_rule_counts_and_then_the_first),
        cmocka_unit_test(errors_say_what_is_wrong),
        cmocka_unit_test(prefixes_that_look_like_patterns_are_found),
        cmocka_unit_test(many_stars_and_a_long_key_come_to_an_end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
