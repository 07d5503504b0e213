#include "net/commands/engine/sharing.h"

#include "lattice/access/readers.h"
#include "net/clients/events.h"
#include "net/clients/session.h"
#include "net/commands/engine/steps.h"

static bool has_idle_time(const struct call *call, uint32_t shard) {
    const struct key_uses *uses = &call->session->host->key_uses;
    return !key_uses_are_noted(uses) || key_uses_has_read(uses, shard, call->first_ref.hash, call->mono_us);
}

static bool needs_no_step(const struct call *call, uint32_t index) {
    bool exists, any_size = call->command->shares == SHARES_ANY;
    if (!shard_read_changes_nothing(call->node->shards[index], call->first_ref, any_size, call->now_ms, &exists)) return false;
    if (call->session->wait.reason || call->session->lookahead) return false; /* a peer's answer may be newer */
    bool asks = atomic_load_explicit(&call->node->asks, memory_order_relaxed);
    if (exists) return !(asks && ask_is_new(call, call->first_ref.hash)) && has_idle_time(call, index);
    return !asks && !events_want(call->session->host, EVENT_MISS);
}

bool sharing_run(struct call *call, bool (*needs_preparing)(const struct call *call)) {
    unsigned reader = call->session->worker->reader;
    uint32_t index = command_shard_of_one(call);
    struct shard *shard = call->node->shards[index];
    if (!shard_enter(shard, reader) && !(shard_is_hot(shard, reader, call->first_ref.hash) && node_open(call->node, index, reader)))
        return false;
    bool runs = !call->session->tracking && !needs_preparing(call) && needs_no_step(call, index);
    if (runs) {
        call->no_touch = true;
        call->command->handler(call);
        if (call->node->logs) node_note_read(call->node, index);
    }
    shard_leave(shard, reader);
    return runs;
}
