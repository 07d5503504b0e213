/* The subscriber's end of message_order.h.
 *
 * Each publishing node has its own queue, so one that is far or lost delays only its own messages. They wait in two rounds: `first` for
 * tokens that were asked for, and `later` behind it. So a stream of writes and messages cannot delay the oldest for ever.
 *
 * The thread that holds `stepping` owns first.tokens and `refresh`, and alone removes publishers. */
#include "core/locks.h"
#include "gossip/services/post_order.h"
#include "net/clients/pubsub.h"
#include "net/routing/invalidation/copy_index.h"
#include "net/routing/forwarding/route.h"
#include "net/groups/message_order.h"

#define HELD_BYTES_MAX (8U << 20) /* beyond it, messages are delivered early */

struct publisher {
    struct publisher *next;
    uint64_t node;
    struct round {
        struct group_tokens tokens;
        struct buf posts;
    } first, later;
    int64_t since_us; /* when the first round began */
    uint64_t refresh; /* the id of slot_map_refresh that the first round waits for; 0: none */
};

struct held_messages {
    struct host *host;
    struct post_filter filter;
    pthread_mutex_t lock, stepping;
    struct publisher *publishers;
    struct buf reached; /* ids, packed */
    uint64_t await_ids, bytes, counted;
};

static void count(struct held_messages *m, uint64_t bytes) {
    queues_count(&m->host->node->queues, QUEUE_PUBSUB, &m->counted, m->bytes = bytes);
}
static void wake(const struct held_messages *m) { grouped_ring(host_group(m->host), &host_group(m->host)->serving); }

void held_messages_note_early(struct held_messages *m) {
    hot_invalidate(&host_slot_map(m->host)->staleness, SLOTS);
    atomic_fetch_add(&host_group(m->host)->message_timeouts, 1);
}

static void deliver(struct held_messages *m, struct buf *posts) {
    for (struct unpacker u = {buf_bytes(posts), false}; unpack_more(&u);) {
        struct post post = post_unpack(&u);
        pubsub_tell(m->host->channels, &post);
    }
    count(m, m->bytes - posts->len);
    buf_fini(posts);
}

/* ----------------------------------------------------------------- arriving */

static struct publisher **find(struct held_messages *m, uint64_t node) {
    struct publisher **at = &m->publishers;
    while (*at && (*at)->node != node) at = &(*at)->next;
    return at;
}

static void take_tokens(void *arg, uint64_t node, struct bytes tokens) {
    struct held_messages *m = arg;
    pthread_mutex_lock(&m->lock);
    struct publisher **at = find(m, node);
    if (!*at) *at = mem_zero(1, sizeof **at);
    (*at)->node = node;
    for (struct unpacker u = {tokens, false}; unpack_more(&u);) {
        struct group_token t = {group_named(unpack_text(&u)), .noted_us = node_now(m->host->node).mono_us};
        t.token = token_unpack(&u);
        if (!u.bad) group_tokens_put(&(*at)->later.tokens, &t);
    }
    pthread_mutex_unlock(&m->lock);
}

static bool may_have_subscribers(struct channels *c, const struct post *post) {
    if (post->sharded) return pubsub_subscribers(c, SUBJECT_SHARD_CHANNEL, post->channel);
    return pubsub_subscribers(c, SUBJECT_CHANNEL, post->channel) || pubsub_names(c, SUBJECT_PATTERN);
}

static void hold(struct held_messages *m, struct publisher *p, const struct post *post) {
    size_t before = p->later.posts.len;
    post_pack(&p->later.posts, post);
    count(m, m->bytes + p->later.posts.len - before);
    if (m->bytes <= queues_limit(&m->host->node->queues, QUEUE_PUBSUB, HELD_BYTES_MAX)) return;
    held_messages_note_early(m);
    deliver(m, &p->first.posts);
    deliver(m, &p->later.posts);
}

static bool holds(void *arg, uint64_t node, const struct post *post) {
    struct held_messages *m = arg;
    pthread_mutex_lock(&m->lock);
    struct publisher *p = *find(m, node);
    bool waits = p && may_have_subscribers(m->host->channels, post), is_first = waits && !p->later.posts.len;
    if (waits) hold(m, p, post);
    pthread_mutex_unlock(&m->lock);
    if (is_first) wake(m);
    return p != NULL;
}

void held_messages_note_reached(struct held_messages *m, uint64_t await_id) {
    pthread_mutex_lock(&m->lock);
    pack_number(&m->reached, await_id);
    pthread_mutex_unlock(&m->lock);
    wake(m);
}

/* ------------------------------------------------------------------ waiting */

static struct route *route_of(const struct held_messages *m, const struct group_id *group) {
    const struct group_state *g = host_group(m->host);
    for (unsigned number = GROUP_OWN + 1; number < atomic_load(&g->slot_map->named); number++)
        if (group_is(&g->slot_map->names[number], group)) return atomic_load(&g->routes[number]);
    return NULL;
}

static void ask(struct held_messages *m, struct route *route, struct group_token *t) {
    struct buf item = {0};
    await_pack(&item, t->await_id = ++m->await_ids, &t->token);
    t->stream = route_tell(route, buf_bytes(&item));
    buf_fini(&item);
}

static struct route_link link_of(const struct held_messages *m, const struct group_id *group) {
    struct route *route = route_of(m, group);
    return route ? route_look(route) : (struct route_link){0};
}

/* The node that took the writes need not be asked, except for hot copies and those of leaves. */
static bool stream_shows(const struct route_link *link, const struct group_token *t, struct bytes reached) {
    for (struct unpacker u = {reached, false}; link->stream == t->stream && unpack_more(&u);)
        if (unpack_number(&u) == t->await_id) return true;
    return link->node == t->token.of.node && !link->has_tracked && !copy_index_has_leaves(host_copy_index(link->host));
}

