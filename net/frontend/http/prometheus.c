#include "net/frontend/http/prometheus.h"

#include <stdio.h>

#include "core/metric.h"
#include "gossip/replication/behind.h"
#include "net/clients/host.h"
#include "net/engine/command.h"
#include "net/frontend/http/json.h"
#include "net/metrics.h"

/* The figures of each peer. The labels say which one it is. */
#define PEER(X)                                                                                                  \
    X(up, GAUGE, YES, "whether the peer is alive, as far as any node knows")                                     \
    X(heard, GAUGE, YES, "whether the peer is reachable from this node")                                             \
    X(silent, GAUGE, MILLISECONDS, "time since any node last reached the peer")                                     \
    X(lag, GAUGE, MICROSECONDS, "how long the peer's last acknowledgement took")                                 \
    X(unacknowledged_writes, GAUGE, COUNT, "writes of this node that the peer has not acknowledged")             \
    X(behind_writes, GAUGE, COUNT, "writes of any node that this node has and the peer has not acknowledged")    \
    X(missing_writes, GAUGE, COUNT, "writes that the peer has and this node lacks")                              \
    X(waiting_bytes, GAUGE, BYTES, "bytes that wait to be sent to the peer")                                     \
    X(sent_bytes, COUNTER, BYTES, "bytes sent to the peer")                                                      \
    X(received_bytes, COUNTER, BYTES, "bytes received from the peer")                                            \
    X(clock_offset, GAUGE, MILLISECONDS, "by how much the peer's clock is ahead of the cluster's time")
struct peer_values {
    PEER(METRIC_FIELD)
};
#define X(...) METRIC_ROW(struct peer_values, __VA_ARGS__)
static const struct metric_table peer_metrics = METRIC_TABLE("peer_", PEER(X));
#undef X

#define X(...) METRIC_ROW(struct region_info, __VA_ARGS__)
static const struct metric_table region_metrics = METRIC_TABLE("region_", REGION_METRICS(X));
#undef X

static struct peer_values values_of(const struct member_info *m) {
    return (struct peer_values){.up = m->status == MEMBER_UP, .heard = m->heard, .silent = m->silent_ms, .lag = m->ack_us,
                                .unacknowledged_writes = (int64_t)m->unacked, .behind_writes = (int64_t)m->behind,
                                .missing_writes = (int64_t)m->missing, .waiting_bytes = (int64_t)m->outbox_bytes,
                                .sent_bytes = m->bytes_sent, .received_bytes = m->bytes_received, .clock_offset = m->clock_offset_ms};
}

/* ------------------------------------------------------------------- names */

static bool ends(const char *text, size_t len, const char *with) {
    size_t tail = strlen(with);
    return len >= tail && memcmp(text + len - tail, with, tail) == 0;
}

static bool is_time(enum metric_unit unit) {
    return unit == METRIC_MICROSECONDS || unit == METRIC_MILLISECONDS || unit == METRIC_SECONDS || unit == METRIC_UNIX_TIME;
}

/* total_commands_processed is anneal_commands_processed_total, and object_store_behind_ms is anneal_object_store_behind_seconds. */
static void put_name(const char *prefix, const struct metric *m, struct buf *out) {
    const char *name = strncmp(m->name, "total_", 6) == 0 ? m->name + 6 : m->name;
    size_t len = strlen(name);
    if (is_time(m->unit) && (ends(name, len, "_ms") || ends(name, len, "_us"))) len -= 3;
    if (ends(name, len, "_count")) len -= 6; /* Prometheus keeps this ending for histograms */
    buf_printf(out, "anneal_%s%.*s", prefix, (int)len, name);
    if (is_time(m->unit) && !ends(name, len, "_seconds")) buf_put_str(out, "_seconds");
    if (m->unit == METRIC_BYTES && !strstr(name, "bytes")) buf_put_str(out, "_bytes");
    if (m->type == METRIC_COUNTER) buf_put_str(out, "_total");
    if (m->type == METRIC_TEXT) buf_put_str(out, "_info");
}

/* Every label is written here. `before` ends with { or a comma. Prometheus drops a whole scrape for a bare quote or for
 * malformed UTF-8. json_put_text leaves neither, and uses only the escapes that Prometheus knows. */
static void put_label(const char *before, const char *name, const char *value, struct buf *out) {
    buf_printf(out, "%s%s=", before, name);
    json_put_lines(bytes_str(value), true, out);
}

