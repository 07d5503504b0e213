#include "lattice/replication/image_read.h"

#include "lattice/replication/units.h"

#define UNITS_AT_ONCE 512U

static bool read_head(struct image_reader *r, struct shard *shard, struct bytes bytes) {
    if (wire_open_stored(&r->wire, bytes, shard->config.replicas) != STATUS_OK) return false;
    bool is_ours = wire_read_u64(&r->wire) == shard->index + 1;
    const uint8_t *head = r->wire.at;
    if (is_ours && answer_skip_head(shard, &r->wire, false))
        buf_put(&r->head, head, (size_t)(r->wire.at - head));
    else
        wire_close(&r->wire);
    return r->head.len;
}

/* Moves the reader only over a unit that is whole. */
static bool read_unit(const struct shard *shard, struct wire_reader *wire, struct parsed *p) {
    struct wire_reader ahead = *wire;
    if (!read_whole(shard, &ahead, p, wire_read_u64(&ahead), false) || p->ghost_count) return false;
    *wire = ahead;
    return true;
}

static size_t join_units(struct shard *shard, struct wire_reader *wire) {
    struct parsed p = {0};
    size_t count = 0;
    while (count < UNITS_AT_ONCE && read_unit(shard, wire, &p)) count++;
    for (size_t i = 0; i < count; i++) unit_join(shard, &p, &p.units[i]);
    parsed_fini(&p);
    return count;
}

static void point_at(struct wire_reader *wire, struct bytes bytes) {
    wire->at = bytes.data;
    wire->end = bytes.data + bytes.len;
}

size_t image_read_more(struct image_reader *r, struct shard *shard, struct bytes bytes) {
    if (!bytes.len) return 0;
    point_at(&r->wire, bytes);
    if (!r->head.len && !read_head(r, shard, bytes)) return 0;
    while (join_units(shard, &r->wire) == UNITS_AT_ONCE) continue;
    return (size_t)(r->wire.at - bytes.data);
}

bool image_read_end(struct image_reader *r, struct shard *shard, struct bytes rest, int64_t now_ms) {
    if (!r->head.len || rest.len != 1 || rest.data[0]) return false;
    buf_put_bytes(&r->head, rest);
    point_at(&r->wire, buf_bytes(&r->head));
    return answer_merge_head(shard, &r->wire, now_ms) == STATUS_OK;
}

void image_reader_fini(struct image_reader *r) {
    wire_close(&r->wire);
    buf_fini(&r->head);
}
