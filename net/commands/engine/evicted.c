/* Commands whose keys this node has evicted.
 *
 * Such a command asks other nodes for the values, and its client is parked until they are here, or until evicted-reads-ms have passed
 * (clients/wait.h). Then the command runs as usual. It is run from the beginning, since it has not been run yet, so `wait.begun` stays false.
 *
 * If the values do not come, a read takes the key to be absent. A write is refused, because it would store something that depends on the old
 * value. Commands with COMMAND_BLIND need no values, and run at once, unless only the evicted tags of a key could tell whether it is purged. */
#include "net/clients/session.h"
#include "net/commands/engine/command.h"
#include "net/options.h"

/* True if the command depends on whether its keys exist, as EXISTS, SETNX and SET with XX do. */
static bool asks_existence(const struct call *call) {
    for (size_t i = 3; i < call->argc; i++)
        if (bytes_is(call->argv[i], "nx") || bytes_is(call->argv[i], "xx")) return true;
    return call->command->flags & COMMAND_READ || strstr(call->command->name, "setnx");
}

/* With the word GET or LEASE, SET needs the old value. */
static bool needs_values(const struct call *call) {
    if (!(call->command->flags & COMMAND_BLIND)) return true;
    for (size_t i = 3; i < call->argc; i++)
        if (bytes_is(call->argv[i], "get") || bytes_is(call->argv[i], "lease")) return true;
    return false;
}

struct missing {
    bool any, coming;
};

/* `locks`: the shards are not locked yet. */
static struct missing look_for_missing(const struct call *call, bool fetches, bool locks) {
    struct missing missing = {0};
    bool values = needs_values(call), reads = values || call->command->flags & COMMAND_READ;
    if (!reads && !(purges_heard(&call->node->purges) && asks_existence(call))) return missing;
    size_t few[16], *at = call->argc < 16 ? few : mem_alloc((call->argc + 1) * sizeof *at), count = command_keys(call->command, call->argv, call->argc, at);
    for (size_t i = 0; i < count; i++) {
        struct key_ref ref;
        uint32_t index = call_shard_of(call, call->argv[at[i]], &ref);
        struct shard *shard = call->node->shards[index];
        int64_t expiry;
        if (locks && !node_enter(call->node, index)) continue; /* a slow script has it; the command will wait for that first */
        bool evicted = shard_is_evicted(shard, ref, call->now_ms, &expiry) && (values || shard_may_be_purged(shard, ref.hash));
        evicted = evicted || (reads && shard_expiry_is_unsure(shard, ref));
        if (locks) shard_unlock(shard);
        missing.any = missing.any || evicted;
        if (evicted && fetches && gossip_fetch(call->node->gossip, index, ref.hash, call->mono_us)) missing.coming = true;
    }
    if (at != few) mem_free(at);
    return missing;
}

/* Its state is the time until which the values may come. */
static const struct wait_reason VALUES = {.name = "evicted values", .state_bytes = sizeof(int64_t)};

static bool wait_for_values(struct session *s, struct call *call) {
    const int64_t *kept = wait_state(s, &VALUES);
    int64_t until_us = kept ? *kept : call->mono_us + config_integer(s->host->config, OPTION_EVICTED_READS_MS) * 1000;
    if (call->mono_us >= until_us) return false;
    *(int64_t *)call_park(call, &VALUES, until_us) = until_us;
    return true;
}

static bool may_fetch(const struct call *call) {
    return call->session && !call->in_transaction && config_integer(call->session->host->config, OPTION_EVICTED_READS_MS);
}

bool command_awaits(struct call *call) {
    if (!may_fetch(call) || !look_for_missing(call, true, false).coming) return false;
    return !call->session->wait.begun && wait_for_values(call->session, call); /* a client that waits for items is woken when they come */
}

bool command_misses(struct call *call) {
    if (!(call->command->flags & COMMAND_WRITE) || !look_for_missing(call, false, false).any) return false;
    resp_error(call->out, "TRYAGAIN the old value was evicted here, and no other node has sent it in time; nothing was written");
    return true;
}

bool transaction_awaits(struct call *exec, const struct transaction *t) {
    bool coming = false;
    for (const struct queued *q = t->first; q && may_fetch(exec); q = q->next) {
        struct call call = *exec;
        call.command = q->command;
        call.argv = q->argv;
        call.argc = q->argc;
        if (look_for_missing(&call, true, true).coming) coming = true;
    }
    return coming && wait_for_values(exec->session, exec);
}

/* A script that has moved to another thread has begun. */
bool script_awaits(struct call *call) {
    return may_fetch(call) && !call->session->wait.begun && look_for_missing(call, true, true).coming && wait_for_values(call->session, call);
}
