/* Reads the store for values that a node lacks although it has applied their writes, as after damage to its SSD. It reads the newest
 * checkpoint of these shards and the recent segments, and takes only the values of ghosts. */
#include "lattice/eviction/lacked.h"
#include "persist/archive/state.h"

void archive_refill(struct archive *a, const bool *shards) {
    struct refill *r = &a->refill;
    assert(!atomic_load(&r->runs));
    r->shards = mem_realloc(r->shards, a->config.shard_count * sizeof *shards);
    memcpy(r->shards, shards, a->config.shard_count * sizeof *shards);
    atomic_store(&r->runs, true);
    if (a->config.wake) a->config.wake(a->config.wake_arg);
}

bool archive_refills(struct archive *a) { return atomic_load(&a->refill.runs); }

bool archive_seeks(struct archive *a, uint32_t shard, uint64_t key_hash) {
    struct refill *r = &a->refill;
    pthread_mutex_lock(&a->lock);
    bool runs = atomic_load(&r->runs);
    bool begins = !runs && !shard_lacks_within(a->config.shards[shard], key_hash, r->sought ? &r->sought[shard] : &(struct vclock){0});
    if (begins) {
        r->shards = mem_realloc(r->shards, a->config.shard_count * sizeof *r->shards);
        for (uint32_t s = 0; s < a->config.shard_count; s++) r->shards[s] = shard_lacks_values(a->config.shards[s]);
        atomic_store(&r->runs, true);
    }
    pthread_mutex_unlock(&a->lock);
    if (begins && a->config.wake) a->config.wake(a->config.wake_arg);
    return runs || begins;
}

static void note_sought(struct archive *a) {
    struct refill *r = &a->refill;
    archive_free_vectors(a, r->sought);
    r->sought = archive_applied(a);
    for (uint32_t s = 0; s < a->config.shard_count; s++)
        if (!r->shards[s]) vclock_fini(&r->sought[s]);
}

static bool open_fetched(struct archive *a, struct fetch *f, enum object_kind kind, struct object *object, struct text_reader *body) {
    a->refill.has_missed |= f->request.result == STORE_MISSING;
    if (f->request.result != STORE_DONE) return false;
    archive_count(a, read_objects, 1);
    archive_count(a, read_bytes, f->request.data.len);
    return archive_open_text(a, f, kind, object, body);
}

static void read_values(struct archive *a, struct text_reader *body) {
    struct replay_counts counts = {0};
    struct replay_sink sink = {
        .to = a->shards, .pause = a->config.pause, .now_ms = a->now.wall_ms, .counts = &counts, .bases = &a->refill.bases};
    sink.only_fills = a->refill.shards;
    archive_read_records(body, &sink, 1);
}

static void visit(struct archive *a, const struct listed *item, struct fetch *f) {
    bool is_part = a->refill.step == REFILL_PARTS;
    struct object object;
    struct segment_head head;
    struct text_reader body = {0};
    bool is_open = open_fetched(a, f, is_part ? OBJECT_PART : OBJECT_SEGMENT, &object, &body);
    if (is_open && !is_part && archive_read_head(a, item->key, &object, &head)) {
        if (segment_needs_no_bases(&head)) patch_bases_fini(&a->refill.bases);
        segment_head_fini(&head);
    }
    if (is_open) read_values(a, &body);
    text_reader_fini(&body);
}

static bool is_wanted(const struct refill *r, const struct manifest_part *part) {
    for (uint32_t s = part->first; s < part->first + part->count; s++)
        if (r->shards[s]) return true;
    return false;
}

/* False: the manifest cannot be read. */
static bool choose_parts(struct archive *a) {
    struct refill *r = &a->refill;
    struct manifest m = {0};
    struct object object;
    struct text_reader text = {0};
    bool is_read = open_fetched(a, &r->fetch, OBJECT_MANIFEST, &object, &text) &&
                   archive_read_manifest(a, r->fetch.key, &object, text_peek(&text, SIZE_MAX), &m);
    for (uint32_t i = 0; is_read && i < m.part_count; i++)
        if (is_wanted(r, &m.parts[i])) listing_add(&r->sweep.items, m.parts[i].key, m.parts[i].bytes);
    manifest_fini(&m);
    text_reader_fini(&text);
    return is_read;
}

static void next_manifest(struct archive *a) {
    struct refill *r = &a->refill;
    sweep_begin(&r->sweep);
    r->step = manifests_fetch(a, &r->fetch, &a->config.store, &r->manifests, &r->manifests_left) ? REFILL_MANIFEST : REFILL_PARTS;
}

static void begin_segments(struct refill *r) {
    sweep_begin(&r->sweep);
    for (size_t i = 0; i < r->segments.count; i++)
        listing_add(&r->sweep.items, bytes_str(r->segments.keys[i].key), r->segments.keys[i].size);
    r->step = REFILL_SEGMENTS;
}

static bool lacks_values(const struct archive *a) {
    for (uint32_t s = 0; s < a->config.shard_count; s++)
        if (a->refill.shards[s] && shard_lacks_values(a->config.shards[s])) return true;
    return false;
}

/* Objects vanish when a newer checkpoint replaces them, so the newer checkpoint is read next. */
static void end(struct archive *a) {
    struct refill *r = &a->refill;
    patch_bases_fini(&r->bases);
    r->step = REFILL_BEGIN;
    r->repeats = r->has_missed && r->repeats < REFILL_REPEATS && lacks_values(a) ? r->repeats + 1 : 0;
    if (!r->repeats) atomic_store(&r->runs, false);
}

void refill_step(struct archive *a) {
    struct refill *r = &a->refill;
    const struct store *store = &a->config.store;
    if (!atomic_load(&r->runs)) return;
    unsigned before = r->step;
    if (r->step == REFILL_BEGIN) {
        r->has_missed = false;
        note_sought(a);
        listing_begin_exact(a, &r->segments, store, "segment/", NULL);
        listing_keep_within(&r->segments, &a->compactor.older_floors);
        r->step = REFILL_LISTING_SEGMENTS;
    } else if (r->step == REFILL_LISTING_SEGMENTS && listing_over(a, &r->segments)) {
        manifests_list_recent(a, &r->manifests);
        r->step = REFILL_LISTING;
    } else if (r->step == REFILL_LISTING && listing_over(a, &r->manifests)) {
        r->manifests_left = r->manifests.count;
        next_manifest(a);
    } else if (r->step == REFILL_MANIFEST && fetch_over(a, &r->fetch)) {
        a->progress = true;
        if (choose_parts(a))
            r->step = REFILL_PARTS;
        else
            next_manifest(a);
    } else if (r->step == REFILL_PARTS && sweep_over(a, &r->sweep, store, STORE_GET, visit)) {
        if (lacks_values(a))
            begin_segments(r);
        else
            end(a);
    } else if (r->step == REFILL_SEGMENTS && sweep_over(a, &r->sweep, store, STORE_GET, visit)) {
        end(a);
    }
    a->progress |= r->step != before;
}

void refill_fini(struct archive *a) {
    struct refill *r = &a->refill;
    listing_fini(&r->segments);
    listing_fini(&r->manifests);
    fetch_fini(&r->fetch);
    sweep_fini(&r->sweep);
    patch_bases_fini(&r->bases);
    archive_free_vectors(a, r->sought);
    mem_free(r->shards);
}
