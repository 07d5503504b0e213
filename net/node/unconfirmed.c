#include "net/node/unconfirmed.h"

#include "core/minmax.h"
#include "gossip/members/bundles.h"
#include "gossip/fetch/holders.h"
#include "gossip/services/written.h"
#include "gossip/services/trips.h"
#include "lattice/eviction/dots.h"
#include "net/node/node.h"

#define LOOK_US 1000
#define IDLE_LOOK_US 100000
#define LOOK_PART 16 /* checking confirmations takes at most 1/16 of the time */
#define ASK_US 5000
#define ASKS_A_TRIP 2

struct large_write {
    struct dot_range dots;
    uint64_t bytes;
};

struct unconfirmed_shard {
    struct buf writes; /* guarded by the shard's lock */
    atomic_bool has_writes;
};

void unconfirmed_init(struct node *node) { node->unconfirmed.shards = mem_zero(node->shard_count, sizeof(struct unconfirmed_shard)); }

void unconfirmed_fini(struct node *node) {
    for (uint32_t i = 0; i < node->shard_count; i++) buf_fini(&node->unconfirmed.shards[i].writes);
    mem_free(node->unconfirmed.shards);
}

/* An SSD takes unconfirmed values like any others. */
void unconfirmed_note(struct node *node, uint32_t shard) {
    struct unconfirmed *u = &node->unconfirmed;
    uint64_t bytes = shard_bytes_since_mark(node->shards[shard]);
    if (bytes < LARGE_VALUE_BYTES || node->tier || !gossip_reaches_larger(node->gossip)) return;
    if (oom_is_below_floor(node) || atomic_load(&u->bytes) > atomic_load(&node->room.most)) return;
    buf_put(&u->shards[shard].writes, &(struct large_write){shard_dots_since_mark(node->shards[shard]), bytes}, sizeof(struct large_write));
    atomic_store(&u->shards[shard].has_writes, true);
    atomic_fetch_add(&u->bytes, bytes);
}

static void forget_confirmed(struct node *node, uint32_t index) {
    struct unconfirmed_shard *s = &node->unconfirmed.shards[index];
    if (!atomic_load(&s->has_writes) || !node_enter_merging(node, index)) return;
    struct large_write *writes = (struct large_write *)(void *)s->writes.data;
    size_t kept = 0;
    for (size_t i = 0; i < s->writes.len / sizeof *writes; i++) {
        if (shard_has_unconfirmed(node->shards[index], writes[i].dots))
            writes[kept++] = writes[i];
        else
            atomic_fetch_sub(&node->unconfirmed.bytes, writes[i].bytes);
    }
    s->writes.len = kept * sizeof *writes;
    if (!kept) buf_fini(&s->writes);
    atomic_store(&s->has_writes, kept);
    node_unlock(node, index);
}

/* Returns true for only one of the threads that find *next_us due. */
static bool take_turn(_Atomic int64_t *next_us, int64_t now_us, int64_t pause_us) {
    int64_t due_us = atomic_load(next_us);
    return now_us >= due_us && atomic_compare_exchange_strong(next_us, &due_us, now_us + pause_us);
}

static void look(struct node *node, int64_t now_us) {
    if (!take_turn(&node->unconfirmed.look_us, now_us, IDLE_LOOK_US)) return;
    for (uint32_t i = 0; i < node->shard_count; i++) forget_confirmed(node, i);
    int64_t pause_us = LOOK_US + LOOK_PART * (node_now(node).mono_us - now_us);
    atomic_store(&node->unconfirmed.look_us, now_us + min_i64(pause_us, IDLE_LOOK_US));
}

void unconfirmed_follow(struct node *node) {
    if (!atomic_load(&node->unconfirmed.bytes)) return;
    int64_t now_us = node_now(node).mono_us;
    if (now_us >= atomic_load(&node->unconfirmed.look_us) + IDLE_LOOK_US) look(node, now_us);
}

/* The small nodes of a region also hold each other's values, so they divide the share. */
static uint64_t share_of(const struct node *node, uint64_t most) {
    uint64_t for_values = max_u64(sub_or_zero(most, atomic_load(&node->room.oom.residue)), most / 4);
    return for_values / 2 / (1 + gossip_small_neighbours(node->gossip));
}

bool unconfirmed_admits(struct node *node, bool can_wait) {
    struct unconfirmed *u = &node->unconfirmed;
    uint64_t most = atomic_load(&node->room.most), share = share_of(node, most), lent = can_wait ? 0 : oom_overdraft(most) / 2;
    if (oom_is_below_floor(node) || node_mem_about(node) < most / 2) return true;
    if (atomic_load(&node->room.short_us) && room_bytes_over(node, most) > lent) return false; /* the slack is for small writes */
    if (atomic_load(&u->bytes) < share / 2) return true;
    int64_t now_us = node_now(node).mono_us;
    look(node, now_us);
    if (take_turn(&u->ask_us, now_us, ASK_US + gossip_trip_us(node->gossip) / ASKS_A_TRIP)) {
        gossip_needs_holder(node->gossip, now_us);
        gossip_request_acks(node->gossip);
    }
    return !can_wait || atomic_load(&u->bytes) < share;
}

void unconfirmed_give_up(void *node, struct shard *shard, uint64_t key_hash) {
    const struct node *n = node;
    struct dot_set dots = {0};
    shard_find_unconfirmed(shard, key_hash, &dots);
    for (uint32_t i = 0; dots.count && i < n->shard_count; i++)
        if (n->shards[i] == shard) gossip_note_evicted(n->gossip, i, &dots);
    dot_set_fini(&dots);
}
