/* Writes the image of a shard as records of a log or a checkpoint. */
#include "lattice/merging.h"
#include "persist/disk/keeper_state.h"

static void follow_level(struct keeper *k) {
    if (k->image_level < keeper_level(k)) k->image_level = keeper_add_header(k, k->image);
}

/* Pieces keep their shard locked until the last one. So an image may also take the memory that the data leaves free. */
static size_t image_bytes_max(const struct keeper *k) {
    uint64_t bytes = 2 * queues_limit(k->config.queues, QUEUE_DISK, IMAGE_BYTES) + queues_free_memory(k->config.queues) / 3;
    return bytes < k->config.image_bytes_max ? bytes : k->config.image_bytes_max;
}

void image_records_give(struct journal *to, const struct replay_pieces *pieces, struct buf *piece) {
    journal_give(to, pieces->rest.len ? RECORD_PIECE : pieces->link ? RECORD_LAST_PIECE : RECORD_IMAGE, piece);
}

/* Writes an image of a shard. Clients decide how large a shard gets, so a large image is written in several records,
 * and each is written to the file before the next one is made, to save memory. */
enum status image_records_write(struct keeper *k, struct journal *to, uint32_t index) {
    struct replay_pieces pieces = {0};
    struct buf piece = {0};
    enum status status = STATUS_OK;
    shard_lock_merged(k->config.shards[index]);
    if (to != k->log) follow_level(k);
    do {
        replay_write_locked_piece(&k->shards, index, &pieces, image_bytes_max(k), &piece);
        image_records_give(to, &pieces, &piece);
        if (pieces.rest.len || (pieces.link && to == k->log)) status = journal_write(to); /* a pause would divide them among two logs */
    } while (pieces.rest.len && status == STATUS_OK);
    if (to == k->log) wal_note_imaged(k, index);
    if (to == k->log && pieces.link) atomic_store(&k->large.is_broken, true);
    shard_unlock(k->config.shards[index]);
    replay_pieces_fini(&pieces);
    return status;
}

/* Writes a slice of the next shard. An image that is too large for one record is written again, in pieces and without a pause. */
enum status image_records_continue(struct keeper *k) {
    struct buf image = {0};
    bool is_done = replay_write_slice(&k->shards, k->image_shard, &k->slices, k->config.slice_elements, &image, NULL);
    bool fits = (is_done ? image.len : k->slices.wire.body.len) <= image_bytes_max(k);
    if (is_done || !fits) queues_count(k->config.queues, QUEUE_DISK, &k->image_counted, 0);
    if (is_done && fits) {
        follow_level(k);
        journal_give(k->image, RECORD_IMAGE, &image);
        k->image_shard++;
    }
    buf_fini(&image);
    if (fits) return STATUS_OK;
    replay_slices_fini(&k->slices);
    return image_records_write(k, k->image, k->image_shard++);
}
