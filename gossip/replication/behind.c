/* Measures how far this node is behind each other region.
 *
 * For each far member, this node waits for the writes of one digest at a time. When they are here, it has all that the member had when it
 * sent that digest. points.c works alike, but a member that keeps writing large values seldom sends a point.
 *
 * A region's lag is that of its slowest member that is not down, so one dead node does not look like a slow link. If all are down, as in a
 * partition, the one that was last seen counts. */
#include "gossip/replication/behind.h"

#include <stdlib.h>

#include "gossip/replication/replication.h"

#define SAMPLE_MS 2000

/* ------------------------------------------------------------------ members */

static bool has_all(struct gossip *g, const struct vclock *vectors) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        if (!vclock_covers(&g->replication->shards[s].applied, &vectors[s])) return false;
    }
    return true;
}

void behind_end(struct gossip *g, struct member *m) {
    struct member_behind *b = &m->replication->behind;
    for (uint32_t s = 0; b->awaited && s < g->config.shard_count; s++) vclock_fini(&b->awaited[s]);
    mem_free(b->awaited);
    b->awaited = NULL;
}

static void look(struct gossip *g, struct member *m) {
    struct member_behind *b = &m->replication->behind;
    if (!b->awaited || !has_all(g, b->awaited)) return;
    b->complete_us = b->awaited_us;
    behind_end(g, m);
}

/* Clocks may differ, so a digest's age is capped at a round trip. */
static int64_t age_us(const struct gossip *g, const struct member *m, int64_t sent_ms) {
    if (sent_ms >= g->now.wall_ms) return 0;
    return sent_ms < g->now.wall_ms - m->ack_us / MS ? m->ack_us : (g->now.wall_ms - sent_ms) * MS;
}

void behind_digest(struct gossip *g, struct member *m, int64_t sent_ms) {
    struct member_behind *b = &m->replication->behind;
    const struct vclock *latest = m->replication->digests.latest;
    if (m->near) return;
    look(g, m);
    int64_t sent_us = g->now.mono_us - age_us(g, m, sent_ms);
    if (b->awaited || sent_us <= b->complete_us) return;
    if (has_all(g, latest)) {
        b->complete_us = sent_us;
        return;
    }
    b->awaited_us = sent_us;
    b->awaited = mem_zero(g->config.shard_count, sizeof *b->awaited);
    for (uint32_t s = 0; s < g->config.shard_count; s++)
        if (is_ahead(g, m, s)) vclock_copy(&b->awaited[s], &latest[s]);
}

/* The interval between digests does not count as lag. */
static int64_t behind_ms(const struct gossip *g, const struct member *m) {
    int64_t complete_us = m->replication->behind.complete_us;
    int64_t ms = (g->now.mono_us - (complete_us ? complete_us : m->found_us)) / MS - g->config.heartbeat_ms;
    return ms > 0 ? ms : 0;
}

static struct byte_sample sample_of(const struct gossip *g, const struct member *m) {
    return (struct byte_sample){g->now.mono_us, window_bytes(g, m), m->transfer.bytes_received};
}

void behind_tick(struct gossip *g) {
    if (g->now.mono_us < g->replication->behind.sample_us) return;
    g->replication->behind.sample_us = g->now.mono_us + SAMPLE_MS * MS;
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member_behind *b = &g->known[i]->replication->behind;
        b->older = b->newer;
        b->newer = sample_of(g, g->known[i]);
    }
}

/* ------------------------------------------------------------------ regions */

static void add_rates(const struct gossip *g, const struct member *m, struct region_info *r) {
    struct byte_sample now = sample_of(g, m), then = m->replication->behind.older;
    int64_t ms = (now.at_us - (then.at_us ? then.at_us : m->found_us)) / MS;
    if (ms < SAMPLE_MS) ms = SAMPLE_MS;
    r->sent_bytes_per_second += (int64_t)(now.sent - then.sent) * 1000 / ms;
    r->received_bytes_per_second += (int64_t)(now.received - then.received) * 1000 / ms;
}

static bool is_shown(const struct member *m) { return !m->near && member_counts(m) && !m->unidentified; }

static void measure(struct gossip *g, struct region_info *r) {
    int64_t slowest_ms = -1, least_ms = INT64_MAX;
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *m = g->known[i];
        if (!is_shown(m) || strcmp(m->region, r->name) != 0) continue;
        look(g, m);
        int64_t ms = behind_ms(g, m);
        if (ms < least_ms) least_ms = ms;
        if (ms > slowest_ms && member_status_of(g, m) != MEMBER_DOWN) slowest_ms = ms;
        r->nodes++;
        r->nodes_heard += member_is_heard(g, m);
        add_rates(g, m, r);
    }
    r->behind_ms = slowest_ms < 0 ? least_ms : slowest_ms;
}

static bool is_listed(const struct region_list *list, const char *name) {
    for (size_t i = 0; i < list->count; i++)
        if (strcmp(list->at[i].name, name) == 0) return true;
    return false;
}

static int by_name(const void *a, const void *b) {
    return strcmp(((const struct region_info *)a)->name, ((const struct region_info *)b)->name);
}

void gossip_regions(struct gossip *g, struct region_list *out) {
    memset(out, 0, sizeof *out);
    gossip_enter(g);
    for (uint32_t i = 0; i < g->known_count && out->count < REGIONS_SHOWN; i++) {
        const struct member *m = g->known[i];
        if (!is_shown(m) || is_listed(out, m->region)) continue;
        memcpy(out->at[out->count].name, m->region, sizeof m->region);
        measure(g, &out->at[out->count++]);
    }
    pthread_mutex_unlock(&g->lock);
    qsort(out->at, out->count, sizeof *out->at, by_name);
}
