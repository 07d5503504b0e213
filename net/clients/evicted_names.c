#include "net/clients/evicted_names.h"

#include "gossip/services/key_names.h"
#include "lattice/cache/evicted_keys.h"
#include "lattice/cache/spill.h"

#define KEYS_A_TICK 2048U
#define PAUSE_US 500000 /* between passes. It doubles while keys get no answer */
#define PAUSE_US_MOST 64000000

static struct key_name *keys_of(const struct evicted_names *n) { return (struct key_name *)(void *)n->keys.data; }
static size_t key_count(const struct evicted_names *n) { return n->keys.len / sizeof(struct key_name); }

static void free_keys(struct evicted_names *n) {
    for (size_t i = 0; i < key_count(n); i++) buf_fini(&keys_of(n)[i].name);
    buf_fini(&n->keys);
}

static void take_answers(struct evicted_names *n, struct node *node) {
    key_names_end(node->gossip, n->poll);
    n->poll = NULL;
    for (size_t i = 0; i < key_count(n); i++) {
        const struct key_name *key = &keys_of(n)[i];
        if (key->type == KEY_NONE || !node_enter(node, key->shard)) {
            n->has_missed = true;
            continue;
        }
        evicted_give_name(node->shards[key->shard], (struct key_ref){buf_bytes(&key->name), key->hash});
        node_unlock(node, key->shard);
    }
    free_keys(n);
}

/* True at the end of the shard. */
static bool list_unnamed(struct evicted_names *n, const struct shard *shard, size_t *looks) {
    for (; *looks; --*looks) {
        struct key_name key = {.shard = n->next_shard};
        if (!shard_lacked_keys(shard, n->next_hash, &key.hash, 1)) return true;
        if (evicted_needs_name(shard, key.hash)) buf_put(&n->keys, &key, sizeof key);
        n->next_hash = key.hash + 1;
        if (!n->next_hash) return true;
    }
    return false;
}

static void ask(struct evicted_names *n, struct node *node) {
    for (size_t looks = KEYS_A_TICK; n->next_shard < node->shard_count && node_enter(node, n->next_shard); n->next_shard++) {
        bool has_ended = list_unnamed(n, node->shards[n->next_shard], &looks);
        node_unlock(node, n->next_shard);
        if (!has_ended) break;
        n->next_hash = 0;
    }
    n->asked_us = node_now(node).mono_us;
    if (key_count(n)) n->poll = key_names_ask(node->gossip, keys_of(n), key_count(n));
}

static void begin_pass_if_due(struct evicted_names *n, const struct node *node) {
    uint64_t learned = atomic_load(&node->memory.learned);
    int64_t pause_us = n->has_missed && n->pause_us ? n->pause_us : PAUSE_US;
    if ((!n->has_missed && learned == n->learned) || node_now(node).mono_us - n->asked_us < pause_us) return;
    *n = (struct evicted_names){.learned = learned, .pause_us = pause_us < PAUSE_US_MOST ? 2 * pause_us : pause_us};
}

/* A node that does not evict fetches the values, and the names with them. */
void evicted_names_tick(struct evicted_names *n, struct node *node) {
    if (n->poll && !key_names_have_come(n->poll)) return;
    if (n->poll) take_answers(n, node);
    if (!atomic_load(&node->memory.ghosts) || !room_evicts(node) || gossip_level(node->gossip) < LEVEL_FAR_LINKS) return;
    if (n->next_shard == node->shard_count) begin_pass_if_due(n, node);
    if (n->next_shard < node->shard_count) ask(n, node);
}

void evicted_names_fini(struct evicted_names *n, struct node *node) {
    if (n->poll) key_names_end(node->gossip, n->poll);
    free_keys(n);
    *n = (struct evicted_names){0};
}
