/* Options as people write them: forms of lines, lists, included files, the environment, secrets, and CONFIG REWRITE with all these. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/config.h"
#include "core/glob.h"
#include "core/keyring.h"

enum { FLAG, PORT, SIZE, NAME, BIND, JOIN, FINAL, WHEN, PASS, TOKEN, COUNT };
static const struct config_option table[COUNT] = {
    {"flag", CONFIG_BOOL, CONFIG_LIVE, "no", 0, 0, "", ""},
    {"my-port", CONFIG_INTEGER, CONFIG_LIVE, "1", 0, 65535, "", ""},
    {"size", CONFIG_BYTES, CONFIG_LIVE, "1", 1, INT64_MAX, "", ""},
    {"name", CONFIG_STRING, CONFIG_LIVE, "default", 0, 0, "", ""},
    {"bind", CONFIG_STRING, CONFIG_WORDS, "::1", 0, 0, "", ""},
    {"join", CONFIG_STRING, CONFIG_WORDS | CONFIG_LIST, "", 0, 0, "", ""},
    {"final", CONFIG_KEYS, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE, "", 1, 100, "", ""},
    {"when", CONFIG_SCHEDULE, CONFIG_WORDS | CONFIG_LIVE, "", 0, 0, "", ""},
    {"pass", CONFIG_STRING, CONFIG_PASSWORD | CONFIG_LIVE, "", 0, 0, "", ""},
    {"token", CONFIG_STRING, CONFIG_SECRET, "", 0, 0, "", ""},
};

static struct {
    const char *path, *text;
} disk[] = {
    {"secret", "\xef\xbb\xbf two words #\r\n"},
    {"empty", "\n"},
    {"lines", "one\ntwo\n"},
    {"etc/more", "size 2\nfinal a 1\npass hidden\ninclude d/*.conf\n"},
    {"etc/d/1.conf", "name one\njoin a"},
    {"etc/d/2.conf", "name two\njoin b"},
    {"etc/bad", "\nsize x"},
    {"etc/loop", "include loop\ninclude loop\n"},
};

static enum status read_file(const char *path, struct buf *out, struct buf *error) {
    for (size_t i = 0; i < sizeof disk / sizeof *disk; i++) {
        if (strcmp(disk[i].path, path) != 0) continue;
        buf_put_str(out, disk[i].text);
        return STATUS_OK;
    }
    buf_printf(error, "cannot read %s", path);
    return STATUS_ERR_IO;
}

static enum status list_files(const char *pattern, struct buf *out, struct buf *error) {
    (void)error;
    for (size_t i = 0; i < sizeof disk / sizeof *disk; i++)
        if (glob_match(bytes_str(pattern), bytes_str(disk[i].path), false)) buf_put(out, disk[i].path, strlen(disk[i].path) + 1);
    return STATUS_OK;
}

static const struct config_files files = {.read = read_file, .list = list_files};
static struct config *config;
static struct buf said;

static int end(void **state) {
    (void)state;
    if (config) config_free(config);
    config = NULL;
    buf_fini(&said);
    return 0;
}

static const char *what_was_said(void) {
    buf_put_byte(&said, 0);
    said.len = 0;
    return (char *)said.data;
}

static enum status load(const char *text) {
    end(NULL);
    config = config_new(table, COUNT);
    config_know_files(config, &files);
    return config_load_text(config, "etc/f", bytes_str(text), &said);
}

static const char *value(int option) {
    config_text(config, option, &said);
    return what_was_said();
}

static const char *doubts(void) {
    config_doubts(config, &said);
    return what_was_said();
}

static void set(int option, const char *text) {
    struct config_pair pair = {bytes_str(table[option].name), bytes_str(text)};
    size_t failed;
    assert_int_equal(config_set(config, &pair, 1, &failed, &said), STATUS_OK);
}

#define WORDS(...) ((char *[]){__VA_ARGS__, NULL})
#define ARGS(...) config_load_args(config, (int)(sizeof WORDS(__VA_ARGS__) / sizeof(char *)) - 1, WORDS(__VA_ARGS__), &said)
#define ENVIRONMENT(...) config_load_environment(config, "A_", WORDS(__VA_ARGS__), &said)

static void forms_are_read(void **state) {
    (void)state;
    static const struct {
        const char *text;
        int option;
        const char *want;
    } cases[] = {
        {"\xef\xbb\xbf# a\nsize 2", SIZE, "2"},
        {"# a\rsize 2\rname b\r", SIZE, "2"},
        {"name b\r\n", NAME, "b"},
        {"size 2 # it's half", SIZE, "2"},
        {"name \"a # b\" #c", NAME, "a # b"},
        {"name a#b", NAME, "a#b"},
        {"name #a", NAME, "#a"},
        {"name =a", NAME, "=a"},
        {"name = a", NAME, "a"},
        {"name=a=b", NAME, "a=b"},
        {"name: 'a b'", NAME, "a b"},
        {"name =", NAME, ""},
        {"name = # none", NAME, ""},
        {"size =2", SIZE, "2"},
        {"bind ::2 ::3", BIND, "::2 ::3"},
        {"flag true", FLAG, "yes"},
        {"flag on\nflag Off", FLAG, "no"},
        {"size 1.5gb", SIZE, "1610612736"},
        {"size 0.001k", SIZE, "1"},
        {"size 1.9999kb", SIZE, "2047"},
        {"size 512Mi", SIZE, "536870912"},
        {"size 2 GiB", SIZE, "2147483648"},
        {"size 1tb", SIZE, "1099511627776"},
        {"join a, b\njoin c", JOIN, "a, b c"},
        {"join a\njoin ''\njoin c", JOIN, "c"},
        {"final a 1, b 2\nfinal c 3 except d", FINAL, "a 1 b 2 c 3 except d"},
        {"final 5, 1", FINAL, "5, 1"},
        {"final a 1 #b 2", FINAL, "a 1 #b 2"},
        {"final a 1 #seconds", FINAL, "a 1"},
        {"final a 1 # 2", FINAL, "a 1"},
        {"when 60 1, 10 100", WHEN, "60 1 10 100"},
        {"pass-file secret", PASS, " two words #"},
        {"name a\ninclude more", NAME, "two"},
        {"include more\nname a", NAME, "a"},
        {"join z\ninclude more\ninclude none/*", JOIN, "z a b"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        if (load(cases[i].text) != STATUS_OK) fail_msg("%s: %s", cases[i].text, what_was_said());
        assert_string_equal(value(cases[i].option), cases[i].want);
        assert_string_equal(doubts(), "");
    }
}

static void errors_name_the_cause(void **state) {
    (void)state;
    static const struct {
        const char *text, *cause;
    } cases[] = {
        {"\xff\xfes", "(byte 1 of the line is 0xff, which is not printable ASCII)"},
        {"\r\n\rsize x", "etc/f:3: "},
        {"size\xc2\xa0"
         "2",
         "(byte 5 of the line is 0xc2, "},
        {"name \xe2\x80\x9cx y\xe2\x80\x9d", "(byte 6 of the line is 0xe2, "},
        {"size 2# half", "a comment needs a space"},
        {"size 2 ; half", "comments begin with #"},
        {"[anneal]", "no sections"},
        {"--size 2", "no -- in front"},
        {"my_port 2", "did you mean my-port?"},
        {"name # none", "has no value"},
        {"size 1,5gb", "such as 512mb, 1.5gb"},
        {"size 1.5", "memory value"},
        {"size 1.gb", "memory value"},
        {"size 8388608tb", "memory value"},
        {"size 1 2", "more than one value"},
        {"pass-file none", "etc/f:1: 'pass-file': cannot read none"},
        {"pass-file empty", "on one line"},
        {"pass-file lines", "on one line"},
        {"name-file secret", "unknown option"},
        {"include none", "etc/f:1: 'include': cannot read etc/none"},
        {"include bad\nflag x", "etc/bad:2: 'size': argument must be a memory value, such as 512mb, 1.5gb or 2Gi\netc/f:2: "},
        {"include loop", "does etc/loop include itself?"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_int_equal(load(cases[i].text), STATUS_ERR_INVALID);
        const char *error = what_was_said();
        if (!strstr(error, cases[i].cause)) fail_msg("%s: %s", cases[i].text, error);
    }
}

static void a_value_that_replaces_a_list_is_told(void **state) {
    (void)state;
    assert_int_equal(load("bind a\nbind b\njoin x"), STATUS_OK);
    assert_int_equal(ARGS("--join=y", "--join", "z", "--size 2", "--name=", "--flag", "yes"), STATUS_OK);
    assert_string_equal(value(BIND), "b");
    assert_string_equal(value(JOIN), "z");
    assert_string_equal(value(SIZE), "2");
    assert_string_equal(value(NAME), "");
    assert_string_equal(doubts(), "etc/f:2: 'bind' is given again, and replaces 'a'; if both shall count, write them behind one name\n"
                                  "'join' is given again, and replaces 'y'; if both shall count, write them behind one name\n");
}

static void the_environment_sets_options(void **state) {
    (void)state;
    assert_int_equal(load("join a\npass kept\nmy-port 7"), STATUS_OK);
    assert_int_equal(ENVIRONMENT("A_JOIN=b, c", "A_SIZE=\"1Ki\"\r\n", "A_PASS=", "A_TOKEN=tcp://x", "B_FLAG=yes", "A_COLOUR=red",
                                 "A_MY_PORT=tcp://10.0.0.1:1", "A_SERVICE_HOST=10.0.0.1", "A_PORT_1_TCP_PROTO=tcp"),
                     STATUS_OK);
    static const char *const want[COUNT] = {"no", "7", "1024", "default", "::1", "b, c", "", "", "kept", "tcp://x"};
    for (int i = 0; i < COUNT; i++) assert_string_equal(value(i), want[i]);
    assert_string_equal(doubts(), "A_COLOUR has no effect: unknown option 'colour'; --help lists all options\n");
    assert_int_equal(ENVIRONMENT("A_PASS_FILE=secret", "A_FLAG=maybe"), STATUS_ERR_INVALID);
    assert_string_equal(what_was_said(), "A_FLAG: 'flag': argument must be 'yes' or 'no'");
    assert_string_equal(value(PASS), " two words #");
}

static void secrets_are_read_again(void **state) {
    (void)state;
    const char *before = disk[0].text;
    assert_int_equal(load("pass-file secret\ntoken-file secret"), STATUS_OK);
    assert_int_equal(config_reread_secret(config, PASS, &said), CONFIG_REREAD_SAME);
    disk[0].text = "";
    assert_int_equal(config_reread_secret(config, PASS, &said), CONFIG_REREAD_FAILED);
    assert_non_null(strstr(what_was_said(), "on one line"));
    assert_string_equal(value(PASS), " two words #");
    disk[0].text = "new";
    assert_int_equal(config_reread_secret(config, PASS, &said), CONFIG_REREAD_CHANGED);
    assert_string_equal(value(PASS), "new");
    assert_int_equal(config_reread_secret(config, TOKEN, &said), CONFIG_REREAD_FAILED);
    assert_string_equal(what_was_said(), "secret has changed, and is read at the next start");
    set(PASS, "by a client");
    assert_int_equal(config_reread_secret(config, PASS, &said), CONFIG_REREAD_SAME);
    assert_string_equal(value(PASS), "by a client");
    disk[0].text = before;
}

/* A second rewrite must change nothing. */
static void expect_rewrite(const char *old, const char *want, bool has_secret) {
    assert_int_equal(config_rewrite(config, "etc/f", bytes_str(old), &said), has_secret);
    assert_string_equal(what_was_said(), want);
    config_rewrite(config, "etc/f", bytes_str(want), &said);
    assert_string_equal(what_was_said(), want);
}

