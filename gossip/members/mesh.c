/* Couples a node's two gossip instances: that of its group, and the **mesh**, whose members are the nodes of all groups.
 *
 * A process is a different replica in each of them, and may resync in one alone. So no record passes between them. Each gets an
 * **outlook** of the other one, which is a copy, so that no thread holds both locks. From it, each learns:
 *
 *   both    the addresses of members of this group that only the other one knows or reaches; they are dialled as those of `join` are
 *   both    that a member of this group is gone. The mesh declares no member gone by itself: only a group knows what that costs
 *   group   the addresses of `join` that the mesh has settled, and those of members that now belong to another group
 *   group   whether the mesh has joined, and whether it keeps this node out
 *   mesh    whether the node is new, and so must wait for each address of `join`
 *   mesh    that the group has refused this node. It then leaves the mesh, where it would count as a group */
#include "gossip/members/state.h"

#define SAME_START_MS 1000 /* a process's epochs in group and mesh differ by less than this */

struct sighting {
    uint64_t node, epoch;
    enum member_status status;
    bool is_ours;  /* the member is in this node's group */
    bool has_mesh; /* the member was started with a group */
    bool is_expelled;
    char address[GOSSIP_ADDRESS_MAX];
};

struct outlook {
    struct sighting *members; /* this group's members, and the reachable ones of other groups */
    uint32_t count;
    struct buf settled; /* see joins_write_settled */
    bool joined, is_new, accepted, answered, several, refused;
    enum unfit unfit;
};

/* ------------------------------------------------------------------- looking */

static bool is_of_other_data(const struct gossip *mesh, const struct member *m) {
    return member_counts(m) && strcmp(m->group, mesh->config.group) != 0 && strcmp(m->group, GOSSIP_VOTER_ONLY) != 0;
}

static void look_at_member(const struct gossip *g, const struct member *m, struct outlook *out) {
    bool is_ours = !g->config.is_mesh || strcmp(m->group, g->config.group) == 0;
    /* Waits down_ms, since a node that is about to be refused is in the mesh for a moment. */
    if (!is_ours && is_of_other_data(g, m) && g->now.mono_us - m->found_us >= g->config.down_ms * MS) out->several = true;
    if (m->unidentified || !(is_ours || (member_is_heard(g, m) && m->owns_address))) return;
    assert(out->count < g->known_count);
    struct sighting *s = &out->members[out->count++];
    *s = (struct sighting){.node = m->id.node, .epoch = m->epoch, .status = member_status_of(g, m), .is_ours = is_ours};
    s->has_mesh = *m->group;
    s->is_expelled = member_is_expelled(g, m);
    memcpy(s->address, m->address, sizeof s->address);
}

static bool has_answer(struct gossip *g) { return g->config.is_mesh ? joins_reach(g) == JOINS_OTHER_NODE : joins_led_to_ungrouped(g); }

static struct outlook look(struct gossip *g) {
    gossip_enter(g);
    struct outlook out = {.members = mem_alloc((g->known_count + 1) * sizeof *out.members),
                          .joined = g->own.joined,
                          .is_new = g->own.is_new,
                          .accepted = g->mismatch.accepted,
                          .answered = has_answer(g),
                          .refused = g->groups.refused,
                          .unfit = g->own.refused ? UNFIT_FULL : g->foreign.unfit};
    for (uint32_t i = 0; i < g->known_count; i++) look_at_member(g, g->known[i], &out);
    if (g->config.is_mesh) joins_write_settled(g, &out.settled);
    pthread_mutex_unlock(&g->lock);
    return out;
}

static void outlook_fini(struct outlook *o) {
    mem_free(o->members);
    buf_fini(&o->settled);
}

/* ------------------------------------------------------------------ learning */

/* Gives up a member that the other gossip has given up, unless it has restarted since. A member that full nodes have expelled stays in the
 * mesh, so slot migrations wait for it: its writes could not follow their keys to another group. */
