/* Schedules expiry checks.
 *
 * A heap has entries (time, key) for the keys that expire first (due.h). Entries are hints: a new expiry adds one, and the old one is
 * ignored when its time comes. The heap is rebuilt when it has doubled, and when its cutoff time has come.
 *
 * A large shard is read in slices, in the order of the hashes. The first slice is a sample of all keys, and sets the cutoff.
 * Until the last slice is read, some keys that are due lack their entry, and are removed that much later. */
#include "core/minmax.h"
#include "lattice/cache/state.h"

#define HINTS_SPARE 64u /* a heap this small is never rebuilt */
#define KEYS_A_HINT 16u /* keys per heap entry, and so keys scanned per expiry */
#define AT_ONCE 2048u   /* keys or entries read in one hold of the lock */

/* When to check the key. A PERSIST or a note that outlived its key is due at once, since nothing else would remove it. So
 * are expiries that do not apply, since a node that has evicted the key would apply them. */
static int64_t key_due(const struct key *key) {
    if (key_verdict(key) == VERDICT_NEVER) return 0;
    int64_t at = key_expiry(key);
    if (at != EXPIRY_NEVER || key_live(key)) return at;
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    uint64_t clock = UINT64_MAX;
    for (uint32_t i = 0; i < expiry->sibling_count; i++)
        if (clock_of(expiry->siblings[i].clock) < clock) clock = clock_of(expiry->siblings[i].clock);
    if (expiry->sibling_count) return (int64_t)(clock >> 16);
    return key_is_only_note(key) ? notes_due(key) : EXPIRY_NEVER;
}

int64_t expiry_due(const struct shard *shard, const struct key *key, uint64_t key_hash, uint32_t *origin) {
    uint32_t unwanted;
    if (!key_is_whole(shard, key_hash)) return evicted_due(shard, key_hash, key, origin ? origin : &unwanted);
    if (key && origin) *origin = expiry_origin(key);
    return key ? key_due(key) : EXPIRY_NEVER;
}

static size_t hints_most(const struct shard *shard) { return shard_key_total(shard) + evicted_expiries(shard); }
static size_t hints_wanted(const struct shard *shard) { return HINTS_SPARE + hints_most(shard) / KEYS_A_HINT; }

static void add_hint(struct due_heap *h, int64_t at_ms, uint64_t key_hash) {
    if (at_ms != EXPIRY_NEVER && due_covers(h, at_ms)) due_push(h, (struct due){at_ms, key_hash});
}

/* The keys with hash tags from `from` up to `to`, and their hints. */
struct slice {
    struct shard *shard;
    uint32_t from, to;
    struct due_heap *heap;
    size_t count;
};

static void add_key(struct slice *s, const struct key *key) {
    int64_t at_ms = key_due(key);
    if (at_ms != EXPIRY_NEVER && due_covers(s->heap, at_ms)) due_push(s->heap, (struct due){at_ms, key_hash(s->shard, key)});
    s->count++;
}

static void add_table(struct slice *s, const struct table *t) {
    size_t at = t->count ? table_first(t, table_home(t, s->from), s->from) : table_end(t);
    for (const struct key *key; (key = table_next(t, &at)) && table_slot_tag(t->slots[at - 1]) < s->to;) add_key(s, key);
}

static void add_evicted(int64_t at_ms, uint64_t key_hash, void *arg) {
    struct slice *s = arg;
    add_hint(s->heap, at_ms, key_hash);
    s->count++;
}

static void add_slice(struct slice *s) {
    add_table(s, &s->shard->keys);
    for (const struct base *base = s->shard->bases; base; base = base->next) add_table(s, &base->keys);
    evicted_each_expiry(s->shard, s->from, s->to, add_evicted, s);
}

static void pass_over(void *key, void *arg) { (void)key, (void)arg; }

