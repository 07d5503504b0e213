#include "net/slots/migration/heavy_slots.h"

#include "net/routing/locating/slots.h"

#define HEAVY_PART 64U
#define HEAVY_BYTES_LEAST (64U << 10)
#define SLICE_KEYS 512U
#define SLICE_US 10000
#define FIELD_SAMPLES 16U

struct heavy_slots {
    struct node *node;
    uint64_t *shard_bytes; /* of each shard, at its last scan */
    uint64_t *slot_bytes;  /* of the running scan; NULL: there is none */
    uint32_t shard, cursor;
    unsigned database;
    size_t slice_keys;
    int64_t due_us;
    struct found_slot {
        struct heavy_slot heavy; /* 0 bytes: the entry is free */
        uint32_t shard;
    } found[HEAVY_SLOTS_MAX];
};

struct heavy_slots *heavy_slots_new(struct node *node) {
    struct heavy_slots *h = mem_zero(1, sizeof *h);
    h->node = node;
    h->shard_bytes = mem_zero(node->shard_count, sizeof *h->shard_bytes);
    return h;
}

void heavy_slots_free(struct heavy_slots *h) {
    mem_free(h->shard_bytes);
    mem_free(h->slot_bytes);
    mem_free(h);
}

static void forget_shard(struct heavy_slots *h) {
    for (struct found_slot *f = h->found; f < h->found + HEAVY_SLOTS_MAX; f++)
        if (f->shard == h->shard) f->heavy.bytes = 0;
}

static bool begin_scan(struct heavy_slots *h, uint64_t least) {
    for (uint32_t left = h->node->shard_count; left; left--) {
        h->shard = (h->shard + 1) % h->node->shard_count;
        uint64_t bytes = shard_mem_about(h->node->shards[h->shard]), *was = &h->shard_bytes[h->shard];
        if (bytes < least) {
            if (*was) forget_shard(h);
            *was = 0;
        } else if (bytes > *was + least / 2 || *was > bytes + least / 2) {
            *was = bytes;
            h->slot_bytes = mem_zero(SLOTS, sizeof *h->slot_bytes);
            h->database = h->cursor = 0;
            return true;
        }
    }
    return false;
}

static void add_key(struct key *key, void *heavy_slots) {
    struct heavy_slots *h = heavy_slots;
    h->slot_bytes[slot_of(database_shown(key_name(key)))] += key_mem_bytes(key, FIELD_SAMPLES);
    h->slice_keys++;
}

static void scan_slice(struct heavy_slots *h) {
    int64_t now_ms = node_now(h->node).wall_ms;
    if (!node_enter(h->node, h->shard)) return;
    for (h->slice_keys = 0; h->slice_keys < SLICE_KEYS && h->database < DATABASES_MAX; h->database++, h->cursor = 0) {
        h->cursor = shard_key_scan(h->node->shards[h->shard], h->database, h->cursor, SLICE_KEYS, now_ms, add_key, h);
        if (h->cursor < TABLE_TAGS) break;
    }
    node_unlock(h->node, h->shard);
}

static void end_scan(struct heavy_slots *h, uint64_t least) {
    forget_shard(h);
    for (unsigned slot = 0; slot < SLOTS; slot++) {
        if (h->slot_bytes[slot] < least) continue;
        struct found_slot *lightest = h->found;
        for (struct found_slot *f = h->found; f < h->found + HEAVY_SLOTS_MAX; f++)
            if (f->heavy.bytes < lightest->heavy.bytes) lightest = f;
        if (h->slot_bytes[slot] > lightest->heavy.bytes) *lightest = (struct found_slot){{slot, h->slot_bytes[slot]}, h->shard};
    }
    mem_free(h->slot_bytes);
    h->slot_bytes = NULL;
}

int64_t heavy_slots_step(struct heavy_slots *h, int64_t now_us) {
    if (now_us < h->due_us) return h->slot_bytes ? h->due_us : INT64_MAX;
    uint64_t part = node_mem_about(h->node) / HEAVY_PART, least = part > HEAVY_BYTES_LEAST ? part : HEAVY_BYTES_LEAST;
    h->due_us = now_us + SLICE_US;
    if (!h->slot_bytes && !begin_scan(h, least)) return INT64_MAX;
    scan_slice(h);
    if (h->database == DATABASES_MAX) end_scan(h, least);
    return h->due_us;
}

void heavy_slots_list(const struct heavy_slots *h, struct capacity *out) {
    out->heavy_count = 0;
    for (const struct found_slot *f = h->found; f < h->found + HEAVY_SLOTS_MAX; f++)
        if (f->heavy.bytes) out->heavy[out->heavy_count++] = f->heavy;
}
