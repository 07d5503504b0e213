/* Nodes with `save` and no write-ahead log. A write that a group's checkpoints had must outlast any crash, wherever its key moves. */
#include "persist/disk/keeper.h"
#include "sim/groups/trial.h"

#define EVERY_US (8 * SECOND_US) /* on average */
#define PATIENCE_US (30 * SECOND_US)

/* A node that has restarted has no awaited_save, so its group begins anew. */
static void follow_checkpoints(struct trial *t, struct saving *saving, uint32_t first, uint32_t end) {
    bool are_good = true;
    for (uint32_t i = first; i < end; i++) {
        struct keeper_status status;
        keeper_status(world_node(t->world, i)->keeper, &status);
        if (status.saves < t->servers[i].awaited_save) return;
        are_good &= t->servers[i].awaited_save && status.last_save == STATUS_OK;
    }
    if (are_good) saving->saved_us = saving->begun_us;
    saving->begun_us = 0;
}

void saves_look(struct trial *t, uint32_t first, uint32_t end) {
    struct saving *saving = &t->groups[swarm_group(t->swarm, first)].saving;
    if (saving->begun_us) follow_checkpoints(t, saving, first, end);
    if (saving->begun_us || trial_now(t) < saving->due_us) return;
    saving->begun_us = trial_now(t);
    saving->due_us = t->is_calm ? INT64_MAX : trial_now(t) + trial_draw(t, 2 * EVERY_US);
    for (uint32_t i = first; i < end; i++) t->servers[i].awaited_save = keeper_save(world_node(t->world, i)->keeper, true);
}

void saves_await_all(struct trial *t) {
    int64_t start_us = trial_now(t);
    for (uint32_t group = 0; group < t->swarm->groups; group++) {
        struct saving *saving = &t->groups[group].saving;
        for (saving->begun_us = 0; saving->saved_us < start_us && !t->has_failed; trial_run(t, SECOND_US / 10)) {
            if (!saving->begun_us) saving->due_us = 0;
            if (trial_now(t) > start_us + PATIENCE_US) trial_fail(t, "g%u writes no checkpoints", group);
        }
    }
}

void saves_crash_in_move(struct trial *t) {
    saves_await_all(t);
    finals_begin_move(t, trial_draw(t, t->nodes));
    trial_run(t, trial_draw(t, INT64_C(1) << (10 + trial_draw(t, 12))));
    t->groups[trial_draw(t, t->swarm->groups)].saving.due_us = 0; /* else all groups might go back to the same moment */
    if (trial_draw(t, 2)) trial_run(t, trial_draw(t, 3 * SECOND_US));
    uint32_t spared = trial_draw(t, 2 * t->swarm->groups);
    for (uint32_t i = 0; i < t->nodes; i++)
        if (!trial_is_in(t, i, spared)) world_crash(t->world, i, 1 + trial_draw(t, 5 * SECOND_US));
    trial_run(t, 5 * SECOND_US);
    world_heal(t->world);
}
