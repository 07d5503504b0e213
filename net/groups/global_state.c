/* Messages on STREAM_GLOBAL_STATE, packed as core/pack.h says:
 *
 *   NEWS   := 1 fact*
 *   ASK    := 2 text(fact) is_informed total from sum*       the fact is the floor of purges; a sum is the low 32 bits of a bucket's sum
 *   ANSWER := 3 is_informed next fact*
 *
 * An **exchange** has a stream of its own. Its first ASK has no sums, and if the totals are equal the answer ends it. Later ASKs have the
 * sums of the buckets from `from` on, and get a batch of the buckets that differ. `next` is the next `from`. The answering node keeps no
 * state. Floors go both ways first, since a floor changes nearly all sums.
 *
 * While clients purge, some buckets always differ by news in flight. So bytes that brought no news delay the next exchange. */
#include "net/groups/global_state.h"

#include "core/locks.h"
#include "core/log.h"
#include "core/minmax.h"

#define EXCHANGE_US (1000 * MS)
#define RETRY_US (200 * MS) /* the retry interval until is_informed */
#define ANSWER_US (60000 * MS)
#define WASTE_US_A_BYTE 16 /* limits useless exchanges to 64 kB a second */
#define WASTE_US_MOST (10000 * MS)
#define LOOK_US (200 * MS)
#define LOOK_US_A_FACT 100        /* a pause per fact, so that very many scripts cost little */
#define NEWS_US (2 * MS)          /* the pause between batches of news */
#define NEWS_BYTES_MAX (4U << 20) /* limit of queued news, here or on a stream; exchanges repair the rest */
#define RECENT_BYTES (32U << 10)
#define NEWS_STREAM_US (30000 * MS)
#define MEMBERS_US (100 * MS)
#define BUSY_US (5 * MS)
#define BUSY_US_MOST (2000 * MS) /* how long messages wait for a slow script */

enum { NEWS = 1, ASK, ANSWER };

/* Another group with a node that is up. */
struct other {
    char name[GOSSIP_GROUP_MAX];
    uint64_t node, score;         /* the best node to talk to, and its score */
    uint64_t stream, stream_node; /* for news; 0: there is none */
    int64_t stream_used_us;
    uint64_t failed_node; /* the last node that closed a stream */
    bool was_asked;
};

struct exchange {
    uint64_t stream, node; /* 0: no exchange is running */
    char group[GOSSIP_GROUP_MAX];
    int64_t due_us; /* when the answer, or the next exchange, is due */
    size_t bytes, news_bytes;
};

/* The last facts, which precede forwarded requests. */
struct recent_facts {
    struct buf parts[2];    /* oldest first */
    _Atomic uint64_t bytes; /* total so far; `parts` hold the tail */
};

struct global_state {
    struct node *node;
    struct gossip *mesh;
    struct mailbox mailbox;
    pthread_mutex_t lock; /* guards the next three lines */
    struct waker waker;
    struct buf news;
    struct recent_facts own, received;
    atomic_bool is_current;

    struct rng rng;
    int64_t now_us, began_us, news_due_us, members_due_us, look_due_us, sums_due_us;
    bool has_begun, had_mark;
    bool is_informed; /* the node has caught up with the other groups at least once */
    struct unpacker letters;
    int64_t busy_since_us; /* 0: no message is waiting */
    struct other *others;
    size_t other_count;
    struct exchange exchange;
    struct sums sums;
    uint64_t summed_changes; /* node->code.changes + 1, when its sums were computed */
    struct buf out;
};

static void ring(void *arg) {
    struct global_state *c = arg;
    pthread_mutex_lock(&c->lock);
    waker_ring(&c->waker);
    pthread_mutex_unlock(&c->lock);
}

struct global_state *global_state_new(struct node *node) {
    struct global_state *c = mem_zero(1, sizeof *c);
    c->node = node;
    c->mesh = node->mesh->gossip;
    lock_init(&c->lock, LOCK_GLOBAL_STATE);
    mailbox_init(&c->mailbox, c->mesh, (struct waker){ring, c});
    rng_seed(&c->rng, node->clock.entropy(node->clock.self));
    purges_share(&node->purges);
    return c;
}

