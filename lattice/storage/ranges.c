#include "lattice/storage/ranges.h"

#include <stdlib.h>

#include "core/order.h"
#include "lattice/storage/ghosts.h"

#define SAMPLES 512U
#define AHEAD 8U /* slots whose keys are prefetched */

struct hash_range range_from(uint64_t first, uint64_t some, uint64_t keys) {
    uint64_t width = some < keys ? UINT64_MAX / keys * some : UINT64_MAX;
    return (struct hash_range){first, width < UINT64_MAX - first ? first + width : UINT64_MAX};
}

/* Unlike table_scan, it does not search an empty table to its end. */
static void list_table(const struct shard *shard, const struct table *t, struct hash_range range, struct buf *hashes) {
    uint32_t first = table_tag(range.first), last = table_tag(range.last);
    if (!t->count) return;
    for (size_t at = table_first(t, table_home(t, first), first); at < table_end(t); at++) {
        uint64_t slot = t->slots[at];
        if (slot ? table_slot_tag(slot) > last : at >= table_home(t, last)) return;
        if (at + AHEAD < table_end(t)) table_fetch_item(t->slots[at + AHEAD]);
        if (!slot) continue;
        uint64_t hash = key_hash(shard, table_slot_item(slot));
        if (hash >= range.first && hash <= range.last) buf_put(hashes, &hash, sizeof hash);
    }
}

void range_list_keys(const struct shard *shard, struct hash_range range, struct buf *hashes) {
    list_table(shard, &shard->keys, range, hashes);
    for (const struct base *base = shard->bases; base; base = base->next) list_table(shard, &base->keys, range, hashes);
    for (uint64_t hash = range.first; ghosts_next_key(shard, hash, &hash) && hash <= range.last;) {
        buf_put(hashes, &hash, sizeof hash);
        if (!++hash) break;
    }
}

void hashes_sort(struct buf *hashes) {
    uint64_t *all = (void *)hashes->data;
    size_t count = hashes->len / sizeof *all, kept = 0;
    if (count) qsort(all, count, sizeof *all, order_u64);
    for (size_t i = 0; i < count; i++)
        if (!kept || all[kept - 1] != all[i]) all[kept++] = all[i];
    hashes->len = kept * sizeof *all;
}

void walk_stop_at(const struct handle *handle, struct element_name *from, struct buf *name) {
    *from = (struct element_name){handle->key_hash, handle->field_hash};
    name->len = 0;
    if (kind_has_runs(kind_of(handle->field_hash))) buf_put_bytes(name, field_name(handle->field));
}

static bool has_item(const struct shard *shard, const struct table *t, enum kind kind, const void *item) {
    if (kind == KIND_KEY) return shard_key_by_hash(shard, key_hash(shard, item));
    struct hash_ref ref = {shard, field_hash(shard, item, kind)};
    return table_find(t, ref.hash, field_has_hash, &ref);
}

/* Reserves room in `to` for the items of `from` that it lacks. The last items are a fair sample, since tables are in hash order. */
static void expect(struct shard *shard, struct table *to, const struct table *from, enum kind kind) {
    uint64_t seen = 0, lacked = 0;
    if (from->count < SAMPLES) return;
    for (size_t at = table_end(from); seen < SAMPLES && at--;) {
        seen += from->slots[at] != 0;
        lacked += from->slots[at] && !has_item(shard, to, kind, table_slot_item(from->slots[at]));
    }
    table_reserve(to, to->count + from->count * lacked / SAMPLES, &shard->account);
}

void shard_expect_all_of(struct shard *shard, const struct shard *from) {
    expect(shard, &shard->keys, &from->keys, KIND_KEY);
    for (const struct base *base = from->bases; base; base = base->next)
        if (base->keys.count) expect(shard, table_make(shard, base->database), &base->keys, KIND_KEY);
}

void key_expect_all_of(struct shard *shard, const struct shard *from, uint64_t key_hash) {
    const struct key *key = shard_key_by_hash(shard, key_hash), *other = shard_key_by_hash(from, key_hash);
    for (struct part *part = key && other && form_of(key) == FORM_LOOSE ? key->parts : NULL; part; part = part->next)
        if (part->elements.count) expect(shard, &part->elements, key_fields(other, part->kind), part->kind);
}
