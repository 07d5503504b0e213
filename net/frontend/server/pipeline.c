#include "net/frontend/server/pipeline.h"

#include "core/hot.h"
#include "lattice/access/prefetch.h"
#include "lattice/access/readers.h"
#include "net/node/tier/tier.h"
#include "net/clients/session.h"
#include "net/routing/routing.h"

/* Pipelines to a list or a stream name one key again and again. Other keys mostly differ at their ends. */
static bool is_repeated(struct bytes key, struct bytes last) { return key.data[key.len - 1] == last.data[last.len - 1] && bytes_equal(key, last); }

INLINED void pipeline_add(struct pipeline *p, struct session *s, struct bytes key) {
    unsigned database = session_database(s);
    if (unlikely(!key.len || database_has_head(key))) return;
    if (s->routing && routing_seems_remote(s, key)) return;
    p->keys[p->count] = key.data;
    if (unlikely(database)) key = names_add(&s->names, database, key);
    if (p->count && is_repeated(key, p->refs[p->count - 1].name)) {
        p->shards[p->count] = p->shards[p->count - 1];
        p->refs[p->count] = (struct key_ref){key, p->refs[p->count - 1].hash};
    } else {
        p->shards[p->count] = node_locate(s->host->node, key, &p->refs[p->count]);
    }
    p->count++;
}

static bool is_new(const struct pipeline *p, size_t i) { return !i || p->refs[i].hash != p->refs[i - 1].hash; }

static OUTLINED void want_values(const struct pipeline *p, struct node *node) {
    for (size_t i = 0; i < p->count; i++) {
        struct shard *shard = node->shards[p->shards[i]];
        if (!shard_try_lock_closed(shard)) continue;
        bool asks = !shard_wants(shard, p->refs[i].hash) && shard_want(shard, p->refs[i].hash, false);
        if (asks && shard_wants(shard, p->refs[i].hash)) tier_count_hit(node->tier);
        shard_unlock(shard);
    }
}

/* A prefetch waits until the processor has found the page, which takes as long as the memory itself. Several wait together, unless a lock is
 * taken between them. So the addresses are collected first. */
void pipeline_fetch(const struct pipeline *p, struct node *node) {
    const void *keys[2 * PIPELINE_AHEAD];
    const struct node_prefetch beside = node->prefetch;
    size_t found = 0;
    if (unlikely(p->needs_values && p->count > 1)) want_values(p, node);
    if (!p->count || !prefetch_pays(node->shards[p->shards[0]], node->shard_count)) return;
    for (size_t i = 0; i < p->count; i++)
        if (is_new(p, i)) shard_expect(node->shards[p->shards[i]], p->refs[i].hash, p->writes);
    for (size_t i = 0; beside.arg && i < p->count; i++) beside.expect(beside.arg, p->shards[i], p->refs[i].hash);
    if (p->count == 1 && !p->writes) return; /* nothing else would be fetched together with its key */
    for (size_t i = 0; i < p->count; i++) {
        struct shard *shard = node->shards[p->shards[i]];
        if (!is_new(p, i) || !shard_try_lock_closed(shard)) continue;
        if ((keys[found] = shard_guess(shard, p->refs[i], p->writes))) found++;
        if (beside.arg && (keys[found] = beside.guess(beside.arg, p->shards[i], p->refs[i].hash))) found++;
        shard_unlock(shard);
    }
    prefetch_keys(node->shards[p->shards[0]], keys, found);
}

INLINED void pipeline_take(struct pipeline *p, struct call *call) {
    if (call->argc < 2) return;
    const uint8_t *key = call->argv[1].data;
    while (p->next < p->count && p->keys[p->next] < key) p->next++;
    if (p->next == p->count || p->keys[p->next] != key) return;
    call->first_key = key;
    call->first_ref = p->refs[p->next];
    call->first_shard = p->shards[p->next];
}
