/* Stores this node's own writes as segments.
 *
 *   a client writes -> the shard is dirty -> capture -> pending -> create_segment, about every segment_us -> the store
 *                                               \-> owed: there is too much, or the shard's log no longer has the writes.
 *                                                   An image of the whole shard goes into the segment instead
 *
 * Writes are captured before peers hear of them (archive_capture), or when a segment is made. Only one segment is
 * uploaded at a time, so the stream has no gaps. A segment has all tied shards of a command, or none (lattice/replication/ties.h).
 *
 * If the segment's place is taken by another object, either the cluster has given up this node and closed its stream,
 * or a second copy of this process is running. */
#include "lattice/eviction/lacked.h"
#include "lattice/replication/ties.h"
#include "persist/archive/state.h"

#define LIST_LAG_US 60000000
#define RELIEVE_US 100000
#define SLOW_US 10000 /* a shard that a slow script has is tried again after so long */
#define LIST_AGAIN_US 1000000
#define TELL_US 60000000
#define LAST_BYTES_MAX 65536u /* a larger last segment is followed by an empty one, so that it can be deleted */

static uint64_t bit_of(uint32_t shard) { return UINT64_C(1) << (shard % 64); }

static size_t waiting_bytes(const struct stream *s) { return s->batch_bytes + s->pending.wire.body.len - s->pending.empty; }

size_t stream_waiting_bytes(struct archive *a) {
    pthread_mutex_lock(&a->stream.lock);
    size_t bytes = waiting_bytes(&a->stream);
    pthread_mutex_unlock(&a->stream.lock);
    return bytes;
}

bool stream_is_idle(struct archive *a) {
    return !a->stream.in_flight && !a->stream.closed && !atomic_load(&a->stream.any_owed) && !atomic_load(&a->any_dirty) && !stream_waiting_bytes(a) &&
           !atomic_load(&a->wanted.own_us) && !atomic_load(&a->stream.unlisted_us);
}

static void owe(struct stream *s, uint32_t shard) {
    s->owed[shard / 64] |= bit_of(shard);
    atomic_store(&s->any_owed, true);
}

void archive_owe(struct archive *a, uint32_t shard) {
    pthread_mutex_lock(&a->stream.lock);
    owe(&a->stream, shard);
    pthread_mutex_unlock(&a->stream.lock);
}

uint32_t stream_owed_shards(struct archive *a) {
    uint32_t count = 0;
    pthread_mutex_lock(&a->stream.lock);
    for (uint32_t at = 0; at < a->config.shard_count; at += 64) count += (uint32_t)__builtin_popcountll(a->stream.owed[at / 64]);
    pthread_mutex_unlock(&a->stream.lock);
    return count;
}

/* True if `pending` has only a part of a command. *shard then has more of it. Call with the stream's lock. */
static bool lacks_tied(const struct archive *a, uint32_t *shard) {
    for (uint32_t at = 0; at < a->config.shard_count; at += 64) {
        if (!a->stream.tied[at / 64]) continue;
        *shard = at + (uint32_t)__builtin_ctzll(a->stream.tied[at / 64]);
        return true;
    }
    return false;
}

/* Makes a batch of `pending`. Call with the stream's lock. */
static void end_batch(struct archive *a) {
    struct stream *s = &a->stream;
    size_t bytes = a->config.shard_count * sizeof *s->flushed;
    s->batches = mem_realloc(s->batches, (s->batch_count + 1) * sizeof *s->batches);
    s->batches[s->batch_count++] = (struct batch){s->pending, memcpy(mem_alloc(bytes), s->flushed, bytes)};
    s->batch_bytes += s->pending.wire.body.len;
    replay_deltas_begin(&s->pending, &a->shards);
}

void stream_drop_waiting(struct archive *a) {
    struct stream *s = &a->stream;
    for (size_t i = 0; i < s->batch_count; i++) {
        wire_fini(&s->batches[i].deltas.wire);
        mem_free(s->batches[i].upto);
    }
    mem_free(s->batches);
    s->batches = NULL;
    s->batch_count = s->batch_bytes = 0;
    wire_fini(&s->pending.wire);
}

