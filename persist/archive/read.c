/* Reads everything back when a node starts:
 *
 *   1. close the streams of this node's earlier processes: one of their segments may still be on its way
 *   2. list the segments, then the manifests
 *   3. read the newest manifest and the checkpoint objects that it names
 *   4. read all segments whose writes are not here yet
 *
 * If one page does not hold the segments, or for restore-to, choice.c first finds out which of them are needed.
 *
 * Objects that vanish meanwhile were deleted because a newer manifest contains their writes. Then everything begins
 * again with that one. Segments are listed before manifests, so that the newest manifest contains all segments that
 * had been deleted by then.
 *
 * If writes are lacking at the end (unread.c), reading begins again after a pause. No segment or checkpoint is stored or deleted meanwhile. */
#include "lattice/access/loans.h"
#include "persist/archive/state.h"

#define PAUSE_US INT64_C(1000000)
#define PAUSE_MAX_US INT64_C(32000000)

static struct replay_sink sink_of(struct archive *a, struct replay_counts *counts) {
    return (struct replay_sink){.to = a->shards, .pause = a->config.pause, .now_ms = a->now.wall_ms, .counts = counts, .changing = a->config.changing, .changed = a->config.changed,
                                .arg = a->config.arg, .bases = &a->reader.bases};
}

static void damaged(struct archive *a, const char *key, const char *why) {
    archive_log_failure(a, "%s is left out: %s", key, why);
    archive_count(a, read_damaged, 1);
    a->reader.broken = true;
}

/* The images of a body that is in memory as a whole are read by several threads. */
void archive_read_records(struct text_reader *body, const struct replay_sink *sink, uint32_t threads) {
    struct replay_batch images = {0};
    bool is_whole = !body->packed_left;
    enum object_record kind;
    for (uint64_t len; text_left(body);) {
        bool has_head = object_record_read_head(body, &kind, &len);
        if (has_head && kind == OBJECT_IMAGE && len > sink->to.long_bytes) {
            if (replay_read_long_image(sink, body, len)) continue;
            break;
        }
        struct bytes payload = text_peek(body, has_head ? len : 0);
        if (!has_head || payload.len < len) {
            sink->counts->malformed++;
            break;
        }
        if (kind == OBJECT_IMAGE && is_whole) replay_batch_add(&images, payload);
        else if (kind == OBJECT_IMAGE) replay_read_image(sink, payload);
        else if (kind == OBJECT_DELTAS) replay_read_deltas(sink, payload);
        else sink->counts->malformed++;
        text_skip(body, len);
    }
    replay_batch_read(&images, sink, threads);
}

/* Applies all records of a body. False, and logged, if some of them make no sense. */
static bool read_body(struct archive *a, const char *key, struct text_reader *body, const bool *only_fills) {
    struct replay_counts counts = {0};
    struct replay_sink sink = sink_of(a, &counts);
    sink.only_fills = only_fills;
    if (archive_phase(a) != ARCHIVE_STREAMING) sink.gaps = &a->reader.left_out;
    archive_read_records(body, &sink, a->config.threads);
    bool whole = !counts.malformed;
    if (!whole) damaged(a, key, "some records are invalid");
    if (counts.gaps) a->reader.broken = true;
    a->reader.gaps += counts.gaps;
    a->reader.images += counts.images;
    archive_count(a, read_images, counts.images);
    archive_count(a, read_messages, counts.messages);
    archive_count(a, read_gaps, counts.gaps);
    return whole;
}

static void count_gaps_left(struct archive *a) {
    uint64_t left = replay_gaps_left(&a->reader.left_out, &a->shards);
    replay_gaps_fini(&a->reader.left_out);
    pthread_mutex_lock(&a->lock);
    a->status.gaps_left = left;
    pthread_mutex_unlock(&a->lock);
}

static void pass_on_members(struct archive *a, struct bytes members) {
    if (members.len && a->config.members_read) a->config.members_read(a->config.arg, members);
}

/* ------------------------------------------------------------- the objects */

