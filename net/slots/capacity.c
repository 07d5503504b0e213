#include "net/slots/capacity.h"

#include "net/node/tier/tier.h"
#include "net/routing/locating/slots.h"

#define BYTES_MAX (UINT64_C(1) << 50) /* so that no sum overflows */

struct capacity capacity_of(struct node *node) {
    struct capacity c = {atomic_load(&node->room.most), .decided_bytes = atomic_load(&node->beside_bytes), .evicts = room_evicts(node)};
    uint64_t used = node_mem_about(node), others = c.decided_bytes + atomic_load(&node->memory.log_bytes);
    c.bytes = used > others ? used - others : 0;
    if (node->tier) {
        struct tier_status status;
        tier_status(node->tier, &status);
        c.ssd_bytes = tier_bytes_max(node->tier);
        c.bytes += (uint64_t)status.files.live_bytes;
    }
    return c;
}

void capacity_pack(const struct capacity *c, struct buf *out) {
    const uint64_t numbers[] = {c->maxmemory, c->ssd_bytes, c->decided_bytes, c->bytes, c->evicts, c->heavy_count};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) pack_number(out, numbers[i]);
    for (size_t i = 0; i < c->heavy_count; i++) {
        pack_number(out, c->heavy[i].slot);
        pack_number(out, c->heavy[i].bytes);
    }
}

static uint64_t unpack_bytes(struct unpacker *u) {
    uint64_t bytes = unpack_number(u);
    return bytes < BYTES_MAX ? bytes : BYTES_MAX;
}

void capacity_unpack(struct unpacker *u, struct capacity *out) {
    uint64_t *const sizes[] = {&out->maxmemory, &out->ssd_bytes, &out->decided_bytes, &out->bytes};
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) *sizes[i] = unpack_bytes(u);
    out->evicts = unpack_at_most(u, 1);
    out->heavy_count = unpack_at_most(u, HEAVY_SLOTS_MAX);
    for (size_t i = 0; i < out->heavy_count; i++) {
        out->heavy[i].slot = (unsigned)unpack_at_most(u, SLOTS - 1);
        out->heavy[i].bytes = unpack_bytes(u);
    }
}
