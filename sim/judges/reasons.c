/* Every removal has a reason: once a process no longer has a key that it had, ANNEAL KEY can say why, or that it has forgotten.
 *
 * Each node watches a few keys that were written lately. This judge only reads, and draws no random number. */
#include "lattice/cache/key_facts.h"
#include "sim/judges/run.h"

#define LOOKS_MAX 40U

static void watch_last_written(struct node *node, struct watched_key *w) {
    const struct mutation *m = journal_at(journal_count());
    struct bytes name = m ? journal_name(m, node) : (struct bytes){0};
    *w = (struct watched_key){0};
    if (!name.len || name.len > sizeof w->name || database_is_hidden(database_of(name))) return;
    memcpy(w->name, name.data, w->len = name.len);
}

static void look(struct run *r, uint32_t index, struct watched_key *w) {
    struct node *node = world_node(r->world, index);
    struct key_ref ref;
    if (!w->len || w->looks >= LOOKS_MAX) watch_last_written(node, w);
    if (!w->len) return;
    struct shard *shard = node->shards[node_locate(node, bytes_of(w->name, w->len), &ref)];
    shard_lock(shard);
    struct key_facts f = shard_key_facts(shard, ref, node_now(node).wall_ms);
    shard_unlock(shard);
    if (f.where) {
        w->looks++;
        return;
    }
    if (w->looks && !f.history.last.reason && !f.history.deletes_ms && !f.history.expiries_ms)
        run_fail(r, index, "%.*s is gone without a reason", (int)w->len, w->name);
    r->counts.reasons += w->looks && f.history.last.reason;
    w->len = 0;
}

void reasons_look(struct run *r, uint64_t step) {
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        if (world_node(r->world, i)) look(r, i, &r->watched_keys[i][step % WATCHED_KEYS]);
}
