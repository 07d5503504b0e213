/* Keeps a follower for each primary of a Redis Cluster. A primary without slots has one too, since slots may move to it at any time.
 *
 * After a failover the follower goes on at the new primary, which usually has its history. A follower without a successor retires: its
 * keys stay until all others have their snapshots, and those that none has taken by then are deleted. */
#include "core/log.h"
#include "net/tools/import/follow_posix.h"

static bool is_wanted(const struct cluster_node *node) { return node && node->is_primary && (node->has_slots || !node->is_down); }

static struct follower *follower_of(const struct live *l, const char *id) {
    struct follower *f = l->followers;
    while (f && strcmp(f->source.node_id, id) != 0) f = f->next;
    return f;
}

static struct follower *predecessor_of(const struct live *l, const struct topology *now, const struct cluster_node *primary) {
    const struct cluster_node *before = topology_find(&l->topology, bytes_str(primary->id));
    for (struct follower *f = l->followers; f; f = f->next) {
        const struct cluster_node *node = topology_find(now, bytes_str(f->source.node_id));
        if (is_wanted(node) || f->source.is_retired) continue;
        if ((node && strcmp(node->primary, primary->id) == 0) || (before && strcmp(before->primary, f->source.node_id) == 0)) return f;
    }
    return NULL;
}

static void follow_primary(struct live *l, const struct topology *now, const struct cluster_node *primary) {
    struct follower *f = follower_of(l, primary->id);
    if (f && !f->source.is_retired && f->url.port == primary->port && strcmp(f->url.host, primary->host) == 0) return;
    if (!f) f = predecessor_of(l, now, primary);
    if (!f) f = follower_new(l);
    follower_stop(f);
    if (f->source.is_retired) *f->history = 0; /* other followers have taken its keys */
    f->source.is_retired = false;
    f->is_awaited = l->was_whole;
    follower_start(f, primary);
}

static void retire_others(struct live *l) {
    bool are_loaded = true;
    for (struct follower *f = l->followers; f; f = f->next) {
        if (is_wanted(topology_find(&l->topology, bytes_str(f->source.node_id)))) {
            are_loaded &= f->state == FOLLOWER_FOLLOWING;
        } else if (!f->source.is_retired) {
            follower_stop(f);
            f->source.is_retired = true;
            log_line(LOG_NOTICE, "import from %s ends: it is no longer a primary of the cluster", f->source.applier.status.import_source);
        }
    }
    for (struct follower *f = l->followers, *next; f && are_loaded; f = next) {
        next = f->next;
        if (!f->source.is_retired) continue;
        if (source_remove_all(&f->source, -1, NULL))
            follower_free(f);
        else
            apply_disconnected(&f->source.applier);
    }
}

/* A removed node knows no slots, and a partitioned one misses failovers. */
static bool is_credible(const struct topology *t) {
    size_t up = 0, all = 0;
    for (size_t i = 0; i < t->count; i++) {
        all += t->nodes[i].has_slots;
        up += t->nodes[i].has_slots && !t->nodes[i].is_down;
    }
    return all && 2 * up >= all;
}

/* Asks the same node as long as it answers, and then the others in turn. */
static bool ask(struct live *l, struct topology *now) {
    struct link_reply reply;
    if (!l->link.is_open) {
        size_t turn = l->attempts++ % (l->topology.count + 1);
        l->asked = turn ? topology_url(&l->topology.nodes[turn - 1], &l->url) : l->url;
        if (!link_open(&l->link, &l->asked)) return false;
    }
    if (!link_ask(&l->link, "CLUSTER NODES", &reply)) return false;
    if (reply.type != '$') return link_fail(&l->link, "the source refuses CLUSTER NODES: ", reply.text);
    if (!topology_read(now, reply.text, &l->asked)) return link_fail(&l->link, "the reply to CLUSTER NODES is malformed", bytes_str(""));
    return is_credible(now) || link_fail(&l->link, "the source reaches too few primaries with slots", bytes_str(""));
}

bool primaries_follow(struct live *l) {
    struct topology now = {0};
    if (!ask(l, &now)) {
        link_close(&l->link);
        topology_fini(&now);
        return false;
    }
    for (size_t i = 0; i < now.count; i++)
        if (is_wanted(&now.nodes[i])) follow_primary(l, &now, &now.nodes[i]);
    topology_fini(&l->topology);
    l->topology = now;
    retire_others(l);
    return true;
}
