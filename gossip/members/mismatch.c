/* Detects config mismatches: nodes with another cluster-name, another number of shards, or other keys. Both sides log the option. The
 * newcomer is not ready, or it would serve clients without the data, and a rolling update would go on.
 *
 * **Name and shards.** The key still decrypts such frames. So each side reads the sender info of the other one and answers with its own. The one
 * that has run longer goes on, unless it is empty and still looks for its cluster. A node that has served for down_ms always goes on.
 *
 * **Keys.** Anybody can send frames that no key decrypts, so they are never answered, and never stop a node that has begun to serve. A
 * newcomer finds the cause by itself: it is connected, gets no answer, and the other side ends the connection after some seconds, as it
 * does with any unauthenticated peer. Until then it waits. */
#include <stdio.h>

#include "core/text.h"
#include "core/version.h"
#include "core/minmax.h"
#include "gossip/members/state.h"

#define DROPPED_MS_LEAST 4500 /* net/peers closes unauthenticated connections after 5 to 6.3 s */
#define DROPPED_MS_MOST 8000
#define UNANSWERED_MS 2000 /* shorter than a starting node's wait for its peers */
#define AT_ONCE_MS 100

static int64_t since_ms(const struct gossip *g, int64_t at_us) { return (g->now.mono_us - at_us) / MS; }

static void become(struct gossip *g, enum unfit unfit) {
    g->mismatch.unfit = unfit;
    foreign_look(g);
}

static bool has_other_options(const struct gossip *g) { return g->mismatch.unfit == UNFIT_NAME || g->mismatch.unfit == UNFIT_SHARDS; }

static bool has_data(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count && !g->mismatch.has_data; s++) {
        bool locked = shard_try_lock(g->config.shards[s]);
        g->mismatch.has_data = !locked || shard_write_count(g->config.shards[s]);
        if (locked) shard_unlock(g->config.shards[s]);
    }
    return g->mismatch.has_data;
}

static bool seeks(struct gossip *g) { return !g->mismatch.accepted && members_are_joining(g) && !has_data(g); }

uint64_t mismatch_flags(struct gossip *g) { return (has_other_options(g) ? SENDER_UNFIT : 0U) | (seeks(g) ? SENDER_SEEKS : 0U); }

/* ----------------------------------------------------------- name and shards */

static bool has_other_name(const struct gossip *g, struct bytes frame, const struct sender_info *info) {
    struct keyring ring = {0};
    keyring_cluster(&ring, bytes_str(g->config.cluster_name), (uint32_t)info->shards);
    return !frame_has_tag(&ring, frame);
}

static void note_mismatch(struct gossip *g, struct replica_id sender, struct bytes frame, const struct sender_info *info) {
    struct mismatched *entry = g->mismatch.noted;
    for (struct mismatched *e = entry; e < g->mismatch.noted + MISMATCHED_MAX && entry->node != sender.node; e++)
        if (e->node == sender.node || e->noted_us < entry->noted_us) entry = e;
    if (!is_time_to_note(g, &entry->noted_us)) return;
    entry->node = sender.node;
    char name[SENDER_TEXT_MAX];
    sender_info_text(bytes_str(g->config.cluster_name), name, sizeof name);
    if (has_other_name(g, frame, info))
        gossip_note(g, "node %s has cluster-name \"%s\", and this node has \"%s\": they cannot be in one cluster",
                    gossip_node_name(sender.node, info->address).text, info->cluster, name);
    if (info->shards != g->config.shard_count)
        gossip_note(g, "node %s has shards %llu, and this node has %u: they cannot be in one cluster",
                    gossip_node_name(sender.node, info->address).text, (unsigned long long)info->shards, g->config.shard_count);
}

/* True if a reachable, serving member started before `at_us`. */
static bool has_member_from_before(const struct gossip *g, int64_t at_us) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (member_counts(m) && member_is_heard(g, m) && !(m->process.flags & SENDER_UNFIT) &&
            (!m->process.is_known || m->process.started_us < at_us))
            return true;
    }
    return false;
}

