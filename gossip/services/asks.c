/* Asks other nodes for keys that this one does not have, because a client wants them at once (ask-peers).
 *
 *   ASK  := (number, shard + 1, key hash)* 0 [limit]
 *   TOLD := number point key [dot] what the asked node has of it, which may be nothing, and its point (points.c). A writer of the
 *                                  key adds its last dot in that shard
 *         | 0 (number, has)* 0     for an ASK with a limit: all keys that are not sent. has: 1 if the key was too large
 *
 * Example: a client logs in on node A, and its next request comes to node B a moment before the login does. B has no such key, and asks all nodes that
 * can answer in time. Node C may answer first, with only the first of two writes. So an answer ends the question once the
 * nodes that wrote its elements have answered, too. If no node has the key, the last answer ends it.
 *
 * The home of an ordered command writes for another node's client, which goes on writing on its own node. So for a while the home names that
 * node among the key's writers.
 *
 * The client sees their answer, which is not stored: the write itself will soon come by the usual way. Questions and answers may be lost, so the
 * client waits for a limited time only.
 *
 * A key of more than `limit` bytes is sent only by the node that wrote it; 0 is no limit. So a large key crosses between
 * regions once. If all have answered and none has sent it, the first one that has it is asked again, without a limit. */
#include "gossip/services/services.h"

#define FAR_KEY_BYTES 1024u
#define ASK_BYTES 4096u /* a short message does not wait behind values */
#define FORWARDED_PLACES 4096u
#define FORWARDED_US 3000000

struct forwarded_write {
    uint64_t key_hash, node;
    int64_t until_us;
};

struct question {
    uint64_t id, number, key_hash;
    struct question *next, **from; /* among the unsent ones */
    uint32_t shard;
    int64_t patience_us;
    bool sent, ended;
    struct buf awaited; /* nodes that have not answered yet */
    struct buf spared;  /* those that need not answer, unless a later answer names them */
    uint64_t holder;   /* a node that has the key, and has not sent it; 0: none */
    struct buf told;   /* the last message that has something of the key */
    struct gossip_token by; /* who sent it */
};

static void add_unsent(struct gossip *g, struct question *q) {
    q->number = ++g->services->asks.number;
    q->id = request_id(q->number);
    q->sent = false;
    q->from = &g->services->asks.unsent;
    q->next = *q->from;
    if (q->next) q->next->from = &q->next;
    *q->from = q;
    atomic_store(&g->services->asks.waiting, true);
}

static void take_out(struct gossip *g, struct question *q) {
    if (q->sent) {
        requests_remove(&g->services->asks.sent, q);
    } else {
        *q->from = q->next;
        if (q->next) q->next->from = q->from;
    }
}

struct question *gossip_ask(struct gossip *g, uint32_t shard, uint64_t key_hash, int64_t patience_us) {
    struct question *q = mem_zero(1, sizeof *q);
    *q = (struct question){.shard = shard, .key_hash = key_hash, .patience_us = patience_us};
    pthread_mutex_lock(&g->services->asks.sent.lock);
    add_unsent(g, q);
    pthread_mutex_unlock(&g->services->asks.sent.lock);
    gossip_hurry(g);
    return q;
}

bool gossip_told(struct gossip *g, const struct question *q, struct bytes *key, struct gossip_token *by) {
    pthread_mutex_lock(&g->services->asks.sent.lock);
    bool ended = q->ended;
    *key = ended ? buf_bytes(&q->told) : (struct bytes){0}; /* it does not change any more */
    *by = q->by;
    pthread_mutex_unlock(&g->services->asks.sent.lock);
    return ended;
}

void gossip_ask_stop(struct gossip *g, struct question *q) {
    pthread_mutex_lock(&g->services->asks.sent.lock);
    q->ended = true;
    pthread_mutex_unlock(&g->services->asks.sent.lock);
}

void gossip_ask_end(struct gossip *g, struct question *q) {
    pthread_mutex_lock(&g->services->asks.sent.lock);
    take_out(g, q);
    pthread_mutex_unlock(&g->services->asks.sent.lock);
    buf_fini(&q->told);
    buf_fini(&q->awaited);
    buf_fini(&q->spared);
    mem_free(q);
}

void gossip_note_forwarded(struct gossip *g, uint64_t key_hash, uint64_t node, int64_t now_us) {
    struct forwarded_write **all = &g->services->asks.forwarded;
    pthread_mutex_lock(&g->services->asks.sent.lock);
    if (!*all) *all = mem_zero(FORWARDED_PLACES, sizeof **all);
    (*all)[key_hash % FORWARDED_PLACES] = (struct forwarded_write){key_hash, node, now_us + FORWARDED_US};
    pthread_mutex_unlock(&g->services->asks.sent.lock);
}

