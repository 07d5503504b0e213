/* Logs the images of large shards that have changed, one piece a step, so that clients use the shard and the write-ahead log in between.
 *
 * The pieces are those of an answer to a pull, and take effect with the last one. That is logged while the shard is locked, so it comes
 * before all later deltas. The shard counts as changed until then: a commit that cannot wait logs a whole image itself. */
#include "lattice/access/loans.h"
#include "lattice/merging/merging.h"
#include "lattice/replication/exchange.h"
#include "persist/disk/keeper_state.h"

#define PIECE_BYTES (1U << 20)

void large_images_drop(struct keeper *k) {
    struct large_images *l = &k->large;
    if (l->keeps_log) shard_keep_log(k->config.shards[l->shard], false);
    l->keeps_log = l->is_ending = false;
    replay_pieces_fini(&l->pieces);
}

static void next_shard(struct keeper *k) {
    assert(k->large.left > 0);
    large_images_drop(k);
    k->large.shard = (k->large.shard + 1) % k->config.shard_count;
    k->large.failures = 0;
    k->large.left--;
}

void large_images_begin(struct keeper *k) { k->large.left = k->config.shard_count; }

/* Hold `pieces` and the shard's lock. True after the last piece. Without `may_end`, that piece is made again in the next step. */
static bool log_piece(struct keeper *k, bool may_end) {
    struct large_images *l = &k->large;
    struct buf piece = {0};
    if (atomic_exchange(&l->is_broken, false) && l->pieces.rest.len) {
        large_images_drop(k);
        l->failures++;
    }
    if (!l->keeps_log) shard_keep_log(k->config.shards[l->shard], true);
    l->keeps_log = true;
    size_t bytes = k->config.image_bytes_max < PIECE_BYTES ? k->config.image_bytes_max : PIECE_BYTES;
    struct replay_pieces next = {.link = l->pieces.link};
    buf_put_bytes(&next.rest, buf_bytes(&l->pieces.rest));
    bool is_made = replay_write_short_piece(&k->shards, l->shard, &next, bytes, &piece);
    if (!is_made || (!next.rest.len && !may_end)) {
        if (!is_made) large_images_drop(k);
        l->failures += !is_made;
        l->is_ending = is_made;
        replay_pieces_fini(&next);
        buf_fini(&piece);
        return false;
    }
    replay_pieces_fini(&l->pieces);
    l->pieces = next;
    image_records_give(k, k->log, &l->pieces, &piece);
    if (!l->pieces.rest.len) wal_note_imaged(k, l->shard);
    return !l->pieces.rest.len;
}

/* A slow script, or the merge of an answer, ends first. */
static bool is_ready(struct shard *shard) {
    if (!shard_lock_or_give_up(shard)) return false;
    bool merges = shard_merge_slice(shard);
    shard_unlock(shard);
    return !merges;
}

static bool try_piece(struct keeper *k, bool may_end) {
    struct shard *shard = k->config.shards[k->large.shard];
    bool is_done = shard_borrow(shard) != LOAN_HALF_WRITTEN && !shard_is_merging(shard) && log_piece(k, may_end);
    shard_give_back(shard);
    return is_done;
}

/* Only this step holds up the commits of other threads. */
static bool try_to_end(struct keeper *k) {
    bool is_whole = k->large.failures >= SLICED_TRIES;
    batches_stop(&k->batches);
    wal_open_group(k);
    if (is_whole) wal_log_image(k, k->large.shard);
    bool is_done = is_whole || try_piece(k, true);
    wal_gather_locked(k, false);
    batches_resume(&k->batches);
    return is_done;
}

void large_images_step(struct keeper *k) {
    struct large_images *l = &k->large;
    while (l->left && !(wal_is_on(k) && wal_has_changed(k, l->shard))) next_shard(k);
    if (!l->left || wal_is_paused(k) || !is_ready(k->config.shards[l->shard])) return;
    bool is_done = false;
    if (l->is_ending || l->failures >= SLICED_TRIES) {
        is_done = try_to_end(k);
    } else {
        pthread_mutex_lock(&k->pieces);
        try_piece(k, false);
        pthread_mutex_unlock(&k->pieces);
    }
    bool syncs = is_done && k->wal == WAL_ON && atomic_load(&k->sync) != SYNC_NO; /* the image has missed this second's sync */
    enum status status = syncs ? journal_sync(k->log) : journal_write(k->log);
    if (status != STATUS_OK) wal_set_failure(k, status);
    if (is_done) next_shard(k);
}
