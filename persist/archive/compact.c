/* Makes checkpoints and manifests.
 *
 *   idle -> list segments and manifests -> little has grown: idle
 *                ^                      \-> much has grown: wait a random time and check again
 *                |                               |
 *                |                               v
 *                |               store images of all shards, as objects of some MiB
 *                |                               v
 *                |               wait until our stream has all our writes that the images have
 *                |                               v
 *                +-- delete garbage <-- write the manifest, merged with the newest one of other nodes, and with its floors (floors.c)
 *
 * Every node checks from time to time how much the segments have grown since the newest manifest. The random wait
 * keeps nodes from all making a checkpoint at once. If two do, the second one reads the manifest of the first, and
 * adds what its own images know better, or gives up.
 *
 * The new manifest also keeps naming all objects of the one before whose writes are not in the new images. */
#include "core/minmax.h"
#include "lattice/eviction/lacked.h"
#include "lattice/access/loans.h"
#include "persist/archive/state.h"

#define JITTER_US INT64_C(3000000)
#define MANIFESTS_BACK 8u
#define SEGMENTS_MIN 1000u        /* a checkpoint is made when there are this many segments ... */
#define SEGMENT_BYTES_MEAN 65536u /* ... or one for each 64 KiB of the last checkpoint, if that is more */

void compact_idle(struct archive *a) {
    struct compactor *c = &a->compactor;
    int64_t poll_us = a->config.poll_us;
    c->step = COMPACT_IDLE;
    c->second_look = false;
    c->turn = TURN_NONE;
    c->at_us = a->now.mono_us + poll_us / 2 + archive_random(a, poll_us);
}

void manifests_list(struct archive *a, struct listing *l, const struct store *store, uint64_t from) {
    char key[LAYOUT_KEY_BYTES];
    layout_manifest_key(key, from ? from : 1);
    listing_begin_row(a, l, store, key, true);
    if (from <= 1) return;
    layout_manifest_key(key, from - 1);
    listing_start_after(l, key);
}

void manifests_list_recent(struct archive *a, struct listing *l) {
    manifests_list(a, l, &a->config.store, sub_or_zero(a->compactor.known, MANIFESTS_BACK));
}

uint64_t manifests_newest(const struct listing *manifests) {
    uint64_t number = 0, newest = 0;
    for (size_t i = 0; i < manifests->count; i++)
        if (layout_read_manifest_key(bytes_str(manifests->keys[i].key), &number) && number > newest) newest = number;
    return newest;
}

bool manifests_fetch(struct archive *a, struct fetch *f, const struct store *store, const struct listing *manifests, size_t *left) {
    uint64_t number;
    while (*left && !layout_read_manifest_key(bytes_str(manifests->keys[*left - 1].key), &number)) --*left;
    if (!*left) return false;
    const struct listed *item = &manifests->keys[--*left];
    fetch_get(a, f, store, item->key, 0, 0, item->size);
    return true;
}

/* -------------------------------------------------------------------- when */

static void begin_checkpoint(struct archive *a);

/* Remembers the last segment of each stream. */
static void mark_streams(struct compactor *c) {
    c->here_count = (uint32_t)min_u64(c->polls.count, LAYOUT_MARKS_MAX);
    c->here = mem_realloc(c->here, c->here_count * sizeof *c->here);
    for (uint32_t i = 0; i < c->here_count; i++) c->here[i] = (struct manifest_mark){c->polls.streams[i].writer, c->polls.streams[i].segments - 1};
}

/* Growth is counted from this manifest. */
void compact_remember(struct archive *a, const struct manifest *m) {
    struct compactor *c = &a->compactor;
    if (m->number != c->known) bounds_copy(&c->older_floors, &c->floors);
    bounds_set_floors(&c->floors, m);
    if (!c->known || m->number < c->known) bounds_copy(&c->older_floors, &c->floors);
    c->known = m->number;
    c->manifest_bytes = 0;
    for (uint32_t i = 0; i < m->part_count; i++) c->manifest_bytes += m->parts[i].bytes;
    polls_count_from(a, m);
    pthread_mutex_lock(&a->lock);
    a->status.manifest = m->number;
    pthread_mutex_unlock(&a->lock);
}

static void forget_manifest(struct archive *a) {
    struct manifest nothing = {0};
    compact_remember(a, &nothing);
}