/* name{label="value"} count */
static void put_count(const char *name, const char *label, const char *value, uint64_t count, struct buf *out) {
    buf_put_str(out, name);
    put_label("{", label, value, out);
    buf_printf(out, "} %llu\n", (unsigned long long)count);
}

static void put_head(const char *prefix, const struct metric *m, struct buf *out) {
    buf_put_str(out, "# HELP ");
    put_name(prefix, m, out);
    buf_put_byte(out, ' ');
    buf_put_str(out, m->help); /* our own text, which has no backslash and no line end */
    buf_put_str(out, "\n# TYPE ");
    put_name(prefix, m, out);
    buf_printf(out, " %s\n", m->type == METRIC_COUNTER ? "counter" : "gauge");
}

/* ------------------------------------------------------------------ values */

static void put_value(const struct metric *m, const void *values, struct buf *out) {
    int64_t number;
    memcpy(&number, (const char *)values + m->offset, sizeof number);
    if (m->unit == METRIC_MILLISECONDS) buf_printf(out, "%.3f", (double)number / 1e3);
    else if (m->unit == METRIC_OK) buf_put_byte(out, number ? '1' : '0');
    else metric_put_value(m, values, out);
}

/* A text is a label, and each new label is a new series in Prometheus. So texts of changing numbers are left out. They follow from other metrics. */
static bool is_derived(const char *name) {
    return strncmp(name, "instantaneous_", 14) == 0 || ends(name, strlen(name), "_human") || ends(name, strlen(name), "_ratio") ||
           ends(name, strlen(name), "_names");
}

static bool is_plain_word(struct bytes word) {
    for (size_t i = 0; i < word.len; i++)
        if (strchr("0123456789/[", word.data[i])) return false;
    return true;
}

/* A message names an object and a request, so each failure would be a new series. The label keeps plain words, and the status after a colon:
 * "refused, PUT 403 AccessDenied". */
static void put_kind_of_message(const char *message, struct buf *out) {
    struct buf kind = {0};
    for (const char *at = message; *at; at += *at == ' ') {
        struct bytes word = bytes_of(at, strcspn(at, " "));
        bool is_status = word.len == 3 && strspn(at, "0123456789") == 3 && at - message >= 2 && at[-2] == ':';
        if (word.len && (is_status || is_plain_word(word))) buf_printf(&kind, "%s%.*s", kind.len ? " " : "", (int)word.len, at);
        at += word.len;
    }
    put_count("", "value", buf_c_string(&kind), 1, out);
    buf_fini(&kind);
}

static void put_metric(void *arg, const char *prefix, const struct metric *m, const void *values) {
    struct buf *out = arg;
    if (m->type == METRIC_TEXT && is_derived(m->name)) return;
    put_head(prefix, m, out);
    put_name(prefix, m, out);
    if (m->type == METRIC_TEXT) {
        if (m->unit == METRIC_MESSAGE) put_kind_of_message((const char *)values + m->offset, out);
        else put_count("", "value", (const char *)values + m->offset, 1, out);
        return;
    }
    buf_put_byte(out, ' ');
    put_value(m, values, out);
    buf_put_byte(out, '\n');
}

static bool is_expected(const struct member_info *m) { return m->status == MEMBER_UP || m->status == MEMBER_SUSPECT || m->status == MEMBER_DOWN; }

static void put_peer_metric(const struct metric *row, const struct member_info *members, size_t count, struct buf *out) {
    put_head(peer_metrics.prefix, row, out);
    for (size_t i = 1; i < count; i++) {
        if (!is_expected(&members[i])) continue;
        struct peer_values values = values_of(&members[i]);
        put_name(peer_metrics.prefix, row, out);
        char node[17];
        snprintf(node, sizeof node, "%016llx", (unsigned long long)members[i].id.node);
        put_label("{", "node", node, out);
        put_label(",", "address", members[i].address, out);
        put_label(",", "region", members[i].region, out);
        buf_put_str(out, "} ");
        put_value(row, &values, out);
        buf_put_byte(out, '\n');
    }
}

static void put_region_metric(const struct metric *row, const struct region_list *regions, struct buf *out) {
    put_head(region_metrics.prefix, row, out);
    for (size_t i = 0; i < regions->count; i++) {
        put_name(region_metrics.prefix, row, out);
        put_label("{", "region", regions->at[i].name, out);
        buf_put_str(out, "} ");
        put_value(row, &regions->at[i], out);
        buf_put_byte(out, '\n');
    }
}

