/* LATENCY, SLOWLOG and MONITOR. */
#include "net/clients/latency.h"

#include <stdio.h>

#include "net/clients/session.h"
#include "net/clients/slowlog.h"
#include "net/engine/command.h"
#include "net/options/options.h"

static void cmd_monitor(struct call *call) {
    if (call_fail_if(call, call->in_transaction, "ERR MONITOR isn't allowed for DENY BLOCKING client")) return;
    monitors_add(call->session);
    resp_status(call->out, "OK");
}

/* ------------------------------------------------------------------ events */

static struct latency_history *read_history(const struct call *call, enum latency_event event) {
    struct latency_history *of = mem_alloc(sizeof *of);
    latency_read(call->session->host, event, of);
    return of;
}

/* Returns LATENCY_EVENT_COUNT if there is no such event. */
static enum latency_event event_named(struct bytes name) {
    enum latency_event event = 0;
    while (event < LATENCY_EVENT_COUNT && !bytes_is(name, latency_event_names[event])) event++;
    return event;
}

static void latency_latest(struct call *call) {
    struct buf rows = {0};
    size_t count = 0;
    for (enum latency_event event = 0; event < LATENCY_EVENT_COUNT; event++) {
        struct latency_history *of = read_history(call, event);
        if (of->count) {
            const struct latency_sample *last = &of->samples[of->count - 1];
            resp_array(&rows, 4);
            resp_bulk(&rows, bytes_str(latency_event_names[event]));
            resp_integer(&rows, last->at_s);
            resp_integer(&rows, last->ms);
            resp_integer(&rows, of->max_ms);
            count++;
        }
        mem_free(of);
    }
    resp_array(call->out, count);
    buf_pour(&rows, call->out);
}

static void latency_history(struct call *call) {
    enum latency_event event = event_named(call->argv[2]);
    if (event == LATENCY_EVENT_COUNT) {
        resp_array(call->out, 0);
        return;
    }
    struct latency_history *of = read_history(call, event);
    resp_array(call->out, of->count);
    for (size_t i = 0; i < of->count; i++) {
        resp_array(call->out, 2);
        resp_integer(call->out, of->samples[i].at_s);
        resp_integer(call->out, of->samples[i].ms);
    }
    mem_free(of);
}

static void latency_reset_command(struct call *call) {
    int64_t forgotten = 0;
    for (enum latency_event event = 0; event < LATENCY_EVENT_COUNT && call->argc == 2; event++)
        forgotten += latency_reset(call->session->host, event);
    for (size_t i = 2; i < call->argc; i++) {
        enum latency_event event = event_named(call->argv[i]);
        if (event < LATENCY_EVENT_COUNT) forgotten += latency_reset(call->session->host, event);
    }
    resp_integer(call->out, forgotten);
}

/* --------------------------------------------------------- for people to read */

#define GRAPH_ROWS 8u
#define GRAPH_COLUMNS 80u

/* A column for each sample, the oldest first, as high as its milliseconds, and below it how long ago it was:
 *
 *        #
 *     #  #
 *     #__#
 *     3m12s */
static void put_graph(struct buf *out, const struct latency_history *of, int64_t now_s) {
    size_t first = of->count > GRAPH_COLUMNS ? of->count - GRAPH_COLUMNS : 0;
    uint32_t most = 1;
    for (size_t i = first; i < of->count; i++)
        if (of->samples[i].ms > most) most = of->samples[i].ms;
    for (unsigned row = GRAPH_ROWS; row > 0; row--) {
        for (size_t i = first; i < of->count; i++) {
            bool reaches = (uint64_t)of->samples[i].ms * GRAPH_ROWS >= (uint64_t)most * row;
            buf_put_byte(out, reaches ? '#' : row == 1 ? '_' : ' ');
        }
        buf_put_byte(out, '\n');
    }
    buf_printf(out, "from %lld to %lld seconds ago\n", (long long)(now_s - of->samples[first].at_s),
               (long long)(now_s - of->samples[of->count - 1].at_s));
}

static void latency_graph(struct call *call) {
    enum latency_event event = event_named(call->argv[2]);
    struct latency_history *of = event < LATENCY_EVENT_COUNT ? read_history(call, event) : NULL;
    char error[128];
    if (of && of->count) {
        struct buf text = {0};
        buf_printf(&text, "%s - high %u ms, latest %u ms (all time high %u ms)\n", latency_event_names[event], of->max_ms,
                   of->samples[of->count - 1].ms, of->max_ms);
        put_graph(&text, of, call->now_ms / 1000);
        resp_text(call->out, buf_bytes(&text));
        buf_fini(&text);
    } else {
        int len = (int)(call->argv[2].len > 64 ? 64 : call->argv[2].len);
        snprintf(error, sizeof error, "ERR No samples available for event '%.*s'", len, (const char *)call->argv[2].data);
        resp_error(call->out, error);
    }
    mem_free(of);
}