void global_state_free(struct global_state *c) {
    if (!c) return;
    mailbox_fini(&c->mailbox);
    pthread_mutex_destroy(&c->lock);
    buf_fini(&c->news);
    for (size_t i = 0; i < 2; i++) buf_fini(&c->own.parts[i]), buf_fini(&c->received.parts[i]);
    buf_fini(&c->out);
    mem_free(c->others);
    mem_free(c);
}

void global_state_wake_by(struct global_state *c, struct waker waker) {
    pthread_mutex_lock(&c->lock);
    c->waker = waker;
    pthread_mutex_unlock(&c->lock);
}

bool global_state_is_current(const struct global_state *c) { return !c || atomic_load(&c->is_current); }

static void keep_recent(struct recent_facts *r, struct bytes facts) {
    if (facts.len > RECENT_BYTES) return;
    if (r->parts[1].len > RECENT_BYTES) {
        buf_fini(&r->parts[0]);
        r->parts[0] = r->parts[1];
        r->parts[1] = (struct buf){0};
    }
    buf_put_bytes(&r->parts[1], facts);
    atomic_fetch_add(&r->bytes, facts.len);
}

void global_state_recent(struct global_state *c, bool of_others, uint64_t *since, struct buf *out) {
    const struct recent_facts *r = of_others ? &c->received : &c->own;
    if (*since == atomic_load(&r->bytes)) return;
    pthread_mutex_lock(&c->lock);
    uint64_t at = atomic_load(&r->bytes) - r->parts[0].len - r->parts[1].len;
    for (const struct buf *part = r->parts; part < r->parts + 2; at += part++->len) {
        size_t known = *since > at ? *since - at : 0;
        if (known < part->len) buf_put(out, part->data + known, part->len - known);
    }
    *since = at;
    pthread_mutex_unlock(&c->lock);
}

void global_state_receive(struct global_state *c, struct bytes facts) {
    pthread_mutex_lock(&c->lock);
    keep_recent(&c->received, facts);
    pthread_mutex_unlock(&c->lock);
    bool has_joined = facts_join(c->node, facts, &(size_t){0});
    (void)has_joined; /* if a slow script is in the way, an exchange brings the facts later */
}

void global_state_tell(struct global_state *c, struct bytes news) {
    if (!c || !news.len) return;
    pthread_mutex_lock(&c->lock);
    if (!c->news.len) {
        pack_number(&c->news, NEWS);
        waker_ring(&c->waker);
    }
    if (c->news.len < NEWS_BYTES_MAX) buf_put_bytes(&c->news, news);
    keep_recent(&c->own, news);
    pthread_mutex_unlock(&c->lock);
}

/* ------------------------------------------------------------- other groups */

static struct other *find_other(const struct global_state *c, const char *name) {
    for (size_t i = 0; i < c->other_count; i++)
        if (strcmp(c->others[i].name, name) == 0) return &c->others[i];
    return NULL;
}

static void close_stream(struct global_state *c, uint64_t *stream) {
    if (*stream) gossip_stream_close(c->mesh, *stream);
    *stream = 0;
}

/* Ties are broken at random. */
static void consider(struct global_state *c, const struct member_line *self, const struct member_line *m) {
    struct other *o = find_other(c, m->group);
    if (!o) {
        c->others = mem_realloc(c->others, (c->other_count + 1) * sizeof *c->others);
        o = &c->others[c->other_count++];
        *o = (struct other){0};
        memcpy(o->name, m->group, sizeof o->name);
    }
    unsigned traits = 8U + 4U * m->connected + 2U * (m->id.node != o->failed_node) + (strcmp(m->region, self->region) == 0);
    uint64_t score = (uint64_t)traits << 32 | rng_next(&c->rng) >> 32;
    if (score <= o->score) return;
    o->score = score;
    o->node = m->id.node;
}

