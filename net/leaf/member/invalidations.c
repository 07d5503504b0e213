#include "net/leaf/member/invalidations.h"

#include "net/leaf/wire/copies.h"
#include "net/routing/invalidation/copy_streams.h"

static struct buf item_of(enum copy_notice notice) {
    struct buf item = {0};
    pack_number(&item, notice);
    return item;
}

static void send_item(struct copy_holder *holder, struct buf *item) {
    leaf_send(((struct invalidations *)holder)->leaf, LEAF_COPIES, LANE_URGENT, buf_bytes(item));
    buf_fini(item);
}

static void tell_invalid(struct copy_holder *holder, uint64_t id) {
    struct buf item = item_of(COPY_INVALID);
    pack_number(&item, id);
    send_item(holder, &item);
}

static void tell_flushed(struct copy_holder *holder) {
    struct buf item = item_of(COPY_FLUSHED);
    send_item(holder, &item);
}

static void tell_suspect(struct copy_holder *holder, const struct slot_set *slots) {
    struct buf item = item_of(COPY_SUSPECT);
    slot_set_pack(slots, &item);
    send_item(holder, &item);
}

static void tell_purged(struct copy_holder *holder, uint64_t tag, enum purge_how how, uint64_t clock) {
    if (!atomic_load(&((struct invalidations *)holder)->has_tags)) return;
    struct buf item = item_of(COPY_PURGED);
    pack_number(&item, tag);
    pack_number(&item, how);
    pack_number(&item, clock);
    send_item(holder, &item);
}

static void tell_age(void *holder, uint64_t age_ms, struct bytes slots) {
    struct buf item = item_of(COPY_SILENT);
    pack_number(&item, age_ms);
    buf_put_bytes(&item, slots);
    send_item(holder, &item);
}

/* A purge may have come since the value was read, or not have reached the key's group yet. */
void invalidations_note_tag(struct invalidations *v, struct tag tag, bool is_stale) {
    atomic_store(&v->has_tags, true);
    struct purge purge = purges_of(&leaf_host(v->leaf)->node->purges, tag.hash);
    for (enum purge_how how = 0; how < PURGE_HOWS; how++)
        if (purge.clock[how] >= tag.clock && !(how == PURGE_SOFT && is_stale)) tell_purged(&v->holder, tag.hash, how, purge.clock[how]);
}

void invalidations_tell_ages(struct invalidations *v) {
    struct copy_streams *streams = leaf_host(v->leaf)->router->copy_streams;
    if (streams) copy_streams_each_age(streams, tell_age, &v->holder);
}

static void wake(struct copy_holder *holder) { leaf_runner_wake(leaf_runner(((struct invalidations *)holder)->leaf)); }

void invalidations_init(struct invalidations *v, struct leaf *leaf) {
    static const struct copy_holder_kind kind = {true, tell_invalid, tell_flushed, tell_suspect, tell_purged, wake};
    *v = (struct invalidations){.holder = {.kind = &kind, .changes = leaf_runner_changes(leaf_runner(leaf))}, .leaf = leaf};
    copy_index_join(host_copy_index(leaf_host(leaf)), &v->holder);
}

void invalidations_fini(struct invalidations *v) { copy_index_leave(host_copy_index(leaf_host(v->leaf)), &v->holder); }
