/* The addresses of the option `join`. Each has a link of its own until a member is found there. */
#include "gossip/members/state.h"

void members_hangup_join(struct gossip *g, struct join *j) {
    if (j->link >= 0) {
        g->config.transport.hangup(g->config.transport.self, j->link);
        g->links.join[j->link] = NULL;
    }
    j->link = -1;
    j->up = false;
}

void joins_answered(struct gossip *g, uint64_t token, struct replica_id sender) {
    if (!token || token > g->joins.count) return;
    struct join *j = &g->joins.at[token - 1];
    j->found = sender;
    j->unanswered = 0;
    if (replica_id_compare(sender, g->config.self) == 0) {
        j->self_us = g->now.mono_us;
        members_hangup_join(g, j);
    } else {
        j->answered = true;
    }
}

/* True if an address of the option `join` needs no link: a member was found there, or this node itself. If it was this node, the
 * address is tried again later, since a name can have several IP addresses. */
static bool is_settled(struct gossip *g, const struct join *j) {
    struct member *m = j->found.node || j->found.incarnation ? member_find(g, j->found) : NULL;
    if (j->self_us && g->now.mono_us - j->self_us < g->config.down_ms * MS) return true;
    return j->is_self || (m && member_counts(m) && (m->up || member_status_of(g, m) < MEMBER_DOWN));
}

bool members_are_joining(struct gossip *g) {
    bool any = false;
    for (uint32_t i = 0; i < g->joins.count; i++) any = any || !is_settled(g, &g->joins.at[i]);
    return any;
}

#define PROBE_EVERY 4u

/* Release c0ae976 drops this node's frames in silence. It answers a join message in its own version, and so shows what it is (foreign.c). */
static void probe(struct gossip *g, const struct join *j) {
    struct wire_writer w;
    members_write_probe(g, &w);
    transfer_send_link_as(g, j->link, &w, seal_version(LEVEL_FIRST) - 1);
}

static void join_tick(struct gossip *g, struct join *j) {
    if (is_settled(g, j)) {
        members_hangup_join(g, j);
        return;
    }
    j->found = (struct replica_id){0};
    if (j->link < 0) {
        j->link = members_dial(g, j->address, false);
        if (j->link >= 0) g->links.join[j->link] = j;
    }
    if (!j->up || (j->said_us && g->now.mono_us - j->said_us < g->config.heartbeat_ms * MS)) return;
    j->said_us = g->now.mono_us;
    struct wire_writer w;
    members_write_join(g, &w, (uint64_t)(j - g->joins.at) + 1);
    transfer_send_link(g, j->link, &w);
    if (j->unanswered % PROBE_EVERY == 1 && g->config.founds && !j->answered) probe(g, j);
    foreign_unanswered(g, j->address, ++j->unanswered);
}

void joins_start(struct gossip *g) {
    const char *at = g->config.join;
    while (*at) {
        size_t len = strcspn(at, ", ");
        if (len && len < GOSSIP_ADDRESS_MAX && g->joins.count < GOSSIP_JOINS_MAX) {
            struct join *j = &g->joins.at[g->joins.count++];
            *j = (struct join){.link = -1};
            memcpy(j->address, at, len);
            j->is_self = strcmp(j->address, g->config.address) == 0;
        }
        at += len + (at[len] != 0);
    }
}

void joins_tick(struct gossip *g) {
    for (uint32_t i = 0; i < g->joins.count; i++) join_tick(g, &g->joins.at[i]);
}

/* True if a member has this address, even if it has left or is gone. */
static bool is_address_known(const struct gossip *g, const char *address) {
    for (uint32_t i = 0; i < g->known_count; i++)
        if (!g->known[i]->unidentified && strcmp(g->known[i]->address, address) == 0) return true;
    return false;
}

bool joins_may_hide_node(struct gossip *g) {
    for (uint32_t i = 0; i < g->joins.count; i++)
        if (!is_settled(g, &g->joins.at[i]) && !is_address_known(g, g->joins.at[i].address)) return true;
    return false;
}

void joins_free(struct gossip *g) {
    for (uint32_t i = 0; i < g->joins.count; i++) members_hangup_join(g, &g->joins.at[i]);
}