static void find_others(struct global_state *c) {
    if (c->now_us < c->members_due_us) return;
    c->members_due_us = c->now_us + MEMBERS_US;
    struct member_line *all;
    size_t count = gossip_current_members(c->mesh, &all), kept = 0;
    for (size_t i = 0; i < c->other_count; i++) c->others[i].score = 0;
    for (size_t i = 1; i < count; i++)
        if (all[i].status == MEMBER_UP && *all[i].group && strcmp(all[i].group, all[0].group) != 0) consider(c, &all[0], &all[i]);
    for (size_t i = 0; i < c->other_count; i++) {
        struct other *o = &c->others[i];
        if (!o->score || c->now_us > o->stream_used_us + NEWS_STREAM_US) close_stream(c, &o->stream);
        if (o->score) c->others[kept++] = *o;
    }
    c->other_count = kept;
    mem_free(all);
}

static void avoid(struct global_state *c, struct other *o, uint64_t node) {
    o->failed_node = node;
    c->members_due_us = 0;
}

/* --------------------------------------------------------------------- news */

static void send_to(struct global_state *c, struct other *o, struct bytes news) {
    if (!o->stream) {
        o->stream = gossip_stream_open(c->mesh, STREAM_GLOBAL_STATE, o->node, &c->mailbox.user);
        o->stream_node = o->node;
    }
    o->stream_used_us = c->now_us;
    if (gossip_stream_backlog(c->mesh, o->stream) < NEWS_BYTES_MAX) gossip_stream_send(c->mesh, o->stream, news);
}

static void send_news(struct global_state *c) {
    if (c->now_us < c->news_due_us) return;
    pthread_mutex_lock(&c->lock);
    struct buf news = c->news;
    c->news = (struct buf){0};
    pthread_mutex_unlock(&c->lock);
    if (!news.len) return;
    c->news_due_us = c->now_us + NEWS_US;
    find_others(c);
    for (size_t i = 0; i < c->other_count; i++) send_to(c, &c->others[i], buf_bytes(&news));
    buf_fini(&news);
}

/* --------------------------------------------------------------------- sums */

/* node->code.changes counts the writes to all keys of its shard, so the sums are recomputed at a limited rate. An empty group gets no mark
 * (cluster_facts.h), since a dump.rdb is loaded only into a group without writes. */
static bool sum_books(struct global_state *c, bool at_once) {
    uint64_t changes = atomic_load(&c->node->code.changes) + 1;
    bool is_due = changes != c->summed_changes && (at_once || c->now_us >= c->sums_due_us);
    bool marks = c->is_informed && (c->sums.is_marked || node_write_count(c->node));
    if (!facts_sum_set(c->node, FACT_SET_ORDER, marks, &c->sums)) return false;
    if (!is_due && (c->sums.is_marked || !marks)) return true;
    if (!facts_sum_set(c->node, FACT_SET_CODE, marks, &c->sums)) return false;
    c->summed_changes = changes;
    c->sums_due_us = c->now_us + LOOK_US_A_FACT * (int64_t)c->sums.count;
    return true;
}

static uint64_t sum_all(struct global_state *c) {
    uint64_t total = 0;
    facts_sum_purges(c->node, &c->sums);
    for (size_t i = 0; i < FACTS_BUCKETS; i++) total += c->sums.of[i];
    return total;
}

/* ---------------------------------------------------------------- exchanges */

static void begin_message(struct global_state *c, unsigned kind) {
    buf_empty(&c->out, 1024);
    pack_number(&c->out, kind);
}

static void ask(struct global_state *c, size_t from, bool with_sums) {
    struct buf floor = {0};
    facts_pack_floor(c->node, &floor);
    begin_message(c, ASK);
    pack_text(&c->out, buf_bytes(&floor));
    pack_number(&c->out, c->is_informed);
    pack_number(&c->out, sum_all(c));
    pack_number(&c->out, from);
    for (size_t i = from; with_sums && i < FACTS_BUCKETS; i++) pack_number(&c->out, c->sums.of[i] & UINT32_MAX);
    gossip_stream_send(c->mesh, c->exchange.stream, buf_bytes(&c->out));
    c->exchange.bytes += c->out.len;
    c->exchange.due_us = c->now_us + ANSWER_US;
    buf_fini(&floor);
}

