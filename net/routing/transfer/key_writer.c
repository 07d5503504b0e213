#include "net/routing/transfer/key_writer.h"

#include "lattice/eviction/uses.h"
#include "net/routing/invalidation/expiry_events.h"
#include "net/routing/transfer/key_transfer.h"

#define ASK_US 3000
#define PEERS_US_MOST 250000 /* a reachable but stalled peer must not stop the transfer */

/* The writer waits for its peers, or the replication log would drop slices that a peer still lacks. */
bool slice_pace_waits(struct slice_pace *pace, struct node *node, uint32_t shard, int64_t now_us) {
    if (shard_peers_keep_up(node->shards[shard]) || now_us >= pace->since_us + PEERS_US_MOST) {
        pace->since_us = now_us;
        return false;
    }
    if (now_us >= pace->asks_us) {
        gossip_request_acks(node->gossip);
        pace->asks_us = now_us + ASK_US;
    }
    return true;
}

static void forget_part(struct key_writer *w, struct node *node) {
    if (w->has_part) room_unpin(&node->room, shard_ref(node->shards[0], buf_bytes(&w->name)).hash);
    w->has_part = false;
    buf_fini(&w->name);
}

static void note_part(struct key_writer *w, struct node *node, const struct place *at) {
    room_pin(&node->room, at->ref.hash);
    buf_put_bytes(&w->name, at->ref.name);
    w->replica = shard_self(at->shard);
    w->has_part = true;
}

/* A node that has resynced may have the whole key, from a later attempt without it. A part that stays is hidden, and CLEAR deletes it.
 * Expiry removes a large key in slices. */
void key_writer_fini(struct key_writer *w, struct node *node) {
    struct key_ref ref;
    uint32_t index = w->has_part ? node_locate(node, buf_bytes(&w->name), &ref) : 0;
    if (w->has_part && node_enter(node, index)) {
        struct shard *shard = node->shards[index];
        int64_t now_ms = node_now(node).wall_ms;
        const struct key *key = shard_self(shard) == w->replica ? shard_peek(shard, ref, now_ms) : NULL;
        if (key_needs_slices(shard, key))
            shard_expire(shard, ref, EXPIRY_OF_ABORTED_COPY, now_ms);
        else if (key)
            shard_remove(shard, ref, REMOVAL_UNFINISHED, now_ms);
        node_unlock(node, index);
    }
    forget_part(w, node);
}

/* A peer in a full group may evict a key between two slices: its other slices are then skipped. */
const char *key_writer_write(struct key_writer *w, struct call *call, struct place *to, struct key_transfer *t) {
    struct node *node = call->node;
    uint64_t most = atomic_load(&node->room.most);
    bool is_next = t->kind == TRANSFER_SLICE && !t->slice.is_first;
    if (w->has_part ? !bytes_equal(to->ref.name, buf_bytes(&w->name)) : is_next) return "cannot read the keys";
    if (most && t->slice.key_bytes > most) return "has no room for a key that is larger than its maxmemory; raise that, or delete the key";
    bool may_be_evicted = is_next && room_evicts(node) && node_mem_about(node) + t->slice.key_bytes > most / 2;
    t->is_hidden = true;
    if (!key_transfer_write(call, to, t) && !may_be_evicted) return is_next ? "has lost a part of a large key" : "cannot read the keys";
    if (key_transfer_completes(t)) shard_key_arrived(to->shard, to->ref, t->uses);
    if (!key_transfer_goes_on(t))
        forget_part(w, node);
    else if (!w->has_part)
        note_part(w, node, to);
    return NULL;
}