static uint32_t end_of_slice(const struct shard *shard, uint32_t from) {
    uint32_t to = (uint32_t)min_u64(evicted_tag_after(shard, from, AT_ONCE), table_scan(&shard->keys, from, AT_ONCE, pass_over, NULL));
    for (const struct base *base = shard->bases; base; base = base->next)
        to = (uint32_t)min_u64(to, table_scan(&base->keys, from, AT_ONCE, pass_over, NULL));
    return to;
}

/* Sets the empty heap's cutoff just before the time by which a sixteenth of the sample expires. So a million keys with one time get no
 * entries. */
static void cut_by_sample(struct slice sample, struct due_heap *heap, int64_t now_ms) {
    struct due_heap sorted = {0};
    struct due due = {0};
    sample.heap = &sorted;
    add_slice(&sample);
    size_t left = sample.count / KEYS_A_HINT + 1;
    while (left && due_pop(&sorted, EXPIRY_NEVER, &due)) left -= due.at_ms > now_ms;
    if (!left) *heap = (struct due_heap){.is_cut = true, .cut_ms = due.at_ms - 1};
    due_fini(&sorted);
}

bool expiry_goes_in_slices(const struct shard *shard) { return cache_of(shard)->hints_tag || hints_most(shard) > AT_ONCE; }

size_t expiry_renew_hints(struct shard *shard) {
    struct due_heap *heap = &cache_of(shard)->due;
    struct slice s = {.shard = shard, .from = cache_of(shard)->hints_tag, .to = TABLE_TAGS, .heap = heap};
    bool is_large = expiry_goes_in_slices(shard);
    if (!s.from) due_fini(heap);
    if (is_large) s.to = end_of_slice(shard, s.from);
    if (is_large && !s.from) cut_by_sample(s, heap, cache_of(shard)->expired_ms);
    add_slice(&s);
    if (!is_large) due_cut(heap, cache_of(shard)->expired_ms, hints_wanted(shard));
    heap->kept = heap->count;
    cache_of(shard)->hints_tag = s.to % TABLE_TAGS;
    return s.count;
}

/* Builds the heap from the keys that it names, when it has too many entries. */
static void renew_from_hints(struct shard *shard) {
    struct due_heap old = cache_of(shard)->due;
    cache_of(shard)->due = (struct due_heap){.is_cut = old.is_cut, .cut_ms = old.cut_ms};
    for (size_t i = 0; i < old.count; i++) {
        uint64_t hash = old.items[i].key_hash;
        add_hint(&cache_of(shard)->due, expiry_due(shard, shard_key_by_hash(shard, hash), hash, NULL), hash);
    }
    due_fini(&old);
    due_cut(&cache_of(shard)->due, cache_of(shard)->expired_ms, hints_wanted(shard));
}

/* Drops a long heap, so that shard_expire_due rescans all keys, but only if its size justifies the scan. A running scan is aborted only for
 * lack of memory, or it might never end. */
static void shorten(struct shard *shard) {
    struct shard_cache *c = cache_of(shard);
    if (c->due.count <= AT_ONCE) {
        renew_from_hints(shard);
    } else if (c->due.count > 2 * (c->hints_tag ? hints_most(shard) : hints_wanted(shard))) {
        due_fini(&c->due);
        c->due = (struct due_heap){.is_cut = true, .cut_ms = -1};
        c->hints_tag = 0;
    }
}

void expiry_hint(struct shard *shard, int64_t at_ms, uint64_t key_hash) {
    add_hint(&cache_of(shard)->due, at_ms, key_hash);
    if (cache_of(shard)->due.count > 2 * cache_of(shard)->due.kept + HINTS_SPARE) shorten(shard);
}

void expiry_note_due(struct shard *shard, const struct key *key, uint64_t key_hash) {
    int64_t at_ms = key_due(key);
    if (due_covers(&cache_of(shard)->due, at_ms)) expiry_hint(shard, at_ms, key_hash);
}
