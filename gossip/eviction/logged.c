#include "gossip/eviction/logged.h"

struct logged {
    uint64_t changes;
    struct logged_shard {
        bool lags;
        struct vclock before; /* the member's vector when its write-ahead log began to lag */
    } shards[];
};

static bool has_smaller_member(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (member_may_hold(g->members[i]) && maxmemory_of(g->members[i]) < own_maxmemory(g)) return true;
    return false;
}

bool logged_is_reported(const struct gossip *g) {
    return g->config.applied.flush && has_smaller_member(g) && g->config.retire.logs(g->config.applied.self);
}

/* The flush comes last, since another thread may add an image to the write-ahead log meanwhile. */
void logged_write(struct gossip *g, struct wire_writer *w) {
    wire_u64(w, g->replication->digests.changes);
    for (uint32_t s = 0; s < g->config.shard_count; s++)
        if (g->config.applied.lags(g->config.applied.self, s)) wire_u64(w, s + 1);
    wire_u64(w, 0);
    g->config.applied.flush(g->config.applied.self);
}

void logged_flush(struct gossip *g) {
    if (logged_is_reported(g)) g->config.applied.flush(g->config.applied.self);
}

static void set_lag(struct gossip *g, struct member *m, uint32_t shard, bool lags) {
    struct logged_shard *s = &m->replication->logged->shards[shard];
    if (s->lags == lags) return;
    s->lags = lags;
    vclock_fini(&s->before);
    if (lags)
        vclock_copy(&s->before, &m->replication->digests.latest[shard]);
    else
        elsewhere_heard(g, m, shard);
}

void logged_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct logged **logged = &from->replication->logged;
    if (!*logged) *logged = mem_zero(1, sizeof **logged + g->config.shard_count * sizeof(struct logged_shard));
    uint64_t changes = wire_read_u64(r);
    bool is_current = changes >= (*logged)->changes;
    uint32_t next = 0;
    for (uint32_t named; message_next_shard(g, r, &named);)
        for (; is_current && next <= named; next++) set_lag(g, from, next, next == named);
    if (r->bad || !is_current) return;
    for (; next < g->config.shard_count; next++) set_lag(g, from, next, false);
    (*logged)->changes = changes;
}

const struct vclock *logged_by(const struct member *m, uint32_t shard) {
    const struct logged *logged = m->replication->logged;
    return logged && logged->shards[shard].lags ? &logged->shards[shard].before : &m->replication->digests.latest[shard];
}

void logged_end(struct gossip *g, struct member *m) {
    struct logged *logged = m->replication->logged;
    for (uint32_t s = 0; logged && s < g->config.shard_count; s++) vclock_fini(&logged->shards[s].before);
    mem_free(logged);
    m->replication->logged = NULL;
}