/* The store was emptied, or replaced by an older copy. This node may have the only copy of the data, so it makes a
 * checkpoint. */
static void start_over(struct archive *a) {
    struct compactor *c = &a->compactor;
    if (c->known) archive_log(a, "the object store has lost manifest %llu: this node makes a checkpoint to restore the data", (unsigned long long)c->known);
    else archive_log(a, "the object store has lost segments of this node: it makes a checkpoint to restore the data");
    forget_manifest(a);
    archive_save(a);
}

static bool has_lost_manifest(const struct compactor *c) { return manifests_newest(&c->manifests) < c->known; }

/* True if none of our segments from `first` to `last` is listed, and there is no manifest. Garbage collection would not have deleted them,
 * so they were lost, or are listed late. */
static bool lacks_own_segments(struct archive *a, uint64_t first, uint64_t last) {
    struct compactor *c = &a->compactor;
    struct replica_id writer;
    uint64_t number;
    if (c->known || manifests_newest(&c->manifests)) return false;
    for (size_t i = 0; c->was_stored && i < c->segments.count; i++)
        if (layout_read_segment_key(bytes_str(c->segments.keys[i].key), &writer, &number) && replica_id_compare(writer, a->config.self) == 0 &&
            number >= first && number <= last)
            return false;
    return c->was_stored > 0;
}

static bool has_grown(struct archive *a, unsigned times) {
    struct compactor *c = &a->compactor;
    uint64_t bytes, count, percent = atomic_load(&a->rewrite_percent);
    if (!percent) return false;
    polls_growth(&c->polls, &count, &bytes);
    bytes /= times, count /= times;
    uint64_t many = c->manifest_bytes / SEGMENT_BYTES_MEAN;
    return count >= (many > SEGMENTS_MIN ? many : SEGMENTS_MIN) ||
           (bytes >= atomic_load(&a->rewrite_bytes_min) && bytes >= c->manifest_bytes / 100 * percent);
}

/* A node that evicts in front of a larger one leaves checkpoints to that one. A node that waits for values from a slow link leaves them to
 * others until one `is_overdue`: all nodes may be waiting. */
static bool has_most_values(struct archive *a, bool is_overdue) {
    uint32_t whole = 0;
    for (uint32_t s = 0; s < a->config.shard_count; s++) {
        shard_borrow(a->config.shards[s]);
        whole += !shard_lacked_count(a->config.shards[s]) || (is_overdue && shard_limit_to_values(a->config.shards[s], NULL));
        shard_give_back(a->config.shards[s]);
    }
    return 2 * whole >= a->config.shard_count;
}

/* Decides after a check whether to make a checkpoint. If much has grown, it checks a second time after a random wait,
 * so that not all nodes begin at once. */
static void decide(struct archive *a) {
    struct compactor *c = &a->compactor;
    bool save = atomic_load(&a->save) || c->is_put_off, is_wanted = wanted_is_due(a);
    if (replay_hangs(a->config.values)) {
        c->is_put_off |= atomic_exchange(&a->save, false);
        compact_idle(a);
    } else if (!save && !is_wanted && !has_grown(a, 1)) {
        a->idle.has_no_work = true;
        compact_idle(a);
    } else if (!is_wanted && !has_most_values(a, save || has_grown(a, 2))) {
        a->idle.has_no_work = true;
        atomic_store(&a->save, false);
        c->is_put_off = false;
        compact_idle(a);
    } else if (save || c->second_look) {
        mark_streams(c);
        begin_checkpoint(a);
    } else {
        c->second_look = true;
        c->at_us = a->now.mono_us + archive_random(a, JITTER_US);
        c->step = COMPACT_JITTER;
        archive_wake_by(a, c->at_us);
    }
}

/* ------------------------------------------------------------------- parts */

static void free_own_parts(struct compactor *c) {
    for (uint32_t i = 0; i < c->mine.part_count; i++) c->mine.parts[i].key = (struct bytes){0};
    manifest_fini(&c->mine);
    c->keys.len = 0;
    replay_slices_fini(&c->slices);
    buf_fini(&c->body);
    c->has_part = false;
}

