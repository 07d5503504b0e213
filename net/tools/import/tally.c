#include "net/tools/import/tally.h"

#include <ctype.h>
#include <stdio.h>

#include "core/log.h"

#define WHY_BYTES_MAX 160u

/* Returns true if the row is new. */
static bool count_as(struct tally *t, const char *name, int64_t count) {
    size_t at = 0;
    while (at < t->row_count && at + 1 < TALLY_NAMES && strcmp(t->rows[at].name, name) != 0) at++;
    bool is_new = at == t->row_count;
    if (is_new) snprintf(t->rows[t->row_count++].name, sizeof t->rows->name, "%s", at + 1 < TALLY_NAMES ? name : "others");
    t->rows[at].count += count;
    t->total += count;
    return is_new;
}

void tally_add(struct tally *t, struct bytes name, struct bytes why) {
    char plain[sizeof t->rows->name] = {0};
    for (size_t i = 0; i < name.len && i + 1 < sizeof plain; i++)
        plain[i] = (char)(isalnum(name.data[i]) || (name.data[i] && strchr(".-|", name.data[i])) ? name.data[i] : '_');
    if (count_as(t, plain, 1))
        log_line(LOG_WARNING, "the import leaves out %s: %.*s. INFO replication counts how often", plain,
                 (int)(why.len < WHY_BYTES_MAX ? why.len : WHY_BYTES_MAX), (const char *)why.data);
}

void tally_merge(struct tally *t, const struct tally *more) {
    for (size_t i = 0; i < more->row_count; i++) count_as(t, more->rows[i].name, more->rows[i].count);
}

void tally_write(const struct tally *t, char out[METRIC_TEXT_BYTES]) {
    size_t len = 0;
    *out = 0;
    for (size_t i = 0; i < t->row_count && len < METRIC_TEXT_BYTES; i++)
        len +=
            (size_t)snprintf(out + len, METRIC_TEXT_BYTES - len, "%s%s=%lld", i ? "," : "", t->rows[i].name, (long long)t->rows[i].count);
}
