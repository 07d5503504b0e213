/* Removes values that one node has revived while a client removed them on another one (revival.h). */
#include <stdlib.h>

#include "core/order.h"
#include "lattice/cache/revival_facts.h"
#include "lattice/cache/writes.h"

struct undoing {
    struct buf removed;
    int64_t deleted_ms, now_ms;
};

static int by_field_and_id(const void *a, const void *b) {
    int order = order_u64(a, b);
    return order ? order : order_u64(&((const struct removed_field *)a)->id, &((const struct removed_field *)b)->id);
}

static bool is_void(const struct undoing *u, uint64_t field_hash, uint64_t clock) {
    size_t count = u->removed.len / sizeof(struct removed_field);
    const struct removed_field *one = count ? bsearch(&field_hash, u->removed.data, count, sizeof *one, order_u64) : NULL;
    while (one && (const uint8_t *)(one + 1) < u->removed.data + u->removed.len && one[1].field_hash == field_hash) one++;
    return is_revived(field_hash, clock) && (clock_ms(clock) <= u->deleted_ms || (one && clock_ms(clock) <= clock_ms(one->id)));
}

struct void_values {
    struct shard *shard;
    struct buf dots;
};

static bool remove_if_listed(struct dot dot, const void *arg) {
    const struct void_values *p = arg;
    return bsearch(&dot.v, p->dots.data, p->dots.len / sizeof dot, sizeof dot, order_u64) && see_and_remove(dot, (const void *)&p->shard);
}

/* A write removes the earlier value of its replica. So a node whose own value is to stay leaves the element to the node that revived it. */
static void remove_if_void(struct shard *shard, struct handle *handle, void *arg) {
    const struct undoing *u = arg;
    const struct element *e = handle->element;
    struct void_values p = {.shard = shard};
    bool keeps_own = false;
    if (handle->field_hash == KIND_EXPIRY || kind_is_remark(kind_of(handle->field_hash))) return;
    for (const struct sibling *s = e->siblings; s && s < e->siblings + e->sibling_count; s++) {
        bool goes = is_void(u, handle->field_hash, s->clock);
        if (goes) buf_put(&p.dots, &s->dot, sizeof s->dot);
        keeps_own |= !goes && dot_is_own(s->dot, shard);
    }
    if (p.dots.len && !keeps_own) {
        struct bytes name = handle->field ? field_name(handle->field) : (struct bytes){0};
        uint64_t n = next_dot(shard, u->now_ms);
        handle_begin_change(shard, handle);
        handle_drop_if(shard, handle, remove_if_listed, &p);
        handle_end_change(shard, handle);
        log_mutation(shard, n, handle->key_hash, handle->field_hash, name);
    }
    buf_fini(&p.dots);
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