/* Opens an object that was fetched. False if it is missing, damaged, or of another kind. */
static bool fetched(struct archive *a, struct fetch *f, enum object_kind kind, struct object *object, struct text_reader *body) {
    struct reader *r = &a->reader;
    bool got = f->request.result == STORE_DONE;
    if (f->request.result == STORE_MISSING) {
        r->vanished = true;
        archive_count(a, read_missing, 1);
    } else if (!got) {
        damaged(a, f->key, f->request.why);
    } else {
        archive_count(a, read_objects, 1);
        size_t bytes = f->request.data.len;
        archive_count(a, read_bytes, bytes);
        got = archive_open_text(a, f, kind, object, body);
        r->broken = r->broken || !got;
        const struct replay_values *values = a->config.values;
        if (got && values && values->reserve) values->reserve(values->self, body->window.len + bytes * (1 + object->sealed));
    }
    return got;
}

static void store_has_part(struct archive *a, const struct manifest_part *part) {
    for (uint32_t s = 0; s < part->count; s++) vclock_join(&a->reader.stored[part->first + s], &part->applied[s]);
}

/* True if the disk already had everything in this checkpoint object. It is not read then. */
static bool is_known_part(struct archive *a, const struct manifest_part *part) {
    const struct vclock *had = a->reader.had;
    for (uint32_t s = 0; s < part->count; s++)
        if (!had || !vclock_covers(&had[part->first + s], &part->applied[s])) return false;
    store_has_part(a, part);
    return true;
}

bool read_part(struct archive *a, const struct listed *item, struct fetch *f) {
    struct object object;
    struct text_reader body = {0};
    bool whole = fetched(a, f, OBJECT_PART, &object, &body), is_large = archive_exceeds_buffers(a, text_left(&body));
    whole = whole && read_body(a, item->key, &body, NULL);
    text_reader_fini(&body);
    if (is_large) buf_fini(&f->request.data), mem_purge();
    return whole;
}

static void visit_part(struct archive *a, const struct listed *item, struct fetch *f) {
    struct reader *r = &a->reader;
    if (read_part(a, item, f)) {
        for (uint32_t i = 0; i < r->manifest.part_count; i++)
            if (bytes_equal(r->manifest.parts[i].key, bytes_str(item->key))) store_has_part(a, &r->manifest.parts[i]);
    } else {
        r->parts_damaged = true;
        unread_add(&r->unread, item->key);
    }
}

static void note_end(struct reader *r, const struct segment_head *head) {
    r->ends = mem_realloc(r->ends, (r->end_count + 1) * sizeof *r->ends);
    r->ends[r->end_count++] = (struct end){head->writer, head->number, !head->by_next};
}

static void streams_were_read(struct archive *a) {
    struct reader *r = &a->reader;
    struct replica_id writer;
    uint64_t number;
    for (size_t i = 0; i < r->segments.count; i++) {
        if (!search_is_newest(&r->segments, i, &writer, &number)) continue;
        tail_was_read(a, writer, number + 1);
        for (size_t e = 0; e < r->end_count; e++)
            if (r->ends[e].number == number && replica_id_compare(r->ends[e].writer, writer) == 0) tail_was_closed(a, writer, r->ends[e].by_others);
    }
}

static void store_has_segment(struct archive *a, const struct segment_head *head) {
    uint32_t writer;
    if (head->made_ms > a->config.source.until_ms || replicas_intern(a->config.replicas, head->writer, &writer) != STATUS_OK) return;
    a->reader.is_short |= bounds_place_of(&a->reader.choice.bounds, head->writer, head->number) == BOUNDS_BEYOND;
    wanted_saw_head(a, head);
    if (head->closed) note_end(&a->reader, head);
    for (uint32_t s = 0; s < a->config.shard_count; s++) vclock_raise(&a->reader.stored[s], writer, head->upto[s]);
    for (uint32_t i = 0; i < head->image_count; i++) vclock_join(&a->reader.stored[head->images[i].shard], &head->images[i].applied);
}