static void put_diagnosis(struct buf *out, enum latency_event event, const struct latency_history *of) {
    static const char *const abouts[] = {
#define X(symbol, name, about) about,
        LATENCY_EVENTS(X)
#undef X
    };
    uint64_t sum = 0;
    for (size_t i = 0; i < of->count; i++) sum += of->samples[i].ms;
    buf_printf(out, "- %s: %zu times, %llu ms on average, %u ms at most. This is %s.\n", latency_event_names[event], of->count,
               (unsigned long long)(sum / of->count), of->max_ms, abouts[event]);
}

static void latency_doctor(struct call *call) {
    struct buf text = {0};
    int64_t least_ms = config_integer(call->session->host->config, OPTION_LATENCY_MONITOR_THRESHOLD);
    for (enum latency_event event = 0; event < LATENCY_EVENT_COUNT; event++) {
        struct latency_history *of = read_history(call, event);
        if (of->count) put_diagnosis(&text, event, of);
        mem_free(of);
    }
    if (!text.len && !least_ms)
        buf_put_str(
            &text,
            "Nothing is watched, since latency-monitor-threshold is 0. CONFIG SET latency-monitor-threshold 100 watches for what takes "
            "100 milliseconds or longer.\n");
    else if (!text.len)
        buf_printf(&text, "Nothing took %lld milliseconds or longer.\n", (long long)least_ms);
    resp_text(call->out, buf_bytes(&text));
    buf_fini(&text);
}

/* --------------------------------------------------------------- histograms */

/* Appends pairs of microseconds, as powers of two, and how many calls took at most so long. Those that add nothing are left out. */
static void put_histogram(struct buf *out, const struct command_totals *t) {
    struct buf pairs = {0};
    uint64_t calls = 0, told = 0, us = 1;
    size_t count = 0;
    for (unsigned i = 0; i < LATENCY_BUCKETS; i++) {
        calls += t->took[i];
        bool ends = i + 1 == LATENCY_BUCKETS || latency_bucket_us(i + 1) > us;
        if (!ends) continue;
        if (calls > told) {
            resp_integer(&pairs, (int64_t)us);
            resp_integer(&pairs, (int64_t)calls);
            count++;
        }
        told = calls;
        while (i + 1 < LATENCY_BUCKETS && us < latency_bucket_us(i + 1)) us *= 2;
    }
    resp_field_integer(out, "calls", (int64_t)t->calls);
    resp_bulk(out, bytes_str("histogram_usec"));
    resp_map(out, count);
    buf_pour(&pairs, out);
}

static bool is_asked_for(const struct call *call, const struct command *c) {
    for (size_t i = 2; i < call->argc; i++) {
        const struct command *named = command_named(call->argv[i]);
        size_t len = named ? strlen(named->name) : 0;
        if (named == c || (named && strncmp(c->name, named->name, len) == 0 && c->name[len] == '|')) return true;
    }
    return call->argc == 2;
}

static void latency_histogram(struct call *call) {
    struct buf maps = {0};
    struct command_totals *totals = mem_alloc(sizeof *totals);
    size_t count = 0;
    for (size_t i = 0; i < command_count_all(); i++) {
        const struct command *c = command_at(i);
        if (!is_asked_for(call, c) || !command_totals(call->session->host, i, totals) || !totals->timed) continue;
        resp_bulk(&maps, bytes_str(c->name));
        resp_map(&maps, 2);
        put_histogram(&maps, totals);
        count++;
    }
    resp_map(call->out, count);
    buf_pour(&maps, call->out);
    mem_free(totals);
}

#define LATENCY (COMMAND_ADMIN | COMMAND_CLIENT | COMMAND_LOADING | COMMAND_NO_SCRIPT)

