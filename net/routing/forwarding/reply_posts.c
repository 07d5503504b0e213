#include "net/routing/forwarding/reply_posts.h"

#include "core/locks.h"
#include "net/engine/command.h"
#include "net/routing/forwarding/forward.h"
#include "persist/disk/keeper.h"

#define QUEUED_BYTES_MAX (1U << 20) /* beyond it, messages overtake purges */

struct reply_posts {
    pthread_mutex_t running; /* guards `taken` */
    pthread_mutex_t lock;    /* guards `queued` and changes of has_any */
    struct buf queued, taken;
    atomic_bool has_any;
};

struct item {
    enum post_kind kind;
    struct bytes channel, text;
};

static void pack_item(struct buf *out, const struct item *item) {
    pack_number(out, item->kind);
    pack_text(out, item->channel);
    pack_text(out, item->text);
}

static bool next_item(struct unpacker *u, struct item *out) {
    if (!unpack_more(u)) return false;
    out->kind = (enum post_kind)unpack_at_most(u, POST_PURGE);
    out->channel = unpack_text(u);
    out->text = unpack_text(u);
    return !u->bad;
}

void reply_posts_add(const struct session *s, enum post_kind kind, struct bytes channel, struct bytes text) {
    pack_item(&session_remote(s)->posts, &(struct item){kind, channel, text});
}

struct reply_posts *reply_posts_new(void) {
    struct reply_posts *p = mem_zero(1, sizeof *p);
    lock_init(&p->running, LOCK_REPLY_POSTS_RUNNING);
    lock_init(&p->lock, LOCK_REPLY_POSTS);
    return p;
}

void reply_posts_free(struct reply_posts *p) {
    if (!p) return;
    pthread_mutex_destroy(&p->running);
    pthread_mutex_destroy(&p->lock);
    buf_fini(&p->queued);
    buf_fini(&p->taken);
    mem_free(p);
}

/* The leader has checked the user's rights. */
static bool purge(struct host *h, const struct item *item) {
    struct bytes argv[] = {bytes_str("purge"), item->channel, item->text};
    struct now now = node_now(h->node);
    struct buf unread = {0};
    struct call call = {h->node,
                        command_named(argv[0]),
                        argv,
                        item->text.len ? 3 : 2,
                        &unread,
                        now.wall_ms,
                        now.mono_us,
                        &(struct session){.host = h},
                        .holds_every_shard = true};
    if (!node_enter_merging(h->node, h->node->purges.shard)) return false;
    call.command->handler(&call);
    node_unlock(h->node, h->node->purges.shard);
    buf_fini(&unread);
    return true;
}

/* False: a slow script is in the way. */
static bool run(struct host *h, const struct item *item) {
    uint64_t receivers;
    if (item->kind == POST_PURGE) return purge(h, item);
    if (item->kind == POST_FACTS) return !host_slot_map(h) || destination_kind(GROUP_OWN)->join(h, item->text);
    enum status status =
        pubsub_publish(h, &(struct post){item->kind == POST_SHARD_MESSAGE, item->channel, item->text}, NULL, false, &receivers);
    (void)status; /* the serving node has checked the length */
    return true;
}

static bool queues(struct reply_posts *p, const struct item *item) {
    if (item->kind < POST_FACTS && !atomic_load(&p->has_any)) return false;
    pthread_mutex_lock(&p->lock);
    bool fits = item->kind >= POST_FACTS || p->queued.len < QUEUED_BYTES_MAX;
    if (fits) pack_item(&p->queued, item);
    atomic_store(&p->has_any, true);
    pthread_mutex_unlock(&p->lock);
    return fits;
}

void reply_posts_take(struct host *h, struct bytes posts) {
    struct unpacker u = {posts, false};
    for (struct item item; next_item(&u, &item);)
        if (!queues(h->router->posts, &item)) run(h, &item);
}

/* Leaves the posts that must wait. */
static void run_taken(struct host *h, struct buf *taken) {
    struct unpacker u = {buf_bytes(taken), false};
    struct bytes rest = u.rest;
    for (struct item item; next_item(&u, &item) && run(h, &item);) rest = u.rest;
    if (rest.len)
        memmove(taken->data, rest.data, taken->len = rest.len);
    else
        buf_fini(taken);
}

void reply_posts_run_queued(struct host *h) {
    struct reply_posts *p = h->router->posts;
    if (!p || !atomic_load(&p->has_any)) return;
    pthread_mutex_lock(&p->running);
    run_taken(h, &p->taken);
    pthread_mutex_lock(&p->lock);
    if (!p->taken.len) buf_pour(&p->queued, &p->taken);
    pthread_mutex_unlock(&p->lock);
    run_taken(h, &p->taken);
    enum status status = h->node->keeper ? keeper_commit(h->node->keeper) : STATUS_OK;
    (void)status; /* the request has run, and peers still get the purge */
    pthread_mutex_lock(&p->lock);
    atomic_store(&p->has_any, p->queued.len || p->taken.len);
    pthread_mutex_unlock(&p->lock);
    pthread_mutex_unlock(&p->running);
    node_flush(h->node);
}
