/* Bulletins (gossip/lines.h). They go to each member directly, also in other regions, so they show that the sender can be reached.
 *
 *   BULLETIN := topic number bytes */
#include "gossip/services/services.h"

void gossip_hear_bulletins(struct gossip *g, enum bulletin_topic topic, bulletin_hearer *hear, void *arg) {
    pthread_mutex_lock(&g->lock);
    g->services->lines.hearers[topic] = (struct hearer){hear, arg};
    pthread_mutex_unlock(&g->lock);
}

void gossip_bulletin(struct gossip *g, enum bulletin_topic topic, struct bytes bulletin) {
    struct lines *all = &g->services->lines;
    pthread_mutex_lock(&all->lock);
    all->bulletins[topic].len = 0;
    buf_put_bytes(&all->bulletins[topic], bulletin);
    pthread_mutex_unlock(&all->lock);
    atomic_store(&all->waiting, true);
}

static void tell(const struct hearer *h, uint64_t node, struct bytes bulletin) {
    if (h->hear) h->hear(h->arg, node, bulletin);
}

static void send_topic(struct gossip *g, enum bulletin_topic topic) {
    struct lines *all = &g->services->lines;
    pthread_mutex_lock(&all->lock);
    struct buf bulletin = all->bulletins[topic];
    all->bulletins[topic] = (struct buf){0};
    pthread_mutex_unlock(&all->lock);
    if (bulletin.len && gossip_level(g) > LEVEL_FIRST && !atomic_load(&g->paused)) {
        struct wire_writer w;
        message_begin(g, &w, MESSAGE_BULLETIN);
        wire_u64(&w, topic);
        wire_u64(&w, ++all->bulletins_sent);
        wire_bytes(&w, buf_bytes(&bulletin));
        transfer_send_some(g, g->members, g->member_count, &w);
    }
    if (bulletin.len) tell(&all->hearers[topic], all->own_node, buf_bytes(&bulletin));
    buf_fini(&bulletin);
}

void bulletins_send(struct gossip *g) {
    for (enum bulletin_topic topic = 0; topic < TOPICS; topic++) send_topic(g, topic);
}

void bulletin_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t topic = wire_read_u64(r), number = wire_read_u64(r);
    struct bytes bulletin = wire_read_bytes(r);
    if (r->bad || topic >= TOPICS) return;
    struct heard_posts *last = &from->services->bulletins[topic];
    if (last->incarnation == from->id.incarnation && number <= last->number) return;
    *last = (struct heard_posts){from->id.incarnation, number};
    tell(&g->services->lines.hearers[topic], from->id.node, bulletin);
}