static void follow_verdict(struct gossip *g, const struct sighting *s) {
    struct member *m = member_of_node(g, s->node);
    bool has_ended = (s->status == MEMBER_GONE && !s->is_expelled) || (s->status == MEMBER_LEFT && g->config.is_mesh);
    if (!has_ended || !m || member_status_of(g, m) != MEMBER_DOWN || m->epoch > s->epoch + SAME_START_MS) return;
    if (!g->config.is_mesh || strcmp(m->group, g->config.group) == 0) members_give_up(g, m);
}

static bool is_missed(struct gossip *g, const struct sighting *s) {
    const struct member *m = member_of_node(g, s->node);
    if (!s->has_mesh || s->status > MEMBER_DOWN) return false;
    return !m || m->unidentified ||
           (s->status == MEMBER_UP && (member_status_of(g, m) != MEMBER_UP || !address_is_same(m->address, s->address)));
}

/* Returns true if a member is missing here, but up in the other gossip. */
static bool follow_members(struct gossip *g, const struct outlook *other) {
    struct buf addresses = {0};
    bool awaited = false;
    for (const struct sighting *s = other->members; s < other->members + other->count; s++) {
        if (s->is_ours) follow_verdict(g, s);
        if (!s->is_ours || !is_missed(g, s)) continue;
        buf_printf(&addresses, "%s,", s->address);
        awaited = awaited || s->status == MEMBER_UP;
    }
    joins_hint(g, buf_c_string(&addresses));
    buf_fini(&addresses);
    g->groups.other_answered = other->answered;
    return awaited;
}

static void give_up_addresses(struct gossip *g, const struct outlook *mesh) {
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *m = g->known[i];
        if (m->replaced || !member_counts(m) || member_is_heard(g, m)) continue;
        for (const struct sighting *s = mesh->members; s < mesh->members + mesh->count; s++)
            if (!s->is_ours && s->status == MEMBER_UP && address_is_same(s->address, m->address)) member_lose_address(g, m);
    }
}

static void teach_group(struct gossip *g, const struct outlook *mesh) {
    gossip_enter(g);
    bool awaited = follow_members(g, mesh);
    g->groups.mesh = (struct mesh_news){mesh->joined, awaited, mesh->several, mesh->unfit};
    g->mismatch.accepted = g->mismatch.accepted || mesh->accepted;
    joins_read_settled(g, buf_bytes(&mesh->settled));
    give_up_addresses(g, mesh);
    foreign_look(g);
    pthread_mutex_unlock(&g->lock);
}

static void teach_mesh(struct gossip *g, const struct outlook *group) {
    gossip_enter(g);
    follow_members(g, group);
    g->own.is_new = group->is_new && !g->own.has_writes;
    bool leaves = group->refused && !g->own.leaving;
    struct now now = g->now;
    pthread_mutex_unlock(&g->lock);
    if (leaves) gossip_leave(g, now);
}

bool gossip_couple(struct gossip *group, struct gossip *mesh, int64_t mono_us) {
    assert(!group->config.is_mesh);
    assert(mesh->config.is_mesh);
    bool group_has_news = atomic_exchange(&group->groups.has_news, false), mesh_has_news = atomic_exchange(&mesh->groups.has_news, false);
    if (!group_has_news && !mesh_has_news && mono_us < atomic_load(&group->groups.couple_us)) return false;
    atomic_store(&group->groups.couple_us, mono_us + group->config.heartbeat_ms * MS / 2);
    struct outlook of_group = look(group), of_mesh = look(mesh);
    teach_group(group, &of_mesh);
    teach_mesh(mesh, &of_group);
    outlook_fini(&of_group);
    outlook_fini(&of_mesh);
    return true;
}

struct join_state gossip_join_state(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    struct join_state state = {joins_name_others(g), has_answer(g) || g->groups.other_answered};
    pthread_mutex_unlock(&g->lock);
    return state;
}