static bool answer(struct global_state *c, uint64_t stream, struct unpacker *u) {
    struct bytes floor = unpack_text(u);
    bool is_informed = unpack_at_most(u, 1), wanted[FACTS_BUCKETS] = {false};
    uint64_t total = unpack_number(u);
    size_t next = unpack_at_most(u, FACTS_BUCKETS - 1), news_bytes = 0;
    bool has_sums = unpack_more(u);
    if (!facts_join(c->node, floor, &news_bytes) || !sum_books(c, !is_informed && !has_sums)) return false;
    if (sum_all(c) == total) next = FACTS_BUCKETS;
    for (size_t i = next; has_sums && i < FACTS_BUCKETS; i++) wanted[i] = unpack_number(u) != (c->sums.of[i] & UINT32_MAX);
    if (u->bad) return true;
    struct buf facts = {0};
    facts_pack_floor(c->node, &facts);
    bool is_packed = !has_sums || facts_pack_buckets(c->node, &c->sums, wanted, &next, &facts);
    begin_message(c, ANSWER);
    pack_number(&c->out, c->is_informed);
    pack_number(&c->out, next);
    buf_put_bytes(&c->out, buf_bytes(&facts));
    if (is_packed) gossip_stream_send(c->mesh, stream, buf_bytes(&c->out));
    buf_fini(&facts);
    return is_packed;
}

static void end_exchange(struct global_state *c, bool is_complete) {
    struct exchange *e = &c->exchange;
    struct other *o = find_other(c, e->group);
    int64_t waste_us = (int64_t)(e->bytes - e->news_bytes) * WASTE_US_A_BYTE;
    int64_t pause_us = EXCHANGE_US + (waste_us < WASTE_US_MOST ? waste_us : WASTE_US_MOST);
    if (o && is_complete) o->was_asked = true;
    if (o && !is_complete) avoid(c, o, e->node);
    close_stream(c, &e->stream);
    *e = (struct exchange){.due_us = c->now_us + (c->is_informed ? pause_us : is_complete ? 0 : RETRY_US)};
}

static bool take_answer(struct global_state *c, struct unpacker *u) {
    bool is_informed = unpack_at_most(u, 1);
    size_t next = unpack_at_most(u, FACTS_BUCKETS), news_bytes = 0;
    if (!facts_join(c->node, u->rest, &news_bytes)) return false;
    c->exchange.bytes += u->rest.len;
    c->exchange.news_bytes += news_bytes;
    if (!u->bad && next < FACTS_BUCKETS) {
        ask(c, next, true);
        return true;
    }
    c->is_informed |= is_informed && !u->bad;
    end_exchange(c, !u->bad);
    return true;
}

/* Returns a random group. Until the node is informed, it is one that was not asked yet, or NULL if there is none. */
static struct other *choose(struct global_state *c) {
    size_t first = c->other_count ? rng_below(&c->rng, c->other_count) : 0;
    for (size_t i = 0; i < c->other_count; i++) {
        struct other *o = &c->others[(first + i) % c->other_count];
        if (c->is_informed || !o->was_asked) return o;
    }
    return NULL;
}

static void begin_exchange(struct global_state *c) {
    bool knows_members = c->is_informed || gossip_has_joined(c->mesh);
    if (!c->is_informed) c->members_due_us = 0;
    find_others(c);
    struct other *o = choose(c);
    bool may_wait = c->is_informed || atomic_load(&c->is_current);
    c->exchange.due_us = c->now_us + (may_wait ? EXCHANGE_US : BUSY_US);
    if (!o && knows_members) {
        c->is_informed |= c->other_count > 0;
        atomic_store(&c->is_current, true);
    }
    if (!o || !sum_books(c, false)) return;
    c->exchange.stream = gossip_stream_open(c->mesh, STREAM_GLOBAL_STATE, o->node, &c->mailbox.user);
    c->exchange.node = o->node;
    memcpy(c->exchange.group, o->name, sizeof o->name);
    ask(c, 0, false);
}