static uint64_t forwarder_of(const struct gossip *g, uint64_t key_hash, int64_t now_us) {
    if (!g->services->asks.forwarded) return 0;
    const struct forwarded_write *w = &g->services->asks.forwarded[key_hash % FORWARDED_PLACES];
    return w->key_hash == key_hash && now_us < w->until_us ? w->node : 0;
}

uint64_t gossip_forwarder(struct gossip *g, uint64_t key_hash, int64_t now_us) {
    pthread_mutex_lock(&g->services->asks.sent.lock);
    uint64_t node = forwarder_of(g, key_hash, now_us);
    pthread_mutex_unlock(&g->services->asks.sent.lock);
    return node;
}

bool gossip_told_open(struct gossip *g, struct bytes message, struct wire_reader *r) {
    if (wire_open(r, message, g->config.replicas) != STATUS_OK) return false;
    for (int i = 0; i < 3; i++) (void)wire_read_u64(r); /* kind, number, point */
    return true;
}

/* ------------------------------------------------------------------ messages */

static void finish_ask(struct gossip *g, struct member *m, struct wire_writer *w, uint64_t limit) {
    wire_u64(w, 0);
    wire_u64(w, limit);
    transfer_send(g, m, w);
}

/* Sends the unsent questions that have this holder. */
static void ask_member(struct gossip *g, struct member *m, uint64_t holder, uint64_t limit) {
    struct wire_writer w;
    bool open = false;
    for (struct question *q = g->services->asks.unsent; q; q = q->next) {
        if (q->holder != holder || round_trip_us(m) > q->patience_us) continue;
        if (!open) message_begin(g, &w, MESSAGE_ASK);
        wire_u64(&w, q->number);
        wire_u64(&w, q->shard + 1);
        wire_u64(&w, q->key_hash);
        node_list_add(&q->awaited, m->id.node);
        g->stats.asks_sent++;
        open = w.body.len < ASK_BYTES;
        if (!open) finish_ask(g, m, &w, limit);
    }
    if (open) finish_ask(g, m, &w, limit);
}

/* A question that nobody can answer in time has ended. */
void asks_send(struct gossip *g) {
    bool ended = false;
    uint32_t far = 0;
    if (!atomic_load_explicit(&g->services->asks.waiting, memory_order_relaxed)) return;
    for (uint32_t i = 0; i < g->member_count; i++) far += !g->members[i]->near && member_is_reached(g, g->members[i]);
    pthread_mutex_lock(&g->services->asks.sent.lock);
    atomic_store(&g->services->asks.waiting, false);
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (!member_is_reached(g, m)) continue;
        ask_member(g, m, 0, m->near || far == 1 ? 0 : FAR_KEY_BYTES);
        if (m->id.node) ask_member(g, m, m->id.node, 0);
    }
    for (struct question *q = g->services->asks.unsent; q; q = q->next) {
        if (!q->awaited.len) ended = q->ended = true;
        q->sent = true;
        q->holder = 0;
        requests_add(&g->services->asks.sent, q);
    }
    g->services->asks.unsent = NULL;
    pthread_mutex_unlock(&g->services->asks.sent.lock);
    if (ended && g->config.acked) g->config.acked(g->config.arg);
}

struct asked_key {
    uint64_t number, key_hash;
    uint32_t shard;
};

static bool next_asked(const struct gossip *g, struct wire_reader *r, struct asked_key *out) {
    if (r->bad || !(out->number = wire_read_u64(r))) return false;
    if (!message_next_shard(g, r, &out->shard)) r->bad = true;
    out->key_hash = wire_read_u64(r);
    return !r->bad;
}

/* Begins a TOLD, and returns whether it has something. Of a key that is partly evicted here, it tells nothing. */
static bool write_told(struct gossip *g, struct wire_writer *w, const struct asked_key *key) {
    struct shard *shard = g->config.shards[key->shard];
    message_begin(g, w, MESSAGE_TOLD);
    wire_u64(w, key->number);
    bool entered = shard_view_try_lock(g, key->shard), tells = entered && !shard_has_ghosts(shard, key->key_hash);
    wire_u64(w, atomic_load(&g->replication->points.last));
    size_t before = w->body.len;
    if (tells) shard_write_key(shard, w, key->key_hash);
    else wire_u64(w, 0);
    for (uint32_t i = 0; i < w->id_count; i++)
        if (w->ids[i] == g->config.self_index) wire_dot(w, dot_make(w->ids[i], shard_own(shard)));
    if (entered) shard_unlock(shard);
    uint64_t node = w->id_count ? gossip_forwarder(g, key->key_hash, g->now.mono_us) : 0;
    const struct member *forwarder = node ? member_of_node(g, node) : NULL;
    if (forwarder) wire_mention(w, forwarder->replica);
    return w->body.data[before] != 0;
}

