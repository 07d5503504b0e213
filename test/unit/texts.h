/* Formatted texts that need not be freed. Each stays valid for the next 15 calls. For one thread only. */
#ifndef ANNEAL_TEST_TEXTS_H
#define ANNEAL_TEST_TEXTS_H

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>

static inline __attribute__((format(printf, 1, 2))) char *text_of(const char *format, ...) {
    static char texts[16][20000];
    static unsigned next;
    char *out = texts[next++ % 16];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(out, sizeof *texts, format, args);
    va_end(args);
    assert(len < (int)sizeof *texts);
    return out;
}

static inline const char *zeros(int count) { return text_of("%.*d", count, 0); }

#endif
