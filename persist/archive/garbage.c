/* Deletes what nobody needs: segments and checkpoint objects whose writes are all in the oldest manifest that is
 * kept.
 *
 * Vectors decide this, not clocks. Only objects that no manifest names are judged by age: they may belong to a
 * checkpoint that is being made, so they are deleted when this process has seen them for ORPHAN_US.
 *
 * Garbage is at the old end of the history, so only that end is listed and read. */
#include "persist/archive/state.h"

#define LIST_AGAIN_US INT64_C(1000000)
#define LISTED_US INT64_C(60000000) /* if the manifest is not listed by then, garbage waits for the next checkpoint */

static void forget_garbage(struct archive *a) {
    struct compactor *c = &a->compactor;
    for (size_t i = 0; i < c->all_count; i++) {
        if (c->all[i].number) manifest_fini(&c->all[i]);
        buf_fini(&c->texts[i]);
    }
    mem_free(c->all);
    mem_free(c->texts);
    archive_free_vectors(a, c->covered);
    c->all = NULL;
    c->texts = NULL;
    c->covered = NULL;
    c->all_count = 0;
}

void garbage_begin(struct archive *a) {
    struct compactor *c = &a->compactor;
    forget_garbage(a);
    c->at_us = a->now.mono_us;
    c->until_us = a->now.mono_us + LISTED_US;
    c->step = GARBAGE_WAITING;
    a->progress = true;
}

static void read_manifests(struct archive *a) {
    struct compactor *c = &a->compactor;
    sweep_begin(&c->sweep);
    for (size_t i = 0; i < c->manifests.count; i++) listing_add(&c->sweep.items, bytes_str(c->manifests.keys[i].key), c->manifests.keys[i].size);
    c->all = mem_zero(c->sweep.items.count, sizeof *c->all);
    c->texts = mem_zero(c->sweep.items.count, sizeof *c->texts);
    c->all_count = c->sweep.items.count;
    c->is_partial = c->manifests.has_gap;
    c->young = 0;
    c->step = GARBAGE_MANIFESTS;
    a->progress = true;
}

/* Other nodes find the new manifest through the ones before it, so these stay until the new one is listed. */
static void wait_until_listed(struct archive *a) {
    struct compactor *c = &a->compactor;
    if (manifests_newest(&c->manifests) >= c->known || c->manifests.has_gap) {
        read_manifests(a);
    } else if (a->now.mono_us < c->until_us && !atomic_load(&a->save)) {
        c->at_us = a->now.mono_us + LIST_AGAIN_US;
        c->step = GARBAGE_WAITING;
    } else {
        archive_log_failure(a, "the store does not list manifest %llu yet: garbage is kept until the next checkpoint", (unsigned long long)c->known);
        compact_idle(a);
    }
}

static void visit_manifest(struct archive *a, const struct listed *item, struct fetch *f) {
    struct compactor *c = &a->compactor;
    size_t i = (size_t)(item - c->sweep.items.keys);
    if (!archive_open_manifest(a, f, &c->texts[i], &c->all[i])) c->all[i].number = 0;
    int64_t keep_ms = atomic_load(&a->keep_ms);
    c->young += c->all[i].number && keep_ms && c->all[i].made_ms > a->now.wall_ms - keep_ms;
    if (c->young < atomic_load(&a->checkpoints) || c->sweep.asked == c->all_count) return;
    c->all_count = c->sweep.items.count = c->sweep.asked;
    c->is_partial = true;
}

/* Returns the index of the oldest manifest to keep: the newest one that is old enough and has enough manifests after
 * it. SIZE_MAX: there is none. */
static size_t base_of(struct archive *a) {
    struct compactor *c = &a->compactor;
    int64_t keep_ms = atomic_load(&a->keep_ms);
    uint32_t followed = 1, checkpoints = atomic_load(&a->checkpoints);
    for (size_t i = c->all_count; i-- > 0;) {
        if (!c->all[i].number || followed++ < checkpoints) continue;
        if (!keep_ms || c->all[i].made_ms <= a->now.wall_ms - keep_ms) return i;
    }
    return SIZE_MAX;
}

static bool names(const struct manifest *m, struct bytes key) {
    for (uint32_t p = 0; m->number && p < m->part_count; p++)
        if (bytes_equal(m->parts[p].key, key)) return true;
    return false;
}

