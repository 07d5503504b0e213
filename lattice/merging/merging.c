/* Decides when each key of a large answer is merged.
 *
 * The join of a key depends only on its two copies and the two contexts. So keys can be merged in any order and at any time, if each is
 * merged once, with the context that the shard had before. That context is put back for each batch of keys. */
#include "core/minmax.h"
#include "lattice/merging/merging_state.h"

#define EXPECT_SLICES 16U /* slices between table reservations, since removals may shrink a table */
#define LONG_KEY_BYTES (1U << 20)

static struct merge *merge_of(const struct shard *shard) {
    static_assert(offsetof(struct merge, unmerged) == 0);
    shard_assert_held(shard);
    return (struct merge *)replication_of(shard)->unmerged;
}

bool shard_is_merging(const struct shard *shard) { return merge_of(shard); }

static void tell_listener(const struct merge *m) {
    if (m->listener.changed) m->listener.changed(m->listener.arg, m->shard->index, m->before.count ? &m->before : NULL);
}

static void set_under_way(struct merge *m, bool is) {
    assert(m->is_under_way != is);
    m->is_under_way = is;
    replication_of(m->shard)->unmerged = is ? &m->unmerged : NULL;
    if (m->shard->config.total && is) atomic_fetch_add(&m->shard->config.total->reserved, 1);
    if (m->shard->config.total && !is) atomic_fetch_sub(&m->shard->config.total->reserved, 1);
    if (!is) sorted_fini(&m->unmerged.early, &m->shard->aside);
}

/* -------------------------------------------------------------------- batches */

struct logged_key {
    struct record *records;
    size_t count;
    void *names;
};

static void swap_contexts(struct merge *m) {
    struct context other = m->context;
    m->context = m->shard->context;
    m->shard->context = other;
}

static void batch_begin(struct merge *m) {
    if (shard_own(m->shard)) context_apply(&m->context, self_of(m->shard), shard_own(m->shard));
    swap_contexts(m);
}

static void batch_add(struct merge *m, const struct answer *part) {
    struct logged_key one = {part->records, part->record_count, part->names};
    if (one.count || one.names) buf_put(&m->logged, &one, sizeof one);
    mem_free(part->sent);
    mem_free(part->entries);
}

static void batch_end(struct merge *m) {
    const struct logged_key *all = (void *)m->logged.data;
    answer_keys_end(m->shard, &m->answer);
    for (size_t i = 0; i < m->logged.len / sizeof *all; i++) {
        if (m->answer.scope == SCOPE_NAMED)
            log_answer(m->shard, &(struct answer){.scope = SCOPE_NAMED, .records = all[i].records, .record_count = all[i].count});
        mem_free(all[i].names);
    }
    m->logged.len = 0;
    swap_contexts(m);
    if (cache_of(m->shard)->last_tracked) watched_unlocks(m->shard); /* or a command would take these changes for its own */
}

/* ----------------------------------------------------------------------- keys */

static uint64_t elements_of(const struct key *key) { return !key ? 0 : key_live_elements(key) + key_has_expiry(key); }

static bool has_many(const struct shard *shard, const struct key *key) {
    return key && tally_next(key, NULL) && key_live_elements(key) >= shard_large(shard) / 2;
}

/* A key that is merged at once is in memory twice for that moment. */
static bool has_long_values(const struct key *key) { return key && key_has_fields(key) && key_mem_bytes(key, 2) > LONG_KEY_BYTES; }

/* Merges the key, and returns the work in elements. Returns 0 instead if it `may_wait`, and should go in slices. */
static uint64_t merge_whole(struct merge *m, uint64_t hash, bool may_wait) {
    struct shard *shard = m->shard, *gathered = m->answer.gathered;
    struct answer part = merge_part(m, hash);
    bool reads_all = part.scope != SCOPE_NAMED || part_names_key(&part) || part.record_count > shard_large(shard);
    const struct key *here = reads_all ? shard_key_by_hash(shard, hash) : NULL, *sent = shard_key_by_hash(gathered, hash);
    bool is_large = has_many(shard, here) || has_many(shard, sent) || has_long_values(sent);
    if (may_wait && is_large && !part.parsed.ghost_count && key_is_whole(shard, hash) && !revoked_find(shard, hash)) return 0;
    uint64_t work = 1 + elements_of(here) + elements_of(sent) + part.record_count + part.parsed.ghost_count;
    uint64_t bytes = gathered->account.bytes;
    answer_key_comes(shard, &part);
    answer_merge_key(shard, &part);
    batch_add(m, &part);
    return work + (bytes > gathered->account.bytes ? (bytes - gathered->account.bytes) / ELEMENT_WORK_BYTES : 0);
}

static void note_early(struct merge *m, uint64_t hash) { sorted_add(&m->unmerged.early, &hash, &m->shard->aside); }

