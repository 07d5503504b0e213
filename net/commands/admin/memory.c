/* MEMORY: how much memory keys take, and the node as a whole. INFO memory has the same figures. */
#include <stdio.h>

#include "core/mem.h"
#include "net/clients/session.h"
#include "net/engine/command.h"
#include "net/options/options.h"

#define SAMPLES 5 /* fields of a collection that MEMORY USAGE looks at */

/* False: an error was appended. */
static bool read_samples(struct call *call, int64_t *samples) {
    for (size_t i = 3; i < call->argc; i++) {
        bool named = bytes_is(call->argv[i], "samples") && i + 1 < call->argc;
        if (named && !call_integer(call, call->argv[++i], samples)) return false;
        if (named && *samples >= 0) continue;
        return call_fail(call, ERROR_SYNTAX);
    }
    return true;
}

static void memory_usage(struct call *call) {
    int64_t samples = SAMPLES;
    if (!read_samples(call, &samples)) return;
    struct place place = call_place(call, call->argv[2]);
    if (place.key) resp_integer(call->out, (int64_t)key_mem_bytes(place.key, (uint64_t)samples));
    else resp_null(call->out);
}

/* ----------------------------------------------------------- the whole node */

struct usage {
    uint64_t data, logs, most, keys, rss, clients, maxmemory;
};

static struct usage take_usage(struct call *call) {
    struct host *h = call->session->host;
    struct process_usage process = h->ports.usage ? h->ports.usage(h->ports.arg) : (struct process_usage){0};
    struct usage u = {.rss = process.rss_bytes, .clients = process.client_buffer_bytes};
    u.keys = databases_count_keys(call->node);
    u.data = node_mem_bytes(call->node, &u.logs);
    u.most = node_mem_most(call->node);
    u.maxmemory = (uint64_t)config_integer(h->config, OPTION_MAXMEMORY);
    return u;
}

static void put_number(struct call *call, const char *name, uint64_t value) {
    resp_field_integer(call->out, name, (int64_t)value);
}

static void put_ratio(struct call *call, const char *name, double part, double of) {
    char text[64];
    int len = snprintf(text, sizeof text, "%.17g", of > 0 ? part / of : 0);
    resp_bulk(call->out, bytes_str(name));
    resp_double(call->out, bytes_of(text, (size_t)len));
}

static void memory_stats(struct call *call) {
    struct usage u = take_usage(call);
    uint64_t dataset = u.data - u.logs;
    resp_map(call->out, 11);
    put_number(call, "peak.allocated", u.most);
    put_number(call, "total.allocated", u.data);
    put_number(call, "replication.backlog", u.logs);
    put_number(call, "clients.normal", u.clients);
    put_number(call, "keys.count", u.keys);
    put_number(call, "keys.bytes-per-key", u.keys ? dataset / u.keys : 0);
    put_number(call, "dataset.bytes", dataset);
    put_ratio(call, "dataset.percentage", 100 * (double)dataset, (double)u.data);
    put_ratio(call, "peak.percentage", 100 * (double)u.data, (double)u.most);
    put_ratio(call, "fragmentation", (double)u.rss, (double)u.data);
    put_number(call, "fragmentation.bytes", u.rss > u.data ? u.rss - u.data : 0);
}

#define LITTLE_BYTES (UINT64_C(5) << 20) /* with less data, the process itself takes most of its memory */

static void memory_doctor(struct call *call) {
    struct usage u = take_usage(call);
    struct buf text = {0};
    if (u.data < LITTLE_BYTES) {
        buf_put_str(&text, "This node holds less than 5 MB, too little to say anything about its memory.\n");
    } else {
        if (u.most > u.data + u.data / 2)
            buf_printf(&text, "* Peak: the node once held %.1f times as much as now, so the process may still be larger than it has to be. "
                              "MEMORY PURGE gives back what is free.\n", (double)u.most / (double)u.data);
        if (u.rss > u.data + u.clients + u.data * 2 / 5)
            buf_printf(&text, "* Fragmentation: the process is %.1f times as large as its data. activedefrag wins back the free memory between keys.\n",
                       (double)u.rss / (double)u.data);
        if (u.clients > u.data / 2)
            buf_printf(&text, "* Clients: their requests and replies take %llu MB. CLIENT LIST shows whose.\n", (unsigned long long)(u.clients >> 20));
        if (u.logs > u.data / 2)
            buf_printf(&text, "* Peers: writes that some member has not applied take %llu MB. ANNEAL NODES shows which one is behind.\n",
                       (unsigned long long)(u.logs >> 20));
        if (u.maxmemory && u.data > u.maxmemory / 100 * 95) buf_put_str(&text, "* Limit: the data take more than 95 % of maxmemory.\n");
        if (!text.len) buf_put_str(&text, "Nothing is wrong with the memory of this node.\n");
    }
    resp_text(call->out, buf_bytes(&text));
    buf_fini(&text);
}

static void memory_purge(struct call *call) {
    mem_purge();
    resp_status(call->out, "OK");
}

static void add_text(void *out, const char *text) { buf_put_str(out, text); }

static void memory_malloc_stats(struct call *call) {
    struct buf text = {0};
    mem_describe(add_text, &text);
    resp_text(call->out, buf_bytes(&text));
    buf_fini(&text);
}

#define NODE (COMMAND_READ | COMMAND_CLIENT | COMMAND_ALONE)

static const struct command rows[] = {
    {"memory", NULL, -2, COMMAND_READ | COMMAND_FAMILY, NO_KEYS, "", "", "4.0.0", "Depends on subcommand.", "Ask how much memory is used"},
    {"memory|doctor", memory_doctor, 2, NODE, NO_KEYS, "-readonly nondeterministic_output request_policy:all_shards response_policy:special", "", "4.0.0",
     "O(1)", "Say what is unusual about the memory of this node"},
    {"memory|malloc-stats", memory_malloc_stats, 2, COMMAND_ALONE, NO_KEYS, "nondeterministic_output request_policy:all_shards response_policy:special", "",
     "4.0.0", "O(1)", "Get the statistics of the allocator"},
    {"memory|purge", memory_purge, 2, COMMAND_ALONE, NO_KEYS, "request_policy:all_shards response_policy:all_succeeded", "", "4.0.0", "O(1)",
     "Give free memory back to the operating system"},
    {"memory|stats", memory_stats, 2, NODE, NO_KEYS, "-readonly nondeterministic_output request_policy:all_shards response_policy:special", "", "4.0.0",
     "O(1)", "Get what the memory of this node is used for"},
    {"memory|usage", memory_usage, -3, COMMAND_READ, USES("RO 2"), "", "key [SAMPLES count]", "4.0.0", "O(N) for N samples",
     "Get how many bytes a key takes, with its value", .only_looks = true, .on_leaf = ON_LEAF_UPSTREAM},
    COMMAND_HELP("memory", "stale"),
};
COMMAND_TABLE(memory_commands, "server", rows);
