/* Compares the options that should be equal on all nodes, such as final-deletes. A node with other values is still a member, since an
 * operator changes them on one node after the other. The log file and gossip_members report each difference. */
#include <stdio.h>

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
        card_text(buf_bytes(&value), s->value, sizeof s->value);
        if (i == g->settings.count) g->settings.count++;
    }
    buf_fini(&value);
    return changed;
}

void settings_tick(struct gossip *g) {
    if (!g->config.setting || g->now.mono_us < g->settings.next_us) return;
    g->settings.next_us = g->now.mono_us + g->config.heartbeat_ms * MS / 2;
    if (!read_own(g)) return;
    for (uint32_t i = 0; i < g->member_count; i++) {
        members_note_change(g, g->members[i]); /* changes are resent for a while */
        if (g->members[i]->up) members_send(g, g->members[i], true);
    }
}

static void compare(struct gossip *g, struct member *m, uint32_t at, const struct setting *theirs) {
    const struct setting *ours = &g->settings.at[at];
    bool differs = ours->hash != theirs->hash, differed = m->differs >> at & 1;
    if (differs == differed) return;
    m->differs ^= 1U << at;
    if (differs)
        member_note(g, m, "member %s has %s \"%s\", and this node has \"%s\": it should be the same on all nodes", member_name(m).text,
                    ours->name, theirs->value, ours->value);
    else
        member_note(g, m, "member %s has the same %s as this node again", member_name(m).text, ours->name);
}

void settings_compare(struct gossip *g, struct member *m, const struct card *card) {
    for (uint32_t i = 0; i < g->settings.count; i++)
        for (uint32_t k = 0; k < card->setting_count && card->process.told; k++)
            if (strcmp(g->settings.at[i].name, card->settings[k].name) == 0) compare(g, m, i, &card->settings[k]);
}

void settings_info(const struct gossip *g, const struct member *m, struct member_info *out) {
    uint32_t differs = member_counts(m) ? m->differs : 0;
    size_t len = 0;
    for (uint32_t i = 0; i < g->settings.count && len < sizeof out->differs; i++)
        if (differs >> i & 1)
            len += (size_t)snprintf(out->differs + len, sizeof out->differs - len, "%s%s", len ? "," : "", g->settings.at[i].name);
}
