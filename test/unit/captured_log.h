/* Keeps the lines that any thread logs. Warnings begin with "# ", verbose lines with "- ", and debug lines with ". ". Notices have no mark. */
#ifndef ANNEAL_TEST_CAPTURED_LOG_H
#define ANNEAL_TEST_CAPTURED_LOG_H

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "core/log.h"

static pthread_mutex_t log_lock = PTHREAD_MUTEX_INITIALIZER;
static char log_text[1 << 14];

static inline void capture_line(enum log_level level, const char *line) {
    static const char *const marks[] = {[LOG_DEBUG] = ". ", [LOG_VERBOSE] = "- ", [LOG_NOTICE] = "", [LOG_WARNING] = "# "};
    pthread_mutex_lock(&log_lock);
    snprintf(log_text + strlen(log_text), sizeof log_text - strlen(log_text), "%s%s\n", marks[level], line);
    pthread_mutex_unlock(&log_lock);
}

/* Returns the lines since the last call, or since capture_log. */
static inline const char *logged(void) {
    static char lines[sizeof log_text];
    pthread_mutex_lock(&log_lock);
    strcpy(lines, log_text);
    *log_text = 0;
    pthread_mutex_unlock(&log_lock);
    return lines;
}

static inline void capture_log(enum log_level least) {
    log_to(capture_line, least);
    logged();
}

#endif
