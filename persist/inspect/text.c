#define _GNU_SOURCE /* strptime, timegm */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#include "core/text.h"
#include "persist/inspect/inspect.h"

void inspect_print(const struct inspect *i, const char *format, ...) {
    va_list args;
    if (i->json) return;
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
}

void inspect_problem(struct inspect *i, const char *object, const char *what, const char *cost) {
    i->found++;
    if (i->action == INSPECT_VERIFY && i->json) {
        struct json line = json_new_about("problem");
        json_add_text(line, "object", object);
        json_add_text(line, "problem", what);
        json_add_text(line, "cost", cost);
        json_print(line);
        return;
    }
    fprintf(i->action == INSPECT_VERIFY ? stdout : stderr, "%s: %s%s%s\n", object, what, *cost ? "\n    " : "", cost);
}

void inspect_writer(char out[INSPECT_WRITER_BYTES], struct replica_id writer) {
    snprintf(out, INSPECT_WRITER_BYTES, "%016" PRIx64 "-%016" PRIx64, writer.node, writer.incarnation);
}

void inspect_add_writer(struct json to, const char *name, struct replica_id writer) {
    char text[INSPECT_WRITER_BYTES];
    inspect_writer(text, writer);
    json_add_text(to, name, text);
}

void inspect_add_vclock(struct json to, const char *name, const struct replicas *replicas, const struct vclock *v) {
    struct json object = json_add_object(to, name);
    char text[INSPECT_WRITER_BYTES];
    VCLOCK_EACH(e, v) {
        inspect_writer(text, replicas_id(replicas, e->replica));
        json_add_number(object, text, e->counter);
    }
}

void inspect_time(char out[INSPECT_TIME_BYTES], int64_t unix_ms) { snprintf(out, INSPECT_TIME_BYTES, "%s", text_of_time(unix_ms).text); }

void inspect_add_time(struct json to, const char *name, int64_t unix_ms) { json_add_text(to, name, text_of_time(unix_ms).text); }

/* Reads a fraction such as ".5" or ".123" as milliseconds. Further digits are ignored. */
static const char *read_fraction(const char *at, int64_t *ms) {
    int64_t unit = 100;
    if (*at != '.') return at;
    for (at++; *at >= '0' && *at <= '9'; at++, unit /= 10) *ms += (*at - '0') * unit;
    return at;
}

bool inspect_read_time(const char *text, int64_t *unix_ms) {
    struct tm tm = {0};
    int64_t ms = 0;
    if (bytes_to_i64(bytes_str(text), unix_ms)) return true;
    const char *at = strptime(text, "%Y-%m-%dT%H:%M:%S", &tm);
    if (!at) return false;
    at = read_fraction(at, &ms);
    *unix_ms = (int64_t)timegm(&tm) * 1000 + ms;
    return strcmp(at, "Z") == 0 || !*at;
}
