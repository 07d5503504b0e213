/* The request parser at every split point, its limits and its errors; globs against a naive
 * matcher. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "core/mem.h"
#include "core/rng.h"
#include "core/glob.h"
#include "net/reply/reply.h"
#include "net/frontend/resp/parser.h"

static struct request_limits limits;

/* A copy without room behind it, so that the address sanitizer notices a byte too many. */
static struct bytes exact(struct bytes text) { return bytes_of(memcpy(mem_alloc(text.len), text.data, text.len), text.len); }
static void drop(struct bytes copy) { mem_free((void *)(uintptr_t)copy.data); }

/* Every command as arguments in brackets, then the error, if any. */
static void transcript(const char *in, size_t len, size_t split, bool stranger, struct buf *out) {
    struct resp_parser p;
    struct buf query = {0};
    resp_init(&p, &limits);
    p.stranger = stranger;
    enum resp_result r = RESP_MORE;
    for (size_t at = 0, step; at < len && r != RESP_ERROR; at += step) {
        step = split == 0 ? 1 : at == 0 && split < len ? split : len - at;
        buf_put(&query, in + at, step);
        const struct bytes *argv;
        size_t argc;
        struct bytes copy = exact(buf_bytes(&query));
        while ((r = resp_next(&p, copy, &argv, &argc)) == RESP_COMMAND) {
            for (size_t i = 0; i < argc; i++) {
                buf_put_byte(out, '[');
                buf_put_bytes(out, argv[i]);
                buf_put_byte(out, ']');
            }
            buf_put_byte(out, ';');
        }
        drop(copy);
        if (r == RESP_ERROR) buf_put_str(out, p.error);
        else buf_drop_front(&query, resp_take(&p));
    }
    buf_fini(&query);
    resp_fini(&p);
}

static void reads_as(const char *in, const char *want, bool stranger) {
    for (size_t split = 0, len = strlen(in); split <= len; split++) {
        struct buf out = {0};
        transcript(in, len, split, stranger, &out);
        buf_put_byte(&out, 0);
        assert_string_equal((char *)out.data, want);
        buf_fini(&out);
    }
}

static void requests_read_the_same_at_every_split(void **state) {
    (void)state;
    static const struct { const char *in, *out; bool stranger; } cases[] = {
        {"*1\r\n$4\r\nPING\r\n*2\r\n$3\r\nGET\r\n$0\r\n\r\n", "[PING];[GET][];", false},
        {"*-2\r\n*0\r\nPING\r\n", "[PING];", false},
        {"\r\n  set  a \"b\\x41\\n\" 'c\\'d' \"\"\r\n", "[set][a][bA\n][c'd][];", false},
        {"set \"a\r\n", "Protocol error: unbalanced quotes in request", false},
        {"set \"a\"b\r\n", "Protocol error: unbalanced quotes in request", false},
        {"*x\r\n", "Protocol error: invalid multibulk length", false},
        {"*1048577\r\n", "Protocol error: invalid multibulk length", false},
        {"*1\r\n:4\r\n", "Protocol error: expected '$', got ':'", false},
        {"*1\r\n$-1\r\n", "Protocol error: invalid bulk length", false},
        {"*1\r\n$536870913\r\n", "Protocol error: invalid bulk length", false},
        {"*11\r\n", "Protocol error: unauthenticated multibulk length", true},
        {"*1\r\n$16385\r\n", "Protocol error: unauthenticated bulk length", true},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) reads_as(cases[i].in, cases[i].out, cases[i].stranger);
}

#define BAD "Protocol error: "