static bool must_yield(struct gossip *g, struct replica_id sender, const struct sender_info *info) {
    const struct process *p = &info->process;
    int64_t settled_us = g->now.mono_us - g->config.down_ms * MS;
    bool own_seeks = seeks(g);
    if (own_seeks != !!(p->flags & SENDER_SEEKS)) return own_seeks;
    if (!own_seeks && g->own.since_us < settled_us) return false;
    if (has_member_from_before(g, max_i64(p->started_us, settled_us))) return false;
    return process_is_senior(p->started_us, sender.incarnation, g->own.since_us, g->config.self.incarnation);
}

void mismatch_frame(struct gossip *g, struct replica_id sender, struct bytes frame, struct bytes message) {
    struct mismatch *f = &g->mismatch;
    struct sender_info info;
    if (!sender_info_of_message(g, message, &info) || !info.is_supported || !*info.address || info.label.flags & LABEL_MESH) return;
    note_mismatch(g, sender, frame, &info);
    if (info.process.flags & SENDER_UNFIT) {
        if (has_other_options(g) && f->culprit == sender.incarnation && g->config.self.incarnation < sender.incarnation)
            become(g, UNFIT_NOT); /* both nodes have yielded */
    } else if (has_other_options(g)) {
        f->culprit_us = g->now.mono_us;
    } else if (must_yield(g, sender, &info)) {
        f->culprit = sender.incarnation;
        f->culprit_us = g->now.mono_us;
        become(g, has_other_name(g, frame, &info) ? UNFIT_NAME : UNFIT_SHARDS);
    } else if (f->unfit == UNFIT_UNANSWERED) {
        become(g, UNFIT_NOT);
    }
    f->knocked_us = f->turned_away_us = 0; /* the mismatch explains the silence */
    if (info.asks & ASKS_ANSWER) calls_make(g, info.address, &(struct notice){0});
}

/* ---------------------------------------------------------------------- keys */

void mismatch_undecryptable(struct gossip *g, struct bytes frame) {
    bool is_ours = frame_has_tag(&g->config.keys, frame);
    if (is_ours) g->mismatch.locked_us = g->now.mono_us;
    if (!is_time_to_note(g, &g->mismatch.noted_frames_us)) return;
    const char *besides = is_ours ? "" : ", and another cluster-name or other shards";
    gossip_note(g, "cannot decrypt incoming gossip: its sender has another cluster-key-file%s", besides);
}

static bool is_unanswered(const struct gossip *g, int link) {
    return g->links.member[link] ? !g->mismatch.accepted : g->links.join[link] && g->links.join[link]->unanswered;
}

static bool suspects_key(const struct gossip *g) {
    return g->mismatch.turned_away_us && since_ms(g, g->mismatch.turned_away_us) < DROPPED_MS_MOST + UNANSWERED_MS;
}

/* The peer closed the link, then accepted a new one at once. So does a frozen peer that restarts, but not twice in a row. */
static void on_turned_away(struct gossip *g, int link) {
    assert(g->links.member[link] || g->links.join[link]);
    struct mismatch *f = &g->mismatch;
    if (is_time_to_note(g, &f->noted_link_us))
        gossip_note(g,
                    "%s rejects the connections of this node: it has another cluster-key-file, or asks its clients to log in and has none, "
                    "or runs a release before 0.5.0",
                    g->links.member[link] ? g->links.member[link]->address : g->links.join[link]->address);
    if (f->accepted || has_other_options(g) || f->unfit == UNFIT_KEY) return;
    if (suspects_key(g) && since_ms(g, f->turned_away_us) >= DROPPED_MS_LEAST) {
        become(g, UNFIT_KEY);
    } else if (f->knocked_us && !suspects_key(g)) {
        f->turned_away_us = g->now.mono_us;
        become(g, UNFIT_UNANSWERED);
    }
}