static void begin_checkpoint(struct archive *a) {
    struct compactor *c = &a->compactor;
    free_own_parts(c);
    atomic_store(&a->save, false);
    wanted_attempt(a);
    c->is_put_off = false;
    c->began_at = manifests_newest(&c->manifests);
    c->began_us = a->now.mono_us;
    c->began_ms = a->now.wall_ms > c->last_began_ms ? a->now.wall_ms : c->last_began_ms + 1;
    c->last_began_ms = c->began_ms;
    c->shard = 0;
    c->self_index = a->self_index;
    c->creation.state = CREATION_IDLE;
    c->vanished = 0;
    c->step = COMPACT_PARTS;
    a->progress = true;
}

static void begin_part(struct archive *a) {
    struct compactor *c = &a->compactor;
    c->mine.parts = mem_realloc(c->mine.parts, (c->mine.part_count + 1) * sizeof *c->mine.parts);
    struct manifest_part *part = &c->mine.parts[c->mine.part_count++];
    *part = (struct manifest_part){.first = c->shard};
    part->applied = mem_zero(a->config.shard_count - c->shard, sizeof *part->applied);
    c->has_part = true;
}

/* Returns false if a shard needs more slices, or must wait. */
static bool fill_part(struct archive *a) {
    struct compactor *c = &a->compactor;
    struct manifest_part *part = &c->mine.parts[c->mine.part_count - 1];
    while (c->shard < a->config.shard_count && c->body.len < archive_part_bytes(a) && (c->slices.is_begun || !c->slices.tail.plain_bytes)) {
        if (!c->slices.is_begun && !archive_checkpoint_may_image(a, c->shard)) return false;
        size_t before = c->body.len, begun = object_record_begin(&c->body, OBJECT_IMAGE);
        struct vclock *applied = &part->applied[part->count];
        if (!replay_write_slice(&a->shards, c->shard, &c->slices, REPLAY_SLICE_ELEMENTS, &c->body, applied) || replay_hangs(a->config.values)) {
            c->body.len = before;
            return false;
        }
        part->count++;
        if (c->slices.has_ghosts) { /* the older checkpoint and the segments stay, since these have the values */
            archive_log_failure(a, "this node lacks values of shard %u, so its checkpoint leaves that shard out", c->shard++);
            object_record_drop(&c->body, begun);
            packed_text_fini(&c->slices.tail);
            vclock_fini(applied);
            continue;
        }
        archive_end_image(a, &c->body, begun, &c->slices.tail, c->shard++, applied);
    }
    return true;
}

static void end_part(struct archive *a) {
    struct compactor *c = &a->compactor;
    struct manifest_part *part = &c->mine.parts[c->mine.part_count - 1];
    char key[LAYOUT_KEY_BYTES] = {0};
    layout_part_key(key, a->config.self, c->began_ms, part->first);
    buf_put(&c->keys, key, sizeof key);
    creation_begin_taking(a, &c->creation, key, OBJECT_PART, (struct bytes){0}, &c->body, &c->slices.tail);
    part->bytes = c->creation.object.len;
    buf_fini(&c->body);
    c->has_part = false;
}

static void put_off(struct archive *a) {
    archive_log(a, "the checkpoint is postponed, since the SSD does not answer. Writes are still stored");
    a->compactor.is_put_off = true;
    free_own_parts(&a->compactor);
    compact_idle(a);
}

/* True once all parts are stored. */
static bool store_parts(struct archive *a) {
    struct compactor *c = &a->compactor;
    if (c->creation.state != CREATION_IDLE) {
        if (!creation_over(a, &c->creation)) return false;
        bool slow = a->now.mono_us - c->began_us > CHECKPOINT_US;
        if (slow || c->creation.state == CREATION_TAKEN) {
            archive_log_failure(a, "the checkpoint is aborted: %s", slow ? "it took too long" : "another process uses the same names for its objects");
            buf_fini(&c->creation.object);
            compact_idle(a);
            return false;
        }
        archive_count(a, checkpoint_bytes, c->creation.object.len);
        c->creation.state = CREATION_IDLE;
        c->turn = TURN_NONE;
        buf_fini(&c->creation.object);
    }
    if (c->shard == a->config.shard_count) return true;
    if (!c->has_part) begin_part(a);
    bool is_filled = fill_part(a);
    if (replay_hangs(a->config.values)) put_off(a);
    else if (is_filled) end_part(a);
    else if (c->slices.is_begun) archive_wake_by(a, a->now.mono_us + REPLAY_PAUSE_US);
    return false;
}

