/* Deletes the keys of slots that have moved without this node.
 *
 * Normally such a node gets the driver's deletes, or starts over. But the members that knew of the move may all have lost their data since. */
#include "net/movers/state.h"

#define LAG_SHARDS 2U /* the map that a witness has stored may arrive so late */

static uint32_t shards_held(const struct mover *m, const struct claim *c) {
    return (group_is(&c->to, m->group) ? c->done : 0) + (group_is(&c->owner, m->group) ? m->node->shard_count - c->done : 0);
}

void strays_compare(struct mover *m, const struct map *stored) {
    RANGES_EACH (then, &stored->claims) {
        uint32_t held = shards_held(m, &then->claim);
        if (!held) continue;
        RANGES_EACH (now, &m->map.claims) {
            if (now->last < then->first || now->first > then->last) continue;
            if (held <= shards_held(m, &now->claim) + (claim_concerns(&now->claim, m->group) ? LAG_SHARDS : 0)) continue;
            for (unsigned slot = then->first; slot <= then->last; slot++)
                if (slot >= now->first && slot <= now->last) slot_set_add(&m->strays.slots, slot);
            m->strays.shards_left = m->node->shard_count;
            walk_fini(&m->strays.walk);
        }
    }
}

/* The slots may have come back by a map that this node lacks. No further move can leave it out while its peers count it as a member. */
static bool is_safe(const struct mover *m) {
    if (m->published != m->copied || m->witness.line || map_frozen_for(&m->map, m->group)) return false;
    FELLOWS_EACH (f, &m->fellows) {
        if (f->is_up && (!f->is_heard || f->placard.map_hash != m->hash)) return false;
        if (group_is(&f->group, m->group) && (!f->is_heard || f->placard.group_view != m->group_view)) return false;
    }
    return !grouped_doubts_map(m->grouped, m->now_us);
}

int64_t strays_step(struct mover *m) {
    struct strays *s = &m->strays;
    if (!s->shards_left || !is_safe(m)) return INT64_MAX;
    if (!s->walk.node || s->map_hash != m->hash) {
        struct slot_set slots;
        atlas_own_slots(m->atlas, s->shards_left - 1, &slots);
        for (size_t i = 0; i < SLOTS / 64; i++) slots.bits[i] = s->slots.bits[i] & ~slots.bits[i];
        walk_begin(&s->walk, m->node, s->shards_left - 1, &slots);
        s->map_hash = m->hash;
    }
    enum walk_news news = walk_delete(&s->walk);
    if (news == WALK_DONE) {
        walk_fini(&s->walk);
        if (!--s->shards_left) s->slots = (struct slot_set){0};
    }
    return m->now_us + (news == WALK_WAITS ? 10 * MS : 0);
}