static const struct command rows[] = {
    {"monitor", cmd_monitor, 1, LATENCY, NO_KEYS, "stale", "", "1.0.0", "O(1)",
     "Get a line for each command that clients of this node run", .on_http = ON_HTTP_REFUSED},
    {"latency", NULL, -2, LATENCY | COMMAND_FAMILY, NO_KEYS, "", "", "2.8.13", "Depends on subcommand.", "See what took long, and when"},
    {"latency|doctor", latency_doctor, 2, LATENCY, NO_KEYS,
     "stale nondeterministic_output request_policy:all_nodes response_policy:special", "", "2.8.13", "O(1)", "Explain what took long"},
    {"latency|graph", latency_graph, 3, LATENCY, NO_KEYS, "stale nondeterministic_output request_policy:all_nodes response_policy:special",
     "event", "2.8.13", "O(1)", "Draw how long an event took, and when"},
    {"latency|histogram", latency_histogram, -2, LATENCY, NO_KEYS,
     "stale nondeterministic_output request_policy:all_nodes response_policy:special", "[command [command ...]]", "7.0.0", "O(N) for N commands",
     "Get how many calls of a command took how many microseconds at most"},
    {"latency|history", latency_history, 3, LATENCY, NO_KEYS,
     "stale nondeterministic_output request_policy:all_nodes response_policy:special", "event", "2.8.13", "O(1)", "Get the times and milliseconds of an event"},
    {"latency|latest", latency_latest, 2, LATENCY, NO_KEYS,
     "stale nondeterministic_output request_policy:all_nodes response_policy:special", "", "2.8.13", "O(1)", "Get the last and the longest time of each event"},
    {"latency|reset", latency_reset_command, -2, LATENCY, NO_KEYS, "stale request_policy:all_nodes response_policy:agg_sum",
     "[event [event ...]]", "2.8.13", "O(1)", "Forget what took long"},
    COMMAND_HELP("latency", "stale"),
};
COMMAND_TABLE(latency_commands, "server", rows);

/* ------------------------------------------------------------------ SLOWLOG */

static void begin(void *arg, uint64_t count) { resp_array(arg, count); }

static void put_entry(void *arg, const struct slow_command *e) {
    struct buf *out = arg;
    resp_array(out, 6);
    resp_integer(out, (int64_t)e->id);
    resp_integer(out, e->at_s);
    resp_integer(out, e->took_us);
    resp_array(out, e->arg_count);
    for (size_t i = 0; i < e->arg_count; i++) resp_bulk(out, buf_bytes(&e->args[i]));
    resp_bulk(out, buf_bytes(&e->peer));
    resp_bulk(out, buf_bytes(&e->name));
}

static void slowlog_get(struct call *call) {
    int64_t count = 10;
    if (call->argc > 3)
        resp_error(call->out, "ERR unknown subcommand or wrong number of arguments for 'get'. Try SLOWLOG HELP.");
    else if (call->argc == 3 && (!bytes_to_i64(call->argv[2], &count) || count < -1))
        resp_error(call->out, "ERR count should be greater than or equal to -1");
    else
        slowlog_each(call->session->host->slowlog, count < 0 ? UINT64_MAX : (uint64_t)count, begin, put_entry, call->out);
}

static void slowlog_len(struct call *call) { resp_integer(call->out, (int64_t)slowlog_count(call->session->host->slowlog)); }

static void slowlog_reset_command(struct call *call) {
    slowlog_reset(call->session->host->slowlog);
    resp_status(call->out, "OK");
}

#define SLOWLOG (COMMAND_ADMIN | COMMAND_CLIENT | COMMAND_LOADING)

static const struct command slowlog_rows[] = {
    {"slowlog", NULL, -2, SLOWLOG | COMMAND_FAMILY, NO_KEYS, "", "", "2.2.12", "Depends on subcommand.", "See which commands were slow"},
    {"slowlog|get", slowlog_get, -2, SLOWLOG, NO_KEYS, "stale request_policy:all_nodes nondeterministic_output", "[count]", "2.2.12", "O(N) for N entries",
     "Get the latest slow commands: id, time, microseconds, arguments, client and its name"},
    {"slowlog|len", slowlog_len, 2, SLOWLOG, NO_KEYS, "stale request_policy:all_nodes response_policy:agg_sum nondeterministic_output", "", "2.2.12", "O(1)",
     "Count the slow commands that are kept"},
    {"slowlog|reset", slowlog_reset_command, 2, SLOWLOG, NO_KEYS, "stale request_policy:all_nodes response_policy:all_succeeded", "", "2.2.12",
     "O(N) for N entries", "Forget the slow commands"},
    COMMAND_HELP("slowlog", "stale"),
};
COMMAND_TABLE(slowlog_commands, "server", slowlog_rows);
