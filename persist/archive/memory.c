/* Divides the memory of a node with a limit among the archive's buffers, and counts them.
 *
 *   1/4   writes that wait for the next segment
 *   1/2   the segment that is being stored: these writes and some images, before and after compression
 *   1/4   an object of a checkpoint, twice; or objects that are read ahead
 *
 * An image of a shard is never divided. One that is larger than its share is in memory only compressed (persist/replay_long.c).
 * Segments and the checkpoint take turns with large shards, so that only one such image is in memory. */
#include "persist/archive/state.h"

static uint64_t share(const struct archive *a, uint64_t most, unsigned part) {
    uint64_t all = atomic_load_explicit(&a->memory_bytes, memory_order_relaxed);
    return all && all / part < most ? all / part : most;
}

uint64_t archive_waiting_bytes(const struct archive *a) { return share(a, a->config.waiting_bytes, 4); }
uint64_t archive_segment_bytes(const struct archive *a) { return share(a, a->config.segment_bytes, 10); }
uint64_t archive_part_bytes(const struct archive *a) { return share(a, a->config.part_bytes, 10); }
uint64_t archive_ahead_bytes(const struct archive *a) { return share(a, UINT64_MAX, 4); }
uint64_t archive_long_bytes(const struct archive *a) { return share(a, a->config.long_bytes, 2); }
bool archive_exceeds_buffers(const struct archive *a, uint64_t bytes) { return bytes > share(a, UINT64_MAX, 2); }

bool archive_shard_is_large(const struct archive *a, uint32_t shard) {
    return archive_exceeds_buffers(a, shard_mem_about(a->config.shards[shard]));
}

bool archive_segment_may_image(const struct archive *a, uint32_t shard) {
    return a->compactor.turn != TURN_HELD || !archive_shard_is_large(a, shard);
}

bool archive_checkpoint_may_image(struct archive *a, uint32_t shard) {
    struct compactor *c = &a->compactor;
    if (c->turn == TURN_NONE && !archive_shard_is_large(a, shard)) return true;
    if (c->turn != TURN_NONE && a->stream.in_flight && a->stream.number == c->turn_number) return false;
    if (c->turn == TURN_HELD) {
        mem_purge();
        return true;
    }
    c->turn = c->turn == TURN_NONE ? TURN_ASKED : TURN_HELD;
    c->turn_number = a->stream.number;
    a->progress = true;
    return false;
}

void archive_count_buffers(struct archive *a) {
    const struct compactor *c = &a->compactor;
    uint64_t bytes = stream_waiting_bytes(a) + a->stream.creation.object.len;
    bytes += c->body.len + c->slices.wire.body.len + c->slices.tail.frames.len + c->creation.object.len;
    bytes += sweep_bytes(&a->reader.sweep) + sweep_bytes(&a->tails.sweep) + sweep_bytes(&a->refill.sweep);
    atomic_store(&a->buffer_bytes, bytes);
}
