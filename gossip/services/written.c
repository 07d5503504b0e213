/* Lists the writes of a client, so that its WAIT needs its own values and not those of other clients (eviction/holdings.c).
 *
 * A node begins listing when it first meets a member that may have ghosts. For earlier writes it knows only the shards, so all values of
 * that time count.
 *
 * A list that is full drops the writes that all members have had. If too many are left, it joins the closest ones of each shard. WAIT then
 * also needs the values in between.
 *
 * A small node that is full could keep only the last values of a client that has written more than its maxmemory. WAIT needs just these
 * there.
 *
 * A peer confirms a write once it has applied the delete of its key, although it never got the value. So the node remembers which writes
 * eviction has given up, and a node that may do so lists writes too. */
#include "gossip/services/written.h"

#include "core/locks.h"
#include "gossip/members/bundles.h"
#include "gossip/eviction/holdings.h"
#include "gossip/fetch/holders.h"
#include "gossip/services/services.h"

#define LISTED_LEAST 32U
#define LISTED_MOST 2048U       /* plus one for each shard */
#define EVICTED_RANGES_MOST 32U /* per shard. Beyond this, the oldest two ranges are merged */
#define ASK_MS 40
#define ASK_RANGE_US 250

struct written {
    uint32_t count, cap, taken;
    bool has_earlier, has_dropped;
    bool has_evicted;               /* a write that was dropped from the list had been evicted */
    bool is_answered, was_answered; /* written_answered was called after the last write; or before it */
    uint64_t bytes, taken_bytes;    /* the size of all large values so far */
    struct listed {
        struct dot_range dots;
        uint32_t shard;
        bool is_answered; /* answered entries come first in the list */
        uint64_t bytes;   /* written.bytes after the last of these writes */
    } at[];
};

/* ----------------------------------------------------------- evicted writes */

static void join_oldest(struct dot_set *set) {
    assert(set->count >= 2);
    if (dot_replica(set->at[0].first) == dot_replica(set->at[1].first)) set->at[1].first = set->at[0].first;
    memmove(set->at, set->at + 1, --set->count * sizeof *set->at);
}

void gossip_note_evicted(struct gossip *g, uint32_t shard, const struct dot_set *dots) {
    struct listing *l = &g->services->written;
    pthread_mutex_lock(&l->lock);
    if (!l->evicted) l->evicted = mem_zero(g->config.shard_count, sizeof(struct dot_set));
    DOT_SET_EACH (range, dots) {
        dot_set_add(&l->evicted[shard], *range);
        if (l->evicted[shard].count > EVICTED_RANGES_MOST) join_oldest(&l->evicted[shard]);
    }
    pthread_mutex_unlock(&l->lock);
}

static bool is_evicted(const struct gossip *g, const struct listed *write) {
    struct listing *l = &g->services->written;
    if (write->is_answered || !l->evicted) return false;
    pthread_mutex_lock(&l->lock);
    bool overlaps = dot_set_overlaps(&l->evicted[write->shard], write->dots);
    pthread_mutex_unlock(&l->lock);
    return overlaps;
}

void written_answered(struct written *list) {
    if (list) list->is_answered = true;
}

static void mark_answered(struct written *w) {
    for (uint32_t i = w->count; i-- && !w->at[i].is_answered;) w->at[i].is_answered = true;
    w->is_answered = w->has_evicted = false;
    w->was_answered = true;
}

/* ------------------------------------------------------------------ listing */

bool gossip_lists_writes(const struct gossip *g) { return atomic_load_explicit(&g->services->written.lists, memory_order_relaxed); }

static bool may_evict_writes(const struct gossip *g) {
    if (g->services->written.evicted) return true;
    if (own_maxmemory(g) == UINT64_MAX || !gossip_may_evict_unsent(g) || gossip_company_traits(g) & COMPANY_UNMET) return false;
    return gossip_company(g) != COMPANY_LARGEST || (g->config.memory && atomic_load(&g->config.memory->bytes) > own_maxmemory(g) / 2);
}

/* A shard's lock orders `lists` and `unlisted`: a write that missed the flag is covered by the counter. */
void written_tick(struct gossip *g) {
    struct listing *l = &g->services->written;
    if (!l->unlisted && !holdings_any_partial(g) && !ghosts_travel(g) && !may_evict_writes(g)) return;
    if (!l->unlisted) {
        l->unlisted = mem_zero(g->config.shard_count, sizeof *l->unlisted);
        atomic_store(&l->lists, true);
    }
    for (; l->shards < g->config.shard_count && shard_view_try_lock(g, l->shards); l->shards++) {
        l->unlisted[l->shards] = shard_own(g->config.shards[l->shards]);
        shard_unlock(g->config.shards[l->shards]);
    }
}

