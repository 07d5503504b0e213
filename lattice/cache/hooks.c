/* Forwards changes from storage and merges (storage/hooks.h) to the features. */
#include "lattice/eviction/awaited.h"
#include "lattice/eviction/evicted_keys.h"
#include "lattice/eviction/lacked.h"
#include "lattice/cache/losers.h"
#include "lattice/eviction/partial.h"
#include "lattice/transfer/tombstones/tombstones.h"
#include "lattice/cache/shortcuts.h"
#include "lattice/expiry/repair.h"
#include "lattice/cache/unread.h"

/* Clients wait for entries and items. Parts of consumer groups, notes and field TTLs wake none of them. */
static void tell_listener(const struct shard *shard, const struct handle *handle) {
    if (kind_of(handle->field_hash) == KIND_GROUP || kind_is_remark(kind_of(handle->field_hash))) return;
    const struct sibling *newest = element_newest(handle->element, shard->config.replicas);
    uint32_t writer = newest ? dot_replica(newest->dot) : handle->element->increments->replica;
    cache_of(shard)->listener->added(cache_of(shard)->listener->arg, handle->key_hash, type_of_kind(kind_of(handle->field_hash)), writer);
}

static void expiry_changed(struct shard *shard, const struct handle *handle) {
    held_expiry_changes(shard, handle->key_hash);
    filling_noted(shard, handle->key_hash, handle->element);
    int64_t at_ms = expiry_latest(handle->element);
    if (at_ms == EXPIRY_NEVER)
        expiry_note_due(shard, handle->key, handle->key_hash);
    else if (due_covers(&cache_of(shard)->due, at_ms))
        expiry_hint(shard, at_ms, handle->key_hash);
}

static void field_changed(struct shard *shard, const struct handle *handle) {
    if (cache_of(shard)->listener) tell_listener(shard, handle);
    if (cache_of(shard)->unread && kind_of(handle->field_hash) == KIND_ENTRY)
        unread_added(shard, handle->key_hash, field_name(handle->field));
}

static void element_changed(struct shard *shard, const struct handle *handle, uint64_t hash_by) {
    if (element_has_dead(handle->element)) forget_later(shard, handle);
    if (cache_of(shard)->watched && hash_by) watched_changed(shard, handle, hash_by);
    if (handle->field_hash == KIND_EXPIRY && handle->element->sibling_count)
        expiry_changed(shard, handle);
    else if (handle->field && element_live(handle->element))
        field_changed(shard, handle);
}

/* Clients see no creation or removal of a key while its values are evicted or in flight. */
static bool lives_as_ghost(const struct shard *shard, uint64_t hash, bool live) {
    if (live && !shard_is_whole(shard) && lacked_any(shard, hash, (struct dot){0}) && !held_find(shard, hash)) return true;
    return watched_awaited(shard, hash) || (partial_is_open(shard, hash, NULL) && (live || key_is_partial(shard, hash)));
}

static void key_changed(struct shard *shard, const struct key *key, uint64_t hash, bool was_live, bool has_new_verdict) {
    bool live = key_live(key);
    if (cache_of(shard)->watched && live != was_live && !lives_as_ghost(shard, hash, live)) watched_lives(shard, key, hash, live);
    if (has_new_verdict) expiry_note_due(shard, key, hash);
    if (cache_of(shard)->watches_use && was_live && !live) uses_ended(shard, key, hash);
    if (cache_of(shard)->held.keys.count && !watched_keeps_held(shard, hash)) held_part_changed(shard, key, hash);
    if (!shard_is_whole(shard)) evicted_recount(shard, hash);
    if (shard->spill && !(live && was_live)) spill_review(shard, hash);
    if (!live && ((was_live && key_has_expiry(key)) || key_is_only_note(key))) expiry_note_due(shard, key, hash);
}

static void removed(struct shard *shard, const struct key *key, uint64_t hash, bool by_delete) {
    repair_removed(shard, key, hash);
    if (key_has_fields(key)) strays_note(shard, key, hash);
    if (by_delete) shard_tell_gone(shard, hash);
    if (by_delete) uses_deleted(shard, hash);
}

static void joined(struct shard *shard, const struct handle *handle, const int64_t *until_ms) {
    repair_joined(shard, handle);
    if (handle->element->sibling_count > 1) losers_joined(shard, handle);
    if (kind_of(handle->field_hash) == KIND_GROUP && handle->key) strays_note(shard, handle->key, handle->key_hash);
    if (cache_of(shard)->uses.sharing.hears && handle->key && handle->field_hash != KIND_EXPIRY && element_live(handle->element))
        uses_written(shard, handle->key, handle->key_hash);
    if (until_ms && handle->key && !key_has_expiry(handle->key)) repair_expiry_missed(shard, handle->key_hash, *until_ms);
}

static void copy_comes(struct shard *shard, const struct arrival *a) {
    (database_of(a->key.name) == DATABASE_EXPIRED ? revival_comes : tombstones_come)(shard, a);
}