void mismatch_link(struct gossip *g, int link, bool up) {
    struct mismatch *f = &g->mismatch;
    int64_t lasted_ms = since_ms(g, g->links.up_us[link]), dropped_us = f->dropped_us[link];
    if (g->config.is_mesh) return; /* nodes without a group never answer in the mesh */
    f->dropped_us[link] =
        !up && is_unanswered(g, link) && lasted_ms >= DROPPED_MS_LEAST && lasted_ms <= DROPPED_MS_MOST ? g->now.mono_us : 0;
    if (!up) return;
    bool is_starting = !g->own.joined || since_ms(g, g->own.since_us) < AT_ONCE_MS;
    if (dropped_us && since_ms(g, dropped_us) < UNANSWERED_MS && is_unanswered(g, link))
        on_turned_away(g, link);
    else if (is_starting && !f->knocked_us)
        f->knocked_us = g->now.mono_us;
}

/* A link that has just come up has had no time for an answer, so `least_ms` leaves it out. */
static bool has_unanswered_link(const struct gossip *g, int64_t least_ms) {
    for (int link = 0; link < GOSSIP_LINKS; link++) {
        bool up = g->links.member[link] ? g->links.member[link]->up : g->links.join[link] && g->links.join[link]->up;
        int64_t up_ms = since_ms(g, g->links.up_us[link]);
        if (is_unanswered(g, link) && (g->mismatch.dropped_us[link] || (up && up_ms >= least_ms && up_ms < DROPPED_MS_MOST))) return true;
    }
    return false;
}

/* While a member's frames can be read, one that cannot is damaged, or comes from a stranger. */
static bool hears_only_other_keys(const struct gossip *g) {
    return g->mismatch.locked_us && since_ms(g, g->mismatch.locked_us) < UNANSWERED_MS && !has_member_from_before(g, g->now.mono_us);
}

/* Finds the likely cause when this node has connections, but no member has accepted it since its start. */
static enum unfit judge_silence(struct gossip *g) {
    struct mismatch *f = &g->mismatch;
    int64_t waited_ms = since_ms(g, f->knocked_us);
    if (!f->knocked_us || (waited_ms < UNANSWERED_MS && (g->own.joined || since_ms(g, g->own.since_us) < UNANSWERED_MS))) return UNFIT_NOT;
    if (waited_ms > DROPPED_MS_MOST + UNANSWERED_MS) f->knocked_us = 0;
    if (!has_unanswered_link(g, 0)) return UNFIT_NOT;
    if (waited_ms >= UNANSWERED_MS && hears_only_other_keys(g) && has_unanswered_link(g, UNANSWERED_MS)) return UNFIT_KEY;
    return !g->own.joined && since_ms(g, g->own.since_us) < g->config.join_patience_ms ? UNFIT_UNANSWERED : UNFIT_NOT;
}

/* A node configured to join a cluster does not serve alone while that is unreachable. */
static bool has_found_its_cluster(struct gossip *g) {
    int64_t silent_ms = since_ms(g, g->mismatch.culprit_us);
    if (has_member_from_before(g, g->now.mono_us))
        return silent_ms >= g->config.down_ms || has_member_from_before(g, g->own.since_us - g->config.down_ms * MS);
    return silent_ms >= 3 * g->config.down_ms && !members_are_joining(g);
}

void mismatch_tick(struct gossip *g) {
    struct mismatch *f = &g->mismatch;
    if (has_other_options(g)) {
        if (has_found_its_cluster(g)) become(g, UNFIT_NOT);
    } else if (f->unfit != UNFIT_KEY || f->accepted) {
        enum unfit unfit = f->accepted ? UNFIT_NOT : judge_silence(g);
        if (f->is_one_way && unfit != UNFIT_KEY) unfit = UNFIT_ONE_WAY;
        if (!f->accepted && unfit != UNFIT_KEY && suspects_key(g)) unfit = UNFIT_UNANSWERED;
        if (unfit != f->unfit) become(g, unfit);
    }
}

bool mismatch_explains_silence(const struct gossip *g) {
    const struct mismatch *f = &g->mismatch;
    return f->unfit == UNFIT_KEY || f->noted_link_us || f->noted[0].noted_us || g->duplicate.held || g->copies.noted_us;
}

/* ---------------------------------------------------------------- settings */

/* Compares the options that should be equal on all nodes, such as final-deletes. A node with other values is still a member, since an
 * operator changes them on one node after the other. The log file and gossip_members report each difference. */