/* A new node skips the segment, but needs its table of members. */
static void saw_searched(struct archive *a, const struct segment_head *head) {
    store_has_segment(a, head);
    if (a->reader.has_only_parts && head->made_ms <= a->config.source.until_ms) pass_on_members(a, head->members);
}

static bool is_outdated(struct archive *a, const struct segment_head *head) {
    if (!search_predates_history(a, head)) return false;
    struct vclock *applied = archive_applied(a);
    bool is_covered = search_covers(a, applied, head);
    archive_free_vectors(a, applied);
    return is_covered;
}

/* An outdated segment only gives ghosts their values. A merge would take deleted writes of forgotten replicas for new ones. */
static bool read_segment_body(struct archive *a, const char *key, const struct segment_head *head, struct text_reader *body) {
    bool *only_fills = is_outdated(a, head) ? mem_zero(a->config.shard_count, sizeof *only_fills) : NULL;
    for (uint32_t s = 0; only_fills && s < a->config.shard_count; s++) only_fills[s] = true;
    bool whole = read_body(a, key, body, only_fills);
    mem_free(only_fills);
    return whole;
}

bool read_segment(struct archive *a, const struct listed *item, struct fetch *f, void (*saw)(struct archive *a, const struct segment_head *head)) {
    struct object object;
    struct segment_head head;
    struct text_reader body = {0};
    bool whole = false;
    if (fetched(a, f, OBJECT_SEGMENT, &object, &body)) {
        if (!archive_read_head(a, item->key, &object, &head)) {
            damaged(a, item->key, "its head is invalid");
        } else {
            bool wanted = f->store != a->source || head.made_ms <= a->config.source.until_ms; /* the limit is only for the store to restore from */
            if (segment_needs_no_bases(&head)) patch_bases_fini(&a->reader.bases);
            if (wanted) past_read_appended(a->config.replicas, head.members);
            else a->reader.too_late = head.writer;
            whole = !wanted || read_segment_body(a, item->key, &head, &body);
            if (wanted && whole) saw(a, &head);
            if (wanted) pass_on_members(a, head.members);
            segment_head_fini(&head);
        }
    }
    text_reader_fini(&body);
    return whole;
}

static void skip_rest_of_stream(struct sweep *s, const struct listed *item) {
    size_t end = s->asked;
    while (end < s->items.count && search_same_stream(&s->items.keys[end], item)) end++;
    memmove(s->items.keys + s->asked, s->items.keys + end, (s->items.count - end) * sizeof *s->items.keys);
    s->items.count -= end - s->asked;
}

static void visit_segment(struct archive *a, const struct listed *item, struct fetch *f) {
    struct replica_id writer;
    uint64_t number;
    bool is_whole = read_segment(a, item, f, store_has_segment);
    if (!layout_read_segment_key(bytes_str(item->key), &writer, &number)) return;
    if (replica_id_compare(writer, a->reader.too_late) == 0) return skip_rest_of_stream(&a->reader.sweep, item);
    if (is_whole) return;
    unread_add(&a->reader.unread, item->key);
    if (f->request.data.len != item->size) memcpy(a->reader.unread.withheld, item->key, LAYOUT_KEY_BYTES);
}

/* ---------------------------------------------------------------- the order */

static void add_parts(struct archive *a, const struct manifest *m, bool large) {
    for (uint32_t i = 0; i < m->part_count; i++)
        if (archive_exceeds_buffers(a, m->parts[i].bytes) == large && !is_known_part(a, &m->parts[i]))
            listing_add(&a->reader.sweep.items, m->parts[i].key, m->parts[i].bytes);
}

/* Reads a manifest, and adds those of its objects that are needed to the sweep. False: it is damaged, or newer than
 * the time to restore. */
