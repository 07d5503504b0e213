/* A **census** asks all peers how many subscribers some channels have there, for PUBSUB NUMSUB.
 *
 *   COUNT   := number of the census, 1 or 2, count, channel*        2: channels of SSUBSCRIBE
 *   COUNTED := number of the census, count, subscribers*            the answer
 *
 * Subscribers come and go often, so it would cost much to tell all nodes of each. Instead, a node asks when a client wants to know. An
 * answer may be lost, so the client waits for a limited time only. */
#include "gossip/services/services.h"

#define CHANNELS_BYTES_MAX (UINT64_C(1) << 20)

struct census {
    uint64_t number; /* random, so it serves as the request's id */
    uint64_t *subscribers; /* of each channel, on the nodes that have answered */
    size_t count;
    struct buf awaited; /* nodes that have not answered yet */
};

static void ask(struct gossip *g, const struct census *c, struct member *const *members, bool sharded, const struct bytes *channels) {
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_COUNT);
    wire_u64(&w, c->number);
    wire_u64(&w, sharded ? 2 : 1);
    wire_u64(&w, c->count);
    for (size_t i = 0; i < c->count; i++) wire_bytes(&w, channels[i]);
    transfer_send_some(g, members, (uint32_t)(c->awaited.len / sizeof(uint64_t)), &w);
}

enum status gossip_census(struct gossip *g, bool sharded, const struct bytes *channels, size_t count, struct census **out) {
    size_t bytes = count * sizeof *channels;
    for (size_t i = 0; i < count; i++) bytes += channels[i].len;
    if (bytes > CHANNELS_BYTES_MAX) return STATUS_ERR_TOO_LARGE;
    struct census *c = mem_zero(1, sizeof *c);
    struct member *members[MEMBERS_MAX];
    *c = (struct census){.subscribers = mem_zero(count, sizeof *c->subscribers), .count = count};
    pthread_mutex_lock(&g->lock);
    for (uint32_t i = 0, asked = 0; i < g->member_count && !atomic_load(&g->paused); i++) {
        struct member *m = g->members[i];
        if (!member_is_reached(g, m) || !posts_concern(g, m)) continue;
        members[asked++] = m;
        node_list_add(&c->awaited, m->id.node);
    }
    c->number = rng_next(&g->rng);
    requests_add(&g->services->censuses, c);
    if (c->awaited.len) ask(g, c, members, sharded, channels);
    pthread_mutex_unlock(&g->lock);
    *out = c;
    return STATUS_OK;
}

bool gossip_census_ended(struct gossip *g, const struct census *c, uint64_t *subscribers) {
    pthread_mutex_lock(&g->lock);
    memcpy(subscribers, c->subscribers, c->count * sizeof *subscribers);
    bool ended = !c->awaited.len;
    pthread_mutex_unlock(&g->lock);
    return ended;
}

void gossip_census_free(struct gossip *g, struct census *c) {
    pthread_mutex_lock(&g->lock);
    requests_remove(&g->services->censuses, c);
    pthread_mutex_unlock(&g->lock);
    buf_fini(&c->awaited);
    mem_free(c->subscribers);
    mem_free(c);
}

/* ------------------------------------------------------------------ messages */

void census_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t number = wire_read_u64(r), kind = wire_read_u64(r), count = wire_read_u64(r);
    struct wire_writer w;
    if (kind < 1 || kind > 2) r->bad = true;
    if (r->bad) return;
    message_begin(g, &w, MESSAGE_COUNTED);
    wire_u64(&w, number);
    wire_u64(&w, count);
    for (uint64_t i = 0; i < count && !r->bad; i++) {
        struct bytes channel = wire_read_bytes(r);
        if (!r->bad) wire_u64(&w, g->config.subscribers ? g->config.subscribers(g->config.applied.self, kind == 2, channel) : 0);
    }
    if (r->bad) wire_fini(&w);
    else transfer_send(g, from, &w);
}

void census_answer_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t number = wire_read_u64(r), count = wire_read_u64(r);
    struct census *c = requests_find(&g->services->censuses, number);
    if (!c || r->bad || !node_list_remove(&c->awaited, from->id.node)) return; /* the answer is late, or came before */
    if (count != c->count) r->bad = true;
    for (uint64_t i = 0; i < count && !r->bad; i++) c->subscribers[i] += wire_read_u64(r);
    if (!c->awaited.len && g->config.acked) g->config.acked(g->config.arg);
}