/* Of the empty databases, only the first. */
static void put_databases(const struct database_counts *databases, struct buf *out) {
    struct buf keys = {0}, expiring = {0};
    for (unsigned i = 0; i < DATABASES_MAX; i++) {
        if (i && !databases[i].keys) continue;
        char db[12];
        snprintf(db, sizeof db, "%u", i);
        put_count("anneal_db_keys", "db", db, databases[i].keys, &keys);
        put_count("anneal_db_expiring_keys", "db", db, databases[i].expiring, &expiring);
    }
    buf_put_str(out, "# HELP anneal_db_keys keys in the database\n# TYPE anneal_db_keys gauge\n");
    buf_put_bytes(out, buf_bytes(&keys));
    buf_put_str(out, "# HELP anneal_db_expiring_keys keys that have a time to live\n# TYPE anneal_db_expiring_keys gauge\n");
    buf_put_bytes(out, buf_bytes(&expiring));
    buf_fini(&keys);
    buf_fini(&expiring);
}

/* ---------------------------------------------------------------- commands */

/* Counts that each command has. */
static const struct {
    const char *name, *help;
    size_t offset;
} command_counts[] = {
    {"anneal_command_calls_total", "how often the command ran", offsetof(struct command_totals, calls)},
    {"anneal_command_rejected_total", "how often the command was refused before it ran", offsetof(struct command_totals, rejected)},
    {"anneal_command_failed_total", "how often the command replied with an error", offsetof(struct command_totals, failed)},
};

/* Of the buckets, only those that end at a power of two, so that there are 30 series for each command and not 224. */
static void put_histogram(const char *name, const struct command_totals *t, struct buf *out) {
    uint64_t calls = 0;
    for (unsigned i = 0; i < LATENCY_BUCKETS; i++) {
        uint64_t us = latency_bucket_us(i);
        char end[32] = "+Inf";
        calls += t->took[i];
        if (i + 1 < LATENCY_BUCKETS && us & (us - 1)) continue;
        if (i + 1 < LATENCY_BUCKETS) snprintf(end, sizeof end, "%.6f", (double)us / 1e6);
        put_label("anneal_command_seconds_bucket{", "command", name, out);
        put_label(",", "le", end, out);
        buf_printf(out, "} %llu\n", (unsigned long long)calls);
    }
    put_label("anneal_command_seconds_sum{", "command", name, out);
    buf_printf(out, "} %.6f\n", (double)t->us / 1e6);
    put_count("anneal_command_seconds_count", "command", name, calls, out);
}

static void put_error_code(void *out, const char *code, uint64_t count) { put_count("anneal_errors_total", "code", code, count, out); }

static void put_commands(struct host *h, struct buf *out) {
    struct buf lines[sizeof command_counts / sizeof *command_counts] = {0}, histograms = {0};
    struct command_totals *t = mem_alloc(sizeof *t);
    for (size_t i = 0; i < command_count_all(); i++) {
        const char *name = command_at(i)->name;
        if (!command_totals(h, i, t)) continue;
        for (size_t k = 0; k < sizeof lines / sizeof *lines; k++) {
            uint64_t count;
            memcpy(&count, (const char *)t + command_counts[k].offset, sizeof count);
            put_count(command_counts[k].name, "command", name, count, &lines[k]);
        }
        if (t->timed) put_histogram(name, t, &histograms);
    }
    for (size_t k = 0; k < sizeof lines / sizeof *lines; k++) {
        buf_printf(out, "# HELP %s %s\n# TYPE %s counter\n", command_counts[k].name, command_counts[k].help, command_counts[k].name);
        buf_pour(&lines[k], out);
    }
    buf_put_str(out, "# HELP anneal_command_seconds how long the command took\n# TYPE anneal_command_seconds histogram\n");
    buf_pour(&histograms, out);
    mem_free(t);
    buf_put_str(out, "# HELP anneal_errors_total replies that were errors, by their first word\n# TYPE anneal_errors_total counter\n");
    each_error_code(h, put_error_code, out);
}

void prometheus_put(struct host *h, struct buf *out) {
    size_t count;
    struct snapshot *s = metrics_take(h);
    metrics_each(s, put_metric, out);
    const struct member_info *members = metrics_members(s, &count);
    for (size_t i = 0; count > 1 && i < peer_metrics.count; i++) put_peer_metric(&peer_metrics.rows[i], members, count, out);
    for (size_t i = 0; count > 1 && i < region_metrics.count; i++) put_region_metric(&region_metrics.rows[i], metrics_regions(s), out);
    put_databases(metrics_databases(s), out);
    put_commands(h, out);
    metrics_free(s);
}
