/* A member reports how long ago it last lost a key. Unlike a count, that needs no answer at the import's start, and outlasts RESETSTAT. */
#include "net/import/losses.h"

#include "core/minmax.h"
#include "net/clients/sentinel.h"
#include "net/routing/routing.h"

#define ANSWER_MS 10000

static int64_t ms_since(const struct import_losses *l, int64_t us) { return (node_now(l->host->node).mono_us - us) / 1000; }

/* Lists the members that have not left and are not gone, this node first. */
static void list_members(struct gossip *g, struct buf *out) {
    struct member_line *all;
    size_t count = gossip_current_members(g, &all);
    buf_put(out, all, count * sizeof *all);
    mem_free(all);
}

static const struct member_line *member_at(const struct buf *members, size_t i) {
    return i < members->len / sizeof(struct member_line) ? (const struct member_line *)(const void *)members->data + i : NULL;
}

void import_losses_init(struct import_losses *l, struct host *host) {
    *l = (struct import_losses){host, .began_us = node_now(host->node).mono_us};
    list_members(node_wide(host->node), &l->members);
}

void import_losses_fini(struct import_losses *l) {
    buf_fini(&l->members);
    buf_fini(&l->text);
}

static void blame(struct import_losses *l, const struct member_line *m, const char *what) {
    buf_printf(&l->text, "; node %016llx %s", (unsigned long long)m->id.node, what);
}

struct answer {
    uint64_t node;
    int64_t age_ms, intact_ms;
};

static void take_answer(void *answer, const struct gossip_view *view) {
    struct answer *a = answer;
    if (view->node == a->node) *a = (struct answer){a->node, view->age_ms, sentinel_read_intact_ms(view)};
}

/* Returns false if the member's answer may still come. */
static bool check_evictions(struct import_losses *l, const struct member_line *m, bool is_self) {
    struct answer a = {m->id.node, is_self ? 0 : INT64_MAX, room_intact_ms(l->host->node)};
    int64_t waited_ms = ms_since(l, l->ended_us);
    if (!is_self) gossip_views(node_wide(l->host->node), take_answer, &a);
    if (a.age_ms > waited_ms) {
        blame(l, m, "does not answer, and may have lost keys (see ANNEAL NODES)");
        return m->status == MEMBER_DOWN || waited_ms >= ANSWER_MS;
    }
    l->some_tell_none |= !a.intact_ms;
    if (a.intact_ms && a.intact_ms <= ms_since(l, l->began_us) - a.age_ms) blame(l, m, "has evicted keys meanwhile, at its maxmemory");
    return true;
}

static bool has_process(const struct buf *members, struct replica_id id) {
    const struct member_line *m;
    for (size_t i = 0; (m = member_at(members, i)); i++)
        if (m->id.node == id.node && m->id.incarnation == id.incarnation) return true;
    return false;
}

/* A peer's restart costs nothing if this node has all keys, and no member may evict. */
static void check_restarts(struct import_losses *l, const struct buf *members) {
    bool needs_peers = !routing_has_all_keys(l->host) || gossip_has_met_eviction(l->host->node->gossip);
    const struct member_line *m;
    for (size_t i = 0; (m = member_at(&l->members, i)); i++)
        if ((needs_peers || !i) && !has_process(members, m->id)) blame(l, m, "has restarted or left, and may have lost keys");
}

bool import_losses_look(struct import_losses *l) {
    struct buf members = {0};
    const struct member_line *m;
    bool is_done = true;
    if (!l->ended_us) l->ended_us = node_now(l->host->node).mono_us;
    l->text.len = 0;
    gossip_look(node_wide(l->host->node));
    list_members(node_wide(l->host->node), &members);
    check_restarts(l, &members);
    for (size_t i = 0; (m = member_at(&members, i)); i++) is_done &= check_evictions(l, m, !i);
    buf_fini(&members);
    return is_done;
}
