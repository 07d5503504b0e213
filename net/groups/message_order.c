#include "net/groups/message_order.h"

#include "core/locks.h"
#include "gossip/services/trips.h"
#include "net/routing/forwarding/route.h"

#define TOKENS_MAX 256U /* more than a cluster has nodes */
#define PATIENCE_US 1000000

void group_tokens_put(struct group_tokens *all, const struct group_token *t) {
    size_t i = 0, oldest = 0;
    for (; i < all->count && replica_id_compare(all->at[i].token.of, t->token.of) != 0; i++)
        if (all->at[i].noted_us < all->at[oldest].noted_us) oldest = i;
    if (i < all->count && all->at[i].token.point > t->token.point) return;
    if (i == TOKENS_MAX) i = oldest;
    if (i == all->count) all->at = mem_realloc(all->at, ++all->count * sizeof *all->at);
    all->at[i] = *t;
}

void group_tokens_expire(struct group_tokens *all, int64_t oldest_us) {
    for (size_t i = all->count; i--;)
        if (all->at[i].noted_us < oldest_us) all->at[i] = all->at[--all->count];
    if (all->count) return;
    mem_free(all->at);
    all->at = NULL;
}

int64_t message_patience_us(const struct node *node) { return PATIENCE_US + 3 * gossip_trip_us(node->mesh->gossip); }

struct seen_writes {
    pthread_mutex_t lock;
    struct group_tokens tokens;
};

struct seen_writes *seen_writes_new(void) {
    struct seen_writes *w = mem_zero(1, sizeof *w);
    lock_init(&w->lock, LOCK_SEEN_WRITES);
    return w;
}

void seen_writes_free(struct seen_writes *w) {
    mem_free(w->tokens.at);
    pthread_mutex_destroy(&w->lock);
    mem_free(w);
}

void seen_writes_note(struct host *h, const struct group_id *group, const struct gossip_token *token) {
    struct seen_writes *w = host_group(h)->seen_writes;
    struct group_token t = {*group, *token, .noted_us = node_now(h->node).mono_us};
    pthread_mutex_lock(&w->lock);
    group_tokens_put(&w->tokens, &t);
    pthread_mutex_unlock(&w->lock);
}

void seen_writes_put(const struct route_link *link, struct buf *out) {
    struct seen_writes *w = host_group(link->host)->seen_writes;
    const struct group_id *group = &host_slot_map(link->host)->names[link->number];
    if (link->number == GROUP_OWN) return;
    if (link->last_token.of.node) await_pack(out, link->has_left ? AWAIT_REQUIRED : AWAIT_IF_REACHABLE, &link->last_token);
    pthread_mutex_lock(&w->lock);
    for (size_t i = 0; i < w->tokens.count; i++)
        if (group_is(&w->tokens.at[i].group, group)) await_pack(out, AWAIT_IF_REACHABLE, &w->tokens.at[i].token);
    pthread_mutex_unlock(&w->lock);
}
