/* Keeps decided keys working while a cluster becomes its first group, one node after the other.
 *
 * The voters' streams and announcements use the mesh, and a node without a group has none. So the mesh reaches such a node through the
 * gossip of its own group, where the two are members. That node sees nothing new. */
#include "gossip/services/services.h"

static struct bridge *bridge_of(const struct gossip *g) { return &g->services->streams.bridge; }

void gossip_bridge(struct gossip *mesh, struct gossip *group) {
    bridge_of(mesh)->group = group;
    bridge_of(group)->mesh = mesh;
}

/* A member reports its group in its sender info. */
bool bridge_serves(const struct member *m) { return !*m->group && member_counts(m) && m->process.is_known; }

void bridge_tick(struct gossip *g) {
    struct bridge *b = bridge_of(g);
    if (!b->mesh) return;
    pthread_mutex_lock(&g->services->streams.lock);
    b->count = 0;
    for (uint32_t i = 0; i < g->known_count && b->count < GOSSIP_LINKS; i++)
        if (bridge_serves(g->known[i])) b->nodes[b->count++] = g->known[i]->id.node;
    pthread_mutex_unlock(&g->services->streams.lock);
}

size_t gossip_bridged_nodes(struct gossip *g, uint64_t nodes[GOSSIP_LINKS]) {
    struct gossip *group = bridge_of(g)->group;
    if (!group) return 0;
    pthread_mutex_lock(&group->services->streams.lock);
    size_t count = bridge_of(group)->count;
    if (nodes) memcpy(nodes, bridge_of(group)->nodes, count * sizeof *nodes);
    pthread_mutex_unlock(&group->services->streams.lock);
    return count;
}

struct gossip *bridge_for_topic(struct gossip *g, enum announcement_topic topic) {
    return topic == TOPIC_VOTERS ? bridge_of(g)->group : NULL;
}

struct gossip *bridge_for_port(struct gossip *g, enum stream_port port) {
    static const bool is_bridged[STREAM_PORTS] = {
        [STREAM_RAFT] = true, [STREAM_SNAPSHOT] = true, [STREAM_DECIDER] = true, [STREAM_RULE] = true, [STREAM_SCRIPT_KILL] = true};
    return is_bridged[port] || stream_port_is_causal(port) ? bridge_of(g)->group : NULL;
}

struct gossip *bridge_choose(struct gossip *g, enum stream_port port, uint64_t node) {
    uint64_t nodes[GOSSIP_LINKS];
    if (stream_port_is_causal(port) && bridge_of(g)->group) return bridge_of(g)->group;
    for (size_t left = bridge_for_port(g, port) ? gossip_bridged_nodes(g, nodes) : 0; left--;)
        if (nodes[left] == node) return bridge_of(g)->group;
    return g;
}
