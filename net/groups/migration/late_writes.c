#include "net/groups/migration/late_writes.h"

#include "lattice/cache/key_facts.h"
#include "lattice/replication/reserved.h"
#include "net/engine/rdb_values.h"
#include "net/routing/transfer/key_transfer.h"

#define FETCHED_AT_ONCE 64U

enum record_kind { RECORD_REMOVALS, RECORD_UNSURE, RECORD_SURE /* by tombstones */ };

static void put_record(struct buf *out, uint64_t slot, struct buf *record) {
    pack_number(out, slot);
    pack_text(out, buf_bytes(record));
    buf_fini(record);
}

bool late_writes_pack(struct node *node, struct shard *shard, struct key *key, struct tombstone_index *index, int64_t after_ms,
                      struct buf *out) {
    unsigned slot = slot_of(database_shown(key_name(key)));
    uint64_t ballot = tombstones_ballot(shard, slot);
    struct key_transfer t;
    struct buf record = {0};
    if (!ballot && key_oldest_ms(shard, key) <= after_ms) return false;
    key_transfer_read_attributes(&(struct rdb_key){shard, key, node->replicas, node_now(node).wall_ms}, &t);
    bool is_late = late_changes_pack(shard, index, ballot, key, node_now(node).wall_ms, &t.dump);
    if (is_late) {
        t.value = buf_bytes(&t.dump);
        pack_number(&record, ballot ? RECORD_SURE : RECORD_UNSURE);
        key_transfer_pack(&t, &record);
        pack_text(&record, buf_bytes(&t.groups));
    }
    key_transfer_fini(&t);
    if (is_late) put_record(out, slot, &record);
    return is_late;
}

bool late_writes_pack_removals(struct shard *shard, struct tombstone_name *name, struct buf *out) {
    struct buf chunk = {0}, record = {0};
    bool has_found = tombstones_next_removals(shard, name, &chunk);
    for (struct unpacker u = {buf_bytes(&chunk), false}; unpack_more(&u);) {
        uint64_t slot = unpack_number(&u) % SLOTS;
        pack_number(&record, RECORD_REMOVALS);
        buf_put_bytes(&record, unpack_text(&u));
        put_record(out, slot, &record);
    }
    buf_fini(&chunk);
    return has_found;
}

static bool is_any(const void *arg, struct bytes name) { return (void)arg, (void)name, true; }

/* The walk has each record's key in memory when its turn comes. */
static bool list_keys(struct key_walk *walk, struct bytes records) {
    struct key_transfer t;
    for (struct unpacker all = {records, false}; unpack_more(&all);) {
        struct unpacker u = {unpack_text(&all), false};
        struct key_ref ref;
        if (unpack_at_most(&u, RECORD_SURE) == RECORD_REMOVALS)
            ref.hash = unpack_number(&u);
        else if (!key_transfer_unpack(&u, &t) || node_locate(walk->node, t.name, &ref) != walk->shard)
            return false;
        if (u.bad) return false;
        buf_put(&walk->hashes, &ref.hash, sizeof ref.hash);
    }
    return true;
}

static bool add(const struct call *call, struct shard *shard, struct unpacker *u) {
    struct key_transfer t;
    struct rdb_value value;
    if (!key_transfer_unpack(u, &t) || (t.kind != TRANSFER_STRING && t.kind != TRANSFER_DUMP)) return false;
    struct bytes groups = unpack_text(u);
    struct place to = {shard, .ref = shard_ref(shard, t.name)};
    enum late_result result = u->bad ? LATE_MALFORMED : late_changes_add(shard, to.ref, t.value, t.until_ms, call->now_ms);
    if (result != LATE_REPLACED) return result == LATE_MERGED;
    call_place_again(call, &to);
    if (groups.len && to.type == KEY_STREAM && rdb_read_groups(groups, &value)) {
        restore_groups(call, &to, &value);
        rdb_value_fini(&value);
    }
    key_transfer_write_attributes(call, &to, &t, false);
    return true;
}

static enum slice_result merge_fetched(struct late_merge *m, struct shard *shard, struct bytes records) {
    struct now now = node_now(m->walk.node);
    struct call call = {.node = m->walk.node, .now_ms = now.wall_ms, .mono_us = now.mono_us};
    struct walked_key k;
    enum key_walk_step step;
    if (!shard_ask_quiet(shard, NULL, now.mono_us)) return SLICE_WAITS;
    while ((step = key_walk_next(&m->walk, now, &k)) == KEY_WALK_KEY) {
        struct unpacker all = {bytes_of(records.data + m->at, records.len - m->at), false}, u = {unpack_text(&all), false};
        m->at = records.len - all.rest.len;
        late_changes_set_clock(shard, false, now.wall_ms);
        uint64_t kind = unpack_number(&u);
        if (kind == RECORD_UNSURE && m->is_full) continue;
        if (!(kind != RECORD_REMOVALS ? add(&call, shard, &u) : late_changes_remove(shard, u.rest, now.wall_ms))) return SLICE_FAILED;
    }
    return step == KEY_WALK_END ? SLICE_DONE : SLICE_WAITS;
}

enum slice_result late_writes_merge(struct late_merge *merge, struct node *node, uint32_t shard, struct bytes records) {
    bool is_valid = true;
    if (!node_enter(node, shard)) return SLICE_WAITS;
    if (!merge->walk.node) {
        merge->walk = (struct key_walk){node, shard, is_any, .window = FETCHED_AT_ONCE, .is_listed = true};
        merge->at = 0;
        is_valid = list_keys(&merge->walk, records);
    }
    enum slice_result result = is_valid ? merge_fetched(merge, node->shards[shard], records) : SLICE_FAILED;
    node_unlock(node, shard);
    if (result != SLICE_WAITS) key_walk_fini(&merge->walk);
    return result;
}
