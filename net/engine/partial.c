#include "net/engine/partial.h"

#include "gossip/fetch/holders.h"
#include "net/clients/session.h"
#include "net/engine/steps.h"
#include "net/node/tier/tier.h"

enum partial_effect partial_exact(const struct call *call, const struct key_use *use) { return (void)call, (void)use, PARTIAL_EXACT; }
enum partial_effect partial_delayed(const struct call *call, const struct key_use *use) { return (void)call, (void)use, PARTIAL_DELAYED; }
enum partial_effect partial_reorders(const struct call *call, const struct key_use *use) { return (void)call, (void)use, PARTIAL_REORDERS; }

enum partial_effect partial_named(const struct call *call, const struct key_use *use) {
    struct place place = use_locate(call, use);
    for (size_t i = use->at + 1; i < call->argc; i++)
        if (partial_lacks(place.shard, place.ref.hash, call->command->partial.type, call->argv[i])) return PARTIAL_WRONG;
    return PARTIAL_EXACT;
}

enum partial_effect partial_effect_of(const struct call *call, const struct key_use *use) {
    const struct partial_use *row = &call->command->partial;
    if (!row->rule || !gossip_gets_ghosts(call->node->gossip)) return PARTIAL_WRONG;
    struct place place = use_locate(call, use);
    enum key_type type = partial_type(place.shard, place.ref, call->now_ms);
    return type != KEY_NONE && (row->type == KEY_NONE || row->type == type) ? row->rule(call, use) : PARTIAL_WRONG;
}

/* Missing elements may not count as late writes on a full node, whose ghosts can be of any age, nor for a client whose token proves that
 * they have arrived. A queue keeps its order, unless it would stall until a partition ends. */
bool partial_is_enough(const struct call *call, const struct key_use *use) {
    enum partial_effect effect = partial_effect_of(call, use);
    if (effect == PARTIAL_EXACT || effect == PARTIAL_WRONG) return effect == PARTIAL_EXACT;
    if (!gossip_gets_all_values(call->node->gossip) || !call->session || call->session->has_awaited || call->session->has_ordered)
        return false;
    struct key_ref ref;
    uint32_t index = use_shard(call, use, &ref);
    if (use->flags & USE_ACCESS) node_fetch(call->node, index, ref.hash, call->mono_us); /* the client will want the rest next */
    return effect == PARTIAL_DELAYED || gossip_is_partitioned_from_holders(call->node->gossip, call->node->shards[index], ref.hash);
}

enum verdict partial_prepare(struct call *call, const struct description *d) {
    for (const struct key_use *use = d->at; use < d->at + d->keys; use++) {
        if (partial_effect_of(call, use) == PARTIAL_WRONG) continue;
        struct place place = use_locate(call, use);
        partial_open(place.shard, place.ref, call->now_ms);
        call->has_opened = true;
    }
    return GATE_RUN;
}

void partial_finish(struct call *call, const struct description *d) {
    for (size_t i = 0; i < d->keys; i++) partial_close_all(use_locate(call, &d->at[i]).shard);
    call->has_opened = false;
}