/* Copies the shard's own writes since the last time into `pending`. If the shard's log no longer has them, or too
 * much is waiting, the shard is marked as owed, which costs no memory. Call with the shard's lock. */
static void capture(struct archive *a, uint32_t shard, bool even_if_full) {
    struct stream *s = &a->stream;
    pthread_mutex_lock(&s->lock);
    uint64_t after = s->flushed[shard];
    size_t before = waiting_bytes(s);
    uint64_t room = archive_waiting_bytes(a) * (s->tied[shard / 64] & bit_of(shard) ? 2 : 1);
    bool owed = s->owed[shard / 64] & bit_of(shard), full = before + s->pending.empty >= room;
    if (!owed && after < shard_own(a->config.shards[shard])) {
        if (s->pending.wire.body.len - s->pending.empty >= a->config.segment_bytes && !lacks_tied(a, &(uint32_t){0})) end_batch(a);
        if (full && !even_if_full && !atomic_load(&s->any_owed)) atomic_store(&s->overflowed, true);
        feed_set_series(a->config.shards[shard], s->series.after[shard]);
        if (archive_shard_is_large(a, shard)) replay_reserve(a->config.shards[shard], &s->pending.wire.body);
        bool reached = (!full || even_if_full) && replay_deltas_add_locked(&s->pending, &a->shards, shard, FEED_STORE, &after);
        s->series.base_bytes += feed_take_base_bytes(a->config.shards[shard]);
        if (reached) s->flushed[shard] = after;
        else owe(s, shard);
    }
    if (s->owed[shard / 64] & bit_of(shard)) feed_owe(a->config.shards[shard], FEED_STORE);
    s->tied[shard / 64] &= ~bit_of(shard);
    shard_untie(a->config.shards[shard], FEED_STORE, s->tied);
    bool fills = before < archive_segment_bytes(a) && waiting_bytes(s) >= archive_segment_bytes(a);
    pthread_mutex_unlock(&s->lock);
    if (fills && a->config.wake) a->config.wake(a->config.wake_arg);
}

void archive_capture(struct archive *a, uint32_t shard) { capture(a, shard, false); }

static void meet_script(struct archive *a) {
    a->stream.retry_us = a->now.mono_us + SLOW_US;
    if (!a->stream.slow_since_us) a->stream.slow_since_us = a->now.mono_us;
}

/* Through its ties, an endless script would keep all writes from the store. */
static bool may_await_script(const struct archive *a) {
    return !a->stream.slow_since_us || a->now.mono_us - a->stream.slow_since_us < TIED_SCRIPT_MS * INT64_C(1000);
}

/* Captures the shard and those that are tied to it, and takes them out of the set `marks`, if there is one. False: a slow script has one. */
static bool capture_tied(struct archive *a, uint32_t shard, uint64_t *marks) {
    struct tied tied;
    bool has_all = tied_lock_all(&tied, a->config.shards[shard], FEED_STORE);
    for (uint32_t i = 0; i < tied.count; i++) {
        uint32_t index = tied.shards[i];
        if (has_all || !may_await_script(a)) capture(a, index, i == 0);
        else archive_dirty(a, index);
        if (marks) marks[index / 64] &= ~bit_of(index);
        shard_unlock(a->config.shards[index]);
    }
    return has_all;
}

static void capture_dirty(struct archive *a, uint32_t index, uint64_t *marks) {
    struct shard *shard = a->config.shards[index];
    if (!shard_is_tied(shard, FEED_STORE) && shard_try_lock(shard)) {
        capture(a, index, true);
        shard_unlock(shard);
    } else if (!shard_ties(shard) || !capture_tied(a, index, marks)) {
        archive_dirty(a, index);
        meet_script(a);
    }
}

