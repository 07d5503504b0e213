#include "net/node/name_scan.h"

#include "lattice/ssd/spill.h"

static struct key_name *keys_of(const struct name_scan *s) { return (struct key_name *)(void *)s->batch.data; }
static size_t key_count(const struct name_scan *s) { return s->batch.len / sizeof(struct key_name); }

/* True at the end of the shard. */
static bool list(struct name_scan *s, const struct shard *shard, size_t *left, bool (*needs_name)(const struct shard *, uint64_t)) {
    for (; *left; --*left) {
        struct key_name key = {.shard = s->next_shard};
        if (!shard_lacked_keys(shard, s->next_hash, &key.hash, 1)) return true;
        if (!needs_name || needs_name(shard, key.hash)) buf_put(&s->batch, &key, sizeof key);
        s->next_hash = key.hash + 1;
        if (!s->next_hash) return true;
    }
    return false;
}

void name_scan_ask(struct name_scan *s, struct node *node, size_t count, bool (*needs_name)(const struct shard *shard, uint64_t key_hash)) {
    for (; s->next_shard < node->shard_count && node_enter(node, s->next_shard); s->next_shard++) {
        bool has_ended = list(s, node->shards[s->next_shard], &count, needs_name);
        node_unlock(node, s->next_shard);
        if (!has_ended) break;
        s->next_hash = 0;
    }
    if (key_count(s)) s->poll = key_names_ask(node->gossip, keys_of(s), key_count(s), NULL);
}

void name_scan_end_batch(struct name_scan *s, struct node *node, void (*take)(void *arg, const struct key_name *key), void *arg) {
    if (s->poll) key_names_end(node->gossip, s->poll);
    s->poll = NULL;
    for (size_t i = 0; i < key_count(s); i++) {
        if (take) take(arg, &keys_of(s)[i]);
        buf_fini(&keys_of(s)[i].name);
    }
    buf_fini(&s->batch);
}
