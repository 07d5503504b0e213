#include "net/clients/lookahead.h"

#define WEIGHT_MAX 1024U
#define FETCH_WEIGHT 16U /* a full node may evict values that come too early */
#define WRITTEN_MAX 1024U

struct early_miss {
    struct fifo_link link;
    uint64_t position, key_hash;
    int64_t asked_us;
    struct question *question;
};

bool lookahead_is_wanted(const struct session *s) {
    const struct host *h = s->host;
    if (!s->wait.parked || !s->wait.reason->is_for_nodes || !s->authenticated || s->closing || h->front) return false;
    bool may_miss =
        (atomic_load(&h->node->asks) && atomic_load(&h->node->farthest_peer)) || atomic_load(&h->node->memory.evicts) || h->upstream;
    return may_miss && (!s->lookahead || s->lookahead->weight < WEIGHT_MAX);
}

struct lookahead *lookahead_of(struct session *s) {
    if (s->lookahead) return s->lookahead;
    struct lookahead *l = s->lookahead = mem_alloc(sizeof *l);
    *l = (struct lookahead){.database = s->database, .written.width = sizeof(uint64_t)};
    return l;
}

void lookahead_note_write(struct lookahead *l, uint64_t key_hash) {
    if (l->written.count == WRITTEN_MAX) sorted_fini(&l->written, &l->account);
    l->written.width = sizeof key_hash;
    if (!sorted_has(&l->written, key_hash)) sorted_add(&l->written, &key_hash, &l->account);
}

static size_t weight_of(const struct question *question) { return question ? 1 : FETCH_WEIGHT; }

void lookahead_add(struct lookahead *l, uint64_t key_hash, struct question *question, int64_t now_us) {
    struct early_miss *m = mem_alloc(sizeof *m);
    *m = (struct early_miss){{0}, l->position, key_hash, now_us, question};
    fifo_add(&l->misses, &m->link, m);
    l->weight += weight_of(question);
}

static struct question *take_out(struct lookahead *l, struct early_miss *m) {
    struct question *question = m->question;
    l->weight -= weight_of(question);
    mem_free(fifo_remove(&l->misses, &m->link));
    return question;
}

struct question *lookahead_take(struct session *s, uint64_t key_hash, bool is_queued, int64_t *asked_us) {
    struct lookahead *l = s->lookahead;
    if (!l || s->position > l->position) return NULL;
    for (struct early_miss *m = fifo_first(&l->misses); m && m->position <= s->position; m = fifo_next(&m->link)) {
        if (m->key_hash != key_hash || !m->question || !(is_queued || m->position == s->position)) continue;
        *asked_us = m->asked_us;
        return take_out(l, m);
    }
    return NULL;
}

static void drop_up_to(struct session *s, uint64_t position) {
    for (struct early_miss *m; (m = fifo_first(&s->lookahead->misses)) && m->position <= position;) {
        struct question *question = take_out(s->lookahead, m);
        if (question) gossip_ask_end(s->host->node->gossip, question);
    }
}

void lookahead_end_request(struct session *s) {
    if (transaction_is_open(s->transaction)) return;
    if (s->position < s->lookahead->position)
        drop_up_to(s, s->position);
    else
        lookahead_free(s);
}

void lookahead_free(struct session *s) {
    if (!s->lookahead) return;
    drop_up_to(s, UINT64_MAX);
    sorted_fini(&s->lookahead->written, &s->lookahead->account);
    mem_free(s->lookahead);
    s->lookahead = NULL;
}
