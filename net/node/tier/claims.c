/* Matches the records of earlier processes with the ghosts that a starting node has. After a clean stop, the index spares it the files. */
#include "core/log.h"
#include "core/minmax.h"
#include "net/node/tier/state.h"

#define LABELS_AT_ONCE 4096U

static uint64_t lacked_values(const struct tier *t) { return atomic_load(&t->node->memory.ghosts); }

void tier_loaded(struct tier *t, bool has_data) {
    t->has_own_data = has_data;
    atomic_store(&t->claims, has_data ? CLAIMS_RUN : CLAIMS_AWAIT_PEERS);
    t->config.ring(t->config.arg, TIER_MAINTENANCE);
}

bool tier_has_claimed(struct tier *t, uint64_t *read_bytes, uint64_t *total_bytes) {
    *read_bytes = atomic_load(&t->claimed_bytes);
    *total_bytes = *read_bytes + atomic_load(&t->unclaimed_bytes);
    return atomic_load(&t->claims) == CLAIMS_OVER;
}

bool claims_offer(struct tier *t, const struct spill_record *record, uint64_t place) {
    ssd_retain(t->ssd, place);
    enum claim_news news = shard_claim_record(t->node->shards[record->shard], record, place);
    if (news != CLAIM_KEPT) ssd_release(t->ssd, place);
    t->owes_checkpoint |= news == CLAIM_READ;
    if (news == CLAIM_KEPT) atomic_fetch_add(&t->found, 1);
    return false;
}

/* The shard is locked. */
static void offer_label(struct tier *t, uint32_t shard, struct ssd_label label) {
    struct spill_record record = {shard, label.key_hash, label.sum, {0}};
    if (label.sum) claims_offer(t, &record, label.place);
    if (shard_lacks_key(t->node->shards[shard], label.key_hash) &&
        tier_read_record(t, (struct spilled_key){label.key_hash, label.place}, &t->buffers, &record))
        claims_offer(t, &record, label.place);
}

static void claim_by_index(struct tier *t) {
    const struct ssd_index *index = ssd_index(t->ssd);
    struct buf labels = {0};
    uint32_t shard;
    if (!ssd_read_index(t->ssd, &t->buffers, &shard, &labels) || shard >= t->node->shard_count) {
        t->lacked_at_stop = index->lacked;
        ssd_remove_index(t->ssd);
    } else if (node_enter(t->node, shard)) {
        for (size_t at = 0; at < labels.len; at += sizeof(struct ssd_label))
            offer_label(t, shard, *(struct ssd_label *)(void *)(labels.data + at));
        node_unlock(t->node, shard);
        tier_make_room(t);
    }
    atomic_store(&t->claimed_bytes, index->at);
    atomic_store(&t->unclaimed_bytes, index->bytes - index->at);
    buf_fini(&labels);
    ssd_buffers_fini(&t->buffers);
}

static void end_claims(struct tier *t) {
    for (uint32_t i = 0; i < t->node->shard_count; i++)
        if (shard_lacks_values(t->node->shards[i])) tier_note_missing(t, i);
    if (t->has_own_data && lacked_values(t)) atomic_store(&t->node->memory.has_dropped, true);
    if (atomic_load(&t->found))
        log_line(LOG_NOTICE, "ssd: the files have the values of %llu keys", (unsigned long long)atomic_load(&t->found));
    atomic_store(&t->claims, CLAIMS_OVER);
    t->config.has_read(t->config.arg);
}

/* The newest files come first, since they have the fewest outdated records. */
void claims_next(struct tier *t, const struct ssd_file *files, size_t count) {
    const struct ssd_file *newest = NULL;
    uint64_t bytes[2] = {0};
    if (ssd_index(t->ssd)->is_open) return claim_by_index(t);
    for (const struct ssd_file *f = files; f < files + count; f++) {
        bytes[f->state == SSD_FILE_FOUND] += f->bytes;
        if (f->state != SSD_FILE_FOUND) continue;
        if (lacked_values(t) > t->lacked_at_stop)
            newest = f;
        else
            ssd_close_file(t->ssd, f->slot);
    }
    if (!newest) return end_claims(t);
    atomic_store(&t->claimed_bytes, bytes[false]);
    atomic_store(&t->unclaimed_bytes, bytes[true]);
    task_begin(t, TASK_CLAIM, newest);
}

/* -------------------------------------------------------------- at the stop */

struct listing {
    struct node *node;
    uint32_t shards_listed;
    struct buf keys; /* struct spilled_key: those of the last listed shard that are left */
};

static bool next_labels(void *listing, uint32_t *shard, struct buf *labels) {
    struct listing *l = listing;
    while (!l->keys.len && l->shards_listed < l->node->shard_count) {
        struct shard *next = l->node->shards[l->shards_listed++];
        shard_lock(next);
        shard_list_records(next, NULL, NULL, &l->keys);
        shard_unlock(next);
    }
    *shard = l->shards_listed - 1;
    shard_lock(l->node->shards[*shard]);
    for (size_t left = min_u64(LABELS_AT_ONCE, l->keys.len / sizeof(struct spilled_key)); left--;) {
        l->keys.len -= sizeof(struct spilled_key);
        struct spilled_key key = *(struct spilled_key *)(void *)(l->keys.data + l->keys.len);
        struct ssd_label label = {key.key_hash, shard_spilled_sum(l->node->shards[*shard], key.key_hash), key.place};
        buf_put(labels, &label, sizeof label);
    }
    shard_unlock(l->node->shards[*shard]);
    return labels->len;
}

void tier_write_index(struct tier *t) {
    struct listing listing = {t->node, 0, {0}};
    if (atomic_load(&t->claims) == CLAIMS_OVER && atomic_load(&t->node->memory.records))
        ssd_write_index(t->ssd, lacked_values(t), next_labels, &listing);
    buf_fini(&listing.keys);
}
