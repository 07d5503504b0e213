/* Handles incompatible nodes of this cluster: they have a newer format, or run a release before 0.5.0.
 *
 * Only frames that the cluster's key decrypts count here. The header of a frame and its cipher are the same in all versions, and so is the
 * beginning of a member table. The log file names each such node, and what to do.
 *
 * One of the two must stop serving, or a rolling upgrade would go on and replace the last node that has the data. The newcomer does. This
 * node is **stranded** while it receives frames from a foreign process that started before it, unless it has members that are older still.
 * A stranded node is not ready, and its clients get LOADING. */

#include "gossip/members/state.h"

static bool is_reachable(const struct gossip *g, const struct foreigner *f) {
    return f->heard_us && g->now.mono_us - f->heard_us < g->config.down_ms * MS;
}

static void describe(const struct foreigner *f, struct buf *out) {
    buf_printf(out, "node %s ", gossip_node_name(f->id.node, f->address).text);
    if (f->version > SEAL_VERSION)
        buf_printf(out, "has format level %u, and this node knows only up to level %d. This node needs a newer release", f->version - 1,
                   FORMAT_LEVEL);
    else
        buf_put_str(out, "runs a release before 0.5.0, which cannot work beside this one. Upgrade all nodes to 0.5.0 first, or stop all "
                         "nodes and start this release from their disks or their object store");
}

/* ----------------------------------------------------------------- stranded */

static bool has_senior_member(const struct gossip *g, const struct foreigner *f) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (member_counts(m) && member_is_heard(g, m) && m->epoch < f->epoch) return true;
    }
    return false;
}

static bool strands(const struct gossip *g, const struct foreigner *f) {
    return is_reachable(g, f) && f->epoch < g->own.started_ms && !has_senior_member(g, f);
}

bool foreign_strands(const struct gossip *g, struct buf *why) {
    for (uint32_t i = 0; i < FOREIGNERS_MAX; i++) {
        if (!strands(g, &g->foreign.nodes[i])) continue;
        if (why) describe(&g->foreign.nodes[i], why);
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
    if (unfit == UNFIT_VERSION)
        gossip_note(g,
                    "this node is not ready, and its clients get the error LOADING: its release cannot work beside the existing members");
    else if (unfit > UNFIT_UNANSWERED)
        gossip_note(g, "this node is not ready, and its clients get the error LOADING: it %s", unfit_text(unfit)->text);
    else if (before > UNFIT_UNANSWERED)
        gossip_note(g, "this node serves clients again%s", before == UNFIT_REVERTED ? "" : ": it no longer sees incompatible members");
    if (g->config.refused) g->config.refused(g->config.applied.self, unfit > UNFIT_UNANSWERED || g->own.refused);
}

void foreign_tick(struct gossip *g) {
    if (!g->foreign.any) return;
    foreign_look(g);
    g->foreign.any = foreign_is_heard(g);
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
        *f = (struct foreigner){.id = id, .epoch = at_once ? g->own.started_ms - 1 : UINT64_MAX};
    }
    f->heard_us = g->now.mono_us;
    f->version = version;
    if (info && info->epoch) {
        if (!*f->address) f->noted_us = 0;
        f->epoch = info->epoch;
        memcpy(f->address, info->address, sizeof f->address);
    }
    if (!is_time_to_note(g, &f->noted_us)) return;
    describe(f, &text);
    buf_put_byte(&text, 0);
    bool is_of_other_group = info && *info->label.name && strcmp(info->label.name, g->config.group) != 0; /* only the mesh reaches it */
    if (g->config.note && (!g->config.is_mesh || is_of_other_group)) g->config.note(g->config.arg, (const char *)text.data);
    buf_fini(&text);
}

void foreign_frame(struct gossip *g, struct replica_id sender, unsigned version, struct bytes message) {
    struct sender_info info;
    bool has_sender_info = sender_info_of_message(g, message, &info);
    g->stats.frames_version++;
    note_sender(g, sender, version, has_sender_info ? &info : NULL);
}

static bool is_foreign(struct gossip *g, struct replica_id sender) {
    const struct foreigner *f = entry_of(g, sender);
    return f && f->heard_us && replica_id_compare(f->id, sender) == 0;
}

/* Only a member table tells the release. */
bool foreign_admits(struct gossip *g, struct replica_id sender, unsigned version, struct bytes message) {
    const struct member *from = member_known(g, sender);
    struct sender_info info;
    if (from && from->process.is_known) return true;
    if (sender_info_of_message(g, message, &info) ? info.is_supported : !is_foreign(g, sender)) return true;
    foreign_frame(g, sender, version, message);
    return false;
}

void foreign_refuses(struct gossip *g, struct replica_id sender, unsigned level) {
    note_sender(g, sender, level + 1, &(struct sender_info){.epoch = g->own.started_ms - 1});
}

#define UNANSWERED_MAX 10U

void foreign_unanswered(struct gossip *g, const char *address, uint32_t times) {
    if (times == UNANSWERED_MAX && !foreign_is_heard(g) && !mismatch_explains_silence(g))
        gossip_note(g,
                    "%s accepts connections but does not answer. It may be loading its data or frozen, run a release before 0.5.0, "
                    "or be unable to reach this node at %s (gossip-advertise)",
                    address, g->config.address);
}