/* True if our stream has all of our own writes that the images have. If other nodes closed our stream before that,
 * these writes must be dropped, so no manifest may contain them. */
static bool is_streamed(struct archive *a) {
    const struct compactor *c = &a->compactor;
    for (uint32_t i = 0; i < c->mine.part_count; i++)
        for (uint32_t s = 0; s < c->mine.parts[i].count; s++)
            if (vclock_get(&c->mine.parts[i].applied[s], a->self_index) > a->stream.stored[c->mine.parts[i].first + s]) return false;
    return true;
}

/* ---------------------------------------------------------------- manifests */

static void begin_merge(struct archive *a) {
    struct compactor *c = &a->compactor;
    manifests_list_recent(a, &c->manifests);
    c->step = COMPACT_MERGE;
}

struct vclock *compact_coverage(struct archive *a, const struct manifest *m) {
    struct vclock *covered = mem_zero(a->config.shard_count, sizeof *covered);
    for (uint32_t i = 0; i < m->part_count; i++)
        for (uint32_t s = 0; s < m->parts[i].count; s++) vclock_join(&covered[m->parts[i].first + s], &m->parts[i].applied[s]);
    return covered;
}

static bool covers_stream(struct archive *a, const struct manifest *m) {
    struct vclock *covered = compact_coverage(a, m);
    bool all = true;
    for (uint32_t s = 0; s < a->config.shard_count; s++) all = all && vclock_get(&covered[s], a->self_index) >= a->stream.stored[s];
    archive_free_vectors(a, covered);
    return all;
}

bool compact_is_covered(const struct manifest_part *part, const struct vclock *covered) {
    for (uint32_t s = 0; s < part->count; s++)
        if (!vclock_covers(&covered[part->first + s], &part->applied[s])) return false;
    return true;
}

/* True if the checkpoint must not be used: the node has started over since it began, or is about to. Then its images
 * may have data that the cluster has given up. */
static bool is_void(struct archive *a) {
    const struct compactor *c = &a->compactor;
    return atomic_load(&a->reset) || c->self_index != a->self_index || a->stream.closed || a->now.mono_us - c->began_us > CHECKPOINT_US;
}

/* Makes sure that our last segment is small. That happens before the manifest is written, so that garbage collection
 * can delete the large one. */
static void end_stream(struct archive *a) {
    struct compactor *c = &a->compactor;
    c->end = stream_shorten_end(a);
    c->step = COMPACT_STREAM_END;
    a->progress = true;
}

/* Copies those objects of the manifest `from` to `to` that `covered` does not contain. Their vectors still belong to
 * `from`. */
static void copy_parts(const struct compactor *c, struct manifest *to, const struct manifest *from, const struct vclock *covered) {
    for (uint32_t i = 0; i < from->part_count; i++) {
        if ((covered && compact_is_covered(&from->parts[i], covered)) || listing_has(&c->given_up, from->parts[i].key)) continue;
        to->parts[to->part_count++] = from->parts[i];
    }
}

/* Writes a manifest that names our objects, and those of the newest manifest that ours do not replace. False: our
 * objects say nothing new, or the number of the manifest is taken. */
static bool write_manifest(struct archive *a) {
    struct compactor *c = &a->compactor;
    struct manifest m = {.number = manifests_newest(&c->manifests) + 1, .made_ms = a->now.wall_ms, .writer = a->config.self, .shard_count = a->config.shard_count};
    const struct manifest *other = c->has_newest ? &c->newest : NULL;
    struct vclock *mine, *theirs = other && other->number > c->began_at ? compact_coverage(a, other) : NULL;
    struct buf text = {0}, members = {0}, floors = {0};
    char key[LAYOUT_KEY_BYTES];
    for (uint32_t i = 0; i < c->mine.part_count; i++) c->mine.parts[i].key = bytes_str((char *)c->keys.data + (size_t)i * LAYOUT_KEY_BYTES);
    m.parts = mem_zero(c->mine.part_count + (other ? other->part_count : 0), sizeof *m.parts);
    copy_parts(c, &m, &c->mine, theirs); /* if another node made a checkpoint meanwhile, ours names only what it knows better */
    layout_manifest_key(key, m.number);
    /* The number is taken, but that manifest is not listed yet. */
    bool hidden = c->creation.state == CREATION_TAKEN && strcmp(c->creation.key, key) == 0;
    bool any = m.part_count > 0 && !hidden;
    mine = compact_coverage(a, &m);
    if (other) copy_parts(c, &m, other, mine);
    if (any) {
        pthread_mutex_lock(&a->lock);
        buf_put_bytes(&members, buf_bytes(&a->members));
        pthread_mutex_unlock(&a->lock);
        m.members = buf_bytes(&members);
        m.marks = c->here;
        m.mark_count = c->here_count;
        m.floors = c->mine.floors;
        m.floor_count = c->mine.floor_count;
        compact_remember(a, &m);
        manifest_write(&m, a->config.replicas, &text);
        manifest_write_floors(&m, a->config.replicas, &floors);
        creation_begin(a, &c->creation, key, OBJECT_MANIFEST, buf_bytes(&floors), buf_bytes(&text));
        c->step = COMPACT_NAMING;
    }
    archive_free_vectors(a, mine);
    archive_free_vectors(a, theirs);
    mem_free(m.parts);
    buf_fini(&text);
    buf_fini(&members);
    buf_fini(&floors);
    return any;
}

