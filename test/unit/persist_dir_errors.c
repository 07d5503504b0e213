/* Tests the directory driver when system calls fail, and at its limits. After each case, all its files are closed and all its memory is freed. */
#define _GNU_SOURCE /* RTLD_NEXT, nftw */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "test/unit/persist_store_checks.h"
#include "test/unit/persist_wait.h"
#include "test/unit/remove_tree.h"
#include "test/unit/traced.h"

static char folder[32], url[64];
static struct store_settings settings;
static struct waiter waiter;

/* These calls are noted and can fail, too. */
int openat(int at, const char *name, int flags, ...) { return trace("open", name, NULL) ? (int)syscall(SYS_openat, at, name, flags, 0640) : -1; }
int mkdirat(int at, const char *name, mode_t mode) { return trace("mkdir", name, NULL) ? (int)syscall(SYS_mkdirat, at, name, mode) : -1; }
int fstatat(int at, const char *name, struct stat *s, int flags) { return trace("stat", name, NULL) ? (int)syscall(SYS_newfstatat, at, name, s, flags) : -1; }
int fstat(int fd, struct stat *s) { return trace_file("fstat", fd) ? (int)syscall(SYS_fstat, fd, s) : -1; }
DIR *fdopendir(int fd) {
    DIR *(*original)(int);
    *(void **)&original = dlsym(RTLD_NEXT, "fdopendir");
    return trace_file("list", fd) ? original(fd) : NULL;
}

static int begin(void **state) {
    (void)state;
    if (!mkdtemp(strcpy(folder, "/tmp/anneal-dir-XXXXXX")) || chdir(folder)) return -1;
    snprintf(url, sizeof url, "file://%s", folder);
    settings = (struct store_settings){.requests_max = 1, .concurrency = 1};
    wait_init(&waiter, &settings);
    traced_begin(folder);
    tidy_begin();
    return 0;
}

static int end(void **state) {
    (void)state;
    if (waiter.store.self) store_close(&waiter.store);
    remove_tree(folder);
    tidy_end();
    return 0;
}

static void open_store(void) { assert_int_equal(store_open(url, &settings, &waiter.store, &(struct buf){0}), STATUS_OK); }

/* Makes an empty file with its folders. This is quicker than a PUT, which syncs. */
static void touch(const char *key) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", folder, key);
    for (char *slash = path + strlen(folder); slash; slash = strchr(slash + 1, '/')) {
        *slash = 0;
        mkdir(path, 0750);
        *slash = '/';
    }
    assert_int_equal(close(creat(path, 0640)), 0);
}

/* `text` is the reason of a failure, or the bytes that were read, or the listed keys with "..." if there are more. */
static void expect_answer(struct store_request r, enum store_result result, const char *text) {
    traced.text[0] = 0;
    assert_int_equal(store_submit(&waiter.store, &r), STATUS_OK);
    assert_ptr_equal(wait_next(&waiter), &r);
    buf_printf(&r.data, "%s%s", r.why, r.more ? "..." : "");
    expect_text(&r.data, text);
    assert_int_equal(r.result, result);
    assert_int_equal(r.tries, 1);
    store_request_fini(&r);
}

static void expect(enum store_op op, const char *key, enum store_result result, const char *text) {
    expect_answer((struct store_request){.op = op, .key = bytes_str(key), .body = bytes_str("value"), .bytes_max = 5, .limit = 9}, result, text);
}

static void expect_page(const char *prefix, const char *after, uint32_t limit, const char *keys) {
    expect_answer((struct store_request){.op = STORE_LIST, .key = bytes_str(prefix), .after = bytes_str(after), .limit = limit}, STORE_DONE, keys);
}

static void a_failed_system_call_is_reported_with_its_error(void **state) {
    (void)state;
    static const struct {
        enum store_op op;
        const char *fails, *why;
    } rows[] = {
        {STORE_PUT, "open TMP", "write"},   {STORE_PUT, "mkdir a", "make the folders of"},
        {STORE_CREATE, "link", "name"},     {STORE_PUT, "open a", "make durable the folders of"},
        {STORE_GET, "open a/b", "read"},    {STORE_HEAD, "fstat a/b", "read"},
        {STORE_LIST, "open .", "list"},     {STORE_LIST, "open a", "list"},
        {STORE_LIST, "list a", "list"},     {STORE_LIST, "stat a", "list"},
        {STORE_LIST, "stat b", "list"},     {STORE_DELETE, "remove", "delete"},
        {STORE_DELETE, "sync a", "delete"},
    };
    open_store();
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        char why[STORE_WHY_BYTES];
        snprintf(why, sizeof why, "cannot %s a/b: Input/output error", rows[i].why);
        traced.fails = rows[i].fails;
        expect(rows[i].op, "a/b", STORE_TRANSIENT, why);
    }
}

static void a_store_that_cannot_be_opened_says_why(void **state) {
    (void)state;
    struct buf error = {0};
    char want[128];
    assert_int_equal(open_without_threads(url, &settings, &error), STATUS_ERR_LIMIT);
    snprintf(want, sizeof want, "object store %s: no thread can be started", folder);
    expect_text(&error, want);
    snprintf(want, sizeof want, "object store %s: Input/output error", folder);
    for (int i = 0; i < 2; i++) {
        remove_tree(folder);
        traced.fails = i ? "mkdir .tmp" : "sync";
        assert_int_equal(store_open(url, &settings, &waiter.store, &error), STATUS_ERR_IO);
        expect_text(&error, want);
    }
    traced.fails = "list .tmp"; /* leftovers can wait for the next start */
    open_store();
}

