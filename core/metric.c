#include "core/metric.h"

#include <string.h>

const char *metric_type_text(enum metric_type type) {
    static const char *const texts[] = {[METRIC_COUNTER] = "counter", [METRIC_GAUGE] = "gauge", [METRIC_TEXT] = "text"};
    return texts[type];
}

const char *metric_unit_text(enum metric_unit unit) {
    static const char *const texts[] = {
#define X(symbol, text) [METRIC_##symbol] = text,
        METRIC_UNITS(X)
#undef X
    };
    return texts[unit];
}

void metric_put_value(const struct metric *m, const void *values, struct buf *out) {
    const char *field = (const char *)values + m->offset;
    int64_t number;
    char digits[24];
    if (m->type == METRIC_TEXT) {
        buf_put_str(out, field);
        return;
    }
    memcpy(&number, field, sizeof number);
    if (m->unit == METRIC_OK)
        buf_put_str(out, number ? "ok" : "err");
    else if (m->unit == METRIC_MICROSECONDS)
        buf_printf(out, "%lld.%06lld", (long long)(number / 1000000), (long long)(number % 1000000));
    else if (m->type == METRIC_COUNTER && number < 0)
        buf_printf(out, "%llu", (unsigned long long)number);
    else
        buf_put(out, digits, bytes_from_i64(number, digits));
}