static bool take_manifest(struct archive *a, struct fetch *f) {
    struct reader *r = &a->reader;
    struct manifest *m = &r->manifest;
    struct object object;
    manifest_fini(m);
    struct text_reader text = {0};
    bool is_fetched = fetched(a, f, OBJECT_MANIFEST, &object, &text);
    buf_set(&r->text, text_peek(&text, SIZE_MAX));
    text_reader_fini(&text);
    if (!is_fetched || !archive_read_manifest(a, f->key, &object, buf_bytes(&r->text), m)) {
        if (is_fetched) damaged(a, f->key, "its contents are invalid");
        unread_add(&r->unread, f->key);
        return false;
    }
    const struct archive_source *source = &a->config.source;
    if (source->manifest ? m->number != source->manifest : m->made_ms > source->until_ms) return false;
    manifest_learn(m, buf_bytes(&r->text), a->config.replicas);
    if (!r->used) wanted_saw_manifest(a, m);
    if (!r->used && a->source == &a->config.store) compact_remember(a, m);
    if (!r->used) unread_set_manifest(a, buf_bytes(&r->text));
    add_parts(a, m, true); /* first, while the node has room for their buffers */
    add_parts(a, m, false);
    pass_on_members(a, m->members);
    return true;
}

/* Remembers which writes are here already, from the disk or from an earlier attempt. */
static void note_applied(struct archive *a) {
    struct reader *r = &a->reader;
    bool any = false;
    archive_free_vectors(a, r->had);
    r->had = archive_applied(a);
    for (uint32_t s = 0; (r->again || r->refills) && s < a->config.shard_count; s++) /* an image with ghosts may have come before their values */
        if (r->refills || shard_lacks_values(a->config.shards[s])) vclock_fini(&r->had[s]);
    for (uint32_t s = 0; s < a->config.shard_count; s++) any = any || r->had[s].count;
    if (any) return;
    archive_free_vectors(a, r->had);
    r->had = NULL;
}

/* ------------------------------------------------------------ predecessors */

static void begin(struct archive *a);
static void wait_for_object(struct archive *a, const char *key);

static void limit_listing(const struct reader *r, struct listing *segments) {
    listing_keep_within(segments, &r->choice.bounds);
    segments->takes_one_page = !r->choice.is_listed;
}

/* Lists the streams of this node's earlier processes. They are dead, but a segment of theirs may still be on its way. */
static void list_own(struct archive *a) {
    char prefix[LAYOUT_KEY_BYTES], first[LAYOUT_KEY_BYTES];
    bool knows_last = a->config.before.node == a->config.self.node;
    layout_segment_key(first, knows_last ? a->config.before : a->config.self, 0);
    memcpy(prefix, first, sizeof prefix);
    *(strchr(prefix, '-') + 1) = 0;
    listing_begin_exact(a, &a->reader.manifests, a->source, prefix, knows_last ? first : NULL);
    limit_listing(&a->reader, &a->reader.manifests);
    a->reader.step = READ_LISTING_OWN;
}

static void note_own_head(struct archive *a, const struct segment_head *head) {
    struct reader *r = &a->reader;
    r->is_closed = head->closed;
    r->by_others = head->closed && !head->by_next;
    r->images_before = segment_images_before(head);
    memcpy(r->upto, head->upto, a->config.shard_count * sizeof *r->upto);
}

/* Fetches the newest segment of the next stream of this node. False: there are no more. Each stream is removed from
 * the list once it is closed. */
static bool next_own(struct archive *a) {
    struct reader *r = &a->reader;
    struct listing *l = &r->manifests;
    uint64_t number;
    while (l->count && (!layout_read_segment_key(bytes_str(l->keys[l->count - 1].key), &r->predecessor, &number) ||
                        replica_id_compare(r->predecessor, a->config.self) == 0 || replica_id_compare(r->predecessor, r->handled) > 0))
        l->count--;
    if (!l->count) return false;
    r->is_closed = r->by_others = false;
    r->images_before = 0;
    r->upto = r->upto ? r->upto : mem_alloc(a->config.shard_count * sizeof *r->upto);
    /* Assume the greatest counter, in case the head cannot be read. */
    for (uint32_t s = 0; s < a->config.shard_count; s++) r->upto[s] = DOT_COUNTER_MAX;
    const struct listed *newest = &l->keys[l->count - 1];
    fetch_get(a, &r->fetch, a->source, newest->key, 0, 0, newest->size);
    r->step = READ_OWN_HEADS;
    return true;
}