/* Takes the stream's lock at a moment when the oldest waiting writes are whole commands. False: a slow script has the rest of one. */
static bool lock_when_whole(struct archive *a) {
    for (uint32_t shard;;) {
        pthread_mutex_lock(&a->stream.lock);
        if (a->stream.batch_count || !lacks_tied(a, &shard)) return true;
        pthread_mutex_unlock(&a->stream.lock);
        if (!capture_tied(a, shard, NULL)) break;
    }
    meet_script(a);
    if (may_await_script(a)) return false;
    pthread_mutex_lock(&a->stream.lock);
    memset(a->stream.tied, 0, (a->config.shard_count + 63) / 64 * sizeof *a->stream.tied);
    return true;
}

bool archive_may_forget(struct archive *a, uint32_t shard, const struct vclock *unstored, bool insists) {
    struct stream *s = &a->stream;
    pthread_mutex_lock(&s->lock);
    bool may = s->owed[shard / 64] & bit_of(shard) || (unstored && vclock_covers(&s->imaged[shard], unstored));
    if (!may && insists) owe(s, shard);
    if (s->owed[shard / 64] & bit_of(shard)) feed_owe(a->config.shards[shard], FEED_STORE);
    pthread_mutex_unlock(&s->lock);
    if (!may && !insists && !atomic_load(&a->hurries)) archive_hurry(a);
    return may || insists;
}

/* A shard's log keeps each write until it is captured. On a node without peers only segments capture, and these may wait for long. */
void stream_relieve_logs(struct archive *a) {
    if (!atomic_load(&a->memory_bytes) || !atomic_load(&a->any_dirty) || a->now.mono_us - a->stream.relieved_us < RELIEVE_US) return;
    a->stream.relieved_us = a->now.mono_us;
    for (uint32_t i = 0; i < a->config.shard_count; i++) {
        if (!shard_try_lock(a->config.shards[i])) continue;
        if (shard_log_bytes(a->config.shards[i]) > archive_segment_bytes(a) / a->config.shard_count) capture(a, i, false);
        shard_unlock(a->config.shards[i]);
    }
}

/* Captures the writes of dirty shards until there are enough for a segment. The other shards stay dirty since
 * since_us. True if there are any. */
static bool gather(struct archive *a, int64_t since_us) {
    uint32_t count = a->config.shard_count, first = a->stream.next_dirty;
    uint64_t *marks = mem_alloc((count + 63) / 64 * sizeof *marks);
    size_t bytes = 0;
    bool rest = false;
    atomic_store(&a->dirty_us, 0); /* in this order: archive_dirty sets both if any_dirty is false */
    atomic_store(&a->any_dirty, false);
    for (uint32_t at = 0; at < count; at += 64) marks[at / 64] = lanes_take_marks(&a->dirty, at / 64);
    for (uint32_t i = 0; i < count; i++) {
        uint32_t index = (first + i) % count;
        if (!(marks[index / 64] & bit_of(index))) continue;
        if (bytes >= archive_segment_bytes(a)) {
            archive_dirty(a, index);
            if (!rest) a->stream.next_dirty = index;
            rest = true;
            continue;
        }
        capture_dirty(a, index, marks);
        bytes = stream_waiting_bytes(a);
    }
    if (rest || a->stream.retry_us > a->now.mono_us) atomic_store(&a->dirty_us, since_us);
    mem_free(marks);
    return rest;
}

/* Moves the oldest waiting writes into the segment. False: the node has started over, so the segment belongs to the old replica. Or a slow
 * script is in the way. */
