#include "net/decided/replica/replica.h"

#include "core/bytes.h"
#include <assert.h>

/* The writer of all decided keys. A follower's shard must be another replica, or it would refuse the deltas as its own. */
static const struct replica_id WRITER = {UINT64_C(0xdec1ded), 1}, READER = {UINT64_C(0xdec1ded), 2};

static struct shard *shard_of(const struct replica *r) { return r->node->shards[0]; }

static uint32_t index_of(const struct replica *r, struct replica_id id) {
    uint32_t index = 0;
    enum status status = replicas_intern(r->node->replicas, id, &index);
    assert(status == STATUS_OK);
    return index;
}

void replica_fini(struct replica *r) {
    snapshot_writer_free(&r->snapshot);
    if (r->node) node_free(r->node);
    buf_fini(&r->rule);
    *r = (struct replica){.front = r->front};
}

void replica_reset(struct replica *r) {
    struct gossip_config gossip = {GOSSIP_CONFIG_DEFAULT};
    replica_fini(r);
    r->node = node_new(&(struct node_config){.clock = r->front->clock,
                                             .shards = 1,
                                             .cluster_name = r->front->cluster_name,
                                             .node_id = READER.node,
                                             .large = r->front->large,
                                             .removal_bytes = r->front->removal_bytes / 4,
                                             .front = r->front,
                                             .has_raft_format = true,
                                             .log_bytes_max = UINT64_C(1) << 40,
                                             .gossip = gossip});
    r->replay = (struct replay){r->node->shards, 1, .replicas = r->node->replicas};
}

/* ---------------------------------------------------------------- following */

struct batch_reader replica_reader(struct replica *r) {
    return (struct batch_reader){&r->replay, READER, &r->time_ms, &r->snapshot, &r->rule, &r->rule_number, NULL};
}

void replica_tidy(struct replica *r) {
    shard_lock(shard_of(r));
    while (shard_has_reclaims(shard_of(r)) && shard_reclaim(shard_of(r), true, r->time_ms)) continue;
    shard_stable(shard_of(r), shard_applied(shard_of(r)));
    databases_look(r->node, 0);
    shard_unlock(shard_of(r));
}

/* ------------------------------------------------------------------ leading */

void replica_lead(struct replica *r) {
    snapshot_writer_free(&r->snapshot);
    replica_tidy(r);
    shard_lock(shard_of(r));
    shard_write_as(shard_of(r), index_of(r, WRITER));
    feed_hold(shard_of(r), FEED_DISK, r->packed = shard_own(shard_of(r)));
    shard_unlock(shard_of(r));
}

bool replica_has_writes(const struct replica *r) {
    shard_lock(shard_of(r));
    bool has = shard_own(shard_of(r)) > r->packed;
    shard_unlock(shard_of(r));
    return has;
}

/* Like batch_put, but frees `text`, so that a long one is not in memory twice. */
static void give_part(struct buf *batch, enum batch_part kind, struct buf *text) {
    pack_number(batch, kind);
    pack_number(batch, text->len);
    buf_put_taken(batch, text);
}

void replica_pack_writes(struct replica *r, struct buf *batch) {
    struct shard *shard = shard_of(r);
    struct wire_writer w;
    struct buf text = {0};
    uint64_t upto;
    wire_init(&w, r->node->replicas);
    shard_lock(shard);
    enum status status = shard_write_delta(shard, &w, r->packed, &upto);
    if (status == STATUS_OK) replay_finish(&w, &text);
    if (status != STATUS_OK && status != STATUS_ERR_NOT_FOUND) replay_write_locked_image(&r->replay, 0, &text, NULL);
    feed_hold(shard, FEED_DISK, r->packed = shard_own(shard));
    shard_stable(shard, shard_applied(shard));
    shard_unlock(shard);
    if (text.len) give_part(batch, status == STATUS_OK ? PART_DELTA : PART_IMAGE, &text);
    wire_fini(&w);
}

void replica_pack_rule(const struct replica *r, struct buf *batch) {
    struct buf text = {0};
    pack_number(&text, r->rule_number);
    buf_put_bytes(&text, buf_bytes(&r->rule));
    give_part(batch, PART_RULE, &text);
}

bool replica_snapshot(struct replica *r, const struct spool_config *config, struct spool **out) {
    struct buf front = {0};
    if (!r->snapshot) r->snapshot = snapshot_writer_new(&r->replay, r->front->large ? r->front->large : REPLAY_SLICE_ELEMENTS, config);
    pack_number(&front, (uint64_t)r->time_ms);
    replica_pack_rule(r, &front);
    bool is_done = snapshot_writer_step(r->snapshot, buf_bytes(&front), out);
    if (is_done) snapshot_writer_free(&r->snapshot);
    buf_fini(&front);
    return is_done;
}
