#include "net/node/invalidations.h"

#include "core/big_endian.h"
#include "lattice/invalidation/revoked.h"
#include "lattice/merging/merging.h"
#include "net/node/node.h"

static void join_purge(struct shard *shard, const struct express_copy *copy, int64_t now_ms) {
    uint8_t field[PURGE_NAME_BYTES] = {copy->kind == EXPRESS_SOFT_PURGE ? PURGE_SOFT : PURGE_HARD};
    put_big_endian(field + 1, shard_ref(shard, copy->name).hash, 8);
    shard_join_purge(shard, bytes_of(field, sizeof field), copy->time, now_ms);
}

bool node_apply_invalidation(void *self, const struct express_copy *copy, bool *wrote) {
    struct node *node = self;
    struct shard *shard = node->shards[copy->shard];
    int64_t now_ms = node_now(node).wall_ms;
    bool revokes = copy->kind == EXPRESS_REVOKE;
    if (atomic_load(&node->refused) || copy->shard != (revokes ? node_shard_of(node, copy->name) : node->purges.shard)) return true;
    if (atomic_load(&node->room.replays) || !node_enter_merging(node, copy->shard)) return false;
    if (revokes) shard_merge_key(shard, shard_ref(shard, copy->name).hash);
    if (revokes)
        shard_join_revocation(shard, copy->name, (int64_t)copy->time, copy->stamp, now_ms);
    else
        join_purge(shard, copy, now_ms);
    if (shard_has_void(shard)) shard_remove_void(shard, now_ms, gossip_removes_expired(node->gossip));
    *wrote = node_unlock(node, copy->shard);
    return true;
}