/* ----------------------------------------------------------------- messages */

static void stream_ended(struct global_state *c, uint64_t stream) {
    if (stream == c->exchange.stream) end_exchange(c, false);
    for (struct other *o = c->others; o != c->others + c->other_count; o++) {
        if (o->stream != stream) continue;
        close_stream(c, &o->stream);
        avoid(c, o, o->stream_node);
    }
}

/* False: a slow script holds a shard that the message needs. */
static bool read_letter(struct global_state *c, const struct letter *letter) {
    struct unpacker u = {letter->bytes, false};
    uint64_t kind = unpack_number(&u);
    size_t news_bytes = 0;
    if (letter->is_end) stream_ended(c, letter->stream);
    if (kind == NEWS) return facts_join(c->node, u.rest, &news_bytes);
    if (kind == ASK) return answer(c, letter->stream, &u);
    return kind != ANSWER || letter->stream != c->exchange.stream || take_answer(c, &u);
}

/* False: some messages must wait. They are dropped after BUSY_US_MOST, so that the mailbox stays small. */
static bool read_letters(struct global_state *c) {
    bool is_late = c->busy_since_us && c->now_us > c->busy_since_us + BUSY_US_MOST;
    struct letter letter;
    for (struct unpacker rest = c->letters; letter_next(&rest, &letter); c->letters = rest) {
        if (read_letter(c, &letter)) continue;
        if (!c->busy_since_us) c->busy_since_us = c->now_us;
        if (!is_late) return false;
        gossip_stream_close(c->mesh, letter.stream);
        stream_ended(c, letter.stream);
    }
    c->busy_since_us = 0;
    return true;
}

static bool read_mail(struct global_state *c) {
    if (!read_letters(c)) return false;
    c->letters = mailbox_take(&c->mailbox);
    return read_letters(c);
}

/* -------------------------------------------------------------------- steps */

static bool begin(struct global_state *c) {
    if (!sum_books(c, true)) return false;
    c->has_begun = true;
    c->began_us = c->now_us;
    c->had_mark = c->sums.is_marked;
    gossip_listen(c->mesh, STREAM_GLOBAL_STATE, &c->mailbox.user);
    return true;
}

static void follow_start(struct global_state *c) {
    bool is_late = c->now_us >= c->began_us + (c->had_mark ? GLOBAL_STATE_BRIEF_MS : GLOBAL_STATE_TIMEOUT_MS) * MS;
    if (atomic_load(&c->is_current) || (!c->is_informed && !is_late)) return;
    if (!c->is_informed && !c->had_mark)
        log_line(LOG_WARNING, "no other group has answered in time, so this node serves without their users, scripts and purges for now");
    atomic_store(&c->is_current, true);
}

int64_t global_state_step(struct global_state *c, bool may_write) {
    c->now_us = node_now(c->node).mono_us;
    if (!may_write) return c->now_us + LOOK_US;
    if (!c->has_begun && !begin(c)) return c->now_us + BUSY_US;
    bool has_read = read_mail(c);
    send_news(c);
    if (c->exchange.stream && c->now_us >= c->exchange.due_us) end_exchange(c, false);
    if (!c->exchange.stream && c->now_us >= c->exchange.due_us) begin_exchange(c);
    if (c->now_us >= c->look_due_us) c->look_due_us = c->now_us + (sum_books(c, false) ? LOOK_US : MEMBERS_US);
    follow_start(c);
    node_flush(c->node);
    int64_t due_us = min_i64(c->look_due_us, c->exchange.due_us);
    if (c->now_us < c->news_due_us) due_us = min_i64(due_us, c->news_due_us);
    return has_read ? due_us : min_i64(due_us, c->now_us + BUSY_US);
}