static bool ends_local_wait(struct held_messages *m, const struct gossip_token *token, bool is_late) {
    struct gossip *gossip = m->host->node->gossip;
    if (gossip_reaches(gossip, token, INT64_MAX)) return true;
    if (!is_late || gossip_may_reach(gossip, token)) return false;
    held_messages_note_early(m);
    return true;
}

/* True if a read through this node sees the token's writes, or fails, or if they cannot arrive. */
static bool ends_wait(struct held_messages *m, struct group_token *t, struct bytes reached, bool is_late) {
    if (group_is(&t->group, &host_slot_map(m->host)->names[GROUP_OWN])) return ends_local_wait(m, &t->token, is_late);
    struct route_link link = link_of(m, &t->group);
    if (!link.stream || stream_shows(&link, t, reached)) {
        seen_writes_note(m->host, &t->group, &t->token);
        return link_of(m, &t->group).stream == link.stream; /* a stream that has opened meanwhile may not wait for the token */
    }
    if (link.is_welcome && link.stream != t->stream) ask(m, route_of(m, &t->group), t);
    return false;
}

/* With an older slot map than the writers', a read would go through the key's old group, to any node of its new one. Unlocks meanwhile. */
static void refresh_map(struct held_messages *m, struct publisher *p, int64_t now_us) {
    uint64_t writers = 0;
    for (size_t i = 0; i < p->first.tokens.count; i++) writers |= slot_map_node_bit(p->first.tokens.at[i].token.of.node);
    if (!writers || !slot_map_is_unsettled(host_slot_map(m->host), now_us)) return;
    pthread_mutex_unlock(&m->lock);
    p->refresh = slot_map_refresh(m->host, writers);
    pthread_mutex_lock(&m->lock);
}

static bool first_waits(const struct publisher *p) { return p->first.tokens.count || p->refresh; }

/* Returns true if the first round has ended. Unlocks meanwhile. */
static bool await_first(struct held_messages *m, struct publisher *p, struct bytes reached, int64_t now_us) {
    struct group_tokens *tokens = &p->first.tokens;
    bool is_late = now_us >= p->since_us + message_patience_us(m->host->node);
    pthread_mutex_unlock(&m->lock);
    for (size_t i = tokens->count; i--;)
        if (ends_wait(m, &tokens->at[i], reached, is_late)) tokens->at[i] = tokens->at[--tokens->count];
    pthread_mutex_lock(&m->lock);
    if (atomic_load(&host_slot_map(m->host)->refreshes_done) >= p->refresh) p->refresh = 0;
    if (tokens->count ? now_us < p->since_us + POST_WAIT_US_MAX : p->refresh && !is_late) return false;
    if (first_waits(p)) held_messages_note_early(m);
    p->refresh = 0;
    group_tokens_expire(tokens, INT64_MAX);
    deliver(m, &p->first.posts);
    return true;
}

/* Returns true while messages wait. */
static bool step_publisher(struct held_messages *m, struct publisher *p, struct bytes reached) {
    int64_t now_us = node_now(m->host->node).mono_us;
    if (first_waits(p) && !await_first(m, p, reached, now_us)) return true;
    if (!p->later.posts.len) {
        group_tokens_expire(&p->later.tokens, now_us - POST_WAIT_US_MAX);
        return false;
    }
    p->first = p->later;
    p->later = (struct round){0};
    p->since_us = now_us;
    refresh_map(m, p, now_us);
    return !await_first(m, p, reached, now_us) || p->later.posts.len;
}

static void drop_publisher(struct publisher **at) {
    struct publisher *p = *at;
    *at = p->next;
    mem_free(p->first.tokens.at);
    mem_free(p->later.tokens.at);
    buf_fini(&p->first.posts);
    buf_fini(&p->later.posts);
    mem_free(p);
}

bool held_messages_step(struct held_messages *m) {
    bool any_waits = false;
    if (pthread_mutex_trylock(&m->stepping)) return true;
    pthread_mutex_lock(&m->lock);
    struct buf reached = m->reached;
    m->reached = (struct buf){0};
    for (struct publisher **at = &m->publishers; *at;) {
        bool waits = step_publisher(m, *at, buf_bytes(&reached));
        any_waits |= waits;
        if (waits || (*at)->later.tokens.count)
            at = &(*at)->next;
        else
            drop_publisher(at);
    }
    pthread_mutex_unlock(&m->lock);
    pthread_mutex_unlock(&m->stepping);
    buf_fini(&reached);
    return any_waits;
}

/* ----------------------------------------------------------------- lifetime */

struct held_messages *held_messages_new(struct host *host) {
    struct held_messages *m = mem_zero(1, sizeof *m);
    m->host = host;
    m->filter = (struct post_filter){take_tokens, holds, m};
    lock_init(&m->lock, LOCK_HELD_MESSAGES);
    lock_init(&m->stepping, LOCK_HELD_MESSAGES_STEPPING);
    gossip_filter_posts(host->node->gossip, &m->filter);
    gossip_filter_posts(host->node->mesh->gossip, &m->filter);
    return m;
}

void held_messages_free(struct held_messages *m) {
    gossip_filter_posts(m->host->node->gossip, NULL);
    gossip_filter_posts(m->host->node->mesh->gossip, NULL);
    while (m->publishers) drop_publisher(&m->publishers);
    count(m, 0);
    buf_fini(&m->reached);
    pthread_mutex_destroy(&m->lock);
    pthread_mutex_destroy(&m->stepping);
    mem_free(m);
}
