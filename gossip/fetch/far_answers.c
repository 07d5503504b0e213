/* Answers WANT. Only the names of the keys wait here, and a value is read when the link is about to take it. So a value that is replaced or
 * deleted meanwhile never travels. */
#include <stdlib.h>

#include "gossip/fetch/far_values.h"
#include "lattice/replication/lean.h"

#define WANTS_MAX 8192U /* per queue. Further keys are dropped, and requested again */
#define ANSWER_BYTES (64U << 10)
#define FEW_DOTS 4U    /* a key that lacks more values is answered in pieces */
#define READ_AHEAD 16U /* keys that are read from the SSD at a time */
#define READ_MS 2000
#define SENT_DOTS_MAX 16U /* per key */
#define SENT_KEPT 512U

struct wanted_key {
    struct fifo_link link;
    uint64_t key_hash, number;
    uint32_t shard, dot_count;
    bool is_part;
    int64_t asked_us;
    int64_t pinned_us; /* 0: the key is not pinned */
    struct prefix_name prefix;
    struct dot dots[];
};

/* The last values that were sent. Their receiver forwards them, so its neighbours need no answer. */
struct sent_values {
    struct sent_value {
        uint64_t key_hash, node, message;
        int64_t at_us; /* when the message was last seen in the send queue */
        enum traffic traffic;
        struct dot dot;
        uint64_t upto; /* a whole key has the later writes of the dot's replica, too: up to this counter */
    } ring[SENT_KEPT];
    uint32_t count;
};

static enum traffic traffic_of(int for_client) { return for_client ? TRAFFIC_WANTED : TRAFFIC_FILL; }

static struct wanted_key *first_of(const struct want_queue *q) { return fifo_first(&q->keys); }

static void append(struct want_queue *q, struct wanted_key *want) {
    assert(q->count < WANTS_MAX);
    fifo_add(&q->keys, &want->link, want);
    q->count++;
}

/* Returns NULL if the queue does not have the key. */
static struct wanted_key *take_out(struct want_queue *q, uint64_t key_hash) {
    struct wanted_key *want = first_of(q);
    while (want && want->key_hash != key_hash) want = fifo_next(&want->link);
    if (!want) return NULL;
    assert(q->count > 0);
    q->count--;
    return fifo_remove(&q->keys, &want->link);
}

static void want_free(struct gossip *g, struct wanted_key *want) {
    if (want && want->pinned_us) g->config.pin(g->config.applied.self, want->key_hash, false);
    mem_free(want);
}

static void drop_first(struct gossip *g, struct want_queue *q) { want_free(g, take_out(q, first_of(q)->key_hash)); }

void wants_drop(struct gossip *g, struct member *m) {
    for (int i = 0; i < 2; i++)
        while (m->services->wants[i].count) drop_first(g, &m->services->wants[i]);
}

void wants_free(struct gossip *g) { mem_free(g->services->sent_values); }

/* ----------------------------------------------------------------- answering */

/* True if the sent value is among the wanted ones. One is enough, since the second node asks again for any others. */
static bool overlaps(const struct sent_value *v, const struct wanted_key *want) {
    if (v->key_hash != want->key_hash) return false;
    if (dot_replica(*want->dots) == dot_replica(v->dot) && dot_counter(*want->dots) <= v->upto) return true;
    return bsearch(&v->dot, want->dots, want->dot_count, sizeof *want->dots, dot_compare);
}

/* A request that comes more than a round trip after the value has left shows that it was not forwarded. */
static bool was_on_its_way(struct gossip *g, struct sent_value *v, int64_t at_us) {
    const struct member *to = member_of_node(g, v->node);
    if (to && flow_last_sent(to, v->traffic) + 1 == v->message && flow_queued(to, v->traffic)) v->at_us = g->now.mono_us;
    if (to && flow_sent_us(to, v->traffic, v->message) > v->at_us) v->at_us = flow_sent_us(to, v->traffic, v->message);
    return to && at_us < v->at_us + to->ack_us;
}

