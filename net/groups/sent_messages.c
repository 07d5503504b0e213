/* The publisher's end of message_order.h. Each message follows the tokens of the writes since the last one:
 *
 *     tokens := (group token)* */
#include "core/locks.h"
#include "gossip/services/post_order.h"
#include "net/clients/session.h"
#include "net/groups/message_order.h"
#include "net/routing/forwarding/forward.h"

struct sent_messages {
    struct host *host;
    atomic_bool has_own_writes;
    pthread_mutex_t lock; /* guards the fields below */
    struct replica_id self;
    struct group_tokens written;
};

static struct gossip_token own_token(const struct sent_messages *m) {
    return (struct gossip_token){m->self, gossip_point(m->host->node->gossip)};
}

static void note(struct sent_messages *m, const struct group_id *group, struct gossip_token token) {
    group_tokens_put(&m->written, &(struct group_token){*group, token, .noted_us = node_now(m->host->node).mono_us});
}

/* Even a group that has all slots needs tokens, since a write that a peer must pull arrives after the message. */
static void send_tokens(struct sent_messages *m) {
    struct buf tokens = {0};
    if (!m->written.count) return;
    for (size_t i = 0; i < m->written.count; i++) {
        pack_text(&tokens, bytes_str(m->written.at[i].group.text));
        token_pack(&tokens, &m->written.at[i].token);
    }
    gossip_post_tokens(m->host->node->gossip, buf_bytes(&tokens));
    gossip_post_tokens(m->host->node->mesh->gossip, buf_bytes(&tokens));
    group_tokens_expire(&m->written, INT64_MAX);
    buf_fini(&tokens);
}

static void note_own_writes(struct sent_messages *m) {
    if (atomic_exchange(&m->has_own_writes, false)) note(m, &host_slot_map(m->host)->names[GROUP_OWN], own_token(m));
}

void sent_messages_add(struct sent_messages *m, const struct post *post) {
    pthread_mutex_lock(&m->lock);
    note_own_writes(m);
    send_tokens(m);
    enum status in_group = gossip_post(m->host->node->gossip, post), in_mesh = gossip_post(m->host->node->mesh->gossip, post);
    if (in_group != STATUS_OK || in_mesh != STATUS_OK) atomic_fetch_add(&m->host->pubsub_messages_dropped, 1);
    pthread_mutex_unlock(&m->lock);
}

void sent_messages_end_command(struct sent_messages *m, const struct session *s) {
    bool has_written = s->unsettled.writes || (s->routing && s->routing->wrote_at_home);
    if (has_written && !atomic_load(&m->has_own_writes)) atomic_store(&m->has_own_writes, true);
}

void sent_messages_note_write(struct sent_messages *m, const struct group_id *group, const struct gossip_token *token) {
    pthread_mutex_lock(&m->lock);
    note(m, group, *token);
    pthread_mutex_unlock(&m->lock);
}

struct gossip_token sent_messages_own_token(struct sent_messages *m) {
    pthread_mutex_lock(&m->lock);
    struct gossip_token token = own_token(m);
    pthread_mutex_unlock(&m->lock);
    return token;
}

void sent_messages_tick(struct sent_messages *m) {
    struct replica_id self = gossip_self(m->host->node->gossip);
    int64_t now_us = node_now(m->host->node).mono_us;
    pthread_mutex_lock(&m->lock);
    m->self = self;
    note_own_writes(m);
    group_tokens_expire(&m->written, now_us - POST_WAIT_US_MAX);
    pthread_mutex_unlock(&m->lock);
}

struct sent_messages *sent_messages_new(struct host *host) {
    struct sent_messages *m = mem_zero(1, sizeof *m);
    m->host = host;
    m->self = gossip_self(host->node->gossip);
    lock_init(&m->lock, LOCK_SENT_MESSAGES);
    return m;
}

void sent_messages_free(struct sent_messages *m) {
    group_tokens_expire(&m->written, INT64_MAX);
    pthread_mutex_destroy(&m->lock);
    mem_free(m);
}
