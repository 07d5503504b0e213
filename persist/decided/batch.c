#include "persist/decided/batch.h"

#include "core/minmax.h"

static bool read_delta(const struct batch_reader *r, struct bytes delta) {
    struct shard *shard = r->to->shards[0];
    struct wire_reader reader;
    if (wire_open(&reader, delta, r->to->replicas) != STATUS_OK) return false;
    shard_lock(shard);
    enum status status = shard_read_delta(shard, &reader, *r->time_ms);
    shard_stable(shard, shard_applied(shard));
    shard_unlock(shard);
    wire_close(&reader);
    return status == STATUS_OK;
}

void batch_clear(const struct batch_reader *r) {
    struct shard *shard = r->to->shards[0];
    uint32_t self;
    if (r->own) snapshot_writer_free(r->own);
    shard_lock(shard);
    shard_reset(shard, replicas_intern(r->to->replicas, r->self, &self) == STATUS_OK ? self : shard_self(shard));
    shard_unlock(shard);
}

static bool read_rule(const struct batch_reader *r, struct bytes part) {
    struct unpacker u = {part, false};
    if (!r->rule) return true;
    *r->rule_number = unpack_number(&u);
    buf_set(r->rule, u.rest);
    return !u.bad;
}

static bool read_outcome(const struct batch_reader *r, struct bytes part) {
    struct unpacker u = {part, false};
    if (r->events && unpack_number(&u) == ORIGIN_OF_EVENTS) buf_put_bytes(r->events, u.rest);
    return true;
}

static bool apply_part(const struct batch_reader *r, enum batch_part kind, struct bytes text) {
    return (kind == PART_OUTCOME ? read_outcome : kind == PART_DELTA ? read_delta : read_rule)(r, text);
}

/* ---------------------------------------------------------------- streaming
 * These functions return how many bytes they have used. Malformed bytes look like incomplete ones: they are left over at the end. */

static size_t use_time(struct batch_stream *s, const struct batch_reader *r, struct bytes bytes) {
    struct unpacker u;
    *r->time_ms = max_i64(*r->time_ms, batch_open(&u, bytes));
    s->has_time = !u.bad;
    return u.bad ? 0 : bytes.len - u.rest.len;
}

static size_t use_image(struct batch_stream *s, const struct batch_reader *r, struct bytes bytes) {
    struct shard *shard = r->to->shards[0];
    bytes.len = min_u64(bytes.len, s->image_bytes);
    shard_lock(shard);
    size_t used = image_read_more(&s->image, shard, bytes);
    if (bytes.len == s->image_bytes) {
        s->is_invalid = !image_read_end(&s->image, shard, bytes_of(bytes.data + used, bytes.len - used), *r->time_ms);
        image_reader_fini(&s->image);
        used = bytes.len;
    }
    shard_unlock(shard);
    s->image_bytes -= used;
    return used;
}

static size_t use_part(struct batch_stream *s, const struct batch_reader *r, struct bytes bytes) {
    struct unpacker u = {bytes, false};
    enum batch_part kind;
    struct bytes text;
    if (unpack_number(&u) == PART_IMAGE) {
        if (!(s->image_bytes = unpack_number(&u))) return 0;
        batch_clear(r);
    } else {
        u = (struct unpacker){bytes, false};
        if (!batch_next(&u, &kind, &text)) return 0;
        s->is_invalid = !apply_part(r, kind, text);
    }
    return bytes.len - u.rest.len;
}

void batch_stream_feed(struct batch_stream *s, const struct batch_reader *r, struct bytes piece) {
    bool has_pending = s->pending.len;
    if (s->is_invalid) return;
    if (has_pending) buf_put_bytes(&s->pending, piece);
    struct bytes rest = has_pending ? buf_bytes(&s->pending) : piece;
    for (size_t used = 1; used && rest.len && !s->is_invalid; rest = bytes_of(rest.data + used, rest.len - used))
        used = (!s->has_time ? use_time : s->image_bytes ? use_image : use_part)(s, r, rest);
    if (!has_pending)
        buf_put_bytes(&s->pending, rest);
    else if (rest.len < s->pending.len)
        buf_drop_front(&s->pending, s->pending.len - rest.len);
}

bool batch_stream_end(struct batch_stream *s) {
    bool is_good = s->has_time && !s->is_invalid && !s->pending.len && !s->image_bytes;
    image_reader_fini(&s->image);
    buf_fini(&s->pending);
    *s = (struct batch_stream){0};
    return is_good;
}

