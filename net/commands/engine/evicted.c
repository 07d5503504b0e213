/* Commands whose keys this node has evicted.
 *
 * Such a command asks other nodes for the values, and its client is parked until they are here, or until evicted-reads-ms have passed
 * (clients/wait.h). Then the command runs as usual. It is run from the beginning, since it has not been run yet, so `wait.begun` stays false.
 *
 * If the values do not come, a read takes the key to be absent. A write is refused, because it would store something that depends on the old
 * value. A command that needs less than the value (keys.h) runs at once, unless only the evicted tags of a key could tell whether it is purged. */
#include "net/clients/session.h"
#include "net/commands/engine/steps.h"
#include "net/options.h"

/* A write that only asks whether the key exists goes by the expiry that is here. */
static bool is_missing(const struct call *call, const struct key_use *use, struct shard *shard, struct key_ref ref) {
    bool value = use_need(use) == NEEDS_VALUE;
    int64_t expiry;
    if (shard_is_evicted(shard, ref, call->now_ms, &expiry) && (value || shard_may_be_purged(shard, ref.hash))) return true;
    return (value || call->command->flags & COMMAND_READ) && shard_expiry_is_unsure(shard, ref);
}

struct missing {
    bool any, coming;
};

/* `locks`: the shards are not locked yet. */
static struct missing look_for_missing(const struct call *call, const struct description *d, bool fetches, bool locks) {
    struct missing missing = {0};
    for (const struct key_use *use = d->at; use < d->at + d->keys; use++) {
        struct key_ref ref;
        if (use_need(use) == NEEDS_NOTHING) continue;
        uint32_t index = use_shard(call, use, &ref);
        struct shard *shard = call->node->shards[index];
        if (locks && !node_enter(call->node, index)) continue; /* a slow script has it; the command will wait for that first */
        bool evicted = is_missing(call, use, shard, ref);
        if (locks) shard_unlock(shard);
        missing.any = missing.any || evicted;
        if (evicted && fetches && gossip_fetch(call->node->gossip, index, ref.hash, call->mono_us)) missing.coming = true;
    }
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

enum verdict evicted_prepare(struct call *call, const struct description *d) {
    struct missing missing = look_for_missing(call, d, may_fetch(call), false);
    /* A client that waits for items is woken when they come. */
    if (missing.coming && !call->session->wait.begun && wait_for_values(call->session, call)) return GATE_WAIT;
    if (!missing.any || !(call->command->flags & COMMAND_WRITE)) return GATE_RUN;
    resp_error(call->out, "TRYAGAIN the old value was evicted here, and no other node has sent it in time; nothing was written");
    return GATE_REFUSE;
}

enum verdict evicted_gather(struct call *waiter, const struct call *calls, size_t count) {
    bool coming = false;
    if (!may_fetch(waiter) || waiter->session->wait.begun) return GATE_RUN; /* a script that has moved to another thread has begun */
    for (const struct call *call = calls; call < calls + count; call++) {
        struct description d;
        description_make(call, &d);
        if (look_for_missing(call, &d, true, true).coming) coming = true;
        description_fini(&d);
    }
    return coming && wait_for_values(waiter->session, waiter) ? GATE_WAIT : GATE_RUN;
}
