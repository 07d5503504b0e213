/* Finds out which values a member has had, by QUERY and HAD (gossip/MESSAGES.md).
 *
 * A digest says which writes a member has applied. If it also says LACKS_VALUES, some of them came as ghosts, and WAIT, eviction and a node
 * that stops must ask. An answer stays true, so answers are joined, and their order does not matter. Queries leave out what is known.
 *
 * A node that evicts makes a **survey** after each digest of such a member: it asks for all writes that are here. Its queries are
 * numbered, so that it knows when all are answered. A full member fetches no value by itself, so it is told to fetch while writers wait. */
#include "gossip/eviction/holdings.h"

#include "core/minmax.h"
#include "gossip/eviction/logged.h"
#include "lattice/values/past.h"

#define KNOWN_RANGES_MAX (1U << 18) /* per member. Beyond this, the member's answers are forgotten */
#define MESSAGE_RANGES_MAX 8192U    /* further ranges are left out, and requested again */
#define SURVEY_RANGES 1024U
#define FAR_RANGE_US 500 /* a survey's pause for each range sent: about 16 kB/s */
#define NEAR_RANGE_US 20
#define RELAXED_TIMES 16 /* lengthens the pause when nothing is urgent, since each round asks for the same ghosts */
#define BATCH_MS 5
#define LATEST_WRITES 64U
#define FETCHED_KEYS_MAX 128U /* per query */

struct held_shard {
    struct vclock whole; /* the member has had all values up to here */
    struct dot_set dots; /* further values that it has had, beyond `whole` */
    struct dot_set asked[QUERIES];
    uint64_t applied, followed; /* counters of this node's writes */
};

struct holdings {
    uint64_t ranges; /* the total over all `dots` */
    bool asks[QUERIES], follows, is_full;
    int64_t batch_us;
    struct survey {
        bool is_due, has_failed;
        uint32_t shard; /* the cursor */
        struct dot dot;
        uint64_t number, answered;
        unsigned rounds;  /* fully answered rounds; 2 at most */
        uint64_t changes; /* digests.changes at the last query; 0: its answer had news */
        int64_t asked_us, next_us, late_us;
    } survey;
    struct held_shard shards[];
};

static struct holdings *holdings_of(const struct gossip *g, struct member *m) {
    struct holdings **h = &m->replication->holdings;
    if (!*h) *h = mem_zero(1, sizeof **h + g->config.shard_count * sizeof(struct held_shard));
    return *h;
}

/* ------------------------------------------------------------ what is known */

bool ghosts_travel(const struct gossip *g) { return atomic_load_explicit(&g->replication->ghosts_travel, memory_order_relaxed); }

/* Within one region, a node that evicts gets a ghost only for a value that it might have dropped at once. */
static bool tells_values(const struct gossip *g, uint64_t maxmemory) { return ghosts_travel(g) || maxmemory == UINT64_MAX; }

bool holdings_are_partial(const struct gossip *g, const struct member *m) {
    return m->replication->digests.lacks_values && tells_values(g, maxmemory_of(m));
}

bool holdings_any_partial(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (holdings_are_partial(g, g->members[i])) return true;
    return false;
}

/* Strips the part of the range that digests and receipts confirm. */
static struct dot_range beyond_whole(const struct gossip *g, const struct member *m, uint32_t shard, struct dot_range range) {
    const struct member_replication *r = m->replication;
    uint32_t replica = dot_replica(range.first);
    uint64_t whole = r->holdings ? vclock_get(&r->holdings->shards[shard].whole, replica) : 0;
    uint64_t reported = holdings_are_partial(g, m) ? 0 : vclock_get(&r->digests.latest[shard], replica);
    uint64_t receipt = replica == g->config.self_index && r->receipts ? r->receipts[shard] : 0;
    if (reported > whole) whole = reported;
    if (receipt > whole) whole = receipt;
    return whole < dot_counter(range.first) ? range : dots_after(replica, whole, dot_counter(range.last));
}

static const struct dot_set *dots_of(const struct member *m, uint32_t shard) {
    static const struct dot_set none;
    return m->replication->holdings ? &m->replication->holdings->shards[shard].dots : &none;
}

