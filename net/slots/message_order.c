#include "net/slots/message_order.h"

#include "gossip/trips.h"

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
