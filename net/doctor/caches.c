/* A sample is read twice: first for the entries of caches, then for other keys under their prefixes. So a prefix is never advised before
 * the sessions beside it were looked for. */
#include "net/doctor/caches.h"

#include "core/minmax.h"
#include "lattice/access/readers.h"
#include "lattice/cache/note.h"
#include "net/doctor/cache_entries.h"
#include "net/options.h"

#define SAMPLE_KEYS 1024U /* of each database */
#define SHARD_KEYS_MOST 32U
#define CURSOR_STEP ((uint32_t)(TABLE_TAGS * 0.618034)) /* the golden ratio spreads the samples evenly */

struct sample {
    struct caches *all;
    struct matcher *cache_keys, *final_deletes;
    struct shard *shard;
    struct now now;
};

/* The second test finds keys that the user has excepted from a rule. */
static bool has_rule(const struct matcher *cache_keys, const struct key_pattern *prefix, struct bytes key) {
    return matcher_number(cache_keys, key) || matcher_number(cache_keys, bytes_str(prefix->text));
}

bool cache_key_has_tags(const struct shard *shard, const struct key *key) {
    struct note note;
    return shard_read_note(shard, key, &note) && note.tag_count;
}

/* False for counters and other numbers, which say nothing about a prefix. Other types than strings have an empty value. */
static bool read_value(const struct sample *s, const struct key *key, struct scratch *scratch, struct bytes *value) {
    int64_t number;
    *value = key_type(s->shard, key) == KEY_STRING ? key_string(s->shard, key, scratch) : bytes_str("");
    return !value->len || !(key_is_counter(key) || bytes_to_i64(*value, &number));
}

static bool is_session(const struct sample *s, struct bytes name, struct bytes value) {
    return matcher_number(s->final_deletes, name) || cache_holds_session(name, value);
}

/* A full table gives up a prefix with too few entries. Returns NULL if it has none. */
static struct cache *find_or_add(struct caches *all, const struct key_pattern *prefix) {
    struct cache *spare = NULL;
    for (struct cache *c = all->at; c < all->at + all->count; c++) {
        if (!strcmp(c->clue.pattern.text, prefix->text)) return c;
        if (c->clue.count < (spare ? spare->clue.count : CACHE_ENTRIES_LEAST)) spare = c;
    }
    if (all->count < CLUES_OF_A_KIND) spare = &all->at[all->count++];
    if (spare) *spare = (struct cache){.clue.pattern = *prefix, .exceptions = CACHE_USUAL_EXCEPTIONS};
    return spare;
}

static void count_entry(struct cache *c, struct bytes name) {
    uint64_t hash = hash_content(name, 0);
    for (size_t i = 0; i < c->clue.count; i++)
        if (c->entries[i] == hash) return;
    if (c->clue.count < CACHE_ENTRIES_LEAST) c->entries[c->clue.count++] = hash;
}

/* Further entries of such a prefix add nothing to this sample. */
static bool is_confirmed(const struct sample *s, const struct key_pattern *prefix) {
    for (const struct cache *c = s->all->at; c < s->all->at + s->all->count; c++)
        if (!strcmp(c->clue.pattern.text, prefix->text))
            return c->is_named && c->clue.count == CACHE_ENTRIES_LEAST && c->clue.seen_us == s->now.mono_us;
    return false;
}

static void note_entry(struct key *key, void *arg) {
    const struct sample *s = arg;
    struct scratch scratch;
    struct bytes name = database_shown(key_name(key)), value;
    struct key_pattern prefix = cache_prefix_of(name);
    if (!*prefix.text || has_rule(s->cache_keys, &prefix, name) || is_confirmed(s, &prefix)) return;
    if (!read_value(s, key, &scratch, &value)) return;
    bool is_named = cache_has_name(name);
    if (!(is_named || cache_has_value(name, value)) || cache_exception_for(name) || is_session(s, name, value)) return;
    struct cache *c = find_or_add(s->all, &prefix);
    if (!c) return;
    c->is_named |= is_named;
    c->exceptions |= cache_exception_beside(value);
    c->clue.seen_us = s->now.mono_us;
    clue_keep_key(&c->clue, name);
    count_entry(c, clue_key(&c->clue));
}

static void note_other_data(struct key *key, void *arg) {
    const struct sample *s = arg;
    struct scratch scratch;
    struct bytes name = database_shown(key_name(key)), value;
    for (struct cache *c = s->all->at; c < s->all->at + s->all->count; c++) {
        if (!key_pattern_fits(&c->clue.pattern, name)) continue;
        uint32_t exception = cache_exception_for(name);
        c->exceptions |= exception;
        c->is_guarded |= cache_key_has_tags(s->shard, key);
        if (exception || !read_value(s, key, &scratch, &value)) continue;
        c->has_state |= is_session(s, name, value);
        c->has_other_values |= value.len ? !cache_has_value(name, value) : key_type(s->shard, key) == KEY_HASH;
    }
}

static void visit_sample(struct sample *s, const struct node *node, void (*visit)(struct key *key, void *arg)) {
    size_t want = min_u64(SHARD_KEYS_MOST, max_u64(1, SAMPLE_KEYS / node->shard_count));
    for (uint32_t i = 0; i < node->shard_count; i++) {
        s->shard = node->shards[i];
        if (!shard_key_count(s->shard) || !shard_try_lock_closed(s->shard)) continue;
        for (unsigned database = 0; database < DATABASES_MAX; database++) {
            uint64_t keys = shard_database_counts(s->shard, database).keys;
            if (keys) shard_key_scan(s->shard, database, keys > want ? s->all->cursor : 0, want, s->now.wall_ms, visit, s);
        }
        shard_unlock(s->shard);
    }
}

/* Locks and leases are too short-lived for a sample of stored keys. */
static void note_commands(struct cache *c, const struct host *h, const struct clues *clues) {
    c->is_guarded |= evidence_has_lease(host_evidence(h), &c->clue.pattern);
    CLUES_EACH (lock, clues) {
        if (lock->kind != FINDING_MERGED_LOCKS || !key_pattern_fits(&c->clue.pattern, clue_key(lock))) continue;
        uint32_t exception = cache_exception_for(clue_key(lock));
        c->exceptions |= exception;
        c->has_state |= !exception;
    }
}

void caches_sample(struct caches *all, const struct host *h, const struct clues *clues) {
    struct sample s = {.all = all, .now = node_now(h->node)};
    config_matcher(h->config, OPTION_CACHE_KEYS, &s.cache_keys);
    config_matcher(h->config, OPTION_FINAL_DELETES, &s.final_deletes);
    visit_sample(&s, h->node, note_entry);
    if (all->count) visit_sample(&s, h->node, note_other_data);
    for (size_t i = 0; i < all->count; i++) note_commands(&all->at[i], h, clues);
    all->cursor = (all->cursor + CURSOR_STEP) % TABLE_TAGS;
    matcher_drop(s.cache_keys);
    matcher_drop(s.final_deletes);
}

void caches_sift(struct caches *all, const struct matcher *cache_keys, int64_t since_us) {
    size_t kept = 0;
    for (const struct cache *c = all->at; c < all->at + all->count; c++)
        if (c->clue.seen_us >= since_us && !has_rule(cache_keys, &c->clue.pattern, clue_key(&c->clue))) all->at[kept++] = *c;
    all->count = kept;
}
