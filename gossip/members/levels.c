/* The cluster's format level (lattice/storage/level.h): how a node finds it, and how it rises.
 *
 * The version of a frame says at which level its sender is. A node that gets a frame of a higher level takes that level before it reads the
 * frame. So the level spreads with any message, and never falls. Each member table also says the highest level that its sender knows, in
 * bits of the field `asks` that 0.1.0 ignores.
 *
 * An empty node cannot know whether it is part of an older cluster. So it writes the first level, which all releases read, until it is sure
 * that the cluster is new. For that it tells the others its origin:
 *
 *   UNKNOWN   it has met 0.1.0, or has writes of a process that is not a member
 *   WAITING   members of an older cluster may still answer at an address of `join`, or dial it.
 *   NEW       nothing that it knows is older than its members
 *
 * A node that is NEW, and knows that all members are, founds the cluster at the highest level that they all know. Only an
 * operator raises a cluster that has left the first level.
 *
 * The mesh of groups begins at level 2, and stores nothing. It takes the level of its node's group, and carries it to the other groups. So
 * a group goes beyond level 2 only if the whole mesh can. For that, a node's origin in the mesh says if its group is of an older
 * cluster. */
#include "gossip/members/levels.h"

#include "core/minmax.h"

#define ORIGIN_SHIFT 2u /* in the field `asks` */
#define HIGHEST_SHIFT 8u
#define SILENT_MS 6000     /* the least wait for an address of `join` */
#define STARTS_UNDIALLED 6 /* this many starts without being dialled replace the wait */
#define HINT_MS 10000      /* an upgrade must be possible for this long before it is logged */

uint64_t levels_asks(const struct gossip *g) {
    return (uint64_t)LEVEL_HIGHEST << HIGHEST_SHIFT | (uint64_t)g->levels.origin << ORIGIN_SHIFT;
}

unsigned levels_highest_of(uint64_t asks) {
    unsigned highest = (uint8_t)(asks >> HIGHEST_SHIFT);
    return highest ? highest : LEVEL_FIRST;
}

bool levels_are_announced(uint64_t asks) { return (uint8_t)(asks >> HIGHEST_SHIFT) != 0; }

unsigned gossip_level(const struct gossip *g) { return atomic_load(&g->levels.now); }

bool gossip_level_may_rise(const struct gossip *g) { return atomic_load(&g->levels.may_rise); }

static bool is_unfounded(const struct gossip *g) { return gossip_level(g) == LEVEL_FIRST; }

static bool has_mesh(const struct gossip *g) { return *g->config.group && !g->config.is_mesh; }

static void tell_all(struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (g->members[i]->up) members_send(g, g->members[i], false);
}

static void set_level(struct gossip *g, unsigned level) {
    assert(level >= gossip_level(g));
    atomic_store(&g->levels.now, level);
    for (uint32_t s = 0; s < g->config.shard_count; s++) shard_set_level(g->config.shards[s], level);
}

void levels_start(struct gossip *g) {
    g->levels.started_ms = g->own.epoch;
    if (g->config.is_mesh) g->levels.origin = ORIGIN_WAITING;
    atomic_store(&g->levels.may_rise, g->config.founds);
    set_level(g, g->config.level ? g->config.level : LEVEL_FIRST);
}

/* The disk and the store get the level first: an older release must refuse them before they have anything that it would misread. */
static void raise_level(struct gossip *g, unsigned level, const char *why) {
    if (level <= gossip_level(g)) return;
    if (g->config.applied.level) g->config.applied.level(g->config.applied.self, level);
    set_level(g, level);
    gossip_note(g, "the format level is %u: %s", level, why);
    atomic_store(&g->groups.has_news, true);
    tell_all(g);
}

void gossip_level_found(struct gossip *g, unsigned level) {
    pthread_mutex_lock(&g->lock);
    raise_level(g, level, "stored data has that level");
    pthread_mutex_unlock(&g->lock);
}

/* ------------------------------------------------------------ other members */

void levels_read(struct gossip *g, struct member *from, uint64_t asks) {
    unsigned origin = asks >> ORIGIN_SHIFT & 3;
    from->levels.highest = levels_highest_of(asks);
    from->levels.origin = origin <= ORIGIN_NEW ? (enum origin)origin : ORIGIN_UNKNOWN;
    if (from->levels.highest == LEVEL_FIRST) g->levels.met_older = true;
    joins_note_table(g, from);
    g->levels.next_us = 0;
}