void written_init(struct gossip *g) { lock_init(&g->services->written.lock, LOCK_WRITTEN); }

void written_free(struct gossip *g) {
    struct listing *l = &g->services->written;
    for (uint32_t i = 0; l->evicted && i < g->config.shard_count; i++) dot_set_fini(&l->evicted[i]);
    mem_free(l->evicted);
    mem_free(l->unlisted);
    pthread_mutex_destroy(&l->lock);
}

static struct written *with_room(struct written *w, uint32_t cap) {
    w = mem_realloc(w, sizeof *w + cap * sizeof *w->at);
    w->cap = cap;
    return w;
}

struct written *written_new(bool has_earlier) {
    struct written *w = mem_zero(1, sizeof *w);
    w->has_earlier = has_earlier;
    return with_room(w, LISTED_LEAST);
}

/* Joins writes to a shard that have at most `gap` others in between. With a gap of 0, no large value may lie in between either. */
static void join_close(const struct gossip *g, struct written *w, uint64_t gap) {
    uint32_t *latest = mem_zero(g->config.shard_count, sizeof *latest), kept = 0; /* per shard: the index of its last entry + 1 */
    for (uint32_t i = 0; i < w->count; i++) {
        struct listed next = w->at[i];
        struct listed *last = latest[next.shard] ? &w->at[latest[next.shard] - 1] : NULL;
        struct dot_range *before = last && last->is_answered == next.is_answered && (gap || last->bytes == next.bytes) ? &last->dots : NULL;
        if (before && dot_replica(before->first) != dot_replica(next.dots.first)) { /* this node has resynced */
            if (next.dots.first.v > before->first.v) *last = next;
        } else if (before && next.dots.first.v <= before->last.v + 1 + gap && before->first.v <= next.dots.last.v + 1 + gap) {
            if (next.dots.first.v < before->first.v) before->first = next.dots.first;
            if (next.dots.last.v > before->last.v) before->last = next.dots.last;
            if (next.bytes > last->bytes) last->bytes = next.bytes;
        } else {
            w->at[kept++] = next;
            latest[next.shard] = kept;
        }
    }
    w->count = kept;
    mem_free(latest);
}

static bool is_current(const struct gossip *g, const struct listed *l) { return dot_replica(l->dots.first) == g->config.self_index; }

static bool would_be_evicted(const struct member *m, const struct written *w, const struct listed *l) {
    return w && m->far_state.declines_values && w->bytes - l->bytes >= maxmemory_of(m);
}

static bool is_held(const struct gossip *g, const struct member *m, const struct written *w, const struct listed *l) {
    return would_be_evicted(m, w, l) || holdings_cover(g, m, l->shard, l->dots);
}

static bool all_have_had(const struct gossip *g, const struct written *w, const struct listed *l) {
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (member_may_hold(m) && !(m->present && is_held(g, m, w, l))) return false;
    }
    return true;
}

/* The caller has shards locked, so it must not wait for gossip. */
static void drop_confirmed(struct gossip *g, struct written *w) {
    uint32_t kept = 0;
    if (pthread_mutex_trylock(&g->lock) != 0) return;
    for (uint32_t i = 0; i < w->count; i++) {
        if (is_current(g, &w->at[i]) && !all_have_had(g, w, &w->at[i]))
            w->at[kept++] = w->at[i];
        else
            w->has_evicted = w->has_evicted || is_evicted(g, &w->at[i]);
    }
    w->has_dropped = w->has_dropped || kept < w->count;
    w->count = kept;
    for (uint32_t i = 0; i < g->member_count; i++)
        if (holdings_are_partial(g, g->members[i])) holdings_follow(g, g->members[i]);
    pthread_mutex_unlock(&g->lock);
}

static struct written *make_room(struct gossip *g, struct written *w) {
    join_close(g, w, 0);
    drop_confirmed(g, w);
    for (uint64_t gap = 2; w->count > LISTED_MOST + g->config.shard_count && gap <= 4 * DOT_COUNTER_MAX; gap *= 4) join_close(g, w, gap);
    w->taken = 0;
    return with_room(w, LISTED_LEAST + 2 * w->count);
}

static void add(struct gossip *g, struct written **list, struct listed next) {
    if ((*list)->is_answered) mark_answered(*list);
    if ((*list)->count == (*list)->cap) *list = make_room(g, *list);
    assert((*list)->count < (*list)->cap);
    (*list)->at[(*list)->count++] = next;
}