static bool take_pending(struct archive *a, struct segment_head *head, struct buf *body, bool *is_all) {
    struct stream *s = &a->stream;
    size_t before = body->len;
    if (!lock_when_whole(a)) return false;
    if (atomic_load(&a->reset)) {
        pthread_mutex_unlock(&s->lock);
        return false;
    }
    if ((*is_all = !s->batch_count)) end_batch(a);
    struct batch batch = s->batches[0];
    size_t bytes = batch.deltas.wire.body.len;
    memmove(s->batches, s->batches + 1, --s->batch_count * sizeof *s->batches);
    s->batch_bytes -= bytes;
    if (*is_all && bytes <= KEPT_SEGMENTS * archive_segment_bytes(a)) buf_reserve(&s->pending.wire.body, bytes); /* the next segment will probably have the same size */
    head->series = series_add(&s->series, head->number, bytes, a->now.mono_us);
    if (*is_all && series_is_over(&s->series, a->config.series_us, a->now.mono_us)) series_end(&s->series, s->flushed, a->config.shard_count);
    pthread_mutex_unlock(&s->lock);
    head->upto = batch.upto;
    size_t begun = object_record_begin(body, OBJECT_DELTAS);
    if (replay_deltas_end(&batch.deltas, body)) object_record_end(body, begun);
    else body->len = before;
    return true;
}

void archive_end_image(struct archive *a, struct buf *body, size_t begun, struct packed_text *tail, uint32_t shard, struct vclock *applied) {
    size_t bytes = body->len + tail->plain_bytes;
    if (bytes <= a->config.image_bytes_max) {
        object_record_end_with(body, begun, tail->plain_bytes);
        return;
    }
    archive_log_failure(a, "the %zu bytes of shard %u do not fit into one object: they are not stored until the shard is smaller", bytes - begun, shard);
    object_record_drop(body, begun);
    packed_text_fini(tail);
    vclock_fini(applied);
}

/* Adds an image of the shard to the segment. False: the node has started over. */
static bool add_image(struct archive *a, uint32_t shard, struct segment_head *head, struct buf *body) {
    struct stream *s = &a->stream;
    head->images = mem_realloc(head->images, (head->image_count + 1) * sizeof *head->images);
    struct segment_image *one = &head->images[head->image_count++];
    *one = (struct segment_image){.shard = shard};
    size_t begun = object_record_begin(body, OBJECT_IMAGE);
    struct replay_slices slices = {0};
    if (archive_shard_is_large(a, shard)) mem_purge();
    while (!replay_slice_memory(&a->shards, shard, &slices, REPLAY_SLICE_ELEMENTS, &one->applied))
        if (a->config.pause) a->config.pause();
    bool lacks_own = shard_lacks_own_beyond(a->config.shards[shard], head->upto[shard]);
    pthread_mutex_lock(&s->lock);
    bool ours = !atomic_load(&a->reset);
    if (ours) {
        s->owed[shard / 64] &= ~bit_of(shard);
        s->flushed[shard] = s->series.after[shard] = shard_own(a->config.shards[shard]);
        for (size_t i = 0; i < s->batch_count; i++) s->batches[i].upto[shard] = s->flushed[shard];
        vclock_join(&s->imaged[shard], shard_applied(a->config.shards[shard]));
    }
    pthread_mutex_unlock(&s->lock);
    if (ours) feed_hold(a->config.shards[shard], FEED_STORE, shard_own(a->config.shards[shard]));
    shard_unlock(a->config.shards[shard]);
    while (!replay_write_slice(&a->shards, shard, &slices, 0, body, NULL)) continue;
    s->tail = slices.tail;
    archive_end_image(a, body, begun, &s->tail, shard, &one->applied);
    uint64_t own = vclock_get(&one->applied, a->self_index); /* 0 if the image was too large */
    lacks_own = lacks_own || slices.has_unread;
    if (ours && lacks_own) wanted_add(a, shard, a->self_index, own);
    VCLOCK_EACH(e, &one->applied)
        if (ours && slices.has_unread) wanted_add(a, shard, e->replica, e->counter);
    if (slices.has_ghosts) { /* the writers of other values answer for them */
        vclock_fini(&one->applied);
        if (own && !lacks_own) vclock_raise(&one->applied, a->self_index, own);
    }
    if (ours && own) head->upto[shard] = own;
    return ours;
}

