/* Nodes with `save` and no write-ahead log. A write that a group's checkpoints had must outlast any crash, wherever its key moves. */
#include <stdio.h>

#include "persist/archive/archive.h"
#include "persist/disk/keeper.h"
#include "sim/groups/trial.h"

#define EVERY_US (8 * SECOND_US) /* on average */
#define SESSIONS 32U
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

/* ----------------------------------------------------- a crash in a migration */

static bool store_catches_up(struct trial *t) {
    for (uint32_t i = 0; t->swarm->stores && i < t->nodes; i++)
        if (archive_owes(world_node(t->world, i)->archive)) return true;
    return false;
}

static void await_store(struct trial *t) {
    world_flush(t->world);
    for (int64_t end_us = trial_now(t) + PATIENCE_US; !world_is_flushed(t->world) && trial_now(t) < end_us;)
        world_run(t->world, trial_now(t) + SECOND_US / 10);
}

static void crash_groups(struct trial *t, uint32_t spared) {
    if (excuse(EXCUSE_GROUP_SYNCED_BEFORE_CRASH, store_catches_up(t))) await_store(t);
    for (uint32_t i = 0; i < t->nodes; i++)
        if (!trial_is_in(t, i, spared)) world_crash(t->world, i, 1 + trial_draw(t, 5 * SECOND_US));
    trial_run(t, 5 * SECOND_US);
    world_heal(t->world);
    calm_await(t, "a crash with checkpoints alone");
}

static const struct group_id *owner_of(struct trial *t, const char *prefix, unsigned n) {
    char key[NAME_BYTES];
    snprintf(key, sizeof key, "%s:%u", prefix, n);
    return &ranges_find(&host_group(&t->servers[0].host)->map.claims, slot_of(bytes_str(key)))->owner;
}

static void rename_sessions(struct trial *t, bool may_cross, bool has_crossed[SESSIONS]) {
    for (unsigned n = 0; n < SESSIONS; n++) {
        if (!may_cross) trial_run(t, SECOND_US / 200); /* lets a checkpoint go on */
        bool stays = group_is(owner_of(t, "saved", n), owner_of(t, "renamed", n * n));
        has_crossed[n] = may_cross && !stays;
        if (may_cross || stays) calm_expect(t, calm_ask(t, 0, "RENAME saved:%u renamed:%u", n, n * n), "+OK", "for a saved session");
    }
    calm_await(t, "some renames");
}

static bool is_saving(struct trial *t) {
    struct keeper_status status = {0};
    for (uint32_t i = 0; i < t->nodes && !status.saving; i++) keeper_status(world_node(t->world, i)->keeper, &status);
    return status.saving;
}

static void finish_checkpoints(struct trial *t) {
    int64_t end_us = trial_now(t) + PATIENCE_US;
    do trial_run(t, SECOND_US / 10);
    while (is_saving(t) && trial_now(t) < end_us && !t->has_failed);
}

/* A group that gives slots, or else any group. */
static uint32_t giver(struct trial *t) {
    for (uint32_t i = 0; i < t->nodes; i++) {
        struct host *host = &t->servers[i].host;
        RANGES_EACH (range, &host_group(host)->map.claims)
            if (claim_moves(&range->claim) && group_is(&range->claim.owner, &host_slot_map(host)->names[GROUP_OWN]))
                return swarm_group(t->swarm, i);
    }
    return trial_draw(t, t->swarm->groups);
}

/* One group saves last, or all might go back to the same moment. The worst case is that only the source has saved the migration. */
static void crash_after_one_save(struct trial *t, bool is_worst) {
    uint32_t group = is_worst ? giver(t) : trial_draw(t, t->swarm->groups);
    if (is_worst)
        calm_await(t, "a plan");
    else
        trial_run(t, trial_draw(t, INT64_C(1) << (10 + trial_draw(t, 12))));
    for (uint32_t i = 0; i < t->nodes; i++)
        if (trial_is_in(t, i, group)) keeper_save(world_node(t->world, i)->keeper, true);
    if (is_worst || trial_draw(t, 2)) finish_checkpoints(t);
    crash_groups(t, is_worst ? WORLD_GROUPS_MAX : trial_draw(t, 2 * t->swarm->groups));
}

static bool has_lost_power(const struct trial *t) {
    for (uint32_t i = 0; i < t->nodes; i++)
        if (world_lost_power(t->world, i)) return true;
    return false;
}

/* A session that was saved has one name after the crash: its old one, or its new one. A RENAME across groups is two writes, and a power failure
 * may take the unsynced second one, the delete. */
static void crash_with_sessions(struct trial *t, bool crosses, bool migrates) {
    server_send(t, 0, NULL);
    for (unsigned n = 0; n < SESSIONS; n++) calm_expect(t, calm_ask(t, 0, "SET saved:%u v", n), "+OK", "for a session");
    calm_await(t, "some sessions");
    saves_await_all(t);
    if (t->has_failed) return;
    for (uint32_t i = 0; i < t->nodes && !crosses; i++) keeper_save(world_node(t->world, i)->keeper, true); /* runs amid the renames */
    bool has_crossed[SESSIONS];
    rename_sessions(t, crosses, has_crossed);
    finish_checkpoints(t);
    if (migrates) finals_begin_move(t, trial_draw(t, t->nodes));
    crash_after_one_save(t, !crosses || !migrates);
    for (unsigned n = 0; n < SESSIONS; n++) {
        struct bytes reply = calm_ask(t, 0, "DEL saved:%u renamed:%u", n, n * n);
        bool has_lost_delete = has_crossed[n] && has_lost_power(t) && reply_begins(reply, ":2");
        if (!has_lost_delete) calm_expect(t, reply, ":1", "for the names of a saved session after a crash");
    }
}

/* Renames across groups and migrations each ask for a temporary log, so the later rounds have one of them or none. A restart ends the log. */
void saves_crash_in_move(struct trial *t) {
    crash_with_sessions(t, true, true);
    if (!t->has_failed) crash_with_sessions(t, false, true);
    if (!t->has_failed) crash_with_sessions(t, true, false);
    if (!t->has_failed) crash_with_sessions(t, false, false);
}