bool holdings_cover(const struct gossip *g, const struct member *m, uint32_t shard, struct dot_range range) {
    return dot_set_covers(dots_of(m, shard), beyond_whole(g, m, shard, range));
}

void holdings_find_gaps(const struct gossip *g, const struct member *m, uint32_t shard, struct dot_range range, struct dot_set *gaps) {
    dot_set_add_except(gaps, beyond_whole(g, m, shard, range), dots_of(m, shard));
}

void holdings_join(const struct member *m, uint32_t shard, const struct vclock *upto, struct vclock *whole, struct dot_set *dots) {
    struct vclock had = {0};
    struct dot_set within = {0};
    if (m->replication->holdings) vclock_copy(&had, &m->replication->holdings->shards[shard].whole);
    if (upto) vclock_meet(&had, upto);
    vclock_join(whole, &had);
    for (size_t i = 0; upto && i < dots_of(m, shard)->count; i++) {
        struct dot_range range = dots_of(m, shard)->at[i];
        uint64_t last = vclock_get(upto, dot_replica(range.last));
        if (last < dot_counter(range.last)) range.last = dot_make(dot_replica(range.last), last);
        if (range.first.v <= range.last.v) dot_set_add(&within, range);
    }
    dot_set_join(dots, upto ? &within : dots_of(m, shard));
    dot_set_fini(&within);
    vclock_fini(&had);
}

uint64_t holdings_applied(const struct member *m, uint32_t shard) {
    return m->replication->holdings ? m->replication->holdings->shards[shard].applied : 0;
}

bool member_is_full(const struct member *m) { return m->replication->holdings && m->replication->holdings->is_full; }

static void forget_dots(const struct gossip *g, struct holdings *h) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) dot_set_fini(&h->shards[s].dots);
    h->ranges = 0;
    h->survey.rounds = 0;
    h->survey.has_failed = true;
}

/* Records that the member has had all values up to its latest digest, since none has said LACKS_VALUES. */
static void keep_whole(const struct member *m, struct holdings *h, uint32_t shard) {
    struct held_shard *s = &h->shards[shard];
    struct dot_set rest = {0};
    vclock_join(&s->whole, &m->replication->digests.latest[shard]);
    DOT_SET_EACH (range, &s->dots)
        if (dot_counter(range->last) > vclock_get(&s->whole, dot_replica(range->last))) dot_set_add(&rest, *range);
    assert(h->ranges >= s->dots.count);
    h->ranges -= s->dots.count - rest.count;
    dot_set_fini(&s->dots);
    s->dots = rest;
}

/* A member with an SSD may also begin to lack values because it has lost a file. */
void holdings_note_digest(struct gossip *g, struct member *m, bool lacked) {
    if (!holdings_are_partial(g, m)) return;
    if (!lacked && m->replication->room.spill_memory) holdings_end(g, m);
    struct holdings *h = holdings_of(g, m);
    for (uint32_t s = 0; s < g->config.shard_count && !lacked && !m->replication->room.spill_memory; s++) keep_whole(m, h, s);
    h->survey.is_due = true;
}

/* ------------------------------------------------------------------- asking */

static void write_set(struct wire_writer *w, const struct dot_range *ranges, size_t count) {
    assert(count <= MESSAGE_RANGES_MAX);
    wire_u64(w, count);
    for (size_t i = 0; i < count; i++) {
        wire_dot(w, ranges[i].first);
        wire_u64(w, ranges[i].last.v - ranges[i].first.v);
    }
}

bool holdings_read_set(struct wire_reader *r, struct dot_set *out) {
    uint64_t count = wire_read_u64(r);
    r->bad = r->bad || count > MESSAGE_RANGES_MAX;
    for (; count && !r->bad; count--) {
        struct dot first = wire_read_dot(r);
        uint64_t further = wire_read_u64(r);
        r->bad = r->bad || !dot_counter(first) || further > DOT_COUNTER_MAX - dot_counter(first);
        if (!r->bad) dot_set_add(out, (struct dot_range){first, {first.v + further}});
    }
    if (r->bad) dot_set_fini(out);
    return !r->bad;
}