static bool is_owed(struct stream *s, uint32_t shard) {
    pthread_mutex_lock(&s->lock);
    bool owed = s->owed[shard / 64] & bit_of(shard);
    pthread_mutex_unlock(&s->lock);
    return owed;
}

static void gather_owed(struct archive *a, struct segment_head *head, struct buf *body) {
    struct stream *s = &a->stream;
    atomic_store(&s->any_owed, false);
    uint32_t first = s->next_owed;
    size_t least = body->len + archive_segment_bytes(a) / 2; /* images have room however many writes there are */
    s->next_owed = 0;
    for (uint32_t i = 0; i < a->config.shard_count; i++) {
        uint32_t shard = (first + i) % a->config.shard_count;
        if (!is_owed(s, shard)) continue;
        bool is_slow = shard_is_slow(a->config.shards[shard]);
        if (is_slow) s->retry_us = a->now.mono_us + atomic_load(&a->segment_us);
        if (is_slow || !archive_segment_may_image(a, shard)) {
            atomic_store(&s->any_owed, true);
            continue;
        }
        if (s->tail.plain_bytes || (body->len >= archive_segment_bytes(a) && body->len >= least)) {
            s->next_owed = shard;
            atomic_store(&s->any_owed, true);
            return;
        }
        if (add_image(a, shard, head, body)) continue;
        atomic_store(&s->any_owed, true);
        return;
    }
}

static void create_segment(struct archive *a, const struct segment_head *head, struct buf *body) {
    struct stream *s = &a->stream;
    char key[LAYOUT_KEY_BYTES];
    struct buf text = {0};
    segment_head_write(head, a->config.replicas, &text);
    layout_segment_key(key, head->writer, s->number++);
    creation_begin_taking(a, &s->creation, key, OBJECT_SEGMENT, buf_bytes(&text), body, &s->tail);
    s->in_flight = true;
    buf_fini(&text);
}

uint64_t stream_shorten_end(struct archive *a) {
    struct stream *s = &a->stream;
    s->force_next = s->force_next || s->bytes > LAST_BYTES_MAX;
    return s->number + s->force_next;
}

bool stream_has_stored(struct archive *a, uint64_t segments) { return a->stream.number - a->stream.in_flight >= segments; }

/* True if owed images may be sent. At the start they wait until the cluster had time to say that the data must be
 * dropped. */
static bool may_send_owed(struct archive *a) {
    if (!atomic_load(&a->stream.any_owed) || (a->now.mono_us < a->settled_us && !atomic_load(&a->flushing))) return false;
    bool may = a->compactor.turn != TURN_HELD;
    for (uint32_t i = 0; !may && i < a->config.shard_count; i++) may = is_owed(&a->stream, i) && archive_segment_may_image(a, i);
    return may;
}

/* Collects what the segment will contain. True: there is something to send. */
static bool fill_segment(struct archive *a, struct segment_head *head, struct buf *body, struct buf *members) {
    bool is_all;
    if (!take_pending(a, head, body, &is_all)) return false;
    bool owes = is_all && may_send_owed(a);
    /* Large deltas would be copied beside an image, so images wait for the next segment, but only once. */
    a->stream.skips_images = owes && !a->stream.skips_images && archive_exceeds_buffers(a, body->len);
    if (owes && !a->stream.skips_images) {
        atomic_store(&a->stream.sending_owed, true);
        gather_owed(a, head, body);
    }
    pthread_mutex_lock(&a->lock);
    if (a->members_new) buf_put_bytes(members, buf_bytes(&a->members));
    a->sending_members = a->members_new;
    a->members_new = false;
    pthread_mutex_unlock(&a->lock);
    head->members = buf_bytes(members);
    return body->len || members->len || a->stream.force_next;
}

/* No segment is under way any more. Gossip forgets no resets, and retires no replica, while these are set. */
static void end_sending(struct archive *a) {
    pthread_mutex_lock(&a->lock);
    a->sending_members = false;
    pthread_mutex_unlock(&a->lock);
    atomic_store(&a->stream.sending_owed, false);
}

