/* Checks pub/sub.
 *
 * Each node publishes messages on one channel: "NODE ID NUMBER PREVIOUS WRITE". NUMBER grows with each message of the run, and PREVIOUS is the
 * last message of the same process. Each node also has a subscriber, which subscribes again when it is disconnected. It must get each
 * message that was published after it subscribed, once and in order. Only the last messages of a process that has ended may be missing.
 * What the node published itself must have reached it when PUBLISH has replied. When all is well again, nobody is disconnected.
 * WRITE is the publisher's last write, which the subscriber's node must have, unless INFO shows a timeout. */
#include <stdio.h>

#include "sim/judges/run.h"

void posts_hear(struct client *c, struct bytes message) {
    char text[96];
    unsigned node, write;
    unsigned long long id, number, previous;
    struct bytes rest = message;
    for (int i = 0; i < 3; i++) /* "message", the channel, the text */
        if (!next_text(&rest, text, sizeof text)) return;
    if (sscanf(text, "%u %llu %llu %llu %u", &node, &id, &number, &previous, &write) != 5 || node >= WORLD_NODES_MAX) return;
    struct heard_post *last = &c->heard[node];
    if (number < last->number && id != last->id) return; /* a new pod is another node, so its messages may overtake the old one's */
    if (number <= last->number) c->misheard = true;
    if (previous > c->listens_after && previous != last->number) c->missed = previous;
    *last = (struct heard_post){id, number, write};
    c->posts_heard++;
}

struct listening {
    struct run *r;
    uint32_t index;
};

static void judge_write(struct run *r, uint32_t index, const struct mutation *write) {
    const struct node *node = r->clients[index].host.node;
    struct shard *shard = node->shards[write->shard];
    struct gossip_stats stats;
    gossip_stats(node->gossip, &stats);
    shard_lock(shard);
    bool has = vclock_get(shard_applied(shard), replicas_find(node->replicas, write->by)) >= write->counter;
    shard_unlock(shard);
    if (!has && !excuse(EXCUSE_MESSAGE_BEFORE_WRITE, stats.posts_timeouts || world_times_given_up(r->world, index)))
        run_fail(r, index, "a subscriber got a message of n%u before write %u of its client", write->node, write->number);
}

static void listen(void *arg) {
    struct listening *l = arg;
    struct client *c = &l->r->clients[l->index];
    struct bytes query = bytes_str("SUBSCRIBE news\r\n");
    client_up(l->r, l->index);
    client_hears(c);
    if (client_is_closed(c, c->listener)) {
        client_hang_up(c, &c->listener, c->listener_resp);
        l->r->counts.listeners_closed++;
    }
    if (!c->listener) {
        c->listener = session_new(&c->worker, 4, "sim:5", "sim:2", true, &c->listener_reply);
        c->listener->owner = c;
        c->listener_resp = resp_client_new(c->listener);
        c->listener_reply.len = 0;
        c->listens_after = l->r->posted;
        resp_client_data(c->listener_resp, &query, &c->listener_reply);
    }
    for (struct heard_post *last = c->heard; last < c->heard + WORLD_NODES_MAX; last++) {
        if (last->write) judge_write(l->r, l->index, journal_at(last->write));
        last->write = 0;
    }
}

static bool hear(struct run *r, uint32_t index) {
    struct client *c = &r->clients[index];
    uint64_t before = c->posts_heard;
    if (!world_enter(r->world, index, listen, &(struct listening){r, index})) return false;
    r->counts.posts_heard += c->posts_heard - before;
    if (c->misheard) run_fail(r, index, "a subscriber got a message twice, or after a newer one");
    if (c->missed) run_fail(r, index, "a subscriber has missed message %llu, and was not disconnected", (unsigned long long)c->missed);
    return true;
}

/* Returns the number of the message, or 0 if the node gave no answer. */
static uint64_t publish(struct run *r, uint32_t index) {
    char text[96];
    uint64_t number = ++r->posted;
    const struct node *node = world_node(r->world, index);
    uint64_t life = node ? self_of(node).incarnation : 0;
    uint32_t write = r->clients[index].last_write;
    if (!node || !write || journal_at(write)->by.incarnation != life) write = 0;
    snprintf(text, sizeof text, "%u %llu %llu %llu %u", index, (unsigned long long)(node ? self_of(node).node : 0), (unsigned long long)number,
             (unsigned long long)r->clients[index].last_post, write);
    if (client_ask(r, index, 3, (const char *[]){"PUBLISH", "news", text}).data[0] != ':') return 0;
    return r->clients[index].last_post = number;
}

/* The last message of the publisher's current process, if the subscriber should have it and lacks it; else 0. */
static uint64_t lacked(const struct run *r, uint32_t subscriber, uint32_t publisher) {
    const struct client *c = &r->clients[subscriber];
    uint64_t last = r->clients[publisher].last_post;
    return c->listener && last > c->listens_after && last > c->heard[publisher].number ? last : 0;
}

void posts_act(struct run *r, uint32_t index) {
    uint64_t number = rng_percent(world_rng(r->world), 70) ? publish(r, index) : 0;
    if (hear(r, index) && number && lacked(r, index, index)) run_fail(r, index, "a subscriber of this node has not got message %llu", (unsigned long long)number);
}

#define WAIT_US INT64_C(20000000)

/* No later message shows a subscriber's node that it lacks the last one. */
static void await_all(struct run *r) {
    uint32_t nodes = world_node_count(r->world);
    int64_t end = world_now_us(r->world) + WAIT_US;
    for (uint32_t i = 0; i < nodes; i++)
        for (uint32_t from = 0; from < nodes; from++)
            while (!r->failed && hear(r, i) && lacked(r, i, from)) {
                if (world_now_us(r->world) >= end)
                    run_fail(r, i, "a subscriber never gets message %llu of n%u, and is not disconnected", (unsigned long long)lacked(r, i, from), from);
                world_run(r->world, world_now_us(r->world) + 100000);
            }
}

void posts_arrive(struct run *r) {
    if (!r->posted || r->failed) return;
    await_all(r);
    uint64_t closed = r->counts.listeners_closed;
    for (uint32_t i = 0; i < world_node_count(r->world) && !r->failed; i++) publish(r, i);
    await_all(r);
    if (!r->failed && r->counts.listeners_closed > closed) run_fail(r, 0, "a subscriber is disconnected, although all is well");
}
