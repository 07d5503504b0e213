/* Tracks how far this node has caught up with each other node. Each digest has a **point**, an increasing sequence number.
 *
 * For each member, this node has one **goal** at a time: a digest, and which of its writes are still missing here. When nothing is missing,
 * it has **reached** the digest's point, and the newest digest becomes the next goal. So clients wait for one or two goals, however many
 * wait, and although newer digests arrive all the time.
 *
 * A node still knows which points it has reached after the other node has ended. A digest with whole vectors also says which points its
 * sender has reached. A node that has all that the sender has, has reached these as well. So nodes that start later know about nodes that
 * ended before. */
#include "gossip/replication/replication.h"

#define PATIENCE_MS 5 /* plus four round trips; then the request or its answer counts as lost */

enum { JOINED = 1, HOLDS_EXPIRED = 2, SEEKS = 16 }; /* HOLDS_EXPIRED: a time follows */
enum { FILE_LOAD_AT = 2, FILE_LOAD_MASK = 3 };      /* further bits of the state: file_loads.h */

struct lack {
    uint32_t shard;
    struct vclock wants;
};

/* Marks the views of dirty shards as changed. A shard that holds back its writes (publish.c) is marked only if a member has asked, or the
 * others would pull them. */
uint64_t points_next(struct gossip *g, bool asked) {
    uint64_t point = atomic_fetch_add(&g->replication->points.last, 1) + 1; /* taken first, since later writes may miss the digest */
    uint64_t marks = 0;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (s % 64 == 0) marks = lanes_marks(&g->replication->publish.dirty, s / 64);
        bool dirty = marks >> (s % 64) & 1, held = g->replication->shards[s].held;
        if (dirty || (held && asked))
            shard_view_changed(g, s);
        else if (held)
            point = 0;
    }
    return point;
}

static bool is_here(struct gossip *g, const struct lack *lack) {
    shard_view_look(g, lack->shard);
    return vclock_covers(&g->replication->shards[lack->shard].applied, &lack->wants);
}

static void drop_lack(struct point_report *t, uint32_t at) {
    assert(at < t->lack_count);
    vclock_fini(&t->lacks[at].wants);
    t->lacks[at] = t->lacks[--t->lack_count];
}

static void set_goal(struct gossip *g, struct member *m) {
    struct point_report *t = &m->replication->report;
    assert(!t->lack_count);
    assert(t->point > t->goal);
    t->goal = t->point;
    if (!t->lacks) t->lacks = mem_alloc(g->config.shard_count * sizeof *t->lacks);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        if (vclock_covers(&g->replication->shards[s].applied, &m->replication->digests.latest[s])) continue;
        struct lack *lack = &t->lacks[t->lack_count++];
        lack->shard = s;
        vclock_copy(&lack->wants, &m->replication->digests.latest[s]);
    }
}

static void reach(struct gossip *g, struct member *m) {
    struct point_report *t = &m->replication->report;
    assert(!t->lack_count);
    vclock_raise(&g->replication->points.reached, m->replica, t->goal);
    if (!t->others_at || t->goal < t->others_at) return;
    vclock_drop_retired(&t->others, g->config.replicas);
    vclock_join(&g->replication->points.reached, &t->others);
    vclock_fini(&t->others);
    t->others_at = 0;
}

/* Returns true if the goal or a later point was reached. */
bool points_look(struct gossip *g, struct member *m) {
    struct point_report *t = &m->replication->report;
    bool any = false;
    if (replicas_heir(g->config.replicas, m->replica).v)
        return false; /* all writes of a retired replica count as applied, also lost ones */
    for (;;) {
        for (uint32_t i = t->lack_count; i > 0; i--)
            if (is_here(g, &t->lacks[i - 1])) drop_lack(t, i - 1);
        if (t->lack_count) return any;
        if (t->goal > vclock_get(&g->replication->points.reached, m->replica)) {
            reach(g, m);
            any = true;
        }
        if (t->point <= t->goal) return any;
        set_goal(g, m);
    }
}

uint64_t points_reached(struct gossip *g, struct member *m) {
    points_look(g, m);
    return vclock_get(&g->replication->points.reached, m->replica);
}

/* A point that a third node has passed on may be of any age, so it counts only if it is as late as one that the member has told itself. */
bool points_reached_first(const struct gossip *g, const struct member *m) {
    uint64_t first = m->replication->report.first;
    return first && vclock_get(&g->replication->points.reached, m->replica) >= first;
}

static void forget_goal(struct point_report *t) {
    while (t->lack_count) drop_lack(t, t->lack_count - 1);
    t->goal = 0;
    t->first = t->point;
}

void points_end(struct gossip *g, struct member *m) {
    struct point_report *t = &m->replication->report;
    points_look(g, m);
    forget_goal(t);
    mem_free(t->lacks);
    vclock_fini(&t->others);
    *t = (struct point_report){0};
}

void points_on_resync(struct gossip *g) {
    vclock_fini(&g->replication->points.reached);
    for (uint32_t i = 0; i < g->member_count; i++) forget_goal(&g->members[i]->replication->report);
}

void points_write(const struct gossip *g, struct wire_writer *w, uint64_t point, bool all) {
    const struct expired *e = &g->replication->expired;
    int64_t from_ms = e->ticked_from_ms ? e->ticked_from_ms : atomic_load(&e->holds_from_ms);
    wire_u64(w, point);
    wire_u64(w, (g->own.joined ? JOINED : 0U) | (from_ms ? HOLDS_EXPIRED : 0U) | (joining_seeks(g) ? SEEKS : 0U) |
                    (unsigned)g->replication->copying.file_load << FILE_LOAD_AT);
    if (from_ms) wire_u64(w, (uint64_t)from_ms);
    if (all) wire_vclock(w, &g->replication->points.reached);
}

void points_read(struct gossip *g, struct wire_reader *r, struct member *from, uint64_t since, int64_t sent_ms) {
    struct point_report *t = &from->replication->report;
    struct vclock others = {0};
    uint64_t point = wire_read_u64(r), state = wire_read_u64(r);
    int64_t holds_from_ms = state & HOLDS_EXPIRED ? (int64_t)wire_read_u64(r) : 0;
    t->joined = state & JOINED;
    t->seeks = state & SEEKS;
    if (!point || point >= t->point) t->file_load = state >> FILE_LOAD_AT & FILE_LOAD_MASK;
    bool all = r->at < r->end;
    if (all) wire_read_vclock(r, &others);
    bool known = since <= from->replication->digests.number; /* else an earlier digest is missing, which may have said more */
    if (!r->bad && point) t->asked_us = 0;
    if (!r->bad && known && point > t->point) {
        t->point = point;
        if (!t->first) t->first = point;
        t->point_ms = sent_ms;
        t->holds_from_ms = holds_from_ms;
        if (all) {
            vclock_fini(&t->others);
            t->others = others;
            t->others_at = point;
            others = (struct vclock){0};
        }
    }
    vclock_fini(&others);
    if (!r->bad) points_look(g, from);
    if (!r->bad && known) behind_digest(g, from, sent_ms);
}

int64_t points_ask(struct gossip *g, struct member *m) {
    struct point_report *t = &m->replication->report;
    int64_t patience_us = PATIENCE_MS * MS + 4 * round_trip_us(m);
    if (!t->asked_us || g->now.mono_us - t->asked_us >= patience_us) {
        digest_ask(g, m);
        t->asked_us = g->now.mono_us;
    }
    return t->asked_us + patience_us;
}
