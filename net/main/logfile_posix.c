/* A regular file is written by the thread that logs, so it has a line before a client has the reply. Each line first checks that the path
 * still names the open file, so a rotation needs no signal.
 *
 * A pipe, socket or terminal blocks when its reader stalls. Their lines go through a queue to a thread that does nothing else. A full
 * queue drops its older half, since the last lines explain an exit. The next line that is written follows a count of the dropped ones. */
#define _GNU_SOURCE /* for dup3 */
#include "net/main/logfile_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/locks.h"
#include "core/log.h"
#include "core/text.h"
#include "core/thread_posix.h"
#include "net/frontend/http/json.h"
#include "net/options/options.h"

#define QUEUE_BYTES (1U << 20)
#define FLUSH_MS 2000
#define LOOK_MS 5
#define OPEN_FLAGS (O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC)

/* The forms of a line in the log file.
 *
 * Fields, levels and timestamps are Valkey's, so that its log parsers fit. Only the default line is this server's own. */

/* The choices of log-format and log-timestamp-format, in their order. */
enum log_format { LOG_FORMAT_LEGACY, LOG_FORMAT_LOGFMT, LOG_FORMAT_JSON };
enum log_timestamp { LOG_TIMESTAMP_LEGACY, LOG_TIMESTAMP_ISO8601, LOG_TIMESTAMP_MILLISECONDS };

#define STAMP_BYTES 64

static void write_stamp(enum log_format format, enum log_timestamp timestamp, char out[STAMP_BYTES]) {
    long long wall_ms = os_now().wall_ms;
    time_t seconds = (time_t)(wall_ms / 1000);
    struct tm tm;
    char date[32], zone[8];
    if (timestamp == LOG_TIMESTAMP_MILLISECONDS) {
        snprintf(out, STAMP_BYTES, "%lld", wall_ms);
    } else if (timestamp == LOG_TIMESTAMP_ISO8601) {
        strftime(date, sizeof date, "%Y-%m-%dT%H:%M:%S", localtime_r(&seconds, &tm));
        strftime(zone, sizeof zone, "%z", &tm);
        snprintf(out, STAMP_BYTES, "%s.%03lld%.3s:%s", date, wall_ms % 1000, zone, zone + 3);
    } else if (format == LOG_FORMAT_LEGACY) {
        strftime(date, sizeof date, "%Y-%m-%dT%H:%M:%S", gmtime_r(&seconds, &tm));
        snprintf(out, STAMP_BYTES, "%s.%03lldZ", date, wall_ms % 1000);
    } else {
        strftime(date, sizeof date, "%d %b %Y %H:%M:%S", localtime_r(&seconds, &tm));
        snprintf(out, STAMP_BYTES, "%s.%03lld", date, wall_ms % 1000);
    }
}

/* Valkey's logfmt has no escaped quotes. Backslashes are escaped here, since one at the end would hide the closing quote. */
static void put_logfmt_text(const char *message, struct buf *out) {
    struct buf plain = {0};
    for (; *message; message++) buf_put_byte(&plain, *message == '"' ? '\'' : (uint8_t)*message);
    json_put_text(buf_bytes(&plain), out);
    buf_fini(&plain);
}

/* Appends a line with the current time, and its line end. */
static void log_format_line(enum log_format format, enum log_timestamp timestamp, enum log_level level, const char *message,
                            struct buf *out) {
    static const char marks[] = ".-*#", *const levels[] = {"debug", "info", "notice", "warning"};
    char stamp[STAMP_BYTES];
    write_stamp(format, timestamp, stamp);
    if (format == LOG_FORMAT_JSON) {
        buf_printf(out, "{\"pid\":%d,\"role\":\"primary\",\"timestamp\":\"%s\",\"level\":\"%s\",\"message\":", getpid(), stamp,
                   levels[level]);
        json_put_text(bytes_str(message), out);
        buf_put_byte(out, '}');
    } else if (format == LOG_FORMAT_LOGFMT) {
        buf_printf(out, "pid=%d role=primary timestamp=\"%s\" level=%s message=", getpid(), stamp, levels[level]);
        put_logfmt_text(message, out);
    } else {
        buf_printf(out, "%s %c %s", stamp, marks[level], message);
    }
    buf_put_byte(out, '\n');
}

