/* Checks that a plan which cannot fit is refused, that a preview changes nothing, and that a cancelled plan ends. */
#include <stdio.h>

#include "net/groups/overview.h"
#include "sim/groups/trial.h"

static const struct map *map_at(struct trial *t, uint32_t index) { return &host_group(&t->servers[index].host)->map; }

void plans_cancel(struct trial *t, uint32_t index) {
    if (t->has_failed || plan_is_reached(map_at(t, index))) return;
    struct map before = {0};
    map_join(&before, map_at(t, index));
    calm_expect(t, calm_ask(t, index, "ANNEAL REBALANCE CANCEL"), ":", "for CANCEL");
    t->counts.cancelled++;
    finals_scan(t);
    calm_await(t, "CANCEL");
    RANGES_EACH (range, &before.claims) {
        const struct claim *was = &range->claim, *is = ranges_find(&map_at(t, index)->claims, range->first);
        if (was->done < t->swarm->shards && !group_is(&is->owner, &was->owner))
            trial_fail(t, "after CANCEL, slot %u has moved from %s to %s", range->first, was->owner.text, is->owner.text);
    }
    map_fini(&before);
}

static void limit_others(struct trial *t, const struct group_id *giver, unsigned bytes) {
    for (uint32_t i = 0; i < t->nodes; i++)
        if (!group_is(&host_slot_map(&t->servers[i].host)->names[GROUP_OWN], giver))
            calm_expect(t, calm_ask(t, i, "CONFIG SET maxmemory-policy noeviction maxmemory %u", bytes), "+OK", "for a limit");
}

/* Returns true if the node knows the limits of all nodes outside the giver, and that this has keys. */
static bool knows_limits(struct trial *t, uint32_t index, const struct group_id *giver, unsigned bytes) {
    struct overview o;
    overview_take(host_group(&t->servers[index].host), &o);
    bool knows = overview_find(&o, giver)->keys;
    ROSTER_EACH (f, &o.nodes) knows &= group_is(&f->group, giver) || f->announcement.capacity.maxmemory == bytes;
    overview_fini(&o);
    return knows;
}

void plans_overfill(struct trial *t, uint32_t index) {
    const struct group_id giver = ranges_find(&map_at(t, index)->claims, trial_draw(t, SLOTS))->owner;
    uint64_t stamp = map_at(t, index)->plan.stamp;
    limit_others(t, &giver, 1);
    trial_run(t, 2 * SECOND_US);
    if (knows_limits(t, index, &giver, 1)) {
        calm_expect(t, calm_ask(t, index, "ANNEAL DRAIN %s", giver.text), "-ERR the plan does not fit", "for a drain into full groups");
        calm_expect(t, calm_ask(t, index, "ANNEAL DRAIN %s FORCE PREVIEW", giver.text), "*", "for PREVIEW");
        if (map_at(t, index)->plan.stamp != stamp) trial_fail(t, "a refusal or a preview has changed the plan");
        calm_expect(t, calm_ask(t, index, "ANNEAL DRAIN %s FORCE", giver.text), ":", "for FORCE");
        trial_run(t, trial_draw(t, 3 * SECOND_US));
        plans_cancel(t, index);
    }
    limit_others(t, &giver, 0);
    trial_run(t, 2 * SECOND_US);
}