static void begin_query(struct gossip *g, struct wire_writer *w, uint64_t number, enum query query) {
    message_begin(g, w, MESSAGE_QUERY);
    wire_u64(w, number);
    wire_u64(w, query);
}

static void end_query(struct gossip *g, struct member *m, struct wire_writer *w, size_t ranges) {
    wire_u64(w, 0);
    if (ranges && m->up)
        transfer_send(g, m, w);
    else
        wire_fini(w);
}

void holdings_ask(struct gossip *g, struct member *m, uint32_t shard, struct dot_range range, enum query query) {
    struct holdings *h = holdings_of(g, m);
    holdings_find_gaps(g, m, shard, range, &h->shards[shard].asked[query]);
    h->asks[query] = h->asks[query] || h->shards[shard].asked[query].count;
}

static void send_asked(struct gossip *g, struct member *m, struct holdings *h, enum query query) {
    struct wire_writer w;
    size_t ranges = 0;
    begin_query(g, &w, 0, query);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        struct dot_set *asked = &h->shards[s].asked[query];
        size_t count = min_u64(asked->count, MESSAGE_RANGES_MAX - ranges);
        if (count) wire_u64(&w, s + 1);
        if (count) write_set(&w, asked->at, count);
        ranges += count;
        dot_set_fini(asked);
    }
    end_query(g, m, &w, ranges);
    h->asks[query] = false;
    h->batch_us = g->now.mono_us + BATCH_MS * MS;
}

/* Returns when to call it again. */
static int64_t send_batch(struct gossip *g, struct member *m, struct holdings *h) {
    bool is_due = g->now.mono_us >= h->batch_us;
    for (enum query query = 0; query < QUERIES; query++) {
        if (h->asks[query] && !is_due) return h->batch_us;
        if (h->asks[query]) send_asked(g, m, h, query);
    }
    return INT64_MAX;
}

void holdings_send(struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count && !gossip_paused(g); i++)
        if (g->members[i]->replication->holdings) send_batch(g, g->members[i], g->members[i]->replication->holdings);
}

void holdings_follow(struct gossip *g, struct member *m) { holdings_of(g, m)->follows = true; }

/* Each write is asked for once, so ghosts that stay cost nothing. */
static void follow(struct gossip *g, struct member *m, struct holdings *h) {
    h->follows = false;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        uint64_t applied = vclock_get(&m->replication->digests.latest[s], g->config.self_index);
        if (applied <= h->shards[s].followed) continue;
        holdings_ask(g, m, s, dots_after(g->config.self_index, h->shards[s].followed, applied), QUERY_ASKS);
        h->shards[s].followed = applied;
    }
}

/* ------------------------------------------------------------------ surveys */

/* Receipts do not count for eviction, so they close no gap here. */
static void add_unknown(const struct held_shard *s, uint32_t replica, uint64_t last, struct dot_set *gaps) {
    dot_set_add_except(gaps, dots_after(replica, vclock_get(&s->whole, replica), last), &s->dots);
}

/* The first round asks for all retired replicas by their step. Later rounds list them where the member lacks some of their values. */
static void find_unknown(struct gossip *g, const struct member *m, uint32_t shard, struct dot_set *gaps) {
    const struct holdings *h = m->replication->holdings;
    const struct held_shard *s = &h->shards[shard];
    bool names_retired = false;
    VCLOCK_EACH(e, &m->replication->digests.latest[shard]) {
        if (e->replica != m->replica || m->replication->room.spill_memory) add_unknown(s, e->replica, e->counter, gaps);
        if (replica_is_past(g->config.replicas, e->replica) && vclock_get(&s->whole, e->replica) < e->counter)
            names_retired = h->survey.rounds;
    }
    for (uint32_t replica = 1; names_retired && replica < replicas_count(g->config.replicas); replica++)
        if (replica_is_retired(g->config.replicas, replica)) add_unknown(s, replica, DOT_COUNTER_MAX, gaps);
}

