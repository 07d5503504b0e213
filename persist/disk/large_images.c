/* Logs the images of large shards that have changed, one piece a step, so that clients use the shard and the log in between.
 *
 * The pieces are those of an answer to a pull, and take effect with the last one. That is logged while the shard is locked, so it comes
 * before all later deltas. The shard counts as changed until then: a commit that cannot wait logs a whole image itself. */
#include "lattice/merging.h"
#include "lattice/replication/answer_slices.h"
#include "persist/disk/keeper_state.h"

#define PIECE_BYTES (1U << 20)

void large_images_drop(struct keeper *k) {
    struct large_images *l = &k->large;
    if (l->keeps_log) shard_keep_log(k->config.shards[l->shard], false);
    l->keeps_log = false;
    replay_pieces_fini(&l->pieces);
}

static void next_shard(struct keeper *k) {
    large_images_drop(k);
    k->large.shard = (k->large.shard + 1) % k->config.shard_count;
    k->large.failures = 0;
    k->large.left--;
}

void large_images_begin(struct keeper *k) { k->large.left = k->config.shard_count; }

/* Hold `pieces` and the shard's lock. True after the last piece. */
static bool log_piece(struct keeper *k) {
    struct large_images *l = &k->large;
    struct buf piece = {0};
    if (atomic_exchange(&l->is_broken, false) && l->pieces.rest.len) {
        large_images_drop(k);
        l->failures++;
    }
    if (!l->keeps_log) shard_keep_log(k->config.shards[l->shard], true);
    l->keeps_log = true;
    size_t bytes = k->config.image_bytes_max < PIECE_BYTES ? k->config.image_bytes_max : PIECE_BYTES;
    if (!replay_write_short_piece(&k->shards, l->shard, &l->pieces, bytes, &piece)) {
        large_images_drop(k);
        l->failures++;
        return false;
    }
    image_records_give(k->log, &l->pieces, &piece);
    if (!l->pieces.rest.len) wal_note_imaged(k, l->shard);
    return !l->pieces.rest.len;
}

/* The merge of an answer ends first. This also waits out a slow script, since threads that commit may wait for `pieces`. */
static bool helps_merge(struct shard *shard) {
    shard_lock(shard);
    bool helps = shard_merge_slice(shard);
    shard_unlock(shard);
    return helps;
}

void large_images_step(struct keeper *k) {
    struct large_images *l = &k->large;
    while (l->left && !(wal_is_on(k) && wal_has_changed(k, l->shard))) next_shard(k);
    struct shard *shard = k->config.shards[l->shard];
    if (!l->left || wal_is_paused(k) || helps_merge(shard)) return;
    bool is_done = l->failures >= SLICED_TRIES;
    if (is_done) {
        wal_log_image(k, l->shard);
    } else {
        pthread_mutex_lock(&k->pieces);
        shard_lock(shard);
        is_done = !shard_is_merging(shard) && log_piece(k);
        shard_unlock(shard);
        pthread_mutex_unlock(&k->pieces);
    }
    bool syncs = is_done && k->wal == WAL_ON && atomic_load(&k->sync) != SYNC_NO; /* the image has missed this second's sync */
    enum status status = syncs ? journal_sync(k->log) : journal_write(k->log);
    if (status != STATUS_OK) (is_done ? wal_set_lost : wal_set_failure)(k, status); /* a last piece is of no use in the next log */
    if (is_done) next_shard(k);
}