/* Gives up a manifest that could not be created yet. */
static void drop_manifest(struct archive *a) {
    forget_manifest(a);
    compact_idle(a);
}

static void give_up(struct archive *a) {
    struct compactor *c = &a->compactor;
    archive_count(a, checkpoints_lost, 1);
    sweep_begin(&c->to_delete);
    for (uint32_t i = 0; i < c->mine.part_count; i++) listing_add(&c->to_delete.items, bytes_str((char *)c->keys.data + (size_t)i * LAYOUT_KEY_BYTES), 0);
    c->step = GARBAGE_DELETING;
    a->progress = true;
}

static void forget_newest(struct compactor *c) {
    if (c->has_newest) manifest_fini(&c->newest);
    c->has_newest = false;
}

/* Reads the manifest that was fetched into `newest`. False: it is damaged. */
static bool read_fetched_manifest(struct archive *a) {
    struct compactor *c = &a->compactor;
    forget_newest(c);
    c->has_newest = archive_open_manifest(a, &c->fetch, &c->newest_text, &c->newest);
    if (c->has_newest) wanted_saw_manifest(a, &c->newest);
    return c->has_newest;
}

static bool fetch_next_manifest(struct archive *a) {
    struct compactor *c = &a->compactor;
    return manifests_fetch(a, &c->fetch, &a->config.store, &c->manifests, &c->look);
}

static void begin_floors(struct archive *a) {
    floors_begin(a);
    a->compactor.step = COMPACT_FLOORS;
}

/* Merges with the newest manifest that can be read. If that one is damaged, the manifest before it is used, so that
 * no object that only older manifests name is lost. */
static void merge(struct archive *a) {
    struct compactor *c = &a->compactor;
    /* It was deleted because a newer one exists; or the store lists deleted objects. */
    bool vanished = c->fetch.request.result == STORE_MISSING;
    if (vanished && c->vanished++ < VANISHED_MAX) begin_merge(a);
    else if (vanished) give_up(a);
    else if (!read_fetched_manifest(a) && fetch_next_manifest(a)) return;
    else begin_floors(a);
}

/* -------------------------------------------------------------------- steps */

static void check_own_segment(struct archive *a, uint64_t number) {
    struct compactor *c = &a->compactor;
    char key[LAYOUT_KEY_BYTES];
    layout_segment_key(key, a->config.self, number);
    fetch_begin(a, &c->fetch, &a->config.store, STORE_HEAD, key);
    c->step = COMPACT_MISSING;
}

/* Continues after segments and manifests were listed. */
static void after_lists(struct archive *a) {
    struct compactor *c = &a->compactor;
    tail_check_listed(a, &c->segments);
    c->was_stored = a->stream.number - a->stream.in_flight;
    c->look = c->manifests.count;
    if (manifests_newest(&c->manifests) != c->known && fetch_next_manifest(a)) c->step = COMPACT_READING;
    else decide(a);
}

static void after_naming(struct archive *a) {
    struct compactor *c = &a->compactor;
    if (c->creation.state == CREATION_TAKEN) {
        archive_count(a, manifests_taken, 1);
        begin_merge(a);
        return;
    }
    archive_count(a, checkpoints, 1);
    wanted_saw_manifest(a, &c->mine);
    garbage_begin(a);
}

