#include "net/node/last_invalidation.h"

#include "core/big_endian.h"
#include "core/pack.h"
#include "gossip/replication/joining.h"
#include "gossip/services/streams.h"
#include "lattice/merging/merging.h"
#include "net/node/node.h"
#include "persist/disk/keeper.h"

#define CAUGHT_UP_MS 1000 /* without a pull or a late write */
#define STEP_BACK_MS_MAX 500

void last_invalidation_init(struct node *node) {
    node->last_invalidation.shard = node_locate(node, bytes_str(INVALIDATION_KEY), &node->last_invalidation.key);
}

/* A peer's time on the disk may come from an initial sync that a crash has interrupted. The rest of the cache would then seem late. */
void last_invalidation_recover(struct node *node) {
    struct shard *shard = node->shards[node->last_invalidation.shard];
    shard_lock(shard);
    time_raise(&node->cache_keys.invalidated_ms, shard_own_invalidation(shard));
    shard_unlock(shard);
}

void last_invalidation_forget(struct node *node) {
    node->cache_keys.serves = false;
    node->cache_keys.invalidated_ms = node->last_invalidation.own_ms = 0;
}

void last_invalidation_note(struct node *node, int64_t now_ms) {
    if (now_ms < node->last_invalidation.own_ms) return;
    time_raise(&node->cache_keys.invalidated_ms, now_ms + INVALIDATION_AHEAD_MS);
    if (time_raise(&node->last_invalidation.own_ms, now_ms + INVALIDATION_AHEAD_MS)) node->last_invalidation.is_unsaved = true;
}

void last_invalidation_flushed(struct node *node, uint32_t shard) {
    if (shard == node->last_invalidation.shard && node->last_invalidation.own_ms) node->last_invalidation.is_unsaved = true;
}

bool last_invalidation_save(struct node *node) {
    struct last_invalidation *last = &node->last_invalidation;
    uint8_t text[sizeof(int64_t)];
    if (!atomic_load_explicit(&last->is_unsaved, memory_order_relaxed) || !node_enter_merging(node, last->shard)) return false;
    if (atomic_exchange(&last->is_unsaved, false)) {
        shard_merge_key(node->shards[last->shard], last->key.hash);
        put_big_endian(text, (uint64_t)node->cache_keys.invalidated_ms, sizeof text);
        shard_set(node->shards[last->shard], last->key, bytes_of(text, sizeof text), false, node_now(node).wall_ms);
        shard_note_expiring(node->shards[last->shard]);
    }
    return node_unlock(node, last->shard);
}

void last_invalidation_adopt(struct node *node) {
    struct cache_keys *c = &node->cache_keys;
    if (atomic_load_explicit(&c->received_ms, memory_order_relaxed) && c->serves && node_now(node).wall_ms > c->behind_ms + CAUGHT_UP_MS)
        time_raise(&c->invalidated_ms, atomic_exchange(&c->received_ms, 0));
}

/* After the cluster's time has stepped back, each new write would seem older than the last invalidation. */
static void limit_to_now(const struct node *node, _Atomic int64_t *time_ms) {
    int64_t was_ms = *time_ms, now_ms = node_now(node).wall_ms;
    if (was_ms > now_ms + STEP_BACK_MS_MAX) atomic_compare_exchange_strong(time_ms, &was_ms, now_ms);
}

void last_invalidation_tick(struct node *node, bool serves, bool has_leaves) {
    struct cache_keys *c = &node->cache_keys;
    if (!c->serves || !serves) c->serves = serves && gossip_has_synced(node->gossip);
    /* A leaf answers misses and reads of sets from its copies, at times that this node does not know. */
    if (c->drops_all_late && !has_leaves && !node->mesh) last_invalidation_note(node, node_now(node).wall_ms);
    c->drops_all_late = has_leaves || node->mesh;
    limit_to_now(node, &node->last_invalidation.own_ms);
    limit_to_now(node, &c->invalidated_ms);
    limit_to_now(node, &c->behind_ms);
    last_invalidation_adopt(node);
    if (!last_invalidation_save(node) || !node->logs) return;
    enum status status = keeper_commit(node->keeper); /* the reply to the miss may leave next, and its thread finds nothing to save */
    (void)status;
}

