/* Keeps the groups of a cluster apart. Their frames have one tag, since a cluster becomes a group one node after the other. So each sender info
 * ends with a **label**, and a table with another label is not read. Other frames count only if they come from a member.
 *
 *   label := GROUP name flags      (a node without a group that knows of none writes no label)
 *
 * A node without a group takes the name of its members that have one. So only one name gets into a cluster that predates groups.
 *
 * Nodes of two groups ignore each other here, and meet in the mesh. In three cases one of them is misconfigured. If it is a
 * newcomer, it is **refused**, and does not serve until it is started again:
 *
 *   it has the group b, and meets a node without a group whose members have the group a
 *   it has the group b and data from before groups, and a member of that time already runs with the group a
 *   it has no group, and meets a cluster of several groups
 *
 * Nodes with `voter only` form a group that never gets slots. They wait until the other nodes have a group, and so a mesh.
 *
 * The stored member table has the label too, so that the data of one group never serve in another. */

#include "gossip/members/state.h"

#define MESH_SHARDS (UINT32_C(1) << 31) /* an impossible shard count, so the mesh's tag is unique */

uint64_t gossip_mesh_tag(const char *cluster_name, uint32_t shards) {
    assert(shards < MESH_SHARDS);
    struct keyring ring = {0};
    keyring_cluster(&ring, bytes_str(cluster_name), MESH_SHARDS | shards);
    return ring.tag;
}

bool gossip_is_for_mesh(const struct gossip *g, struct bytes frame) { return frame_is_tagged(frame, g->groups.mesh_tag); }

void groups_start(struct gossip *g) {
    g->groups.mesh_tag = g->config.is_mesh ? g->config.keys.tag : gossip_mesh_tag(g->config.cluster_name, g->config.shard_count);
    if (*g->config.group) g->own.members_changed = true; /* the name is stored at once */
}

/* -------------------------------------------------------------------- labels */

static bool is_voter_only(const char *name) { return strcmp(name, GOSSIP_VOTER_ONLY) == 0; }

/* This node's group name, or else that of a member. The node `but` is ignored, since its next process may have another name. */
static const char *own_name(const struct gossip *g, uint64_t but) {
    for (uint32_t i = 0; i < g->known_count && !*g->config.group; i++) {
        const struct member *m = g->known[i];
        if (*m->group && member_counts(m) && m->id.node != but) return m->group;
    }
    return g->config.group;
}

static void write_label(struct wire_writer *w, const char *name, uint64_t flags) {
    wire_u64(w, SECTION_GROUP);
    wire_bytes(w, bytes_str(name));
    wire_u64(w, flags);
}

void label_write(struct gossip *g, struct wire_writer *w) {
    const char *name = own_name(g, 0);
    uint64_t flags = (*g->config.group ? LABEL_NAMED : 0U) | (g->config.is_mesh ? LABEL_MESH : 0U) |
                     (g->groups.mesh.several ? LABEL_SEVERAL : 0U) | (g->groups.refused ? LABEL_REFUSED : 0U);
    if (*name || flags) write_label(w, name, flags);
}

void label_read(struct wire_reader *r, struct label *out) {
    if (!members_section(r, SECTION_GROUP)) return;
    sender_info_text(wire_read_bytes(r), out->name, sizeof out->name);
    out->flags = wire_read_u64(r);
}

static void give_way(struct gossip *g) {
    g->groups.refused = true;
    atomic_store(&g->groups.has_news, true);
    foreign_look(g);
}

/* ------------------------------------------------------------ stored tables */

/* A node that may still be refused keeps its table without a name, so that it can be started with the right one. */
void groups_save(const struct gossip *g, struct wire_writer *w) {
    if (*g->groups.stored)
        write_label(w, g->groups.stored, LABEL_NAMED);
    else if (*g->config.group && !g->groups.in_doubt && !g->groups.refused)
        write_label(w, g->config.group, LABEL_NAMED);
}

void groups_restore(struct gossip *g, struct wire_reader *r, bool is_own) {
    struct label label = {0};
    label_read(r, &label);
    if (r->bad) return;
    if (is_own) g->groups.in_doubt = *g->config.group && !*label.name && g->known_count;
    if (!*label.name || strcmp(label.name, g->config.group) == 0 || (!is_own && !*g->config.group) || g->groups.refused) return;
    if (is_own)
        memcpy(g->groups.stored, label.name, sizeof label.name);
    else
        gossip_note(g, "the object store has the members of group \"%s\", and this node has group \"%s\"", label.name, g->config.group);
    give_way(g);
}

