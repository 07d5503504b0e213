#include "net/leaf/order.h"

#include <stdio.h>

#include "core/locks.h"
#include "core/log.h"
#include "net/engine/dependencies.h"
#include "net/leaf/copies/copies.h"
#include "net/routing/invalidation/copy_index.h"

#define LOG_US (60 * SECOND_US)

#define X(...) METRIC_ROW(struct order_stats, __VA_ARGS__)
const struct metric_table order_metrics = METRIC_TABLE("upstream_", ORDER_METRICS(X));
#undef X

struct order {
    struct host *host;
    struct dependencies *dependencies;
    struct buf processes; /* the process indexes used in the member's frames */
    bool is_ready;
    int64_t log_refusal_us, log_loss_us;
    pthread_mutex_t lock; /* guards `stats` */
    struct order_stats stats;
};

void order_stats(const struct upstream *u, struct order_stats *out) {
    struct order *o = upstream_state(u, LEAF_ORDER);
    pthread_mutex_lock(&o->lock);
    *out = o->stats;
    pthread_mutex_unlock(&o->lock);
    out->dependencies = (int64_t)dependencies_size(o->dependencies).keys;
}

int64_t order_minority(const struct upstream *u) {
    const struct order *o = upstream_state(u, LEAF_ORDER);
    return o->stats.members_reached <= o->stats.members / 2 ? o->stats.members_reached : 0;
}

int64_t order_reached_in(struct unpacker *frame) {
    struct buf processes = {0};
    struct dependency d = {0};
    bool is_reach = dependency_unpack(frame, &processes, &d) && d.kind == DEPENDS_REACH;
    dependency_fini(&d);
    buf_fini(&processes);
    return is_reach ? (uint32_t)d.id : 0;
}

/* ------------------------------------------------------------- a new member */

struct handover {
    struct upstream *upstream;
    struct buf frame, processes;
    size_t count;
};

static void send_item(void *handover, const struct dependency *d) {
    struct handover *h = handover;
    dependency_pack(&h->frame, &h->processes, d);
    h->count++;
    if (h->frame.len < DEPENDENCIES_FRAME_BYTES && d->kind != DEPENDS_COMPLETE) return;
    upstream_send(h->upstream, upstream_connection(h->upstream), LEAF_ORDER, LANE_BULK, buf_bytes(&h->frame));
    h->frame.len = 0;
}

static void greeted(void *state) {
    struct order *o = state;
    struct handover h = {.upstream = o->host->upstream};
    buf_fini(&o->processes);
    dependencies_hand_over(o->dependencies, send_item, &h);
    o->is_ready = !h.count;
    if (h.count) send_item(&h, &(struct dependency){.kind = DEPENDS_COMPLETE});
    buf_fini(&h.frame);
    buf_fini(&h.processes);
}

static bool is_ready(void *state) { return ((struct order *)state)->is_ready; }

/* -------------------------------------------------------- the member's items */

static bool may_log(const struct order *o, int64_t *next_us) {
    int64_t now_us = node_now(o->host->node).mono_us;
    if (now_us < *next_us) return false;
    *next_us = now_us + LOG_US;
    return true;
}

static void note_refusal(struct order *o, unsigned long long node) {
    o->stats.behind_refusals++;
    snprintf(o->stats.behind_node, sizeof o->stats.behind_node, "%016llx", node);
    if (!may_log(o, &o->log_refusal_us)) return;
    log_line(LOG_WARNING,
             "the upstream lacks writes of node %016llx that this leaf has seen, so their keys get TRYAGAIN for its "
             "leaf-missing-writes-ms. If that lasts, bring back the members that are down, or remove them with ANNEAL FORGET",
             node);
}

static void note_loss(struct order *o, unsigned long long node) {
    o->stats.lost_writes++;
    if (may_log(o, &o->log_loss_us))
        log_line(LOG_WARNING, "the leaf continues without writes of node %016llx that it had seen; keys may show older values", node);
}

static void note_reach(struct order *o, uint32_t reached, uint32_t members) {
    o->stats.members_reached = reached;
    o->stats.members = members;
    if (order_minority(o->host->upstream))
        log_line(LOG_WARNING, "the upstream reaches only %u of %u members; the leaf looks for one that reaches more", reached, members);
}

static void take_news(struct order *o, const struct dependency *d) {
    pthread_mutex_lock(&o->lock);
    if (d->kind == DEPENDS_REFUSED && d->count) note_refusal(o, d->dots->process.node);
    if (d->kind == DEPENDS_LOST && d->count) note_loss(o, d->dots->process.node);
    if (d->kind == DEPENDS_REACH) note_reach(o, (uint32_t)d->id, (uint32_t)d->clock);
    pthread_mutex_unlock(&o->lock);
    o->is_ready |= d->kind == DEPENDS_COMPLETE;
}

/* The member does not track suspect copies, so a forwarded command may have seen a newer value than theirs, or purged them. */
static void take(void *state, struct unpacker *frame) {
    struct order *o = state;
    for (struct dependency d; dependency_unpack(frame, &o->processes, &d); dependency_fini(&d)) {
        dependencies_add(o->dependencies, &d);
        if (depends_on_key(d.kind) && !d.is_fetch) copies_invalidate_suspect(host_copies(o->host), copy_id(d.id));
        if (d.kind == DEPENDS_PURGE || d.kind == DEPENDS_SOFT_PURGE)
            copies_purge(host_copies(o->host), d.id, d.clock, d.kind == DEPENDS_SOFT_PURGE);
        if (d.kind >= DEPENDS_REFUSED) take_news(o, &d);
    }
}

void order_note_purge(struct upstream *u, uint64_t tag, uint64_t clock, bool is_soft) {
    const struct order *o = upstream_state(u, LEAF_ORDER);
    dependencies_add(o->dependencies, &(struct dependency){is_soft ? DEPENDS_SOFT_PURGE : DEPENDS_PURGE, .id = tag, .clock = clock});
}

static void *open_order(struct host *h) {
    struct order *o = mem_alloc(sizeof *o);
    *o = (struct order){h, dependencies_new(&(struct dependencies_config){0}), .stats.behind_node = "none"};
    lock_init(&o->lock, LOCK_LEAF_ORDER);
    return o;
}

static void close_order(void *state) {
    struct order *o = state;
    dependencies_drop(o->dependencies);
    buf_fini(&o->processes);
    pthread_mutex_destroy(&o->lock);
    mem_free(o);
}

const struct upstream_service order_upstream_service = {
    .open = open_order, .close = close_order, .greeted = greeted, .is_ready = is_ready, .take = take};