static struct sent_value *sent_to_neighbour(struct gossip *g, const struct member *m, const struct wanted_key *want) {
    struct sent_values *sent = g->services->sent_values;
    for (uint32_t i = 0; sent && want->dot_count && i < SENT_KEPT; i++) {
        struct sent_value *v = &sent->ring[i];
        const struct member *other = overlaps(v, want) && v->node != m->id.node ? member_of_node(g, v->node) : NULL;
        if (other && strcmp(other->region, m->region) == 0 && was_on_its_way(g, v, want->asked_us)) return v;
    }
    return NULL;
}

/* The shard is locked. */
static void note_sent(struct gossip *g, const struct member *m, enum traffic traffic, const struct wanted_key *want) {
    struct sent_values **sent = &g->services->sent_values;
    bool is_whole = want->dot_count && !want->is_part;
    uint64_t upto = is_whole ? vclock_get(shard_applied(g->config.shards[want->shard]), dot_replica(*want->dots)) : 0;
    if (!*sent) *sent = mem_zero(1, sizeof **sent);
    for (uint32_t i = 0; i < want->dot_count && i < SENT_DOTS_MAX; i++)
        (*sent)->ring[(*sent)->count++ % SENT_KEPT] =
            (struct sent_value){want->key_hash, m->id.node, flow_last_queued(m, traffic) + 1, g->now.mono_us, traffic, want->dots[i], upto};
}

static bool first_is_in_memory(struct gossip *g, struct want_queue *q) {
    struct wanted_key *want = first_of(q);
    if (!want || !gossip_spill_memory(g)) return want;
    for (uint32_t i = 0; want && i < READ_AHEAD; i++, want = fifo_next(&want->link)) {
        if (want->pinned_us) continue;
        want->pinned_us = g->now.mono_us;
        g->config.pin(g->config.applied.self, want->key_hash, true);
        fetch_reads_back(g, want->shard, want->key_hash);
    }
    return !fetch_reads_back(g, first_of(q)->shard, first_of(q)->key_hash) || g->now.mono_us - first_of(q)->pinned_us >= READ_MS * MS;
}

static void write_key(struct gossip *g, const struct member *m, int for_client, struct wire_writer *w) {
    struct want_queue *q = &m->services->wants[for_client];
    const struct wanted_key *want = first_of(q);
    struct sent_value *shared = sent_to_neighbour(g, m, want);
    struct shard *shard = g->config.shards[want->shard];
    if (shared) q->shared = shared;
    if (shared || !shard_view_try_lock(g, want->shard)) return;
    size_t before = w->body.len;
    if (fetch_can_tell(g, want->shard, want->key_hash)) {
        wire_u64(w, want->shard + 1);
        wire_u64(w, want->key_hash);
        fetch_write_held(g, m, shard, w, want->key_hash, want->is_part ? want->dots : NULL, want->dot_count);
    }
    if (w->body.len - before >= LARGE_VALUE_BYTES) note_sent(g, m, traffic_of(for_client), want);
    shard_unlock(shard);
}

static bool has_pieces(const struct wanted_key *want) { return want->is_part && want->dot_count > FEW_DOTS; }

/* The oldest elements go first, so that workers can take them from a queue while the rest travels. A piece has the number 0, since it does
 * not end the request. False: the rest fits one answer. */
static bool send_piece(struct gossip *g, struct member *m, int for_client) {
    struct wanted_key *want = first_of(&m->services->wants[for_client]);
    struct shard *shard = g->config.shards[want->shard];
    struct wire_writer w;
    if (!has_pieces(want) || sent_to_neighbour(g, m, want) || !shard_view_try_lock(g, want->shard)) return false;
    uint32_t count = (uint32_t)shard_dots_that_fit(shard, want->key_hash, want->dots, want->dot_count, ANSWER_BYTES);
    uint32_t rest = want->dot_count - count;
    shard_unlock(shard);
    if (!rest) return false;
    message_begin(g, &w, MESSAGE_HELD);
    wire_u64(&w, 0);
    want->dot_count = count;
    write_key(g, m, for_client, &w);
    wire_u64(&w, 0);
    memmove(want->dots, want->dots + count, rest * sizeof *want->dots);
    want->dot_count = rest;
    flow_send(g, m, traffic_of(for_client), &w);
    return true;
}

