#include "net/tools/backup/tool_posix.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/os_posix.h"
#include "net/tools/backup/take.h"
#include "net/engine/renames.h"
#include "net/reply/reply.h"

#define PATIENCE_S 30
#define SILENCE_US (30 * SECOND_US) /* added to patience_us; a node answers TRYAGAIN much sooner */
#define PAUSE_US 100000
#define LINE_BYTES_MOST 65536U
#define SENT_BYTES_MOST (1U << 20)

static const char USAGE[] =
    "Usage: anneal-server --backup FILE URL [--partial] [--patience SECONDS] [--tls-... VALUE]\n"
    "       anneal-server --restore FILE URL [--replace | --missing] [--partial] [--patience SECONDS] [--tls-... VALUE]\n\n"
    "URL is any node of the cluster: redis://[user:password@]host:port, or rediss:// for TLS.\n"
    "An empty or missing password is taken from the variable REDISCLI_AUTH.\n\n"
    "  --partial    accept a backup without the writes of unreachable members, or without lost values\n"
    "  --replace    restore into a cluster that has keys, and overwrite them\n"
    "  --missing    restore only the keys that the cluster lacks, as after a FLUSHALL\n"
    "  --patience   how long to try again when a part cannot be had [30]\n"
    "  --rename-command 'COMMAND NAME'   for each command that the node has renamed\n"
    "  --tls-ca-cert-file, --tls-cert-file and --tls-key-file are as for a node\n\n"
    "anneal-inspect FILE verify checks a backup.\n";

static atomic_bool stops;

/* ------------------------------------------------------------ the connection */

bool tool_fail(struct tool *t, const char *what, struct bytes why) {
    buf_printf(&t->error, "%s%s", what, *what && why.len ? ": " : "");
    buf_put_bytes(&t->error, why);
    return false;
}

static bool fail_dial(struct tool *t) { return tool_fail(t, "", bytes_str(t->dial.error)); }

void tool_queue(struct tool *t, const struct bytes *argv, size_t argc) {
    resp_array(&t->out, argc);
    for (size_t i = 0; i < argc; i++) resp_bulk(&t->out, i ? argv[i] : renames_to_send(t->renames, argv[0]));
}

static bool send_queued(struct tool *t) {
    for (size_t at = 0; at < t->out.len; at += SENT_BYTES_MOST)
        if (!dial_send(&t->dial, bytes_of(t->out.data + at, t->out.len - at < SENT_BYTES_MOST ? t->out.len - at : SENT_BYTES_MOST)))
            return false;
    t->out.len = 0;
    return true;
}

enum parsed { PARSED, INCOMPLETE, INVALID };

static enum parsed parse(struct tool *t, struct tool_reply *out) {
    size_t left = t->in.len - t->read;
    const uint8_t *begin = left ? t->in.data + t->read : NULL, *end = begin ? memchr(begin, '\n', left) : NULL;
    int64_t len = 0;
    if (!end) return left > LINE_BYTES_MOST ? INVALID : INCOMPLETE;
    size_t used = (size_t)(end - begin) + 1;
    if (used < 3 || !*begin || !strchr("+-:$", *begin)) return INVALID;
    *out = (struct tool_reply){(char)*begin, bytes_of(begin + 1, used - 3)};
    if (out->type == '$') {
        if (!bytes_to_i64(out->text, &len) || len < 0) return INVALID;
        if ((uint64_t)len + 2 > left - used) return INCOMPLETE;
        out->text = bytes_of(end + 1, (size_t)len);
        used += (size_t)len + 2;
    }
    t->read += used;
    return PARSED;
}

bool tool_receive(struct tool *t, struct tool_reply *out) {
    *out = (struct tool_reply){0};
    if (!send_queued(t)) return fail_dial(t);
    for (int64_t heard_us = os_mono_us(); !atomic_load(&stops);) {
        enum parsed parsed = parse(t, out);
        if (parsed != INCOMPLETE) return parsed == PARSED || tool_fail(t, "", bytes_str("the reply is not that of a node"));
        if (t->read) buf_drop_front(&t->in, t->read);
        t->read = 0;
        ssize_t got = dial_receive(&t->dial, &t->in, DIAL_LOOK_MS);
        if (got < 0) return fail_dial(t);
        if (got) heard_us = os_mono_us();
        if (os_mono_us() - heard_us > t->patience_us + SILENCE_US) return tool_fail(t, "", bytes_str("the node does not answer"));
    }
    return tool_fail(t, "", bytes_str("it was interrupted"));
}