bool gossip_fits_stored(struct gossip *g, struct buf *why) {
    pthread_mutex_lock(&g->lock);
    bool fits = !*g->groups.stored;
    if (!fits && is_voter_only(g->groups.stored))
        buf_put_str(why, "dir is that of a node with voter only: start this node with --voter only, or with an empty dir");
    else if (!fits)
        buf_printf(why, "dir has the data of group \"%s\": start this node with --group %s, or with an empty dir", g->groups.stored,
                   g->groups.stored);
    pthread_mutex_unlock(&g->lock);
    return fits;
}

static bool is_newcomer(const struct gossip *g) { return !g->own.joined || g->now.mono_us - g->own.since_us < g->config.down_ms * MS; }

void groups_tick(struct gossip *g) {
    if (!g->groups.in_doubt || g->groups.refused) return;
    bool is_sure = !is_newcomer(g);
    for (uint32_t i = 0; i < g->member_count; i++) is_sure = is_sure || g->members[i]->beat_us;
    g->groups.in_doubt = !is_sure;
    g->own.members_changed = g->own.members_changed || is_sure;
}

/* --------------------------------------------------------------- other nodes */

static void describe(const char *name, bool is_named, struct buf *out) {
    if (is_voter_only(name))
        buf_put_str(out, "has voter only");
    else if (is_named)
        buf_printf(out, "has group \"%s\"", name);
    else if (*name)
        buf_printf(out, "has no group yet, in a cluster that is becoming group \"%s\"", name);
    else
        buf_put_str(out, "has no group");
}

static void note_clash(struct gossip *g, struct replica_id sender, const struct sender_info *info, const char *why) {
    struct buf text = {0};
    buf_printf(&text, "node %s ", gossip_node_name(sender.node, info->address).text);
    describe(info->label.name, info->label.flags & LABEL_NAMED, &text);
    buf_put_str(&text, ", and this node ");
    describe(own_name(g, sender.node), *g->config.group, &text);
    gossip_note(g, "%.*s: %s", (int)text.len, (const char *)text.data, why);
    buf_fini(&text);
    g->groups.noted_us = g->now.mono_us;
}

/* One of the two nodes is misconfigured. It may be the sender, so it gets this node's sender info. */
static void clash(struct gossip *g, struct replica_id sender, const struct sender_info *info, bool is_wrong, const char *why) {
    bool yields = is_wrong && is_newcomer(g);
    if (yields || is_time_to_note(g, &g->groups.noted_us)) note_clash(g, sender, info, why);
    if (yields)
        give_way(g);
    else if (info->asks & ASKS_ANSWER)
        calls_make(g, info->address, &(struct notice){0});
}

static void meet_other_group(struct gossip *g, struct replica_id sender, const struct sender_info *info) {
    const struct member *m = member_of_node(g, sender.node);
    if (!m || !member_counts(m)) return;
    bool came_later = process_is_senior(info->process.started_us, sender.incarnation, g->own.since_us, g->config.self.incarnation);
    clash(g, sender, info, g->groups.in_doubt && came_later, "the two were members of one cluster, which can only become one group");
}

bool groups_admit(struct gossip *g, struct replica_id sender, const struct sender_info *info) {
    const struct label *theirs = &info->label;
    bool is_named = *g->config.group, are_named = theirs->flags & LABEL_NAMED;
    if (g->config.is_mesh) return true;
    if (g->groups.refused || theirs->flags & LABEL_REFUSED) return false;
    if (!is_named && !are_named) return true;
    const char *name = own_name(g, sender.node);
    bool differs = *name && *theirs->name && strcmp(name, theirs->name) != 0;
    bool has_several = is_named ? g->groups.mesh.several : theirs->flags & LABEL_SEVERAL;
    if (is_named && are_named) {
        if (differs) meet_other_group(g, sender, info);
        return !differs;
    }
    if (is_voter_only(g->config.group) || is_voter_only(theirs->name)) {
        clash(g, sender, info, false,
              "beside a node with voter only, all others need the option group; restart them one by one with the same name");
        return false;
    }
    if (has_several && !member_known(g, sender)) {
        clash(g, sender, info, !is_named, "in a cluster of several groups, each node needs the option group");
        return false;
    }
    if (differs) clash(g, sender, info, is_named, "all its nodes must have that group before another group can join");
    return !differs;
}

bool groups_suspect(struct gossip *g, struct replica_id sender) {
    return !g->config.is_mesh && !member_known(g, sender) && *own_name(g, 0);
}

bool groups_await_mesh(const struct gossip *g) {
    return *g->config.group && !g->config.is_mesh && (!g->groups.mesh.has_joined || g->groups.mesh.awaited);
}
