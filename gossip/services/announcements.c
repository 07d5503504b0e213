/* Announcements (gossip/services/streams.h). They go to each member directly, also in other regions, so they show that the sender can be reached. */
#include "gossip/services/services.h"

void gossip_on_announcement(struct gossip *g, enum announcement_topic topic, announcement_listener *listener, void *arg) {
    for (; g; g = bridge_for_topic(g, topic)) {
        pthread_mutex_lock(&g->lock);
        g->services->streams.announcement_users[topic] = (struct announcement_user){listener, arg};
        pthread_mutex_unlock(&g->lock);
    }
}

static void queue(struct gossip *g, enum announcement_topic topic, struct bytes announcement) {
    assert(topic < TOPICS);
    struct peer_streams *all = &g->services->streams;
    pthread_mutex_lock(&all->lock);
    all->announcements[topic].len = 0;
    buf_put_bytes(&all->announcements[topic], announcement);
    pthread_mutex_unlock(&all->lock);
    atomic_store(&all->waiting, true);
}

void gossip_announce(struct gossip *g, enum announcement_topic topic, struct bytes announcement) {
    struct gossip *group = bridge_for_topic(g, topic);
    queue(g, topic, announcement);
    if (group && gossip_bridged_nodes(g, NULL)) queue(group, topic, announcement);
}

/* Each node gets announcements through only one gossip instance, so they stay in order. */
static void send_to_members(struct gossip *g, enum announcement_topic topic, struct wire_writer *w) {
    struct member *to[MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < g->member_count; i++)
        if (!g->services->streams.bridge.mesh || topic == TOPIC_SEQUENCER || bridge_serves(g->members[i])) to[count++] = g->members[i];
    transfer_send_some(g, to, count, w);
}

static void tell(const struct announcement_user *user, uint64_t node, struct bytes announcement) {
    if (user->listener) user->listener(user->arg, node, announcement);
}

static void send_topic(struct gossip *g, enum announcement_topic topic) {
    struct peer_streams *all = &g->services->streams;
    pthread_mutex_lock(&all->lock);
    struct buf announcement = all->announcements[topic];
    all->announcements[topic] = (struct buf){0};
    pthread_mutex_unlock(&all->lock);
    if (announcement.len && !atomic_load(&g->paused)) {
        struct wire_writer w;
        message_begin(g, &w, MESSAGE_ANNOUNCEMENT);
        wire_u64(&w, topic);
        wire_u64(&w, ++all->announcements_sent);
        wire_bytes(&w, buf_bytes(&announcement));
        send_to_members(g, topic, &w);
    }
    if (announcement.len && !all->bridge.mesh) tell(&all->announcement_users[topic], all->own_node, buf_bytes(&announcement));
    buf_fini(&announcement);
}

void announcements_send(struct gossip *g) {
    for (enum announcement_topic topic = 0; topic < TOPICS; topic++) send_topic(g, topic);
}

void announcement_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t topic = wire_read_u64(r), number = wire_read_u64(r);
    struct bytes announcement = wire_read_bytes(r);
    if (r->bad || topic >= TOPICS) return;
    struct heard_posts *last = &from->services->announcements[topic];
    if (last->incarnation == from->id.incarnation && number <= last->number) return;
    *last = (struct heard_posts){from->id.incarnation, number};
    tell(&g->services->streams.announcement_users[topic], from->id.node, announcement);
}

struct announced *announcements_find(const struct announcements *all, uint64_t node) {
    for (size_t i = 0; i < all->count; i++)
        if (all->at[i].node == node) return &all->at[i];
    return NULL;
}

void announcements_put(struct announcements *all, uint64_t node, int64_t at_us, const void *content, size_t bytes) {
    struct announced *a = announcements_find(all, node);
    if (!a) {
        all->at = mem_realloc(all->at, (all->count + 1) * sizeof *a);
        for (a = &all->at[all->count++]; a > all->at && a[-1].node > node; a--) *a = a[-1];
        a->content = mem_alloc(bytes);
    }
    *a = (struct announced){node, at_us, memcpy(a->content, content, bytes)};
}

void announcements_expire(struct announcements *all, int64_t oldest_us, bool (*keeps)(const void *arg, uint64_t node), const void *arg) {
    size_t kept = 0;
    for (size_t i = 0; i < all->count; i++)
        if (all->at[i].at_us >= oldest_us || (keeps && keeps(arg, all->at[i].node)))
            all->at[kept++] = all->at[i];
        else
            mem_free(all->at[i].content);
    if (!kept) mem_free(all->at);
    *all = (struct announcements){kept ? all->at : NULL, kept};
}
