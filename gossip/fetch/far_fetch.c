#include <stdlib.h>

#include "gossip/fetch/far_values.h"
#include "lattice/eviction/lacked.h"
#include "lattice/replication/lean.h"

#define PATIENCE_MS 20              /* plus a round trip */
#define PASSED_BYTES_MAX (4U << 20) /* the neighbours fetch a longer value from this node */
#define FLOODED_BACKOFF_MS 2000     /* a queue of one second */
#define FAILED_DETOURS_MAX 32       /* the burst limit */
#define FAILED_DETOUR_MS 250        /* after a burst, one failure is allowed per interval */

/* Nodes number the replicas differently, so counters give an order that neighbours share. */
static int by_counter(const void *a, const void *b) {
    uint64_t x = dot_counter(*(const struct dot *)a), y = dot_counter(*(const struct dot *)b);
    return x != y ? (x > y) - (x < y) : dot_compare(a, b);
}

struct lacked lacked_find(struct gossip *g, uint32_t shard, uint64_t key_hash) {
    struct lacked lacked = {.is_known = shard_view_try_lock(g, shard)};
    if (!lacked.is_known) return lacked;
    lacked.sum = shard_evicted_sum(g->config.shards[shard], key_hash);
    lacked.was_here = shard_lacks_within(g->config.shards[shard], key_hash, &(struct vclock){0});
    lacked.is_part = shard_lacked_dots(g->config.shards[shard], key_hash, LACKED_DOTS_MAX, &lacked.dots);
    shard_unlock(g->config.shards[shard]);
    if (lacked.dots.len) qsort(lacked.dots.data, lacked.dots.len / sizeof(struct dot), sizeof(struct dot), by_counter);
    return lacked;
}

static const struct dot *dots_of(const struct lacked *lacked) { return (const struct dot *)(const void *)lacked->dots.data; }

/* For a whole key, one dot is enough to tell whether two nodes want the same value. */
void lacked_write(struct wire_writer *w, const struct lacked *lacked) {
    size_t count = lacked->is_known ? lacked->dots.len / sizeof(struct dot) : 0;
    bool is_part = count && lacked->is_part;
    if (count && !is_part) count = 1;
    wire_u64(w, is_part);
    wire_u64(w, count);
    for (size_t i = 0; i < count; i++) wire_dot(w, dots_of(lacked)[i]);
}

static bool is_beside_writer(const struct gossip *g, const struct member *m, struct dot dot) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (g->members[i]->replica == dot_replica(dot)) return strcmp(g->members[i]->region, m->region) == 0;
    return false;
}

/* Rates how likely the member is to have the values, from 0 to 3 (most likely). */
static int likelihood(const struct gossip *g, const struct member *m, uint32_t shard, const struct lacked *lacked) {
    const struct member_digests *d = &m->replication->digests;
    int keeps = maxmemory_of(m) == UINT64_MAX;
    if (!lacked->dots.len) return 2 * !d->lacks_values + keeps;
    struct dot dot = dots_of(lacked)[0];
    bool has_had = dot_replica(dot) == m->replica || (keeps && m->replication->report.joined && is_beside_writer(g, m, dot)) ||
                   (!d->lacks_values && vclock_get(&d->latest[shard], dot_replica(dot)) >= dot_counter(dot));
    return 2 * has_had + keeps;
}

/* The members of a region share its link, and some of them are seldom probed. */
static bool is_flooded(const struct gossip *g, const struct member *m) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *other = g->members[i];
        if (flow_backoff_us(other) > FLOODED_BACKOFF_MS * MS && member_is_heard(g, other) && strcmp(other->region, m->region) == 0)
            return true;
    }
    return false;
}

/* A third region that lags would be asked in vain for each value, so failed requests have a budget. */
void far_detour_failed(struct gossip *g) {
    int64_t *refilled_us = &g->services->fetches.refilled_us;
    *refilled_us = (*refilled_us > g->now.mono_us ? *refilled_us : g->now.mono_us) + FAILED_DETOUR_MS * MS;
}