/* The current stream is done: go on with the next one. */
static void next_own_stream(struct archive *a) {
    struct listing *l = &a->reader.manifests;
    struct listed last = l->keys[l->count - 1];
    while (l->count && search_same_stream(&l->keys[l->count - 1], &last)) l->count--;
    if (!next_own(a)) begin(a);
}

/* The cluster had given up the process that wrote the data on our disk, and may have forgotten resets of which it
 * never heard. If that process had been alive, it would have found its stream closed and started over. So this one
 * does. */
static void start_over(struct archive *a) {
    archive_log_failure(a, "the cluster declared this node gone while it was down: it drops the data on its disk and resyncs");
    a->config.before = (struct replica_id){0};
    if (a->config.stream_closed) a->config.stream_closed(a->config.arg, a->config.self);
}

/* Closes the stream with a new segment, unless its newest one has closed it already. */
static void close_own_stream(struct archive *a) {
    struct reader *r = &a->reader;
    struct object object;
    struct segment_head head;
    size_t need;
    uint64_t number = 0;
    const struct store_request *q = &r->fetch.request;
    if (q->result == STORE_DONE && object_read_head(buf_bytes(&q->data), &a->config.keys, &object, &need) == STATUS_OK &&
        archive_read_head(a, r->fetch.key, &object, &head)) {
        note_own_head(a, &head);
        segment_head_fini(&head);
    } else if (q->data.len != r->manifests.keys[r->manifests.count - 1].size && !atomic_load(&a->allows_loss)) {
        wait_for_object(a, r->fetch.key); /* the closing segment would say that all writes on the disk are stored */
        return;
    }
    layout_read_segment_key(bytes_str(r->fetch.key), &r->predecessor, &number);
    if (r->by_others && replica_id_compare(r->predecessor, a->config.before) == 0) start_over(a);
    if (r->is_closed) {
        next_own_stream(a);
        return;
    }
    close_stream(a, &r->creation, r->predecessor, number + 1, r->upto, r->images_before);
    r->step = READ_CLOSING;
    if (strcmp(r->creation.key, r->taken) != 0) return;
    archive_log_failure(a, "%s exists, but the store does not list it: that stream stays open", r->taken);
    next_own_stream(a);
}

static void begin(struct archive *a) {
    struct reader *r = &a->reader;
    if (!r->judged && a->config.disk_data_checked) a->config.disk_data_checked(a->config.arg);
    r->judged = true;
    note_applied(a);
    unread_fini(&r->unread);
    r->used = 0;
    r->parts_damaged = r->vanished = r->broken = r->second = r->is_void = r->is_short = r->has_only_parts = false;
    r->end_count = 0;
    for (uint32_t s = 0; s < a->config.shard_count; s++) vclock_fini(&r->stored[s]);
    listing_begin_exact(a, &r->segments, a->source, "segment/", NULL);
    limit_listing(r, &r->segments);
    r->step = READ_LISTING_SEGMENTS;
}

/* Before the first manifest, everything is in segments. They are complete if manifests begin with 1 and each stream with 0. */
bool read_has_all_segments(const struct reader *r) {
    struct replica_id writer, before = {0, 0};
    uint64_t number;
    if (r->oldest > 1) return false;
    for (size_t i = 0; i < r->segments.count; i++) {
        if (!layout_read_segment_key(bytes_str(r->segments.keys[i].key), &writer, &number)) continue;
        if (number > 0 && replica_id_compare(before, writer) != 0) return false;
        before = writer;
    }
    return true;
}

/* True if the store still has all data of the requested time. */
static bool reaches_back(const struct archive *a) { return a->config.source.until_ms == INT64_MAX || a->reader.used || read_has_all_segments(&a->reader); }

/* True if a missing object may have been deleted for a newer manifest. */
static bool may_be_replaced(const struct reader *r) { return !r->again || r->used > r->again_from; }