bool batch_apply(const struct batch_reader *r, struct bytes batch) {
    struct batch_stream s = {0};
    batch_stream_feed(&s, r, batch);
    return batch_stream_end(&s);
}

bool batch_apply_spool(const struct batch_reader *r, struct spool *batch) {
    struct batch_stream s = {0};
    struct buf chunk = {0};
    for (size_t i = 0; i < spool_chunks(batch) && !s.is_invalid; i++, chunk.len = 0) {
        s.is_invalid = !spool_read(batch, i, &chunk);
        batch_stream_feed(&s, r, buf_bytes(&chunk));
    }
    buf_fini(&chunk);
    return batch_stream_end(&s) || !spool_bytes(batch);
}

/* --------------------------------------------------------- snapshot writer */

struct snapshot_writer {
    struct shard *shard;
    size_t elements;
    struct spool_config config;
    struct wire_writer wire;
    struct image *image;
    struct spool *slices, *result; /* `result` is NULL during the first pass */
    size_t copied;                 /* slices copied so far */
    struct buf front, slice, kept;
};

static void begin(struct snapshot_writer *w) {
    w->image = image_begin(w->shard, &w->wire, w->elements, false);
    w->slices = spool_new(&w->config);
}

struct snapshot_writer *snapshot_writer_new(const struct replay *from, size_t elements, const struct spool_config *config) {
    struct snapshot_writer *w = mem_alloc(sizeof *w);
    *w = (struct snapshot_writer){from->shards[0], elements, .config = *config};
    wire_init(&w->wire, from->replicas);
    wire_u64(&w->wire, 1); /* the shard's number */
    begin(w);
    return w;
}

void snapshot_writer_free(struct snapshot_writer **w) {
    struct snapshot_writer *old = *w;
    if (!old) return;
    image_end(old->image);
    spool_drop(old->slices);
    spool_drop(old->result);
    wire_fini(&old->wire);
    buf_fini(&old->front);
    buf_fini(&old->slice);
    buf_fini(&old->kept);
    mem_free(old);
    *w = NULL;
}

bool snapshot_writer_reads_keys(const struct snapshot_writer *w) { return !w->result; }
uint64_t snapshot_writer_bytes(const struct snapshot_writer *w) { return spool_bytes(w->slices) + spool_bytes(w->result); }

static enum image_progress write_slice(struct snapshot_writer *w) {
    w->slice.len = 0;
    shard_lock(w->shard);
    enum image_progress progress = image_take_slice(w->image, &w->slice);
    shard_unlock(w->shard);
    if (w->slice.len) spool_append_chunk(w->slices, buf_bytes(&w->slice));
    return progress;
}

/* After a flush the pass begins again and does not pause, since frequent flushes would never let it end. */
static bool read_keys(struct snapshot_writer *w) {
    enum image_progress progress = write_slice(w);
    if (progress != IMAGE_OUTDATED) return progress == IMAGE_DONE;
    image_end(w->image);
    spool_drop(w->slices);
    begin(w);
    while ((progress = write_slice(w)) == IMAGE_GOES_ON) continue;
    assert(progress == IMAGE_DONE);
    return true;
}

static bool copy_slice(struct snapshot_writer *w) {
    w->slice.len = w->kept.len = 0;
    if (!spool_read(w->slices, w->copied, &w->slice)) return false;
    spool_discard(w->slices, w->copied++);
    image_filter_slice(w->image, buf_bytes(&w->slice), &w->kept);
    spool_append(w->result, buf_bytes(&w->kept));
    return true;
}

static struct spool *finish(struct snapshot_writer *w) {
    struct buf head = {0};
    wire_finish(&w->wire, &head);
    pack_number(&w->front, PART_IMAGE);
    pack_number(&w->front, head.len + spool_bytes(w->result));
    buf_pour(&head, &w->front);
    spool_prepend_chunk(w->result, buf_bytes(&w->front));
    return spool_keep(w->result);
}

bool snapshot_writer_step(struct snapshot_writer *w, struct bytes front, struct spool **out) {
    if (!w->result) {
        if (!read_keys(w)) return false;
        buf_set(&w->front, front);
        w->result = spool_new(&w->config);
    }
    bool is_copied = copy_slice(w);
    if (is_copied && w->copied < spool_chunks(w->slices)) return false;
    *out = is_copied ? finish(w) : NULL;
    return true;
}