/* A client's value travels alone, so that it waits for no other. */
static void send_answer(struct gossip *g, struct member *m, int for_client) {
    struct want_queue *q = &m->services->wants[for_client];
    struct wire_writer w;
    uint64_t number = first_of(q)->number, key_hash = first_of(q)->key_hash;
    struct prefix_name prefix = first_of(q)->prefix;
    message_begin(g, &w, MESSAGE_HELD);
    wire_u64(&w, number);
    size_t empty = w.body.len;
    do {
        write_key(g, m, for_client, &w);
        drop_first(g, q);
    } while (!for_client && w.body.len < ANSWER_BYTES && first_is_in_memory(g, q) && first_of(q)->number == number &&
             !first_of(q)->prefix.len && !has_pieces(first_of(q)));
    wire_u64(&w, 0);
    bool has_keys = w.body.len > empty + 1;
    prefix_leave_out(g, &w, key_hash, &prefix);
    if (has_keys)
        flow_send(g, m, traffic_of(for_client), &w);
    else
        wire_fini(&w);
}

void wants_serve(struct gossip *g, struct member *m) {
    for (int for_client = 1; for_client >= 0; for_client--) {
        struct want_queue *q = &m->services->wants[for_client];
        while (m->up && !flow_queued(m, traffic_of(for_client)) && first_is_in_memory(g, q))
            if (!send_piece(g, m, for_client)) send_answer(g, m, for_client);
        if (q->shared && !was_on_its_way(g, q->shared, g->now.mono_us)) q->shared = NULL;
        flow_owe(g, m, traffic_of(for_client), first_of(q) || q->shared);
    }
}

/* ------------------------------------------------------------------ requests */

static struct wanted_key *read_want(struct wire_reader *r, const struct wanted_key *common) {
    struct wanted_key head = *common;
    head.key_hash = wire_read_u64(r);
    prefix_read_name(r, &head.prefix);
    head.is_part = wire_read_u64(r);
    uint64_t count = wire_read_u64(r);
    r->bad = r->bad || count > LACKED_DOTS_MAX;
    head.dot_count = r->bad ? 0 : (uint32_t)count;
    struct wanted_key *want = mem_alloc(sizeof *want + head.dot_count * sizeof *want->dots);
    *want = head;
    for (uint32_t i = 0; i < want->dot_count; i++) want->dots[i] = wire_read_dot(r);
    qsort(want->dots, want->dot_count, sizeof *want->dots, dot_compare);
    return want;
}

/* A request replaces an earlier one for its key. WANT_SOONER and WANT_NO_MORE never add a new request, since the value may be on its
 * way. */
void want_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct want_queue *queues = from->services->wants;
    struct wanted_key head = {.number = wire_read_u64(r), .asked_us = g->now.mono_us};
    uint64_t reason = wire_read_u64(r);
    r->bad = r->bad || reason >= WANT_REASONS;
    if (!from->up || !member_has_flow(from)) return;
    for (struct want_queue *q = &queues[reason != WANT_TO_FILL]; message_next_shard(g, r, &head.shard);) {
        struct wanted_key *want = read_want(r, &head), *earlier = take_out(&queues[0], want->key_hash);
        if (!earlier) earlier = take_out(&queues[1], want->key_hash);
        if (!r->bad && q->count < WANTS_MAX && reason != WANT_NO_MORE && (earlier || reason != WANT_SOONER))
            append(q, want);
        else
            mem_free(want);
        want_free(g, earlier);
    }
    wants_serve(g, from);
}