static struct {
    char *path; /* empty: standard error */
    int fd;
    bool is_queued;
    _Atomic enum log_format format;
    _Atomic enum log_timestamp timestamp;
    _Atomic uint64_t unreported; /* dropped lines */
    bool is_torn;                /* the last write ended within a line */
    bool cannot_reopen;
} output;

static struct {
    uint8_t lines[QUEUE_BYTES];
    size_t start, end;
    atomic_bool is_busy; /* lines are queued, or being written */
} queue;

STATIC_LOCK(lock, LOCK_LOG_FILE) /* guards the queue, or else the regular file */
static pthread_cond_t has_lines = PTHREAD_COND_INITIALIZER;

/* ----------------------------------------------------------------- writing */

static bool has_room(int fd) { return poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, FLUSH_MS) > 0; }

static bool write_all(struct bytes text) {
    while (text.len) {
        ssize_t written = write(output.fd, text.data, text.len);
        if (written > 0) {
            text = text_from(text, (size_t)written);
            output.is_torn = text.len;
        } else if (errno == EAGAIN && output.is_queued) {
            has_room(output.fd);
        } else if (errno != EINTR) {
            return false;
        }
    }
    return true;
}

static void count_dropped(void) {
    output.unreported++;
    log_count_dropped();
}

static bool report_dropped(void) {
    unsigned long long count = output.unreported;
    if (!count) return true;
    char message[128];
    struct buf line = {0};
    snprintf(message, sizeof message, "%llu lines of this log were dropped: check its reader, or the room on its disk", count);
    log_format_line(output.format, output.timestamp, LOG_WARNING, message, &line);
    bool written = (!output.is_torn || write_all(bytes_str("\n"))) && write_all(buf_bytes(&line));
    if (written) output.unreported -= count;
    buf_fini(&line);
    return written;
}

static void write_line(struct bytes line) {
    if (!report_dropped() || !write_all(line)) count_dropped();
}

/* ---------------------------------------------------------------- rotation */

/* The descriptor keeps its number, so a write may be under way. Without O_NONBLOCK, a named pipe would wait for a reader. Returns errno. */
static int reopen(void) {
    int fd = open(output.path, OPEN_FLAGS | O_NONBLOCK, 0640);
    int error = fd >= 0 && dup3(fd, output.fd, O_CLOEXEC) >= 0 ? 0 : errno;
    if (fd >= 0) close(fd);
    return error;
}

static void warn_of_old_file(int error) {
    if (error) log_line(LOG_WARNING, "the old log file stays open: cannot log to %s: %s", output.path, strerror(error));
}

void logfile_reopen(void) {
    if (*output.path) warn_of_old_file(reopen());
}

static bool was_rotated(void) {
    struct stat named, held;
    if (stat(output.path, &named) != 0) return errno == ENOENT;
    return S_ISREG(named.st_mode) && fstat(output.fd, &held) == 0 && (named.st_ino != held.st_ino || named.st_dev != held.st_dev);
}

static void write_to_file(struct bytes line) {
    pthread_mutex_lock(&lock);
    int error = *output.path && was_rotated() ? reopen() : 0;
    bool has_warned = output.cannot_reopen;
    output.cannot_reopen = error;
    write_line(line);
    pthread_mutex_unlock(&lock);
    if (!has_warned) warn_of_old_file(error);
}

/* --------------------------------------------------------------- the queue */

static struct bytes dequeue(void) {
    const uint8_t *first = queue.lines + queue.start, *last = memchr(first, '\n', queue.end - queue.start);
    struct bytes line = bytes_of(first, (size_t)(last - first) + 1);
    queue.start += line.len;
    return line;
}

