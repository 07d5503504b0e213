/* Says which acknowledged writes a cluster without groups might have lost, too. It knows nothing of moves, so these excuse nothing.
 *
 * A node that ends, or resyncs, takes the writes along that only it has. These were made since its group last agreed. If all nodes of
 * a group have ended since then, only the writes in the object store or its checkpoints are sure.
 * Disks that sync each write lose none. */
#include <stdio.h>

#include "sim/groups/trial.h"

#define TAIL_US (15 * SECOND_US) /* peers store the last writes of a dead process within this time (net/docs/backup.md) */

static void doubt(struct change *c, int64_t since_us, int64_t until_us, enum excuse why) {
    if (c->state != WRITE_DONE || c->done_us < since_us || c->done_us > until_us) return;
    c->state = WRITE_UNSURE;
    c->loss = why;
}

static void doubt_between(struct trial *t, int64_t since_us, int64_t until_us, enum excuse why) {
    if (t->is_verbose)
        printf("%10lld writes from %lld to %lld may be lost\n", (long long)trial_now(t), (long long)since_us, (long long)until_us);
    t->losses++;
    if (t->clients.arg) t->clients.doubt(t->clients.arg, since_us, why);
    for (struct family *f = t->families; f < t->families + t->family_count; f++) {
        for (struct item *item = f->items; item < f->items + f->count; item++) {
            doubt(&item->add, since_us, until_us, why);
            doubt(&item->removal, since_us, until_us, why);
        }
    }
}

static void doubt_since(struct trial *t, int64_t since_us, enum excuse why) { doubt_between(t, since_us, trial_now(t), why); }

void losses_doubt_all(struct trial *t) { doubt_since(t, 0, t->swarm->ssds ? EXCUSE_GROUP_SSD_VALUE_LOST : EXCUSE_FAR_VALUE_LOST); }

/* A node may have the ghosts of a peer's values on its SSD or in another region, and not the values yet. */
static bool lacks_values(const struct trial *t, const struct node *node) {
    return (t->swarm->ssds || t->swarm->pads) && !atomic_load(&node->room.most) && atomic_load(&node->memory.ghosts);
}

void losses_note_lacks(struct trial *t) {
    for (uint32_t i = 0; t->swarm->pads && i < t->nodes; i++)
        if (world_node(t->world, i) && lacks_values(t, world_node(t->world, i))) t->lacked_us = trial_now(t);
}

static bool has_applied_all(const struct node *node, const struct node *other) {
    for (uint32_t s = 0; s < node->shard_count; s++) {
        VCLOCK_EACH(e, shard_applied(other->shards[s])) {
            uint32_t replica = replicas_find(node->replicas, replicas_id(other->replicas, e->replica));
            if ((replica ? vclock_get(shard_applied(node->shards[s]), replica) : 0) < e->counter) return false;
        }
    }
    return true;
}

/* Digests are also equal while one node lacks both a write and its removal. It may show that write later, and so may its leaves. */
static bool have_same_writes(const struct trial *t, const struct node *x, const struct node *y) {
    if (gossip_digest(x->gossip, -1) != gossip_digest(y->gossip, -1)) return false;
    return !t->swarm->leaf_nodes || (has_applied_all(x, y) && has_applied_all(y, x));
}

static bool agree(struct trial *t, uint32_t a, uint32_t b) {
    const struct node *x = world_node(t->world, a), *y = world_node(t->world, b);
    return x && y && !lacks_values(t, x) && !lacks_values(t, y) && (a == b || have_same_writes(t, x, y));
}