static void quotes_and_lengths_are_read_as_by_redis(void **state) {
    (void)state;
    static const char *const cases[][2] = {
        {"\"\\x09\\x90\\xaF\\xfA\\xc5\"\n", "[\x09\x90\xaf\xfa\xc5];"}, {"\"\\xg1\\x1:\\x/1\\x1`\\x4\"\n", "[xg1x1:x/1x1`x4];"},
        {"\"\\r\\t\\b\\a\\\"\\y41 ax41\"\n", "[\r\t\b\a\"y41 ax41];"}, {"'\\x41\\n\"'\n\n''\n", "[\\x41\\n\"];[];"}, {"a'b c' d \n", "[ab c][d];"},
        {"\"\\\n", BAD "unbalanced quotes in request"}, {"'\\'\n", BAD "unbalanced quotes in request"},
        {"*01\r\n", BAD "invalid multibulk length"}, {"*\r\n\r\n", BAD "invalid multibulk length"}, {"*4294967297\r\n", BAD "invalid multibulk length"},
        {"a\n*1\r\n$01\r\nb\r\n", "[a];" BAD "invalid bulk length"}, {"a\n*1\r\n$1x\r\nb\r\n", "[a];" BAD "invalid bulk length"},
        {"a\n*1\r\n$:\r\n0123456789\r\n", "[a];" BAD "invalid bulk length"}, {"a\n*1\r\n:1\r\nb\r\n", "[a];" BAD "expected '$', got ':'"},
        {"a\n*1\r\n$1:\r\n01234567890123456789\r\n", "[a];" BAD "invalid bulk length"}, {"a\n*1\r\n$10\r\n0123456789\r\n", "[a];[0123456789];"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) reads_as(cases[i][0], cases[i][1], false);
}

static void a_request_may_be_as_large_as_each_limit(void **state) {
    (void)state;
    limits = (struct request_limits){.bulk_bytes_max = 100, .args_max = 2, .inline_bytes_max = 8, .query_bytes_max = 100, .stranger_args_max = 1,
                                     .stranger_bulk_bytes_max = 2};
    reads_as("12345678\n123456789\n", "[12345678];" BAD "too big inline request", false);
    reads_as("*-123456\r\na\n*-1234567\r\n", "[a];" BAD "too big mbulk count string", false);
    reads_as("*2\r\n$0\r\n\r\n$0\r\n\r\n*3\r\n$0\r\n\r\n$0\r\n\r\n$0\r\n\r\n", "[][];" BAD "invalid multibulk length", false);
    reads_as("*-1\r\n*1\r\n$2\r\nab\r\n*1\r\n$3\r\nabc\r\n", "[ab];" BAD "unauthenticated bulk length", true);
    limits.query_bytes_max = 10;
    reads_as("*0\r\n\n\n\n\n*1\r\n$2\r\nab", "", false);
    reads_as("*2\r\n$0\r\n\r\n$", BAD "too big request", false);
    reads_as("a\n*1\r\n$3\r\nabc\r\n", "[a];" BAD "too big request", false);
    limits = REQUEST_LIMITS_DEFAULT;
    limits.bulk_bytes_max = 2;
    reads_as("*1\r\n$2\r\nab\r\n*1\r\n$3\r\nabc\r\n", "[ab];" BAD "invalid bulk length", false);
    limits = REQUEST_LIMITS_DEFAULT;
}

static void the_parser_knows_how_far_it_is_and_gives_memory_back(void **state) {
    (void)state;
    struct resp_parser p;
    struct buf in = {0};
    const struct bytes *argv;
    size_t argc;
    resp_init(&p, &limits);
    for (int i = 0; i < 100; i++) buf_printf(&in, "%0100d ", i);
    assert_int_equal(resp_next(&p, buf_bytes(&in), &argv, &argc), RESP_MORE);
    assert_true(resp_take(&p) == 0 && p.scan == in.len);
    buf_put_str(&in, "\n*1\r\n$10");
    assert_int_equal(resp_next(&p, buf_bytes(&in), &argv, &argc), RESP_COMMAND);
    assert_int_equal(resp_next(&p, buf_bytes(&in), &argv, &argc), RESP_MORE);
    assert_true(p.cap < 100 && p.text.cap < 10000 && p.scan == in.len);
    buf_put_str(&in, "\r\n0123");
    assert_int_equal(resp_next(&p, buf_bytes(&in), &argv, &argc), RESP_MORE);
    buf_put_str(&in, "456789\r\n");
    assert_int_equal(resp_next(&p, buf_bytes(&in), &argv, &argc), RESP_COMMAND);
    buf_fini(&in);
    resp_fini(&p);
}

static void globs_have_classes_and_escapes(void **state) {
    (void)state;
    static const struct { const char *pattern, *matches; bool nocase; } cases[] = {
        {"[b-d]", "bcd", false}, {"[d-b]", "bcd", false}, {"[b-d", "bcd", false}, {"[b-", "-b", false}, {"[\\]a]", "]a", false}, {"[\\a", "a", false},
        {"[\\", "\\", false}, {"[", "", false}, {"\\", "\\", false}, {"[az]", "AZaz", true}, {"[@[]", "@[", true}, {"Z", "Zz", true},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct bytes pattern = exact(bytes_str(cases[i].pattern));
        for (char c = 1; c < 127; c++) {
            assert_int_equal(glob_match(pattern, bytes_of(&c, 1), cases[i].nocase), strchr(cases[i].matches, c) != NULL);
            assert_false(glob_match(pattern, bytes_of((char[]){c, c}, 2), cases[i].nocase));
        }
        drop(pattern);
    }
    assert_false(glob_match(bytes_str("aab*ab"), bytes_str("aabb"), false) || glob_match(bytes_str("ab*bc"), bytes_str("abc"), false));
}

static void a_look_ahead_sees_whole_commands_alone(void **state) {
    (void)state;
    static const struct { const char *in, *second; size_t end; } cases[] = {
        {"*1\r\n$4\r\nPING\r\n*1", "", 14},
        {"*2\r\n$3\r\nGET\r\n$2\r\nab\r\n", "ab", 21},
        {"*2\r\n$3\r\nGET\r\n$0\r\n\r\n", "", 19},
        {"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$2\r\nxy\r\n*", "a", 28},
        {"*2\r\n$3\r\nGET\r\n$2\r\nab\r", NULL, 0},
        {"*2\r\n$3\r\nGET\r\n$9", NULL, 0},
        {"*2\r\n$3\r\nGET\r\n:1\r\n", NULL, 0},
        {"*0\r\n", NULL, 0},
        {"*-1\r\n", NULL, 0},
        {"*17\r\n", NULL, 0},
        {"*2\r\n$9999999999999999999\r\n", NULL, 0},
        {"GET a\r\n", NULL, 0},
        {"", NULL, 0},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        size_t at = 0;
        struct bytes argv[16] = {{0}};
        assert_int_equal(resp_peek(bytes_str(cases[i].in), &at, argv, 16) > 0, cases[i].second != NULL);
        assert_int_equal(at, cases[i].end);
        if (cases[i].second) assert_true(bytes_equal(argv[1], bytes_str(cases[i].second)));
    }
}

static void a_line_without_end_is_refused(void **state) {
    (void)state;
    static char in[70000];
    static const char *const errors[] = {"Protocol error: too big inline request",
                                         "Protocol error: too big mbulk count string"};
    for (int i = 0; i < 2; i++) {
        struct buf out = {0};
        memset(in, '1', sizeof in);
        if (i) in[0] = '*';
        transcript(in, sizeof in, 60000, false, &out);
        buf_put_byte(&out, 0);
        assert_string_equal((char *)out.data, errors[i]);
        buf_fini(&out);
    }
}

static void random_bytes_are_survived(void **state) {
    (void)state;
    static const char set[] = "*$\r\n\r\n0123 \"'\\x-";
    struct rng rng;
    rng_seed(&rng, 1);
    for (int i = 0; i < 20000; i++) {
        char in[48];
        for (size_t k = 0; k < sizeof in; k++) in[k] = set[rng_below(&rng, sizeof set)];
        struct buf whole = {0}, bytewise = {0};
        transcript(in, sizeof in, sizeof in, false, &whole);
        transcript(in, sizeof in, 0, false, &bytewise);
        assert_true(bytes_equal(buf_bytes(&whole), buf_bytes(&bytewise)));
        buf_fini(&whole);
        buf_fini(&bytewise);
    }
}

static bool naive(const char *p, const char *t) {
    if (!*p) return !*t;
    if (*p == '*') return naive(p + 1, t) || (*t && naive(p, t + 1));
    return *t && (*p == '?' || *p == *t) && naive(p + 1, t + 1);
}

static void globs_match_as_a_naive_matcher(void **state) {
    (void)state;
    struct rng rng;
    rng_seed(&rng, 2);
    for (int i = 0; i < 100000; i++) {
        char p[8] = {0}, t[10] = {0};
        for (size_t k = 0, n = rng_below(&rng, 8); k < n; k++) p[k] = "ab*?"[rng_below(&rng, 4)];
        for (size_t k = 0, n = rng_below(&rng, 10); k < n; k++) t[k] = "ab"[rng_below(&rng, 2)];
        assert_int_equal(glob_match(bytes_str(p), bytes_str(t), false), naive(p, t));
    }
    assert_true(glob_match(bytes_str("h[^a-d]l\\*O"), bytes_str("HeL*o"), true));
    assert_false(glob_match(bytes_str("h[^a-e]l"), bytes_str("hel"), false));
}

#define TWENTY "01234567890123456789"
#define HUNDRED TWENTY TWENTY TWENTY TWENTY TWENTY

static void the_keys_of_a_pipeline_are_seen_ahead(void **state) {
    (void)state;
    struct bytes in = bytes_str("*2\r\n$3\r\nGET\r\n$100\r\n" HUNDRED "\r\n*2\r\n$3\r\nGET\r\n$1\r\nb"), argv[2];
    size_t at = 0;
    assert_int_equal(resp_peek(in, &at, argv, 2), 2);
    assert_true(bytes_equal(argv[1], bytes_str(HUNDRED)));
    assert_int_equal(resp_peek(in, &at, argv, 2), 0);
}

static void an_error_code_is_the_whole_first_word(void **state) {
    (void)state;
    assert_true(reply_has_code(bytes_str("-BUSY a script runs\r\n"), "BUSY"));
    assert_true(reply_has_code(bytes_str("-BUSY\r\n"), "BUSY"));
    assert_true(error_has_code(bytes_str("BUSY"), "BUSY"));
    static const char *const others[] = {"-BUSYKEY exists\r\n", "-ERR BUSY\r\n", "+BUSY\r\n", "-BUS", ""};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) assert_false(reply_has_code(bytes_str(others[i]), "BUSY"));
}

int main(void) {
    limits = REQUEST_LIMITS_DEFAULT;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_error_code_is_the_whole_first_word),
        cmocka_unit_test(requests_read_the_same_at_every_split), cmocka_unit_test(a_look_ahead_sees_whole_commands_alone),
        cmocka_unit_test(quotes_and_lengths_are_read_as_by_redis), cmocka_unit_test(a_request_may_be_as_large_as_each_limit),
        cmocka_unit_test(the_parser_knows_how_far_it_is_and_gives_memory_back), cmocka_unit_test(globs_have_classes_and_escapes),
        cmocka_unit_test(a_line_without_end_is_refused),
        cmocka_unit_test(the_keys_of_a_pipeline_are_seen_ahead),
        cmocka_unit_test(random_bytes_are_survived), cmocka_unit_test(globs_match_as_a_naive_matcher)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
