/* The process and the operating system: the log file, limits, memory, and how a daemon reports that it is ready. */
#define _GNU_SOURCE /* strptime, timegm */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "core/daemon_posix.h"
#include "core/file_posix.h"
#include "core/mem.h"
#include "core/os_posix.h"
#include "test/unit/open_files.h"

static char home[4096], directory[32];
static struct buf text, error;
static int open_at_start;

/* Each test runs in an empty directory, and must close what it opens. */
static int enter(void **state) {
    (void)state;
    open_at_start = open_files();
    assert_non_null(getcwd(home, sizeof home));
    return chdir(mkdtemp(strcpy(directory, "/tmp/anneal-process-XXXXXX")));
}

static int leave(void **state) {
    (void)state;
    buf_fini(&text);
    buf_fini(&error);
    unlink("file");
    unlink("node-id");
    return chdir(home) || rmdir(directory) || open_files() != open_at_start;
}

static const char *taken(struct buf *buf) {
    buf_put_byte(buf, 0);
    buf->len = 0;
    return (char *)buf->data;
}

static const char *text_of(const char *path) {
    assert_int_equal(os_read_file(path, 1000, &text, &error), STATUS_OK);
    return taken(&text);
}

static void fails(enum status status, const char *why) {
    assert_int_not_equal(status, STATUS_OK);
    assert_non_null(strstr(taken(&error), why));
}

static int status_of(void (*child)(void)) {
    int status;
    fflush(NULL);
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (!pid) {
        child();
        _exit(99);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    return status;
}

static void usage_names_the_system_and_counts_memory_and_time(void **state) {
    (void)state;
    struct utsname name;
    struct rusage before, after;
    uname(&name);
    getrusage(RUSAGE_SELF, &before);
    struct process_usage usage = os_usage();
    getrusage(RUSAGE_SELF, &after);
    buf_printf(&text, "Linux %s %s", name.release, name.machine);
    assert_string_equal(usage.os, taken(&text));
    assert_in_range(usage.rss_bytes, 100000, 1 << 30);
    assert_in_range(usage.cpu_user_us, before.ru_utime.tv_sec * 1000000 + before.ru_utime.tv_usec, after.ru_utime.tv_sec * 1000000 + after.ru_utime.tv_usec);
}

static void the_limit_of_open_files_is_raised_as_far_as_needed_and_allowed(void **state) {
    (void)state;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){100, 300}), 0);
    assert_int_equal(os_files(50), 100);
    assert_int_equal(os_files(200), 200);
    assert_int_equal(os_files(400), 300);
}

static void a_place_is_a_directory_in_one_boot_of_one_machine(void **state) {
    (void)state;
    struct stat is;
    char want[128];
    stat(".", &is);
    snprintf(want, sizeof want, "boot %.36s, device %ju, inode %ju", text_of("/proc/sys/kernel/random/boot_id"), (uintmax_t)is.st_dev, (uintmax_t)is.st_ino);
    assert_int_equal(os_place(".", &text, &error), STATUS_OK);
    assert_true(bytes_equal(buf_bytes(&text), bytes_of(want, strlen(want) + 1)));
}

static void files_that_cannot_be_used_are_named_with_the_reason(void **state) {
    (void)state;
    char long_path[5000] = {0};
    uint64_t id;
    memset(long_path, 'x', sizeof long_path - 1);
    assert_false(file_read(-1, 0, 10, &text));
    assert_int_equal(os_write_file("file", bytes_str("12345"), &error), STATUS_OK);
    fails(os_read_file("file", 4, &text, &error), "file is larger than 4 bytes");
    fails(os_read_file(".", 4, &text, &error), "cannot read .: Is a directory");
    fails(os_write_file(long_path, bytes_str(""), &error), "x: the path is too long");
    fails(os_claim_dir(long_path, 0, &id, &error), "x: the path is too long");
    fails(os_claim_dir("no/dir", 0, &id, &error), "cannot make the directory no/dir: No such file");
    assert_int_equal(rename("file", "node-id"), 0);
    fails(os_claim_dir(".", 0, &id, &error), "./node-id does not hold 16 hex digits");
    open_at_start++; /* the lock is held until the process ends */
    fails(os_claim_dir(".", 0, &id, &error), "another process uses the directory .; give each node its own --dir");
}

static void the_pid_file_has_the_id_of_the_process(void **state) {
    (void)state;
    assert_int_equal(daemon_write_pid("file", &error), STATUS_OK);
    assert_int_equal(atoi(text_of("file")), getpid());
}

