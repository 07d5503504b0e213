#include "net/commands/types/scan_evicted.h"

#include "gossip/services/key_names.h"
#include "lattice/cache/lacked.h"
#include "net/clients/session.h"
#include "net/commands/engine/patience.h"

#define FETCHED_TOGETHER 16U /* few, since the sizes of the values are unknown */

static struct key_name *keys_of(const struct unnamed_keys *u) { return (struct key_name *)(void *)u->keys.data; }
size_t unnamed_count(const struct unnamed_keys *u) { return u->keys.len / sizeof(struct key_name); }

static bool asks_peers(const struct call *call, const struct shard *shard) {
    return shard_lacked_count(shard) && call->session && patience_of_writes_us(call->session->host) &&
           gossip_level(call->node->gossip) >= LEVEL_FAR_LINKS;
}

static bool first_evicted(const struct call *call, const struct shard *shard, uint32_t cursor, uint64_t *hash) {
    return asks_peers(call, shard) && shard_evicted_keys(shard, (uint64_t)cursor << (64 - TABLE_TAG_BITS), hash, 1);
}

static bool next_evicted(const struct shard *shard, uint64_t *hash) { return ++*hash && shard_evicted_keys(shard, *hash, hash, 1); }

uint32_t unnamed_find_end(const struct call *call, uint32_t index, uint32_t cursor, size_t want) {
    const struct shard *shard = call->node->shards[index];
    uint64_t hash;
    bool has_one = first_evicted(call, shard, cursor, &hash);
    for (size_t count = 1; has_one && count < want && count < UNNAMED_MOST; count++) has_one = next_evicted(shard, &hash);
    return has_one ? table_tag(hash) + 1 : TABLE_TAGS;
}

size_t unnamed_add(struct unnamed_keys *u, const struct call *call, uint32_t index, uint32_t cursor, uint32_t end) {
    struct shard *shard = call->node->shards[index];
    size_t before = unnamed_count(u);
    uint64_t hash;
    for (bool has_one = first_evicted(call, shard, cursor, &hash); has_one && table_tag(hash) < end; has_one = next_evicted(shard, &hash)) {
        if (shard_is_spilled(shard, hash) || !shard_may_be_evicted(shard, call->database, hash, call->now_ms)) continue;
        struct key_name key = {.hash = hash, .shard = index};
        if (!shard_listed_key(shard, hash, call->now_ms)) buf_put(&u->keys, &key, sizeof key); /* a partly present key has its name here */
    }
    return unnamed_count(u) - before;
}

static bool add_next(struct unnamed_keys *u, const struct call *call, uint32_t index, uint32_t cursor) {
    struct shard *shard = call->node->shards[index];
    uint64_t hash;
    for (bool has_one = first_evicted(call, shard, cursor, &hash); has_one; has_one = next_evicted(shard, &hash)) {
        if (!shard_may_be_evicted(shard, call->database, hash, call->now_ms) || shard_is_spilled(shard, hash)) continue;
        buf_put(&u->keys, &(struct key_name){.hash = hash, .shard = index}, sizeof(struct key_name));
        return true;
    }
    return false;
}

bool unnamed_draw(struct unnamed_keys *u, const struct call *call, uint32_t index, struct rng *rng) {
    return add_next(u, call, index, table_tag(rng_next(rng))) || add_next(u, call, index, 0);
}

static void end_poll(struct unnamed_keys *u, struct node *node) {
    if (u->poll) key_names_end(node->gossip, u->poll);
    u->poll = NULL;
}

static bool have_come(const void *poll) { return key_names_have_come(poll); }

static bool has_names(struct unnamed_keys *u, const struct call *call, bool pauses) {
    if (!u->asked_us) {
        u->asked_us = call->mono_us | 1;
        u->poll = key_names_ask(call->node->gossip, keys_of(u), unnamed_count(u));
    }
    if (!u->poll) return true;
    if (!pauses) call_wait_in_place(call, have_come, u->poll);
    if (pauses && !have_come(u->poll) && call->mono_us - u->asked_us < patience_of_writes_us(call->session->host)) return false;
    end_poll(u, call->node);
    return true;
}

struct naming {
    const struct key_name *key;
    struct met_keys *met;
    unnamed_visit *visit;
    void *arg;
};

/* The key may have changed since the scan found it, and the peer may have missed a purge. Returns true if the value is being fetched. */
static bool look_at(struct call *call, uint32_t index, void *naming) {
    const struct naming *n = naming;
    struct shard *shard = call->node->shards[index];
    uint64_t hash = n->key->hash;
    const struct key *key = shard_listed_key(shard, hash, call->now_ms);
    if (key) n->visit(key_name(key), key_type(shard, key), n->arg);
    if (key || !shard_may_be_evicted(shard, call->database, hash, call->now_ms) || shard_lacked_purged(shard, hash) == PURGED_SURELY)
        return false;
    if (n->key->type != KEY_NONE) n->visit(buf_bytes(&n->key->name), n->key->type, n->arg);
    if (n->key->needs_value) met_keys_fetch(n->met, call, index, hash);
    return n->key->needs_value;
}

bool unnamed_visit_some(struct unnamed_keys *u, struct call *call, bool pauses, struct met_keys *met, unnamed_visit *visit, void *arg) {
    if (!has_names(u, call, pauses)) return false;
    for (size_t fetched = 0; u->seen < unnamed_count(u) && fetched < FETCHED_TOGETHER; u->seen++) {
        const struct key_name *key = &keys_of(u)[u->seen];
        fetched += call_shard(call, key->shard, look_at, &(struct naming){key, met, visit, arg});
    }
    if (u->seen == unnamed_count(u)) unnamed_fini(u, call->node);
    return true;
}

void unnamed_fini(struct unnamed_keys *u, struct node *node) {
    end_poll(u, node);
    for (size_t i = 0; i < unnamed_count(u); i++) buf_fini(&keys_of(u)[i].name);
    buf_fini(&u->keys);
    *u = (struct unnamed_keys){0};
}
