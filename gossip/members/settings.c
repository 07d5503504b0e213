/* Compares the options that should be equal on all nodes, such as final-deletes. A node with other values is still a member, since an
 * operator changes them on one node after the other. The log file and gossip_members report each difference. */
#include <stdio.h>

#include "core/text.h"
#include "core/version.h"
#include "gossip/members/state.h"
#include "lattice/values/hash.h"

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
        for (uint32_t k = 0; k < info->setting_count && info->process.told; k++)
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