static void systemd_is_told_at_a_path_or_an_abstract_name(void **state) {
    (void)state;
    for (int abstract = 0; abstract < 2; abstract++) {
        struct sockaddr_un at = {.sun_family = AF_UNIX};
        char said[16];
        int len = sprintf(at.sun_path, "%s%s/file", abstract ? "@" : "", directory), fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0);
        setenv("NOTIFY_SOCKET", at.sun_path, 1);
        fails(daemon_notify(bytes_str("READY=1"), &error), "cannot tell systemd that the server is ready, at ");
        if (abstract) at.sun_path[0] = 0;
        assert_int_equal(bind(fd, (struct sockaddr *)&at, (socklen_t)(offsetof(struct sockaddr_un, sun_path) + (size_t)len)), 0);
        assert_int_equal(daemon_notify(bytes_str("READY=1"), &error), STATUS_OK);
        assert_int_equal(read(fd, said, sizeof said), 7);
        assert_memory_equal(said, "READY=1", 7);
        close(fd);
    }
    buf_printf(&text, "%0108d", 0);
    setenv("NOTIFY_SOCKET", taken(&text), 1);
    fails(daemon_notify(bytes_str("READY=1"), &error), "NOTIFY_SOCKET has no path of a socket");
}

static int report[2];

static bool leads_nowhere(int fd) {
    struct stat is, nowhere;
    return !fstat(fd, &is) && !stat("/dev/null", &nowhere) && is.st_rdev == nowhere.st_rdev;
}

static void become_a_daemon(void) {
    for (int fd = 0; fd < 3; fd++) dup2(report[1], fd);
    int before = open_files();
    printf("starting; ");
    if (daemon_start(&error) != STATUS_OK) return;
    daemon_ready();
    dprintf(report[1], "own session: %d; silent: %d%d%d%d; left open: %d", getsid(0) == getpid(), leads_nowhere(0), leads_nowhere(1), leads_nowhere(2),
            leads_nowhere(report[0]), open_files() - before);
}

static void end_before_being_ready(void) { _exit(daemon_start(&error) == STATUS_OK ? 0 : 2); }

static void the_shell_learns_whether_a_daemon_became_ready(void **state) {
    (void)state;
    char said[100] = {0};
    assert_int_equal(pipe(report), 0);
    assert_int_equal(status_of(become_a_daemon), 0);
    close(report[1]);
    while (read(report[0], said + strlen(said), sizeof said - 1 - strlen(said)) > 0) {}
    close(report[0]);
    assert_string_equal(said, "starting; own session: 1; silent: 1110; left open: 0");
    assert_int_equal(status_of(end_before_being_ready), W_EXITCODE(1, 0));
}

#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__) /* their allocators end the process themselves */
static void ask_for_too_much(void) {
    setrlimit(RLIMIT_CORE, &(struct rlimit){0});
    dup2(creat("file", 0600), 2);
    mem_alloc((size_t)1 << 60);
}

static void a_process_without_memory_says_so_and_aborts(void **state) {
    (void)state;
    assert_int_equal(WTERMSIG(status_of(ask_for_too_much)), SIGABRT);
    char *said = (char *)text_of("file"), *of_qemu = strstr(said, "qemu: uncaught target signal");
    if (of_qemu) *of_qemu = 0;
    assert_string_equal(said, "anneal: out of memory: 1152921504606846976 bytes were refused\n");
}
#endif

static void the_total_of_memory_remembers_its_peak(void **state) {
    (void)state;
    struct mem_total total = {0};
    mem_tell(&total, 0, 100);
    mem_tell(&total, 0, 50);
    mem_tell(&total, 100, 10);
    mem_tell(&total, 50, 60);
    assert_int_equal(total.bytes, 70);
    assert_int_equal(total.most, 150);
}

#define IN_A_DIRECTORY(test) cmocka_unit_test_setup_teardown(test, enter, leave)

int main(void) {
    const struct CMUnitTest tests[] = {
        IN_A_DIRECTORY(usage_names_the_system_and_counts_memory_and_time),
        IN_A_DIRECTORY(the_limit_of_open_files_is_raised_as_far_as_needed_and_allowed),
        IN_A_DIRECTORY(a_place_is_a_directory_in_one_boot_of_one_machine),
        IN_A_DIRECTORY(files_that_cannot_be_used_are_named_with_the_reason),
        IN_A_DIRECTORY(the_pid_file_has_the_id_of_the_process),
        IN_A_DIRECTORY(systemd_is_told_at_a_path_or_an_abstract_name),
        IN_A_DIRECTORY(the_shell_learns_whether_a_daemon_became_ready),
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
        IN_A_DIRECTORY(a_process_without_memory_says_so_and_aborts),
#endif
        cmocka_unit_test(the_total_of_memory_remembers_its_peak),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