static void a_rewrite_keeps_comments_and_the_lines_of_lists(void **state) {
    (void)state;
    const char *old = "\xef\xbb\xbfsize = 1kb # small\rfinal a 1 # one\r\nfinal b 2 # two\n";
    assert_int_equal(load(old), STATUS_OK);
    expect_rewrite(old, "size 1024 # small\nfinal a 1 # one\nfinal b 2 # two\n", false);
    set(FINAL, "c 3 #d 4");
    set(NAME, "=");
    expect_rewrite(old, "size 1024 # small\nfinal \"c 3 #d 4\" # one\nname \"=\"\n", false);
}

static void a_rewrite_copies_nothing_from_included_files_or_the_environment(void **state) {
    (void)state;
    const char *old = "pass first\nflag no\ninclude more\n";
    assert_int_equal(load(old), STATUS_OK);
    assert_int_equal(ENVIRONMENT("A_FLAG=yes", "A_TOKEN=t"), STATUS_OK);
    expect_rewrite(old, old, false);
}

static void a_rewrite_outweighs_included_files(void **state) {
    (void)state;
    const char *old = "size 5\ninclude more\n";
    assert_int_equal(load(old), STATUS_OK);
    set(SIZE, "7");
    set(FINAL, "b 2");
    assert_int_equal(config_rewrite(config, "etc/f", bytes_str(old), &said), false);
    assert_string_equal(what_was_said(), "size 7\ninclude more\nsize 7\nfinal \"\"\nfinal b 2\n");
    expect_rewrite(old, "size 7\ninclude more\nsize 7\nfinal \"\"\nfinal b 2\n", false);
}