/* Returns how many ranges it has written, and advances the survey. */
static size_t survey_shard(struct gossip *g, const struct member *m, struct wire_writer *w, size_t most) {
    struct survey *v = &m->replication->holdings->survey;
    struct dot_set gaps = {0};
    size_t from = 0;
    assert(v->shard < g->config.shard_count);
    find_unknown(g, m, v->shard, &gaps);
    while (from < gaps.count && gaps.at[from].last.v < v->dot.v) from++;
    size_t count = min_u64(gaps.count - from, most);
    if (count) wire_u64(w, v->shard + 1);
    if (count) write_set(w, gaps.at + from, count);
    v->dot = from + count < gaps.count ? gaps.at[from + count].first : (struct dot){0};
    v->shard += !v->dot.v;
    dot_set_fini(&gaps);
    return count;
}

static int64_t pause_us(const struct member *m, size_t ranges) { return (int64_t)ranges * (m->near ? NEAR_RANGE_US : FAR_RANGE_US); }

static void ask_next(struct gossip *g, struct member *m, struct survey *v) {
    struct wire_writer w;
    size_t ranges = 0;
    assert(v->answered == v->number);
    begin_query(g, &w, v->number + 1, member_is_full(m) && elsewhere_awaits(g, m) ? QUERY_FETCHES : QUERY_ASKS);
    while (v->shard < g->config.shard_count && ranges < SURVEY_RANGES) ranges += survey_shard(g, m, &w, SURVEY_RANGES - ranges);
    end_query(g, m, &w, ranges);
    v->number += ranges > 0;
    v->changes = g->replication->digests.changes;
    v->asked_us = g->now.mono_us;
    v->next_us = g->now.mono_us + BATCH_MS * MS + pause_us(m, ranges);
    v->late_us = v->next_us + 500 * MS + 2 * round_trip_us(m);
}

static bool is_relaxed(const struct gossip *g, const struct survey *v) {
    bool has_room = g->config.memory && !gossip_spill_memory(g) && atomic_load(&g->config.memory->bytes) < own_maxmemory(g) / 2;
    return v->rounds > 1 && (has_room || v->changes == g->replication->digests.changes);
}

/* One query is in progress at a time. Returns when to call it again. */
static int64_t survey(struct gossip *g, struct member *m, struct survey *v) {
    if (v->answered != v->number && g->now.mono_us < v->late_us) return v->late_us;
    v->has_failed = v->has_failed || v->answered != v->number;
    v->answered = v->number;
    if (v->shard == g->config.shard_count) {
        v->rounds += !v->has_failed && v->rounds < 2;
        v->is_due = v->is_due || (!v->has_failed && v->rounds < 2);
        v->has_failed = false;
        v->shard = 0;
    }
    bool begins = !v->shard && !v->dot.v;
    if (begins && !v->is_due) return INT64_MAX;
    int64_t due_us = is_relaxed(g, v) && !elsewhere_awaits(g, m) ? v->asked_us + RELAXED_TIMES * (v->next_us - v->asked_us) : v->next_us;
    if (g->now.mono_us < due_us) return due_us;
    if (begins) v->is_due = false;
    ask_next(g, m, v);
    return v->next_us;
}

int64_t holdings_tick(struct gossip *g) {
    int64_t next_us = INT64_MAX;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        struct holdings *h = m->replication->holdings;
        if (!m->near && *m->address && !ghosts_travel(g)) atomic_store(&g->replication->ghosts_travel, true);
        if (!h) continue;
        if (h->follows) follow(g, m, h);
        bool surveys = m->up && ghosts_travel(g) && holdings_are_partial(g, m) && elsewhere_counts(g, m);
        int64_t batch_us = send_batch(g, m, h), survey_us = surveys ? survey(g, m, &h->survey) : INT64_MAX;
        if (batch_us < next_us) next_us = batch_us;
        if (survey_us < next_us) next_us = survey_us;
    }
    return next_us;
}

/* ------------------------------------------------------------------ answers */

