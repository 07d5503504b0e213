/* Deletes orphaned keys: those of slots that have migrated while this node was away.
 *
 * Normally the node gets the coordinator's deletes, or resyncs. But all members that knew of the migration may have lost their data since.
 * And a damaged write-ahead log or store may have a key, but not its delete. */
#include "net/slots/migration/state.h"
#include "persist/archive/archive.h"
#include "persist/disk/keeper.h"

#define LAG_SHARDS 2U /* by so many shards a participant's stored map may lag */

static uint32_t shards_held(const struct migrator *m, const struct claim *c) {
    return claim_shards_held(c, m->group, m->node->shard_count);
}

static void suspect(struct migrator *m, unsigned first, unsigned last) {
    for (unsigned slot = first; slot <= last; slot++) slot_set_add(&m->orphans.slots, slot);
    m->orphans.shards_left = m->node->shard_count;
    slot_keys_fini(&m->orphans.keys);
}

void orphans_compare(struct migrator *m, const struct map *stored) {
    RANGES_EACH (then, &stored->claims) {
        uint32_t held = shards_held(m, &then->claim);
        if (!held) continue;
        RANGES_EACH (now, &m->map.claims) {
            if (now->last < then->first || now->first > then->last) continue;
            if (held <= shards_held(m, &now->claim) + (claim_concerns(&now->claim, m->group) ? LAG_SHARDS * coordinator_span_most(m) : 0))
                continue;
            suspect(m, now->first > then->first ? now->first : then->first, now->last < then->last ? now->last : then->last);
        }
    }
}

static bool has_loaded_damage(const struct migrator *m) {
    struct keeper_status disk = {0};
    struct archive_status store = {0};
    if (m->node->keeper) keeper_status(m->node->keeper, &disk);
    if (m->node->archive) archive_status(m->node->archive, m->now_us, &store);
    return disk.recovery.damaged || disk.recovery.malformed || disk.recovery.gaps_left || store.read_damaged || store.gaps_left;
}

/* After damage the stored map says nothing about the keys, so all slots that ever moved are swept. Keys of a map that has lost are the only
 * copies, and stay. */
static void check_load(struct migrator *m) {
    m->orphans.has_checked_load = true;
    if (m->handover.stored || !has_loaded_damage(m)) return;
    RANGES_EACH (range, &m->map.claims)
        if (range->claim.epoch > 1 && shards_held(m, &range->claim) < m->node->shard_count) suspect(m, range->first, range->last);
}

/* The slots may have come back by a map that this node lacks. No further move can leave it out while its peers count it as a member. */
static bool is_safe(const struct migrator *m) {
    if (m->published != m->copied || m->participant.line || map_frozen_for(&m->map, m->group)) return false;
    ROSTER_EACH (f, &m->nodes) {
        if (f->is_up && (!f->is_heard || f->announcement.map_hash != m->hash)) return false;
        if (group_is(&f->group, m->group) && (!f->is_heard || f->announcement.group_view != m->group_view)) return false;
    }
    return !slot_map_may_be_stale(m->slot_map, m->now_us);
}

int64_t orphans_step(struct migrator *m) {
    struct orphans *o = &m->orphans;
    if (!o->has_checked_load && m->is_open && is_safe(m)) check_load(m);
    if (!o->shards_left || !is_safe(m)) return INT64_MAX;
    if (!o->keys.walk.node || o->map_hash != m->hash) {
        struct slot_set slots;
        slot_map_own_slots(m->slot_map, o->shards_left - 1, &slots);
        for (size_t i = 0; i < SLOTS / 64; i++) slots.bits[i] = o->slots.bits[i] & ~slots.bits[i];
        slot_keys_begin(&o->keys, m->node, o->shards_left - 1, &slots);
        o->map_hash = m->hash;
    }
    enum slice_result result = slot_keys_delete(&o->keys);
    if (result == SLICE_DONE) {
        slot_keys_fini(&o->keys);
        if (!--o->shards_left) o->slots = (struct slot_set){0};
    }
    return m->now_us + (result == SLICE_WAITS ? 10 * MS : 0);
}
