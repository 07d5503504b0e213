/* Handles incompatible nodes of this cluster: this node cannot read their frame version, or they do not know its format level.
 *
 * Only frames that the cluster's key decrypts count here. The header of a frame and its cipher are the same in all versions, and so is the
 * beginning of a member table. The log file names each such node and both versions.
 *
 * One of the two must stop serving, or a rolling upgrade would go on and replace the last node that has the data. The newcomer does. This
 * node is **stranded** while it receives frames from a foreign process that started before it, unless it has members that are older still,
 * or knows that its cluster was upgraded. A stranded node is not ready, and its clients get LOADING. An older release that is the newcomer
 * lacks this logic. It is told that the cluster refuses it, which has the same effect. */

#include "gossip/members/state.h"

static bool is_reachable(const struct gossip *g, const struct foreigner *f) {
    return f->heard_us && g->now.mono_us - f->heard_us < g->config.down_ms * MS;
}

static void describe(const struct gossip *g, const struct foreigner *f, struct buf *out) {
    buf_printf(out, "node %s ", gossip_node_name(f->id.node, f->address).text);
    if (f->version < seal_version(LEVEL_FIRST))
        buf_printf(out,
                   "speaks version %u of the protocol (release 0.0.1), and this node speaks versions %u to %u. These releases cannot run "
                   "together: stop all nodes and start them again from their disks or their object store",
                   f->version, seal_version(LEVEL_FIRST), seal_version(LEVEL_HIGHEST));
    else if (f->version > seal_version(LEVEL_HIGHEST))
        buf_printf(out,
                   "speaks version %u of the protocol (format level %u), and this node speaks versions %u to %u (up to format level %d). "
                   "This node needs a newer release",
                   f->version, seal_level(f->version), seal_version(LEVEL_FIRST), seal_version(LEVEL_HIGHEST), LEVEL_HIGHEST);
    else
        buf_printf(out,
                   "knows only format level %u (version %u of the protocol), and this node is at format level %u (version %u). "
                   "That node needs a newer release",
                   seal_level(f->version), f->version, gossip_level(g), seal_version(gossip_level(g)));
}

/* ----------------------------------------------------------------- stranded */

static bool has_senior_member(const struct gossip *g, const struct foreigner *f) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        bool older_release = m->levels.highest == LEVEL_FIRST; /* later releases may have founded a cluster with this node */
        if (member_counts(m) && member_is_heard(g, m) && (older_release || m->epoch < f->epoch)) return true;
    }
    return false;
}

static bool strands(const struct gossip *g, const struct foreigner *f) {
    bool upgraded = gossip_level(g) > LEVEL_FIRST && !g->levels.founded;
    if (!is_reachable(g, f) || (upgraded && f->version < seal_version(gossip_level(g)))) return false;
    return f->epoch < g->levels.started_ms && !has_senior_member(g, f);
}

bool foreign_strands(const struct gossip *g, struct buf *why) {
    for (uint32_t i = 0; i < FOREIGNERS_MAX; i++) {
        if (!strands(g, &g->foreign.nodes[i])) continue;
        if (why) describe(g, &g->foreign.nodes[i], why);
        return true;
    }
    return false;
}

bool gossip_is_stranded(struct gossip *g, struct buf *why) {
    pthread_mutex_lock(&g->lock);
    bool stranded = foreign_strands(g, why);
    pthread_mutex_unlock(&g->lock);
    return stranded;
}

enum unfit gossip_unfit(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    enum unfit unfit = g->foreign.unfit;
    pthread_mutex_unlock(&g->lock);
    return unfit;
}

const struct unfit_text *unfit_text(enum unfit unfit) {
#define X(name, word, text) {word, text},
    static const struct unfit_text texts[] = {UNFITS(X)};
#undef X
    return &texts[unfit];
}

bool foreign_is_heard(const struct gossip *g) {
    for (uint32_t i = 0; i < FOREIGNERS_MAX; i++)
        if (is_reachable(g, &g->foreign.nodes[i])) return true;
    return false;
}

void foreign_look(struct gossip *g) {
    enum unfit before = g->foreign.unfit, unfit = foreign_strands(g, NULL) ? UNFIT_VERSION
                                                  : g->duplicate.held      ? UNFIT_NODE_ID
                                                  : copies_unfit(g)        ? copies_unfit(g)
                                                  : g->groups.refused      ? UNFIT_GROUP
                                                  : g->groups.mesh.unfit   ? g->groups.mesh.unfit
                                                                           : g->mismatch.unfit;
    if (unfit == before) return;
    g->foreign.unfit = unfit;
    g->foreign.stranded = unfit != UNFIT_NOT;
    if (unfit == UNFIT_VERSION) g->levels.met_older = true;
    if (unfit == UNFIT_VERSION)
        gossip_note(g, "this node is not ready, and its clients get the error LOADING: its protocol version is incompatible with the "
                       "existing members");
    else if (unfit > UNFIT_UNANSWERED)
        gossip_note(g, "this node is not ready, and its clients get the error LOADING: it %s", unfit_text(unfit)->text);
    else if (before > UNFIT_UNANSWERED)
        gossip_note(g, "this node serves clients again%s", before == UNFIT_REVERTED ? "" : ": it no longer sees incompatible members");
    if (g->config.refused) g->config.refused(g->config.applied.self, unfit > UNFIT_UNANSWERED || g->own.refused);
}