/* The next file that is opened then has the descriptor 0. */
static void the_store_works_in_a_process_without_standard_input(void **state) {
    (void)state;
    int input = dup(0);
    close(0);
    open_store();
    assert_int_equal(rmdir(".tmp"), 0);
    store_close(&waiter.store);
    dup2(input, 0);
    open_store();
    close(0);
    remove_tree(folder);
    expect(STORE_CREATE, "a/b", STORE_DONE, "");
    expect(STORE_GET, "a/b", STORE_DONE, "value");
    assert_string_equal(traced.text, "fstat .\nopen a/b\nfstat a/b\n");
    expect_answer((struct store_request){.op = STORE_GET, .key = bytes_str("a/b"), .bytes_max = 4}, STORE_TOO_LARGE, "5 bytes, more than 4");
    expect(STORE_GET, "none", STORE_MISSING, "there is no none");
    expect(STORE_HEAD, "a/b", STORE_DONE, "");
    expect(STORE_HEAD, "a", STORE_MISSING, "there is no a");
    expect(STORE_LIST, "", STORE_DONE, "a/b");
    assert_int_equal(dup(input), 0);
    close(input);
}

static void a_short_key_gets_nothing_of_the_long_one_before(void **state) {
    (void)state;
    touch("long/folder/k"), touch("a/k");
    open_store();
    expect(STORE_DELETE, "long/folder/k", STORE_DONE, "");
    expect(STORE_DELETE, "a/k", STORE_DONE, "");
    expect(STORE_PUT, "a/long/folder/k", STORE_DONE, "");
    expect(STORE_PUT, "b/k", STORE_DONE, "");
    assert_string_equal(traced.text, "fstat .\nopen TMP\nsync TMP\nmkdir b\nrename TMP b/k\nopen b\nsync b\nopen .\nsync .\nremove TMP\n");
}

#define GONE "the directory of the store is gone; mount it again"

static void an_empty_mount_point_is_not_taken_for_the_store(void **state) {
    (void)state;
    open_store();
    assert_int_equal(rmdir(".tmp"), 0);
    traced.fails = "fstat .\n";
    expect(STORE_LIST, "", STORE_TRANSIENT, GONE);
    touch(".tmp/x"), touch("a");
    traced.fails = "fstat .\n";
    expect(STORE_LIST, "", STORE_DONE, "a");
}

static void a_store_that_is_only_read_is_not_made_again(void **state) {
    (void)state;
    settings.read_only = true;
    open_store();
    assert_int_equal(rmdir(folder), 0);
    expect(STORE_GET, "a", STORE_TRANSIENT, GONE);
    assert_int_equal(access(folder, F_OK), -1);
    touch("a");
    expect(STORE_GET, "a", STORE_DONE, "");
}

static void a_list_opens_only_folders_that_may_have_its_keys(void **state) {
    (void)state;
    touch("a/1"), touch("b/1"), touch("b/2"), touch("b-1"), touch("bb/1");
    open_store();
    traced.fails = "open a\n";
    expect_page("b/", "", 9, "b/1b/2");
    expect_page("", "b/1", 9, "b/2bb/1");
    expect_page("", "b-1", 1, "b/1...");
    traced.fails = "open b\n";
    expect_page("bb", "", 9, "bb/1");
    expect_page("", "b0", 9, "bb/1");
}

static void short_pages_have_the_first_keys_in_whatever_order_they_are_found(void **state) {
    (void)state;
    char key[16], after[16] = "", page[32];
    for (int i = 0; i < 24; i++) {
        snprintf(key, sizeof key, i % 2 ? "%02d" : "%02d/k", i * 7 % 24);
        touch(key);
    }
    open_store();
    for (int i = 0; i < 24; i++) {
        snprintf(key, sizeof key, i % 2 ? "%02d" : "%02d/k", i);
        snprintf(page, sizeof page, "%s%s", key, i < 23 ? "..." : "");
        expect_page("", after, 1, page);
        strcpy(after, key);
    }
}

static void files_are_listed_up_to_the_longest_key(void **state) {
    (void)state;
    char longest[600], other[600];
    snprintf(longest, sizeof longest, "%0200d/%0200d/%0108d/k", 0, 0, 0);
    assert_int_equal(strlen(longest), STORE_KEY_BYTES_MAX);
    touch(longest);
    for (int len = 109; len <= 111; len++) {
        snprintf(other, sizeof other, "%0200d/%0200d/%0*d/k", 0, 0, len, 0);
        touch(other);
    }
    open_store();
    expect_page("", "", 9, longest);
    expect_page(longest, longest, STORE_PAGE_MAX, "");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_failed_system_call_is_reported_with_its_error, begin, end),
        cmocka_unit_test_setup_teardown(a_store_that_cannot_be_opened_says_why, begin, end),
        cmocka_unit_test_setup_teardown(the_store_works_in_a_process_without_standard_input, begin, end),
        cmocka_unit_test_setup_teardown(a_short_key_gets_nothing_of_the_long_one_before, begin, end),
        cmocka_unit_test_setup_teardown(a_store_that_is_only_read_is_not_made_again, begin, end),
        cmocka_unit_test_setup_teardown(an_empty_mount_point_is_not_taken_for_the_store, begin, end),
        cmocka_unit_test_setup_teardown(a_list_opens_only_folders_that_may_have_its_keys, begin, end),
        cmocka_unit_test_setup_teardown(short_pages_have_the_first_keys_in_whatever_order_they_are_found, begin, end),
        cmocka_unit_test_setup_teardown(files_are_listed_up_to_the_longest_key, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