static void begin_large(struct merge *m, uint64_t hash) {
    assert(!m->large);
    m->large = large_merge_new(m->shard, merge_part(m, hash));
    m->unmerged.has_large = true;
    m->unmerged.large = hash;
    m->shard->paths.keys_merged_in_slices++;
    note_early(m, hash);
}

static void continue_large(struct merge *m) {
    if (!large_merge_slice(m->large)) return;
    struct answer part = large_merge_free(m->large);
    batch_add(m, &part);
    m->large = NULL;
    m->unmerged.has_large = false;
}

/* Merges a key before its turn. False: it `may_wait`, and is large. */
static bool merge_early(struct merge *m, uint64_t hash, bool may_wait) {
    if (!unmerged_has(&m->unmerged, hash)) return true;
    if (m->large && m->unmerged.large == hash) {
        while (m->large && !may_wait) continue_large(m);
        return !may_wait;
    }
    if (!merge_whole(m, hash, may_wait)) return false;
    note_early(m, hash);
    return true;
}

static bool merge_for_command(struct shard *shard, uint64_t hash, bool may_wait) {
    struct merge *m = merge_of(shard);
    if (!m || !unmerged_has(&m->unmerged, hash)) return true;
    batch_begin(m);
    bool is_merged = merge_early(m, hash, may_wait);
    batch_end(m);
    shard->paths.keys_merged_early += is_merged;
    if (!is_merged) m->has_wanted = true, m->wanted = hash;
    return is_merged;
}

bool shard_try_merge_key(struct shard *shard, uint64_t key_hash) { return merge_for_command(shard, key_hash, true); }
void shard_merge_key(struct shard *shard, uint64_t key_hash) { merge_for_command(shard, key_hash, false); }

/* --------------------------------------------------------------------- slices */

/* Merges the next keys in order, up to a large one. */
static void sweep(struct merge *m) {
    struct unmerged *u = &m->unmerged;
    struct hash_range range = range_from(u->first, shard_slice(m->shard) + 1, m->keys);
    struct buf list = {0};
    range_list_keys(m->answer.gathered, range, &list);
    if (m->answer.scope != SCOPE_NAMED) range_list_keys(m->shard, range, &list);
    merge_list_named(m, range, &list);
    hashes_sort(&list);
    const uint64_t *hashes = (void *)list.data;
    size_t count = list.len / sizeof *hashes, at = 0;
    for (uint64_t work = 0; at < count && work < shard_step_most(m->shard) / 2 && !m->large; at++) {
        uint64_t more = unmerged_has(u, hashes[at]) ? merge_whole(m, hashes[at], true) : 1;
        if (!more) begin_large(m, hashes[at]);
        work += more;
    }
    u->is_swept = at == count && range.last == UINT64_MAX;
    u->first = at < count ? hashes[at] : range.last + 1;
    buf_fini(&list);
}

static void end(struct merge *m) {
    swap_contexts(m);
    if (m->answer.scope != SCOPE_NAMED) log_answer(m->shard, &m->answer);
    swap_contexts(m);
    if (m->asked.has_cells) remainders_cells_end(m->shard);
    tables_trim(m->shard);
    set_under_way(m, false);
    answer_ends(m->shard, m->now_ms);
}

static void slice(struct merge *m) {
    batch_begin(m);
    if (m->large) {
        continue_large(m);
    } else if (m->has_wanted) {
        m->has_wanted = false;
        if (!merge_early(m, m->wanted, true)) begin_large(m, m->wanted);
    } else if (m->slices++ % EXPECT_SLICES == 0) {
        shard_expect_all_of(m->shard, m->answer.gathered);
    } else if (!m->unmerged.is_swept) {
        sweep(m);
    }
    batch_end(m);
    m->shard->paths.merge_slices++;
    if (m->unmerged.is_swept && !m->large) end(m);
}

bool shard_merge_slice(struct shard *shard) {
    struct merge *m = merge_of(shard);
    if (!m) return false;
    slice(m);
    tell_listener(m);
    return true;
}

void shard_lock_merged(struct shard *shard) {
    shard_lock(shard);
    while (shard_merge_slice(shard)) continue;
}

void shard_finish_merge(struct shard *shard) {
    while (merge_of(shard)) slice(merge_of(shard));
}

/* Keeps about two counts per key, with their ages, and drops further ones. */
void merge_keep_uses(struct merge *m, struct bytes uses) {
    if (uses.len >= USE_BYTES && m->uses.len <= 4 * m->keys * USE_BYTES) buf_put(&m->uses, uses.data, uses.len / USE_BYTES * USE_BYTES);
}

bool merge_uses_slice(struct merge *m) {
    size_t len = min_u64(m->uses.len, shard_step_most(m->shard) * USE_BYTES);
    m->uses.len -= len;
    if (len) shard_read_uses(m->shard, bytes_of(m->uses.data + m->uses.len, len));
    return len;
}

