/* Asks other nodes for keys that this one does not have, because a client wants them at once (ask-peers).
 *
 *   ASK  := (number, shard + 1, key hash)* 0
 *   TOLD := number point key       what the asked node has of it, which may be nothing, and its point (points.c)
 *
 * Example: a client logs in on node A, and its next request comes to node B a moment before the login does. B has no such key, and asks all nodes that
 * can answer in time. The first one that has something ends the question, or else the last one that has nothing.
 *
 * The client sees their answer, which is not stored: the write itself will soon come by the usual way. Questions and answers may be lost, so the
 * client waits for a limited time only.
 *
 * `lock` guards the questions. It is taken last, so shards may be locked. */
#include "gossip/services/services.h"
#include "gossip/services/unanswered.h"

struct question {
    struct question *next;
    uint64_t number, key_hash;
    uint32_t shard;
    int64_t patience_us;
    bool sent, ended;
    uint64_t *awaited; /* nodes that have not answered yet */
    uint32_t awaited_count;
    struct buf told;   /* the first message that has something of the key */
    struct gossip_token by; /* who sent it */
};

void asks_init(struct gossip *g) { pthread_mutex_init(&g->services->asks.lock, NULL); }
void asks_free(struct gossip *g) { pthread_mutex_destroy(&g->services->asks.lock); }

struct question *gossip_ask(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t patience_us) {
    struct question *q = mem_zero(1, sizeof *q);
    *q = (struct question){.shard = shard, .key_hash = key_hash, .patience_us = patience_us};
    pthread_mutex_lock(&g->services->asks.lock);
    q->number = ++g->services->asks.number;
    q->next = g->services->asks.first;
    g->services->asks.first = q;
    atomic_store(&g->services->asks.waiting, true);
    pthread_mutex_unlock(&g->services->asks.lock);
    gossip_hurry(g);
    return q;
}

bool gossip_told(struct gossip *g, const struct question *q, struct bytes *key, struct gossip_token *by) {
    pthread_mutex_lock(&g->services->asks.lock);
    bool ended = q->ended;
    *key = ended ? buf_bytes(&q->told) : (struct bytes){0}; /* it does not change any more */
    *by = q->by;
    pthread_mutex_unlock(&g->services->asks.lock);
    return ended;
}

void gossip_ask_end(struct gossip *g, struct question *q) {
    pthread_mutex_lock(&g->services->asks.lock);
    struct question **at = &g->services->asks.first;
    while (*at != q) at = &(*at)->next;
    *at = q->next;
    pthread_mutex_unlock(&g->services->asks.lock);
    buf_fini(&q->told);
    mem_free(q->awaited);
    mem_free(q);
}

bool gossip_told_open(struct gossip *g, struct bytes message, struct wire_reader *r) {
    if (wire_open(r, message, g->config.replicas) != STATUS_OK) return false;
    for (int i = 0; i < 3; i++) (void)wire_read_u64(r); /* kind, number, point */
    return true;
}

/* ------------------------------------------------------------------ messages */

static void ask_member(struct gossip *g, struct member *m) {
    struct wire_writer w;
    bool open = false;
    for (struct question *q = g->services->asks.first; q; q = q->next) {
        if (q->sent || round_trip_us(m) > q->patience_us) continue;
        if (!open) message_begin(g, &w, MESSAGE_ASK);
        open = true;
        wire_u64(&w, q->number);
        wire_u64(&w, q->shard + 1);
        wire_u64(&w, q->key_hash);
        if (!q->awaited) q->awaited = mem_alloc(MEMBERS_MAX * sizeof *q->awaited);
        q->awaited[q->awaited_count++] = m->id.node;
        g->stats.asks_sent++;
    }
    if (!open) return;
    wire_u64(&w, 0);
    transfer_send(g, m, &w);
}

/* A question that nobody can answer in time has ended. */
void asks_send(struct gossip *g) {
    bool ended = false;
    if (!atomic_load_explicit(&g->services->asks.waiting, memory_order_relaxed)) return;
    pthread_mutex_lock(&g->services->asks.lock);
    atomic_store(&g->services->asks.waiting, false);
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (m->up && member_counts(m) && member_status_of(g, m) == MEMBER_UP) ask_member(g, m);
    }
    for (struct question *q = g->services->asks.first; q; q = q->next) {
        if (!q->sent && !q->awaited_count) ended = q->ended = true;
        q->sent = true;
    }
    pthread_mutex_unlock(&g->services->asks.lock);
    if (ended && g->config.acked) g->config.acked(g->config.arg);
}

/* Of a key that is partly evicted here, it tells nothing. */
static void tell(struct gossip *g, struct member *from, uint64_t number, uint32_t shard_index, uint64_t key_hash) {
    struct shard *shard = g->config.shards[shard_index];
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_TOLD);
    wire_u64(&w, number);
    bool entered = shard_view_enter(g, shard_index), tells = entered && !shard_has_ghosts(shard, key_hash);
    wire_u64(&w, atomic_load(&g->replication->points.last));
    if (tells) shard_write_key(shard, &w, key_hash);
    else wire_u64(&w, 0);
    if (entered) shard_unlock(shard);
    transfer_send(g, from, &w);
}

void ask_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t number;
    while (!r->bad && (number = wire_read_u64(r)) != 0) {
        uint64_t shard = wire_read_u64(r), key_hash = wire_read_u64(r);
        if (!shard || shard > g->config.shard_count) r->bad = true;
        if (!r->bad) tell(g, from, number, (uint32_t)shard - 1, key_hash);
    }
}

void told_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t number = wire_read_u64(r), point = wire_read_u64(r);
    bool has = wire_read_u64(r) != 0, ended = false;
    if (r->bad) return;
    pthread_mutex_lock(&g->services->asks.lock);
    struct question *q = g->services->asks.first;
    while (q && q->number != number) q = q->next;
    uint64_t *place = q && !q->ended ? unanswered_find(q->awaited, q->awaited_count, from->id.node) : NULL;
    if (place) {
        *place = q->awaited[--q->awaited_count];
        if (has) buf_put_bytes(&q->told, message_with(r)->bytes);
        if (has) q->by = (struct gossip_token){from->id, point};
        ended = q->ended = has || !q->awaited_count;
        g->stats.asks_found += has;
    }
    pthread_mutex_unlock(&g->services->asks.lock);
    if (ended && g->config.acked) g->config.acked(g->config.arg);
}
