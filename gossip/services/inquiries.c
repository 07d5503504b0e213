/*   INQUIRY  := number question
 *   RESPONSE := number answer */
#include "gossip/services/inquiries.h"

#include "core/pack.h"
#include "gossip/services/services.h"

struct inquiry {
    uint64_t number; /* random, so it serves as the request's id */
    struct buf awaited, answers;
};
_Static_assert(offsetof(struct inquiry, number) == 0, "a request begins with its id");

static void begin(struct gossip *g, struct wire_writer *w, enum message_kind kind, uint64_t number, struct bytes text) {
    message_begin(g, w, kind);
    wire_u64(w, number);
    wire_bytes(w, text);
}

struct inquiry *gossip_inquire(struct gossip *g, struct bytes question) {
    struct inquiry *q = mem_zero(1, sizeof *q);
    struct member *members[MEMBERS_MAX];
    struct wire_writer w;
    uint32_t count = 0;
    pthread_mutex_lock(&g->lock);
    for (uint32_t i = 0; i < g->member_count && !atomic_load(&g->paused); i++) {
        struct member *m = g->members[i];
        if (!member_is_reached(g, m) || !posts_concern(g, m)) continue;
        members[count++] = m;
        node_list_add(&q->awaited, m->id.node);
    }
    q->number = rng_next(&g->rng);
    requests_add(&g->services->inquiries, q);
    if (count) begin(g, &w, MESSAGE_INQUIRY, q->number, question);
    if (count) transfer_send_some(g, members, count, &w);
    pthread_mutex_unlock(&g->lock);
    return q;
}

bool gossip_inquiry_collect(struct gossip *g, struct inquiry *q, struct buf *answers) {
    pthread_mutex_lock(&g->lock);
    buf_pour(&q->answers, answers);
    bool has_ended = !q->awaited.len;
    pthread_mutex_unlock(&g->lock);
    return has_ended;
}

void gossip_inquiry_free(struct gossip *g, struct inquiry *q) {
    pthread_mutex_lock(&g->lock);
    requests_remove(&g->services->inquiries, q);
    pthread_mutex_unlock(&g->lock);
    buf_fini(&q->awaited);
    buf_fini(&q->answers);
    mem_free(q);
}

void inquiry_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t number = wire_read_u64(r);
    struct bytes question = wire_read_bytes(r);
    struct buf answer = {0};
    struct wire_writer w;
    if (r->bad || !g->config.answer) return;
    g->config.answer(g->config.applied.self, question, &answer);
    begin(g, &w, MESSAGE_RESPONSE, number, buf_bytes(&answer));
    transfer_send(g, from, &w);
    buf_fini(&answer);
}

void response_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct inquiry *q = requests_find(&g->services->inquiries, wire_read_u64(r));
    struct bytes answer = wire_read_bytes(r);
    if (!q || r->bad || !node_list_remove(&q->awaited, from->id.node)) return;
    pack_number(&q->answers, from->id.node);
    pack_text(&q->answers, answer);
    if (!q->awaited.len && g->config.acked) g->config.acked(g->config.arg);
}
