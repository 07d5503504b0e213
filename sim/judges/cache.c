/* Checks CLIENT TRACKING.
 *
 * Each node has a client that keeps copies of the keys m0, m1 ..., as GET returned them, and drops a copy when it is told that the key has
 * changed. To check a copy, all messages are delivered first. If the copy is still there, GET must return the same again, whatever clients
 * and peers have written meanwhile. */
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/run.h"

static void drop_copies(struct client *c, const struct bytes *name) {
    for (uint32_t key = 0; key < MODEL_KEYS; key++) {
        char text[16];
        name_key(text, sizeof text, 'm', key);
        if (!name || bytes_equal(*name, bytes_str(text))) buf_fini(&c->copies[key]);
    }
}

/* ">2 $10 invalidate *1 $2 m7", or "_" in place of the array if all keys may have changed. */
void cache_hears(struct client *c, struct bytes message) {
    static const char head[] = ">2\r\n$10\r\ninvalidate\r\n";
    struct bytes rest = bytes_of(message.data + sizeof head - 1, message.len - sizeof head + 1);
    char text[64];
    if (rest.data[0] == '_') {
        drop_copies(c, NULL);
    } else if (next_text(&rest, text, sizeof text)) {
        struct bytes name = bytes_str(text);
        drop_copies(c, &name);
    }
    c->told++;
}

struct visit {
    struct run *r;
    uint32_t index, key;
    bool differs;
};

static void ask(struct client *c, const char *line, struct buf *reply) {
    struct bytes query = bytes_str(line);
    reply->len = 0;
    resp_client_data(c->cache_resp, &query, reply);
}

static uint64_t merged_early(const struct node *node) {
    uint64_t keys = 0;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        shard_lock(node->shards[i]);
        keys += shard_paths(node->shards[i])->keys_merged_early;
        shard_unlock(node->shards[i]);
    }
    return keys;
}

static void visit(void *arg) {
    struct visit *v = arg;
    struct client *c = &v->r->clients[v->index];
    struct buf *copy = &c->copies[v->key];
    char line[32], key[16];
    name_key(key, sizeof key, 'm', v->key);
    client_up(v->r, v->index);
    if (!c->tracks) ask(c, "HELLO 3\r\nCLIENT TRACKING ON\r\n", &c->cache_reply);
    c->tracks = true;
    snprintf(line, sizeof line, "GET m%u\r\n", v->key);
    client_hears(c);
    uint64_t merged = merged_early(world_node(v->r->world, v->index));
    ask(c, line, &c->cache_reply);
    bool awaits_merge = c->cacher->wait.parked && strcmp(c->cacher->wait.reason->name, "key in slices") == 0;
    client_hurries(world_node(v->r->world, v->index), c->cacher, &c->cache_reply);
    if (client_lacks(v->r, v->index, key) && (v->r->swarm.rooms || v->r->swarm.caps)) return; /* the copy is compared when the value is back */
    if (awaits_merge) return; /* the node has not answered, so the copy is compared next time */
    v->differs = copy->len && !bytes_equal(buf_bytes(copy), buf_bytes(&c->cache_reply));
    if (v->differs && merged != merged_early(world_node(v->r->world, v->index))) {
        client_hears(c); /* the GET itself has merged the change, so the invalidation follows its reply */
        v->differs = copy->len;
        return;
    }
    copy->len = 0;
    buf_put_bytes(copy, buf_bytes(&c->cache_reply));
}

void cache_acts(struct run *r, uint32_t index) {
    struct visit v = {r, index, (uint32_t)rng_below(world_rng(r->world), (uint64_t)r->swarm.keys), false};
    struct client *c = &r->clients[index];
    bool had = c->copies[v.key].len;
    uint64_t told = c->told;
    if (!world_enter(r->world, index, visit, &v)) return;
    r->counts.copies_told += c->told - told;
    r->counts.copies_right += had && c->copies[v.key].len && !v.differs;
    if (v.differs) run_fail(r, index, "m%u has changed, and the client that has a copy was not told", v.key);
}
