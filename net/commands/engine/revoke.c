/* Revoking keys, and writes to revoked keys (lattice/cache/revoked.h).
 *
 * A write to a revoked key is not run. It answers like one whose condition is false, such as SET with NX: 0 if its reply is a number, else nil.
 * Commands that only remove or read find no key. */
#include "gossip/express.h"
#include "net/commands/engine/final.h"
#include "net/commands/engine/steps.h"

bool place_may_revoke(struct call *call, const struct place *place) {
    enum shard_revocable may = shard_may_revoke(place->shard, place->ref, call->now_ms);
    if (may == REVOKED_TOO_MANY) resp_error(call->out, "ERR too many keys are revoked; nothing was deleted");
    if (may == REVOKED_TOO_MANY_UNKNOWN)
        resp_error(call->out, "ERR too many keys are revoked that did not exist, and this one does not exist either; nothing was deleted");
    if (may == REVOKED_TOO_LARGE)
        resp_error(call->out, "ERR revocations take all the memory that they may, 3/32 of maxmemory; nothing was deleted. Raise maxmemory, or "
                              "revoke for a shorter time");
    return may == REVOCABLE;
}

bool place_revoke(const struct call *call, const struct place *place, int64_t lasts_ms) {
    int64_t had_ms = shard_revoked_until(place->shard, place->ref.hash);
    bool existed = shard_revoke(place->shard, place->ref, call_later_ms(call) + lasts_ms, call->now_ms);
    int64_t until_ms = shard_revoked_until(place->shard, place->ref.hash);
    struct express_copy copy = {EXPRESS_REVOKE, node_shard_of(call->node, place->ref.name), place->ref.name, (uint64_t)until_ms};
    if (until_ms > had_ms) gossip_express(call->node->gossip, &copy);
    return existed;
}

/* ---------------------------------------------------- writes to revoked keys */

bool place_is_revoked(const struct call *call, const struct place *place) {
    return node_has_revoked(call->node) && shard_revoked_until(place->shard, place->ref.hash) > call->now_ms;
}

enum verdict revoked_prepare(struct call *call, const struct description *d) {
    if ((call->command->flags & (COMMAND_WRITE | COMMAND_SEES_REVOKED)) != COMMAND_WRITE) return GATE_RUN;
    for (const struct key_use *use = d->at; use < d->at + d->keys; use++) {
        struct place place = use_locate(call, use);
        if (!(use->flags & USE_WRITES) || !place_is_revoked(call, &place)) continue;
        if (d->no_number) resp_null(call->out);
        else resp_integer(call->out, 0);
        return GATE_REFUSE;
    }
    return GATE_RUN;
}
