/* Checks pub/sub.
 *
 * Each node publishes messages on one channel: "NODE LIFE NUMBER WRITE". LIFE says which process of the node it was, and NUMBER grows with each
 * message. Each node also has a subscriber. It must never get a message twice, or before an older one of the same process. What the node
 * published itself must have reached it when PUBLISH has replied. When all is well again, messages of one node reach all
 * subscribers. WRITE is the publisher's last write, which the subscriber's node must have, unless INFO shows a timeout. */
#include <stdio.h>

#include "sim/judges/run.h"

void posts_hear(struct client *c, struct bytes message) {
    char text[64];
    unsigned node, write;
    unsigned long long life, number;
    struct bytes rest = message;
    for (int i = 0; i < 3; i++) /* "message", the channel, the text */
        if (!next_text(&rest, text, sizeof text)) return;
    if (sscanf(text, "%u %llu %llu %u", &node, &life, &number, &write) != 4 || node >= WORLD_NODES_MAX) return;
    struct heard_post *last = &c->heard[node];
    if (life == last->life && number <= last->number) c->misheard = true;
    *last = (struct heard_post){life, number, write};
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
    c->listener_reply.len = 0;
    if (!c->listens) resp_client_data(c->listener_resp, &query, &c->listener_reply);
    c->listens = true;
    client_hears(c);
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
    return true;
}

/* Returns the number of the message, or 0 if the node gave no answer. */
static uint64_t publish(struct run *r, uint32_t index) {
    char text[64];
    uint64_t number = ++r->posted;
    const struct node *node = world_node(r->world, index);
    uint64_t life = node ? self_of(node).incarnation : 0;
    uint32_t write = r->clients[index].last_write;
    if (!node || !write || journal_at(write)->by.incarnation != life || gossip_level(node->gossip) < LEVEL_MESSAGE_ORDER) write = 0;
    snprintf(text, sizeof text, "%u %llu %llu %u", index, (unsigned long long)life, (unsigned long long)number, write);
    return client_ask(r, index, 3, (const char *[]){"PUBLISH", "news", text}).data[0] == ':' ? number : 0;
}

void posts_act(struct run *r, uint32_t index) {
    bool listened = r->clients[index].listens;
    uint64_t number = rng_percent(world_rng(r->world), 70) ? publish(r, index) : 0;
    if (!hear(r, index) || !listened || !number || !r->clients[index].listens) return;
    if (r->clients[index].heard[index].number != number) run_fail(r, index, "a subscriber of this node has not got message %llu", (unsigned long long)number);
}

/* Does each subscriber have a message of node 0 that is not older than this one? */
static bool all_have(struct run *r, uint64_t number) {
    bool all = true;
    for (uint32_t i = 0; i < world_node_count(r->world); i++) {
        hear(r, i);
        all = all && r->clients[i].heard[0].number >= number;
    }
    return all;
}

#define WAIT_US INT64_C(20000000)

void posts_arrive(struct run *r) {
    if (!r->posted || r->failed) return;
    for (uint32_t i = 0; i < world_node_count(r->world); i++) hear(r, i);
    uint64_t first = r->posted + 1;
    int64_t end = world_now_us(r->world) + WAIT_US;
    while (!all_have(r, first) && !r->failed && world_now_us(r->world) < end) {
        excuse(EXCUSE_MESSAGE_LOST, r->posted >= first);
        publish(r, 0); /* again and again, since a lost message does not come again */
        world_run(r->world, world_now_us(r->world) + 500000);
    }
    if (!r->failed && !all_have(r, first)) run_fail(r, 0, "its messages do not reach all subscribers");
}
