/* The forms of a line in the log file. */
#ifndef ANNEAL_NET_MAIN_LOG_FORMAT_POSIX_H
#define ANNEAL_NET_MAIN_LOG_FORMAT_POSIX_H

#include "core/bytes.h"
#include "core/log.h"

/* The choices of log-format and log-timestamp-format, in their order. */
enum log_format { LOG_FORMAT_LEGACY, LOG_FORMAT_LOGFMT, LOG_FORMAT_JSON };
enum log_timestamp { LOG_TIMESTAMP_LEGACY, LOG_TIMESTAMP_ISO8601, LOG_TIMESTAMP_MILLISECONDS };

/* Appends a line with the current time, and its line end. */
void log_format_line(enum log_format format, enum log_timestamp timestamp, enum log_level level, const char *message, struct buf *out);

#endif