/* Of several writers of a key, the first one in the message counts. */
static bool is_writer(const struct gossip *g, const struct wire_writer *told) { return told->id_count && told->ids[0] == g->config.self_index; }

void ask_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct asked_key key;
    struct wire_reader keys = *r;
    struct wire_writer told, rest;
    while (next_asked(g, r, &key)) continue;
    bool any_rest = false;
    uint64_t limit = wire_read_u64(r);
    if (r->bad) return;
    message_begin(g, &rest, MESSAGE_TOLD);
    wire_u64(&rest, 0);
    while (next_asked(g, &keys, &key)) {
        bool has = write_told(g, &told, &key);
        if (has && (!limit || told.body.len <= limit || is_writer(g, &told))) {
            transfer_send(g, from, &told);
            continue;
        }
        wire_fini(&told);
        wire_u64(&rest, key.number);
        wire_u64(&rest, has);
        any_rest = true;
    }
    wire_u64(&rest, 0);
    if (any_rest) transfer_send(g, from, &rest);
    else wire_fini(&rest);
}

struct answer {
    uint64_t number, point;
    bool has;
    struct wire_reader *told; /* NULL: the key was not sent */
};

/* The dictionary of a TOLD names the writers of its key. */
static void await_only_writers(struct gossip *g, struct question *q, const struct wire_reader *told) {
    uint64_t forwarder = forwarder_of(g, q->key_hash, g->now.mono_us);
    buf_put(&q->spared, q->awaited.data, q->awaited.len);
    q->awaited.len = 0;
    if (node_list_remove(&q->spared, forwarder)) node_list_add(&q->awaited, forwarder);
    for (uint32_t i = 0; i < told->id_count; i++) {
        const struct member *m = member_find(g, replicas_id(g->config.replicas, told->ids[i]));
        if (m && node_list_remove(&q->spared, m->id.node)) node_list_add(&q->awaited, m->id.node);
    }
    q->holder = 0;
}

static bool has_own_write(const struct member *from, const struct wire_reader *told) {
    for (uint32_t i = 0; told && i < told->id_count; i++)
        if (told->ids[i] == from->replica) return true;
    return false;
}

/* Returns true if it ends its question. */
static bool take_answer(struct gossip *g, const struct member *from, const struct answer *a) {
    struct question *q = requests_find(&g->services->asks.sent, request_id(a->number));
    if (!q || q->ended) return false;
    bool is_news = node_list_remove(&q->spared, from->id.node) && has_own_write(from, a->told);
    if (!is_news && !node_list_remove(&q->awaited, from->id.node)) return false;
    if (a->told) {
        g->stats.asks_found += !q->told.len;
        buf_set(&q->told, message_with(a->told)->bytes);
        q->by = (struct gossip_token){from->id, a->point};
        await_only_writers(g, q, a->told);
    } else if (a->has && !q->holder) {
        q->holder = from->id.node;
    }
    if (q->awaited.len) return false;
    if (!q->holder) return q->ended = true;
    q->spared.len = 0;
    take_out(g, q);
    add_unsent(g, q);
    return false;
}

/* A member that has lost its link counts as having nothing. The numbers are listed first, since an answer may change the table. */
void asks_unlinked(struct gossip *g, struct member *m) {
    struct requests *sent = &g->services->asks.sent;
    size_t at = 0, count = 0;
    bool ended = false;
    if (m->up) return;
    pthread_mutex_lock(&sent->lock);
    uint64_t *numbers = mem_alloc((sent->table.count + 1) * sizeof *numbers);
    for (const struct question *q; (q = table_next(&sent->table, &at));) numbers[count++] = q->number;
    while (count--) ended |= take_answer(g, m, &(struct answer){.number = numbers[count]});
    pthread_mutex_unlock(&sent->lock);
    mem_free(numbers);
    if (ended && g->config.acked) g->config.acked(g->config.arg);
}

static bool read_unsent(struct gossip *g, struct wire_reader *r, const struct member *from) {
    bool ended = false;
    for (struct answer a = {0}; !r->bad && (a.number = wire_read_u64(r)) != 0;) {
        a.has = wire_read_u64(r) != 0;
        if (!r->bad && take_answer(g, from, &a)) ended = true;
    }
    return ended;
}

static bool read_key(struct gossip *g, struct wire_reader *r, const struct member *from, uint64_t number) {
    struct answer a = {.number = number, .point = wire_read_u64(r)};
    a.has = wire_read_u64(r) != 0;
    if (a.has) a.told = r;
    return !r->bad && take_answer(g, from, &a);
}

void told_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t number = wire_read_u64(r);
    pthread_mutex_lock(&g->services->asks.sent.lock);
    bool ended = number ? read_key(g, r, from, number) : read_unsent(g, r, from);
    pthread_mutex_unlock(&g->services->asks.sent.lock);
    if (ended && g->config.acked) g->config.acked(g->config.arg);
}