static void a_rewrite_tells_when_it_adds_a_secret(void **state) {
    (void)state;
    assert_int_equal(load("pass-file secret"), STATUS_OK);
    assert_int_equal(ARGS("--token-file", "secret"), STATUS_OK);
    expect_rewrite("pass-file secret", "pass-file secret\ntoken-file secret\n", false);
    set(PASS, "new");
    expect_rewrite("pass-file secret", "pass new\ntoken-file secret\n", true);
}

#define KEY(digit) digit "000000000000000000000000000000000000000000000000000000000000000"

static enum keyring_change take(struct keyring *ring, const char *text) {
    struct keyring fresh = {0};
    assert_int_equal(keyring_parse(&fresh, KEYRING_GOSSIP, bytes_str(text), &said), STATUS_OK);
    return keyring_take(ring, &fresh);
}

static void key_files_are_read_as_saved_and_compared(void **state) {
    (void)state;
    struct keyring ring = {.tag = 7};
    take(&ring, KEY("1") "\n" KEY("2"));
    assert_int_equal(take(&ring, "\xef\xbb\xbf" KEY("1") " # new\r" KEY("2") "\r\n"), KEYRING_SAME);
    assert_int_equal(take(&ring, KEY("2") "\n" KEY("1")), KEYRING_CHANGED);
    assert_int_equal(take(&ring, KEY("2")), KEYRING_CHANGED);
    assert_int_equal(take(&ring, KEY("3")), KEYRING_LOST_FIRST);
    assert_true(ring.tag == 7 && ring.count == 1);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(forms_are_read),
        cmocka_unit_test(errors_name_the_cause),
        cmocka_unit_test(a_value_that_replaces_a_list_is_told),
        cmocka_unit_test(the_environment_sets_options),
        cmocka_unit_test(secrets_are_read_again),
        cmocka_unit_test(a_rewrite_keeps_comments_and_the_lines_of_lists),
        cmocka_unit_test(a_rewrite_copies_nothing_from_included_files_or_the_environment),
        cmocka_unit_test(a_rewrite_outweighs_included_files),
        cmocka_unit_test(a_rewrite_tells_when_it_adds_a_secret),
        cmocka_unit_test(key_files_are_read_as_saved_and_compared),
    };
    return cmocka_run_group_tests(tests, NULL, end);
}