void written_note(struct gossip *g, struct written **list, uint32_t shard) {
    uint64_t bytes = shard_bytes_since_mark(g->config.shards[shard]);
    if (bytes >= LARGE_VALUE_BYTES) (*list)->bytes += bytes;
    add(g, list, (struct listed){shard_dots_since_mark(g->config.shards[shard]), shard, false, (*list)->bytes});
}

void written_take(struct gossip *g, struct written **list, struct written *from) {
    if (!from) return;
    if (!*list) *list = written_new(false);
    (*list)->has_earlier |= from->has_earlier;
    (*list)->bytes += from->bytes - from->taken_bytes;
    from->taken_bytes = from->bytes;
    for (; from->taken < from->count; from->taken++)
        add(g, list, (struct listed){from->at[from->taken].dots, from->at[from->taken].shard, false, (*list)->bytes});
    (*list)->has_evicted |= from->has_evicted;
}

/* ------------------------------------------------------------------ waiting */

/* Iterates over the writes whose values WAIT needs. Start with *at = 0. */
static bool next_awaited(const struct gossip *g, const struct awaited_writes *a, size_t *at, struct listed *out) {
    const struct listing *l = &g->services->written;
    size_t listed = a->list ? a->list->count : 0;
    while (*at < listed) {
        *out = a->list->at[listed - ++*at]; /* the newest is most likely to be missing */
        if (is_current(g, out)) return true;
    }
    if ((a->list && !a->list->has_earlier) || *at == listed + a->count) return false;
    const struct gossip_mark *mark = &a->marks[(*at)++ - listed];
    bool is_less = a->list && mark->shard < l->shards && l->unlisted[mark->shard] < mark->counter;
    *out = (struct listed){dots_after(g->config.self_index, 0, is_less ? l->unlisted[mark->shard] : mark->counter), mark->shard,
                           a->list && a->list->was_answered, 0};
    return true;
}

bool gossip_has_evicted(struct gossip *g, const struct awaited_writes *writes) {
    struct listed l;
    bool has_evicted = writes->list && writes->list->has_evicted;
    if (!g->services->written.evicted) return false;
    pthread_mutex_lock(&g->lock);
    for (size_t at = 0; !has_evicted && next_awaited(g, writes, &at, &l) && !l.is_answered;) has_evicted = is_evicted(g, &l);
    pthread_mutex_unlock(&g->lock);
    return has_evicted;
}

/* A member that joined after writes were dropped from the list gets them with its initial sync. */
bool written_is_held(const struct gossip *g, const struct member *m, const struct awaited_writes *writes) {
    struct listed l;
    if (!m->replication->holdings && !holdings_are_partial(g, m)) return true;
    for (size_t at = 0; next_awaited(g, writes, &at, &l);)
        if (!is_held(g, m, writes->list, &l)) return false;
    return !writes->list || !writes->list->has_dropped || m->replication->report.joined || !holdings_are_partial(g, m);
}

/* Returns for how many ranges the member is asked. */
static int64_t ask(struct gossip *g, struct member *m, const struct awaited_writes *writes, enum query query) {
    struct listed l;
    int64_t count = 0;
    for (size_t at = 0; next_awaited(g, writes, &at, &l);) {
        struct dot_set gaps = {0};
        if (!would_be_evicted(m, writes->list, &l)) holdings_find_gaps(g, m, l.shard, l.dots, &gaps);
        if (gaps.count) holdings_ask(g, m, l.shard, l.dots, query);
        count += gaps.count;
        dot_set_fini(&gaps);
    }
    return count;
}

int64_t gossip_request_values(struct gossip *g, const struct awaited_writes *writes, bool fetches) {
    int64_t count = 0;
    if (!gossip_lists_writes(g)) return 0;
    pthread_mutex_lock(&g->lock);
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (m->up && member_counts(m) && (m->near || !writes->near) && holdings_are_partial(g, m))
            count += ask(g, m, writes, fetches ? QUERY_FETCHES : QUERY_ASKS);
    }
    if (count) {
        g->now = gossip_now(g, g->config.clock.now(g->config.clock.self));
        holdings_send(g);
    }
    pthread_mutex_unlock(&g->lock);
    if (!count) return 0;
    wake_sleeper(g);
    return ASK_MS * MS + (count * ASK_RANGE_US < 1000 * MS ? count * ASK_RANGE_US : 1000 * MS);
}
