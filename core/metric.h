/* Metrics: what a node counts and measures. INFO prints them, and net/docs/metrics.md lists them.
 *
 * One line declares a metric, in the folder that counts it: its name, its type, its unit, and what it says. The field that holds the
 * value follows from that line:
 *
 *     #define POST_METRICS(X)                                       \
 *         X(letters_sent, COUNTER, COUNT, "letters sent to others") \
 *         X(letters_waiting, GAUGE, BYTES, "letters not sent yet")
 *     struct post_stats {
 *         POST_METRICS(METRIC_FIELD)
 *     };
 *
 * One source describes the fields, once for all of them. Names start with a prefix there: "post_letters_sent".
 *
 *     #define X(...) METRIC_ROW(struct post_stats, __VA_ARGS__)
 *     const struct metric_table post_metrics = METRIC_TABLE("post_", POST_METRICS(X));
 *     #undef X
 *
 * net/metrics.c names all tables, and the section of INFO that each belongs to. */
#ifndef ANNEAL_CORE_METRIC_H
#define ANNEAL_CORE_METRIC_H

#include <stddef.h>
#include <stdint.h>

#include "core/bytes.h"

enum metric_type {
    METRIC_COUNTER, /* uint64_t; only grows, until the node starts again or somebody resets it */
    METRIC_GAUGE,   /* int64_t; as it is now */
    METRIC_TEXT,    /* char [METRIC_TEXT_BYTES]; with the unit MESSAGE, char [METRIC_MESSAGE_BYTES] */
};
#define METRIC_TEXT_BYTES 384
#define METRIC_MESSAGE_BYTES 1280

#define METRIC_UNITS(X)                                                           \
    X(COUNT, "count")                                                             \
    X(BYTES, "bytes")                                                             \
    X(BITS, "bits")                                                               \
    X(DAYS, "days")                                                               \
    X(SECONDS, "seconds")                                                         \
    X(MICROSECONDS, "seconds") /* counted in microseconds, printed as 1.500000 */ \
    X(MILLISECONDS, "milliseconds")                                               \
    X(UNIX_TIME, "Unix time in seconds")                                          \
    X(NUMBER, "number")        /* that says which one, not how many: a port */    \
    X(YES, "1 or 0")                                                              \
    X(OK, "ok or err")         /* held as 1 or 0 */                               \
    X(MESSAGE, "-")            /* another program's error, with names and ids */  \
    X(NONE, "-")
enum metric_unit {
#define X(symbol, text) METRIC_##symbol,
    METRIC_UNITS(X)
#undef X
};

struct metric {
    const char *name;
    enum metric_type type;
    enum metric_unit unit;
    size_t offset; /* of its field */
    const char *help;
};

struct metric_table {
    const char *prefix; /* of all names */
    const struct metric *rows;
    size_t count;
};

#define METRIC_FIELD(name, type, unit, help) METRIC_FIELD_##type(name, unit)
#define METRIC_FIELD_COUNTER(name, unit) uint64_t name;
#define METRIC_FIELD_GAUGE(name, unit) int64_t name;
#define METRIC_FIELD_TEXT(name, unit) char name[METRIC_##unit == METRIC_MESSAGE ? METRIC_MESSAGE_BYTES : METRIC_TEXT_BYTES];
#define METRIC_ROW(owner, name, type, unit, help) {#name, METRIC_##type, METRIC_##unit, offsetof(owner, name), help},
#define METRIC_TABLE(prefix, ...) \
    {prefix, (const struct metric[]){__VA_ARGS__}, sizeof (const struct metric[]){__VA_ARGS__} / sizeof (struct metric)}

const char *metric_type_text(enum metric_type type);
const char *metric_unit_text(enum metric_unit unit);
/* Appends the value as INFO prints it. `values`: the struct that has the field. */
void metric_put_value(const struct metric *m, const void *values, struct buf *out);

#endif