/* Returns a reachable member that does not support the level, or NULL. */
static const struct member *reachable_below(const struct gossip *g, unsigned level) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (member_counts(m) && m->levels.highest && m->levels.highest < level && member_is_heard(g, m)) return m;
    }
    return NULL;
}

/* Returns the highest level, up to `most`, that no member is known to lack. */
static unsigned common_level(const struct gossip *g, unsigned most) {
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (member_counts(m) && m->levels.highest && m->levels.highest < most) most = m->levels.highest;
    }
    return most;
}

/* A process that was never seen at this cluster's level may have founded a cluster of its own while it was partitioned. Following it would
 * shut out the members that run an older release. */
bool levels_follow(struct gossip *g, const struct member *from, unsigned level) {
    const struct member *older = reachable_below(g, level);
    if (older && g->own.joined && !(from && from->levels.highest)) {
        if (!g->levels.noted_apart_us || g->now.mono_us - g->levels.noted_apart_us >= g->config.down_ms * MS) {
            g->levels.noted_apart_us = g->now.mono_us;
            gossip_note(g,
                        "a node at format level %u is refused, since member %s knows only level %u. "
                        "The two parts merge when all members run this release",
                        level, member_name(older).text, older->levels.highest);
        }
        return false;
    }
    g->levels.founded = is_unfounded(g) && g->levels.origin == ORIGIN_NEW && from && from->levels.origin == ORIGIN_NEW;
    raise_level(g, level, "another node has that level");
    return true;
}

/* ----------------------------------------------------------------- founding */

/* Returns how long this node waits to be dialled: not at all if it has joined another node. */
static int64_t wait_us(const struct gossip *g) {
    return joins_reach(g) == JOINS_OTHER_NODE || g->levels.starts >= STARTS_UNDIALLED ? 0 : g->config.new_cluster_ms * MS;
}

/* The wait is bounded, since an address may never answer. But a node that is alone and takes no writes loses nothing by waiting on. */
static bool awaits_silent_address(const struct gossip *g) {
    int64_t waited_us = g->now.mono_us - max_i64(g->own.since_us, joins_added_us(g));
    int64_t most_us = max_i64(g->config.new_cluster_ms, SILENT_MS) * MS;
    if (!joins_silent(g)) return false;
    if (has_mesh(g) && g->joins.entries[g->joins.count - 1].first) return true; /* the mesh knows a member there: see joins_hint */
    return waited_us < most_us || (joins_reach(g) != JOINS_OTHER_NODE && !g->own.joined);
}

static bool may_found(const struct gossip *g) {
    return g->config.founds && (!g->own.recovered || g->levels.is_newborn) && !g->levels.met_older;
}

/* Saves the wait, so that it continues after a restart. Otherwise the node would keep the first level until an operator notices. */
void levels_save(const struct gossip *g, struct wire_writer *w) {
    if (!is_unfounded(g) || g->levels.origin != ORIGIN_WAITING || g->known_count) return;
    wire_u64(w, SECTION_UNFOUNDED);
    wire_u64(w, g->levels.starts + 1);
}

void levels_recover(struct gossip *g, struct wire_reader *r, bool is_own) {
    bool is_newborn = members_section(r, SECTION_UNFOUNDED);
    uint64_t starts = is_newborn ? wire_read_u64(r) : 0;
    if (!is_own) return;
    g->levels.is_newborn = is_newborn;
    g->levels.starts = starts;
}

bool levels_ask_data(const struct gossip *g) { return g->now.mono_us >= g->levels.next_us && is_unfounded(g) && may_found(g); }

static enum origin own_origin(struct gossip *g, bool has_old_data) {
    if (!may_found(g) || has_old_data) return ORIGIN_UNKNOWN;
    if (groups_await_mesh(g) || (has_mesh(g) && g->levels.mesh_origin == ORIGIN_WAITING)) return ORIGIN_WAITING;
    return awaits_silent_address(g) || g->now.mono_us - g->own.since_us < wait_us(g) ? ORIGIN_WAITING : ORIGIN_NEW;
}

/* A member that went down while it waited knew of no older cluster. */
static enum origin cluster_origin(const struct gossip *g) {
    enum origin least = g->levels.origin;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (m->levels.origin == ORIGIN_WAITING && member_status_of(g, m) >= MEMBER_DOWN) continue;
        if (m->levels.origin < least) least = m->levels.origin;
    }
    return least;
}

