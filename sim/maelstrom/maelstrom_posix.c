/* The program anneal-maelstrom: connects the node of maelstrom.h to standard input and output, and to the clock. */
#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <poll.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/log.h"
#include "core/os_posix.h"
#include "sim/maelstrom/maelstrom.h"

static void say(const char *line) { fprintf(stderr, "anneal-maelstrom: %s\n", line); }

static void say_of_voter(enum log_level level, const char *line) {
    (void)level;
    if (!strncmp(line, "voter", strlen("voter"))) say(line);
}

static int usage(int code) {
    printf("anneal-maelstrom: a node for Maelstrom, on standard input and output\n\n"
           "  --workload NAME  Maelstrom's workload, such as g-counter or lin-kv\n"
           "  --decided        registers are decided keys: linearizable, with cas, and not served without a majority\n\n"
           "The defaults come from the command line of the parent process, if that is \"maelstrom test\". It implies --decided with\n"
           "-w lin-kv, and with -w txn-rw-register unless --consistency-models names no serializable model.\n");
    return code;
}

/* Returns the value of "test ... NAME VALUE" or "test ... NAME=VALUE", else `fallback`. Each word of `line` ends with a 0. */
static const char *test_option(const struct buf *line, const char *name, const char *fallback) {
    const char *value = fallback, *previous = "";
    size_t len = strlen(name);
    bool tests = false;
    for (size_t at = 0; at < line->len; at += strlen(previous) + 1) {
        const char *word = (char *)line->data + at;
        if (tests && !strcmp(previous, name)) value = word;
        if (tests && !strncmp(word, name, len) && word[len] == '=') value = word + len + 1;
        tests = tests || !strcmp(word, "test");
        previous = word;
    }
    return value;
}

/* Maelstrom does not tell its nodes which workload it runs. But it is our parent process, and its own command line says so:
 * "... test -w g-set ...". If the parent is something else, the workload stays unknown. */
static void ask_parent(struct maelstrom_config *config) {
    char path[32];
    struct buf line = {0}, error = {0};
    snprintf(path, sizeof path, "/proc/%d/cmdline", (int)getppid());
    if (os_read_file(path, 1 << 20, &line, &error) == STATUS_OK) {
        buf_put_byte(&line, 0);
        const char *workload = test_option(&line, "--workload", test_option(&line, "-w", ""));
        const char *default_model = !strcmp(workload, "txn-rw-register") ? "strict-serializable" : "";
        config->decides = strstr(test_option(&line, "--consistency-models", default_model), "serializable") != NULL;
        maelstrom_take_workload(workload, config);
    }
    buf_fini(&line);
    buf_fini(&error);
}

/* Returns false when the reader has closed its end. */
static bool write_some(struct maelstrom *m) {
    struct buf *out = maelstrom_output(m);
    ssize_t n = write(STDOUT_FILENO, out->data, out->len);
    if (n < 0) return errno == EAGAIN || errno == EINTR;
    buf_drop_front(out, (size_t)n);
    maelstrom_written(m);
    return true;
}

/* Returns false at the end of the input. */
static bool read_some(struct maelstrom *m) {
    uint8_t bytes[64 << 10];
    ssize_t n = read(STDIN_FILENO, bytes, sizeof bytes);
    if (n < 0) return errno == EAGAIN || errno == EINTR;
    maelstrom_input(m, bytes_of(bytes, (size_t)n));
    return n > 0;
}

static int ms_until(int64_t due_us, int64_t now_us) {
    if (due_us <= now_us) return 0;
    int64_t ms = (due_us - now_us + 999) / 1000;
    return ms > 1000 ? 1000 : (int)ms;
}

static void serve(struct maelstrom *m, struct clock_port clock) {
    for (;;) {
        int64_t due_us = maelstrom_tick(m);
        bool has_output = maelstrom_output(m)->len > 0;
        struct pollfd fds[] = {{maelstrom_is_full(m) ? -1 : STDIN_FILENO, POLLIN, 0}, {has_output ? STDOUT_FILENO : -1, POLLOUT, 0}};
        if (poll(fds, 2, ms_until(due_us, clock.now(clock.self).mono_us)) < 0 && errno != EINTR) return;
        if (fds[1].revents && !write_some(m)) return;
        if (fds[0].revents && !read_some(m)) break;
    }
}

/* Answers the last requests after the input has ended. */
static void finish(struct maelstrom *m) {
    maelstrom_tick(m);
    struct pollfd fd = {STDOUT_FILENO, POLLOUT, 0};
    while (maelstrom_output(m)->len && poll(&fd, 1, 1000) > 0 && write_some(m)) {}
}

int main(int argc, char **argv) {
    static const struct option options[] = {{"workload", 1, 0, 'w'}, {"decided", 0, 0, 'd'}, {"help", 0, 0, 'h'}, {0}};
    struct maelstrom_config config = {.clock = os_clock(), .say = say};
    ask_parent(&config);
    for (int c; (c = getopt_long(argc, argv, "", options, NULL)) != -1;)
        if (c == 'd') config.decides = true;
        else if (c != 'w' || !maelstrom_take_workload(optarg, &config)) return usage(c == 'h' ? 0 : 1);
    if (optind != argc) return usage(1);
    if (sodium_init() < 0 || fcntl(STDOUT_FILENO, F_SETFL, fcntl(STDOUT_FILENO, F_GETFL) | O_NONBLOCK) < 0) return 1;
    log_to(say_of_voter, LOG_NOTICE);
    struct maelstrom *m = maelstrom_new(&config);
    serve(m, config.clock);
    finish(m);
    maelstrom_summary(m);
    maelstrom_free(m);
    return 0;
}
