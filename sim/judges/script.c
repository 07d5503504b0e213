/* Checks scripts and libraries.
 *
 * The triples of transaction.c are also written and read by scripts. So a peer must never see a part of what a script has written to a shard. Some
 * scripts declare their keys, and others make the names themselves.
 *
 * A library is loaded again and again, by different nodes. Its only function returns a number that is greater each time. Every node must return
 * one of these numbers, and in the end all must return the same. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/judges/run.h"

#define NOT_FOUND "-ERR Function not found"
#define EACH(string, hash, sorted) \
    "redis.call('SET', " string ", ARGV[1]) redis.call('HSET', " hash ", 'f', ARGV[1]) redis.call('ZADD', " sorted ", ARGV[1], 'm')"
#define NAMES "local name = string.sub(KEYS[1], 1, -2) local s, h, z = KEYS[1], name .. 'h', name .. 'z' "

void script_writes(struct run *r, uint32_t index, const char *string, const char *hash, const char *sorted, const char *number) {
    struct rng *rng = world_rng(r->world);
    if (rng_percent(rng, 20)) {
        client_ask(r, index, 4, (const char *[]){"EVAL", NAMES "redis.call('DEL', z) return redis.call('DEL', h, s)", "1", string});
    } else if (rng_percent(rng, 50)) {
        client_ask(r, index, 7, (const char *[]){"EVAL", EACH("KEYS[1]", "KEYS[2]", "KEYS[3]"), "3", string, hash, sorted, number});
    } else {
        client_ask(r, index, 5, (const char *[]){"EVAL", NAMES EACH("s", "h", "z"), "1", string, number});
    }
    r->counts.scripts++;
}

struct bytes script_reads(struct run *r, uint32_t index, const char *string) {
    r->counts.scripts++;
    return client_ask(r, index, 4, (const char *[]){"EVAL_RO", NAMES "return {redis.call('GET', s), redis.call('HGET', h, 'f'), redis.call('ZSCORE', z, 'm')}", "1", string});
}

/* Returns the number that the library's function says, 0 if it does not exist, and -1 if the node did not run it: it gave no answer, or its disk
 * has failed. */
static int64_t call_library(struct run *r, uint32_t index) {
    struct bytes reply = client_ask(r, index, 3, (const char *[]){"FCALL", "version", "0"});
    if (reply.data[0] != ':') return reply.len >= strlen(NOT_FOUND) && memcmp(reply.data, NOT_FOUND, strlen(NOT_FOUND)) == 0 ? 0 : -1;
    int64_t number = strtoll((const char *)reply.data + 1, NULL, 10);
    if (number < 1 || number > r->library_version) run_fail(r, index, "a library of version %lld was never loaded", (long long)number);
    return number;
}

void library_acts(struct run *r, uint32_t index) {
    char code[128];
    if (rng_percent(world_rng(r->world), 50)) {
        call_library(r, index);
        return;
    }
    snprintf(code, sizeof code, "#!lua name=l\nredis.register_function('version', function() return %lld end)", (long long)++r->library_version);
    client_ask(r, index, 4, (const char *[]){"FUNCTION", "LOAD", "REPLACE", code});
    r->counts.libraries++;
}

void libraries_agree(struct run *r) {
    int64_t first = -1;
    for (uint32_t i = 0; i < world_node_count(r->world) && r->library_version; i++) {
        int64_t number = world_node(r->world, i) ? call_library(r, i) : -1;
        if (first >= 0 && number >= 0 && number != first) run_fail(r, i, "has version %lld of a library, and others have %lld", (long long)number, (long long)first);
        if (number >= 0) first = number;
    }
}