static bool is_named(const struct compactor *c, struct bytes key, size_t from, size_t to) {
    for (size_t i = from; i < to; i++)
        if (names(&c->all[i], key)) return true;
    return false;
}

/* True if this process has known for ORPHAN_US that nobody needs the object. */
static bool is_unnamed_for_long(struct archive *a, const char *key) {
    struct compactor *c = &a->compactor;
    for (size_t i = 0; i < c->seen_count; i++)
        if (strcmp(c->seen[i].key, key) == 0) {
            c->seen[i].round = c->round;
            return a->now.mono_us - c->seen[i].since_us >= ORPHAN_US;
        }
    c->seen = mem_realloc(c->seen, (c->seen_count + 1) * sizeof *c->seen);
    memcpy(c->seen[c->seen_count].key, key, LAYOUT_KEY_BYTES);
    c->seen[c->seen_count].round = c->round;
    c->seen[c->seen_count++].since_us = a->now.mono_us;
    return false;
}

static bool is_part(const char *key, int64_t *began_ms) {
    struct replica_id writer;
    uint32_t first;
    return layout_read_part_key(bytes_str(key), &writer, began_ms, &first);
}

static void delete_later(struct compactor *c, const struct listed *item) { listing_add(&c->to_delete.items, bytes_str(item->key), item->size); }

/* Forgets objects that were not found in this round: they were deleted, or a manifest names them. */
static void forget_seen(struct compactor *c, bool has_listed_parts) {
    size_t kept = 0;
    for (size_t i = 0; i < c->seen_count; i++)
        if (c->seen[i].round == c->round || (!has_listed_parts && is_part(c->seen[i].key, &(int64_t){0}))) c->seen[kept++] = c->seen[i];
    c->seen_count = kept;
    c->round++;
}

static void saw_head(struct archive *a, const struct segment_head *head) {
    struct compactor *c = &a->compactor;
    if (!head->closed || c->search.asked + 1 != c->search.to) return;
    c->closed = head->writer;
    c->by_next = head->by_next;
}

/* Decides about a covered segment; `behind` is how many segments follow it in its stream.
 *
 * The last segment stays, because it shows its writer where to continue. If the writer's next process has closed the
 * stream, nobody needs that place any more. But if other nodes closed it, the writer must find that whenever it comes
 * back, until the history has forgotten it (lattice/values/past.h).
 *
 * The segment before a closing one stays for a while too. It may have taken the place of the last segment that the
 * writer sent. If that one still arrives, it must not find the place free. */
static bool is_garbage(struct archive *a, const struct listed *item, size_t behind, bool closed, bool forgotten) {
    if (behind > 1 || (behind == 1 && !closed)) return true;
    return (behind == 1 || forgotten || (closed && a->compactor.by_next)) && is_unnamed_for_long(a, item->key);
}

static void visit_stream(struct archive *a, size_t from, size_t covered, size_t to) {
    struct compactor *c = &a->compactor;
    struct replica_id writer = {0};
    uint64_t number;
    bool known = layout_read_segment_key(bytes_str(c->segments.keys[from].key), &writer, &number);
    bool closed = known && replica_id_compare(writer, c->closed) == 0;
    bool forgotten = known && past_has_forgotten(a->config.replicas, replicas_find(a->config.replicas, writer));
    for (size_t i = from; i < covered; i++)
        if (is_garbage(a, &c->segments.keys[i], to - 1 - i, closed, forgotten)) delete_later(c, &c->segments.keys[i]);
}

/* A manifest that was not read may name the object, unless its checkpoint began long before the base was made. */
static bool may_be_named_later(const struct compactor *c, const char *key) {
    int64_t began_ms;
    if (!c->is_partial) return false;
    return !is_part(key, &began_ms) || began_ms > c->all[c->base].made_ms - ORPHAN_US / 1000 || (c->has_newest && names(&c->newest, bytes_str(key)));
}

