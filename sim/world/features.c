/* The features that a run uses, as a user would name them. A setting alone does not tell: runs with groups have their own clients, which
 * ignore most settings, and try most features only if there is a second group to move keys to. */
#include "sim/world/swarm.h"

void swarm_print_features(const struct swarm *s) {
    bool plain = !s->groups, leaves = s->leaf_nodes, moves = s->groups > 1 && !s->measures && !leaves && !s->ordered;
    bool evicts = s->rooms && s->nodes > (plain ? s->larges : s->groups);
    const struct {
        const char *name;
        bool is_used;
    } features[] = {
        {"log", s->disks && s->saves != 1},
        {"save", s->saves},
        {"store", s->stores},
        {"ssd", s->ssds && (!plain || evicts || s->caps)},
        {"eviction", evicts},
        {"full-cache", s->caps},
        {"groups", s->groups > 1},
        {"groups-of-256-shards", s->groups > 1 && s->shards == 256},
        {"leaves", leaves},
        {"ordered", s->ordered},
        {"voters", s->voters},
        {"regions", s->regions > 1 && s->nodes > 1},
        {"slow-links", s->link_kbit && s->nodes > 1},
        {"users", (plain || moves || leaves) && s->users},
        {"tags", plain ? s->tags : moves || leaves},
        {"revocations", plain ? s->revokes : !s->ordered},
        {"expiry-apps", (plain || moves) && s->apps},
        {"transactions", !plain || s->transactions || s->voters || s->apps},
        {"jobs", (plain || moves) && s->jobs},
        {"tokens", (plain || moves) && s->travels},
        {"pubsub", (plain || moves || leaves) && s->posts},
        {"tracking", (plain || moves || leaves) && s->caches},
        {"flushall", plain ? s->flushes : moves || leaves},
        {"crashes", s->crashes || s->crashes_all || s->ooms || s->blackouts || s->ordered},
        {"lost-disks", s->disks_lost},
        {"wrong-clocks", s->skew_ms || s->drift},
    };
    printf("drawn:");
    for (size_t i = 0; i < sizeof features / sizeof *features; i++) printf(" %c%s", features[i].is_used ? '+' : '-', features[i].name);
    printf("\n");
}