static void look_whether_new(struct gossip *g, bool has_old_data) {
    enum origin before = g->levels.origin;
    g->levels.origin = own_origin(g, has_old_data);
    if (cluster_origin(g) == ORIGIN_NEW) {
        bool joins_older = has_mesh(g) && g->levels.mesh_origin == ORIGIN_UNKNOWN;
        g->levels.founded = true;
        raise_level(g, common_level(g, joins_older ? LEVEL_SECOND : LEVEL_HIGHEST),
                    joins_older ? "this is a new group in a cluster that was not upgraded" : "this is a new cluster");
    } else if (g->levels.origin != before) {
        g->own.members_changed = g->own.members_changed || !g->known_count; /* see levels_save */
        tell_all(g);
    }
}

bool levels_are_awaited(const struct gossip *g) {
    return is_unfounded(g) && (g->levels.origin == ORIGIN_NEW || joins_reach(g) == JOINS_OTHER_NODE) &&
           cluster_origin(g) == ORIGIN_WAITING &&
           g->now.mono_us - g->own.since_us < (g->config.new_cluster_ms + g->config.heartbeat_ms) * MS;
}

/* ---------------------------------------------------------------- upgrading */

/* Returns why the member blocks an upgrade, or NULL. A member that is down may be rolling back to an older release. */
static const char *hindrance(const struct gossip *g, const struct member *m, unsigned level) {
    if (!member_counts(m)) return NULL;
    if (m->levels.highest && m->levels.highest < level) return "runs an older release";
    if (member_status_of(g, m) != MEMBER_UP) return "is down";
    return m->levels.highest ? NULL : "has not told its release yet";
}

#define NAMED_MAX 20u

/* Appends the reason for a refusal to *why, unless that is NULL. */
static bool may_upgrade(const struct gossip *g, unsigned level, struct buf *why) {
    const char *silent = g->known_count ? NULL : joins_silent(g);
    uint32_t count = 0;
    if (silent && why) buf_printf(why, "%s, an address of join, has not answered, so the members are not known", silent);
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        const char *reason = hindrance(g, m, level);
        if (!reason || ++count > NAMED_MAX || !why) continue;
        buf_printf(why, "%s%016llx%s%s %s", count > 1 ? ", " : "", (unsigned long long)m->id.node, *m->address ? " at " : "", m->address,
                   reason);
    }
    if (count > NAMED_MAX && why) buf_printf(why, ", and %u more", count - NAMED_MAX);
    return !silent && !count && !foreign_strands(g, why);
}

static bool may_be_highest(const struct gossip *g, struct buf *why) {
    return gossip_level(g) == LEVEL_HIGHEST || may_upgrade(g, LEVEL_HIGHEST, why);
}

/* Raises the level as far as all members support, up to `most`. Fails if even the next level is unsupported. */
static enum status upgrade(struct gossip *g, unsigned most, struct buf *why) {
    gossip_enter(g);
    bool may = gossip_level(g) >= most || may_upgrade(g, gossip_level(g) + 1, why);
    if (may) {
        g->levels.founded = false;
        raise_level(g, common_level(g, most), "ANNEAL UPGRADE was sent to this node");
    }
    pthread_mutex_unlock(&g->lock);
    return may ? STATUS_OK : STATUS_ERR_BUSY;
}

enum status gossip_upgrade(struct gossip *g, struct buf *why) { return upgrade(g, LEVEL_HIGHEST, why); }

/* Level 2 concerns only the group, so the mesh cannot block it. */
enum status gossip_upgrade_groups(struct gossip *group, struct gossip *mesh, struct buf *why) {
    bool is_first = is_unfounded(group);
    gossip_enter(mesh);
    bool may = may_be_highest(mesh, is_first ? NULL : why);
    pthread_mutex_unlock(&mesh->lock);
    if (!may && !is_first) return STATUS_ERR_BUSY;
    return upgrade(group, may ? LEVEL_HIGHEST : LEVEL_SECOND, why);
}

static void hint(struct gossip *g) {
    struct levels *l = &g->levels;
    const char *silent = is_unfounded(g) ? joins_silent(g) : NULL;
    unsigned level = common_level(g, !has_mesh(g) || l->mesh_may_upgrade ? LEVEL_HIGHEST : LEVEL_SECOND);
    bool may = level > gossip_level(g) && may_upgrade(g, level, NULL) && (!is_unfounded(g) || cluster_origin(g) == ORIGIN_UNKNOWN);
    if (!may)
        l->upgradable_us = l->hinted = 0;
    else if (!l->upgradable_us)
        l->upgradable_us = g->now.mono_us;
    if (may && !l->hinted && g->now.mono_us - l->upgradable_us >= (l->met_older ? 0 : HINT_MS * MS)) {
        l->hinted = true;
        gossip_note(
            g,
            "all members know format level %u, and the cluster is at level %u. Send ANNEAL UPGRADE to one node when none needs to go "
            "back to an older release",
            level, gossip_level(g));
    }
    if (silent && !l->noted_silent && !l->met_older && !g->own.recovered && g->now.mono_us - g->own.since_us >= HINT_MS * MS) {
        l->noted_silent = true;
        gossip_note(g, "the format level stays %u for now: %s has not answered, and a cluster of an older release may be there",
                    gossip_level(g), silent);
    }
}