/* True if it has left dirty shards for the next one. */
static bool send_segment(struct archive *a) {
    struct stream *s = &a->stream;
    struct segment_head head = {.writer = a->config.self, .number = s->number, .made_ms = a->now.wall_ms, .shard_count = a->config.shard_count,
                                .images_before = s->images_before};
    struct buf *body = &s->body, members = {0};
    int64_t since_us = atomic_load(&a->out_us); /* the time of what was left over */
    if (!since_us) since_us = atomic_load(&a->dirty_us);
    if (!since_us) since_us = a->now.mono_us;
    atomic_store(&a->out_us, since_us);
    bool has_rest = gather(a, since_us);
    if (fill_segment(a, &head, body, &members)) {
        create_segment(a, &head, body);
        memcpy(s->sending, head.upto, a->config.shard_count * sizeof *s->sending);
        s->images_before = segment_images_before(&head);
        s->force_next = false;
        s->shows_series = head.series != 0;
    } else {
        end_sending(a); /* the last segment may have taken along what was owed while it was made */
        if (!atomic_load(&s->any_owed) && s->retry_us <= a->now.mono_us) atomic_store(&a->out_us, 0);
    }
    if (s->retry_us <= a->now.mono_us) s->slow_since_us = 0;
    archive_count(a, segment_images, head.image_count);
    head.members = (struct bytes){0};
    segment_head_fini(&head);
    buf_fini(&members);
    buf_empty(body, KEPT_SEGMENTS * archive_segment_bytes(a));
    return has_rest;
}

/* Garbage is kept while the last segment belongs to a series. So a stream that falls silent ends its series with empty segments. */
static bool must_show_end(struct archive *a) {
    struct stream *s = &a->stream;
    if (!s->shows_series) return false;
    pthread_mutex_lock(&s->lock);
    int64_t at_us = s->series.first ? s->series.began_us + a->config.series_us : s->next_us;
    pthread_mutex_unlock(&s->lock);
    if (a->now.mono_us < at_us) archive_wake_by(a, at_us);
    return a->now.mono_us >= at_us;
}

/* True if a segment should be made now. A flush or a large amount of waiting writes does not wait for segment_us. */
static bool is_due(struct archive *a) {
    struct stream *s = &a->stream;
    if (a->now.mono_us < s->retry_us) {
        archive_wake_by(a, s->retry_us);
        return false;
    }
    pthread_mutex_lock(&a->lock);
    bool any = a->members_new;
    pthread_mutex_unlock(&a->lock);
    s->force_next = s->force_next || must_show_end(a);
    if (s->force_next) return true;
    bool hurries = atomic_exchange(&a->hurries, false);
    size_t pending = stream_waiting_bytes(a);
    if (!any && !pending && !atomic_load(&a->any_dirty) && !may_send_owed(a)) return false;
    if (a->now.mono_us < s->next_us && !hurries && !atomic_load(&a->flushing) && pending < archive_segment_bytes(a)) {
        archive_wake_by(a, s->next_us);
        return false;
    }
    return true;
}

/* Another object has the name of our segment: either the cluster closed our stream, or a copy of this process is
 * running. False: the store's answer shows neither. */
static bool examine_other_segment(struct archive *a) {
    struct stream *s = &a->stream;
    struct object object;
    struct segment_head head;
    size_t need;
    const struct store_request *r = &s->fetch.request;
    bool closed = false, is_foreign = r->result == STORE_TOO_LARGE;
    if (r->result == STORE_DONE && object_read_head(buf_bytes(&r->data), &a->config.keys, &object, &need) == STATUS_OK &&
        archive_read_head(a, s->creation.key, &object, &head)) {
        closed = head.closed;
        is_foreign = memcmp(r->data.data + OBJECT_NONCE_AT, s->creation.nonce, OBJECT_NONCE_BYTES) != 0;
        segment_head_fini(&head);
    }
    if (!is_foreign) return false;
    if (!closed) {
        archive_stop(a, "another process wrote %s: two copies of this process are running, perhaps from a snapshot of a virtual machine", s->creation.key);
        if (a->config.stream_taken) a->config.stream_taken(a->config.arg);
        return true;
    }
    s->closed = true; /* stays set until archive_reset */
    s->in_flight = false;
    archive_log_failure(a, "other nodes closed the stream of this node: the cluster has declared it gone");
    if (a->config.stream_closed) a->config.stream_closed(a->config.arg, a->config.self);
    return true;
}

