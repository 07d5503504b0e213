#include "net/server/pipeline.h"

#include "net/clients/session.h"

#define NEAR_KEYS 50000u /* a node with fewer keys than this has them in the processor's cache, so prefetching does not help */

/* Pipelines to a list or a stream name one key again and again. Other keys mostly differ at their ends. */
static bool is_repeated(struct bytes key, struct bytes last) { return key.data[key.len - 1] == last.data[last.len - 1] && bytes_equal(key, last); }

void pipeline_add(struct pipeline *p, struct session *s, struct bytes key) {
    unsigned database = session_database(s);
    if (!key.len || database_has_head(key)) return;
    p->keys[p->count] = key.data;
    if (database) key = names_add(&s->names, database, key);
    if (p->count && is_repeated(key, p->refs[p->count - 1].name)) {
        p->shards[p->count] = p->shards[p->count - 1];
        p->refs[p->count] = (struct key_ref){key, p->refs[p->count - 1].hash};
    } else {
        p->shards[p->count] = node_locate(s->host->node, key, &p->refs[p->count]);
    }
    p->count++;
}

void pipeline_fetch(const struct pipeline *p, struct node *node) {
    if (p->count < 2 || shard_key_count(node->shards[p->shards[0]]) * node->shard_count < NEAR_KEYS) return;
    for (enum shard_hint step = 0; step < SHARD_HINTS; step++)
        for (size_t i = 0; i < p->count; i++) {
            struct shard *shard = node->shards[p->shards[i]];
            if ((i && p->refs[i].hash == p->refs[i - 1].hash) || !shard_try_lock(shard)) continue;
            shard_hint(shard, p->refs[i].hash, step);
            shard_unlock(shard);
        }
}

void pipeline_take(struct pipeline *p, struct call *call) {
    if (call->argc < 2) return;
    const uint8_t *key = call->argv[1].data;
    while (p->next < p->count && p->keys[p->next] < key) p->next++;
    if (p->next == p->count || p->keys[p->next] != key) return;
    call->first_key = key;
    call->first_ref = p->refs[p->next];
    call->first_shard = p->shards[p->next];
}
