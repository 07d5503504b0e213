#include "persist/decided/snapshot_writer.h"

#include "lattice/replication/image.h"
#include "persist/decided/batch.h"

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