/* True once the segment that was being uploaded is stored. */
static bool has_arrived(struct archive *a) {
    struct stream *s = &a->stream;
    if (s->fetch.state != FETCH_IDLE) {
        if (!fetch_over(a, &s->fetch)) return false;
        bool is_clear = s->stale || examine_other_segment(a);
        fetch_fini(&s->fetch);
        if (!is_clear) {
            creation_repeat(a, &s->creation);
            return false;
        }
    } else if (!creation_over(a, &s->creation)) {
        return false;
    } else if (s->creation.state == CREATION_TAKEN && !s->stale) {
        fetch_get(a, &s->fetch, &a->config.store, s->creation.key, 0, 0, OBJECT_HEAD_BYTES_MAX);
        return false;
    } else if (!s->stale) {
        if (a->config.awaits_listing && s->number == 1) atomic_store(&s->unlisted_us, a->now.mono_us | 1);
        a->progress = true;
        for (uint32_t i = 0; i < a->config.shard_count; i++) atomic_store(&s->stored[i], s->sending[i]);
        archive_count(a, segments, 1);
        archive_count(a, segment_bytes, s->creation.object.len);
        s->bytes = s->creation.object.len;
    }
    s->in_flight = s->stale = false;
    buf_empty(&s->creation.object, KEPT_SEGMENTS * archive_segment_bytes(a));
    end_sending(a);
    pthread_mutex_lock(&s->lock);
    bool has_old_writes = s->batch_count || atomic_load(&s->any_owed);
    pthread_mutex_unlock(&s->lock);
    if (!has_old_writes) atomic_store(&a->out_us, 0);
    return true;
}

static void tell_overflow(struct archive *a) {
    struct stream *s = &a->stream;
    if (!atomic_exchange(&s->overflowed, false) || (s->told_us && a->now.mono_us - s->told_us < TELL_US)) return;
    s->told_us = a->now.mono_us;
    if (a->config.note) a->config.note(a->config.arg, "more writes wait than fit into memory: the store will catch up by whole shards");
}

static void await_listing(struct archive *a) {
    struct stream *s = &a->stream;
    char first[LAYOUT_KEY_BYTES];
    if (!atomic_load(&s->unlisted_us) || a->now.mono_us < s->list_at_us) return;
    layout_segment_key(first, a->config.self, 0);
    if (!s->lists) listing_begin_row(a, &s->own, &a->config.store, first, false);
    if ((s->lists = !listing_over(a, &s->own))) return;
    int64_t waited_us = a->now.mono_us - atomic_load(&s->unlisted_us);
    if (s->own.count && layout_same_row(s->own.keys->key, first)) atomic_store(&s->unlisted_us, 0);
    else s->list_at_us = a->now.mono_us + LIST_AGAIN_US;
    if (!s->own.count && waited_us > LIST_LAG_US) { /* the store may have been emptied */
        s->force_next = true;
        s->list_at_us += LIST_LAG_US;
    }
    listing_fini(&s->own);
}

void stream_step(struct archive *a) {
    struct stream *s = &a->stream;
    tell_overflow(a);
    await_listing(a);
    if ((s->in_flight && !has_arrived(a)) || s->closed || !claim_is_fresh(a) || !is_due(a)) return;
    int64_t interval_us = atomic_load(&a->segment_us);
    bool more = send_segment(a) || may_send_owed(a) || s->creation.object.len >= archive_segment_bytes(a);
    s->next_us = a->now.mono_us + (more ? 0 : interval_us);
    a->progress = true;
}
