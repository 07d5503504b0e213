/* FLUSHALL and FLUSHDB. */
#include "lattice/cache/writes.h"
#include "lattice/lazy_flush.h"
#include "lattice/merging/merging.h"

/* Drops the keys of a shard that is never merged. Its readers get no delta then, but an image, which replaces all their keys. */
static void reset_keys(struct shard *shard) {
    struct context context = {0};
    bool clock_held = replication_of(shard)->clock_held;
    context_copy(&context, &shard->context);
    shard_reset(shard, self_of(shard));
    shard->context = context;
    vclock_replace(&replication_of(shard)->forgotten, &context.applied);
    replication_of(shard)->clock_held = clock_held;
    replication_of(shard)->unlisted = shard_own(shard) + 1;
}

/* FLUSHALL is one write that carries this shard's context, and so removes all siblings. Increments need floors, which only
 * a DEL of their key carries. So keys with increments are deleted first, one by one. */
static void flush_context(struct shard *shard, int64_t now_ms) {
    size_t count;
    struct flush *flush = mem_zero(1, sizeof *flush);
    struct buf revocations = {0};
    revoked_copy(shard, &revocations);
    if (shard_resets_lazily(shard) && !purges_heard(shard->config.purges)) reset_keys(shard);
    struct key **keys = keys_list(shard, &count);
    if (cache_of(shard)->watched) watched_flush(shard, true);
    for (size_t i = 0; i < count; i++)
        if (key_has_increments(keys[i])) { /* including dead increments: a member may not know of their reset yet */
            key_end(shard, keys[i], key_hash(shard, keys[i]), REMOVAL_NONE, now_ms);
            keys[i] = NULL;
            shard->paths.flush_resets++;
        }
    uint64_t n = next_dot(shard, now_ms);
    context_copy(&flush->seen, &shard->context);
    while (count--) {
        if (!keys[count]) continue;
        bool was_live = key_live(keys[count]);
        uint64_t hash = key_hash(shard, keys[count]);
        if (shard->tallies) key_free_large_lazily(shard, keys[count], NULL); /* the record has the context, so it needs no dots */
        key_each_live(shard, keys[count], clear_element, NULL);
        key_settle(shard, keys[count], hash, was_live);
    }
    mem_free(keys);
    shard_drop_evicted(shard);
    if (cache_of(shard)->watched) watched_flush(shard, false);
    shard_log_add(shard, &(struct record){.dot = dot_make(self_of(shard), n), .field_hash = KIND_FLUSH, .flush = flush});
    revoked_write(shard, &revocations, now_ms);
    purges_flushed(shard, now_ms);
}

static void delete_each(struct shard *shard, unsigned database, int64_t now_ms) {
    const struct table *table = base_keys(shard, database);
    struct key **keys = mem_alloc((table->count + 1) * sizeof(void *)), *key;
    size_t count = 0, at = 0;
    while ((key = table_next(table, &at))) keys[count++] = key;
    while (count--)
        if ((key_live(keys[count]) || key_has_leftovers(keys[count])) && !key_is_unfinished(shard, keys[count]))
            key_clear(shard, keys[count], REMOVAL_NONE, now_ms);
    mem_free(keys);
}

static void delete_databases(struct shard *shard, unsigned first, unsigned last, int64_t now_ms) {
    if (cache_of(shard)->watched) watched_flush(shard, true);
    for (unsigned database = first; database <= last; database++) delete_each(shard, database, now_ms);
    for (uint64_t hash = 0; evicted_next_of(shard, first, last, &hash);) {
        struct key *key = shard_key_by_hash(shard, hash);
        if (!key_is_unfinished(shard, key))
            key_clear_all(shard, key, hash, REMOVAL_NONE, now_ms);
        else if (!++hash)
            break;
    }
    if (cache_of(shard)->watched) watched_flush(shard, false);
    shard->paths.databases_deleted++;
}

/* A context cannot leave out an unfinished copy (filling.h): a peer may still hide that by an expiry which this node has forgotten. */
static void flush_all(struct shard *shard, int64_t now_ms) {
    if (shard_has_unfinished(shard))
        delete_databases(shard, 0, DATABASES_MAX - 1, now_ms);
    else
        flush_context(shard, now_ms);
}

void shard_flush(struct shard *shard, int64_t now_ms) {
    shard_finish_merge(shard);
    removal_note_database(shard, DATABASES_MAX, REMOVAL_FLUSHED, now_ms);
    flush_all(shard, now_ms);
}

/* All databases share the shard's context, so a context cannot select one of them. A flush by context is right only if no other database
 * has keys, even hidden ones (it rewrites revocations). Otherwise each key is deleted. */
void shard_flush_database(struct shard *shard, unsigned database, int64_t now_ms) {
    shard_finish_merge(shard);
    size_t count = base_keys(shard, database)->count;
    if (database && !count && !evicted_next_of(shard, database, database, &(uint64_t){0})) return;
    removal_note_database(shard, database, REMOVAL_FLUSHED, now_ms);
    if (count + revoked_keys(shard) == shard_key_total(shard) && evicted_are_all_of(shard, database))
        flush_all(shard, now_ms);
    else
        delete_databases(shard, database, database, now_ms);
}