/* -------------------------------------------------------------- the beginning */

static void list_internal(const struct shard *shard, struct buf *hashes) {
    const struct key *key;
    for (const struct base *base = shard->bases; base; base = base->next)
        for (size_t at = 0; database_is_hidden(base->database) && (key = table_next(&base->keys, &at));)
            buf_put(hashes, &(uint64_t){key_hash(shard, key)}, sizeof(uint64_t));
}

/* Lists the keys that earlier merges left for the next command to repair. */
static void list_due_repairs(const struct shard *shard, struct buf *hashes) {
    const struct shard_cache *cache = cache_of(shard);
    const uint64_t *hash;
    for (size_t i = 0; i < cache->doubts.count; i++) buf_put(hashes, &cache->doubts.items[i].key_hash, sizeof *hash);
    for (struct sorted_at at = {0}; (hash = sorted_next(&replication_of(shard)->remainders.found, &at)); at.at++)
        buf_put(hashes, hash, sizeof *hash);
    if (cache->strays.len) buf_put_bytes(hashes, buf_bytes(&cache->strays));
}

/* Internal keys, such as revocations, affect commands that do not name them. So they go first, with the keys that they make this node
 * repair. */
static void merge_internal(struct merge *m) {
    struct shard *shard = m->shard, *gathered = m->answer.gathered;
    const struct shard_cache *cache = cache_of(shard);
    struct buf list = {0};
    list_internal(gathered, &list);
    size_t sent = list.len / sizeof(uint64_t);
    list_internal(shard, &list);
    list_due_repairs(shard, &list);
    const uint64_t *hashes = (void *)list.data;
    for (size_t i = 0; i < sent; i++) key_each(gathered, shard_key_by_hash(gathered, hashes[i]), gathered_comes, shard);
    for (size_t i = 0; i < list.len / sizeof *hashes; i++) merge_early(m, hashes[i], false);
    for (size_t i = 0; i < cache->revivals.item_count; i++) merge_early(m, revival_key_hash(shard, i), false);
    for (size_t i = 0; i < cache->revoked.arrived_count; i++) merge_early(m, cache->revoked.arrived[i].key_hash, false);
    buf_fini(&list);
}

static void begin_slices(struct merge *m, int64_t now_ms) {
    struct shard *shard = m->shard;
    struct answer *a = &m->answer;
    m->now_ms = now_ms;
    m->keys = shard_key_total(a->gathered) + a->record_count + a->parsed.ghost_count;
    if (a->scope != SCOPE_NAMED) m->keys += shard_key_total(shard) + shard_evicted_count(shard);
    a->has_evicted = replication_of(shard)->remainders.cause;
    if (a->cause && !remainders_note_evictions(shard, &a->context, a->cause)) a->cause = CAUSE_NONE;
    context_copy(&m->context, &shard->context);
    shard_join_context(shard, &a->context);
    resets_join(shard, &a->parsed.resets);
    set_under_way(m, true);
    batch_begin(m);
    merge_internal(m);
    batch_end(m);
}

/* No slices while a key is reserved, since its command has already called shard_merge_key. */
bool merge_is_sliced(const struct merge *m) { return m->is_large && !shard_has_reserved(m->shard, NULL); }

enum status merge_begin(struct merge *m, const struct wire_reader *reader, int64_t now_ms) {
    shard_assert_held(m->shard);
    if (!shard_lacks_values(m->shard)) vclock_replace(&m->before, &m->shard->context.applied);
    enum status status = answer_admit(m->shard, reader, &m->answer, now_ms);
    if (status != STATUS_OK) return status;
    m->shard->paths.pieces += m->pieces;
    if (merge_is_sliced(m))
        begin_slices(m, now_ms);
    else
        answer_merge_all(m->shard, &m->answer, now_ms);
    tell_listener(m);
    return STATUS_OK;
}

struct merge *merge_new(struct shard *shard, struct merge_listener listener) {
    struct merge *m = mem_alloc(sizeof *m);
    *m = (struct merge){.unmerged.early.width = sizeof(uint64_t), .shard = shard, .listener = listener};
    return m;
}

void merge_free(struct merge *m) {
    if (m->is_under_way) set_under_way(m, false);
    if (m->large) {
        struct answer part = large_merge_free(m->large);
        batch_add(m, &part);
    }
    if (m->answer.gathered) shard_free(m->answer.gathered);
    answer_fini(&m->answer);
    shard_summary_fini(&m->asked);
    context_fini(&m->context);
    vclock_fini(&m->before);
    buf_fini(&m->texts);
    buf_fini(&m->logged);
    buf_fini(&m->uses);
    mem_free(m);
}
