/* The commands of memcached that are about the whole server. */
#include "core/log.h"
#include "net/engine/permit.h"
#include "net/commands/types/flush.h"
#include "net/frontend/memcached/commands/memcached.h"
#include "net/metrics.h"
#include "net/options/options.h"

bool memcached_flush(struct call *call, int64_t exptime) {
    bool waits = exptime > 0 && item_time(call, exptime) > call->now_ms;
    atomic_store(&call->session->host->flush_at_ms, waits ? item_time(call, exptime) : 0);
    return waits || call_flush_database(call);
}

/* flush_all [exptime] */
void memcached_flush_all(struct call *call) {
    int64_t exptime = 0;
    if (call->argc > 1) memcached_signed(call->argv[1], &exptime);
    if (memcached_flush(call, exptime)) memcached_line(call->out, "OK");
}

/* verbosity 0, 1 and 2 are the log levels notice, verbose and debug. */
void memcached_verbosity(struct call *call) {
    struct config *config = call->session->host->config;
    uint64_t level = 0;
    size_t failed;
    struct buf why = {0};
    memcached_unsigned(call->argv[1], &level);
    struct config_pair pair = {bytes_str("loglevel"), bytes_str(!level ? "notice" : level == 1 ? "verbose" : "debug")};
    if (config_set(config, &pair, 1, &failed, &why) == STATUS_OK) log_level_set((enum log_level)config_integer(config, OPTION_LOGLEVEL));
    buf_fini(&why);
    memcached_line(call->out, "OK");
}

/* ------------------------------------------------------------------- stats */

/* The metrics of INFO that memcached has, too. They count the clients of both protocols. */
static const struct {
    const char *theirs, *ours;
} SHARED[] = {
    {"pid", "process_id"}, {"uptime", "uptime_in_seconds"}, {"pointer_size", "arch_bits"}, {"rusage_user", "used_cpu_user"},
    {"rusage_system", "used_cpu_sys"}, {"max_connections", "maxclients"}, {"curr_connections", "connected_clients"},
    {"total_connections", "total_connections_received"}, {"rejected_connections", "rejected_connections"}, {"get_hits", "keyspace_hits"},
    {"get_misses", "keyspace_misses"}, {"auth_errors", "acl_access_denied_auth"}, {"bytes_read", "total_net_input_bytes"},
    {"bytes_written", "total_net_output_bytes"}, {"limit_maxbytes", "maxmemory"}, {"threads", "io_threads"}, {"bytes", "used_memory"},
    {"evictions", "evicted_keys"}, {"reclaimed", "expired_keys"},
};

struct listing {
    struct call *call;
    memcached_put_stat *put;
    struct buf value;
};

static void put_shared(void *listing, const char *prefix, const struct metric *m, const void *values) {
    struct listing *out = listing;
    for (size_t i = 0; !*prefix && i < sizeof SHARED / sizeof *SHARED; i++) {
        if (strcmp(SHARED[i].ours, m->name) != 0) continue;
        out->value.len = 0;
        metric_put_value(m, values, &out->value);
        out->put(out->call, SHARED[i].theirs, buf_bytes(&out->value));
    }
}

static void put_stat(struct listing *out, const char *name, uint64_t value) {
    out->value.len = 0;
    memcached_put_number(&out->value, value);
    out->put(out->call, name, buf_bytes(&out->value));
}

static uint64_t calls_of(struct host *h, enum memcached_command first, enum memcached_command last) {
    struct command_totals *totals = mem_alloc(sizeof *totals);
    uint64_t calls = 0;
    for (enum memcached_command which = first; which <= last; which++)
        if (command_totals(h, command_number(memcached_command(which)), totals)) calls += totals->calls;
    mem_free(totals);
    return calls;
}

