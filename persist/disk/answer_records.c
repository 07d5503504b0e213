/* Logs the writes that pulls have brought to a shard, in place of its image.
 *
 * The record is the answer that the shard would give to its own past: to the version vector from before the first of these pulls. So it is
 * as long as the writes since then. Recovery applies it only if it has all writes up to that vector. */
#include "core/minmax.h"
#include "lattice/access/loans.h"
#include "lattice/merging/merging.h"
#include "lattice/replication/exchange.h"
#include "persist/disk/keeper_state.h"

#define ANSWER_BYTES_MAX (1U << 20) /* the shard is locked meanwhile. Images of large shards are written in slices */

/* Messages in the backlog will follow the record, although `before` has their writes. */
void answer_records_begin(struct keeper *k, uint32_t index, const struct vclock *before) {
    assert(!k->unlogged[index].since.count);
    if (!before->count || backlog_bytes(&k->backlog)) return;
    vclock_replace(&k->unlogged[index].since, before);
    shard_keep_log(k->config.shards[index], true);
}

void answer_records_end(struct keeper *k, uint32_t index) {
    if (!k->unlogged[index].since.count) return;
    vclock_fini(&k->unlogged[index].since);
    shard_keep_log(k->config.shards[index], false);
}

static bool write_answer(struct keeper *k, uint32_t index, struct buf *out) {
    const struct shard *shard = k->config.shards[index];
    struct vclock since = {0};
    VCLOCK_EACH(e, &k->unlogged[index].since) {
        uint64_t counter = e->replica == shard_self(shard) ? min_u64(e->counter, batches_logged(&k->batches, index)) : e->counter;
        if (counter) vclock_raise(&since, e->replica, counter);
    }
    bool is_written = replay_write_locked_answer(&k->shards, index, &since, min_u64(ANSWER_BYTES_MAX, k->config.image_bytes_max), out);
    vclock_fini(&since);
    return is_written;
}

bool answer_records_write(struct keeper *k, uint32_t index) {
    struct shard *shard = k->config.shards[index];
    struct buf record = {0};
    wal_open_group(k);
    bool is_ready = shard_borrow(shard) != LOAN_HALF_WRITTEN && !shard_is_merging(shard);
    bool is_written = is_ready && k->unlogged[index].since.count && write_answer(k, index, &record);
    if (is_written) {
        journal_begin_group(k->log);
        journal_give(k->log, RECORD_ANSWER, &record);
        wal_note_imaged(k, index);
    } else if (is_ready) {
        answer_records_end(k, index);
    }
    shard_give_back(shard);
    buf_fini(&record);
    return is_written;
}