#define ANNOUNCEMENT_BYTES 8192U /* in each tick */
#define LIST_BYTES_MAX (1U << 20)
#define REPEAT_US 3000000 /* after a partition, the mesh may reconnect later than the group */

struct entry {
    uint32_t shard;
    uint64_t key_hash;
    int64_t before_ms;
};

static struct entry unpack_entry(const struct node *node, struct unpacker *u) {
    struct entry e = {.shard = (uint32_t)unpack_at_most(u, node->shard_count - 1)};
    e.key_hash = unpack_number(u);
    e.before_ms = (int64_t)unpack_at_most(u, INT64_MAX);
    return e;
}

/* The next lock of the shard deletes the entry. */
static void drop(struct node *node, struct entry e) {
    if (!node_enter_merging(node, e.shard)) return;
    shard_drop_entry(node->shards[e.shard], e.key_hash, e.before_ms);
    node_unlock(node, e.shard);
}

static void on_announcement(void *arg, uint64_t sender, struct bytes list) {
    struct node *node = arg;
    (void)sender;
    for (struct unpacker u = {list, false}; cache_keys_are_set(&node->cache_keys) && unpack_more(&u);) {
        struct entry e = unpack_entry(node, &u);
        if (!u.bad) drop(node, e);
    }
}

void missed_entries_listen(struct node *node) { gossip_on_announcement(node->mesh->gossip, TOPIC_MISSED_ENTRIES, on_announcement, node); }

static void take_names(struct node *node, uint32_t shard) {
    struct buf names = {0}, *list = &node->missed_entries.list;
    if (!node_enter_merging(node, shard)) {
        node->cache_keys.has_names = true;
        return;
    }
    shard_take_missed_names(node->shards[shard], &names);
    node_unlock(node, shard);
    for (struct unpacker u = {buf_bytes(&names), false}; unpack_more(&u);) {
        struct key_ref ref;
        struct entry e = {.shard = node_locate(node, unpack_text(&u), &ref)};
        e.key_hash = ref.hash;
        e.before_ms = (int64_t)unpack_number(&u);
        drop(node, e);
        if (!node->mesh || list->len >= LIST_BYTES_MAX) continue;
        pack_number(list, e.shard);
        pack_number(list, e.key_hash);
        pack_number(list, (uint64_t)e.before_ms);
    }
    buf_fini(&names);
}

/* Announces the next part of the list from *at on. */
static void announce(struct node *node, size_t *at) {
    const struct buf *list = &node->missed_entries.list;
    struct bytes rest = bytes_of(list->data + *at, list->len - *at);
    struct unpacker u = {rest, false};
    while (unpack_more(&u) && rest.len - u.rest.len < ANNOUNCEMENT_BYTES) unpack_entry(node, &u);
    *at += rest.len - u.rest.len;
    gossip_announce(node->mesh->gossip, TOPIC_MISSED_ENTRIES, bytes_of(rest.data, rest.len - u.rest.len));
    gossip_streams_flush(node->mesh->gossip);
}

void missed_entries_tick(struct node *node) {
    struct missed_entries *m = &node->missed_entries;
    int64_t now_us = node_now(node).mono_us;
    bool has_names = atomic_exchange(&node->cache_keys.has_names, false);
    for (uint32_t shard = 0; has_names && shard < node->shard_count; shard++) take_names(node, shard);
    if (m->sent < m->list.len) {
        announce(node, &m->sent);
        m->repeat_us = now_us + REPEAT_US;
    } else if (m->repeated == m->list.len) {
        buf_fini(&m->list);
        *m = (struct missed_entries){0};
    } else if (now_us >= m->repeat_us) {
        announce(node, &m->repeated);
    }
}
