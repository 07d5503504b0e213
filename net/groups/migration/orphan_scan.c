/* Looks for orphans (orphans.c) among the keys in memory and the revocations, and for removals.
 *
 * An orphan can arrive at any time, by gossip or from the object store. So shards that have changed are scanned again and again, slowly.
 * After a start, and when the group's members change, one pass runs at full speed. */
#include "lattice/invalidation/revoked.h"
#include "net/groups/migration/state.h"

#define SLICE_KEYS 1024U
#define SLICE_MS 100
#define PASS_MS 1000 /* between two passes */

struct visit {
    struct migrator *migrator;
    struct shard *shard;
    int64_t now_ms;
    size_t count;
};

static void visit_key(struct key *key, void *visit) {
    struct visit *v = visit;
    v->count++;
    uint64_t ballot = orphans_ballot(v->migrator, v->migrator->orphan_scan.shard, key_name(key));
    bool is_late = ballot && tombstones_may_miss(v->shard, ballot, shard_ref(v->shard, key_name(key)).hash);
    if ((is_late || orphans_is_foreign(v->migrator, key_name(key))) && !key_is_purged(v->shard, key)) orphans_found(v->migrator);
}

static void visit_revocation(void *visit, const struct revoked_key *key) {
    struct visit *v = visit;
    v->count++;
    v->migrator->handover.is_due |= key->until_ms > v->now_ms && orphans_is_foreign(v->migrator, key->name);
}

/* Returns true at the end of the shard. The revocations follow the last database. */
static bool scan_shard(struct orphan_scan *s, struct visit *v) {
    if (!s->database && !s->cursor) {
        uint64_t version = view_with(v->migrator->hash + shard_self(v->shard), shard_write_count(v->shard));
        if (version == s->versions[s->shard]) return true;
        s->versions[s->shard] = version;
        if (tombstones_have_removals(v->shard)) orphans_found(v->migrator);
    }
    while (s->database <= DATABASES_MAX && v->count < SLICE_KEYS) {
        s->cursor = s->database < DATABASES_MAX ? shard_key_scan(v->shard, s->database, s->cursor, SLICE_KEYS, v->now_ms, visit_key, v)
                                                : shard_scan_revocations(v->shard, s->cursor, SLICE_KEYS, visit_revocation, v);
        if (s->cursor < TABLE_TAGS) return false;
        s->cursor = 0;
        s->database++;
    }
    return s->database > DATABASES_MAX;
}

void orphan_scan_hurry(struct migrator *m) {
    m->orphan_scan.hurried = m->node->shard_count + 1;
    m->orphan_scan.due_us = m->now_us;
}

int64_t orphan_scan_step(struct migrator *m) {
    struct orphan_scan *s = &m->orphan_scan;
    if (!m->is_open || slot_map_owns_all(m->slot_map) || m->now_us < s->due_us)
        return s->hurried && m->now_us < s->due_us ? s->due_us : INT64_MAX;
    struct visit v = {m, .now_ms = node_now(m->node).wall_ms};
    if (s->group_view != m->group_view) orphan_scan_hurry(m);
    s->group_view = m->group_view;
    for (bool is_done = true; is_done && s->shard < m->node->shard_count && v.count < SLICE_KEYS && node_enter(m->node, s->shard);) {
        v.shard = m->node->shards[s->shard];
        is_done = scan_shard(s, &v);
        node_unlock(m->node, s->shard);
        if (is_done) s->database = 0;
        s->hurried -= is_done && s->hurried;
        s->shard += is_done;
    }
    s->due_us = m->now_us + (s->hurried ? 1 : s->shard < m->node->shard_count ? SLICE_MS : PASS_MS) * MS;
    s->shard %= m->node->shard_count;
    return s->due_us;
}
