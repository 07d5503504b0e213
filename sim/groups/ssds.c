/* The promises of values on an SSD. All others hold as without one, so the judges of this folder need only know when a value may be lost for good. */
#include "sim/groups/trial.h"

#define ROTS 30U

/* No node has a value any more that one of them has applied. That takes a damaged SSD, or a node that has lost writes. */
void ssds_look(struct trial *t, uint32_t index) {
    struct server *s = &t->servers[index];
    uint64_t lost = atomic_load(&world_node(t->world, index)->room.lost);
    if (!(t->swarm->ssds || t->swarm->pads) || t->swarm->caps || lost == s->lost_keys) return;
    s->lost_keys = lost;
    for (uint32_t i = 0; i < t->nodes; i++) losses_note_given_up(t, i);
    if (t->has_checked_ssd || (!world_ssd_rots(t->world) && !t->has_lost_data))
        trial_fail(t, "n%u finds that no node has a value, though %s", index,
                   t->has_checked_ssd ? "a peer or the store had it" : "no disk was damaged");
    losses_doubt_all(t);
}

static bool has_other_copy(struct trial *t, uint32_t index) {
    uint32_t group = swarm_group(t->swarm, index), members = 0;
    for (uint32_t i = 0; i < t->nodes; i++) members += trial_is_in(t, i, group);
    for (int i = 0; i < 100 && members == 1 && t->swarm->stores && t->groups[group].stored_us != trial_now(t); i++)
        trial_run(t, SECOND_US / 10);
    return members > 1 || t->groups[group].stored_us == trial_now(t);
}

bool ssds_break_one(struct trial *t) {
    uint32_t index = trial_draw(t, t->nodes);
    if (!world_has_ssd(t->world, index) || !has_other_copy(t, index)) return false;
    t->has_checked_ssd = true;
    t->counts.ssds_broken++;
    if (t->swarm->disks && trial_draw(t, 2)) {
        world_replace_ssd(t->world, index, SECOND_US);
        world_heal(t->world);
    } else {
        for (unsigned i = 0; i < ROTS; i++) world_rot_ssd(t->world, index);
    }
    return true;
}