static void collect_listed_parts(struct archive *a) {
    struct compactor *c = &a->compactor;
    for (size_t i = 0; i < c->parts.count; i++) {
        const char *key = c->parts.keys[i].key;
        if (may_be_named_later(c, key) || is_named(c, bytes_str(key), c->is_partial ? 0 : c->base, c->all_count)) continue;
        if (is_named(c, bytes_str(key), 0, c->base) || is_unnamed_for_long(a, key)) delete_later(c, &c->parts.keys[i]);
    }
    listing_fini(&c->parts);
}

static void collect_replaced_parts(struct compactor *c) {
    for (size_t i = 0; i < c->base; i++)
        for (uint32_t p = 0; c->all[i].number && p < c->all[i].part_count; p++) {
            struct bytes key = c->all[i].parts[p].key;
            if (!is_named(c, key, i + 1, c->all_count) && !(c->has_newest && names(&c->newest, key))) listing_add(&c->to_delete.items, key, 0);
        }
}

static void collect_parts_and_manifests(struct archive *a, bool has_listed_parts) {
    struct compactor *c = &a->compactor;
    if (c->is_partial) collect_replaced_parts(c);
    if (has_listed_parts) collect_listed_parts(a);
    forget_seen(c, has_listed_parts);
    for (size_t i = 0; i < c->base; i++) listing_add(&c->to_delete.items, bytes_str(c->sweep.items.keys[i].key), 0);
    c->step = GARBAGE_DELETING;
    a->progress = true;
}

static void begin_search(struct archive *a) {
    struct compactor *c = &a->compactor;
    c->base = base_of(a);
    if (c->base == SIZE_MAX) {
        compact_idle(a);
        return;
    }
    archive_free_vectors(a, c->covered);
    c->covered = compact_coverage(a, &c->all[c->base]);
    c->closed = (struct replica_id){0};
    sweep_begin(&c->to_delete);
    listing_begin(a, &c->segments, &a->config.store, "segment/");
    bounds_set_ceilings(&c->segments.bounds, &c->all[c->base], a->config.page_names);
    c->segments.bounds.skips_others = true;
    c->step = GARBAGE_SEGMENTS;
}

static void visit_deleted(struct archive *a, const struct listed *item, struct fetch *f) {
    (void)item;
    if (f->request.result == STORE_DONE) archive_count(a, deleted, 1);
}

void garbage_step(struct archive *a) {
    struct compactor *c = &a->compactor;
    switch (c->step) {
    case GARBAGE_WAITING:
        archive_wake_by(a, c->at_us);
        if (a->now.mono_us < c->at_us) break;
        listing_begin(a, &c->manifests, &a->config.store, "manifest/");
        c->manifests.takes_one_page = true;
        c->step = GARBAGE_LISTED;
        break;
    case GARBAGE_LISTED:
        if (listing_over(a, &c->manifests)) wait_until_listed(a);
        break;
    case GARBAGE_MANIFESTS:
        if (sweep_over(a, &c->sweep, &a->config.store, STORE_GET, visit_manifest)) begin_search(a);
        break;
    case GARBAGE_SEGMENTS:
        if (!listing_over(a, &c->segments)) break;
        search_begin(&c->search, &c->segments, &a->config.store, c->covered);
        c->search.keeps_series = true;
        c->step = GARBAGE_HEADS;
        a->progress = true;
        break;
    case GARBAGE_HEADS:
        if (!search_over(a, &c->search, visit_stream, saw_head)) break;
        if (c->is_partial && a->now.mono_us < c->orphans_at_us) return collect_parts_and_manifests(a, false);
        c->orphans_at_us = a->now.mono_us + ORPHAN_US / 2;
        listing_begin(a, &c->parts, &a->config.store, "checkpoint/");
        c->step = GARBAGE_PARTS;
        break;
    case GARBAGE_PARTS:
        if (listing_over(a, &c->parts)) collect_parts_and_manifests(a, true);
        break;
    case GARBAGE_DELETING:
        if (!sweep_over(a, &c->to_delete, &a->config.store, STORE_DELETE, visit_deleted)) break;
        forget_garbage(a);
        compact_idle(a);
        break;
    default: break;
    }
}

void garbage_fini(struct archive *a) {
    struct compactor *c = &a->compactor;
    forget_garbage(a);
    listing_fini(&c->parts);
    fetch_fini(&c->search.fetch);
    sweep_fini(&c->sweep);
    sweep_fini(&c->to_delete);
    mem_free(c->seen);
}