/* Stops if there is nothing to restore, since that must be a mistake. */
static void check_source(struct archive *a) {
    const struct reader *r = &a->reader;
    if (a->source == &a->config.store) return;
    if (!r->used && !r->segments.count) archive_stop(a, "restore-from has no data");
    else if (!reaches_back(a)) archive_stop(a, "the store of restore-from no longer has the data of restore-to (object-store-keep sets how long data is kept)");
}

static void visit_stream(struct archive *a, size_t from, size_t covered, size_t to) {
    struct reader *r = &a->reader;
    (void)from;
    for (size_t i = covered; i < to; i++) {
        struct replica_id writer;
        uint64_t number;
        struct bytes key = bytes_str(r->segments.keys[i].key);
        if (layout_read_segment_key(key, &writer, &number)) listing_add(&r->sweep.items, key, r->segments.keys[i].size);
    }
}

static bool is_before_checkpoint(const struct reader *r, const struct listed *segment) {
    struct replica_id writer;
    uint64_t number;
    return layout_read_segment_key(bytes_str(segment->key), &writer, &number) && unread_predates_checkpoint(&r->unread, writer, number + 1);
}

/* Leaves out the segments that the checkpoint has made needless. Its floors name most of them, and the search finds them in a store of an
 * earlier release. A full node evicts keys to read a large segment, so it searches in any case. */
static void skip_covered(struct archive *a) {
    struct reader *r = &a->reader;
    bool has_floors = r->used && !r->parts_damaged && r->manifest.floor_count, searches = r->had;
    if (has_floors) {
        bounds_set_floors(&r->segments.bounds, &r->manifest);
        listing_drop_below_bounds(&r->segments);
    }
    for (size_t i = 0; i < r->segments.count && !searches; i++)
        searches = archive_exceeds_buffers(a, r->segments.keys[i].size) || (!has_floors && is_before_checkpoint(r, &r->segments.keys[i]));
    if (!searches || !r->used) return;
    struct vclock *applied = archive_applied(a);
    r->has_only_parts = !r->had;
    if (!r->had) r->had = mem_zero(a->config.shard_count, sizeof *r->had);
    for (uint32_t s = 0; s < a->config.shard_count; s++)
        if (vclock_covers(&applied[s], &r->stored[s])) vclock_join(&r->had[s], &r->stored[s]);
    archive_free_vectors(a, applied);
}

static void read_segments(struct archive *a) {
    struct reader *r = &a->reader;
    r->gaps = r->images = 0;
    r->too_late = (struct replica_id){0};
    r->search.needs_missing = !may_be_replaced(r);
    replay_gaps_fini(&r->left_out);
    sweep_begin(&r->sweep);
    check_source(a);
    if (!r->second) skip_covered(a);
    a->progress = true;
    r->step = r->had ? READ_SEARCHING : READ_SEGMENTS;
    if (r->had) search_begin(&r->search, &r->segments, a->source, r->had);
    else visit_stream(a, 0, 0, r->segments.count);
}

/* Fetches the next older manifest. If there is none, goes on to the segments. */
static void next_manifest(struct archive *a) {
    struct reader *r = &a->reader;
    if (!manifests_fetch(a, &r->fetch, a->source, &r->manifests, &r->next)) {
        if (r->choice.number) { /* an older manifest needs older segments */
            choice_drop_floors(&r->choice);
            begin(a);
            return;
        }
        if (a->config.source.manifest && !r->used)
            archive_stop(a, "manifest %llu does not exist or cannot be read", (unsigned long long)a->config.source.manifest);
        read_segments(a);
        return;
    }
    r->step = READ_MANIFEST;
}