bool far_is_avoided(const struct gossip *g, const struct member *m) {
    return g->services->fetches.refilled_us - g->now.mono_us < FAILED_DETOUR_MS * MS * FAILED_DETOURS_MAX && is_flooded(g, m);
}

/* A member behind a flooded link comes after all others that are likely to have the values. A request to it cannot be cancelled in time, so
 * a value that a client then fetches through a third region would arrive twice. */
static int rank_of(const struct gossip *g, const struct member *m, uint32_t shard, const struct lacked *lacked, bool fills) {
    bool comes_last = fills ? far_is_avoided(g, m) : is_flooded(g, m);
    return likelihood(g, m, shard, lacked) * (comes_last ? 1 : 4);
}

/* Within a region, the first node is asked, which is also its relay. Several senders would each fill the link's queue.
 * If no client waits, a value takes the link from its writer's region. Otherwise the shortest link would have to carry the writes of all
 * regions. */
bool far_is_better(const struct gossip *g, const struct member *a, const struct member *b, uint32_t shard, const struct lacked *lacked,
                   bool fills) {
    int by = rank_of(g, a, shard, lacked, fills) - rank_of(g, b, shard, lacked, fills);
    if (!by && fills && lacked->dots.len) by = is_beside_writer(g, a, *dots_of(lacked)) - is_beside_writer(g, b, *dots_of(lacked));
    if (by) return by > 0;
    return member_has_flow(a) && strcmp(a->region, b->region) == 0 ? a->id.node < b->id.node : a->ack_us < b->ack_us;
}

struct far_wait far_wait_begin(const struct gossip *g, const struct member *m, const struct lacked *lacked, bool for_client) {
    return (struct far_wait){.node = m->id.node,
                             .sum = lacked->is_known ? lacked->sum : 0,
                             .learned = ghosts_learned(g),
                             .number = g->services->fetches.number,
                             .fill_us = for_client ? 0 : g->now.mono_us,
                             .client_us = for_client ? g->now.mono_us : 0};
}

struct member *far_wait_member(struct gossip *g, struct far_wait *wait) {
    struct member *m = wait->node ? member_of_node(g, wait->node) : NULL;
    if (m && m->present && m->up && member_counts(m) && !(wait->client_us && member_is_away(g, m))) {
        int64_t patience_us = PATIENCE_MS * MS + round_trip_us(m);
        /* Keeps waiting during a short partition, or the first member to come back would become a second sender. */
        if (!wait->client_us && !member_is_heard(g, m) && g->now.mono_us - m->transfer.fresh_us < 2 * g->config.suspect_ms * MS) return m;
        if (wait->fill_us && !flow_is_overdue(g, m, TRAFFIC_FILL, wait->fill_us, patience_us)) return m;
        if (wait->client_us && !flow_is_overdue(g, m, TRAFFIC_WANTED, wait->client_us, patience_us)) return m;
    }
    wait->node = 0;
    return NULL;
}

/* An answer to an earlier request for the key says nothing of the requests in between (Karn's rule). Nor does one that may be of either
 * class. */
void far_wait_answered(const struct far_wait *wait, struct member *from, uint64_t number) {
    if (wait->node != from->id.node || wait->number != number || (wait->fill_us && wait->client_us)) return;
    flow_answered(from, wait->fill_us ? TRAFFIC_FILL : TRAFFIC_WANTED, wait->fill_us ? wait->fill_us : wait->client_us);
}

void far_copy(struct wire_writer *w, const struct wire_reader *r, const uint8_t *from, const uint8_t *to) {
    assert(!w->id_count);
    for (uint32_t i = 0; i < r->id_count; i++) wire_mention(w, r->ids[i]);
    buf_put(&w->body, from, (size_t)(to - from));
}

void far_pass_on(struct gossip *g, const struct wire_reader *r, const uint8_t *keys) {
    struct bytes message = message_with(r)->bytes;
    struct wire_writer w;
    if (message_with(r)->kind != MESSAGE_HELD || message.len > PASSED_BYTES_MAX || !has_neighbours(g) || window_opens_us(g)) return;
    message_begin(g, &w, MESSAGE_HELD);
    wire_u64(&w, 0);
    far_copy(&w, r, keys, r->end);
    transfer_spread(g, &w);
}