static void arrived(struct shard *shard, const struct arrival *a) {
    bool is_note = kind_of(a->field_hash) == KIND_NOTE;
    bool is_purge = database_has_head(a->key.name) && bytes_equal(a->key.name, bytes_str(PURGES_KEY));
    for (uint32_t i = 0; is_note && i < a->count; i++) note_arrives(shard, a->values[i].value);
    for (uint32_t i = 0; is_purge && i < a->count; i++) purges_field_arrives(shard, a->field, a->values[i].value);
    if (revoked_concerns(&cache_of(shard)->revoked, a->key.name)) revoked_arrives(shard, a->key.name, a->key.hash);
    if (cache_keys_are_set(shard->config.cache_keys)) cache_keys_arrived(shard, a);
    if (last_deletes_any(&replication_of(shard)->deletes) || replication_of(shard)->deletes.undated.count) losers_arrived(shard, a);
}

static void own_removed(struct shard *shard, const struct handle *handle, const struct sibling *own) {
    overtaken_keep(shard, handle, own);
    if (handle->field_hash != KIND_EXPIRY) last_deletes_own_replaced(shard, handle->key_hash);
}

static void learned(struct shard *shard, const struct bare_write *write) {
    const struct shard_listener *listener = cache_of(shard)->listener;
    uint64_t hash = write->key.hash;
    bool is_named = write->key.name.data;
    if (write->kind == KIND_EXPIRY) expiry_hint(shard, write->at_ms, hash);
    if (cache_of(shard)->watched && is_named) watched_ghost_comes(shard, write);
    if (cache_of(shard)->watched && !is_named) watched_unnamed(shard, hash);
    for (enum key_type type = 0; listener && type < KEY_TYPES; type++) /* the ghost may be an item for which a client waits */
        if (type_table[type].is_awaited) listener->added(listener->arg, hash, type, is_named ? dot_replica(write->dot) : self_of(shard));
    if (write->kind == KIND_EXPIRY) held_expiry_changes(shard, hash);
    held_part_changed(shard, shard_key_by_hash(shard, hash), hash);
    evicted_recount(shard, hash);
    /* A review walks over all ghosts of the key, and only an expiry can change its result. */
    if (shard->spill && write->kind == KIND_EXPIRY) spill_review(shard, hash);
}

static void evicted_removed(struct shard *shard, uint64_t hash, enum kind kind, int64_t was_due) {
    evicted_recount(shard, hash);
    if (cache_of(shard)->watched) watched_outdates_copies(shard, hash);
    if ((shard->spill || shard->tells_all) && cache_of(shard)->watched && kind != KIND_KEY) watched_ghosts_go(shard, hash, kind, was_due);
    if (cache_of(shard)->watched) watched_refilled(shard, hash);
    if (shard->spill) spill_review(shard, hash);
    repair_may_be_whole(shard, hash);
    if (kind != KIND_KEY) repair_lacks_less(shard, hash);
}

static void arrived_evicted(struct shard *shard, const struct bare_write *write, bool is_new) {
    uint64_t hash = write->key.hash;
    if (cache_of(shard)->watched) watched_outdates_copies(shard, hash);
    if (is_new) learned(shard, write);
    if (is_new && cache_keys_are_set(shard->config.cache_keys)) cache_keys_ghost_arrived(shard, write);
    if (is_new && (write->kind == KIND_STRING || write->kind == KIND_FIELD))
        last_deletes_judge(shard, hash, write->kind, write->dot, write->clock);
    if (cache_of(shard)->revoked.table.count) revoked_arrives(shard, (struct bytes){0}, hash);
}

static void needs_clocks(struct shard *shard, uint64_t hash) {
    if (!(shard->spill && shard_want(shard, hash, false)) && shard->config.cache_keys) undated_fetch(shard, hash);
}

static void flushes(struct shard *shard, bool begins) {
    if (cache_of(shard)->watched) watched_flush(shard, begins);
}

static void refills(struct shard *shard, uint64_t hash, bool begins) {
    const struct key *key = begins ? NULL : shard_key_by_hash(shard, hash);
    if (begins)
        evicted_begin_change(shard, NULL, hash);
    else
        evicted_end_change(shard, hash);
    if (shard->spill) spill_refills(shard, hash, begins);
    if (key && cache_of(shard)->watches_use) uses_refilled(shard, key, hash); /* so that the key stays until a client has read it */
    if (key) repair_may_be_whole(shard, hash);
    if (key) repair_lacks_less(shard, hash);
}

static void folds(struct shard *shard, bool begins) {
    if (cache_of(shard)->watched) watched_pause(shard, begins);
}

static void merge_ends(struct shard *shard) {
    removal_merge_ends(shard, 0, shard->clock, false);
    repair_merge_ends(shard);
}

const struct hooks cache_hooks = {
    .element_changed = element_changed,
    .key_changed = key_changed,
    .life_changed = fields_life_changed,
    .expiry_lost = filling_expiry_lost,
    .removed = removed,
    .joined = joined,
    .own_removed = own_removed,
    .buries = overtaken_keep_freed,
    .copy_comes = copy_comes,
    .arrived = arrived,
    .arrived_evicted = arrived_evicted,
    .eviction_comes = watched_evicts,
    .flushes = flushes,
    .refills = refills,
    .needs_base = spill_read_now,
    .needs_clocks = needs_clocks,
    .misses_patch = shed_misses_patch,
    .is_shed = shed_has,
    .ghosts_removed = evicted_removed,
    .folds = folds,
    .merges_timed = shortcut_merge,
    .merge_ends = merge_ends,
};