static void enqueue(struct bytes line) {
    pthread_mutex_lock(&lock);
    if (queue.end + line.len > QUEUE_BYTES) {
        for (; queue.start < QUEUE_BYTES / 2; dequeue()) count_dropped();
        queue.end -= queue.start;
        memmove(queue.lines, queue.lines + queue.start, queue.end);
        queue.start = 0;
    }
    memcpy(queue.lines + queue.end, line.data, line.len);
    queue.end += line.len;
    queue.is_busy = true;
    pthread_cond_signal(&has_lines);
    pthread_mutex_unlock(&lock);
}

/* One write for each line keeps it whole in a pipe that other processes share. */
static void *run_writer(void *unused) {
    for (struct buf line = {0};; write_line(buf_bytes(&line))) {
        pthread_mutex_lock(&lock);
        while (queue.start == queue.end) {
            queue.start = queue.end = 0;
            queue.is_busy = false;
            pthread_cond_wait(&has_lines, &lock);
        }
        buf_set(&line, dequeue());
        pthread_mutex_unlock(&lock);
    }
    return unused;
}

/* ------------------------------------------------------------------ ending */

/* A signal handler calls this, so it takes no lock. */
void logfile_flush(void) {
    for (int ms = 0; ms < FLUSH_MS && queue.is_busy; ms += LOOK_MS) poll(NULL, 0, LOOK_MS);
}

void logfile_last_error(struct bytes why) {
    if (output.path && *output.path)
        log_line(LOG_WARNING, "the node cannot start: %.*s", (int)why.len, why.len ? (const char *)why.data : "");
    logfile_flush();
    if (has_room(STDERR_FILENO)) fprintf(stderr, "anneal-server: %.*s\n", (int)why.len, why.len ? (const char *)why.data : "");
}

static void on_crash(int number) {
    logfile_flush();
    signal(number, SIG_DFL);
    raise(number);
}

/* The handlers of a sanitizer stay. */
static void flush_at_end(void) {
    static const int crashes[] = {SIGABRT, SIGSEGV, SIGBUS, SIGFPE, SIGILL};
    struct sigaction before;
    atexit(logfile_flush);
    for (size_t i = 0; i < sizeof crashes / sizeof *crashes; i++)
        if (sigaction(crashes[i], NULL, &before) == 0 && before.sa_handler == SIG_DFL) signal(crashes[i], on_crash);
}

/* ----------------------------------------------------------------- opening */

static void sink(enum log_level level, const char *message) {
    int callers_errno = errno;
    struct buf line = {0};
    log_format_line(output.format, output.timestamp, level, message, &line);
    (output.is_queued ? enqueue : write_to_file)(buf_bytes(&line));
    buf_fini(&line);
    errno = callers_errno;
}

void logfile_follow_options(const struct config *config) {
    output.format = (enum log_format)config_integer(config, OPTION_LOG_FORMAT);
    output.timestamp = (enum log_timestamp)config_integer(config, OPTION_LOG_TIMESTAMP_FORMAT);
}

bool logfile_open(const struct config *config, struct buf *error) {
    struct stat kind;
    pthread_t writer;
    output.path = config_c_string(config, OPTION_LOGFILE);
    output.fd = *output.path ? open(output.path, OPEN_FLAGS, 0640) : STDERR_FILENO;
    if (output.fd < 0) return BUF_FAIL(error, "cannot log to %s: %s", output.path, strerror(errno));
    output.is_queued = fstat(output.fd, &kind) == 0 && !S_ISREG(kind.st_mode);
    if (output.is_queued && !thread_start(&writer, run_writer, NULL)) return BUF_FAIL(error, "cannot start a thread");
    if (output.is_queued) flush_at_end();
    logfile_follow_options(config);
    log_to(sink, (enum log_level)config_integer(config, OPTION_LOGLEVEL));
    return true;
}
