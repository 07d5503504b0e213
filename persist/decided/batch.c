#include "persist/decided/batch.h"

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

static bool read_image(const struct batch_reader *r, struct bytes image) {
    struct shard *shard = r->to->shards[0];
    struct replay_counts counts = {0};
    uint32_t self;
    if (replicas_intern(r->to->replicas, r->self, &self) != STATUS_OK) return false;
    if (r->slices) replay_slices_fini(r->slices);
    shard_lock(shard);
    shard_reset(shard, self);
    shard_unlock(shard);
    replay_read_image(&(struct replay_sink){.to = *r->to, .now_ms = *r->time_ms, .counts = &counts}, image);
    return counts.images;
}

static bool read_rule(const struct batch_reader *r, struct bytes part) {
    struct unpacker u = {part, false};
    if (!r->rule) return true;
    *r->rule_number = unpack_number(&u);
    r->rule->len = 0;
    buf_put_bytes(r->rule, u.rest);
    return !u.bad;
}

bool batch_apply(const struct batch_reader *r, struct bytes batch) {
    struct unpacker u;
    enum batch_part kind;
    bool is_good = true;
    int64_t time_ms = batch_open(&u, batch);
    if (time_ms > *r->time_ms) *r->time_ms = time_ms;
    for (struct bytes text; is_good && batch_next(&u, &kind, &text);)
        is_good = kind == PART_OUTCOME || (kind == PART_DELTA ? read_delta : kind == PART_IMAGE ? read_image : read_rule)(r, text);
    return is_good && !u.bad;
}
