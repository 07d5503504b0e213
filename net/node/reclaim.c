#include "net/node/reclaim.h"

bool node_reclaim(struct node *node, bool hurries) {
    bool any = false, awaits_peers = false;
    for (uint32_t i = 0; i < node->shard_count && !any && node_has_reclaims(node); i++) {
        if (!shard_has_reclaims(node->shards[i]) || !node_enter(node, i)) continue;
        any = shard_reclaim(node->shards[i], hurries, node_now(node).wall_ms);
        awaits_peers = !any && !hurries;
        node_unlock(node, i);
    }
    if (awaits_peers) gossip_request_acks(node->gossip);
    return any;
}