/* ------------------------------------------------------------ turning away */

/* Tells a node that it is refused, one node at a time, on a separate link. It must not become a member, or the others would wait for it. */
static void turn_away(struct gossip *g, const struct sender_info *info) {
    struct join *j = &g->foreign.knocker;
    if (j->link >= 0 || !*info->address) return;
    *j = (struct join){.link = members_dial(g, info->address, false)};
    if (j->link >= 0) g->links.join[j->link] = j;
    g->foreign.token = info->token;
    g->foreign.level = levels_highest_of(info->asks);
    g->foreign.hangup_us = g->now.mono_us + g->config.heartbeat_ms * MS;
}

static void send_refusal(struct gossip *g, struct join *j) {
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_MEMBERS);
    wire_u64(&w, ASKS_REFUSES | levels_asks(g));
    wire_u64(&w, 0);
    wire_u64(&w, g->foreign.token);
    wire_u64(&w, 0);
    transfer_send_link_as(g, j->link, &w, seal_version(g->foreign.level));
    j->said_us = g->now.mono_us;
}

void foreign_tick(struct gossip *g) {
    struct join *j = &g->foreign.knocker;
    if (!g->foreign.any) return;
    if (j->link >= 0 && j->up && !j->said_us) send_refusal(g, j);
    if (j->link >= 0 && g->now.mono_us >= g->foreign.hangup_us) members_hangup_join(g, j);
    foreign_look(g);
    g->foreign.any = j->link >= 0 || foreign_is_heard(g);
}

/* ------------------------------------------------------------------ receiving */

/* Returns the entry of the process, or else a reusable entry; NULL: there is none. */
static struct foreigner *entry_of(struct gossip *g, struct replica_id id) {
    struct foreigner *spare = NULL;
    for (uint32_t i = 0; i < FOREIGNERS_MAX; i++) {
        struct foreigner *f = &g->foreign.nodes[i];
        if (f->heard_us && f->id.node == id.node) return f;
        if (!spare && !is_reachable(g, f)) spare = f;
    }
    return spare;
}

/* A process with an unknown start time counts as older if its first frame arrives right after this node starts. */
static void note_sender(struct gossip *g, struct replica_id id, unsigned version, const struct sender_info *info) {
    struct foreigner *f = entry_of(g, id);
    struct buf text = {0};
    g->foreign.any = true;
    if (!f) return;
    if (!is_reachable(g, f) || replica_id_compare(f->id, id) != 0) {
        bool at_once = !g->own.begun || g->now.mono_us - g->own.since_us < g->config.down_ms * MS;
        *f = (struct foreigner){.id = id, .epoch = at_once ? g->levels.started_ms - 1 : UINT64_MAX};
    }
    f->heard_us = g->now.mono_us;
    f->version = version;
    if (info && info->epoch) {
        if (!*f->address) f->noted_us = 0;
        f->epoch = info->epoch;
        memcpy(f->address, info->address, sizeof f->address);
    }
    if (!is_time_to_note(g, &f->noted_us)) return;
    describe(g, f, &text);
    buf_put_byte(&text, 0);
    bool is_of_other_group = info && *info->label.name && strcmp(info->label.name, g->config.group) != 0; /* only the mesh reaches it */
    if (g->config.note && (!g->config.is_mesh || is_of_other_group)) g->config.note(g->config.arg, (const char *)text.data);
    buf_fini(&text);
}

void foreign_frame(struct gossip *g, struct replica_id sender, unsigned version, struct bytes message) {
    struct sender_info info;
    bool has_sender_info = sender_info_of_message(g, message, &info);
    if (has_sender_info && version < seal_version(LEVEL_FIRST) && levels_are_announced(info.asks))
        return; /* a node of this release looks for 0.0.1 */
    g->stats.frames_version++;
    note_sender(g, sender, version, has_sender_info ? &info : NULL);
}

bool foreign_admits(struct gossip *g, struct replica_id sender, struct bytes message) {
    const struct member *from = member_known(g, sender);
    struct sender_info info;
    if ((from && from->levels.highest >= gossip_level(g)) || replica_id_compare(sender, g->config.self) == 0) return true;
    bool has_sender_info = sender_info_of_message(g, message, &info);
    if (has_sender_info && levels_highest_of(info.asks) >= gossip_level(g)) return true;
    if (!has_sender_info) {
        g->stats.frames_stranger++;
        return false;
    }
    g->stats.frames_version++;
    note_sender(g, sender, seal_version(levels_highest_of(info.asks)), &info);
    if (!foreign_strands(g, NULL)) turn_away(g, &info);
    return false;
}

void foreign_refuses(struct gossip *g, struct replica_id sender, unsigned level) {
    note_sender(g, sender, seal_version(level), &(struct sender_info){.epoch = g->levels.started_ms - 1});
}

#define UNANSWERED_MAX 10U

void foreign_unanswered(struct gossip *g, const char *address, uint32_t times) {
    if (times == UNANSWERED_MAX && !foreign_is_heard(g) && !mismatch_explains_silence(g))
        gossip_note(g,
                    "%s accepts connections but does not answer. It may be loading its data or frozen, or it cannot reach this node "
                    "at %s (gossip-advertise)",
                    address, g->config.address);
}