void had_add(struct gossip *g, struct had *had, const struct member *to, uint32_t shard, const struct dot_set *asked, struct buf *keys) {
    struct dot_set dots = {0};
    if (had->ranges == MESSAGE_RANGES_MAX) return;
    shard_find_had(g->config.shards[shard], asked, &dots, keys, FETCHED_KEYS_MAX);
    size_t count = min_u64(dots.count, MESSAGE_RANGES_MAX - had->ranges);
    if (!had->is_open) message_begin(g, &had->w, MESSAGE_HAD);
    had->is_open = true;
    had->ranges += count;
    wire_u64(&had->w, shard + 1);
    wire_dot(&had->w, dot_make(to->replica, vclock_get(shard_applied(g->config.shards[shard]), to->replica)));
    write_set(&had->w, dots.at, count);
    dot_set_fini(&dots);
}

/* A client usually waits for its last few writes. So this answer spares it a QUERY, which could overtake these writes. */
bool had_add_latest(struct gossip *g, struct had *had, const struct member *to, uint32_t shard) {
    if (!shard_lacks_values(g->config.shards[shard]) || (to->near && !tells_values(g, own_maxmemory(g)))) return false;
    uint64_t applied = vclock_get(shard_applied(g->config.shards[shard]), to->replica);
    struct dot_range latest = dots_after(to->replica, applied > LATEST_WRITES ? applied - LATEST_WRITES : 0, applied);
    had_add(g, had, to, shard, &(struct dot_set){.at = &latest, .count = applied > 0}, NULL);
    return true;
}

void had_send(struct gossip *g, struct had *had, struct member *to, uint64_t number, enum had_room room) {
    if (!had->is_open) return;
    logged_flush(g);
    wire_u64(&had->w, 0);
    wire_u64(&had->w, had->ranges < MESSAGE_RANGES_MAX ? number : 0);
    wire_u64(&had->w, room);
    transfer_send(g, to, &had->w);
}

static void learn(struct gossip *g, struct holdings *h, uint32_t shard, const struct dot_set *dots) {
    struct held_shard *s = &h->shards[shard];
    if (h->ranges > KNOWN_RANGES_MAX) forget_dots(g, h);
    assert(h->ranges >= s->dots.count);
    h->ranges -= s->dots.count;
    DOT_SET_EACH (range, dots) {
        if (replica_is_past(g->config.replicas, dot_replica(range->last))) {
            vclock_raise(&s->whole, dot_replica(range->last), dot_counter(range->last));
            vclock_inherit(&s->whole, g->config.replicas);
        } else {
            dot_set_add(&s->dots, *range);
        }
    }
    h->ranges += s->dots.count;
}

void had_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct holdings *h = holdings_of(g, from);
    size_t ranges = 0;
    for (uint32_t s; message_next_shard(g, r, &s);) {
        struct dot_set dots = {0};
        struct dot applied = wire_read_dot(r);
        if (!holdings_read_set(r, &dots)) return;
        if (dot_replica(applied) == g->config.self_index && dot_counter(applied) > h->shards[s].applied)
            h->shards[s].applied = dot_counter(applied);
        learn(g, h, s, &dots);
        if (dots.count) elsewhere_heard(g, from, s);
        ranges += dots.count;
        dot_set_fini(&dots);
    }
    uint64_t number = wire_read_u64(r), room = wire_read_u64(r);
    if (r->bad) return;
    if (room != HAD_UNKNOWN) h->is_full = room == HAD_FULL;
    if (number == h->survey.number && number != h->survey.answered) {
        h->survey.answered = number;
        if (ranges) h->survey.changes = 0;
        h->survey.next_us += pause_us(from, ranges);
    }
    if (g->config.acked) g->config.acked(g->config.arg);
}

void holdings_end(struct gossip *g, struct member *m) {
    struct holdings *h = m->replication->holdings;
    if (!h) return;
    forget_dots(g, h);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        vclock_fini(&h->shards[s].whole);
        for (enum query query = 0; query < QUERIES; query++) dot_set_fini(&h->shards[s].asked[query]);
    }
    mem_free(h);
    m->replication->holdings = NULL;
}

void holdings_on_resync(struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++) holdings_end(g, g->members[i]);
}
