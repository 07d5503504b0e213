#include "persist/disk/partial.h"

#include "core/mem.h"
#include "persist/disk/keeper_files.h"

struct partial {
    struct keeper *keeper;
    const struct keeper_config *config;
    struct replay replay;
    const bool *shards;
    uint32_t shard;
    struct replay_slices slices;
    struct journal *file; /* NULL: it is not open */
    uint64_t number, generation, counted;
};

struct partial *partial_new(struct keeper *keeper, const bool *shards) {
    struct partial *p = mem_zero(1, sizeof *p);
    p->keeper = keeper;
    p->config = keeper_config_of(keeper);
    p->replay = (struct replay){p->config->shards, p->config->shard_count, p->config->replicas, NULL};
    p->shards = shards;
    p->generation = keeper_generation(keeper);
    return p;
}

void partial_free(struct partial *p) {
    replay_slices_fini(&p->slices);
    queues_count(p->config->queues, QUEUE_DISK, &p->counted, 0);
    if (p->file) {
        journal_free(p->file);
        p->config->disk.remove(p->config->disk.self, PARTIAL_TMP);
    }
    mem_free(p);
}

static enum status open_file(struct partial *p) {
    const struct disk_port *disk = &p->config->disk;
    enum status status = keeper_await_base(p->keeper);
    if (status == STATUS_OK) status = disk->remove(disk->self, PARTIAL_TMP);
    if (status != STATUS_OK) return status;
    p->number = keeper_take_number(p->keeper);
    p->file = journal_new(disk);
    journal_count_in(p->file, p->config->queues);
    status = journal_start(p->file, PARTIAL_TMP, false);
    keeper_add_head(p->keeper, p->file);
    return status;
}

static enum status write_pieces(struct partial *p) {
    struct replay_pieces pieces = {0};
    struct buf piece = {0};
    enum status status;
    shard_lock(p->replay.shards[p->shard]);
    do {
        replay_write_locked_piece(&p->replay, p->shard, &pieces, keeper_image_bytes_max(p->keeper), &piece);
        journal_give(p->file, pieces.rest.len ? RECORD_PIECE : pieces.link ? RECORD_LAST_PIECE : RECORD_IMAGE, &piece);
        status = journal_write(p->file);
    } while (pieces.rest.len && status == STATUS_OK);
    shard_unlock(p->replay.shards[p->shard++]);
    replay_pieces_fini(&pieces);
    return status;
}

/* An image that is too large for the free memory is written again, in pieces. */
static enum status write_slice(struct partial *p) {
    struct buf image = {0};
    bool is_done = replay_write_slice(&p->replay, p->shard, &p->slices, p->config->slice_elements, &image, NULL);
    bool fits = (is_done ? image.len : p->slices.wire.body.len) <= keeper_image_bytes_max(p->keeper);
    if (!fits) replay_slices_fini(&p->slices);
    queues_count(p->config->queues, QUEUE_DISK, &p->counted, p->slices.wire.body.len);
    if (is_done && fits) journal_give(p->file, RECORD_IMAGE, &image);
    p->shard += is_done && fits;
    buf_fini(&image);
    return fits ? journal_write(p->file) : write_pieces(p);
}

enum status partial_write(struct partial *p) {
    enum status status = p->file ? STATUS_OK : open_file(p);
    while (p->shard < p->replay.shard_count && !p->shards[p->shard]) p->shard++;
    if (status != STATUS_OK || p->shard == p->replay.shard_count) return status;
    if (!shard_is_slow(p->replay.shards[p->shard])) status = write_slice(p);
    return status == STATUS_OK ? STATUS_ERR_BUSY : status;
}

/* The members are written again, since a start takes the last table, and a newer checkpoint may have ended meanwhile. */
enum status partial_commit(struct partial *p) {
    const struct disk_port *disk = &p->config->disk;
    char name[KEEPER_NAME_BYTES];
    keeper_file_name(name, KEEPER_LOG, p->number);
    keeper_add_head(p->keeper, p->file);
    enum status status = journal_sync(p->file);
    if (p->generation != keeper_generation(p->keeper)) return STATUS_ERR_STALE;
    if (status == STATUS_OK) status = disk->rename(disk->self, PARTIAL_TMP, name);
    if (status != STATUS_OK) return status;
    keeper_count_partial(p->keeper, journal_bytes(p->file));
    journal_free(p->file);
    p->file = NULL;
    return STATUS_OK;
}