/* ------------------------------------------------------------------- groups */

static enum origin origin_of_group(const struct gossip *g) {
    if (!is_unfounded(g)) return gossip_level(g) == LEVEL_HIGHEST ? ORIGIN_NEW : ORIGIN_UNKNOWN;
    if (g->levels.origin != ORIGIN_UNKNOWN) return ORIGIN_NEW;
    return may_found(g) && !g->own.joined ? ORIGIN_WAITING : ORIGIN_UNKNOWN;
}

/* In the mesh, 0.2.0 always says UNKNOWN. A member that went down before it said anything may run that release. */
static enum origin origin_of_mesh(const struct gossip *g) {
    enum origin least = ORIGIN_NEW;
    for (uint32_t i = 0; i < g->known_count && gossip_level(g) < LEVEL_HIGHEST; i++) {
        const struct member *m = g->known[i];
        if (!member_counts(m)) continue;
        enum origin origin = m->levels.highest ? m->levels.origin : ORIGIN_WAITING;
        if (origin == ORIGIN_WAITING && member_status_of(g, m) == MEMBER_DOWN) origin = ORIGIN_UNKNOWN;
        if (origin < least) least = origin;
    }
    return least;
}

struct level_outlook levels_look(const struct gossip *g) {
    return (struct level_outlook){.level = gossip_level(g),
                                  .founded = g->levels.founded,
                                  .may_upgrade = g->config.is_mesh && may_be_highest(g, NULL),
                                  .origin = g->config.is_mesh ? origin_of_mesh(g) : origin_of_group(g)};
}

/* Members without a group are not in the mesh, so a group looks at its own members before it follows. */
void levels_teach_group(struct gossip *g, const struct level_outlook *mesh) {
    g->levels.mesh_origin = mesh->origin;
    g->levels.mesh_may_upgrade = mesh->may_upgrade;
    g->levels.next_us = 0;
    if (is_unfounded(g) || mesh->level <= gossip_level(g) || !may_upgrade(g, mesh->level, NULL)) return;
    g->levels.founded = false;
    raise_level(g, mesh->level, "other groups have that level");
}

void levels_teach_mesh(struct gossip *g, const struct level_outlook *group) {
    bool is_news = g->levels.origin != group->origin;
    g->levels.origin = group->origin;
    g->levels.founded = group->founded && group->level > LEVEL_SECOND;
    if (!reachable_below(g, group->level)) raise_level(g, group->level, "its group has that level");
    if (is_news && gossip_level(g) < LEVEL_HIGHEST) tell_all(g);
}

/* --------------------------------------------------------------------- time */

/* Tables may be lost, so a member is asked until it has reported what this node waits for. */
static void ask_members(struct gossip *g) {
    bool founding = is_unfounded(g) && g->levels.origin == ORIGIN_NEW;
    bool is_low_mesh = g->config.is_mesh && gossip_level(g) < LEVEL_HIGHEST;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        bool is_awaited = founding ? m->levels.origin != ORIGIN_NEW : is_low_mesh && m->levels.origin == ORIGIN_WAITING;
        if (m->up && member_counts(m) && (!m->levels.highest || is_awaited)) members_send(g, m, true);
    }
}

int64_t levels_tick(struct gossip *g, bool has_old_data) {
    struct levels *l = &g->levels;
    if (g->now.mono_us < l->next_us) return l->next_us;
    if (g->now.mono_us >= l->ask_us) {
        l->ask_us = g->now.mono_us + g->config.heartbeat_ms * MS;
        ask_members(g);
    }
    if (is_unfounded(g)) look_whether_new(g, has_old_data);
    if (gossip_level(g) < LEVEL_HIGHEST) hint(g);
    bool is_young = g->now.mono_us - g->own.since_us < (g->config.new_cluster_ms + 2 * g->config.heartbeat_ms) * MS;
    atomic_store(&l->may_rise, is_unfounded(g) && l->origin != ORIGIN_UNKNOWN && is_young);
    l->next_us = l->ask_us;
    return l->next_us;
}