bool tool_call(struct tool *t, const struct bytes *argv, size_t argc, struct tool_reply *out) {
    for (int64_t until_us = os_mono_us() + t->patience_us;; usleep(PAUSE_US)) {
        tool_queue(t, argv, argc);
        if (!tool_receive(t, out)) return false;
        if (out->type != '-') return true;
        if (!backup_error_passes(out->text) || os_mono_us() >= until_us) return tool_fail(t, "", out->text);
    }
}

static bool log_in(struct tool *t, const struct source_url *url) {
    const char *variable = getenv("REDISCLI_AUTH"); /* NOLINT(concurrency-mt-unsafe): there is one thread */
    struct bytes password = url->password.len || !variable ? buf_bytes(&url->password) : bytes_str(variable);
    struct tool_reply reply;
    if (!password.len && !url->user.len) return true;
    return TOOL_CALL(t, &reply, bytes_str("AUTH"), url->user.len ? buf_bytes(&url->user) : bytes_str("default"), password);
}

void tool_progress(struct tool *t, uint64_t percent, uint64_t keys, struct bytes waits_for) {
    if (os_mono_us() - t->progress_us < SECOND_US) return;
    t->progress_us = os_mono_us();
    fprintf(stderr, "%3" PRIu64 " %%, %" PRIu64 " keys%s%.*s\n", percent, keys, waits_for.len ? "; waiting: " : "", (int)waits_for.len,
            waits_for.len ? (const char *)waits_for.data : "");
}

/* ---------------------------------------------------------- the command line */

bool backup_tool_is_meant(int argc, char **argv) {
    return argc > 1 && (strcmp(argv[1], "--backup") == 0 || strcmp(argv[1], "--restore") == 0);
}

static bool read_option(struct tool *t, struct config *config, char **pair) {
    int64_t seconds;
    if (strncmp(pair[0], "--tls-", strlen("--tls-")) == 0 || strcmp(pair[0], "--rename-command") == 0)
        return config_load_args(config, 2, pair, &t->error) == STATUS_OK;
    if (strcmp(pair[0], "--patience") != 0 || !bytes_to_i64(bytes_str(pair[1]), &seconds) || seconds < 0 || seconds > INT32_MAX)
        return false;
    t->patience_us = seconds * SECOND_US;
    return true;
}

static bool read_arguments(struct tool *t, struct config *config, int argc, char **argv, struct source_url *url) {
    for (int i = 4; i < argc; i++) {
        if (strcmp(argv[i], "--partial") == 0)
            t->is_partial = true;
        else if (strcmp(argv[i], "--replace") == 0 && strcmp(argv[1], "--restore") == 0)
            t->replaces = true;
        else if (strcmp(argv[i], "--missing") == 0 && strcmp(argv[1], "--restore") == 0)
            t->only_missing = true;
        else if (++i == argc || !read_option(t, config, &argv[i - 1]))
            return false;
    }
    if (t->replaces && t->only_missing) return false;
    return argc >= 4 && argv[2][0] != '-' && !source_url_read(bytes_str(argv[3]), url) && renames_read(config, &t->renames, &t->error);
}

static void stop(int number) { (void)number, atomic_store(&stops, true); }

static bool run(struct tool *t, struct config *config, const struct source_url *url, bool restores) {
    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN);
    signal(SIGINT, stop);
    signal(SIGTERM, stop);
    bool is_done =
        (dial_open(&t->dial, url, config, &stops) || fail_dial(t)) && log_in(t, url) && (restores ? tool_restore : tool_backup)(t);
    dial_close(&t->dial);
    return is_done;
}

int backup_tool_run(struct config *config, int argc, char **argv) {
    struct tool t = {.path = argv[2], .patience_us = PATIENCE_S * SECOND_US, .progress_us = os_mono_us()};
    struct source_url url = {0};
    int code = read_arguments(&t, config, argc, argv, &url) ? !run(&t, config, &url, strcmp(argv[1], "--restore") == 0) : 2;
    if (t.error.len) fprintf(stderr, "anneal-server: the %s has failed: %.*s\n", argv[1] + 2, (int)t.error.len, (const char *)t.error.data);
    if (code == 2) fputs(USAGE, stderr);
    renames_free(t.renames);
    source_url_fini(&url);
    buf_fini(&t.out);
    buf_fini(&t.in);
    buf_fini(&t.error);
    config_free(config);
    return code;
}
