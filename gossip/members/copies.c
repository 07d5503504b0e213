/* Keeps copies from acting as their originals. duplicate_ids.c does so for a copy of a whole directory.
 *
 * **A copied checkpoint** has the member table of another node id. Its members are not dialled, unless `join` asks for a cluster.
 *
 * **A restore** starts a new cluster with a new object store. So a node with restore-from and a node with another store refuse each other.
 *
 * **A reverted process** runs on from a snapshot of its memory, and repeats dots that its peers have seen. It finds out when a peer knows a
 * later heartbeat or write of it. It then resyncs as a new replica, and serves nobody until it has caught up. */
#include "gossip/members/state.h"

/* ---------------------------------------------------------------- checkpoint */

bool copies_may_dial(struct gossip *g, struct bytes table) {
    if (*g->config.join || members_owner(g, table).node || !gossip_names_others(g, table)) return true;
    gossip_note(g, "the data in dir are a copy from another node id, and join is not set: this node starts a cluster of its own");
    return false;
}

/* ------------------------------------------------------------------- restore */

static bool has_other_store(const struct gossip *g, const struct sender_info *info) {
    return info->store && g->config.store && info->store != g->config.store;
}

bool copies_admit(struct gossip *g, struct replica_id sender, const struct sender_info *info) {
    if (!(g->config.restores || info->process.flags & SENDER_RESTORES) || !*info->address || !has_other_store(g, info)) return true;
    if (is_time_to_note(g, &g->copies.noted_us))
        gossip_note(g,
                    "node %s is refused: %s has restore-from, and the two have different object stores. A restore starts a new cluster, so "
                    "keep the old nodes out of its join",
                    gossip_node_name(sender.node, info->address).text, g->config.restores ? "this node" : "it");
    if (g->config.restores && !g->own.joined) g->copies.original_us = g->now.mono_us;
    foreign_look(g);
    if (info->asks & ASKS_ANSWER) calls_make(g, info->address, &(struct notice){0});
    return false;
}

void copies_tick(struct gossip *g) {
    if (!g->copies.original_us || g->now.mono_us - g->copies.original_us < g->config.down_ms * MS) return;
    g->copies.original_us = 0;
    foreign_look(g);
}

/* -------------------------------------------------------------------- revert */

/* The cipher's nonces have repeated since the snapshot, too. */
void copies_reverted(struct gossip *g) {
    const struct clock_port *clock = &g->config.clock;
    uint64_t prefix[2] = {clock->entropy(clock->self), clock->entropy(clock->self)};
    memcpy(g->transfer.sealer.prefix, prefix, sizeof prefix);
    g->copies.is_reverted = true;
    foreign_look(g);
    members_start_over(g, "this process was reverted, as by a snapshot of its virtual machine, and cannot send its writes since then");
}

void gossip_reverted(struct gossip *g) {
    gossip_enter(g);
    if (!g->copies.is_reverted) copies_reverted(g);
    members_save(g);
    pthread_mutex_unlock(&g->lock);
}

void copies_caught_up(struct gossip *g) {
    if (!g->copies.is_reverted) return;
    g->copies.is_reverted = false;
    foreign_look(g);
}

enum unfit copies_unfit(const struct gossip *g) {
    return g->copies.original_us ? UNFIT_RESTORE : g->copies.is_reverted ? UNFIT_REVERTED : UNFIT_NOT;
}
