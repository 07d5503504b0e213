/* Writes the image of a shard as records of a log or a checkpoint. */
#include "lattice/access/loans.h"
#include "lattice/merging/merging.h"
#include "persist/disk/keeper_state.h"

/* Pieces keep their shard locked until the last one. So an image may also take the memory that the data leaves free. */
static size_t image_bytes_max(const struct keeper *k) {
    uint64_t bytes = 2 * queues_limit(k->config.queues, QUEUE_DISK, IMAGE_BYTES) + queues_free_memory(k->config.queues) / 3;
    return bytes < k->config.image_bytes_max ? bytes : k->config.image_bytes_max;
}

/* Pieces take effect with the last one, so only that one is in the log's group. */
void image_records_give(struct keeper *k, struct journal *to, const struct replay_pieces *pieces, struct buf *piece) {
    if (to == k->log && pieces->rest.len) journal_end_group(to);
    if (to == k->log && !pieces->rest.len) {
        journal_begin_group(to);
        k->group.has_pieces |= pieces->link != 0;
    }
    journal_give(to, pieces->rest.len ? RECORD_PIECE : pieces->link ? RECORD_LAST_PIECE : RECORD_IMAGE, piece);
}

static void borrow_merged(struct shard *shard) {
    if (shard_borrow(shard) != LOAN_HALF_WRITTEN && !shard_is_merging(shard)) return;
    shard_give_back(shard);
    shard_lock_merged(shard);
}

/* Writes an image of a shard. Clients decide how large a shard gets, so a large image is written in several records,
 * and each is written to the file before the next one is made, to save memory. */
enum status image_records_write(struct keeper *k, struct journal *to, uint32_t index) {
    struct replay_pieces pieces = {0};
    struct buf piece = {0};
    enum status status = STATUS_OK;
    borrow_merged(k->config.shards[index]);
    do {
        replay_write_locked_piece(&k->shards, index, &pieces, image_bytes_max(k), &piece);
        image_records_give(k, to, &pieces, &piece);
        if (pieces.rest.len) status = journal_write(to);
    } while (pieces.rest.len && status == STATUS_OK);
    if (to == k->log) wal_note_imaged(k, index);
    if (to == k->log && pieces.link) atomic_store(&k->large.is_broken, true);
    shard_give_back(k->config.shards[index]);
    replay_pieces_fini(&pieces);
    return status;
}

/* Writes a slice of the next shard. An image that is too large for one record is written again, in pieces and without a pause. */
enum status image_records_continue(struct keeper *k) {
    assert(k->image_shard < k->config.shard_count);
    struct buf image = {0};
    bool is_done = replay_write_slice(&k->shards, k->image_shard, &k->slices, k->config.slice_elements, &image, NULL);
    bool fits = (is_done ? image.len : k->slices.wire.body.len) <= image_bytes_max(k);
    if (is_done || !fits) queues_count(k->config.queues, QUEUE_DISK, &k->image_counted, 0);
    if (is_done && fits) {
        journal_give(k->image, RECORD_IMAGE, &image);
        k->image_shard++;
    }
    buf_fini(&image);
    if (fits) return STATUS_OK;
    replay_slices_fini(&k->slices);
    return image_records_write(k, k->image, k->image_shard++);
}
