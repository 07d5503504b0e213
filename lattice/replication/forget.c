/* Removes what a shard keeps only for members that lack it, once all members have it: records in the log, and dead
 * increments.
 *
 * Example: `a` counts 5, and `b` runs SET k 0. `b` keeps the dead entry of `a`, because another member may still send it
 * the 5. The entry is forgotten when all members have applied what `b` had applied when the entry died. */
#include <stdlib.h>

#include "lattice/replication/state.h"

static int by_name(const void *a, const void *b) {
    const struct element_name *x = a, *y = b;
    if (x->key_hash != y->key_hash) return x->key_hash < y->key_hash ? -1 : 1;
    return (x->field_hash > y->field_hash) - (x->field_hash < y->field_hash);
}

static void sort_names(struct element_names *g) {
    size_t kept = 0;
    if (!g->count) return;
    qsort(g->names, g->count, sizeof *g->names, by_name);
    for (size_t i = 0; i < g->count; i++)
        if (i == 0 || by_name(&g->names[i], &g->names[i - 1]) != 0) g->names[kept++] = g->names[i];
    g->count = kept;
}

void forget_later(struct shard *shard, const struct handle *handle) {
    struct element_names *g = &replication_of(shard)->dead_recent;
    /* Removing repeats first keeps the list about as short as the number of such elements, however long a member is down. */
    bool full = g->count == g->cap;
    if (full) sort_names(g);
    if (full && g->count * 2 >= g->cap) {
        g->cap = g->cap ? g->cap * 2 : 8;
        g->names = mem_realloc(g->names, g->cap * sizeof *g->names);
    }
    g->names[g->count++] = (struct element_name){handle->key_hash, handle->field_hash};
}

static bool has_name(const struct element_names *g, const struct element_name *name) {
    return g->count && bsearch(name, g->names, g->count, sizeof *name, by_name);
}

/* Removes the element's dead increments. False if some have to stay. */
static bool forget_resets(struct shard *shard, const struct element_name *name) {
    struct key *key = shard_key_by_hash(shard, name->key_hash);
    struct handle handle;
    if (!key || !handle_find(shard, key, name->key_hash, name->field_hash, IN_NO_RUN, &handle) || !handle.element->increment_count) return true;
    bool was_live = key_live(key);
    handle_drop_increments_if(shard, &handle, increment_over, &shard->context.applied);
    bool all = !element_awaits(handle.element, &shard->context.applied);
    shard->paths.resets_forgotten += all;
    handle_settle(shard, &handle, was_live);
    return all;
}

/* True if a reader of the feed still needs a delta of these resets. A delta can only have resets that are remembered. If
 * the log no longer has them, the reader gets an image, which needs no resets. */
static bool is_reset_unwritten(const struct shard *shard) {
    uint64_t upto = feed_read_by_all(shard);
    return vclock_get(&replication_of(shard)->dead_waiting_at, shard->config.self) > upto && vclock_get(&replication_of(shard)->forgotten, shard->config.self) <= upto;
}

/* Forgets increments that died before `dead_waiting_at`, and have not changed since. All members have applied that. So no
 * member can send them again: each has applied the reset, and everything that it did before is applied here. */
static void forget_dead(struct shard *shard, const struct vclock *stable) {
    if (!vclock_covers(stable, &replication_of(shard)->dead_waiting_at)) return;
    if (is_reset_unwritten(shard)) return;
    sort_names(&replication_of(shard)->dead_recent);
    struct element_names over = replication_of(shard)->dead_waiting;
    size_t kept = 0;
    for (size_t i = 0; i < over.count; i++)
        if (!has_name(&replication_of(shard)->dead_recent, &over.names[i]) && !forget_resets(shard, &over.names[i]))
            over.names[kept++] = over.names[i];
    over.count = kept;
    replication_of(shard)->dead_waiting = replication_of(shard)->dead_recent;
    replication_of(shard)->dead_recent = over;
    vclock_fini(&replication_of(shard)->dead_waiting_at);
    vclock_copy(&replication_of(shard)->dead_waiting_at, &shard->context.applied);
}

void forget_stable(struct shard *shard, const struct vclock *stable) {
    uint64_t upto = feed_read_by_all(shard);
    struct dot dot;
    forget_dead(shard, stable);
    if (upto >= shard_own(shard) && vclock_covers(stable, &shard->context.applied) && records_drop_all(&replication_of(shard)->log))
        vclock_join(&replication_of(shard)->forgotten, &shard->context.applied);
    while (records_peek(&replication_of(shard)->log, &dot) && (dot_replica(dot) != self_of(shard) || dot_counter(dot) <= upto) &&
           vclock_get(stable, dot_replica(dot)) >= dot_counter(dot))
        shard_log_drop(shard);
}
