/* Removes values that one node has revived while a client removed them on another one (revival.h). */
#include <stdlib.h>

#include "core/order.h"
#include "lattice/expiry/revival_facts.h"
#include "lattice/cache/writes.h"

struct undoing {
    struct buf removed;
    int64_t deleted_ms, now_ms;
};

static int by_field_and_id(const void *a, const void *b) {
    int order = order_u64(a, b);
    return order ? order : order_u64(&((const struct removed_field *)a)->id, &((const struct removed_field *)b)->id);
}

static bool is_void(const struct shard *shard, const struct handle *handle, const struct sibling *s, const void *arg) {
    const struct undoing *u = arg;
    uint64_t field_hash = handle->field_hash, clock = s->clock;
    (void)shard;
    size_t count = u->removed.len / sizeof(struct removed_field);
    const struct removed_field *one = count ? bsearch(&field_hash, u->removed.data, count, sizeof *one, order_u64) : NULL;
    while (one && (const uint8_t *)(one + 1) < u->removed.data + u->removed.len && one[1].field_hash == field_hash) one++;
    return is_revived(field_hash, clock) && (clock_ms(clock) <= u->deleted_ms || (one && clock_ms(clock) <= clock_ms(one->id)));
}

static void remove_if_void(struct shard *shard, struct handle *handle, void *arg) {
    if (handle->field_hash != KIND_EXPIRY && !kind_is_remark(kind_of(handle->field_hash)))
        remove_siblings(shard, handle, is_void, arg, ((const struct undoing *)arg)->now_ms);
}

void revival_undo(struct shard *shard, struct copy_source of, int64_t now_ms) {
    struct undoing u = {.now_ms = now_ms};
    struct facts f = facts_of(shard, of, 0, &u.removed);
    struct key *key = shard_key_by_hash(shard, of.key_hash);
    struct handle handle;
    u.deleted_ms = f.deleted_ms;
    if (u.removed.len) qsort(u.removed.data, u.removed.len / sizeof(struct removed_field), sizeof(struct removed_field), by_field_and_id);
    bool may_be_void = (f.newest_revived || f.fields_ms) && (u.deleted_ms || u.removed.len) && key && key_live(key);
    if (may_be_void && !of.field_hash) {
        key_each_live(shard, key, remove_if_void, &u);
        key_settle(shard, key, of.key_hash, true);
    } else if (may_be_void && handle_find(shard, key, of.key_hash, of.field_hash, IN_NO_RUN, &handle)) {
        remove_if_void(shard, &handle, &u);
        handle_settle(shard, &handle, true);
    }
    buf_fini(&u.removed);
}