/* Marks the shards of which this node has more than the store. Their images will be sent. */
static void owe_rest(struct archive *a) {
    for (uint32_t s = 0; s < a->config.shard_count; s++) {
        struct shard *shard = a->config.shards[s];
        bool other_store = a->source != &a->config.store;
        shard_borrow(shard);
        const struct vclock *applied = shard_applied(shard);
        static const struct vclock nothing;
        bool owed = !vclock_covers(other_store ? &nothing : &a->reader.stored[s], applied);
        shard_give_back(shard);
        if (owed) archive_owe(a, s);
        pthread_mutex_lock(&a->stream.lock);
        if (!other_store) vclock_join(&a->stream.imaged[s], &a->reader.stored[s]);
        pthread_mutex_unlock(&a->stream.lock);
    }
}

static void wait_for_object(struct archive *a, const char *key) {
    struct reader *r = &a->reader;
    archive_count(a, failures, 1);
    archive_log(a, "%s is missing or damaged, so the restore waits. Put it back, send BGSAVE to a node that has the data, "
                   "or set restore-allow-loss yes to go on without it", key);
    if (r->pause_us < PAUSE_MAX_US) r->pause_us = r->pause_us ? 2 * r->pause_us : PAUSE_US;
    r->again_us = a->now.mono_us + r->pause_us;
    r->again = true;
    r->step = READ_WAITING;
}

/* False if reading must wait for an object. */
static bool settle_losses(struct archive *a) {
    struct reader *r = &a->reader;
    char key[LAYOUT_KEY_BYTES];
    if (archive_phase(a) == ARCHIVE_STOPPED || !unread_find_needed(a, key)) return true;
    if (!atomic_load(&a->allows_loss)) {
        wait_for_object(a, key);
        return false;
    }
    archive_log(a, "%s is skipped (restore-allow-loss)", key);
    a->compactor.given_up = r->unread.objects;
    r->unread.objects = (struct listing){0};
    r->broken = true;
    return true;
}

static bool end(struct archive *a) {
    struct reader *r = &a->reader;
    patch_bases_fini(&r->bases);
    if (r->is_void) {
        begin(a);
        return false;
    }
    if (r->vanished && may_be_replaced(r)) {
        r->again = true;
        r->again_from = r->used;
        archive_count(a, read_again, 1);
        begin(a);
        return false;
    }
    if (r->is_short) {
        bounds_set_ceilings(&r->choice.bounds, &(struct manifest){0}, 0);
        begin(a);
        return false;
    }
    const struct replay_values *values = a->config.values;
    if (!r->refills && values && values->wants_dropped && values->wants_dropped(values->self)) {
        r->refills = true;
        archive_count(a, read_again, 1);
        begin(a);
        return false;
    }
    if (!settle_losses(a)) return false;
    if (r->vanished) damaged(a, "an object", "it is missing, and no newer manifest replaces it");
    const char *why = a->config.all_read ? a->config.all_read(a->config.arg) : NULL;
    if (why) {
        archive_stop(a, "%s", why);
        return false;
    }
    if (a->source == &a->config.store) streams_were_read(a);
    owe_rest(a);
    count_gaps_left(a);
    if (r->broken) archive_save(a); /* a checkpoint of this node repairs the store */
    return true;
}

static uint64_t bytes_from(const struct listing *l, size_t first) {
    uint64_t bytes = 0;
    for (size_t i = first; i < l->count; i++) bytes += l->keys[i].size;
    return bytes;
}

uint64_t read_bytes_left(const struct reader *r) {
    uint64_t segments = r->step == READ_PARTS || r->step == READ_SEARCHING ? bytes_from(&r->segments, 0) : 0;
    return segments + (r->step == READ_PARTS || r->step == READ_SEGMENTS ? bytes_from(&r->sweep.items, r->sweep.visited) : 0);
}

/* A restored cluster needs a store without objects of another one. */
static bool is_empty(struct archive *a, const struct listing *l) {
    if (!l->count) return true;
    archive_stop(a, "object-store already has objects (%s): to restore, choose an empty one with another URL or prefix", l->keys[0].key);
    return false;
}

static void choose(struct archive *a) {
    choice_begin(a);
    a->reader.step = READ_CHOOSING;
}

static bool is_long(const struct listing *segments) { return segments->takes_one_page && segments->has_gap; }