/* Returns true if a setting has changed. */
static bool read_own(struct gossip *g) {
    struct buf value = {0};
    bool changed = false;
    const char *name;
    for (uint32_t i = 0; i < GOSSIP_SETTINGS_MAX && (name = g->config.setting(g->config.arg, i, &value)); i++, value.len = 0) {
        struct setting *s = &g->settings.at[i];
        uint64_t hash = hash_content(buf_bytes(&value), 0);
        if (i < g->settings.count && s->hash == hash) continue;
        changed = true;
        s->hash = hash;
        snprintf(s->name, sizeof s->name, "%s", name);
        sender_info_text(text_take_until(&(struct bytes){value.data, value.len}, 0), s->value, sizeof s->value);
        if (i == g->settings.count) g->settings.count++;
    }
    buf_fini(&value);
    return changed;
}

void settings_tick(struct gossip *g) {
    if (!g->config.setting || g->now.mono_us < g->settings.next_us) return;
    g->settings.next_us = g->now.mono_us + g->config.heartbeat_ms * MS / 2;
    if (!read_own(g) && !g->settings.has_news) return;
    g->settings.has_news = false;
    for (uint32_t i = 0; i < g->member_count; i++) {
        members_note_change(g, g->members[i]); /* changes are resent for a while */
        if (g->members[i]->up) members_send(g, g->members[i], true);
    }
}

_Static_assert(GOSSIP_SETTINGS_MAX <= 32, "member.differs has a bit for each");

static void compare(struct gossip *g, struct member *m, uint32_t at, const struct setting *theirs) {
    const struct setting *ours = &g->settings.at[at];
    bool differs = ours->hash != theirs->hash, differed = m->differs >> at & 1;
    if (differs == differed) return;
    m->differs ^= 1U << at;
    if (differs && strcmp(ours->value, theirs->value) == 0)
        member_note(g, m, "member %s and this node differ in the details of %s \"%s\": they should be the same on all nodes",
                    member_name(m).text, ours->name, ours->value);
    else if (differs)
        member_note(g, m, "member %s has %s \"%s\", and this node has \"%s\": it should be the same on all nodes", member_name(m).text,
                    ours->name, theirs->value, ours->value);
    else
        member_note(g, m, "member %s has the same %s as this node again", member_name(m).text, ours->name);
}

void settings_compare(struct gossip *g, struct member *m, const struct sender_info *info) {
    for (uint32_t i = 0; i < g->settings.count; i++)
        for (uint32_t k = 0; k < info->setting_count; k++)
            if (strcmp(g->settings.at[i].name, info->settings[k].name) == 0) compare(g, m, i, &info->settings[k]);
}

void settings_info(const struct gossip *g, const struct member *m, struct member_info *out) {
    uint32_t differs = m && member_counts(m) ? m->differs : 0;
    snprintf(out->version, sizeof out->version, "%s", m ? m->process.version : ANNEAL_VERSION);
    snprintf(out->keys.text, sizeof out->keys.text, "%s", m ? m->process.keys : keyring_fingerprints(&g->config.keys).text);
    size_t len = 0;
    for (uint32_t i = 0; i < g->settings.count && len < sizeof out->differs; i++)
        if (differs >> i & 1)
            len += (size_t)snprintf(out->differs + len, sizeof out->differs - len, "%s%s", len ? "," : "", g->settings.at[i].name);
}

void gossip_each_glance(struct gossip *g, void (*visit)(void *arg, const struct member_info *m), void *arg) {
    pthread_mutex_lock(&g->lock);
    for (uint32_t i = 0; i <= g->member_count; i++) {
        const struct member *m = i ? g->members[i - 1] : NULL;
        struct member_info info = {.id = m ? m->id : g->config.self, .status = m ? member_status_of(g, m) : MEMBER_SELF};
        address_show(m ? m->address : g->config.address, info.address);
        time_info(g, m, &info);
        settings_info(g, m, &info);
        if (info.status <= MEMBER_UP) visit(arg, &info);
    }
    pthread_mutex_unlock(&g->lock);
}
