/* Fields, levels and timestamps are Valkey's, so that its log parsers fit. Only the default line is this server's own. */
#include "net/main/log_format_posix.h"

#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "net/http/json.h"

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

void log_format_line(enum log_format format, enum log_timestamp timestamp, enum log_level level, const char *message, struct buf *out) {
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