static bool is_too_late(const struct reader *r, const struct listed *manifest) {
    uint64_t number;
    return r->choice.too_late && (!layout_read_manifest_key(bytes_str(manifest->key), &number) || number >= r->choice.too_late);
}

bool read_step(struct archive *a) {
    struct reader *r = &a->reader;
    switch (r->step) {
    case READ_BEGIN:
        if (a->source == &a->config.store) {
            r->handled = (struct replica_id){UINT64_MAX, UINT64_MAX};
            list_own(a);
            break;
        }
        listing_begin(a, &r->manifests, &a->config.store, "segment/");
        r->manifests.takes_one_page = true;
        r->step = READ_CHECKING;
        break;
    case READ_WAITING:
        if (a->now.mono_us < r->again_us && !atomic_load(&a->allows_loss)) break;
        if (r->judged) begin(a);
        else list_own(a);
        break;
    case READ_CHECKING:
        if (!listing_over(a, &r->manifests) || !is_empty(a, &r->manifests)) break;
        if (a->config.source.manifest || a->config.source.until_ms != INT64_MAX) choose(a);
        else begin(a);
        break;
    case READ_CHOOSING:
        if (!choice_over(a)) break;
        if (r->judged || a->source != &a->config.store) begin(a);
        else list_own(a);
        break;
    case READ_LISTING_OWN:
        if (!listing_over(a, &r->manifests)) break;
        if (is_long(&r->manifests)) choose(a);
        else if (!next_own(a)) begin(a);
        break;
    case READ_OWN_HEADS:
        if (fetch_over(a, &r->fetch)) close_own_stream(a);
        break;
    case READ_CLOSING:
        if (!creation_over(a, &r->creation)) break;
        if (r->creation.state == CREATION_TAKEN) { /* the segment that was on its way has arrived */
            memcpy(r->taken, r->creation.key, sizeof r->taken);
            r->handled = r->predecessor; /* streams are handled from the last to the first */
            list_own(a);
            break;
        }
        archive_count(a, closed, 1);
        next_own_stream(a);
        break;
    case READ_LISTING_SEGMENTS:
        if (!listing_over(a, &r->segments)) break;
        if (is_long(&r->segments)) {
            choose(a);
            break;
        }
        manifests_list(a, &r->manifests, a->source, r->choice.number);
        r->step = READ_LISTING;
        break;
    case READ_LISTING:
        if (!listing_over(a, &r->manifests)) break;
        r->next = r->manifests.count;
        r->oldest = 0;
        for (size_t i = 0; i < r->next && !r->oldest; i++)
            if (!layout_read_manifest_key(bytes_str(r->manifests.keys[i].key), &r->oldest)) r->oldest = 0;
        while (r->next && is_too_late(r, &r->manifests.keys[r->next - 1])) r->next--;
        next_manifest(a);
        break;
    case READ_MANIFEST:
        if (!fetch_over(a, &r->fetch)) break;
        sweep_begin(&r->sweep);
        if (!take_manifest(a, &r->fetch)) {
            next_manifest(a);
            break;
        }
        if (!r->used) r->used = r->manifest.number;
        r->parts_damaged = false;
        r->step = READ_PARTS;
        a->progress = true;
        break;
    case READ_PARTS:
        if (!sweep_over(a, &r->sweep, a->source, STORE_GET, visit_part)) break;
        if (a->config.source.manifest) return end(a);
        if (r->parts_damaged && !(r->vanished && may_be_replaced(r))) next_manifest(a);
        else read_segments(a);
        break;
    case READ_SEARCHING:
        if (!search_over(a, &r->search, visit_stream, saw_searched)) break;
        r->vanished = r->vanished || r->search.vanished;
        r->step = READ_SEGMENTS;
        a->progress = true;
        break;
    case READ_SEGMENTS:
        if (!sweep_over(a, &r->sweep, a->source, STORE_GET, visit_segment)) break;
        if (!r->gaps || !r->images || r->second) return end(a);
        r->second = true;
        read_segments(a);
        break;
    }
    return false;
}