void compact_step(struct archive *a) {
    struct compactor *c = &a->compactor;
    switch (c->step) {
    case COMPACT_IDLE:
        if (a->now.mono_us < c->at_us && !atomic_load(&a->save)) {
            archive_wake_by(a, c->at_us);
            break;
        }
        if (idle_skips_check(a)) {
            compact_idle(a);
            break;
        }
        polls_list(a, atomic_load(&a->save) || c->is_put_off);
        c->step = COMPACT_LISTING;
        break;
    case COMPACT_LISTING:
        if (!listing_over(a, &c->segments)) break;
        polls_take(a);
        if (idle_ends_check(a)) {
            compact_idle(a);
            break;
        }
        manifests_list(a, &c->manifests, &a->config.store, c->known);
        c->step = COMPACT_LISTING_MANIFESTS;
        break;
    case COMPACT_LISTING_MANIFESTS:
        if (!listing_over(a, &c->manifests)) break;
        if (has_lost_manifest(c)) start_over(a);
        if (lacks_own_segments(a, c->was_stored - 1, UINT64_MAX)) check_own_segment(a, c->was_stored - 1);
        else if (!atomic_load(&a->save) && lacks_own_segments(a, 0, 0)) check_own_segment(a, 0); /* emptied before our last segment? */
        else after_lists(a);
        break;
    case COMPACT_MISSING:
        if (!fetch_over(a, &c->fetch)) break;
        if (c->fetch.request.result == STORE_MISSING) start_over(a);
        after_lists(a);
        break;
    case COMPACT_READING:
        if (!fetch_over(a, &c->fetch)) break;
        if (read_fetched_manifest(a)) {
            compact_remember(a, &c->newest);
            if (covers_stream(a, &c->newest)) stream_shorten_end(a);
        }
        decide(a);
        break;
    case COMPACT_JITTER:
        archive_wake_by(a, c->at_us);
        if (a->now.mono_us < c->at_us) break;
        polls_list(a, true);
        c->step = COMPACT_LISTING;
        break;
    case COMPACT_PARTS:
        if (!store_parts(a)) break;
        c->step = COMPACT_STREAM;
        a->progress = true;
        break;
    case COMPACT_STREAM:
        if (is_void(a)) compact_idle(a); /* its objects become garbage */
        else if (is_streamed(a)) end_stream(a);
        break;
    case COMPACT_STREAM_END:
        if (is_void(a)) compact_idle(a);
        else if (stream_has_stored(a, c->end)) begin_merge(a);
        break;
    case COMPACT_MERGE:
        if (!listing_over(a, &c->manifests)) break;
        if (is_void(a)) {
            compact_idle(a);
            break;
        }
        c->look = c->manifests.count;
        if (fetch_next_manifest(a)) {
            c->step = COMPACT_MERGE_READ;
        } else if (c->known > MANIFESTS_BACK) { /* the store has lost the recent ones, and may have older ones */
            forget_manifest(a);
            begin_merge(a);
        } else {
            forget_newest(c);
            begin_floors(a);
        }
        break;
    case COMPACT_FLOORS:
        if (!floors_over(a)) break;
        if (is_void(a)) compact_idle(a);
        else if (!write_manifest(a)) give_up(a);
        break;
    case COMPACT_MERGE_READ:
        if (!fetch_over(a, &c->fetch)) break;
        if (is_void(a)) compact_idle(a);
        else merge(a);
        break;
    case COMPACT_NAMING:
        if (is_void(a) && c->creation.fetch.state == FETCH_DUE) drop_manifest(a);
        else if (creation_over(a, &c->creation)) after_naming(a);
        break;
    default: garbage_step(a);
    }
}

void compact_fini(struct archive *a) {
    struct compactor *c = &a->compactor;
    garbage_fini(a);
    free_own_parts(c);
    buf_fini(&c->keys);
    forget_newest(c);
    buf_fini(&c->newest_text);
    listing_fini(&c->segments);
    listing_fini(&c->manifests);
    fetch_fini(&c->fetch);
    creation_fini(&c->creation);
    listing_fini(&c->given_up);
    bounds_fini(&c->floors);
    bounds_fini(&c->older_floors);
    bounds_fini(&c->new_floors);
    mem_free(c->polls.streams);
    mem_free(c->here);
}
