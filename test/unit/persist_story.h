/* For tests that compare what a part of persist/ does, event by event, with a text. They also count allocations, so that a leak fails them. */
#ifndef ANNEAL_TEST_PERSIST_STORY_H
#define ANNEAL_TEST_PERSIST_STORY_H

#include <fnmatch.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "core/metric.h"
#include "test/unit/counted_memory.h"

static char story[1 << 17];
static size_t story_len;

/* Appends to the last event. */
#define tell_more(...) (story_len += (size_t)snprintf(story + story_len, sizeof story - story_len, __VA_ARGS__), assert_true(story_len < sizeof story))
#define tell(...) (tell_more("%s", story_len ? "; " : ""), tell_more(__VA_ARGS__))

static inline void forget_story(void) { story[story_len = 0] = 0; }

/* Compares the events since the last call. */
static inline void assert_story(const char *text, const char *file, int line) {
    _assert_string_equal(story, text, file, line);
    forget_story();
}

/* Tells which counters have grown: "segments+1". Counters of bytes are left out, since they depend on the encoding. */
static inline void tell_counters(const struct metric_table *table, const void *before, const void *now) {
    for (const struct metric *m = table->rows; m < table->rows + table->count; m++) {
        uint64_t more = *(const uint64_t *)((const char *)now + m->offset) - *(const uint64_t *)((const char *)before + m->offset);
        if (more && m->unit != METRIC_BYTES) tell("%s+%llu", m->name, (unsigned long long)more);
    }
}

/* Copies a text without the leading zeros of its numbers: "manifest/7". */
static inline char *shorten(char *out, struct bytes text) {
    size_t len = 0;
    for (size_t i = 0; i < text.len; i++) {
        bool leads = !len || out[len - 1] < '0' || out[len - 1] > '9';
        if (!leads || text.data[i] != '0' || i + 1 == text.len || text.data[i + 1] < '0' || text.data[i + 1] > '9') out[len++] = (char)text.data[i];
    }
    out[len] = 0;
    return out;
}

static inline bool matches(const char *pattern, const char *text) { return pattern && fnmatch(pattern, text, FNM_EXTMATCH) == 0; }

static inline void tell_note(void *arg, const char *text) {
    char line[512];
    (void)arg;
    tell("log '%s'", shorten(line, bytes_str(text)));
}

static inline void begin_story(void) {
    count_memory();
    forget_story();
}

static inline void end_story(void) { assert_no_leak(); }

/* The file of tests defines these two. They run around each STORY. */
static void open_story(void);
static void close_story(void);

static inline void next_story(void) {
    close_story();
    open_story();
}

#define STORY(name)                   \
    static void name##_told(void);    \
    static void name(void **state) {  \
        (void)state;                  \
        open_story();                 \
        name##_told();                \
        close_story();                \
    }                                 \
    static void name##_told(void)

#endif