static void put_general(struct listing *out) {
    struct call *call = out->call;
    struct host *h = call->session->host;
    struct snapshot *snapshot = metrics_take(h);
    uint64_t hits, misses;
    metrics_each(snapshot, put_shared, out);
    command_lookups(h, &hits, &misses);
    out->put(call, "version", bytes_str(VERSION_AS_MEMCACHED));
    put_stat(out, "time", (uint64_t)call->now_ms / 1000);
    put_stat(out, "curr_items", metrics_databases(snapshot)->keys);
    put_stat(out, "cmd_get", hits + misses);
    put_stat(out, "cmd_set", calls_of(h, MC_SET, MC_CAS) + calls_of(h, MC_MS, MC_MS_READS) + calls_of(h, MC_BINARY_SET, MC_BINARY_CAS));
    put_stat(out, "cmd_touch", calls_of(h, MC_TOUCH, MC_TOUCH) + calls_of(h, MC_GAT, MC_GATS) + calls_of(h, MC_BINARY_GAT, MC_BINARY_TOUCH));
    put_stat(out, "cmd_flush", calls_of(h, MC_FLUSH_ALL, MC_FLUSH_ALL) + calls_of(h, MC_BINARY_FLUSH, MC_BINARY_FLUSH));
#define X(name) put_stat(out, #name, counted_items(h, ITEMS_##name));
    ITEM_COUNTS(X)
#undef X
    metrics_free(snapshot);
}

static void put_settings(struct listing *out) {
    static const struct {
        const char *name;
        int option;
    } settings[] = {{"maxbytes", OPTION_MAXMEMORY}, {"maxconns", OPTION_MAXCLIENTS}, {"tcpport", OPTION_MEMCACHED_PORT}, {"num_threads", OPTION_THREADS},
                    {"tcp_backlog", OPTION_TCP_BACKLOG}, {"item_size_max", OPTION_MEMCACHED_MAX_ITEM_SIZE}, {"idle_timeout", OPTION_TIMEOUT}};
    const struct host *h = out->call->session->host;
    for (size_t i = 0; i < sizeof settings / sizeof *settings; i++)
        put_stat(out, settings[i].name, settings[i].option == OPTION_THREADS ? host_threads(h) : (uint64_t)config_integer(h->config, settings[i].option));
}

/* A client logs in by a set of any key, whose value is "user password". */
void memcached_login(struct call *call) {
    struct bytes value = call->argv[2];
    const uint8_t *space = memchr(value.data, ' ', value.len);
    if (call_fail_if(call, !space, "CLIENT_ERROR bad authentication token format")) return;
    struct attempt attempt = {.name = bytes_of(value.data, (size_t)(space - value.data)), .any_name = true, .needs_password = true};
    attempt.password = bytes_of(space + 1, value.len - attempt.name.len - 1);
    enum log_in result = call_log_in(call, &attempt);
    if (result == LOG_IN_DONE) memcached_line(call->out, "STORED");
    if (result == LOG_IN_WRONG) resp_error(call->out, "CLIENT_ERROR authentication failure");
}

/* There are no slabs. Tools that list keys look for a class in `stats items`, so all items are in class 1. */
bool memcached_list_stats(struct call *call, struct bytes group, memcached_put_stat *put) {
    struct listing out = {.call = call, .put = put};
    if (!group.len) {
        put_general(&out);
    } else if (bytes_is(group, "settings")) {
        put_settings(&out);
    } else if (bytes_is(group, "reset")) {
        host_reset_stats(call->session->host);
        counts_renew(call->session->host, call->session->counts);
    } else if (bytes_is(group, "items")) {
        struct snapshot *snapshot = metrics_take(call->session->host);
        if (metrics_databases(snapshot)->keys) put_stat(&out, "items:1:number", metrics_databases(snapshot)->keys);
        metrics_free(snapshot);
    } else {
        return bytes_is(group, "slabs");
    }
    buf_fini(&out.value);
    return true;
}

static void put_stat_line(struct call *call, const char *name, struct bytes value) {
    buf_printf(call->out, "STAT %s %.*s\r\n", name, (int)value.len, (const char *)value.data);
}

void memcached_stats(struct call *call) {
    struct bytes group = call->argc > 1 ? call->argv[1] : bytes_str("");
    bool known = memcached_list_stats(call, group, put_stat_line);
    memcached_line(call->out, !known ? "ERROR" : bytes_is(group, "reset") ? "RESET" : "END");
}