static void lose(struct trial *t, uint32_t index, bool has_twin) {
    const struct swarm *s = t->swarm;
    uint32_t group = swarm_group(s, index);
    bool are_all_behind = true;
    t->upsets++;
    t->splits++;
    t->standings[index].is_behind = true;
    if (s->disks && !s->saves && !s->rots && !s->disks_lost && (s->sync == 2 || !s->power) && !t->has_given_up) return;
    t->has_lost_data = true;
    for (uint32_t i = 0; i < t->nodes; i++) are_all_behind &= !trial_is_in(t, i, group) || t->standings[i].is_behind;
    int64_t safe_us = s->disks_lost && !t->is_calm ? 0 : t->groups[group].saving.saved_us;
    if (t->groups[group].stored_us > safe_us) safe_us = t->groups[group].stored_us;
    t->has_lost_group |= are_all_behind && !safe_us;
    if (are_all_behind || !has_twin) doubt_since(t, are_all_behind ? safe_us : t->groups[group].agreed_us, EXCUSE_GROUP_WRITE_LOST);
    struct tail *tail = &t->groups[group].tail;
    if (are_all_behind && tail->to_us) doubt_between(t, tail->from_us, tail->to_us, EXCUSE_GROUP_WRITE_LOST);
    if (s->stores && !t->is_calm) *tail = (struct tail){tail->to_us ? tail->from_us : t->groups[group].stored_us, trial_now(t), 0};
}

void losses_note_end(struct trial *t, uint32_t index, bool has_died) {
    bool has_twin = false;
    for (uint32_t i = 0; i < t->nodes && !has_died; i++)
        has_twin |= i != index && trial_is_in(t, i, swarm_group(t->swarm, index)) && agree(t, i, index);
    lose(t, index, has_twin);
}

static void give_up(struct trial *t, uint32_t index, bool keeps_writes) {
    t->has_given_up = true;
    t->groups[swarm_group(t->swarm, index)].saving = (struct saving){0};
    lose(t, index, keeps_writes);
}

void losses_note_resync(struct trial *t, uint32_t index) { give_up(t, index, false); }

/* A list that lags may hide a part of the store from a node that starts. */
static void look_at_group(struct trial *t, uint32_t first, uint32_t end) {
    uint32_t group = swarm_group(t->swarm, first);
    bool is_stored = t->swarm->stores && !t->swarm->list_lag_ms;
    for (uint32_t i = first; i < end; i++) {
        if (!server_up(t, i) || !agree(t, first, i)) return;
        if (!t->swarm->ungrouped && !slot_map_is_published(host_slot_map(&t->servers[i].host))) return;
        is_stored = is_stored && world_has_stored(t->world, i);
    }
    t->groups[group].agreed_us = trial_now(t);
    if (is_stored) t->groups[group].stored_us = trial_now(t);
    struct tail *tail = &t->groups[group].tail;
    if (!tail->due_us) tail->due_us = trial_now(t) + TAIL_US;
    if (is_stored && trial_now(t) >= tail->due_us) tail->to_us = 0;
    for (uint32_t i = first; i < end; i++) t->standings[i].is_behind = false;
    if (t->swarm->saves) saves_look(t, first, end);
}

/* In its grace period, a member loses only values that its peers need meanwhile. */
void losses_note_given_up(struct trial *t, uint32_t index) {
    uint64_t times = world_times_given_up(t->world, index);
    const struct node *node = world_node(t->world, index);
    if (times != t->standings[index].times_given_up) give_up(t, index, node && !t->swarm->rooms && !t->swarm->ssds && !t->swarm->pads);
    t->standings[index].times_given_up = times;
}

void losses_watch(struct trial *t) {
    for (uint32_t i = 0, first = 0; i < t->nodes; i++) {
        losses_note_given_up(t, i);
        if (i + 1 < t->nodes && trial_is_in(t, i + 1, swarm_group(t->swarm, i))) continue;
        look_at_group(t, first, i + 1);
        first = i + 1;
    }
}

int64_t losses_agreed_us(const struct trial *t) {
    int64_t agreed_us = INT64_MAX;
    for (uint32_t i = 0; i < t->nodes; i++) {
        int64_t of_group_us = t->standings[i].is_behind ? 0 : t->groups[swarm_group(t->swarm, i)].agreed_us;
        if (of_group_us < agreed_us) agreed_us = of_group_us;
    }
    return agreed_us;
}
