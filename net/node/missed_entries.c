#include "net/node/missed_entries.h"

#include "core/pack.h"
#include "gossip/streams.h"
#include "net/node/node.h"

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
